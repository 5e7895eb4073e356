//! The CPU time of a process, by purpose.
//!
//! A section of code says what it is for with [`Purpose::begin`]. Reading a thread's CPU clock is a system call, which
//! can cost as much as the section. So only one section in many is timed, and stands for those that were not: the sums
//! are estimates that get better with time, and cost less than one percent of what they measure. A section that begins
//! within another one takes its time away from it.

use std::cell::Cell;
use std::marker::PhantomData;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

/// The purpose of a section of code.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum Purpose {
    /// Making signatures.
    Signing,
    /// Checking signatures.
    Verifying,
    /// Hashing.
    Hashing,
    /// Steps of the protocol that orders requests.
    Ordering,
    /// Executing what was decided, and answering clients.
    Execution,
    /// Reading and writing the ledger and the journal.
    Storage,
}

const PURPOSES: usize = Purpose::ALL.len();

/// Nanoseconds of the timed sections, each multiplied by the number of sections that it stands for.
static SPENT: [AtomicU64; PURPOSES] = [const { AtomicU64::new(0) }; PURPOSES];

/// The part of [`SPENT`] that belongs to sections within those sections.
static WITHIN: [AtomicU64; PURPOSES] = [const { AtomicU64::new(0) }; PURPOSES];

thread_local! {
    /// The section that this thread is in.
    static CURRENT: Cell<Option<Purpose>> = const { Cell::new(None) };
    /// Short sections until the next one that is timed, by purpose.
    static SHORT: [Cell<u32>; PURPOSES] = const { [const { Cell::new(FIRST_TIMED) }; PURPOSES] };
    /// As [`SHORT`], of long ones.
    static LONG: [Cell<u32>; PURPOSES] = const { [const { Cell::new(FIRST_TIMED) }; PURPOSES] };
}

/// The first section that a thread times: not its very first one, which finds cold caches.
const FIRST_TIMED: u32 = 2;

/// One long section in this many is timed.
const LONG_TIMED: u32 = 3;

impl Purpose {
    /// All of them.
    pub const ALL: [Self; 6] = [
        Self::Signing,
        Self::Verifying,
        Self::Hashing,
        Self::Ordering,
        Self::Execution,
        Self::Storage,
    ];

    /// Its name in metrics.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Signing => "signing",
            Self::Verifying => "verifying",
            Self::Hashing => "hashing",
            Self::Ordering => "ordering",
            Self::Execution => "execution",
            Self::Storage => "storage",
        }
    }

    /// One short section in this many is timed: the shorter they are, the fewer. These are primes, so that work with a
    /// regular rhythm does not always have the same kind of section timed.
    const fn short_timed(self) -> u32 {
        match self {
            Self::Execution | Self::Ordering => 13,
            Self::Signing | Self::Verifying => 31,
            Self::Storage => 61,
            Self::Hashing => 251,
        }
    }

    /// Begins a section, which ends when the returned value is dropped.
    pub fn begin(self) -> Section {
        self.section(SHORT.with(|left| self.is_timed(left, self.short_timed())))
    }

    /// As [`Self::begin`], of a section that takes a tenth of a millisecond or more. There are few of them, and their
    /// times differ, so that more of them are timed.
    pub fn begin_long(self) -> Section {
        self.section(LONG.with(|left| self.is_timed(left, LONG_TIMED)))
    }

    /// Counts down to the next timed section. If that is this one, returns how many sections it stands for.
    fn is_timed(self, left: &[Cell<u32>; PURPOSES], one_in: u32) -> Option<u32> {
        let left = &left[self as usize];
        left.set(left.get() - 1);
        (left.get() == 0).then(|| {
            left.set(one_in);
            one_in
        })
    }

    fn section(self, stands_for: Option<u32>) -> Section {
        let outer = CURRENT.replace(Some(self));
        let timed = stands_for.map(|sections| {
            let before = thread_time();
            let started = thread_time();
            SectionStart { started, clock: started.saturating_sub(before), sections }
        });
        Section { purpose: self, outer, timed, _on_this_thread: PhantomData }
    }

    /// An estimate of the CPU time that all threads of this process spent for this purpose.
    #[must_use]
    pub fn spent(self) -> Duration {
        let within = WITHIN[self as usize].load(Ordering::Relaxed);
        Duration::from_nanos(SPENT[self as usize].load(Ordering::Relaxed).saturating_sub(within))
    }
}

/// A section of code; see [`Purpose::begin`].
#[derive(Debug)]
#[must_use = "the section ends when this is dropped"]
pub struct Section {
    purpose: Purpose,
    outer: Option<Purpose>,
    timed: Option<SectionStart>,
    /// Its clock is that of the thread that began it.
    _on_this_thread: PhantomData<*const ()>,
}

/// The notes taken at the start of a timed section.
#[derive(Clone, Copy, Debug)]
struct SectionStart {
    started: u64,
    /// The time that reading the clock took just before, which depends on what else the processor does.
    clock: u64,
    /// For how many sections this one stands.
    sections: u32,
}

impl Drop for Section {
    fn drop(&mut self) {
        CURRENT.set(self.outer);
        let Some(SectionStart { started, clock, sections }) = self.timed else { return };
        let took = thread_time().saturating_sub(started).saturating_sub(clock);
        let all = took * u64::from(sections);
        SPENT[self.purpose as usize].fetch_add(all, Ordering::Relaxed);
        if let Some(outer) = self.outer {
            WITHIN[outer as usize].fetch_add(all, Ordering::Relaxed);
        }
    }
}

/// CPU time of this thread. Nanoseconds.
fn thread_time() -> u64 {
    u64::try_from(conclave_system::clock::thread_time().as_nanos()).unwrap_or(0)
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Uses the CPU, and not only time.
    fn work(for_ns: u64) {
        let started = thread_time();
        while thread_time() - started < for_ns {}
    }

    #[test]
    fn a_section_is_charged_for_its_own_cpu_time_without_nested_sections() {
        // No other test of this process begins one of these.
        let rounds = 1000;
        for _ in 0..rounds {
            let _outer = Purpose::Execution.begin_long();
            work(20_000);
            let _inner = Purpose::Ordering.begin();
            work(40_000);
        }
        let expected = |each_ns: u64| Duration::from_nanos(each_ns * rounds);
        for (purpose, each_ns) in [(Purpose::Execution, 20_000), (Purpose::Ordering, 40_000)] {
            let (spent, expected) = (purpose.spent(), expected(each_ns));
            assert!(
                spent > expected / 2 && spent < expected * 2,
                "{}: {spent:?} instead of {expected:?}",
                purpose.name()
            );
        }
        assert_eq!(CURRENT.get(), None);
    }
}
