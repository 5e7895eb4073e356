//! The simulator's tests, in one program, because each program has to be linked.

mod applications;
mod collusion;
mod crash_points;
mod mutants;
mod outages;
mod pairs;
mod regressions;
mod requests;
mod scenarios;
mod simulation;
mod twins;
