//! Signs a spliced message again, as far as one key can. A new message needs a line here only if it brings a new kind of
//! signature.

use crate::adversary::TraitorContext;
use crate::random::Random;
use crate::structure::{Structure, decode};
use conclave_crypto::signature::Signed;
use conclave_protocol::message::{Attestation, BlockReplies, CheckpointVote, Rejoin};
use conclave_protocol::statements::certificate::Vote;
use conclave_protocol::statements::view_change::{NewView, Sealed, ViewChange};
use conclave_protocol::version::Consent;
use conclave_protocol::{kind, wire};
use serde::Serialize;
use serde::de::DeserializeOwned;

const VOTES: [u8; 3] = [kind::PRE_PREPARE, kind::PREPARE, kind::COMMIT];

/// `None` if the lie does not decode. Its votes are mostly signed as the kind that those of the truth have.
pub(super) fn again<T: Serialize + DeserializeOwned>(
    context: &TraitorContext<'_>,
    truth: &Structure,
    lie: Vec<u8>,
    random: &mut Random,
) -> Option<Vec<u8>> {
    let mut lie = Structure::of(&decode::<T>(&lie)?);
    let signed = |vote: Vote, kind| {
        let signature = context.key().sign(&vote.statement.covered(&context.cluster, kind));
        Vote { signature, ..vote }
    };
    let own =
        truth.first().and_then(|vote| VOTES.into_iter().find(|kind| signed(vote, *kind) == vote));
    let kind = own.filter(|_| random.chance(900)).unwrap_or_else(|| *random.pick(&VOTES));
    // Votes come first, since other signatures cover them.
    replace(&mut lie, |vote| signed(vote, kind));
    replace(&mut lie, |it: Signed<CheckpointVote>| context.sign(it.value));
    replace(&mut lie, |it: Signed<Rejoin>| context.sign(it.value));
    replace(
        &mut lie,
        |it: Signed<Consent>| {
            if it.value.replica == context.id { context.sign(it.value) } else { it }
        },
    );
    replace(&mut lie, |it: Sealed<ViewChange>| Sealed::new(context.sign(it.signed.value)));
    replace(&mut lie, |it: Sealed<NewView>| Sealed::new(context.sign(it.signed.value)));
    replace(&mut lie, |it: BlockReplies| {
        let (epoch, height, header) = (it.header.epoch, it.header.height, it.header.hash());
        let attestation = context.sign(Attestation { epoch, height, header, replica: it.replica });
        BlockReplies { attestation: attestation.signature, ..it }
    });
    Some(lie.bytes)
}

/// Replaces each value of a type by one of the same length.
fn replace<T: Serialize + DeserializeOwned>(message: &mut Structure, with: impl Fn(T) -> T) {
    for (at, value) in message.all().collect::<Vec<_>>() {
        message.bytes[at].copy_from_slice(&wire::encode(&with(value)));
    }
}
