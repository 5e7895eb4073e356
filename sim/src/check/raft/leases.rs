//! Leases: while a leader may answer reads alone, no replica leads a later term, and the leader's answers miss nothing
//! that was acknowledged before (Ongaro's thesis, §6.4.1).

use super::super::{Check, Fact, Roles};
use super::Acknowledged;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::types::Term;
use std::collections::BTreeMap;

/// The present leases, the time at which each term was first led, and the blocks that clients know of.
#[derive(Default)]
pub(in super::super) struct Leases {
    leases: BTreeMap<u16, (Term, u64)>,
    led: BTreeMap<Term, (u16, u64)>,
    acknowledged: Acknowledged,
}

impl Leases {
    /// Whether each lease had ended before anybody led a later term.
    fn judge(&self) -> Result<(), String> {
        for (holder, (term, until)) in &self.leases {
            let mut later = self.led.range(term.next()..);
            if let Some((led, (leader, since))) = later.find(|(_, (_, since))| since < until) {
                let left = until - since;
                return Err(format!(
                    "r{leader} leads term {led}, and r{holder} had a lease of term {term} for {left} µs yet"
                ));
            }
        }
        Ok(())
    }
}

impl Check for Leases {
    fn name(&self) -> &'static str {
        "leases"
    }

    fn see(&mut self, fact: &Fact<'_>, _: &Roles) -> Result<(), String> {
        let seen = self.acknowledged.see(fact);
        match fact {
            Fact::Read { consistency: Consistency::Lease, .. } => return seen,
            Fact::Started { replica, .. } => {
                self.leases.remove(replica);
            }
            Fact::Leased { replica, term, until } => {
                self.leases.insert(*replica, (*term, *until));
                return self.judge();
            }
            Fact::Leads { replica, term, now, .. } if !self.led.contains_key(term) => {
                // A lease that has ended cannot break the rule any more.
                self.leases.retain(|_, (_, until)| *until > *now);
                self.led.insert(*term, (*replica, *now));
                return self.judge();
            }
            _ => {}
        }
        Ok(())
    }
}

#[cfg(test)]
mod tests {
    use super::super::super::testing::roles;
    use super::*;

    #[test]
    fn a_lease_that_lasts_beyond_the_next_leader_is_refused_whichever_is_seen_first() {
        let leads = |term, now| Fact::Leads { replica: 1, boot: 1, term: Term(term), now };
        let leased = |until| Fact::Leased { replica: 0, term: Term(1), until };
        for (facts, refused) in [
            ([leased(1000), leads(2, 999)], true),
            ([leased(1000), leads(2, 1000)], false),
            ([leads(2, 999), leased(1000)], true),
            ([leads(2, 1000), leased(1000)], false),
            ([leads(1, 5), leased(1000)], false),
        ] {
            let mut check = Leases::default();
            let mut see = |fact: &Fact<'_>| check.see(fact, &roles(4, &[]));
            assert!(see(&facts[0]).is_ok());
            assert_eq!(see(&facts[1]).is_err(), refused);
        }
    }
}
