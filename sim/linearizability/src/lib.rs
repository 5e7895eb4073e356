//! Checks whether what clients saw is linearizable. The simulator and the tests of real processes both use it.

pub mod history;
pub mod linearizable;
