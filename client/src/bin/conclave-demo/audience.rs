//! `demo --view`: shows the story on a page, step by step, and then lets the audience break the cluster.

use conclave_client::cli::for_demo::{Act, Ask, Cluster, Harm, Page, TRAITOR, find_program};
use conclave_client::cli::output::{Failure, print};
use conclave_client::cli::proxy::{Link, Proxies, behind};
use conclave_config::ExitCode;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Duration;

use super::members::{NEWCOMER, newcomer_address};
use super::slides;
use super::story::{ORGANIZATIONS, Story};

/// The longest wait for a replica that restarts as a traitor, or after it was one.
const RESTART_MAX: Duration = Duration::from_secs(10);

/// The longest wait for a cluster that the audience may have stopped. The buttons and the page must not hang with it.
const PATIENCE: Duration = Duration::from_secs(20);

/// The least time between two rejoins of one replica. An audience that wipes disks does not wait for the default of ten
/// minutes.
const REJOIN_INTERVAL_MS: u64 = 1_000;

/// Lines about the audience's actions that the page keeps.
const NEWS_MAX: usize = 3;

impl Story {
    /// Shows the story on a page that this process serves, and then lets the audience break the cluster until the
    /// command is interrupted.
    pub(super) async fn show(mut self, listen: SocketAddr, open: bool) -> Result<(), Failure> {
        let page = Page::bind(listen).await?;
        let mut cluster = self.make(Some(REJOIN_INTERVAL_MS))?;
        let homes: Vec<&Path> = cluster.nodes.iter().map(|node| node.home.as_path()).collect();
        let joiners = [newcomer_address(cluster.clients[0].genesis())?];
        let proxies =
            Proxies::before(&cluster.genesis, &homes, &joiners, |_, front| behind(front))?;
        self.behind_proxy = Some(behind);
        let demonstration = self.stage.show_on_page();
        self.start(&mut cluster).await?;
        self.traffic.start(&cluster.clients);
        print(format!("\nopen {} and press \"Next\" there\n", page.url()).as_bytes())?;
        if open && let Err(no_browser) = page.open() {
            self.stage.say(&no_browser.message)?;
        }
        let client = cluster.new_client(0)?.with_timeout(PATIENCE);
        let told = async {
            let told = async {
                self.survive(&mut cluster).await?;
                self.compare().await?;
                self.stage.summary()?;
                self.stage.wait_for_audience(slides::AUDIENCE).await
            };
            let told = told.await;
            if !self.stage.is_skipped() {
                told?;
            }
            let harms = vec![Harm::None; cluster.nodes.len()];
            Audience { story: self, cluster, proxies, harms }.play().await
        };
        tokio::select! {
            ended = page.serve(client, Some(demonstration)) => ended,
            ended = told => ended,
        }
    }
}

/// The cluster while the audience breaks and repairs its replicas.
struct Audience {
    story: Story,
    cluster: Cluster,
    proxies: Proxies,
    harms: Vec<Harm>,
}

impl Audience {
    async fn play(mut self) -> Result<(), Failure> {
        // If the story was skipped, a replica may be dead or lie.
        for id in 0..self.harms.len() {
            let node = &mut self.cluster.nodes[id];
            if node.is_member() && !node.is_running_program(&self.cluster.binary) {
                self.repair(id).await?;
            }
        }
        self.cluster.set_patience(PATIENCE);
        self.story.stage.last_step(slides::AUDIENCE);
        loop {
            self.story.stage.show(|board| {
                board.busy = false;
                board.replicas = Some(self.harms.clone());
                let old = board.news.len().saturating_sub(NEWS_MAX);
                board.news.drain(..old);
            });
            let Some(ask) = self.story.stage.asked().await else { return Ok(()) };
            let Ask::Replica { id, act } = ask else { continue };
            if !self.cluster.nodes.get(id).is_some_and(|node| node.is_member()) {
                continue;
            }
            self.story.stage.show(|board| board.busy = true);
            let said = match self.act(id, act).await {
                Ok(said) => said.to_owned(),
                Err(failure) => failure.message,
            };
            let said = format!("{}: {said}", ORGANIZATIONS.get(id).unwrap_or(&NEWCOMER));
            self.story.stage.say(&said)?;
            // Further lines of a failure are a replica's log.
            self.story
                .stage
                .show(|board| board.news.extend(said.lines().next().map(str::to_owned)));
        }
    }

