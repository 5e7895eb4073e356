//! The samples that a client and its home remember.

use conclave_application::host::is_valid_name;
use conclave_config::home::samples_file::SamplesFile;
use conclave_consensus::clients::frames::read_wire::Consistency;
use conclave_crypto::Digest;
use parking_lot::RwLock;
use std::collections::BTreeMap;
use std::path::PathBuf;
use std::sync::Arc;
use std::sync::atomic::AtomicBool;

use super::declaration::Declaration;
use crate::clock::now;
use crate::shared_home::SharedHome;

/// Samples are refreshed from this age on.
const AGE_MAX_MS: u64 = 60_000;

/// From this age on, they may be those from before an upgrade that has added a secret field.
const RECENT_MS: u64 = 2_000;

/// The samples of one application, as they were last read.
#[derive(Debug)]
pub(crate) struct Samples {
    pub(crate) declaration: Declaration,
    /// Whether a read of newer ones is in flight beside the calls.
    pub(crate) is_refreshing: AtomicBool,
    pub(crate) file: SamplesFile,
}

/// Shared by all clones of a client. It has only applications that are deployed.
#[derive(Debug)]
pub(crate) struct SampleMemory {
    known: RwLock<BTreeMap<String, Arc<Samples>>>,
    directory: PathBuf,
    cluster: Digest,
    /// Whether the client learns everything from a single observer, which the home's other processes must not come to trust.
    observes: bool,
}

impl Samples {
    pub(crate) fn new(file: SamplesFile) -> Arc<Self> {
        let declaration = Declaration::of_samples(&file.calls, &file.queries);
        Arc::new(Self { declaration, is_refreshing: AtomicBool::new(false), file })
    }

    /// Whether a caller with this consistency should get newer ones.
    pub(crate) fn is_old(&self, consistency: Consistency) -> bool {
        self.age_ms() >= AGE_MAX_MS || (self.file.is_stale && consistency != Consistency::Stale)
    }

    /// Whether an input that they do not account for has to wait for newer ones. An application that has secrets is likely to get more.
    pub(crate) fn may_lack_fields(&self, consistency: Consistency) -> bool {
        self.is_old(consistency) || (self.declaration.has_secrets() && self.age_ms() >= RECENT_MS)
    }

    /// A time in the future tells nothing about their age.
    fn age_ms(&self) -> u64 {
        now().0.checked_sub(self.file.read_at.0).unwrap_or(u64::MAX)
    }
}

impl SampleMemory {
    pub(crate) fn new(home: &SharedHome, observes: bool) -> Self {
        let directory = home.config.directories()[0].to_owned();
        Self { known: RwLock::default(), directory, cluster: home.cluster, observes }
    }

    pub(crate) fn get(&self, application: &str) -> Option<Arc<Samples>> {
        if let Some(known) = self.known.read().get(application) {
            return Some(Arc::clone(known));
        }
        // Only a valid name is safe in a path.
        let name = Some(application).filter(|it| is_valid_name(it))?;
        let stored = Samples::new(SamplesFile::load(&self.directory, self.cluster, name)?);
        Some(Arc::clone(self.known.write().entry(name.to_owned()).or_insert(stored)))
    }

    /// Remembers the result of a read, and returns the samples that count now. Only a quorum can make a secret field public.
    pub(crate) fn remember(
        &self,
        application: &str,
        file: SamplesFile,
        is_of_quorum: bool,
    ) -> Arc<Samples> {
        let mut samples = Samples::new(file);
        let mut known = self.known.write();
        let mut is_news = true;
        if let Some(before) = known.get(application) {
            let SamplesFile { read_at, calls, queries, .. } = before.file.clone();
            let is_old = before.is_old(Consistency::Linearizable);
            if !is_old && read_at > samples.file.read_at {
                return Arc::clone(before);
            }
            is_news = is_old || (&calls, &queries) != (&samples.file.calls, &samples.file.queries);
            if !is_of_quorum && !before.declaration.dropped_by(&samples.declaration).is_empty() {
                samples = Samples::new(SamplesFile { calls, queries, ..samples.file.clone() });
            }
        }
        known.insert(application.to_owned(), Arc::clone(&samples));
        drop(known);
        if is_news
            && !self.observes
            && let Err(error) = samples.file.store(&self.directory, application)
        {
            tracing::debug!(%error, "the samples were not stored");
        }
        samples
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_application::Input;
    use conclave_consensus::common::types::Timestamp;
    use std::path::Path;

    const SECRET: &str = r#"{"rate":{"prefix":"","by":"","about":"","sealed":""}}"#;
    const PUBLIC: &str = r#"{"rate":1}"#;

    fn memory(directory: &Path, cluster: Digest) -> SampleMemory {
        SampleMemory {
            known: RwLock::default(),
            directory: directory.into(),
            cluster,
            observes: false,
        }
    }

    fn file(sample: &str, read_at: Timestamp) -> SamplesFile {
        let (cluster, calls) = (Digest::default(), vec![sample.to_owned()]);
        SamplesFile { cluster, read_at, is_stale: false, calls, queries: Vec::new() }
    }

    #[test]
    fn only_a_later_read_of_a_quorum_makes_a_secret_field_public_also_for_the_next_process() {
        let home = tempfile::tempdir().unwrap();
        let (first, start) = (memory(home.path(), Digest::default()), now().0 - 1_000);
        let fields_after = |sample, after_ms, is_of_quorum| {
            first.remember("bids", file(sample, Timestamp(start + after_ms)), is_of_quorum);
            let stored = memory(home.path(), Digest::default()).get("bids").unwrap();
            stored.declaration.fields(Input::Call).join(" ")
        };
        assert_eq!(fields_after(PUBLIC, 0, true), "");
        assert_eq!(fields_after(SECRET, 2, false), "rate");
        assert_eq!(fields_after(PUBLIC, 3, false), "rate");
        assert_eq!(fields_after(PUBLIC, 1, true), "rate");
        assert_eq!(fields_after(PUBLIC, 4, true), "");
        let another_cluster = conclave_crypto::digest::digest("test", &[]);
        assert!(memory(home.path(), another_cluster).get("bids").is_none());
    }

    #[test]
    fn samples_are_old_after_a_minute_and_after_the_clock_went_back() {
        let is_old =
            |read_at| Samples::new(file(PUBLIC, Timestamp(read_at))).is_old(Consistency::Stale);
        assert!(!is_old(now().0) && is_old(now().0 - AGE_MAX_MS) && is_old(u64::MAX));
    }
}
