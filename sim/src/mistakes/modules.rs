//! The mistakes in applications that are modules.

use super::applications::PROBED;
use super::{Mistake, Shape, mistake};
use crate::application::RESULTS;
use crate::plan::members::Changes;

const MODULE: Shape = Shape { application: Some("module"), calm: true, ..PROBED };
const CALM: &[Shape] = &[MODULE];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "module-before-switch",
        "a module can be proposed in cluster version 2",
        &[RESULTS],
        &[Shape { changes: Changes::Always, calm: false, ..MODULE }],
    ),
    mistake(
        "module-digest-unchecked",
        "a proposal may carry another module than it names",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "bad-module-stops-replicas",
        "a bad module passes for a failure of the interpreter",
        &["liveness", "changes take effect"],
        CALM,
    ),
    mistake(
        "module-metered-unvalidated",
        "a module's code is validated only after it has got the counter",
        &[RESULTS],
        CALM,
    ),
    mistake("module-query-writes", "a module's query may write", &[RESULTS], CALM),
    mistake(
        "module-arguments-are-free",
        "an import does not pay for the bytes that it reads",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "module-stack-fills-first",
        "the interpreter's stack ends a recursion before the depth of calls does",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "native-code-overrides-module",
        "a program runs its own code of a version that is a module",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "module-outlasts-native-upgrade",
        "an upgrade to native code leaves the module in force",
        &[RESULTS],
        CALM,
    ),
];
