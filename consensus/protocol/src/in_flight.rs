//! The batches and requests that were handed to a connection, and that its other end has not acknowledged yet.
//!
//! Timers cannot tell a lost frame from a slow one, and a copy of a slow frame delays the original, which causes more
//! copies. A connection can tell. So before a frame is sent, [`InFlight::begin`] is called with its [`Payload`]s, and refuses
//! a copy. The [`Transmission`] that it returns travels with the frame, and ends when the transport frees the frame: QUIC
//! does that once every byte is acknowledged. Then the payload may be sent again, since its receiver may have discarded it.
//!
//! A receiver that withholds acknowledgements delays only copies to itself.

use crate::message::Batch;
use crate::request::SignedRequest;
use crate::size::Size;
use crate::types::Sequence;
use conclave_crypto::digest::Digest;
use conclave_crypto::{mistake, reached};
use parking_lot::Mutex;
use std::collections::BTreeSet;
use std::sync::Arc;

/// Something large in a frame, whichever message carries it.
#[derive(Clone, Copy, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub enum Payload {
    /// The batch with this digest, for this slot.
    Batch(Sequence, Digest),
    /// The request with this digest.
    Request(Digest),
    /// The VIEW-CHANGE with this digest. With a certificate for each slot of the window it is as large as a batch.
    ViewChange(Digest),
    /// The votes for which a peer has asked with this token. There are two for each slot of the window.
    OwnVotes(u64),
}

impl Payload {
    /// The payload of the batch for this slot.
    pub fn batch(sequence: Sequence, batch: &Batch) -> Self {
        Self::Batch(sequence, batch.digest())
    }

    /// The payloads of forwarded requests. Small ones share a frame with others, which must not be refused for their sake.
    pub fn forwarded(requests: &[Arc<SignedRequest>]) -> Vec<Self> {
        let large = requests.iter().filter(|request| Size::of(request) == Size::Large);
        large.map(|request| Self::Request(request.digest())).collect()
    }
}

/// The payloads in flight on one connection. Clones share them.
///
/// Memory: an entry for each payload of a frame that the transport holds.
#[derive(Clone, Debug, Default)]
pub struct InFlight(Arc<Mutex<BTreeSet<Payload>>>);

impl InFlight {
    /// Notes a frame with these payloads. Returns `None` if one of them is in flight already: the frame is not sent then.
    #[must_use]
    pub fn begin(&self, payloads: &[Payload]) -> Option<Transmission> {
        let mut in_flight = self.0.lock();
        if payloads.iter().any(|it| in_flight.contains(it)) && !mistake!("copy-follows-original") {
            reached!("a copy is not sent while its original is in flight");
            return None;
        }
        in_flight.extend(payloads);
        Some(Transmission { in_flight: self.clone(), payloads: payloads.to_vec() })
    }

    /// Whether this payload is in flight.
    #[must_use]
    pub fn contains(&self, payload: &Payload) -> bool {
        self.0.lock().contains(payload)
    }

    /// Whether nothing is in flight.
    #[must_use]
    pub fn is_empty(&self) -> bool {
        self.0.lock().is_empty()
    }
}

/// Keeps the payloads of one frame in flight until it is dropped.
#[derive(Debug)]
pub struct Transmission {
    in_flight: InFlight,
    payloads: Vec<Payload>,
}

impl Drop for Transmission {
    fn drop(&mut self) {
        let mut in_flight = self.in_flight.0.lock();
        for payload in &self.payloads {
            in_flight.remove(payload);
        }
    }
}

/// A buffer for QUIC, whose transmissions end when QUIC frees it.
#[derive(Debug)]
pub struct Unacknowledged<B> {
    bytes: B,
    _transmissions: Vec<Transmission>,
}

impl<B> Unacknowledged<B> {
    /// Ties these transmissions to the buffer in which their frames end.
    pub fn new(bytes: B, transmissions: Vec<Transmission>) -> Self {
        Self { bytes, _transmissions: transmissions }
    }
}

impl<B: AsRef<[u8]>> AsRef<[u8]> for Unacknowledged<B> {
    fn as_ref(&self) -> &[u8] {
        self.bytes.as_ref()
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_payload_is_sent_again_only_after_its_transmission_has_ended() {
        let [first, second] = [1, 2].map(|slot| Payload::Batch(Sequence(slot), Digest::ZERO));
        let in_flight = InFlight::default();
        let transmission = in_flight.begin(&[first]);
        assert!(in_flight.begin(&[second, first]).is_none());
        assert!(!in_flight.contains(&second), "a frame that is refused leaves nothing behind");
        assert!(in_flight.begin(&[second]).is_some(), "the same batch for another slot is no copy");
        assert!(InFlight::default().begin(&[first]).is_some(), "nor is it on another connection");
        drop(transmission);
        assert!(in_flight.is_empty() && in_flight.begin(&[first]).is_some());
    }
}
