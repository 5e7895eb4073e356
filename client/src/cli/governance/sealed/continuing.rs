//! `conclave sealed create --continue`: the secrets that a prefix had in an earlier cluster.

use clap::{Args, ValueEnum};
use conclave_config::client_key::{self, KeyAccess};
use conclave_config::home::client_config::ClientHome;
use conclave_config::home::encryption_keys::EncryptionKeys;
use conclave_config::saved_seal::SavedSeal;
use conclave_crypto::envelope::Secret;
use std::path::{Path, PathBuf};

use crate::cli::common::{Common, run_blocking};
use crate::cli::governance::state_file::StateFile;
use crate::cli::output::{Failure, warn};

#[derive(Debug, Args)]
pub(super) struct EarlierCluster {
    /// Keeps the values readable that this state file of an earlier cluster has under the prefix
    #[arg(long = "continue", value_name = "FILE")]
    state: Option<PathBuf>,
    /// Your owner's key file of that cluster, if this home has another key, or a client's encryption-key.N
    #[arg(long, value_name = "FILE", requires = "state")]
    earlier_key: Option<PathBuf>,
    /// Whether the recipients may read values from before a takeover in that cluster
    #[arg(long, value_name = "CHOICE", requires = "state")]
    before_takeover: Option<Past>,
}

#[derive(Clone, Copy, Debug, PartialEq, Eq, ValueEnum)]
enum Past {
    /// All recipients can read them
    Share,
    /// All recipients can read those that you can, and nobody the others
    ShareKnown,
    /// Nobody can read them in the new cluster
    Drop,
}

impl EarlierCluster {
    /// Unwraps the secrets that the state file has for a prefix; `None` without a file.
    pub(super) async fn secrets(
        self,
        prefix: &str,
        common: &Common,
    ) -> Result<Option<Vec<Secret>>, Failure> {
        let Some(state) = self.state.clone() else { return Ok(None) };
        let (home, prefix) = (common.home()?, prefix.to_owned());
        run_blocking(move || self.unwrap(&home, &state, &prefix).map(Some)).await
    }

    fn unwrap(
        &self,
        home: &ClientHome,
        state: &Path,
        prefix: &str,
    ) -> Result<Vec<Secret>, Failure> {
        let lines = StateFile::open(state)?.find_seal(prefix)?;
        let Some((last, before_takeovers)) = lines.split_first() else {
            let state = state.display();
            return Err(Failure::invalid(format!(
                "{state} has no sealed prefix {prefix:?}; its first lines name those that it has"
            )));
        };
        if !before_takeovers.is_empty() && self.before_takeover.is_none() {
            return Err(Failure::invalid(format!(
                "{prefix:?} was taken over, and its earlier values had other recipients; let all new recipients read them with \
                 --before-takeover share, or nobody with --before-takeover drop"
            )));
        }
        let key =
            self.earlier_key.as_ref().map(|file| client_key::read(file, &KeyAccess::default()));
        let key = key.transpose()?.unwrap_or_else(|| home.key.share());
        let was_owner = last.generation.value.recipients().any(|it| it.owner == key.public());
        // An owner keeps the encryption keys of its predecessors beside its own key.
        let beside =
            self.earlier_key.as_ref().map(|file| Path::new(".").join(file).with_file_name(""));
        let directories =
            Vec::from_iter(home.config.directories().into_iter().chain(beside.as_deref()));
        let mut keys = EncryptionKeys::new(&directories, key);
        keys.refresh();
        let mut secrets = keys.unwrap(&last.generation.value, &last.cluster).map_err(|why| {
            if was_owner {
                return Failure::invalid(format!("{prefix:?}: {why}"));
            }
            Failure::invalid(format!(
                "this key could not read {prefix:?}; give --earlier-key the key file of the owner that made your recipient file in \
                 the earlier cluster, or the newest encryption-key.N of a client there"
            ))
        })?;
        for SavedSeal { generation, cluster, .. } in
            before_takeovers.iter().filter(|_| self.before_takeover != Some(Past::Drop))
        {
            match keys.unwrap(&generation.value, cluster) {
                Ok(earlier) => secrets.extend(earlier),
                Err(_) if self.before_takeover == Some(Past::Share) => {
                    return Err(Failure::invalid(format!(
                        "this home has no key for generation {} of {prefix:?}, so its values would stay unreadable for good; give \
                         that key with --earlier-key, or accept the loss with --before-takeover share-known",
                        generation.value.number
                    )));
                }
                Err(_) => warn(&format!(
                    "this home has no key for generation {} of {prefix:?}, so its values stay unreadable",
                    generation.value.number
                )),
            }
        }
        Ok(secrets)
    }
}
