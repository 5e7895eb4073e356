//! Steps follow each other (Algorithm 1, lines 14 to 46):
//!
//! - Only the proposer of a round proposes.
//! - A replica prevotes only a batch that the proposer has proposed in that round.
//! - It signs nothing new in an earlier step than its last one. A restart may forget only the proposals and prevotes of round 0,
//!   which a reservation covers.
//! - A proposer repeats the highest polka whose batch it has.
//!
//! The check does not see the messages of liars, and counts them as if they had proposed every batch.

use crate::check::{Check, Fact, Roles};
use crate::engine::AnyMessage;
use conclave_engines::tendermint::message::{Message, PRECOMMIT, PREVOTE, PROPOSAL};
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::{Epoch, Sequence, View};
use std::collections::{BTreeMap, BTreeSet};

/// The name of the property.
pub(crate) const NAME: &str = "steps follow each other";

/// An epoch, a height, a round, and the place of a step in that round.
type Step = (Epoch, Sequence, View, u8);

#[derive(Default)]
pub(in crate::check) struct Steps {
    /// Everything that correct replicas have signed.
    signed: BTreeSet<(u16, u8, Statement)>,
    /// The last step in which each has signed.
    last: BTreeMap<u16, Step>,
    /// The last of those steps that its journal has to hold.
    journaled: BTreeMap<u16, Step>,
    /// The highest round of the valid value that each process has shown to a peer, at its newest height.
    valid: BTreeMap<u16, (Epoch, Sequence, View)>,
}

impl Check for Steps {
    fn name(&self) -> &'static str {
        NAME
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match *fact {
            Fact::Started { replica, .. } => {
                self.valid.remove(&replica);
                self.last.remove(&replica);
                self.last.extend(self.journaled.get(&replica).map(|step| (replica, *step)));
            }
            Fact::Sent { replica, message: AnyMessage::Tendermint(message) } => {
                let judged = self.judge(replica, message, roles);
                if let Some(what) = judged.err().filter(|_| roles.is_reliable(replica)) {
                    return Err(format!("r{replica} sends {message} {what}"));
                }
            }
            _ => {}
        }
        Ok(())
    }
}

impl Steps {
    fn judge(
        &mut self,
        replica: u16,
        message: &Message,
        roles: &Roles,
    ) -> Result<(), &'static str> {
        if let Message::Polka(polka) = message {
            let Statement { epoch, sequence, view, .. } = polka.statement;
            self.valid.insert(replica, (epoch, sequence, view));
        }
        let Some((kind, vote)) = message.vote() else { return Ok(()) };
        let statement @ Statement { epoch, sequence: height, view: round, .. } = vote.statement;
        if !self.signed.insert((replica, kind, statement)) {
            return Ok(());
        }
        let order = [PROPOSAL, PREVOTE, PRECOMMIT].iter().position(|it| *it == kind).unwrap_or(0);
        let step = (epoch, height, round, order as u8);
        if kind == PRECOMMIT || round > View(0) {
            self.journaled.insert(replica, step);
        }
        if self.last.insert(replica, step).is_some_and(|last| last >= step) {
            return Err("after a later step");
        }
        let Some(proposer) = roles.epochs.proposer(epoch, height, round) else { return Ok(()) };
        if let Message::Proposal(proposal) = message {
            let shown = self.valid.get(&replica).filter(|it| (it.0, it.1) == (epoch, height));
            if proposer != replica {
                return Err("out of turn");
            }
            if shown.map(|it| it.2) > proposal.polka.as_ref().map(|it| it.round()) {
                return Err("although it knows a higher polka");
            }
        }
        // A power failure may have kept the proposer's own proposal from leaving.
        let is_proposed =
            proposer == replica || self.signed.contains(&(proposer, PROPOSAL, statement));
        if kind == PREVOTE && !statement.is_nil() && roles.is_reliable(proposer) && !is_proposed {
            return Err("for a batch that was not proposed in that round");
        }
        Ok(())
    }
}
