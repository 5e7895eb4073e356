//! The line by which a state file carries a sealed prefix into a new cluster.
//!
//! It is a JSON object. `seal` is the prefix, `cluster` the id of the earlier cluster, and `generation_base64` the prefix's last
//! [`Generation`] there, signed and in canonical encoding. Only its recipients can unwrap the secrets in it.
//! Further lines of the prefix have the last generation before each takeover.

use conclave_crypto::{Digest, Signed};
use conclave_protocol::governance::seals::{Generation, is_signed_by};
use conclave_protocol::wire;
use data_encoding::BASE64;
use serde::{Deserialize, Serialize};

/// The last generation that a prefix had in an earlier cluster.
#[derive(Clone, Debug, PartialEq, Eq)]
pub struct SavedSeal {
    /// That cluster.
    pub cluster: Digest,
    /// The generation.
    pub generation: Signed<Generation>,
}

#[derive(Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
struct SavedSealLine {
    seal: String,
    cluster: Digest,
    generation_base64: String,
}

impl SavedSeal {
    /// Its line, without a line feed.
    ///
    /// # Panics
    /// Never: all of it can be written as JSON.
    #[must_use]
    pub fn line(&self) -> String {
        let (seal, cluster) = (self.generation.value.prefix.clone(), self.cluster);
        let generation_base64 = BASE64.encode(&wire::encode(&self.generation));
        serde_json::to_string(&SavedSealLine { seal, cluster, generation_base64 })
            .expect("three strings")
    }

    /// Reads a line; `None` if it is another kind of line, or was altered.
    #[must_use]
    pub fn parse(line: &[u8]) -> Option<Self> {
        let SavedSealLine { seal, cluster, generation_base64 } =
            serde_json::from_slice(line).ok()?;
        let bytes = BASE64.decode(generation_base64.as_bytes()).ok()?;
        let generation: Signed<Generation> = wire::decode(&bytes, wire::FRAME_BYTES_MAX).ok()?;
        let is_whole = generation.value.prefix == seal
            && is_signed_by(&generation, &generation.value.signer, &cluster);
        is_whole.then_some(Self { cluster, generation })
    }
}
