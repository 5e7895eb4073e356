//! The executor's part in sealed prefixes: it syncs their changes, and keeps plain values out of them.

use super::Executor;
use crate::state_machine::StateMachine;
use crate::storage::{Durability, Storage};
use conclave_crypto::envelope::Envelope;
use conclave_crypto::{mistake, reached};
use conclave_protocol::kv::call::{self, Call};
use conclave_protocol::kv::{Answer, HasValues, Transaction};
use conclave_protocol::membership::ClientEntry;
use conclave_protocol::outcome::Refusal;
use conclave_protocol::types::Sequence;
use conclave_protocol::{authorize, wire};

/// The reason for refusing a plain value. Ledgers record these words, so they must not change.
const PLAIN_VALUE: &str = "this prefix is sealed, and takes only values that a client of release 0.6 or later has encrypted; \
    the value was not stored, but every replica has seen it";

impl<S: Storage, M: StateMachine> Executor<S, M> {
    /// A block that changes the seals, a version or the expulsions is synced, because the replica announces the change at once, and
    /// the owners rely on that. `order` is the [order](conclave_protocol::governance::InForce::order) before the block.
    pub(super) fn durability_of(&self, height: Sequence, order: u64) -> Durability {
        let changes_seals =
            self.registry.seals().changed == height && !mistake!("seal-announced-before-sync");
        if changes_seals || self.registry.in_force_order() != order {
            Durability::Synced
        } else {
            Durability::Buffered
        }
    }

    /// The result that refuses these operations, if any of their branches puts a plain value under a seal.
    pub(super) fn refusal_of_plain_value(
        &self,
        client: &ClientEntry,
        operations: &[u8],
    ) -> Option<Vec<u8>> {
        // The store refuses a reader's writes, and those outside a client's own prefix.
        self.registry.seals().overlapping(&client.prefix)?;
        authorize::writing(client).ok()?;
        let is_plain = |(key, value): (&[u8], &mut Vec<u8>)| self.is_plain_under_seal(key, value);
        let refusal = || Refusal::Malformed(PLAIN_VALUE.to_owned());
        let refused = if Call::is_in(operations) {
            let has_one = Call::decode(operations).ok()?.puts_mut().into_iter().any(is_plain);
            has_one.then(|| call::Reply::encode(&Err(refusal().into())))
        } else {
            let mut transaction: Transaction =
                wire::decode(operations, wire::FRAME_BYTES_MAX).ok()?;
            let has_one = transaction.puts_mut().into_iter().any(is_plain);
            has_one.then(|| wire::encode(&Answer::Refused(refusal())))
        };
        refused.inspect(|_| reached!("a plain value under a seal is refused"))
    }

    /// Whether this key lies under a seal, and this value is not an envelope.
    pub(super) fn is_plain_under_seal(&self, key: &[u8], value: &[u8]) -> bool {
        self.registry.seals().over(key).is_some()
            && Envelope::parse(value).is_none()
            && !mistake!("plain-value-under-seal")
    }
}
