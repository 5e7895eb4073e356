//! When the cluster switched its version.

use crate::client::{Client, DetailedStatus};
use crate::error::ClientError;
use conclave_consensus::common::types::Sequence;

impl Client {
    /// The height of the block that switched the cluster to version 3; the blocks above it follow the rules of that
    /// version. `None` unless f+1 voters report the same height, as before the switch. [`Self::cluster_version`] has the
    /// version in force.
    ///
    /// # Errors
    /// As [`Self::status`].
    pub async fn version_3_height(&self) -> Result<Option<Sequence>, ClientError> {
        let rows = self.detailed_status(self.timeout()).await?;
        Ok(version_3_height(&rows, self.genesis().faults().of(rows.len()).f_plus_one()))
    }
}

/// The height of the switch to version 3 that at least `needed` of these replicas report.
pub fn version_3_height(rows: &[DetailedStatus], needed: usize) -> Option<Sequence> {
    let reported = || rows.iter().filter_map(|row| row.details.as_ref()?.version_3_height);
    reported().find(|height| reported().filter(|other| other == height).count() >= needed)
}
