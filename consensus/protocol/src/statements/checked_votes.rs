//! The votes in certificates, and the relayed consents, whose signatures this replica has checked.
//!
//! Each VIEW-CHANGE carries a quorum's votes for every prepared slot, and all carry nearly the same ones. Remembered, they
//! cost n checks for a slot instead of n². The same holds for the polka in each precommit, and for the consents, which all
//! replicas relay every second.

use crate::generations::Generations;
use crate::membership::Member;
use crate::version::{self, Consent};
use crate::wire;
use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::keys::VerifyingKey;
use conclave_crypto::signature::{Signature, SignatureError, Signed};
use conclave_crypto::{mistake, reached};
use parking_lot::Mutex;

/// At least this many votes are remembered: those of all members in the largest window whose VIEW-CHANGE fits in a frame.
const VOTES_MIN: usize = 32_768;

/// Valid signatures, shared by a replica's decoders.
#[derive(Debug, Default)]
pub struct CheckedVotes(Mutex<Generations<(), VOTES_MIN>>);

impl CheckedVotes {
    /// Gives the result of [`VerifyingKey::verify`], from memory where it can.
    pub(crate) fn verify(
        &self,
        key: &VerifyingKey,
        covered: &[u8],
        signature: &Signature,
    ) -> Result<(), SignatureError> {
        let name = name(key, covered, signature);
        if self.0.lock().get(&name).is_some() {
            reached!("a vote in a VIEW-CHANGE was checked before");
            return Ok(());
        }
        key.verify(covered, signature)?;
        self.0.lock().insert(name, ());
        Ok(())
    }

    /// Notes a signature that this replica has made itself.
    pub fn remember(&self, key: &VerifyingKey, covered: &[u8], signature: &Signature) {
        self.0.lock().insert(name(key, covered, signature), ());
    }

    /// Gives the result of [`version::is_authentic`], from memory where it can.
    pub fn is_authentic(
        &self,
        consent: &Signed<Consent>,
        members: &[Member],
        cluster: &Digest,
    ) -> bool {
        let signer = members.iter().find(|member| member.id == consent.value.replica);
        let Some(signer) = signer else { return false };
        // The verdict depends on the signer's key and the number of members, which change between epochs.
        let name =
            digest("checked-consent", &[&wire::encode(&(consent, signer.key, members.len()))]);
        if self.0.lock().get(&name).is_some() {
            return true;
        }
        let is_authentic = version::is_authentic(consent, members, cluster);
        if is_authentic {
            self.0.lock().insert(name, ());
        }
        is_authentic
    }
}

/// The name covers the signature too. Otherwise a liar could repeat a vote with a bad one, and only the replicas that know
/// the vote would accept its VIEW-CHANGE, and the NEW-VIEW that names it.
fn name(key: &VerifyingKey, covered: &[u8], signature: &Signature) -> Digest {
    if mistake!("vote-remembered-without-signature") {
        return digest("checked-vote", &[key.public().as_bytes(), covered, &[]]);
    }
    digest("checked-vote", &[key.public().as_bytes(), covered, signature.as_bytes()])
}
