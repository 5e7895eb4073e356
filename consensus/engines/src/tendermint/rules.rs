//! The thresholds and conditions of the protocol, one small function each. The simulator plants mistakes here, so that the
//! handlers read as the paper does.

use super::Tendermint;
use super::message::{PRECOMMIT, Polka};
use conclave_crypto::mistake;
use conclave_protocol::statements::certificate::Statement;
use conclave_protocol::types::View;

impl Tendermint {
    /// How many votes of this kind for one batch make a polka or a commit certificate.
    pub(super) fn votes_needed(&self, kind: u8) -> usize {
        if kind == PRECOMMIT && mistake!("precommit-quorum-too-small") {
            return self.core.sizes().quorum() - 1;
        }
        self.core.sizes().quorum()
    }

    /// Line 55: how many senders of a later round make a replica start it.
    pub(super) fn senders_needed(&self) -> usize {
        if mistake!("f-senders-start-a-round") {
            return self.core.sizes().f();
        }
        self.core.sizes().f_plus_one()
    }
}

/// Line 28: whether a polka is one for the proposed batch, from an earlier round of the same height.
pub(super) fn justifies(polka: &Polka, proposed: Statement) -> bool {
    if mistake!("polka-of-another-batch") && polka.statement.digest != proposed.digest {
        return justifies(polka, Statement { digest: polka.statement.digest, ..proposed });
    }
    polka.statement == Statement { view: polka.round(), ..proposed }
        && polka.round() < proposed.view
}

/// The round of an opening, if the survivors have reached `highest`. Leaving a round takes a quorum, so this replica was at
/// most one round ahead of all of them.
pub(super) fn opening_round(highest: View) -> Option<View> {
    if mistake!("opening-too-low") {
        return Some(highest);
    }
    highest.0.checked_add(2).map(View)
}
