//! Users' own applications, as a replica runs them.
//!
//! An application is a WebAssembly module or native code, behind the interface of `conclave_application`. A proposal gives
//! it a prefix of the store and puts one of its versions into force ([`Deployments`](conclave_protocol::applications::Deployments)). From then on only
//! that code writes there: `guard` refuses every other request that would.
//!
//! A client's [`Request`](conclave_protocol::applications::Request) is a call or a query. `running` executes it on the rows under the prefix, and writes the
//! changes through a [`Writer`](super::kv::Writer), like those of any other request. The [`Answer`](conclave_protocol::applications::Answer) lists them.
//! `emitting` writes a module's events, which are rows too. `BlockFuel` bounds the work of each organization, and [`Activity`] shows other threads which code runs.
//!
//! `docs/internals/application-rules.md` has the rules and their reasons, and `consensus/tests/governance/applications.rs` their tests.

mod active_run;
mod emitting;
mod execution;
mod fuel;
mod guard;
mod idempotency;

pub use active_run::{ActiveRun, Activity};
pub(crate) use execution::{Program, Site, caller};
pub(crate) use fuel::BlockFuel;
pub use fuel::{DEBT_MAX, ORGANIZATION_FUEL_MAX, REPAID_PER_BLOCK};
pub(crate) use guard::refusal_of_trespass;
pub use idempotency::IDEMPOTENCY_MS;
pub(crate) use idempotency::KeyedCall;
