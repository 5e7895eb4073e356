//! `conclave passphrase`: adds, changes or removes the passphrase of a home's keys.

use clap::Args;
use conclave_config::client_key::{self, Passphrase};
use conclave_config::home::client_config;
use conclave_config::home::home_keys::HomeKeys;
use conclave_config::{ExitCode, shell_word};
use serde_json::json;
use std::path::PathBuf;

use crate::cli::common::Common;
use crate::cli::output::{Failure, Format, note, print_json};

/// Arguments of `passphrase`.
#[derive(Debug, Args)]
#[command(after_help = "\
The passphrase covers the home's key and its encryption keys.
The present passphrase is read from the file that CONCLAVE_PASSPHRASE_FILE names, or else from the terminal.")]
pub(crate) struct SetPassphrase {
    /// Takes the new passphrase from the first line of this file, and not from the terminal
    #[arg(long, value_name = "FILE")]
    new_from: Option<PathBuf>,
    /// Leaves the keys in plain files
    #[arg(long, conflicts_with = "new_from")]
    remove: bool,
}

impl SetPassphrase {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        if common.node_home().is_some() {
            return Err(Failure::invalid(
                "a replica's key has to be a plain file; give --home the home of an owner or client",
            ));
        }
        let home = common.home_path()?;
        let keys = HomeKeys::of(home)?;
        if keys.encryption_keys.is_empty() {
            client_key::require_in_file(&keys.key)?;
        }
        let is_whole = home.join(client_config::FILE_NAME).exists();
        let key = if is_whole { common.home()?.key } else { client_key::open(home)? };
        let new = match &self.new_from {
            Some(file) => Some(Passphrase::read_new(file)?),
            None if self.remove => None,
            None => Some(Passphrase::ask_twice(&keys.key, "--new-from")?),
        };
        let files = keys.set_passphrase(&key, new.as_ref())?;
        match common.format(Format::Simple) {
            Format::Json => print_json(&json!({ "key": key.public(), "encrypted": !self.remove }))?,
            Format::Simple | Format::Table => {
                let state = if self.remove { "no" } else { "the new" };
                for file in files {
                    let file = shell_word(&file);
                    note(&format!("{file} has {state} passphrase; its copies are unchanged"));
                }
            }
        }
        Ok(ExitCode::Ok)
    }
}
