//! The steps in which the members change. They run the commands of docs/operate/members.md, as the organizations would.

use conclave_client::cli::for_demo::{Ask, Cluster, Writers, check_receipt, listen_on};
use conclave_client::cli::output::Failure;
use conclave_client::text::thousands;
use conclave_config::genesis;
use conclave_protocol::membership::Genesis;
use std::net::SocketAddr;
use std::path::Path;
use std::time::Instant;

use super::commands::{owner, run, succeeded};
use super::data::SHIPMENT;
use super::slides;
use super::story::{LOAD_BEFORE, ORGANIZATIONS, Story, count_written, wrong};
use super::trade::RECEIPT;

/// The organization that takes the liar's seat, and the id of its replica.
pub(super) const NEWCOMER: &str = "Baltic Port Authority";
pub(super) const NEWCOMER_ID: usize = ORGANIZATIONS.len();

/// A testnet's ports rise by this much from one replica to the next. The port for clients follows that for peers.
const PORT_STEP: u16 = 10;

/// The prefix of the keys that are written while the seat changes hands, and the first key above all of them.
const PREFIX: &str = "succession/";
const ABOVE: &[u8] = b"succession0";

/// The address at which peers reach the newcomer.
pub(super) fn newcomer_address(genesis: &Genesis) -> Result<SocketAddr, Failure> {
    let last = genesis.membership.members.last().and_then(|it| it.address.parse().ok());
    let last: SocketAddr = last.ok_or_else(|| wrong("the genesis has no IP address".to_owned()))?;
    Ok(SocketAddr::new(last.ip(), last.port() + PORT_STEP))
}

/// The home of the newcomer's owner, which lies outside that of its replica.
const NEWCOMER_OWNER: &str = "newcomer-owner";

impl Story {
    /// Lets the other organizations vote a newcomer into the seat of the liar, if there is one.
    pub(super) async fn expel(
        &mut self,
        cluster: &mut Cluster,
        liar: Option<usize>,
    ) -> Result<(), Failure> {
        self.stage
            .step(slides::EXPEL, &format!("The others vote {NEWCOMER} into the liar's seat"))
            .await?;
        let Some(liar) = liar else { return self.skip_lie() };
        let honest: Vec<usize> = (0..ORGANIZATIONS.len()).filter(|id| *id != liar).collect();
        self.prepare_newcomer(cluster, honest[0]).await?;
        self.vote(liar, &honest).await?;

        let load = Writers::start(&cluster.clients[honest[0]], PREFIX);
        let started = Instant::now();
        cluster.nodes[liar].retire();
        cluster.add_node().start()?;
        self.stage.waiting("it fetches the ledger as a learner, and then gets the vote");
        self.conclave(&["proposals", "--wait"], &format!("client{}", honest[0])).await?;
        let took = started.elapsed();
        cluster.all_caught_up("the newcomer to vote").await?;
        tokio::time::sleep(LOAD_BEFORE).await;
        let answered = load.finish().await;
        cluster.nodes[liar].stop().await?;
        if let Some(failure) = answered.failed.first() {
            return Err(wrong(format!("{} writers failed: {failure}", answered.failed.len())));
        }
        let reader = &cluster.clients[honest[1]];
        let (confirmed, written) =
            (answered.count(), count_written(reader, PREFIX.as_bytes(), ABOVE).await?);
        if written < confirmed {
            return Err(wrong(format!(
                "{confirmed} writes were acknowledged and only {written} are there"
            )));
        }
        let voters: Vec<usize> =
            reader.epochs().members().members().iter().map(|it| it.id.0.into()).collect();
        if voters != [&honest[..], &[NEWCOMER_ID]].concat() {
            return Err(wrong(format!("the voters are {voters:?}")));
        }
        self.pass_on_rights(cluster, liar, &honest).await?;
        let pause = answered.pause_after(started);
        self.stage.done(
            slides::expelled(ORGANIZATIONS[liar], NEWCOMER, took, confirmed),
            &format!(
                "replica {NEWCOMER_ID} votes in place of replica {liar}; {} writes meanwhile, paused {:.2} s at most",
                thousands(confirmed as u64),
                pause.as_secs_f64()
            ),
        )
    }

