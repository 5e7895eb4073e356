//! Fuzzing of every decoder of bytes that others wrote.
//!
//! The harness is our own and small, because a coverage-guided one needs a nightly compiler and a second build of
//! everything. Instead of coverage it uses the structure of the messages: each target starts from valid messages of
//! every kind, changes bytes, lengths and numbers, and splices messages with each other. Where a changed message would
//! be refused for its signature, it signs the message again with the keys that a traitor could have. Accepted inputs
//! that differ are added to the corpus.
//!
//! Each execution is checked for three things: the decoder does not panic; it encodes an accepted input as the same
//! bytes again; and it allocates little more than the frame cap, whatever lengths the input claims.

mod applications;
mod calls;
mod corpus;
mod mutate;
mod past;
mod proofs;
mod seals;
mod segments;
mod snapshots;
mod targets;
mod tendermint;
mod tokens;

pub use targets::targets;

use conclave_protocol::wire;
use mutate::Mutator;
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::panic::{AssertUnwindSafe, catch_unwind};
use std::time::{Duration, Instant};

/// The verdict of a target on an input.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum FuzzVerdict {
    /// The input is invalid, which is no fault.
    Refused,
    /// The input is valid, and encoded again it is these bytes.
    Accepted(Vec<u8>),
    /// The input is accepted by a target that is only checked for panics.
    Taken,
}

/// An input on which a decoder failed.
#[derive(Debug, Clone)]
pub struct Fault {
    /// The target.
    pub target: &'static str,
    /// A description of the fault.
    pub what: String,
    /// The input.
    pub input: Vec<u8>,
}

/// The statistics of one target's run.
#[derive(Debug, Clone, Copy, Default)]
pub struct FuzzReport {
    /// Inputs tried.
    pub executions: u64,
    /// Inputs that were accepted.
    pub accepted: u64,
    /// The most bytes that one execution allocated.
    pub allocated_max: usize,
    /// The length of the run.
    pub time: Duration,
}

impl FuzzReport {
    /// Executions in a second.
    #[must_use]
    pub fn rate(&self) -> f64 {
        self.executions as f64 / self.time.as_secs_f64().max(1e-9)
    }
}

/// Inputs in a corpus, the seeds included. In a full corpus a new input replaces one that is no seed.
const CORPUS_MAX: usize = 4096;

/// Longest input, in bytes; longer ones are cut.
const INPUT_BYTES_MAX: usize = 64 << 10;

/// Returns how many bytes one execution may allocate in all. A byte string whose length field lies is given room up to
/// the frame cap, and a list up to 1 MiB (serde's own cap); parsing ends at the first lie. The rest is for the parsed
/// value and its encoding, in proportion to the input.
fn allocation_max(input: usize) -> usize {
    wire::FRAME_BYTES_MAX + wire::FRAME_BYTES_MAX / 2 + 128 * input
}

/// Runs a target from this seed, until the deadline or for `executions_max` executions. `allocated` returns the bytes
/// that the process ever allocated.
///
/// # Errors
/// The first fault.
pub fn run(
    target: &mut FuzzTarget,
    seed: u64,
    deadline: Instant,
    executions_max: u64,
    allocated: &dyn Fn() -> usize,
) -> Result<FuzzReport, Fault> {
    let began = Instant::now();
    let mut mutator = Mutator::new(seed, target.text);
    let seeds = target.corpus.len();
    let mut report = FuzzReport::default();
    for index in 0..seeds {
        let input = target.corpus[index].clone();
        let verdict = execute(target, &input, allocated, &mut report)?;
        if verdict == FuzzVerdict::Refused && target.seeds_are_valid {
            let what = "a valid input is refused".to_owned();
            return Err(Fault { target: target.name, what, input });
        }
    }
    while report.executions < executions_max {
        // Reading the clock takes longer than a small decoder, so it is read once in 256 executions.
        if report.executions.is_multiple_of(256) && Instant::now() >= deadline {
            break;
        }
        let mut input = mutator.input(&target.corpus);
        input.truncate(INPUT_BYTES_MAX);
        if let Some(sign) = &mut target.sign
            && mutator.chance(2)
            && let Some(signed) = sign(&input)
        {
            input = signed;
        }
        let verdict = execute(target, &input, allocated, &mut report)?;
        if verdict != FuzzVerdict::Refused && mutator.chance(8) {
            if target.corpus.len() < CORPUS_MAX {
                target.corpus.push(input);
            } else {
                // The seeds are never replaced.
                let place = seeds + mutator.below(CORPUS_MAX - seeds);
                target.corpus[place] = input;
            }
        }
    }
    report.time = began.elapsed();
    Ok(report)
}

fn execute(
    target: &mut FuzzTarget,
    input: &[u8],
    allocated: &dyn Fn() -> usize,
    report: &mut FuzzReport,
) -> Result<FuzzVerdict, Fault> {
    let fault = |what: String| Fault { target: target.name, what, input: input.to_vec() };
    let before = allocated();
    let verdict = catch_unwind(AssertUnwindSafe(|| (target.run)(input)));
    let spent = allocated() - before;
    report.executions += 1;
    report.allocated_max = report.allocated_max.max(spent);
    let Ok(verdict) = verdict else { return Err(fault("it panics".to_owned())) };
    if let FuzzVerdict::Accepted(written) = &verdict
        && written != input
    {
        return Err(fault("what it accepts is written in another way".to_owned()));
    }
    if verdict != FuzzVerdict::Refused {
        report.accepted += 1;
    }
    if !target.allocates_freely && spent > allocation_max(input.len()) {
        return Err(fault(format!("it allocates {spent} bytes for {} of input", input.len())));
    }
    Ok(verdict)
}

/// Signs an input again, if it is one that can be signed.
type Signer = Box<dyn FnMut(&[u8]) -> Option<Vec<u8>>>;

/// Reads an input.
type Reader = Box<dyn FnMut(&[u8]) -> FuzzVerdict>;

/// One decoder.
pub struct FuzzTarget {
    /// Its name.
    pub name: &'static str,
    /// The seeds, and after them the accepted inputs that were derived from them.
    pub corpus: Vec<Vec<u8>>,
    /// Whether the seeds must be accepted.
    pub seeds_are_valid: bool,
    /// Whether its inputs are text.
    pub text: bool,
    /// Whether its allocations are not checked, because it keeps state or allocates much for any input.
    pub allocates_freely: bool,
    /// Signs an input again.
    sign: Option<Signer>,
    /// Reads an input.
    run: Reader,
}

impl FuzzTarget {
    fn new(
        name: &'static str,
        corpus: Vec<Vec<u8>>,
        run: impl FnMut(&[u8]) -> FuzzVerdict + 'static,
    ) -> Self {
        let run = Box::new(run);
        let (seeds_are_valid, text, allocates_freely, sign) = (true, false, false, None);
        Self { name, corpus, seeds_are_valid, text, allocates_freely, sign, run }
    }

    fn text(mut self) -> Self {
        self.text = true;
        self
    }
}

fn encoded<T: Serialize + DeserializeOwned + 'static>(
    name: &'static str,
    seeds: &[T],
) -> FuzzTarget {
    let corpus = seeds.iter().map(|seed| wire::encode(seed)).collect();
    FuzzTarget::new(name, corpus, |input| match wire::decode::<T>(input, wire::FRAME_BYTES_MAX) {
        Ok(value) => FuzzVerdict::Accepted(wire::encode(&value)),
        Err(_) => FuzzVerdict::Refused,
    })
}