    async fn act(&mut self, id: usize, act: Act) -> Result<&'static str, Failure> {
        let has_lied = self.harms[id] == Harm::Lies;
        if act != Act::Cut {
            self.repair(id).await?;
        }
        if act == Act::Repair && has_lied {
            // A former liar may have to rejoin. That moves the lead, which must not happen after the next act has chosen the primary.
            self.until_it_votes(id).await;
        }
        let (harm, said) = match act {
            Act::Repair => (Harm::None, "its replica runs as it should"),
            Act::Kill => {
                self.cluster.nodes[id].kill();
                (Harm::Killed, "its replica was killed without warning")
            }
            Act::Cut => (Harm::Cut, "its network to the other replicas is cut"),
            Act::Wipe => (Harm::None, self.wipe(id).await?),
            Act::Flip => {
                self.story.flip(&mut self.cluster, id).await?;
                (
                    Harm::None,
                    "the check of its ledger named the damaged block, and the byte was put back",
                )
            }
            Act::Lie => (Harm::Lies, self.lie(id).await?),
        };
        self.set_harm(id, harm);
        Ok(said)
    }

    /// Records what the audience did to a replica, and cuts the links of all replicas whose network is cut.
    fn set_harm(&mut self, id: usize, harm: Harm) {
        self.harms[id] = harm;
        self.proxies.set_all(Link::GOOD);
        for (id, _) in self.harms.iter().enumerate().filter(|(_, harm)| **harm == Harm::Cut) {
            self.proxies.split(&[id]);
        }
    }

    /// Undoes what the audience did to a replica.
    async fn repair(&mut self, id: usize) -> Result<(), Failure> {
        self.set_harm(id, Harm::None);
        let node = &mut self.cluster.nodes[id];
        if !node.is_running_program(&self.cluster.binary) {
            node.stop().await?;
            node.use_program(&self.cluster.binary);
            node.arguments.clear();
            node.start()?;
        }
        Ok(())
    }

    /// The wait is limited, because a replica cannot vote while the audience keeps too many others down.
    async fn until_it_votes(&mut self, id: usize) {
        let votes = self
            .cluster
            .until("the replica to vote", |rows| rows[id].as_ref()?.engine.normal.then_some(()));
        let _ = tokio::time::timeout(RESTART_MAX, votes).await;
    }

    /// Wipes the disk of a replica, if all others vote. If two replicas had forgotten their votes at the same time, the
    /// cluster could never decide anything again.
    async fn wipe(&mut self, id: usize) -> Result<&'static str, Failure> {
        let rows = self.cluster.status().await?;
        let votes = |other: usize| rows[other].as_ref().is_some_and(|row| row.engine.normal);
        let mut others =
            (0..rows.len()).filter(|it| *it != id && self.cluster.nodes[*it].is_member());
        if !others.all(votes) {
            return Err(Failure::new(
                ExitCode::Error,
                "its disk stays as it is: first all the others have to vote again",
            ));
        }
        let node = &mut self.cluster.nodes[id];
        node.kill();
        let data = node.data();
        std::fs::remove_dir_all(&data).map_err(|error| Failure::file("wipe", &data, &error))?;
        node.start()?;
        Ok("its disk was wiped; it fetches the state, and asks the others to let it vote again")
    }

    async fn lie(&mut self, id: usize) -> Result<&'static str, Failure> {
        let Some(program) = find_program(&self.cluster.binary, TRAITOR) else {
            return Err(Failure::new(ExitCode::Io, format!("{TRAITOR} is not installed")));
        };
        let leads = self.story.protocol.rotates() || self.cluster.primary().await? == id;
        // A liar that leads must not be exposed while the lead is still on its way back to it.
        let _paused = self.story.traffic.pause().await;
        let node = &mut self.cluster.nodes[id];
        node.stop().await?;
        node.use_program(&program);
        // A replica that does not lead proposes no batches, so it lies about checkpoints.
        node.arguments = if leads { Vec::new() } else { vec!["--attack=checkpoints".to_owned()] };
        node.start()?;
        self.until_it_votes(id).await;
        if !leads {
            return Ok("its replica now signs two different states of the ledger for one block");
        }
        // The replica has handed over at its stop.
        self.cluster.give_lead(id).await?;
        Ok("its replica now proposes different contents for one block")
    }
}
