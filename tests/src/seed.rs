//! The seed of tests with random steps or inputs.

/// The number in `CONCLAVE_TEST_SEED`, which the nightly run varies, or else 1.
///
/// # Panics
/// If the variable is not a number.
#[must_use]
pub fn seed() -> u64 {
    std::env::var("CONCLAVE_TEST_SEED").map_or(1, |it| it.parse().expect("a number"))
}
