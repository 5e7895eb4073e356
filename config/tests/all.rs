//! The tests of the crate's public interface, in one program, because each program would be optimized as a whole.

mod canonical;
mod genesis;
mod homes;
mod joining;
mod scenario;
mod testnet;
