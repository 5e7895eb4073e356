//! The samples that a client and its home remember, with the shapes of the inputs that have passed a trial.

use conclave_application::Input;
use conclave_application::host::is_valid_name;
use conclave_config::home::samples_file::SamplesFile;
use conclave_crypto::Digest;
use parking_lot::RwLock;
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;
use std::sync::{Arc, OnceLock};

use super::declaration::Declaration;
use super::inspection::{Dummies, Inspection};
use crate::shared_home::SharedHome;

/// With more shapes or names for one application, the client forgets them, and asks again.
const LEARNED_MAX: usize = 1024;

/// The samples of one version of an application.
#[derive(Debug)]
pub(crate) struct Samples {
    pub(crate) declaration: Declaration,
    pub(crate) file: SamplesFile,
    /// The names in the samples, and those that the parser has listed.
    pub(super) names: BTreeSet<String>,
    /// The shapes of the samples, and those that have passed.
    shapes: OnceLock<BTreeSet<Digest>>,
}

/// What a client remembers of an input that has passed its trial.
#[derive(Debug)]
pub(crate) struct PassedInput {
    pub(super) shape: Digest,
    pub(super) names: BTreeSet<String>,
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
    pub(crate) fn new(file: SamplesFile) -> Self {
        let declaration = Declaration::of_samples(&file.calls, &file.queries);
        Self {
            names: declaration.names() | &file.names,
            declaration,
            shapes: OnceLock::new(),
            file,
        }
    }

    /// Whether this input needs no trial. A home that `has_key` may have meant it for another application, so it also screens for
    /// those without secret fields, as far as they have samples.
    pub(crate) fn let_pass(&self, input: Input, json: &str, has_key: bool) -> bool {
        let is_screened = self.declaration.has_secrets() || (has_key && !self.of(input).is_empty());
        !is_screened || self.cover(input, json)
    }

    /// Whether they are those of this version, with this digest if one is announced. A stale read may lag behind what the home has
    /// seen. After any other read, only a restore explains that.
    pub(crate) fn are_current(&self, version: u32, digest: Option<Digest>, is_stale: bool) -> bool {
        (self.file.version == version && (digest.is_none() || self.file.digest == digest))
            || (self.file.version > version && is_stale)
    }

    /// Whether this input has a known shape and no plain secret, so that it needs no trial.
    pub(crate) fn cover(&self, input: Input, json: &str) -> bool {
        let dummies = Dummies { names: &self.names, are_formatted: false };
        let Inspection { shape, exposed, .. } =
            Inspection::with(&self.declaration, input, json, dummies);
        exposed.is_empty() && shape.is_some_and(|it| self.shapes().contains(&it.digest(input)))
    }

    /// The samples of one kind of input.
    pub(crate) fn of(&self, input: Input) -> &[String] {
        if input == Input::Call { &self.file.calls } else { &self.file.queries }
    }

    fn shapes(&self) -> &BTreeSet<Digest> {
        let sampled = |input| {
            let shapes = self
                .of(input)
                .iter()
                .filter_map(move |it| Inspection::of(&self.declaration, input, it).shape);
            shapes.map(move |it| it.digest(input))
        };
        let all = [Input::Call, Input::Query].into_iter().flat_map(sampled);
        self.shapes.get_or_init(|| all.chain(self.file.shapes.iter().copied()).collect())
    }

    /// The file of these samples, with the shape and the names of an input that has passed.
    pub(super) fn file_with(&self, PassedInput { shape, names }: PassedInput) -> SamplesFile {
        let mut file = self.file.clone();
        if file.shapes.len().max(file.names.len()) >= LEARNED_MAX {
            (file.shapes, file.names) = Default::default();
        }
        file.shapes.insert(shape);
        file.names.extend(names.difference(&self.names).cloned());
        file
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
        Some(Arc::clone(self.known.write().entry(name.to_owned()).or_insert(Arc::new(stored))))
    }

    /// Remembers the result of a read.
    pub(crate) fn remember(&self, application: &str, file: SamplesFile) -> Arc<Samples> {
        let samples = Arc::new(Samples::new(file));
        self.known.write().insert(application.to_owned(), Arc::clone(&samples));
        if !self.observes
            && let Err(error) = samples.file.store(&self.directory, application)
        {
            tracing::debug!(%error, "the samples were not stored");
        }
        samples
    }

    /// Remembers that an input has passed the parser of this version.
    pub(crate) fn learn(&self, application: &str, version: u32, passed: PassedInput) {
        if let Some(known) = self.get(application).filter(|it| it.file.version == version) {
            self.remember(application, known.file_with(passed));
        }
    }
}
