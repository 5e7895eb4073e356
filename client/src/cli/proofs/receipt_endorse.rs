//! `conclave receipt endorse`: collects the attestations of all voters for a receipt.

use super::receipt_reading::verify;
use crate::cli::common::{Common, closing, require_proofs, write_out};
use crate::cli::output::{Failure, Format, print, print_json, printable, warn};
use clap::Args;
use conclave_client_lib::browse::Browser;
use conclave_config::{Attribution, ExitCode};
use conclave_protocol::receipt::Demand;
use conclave_verdict::Verified;
use serde_json::{Value, json};
use std::path::PathBuf;

/// Arguments of `receipt endorse`.
#[derive(Debug, Args)]
pub(super) struct Endorse {
    /// The receipt or disclosure, which may be endorsed already
    receipt: PathBuf,
    /// The file to write; - is standard output
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

impl Endorse {
    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect()?;
        let genesis = client.genesis();
        require_proofs(genesis, "receipts")?;
        let Verified { mut file, .. } = verify(&self.receipt, genesis, &[], &Demand::default())?;
        let endorse = async { Browser::open(&client).await?.endorse(&mut file).await };
        let endorsement = closing(&client, endorse).await?;
        for why in &endorsement.missing {
            warn(why);
        }
        if !write_out(&self.out, file.to_json().into_bytes()).await? {
            return Ok(ExitCode::Ok);
        }
        let signers = endorsement.attested_by.iter().map(|it| Attribution::of(it, genesis));
        let height = file.header().height;
        if common.format(Format::Simple) == Format::Json {
            let signers = Value::from_iter(signers.map(|it| it.to_json()));
            print_json(&json!({"height": height.0, "attested_by": signers}))?;
        } else {
            let lines =
                String::from_iter(signers.map(|it| format!("  {}\n", printable(&it.to_string()))));
            print(
                format!("in {}, block {height} is attested by\n{lines}", self.out.display())
                    .as_bytes(),
            )?;
        }
        Ok(ExitCode::Ok)
    }
}
