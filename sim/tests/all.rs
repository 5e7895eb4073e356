//! The simulator's tests, in one program, because each program has to be linked.

mod applications;
mod collusion;
mod crash_points;
mod mutants;
mod outages;
mod pairs;
mod regressions;
#[path = "../../tests/released/examples/simulation.rs"]
mod released_example;
mod requests;
mod scenarios;
mod simulation;
mod twins;
