//! The threads that run the loads.

use std::convert::Infallible;
use std::sync::mpsc::{self, RecvTimeoutError, Sender};
use std::thread::{self, JoinHandle};
use std::time::Duration;

/// Threads that repeat their work until this is dropped. Dropping waits for them, so that no command outlives the siege.
#[derive(Default)]
pub(crate) struct Workers {
    /// A thread stops when its channel closes.
    channels: Vec<Sender<Infallible>>,
    threads: Vec<JoinHandle<()>>,
}

impl Workers {
    /// Calls `work` with the numbers from 0 on, at least once, and pauses after each call.
    pub(super) fn repeat(&mut self, pause_ms: u64, mut work: impl FnMut(u64) + Send + 'static) {
        let (channel, stop) = mpsc::channel();
        self.channels.push(channel);
        self.threads.push(thread::spawn(move || {
            for round in 0.. {
                work(round);
                if stop.recv_timeout(Duration::from_millis(pause_ms))
                    != Err(RecvTimeoutError::Timeout)
                {
                    return;
                }
            }
        }));
    }

    pub(crate) fn has_failed(&self) -> bool {
        self.threads.iter().any(JoinHandle::is_finished)
    }

    /// Lets each thread complete its round, and panics if any has failed.
    pub(crate) fn finish(mut self) {
        let failed = self.join();
        assert!(failed == 0, "{failed} of the workers failed, as printed above");
    }

    fn join(&mut self) -> usize {
        self.channels.clear();
        self.threads.drain(..).filter_map(|thread| thread.join().err()).count()
    }
}

impl Drop for Workers {
    fn drop(&mut self) {
        self.join();
    }
}
