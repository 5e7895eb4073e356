//! Checks the signature of a bundle once, however its requests arrive.
//!
//! Remembering must not change a verdict, or replicas would disagree about a batch and accuse a correct primary. So the
//! root is computed from each request's own path, and a bundle is remembered by all that the check depends on: key, root
//! and signature.

use conclave_crypto::digest::{Digest, digest};
use conclave_crypto::keys::KeyCache;
use conclave_crypto::merkle::PathWalker;
use conclave_crypto::signature::Signature;
use conclave_crypto::{mistake, reached};
use conclave_protocol::bundle;
use conclave_protocol::generations::Generations;
use conclave_protocol::message::SignedRequest;
use conclave_protocol::types::ClientId;
use parking_lot::Mutex;

/// Threads that check different bundles wait for each other only if these fall into the same one of so many shards.
const SHARDS: usize = 16;

/// The bundles that were verified lately, in 2 MiB of memory.
#[derive(Default)]
pub(super) struct CheckedBundles([Mutex<Generations<(), 1024>>; SHARDS]);

/// Checks requests one after another. Neighbours in a bundle share most of the hashing.
pub(super) struct BundleChecker<'a> {
    checked: &'a CheckedBundles,
    keys: &'a KeyCache,
    cluster: &'a Digest,
    walker: PathWalker,
    /// The last bundle that was valid.
    last: Option<SignedRoot>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
struct SignedRoot {
    client: ClientId,
    root: Digest,
    signature: Signature,
}

impl CheckedBundles {
    pub(super) fn checker<'a>(
        &'a self,
        keys: &'a KeyCache,
        cluster: &'a Digest,
    ) -> BundleChecker<'a> {
        BundleChecker { checked: self, keys, cluster, walker: PathWalker::default(), last: None }
    }
}

impl BundleChecker<'_> {
    /// Whether this request is in a bundle that its client signed.
    pub(super) fn is_signed(&mut self, request: &SignedRequest) -> bool {
        let Some(root) = request.bundle_root(&mut self.walker) else { return false };
        let (client, signature) = (request.key().client, request.signature());
        let signed = SignedRoot { client, root, signature };
        let is_signed = self.last == Some(signed) || self.verify(&signed);
        if is_signed {
            self.last = Some(signed);
        }
        is_signed
    }

    fn verify(&self, signed: &SignedRoot) -> bool {
        let name = signed.name();
        // The lock is held during the check, so that a thread with another request of this bundle waits for the verdict.
        let mut shard = self.checked.0[usize::from(name.as_bytes()[0]) % SHARDS].lock();
        if shard.get(&name).is_some() {
            reached!("the signature of a bundle is not checked again");
            return true;
        }
        let covered = bundle::covered(self.cluster, &signed.root);
        let key = self.keys.get(&signed.client);
        let is_valid = key.is_ok_and(|key| key.verify(&covered, &signed.signature).is_ok());
        if is_valid {
            shard.insert(name, ());
        }
        is_valid
    }
}

impl SignedRoot {
    /// The digest under which a verified bundle is remembered.
    fn name(&self) -> Digest {
        let (client, root, signature): (&[u8], &[u8], &[u8]) =
            (self.client.as_ref(), self.root.as_ref(), self.signature.as_ref());
        let name = |parts: [&[u8]; 3]| digest("verified-bundle", &parts);
        if mistake!("bundle-remembered-without-key") {
            return name([&[], root, signature]);
        }
        if mistake!("bundle-remembered-without-root") {
            return name([client, &[], signature]);
        }
        if mistake!("bundle-remembered-without-signature") {
            return name([client, root, &[]]);
        }
        name([client, root, signature])
    }
}
