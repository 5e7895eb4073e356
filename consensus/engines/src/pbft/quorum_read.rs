//! A replica's part in a quorum read: the height from which on it may reply.
//!
//! A block is decided once a quorum has prepared it. Any quorum that replies to a read shares a correct replica with
//! that one, and this replica waits until it has executed every slot that it had prepared when the read came. So equal
//! replies of a quorum show a state that includes every block decided before the read began.
//!
//! The paper's read-only requests (OSDI'99 §5.1) rest on tentative execution instead. The client's part is in
//! `consensus/client/src/quorum_reader`.

use super::Pbft;
use crate::engine::Effect;
use conclave_crypto::mistake;
use conclave_protocol::types::{ReadToken, Sequence};

impl Pbft {
    pub(super) fn on_read(&mut self, token: ReadToken) {
        let effect = if self.core.serves_reads() {
            Effect::ReadReady { token, sequence: self.read_height() }
        } else {
            Effect::ReadRefused(token)
        };
        self.core.out.push(effect);
    }

    /// The highest slot that this replica may have helped to decide. Certificates at or below h are dropped, so h stands
    /// in for them.
    fn read_height(&self) -> Sequence {
        if mistake!("read-ignores-stable-checkpoint") {
            return self.highest_prepared().unwrap_or(Sequence(0));
        }
        self.highest_prepared().unwrap_or(self.core.low)
    }
}
