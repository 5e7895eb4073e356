//! §7 Log compaction, and ledgers that differ.
//!
//! §7: "Each server takes snapshots independently". Here the snapshot is the ledger itself, once its
//! disk holds a checkpoint: from there on the log may begin. A crash changes no state, but a flipped bit
//! may: so replicas compare their checkpoints, and one that differs from a majority stops.

use super::message::CheckpointDigest;
use super::{Raft, record};
use crate::engine::Effect;
use conclave_crypto::digest::{Digest, digest};
use conclave_protocol::decision::Checkpointed;
use conclave_protocol::message::{Checkpoint, CheckpointCertificate};
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use std::collections::BTreeMap;

/// The most checkpoints that are remembered, of this replica and of its followers. A follower reports its newest one
/// with each answer to a heartbeat. Once the leader has made this many newer ones, it cannot compare that one any more.
const REMEMBERED_MAX: usize = 128;

/// The checkpoints of this replica and of others.
#[derive(Default)]
pub(super) struct Checkpoints {
    /// The log on disk begins above this height.
    stable: Sequence,
    own: BTreeMap<Sequence, Digest>,
    /// The checkpoints that followers reported to this leader, by height.
    others: BTreeMap<Sequence, BTreeMap<ReplicaId, Digest>>,
    agreed: Option<CheckpointDigest>,
}

impl Checkpoints {
    /// The checkpoints that a start found in journal and ledger.
    pub(super) fn recovered(stable: Sequence, newest: Option<&Checkpoint>) -> Self {
        let own = newest.map(|it| (it.height, checkpoint_digest(&it.header, &it.state_root)));
        Self { stable, own: own.into_iter().collect(), ..Self::default() }
    }

    pub(super) fn stable(&self) -> Sequence {
        self.stable
    }

    /// Remembers a checkpoint that the ledger holds durably.
    pub(super) fn remember(&mut self, checkpoint: &Checkpoint) {
        let digest = checkpoint_digest(&checkpoint.header, &checkpoint.state_root);
        self.own.insert(checkpoint.height, digest);
        if self.own.len() > REMEMBERED_MAX {
            self.own.pop_first();
        }
    }

    pub(super) fn newest(&self) -> Option<CheckpointDigest> {
        self.own.last_key_value().map(|(height, digest)| (*height, *digest))
    }

    pub(super) fn agreed(&self) -> Option<CheckpointDigest> {
        self.agreed
    }
}

fn checkpoint_digest(header: &Digest, state_root: &Digest) -> Digest {
    digest("vouched-checkpoint", &[header.as_bytes(), state_root.as_bytes()])
}

impl Raft {
    /// The ledger's disk holds a checkpoint: the log may begin above it.
    pub(super) fn on_checkpointed(&mut self, checkpointed: &Checkpointed) {
        let Checkpointed { height, header, state_root, .. } = *checkpointed;
        let checkpoint =
            Checkpoint { epoch: self.epochs.deciding(height), height, header, state_root };
        self.checkpoints.remember(&checkpoint);
        self.idle_marks = 0;
        self.marks.on_checkpointed(height, self.now_ms);
        self.compact_log_through(checkpoint);
        self.on_executed(height);
        self.count_checkpoints(height);
    }

    /// The ledger's disk holds this checkpoint, so that a start needs nothing of the log below it.
    pub(super) fn compact_log_through(&mut self, checkpoint: Checkpoint) {
        let height = checkpoint.height;
        if height > self.checkpoints.stable
            && let Some(base) = self.log.position(height)
        {
            self.checkpoints.stable = height;
            // Durable before the journal may drop what lies below it.
            self.persist(record::BASE, wire::encode(&base));
            self.compact_epochs_through(height);
            let certificate = CheckpointCertificate { checkpoint, signatures: Vec::new() };
            self.out.push(Effect::Stable(certificate));
            self.log.forget(height);
        }
    }

    /// Takes the newest checkpoint that a follower reports to its leader.
    pub(super) fn compare_checkpoint(
        &mut self,
        from: ReplicaId,
        (height, digest): CheckpointDigest,
    ) {
        self.checkpoints.others.entry(height).or_default().insert(from, digest);
        if self.checkpoints.others.len() > REMEMBERED_MAX {
            self.checkpoints.others.pop_first();
        }
        self.count_checkpoints(height);
    }

    fn count_checkpoints(&mut self, height: Sequence) {
        let others = self.checkpoints.others.get(&height).into_iter().flatten();
        let own = self.checkpoints.own.get(&height).map(|digest| (&self.id, digest));
        let counted = others.chain(own).filter(|(id, _)| self.counts(**id));
        let digests: Vec<Digest> = counted.map(|(_, digest)| *digest).collect();
        let vouched = || digests.iter();
        let majority = self.majority();
        let agreed =
            vouched().find(|it| vouched().filter(|other| other == it).count() >= majority).copied();
        if let Some(digest) = agreed
            && self.checkpoints.agreed.is_none_or(|(known, _)| known <= height)
        {
            self.checkpoints.agreed = Some((height, digest));
            self.compare_agreed((height, digest));
        }
    }

    /// Stops this replica if its ledger differs from a checkpoint that a majority holds.
    pub(super) fn compare_agreed(&mut self, (height, digest): CheckpointDigest) {
        if self.checkpoints.own.get(&height).is_some_and(|own| *own != digest) {
            self.halt(format!(
                "at height {height} this ledger differs from that of a majority: either this machine damaged it, or \
                 a replica's data was restored from a copy. In the second case this replica may hold the only copy of \
                 acknowledged writes, so keep its data directory. `conclave-node ledger verify` and `ledger diff` tell \
                 the cases apart; see \"Two histories\" in docs/operate/raft.md"
            ));
        }
    }
}
