//! Turns the replicas' accusations into proofs. An accusation is only a replica's word, so the page calls nobody a liar
//! before this client has fetched and verified an evidence file. Even then it does so only if the [`EvidenceVerdict`] is "guilty", and
//! the genesis gives the key to that organization.

use conclave_client_lib::Client;
use conclave_client_lib::browse::Browser;
use conclave_client_lib::internal::ReplicaStatus;
use conclave_client_lib::text::to_base64;
use conclave_config::Attribution;
use conclave_crypto::digest::digest;
use conclave_protocol::evidence::{
    Accusation, EvidenceFile, EvidenceVerdict, ProvenEvidence, SignedBody,
};
use conclave_protocol::membership::Genesis;
use conclave_protocol::message::Attestation;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::types::ReplicaId;
use conclave_protocol::{kind, wire};
use data_encoding::HEXLOWER;
use parking_lot::Mutex;
use serde_json::{Value, json};
use std::cmp::Reverse;
use std::collections::{BTreeMap, BTreeSet};
use std::time::Duration;
use tokio::sync::Notify;

/// The pause after an accusation that no file proves. A liar can make up any number of them.
const PAUSE: Duration = Duration::from_secs(2);

/// The replicas that are accused, and those that are proven to have lied.
#[derive(Default)]
pub(super) struct Liars {
    /// The accusations against members that have no proof yet, those that most replicas make first.
    open: Mutex<Vec<Accusation>>,
    accused: Notify,
    /// One file for each replica, and what it proves.
    files: Mutex<BTreeMap<ReplicaId, (EvidenceFile, ProvenEvidence)>>,
}

/// The replicas against which a file was verified, each with whether it proves that their organization lied. They may
/// have left the cluster since.
pub(super) type Proofs = BTreeMap<ReplicaId, bool>;

impl Liars {
    /// Takes the accusations from the replicas' status, and returns what is proven so far.
    pub(super) fn hear(&self, rows: &[ReplicaStatus], genesis: &Genesis) -> Proofs {
        let files = self.files.lock();
        let is_guilty = |accusation: &Accusation| accusation.verdict() == EvidenceVerdict::Guilty;
        let is_open = |it: &Accusation| {
            let held = files.get(&it.culprit).map(|(_, proven)| &proven.accusation);
            held.is_none_or(|held| is_guilty(it) && !is_guilty(held))
                && rows.iter().any(|row| row.member.id == it.culprit)
        };
        let mut accusers: BTreeMap<&Accusation, usize> = BTreeMap::new();
        for status in rows.iter().filter_map(|row| row.status.as_ref().ok()) {
            let open = status.accusations.iter().filter(|it| is_open(it));
            for accusation in open.collect::<BTreeSet<_>>() {
                *accusers.entry(accusation).or_default() += 1;
            }
        }
        let mut open: Vec<_> = accusers.into_iter().collect();
        open.sort_by_key(|(_, accusers)| Reverse(*accusers));
        *self.open.lock() = open.into_iter().map(|(accusation, _)| accusation.clone()).collect();
        self.accused.notify_one();
        let proofs = files.iter().map(|(id, (_, ProvenEvidence { culprit, accusation }))| {
            let signer = Attribution::of(culprit, genesis);
            let mut members = rows.iter().map(|row| &row.member).filter(|it| it.id == *id);
            let is_theirs = signer.is_in_genesis()
                && members.all(|it| it.organization == signer.organization());
            (*id, is_theirs && is_guilty(accusation))
        });
        proofs.collect()
    }

    /// Tries one open accusation after each call of [`Self::hear`]. Never returns.
    pub(super) async fn prove(&self, client: &Client) {
        let mut failures = 0;
        loop {
            self.accused.notified().await;
            let next = self.open.lock().iter().cycle().nth(failures).cloned();
            let Some(accusation) = next else { continue };
            match async { Browser::open(client).await?.evidence(&accusation).await }.await {
                Ok((file, proven)) => {
                    self.files.lock().insert(proven.culprit.id, (file, proven));
                    failures = 0;
                }
                Err(_) => {
                    failures += 1;
                    tokio::time::sleep(PAUSE).await;
                }
            }
        }
    }