    /// Gives the newcomer a client in place of the liar's. An organization that only loses its replica can still write.
    async fn pass_on_rights(
        &mut self,
        cluster: &mut Cluster,
        liar: usize,
        honest: &[usize],
    ) -> Result<(), Failure> {
        self.pass(&["organization", NEWCOMER, "--prefix", "", "--quota", "100"], honest).await?;
        let (genesis, home) = (self.path("genesis.toml"), format!("client{NEWCOMER_ID}"));
        self.conclave(&["init", "--genesis", &genesis, "--organization", NEWCOMER], &home).await?;
        let join = self.path(&format!("{home}/client.join"));
        let add = ["clients", "add", &join, "--role", "writer", "--prefix", ""];
        self.conclave(&add, NEWCOMER_OWNER).await?;
        let successor = cluster.new_client(NEWCOMER_ID)?;
        successor.put(b"berth/1", b"free").await?;
        self.traffic.replace(liar, &successor).await;
        std::mem::replace(&mut cluster.clients[liar], successor).close().await;
        self.writers[liar] = NEWCOMER;

        let expelled = ORGANIZATIONS[liar];
        self.pass(&["remove-organization", expelled], honest).await?;
        self.refused(&["put", "berth/1", "taken"], &format!("client{liar}")).await?;
        self.stage.say(&format!("two more votes: {NEWCOMER} can write, and {expelled} is refused"))
    }

    /// Makes the newcomer's home, with keys that no other organization sees.
    async fn prepare_newcomer(&mut self, cluster: &Cluster, sponsor: usize) -> Result<(), Failure> {
        let (members, home) = (self.path("members.json"), self.path(&format!("node{NEWCOMER_ID}")));
        self.conclave(&["members", "--save", &members], &format!("client{sponsor}")).await?;
        let address = newcomer_address(cluster.clients[0].genesis())?;
        let for_clients = SocketAddr::new(address.ip(), address.port() + 1).to_string();
        let (genesis, id, for_peers) =
            (self.path("genesis.toml"), NEWCOMER_ID.to_string(), address.to_string());
        let init = [
            "init",
            "--owner",
            "--genesis",
            &genesis,
            "--members",
            &members,
            "--organization",
            NEWCOMER,
        ];
        self.conclave(&init, NEWCOMER_OWNER).await?;
        let owner = self.path(&format!("{NEWCOMER_OWNER}/client.join"));
        let mut arguments = vec!["init", "--join", "--genesis", &genesis, "--members", &members];
        arguments.extend(["--owner", &owner]);
        arguments.extend(["--id", &id, "--organization", NEWCOMER, "--home", &home]);
        arguments.extend(["--address", &for_peers, "--client-address", &for_clients]);
        succeeded(run(&self.binary, &arguments).await?)?;
        if let Some(behind_proxy) = self.behind_proxy {
            listen_on(Path::new(&home), behind_proxy(address))?;
        }
        self.stage.say(&format!("{NEWCOMER} has made its own keys, and a join file"))
    }

