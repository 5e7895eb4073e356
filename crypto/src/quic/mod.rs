//! What node and client share of QUIC. Only this module needs quinn and tokio.
//!
//! [`tls`] uses the members' keys as TLS 1.3 identities, and [`TlsRefusal`] says what its alerts mean. [`framing`] has
//! the hello and the frames, [`transport_limits`] the streams and bytes that a peer may use, and [`congestion`] the
//! congestion control.

mod capacity;
pub mod congestion;
mod external_key;
pub mod framing;
mod negotiated;
mod refusal;
pub mod tls;
pub mod transport_limits;

pub use refusal::TlsRefusal;
