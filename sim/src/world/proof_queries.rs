//! The part of a [visit](super::browsing) that asks for proofs of rows, and proves old blocks by a checkpoint.
//!
//! One replica supplies a whole proof, so each true reply is tried beside those that a liar could send in its place:
//! another row, an older state, another header.

use super::tampering::Tamperer;
use crate::adversary::history_forgers;
use crate::check::Roles;
use crate::engine::Simulated;
use crate::keys;
use crate::node::Node;
use crate::random::Random;
use conclave_client_core::header_chain::HeaderChain;
use conclave_crypto::reached;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::frames::browse_wire::{Query, Reply};
use conclave_protocol::receipt::{AnyReceipt, CertifiedReceipt, Facts, Receipt, ValueProof};
use conclave_protocol::state_proof::{ProvenState, RowName, StateProof};
use conclave_protocol::table::Table;
use conclave_protocol::tagged;
use conclave_protocol::types::Sequence;

/// The states that are kept, to be offered again when they are old.
const STATES_MAX: usize = 8;

/// One visit's view of the cluster.
pub(super) struct Prover<'a, E: Simulated> {
    pub roles: &'a Roles,
    pub chain: &'a EpochChain,
    /// The replica that is asked.
    pub node: &'a Node<E>,
    pub tamperer: Option<&'a mut Tamperer>,
    /// The true receipts that have verified, for the models.
    pub verified: &'a mut Vec<(AnyReceipt, Facts)>,
}

