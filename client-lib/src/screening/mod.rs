//! Screens an input for plain secrets, without the network. `secret_fields` fetches the samples, and acts on the findings.
//!
//! An [`Inspection`] finds the plain values in secret fields, and makes the input's [`shape`]. A shape that is not known yet goes
//! through a [`trial`] by the application's parser.

mod declaration;
mod inspection;
#[cfg(test)]
mod mistakes_tests;
mod policy;
mod sample_memory;
mod shape;
mod splicing;
pub(crate) mod trial;
mod wrap;

pub use declaration::Declaration;
pub(crate) use inspection::{Exposed, Inspection, is_plain};
pub(crate) use policy::InputPolicy;
pub use policy::{Demand, check_unopened};
pub(crate) use sample_memory::{PassedInput, SampleMemory, Samples};
pub(crate) use splicing::splice;
pub(crate) use wrap::fields_named;
pub use wrap::{Wrap, has_field, wrap_name};
