//! The steps of the story. Each fault comes only after the replica that the last one hit has caught up.

use conclave_client::Client;
use conclave_client::cli::for_demo::{Cluster, Shape, Writers};
use conclave_client::cli::output::Failure;
use conclave_client::text::thousands;
use conclave_config::ExitCode;
use conclave_config::home::bytes_below;
use conclave_protocol::frames::client_wire::NodeStatus;
use conclave_protocol::protocols::EngineKind;
use std::net::SocketAddr;
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};

use super::narration::DemoStage;
use super::slides;
use super::traffic::Traffic;

/// The organizations, each of which runs a replica.
pub(super) const ORGANIZATIONS: [&str; 4] =
    ["Harbor Logistics", "Meridian Freight", "Nordsee Customs", "Atlas Marine Insurance"];

/// The longest wait for anything. An overloaded machine should only make the story slower.
pub(super) const PATIENCE: Duration = Duration::from_secs(300);

/// The time for which the load runs before a replica is killed, and after.
pub(super) const LOAD_BEFORE: Duration = Duration::from_millis(1000);
pub(super) const LOAD_AFTER: Duration = Duration::from_millis(1500);

pub(super) struct Story {
    pub(super) binary: PathBuf,
    pub(super) directory: PathBuf,
    pub(super) protocol: EngineKind,
    pub(super) fast: bool,
    pub(super) stage: DemoStage,
    /// The organization of each of the cluster's clients. The newcomer takes the liar's place.
    pub(super) writers: [&'static str; 4],
    /// It runs only while a page tells the story.
    pub(super) traffic: Traffic,
    /// If the replicas are behind proxies: the address on which one listens, from that at which its peers reach it.
    pub(super) behind_proxy: Option<fn(SocketAddr) -> SocketAddr>,
}

impl Story {
    pub(super) fn new(binary: &Path, directory: &Path, protocol: EngineKind, fast: bool) -> Self {
        let stage = DemoStage::new(18);
        Self {
            binary: binary.to_path_buf(),
            directory: directory.to_path_buf(),
            protocol,
            fast,
            stage,
            writers: ORGANIZATIONS,
            traffic: Traffic::default(),
            behind_proxy: None,
        }
    }

    /// Runs all steps on the terminal, and stops the clusters.
    pub(super) async fn tell(mut self) -> Result<(), Failure> {
        tokio::spawn(self.stage.note_slow_steps(&self.directory));
        let mut cluster = self.make(None)?;
        self.start(&mut cluster).await?;
        self.survive(&mut cluster).await?;
        cluster.stop().await?;
        self.compare().await?;
        self.stage.summary()
    }

    /// Makes the cluster of the story, without starting its replicas.
    pub(super) fn make(&self, rejoin_interval_ms: Option<u64>) -> Result<Cluster, Failure> {
        let shape = Shape {
            spare_clients: 0,
            name: "trade-ledger",
            protocol: self.protocol.into(),
            replicas: ORGANIZATIONS.len(),
            clients: ORGANIZATIONS.len(),
            organizations: &ORGANIZATIONS,
            receipts: true,
            rejoin_interval_ms,
        };
        let mut cluster = Cluster::make(&self.binary, &self.directory, &shape)?;
        cluster.set_patience(PATIENCE);
        Ok(cluster)
    }

    /// Runs the steps in which the organizations use the cluster, it survives each fault that it promises to
    /// survive, its members change, and a lock passes on.
    pub(super) async fn survive(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        self.import(cluster).await?;
        self.read(cluster).await?;
        self.deploy(cluster).await?;
        self.hand_over(cluster).await?;
        let insured_at = self.insure(cluster).await?;
        self.seal(cluster).await?;
        let killed = self.kill_primary(cluster).await?;
        self.restart(cluster, killed).await?;
        let liar = self.run_lying_primary(cluster).await?;
        self.expel(cluster, liar).await?;
        let wiped = self.wipe(cluster, killed).await?;
        self.tamper(cluster, wiped, insured_at).await?;
        self.revoke().await?;
        self.prove_across_changes(cluster).await?;
        self.fence(cluster).await
    }

