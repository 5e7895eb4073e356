//! Quorum reads: the two halves of the argument that they are linearizable, each of which breaks long before a client
//! sees an old value.
//!
//! A correct replica replies from a state that has its stable checkpoint and every slot for which it had sent COMMIT,
//! or a precommit for a batch, when it was asked. A client accepts a result only from a quorum of the present voters, and its heights bracket the
//! ledger's.

use super::{Check, Fact, Roles};
use conclave_engines::pbft::message::Message;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence};
use std::collections::{BTreeMap, BTreeSet};

/// A place in the log. Slots above the end of their epoch are void, and lie before every state of the next epoch.
type Place = (Epoch, Sequence);

/// The progress of the log, now and when each read began.
#[derive(Default)]
pub(super) struct QuorumReads {
    /// The highest block that a sound replica has executed, with the epoch after it.
    executed: Place,
    /// For each client, that block when its present reads began.
    began: BTreeMap<u16, Place>,
    /// The highest COMMIT of each replica.
    committed: BTreeMap<u16, Place>,
    /// That COMMIT when the replica was asked, by replica, client and token.
    asked: BTreeMap<(u16, u16, u64), Place>,
    /// The stable checkpoint of each replica's process, now and when it was asked. The next process may not know it.
    stable: BTreeMap<u16, Sequence>,
    stable_when_asked: BTreeMap<(u16, u16, u64), Sequence>,
}

impl Check for QuorumReads {
    fn name(&self) -> &'static str {
        "quorum reads"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Executed { replica, executed } if roles.is_sound(replica) => {
                let place = (executed.header.next_epoch, executed.header.height);
                self.executed = self.executed.max(place);
            }
            Fact::Sent { replica, message } => {
                if let Some(Message::Commit(vote)) = message.in_pbft_terms().as_deref()
                    && !vote.statement.is_nil()
                {
                    let highest = self.committed.entry(replica).or_default();
                    *highest = (vote.statement.epoch, vote.statement.sequence).max(*highest);
                }
            }
            Fact::Stepped { replica, status, .. } => {
                self.stable.insert(replica, status.stable);
            }
            Fact::Started { replica, .. } => {
                self.stable.remove(&replica);
                self.stable_when_asked.retain(|(asked, ..), _| *asked != replica);
            }
            // It was faulty when these reads came.
            Fact::OutgrewOldCopy { replica } => {
                self.asked.retain(|(asked, ..), _| *asked != replica)
            }
            Fact::AsksToRead { client } => {
                self.began.insert(client, self.executed);
            }
            Fact::AsksVoter { client, replica, token } => {
                let committed = self.committed.get(&replica).copied().unwrap_or_default();
                self.asked.insert((replica, client, token), committed);
                let stable = self.stable.get(&replica).copied().unwrap_or_default();
                self.stable_when_asked.insert((replica, client, token), stable);
            }
            Fact::ServedBatch { replica, client, token, epoch, height }
                if roles.is_sound(replica) =>
            {
                let stable = self.stable_when_asked.get(&(replica, client, token));
                if let Some(stable) = stable.filter(|stable| height < **stable) {
                    return Err(format!("r{replica} reads at {height} after checkpoint {stable}"));
                }
                let least = self.asked.get(&(replica, client, token)).copied().unwrap_or_default();
                if (epoch, height) < least {
                    let slot = least.1;
                    return Err(format!(
                        "r{replica} reads at {height} after its COMMIT for {slot}"
                    ));
                }
            }
            Fact::QuorumRead { client, replied, height, ceiling } => {
                let (epoch, least) = self.began.get(&client).copied().unwrap_or_default();
                if !(epoch.0..=self.executed.0.0).any(|it| is_quorum(replied, Epoch(it), roles)) {
                    return Err(format!("c{client} accepts {replied:?} in epoch {epoch}"));
                }
                if ceiling < least {
                    return Err(format!("c{client} reads at {ceiling} at most, after {least}"));
                }
                // A damaged ledger may be the first to execute a block.
                if height > self.executed.1 && roles.damaged.is_empty() {
                    return Err(format!("c{client} reads at {height}, which no replica has"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

fn is_quorum(replicas: &BTreeSet<u16>, epoch: Epoch, roles: &Roles) -> bool {
    let voters = roles.epochs.voters(epoch);
    let voting = replicas.iter().filter(|id| voters.key(ReplicaId(**id)).is_some());
    voting.count() >= voters.sizes().quorum()
}
