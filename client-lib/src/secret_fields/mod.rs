//! The secret fields of an application's inputs.
//!
//! Every input is public, even if the application refuses it. So the client sends no plain value where the application's samples
//! show an envelope. It then fails as the application would, and [`Replied::withheld`](crate::Replied::withheld) names the field.
//! With a [`Wrap`], the client encrypts such values itself:
//!
//! ```no_run
//! use conclave_client_lib::secret_fields::Wrap;
//!
//! # async fn example(client: conclave_client_lib::Client) -> Result<(), conclave_client_lib::ApplicationError> {
//! let bidder = client.clone().with_wrap(Wrap::new(["rate"], "acme/7", ["acme"]));
//! bidder.call_json_once("invoices", "bid-7", r#"{"bid":{"id":"acme/7","rate":150}}"#).await?;
//! # Ok(())
//! # }
//! ```
//!
//! `docs/internals/secret-fields.md` has the rules and their reasons.

mod declaration;
mod fetching;
mod inspection;
mod memory;
#[cfg(test)]
mod mistakes_tests;
mod splicing;
mod withholding;
mod wrapping;

pub use declaration::Declaration;
pub(crate) use memory::SampleMemory;
#[doc(hidden)]
pub use withholding::Demand;
pub(crate) use withholding::Policy;
pub use wrapping::Wrap;
#[doc(hidden)]
pub use wrapping::{has_field, wrap_name};
