//! The replica's side of the queries that are not ordered.
//!
//! [`reads`] wait until the ledger has reached the height that they need. The [`page_server`] reads keys at a revision,
//! and the [`browse_server`] serves blocks, histories and evidence.

pub mod browse_server;
pub mod page_server;
pub mod past_server;
pub mod read_parts;
pub mod reads;
