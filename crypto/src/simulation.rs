//! The simulator's hooks inside the product. Without the feature `simulation` they do nothing.
//!
//! - [`reached!`](crate::reached) names a rule or a rare branch: a run tells which of them it reached.
//! - [`mistake!`](crate::mistake) guards a small, named mistake in the protocol that a run may switch on, so that the
//!   checkers prove that they would see it.
//! - A thread may ask for keyed hashes in place of signatures, and for SipHash in place of SHA-256: they cost a
//!   hundredth and a tenth, and nobody in a simulation tries to break Ed25519 or SHA-256.
//!
//! All of this is per thread, so that simulations can run beside each other. Without the feature,
//! [`reached!`](crate::reached) is empty, [`mistake!`](crate::mistake) is the constant `false`, and the only
//! cryptography is Ed25519 and SHA-256. The binaries refuse to compile with the feature.

/// Whether this build has the simulator's hooks, and must therefore not be used for a real cluster.
pub const ENABLED: bool = cfg!(feature = "simulation");

/// Notes that this place was reached; does nothing without the feature `simulation`.
#[macro_export]
macro_rules! reached {
    ($name:literal) => {
        $crate::simulation::reached($name)
    };
}

/// Whether this named mistake is to be made; `false` without the feature `simulation`.
#[macro_export]
macro_rules! mistake {
    ($name:literal) => {
        $crate::simulation::is_made($name)
    };
}

/// The function behind [`reached!`](crate::reached).
#[cfg(not(feature = "simulation"))]
#[inline(always)]
pub const fn reached(_: &'static str) {}

/// The function behind [`mistake!`](crate::mistake).
#[cfg(not(feature = "simulation"))]
#[inline(always)]
#[must_use]
pub const fn is_made(_: &'static str) -> bool {
    false
}

#[cfg(feature = "simulation")]
pub use simulated::*;

#[cfg(feature = "simulation")]
mod simulated {
    use crate::sha256::Sha256;
    use siphasher::sip128::{Hasher128 as _, SipHasher13};
    use std::cell::{Cell, RefCell};
    use std::collections::BTreeMap;
    use std::hash::Hasher as _;

    thread_local! {
        static MARKS: RefCell<BTreeMap<&'static str, u64>> = const { RefCell::new(BTreeMap::new()) };
        static MISTAKE: Cell<Option<&'static str>> = const { Cell::new(None) };
        static ON_PURPOSE: Cell<Option<&'static str>> = const { Cell::new(None) };
        static SIMULATED: Cell<bool> = const { Cell::new(false) };
        static VERIFIED: Cell<u64> = const { Cell::new(0) };
    }

    /// The function behind [`reached!`](crate::reached).
    pub fn reached(name: &'static str) {
        MARKS.with_borrow_mut(|marks| *marks.entry(name).or_default() += 1);
    }

    /// The marks that this thread reached since the last call, and how often.
    #[must_use]
    pub fn take_marks() -> BTreeMap<&'static str, u64> {
        MARKS.take()
    }

    /// The function behind [`mistake!`](crate::mistake).
    #[must_use]
    pub fn is_made(name: &'static str) -> bool {
        MISTAKE.get() == Some(name) || ON_PURPOSE.get() == Some(name)
    }

    /// Sets the one mistake that this thread makes from now on, if any.
    pub fn make(mistake: Option<&'static str>) {
        MISTAKE.set(mistake);
        ON_PURPOSE.set(None);
    }

    /// Sets a second mistake, which the code of a simulated liar makes on purpose.
    pub fn make_on_purpose(mistake: Option<&'static str>) {
        ON_PURPOSE.set(mistake);
    }

    /// Switches this thread to keyed hashes for signatures and SipHash for hashes, or back to Ed25519 and SHA-256.
    pub fn simulate_cryptography(simulated: bool) {
        SIMULATED.set(simulated);
    }

    /// Whether this thread's signatures are keyed hashes.
    pub(crate) fn simulates_signatures() -> bool {
        SIMULATED.get()
    }

    /// Signatures that this thread checked since the last call.
    #[must_use]
    pub fn take_verifications() -> u64 {
        VERIFIED.take()
    }

    /// Returns a keyed hash in place of a signature, if this thread simulates cryptography.
    pub(crate) fn sign(key: &[u8; 32], message: &[u8]) -> Option<[u8; 64]> {
        SIMULATED.get().then(|| keyed(key, &[message]))
    }

    /// Whether a keyed hash is right, if this thread simulates cryptography.
    pub(crate) fn verify(key: &[u8; 32], message: &[&[u8]], signature: &[u8; 64]) -> Option<bool> {
        VERIFIED.set(VERIFIED.get() + 1);
        SIMULATED.get().then(|| keyed(key, message) == *signature)
    }

    /// Hashes a message together with the public key. A simulated liar cannot sign for others because it has no other
    /// key to sign with.
    fn keyed(key: &[u8; 32], message: &[&[u8]]) -> [u8; 64] {
        let mut hash = SipHasher13::new();
        hash.write(key);
        for part in message {
            hash.write(part);
        }
        let mut bytes = [0; 64];
        bytes[..16].copy_from_slice(&hash.finish128().as_bytes());
        bytes
    }

    /// SHA-256, or SipHash while cryptography is simulated.
    #[derive(Clone, Debug)]
    pub(crate) enum Hash {
        Sha256(Sha256),
        Simulated(SipHasher13),
    }

    impl Hash {
        pub(crate) fn new() -> Self {
            if SIMULATED.get() {
                Self::Simulated(SipHasher13::new())
            } else {
                Self::Sha256(Sha256::new())
            }
        }

        pub(crate) fn update(&mut self, bytes: &[u8]) {
            match self {
                Self::Sha256(hash) => hash.update(bytes),
                Self::Simulated(hash) => hash.write(bytes),
            }
        }

        pub(crate) fn finalize(self) -> [u8; 32] {
            match self {
                Self::Sha256(hash) => hash.finalize(),
                Self::Simulated(hash) => {
                    let half = hash.finish128().as_bytes();
                    let mut whole = [0; 32];
                    whole[..16].copy_from_slice(&half);
                    whole[16..].copy_from_slice(&half);
                    whole
                }
            }
        }
    }
}

#[cfg(all(test, feature = "simulation"))]
mod tests {
    use super::*;
    use crate::keys::SecretKey;

    #[test]
    fn simulated_signatures_bind_key_and_message_and_fail_outside_the_simulation() {
        let (key, other) = (SecretKey::from_seed([1; 32]), SecretKey::from_seed([2; 32]));
        simulate_cryptography(true);
        let keyed = key.sign(b"message");
        assert!(key.verifying().verify(b"message", &keyed).is_ok());
        assert!(key.verifying().verify(b"massage", &keyed).is_err());
        assert!(other.verifying().verify(b"message", &keyed).is_err());
        simulate_cryptography(false);
        assert!(key.verifying().verify(b"message", &keyed).is_err());
        assert_eq!(take_verifications(), 4);
    }

    #[test]
    fn reached_marks_are_counted_and_one_planted_mistake_is_made_at_a_time() {
        let _ = take_marks();
        crate::reached!("here");
        crate::reached!("here");
        assert_eq!(take_marks().get("here"), Some(&2));
        make(Some("this"));
        assert!(crate::mistake!("this") && !crate::mistake!("that"));
        make(None);
        assert!(!crate::mistake!("this"));
    }
}
