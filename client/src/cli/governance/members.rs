//! `conclave members`: the replicas of the genesis or of the running cluster, and the members file.

use clap::Args;
use conclave_client_lib::Client;
use conclave_config::home::client_config::ClientConfig;
use conclave_config::home::members_file::MembersFile;
use conclave_config::home::node_config::{self, NodeConfig};
use conclave_config::program::streams::Destination;
use conclave_config::{ExitCode, genesis};
use conclave_protocol::governance::{Admitted, Governance};
use conclave_protocol::membership::Member;
use conclave_protocol::roster::LearnerStage;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};

use super::ask;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, Table, note, print, print_json};

/// How often the members are read before the command gives up on a cluster whose members keep changing.
const READS_MAX: usize = 5;

/// Arguments of `members`.
#[derive(Debug, Args)]
#[group(multiple = false)]
pub(crate) struct Members {
    /// Asks the cluster for its present voters, learners and observers
    #[arg(long)]
    current: bool,
    /// Writes the present members to a file, for a replica that joins or a home that is locked out; - is standard output
    #[arg(long, value_name = "FILE")]
    save: Option<PathBuf>,
    /// Checks a members file against the genesis and puts it into the home, which may be a node's
    #[arg(long, value_name = "FILE")]
    load: Option<PathBuf>,
}

impl Members {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        if let Some(path) = &self.load {
            return load(path, common);
        }
        if self.current || self.save.is_some() {
            return common.block_on(self.ask(common));
        }
        let members = common.home_of_client_or_node()?.genesis.membership.members;
        match common.format(Format::Table) {
            Format::Simple | Format::Table => {
                entry_table(&members).print()?;
                note(
                    "these are the replicas of the genesis; `conclave members --current` lists today's",
                );
            }
            Format::Json => print_json(&members.iter().map(entry_json).collect())?,
        }
        Ok(ExitCode::Ok)
    }

    async fn ask(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect()?;
        let (file, state) = closing(&client, read(&client)).await?;
        let voters = file.voters(client.genesis());
        match self.save {
            Some(path) => match Destination::open(&path, |it| file.save(it, client.cluster()))? {
                Destination::Stdout => {
                    print(file.to_text(client.cluster()).as_bytes()).map(|()| ExitCode::Ok)
                }
                Destination::File(()) => print_summary("saved", &file, voters, common),
            },
            None => print_current(&file, voters, &state, common),
        }
    }
}

/// A replica's entry as JSON.
pub(crate) fn entry_json(member: &Member) -> Value {
    json!({
        "replica": member.id.0,
        "organization": member.organization,
        "address": member.address,
        "client_address": member.client_address,
        "key": member.key.to_string(),
    })
}

/// Replicas' entries as a table.
pub(crate) fn entry_table(members: &[Member]) -> Table {
    let mut table = Table::new(&ENTRY_HEADER);
    members.iter().for_each(|member| table.row(entry_row(member)));
    table
}

const ENTRY_HEADER: [&str; 5] = ["replica", "organization", "address", "client address", "key"];

fn entry_row(member: &Member) -> [String; 5] {
    let Member { id, organization, key, address, client_address } = member.clone();
    [id.to_string(), organization, address, client_address, key.to_string()]
}

/// Reads the learners and owners, together with the proof of the voters that they belong to.
async fn read(client: &Client) -> Result<(MembersFile, Governance), Failure> {
    for _ in 0..READS_MAX {
        let Some(overview) = ask::settings_if_switched(client).await? else {
            return Ok(Default::default());
        };
        client.catch_up().await;
        let chain = client.epochs();
        if chain.members().digest() == overview.configuration.members_digest {
            let learners = overview.governance.learners.values().map(Admitted::learner).collect();
            return Ok((MembersFile::of_chain(&chain, learners), overview.governance));
        }
    }
    Err(Failure::new(ExitCode::Interrupted, "the members are changing just now; try again"))
}

fn load(path: &Path, common: &Common) -> Result<ExitCode, Failure> {
    // Only the genesis is read, because the rest of the home may not load without the newer members.
    let is_node = |home: &&Path| home.join(node_config::FILE_NAME).exists();
    let (home, genesis) = match common.given_home().filter(is_node) {
        Some(home) => (home, NodeConfig::load(home)?.genesis),
        None => (common.home_path()?, ClientConfig::load(common.home_path()?)?.genesis),
    };
    let genesis = genesis::load(genesis)?;
    let file = MembersFile::load(path, &genesis)?;
    if !file.store(home, &genesis)? {
        return Err(Failure::invalid(format!(
            "{} lacks a change of members that this home knows already; get a newer file",
            path.display()
        )));
    }
    print_summary("loaded", &file, file.voters(&genesis), common)
}

fn print_summary(
    done: &str,
    file: &MembersFile,
    voters: &[Member],
    common: &Common,
) -> Result<ExitCode, Failure> {
    let (voters, learners, changes) = (voters.len(), file.learners.len(), file.links.len());
    match common.format(Format::Simple) {
        Format::Json => {
            print_json(&json!({"voters": voters, "learners": learners, "changes": changes}))?;
        }
        Format::Simple | Format::Table => {
            let counts = format!("voters: {voters}, learners and observers: {learners}");
            print(
                format!("{done} the members; {counts}, changes since the genesis: {changes}\n")
                    .as_bytes(),
            )?;
        }
    }
    Ok(ExitCode::Ok)
}

fn print_current(
    file: &MembersFile,
    voters: &[Member],
    state: &Governance,
    common: &Common,
) -> Result<ExitCode, Failure> {
    let learners = file.learners.iter().map(|learner| match learner.stage {
        LearnerStage::CatchingUp | LearnerStage::Ready => (&learner.member, "learner"),
        LearnerStage::Observing => (&learner.member, "observer"),
    });
    let (mut table, mut rows) = (Table::new(&[&ENTRY_HEADER[..], &["seat"]].concat()), Vec::new());
    for (member, seat) in voters.iter().map(|voter| (voter, "voter")).chain(learners) {
        table.row(entry_row(member).into_iter().chain([seat.to_owned()]));
        let mut row = entry_json(member);
        row["seat"] = json!(seat);
        row["owner"] = json!(state.owner_of(member.id));
        rows.push(row);
    }
    match common.format(Format::Table) {
        Format::Simple | Format::Table => table.print()?,
        Format::Json => print_json(&rows.into())?,
    }
    Ok(ExitCode::Ok)
}
