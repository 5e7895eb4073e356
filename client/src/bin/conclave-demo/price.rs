//! The last two steps of the story. The first runs the same load on two clusters, of which one tolerates lies and the
//! other only crashes, to show what tolerating lies costs. In the second, the leader of the cluster that tolerates only
//! crashes lies, and its clients lose writes.

use conclave_client::cli::for_demo::{Cluster, Shape, Writers, find_program};
use conclave_client::cli::output::Failure;
use conclave_client::text::thousands;
use conclave_config::Protocol;
use conclave_consensus::common::quorum::Faults;
use std::time::{Duration, Instant};

use super::story::{ORGANIZATIONS, Story, count_written, wrong};
use super::traitor::PROGRAM;

/// The time for which the load warms up, and the time for which it is then measured.
const WARM_UP: Duration = Duration::from_millis(1000);
const MEASURED: Duration = Duration::from_millis(3000);

/// The time for which clients write to the lying leader.
const DECEIVED: Duration = Duration::from_millis(1000);

/// The prefix of the keys that are written to the lying leader, and the first key above all of them.
const PREFIX: &str = "trusted/";
const ABOVE: &[u8] = b"trusted0";

/// The most attempts to let a client write to the lying leader.
const ATTEMPTS: usize = 3;

impl Story {
    /// Measures both clusters. Returns the one that tolerates only crashes, still running.
    pub(super) async fn price(&mut self) -> Result<Cluster, Failure> {
        self.stage.step("The same load where replicas may crash, but must not lie").await?;
        let (signed, cluster) = self.measure(Faults::Byzantine).await?;
        cluster.stop().await?;
        let (trusting, cluster) = self.measure(Faults::Crash).await?;
        self.stage.done(&format!(
            "one replica may lie: {} writes/s; it may only crash: {} writes/s, {:.1} times as many",
            thousands(signed),
            thousands(trusting),
            trusting as f64 / signed.max(1) as f64
        ))?;
        Ok(cluster)
    }

    /// Starts a cluster in which one replica may fail in this way, and measures how many writes a second it answers.
    async fn measure(&mut self, faults: Faults) -> Result<(u64, Cluster), Failure> {
        let tolerates = |protocol: &Protocol| Faults::tolerated_by(protocol.name()) == faults;
        let protocol = Protocol::ALL.into_iter().find(tolerates).unwrap_or_default();
        let replicas = *protocol.replicas().start().max(&3);
        let directory = self.directory.join(protocol.name());
        std::fs::create_dir_all(&directory)
            .map_err(|error| Failure::file("make", &directory, &error))?;
        let organizations = &ORGANIZATIONS[..replicas];
        let shape = Shape {
            protocol,
            replicas,
            clients: 2,
            organizations,
            receipts: false,
            rejoin_interval_ms: None,
        };
        self.stage.waiting(&format!("{replicas} new replicas run {protocol}"));
        let mut cluster = Cluster::start(&self.binary, &directory, &shape)?;
        cluster.all_caught_up("the new replicas to see each other").await?;
        let load = Writers::start(&cluster.clients[1], "load/");
        tokio::time::sleep(WARM_UP).await;
        let (before, started) = (load.count(), Instant::now());
        tokio::time::sleep(MEASURED).await;
        let (written, seconds) = (load.count() - before, started.elapsed().as_secs_f64());
        let answered = load.finish().await;
        if let Some(failure) = answered.failed.first() {
            return Err(wrong(format!("{} writers failed: {failure}", answered.failed.len())));
        }
        let rate = (written as f64 / seconds) as u64;
        self.stage
            .say(&format!("{replicas} replicas, {protocol}: {} writes/s", thousands(rate)))?;
        Ok((rate, cluster))
    }

    /// Lets the leader of a cluster that tolerates only crashes lie to its clients, and shows how many writes are lost.
    pub(super) async fn deceive(&mut self, mut cluster: Cluster) -> Result<(), Failure> {
        self.stage.step("There, the replica that leads lies to its clients").await?;
        let Some(program) = find_program(&self.binary, PROGRAM) else {
            return self.stage.done(&format!(
                "skipped: {PROGRAM} is missing, which is installed with conclave-node"
            ));
        };
        let liar = cluster.primary().await?;
        cluster.nodes[liar].stop().await?;
        cluster.nodes[liar].use_program(&program);
        let (mut written, mut kept) = (0, 0);
        // A client may hear of an honest leader first. It then writes there and loses nothing, so another attempt is
        // made.
        for attempt in 0..ATTEMPTS {
            let keys = format!("{PREFIX}{attempt}/");
            written += self.write_to_liar(&mut cluster, liar, &keys).await?;
            let reader = cluster.new_client(0)?;
            kept = count_written(&reader, PREFIX.as_bytes(), ABOVE).await?;
            reader.close().await;
            if kept < written {
                break;
            }
        }
        let lost = written.saturating_sub(kept);
        if lost == 0 {
            return Err(wrong(format!("all {kept} writes survived a liar that kept them")));
        }
        self.stage.say(&format!(
            "{} tells writers that their writes are safe, and no other replica what they wrote",
            ORGANIZATIONS[liar],
        ))?;
        self.stage.done(&format!(
            "{} of {} acknowledged writes are gone, and nobody noticed; where lies are tolerated none was lost",
            thousands(lost as u64),
            thousands(written as u64)
        ))?;
        cluster.stop().await
    }

    /// Starts the lying replica, writes these keys to it for a while, and kills it. Returns how many writes were
    /// acknowledged.
    async fn write_to_liar(
        &mut self,
        cluster: &mut Cluster,
        liar: usize,
        keys: &str,
    ) -> Result<usize, Failure> {
        cluster.nodes[liar].start()?;
        self.stage.waiting("until the liar says that it leads");
        let named = |row: &conclave_consensus::clients::client_wire::NodeStatus| row.engine.primary;
        cluster
            .until("the liar to say that it leads", |rows| {
                let leads = rows[liar].as_ref().and_then(named)?;
                let honest = (0..rows.len()).filter(|id| *id != liar);
                let others = honest.filter_map(|id| rows[id].as_ref().and_then(named)).count();
                (usize::from(leads.0) == liar && others + 1 == rows.len()).then_some(())
            })
            .await?;
        // A new client believes the replica that claims the newest term.
        let client = cluster.new_client(1)?;
        let load = Writers::start(&client, keys);
        self.stage.waiting("32 writers believe it");
        tokio::time::sleep(DECEIVED).await;
        let answered = load.finish().await;
        client.close().await;
        cluster.nodes[liar].kill();
        Ok(answered.count())
    }
}
