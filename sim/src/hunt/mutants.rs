//! The hunt for planted mistakes: for each of [`crate::mistakes::all`], how many seeds it takes until a property
//! breaks.
//!
//! A seed catches a mistake only if it breaks a property that the mistake is listed with, and if every property holds
//! in the same run without the mistake. Otherwise the seed counts as tried and proves nothing.

use super::stored_seeds::StoredSeeds;
use crate::check::Violation;
use crate::mistakes::{Mistake, RunShape};
use crate::run;
use parking_lot::Mutex;
use std::str::FromStr;
use std::sync::atomic::{AtomicUsize, Ordering};

/// How a mistake was caught.
#[derive(Clone, Debug)]
pub struct Catch {
    /// The seed.
    pub seed: u64,
    /// The kind of run.
    pub shape: RunShape,
    /// The violation.
    pub violation: Violation,
}

/// The result of the search for one mistake.
#[derive(Clone, Debug)]
pub struct Searched {
    /// The mistake.
    pub mistake: &'static Mistake,
    /// Seeds that were run with it.
    pub seeds: u64,
    /// Seeds that break a property without the mistake too.
    pub unclean: Vec<u64>,
    /// Seeds that broke another property than those that the mistake is listed with.
    pub unexpected: Vec<(u64, Violation)>,
    /// How it was caught; `None` if it survived.
    pub caught: Option<Catch>,
}

impl Searched {
    /// The command that shows the catch again.
    #[must_use]
    pub fn command(&self) -> Option<String> {
        let Catch { seed, shape, .. } = self.caught.as_ref()?;
        let arguments = shape.options(Some(self.mistake.name)).arguments();
        Some(format!("conclave-sim run --seed {seed}{arguments}"))
    }
}

/// One of several parts of the mistakes, written `3/8`. Neighbours in the list test the same feature, so a part takes
/// every n-th mistake and has some of each feature.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub struct MutantShard {
    /// From 1 to `count`.
    number: usize,
    count: usize,
}

impl MutantShard {
    /// All mistakes.
    pub const WHOLE: Self = Self { number: 1, count: 1 };

    /// The items of `all` that belong to this part.
    pub fn of<T>(self, all: impl Iterator<Item = T>) -> impl Iterator<Item = T> {
        all.skip(self.number - 1).step_by(self.count)
    }
}

impl FromStr for MutantShard {
    type Err = &'static str;

    fn from_str(text: &str) -> Result<Self, Self::Err> {
        let numbers = text.split_once('/').and_then(|(k, n)| k.parse().ok().zip(n.parse().ok()));
        match numbers {
            Some((number, count)) if (1..=count).contains(&number) => Ok(Self { number, count }),
            _ => Err("expected K/N with K from 1 to N, such as 3/8"),
        }
    }
}

/// Tries the stored seed, and then seeds from 0 on, until one catches the mistake or `seeds_max` were run. Seeds take the mistake's
/// shapes in turn.
#[must_use]
pub fn search(mistake: &'static Mistake, stored: Option<u64>, seeds_max: u64) -> Searched {
    let mut searched =
        Searched { mistake, seeds: 0, unclean: Vec::new(), unexpected: Vec::new(), caught: None };
    let others = (0..).filter(|seed| Some(*seed) != stored);
    for seed in stored.into_iter().chain(others).take(seeds_max as usize) {
        let shape = &mistake.shapes[seed as usize % mistake.shapes.len()];
        searched.seeds += 1;
        let outcome = run::seed(seed, &shape.options(Some(mistake.name)));
        let found = Vec::from_iter([outcome.violation, outcome.missed_goal].into_iter().flatten());
        let expected = found.iter().find(|it| mistake.seen_by.contains(&it.property));
        let Some(violation) = expected.or(found.first()).cloned() else { continue };
        if run::seed(seed, &shape.options(None)).finding().is_some() {
            searched.unclean.push(seed);
            continue;
        }
        if !mistake.seen_by.contains(&violation.property) {
            searched.unexpected.push((seed, violation));
            continue;
        }
        searched.caught = Some(Catch { seed, shape: *shape, violation });
        break;
    }
    searched
}

