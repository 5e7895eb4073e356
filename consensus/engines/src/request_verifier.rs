//! Verifies the signatures of clients' requests, and remembers those that were valid.

use super::checked_bundles::{BundleChecker, CheckedBundles};
use conclave_crypto::digest::Digest;
use conclave_crypto::keys::KeyCache;
use conclave_crypto::strict::{SignatureClaim, verify_each};
use conclave_crypto::{mistake, reached};
use conclave_protocol::generations::Generations;
use conclave_protocol::message::{RequestError, SignedRequest};
use parking_lot::{Mutex, MutexGuard};
use std::sync::Arc;

/// Verifies clients' signatures. All decoders share it, and with it the requests that were verified already.
pub struct RequestVerifier {
    /// Decompressed client keys.
    pub clients: KeyCache,
    verified: Mutex<Checked>,
    bundles: CheckedBundles,
    /// Whether every request is accepted without a check: where replicas do not lie, requests carry no signatures.
    trusting: bool,
}

/// The requests that were verified lately, in 4 MiB of memory.
type Checked = Generations<(), 32_768>;

impl Default for RequestVerifier {
    fn default() -> Self {
        Self {
            clients: KeyCache::new(4096),
            verified: Mutex::default(),
            bundles: CheckedBundles::default(),
            trusting: false,
        }
    }
}

/// The most requests whose signatures are checked together.
const TOGETHER_MAX: usize = 64;

impl RequestVerifier {
    /// A verifier for engines whose replicas do not lie. It accepts every request: its callers must know from the
    /// connection that a request comes from its client.
    #[must_use]
    pub fn trusting() -> Self {
        Self { trusting: true, ..Self::default() }
    }

    /// Verifies a request once; the same bytes with the same signature are not verified again.
    ///
    /// # Errors
    /// [`RequestError::Signature`] when it does not verify.
    pub fn verify(&self, request: &SignedRequest, cluster: &Digest) -> Result<(), RequestError> {
        if self.trusting {
            return Ok(());
        }
        if request.is_bundled() {
            let is_signed = self.bundle_checker(cluster).is_signed(request);
            return is_signed.then_some(()).ok_or(RequestError::Signature);
        }
        let name = verified_name(request);
        if was_checked(&self.seen(), &name) {
            return Ok(());
        }
        self.check_signature(request, cluster)?;
        self.seen().insert(name, ());
        Ok(())
    }

    /// Verifies several requests at once, which costs a sixth less than [`Self::verify`] for each. Answers for each
    /// request whether it is valid.
    #[must_use]
    pub fn verify_each(&self, requests: &[&SignedRequest], cluster: &Digest) -> Vec<bool> {
        if self.trusting {
            return vec![true; requests.len()];
        }
        let lone: Vec<_> = requests.iter().copied().filter(|it| !it.is_bundled()).collect();
        let mut lone = self.verify_lone(&lone, cluster).into_iter();
        let mut bundles = self.bundle_checker(cluster);
        let is_valid = |request: &&SignedRequest| {
            if request.is_bundled() {
                bundles.is_signed(request)
            } else {
                lone.next() == Some(true)
            }
        };
        requests.iter().map(is_valid).collect()
    }

    fn bundle_checker<'a>(&'a self, cluster: &'a Digest) -> BundleChecker<'a> {
        self.bundles.checker(&self.clients, cluster)
    }

    /// As [`Self::verify_each`], for requests that have signatures of their own.
    fn verify_lone(&self, requests: &[&SignedRequest], cluster: &Digest) -> Vec<bool> {
        if !self.checks_together(requests.len()) {
            return requests.iter().map(|it| self.verify(it, cluster).is_ok()).collect();
        }
        let names: Vec<Digest> = requests.iter().map(|request| verified_name(request)).collect();
        let mut valid: Vec<bool> = {
            let seen = self.seen();
            names.iter().map(|name| was_checked(&seen, name)).collect()
        };
        let prefix = SignedRequest::prefix(cluster);
        let mut places = Vec::new();
        let mut claims = Vec::new();
        for (place, request) in requests.iter().enumerate() {
            if !valid[place]
                && let Ok(key) = self.clients.get(&request.key().client)
            {
                places.push(place);
                let message = [prefix.as_slice(), request.bytes()];
                claims.push(SignatureClaim { key, message, signature: request.signature() });
            }
        }
        let answers = verify_each(&claims);
        let mut seen = self.seen();
        for (place, _) in places.into_iter().zip(answers).filter(|(_, answer)| *answer) {
            valid[place] = true;
            seen.insert(names[place], ());
        }
        valid
    }

    /// Checks that the client which a request names has signed it.
    fn check_signature(
        &self,
        request: &SignedRequest,
        cluster: &Digest,
    ) -> Result<(), RequestError> {
        if !mistake!("request-signature-unchecked") {
            request.verify(&self.clients, cluster)?;
        }
        Ok(())
    }

    /// Whether the signatures of this many requests are checked in one computation, which saves nothing for a single
    /// one.
    fn checks_together(&self, count: usize) -> bool {
        count > 1 && !mistake!("request-signature-unchecked")
    }

    /// Whether all requests are signed by their clients; stops soon after the first that is not.
    #[must_use]
    pub fn verify_all(&self, requests: &[Arc<SignedRequest>], cluster: &Digest) -> bool {
        requests.chunks(TOGETHER_MAX).all(|some| {
            let some: Vec<&SignedRequest> = some.iter().map(|request| &**request).collect();
            self.verify_each(&some, cluster).into_iter().all(|valid| valid)
        })
    }

    fn seen(&self) -> MutexGuard<'_, Checked> {
        self.verified.lock()
    }
}

fn was_checked(seen: &Checked, name: &Digest) -> bool {
    let known = seen.get(name).is_some();
    if known {
        reached!("a signature that was checked is not checked again");
    }
    known
}

/// The digest under which a verified request is remembered. It covers the signature too: the same request with another
/// signature has to be verified again.
fn verified_name(request: &SignedRequest) -> Digest {
    conclave_crypto::digest::digest(
        "verified",
        &[request.digest().as_bytes(), request.signature().as_bytes()],
    )
}
