//! Makes lies of true messages.

use super::memory::Memory;
use super::{signing, splice};
use crate::adversary::TraitorContext;
use crate::random::Random;
use crate::structure::{Structure, decode};
use serde::Serialize;
use serde::de::DeserializeOwned;
use std::collections::{BTreeMap, BTreeSet};

/// The first message of a kind is spliced so often, and the n-th an n-th as often. Rare kinds have the subtle rules.
const SPLICES: u64 = 48;

/// The messages that one liar has seen.
pub(crate) struct Splices {
    pub(super) random: Random,
    pub(super) memory: Memory,
    /// How many messages of each kind it has seen.
    counts: BTreeMap<splice::Kind, u64>,
    /// The variants that hold a further variant.
    pub(super) outer: BTreeSet<u8>,
}

impl Splices {
    pub(crate) fn new(random: Random) -> Self {
        let (memory, counts, outer) = Default::default();
        Self { random, memory, counts, outer }
    }

    /// Remembers a message, and returns some lies that are made of it.
    pub(crate) fn lies<T: Serialize + DeserializeOwned>(
        &mut self,
        context: Option<&TraitorContext<'_>>,
        message: &T,
    ) -> Vec<T> {
        let truth = Structure::of(message);
        self.memory.keep(&truth);
        self.outer.extend(splice::outer_variant(&truth));
        let seen = self.counts.entry(splice::kind_of(&truth)).or_default();
        *seen += 1;
        let count = (SPLICES + self.random.below(*seen)) / *seen;
        let lie = |_| {
            let mut lie = splice::once(&truth, &self.memory, &mut self.random);
            if self.random.chance(300) {
                lie = splice::once(
                    &Structure::of(&decode::<T>(&lie)?),
                    &self.memory,
                    &mut self.random,
                );
            }
            if let Some(context) = context.filter(|_| self.random.chance(850)) {
                lie = signing::again::<T>(context, &truth, lie, &mut self.random)?;
            }
            decode(&lie).filter(|_| lie != truth.bytes)
        };
        (0..count).filter_map(lie).collect()
    }
}
