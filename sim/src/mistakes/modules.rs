//! The mistakes in applications that are modules.

use super::applications::PROBED;
use super::{Mistake, RunShape, mistake};
use crate::application::{RESULTS, ROWS, STREAMS};
use crate::plan::{Length, Switch};

const MODULE: RunShape = RunShape { application: Some("module"), calm: true, ..PROBED };
const CALM: &[RunShape] = &[MODULE];

/// The cluster may have version 3 for a while.
const SWITCHING: &[RunShape] = &[RunShape { changes: Switch::Always, calm: false, ..MODULE }];

pub(super) const ALL: &[Mistake] = &[
    mistake(
        "module-before-switch",
        "a module can be proposed in cluster version 2",
        &[RESULTS],
        SWITCHING,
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
    mistake(
        "more-fuel-before-switch",
        "a module has the fuel of version 4 in version 3",
        &[RESULTS],
        SWITCHING,
    ),
    mistake(
        "new-imports-before-switch",
        "a module with events is deployed in version 3",
        &[RESULTS],
        SWITCHING,
    ),
    mistake(
        "debt-before-switch",
        "fuel becomes a debt before version 4",
        &[RESULTS],
        &[RunShape { changes: Switch::Always, length: Length::Short, ..MODULE }],
    ),
    mistake("debt-ends-with-its-block", "no debt of fuel is stored", &[RESULTS], CALM),
    mistake(
        "event-prefix-stays-open",
        "clients may write under the prefix of a module's events",
        &[ROWS],
        CALM,
    ),
    mistake(
        "events-over-foreign-keys",
        "a module gets a prefix for its events that has keys",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "event-ids-unchecked",
        "a stream compares only the numbers of events",
        &[STREAMS],
        CALM,
    ),
    mistake(
        "event-head-unchecked",
        "a stream accepts any id after which it finds no event",
        &[STREAMS],
        CALM,
    ),
    mistake(
        "forgotten-events-skipped",
        "a stream goes on with the oldest event that is kept",
        &[STREAMS],
        CALM,
    ),
    mistake(
        "event-watch-begins-late",
        "a stream's watch begins a revision too late",
        &[STREAMS],
        CALM,
    ),
    mistake(
        "any-reply-configures",
        "a module that replies as to `deploy` counts as configured",
        &[RESULTS],
        CALM,
    ),
    mistake(
        "old-configuration-stays-open",
        "a configuration leaves the other proposals to configure open",
        &[RESULTS],
        CALM,
    ),
];
