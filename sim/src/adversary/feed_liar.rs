//! The liars in feeds.
//!
//! Tries: omits, invents or reorders events, vouches for silence far into the future, claims to lack all changes, or
//! reports nothing.
//! Stopped by: a client takes the next change, or that there is none, only from f+1 replicas.

use super::{Adversary, Attack, Make};
use crate::random::Random;
use conclave_protocol::frames::feed_wire::{FeedChange, FeedReport, start_of};
use conclave_protocol::kv::call::{Entry, Event, EventKind, Revision};

pub(super) fn attacks() -> Vec<Attack> {
    vec![
        Attack {
            name: "event-hider",
            tries: "omits some events from its feeds",
            make: Make::Replica(|random| liar(random, &[Lie::Omit])),
        },
        Attack {
            name: "event-forger",
            tries: "invents, alters or reorders events, or vouches for the future",
            make: Make::Replica(|random| {
                liar(random, &[Lie::Invent, Lie::Alter, Lie::Reorder, Lie::Future])
            }),
        },
        Attack {
            name: "feed-refuser",
            tries: "claims to lack all changes, or reports nothing",
            make: Make::Replica(|random| liar(random, &[Lie::Lack, Lie::Mute])),
        },
    ]
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum Lie {
    Omit,
    Invent,
    Alter,
    Reorder,
    Future,
    Lack,
    Mute,
}

struct FeedLiar {
    lie: Lie,
    random: Random,
}

fn liar(random: &mut Random, lies: &[Lie]) -> Box<dyn Adversary> {
    Box::new(FeedLiar { lie: *random.pick(lies), random: random.fork() })
}

impl Adversary for FeedLiar {
    fn reporting(&mut self, report: &mut FeedReport) -> bool {
        let FeedReport { from, changes, until, lacks, .. } = report;
        match self.lie {
            Lie::Omit => changes.retain(|_| self.random.chance(650)),
            Lie::Invent if changes.is_empty() && *from < *until => {
                let (key, mod_revision) = (b"k/a".to_vec(), from.revision);
                let entry = Entry { key, mod_revision, ..Entry::default() };
                let (index, kind) = (from.index, EventKind::Delete);
                let event = Event { index, kind, entry, previous: None };
                changes.push(FeedChange { event, previous_omitted: false });
            }
            Lie::Alter => {
                for change in changes.iter_mut().filter(|_| self.random.chance(300)) {
                    change.event.entry.value.push(b'!');
                    change.previous_omitted = true;
                }
            }
            // The positions stay in order, so that only the other replicas can tell.
            Lie::Reorder => {
                if let [one, other, ..] = &mut changes[..] {
                    std::mem::swap(&mut one.event.entry.key, &mut other.event.entry.key);
                    std::mem::swap(&mut one.event.entry.value, &mut other.event.entry.value);
                }
            }
            Lie::Future => (*changes, *until) = (Vec::new(), start_of(Revision(1 << 62))),
            Lie::Lack => (*changes, *until, *lacks) = (Vec::new(), *from, true),
            Lie::Invent | Lie::Mute => {}
        }
        self.lie != Lie::Mute
    }
}
