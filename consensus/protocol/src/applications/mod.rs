//! What clients and replicas say to each other about users' own applications.
//!
//! A client's [`Request`] is a call or a query, and its [`Answer`] has the writes or a [`Failure`]. An [`Inquiry`] asks for
//! [`Advice`], such as a [`DryRun`], and changes nothing. A module's events are [`EventRecord`]s in the store.
//! [`Deployments`] says which versions are in force.

mod advice;
mod bookkeeping;
mod builds;
mod deployments;
mod events;
mod message;

pub use advice::{Advice, DryRun, Inquiry};
pub use bookkeeping::{is_bookkeeping, omits_bookkeeping};
pub use builds::{Build, Version};
pub use deployments::{Deploy, DeployRun, Deployment, Deployments};
pub use events::{BadEventId, EventHead, EventId, EventRecord, id_after};
pub use message::{Answer, Failure, Request, RequestKind, Write};
