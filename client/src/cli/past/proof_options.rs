//! `--proof FILE` of `export` and `history`.

use clap::Args;
use conclave_client_lib::text::thousands;
use conclave_config::ExitCode;
use conclave_config::program::when::Zone;
use conclave_protocol::receipt::SignerCount;
use conclave_records::Layout;
use conclave_verdict::demand;
use std::io::{self, IsTerminal as _};
use std::path::PathBuf;

use super::extract::{Extract, ExtractRequest};
use super::reader::Span;
use crate::cli::common::disclosing::Labels;
use crate::cli::common::{Common, closing};
use crate::cli::copies::copy_source::Decryption;
use crate::cli::copies::destination::layout_of;
use crate::cli::copies::output_file::OutputFile;
use crate::cli::import::meter::Meter;
use crate::cli::output::{Failure, Format, note, print_json, warn};

/// The options that ask for an extract.
#[derive(Debug, Args)]
pub(crate) struct ProofOptions {
    /// Writes an extract: one signed file that proves these rows, and that none is missing, to anybody who has the genesis
    #[arg(long, value_name = "FILE", conflicts_with_all = ["out", "layout", "accept_incomplete"])]
    proof: Option<PathBuf>,
    /// Opens and proves the values that are sealed as a whole, or else the secret fields that --by, --about or --field chooses
    #[arg(long, requires = "proof")]
    disclose: bool,
    #[command(flatten)]
    labels: Labels,
    /// Asks a quorum of the voters to sign the extract, instead of f+1: quorum
    #[arg(long, value_name = "COUNT", requires = "proof")]
    signers: Option<SignerCount>,
    /// Asks this organization of the genesis, or this public key, to sign the extract
    #[arg(long, value_name = "SIGNER", requires = "proof")]
    signed_by: Vec<String>,
}

impl ProofOptions {
    /// Whether an extract is asked for. The parser does not miss `--proof` while an option that excludes it is given.
    pub(crate) fn are_given(&self) -> Result<bool, Failure> {
        let Self { proof, disclose, labels, signers, signed_by } = self;
        if proof.is_none()
            && (*disclose || labels.are_given() || signers.is_some() || !signed_by.is_empty())
        {
            return Err(Failure::invalid(
                "--disclose, --signers and --signed-by are for an extract, and no sheet is signed; give --proof FILE in place of --out",
            ));
        }
        Ok(proof.is_some())
    }

    /// Writes the extract of a key, or of all keys that begin with it.
    pub(crate) async fn run(
        &self,
        common: &Common,
        (key, is_prefix): (Vec<u8>, bool),
        (span, zone): (Span, Zone),
        decryption: &Decryption,
    ) -> Result<ExitCode, Failure> {
        let path = self.proof.as_ref().expect("the options are given");
        if decryption.decrypt {
            return Err(Failure::invalid(
                "an extract proves the plaintexts that it has; give --disclose in place of --decrypt",
            ));
        }
        if layout_of(path).is_ok_and(|it| it == Layout::Csv) {
            return Err(Failure::invalid(
                "an extract is not a sheet; name it like year.extract, and `conclave receipt verify --out` makes the sheet",
            ));
        }
        let output = OutputFile::new(path)?;
        if output.is_standard_output() && io::stdout().is_terminal() {
            return Err(Failure::invalid(
                "an extract is not text; name a file, such as year.extract",
            ));
        }
        let client = common.connect()?;
        let demand = demand(self.signers, &self.signed_by, client.genesis())
            .map_err(|error| Failure::invalid(error.to_string()))?;
        let disclosure = self.disclose.then(|| self.labels.clone());
        let (request, meter) =
            (ExtractRequest { key, is_prefix, span, zone, demand, disclosure }, Meter::new(0));
        let made =
            closing(&client, request.make(&client, &output.directory(), |rows| meter.show(rows)))
                .await;
        meter.finish();
        let Extract { mut file, facts, notes, warnings, .. } = made?;
        output
            .write(self.disclose, move |out| io::copy(&mut file, out).and_then(|_| out.flush()))
            .await?;
        notes.iter().for_each(|it| note(it));
        warnings.iter().for_each(|it| warn(it));
        if facts["count"] == 0 {
            warn(if is_prefix {
                "the extract is empty; check the prefix and the time"
            } else {
                "the extract is empty; --prefix takes all keys that start with this one"
            });
        }
        if common.format(Format::Simple) == Format::Json && !output.is_standard_output() {
            return print_json(&facts).map(|()| ExitCode::Ok);
        }
        note(facts["verdict"].as_str().unwrap_or_default());
        let [disclosed, sealed] =
            ["disclosed", "sealed"].map(|it| facts[it].as_u64().unwrap_or_default());
        if disclosed + sealed > 0 {
            note(&format!(
                "sealed values and secret fields: {} disclosed, {} still sealed",
                thousands(disclosed),
                thousands(sealed)
            ));
        }
        Ok(ExitCode::Ok)
    }
}
