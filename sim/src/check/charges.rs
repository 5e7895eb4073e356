//! Fair charges: the defence against floods hits only attackers. No correct client or replica is charged for a forgery,
//! and none is throttled, whatever liars do in its name.
//!
//! A replica whose disk was replaced by an old copy may have contradicted itself, and may be charged.

use super::{Check, Fact, Roles};
use crate::keys;
use conclave_consensus::host::Offence;
use conclave_crypto::PublicKey;

/// Judges each charge by itself.
#[derive(Default)]
pub(super) struct FairCharges;

impl Check for FairCharges {
    fn name(&self) -> &'static str {
        "fair charges"
    }

    fn see(&mut self, fact: &Fact<'_>, roles: &Roles) -> Result<(), String> {
        if let Fact::Charged { replica, key, offence, throttled } = *fact
            && (throttled || matches!(offence, Offence::Forged | Offence::Broken))
            && roles.is_correct(replica)
            && let Some(victim) = correct_holder(key, roles)
        {
            let does = if throttled { "throttles" } else { "charges" };
            return Err(format!("r{replica} {does} the correct {victim}: {offence:?}"));
        }
        Ok(())
    }
}

/// The name of the correct client or replica that has this key.
fn correct_holder(key: &PublicKey, roles: &Roles) -> Option<String> {
    if let Some(client) = roles.clients.get(key) {
        return Some(format!("c{client}"));
    }
    // The simulator keeps a peer's debts under its first key.
    let holder = (0..roles.replicas).find(|id| keys::replica(*id).public() == *key)?;
    roles.unreliable().all(|id| id != holder).then(|| format!("r{holder}"))
}

#[cfg(test)]
mod tests {
    use super::super::testing::roles;
    use super::*;

    #[test]
    fn only_attackers_are_throttled_or_charged_for_forgeries() {
        let roles = roles(4, &[3]);
        for (holder, offence, throttled, fair) in [
            (keys::client(0), Offence::Resent, false, true),
            (keys::client(0), Offence::Resent, true, false),
            (keys::client(0), Offence::Forged, false, false),
            (keys::client(9), Offence::Forged, true, true),
            (keys::replica(1), Offence::Broken, false, false),
            (keys::replica(3), Offence::Broken, true, true),
        ] {
            let fact = Fact::Charged { replica: 0, key: &holder.public(), offence, throttled };
            assert_eq!(FairCharges.see(&fact, &roles).is_ok(), fair, "{offence:?}, {throttled}");
        }
    }
}
