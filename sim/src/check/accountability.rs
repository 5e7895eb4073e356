//! Accountability: evidence names only replicas that lied, and if a traitor showed a signed contradiction to a correct
//! replica, evidence names that traitor (Haeberlen, Kuznetsov and Druschel, "PeerReview", SOSP 2007: no good node is
//! ever exposed, and every one that provably lied is).
//!
//! A replica whose disk was replaced by an old copy may have contradicted itself, and may be named.

use super::{Check, Fact, Roles};
use conclave_engines::engine::Reject;
use conclave_protocol::evidence::{Evidence, EvidenceFile};
use std::collections::BTreeSet;

/// The replicas that were named, and those that have to be.
#[derive(Default)]
pub(super) struct Accountability {
    named: BTreeSet<u16>,
    /// Traitors whose second vote for one slot a correct replica refused for that reason.
    refused: BTreeSet<u16>,
}

/// The reasons for which PBFT and Tendermint refuse a second vote. A replica that gives one holds both votes.
const TWO_VOTES: [Reject; 2] =
    [Reject::Protocol("two votes for one slot"), Reject::Protocol("two votes in one step")];

fn holds(evidence: &Evidence, roles: &Roles) -> Result<(), String> {
    let members = roles.epochs.voters(evidence.epoch);
    let culprit = evidence.culprit;
    let key =
        members.key(culprit).ok_or_else(|| format!("evidence names a stranger, {culprit}"))?;
    let verdict = evidence.verify(&roles.genesis.cluster(), key);
    verdict.map(|_| ()).map_err(|error| format!("evidence against r{culprit}: {error}"))
}

impl Check for Accountability {
    fn name(&self) -> &'static str {
        "accountability"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        match fact {
            Fact::Evidence { replica, evidence } if roles.is_correct(*replica) => {
                let culprit = evidence.culprit.0;
                if roles.is_correct(culprit) && !roles.forgetful.contains(&culprit) {
                    return Err(format!("r{replica} accuses r{culprit}, which is correct"));
                }
                holds(evidence, roles)?;
                self.named.insert(culprit);
            }
            Fact::Kept { replica, fault } if roles.is_correct(*replica) => {
                let proven = EvidenceFile::from_bytes(&fault.file)
                    .and_then(|file| file.verify(&roles.genesis))
                    .map_err(|error| {
                        format!("r{replica} keeps a file that proves nothing: {error}")
                    })?;
                if proven.accusation != fault.accusation {
                    return Err(format!("r{replica} keeps a file that proves another fault"));
                }
            }
            Fact::Caught { client, replica, what } if roles.is_correct(*replica) => {
                return Err(format!("c{client} says that the correct r{replica} lies: {what}"));
            }
            Fact::Blamed { peer, for_blocks: true, .. } if roles.unchecked.has_wrong(*peer) => {}
            Fact::Blamed { replica, peer, .. }
                if roles.is_correct(*replica) && roles.is_sound(*peer) =>
            {
                return Err(format!("r{replica} blames the correct r{peer} for false state"));
            }
            Fact::Rejected { replica, from, reason }
                if TWO_VOTES.contains(reason)
                    && roles.is_correct(*replica)
                    && roles.traitors.contains(from) =>
            {
                self.refused.insert(*from);
            }
            Fact::Halted { replica, reason } if roles.is_correct(*replica) => {
                return Err(format!("r{replica} halts though at most f are faulty: {reason}"));
            }
            Fact::Diverged { replica, flipped } if roles.is_correct(*replica) && !flipped => {
                return Err(format!("r{replica} takes its correct ledger for a wrong one"));
            }
            Fact::RolledBack { replica, lost, reason } if roles.is_correct(*replica) && !lost => {
                return Err(format!("r{replica} takes its journal for an old one: {reason}"));
            }
            _ => {}
        }
        Ok(())
    }

    fn end(&mut self, _: &Roles) -> Result<(), String> {
        if let Some(traitor) = self.refused.difference(&self.named).next() {
            return Err(format!("two votes of r{traitor} for one slot are known and not reported"));
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::testing::{evidence, roles};
    use super::*;
    use conclave_protocol::evidence::Proof;

    #[test]
    fn evidence_against_the_correct_and_evidence_that_proves_nothing_are_refused() {
        let roles = roles(4, &[3]);
        let (good, framed) = (evidence(3, 3), evidence(0, 0));
        fn see(evidence: &Evidence, roles: &Roles) -> Result<(), String> {
            Accountability::default().see(&Fact::Evidence { replica: 1, evidence }, roles)
        }
        assert!(see(&good, &roles).is_ok());
        assert!(see(&framed, &roles).is_err());
        // The evidence is signed by another replica than it names.
        assert!(see(&evidence(3, 0), &roles).is_err());
        let mut one = good.clone();
        let Proof::Contradiction { first, second } = &mut one.proof else {
            panic!("expected evidence of two votes")
        };
        *second = first.clone();
        assert!(see(&one, &roles).is_err());
    }

    #[test]
    fn conflicting_votes_that_were_refused_must_be_in_evidence_by_the_end() {
        let roles = roles(4, &[3]);
        let mut check = Accountability::default();
        check.see(&Fact::Rejected { replica: 0, from: 3, reason: &Reject::Known }, &roles).unwrap();
        assert!(check.end(&roles).is_ok());
        check.see(&Fact::Rejected { replica: 0, from: 3, reason: &TWO_VOTES[0] }, &roles).unwrap();
        assert!(check.end(&roles).is_err());
        check.see(&Fact::Evidence { replica: 0, evidence: &evidence(3, 3) }, &roles).unwrap();
        assert!(check.end(&roles).is_ok());
    }

    #[test]
    fn a_correct_replica_that_halts_diverges_or_blames_a_correct_one_is_refused() {
        let roles = roles(4, &[3]);
        let refused = [
            Fact::Halted { replica: 0, reason: "" },
            Fact::Diverged { replica: 0, flipped: false },
            Fact::RolledBack { replica: 0, lost: false, reason: "" },
            Fact::Blamed { replica: 0, peer: 1, for_blocks: false },
            Fact::Blamed { replica: 0, peer: 1, for_blocks: true },
        ];
        for fact in refused {
            assert!(Accountability::default().see(&fact, &roles).is_err());
        }
        let fair = Fact::Blamed { replica: 0, peer: 3, for_blocks: false };
        assert!(Accountability::default().see(&fair, &roles).is_ok());
    }
}
