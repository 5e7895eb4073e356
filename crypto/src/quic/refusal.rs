//! The cause of a failed TLS handshake, as its alert tells it.
//!
//! QUIC carries a TLS alert as an error code (RFC 9001 §4.8). The side that raised the alert matters as much as the
//! alert itself: each side refuses the other's key, never its own.

use std::fmt;

use quinn::ConnectionError;

/// The first of QUIC's error codes that carry alerts.
const ALERTS: u64 = 0x100;
/// `bad_certificate`: the key cannot verify anything.
const BAD_CERTIFICATE: u64 = ALERTS + 42;
/// `access_denied`: the key is not one that this side accepts.
const ACCESS_DENIED: u64 = ALERTS + 49;
/// `no_application_protocol`: no protocol in common.
const NO_PROTOCOL: u64 = ALERTS + 120;

/// Why TLS refused a connection, as seen from this side.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub enum TlsRefusal {
    /// The other side does not accept this side's key.
    OwnKey,
    /// The other side does not have the key that it should have, or has no key that this side accepts.
    OtherKey,
    /// The two sides have no protocol in common: replicas speak one with each other and another with clients.
    Protocol,
    /// Any other alert, by its number.
    Other(u8),
}

impl TlsRefusal {
    /// The refusal behind the end of a connection; `None` where TLS had no part in it.
    #[must_use]
    pub fn of(error: &ConnectionError) -> Option<Self> {
        let (code, by_other_side) = match error {
            ConnectionError::ConnectionClosed(close) => (close.error_code, true),
            ConnectionError::TransportError(error) => (error.code, false),
            ConnectionError::VersionMismatch
            | ConnectionError::ApplicationClosed(_)
            | ConnectionError::Reset
            | ConnectionError::TimedOut
            | ConnectionError::LocallyClosed
            | ConnectionError::CidsExhausted => return None,
        };
        let code = u64::from(code);
        match code {
            BAD_CERTIFICATE | ACCESS_DENIED if by_other_side => Some(Self::OwnKey),
            BAD_CERTIFICATE | ACCESS_DENIED => Some(Self::OtherKey),
            NO_PROTOCOL => Some(Self::Protocol),
            _ => u8::try_from(code.checked_sub(ALERTS)?).ok().map(Self::Other),
        }
    }
}

impl fmt::Display for TlsRefusal {
    fn fmt(&self, out: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Self::OwnKey => out.write_str("the other side does not accept this side's key"),
            Self::OtherKey => out.write_str("the other side has another key than is expected"),
            Self::Protocol => out.write_str("the other side speaks another protocol"),
            Self::Other(alert) => write!(out, "the TLS handshake failed with alert {alert}"),
        }
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use quinn::{ConnectionClose, TransportErrorCode};

    #[test]
    fn a_tls_alert_is_about_the_key_of_the_side_that_did_not_raise_it() {
        let closed = |error_code| {
            let close =
                ConnectionClose { error_code, frame_type: None, reason: Default::default() };
            TlsRefusal::of(&ConnectionError::ConnectionClosed(close))
        };
        let alert = |alert| closed(TransportErrorCode::crypto(alert));
        assert_eq!(alert(49), Some(TlsRefusal::OwnKey));
        assert_eq!(alert(42), Some(TlsRefusal::OwnKey));
        assert_eq!(alert(120), Some(TlsRefusal::Protocol));
        assert_eq!(alert(80), Some(TlsRefusal::Other(80)));
        assert_eq!(closed(TransportErrorCode::PROTOCOL_VIOLATION), None, "no alert");
        assert_eq!(TlsRefusal::of(&ConnectionError::TimedOut), None);
        let raised = ConnectionError::TransportError(TransportErrorCode::crypto(49).into());
        assert_eq!(TlsRefusal::of(&raised), Some(TlsRefusal::OtherKey));
    }
}