/// Searches for all of these, `jobs` at a time. `done` is called with each result as soon as it is known.
pub fn search_all(
    mistakes: &[&'static Mistake],
    stored: &StoredSeeds,
    seeds_max: u64,
    jobs: usize,
    done: &(dyn Fn(&Searched) + Sync),
) -> Vec<Searched> {
    let next = AtomicUsize::new(0);
    let found = Mutex::new(Vec::new());
    std::thread::scope(|scope| {
        for _ in 0..jobs.clamp(1, mistakes.len().max(1)) {
            scope.spawn(|| {
                while let Some(mistake) = mistakes.get(next.fetch_add(1, Ordering::Relaxed)) {
                    let searched = search(mistake, stored.0.get(mistake.name).copied(), seeds_max);
                    let mut found = found.lock();
                    done(&searched);
                    found.push(searched);
                }
            });
        }
    });
    let mut found = found.into_inner();
    found.sort_by_key(|it| mistakes.iter().position(|other| *other == it.mistake));
    found
}

/// The median number of seeds that a catch took; `None` if no mistake was caught.
#[must_use]
pub fn median(found: &[Searched]) -> Option<u64> {
    let caught = found.iter().filter(|it| it.caught.is_some());
    let mut seeds: Vec<u64> = caught.map(|it| it.seeds).collect();
    seeds.sort_unstable();
    seeds.get(seeds.len() / 2).copied()
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::mistakes;

    #[test]
    fn a_mistake_that_every_run_shows_is_caught_and_named_by_its_command() {
        let mistake = mistakes::named("client-believes-f").unwrap();
        let searched = search(mistake, None, 50);
        let caught = searched.caught.as_ref().unwrap();
        assert_eq!(caught.seed + 1, searched.seeds);
        assert!(searched.command().unwrap().ends_with("--mistake client-believes-f"));
        assert_eq!(median(std::slice::from_ref(&searched)), Some(searched.seeds));
    }

    #[test]
    fn a_stored_seed_comes_first_and_only_a_miss_starts_the_search() {
        let mistake = mistakes::named("unknown-write-repeated").unwrap();
        let first_that = |catches| {
            (100..).find(|seed| search(mistake, Some(*seed), 1).caught.is_some() == catches)
        };
        let (hit, miss) = (first_that(true), first_that(false));
        let [fresh, after_hit, after_miss] = [None, hit, miss].map(|it| search(mistake, it, 100));
        assert_eq!((after_hit.seeds, after_hit.caught.map(|it| it.seed)), (1, hit));
        assert_eq!((after_miss.seeds, after_miss.command()), (fresh.seeds + 1, fresh.command()));
    }

    #[test]
    fn the_parts_together_have_every_mistake_once() {
        let parts = (1..=8).map(|number| format!("{number}/8").parse::<MutantShard>().unwrap());
        let mut names: Vec<&str> =
            parts.flat_map(|part| part.of(mistakes::all())).map(|it| it.name).collect();
        let mut all: Vec<&str> = mistakes::all().map(|it| it.name).collect();
        names.sort_unstable();
        all.sort_unstable();
        assert_eq!(names, all);
        for text in ["0/8", "9/8", "0/0", "3", "a/b", ""] {
            assert!(text.parse::<MutantShard>().is_err(), "{text}");
        }
    }

    #[test]
    fn a_mistake_that_no_seed_catches_survives() {
        let mistake = mistakes::named("client-believes-f").unwrap();
        let searched = search(mistake, None, 0);
        assert!(searched.caught.is_none() && searched.command().is_none());
        assert_eq!(median(&[searched]), None);
    }
}