impl<E: Simulated> Prover<'_, E> {
    /// Proves a key that exists and one that does not.
    pub(super) fn prove_values(&mut self, random: &mut Random) -> Result<(), String> {
        let state = self.node.process.as_ref().and_then(|it| it.reader.certified_state());
        let Some((_, state)) = state else { return Ok(()) };
        let rows = state.tables.scan(Table::Store, b"", None, 16).expect("memory can be read");
        let Some((key, _)) = rows.get(random.index(rows.len().max(1))) else { return Ok(()) };
        let absent = format!("never written {}", random.below(100)).into_bytes();
        for (key, other, exists) in [(key, &absent, true), (&absent, key, false)] {
            let names = [RowName::Store(key.clone())];
            let Some((proof, state)) = self.state(&names)? else { return Ok(()) };
            let value = ValueProof::new(key, &state, self.chain).expect("the row was asked for");
            let facts = self.verify(&AnyReceipt::Value(value), &[])?;
            if !matches!(facts, Facts::Value(it) if it.entry.is_some() == exists) {
                return Err("the proof of a value says the opposite of the state".to_owned());
            }
            reached!("a value is proven");
            let (height, others) = (proof.checkpoint.height(), [RowName::Store(other.clone())]);
            if proof.clone().verify(self.chain, &others, height).is_ok() {
                return Err("the row of one key passes for that of another".to_owned());
            }
            if proof.verify(self.chain, &names, height.next()).is_ok() {
                return Err("a state below the read proves a value".to_owned());
            }
        }
        let query = Query::Prove { rows: vec![RowName::Store(absent)], least: Sequence(0) };
        match self.node.browse_as(&keys::owner(0).public(), &query) {
            Some(Reply::Prove(_)) => Err("an owner gets the proof of a value".to_owned()),
            _ => Ok(()),
        }
    }

    /// Compares the lowest anchor with the ledger.
    pub(super) fn check_lowest_anchor(&mut self) -> Result<(), String> {
        let Some((_, state)) = self.state(&[RowName::LowestAnchor])? else { return Ok(()) };
        let mut chain = HeaderChain::above(Sequence(0), &state);
        let top = chain.top();
        self.extend(&mut chain, top).map(drop)
    }

    /// Makes a receipt without attestations of a true one, and keeps the state among the `earlier` ones.
    pub(super) fn chain_receipt(
        &mut self,
        receipt: &Receipt,
        pins: &[Receipt],
        earlier: &mut Vec<ProvenState>,
    ) -> Result<(), String> {
        let height = receipt.header.height;
        let names = [receipt.row_names(), RowName::anchors_above(height).to_vec()].concat();
        let Some((_, state)) = self.state(&names)? else { return Ok(()) };
        earlier.truncate(STATES_MAX - 1);
        earlier.push(state.clone());
        let mut chain = HeaderChain::above(height, &state);
        if chain.top() < height || !self.extend(&mut chain, height)? {
            return Ok(());
        }
        if state.anchor_above(height).is_some() {
            reached!("a receipt hangs on an anchor");
        }
        let headers = chain.headers_above(height);
        let made = CertifiedReceipt::chained(receipt.clone(), headers, &state, self.chain);
        let Facts::Request(facts) = self.verify(&AnyReceipt::Certified(made), pins)? else {
            return Err("the receipt of a request proves a value".to_owned());
        };
        let is_listed =
            self.roles.genesis.clients.iter().any(|it| it.key == receipt.request.key().client);
        if facts.organization.is_some() && !is_listed && receipt.request.has_tag(tagged::GOVERNANCE)
        {
            return Err("a client's row names the organization behind governance".to_owned());
        }
        Ok(())
    }

    /// Attaches an earlier state to a true receipt, which must not prove what may have changed since.
    pub(super) fn attach(&mut self, receipt: &Receipt, state: &ProvenState) -> Result<(), String> {
        let made = AnyReceipt::Certified(CertifiedReceipt::attested(receipt.clone(), state));
        let Ok(Facts::Request(facts)) = made.verify(&self.roles.genesis, &[]) else {
            return Ok(());
        };
        self.tamper(&made)?;
        let height = state.checkpoint().height();
        if receipt.epochs.last().is_some_and(|change| height <= change.header.height) {
            return Err("former members add rows to a receipt of their successors".to_owned());
        }
        if facts.application.is_some() && height < receipt.header.height {
            return Err("a state before a call proves the application's version".to_owned());
        }
        self.verified.push((made, Facts::Request(facts)));
        Ok(())
    }

    /// Returns whether the replica has the headers down to this height.
    fn extend(&self, chain: &mut HeaderChain, lowest: Sequence) -> Result<bool, String> {
        if self.node.linked_header(lowest).is_none() {
            return Ok(false);
        }
        while let Some(query) = chain.query(lowest) {
            let Some(Reply::Headers(headers)) = self.node.browse(&query) else { return Ok(false) };
            for header in headers {
                if chain.push(&history_forgers::with_other_results(&header)) || !chain.push(&header)
                {
                    return Err(format!("a checkpoint proves a forged block {}", header.height));
                }
            }
        }
        Ok(true)
    }

    fn state(&mut self, names: &[RowName]) -> Result<Option<(StateProof, ProvenState)>, String> {
        let least = Sequence(0);
        let Some(Reply::Prove(proof)) =
            self.node.browse(&Query::Prove { rows: names.to_vec(), least })
        else {
            return Ok(None);
        };
        if proof.checkpoint.header.epoch > self.chain.newest() {
            return Ok(None);
        }
        match proof.clone().verify(self.chain, names, least) {
            Ok(state) => {
                let mut tamperer = self.tamperer.iter_mut();
                tamperer.try_for_each(|it| it.state(self.roles, self.chain, names, &proof))?;
                Ok(Some((*proof, state)))
            }
            Err(error) => Err(format!("a proof of r{} is refused: {error}", self.node.id)),
        }
    }

    fn tamper(&mut self, receipt: &AnyReceipt) -> Result<(), String> {
        match (&mut self.tamperer, receipt) {
            (Some(tamperer), AnyReceipt::Value(it)) => tamperer.value(self.roles, it),
            (Some(tamperer), AnyReceipt::Certified(it)) => tamperer.certified(self.roles, it),
            _ => Ok(()),
        }
    }

    fn verify(&mut self, receipt: &AnyReceipt, pins: &[Receipt]) -> Result<Facts, String> {
        self.tamper(receipt)?;
        let pins = Vec::from_iter(pins.iter().cloned().map(AnyReceipt::Attested));
        let read = AnyReceipt::from_json(&receipt.to_json());
        let facts = read.and_then(|it| it.verify(&self.roles.genesis, &pins));
        let facts =
            facts.map_err(|error| format!("a true receipt of version 3 is refused: {error}"))?;
        self.verified.push((receipt.clone(), facts.clone()));
        Ok(facts)
    }
}