    /// Runs the steps with a new cluster of each protocol, which show what it costs to tolerate lies, and how many writes a lying
    /// leader loses where lies are not tolerated.
    pub(super) async fn compare(&mut self) -> Result<(), Failure> {
        let measured = self.price().await?;
        self.deceive(measured).await
    }

    pub(super) async fn start(&mut self, cluster: &mut Cluster) -> Result<(), Failure> {
        self.stage
            .step(
                slides::START,
                "Four organizations start a ledger that none of them has to trust alone",
            )
            .await?;
        cluster.run()?;
        for (id, organization) in ORGANIZATIONS.iter().enumerate() {
            self.stage.say(&format!("replica {id}  {organization}"))?;
        }
        self.stage.waiting("waiting until all four see each other");
        cluster.all_caught_up("the four replicas to see each other").await?;
        self.stage.done(
            slides::started(),
            "4 replicas agree by votes that they sign; any one of them may fail or lie",
        )
    }

    /// Kills the primary under load; returns its number.
    async fn kill_primary(&mut self, cluster: &mut Cluster) -> Result<usize, Failure> {
        let rotates = self.protocol.rotates();
        let (slide, victim) = if rotates {
            (slides::KILL_PROPOSER, "A proposer")
        } else {
            (slides::KILL, "The primary")
        };
        self.stage.step(slide, &format!("{victim} is killed with SIGKILL under load")).await?;
        let primary = cluster.primary().await?;
        let load = Writers::start(&cluster.clients[2], "load/");
        self.stage.waiting("32 writers at work");
        tokio::time::sleep(LOAD_BEFORE).await;
        let killed_at = Instant::now();
        cluster.nodes[primary].kill();
        self.stage.say(&format!(
            "replica {primary} ({}) is dead after {} writes",
            ORGANIZATIONS[primary],
            thousands(load.count() as u64)
        ))?;
        self.stage.waiting("the others wait for its proposal in vain");
        let deadline = killed_at + PATIENCE;
        let before = load.count();
        while load.count() < before + 100 && Instant::now() < deadline {
            tokio::time::sleep(Duration::from_millis(20)).await;
        }
        tokio::time::sleep(LOAD_AFTER).await;
        let answered = load.finish().await;
        if let Some(failure) = answered.failed.first() {
            return Err(wrong(format!("{} writers failed: {failure}", answered.failed.len())));
        }
        let pause = answered.pause_after(killed_at);
        let timeout =
            Duration::from_millis(cluster.clients[0].genesis().limits.view_change_timeout_ms);
        let promised = 2 * timeout;
        let next = self.next_primary(cluster).await?;
        let written = count_written(&cluster.clients[3], b"load/", b"load0").await?;
        self.stage.say(&format!(
            "{}; all {} acknowledged writes were read back",
            next.map_or_else(|| "the others skip its turns".to_owned(), leads_now),
            thousands(answered.count() as u64)
        ))?;
        if written < answered.count() {
            return Err(wrong(format!(
                "{} writes were acknowledged and only {written} are there",
                answered.count()
            )));
        }
        let next = next.map(|id| ORGANIZATIONS[id]);
        let outcome = slides::killed(ORGANIZATIONS[primary], next, pause, answered.count());
        let kept = if pause <= promised { "at most" } else { "more than the promised" };
        self.stage.done(
            outcome,
            &format!(
                "writes paused {:.2} s ({kept} {:.2} s); none was lost",
                pause.as_secs_f64(),
                promised.as_secs_f64()
            ),
        )?;
        Ok(primary)
    }

    /// The replica that leads after a fault; none does where they propose in turn.
    pub(super) async fn next_primary(
        &self,
        cluster: &mut Cluster,
    ) -> Result<Option<usize>, Failure> {
        if self.protocol.rotates() { Ok(None) } else { cluster.primary().await.map(Some) }
    }

