//! The values that a splicer has seen, by type, and the quorums that it assembles from single votes.

use crate::adversary::TraitorContext;
use crate::random::Random;
use crate::structure::Structure;
use conclave_crypto::signature::Signature;
use conclave_engines::pbft::message::Message;
use conclave_engines::tendermint::message::Polka;
use conclave_protocol::message::Batch;
use conclave_protocol::statements::certificate::{CommitCertificate, Statement};
use conclave_protocol::types::ReplicaId;
use conclave_protocol::{kind, wire};
use std::collections::{BTreeMap, VecDeque};
use std::sync::Arc;

/// The values that are kept of each type.
const KEPT: usize = 12;

#[derive(Default)]
pub(super) struct Memory {
    /// The newest first. The length leads the key, since names of types have long beginnings in common.
    values: BTreeMap<(usize, &'static str), VecDeque<Vec<u8>>>,
    votes: BTreeMap<(u8, Statement), BTreeMap<ReplicaId, Signature>>,
    last_batch: Option<Arc<Batch>>,
}

impl Memory {
    pub(super) fn keep(&mut self, message: &Structure) {
        for field in &message.fields {
            let (bytes, kept) = (
                message.bytes_of(field),
                self.values.entry((field.kind.len(), field.kind)).or_default(),
            );
            if kept.iter().all(|known| known != bytes) {
                kept.push_front(bytes.to_vec());
                kept.truncate(KEPT);
            }
        }
    }

    /// Another value of this type, more likely a recent one.
    pub(super) fn other(
        &self,
        kind: &'static str,
        than: &[u8],
        random: &mut Random,
    ) -> Option<&[u8]> {
        let others: Vec<_> =
            self.values.get(&(kind.len(), kind))?.iter().filter(|it| *it != than).collect();
        let among = 1 + random.index(others.len().max(1));
        others.get(random.index(among)).map(|value| value.as_slice())
    }

    /// Counts a vote. If that makes a quorum with this replica's own vote, whether for a batch or for nil, returns the
    /// quorum alone and with the last batch.
    pub(super) fn count(
        &mut self,
        context: &TraitorContext<'_>,
        from: ReplicaId,
        message: &Message,
    ) -> Vec<Vec<u8>> {
        let (kind, vote) = match message {
            Message::Prepare(vote) => (kind::PREPARE, vote),
            Message::Commit(vote) => (kind::COMMIT, vote),
            Message::PrePrepare(proposal) => {
                self.last_batch = Some(Arc::clone(&proposal.batch));
                return Vec::new();
            }
            _ => return Vec::new(),
        };
        let statement = vote.statement;
        let own = || {
            [(context.id, context.key().sign(&statement.covered(&context.cluster, kind)))].into()
        };
        let votes = self.votes.entry((kind, statement)).or_insert_with(own);
        if votes.insert(from, vote.signature).is_some()
            || votes.len() != context.knows.membership.sizes().quorum()
        {
            return Vec::new();
        }
        let votes = Vec::from_iter(votes.clone());
        let certificate = Arc::new(CommitCertificate { statement, commits: votes.clone() });
        let polka = Arc::new(Polka { statement, prevotes: votes });
        self.keep(&Structure::of(&(Some(Arc::clone(&certificate)), Some(polka))));
        let decided = self.last_batch.iter().map(|batch| wire::encode(&(&certificate, batch)));
        decided.chain([wire::encode(&certificate)]).collect()
    }
}
