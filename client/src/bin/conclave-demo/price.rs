//! The last two steps of the story. The first runs the same load on a cluster of each protocol, to show what tolerating
//! lies costs. In the second, the leader of each confirms writes that it tells no other replica, and the clients of the
//! cluster that tolerates only crashes lose them.

use conclave_client::cli::for_demo::{
    Cluster, Contender, Deceit, Shape, TRAITOR, Writers, find_program,
};
use conclave_client::cli::output::Failure;
use conclave_client::text::thousands;
use conclave_protocol::frames::client_wire::NodeStatus;
use conclave_protocol::protocols::EngineKind;
use conclave_protocol::quorum::Faults;
use std::path::Path;
use std::time::{Duration, Instant};

use super::slides;
use super::story::{ORGANIZATIONS, PATIENCE, Story, count_written, wrong};

/// The time for which the load warms up, and the time for which it is then measured.
const WARM_UP: Duration = Duration::from_millis(1000);
const MEASURED: Duration = Duration::from_millis(2000);

/// The time for which clients write to the lying leader.
const DECEIVED: Duration = Duration::from_millis(1000);

/// The prefix of the keys that are written to the lying leader, and the first key above all of them.
const PREFIX: &str = "trusted/";
const ABOVE: &[u8] = b"trusted0";

/// The most attempts to let a client write to the lying leader.
const ATTEMPTS: usize = 3;

/// The words in the column of a protocol whose turn has not come.
const WAITING: &str = "It waits for its turn.";

/// The clusters, still running, and their measurements.
pub(super) type Measured = (Vec<Cluster>, Vec<Contender>);

impl Story {
    /// Measures a cluster of each protocol.
    pub(super) async fn price(&mut self) -> Result<Measured, Failure> {
        self.stage
            .step(slides::PRICE, "The same load where replicas may crash, but must not lie")
            .await?;
        let _paused = self.traffic.pause().await;
        let (mut clusters, mut contenders) = (Vec::new(), EngineKind::ALL.map(unmeasured).to_vec());
        for (at, protocol) in EngineKind::ALL.into_iter().enumerate() {
            contenders[at].pending = Some("32 writers are at work…");
            self.stage.compare(&contenders);
            let (cluster, measured) = self.measure(protocol).await?;
            clusters.push(cluster);
            contenders[at] = measured;
        }
        self.stage.compare(&contenders);
        let [slower, faster] = [true, false].map(|lies| {
            let chosen = contenders.iter().filter(|it| it.tolerates_lies == lies);
            chosen.map(|it| it.writes_per_second).max().unwrap_or(0)
        });
        let result = format!(
            "one replica may lie: {} writes/s; it may only crash: {} writes/s, {:.1} times as many",
            thousands(slower),
            thousands(faster),
            faster as f64 / slower.max(1) as f64
        );
        self.stage.done(slides::priced(&contenders), &result)?;
        Ok((clusters, contenders))
    }

    /// Starts a cluster in which one replica may fail, and measures it under load.
    async fn measure(&mut self, protocol: EngineKind) -> Result<(Cluster, Contender), Failure> {
        let replicas = unmeasured(protocol).replicas;
        let directory = self.directory.join(protocol.name());
        std::fs::create_dir_all(&directory)
            .map_err(|error| Failure::file("make", &directory, &error))?;
        let organizations = &ORGANIZATIONS[..replicas];
        let shape = Shape {
            name: "comparison",
            protocol: protocol.into(),
            replicas,
            clients: 2,
            organizations,
            ..Shape::default()
        };
        self.stage.waiting(&format!("{replicas} new replicas run {protocol}"));
        let mut cluster = Cluster::start(&self.binary, &directory, &shape)?;
        cluster.set_patience(PATIENCE);
        cluster.all_caught_up("the new replicas to see each other").await?;
        let load = Writers::start(&cluster.clients[1], "load/");
        tokio::time::sleep(WARM_UP).await;
        let cpu_before_us = cpu_us(&mut cluster).await?;
        let (before, started) = (load.count(), Instant::now());
        tokio::time::sleep(MEASURED).await;
        let (written, seconds) = (load.count() - before, started.elapsed().as_secs_f64());
        let used_us = cpu_us(&mut cluster).await?.saturating_sub(cpu_before_us);
        let answered = load.finish().await;
        if let Some(failure) = answered.failed.first() {
            return Err(wrong(format!("{} writers failed: {failure}", answered.failed.len())));
        }
        let rate = (written as f64 / seconds) as u64;
        self.stage.say(&format!(
            "{replicas} replicas, {}: {} writes/s",
            protocol.title(),
            thousands(rate)
        ))?;
        let contender = Contender {
            pending: None,
            writes_per_second: rate,
            latency_us: u64::try_from(answered.latency.as_micros()).unwrap_or(u64::MAX),
            cpu_us: used_us / written.max(1) as u64,
            ..unmeasured(protocol)
        };
        Ok((cluster, contender))
    }