    /// Verifies the file against a replica once more, and describes it for the page.
    pub(super) fn proof(&self, replica: ReplicaId, genesis: &Genesis) -> Result<Value, String> {
        let file = self.files.lock().get(&replica).map(|(file, _)| file.clone());
        let file = file.ok_or_else(|| format!("there is no proof against replica {replica}"))?;
        let ProvenEvidence { culprit, accusation } =
            file.verify(genesis).map_err(|error| error.to_string())?;
        let (protocol, signer) = (EngineKind::of(genesis), Attribution::of(&culprit, genesis));
        let statement = |it: &SignedBody| json!({ "content": content(accusation.kind, &it.body), "signature": it.signature.to_string() });
        Ok(json!({
            "replica": replica.0,
            "organization": signer.organization(),
            "in_genesis": signer.is_in_genesis(),
            "verdict": accusation.verdict().to_string(),
            "key": culprit.key.to_string(),
            "type": protocol.message_name(accusation.kind),
            "turn": protocol.view_or_term(),
            "epoch": accusation.epoch.0,
            "view": accusation.subject.view.0,
            "height": accusation.subject.sequence.0,
            "statements": file.evidence.statements().into_iter().map(statement).collect::<Vec<_>>(),
            "file_name": accusation.file_name(),
            "file": to_base64(&file.to_bytes()),
        }))
    }
}

/// The hash that a statement vouches for, in hexadecimal. A statement that has several is named by a hash of its own,
/// so that two which differ anywhere look different.
fn content(kind: u8, body: &[u8]) -> String {
    let named = match kind {
        // A vote ends with the digest of its batch.
        kind::PRE_PREPARE | kind::PREPARE | kind::COMMIT => {
            body.last_chunk::<32>().map(|batch| HEXLOWER.encode(batch))
        }
        kind::ATTESTATION => {
            wire::decode::<Attestation>(body, body.len()).ok().map(|it| it.header.to_string())
        }
        _ => None,
    };
    named.unwrap_or_else(|| digest("statement", &[body]).to_string())
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::cli::health::findings::tests::healthy;
    use conclave_crypto::{Digest, PublicKey, SecretKey, Signature};
    use conclave_protocol::evidence::{Evidence, Subject};
    use conclave_protocol::membership::{Limits, Member, Membership};
    use conclave_protocol::types::{Epoch, Sequence, View};

    #[test]
    fn an_accusation_marks_nobody_and_the_one_that_most_replicas_make_is_tried_first() {
        let against = |culprit| Accusation {
            culprit: ReplicaId(culprit),
            epoch: Epoch(0),
            kind: kind::COMMIT,
            unfounded: false,
            subject: Subject { view: View(0), sequence: Sequence(7) },
        };
        let mut rows = healthy(100);
        for (row, culprits) in rows.iter_mut().zip([&[3][..], &[3], &[], &[0, 0, 0, 99]]) {
            let accusations = culprits.iter().copied().map(against).collect();
            row.status.as_mut().unwrap().accusations = accusations;
        }
        let liars = Liars::default();
        assert_eq!(liars.hear(&rows, &genesis_of(&rows)), Proofs::new());
        assert_eq!(*liars.open.lock(), [against(3), against(0)]);
    }

    #[test]
    fn only_a_guilty_key_of_the_genesis_makes_its_organization_a_liar() {
        let rows = healthy(100);
        let lied = |kind, key: Option<PublicKey>| {
            let member = rows[3].member.clone();
            let culprit = Member { key: key.unwrap_or(member.key), ..member };
            let any = || (Vec::new(), Signature::from([0; 64]));
            let evidence = Evidence::contradiction(culprit.id, Epoch(0), kind, any(), any());
            let accusation =
                Accusation::of(&evidence, Subject { view: View(0), sequence: Sequence(7) });
            let file = EvidenceFile { cluster: Digest::ZERO, evidence, epochs: Vec::new() };
            let liars = Liars::default();
            liars.files.lock().insert(culprit.id, (file, ProvenEvidence { culprit, accusation }));
            liars.hear(&rows, &genesis_of(&rows))[&ReplicaId(3)]
        };
        assert!(lied(kind::COMMIT, None));
        assert!(!lied(kind::CHECKPOINT, None));
        assert!(!lied(kind::COMMIT, Some(SecretKey::generate().public())));
    }

    fn genesis_of(rows: &[ReplicaStatus]) -> Genesis {
        let members = rows.iter().map(|row| row.member.clone()).collect();
        Genesis {
            name: "trade".into(),
            protocol: "pbft".into(),
            limits: Limits::default(),
            organizations: Vec::new(),
            membership: Membership { epoch: Epoch(0), first: 0, members },
            clients: Vec::new(),
        }
    }
}
