//! Seals: a prefix is sealed once, while it is empty, and has only envelopes from then on. A disclosure proves only a put that ran.
//!
//! The model of governance judges who may change a seal, and its recipients.

use super::{Check, Fact, Roles};
use conclave_client_core::client_session::Completion;
use conclave_crypto::envelope::{Envelope, Opening, Secret, is_marked};
use conclave_crypto::reached;
use conclave_protocol::epoch_chain::EpochLink;
use conclave_protocol::governance::extended::{Operation, Reply};
use conclave_protocol::governance::seals::Generation;
use conclave_protocol::key_changes::{KeyChange, changes};
use conclave_protocol::kv::{
    self, Answer, Compare, OperationResult, Relation, Target, Transaction,
};
use conclave_protocol::outcome::Outcome;
use conclave_protocol::receipt::{AnyReceipt, Disclosure, Receipt};
use conclave_protocol::types::Sequence;
use conclave_protocol::wire;
use std::collections::BTreeSet;

/// The name of the property.
pub(crate) const NAME: &str = "seals";

/// Prefixes within the rows and the events of the application. Owners try to seal them once they are closed.
pub(crate) const OF_APPLICATION: [&str; 2] = ["app/empty/", "app.events/empty/"];

/// A model of the sealed prefixes.
#[derive(Default)]
pub(super) struct Seals {
    sealed: BTreeSet<String>,
    /// The keys that exist.
    keys: BTreeSet<Vec<u8>>,
    /// Blocks up to here were judged.
    judged: Sequence,
}

/// A transaction whose compare fails, and both of whose branches put an envelope.
pub(crate) fn with_two_branches(key: &[u8], secret: &Secret) -> Transaction {
    let put = |ran| {
        vec![kv::Operation::Put { key: key.to_vec(), value: secret.seal(key, &opening(ran)) }]
    };
    let compare =
        Compare { key: key.to_vec(), relation: Relation::Equal, target: Target::Version(u64::MAX) };
    Transaction { compares: vec![compare], then: put(false), otherwise: put(true) }
}

fn opening(ran: bool) -> Opening {
    Opening::new([3; 32], vec![ran.into()])
}

impl Check for Seals {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        if let Fact::Answered { completion, links, is_signed: true, .. } = fact {
            let has_receipts = roles.genesis.faults().replicas_may_lie();
            return if self.sealed.is_empty() || !has_receipts {
                Ok(())
            } else {
                disclose(completion, links, roles)
            };
        }
        let Fact::Executed { replica, executed, .. } = fact else { return Ok(()) };
        if !roles.is_sound(*replica) || executed.header.height <= self.judged {
            return Ok(());
        }
        self.judged = executed.header.height;
        for (request, result) in executed.batch.requests.iter().zip(&executed.results) {
            if let Some(Operation::AddGeneration(signed)) =
                request.operations().and_then(Operation::decode)
                && let Ok(Outcome::Executed(reply)) =
                    wire::decode(&result.outcome, wire::FRAME_BYTES_MAX)
                && Reply::decode(&reply) == Some(Reply::Done)
            {
                self.add(&signed.value)?;
            }
            for (key, change) in changes(request, &result.outcome) {
                self.change(key, &change)?;
            }
        }
        Ok(())
    }
}

impl Seals {
    fn add(&mut self, Generation { prefix, .. }: &Generation) -> Result<(), String> {
        let overlaps =
            |it: &String| it != prefix && (it.starts_with(prefix) || prefix.starts_with(it));
        if !self.sealed.insert(prefix.clone()) {
            Ok(())
        } else if OF_APPLICATION.contains(&prefix.as_str()) {
            Err(format!("{prefix} overlaps an application"))
        } else if self.sealed.iter().any(overlaps) {
            Err(format!("{prefix} overlaps a seal"))
        } else if self.keys.iter().any(|key| key.starts_with(prefix.as_bytes())) {
            Err(format!("{prefix} is sealed over a plain value"))
        } else {
            Ok(())
        }
    }

    fn change(&mut self, key: Vec<u8>, change: &KeyChange) -> Result<(), String> {
        let KeyChange::Put { value, .. } = change else {
            self.keys.remove(&key);
            return Ok(());
        };
        if self.sealed.iter().any(|it| key.starts_with(it.as_bytes()))
            && Envelope::parse(value).is_none()
        {
            return Err(format!("the sealed key {} gets a plain value", key.escape_ascii()));
        }
        self.keys.insert(key);
        Ok(())
    }
}

/// Discloses both branches, if this is the answer to [`with_two_branches`].
fn disclose(completion: &Completion, links: &[EpochLink], roles: &Roles) -> Result<(), String> {
    let receipt = Receipt::new(&completion.proof, links);
    let asked = receipt
        .request
        .operations()
        .and_then(|it| wire::decode::<Transaction>(it, usize::MAX).ok());
    let Some([kv::Operation::Put { key, value }]) = asked.as_ref().map(|it| &it.otherwise[..])
    else {
        return Ok(());
    };
    let Outcome::Executed(answer) = &completion.outcome else { return Ok(()) };
    let has_run = matches!(Answer::decode(answer), Ok(Answer::Done { results, .. }) if matches!(results[..], [OperationResult::Put { .. }]));
    if !is_marked(value) || !has_run || !completion.proof.is_attested() {
        return Ok(());
    }
    reached!("a sealed value is disclosed");
    let verifies = |ran| {
        let disclosure =
            Disclosure::new(AnyReceipt::Attested(receipt.clone()), key.clone(), opening(ran));
        disclosure.verify(&roles.genesis, &[]).is_ok()
    };
    match [false, true].map(verifies) {
        [false, true] => Ok(()),
        [true, _] => Err("a put that did not run is disclosed".to_owned()),
        [false, false] => Err("a true disclosure is refused".to_owned()),
    }
}
