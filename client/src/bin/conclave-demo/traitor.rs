//! The step of the story in which the leading replica lies, and the others prove it by what it signed.

use conclave_client::cli::for_demo::{Cluster, TRAITOR, Writers, check_evidence, find_program};
use conclave_client::cli::output::Failure;
use conclave_client::text::thousands;
use conclave_config::genesis;
use conclave_protocol::evidence::ProvenEvidence;
use std::collections::BTreeMap;
use std::path::Path;

use super::custody::TAKER;
use super::slides;
use super::story::{LOAD_AFTER, ORGANIZATIONS, Story, count_written, leads_now, wrong};

/// The replicas that must not be expelled: that of the organization whose client serves the page, and that of the
/// shipment's holder.
const SPARED: &[usize] = &[0, TAKER];

/// The prefix of the keys that this step writes, and the first key above all of them.
const PREFIX: &str = "liar/";
const ABOVE: &[u8] = b"liar0";

impl Story {
    /// Returns the liar, unless the step is skipped.
    pub(super) async fn run_lying_primary(
        &mut self,
        cluster: &mut Cluster,
    ) -> Result<Option<usize>, Failure> {
        let (slide, liar) = if self.protocol.rotates() {
            (slides::LYING_PROPOSER, "A proposer")
        } else {
            (slides::LIE, "The replica that leads")
        };
        self.stage.step(slide, &format!("{liar} tells each of the others another batch")).await?;
        let Some(program) = find_program(&self.binary, TRAITOR) else {
            return self.skip_lie().map(|()| None);
        };
        let paused = self.traffic.pause().await;
        let traitor = self.traitor_leads(cluster, &program, &[], SPARED).await?;
        self.stage.show(|board| board.liar = Some(traitor));
        drop(paused);
        let organization = ORGANIZATIONS[traitor];
        self.stage.say(&format!("replica {traitor} ({organization}) runs a program that lies"))?;
        let load = Writers::start(&cluster.clients[(traitor + 1) % 4], PREFIX);
        self.stage.waiting("until the others hold proof");
        // A replica that follows the others out of the view before the lie reaches it never gets a proof.
        cluster
            .until("the others to prove the lie", |rows| {
                let others = (0..4).filter(|id| *id != traitor).filter_map(|id| rows[id].as_ref());
                let mut accusations = others.flat_map(|status| &status.accusations);
                accusations.any(|it| usize::from(it.culprit.0) == traitor).then_some(())
            })
            .await?;
        tokio::time::sleep(LOAD_AFTER).await;
        let answered = load.finish().await;
        if let Some(failure) = answered.failed.first() {
            return Err(wrong(format!("{} writers failed: {failure}", answered.failed.len())));
        }
        let reader = &cluster.clients[(traitor + 2) % 4];
        let written = count_written(reader, PREFIX.as_bytes(), ABOVE).await?;
        if written < answered.count() {
            return Err(wrong(format!(
                "{} writes were acknowledged and only {written} are there",
                answered.count()
            )));
        }
        let next = self.next_primary(cluster).await?;
        self.stage.say(&format!(
            "{}; all {} acknowledged writes were read back",
            next.map_or_else(|| "the others went on".to_owned(), leads_now),
            thousands(answered.count() as u64)
        ))?;
        let (proven, holders) = check_files(cluster, traitor)?;
        self.stage.say(&format!("it signed {}", self.protocol.statement(&proven.accusation)))?;
        if proven.culprit.organization != organization {
            return Err(wrong(format!("{} is accused", proven.culprit.organization)));
        }
        let next = next.map(|id| ORGANIZATIONS[id]);
        self.stage.done(slides::lied(organization, next, holders, answered.count()), &format!(
            "the ledger stays right; {holders} of the others can prove to anybody with the genesis that {organization} lied"
        ))?;
        Ok(Some(traitor))
    }

    /// Ends a step that needs the program that lies, where that is not installed.
    pub(super) fn skip_lie(&mut self) -> Result<(), Failure> {
        let reason = format!("{TRAITOR} is missing, which is installed with conclave-node");
        self.stage.done(slides::skipped(&reason), &format!("skipped: {reason}"))
    }

    /// Replaces the leading replica by a traitor, or the next in turn that is not `spared`, and lets the traitor lead.
    /// Returns its number.
    pub(super) async fn traitor_leads(
        &mut self,
        cluster: &mut Cluster,
        program: &Path,
        arguments: &[&str],
        spared: &[usize],
    ) -> Result<usize, Failure> {
        let mut id = cluster.primary().await?;
        while spared.contains(&id) {
            id = (id + 1) % cluster.nodes.len();
        }
        let node = &mut cluster.nodes[id];
        node.stop().await?;
        node.use_program(program);
        node.arguments = arguments.iter().map(|it| (*it).to_owned()).collect();
        node.start()?;
        self.stage.waiting("until the traitor leads");
        cluster.all_caught_up("the traitor to be let in").await?;
        cluster.give_lead(id).await?;
        Ok(id)
    }
}

/// Checks every evidence file of the other replicas offline. Returns what one of them proves, and how many replicas have one.
fn check_files(cluster: &Cluster, traitor: usize) -> Result<(ProvenEvidence, usize), Failure> {
    let genesis = genesis::load(&cluster.genesis)?;
    let mut proofs = BTreeMap::new();
    for (id, node) in cluster.nodes.iter().enumerate().filter(|(id, _)| *id != traitor) {
        let directory = node.data().join("evidence");
        if !directory.exists() {
            continue;
        }
        let failed = |error| Failure::file("read", &directory, &error);
        for entry in std::fs::read_dir(&directory).map_err(failed)? {
            let path = entry.map_err(failed)?.path();
            if path.extension().is_some_and(|extension| extension == "evidence") {
                let this = check_evidence(&path, &genesis)?;
                if usize::from(this.culprit.id.0) != traitor {
                    return Err(wrong(format!("replica {id} accuses replica {}", this.culprit.id)));
                }
                proofs.insert(id, this);
            }
        }
    }
    let holders = proofs.len();
    let proven = proofs.into_values().next().map(|proven| (proven, holders));
    proven.ok_or_else(|| wrong("no replica has an evidence file".to_owned()))
}
