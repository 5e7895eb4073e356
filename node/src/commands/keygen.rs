//! `conclave-node keygen` and `show-key`: private key files and their public halves.

use super::CommandError;
use conclave_config::client_key;
use conclave_config::files::directory_of;
use conclave_config::home::ownership::KeepOwner;
use conclave_config::program::command_line::on_disk;
use conclave_crypto::{PublicKey, SecretKey};
use std::io::Write as _;
use std::path::PathBuf;

/// Makes a private key, readable by its owner alone, and prints its public half.
#[derive(Clone, Debug, clap::Args)]
pub struct KeygenArgs {
    /// The file to make; never overwritten.
    #[arg(long, value_name = "FILE", value_parser = on_disk())]
    out: PathBuf,
}

/// Prints the public half of a private key: what the genesis lists.
#[derive(Clone, Debug, clap::Args)]
pub struct ShowKeyArgs {
    /// The key file, which may have a passphrase or name a key in ssh-agent.
    file: PathBuf,
}

/// Makes a key.
///
/// # Errors
/// When the file exists or cannot be written.
pub fn run(args: KeygenArgs) -> Result<(), CommandError> {
    let _owner = KeepOwner::of(directory_of(&args.out));
    let key = SecretKey::generate();
    key.write_pem(&args.out)?;
    print(key.public())
}

/// Shows a key.
///
/// # Errors
/// When the file cannot be read or holds no key.
pub fn show(args: ShowKeyArgs) -> Result<(), CommandError> {
    print(client_key::public(&args.file)?)
}

fn print(key: PublicKey) -> Result<(), CommandError> {
    writeln!(std::io::stdout().lock(), "{key}")?;
    Ok(())
}
