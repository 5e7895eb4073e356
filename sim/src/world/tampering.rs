//! Sends the proofs and receipts of a [visit](super::browsing) through the splicer.
//!
//! A verifier may accept a spliced proof, since there are other true ones. But splicing makes nothing new that is true. So all
//! that a verifier accepts has to consist of values from true proofs, and to claim what those claim.

use crate::adversary::splicer::Splices;
use crate::check::{Roles, acknowledged, certificates, subjects};
use crate::random::Random;
use crate::structure::{Structure, type_of};
use conclave_crypto::digest::Digest;
use conclave_crypto::reached;
use conclave_crypto::signature::Signature;
use conclave_protocol::epoch_chain::{EpochChain, EpochLink};
use conclave_protocol::frames::browse_wire::BlockEntry;
use conclave_protocol::membership::Member;
use conclave_protocol::message::{BlockHeader, Checkpoint};
use conclave_protocol::receipt::{AnyReceipt, CertifiedReceipt, Receipt, ValueProof};
use conclave_protocol::state_proof::{RowName, RowProof, StateProof};
use conclave_protocol::transfer_target::TransferTarget;
use conclave_protocol::types::{ReplicaId, Sequence};
use conclave_protocol::wire;
use serde::de::DeserializeOwned;
use serde::{Deserialize, Serialize};
use std::collections::{BTreeMap, BTreeSet};

/// One thing that a proof says: its subject, and what it says of that.
struct ProofClaim {
    subject: (&'static str, Vec<u8>),
    content: Vec<u8>,
}

/// The true proofs of a run's visits.
pub(super) struct Tamperer {
    splices: Splices,
    /// Their values of the types that hashes or signatures protect.
    values: BTreeSet<Vec<u8>>,
    /// All that they say of each subject.
    claims: BTreeMap<(&'static str, Vec<u8>), BTreeSet<Vec<u8>>>,
    /// The requests of the attested receipts.
    attested: BTreeSet<Digest>,
}

/// A [`Receipt`] as the splicer can change it.
#[derive(Clone, Serialize, Deserialize)]
struct ReceiptParts {
    entry: BlockEntry,
    header: BlockHeader,
    attestations: Vec<(ReplicaId, Signature)>,
    epochs: Vec<EpochLink>,
}

impl Tamperer {
    pub(super) fn new(random: Random) -> Self {
        Self {
            splices: Splices::new(random),
            values: BTreeSet::new(),
            claims: BTreeMap::new(),
            attested: BTreeSet::new(),
        }
    }

    pub(super) fn state(
        &mut self,
        roles: &Roles,
        chain: &EpochChain,
        names: &[RowName],
        truth: &StateProof,
    ) -> Result<(), String> {
        self.attack(roles, truth, |proof| {
            proof.clone().verify(chain, names, Sequence(0)).ok()?;
            // A row that is missing claims something too.
            let row = |(at, name)| row_claim(&proof.checkpoint, name, proof.rows.get(at));
            Some(names.iter().enumerate().map(row).collect())
        })
    }

    /// `chain` is about to take this link.
    pub(super) fn link(
        &mut self,
        roles: &Roles,
        chain: &EpochChain,
        truth: &EpochLink,
    ) -> Result<(), String> {
        self.attack(roles, truth, |link| {
            let mut longer = chain.clone();
            longer.extend(link.clone()).ok()?;
            let claims = vec![claim("the next members", &link.header, &link.members)];
            (longer.newest() > chain.newest()).then_some(claims)
        })
    }

    pub(super) fn value(&mut self, roles: &Roles, truth: &ValueProof) -> Result<(), String> {
        let parts = (truth.row.clone(), truth.checkpoint.clone(), truth.epochs.clone());
        self.attack(roles, &parts, |parts| {
            let mut proof = truth.clone();
            (proof.row, proof.checkpoint, proof.epochs) = parts;
            proof.verify(&roles.genesis).ok()?;
            let row = row_claim(&proof.checkpoint, &RowName::Store(proof.key), Some(&proof.row));
            Some(
                link_claims(&proof.checkpoint.header, &proof.epochs)
                    .into_iter()
                    .chain([row])
                    .collect(),
            )
        })
    }

    pub(super) fn attested(&mut self, roles: &Roles, truth: &Receipt) -> Result<(), String> {
        self.attack(roles, &ReceiptParts::of(truth), |parts| {
            parts.receipt().verify(&roles.genesis, &[]).ok()?;
            Some(parts.claims(&parts.header, true, roles))
        })?;
        let ReceiptParts { entry, header, .. } = ReceiptParts::of(truth);
        self.attested.insert(truth.request.digest());
        let attested = self.attested.clone();
        self.attack(roles, &entry, |entry| {
            if entry.request.digest() != truth.request.digest() && entry.is_in(&header) {
                // Each block has only one attested receipt.
                if attested.contains(&entry.request.digest()) {
                    reached!("an entry is moved to another block with the same root");
                } else {
                    reached!("a moved entry comes from a certified receipt");
                }
            }
            let claims = [
                entry_claim(&header, &entry),
                claim("the height of an entry", &header, &entry.height),
            ];
            entry.is_in(&header).then(|| claims.into())
        })
    }

