//! What `bench --compare` and `conclave-compare` share.

pub(in crate::cli) mod chart;
pub(super) mod counters;
pub(in crate::cli) mod machine;
pub(in crate::cli) mod statistics;