    async fn restart(&mut self, cluster: &mut Cluster, killed: usize) -> Result<(), Failure> {
        self.stage
            .step(slides::RESTART, &format!("{} starts its replica again", ORGANIZATIONS[killed]))
            .await?;
        let behind = cluster.until("the height", |rows| highest(rows, |it| it.height.0)).await?;
        let started = Instant::now();
        cluster.nodes[killed].start()?;
        self.stage.waiting("it catches up from its journal and from the others");
        let all = cluster.all_caught_up("the killed replica to catch up").await?;
        let outcome =
            slides::restarted(ORGANIZATIONS[killed], started.elapsed(), all[killed].height.0);
        self.stage.done(outcome, &format!(
            "replica {killed} is at height {} (the others were at {behind}) after {:.1} s, as a {}",
            all[killed].height,
            started.elapsed().as_secs_f64(),
            all[killed].engine.role
        ))
    }

    /// Wipes the disk of a backup; returns its number.
    async fn wipe(&mut self, cluster: &mut Cluster, killed: usize) -> Result<usize, Failure> {
        let victim = backup_other_than(cluster, killed).await?;
        self.stage.step(slides::WIPE, &format!("{} loses its disk", ORGANIZATIONS[victim])).await?;
        let epoch =
            cluster.until("the epoch", |rows| highest(rows, |it| it.engine.epoch.0)).await?;
        cluster.nodes[victim].kill();
        let data = cluster.nodes[victim].data();
        let size = bytes_below(&data);
        std::fs::remove_dir_all(&data).map_err(|error| Failure::file("wipe", &data, &error))?;
        self.stage.say(&format!(
            "replica {victim} was killed and its data directory removed ({:.1} MiB)",
            size as f64 / f64::from(1 << 20)
        ))?;
        let started = Instant::now();
        cluster.nodes[victim].start()?;
        self.stage.waiting("it fetches certified state, and asks the others to let it vote again");
        let all = cluster.all_caught_up("the wiped replica to come back").await?;
        let now = all.iter().map(|status| status.engine.epoch.0).max().unwrap_or(0);
        if now <= epoch {
            return Err(wrong(format!(
                "replica {victim} votes again without a Rejoin: the epoch is still {now}"
            )));
        }
        self.stage.done(slides::wiped(ORGANIZATIONS[victim], started.elapsed(), size), &format!(
            "state transferred and checked ({:.1} MiB on disk), rejoined in epoch {now} after {:.1} s",
            bytes_below(&data) as f64 / f64::from(1 << 20),
            started.elapsed().as_secs_f64()
        ))?;
        Ok(victim)
    }
}

/// A founder that is still a member, does not lead, and is not `spared`.
pub(super) async fn backup_other_than(
    cluster: &mut Cluster,
    spared: usize,
) -> Result<usize, Failure> {
    let primary = cluster.primary().await?;
    (0..ORGANIZATIONS.len())
        .rfind(|id| ![spared, primary].contains(id) && cluster.nodes[*id].is_member())
        .ok_or_else(|| wrong("fewer than three founders are left".to_owned()))
}

pub(super) fn leads_now(id: usize) -> String {
    format!("replica {id} ({}) leads now", ORGANIZATIONS[id])
}

/// The highest figure that a replica reports, if any has replied.
fn highest(rows: &[Option<NodeStatus>], figure: fn(&NodeStatus) -> u64) -> Option<u64> {
    rows.iter().flatten().map(figure).max()
}

/// Counts the keys in the ledger from `prefix` up to `above`, reading them page by page.
pub(super) async fn count_written(
    client: &Client,
    prefix: &[u8],
    above: &[u8],
) -> Result<usize, Failure> {
    let mut from = prefix.to_vec();
    let mut count = 0;
    loop {
        let (page, more, _) = client.range(&from, Some(above), 0).await?;
        count += page.len();
        match page.last() {
            Some(last) if more => from = [last.key.as_slice(), &[0]].concat(),
            _ => return Ok(count),
        }
    }
}

pub(super) fn wrong(what: String) -> Failure {
    Failure::new(ExitCode::Error, format!("the demonstration failed: {what}"))
}
