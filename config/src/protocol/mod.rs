//! The protocols by name, and their requirements on a cluster.

mod algorithm;
pub(crate) mod evidence_text;

use crate::error::ConfigError;
use crate::parse::nearest::nearest;
use conclave_consensus::agreement::byzantine;
use conclave_consensus::agreement::engine::{Committed, JournalKey, Record};
use conclave_consensus::agreement::journaled::{Journaled, JournaledBatch, Standing};
use conclave_consensus::agreement::pbft::Pbft;
use conclave_consensus::agreement::pbft::certificate::verify_prepared_certificate;
use conclave_consensus::agreement::raft::{Raft, verify_proof};
use conclave_consensus::agreement::statements::certificate::{
    CommitCertificate, verify_commit_certificate,
};
use conclave_consensus::agreement::tendermint::{Tendermint, verify_polka};
use conclave_consensus::common::membership::{Genesis, Membership};
use conclave_consensus::common::message::{BlockHeader, LedgerTip};
use conclave_consensus::common::types::{ReplicaId, Term};
use conclave_consensus::common::wire;
use conclave_crypto::digest::Digest;
use conclave_crypto::signature::Signature;
use serde::{Deserialize, Serialize};
use std::fmt;
use std::ops::RangeInclusive;
use std::str::FromStr;

pub use self::algorithm::Algorithm;
pub use conclave_consensus::common::limits::REPLICAS_MAX;

/// The protocol whose journal and proofs a cluster has. [`Algorithm`] also tells Raft's relatives apart.
#[derive(Clone, Copy, Debug, Default, PartialEq, Eq)]
pub enum Protocol {
    /// Practical Byzantine Fault Tolerance (OSDI'99): 3f+1 replicas, f of which may lie.
    #[default]
    Pbft,
    /// Raft (USENIX ATC'14): 2f+1 replicas, f of which may crash and none lies.
    Raft,
    /// Tendermint (Buchman, Kwon and Milosevic, 2018): 3f+1 replicas, f of which may lie, take turns to propose.
    Tendermint,
}

impl Protocol {
    /// All of them.
    pub const ALL: [Self; 3] = [Self::Pbft, Self::Tendermint, Self::Raft];

    /// The protocol of a genesis. One that was read from a file names a known protocol; any other counts as the default.
    #[must_use]
    pub fn of(genesis: &Genesis) -> Self {
        Algorithm::of(genesis).engine()
    }

