//! The steps in which the organizations deploy `examples/custody` by vote, and its rules then decide who gets a
//! shipment.

use conclave_client::ApplicationError;
use conclave_client::cli::for_demo::{Cluster, check_receipt};
use conclave_client::cli::output::Failure;
use conclave_config::genesis;
use conclave_protocol::applications::Failure as Reason;
use serde_json::{Value, json};

use super::commands::owner;
use super::data::SHIPMENT;
use super::slides;
use super::story::{ORGANIZATIONS, Story, wrong};

const NAME: &str = "custody";

/// A committed build, so that the demonstration needs no compiler for WebAssembly.
const MODULE: &[u8] = include_bytes!("../../../../examples/modules/custody.wasm");

/// The organizations that hand the shipment over, that take it over, and whose key a thief uses.
const GIVER: usize = 0;
pub(super) const TAKER: usize = 1;
const THIEF: usize = 3;

impl Story {
    /// Lets one owner propose the module, and all others approve it.
    pub(super) async fn deploy(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        self.stage
            .step(slides::DEPLOY, "The four owners vote the rules of custody into force")
            .await?;
        cluster.until_owners_can_deploy().await?;
        let path = self.save("custody.wasm", MODULE)?;
        let (file, digest) = (path.to_string_lossy(), conclave_module::digest(MODULE).to_string());
        self.stage.say(&format!("SHA-256 of custody.wasm: {digest}"))?;
        let propose = ["propose", "deploy", NAME, "1", "--module", &file];
        let proposal = self.conclave(&propose, &owner(0)).await?;
        self.stage.say(&format!("{} proposes the module", ORGANIZATIONS[0]))?;
        for (id, organization) in ORGANIZATIONS.iter().enumerate().skip(1) {
            self.conclave(&["approve", &proposal, "--module", &file], &owner(id)).await?;
            self.stage.say(&format!("{organization} compares it with the file, and approves"))?;
        }
        let runs =
            cluster.clients[0].deploy_runs(NAME).await.map_err(|error| wrong(error.to_string()))?;
        if !matches!(&runs[..], [run] if run.succeeded && run.digest == Some(conclave_module::digest(MODULE)) && run.approved_by.len() == ORGANIZATIONS.len())
        {
            return Err(wrong(format!("the ledger records these deployments: {runs:?}")));
        }
        self.stage.done(
            slides::deployed(&ORGANIZATIONS, &digest, MODULE.len()),
            "every replica runs the WebAssembly module, and none was restarted",
        )
    }

    /// Passes the shipment from one carrier to the next, while a third organization tries to take it.
    pub(super) async fn hand_over(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        let [giver, taker, thief] = [GIVER, TAKER, THIEF].map(|id| ORGANIZATIONS[id]);
        self.stage
            .step(slides::HANDOVER, "A shipment changes hands, and a thief tries to take it")
            .await?;
        let call = async |id: usize, call: &Value| {
            cluster.clients[id].call_json(NAME, &call.to_string()).await
        };
        let accept = json!({"accept": {"shipment": SHIPMENT}});
        call(GIVER, &json!({"register": {"shipment": SHIPMENT}})).await?;
        call(GIVER, &json!({"offer": {"shipment": SHIPMENT, "to": taker}})).await?;
        self.stage.say(&format!("{giver} registers {SHIPMENT}, and offers it to {taker}"))?;

        let refused = match call(THIEF, &accept).await {
            Err(ApplicationError::Refused(refused)) => refused,
            other => return Err(wrong(format!("the theft ended with {:?}", other?.reply))),
        };
        let Reason::Refused(reason) = &refused.reply else {
            return Err(wrong(format!("the rules did not judge the theft: {}", refused.reply)));
        };
        self.stage.say(&format!("a thief claims it, and is refused: {reason}"))?;
        let (row, held) = (format!("{NAME}/{SHIPMENT}"), json!({"holder": thief}).to_string());
        self.refused(&["put", &row, &held], &format!("client{THIEF}")).await?;
        self.stage.say(&format!("the thief writes {row} directly, and is refused again"))?;

        let accepted = call(TAKER, &accept).await?;
        if !serde_json::from_str::<Value>(&accepted.reply).is_ok_and(|it| it["holder"] == taker) {
            return Err(wrong(format!("the handover ended with {}", accepted.reply)));
        }
        let genesis = genesis::load(&cluster.genesis)?;
        for (name, receipt) in
            [("theft.json", refused.receipt()), ("handover.json", accepted.receipt())]
        {
            let receipt = receipt.ok_or_else(|| wrong("no receipt".to_owned()))?;
            check_receipt(&self.save(name, &receipt)?, &genesis, &[])?;
        }
        self.stage.done(
            slides::handed_over([giver, taker, thief], accepted.height.0, reason),
            &format!("{taker} accepts and holds it; receipts prove the handover and the refusal"),
        )
    }
}
