//! The steps in which the organizations import their shipments, read one, and insure it with a receipt.

use conclave_client::cli::for_demo::{Cluster, check_receipt, import_csv};
use conclave_client::cli::output::Failure;
use conclave_client::text::thousands;
use conclave_config::genesis;
use data_encoding::HEXLOWER;
use std::path::PathBuf;
use std::time::Instant;

use super::data::{self, FORGED, INSURED, SHIPMENT};
use super::slides;
use super::story::{ORGANIZATIONS, Story, wrong};

/// The file of the story's first receipt.
pub(super) const RECEIPT: &str = "receipt.json";

/// The prefix of the imported keys.
const MANIFESTS: &str = "manifest/";

/// The shipments that are imported, without and with `--fast`.
const SHIPMENTS: u32 = 30_000;
const FAST_SHIPMENTS: u32 = 3_000;

/// The organization that insures the shipment.
const INSURER: usize = 3;

impl Story {
    pub(super) async fn import(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        let carrier = ORGANIZATIONS[0];
        self.stage.step(slides::IMPORT, &format!("{carrier} imports its shipments")).await?;
        let shipments = data::shipments(if self.fast { FAST_SHIPMENTS } else { SHIPMENTS });
        let path = self.save("shipments.csv", shipments.as_bytes())?;
        self.stage.say("shipments.csv has generated ports, goods and weights")?;
        let started = Instant::now();
        let imported = import_csv(&cluster.clients[0], path, data::KEY, MANIFESTS).await?;
        let took = started.elapsed();
        let rate = imported.records as f64 / took.as_secs_f64();
        self.stage.done(
            slides::imported(carrier, imported.records, took),
            &format!(
                "{} records in {} signed transactions, {rate:.0} records/s, each final and proven",
                thousands(imported.records),
                imported.transactions
            ),
        )
    }

    pub(super) async fn read(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        let key = format!("{MANIFESTS}{SHIPMENT}");
        self.stage
            .step(slides::READ, &format!("Each organization reads '{key}' with a key of its own"))
            .await?;
        let (mut answers, mut values) = (Vec::new(), Vec::new());
        for (client, organization) in cluster.clients.iter().zip(ORGANIZATIONS) {
            let (found, _) = client.get(key.as_bytes()).await?;
            let found =
                found.ok_or_else(|| wrong(format!("{organization} does not find {key}")))?;
            let text = data::in_words(&found.value)
                .ok_or_else(|| wrong(format!("{key} is not a shipment")))?;
            self.stage.say(&format!("{organization:<24}{text}"))?;
            answers.push(found);
            values.push((organization, text));
        }
        if answers.iter().any(|answer| *answer != answers[0]) {
            return Err(wrong("the replies differ".to_owned()));
        }
        self.stage.done(
            slides::read(&key, values),
            "the same answer four times, each attested by 2 replicas or more",
        )
    }

    /// Insures the shipment, and checks the receipt and a copy with a higher amount. Returns the block's height.
    pub(super) async fn insure(&mut self, cluster: &Cluster) -> Result<u64, Failure> {
        let title = "A receipt proves the insured amount to anybody who has the genesis file";
        self.stage.step(slides::RECEIPT, title).await?;
        let (insurer, key) = (ORGANIZATIONS[INSURER], format!("policy/{SHIPMENT}"));
        let (_, committed) =
            cluster.clients[INSURER].put(key.as_bytes(), INSURED.as_bytes()).await?;
        self.stage.say(&format!("{insurer} insures {SHIPMENT} for {INSURED}"))?;
        let text = committed.receipt().ok_or_else(|| wrong("no receipt".to_owned()))?;
        let genesis = genesis::load(&cluster.genesis)?;
        let proven = check_receipt(&self.save(RECEIPT, &text)?, &genesis, &[])?;
        let who: Vec<&str> = proven.attested_by.iter().map(|m| m.organization.as_str()).collect();
        let (who, height) = (who.join(" and "), proven.height.0);
        self.stage.say(&format!("verified: height {height}, attested by {who}"))?;
        // A careful forger changes the amount wherever the receipt has it: as text and in hexadecimal.
        let (text, hex) =
            (String::from_utf8_lossy(&text), |it: &str| HEXLOWER.encode(it.as_bytes()));
        let forged = text.replace(INSURED, FORGED).replace(&hex(INSURED), &hex(FORGED));
        let Err(refused) =
            check_receipt(&self.save("forged.json", forged.as_bytes())?, &genesis, &[])
        else {
            return Err(wrong("a forged receipt was accepted".to_owned()));
        };
        let reason = refused.message.split_once("nothing: ").map_or("", |(_, why)| why);
        self.stage.say(&format!("a copy claims {FORGED}: {reason}"))?;
        let result = "the receipt is verified offline, and the forged amount refused";
        self.stage.done(slides::receipt(insurer, height, &who), result)?;
        Ok(height)
    }

    /// Writes a file into the demonstration's directory.
    pub(super) fn save(&self, name: &str, bytes: &[u8]) -> Result<PathBuf, Failure> {
        let path = self.directory.join(name);
        std::fs::write(&path, bytes).map_err(|error| Failure::file("write", &path, &error))?;
        Ok(path)
    }
}
