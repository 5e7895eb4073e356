//! The load of a run, whichever system gets it.

use conclave_protocol::kv::Transaction;
use std::time::{Duration, Instant};

use crate::cli::bench::recorder::Window;
use crate::cli::bench::workload::{Keys, Workload};

/// Closed loops of puts or reads, as the options of `conclave bench` describe them.
#[derive(Clone, Copy, Debug)]
#[doc(hidden)]
pub struct Loops {
    /// The number of loops.
    pub clients: u32,
    /// The number of keys that sign the requests.
    pub identities: u32,
    /// Bytes of each value.
    pub size: usize,
    /// Puts in each transaction.
    pub puts: u32,
    /// Which keys the puts write.
    pub keys: Keys,
    /// Whether the clients make linearizable reads instead of puts.
    pub reads: bool,
    /// Whether every reply is signed.
    pub receipts: bool,
    /// How long the loops run before they are measured.
    pub warm_up: Duration,
    /// How long they are measured.
    pub duration: Duration,
}

impl Loops {
    /// The requests of these loops, on keys under `prefix`. A load of reads first lets `write` store its keys.
    pub async fn workload<E>(
        &self,
        prefix: &[u8],
        write: impl AsyncFn(Transaction) -> Result<(), E>,
    ) -> Result<Workload, E> {
        if self.reads {
            return Workload::reads(prefix, self.size, write).await;
        }
        Ok(Workload::new(prefix, self.size, self.puts).with_keys(self.keys))
    }

    /// The time that is measured if the loops start now.
    pub fn window(&self) -> Window {
        Window::new(Instant::now(), self.warm_up, self.duration)
    }
}
