//! The simulator's tests, in one program, because each program has to be linked.

mod mutants;
mod scenarios;
mod simulation;
mod twins;
