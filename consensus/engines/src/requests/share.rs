//! The share: how many requests of one client may be proposed and undecided.
//!
//! It is one number for all clients, and binds only while a busy client delays the others. It begins unlimited, halves when
//! a batch is [late](super::flights) and one client has far more pending than most, and otherwise rises by a quarter. So a
//! client that is alone never lowers it.
//!
//! The requests that a client sends to this replica and those that peers forward for it are two accounts, each with a
//! share of its own. A peer can replay requests that a client signed long ago, but cannot fill the client's own account
//! with them; and a client that floods through other replicas gets two shares at most.

use super::Origin;
use conclave_crypto::{mistake, reached};
use conclave_protocol::types::ClientId;
use std::collections::BTreeSet;

/// The share is at least this: a client that imports data is not slowed to one request at a time by another that looks
/// something up.
pub(super) const SHARE_MIN: usize = 8;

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

/// The requests of one client that are not executed yet.
#[derive(Clone, Copy, Debug, Default)]
pub(super) struct ClientDemand {
    /// All of them.
    pub(super) pending: usize,
    /// Those that batches hold.
    pub(super) in_flight: usize,
}

/// The share, and the accounts that it may limit.
#[derive(Debug)]
pub(super) struct Shares {
    pub(super) share: usize,
    /// Accounts with more than [`SHARE_MIN`] requests pending. No other account can exceed its share.
    pub(super) heavy: BTreeSet<Account>,
}

impl Default for Shares {
    fn default() -> Self {
        Self { share: usize::MAX, heavy: BTreeSet::new() }
    }
}

impl Shares {
    /// Notes how many requests of an account are pending.
    pub(super) fn set_pending(&mut self, account: Account, pending: usize) {
        if pending > SHARE_MIN {
            self.heavy.insert(account);
        } else {
            self.heavy.remove(&account);
        }
    }

    /// Adapts the share to a batch that was late or on time, given the demand of each active client.
    pub(super) fn adapt(&mut self, is_late: bool, mut demands: Vec<ClientDemand>) {
        demands.sort_unstable_by_key(|it| it.pending);
        let median = demands.get(demands.len().saturating_sub(1) / 2).map_or(0, |it| it.pending);
        let busiest =
            demands.iter().filter(|it| it.pending > 2 * median).map(|it| it.in_flight).max();
        let is_late = is_late || mistake!("share-falls-without-delay");
        let share = match busiest {
            Some(in_flight) if is_late && in_flight > median && !mistake!("share-never-falls") => {
                reached!("a client that delays others gets a smaller share");
                self.share.min(in_flight) / 2
            }
            _ if mistake!("share-never-rises") => self.share,
            _ => self.share.saturating_add(self.share / 4),
        };
        // Below the median most clients would queue, and backups would replace a correct primary as slow. One client sets no
        // median, because the others may only be waiting for their replies.
        self.share = share.max(if demands.len() > 1 { median } else { 0 }).max(SHARE_MIN);
    }
}
