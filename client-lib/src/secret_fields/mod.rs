//! The secret fields of an application's inputs.
//!
//! Every input is public, even if the application refuses it. So the client sends no plain value where the application's samples
//! show an envelope, and no input of such an application that it could not parse, or of which it would ignore a field. It then fails as the application would, and [`Replied::withheld`](crate::Replied::withheld) names the field.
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

mod sample_reads;
#[cfg(test)]
mod tests;
pub(crate) mod withholding;
mod wrapping;

pub use crate::screening::Wrap;
#[doc(hidden)]
pub use crate::screening::{Declaration, Demand, has_field, wrap_name};
