//! The members file of a client's home, with which a process begins where the last one ended.
//!
//! A client that knows only the genesis depends on the members of the genesis: they have to be reachable, and can
//! deceive it after they have left. So every proven change is stored. If the home cannot be written, the client works without the file.

use conclave_config::ConfigError;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::members_file::MembersFile;
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::membership::Genesis;
use conclave_protocol::roster::{Learner, LearnerStage};
use std::path::{Path, PathBuf};

/// The members file, as it was read or last written.
pub struct StoredMembers {
    /// The directory of the session file, which is the one that the client may write.
    directory: PathBuf,
    genesis: Genesis,
    file: MembersFile,
}

impl StoredMembers {
    /// Reads and verifies the file beside the key and the one beside the session file, and takes the newer one. Usually
    /// both are the same file.
    pub fn load(config: &ClientConfig, genesis: &Genesis) -> Result<Self, ConfigError> {
        Self::load_with_chain(config, genesis).map(|(stored, _)| stored)
    }

    /// As [`Self::load`], and also returns the chain that the file proves, unless the home has no file.
    pub(crate) fn load_with_chain(
        config: &ClientConfig,
        genesis: &Genesis,
    ) -> Result<(Self, Option<EpochChain>), ConfigError> {
        let [directory, of_key] = config.directories().map(Path::to_owned);
        let read = |directory: &Path| {
            let (file, chain) = MembersFile::of_client(directory, genesis)?.unzip();
            Ok::<_, ConfigError>((file.unwrap_or_default(), chain))
        };
        let (mut file, mut chain) = read(&directory)?;
        if of_key != directory {
            let (other, other_chain) = read(&of_key)?;
            if other.links.len() > file.links.len() || file == MembersFile::default() {
                (file, chain) = (other, other_chain);
            }
        }
        Ok((Self { directory, genesis: genesis.clone(), file }, chain))
    }

    /// Writes these members, unless another process has written later ones.
    pub fn store(&mut self, chain: &EpochChain) {
        let mut learners = std::mem::take(&mut self.file.learners);
        learners.retain(|learner| chain.members().key(learner.member.id).is_none());
        self.file = MembersFile::of_chain(chain, learners);
        if let Err(error) = self.file.store(&self.directory, &self.genesis) {
            tracing::debug!(%error, "the members file was not written");
        }
    }

    /// The learners and observers that the file names.
    pub fn learners(&self) -> &[Learner] {
        &self.file.learners
    }

    /// Replaces the observers for the next [`Self::store`].
    pub fn set_observers(&mut self, observers: impl Iterator<Item = Learner>) {
        self.file.learners.retain(|learner| learner.stage != LearnerStage::Observing);
        self.file.learners.extend(observers);
        self.file.learners.sort_by_key(|learner| learner.member.id);
    }
}