    /// Its name in files and on command lines.
    #[must_use]
    pub const fn name(self) -> &'static str {
        match self {
            Self::Pbft => "pbft",
            Self::Raft => "raft",
            Self::Tendermint => "tendermint",
        }
    }

    /// Its name in a sentence.
    #[must_use]
    pub const fn title(self) -> &'static str {
        match self {
            Self::Pbft => "PBFT",
            Self::Raft => "Raft",
            Self::Tendermint => "Tendermint",
        }
    }

    /// How many replicas a cluster with this protocol may have.
    #[must_use]
    pub const fn replicas(self) -> RangeInclusive<usize> {
        match self {
            Self::Pbft | Self::Tendermint => 4..=REPLICAS_MAX,
            // One leader sends everything to all others.
            Self::Raft => 1..=9,
        }
    }

    /// Whether a replica that lost its journal can return, by a Rejoin that the others order.
    #[must_use]
    pub const fn rejoins(self) -> bool {
        match self {
            Self::Pbft | Self::Tendermint => true,
            Self::Raft => false,
        }
    }

    /// Whether the replicas propose in turn, so that none of them leads for longer than one block.
    #[must_use]
    pub const fn rotates(self) -> bool {
        match self {
            Self::Tendermint => true,
            Self::Pbft | Self::Raft => false,
        }
    }

    /// Its word for the time in which one replica leads.
    #[must_use]
    pub const fn view_or_term(self) -> &'static str {
        match self {
            Self::Pbft => "view",
            Self::Raft => "term",
            Self::Tendermint => "round",
        }
    }

    /// The records with which the journal of a new replica starts. They say that it has not voted before.
    #[must_use]
    pub fn initial_records(self) -> Vec<Record> {
        match self {
            Self::Pbft | Self::Tendermint => byzantine::initial_records(),
            Self::Raft => Raft::initial_records(),
        }
    }

    /// Reads what the journal of a stopped replica holds beyond a ledger, which may be another replica's.
    ///
    /// # Errors
    /// Which record is damaged.
    pub fn journaled(
        self,
        records: Vec<(JournalKey, Vec<u8>)>,
        tip: &LedgerTip,
    ) -> Result<Journaled, String> {
        match self {
            Self::Pbft => Pbft::journaled(records, tip.height).map_err(|error| error.to_string()),
            Self::Raft => Raft::journaled(records, tip).map_err(|error| error.to_string()),
            Self::Tendermint => {
                Tendermint::journaled(records, tip.height).map_err(|error| error.to_string())
            }
        }
    }

    /// Checks the proof that a batch from a journal came as far among these members as the journal says.
    ///
    /// # Errors
    /// Why it proves nothing.
    pub fn verify_journaled(
        self,
        cluster: &Digest,
        membership: &Membership,
        journaled: &JournaledBatch,
    ) -> Result<(), String> {
        let JournaledBatch { committed, standing } = journaled;
        let Committed { sequence, batch, proof, .. } = committed;
        match (self, standing) {
            (Self::Pbft, Standing::Accepted(_)) => {
                verify_prepared_certificate(cluster, membership, proof, *sequence, &batch.digest())
                    .map_err(|error| error.to_string())
            }
            (Self::Tendermint, Standing::Accepted(_)) => {
                verify_polka(cluster, membership, proof, *sequence, &batch.digest())
                    .map_err(|error| error.to_string())
            }
            (Self::Pbft | Self::Tendermint, Standing::Decided) | (Self::Raft, _) => {
                self.verify_certificate(cluster, membership, committed)
            }
        }
    }

    /// Checks the proof that these members decided the batch of a block, and returns the signatures in it. There are
    /// none where replicas sign nothing.
    ///
    /// # Errors
    /// Why it proves nothing.
    pub fn signers(
        self,
        membership: &Membership,
        header: &BlockHeader,
        proof: &[u8],
    ) -> Result<Vec<(ReplicaId, Signature)>, String> {
        match CommitCertificateText::decode(self, proof) {
            Some(CommitCertificateText::Commits(certificate)) => {
                let BlockHeader { cluster, height, batch, .. } = header;
                verify_commit_certificate(cluster, membership, proof, *height, batch)
                    .map_err(|error| error.to_string())?;
                Ok(certificate.commits)
            }
            Some(CommitCertificateText::Entry { .. }) => Ok(Vec::new()),
            None => Err("the certificate is malformed".to_owned()),
        }
    }

    /// Checks the protocol's proof that these members decided a batch, in the form in which the ledger keeps it.
    ///
    /// # Errors
    /// Why it proves nothing.
    pub fn verify_certificate(
        self,
        cluster: &Digest,
        membership: &Membership,
        committed: &Committed,
    ) -> Result<(), String> {
        match self {
            Self::Pbft | Self::Tendermint => verify_commit_certificate(
                cluster,
                membership,
                &committed.proof,
                committed.sequence,
                &committed.batch.digest(),
            )
            .map_err(|error| error.to_string()),
            // The proof has no signatures, and convinces only those who trust the replica. So only its form is checked.
            Self::Raft => verify_proof(&committed.proof)
                .map(|_| ())
                .map_err(|error| format!("no term of the entry: {error}")),
        }
    }
}

/// A commit certificate in readable form. Its JSON has everything that its bytes have.
#[derive(Clone, Debug, PartialEq, Eq, Serialize, Deserialize)]
#[serde(untagged)]
pub enum CommitCertificateText {
    /// PBFT: a quorum's COMMITs of one view. Tendermint: a quorum's precommits of one round.
    Commits(CommitCertificate),
    /// Raft: the term of the entry.
    Entry {
        /// The term.
        term: Term,
    },
}

impl CommitCertificateText {
    /// Reads a certificate as the ledger keeps it; `None` if the bytes are no certificate of this protocol.
    #[must_use]
    pub fn decode(protocol: Protocol, bytes: &[u8]) -> Option<Self> {
        match protocol {
            Protocol::Pbft | Protocol::Tendermint => {
                wire::decode(bytes, wire::CONTROL_BYTES_MAX).map(Self::Commits).ok()
            }
            Protocol::Raft => verify_proof(bytes).map(|term| Self::Entry { term }).ok(),
        }
    }

    /// The bytes that the ledger keeps.
    #[must_use]
    pub fn encode(&self) -> Vec<u8> {
        match self {
            Self::Commits(certificate) => wire::encode(certificate),
            Self::Entry { term } => wire::encode(term),
        }
    }
}

impl fmt::Display for Protocol {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.name())
    }
}

impl FromStr for Protocol {
    type Err = ConfigError;

    fn from_str(name: &str) -> Result<Self, ConfigError> {
        Self::ALL.into_iter().find(|protocol| protocol.name() == name).ok_or_else(|| {
            let meant = nearest(name, Self::ALL.map(Self::name))
                .map_or_else(String::new, |meant| format!("; did you mean \"{meant}\"?"));
            ConfigError::Option(format!(
                "unknown protocol {name:?}, expected \"pbft\", \"raft\" or \"tendermint\"{meant}"
            ))
        })
    }
}
