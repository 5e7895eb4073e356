//! How many requests of one client may be proposed and undecided while other clients are active.
//!
//! A client's demand is the average number of its pending requests, sampled whenever a batch leaves or is decided. The
//! share of each client is the median demand, or the lower of the two in the middle. A client that demands less than a
//! share gets all that it asks for. Clients that demand more all get the same throughput, by Little's law: each has as
//! many requests under way for as long. A client that is alone is not limited. A client that demands more than two
//! shares gives way to the others: its own share falls as its demand rises, down to a quarter. So a client that uses up
//! its window, beside others that wait for a few answers each, gets a quarter of a share; and clients that flood
//! together cannot raise the share as long as they are fewer than half of all.
//!
//! The requests that a client sends to this replica and those that peers forward for it are two accounts, each with a
//! share of its own. A peer can replay requests that a client signed long ago, but takes nothing from the client's own
//! account by that; and a client that floods through other replicas gets two shares at most.
//!
//! Demand is remembered for some batches. Clients that wait for their answers have nothing pending while the answers
//! are on their way. If they were forgotten at once, a client that floods would fill a batch in each such gap.

use super::Origin;
use crate::common::types::ClientId;
use std::collections::{BTreeMap, BTreeSet};

/// A share is at least this, however little the clients ask for: a client that imports data is not slowed to one
/// request at a time by another that looks something up. Only a client that gives way may get less.
pub(super) const SHARE_MIN: usize = 8;
/// A client that demands more than this many shares gives way to the others.
const GIVES_WAY: usize = 2;
/// A client that gives way keeps at least a share divided by this number.
const PARTS: usize = 4;
/// The fewest requests that a client which gives way may have under way, however much the others ask for. It may have
/// more while the others ask for little, since the cluster has room then: [`SHARE_MIN`], less one for each [`CROWD`]
/// requests that the clients that do not give way demand together.
const LEAST: usize = 2;
/// See [`LEAST`].
const CROWD: usize = 6;
/// Samples in one generation of demands. Each batch gives two samples, and two generations are kept.
pub(super) const SAMPLES_MAX: usize = 16;

/// How a client's requests came here.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Route {
    /// The client sent them.
    Direct,
    /// Peers forwarded them.
    Forwarded,
}

impl Route {
    pub(super) const ALL: [Self; 2] = [Self::Direct, Self::Forwarded];

    pub(super) fn of(origin: Origin) -> Self {
        if origin == Origin::Direct { Self::Direct } else { Self::Forwarded }
    }
}

/// One share limits the requests that a client sent here, another those that peers forwarded for it.
pub(super) type Account = (ClientId, Route);

/// The number of requests that each client had pending, summed over the samples (`looks`) of one generation.
#[derive(Debug, Default)]
struct Generation {
    demands: BTreeMap<Account, usize>,
    samples: usize,
}

/// The demands of clients, and the share that follows from them.
#[derive(Debug)]
pub(super) struct Shares {
    now: Generation,
    before: Generation,
    /// Accounts with more than [`LEAST`] requests pending. No other account can exceed its share.
    heavy: BTreeSet<Account>,
    share: usize,
    /// The smaller shares of the accounts that give way.
    less: BTreeMap<Account, usize>,
}

impl Default for Shares {
    fn default() -> Self {
        Self {
            now: Generation::default(),
            before: Generation::default(),
            heavy: BTreeSet::new(),
            share: usize::MAX,
            less: BTreeMap::new(),
        }
    }
}

impl Shares {
    /// The share of this account: how many of its requests may be proposed and undecided.
    pub(super) fn of(&self, account: &Account) -> usize {
        self.less.get(account).copied().unwrap_or(self.share)
    }

    /// The accounts that may have more requests pending than their share.
    pub(super) fn heavy(&self) -> impl Iterator<Item = &Account> {
        self.heavy.iter()
    }

    /// Notes how many requests of an account are pending.
    pub(super) fn set_pending(&mut self, account: Account, pending: usize) {
        if pending > LEAST {
            self.heavy.insert(account);
        } else {
            self.heavy.remove(&account);
        }
    }

    /// Takes a sample of the pending requests of each account, when a batch is about to leave and when one was decided.
    pub(super) fn sample(&mut self, pending: impl Iterator<Item = (Account, usize)>) {
        if self.now.samples >= SAMPLES_MAX {
            self.before = std::mem::take(&mut self.now);
        }
        self.now.samples += 1;
        for (account, pending) in pending {
            *self.now.demands.entry(account).or_default() += pending;
        }
        self.divide();
    }

    /// Computes the shares from the demands.
    fn divide(&mut self) {
        let demands = self.demands();
        self.less.clear();
        // The median is taken over clients, not accounts: copies that reach the primary through other replicas are no
        // second client with a modest demand.
        let mut clients: BTreeMap<ClientId, usize> = BTreeMap::new();
        for ((client, _), demand) in &demands {
            let known = clients.entry(*client).or_default();
            *known = (*known).max(*demand);
        }
        if clients.len() <= 1 {
            self.share = usize::MAX;
            return;
        }
        let mut all: Vec<usize> = clients.into_values().collect();
        let middle = (all.len() - 1) / 2;
        let middle = *all.select_nth_unstable(middle).1;
        self.share = middle.max(SHARE_MIN);
        let much = GIVES_WAY * self.share;
        let modest = demands.iter().map(|(_, demand)| *demand).filter(|demand| *demand <= much);
        let least = SHARE_MIN.saturating_sub(modest.sum::<usize>() / CROWD).max(LEAST);
        for (client, demand) in demands.into_iter().filter(|(_, demand)| *demand > much) {
            let part = (self.share * much / demand).max(self.share / PARTS).max(least);
            self.less.insert(client, part);
        }
    }

    /// The average demand of each account.
    fn demands(&self) -> Vec<(Account, usize)> {
        let Self { now, before, .. } = self;
        let samples = (now.samples + before.samples).max(1);
        let earlier = |client| before.demands.get(client).copied().unwrap_or(0);
        let sums = now.demands.iter().map(|(client, sum)| (*client, sum + earlier(client)));
        let gone = before.demands.iter().filter(|(client, _)| !now.demands.contains_key(client));
        let sums = sums.chain(gone.map(|(client, sum)| (*client, *sum)));
        sums.map(|(client, sum)| (client, sum / samples)).collect()
    }
}
