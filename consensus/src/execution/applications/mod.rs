//! Users' own applications, as a replica runs them.
//!
//! An application is a WebAssembly module or native code, behind the interface of `conclave_application`. A proposal gives
//! it a prefix of the store and puts one of its versions into force ([`Deployments`](super::governance::Deployments)). From then on only
//! that code writes there: `guard` refuses every other request that would.
//!
//! A client's [`Request`] is a call or a query. `running` executes it on the rows under the prefix, and writes the
//! changes through a [`Writer`](super::kv::Writer), like those of any other request. The [`Answer`] lists them.
//! A module's `events` are rows too. `BlockFuel` bounds the work of each organization, and [`Activity`] shows other threads which code runs.
//!
//! `docs/internals/application-rules.md` has the rules and their reasons, and `registry/tests/applications.rs` their tests.

mod activity;
mod advice;
mod builds;
mod events;
mod fuel;
mod guard;
mod idempotency;
mod message;
mod running;

pub use activity::{Activity, Running};
pub use advice::{Advice, DryRun, Inquiry};
pub use builds::Build;
pub use events::{BadEventId, EventHead, EventId, EventRecord};
pub(crate) use fuel::BlockFuel;
pub use fuel::{DEBT_MAX, ORGANIZATION_FUEL_MAX, REPAID_PER_BLOCK};
pub(crate) use guard::refusal_of_trespass;
pub use idempotency::IDEMPOTENCY_MS;
pub(crate) use idempotency::KeyedCall;
pub use message::{Answer, Failure, Kind, Request, Write};
pub(crate) use running::{Program, Site, caller, interpreter_failed};

use crate::common::types::Sequence;
use conclave_application::Applications;
use serde::{Deserialize, Serialize};
use std::fmt;

/// One version of an application.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub struct Version {
    /// The application's name.
    pub application: String,
    /// The version's number.
    pub number: u32,
}

impl Version {
    /// The versions in a program's table.
    #[must_use]
    pub fn all_in(applications: &Applications) -> Vec<Self> {
        let codes = applications.codes().iter();
        codes.map(|code| Self { application: code.name.to_owned(), number: code.version }).collect()
    }

    /// Says that the block at this height cannot be executed without this version.
    #[must_use]
    pub fn is_needed_by(&self, height: Sequence) -> String {
        format!("block {height} needs {self}, which this program lacks; use a build that has it")
    }
}

impl fmt::Display for Version {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "version {} of the application {}", self.number, self.application)
    }
}