    /// Lets the leader of each cluster tell the same lie to its clients, and shows how many writes are lost.
    pub(super) async fn deceive(
        &mut self,
        (clusters, mut contenders): Measured,
    ) -> Result<(), Failure> {
        self.stage
            .step(slides::DECEIT, "In each, the replica that leads lies to its clients")
            .await?;
        let Some(program) = find_program(&self.binary, TRAITOR) else { return self.skip_lie() };
        self.stage.say(
            "it tells writers that their writes are safe, and no other replica what they wrote",
        )?;
        for contender in &mut contenders {
            contender.pending = Some(WAITING);
        }
        let mut result = String::new();
        for (at, cluster) in clusters.into_iter().enumerate() {
            contenders[at].pending = Some("Its leader is lying…");
            self.stage.compare(&contenders);
            let Contender { protocol, tolerates_lies, .. } = contenders[at];
            let deceit = if tolerates_lies {
                self.lie_in_vain(cluster, &program).await?
            } else {
                result =
                    format!("with {protocol}, acknowledged writes are gone, and nobody noticed");
                self.lie_unnoticed(cluster, &program).await?
            };
            let [lost, all] = [deceit.lost, deceit.confirmed].map(|count| thousands(count as u64));
            self.stage.say(&format!("{protocol} lost {lost} of {all} acknowledged writes"))?;
            (contenders[at].deceit, contenders[at].pending) = (Some(deceit), None);
        }
        self.stage.compare(&contenders);
        self.stage.done(slides::deceived(&contenders), &result)
    }

    /// Tells the lie where clients wait for a second reply, and stops the cluster.
    async fn lie_in_vain(
        &mut self,
        mut cluster: Cluster,
        program: &Path,
    ) -> Result<Deceit, Failure> {
        let liar = self.traitor_leads(&mut cluster, program, &["--alone"], &[]).await?;
        let height = |rows: &[Option<NodeStatus>]| rows[liar].as_ref().map(|row| row.height);
        let before = cluster.until("the liar's height", height).await?;
        let (load, started) = (Writers::start(&cluster.clients[1], PREFIX), Instant::now());
        self.stage.waiting("32 writers wait for a second reply");
        let replaced = |rows: &[Option<NodeStatus>]| {
            let lied_at = height(rows).filter(|height| *height > before)?;
            let has_moved_on = |row: &NodeStatus| {
                if row.engine.takes_turns() {
                    // The liar stays at its own block, and the others have had all their turns since.
                    row.height > lied_at.plus(rows.len() as u64)
                } else {
                    row.engine.primary.is_some_and(|id| usize::from(id.0) != liar)
                }
            };
            rows.iter().flatten().filter(|row| row.engine.normal).any(has_moved_on).then_some(())
        };
        cluster.until("the liar to confirm writes alone and to be replaced", replaced).await?;
        let replaced_ms = u64::try_from(started.elapsed().as_millis()).ok();
        tokio::time::sleep(DECEIVED).await;
        let confirmed = load.finish().await.count();
        cluster.nodes[liar].kill();
        let kept = count_written(&cluster.clients[0], PREFIX.as_bytes(), ABOVE).await?;
        if confirmed == 0 || kept < confirmed {
            return Err(wrong(format!(
                "{confirmed} writes were acknowledged and {kept} are there"
            )));
        }
        cluster.stop().await?;
        Ok(Deceit { confirmed, lost: confirmed.saturating_sub(kept), replaced_ms })
    }

    /// Tells the lie where clients trust the leader, and stops the cluster.
    async fn lie_unnoticed(
        &mut self,
        mut cluster: Cluster,
        program: &Path,
    ) -> Result<Deceit, Failure> {
        let liar = cluster.primary().await?;
        cluster.nodes[liar].stop().await?;
        cluster.nodes[liar].use_program(program);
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
        cluster.stop().await?;
        Ok(Deceit { confirmed: written, lost, replaced_ms: None })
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
        let named = |row: &NodeStatus| row.engine.primary;
        cluster
            .until("the liar to say that it leads", |rows| {
                let leads = rows[liar].as_ref().and_then(named)?;
                let honest = (0..rows.len()).filter(|id| *id != liar);
                let others = honest.filter_map(|id| rows[id].as_ref().and_then(named)).count();
                (usize::from(leads.0) == liar && others + 1 == rows.len()).then_some(())
            })
            .await?;
        // A home that remembers later blocks than the liar has would notice the lie. It may have no such record yet.
        let _ = std::fs::remove_file(
            cluster.genesis.with_file_name("client1").join("session.json.height"),
        );
        // A new client trusts the replica that claims the newest term.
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

fn unmeasured(protocol: EngineKind) -> Contender {
    Contender {
        protocol: protocol.title(),
        tolerates_lies: Faults::tolerated_by(protocol.name()).replicas_may_lie(),
        rotates: protocol.rotates(),
        replicas: *protocol.replicas().start().max(&3),
        pending: Some(WAITING),
        ..Contender::default()
    }
}

/// The CPU time that all replicas have used.
async fn cpu_us(cluster: &mut Cluster) -> Result<u64, Failure> {
    let sum = |rows: &[Option<NodeStatus>]| rows.iter().map(|row| Some(row.as_ref()?.cpu_us)).sum();
    cluster.until("the status of all replicas", sum).await
}