    /// Lets the first honest organization propose the replacement, and the other two approve it.
    async fn vote(&mut self, liar: usize, honest: &[usize]) -> Result<(), Failure> {
        let (evidence, join) =
            (self.path("liar.evidence"), self.path(&format!("node{NEWCOMER_ID}/replica.join")));
        let liar = liar.to_string();
        self.conclave(
            &["evidence", "get", &liar, "--out", &evidence],
            &format!("client{}", honest[0]),
        )
        .await?;
        let propose =
            ["propose", "add-replica", &join, "--replaces", &liar, "--evidence", &evidence];
        let proposal = self.conclave(&propose, &owner(honest[0])).await?;
        self.stage.say(&format!("{} proposes it, with the evidence", ORGANIZATIONS[honest[0]]))?;
        let mut undecided = honest[1..].to_vec();
        while !undecided.is_empty() {
            let id = self.next_voter(&undecided).await?;
            self.conclave(&["approve", &proposal], &owner(id)).await?;
            undecided.retain(|other| *other != id);
            self.stage
                .say(&format!("{} verifies the evidence, and approves", ORGANIZATIONS[id]))?;
        }
        Ok(())
    }

    /// The organization that votes next. On a page the audience chooses it, or the presenter's Next the first.
    async fn next_voter(&mut self, undecided: &[usize]) -> Result<usize, Failure> {
        self.stage.show(|board| {
            (board.undecided, board.next) = (undecided.to_vec(), Some(slides::NEXT_VOTE))
        });
        let id = loop {
            match self.stage.asked().await {
                Some(Ask::Approve { id }) if undecided.contains(&id) => break id,
                Some(Ask::Next) | None => break undecided[0],
                Some(Ask::Approve { .. } | Ask::Skip | Ask::Replica { .. }) => {}
            }
        };
        self.stage.show(|board| (board.undecided, board.next) = (Vec::new(), None));
        Ok(id)
    }

    /// Lets an organization add a client, and revoke its key after a thief has used it.
    pub(super) async fn revoke(&mut self) -> Result<(), Failure> {
        let organization = ORGANIZATIONS[0];
        self.stage
            .step(slides::REVOKE, &format!("A client's key leaks, and {organization} revokes it"))
            .await?;
        let genesis = self.path("genesis.toml");
        let key = self
            .conclave(&["init", "--genesis", &genesis, "--organization", organization], "scanner")
            .await?;
        let join = self.path("scanner/client.join");
        self.conclave(
            &["clients", "add", &join, "--role", "writer", "--prefix", "gate/"],
            "client0",
        )
        .await?;
        self.conclave(&["put", "gate/4", "opened by a thief"], "scanner").await?;
        self.stage.say("with the key of a gate's scanner, a thief writes gate/4")?;
        self.conclave(&["clients", "remove", &key], "client0").await?;
        self.stage
            .say("the organization's admin revokes the key; no other organization is asked")?;
        let reason = self.refused(&["put", "gate/5", "opened by a thief"], "scanner").await?;
        self.stage.say(&format!("the replicas refuse the key: {reason}"))?;
        self.stage.done(slides::revoked(organization), "the thief's next write is refused")
    }

    /// Verifies the story's first receipt and a new one against the same genesis.
    pub(super) async fn prove_across_changes(&mut self, cluster: &Cluster) -> Result<(), Failure> {
        self.stage
            .step(
                slides::RECEIPTS,
                "Receipts from before and after verify against the same genesis",
            )
            .await?;
        let key = format!("bill-of-lading/{SHIPMENT}");
        let (_, committed) = cluster.clients[1].put(key.as_bytes(), b"released").await?;
        let text = committed.receipt().ok_or_else(|| wrong("no receipt".to_owned()))?;
        let genesis = genesis::load(&cluster.genesis)?;
        let mut verified = Vec::new();
        for path in [self.directory.join(RECEIPT), self.save("receipt-after.json", &text)?] {
            let proven = check_receipt(&path, &genesis, &[])?;
            let who: Vec<&str> =
                proven.attested_by.iter().map(|it| it.organization.as_str()).collect();
            let who = who.join(" and ");
            self.stage.say(&format!(
                "verified: height {} in epoch {}, attested by {who}",
                proven.height, proven.epoch
            ))?;
            verified.push((proven.height.0, who));
        }
        self.stage.done(
            slides::receipts(&verified),
            "both verified offline, with the genesis of the first step",
        )
    }
}
