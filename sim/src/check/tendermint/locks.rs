//! Locks hold (Algorithm 1, lines 15, 23, 29 and 36): a correct replica precommits a batch only with a polka of that
//! round. From then on it prevotes another batch only for a polka that is no older, and proposes only a batch with such
//! a polka, across all its restarts.
//!
//! The check verifies each polka that a correct replica sends or accepts, since it is to find mistakes in the product's
//! own verification.

use crate::check::certificates::signers;
use crate::check::{Check, Fact, Roles};
use crate::engine::AnyMessage;
use conclave_crypto::signature::Signature;
use conclave_engines::tendermint::message::{Message, PREVOTE, Polka, Precommit, Proposal};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{Epoch, ReplicaId, Sequence, View};
use std::collections::{BTreeMap, BTreeSet};

/// The polkas that were seen, and the precommits for batches.
#[derive(Default)]
pub(in crate::check) struct Locks {
    /// The statements that have a polka, each with the lists of prevotes that were verified.
    polkas: BTreeMap<Statement, Vec<Vec<(ReplicaId, Signature)>>>,
    precommits: BTreeMap<(u16, Epoch, Sequence), BTreeSet<Statement>>,
}

impl Check for Locks {
    fn name(&self) -> &'static str {
        "locks hold"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        let (replica, judged) = match *fact {
            Fact::Received { replica, message } if roles.is_correct(replica) => {
                (replica, self.verify_polka(message, roles))
            }
            Fact::Sent { replica, message: AnyMessage::Tendermint(message) }
                if roles.is_reliable(replica) =>
            {
                let verified = self.verify_polka(message, roles);
                (replica, verified.and_then(|()| self.judge(replica, message)))
            }
            _ => return Ok(()),
        };
        judged.map_err(|what| format!("r{replica} {what}"))
    }
}

impl Locks {
    fn verify_polka(&mut self, message: &Message, roles: &Roles) -> Result<(), String> {
        let (Message::Proposal(Proposal { polka: Some(polka), .. })
        | Message::Precommit(Precommit { polka: Some(polka), .. })
        | Message::Polka(polka)) = message
        else {
            return Ok(());
        };
        let Polka { statement, prevotes } = polka.as_ref();
        let verified = self.polkas.entry(*statement).or_default();
        if !verified.contains(prevotes) {
            let signers = signers(statement, PREVOTE, prevotes, roles);
            if signers < roles.epochs.quorum(statement.epoch) {
                return Err(format!("takes {signers} prevotes for a polka of {statement}"));
            }
            verified.push(prevotes.clone());
        }
        Ok(())
    }

    fn judge(&mut self, replica: u16, message: &Message) -> Result<(), String> {
        let Some((_, vote)) = message.vote().filter(|(_, it)| !it.statement.is_nil()) else {
            return Ok(());
        };
        let statement = vote.statement;
        let precommits =
            self.precommits.entry((replica, statement.epoch, statement.sequence)).or_default();
        let lock = precommits.iter().rfind(|it| it.view < statement.view).copied();
        match (message, lock) {
            (Message::Precommit(Precommit { polka, .. }), _) => {
                precommits.insert(statement);
                if polka.as_ref().is_none_or(|polka| polka.statement != statement) {
                    return Err(format!("precommits {statement} without a polka of that round"));
                }
            }
            (Message::Proposal(Proposal { polka, .. }), Some(lock))
                if polka.as_ref().is_none_or(|polka| polka.round() < lock.view) =>
            {
                return Err(format!("proposes {statement} although it has locked {lock}"));
            }
            (Message::Prevote(_), Some(lock)) if lock.digest != statement.digest => {
                let mut since = (lock.view.0..=statement.view.0).map(View);
                if !since.any(|view| self.polkas.contains_key(&Statement { view, ..statement })) {
                    return Err(format!("prevotes {statement} although it has locked {lock}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}