    pub(super) fn certified(
        &mut self,
        roles: &Roles,
        truth: &CertifiedReceipt,
    ) -> Result<(), String> {
        let rows = Vec::from_iter(truth.rows.values().cloned());
        let parts = (
            ReceiptParts::of(&truth.receipt),
            truth.headers.clone(),
            truth.checkpoint.clone(),
            rows,
        );
        self.attack(roles, &parts, |(parts, headers, checkpoint, rows)| {
            let mut made = (rows.len() <= truth.rows.len()).then(|| truth.clone())?;
            (made.receipt, made.headers, made.checkpoint) = (parts.receipt(), headers, checkpoint);
            made.rows = truth.rows.keys().copied().zip(rows).collect();
            AnyReceipt::Certified(made.clone()).verify(&roles.genesis, &[]).ok()?;
            let is_attested = !parts.attestations.is_empty();
            let signed = if is_attested { &parts.header } else { &made.checkpoint.header };
            let mut claims = parts.claims(signed, is_attested, roles);
            let place = (&parts.header, &made.checkpoint.header);
            // The request decides whose row it is, and a block can have receipts of several clients.
            let subject = |kind| (place, parts.entry.request.digest(), format!("{kind:?}"));
            let row = |(kind, row)| claim("a row of a receipt", &subject(kind), row);
            claims.extend(made.rows.iter().map(row));
            claims.push(claim("the headers above a block", &(place, is_attested), &made.headers));
            Some(claims)
        })
    }

    /// `verify` returns the claims of a proof that the product accepts.
    fn attack<T: Clone + Serialize + DeserializeOwned>(
        &mut self,
        roles: &Roles,
        truth: &T,
        verify: impl Fn(T) -> Option<Vec<ProofClaim>>,
    ) -> Result<(), String> {
        let Some(claims) = verify(truth.clone()) else { return Ok(()) };
        for ProofClaim { subject, content } in claims {
            self.claims.entry(subject).or_default().insert(content);
        }
        self.values.extend(protected(&Structure::of(truth)).map(|(_, value)| value.to_vec()));
        for lie in self.splices.lies(None, truth) {
            reached!("a spliced proof is offered to a verifier");
            if let Some(claims) = verify(lie.clone()) {
                let judged = self.judge(roles, &Structure::of(&lie), &claims);
                judged.map_err(|what| format!("a verifier accepts a spliced proof: {what}"))?;
            }
        }
        Ok(())
    }

    fn judge(&self, roles: &Roles, lie: &Structure, claims: &[ProofClaim]) -> Result<(), String> {
        if let Some((kind, _)) = protected(lie).find(|(_, value)| !self.values.contains(*value)) {
            return Err(format!("it has a false {kind}"));
        }
        let is_false = |it: &&ProofClaim| {
            self.claims.get(&it.subject).is_some_and(|known| !known.contains(&it.content))
        };
        if let Some(ProofClaim { subject: (name, _), .. }) = claims.iter().find(is_false) {
            return Err(format!("it differs from the true one in {name}"));
        }
        lie.all().try_for_each(|(_, it)| certificates::checkpoints(&it, roles))?;
        subjects::judge(lie)
    }
}

impl ReceiptParts {
    fn of(receipt: &Receipt) -> Self {
        let Receipt { request, result, path, header, attestations, epochs } = receipt.clone();
        Self {
            entry: BlockEntry { height: header.height, request, result, path },
            header,
            attestations,
            epochs,
        }
    }

    fn receipt(&self) -> Receipt {
        let Self { entry: BlockEntry { request, result, path, .. }, header, attestations, epochs } =
            self.clone();
        Receipt { request, result, path, header, attestations, epochs }
    }

    /// A visit always takes the same request of a block. But two blocks of repeated requests can have one root, and then each
    /// has the request that was taken from the other.
    fn claims(&self, signed: &BlockHeader, is_attested: bool, roles: &Roles) -> Vec<ProofClaim> {
        let (header, BlockEntry { request, result, path, .. }) = (&self.header, &self.entry);
        let attesters = acknowledged::attesters(header, &self.attestations, roles);
        let suffice = !is_attested || attesters > roles.epochs.f(header.epoch);
        let claims = [
            claim(
                "the request, its result or its path",
                &header.results_root,
                &(request, result, path),
            ),
            entry_claim(header, &self.entry),
            claim("the number of attestations", &(), &suffice),
        ];
        claims.into_iter().chain(link_claims(signed, &self.epochs)).collect()
    }
}

fn claim(name: &'static str, subject: &impl Serialize, content: &impl Serialize) -> ProofClaim {
    ProofClaim { subject: (name, wire::encode(subject)), content: wire::encode(content) }
}

/// A block does not cover the signatures of its requests, and shares its entries with any block of the same root. So every
/// kind of receipt makes this claim.
fn entry_claim(header: &BlockHeader, entry: &BlockEntry) -> ProofClaim {
    claim("an entry", &header.results_root, &(entry.request.digest(), &entry.result, &entry.path))
}

fn row_claim(state: &TransferTarget, name: &RowName, row: Option<&RowProof>) -> ProofClaim {
    claim("a row or its nodes", &(&state.certificate.checkpoint, name), &row)
}

/// The last header of an epoch names the next members, and not its own. So the change before it may be left out if its signers
/// were members already, and the proof still claims nothing false.
fn link_claims(signed: &BlockHeader, links: &[EpochLink]) -> Vec<ProofClaim> {
    let each = links.iter().map(|link| claim("the next members", &link.header, &link.members));
    let present = claim("the members", &signed.epoch, &links.last().map(|link| &link.members));
    each.chain((signed.next_epoch == signed.epoch).then_some(present)).collect()
}

/// The values in a proof that nobody but the cluster can make, with their types.
fn protected(proof: &Structure) -> impl Iterator<Item = (&'static str, &[u8])> {
    let kinds = [type_of::<BlockHeader>(), type_of::<Checkpoint>(), type_of::<Vec<Member>>()];
    let fields = proof.fields.iter().filter(move |field| kinds.contains(&field.kind));
    fields.map(|field| (field.kind, proof.bytes_of(field)))
}
