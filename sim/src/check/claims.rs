//! Claims need proofs: no correct replica relies on a message from which a proof is missing.
//!
//! [`super::proofs`] judges the proofs that are there. This check finds the empty places for one, by their types. So a new message
//! with an optional proof fails until [`Claims::judge`] says when that proof may be absent.

use super::{Check, Fact, Roles};
use crate::engine::AnyMessage;
use crate::structure::{FieldForm, Structure, decode, type_of};
use conclave_crypto::Digest;
use conclave_engines::pbft::message::Message;
use conclave_engines::tendermint::message::{self as tendermint, Polka, Precommit};
use conclave_protocol::message::CheckpointCertificate;
use conclave_protocol::statements::certificate::CommitCertificate;
use conclave_protocol::statements::prepared::PreparedCertificate;
use conclave_protocol::statements::view_change::{Sealed, ViewChange};
use conclave_protocol::types::{Epoch, Sequence};
use std::collections::BTreeMap;

/// The name of the property.
pub(crate) const NAME: &str = "claims need proofs";

#[derive(Default)]
pub(super) struct Claims {
    /// The height after which each later epoch begins. That checkpoint needs no certificate.
    bases: BTreeMap<Epoch, Sequence>,
    /// The checkpoint that each VIEW-CHANGE of a liar claims without a certificate.
    uncertified: BTreeMap<Digest, Sequence>,
}

impl Check for Claims {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Executed { replica, executed }
                if executed.header.next_epoch > executed.header.epoch
                    && roles.is_sound(replica) =>
            {
                self.bases.insert(executed.header.next_epoch, executed.header.height);
            }
            Fact::Accepted { replica, from, frame, message, .. }
                if roles.is_correct(replica) && !roles.is_correct(from) =>
            {
                let sent = match message {
                    AnyMessage::Pbft(message) => Some(Structure::of(message)),
                    // This decoder drops the proofs that its engine does not need.
                    AnyMessage::Tendermint(_) => {
                        decode::<tendermint::Message>(frame).as_ref().map(Structure::of)
                    }
                    AnyMessage::Raft(_) | AnyMessage::Succession(_) => None,
                };
                let judged = sent.map_or(Ok(()), |it| self.judge(&it));
                judged.map_err(|what| format!("r{replica} accepts {what} from r{from}"))?;
            }
            Fact::Sent { replica, message: AnyMessage::Pbft(Message::NewView(new_view)) } => {
                let base = self.bases.get(&new_view.value().epoch).copied().unwrap_or_default();
                let mut claimed = new_view
                    .value()
                    .changes
                    .iter()
                    .filter_map(|(_, name)| self.uncertified.get(name));
                if let Some(height) = claimed.find(|it| **it != base) {
                    return Err(format!(
                        "r{replica} builds a view on checkpoint {height}, which has no certificate"
                    ));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Claims {
    fn judge(&mut self, message: &Structure) -> Result<(), String> {
        for place in missing_proofs(message) {
            match place {
                // A proposal without them claims nothing.
                ("Proposal", "polka" | "previous") => {}
                ("Precommit", "polka")
                    if message.all::<Precommit>().all(|(_, it)| it.vote.statement.is_nil()) => {}
                // Only the engine knows where its epoch begins, so its NEW-VIEW is judged.
                ("ViewChange", "certificate") => {
                    let all = message.all::<Sealed<ViewChange>>();
                    self.uncertified.extend(all.map(|(_, it)| (it.name(), it.value().stable)));
                }
                (holder, field) => return Err(format!("one {holder} without its `{field}`")),
            }
        }
        Ok(())
    }
}

/// The optional proofs that a message lacks, each by its struct and its field.
fn missing_proofs(message: &Structure) -> impl Iterator<Item = (&'static str, &'static str)> {
    let proofs = [
        type_of::<CheckpointCertificate>,
        type_of::<CommitCertificate>,
        type_of::<PreparedCertificate>,
        type_of::<Polka>,
    ];
    message.fields.iter().enumerate().filter_map(move |(index, field)| {
        let is_empty = field.form == FieldForm::Optional && field.at.len() == 1;
        if !(is_empty && proofs.iter().any(|proof| field.kind.contains(proof()))) {
            return None;
        }
        let holder = message.fields[..index].iter().rfind(|it| it.depth < field.depth)?;
        Some((holder.kind.rsplit("::").next()?, field.name))
    })
}
