//! Fetches evidence files.

use conclave_client_core::browser_core::NoReply;
use conclave_protocol::evidence::{Accusation, EVIDENCE_BYTES_MAX, EvidenceFile, ProvenEvidence};
use conclave_protocol::frames::browse_wire::{PAGE_BYTES_MAX, Query, Reply};
use conclave_protocol::membership::Member;

use super::{BrowseError, Browser};

impl Browser {
    /// Fetches the evidence file for an accusation from a replica's status, and verifies it from the genesis on.
    /// Returns the file and what it proves.
    ///
    /// # Errors
    /// When no replica sends a file that proves this accusation. Nobody is accused then.
    pub async fn evidence(
        &mut self,
        accusation: &Accusation,
    ) -> Result<(EvidenceFile, ProvenEvidence), BrowseError> {
        // The accused replica has the least reason to help.
        self.core.replicas.sort_by_key(|replica| replica.id == accusation.culprit);
        for replica in self.core.replicas.clone() {
            match self.evidence_of(&replica, accusation).await {
                Ok(verified) => return Ok(verified),
                Err(why) => self.pass_over(&replica, why),
            }
        }
        Err(self.unavailable(&accusation.file_name()))
    }

    async fn evidence_of(
        &self,
        replica: &Member,
        accusation: &Accusation,
    ) -> Result<(EvidenceFile, ProvenEvidence), NoReply> {
        let mut file = Vec::new();
        // A correct replica sends full pages, so this many are enough for the longest file.
        for _ in 0..EVIDENCE_BYTES_MAX.div_ceil(PAGE_BYTES_MAX) {
            let offset = u32::try_from(file.len()).unwrap_or(u32::MAX);
            let query = Query::Evidence { accusation: accusation.clone(), offset };
            let Reply::Evidence { bytes, more } = self.ask(replica, &query).await? else {
                return Err(NoReply::unfitting());
            };
            file.extend_from_slice(&bytes);
            if !more || file.len() > EVIDENCE_BYTES_MAX {
                break;
            }
        }
        let verified = EvidenceFile::from_bytes(&file).ok().and_then(|file| {
            let proven = file.verify(self.client.genesis()).ok()?;
            (proven.accusation.row() == accusation.row()).then_some((file, proven))
        });
        verified.ok_or_else(|| NoReply::Wrong("sent evidence that proves nothing".to_owned()))
    }
}
