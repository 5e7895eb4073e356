//! Taking over a seal whose organization was expelled, or whose signer is no longer an owner.
//!
//! Every other generation keeps all secrets and adds one, while a takeover has only its new secret. So each generation shows by the
//! number of its secrets when the last takeover was, and its signature covers that.

use super::Governance;
use super::extended::Denial;
use super::seals::Generation;
use crate::membership::Member;
use conclave_crypto::mistake;

/// Readers look for secrets before so many takeovers of a prefix, the latest first. Without a bound a rival could make every listing
/// time out.
pub const TAKEOVERS_SEARCHED: usize = 16;

impl Generation {
    /// Whether it takes the prefix over.
    #[must_use]
    pub fn is_takeover(&self) -> bool {
        self.number > 1 && self.secrets.len() == 1
    }

    /// The number of the last generation before the prefix was last taken over, if it ever was.
    #[must_use]
    pub fn last_before_takeover(&self) -> Option<u32> {
        self.number.checked_sub(self.secrets.len().try_into().ok()?).filter(|it| *it > 0)
    }

    /// Checks that an organization may take over the prefix whose newest generation this is.
    ///
    /// # Errors
    /// If the seal is not abandoned, the organization does not hold the prefix, or a recipient comes before it.
    pub fn check_takeover(
        &self,
        taker: &str,
        state: &Governance,
        voters: &[Member],
    ) -> Result<(), Denial> {
        if state.organizations.contains_key(&self.organization)
            && !mistake!("living-seal-taken-over")
        {
            let is_successor =
                taker == self.organization && !state.is_owner_in(voters, self.signer, taker);
            return if is_successor {
                Ok(())
            } else {
                Err(Denial::NotAbandoned(self.organization.clone()))
            };
        }
        let holds = |name: &str| {
            state.organizations.get(name).is_some_and(|it| it.covers(self.prefix.as_bytes()))
        };
        if !holds(taker) {
            return Err(Denial::ForeignPrefix(taker.to_owned()));
        }
        let is_outsider = self.recipients().all(|it| it.organization != taker)
            && !mistake!("outsider-takes-over-first");
        let first = self.recipients().find(|it| is_outsider && holds(&it.organization));
        first.map_or(Ok(()), |it| Err(Denial::RecipientComesFirst(it.organization.clone())))
    }
}
