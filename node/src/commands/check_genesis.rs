//! `conclave-node check-genesis`: checks a genesis file without a key or a home.

use super::{CommandError, warn_of};
use conclave_config::genesis;
use conclave_config::genesis::warnings::warnings;
use std::io::Write as _;
use std::path::PathBuf;

/// Checks a genesis, warns of probable mistakes, and prints the cluster id that all members have to have.
#[derive(Clone, Debug, clap::Args)]
pub struct CheckGenesisArgs {
    /// The genesis file.
    file: PathBuf,
    /// The format of the output.
    #[arg(short = 'w', long, value_name = "FORMAT", value_enum, default_value_t = Format::Simple)]
    write_out: Format,
}

#[derive(Clone, Copy, Debug, clap::ValueEnum)]
enum Format {
    /// Human-readable text; warnings go to standard error.
    #[value(alias = "table")]
    Simple,
    /// One JSON object, warnings included.
    Json,
}

/// Prints what the genesis says. Warnings do not make the command fail.
///
/// # Errors
/// When the file cannot be read or is not a valid genesis.
pub fn run(args: CheckGenesisArgs) -> Result<(), CommandError> {
    let genesis = genesis::load(&args.file)?;
    let (cluster, sizes) = (genesis.cluster(), genesis.sizes());
    let mut out = std::io::stdout().lock();
    match args.write_out {
        Format::Json => {
            let summary = serde_json::json!({
                "cluster": cluster.to_string(),
                "name": genesis.name,
                "protocol": genesis.protocol,
                "organizations": genesis.organizations.len(),
                "replicas": sizes.n(),
                "may_fail": sizes.f(),
                "clients": genesis.clients.len(),
                "warnings": warnings(&genesis),
            });
            writeln!(out, "{summary}")?;
        }
        Format::Simple => {
            writeln!(out, "cluster        {cluster}")?;
            writeln!(out, "name           {}", genesis.name)?;
            writeln!(out, "protocol       {}", genesis.protocol)?;
            writeln!(out, "organizations  {}", genesis.organizations.len())?;
            writeln!(out, "replicas       {}, of which {} may fail", sizes.n(), sizes.f())?;
            writeln!(out, "clients        {}", genesis.clients.len())?;
            warn_of(&genesis);
        }
    }
    Ok(())
}
