//! `conclave evidence`: the evidence that replicas hold against each other.
//!
//! The evidence that a running replica reports is only its claim. An evidence file is proof for everybody who has the
//! genesis.

use clap::{Args, Subcommand};
use conclave_client_lib::Client;
use conclave_client_lib::browse::{BrowseError, Browser};
use conclave_client_lib::text::shown;
use conclave_config::home::node_config::{FILE_NAME, NodeConfig};
use conclave_config::{Attribution, ExitCode, genesis};
use conclave_protocol::epoch_chain::EpochChain;
use conclave_protocol::evidence::{Accusation, EVIDENCE_BYTES_MAX, EvidenceFile, ProvenEvidence};
use conclave_protocol::membership::Genesis;
use conclave_protocol::protocols::EngineKind;
use serde_json::{Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::fs::File;
use std::io::Read as _;
use std::path::{Path, PathBuf};

use super::browsing::warn_of_suspects;
use crate::cli::common::write_out;
use crate::cli::common::{Common, STATUS_TIMEOUT, closing, require_proofs};
use crate::cli::output::{Failure, Format, Table, print_json, printable};

/// Arguments of `evidence`.
#[derive(Debug, Args)]
pub(crate) struct EvidenceCommand {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists what the replicas say they hold, or checks and lists the files of one node
    List(List),
    /// Fetches an evidence file from the running replicas, and checks it
    Get(Get),
    /// Checks an evidence file offline, and says who signed it and what follows; exits 0 only if it is proven
    Verify(Verify),
}

#[derive(Debug, Args)]
struct List {
    /// A node's home, or a directory of evidence files with --genesis: nothing is asked of the cluster
    directory: Option<PathBuf>,
    /// The cluster's genesis file [default: the one that the node's home names]
    #[arg(long, value_name = "FILE", requires = "directory")]
    genesis: Option<PathBuf>,
}

#[derive(Debug, Args)]
struct Get {
    /// The accused replica's number, or the name of a file that `evidence list` shows
    which: String,
    /// The file to write; - is standard output
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
}

#[derive(Debug, Args)]
struct Verify {
    /// The file, from a node's data/evidence directory
    file: PathBuf,
    /// The cluster's genesis file, from somebody you trust
    #[arg(long, value_name = "FILE")]
    genesis: PathBuf,
}

impl EvidenceCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        match self.action {
            Action::Verify(verify) => verify.run(common),
            Action::Get(get) => common.block_on(get.run(common)),
            Action::List(List { directory: None, .. }) => common.block_on(ask(common)),
            Action::List(List { directory: Some(directory), genesis }) => {
                list_files(&directory, genesis.as_deref(), common)
            }
        }
    }
}

impl Get {
    async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let client = common.connect()?;
        require_proofs(client.genesis(), "evidence")?;
        let genesis = client.genesis();
        let (file, proven) = closing(&client, self.fetch(&client, common)).await?;
        if write_out(&self.out, file.to_bytes()).await? {
            match common.format(Format::Simple) {
                Format::Json => print_json(&as_json(genesis, &proven))?,
                Format::Simple | Format::Table => table(genesis, &proven).print()?,
            }
        }
        Ok(ExitCode::Ok)
    }

    /// Tries the accusations that the most replicas report first, because a faulty replica may report false ones.
    async fn fetch(
        &self,
        client: &Client,
        common: &Common,
    ) -> Result<(EvidenceFile, ProvenEvidence), BrowseError> {
        let mut browser = Browser::open(client).await?;
        let rows = client.status_from_afar(common.timeout().unwrap_or(STATUS_TIMEOUT)).await?;
        let mut held: BTreeMap<&Accusation, BTreeSet<usize>> = BTreeMap::new();
        for (by, status) in rows.iter().filter_map(|row| row.status.as_ref().ok()).enumerate() {
            let is_meant = |it: &&Accusation| {
                it.file_name() == self.which || it.culprit.to_string() == self.which
            };
            for accusation in status.accusations.iter().filter(is_meant) {
                held.entry(accusation).or_default().insert(by);
            }
        }
        let mut held = Vec::from_iter(held);
        held.sort_by_key(|(_, by)| std::cmp::Reverse(by.len()));
        let mut fetched = Err(BrowseError::NotFound(format!(
            "no replica holds evidence for {}; `conclave evidence list` shows what they hold",
            shown(&self.which, 100)
        )));
        for (accusation, _) in held {
            fetched = browser.evidence(accusation).await;
            if fetched.is_ok() {
                break;
            }
        }
        warn_of_suspects(&browser);
        fetched
    }
}

impl Verify {
    fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let genesis = genesis::load(&self.genesis)?;
        require_proofs(&genesis, "evidence")?;
        match (check(&self.file, &genesis), common.format(Format::Simple)) {
            (Ok(proven), Format::Json) => print_json(&as_json(&genesis, &proven))?,
            (Ok(proven), Format::Simple | Format::Table) => table(&genesis, &proven).print()?,
            (Err(failure), Format::Json) if failure.code == ExitCode::Error => {
                print_json(&json!({"proven": false, "reason": failure.message}))?;
                return Err(failure);
            }
            (Err(failure), _) => return Err(failure),
        }
        Ok(ExitCode::Ok)
    }
}

/// Reads an evidence file and checks all of it.
pub fn check(path: &Path, genesis: &Genesis) -> Result<ProvenEvidence, Failure> {
    let failed = |error| Failure::file("read", path, &error);
    let mut bytes = Vec::new();
    let file = File::open(path).map_err(failed)?;
    file.take(EVIDENCE_BYTES_MAX as u64 + 1).read_to_end(&mut bytes).map_err(failed)?;
    EvidenceFile::from_bytes(&bytes).and_then(|file| file.verify(genesis)).map_err(|error| {
        let message = format!("{} proves nothing: {error}", path.display());
        Failure::new(ExitCode::Error, message)
    })
}

fn as_json(genesis: &Genesis, ProvenEvidence { culprit, accusation }: &ProvenEvidence) -> Value {
    let Accusation { epoch, kind, subject, .. } = accusation;
    let protocol = EngineKind::of(genesis);
    let mut json = Attribution::of(culprit, genesis).to_json();
    json["proven"] = true.into();
    json["verdict"] = accusation.verdict().name().into();
    json["statement"] = protocol.statement(accusation).into();
    json["type"] = protocol.message_name(*kind).into();
    json["epoch"] = epoch.0.into();
    json["view"] = subject.view.0.into();
    json["sequence"] = subject.sequence.0.into();
    json
}

fn table(genesis: &Genesis, ProvenEvidence { culprit, accusation }: &ProvenEvidence) -> Table {
    let (signer, verdict) = (Attribution::of(culprit, genesis), accusation.verdict());
    let name = printable(signer.organization());
    let (organization, verdict) = if signer.is_in_genesis() {
        (name, verdict.to_string())
    } else {
        (
            format!("- (not proven; the voters listed this key under the name {name})"),
            format!("whoever has this key: {verdict}"),
        )
    };
    let mut table = Table::new(&["proven", "by this file"]);
    table.row(["organization".to_owned(), organization]);
    table.row(["replica".to_owned(), culprit.id.to_string()]);
    table.row(["key".to_owned(), culprit.key.to_string()]);
    table.row(["signed".to_owned(), EngineKind::of(genesis).statement(accusation)]);
    table.row(["verdict".to_owned(), verdict]);
    table
}

/// The accused replica, which may have left since.
fn accused<'a>(
    epochs: &'a EpochChain,
    genesis: &'a Genesis,
    accusation: &Accusation,
) -> Option<Attribution<'a>> {
    #[expect(clippy::disallowed_methods, reason = "evidence accuses a key, and has no header")]
    let members = epochs.members_of(accusation.epoch).members();
    let member = members.iter().find(|member| member.id == accusation.culprit)?;
    Some(Attribution::of(member, genesis))
}

/// Lists the evidence that the running replicas report.
async fn ask(common: &Common) -> Result<ExitCode, Failure> {
    let client = common.connect()?;
    require_proofs(client.genesis(), "evidence")?;
    let protocol = EngineKind::of(client.genesis());
    let rows = client.status_from_afar(common.timeout().unwrap_or(STATUS_TIMEOUT)).await;
    client.close().await;
    let rows = rows?;
    let mut held: BTreeMap<Accusation, BTreeSet<u16>> = BTreeMap::new();
    let mut answered = 0;
    for row in &rows {
        let Ok(status) = &row.status else { continue };
        answered += 1;
        for accusation in &status.accusations {
            held.entry(accusation.clone()).or_default().insert(row.member.id.0);
        }
    }
    if answered == 0 {
        let message = "cannot reach any replica; give a node's home to list its files";
        return Err(Failure::new(ExitCode::Unreachable, message));
    }
    let members = &client.epochs();
    let accused = |accusation| accused(members, client.genesis(), accusation);
    match common.format(Format::Table) {
        Format::Json => {
            let rows = held.iter().map(|(accusation, by)| {
                json!({
                    "replica": accusation.culprit.0,
                    "organization": accused(accusation).map_or("-", |it| it.organization()),
                    "in_genesis": accused(accusation).is_some_and(|it| it.is_in_genesis()),
                    "statement": protocol.statement(accusation),
                    "file": accusation.file_name(),
                    "held_by": by,
                })
            });
            print_json(&rows.collect::<Vec<_>>().into())?;
        }
        Format::Simple | Format::Table => {
            let header = ["organization", "replica", "signed", "held by", "file in data/evidence"];
            let mut table = Table::new(&header);
            for (accusation, by) in &held {
                let by: Vec<String> = by.iter().map(u16::to_string).collect();
                table.row([
                    accused(accusation).map_or_else(|| "-".to_owned(), |it| printable(&it.name())),
                    accusation.culprit.to_string(),
                    protocol.statement(accusation),
                    by.join(","),
                    accusation.file_name(),
                ]);
            }
            table.print()?;
        }
    }
    Ok(ExitCode::Ok)
}

/// The directory with a node's evidence files, and its genesis file. A directory that is not a node's home is taken for
/// one of evidence files, without a genesis.
fn places(directory: &Path) -> Result<(PathBuf, Option<PathBuf>), Failure> {
    let file = directory.join(FILE_NAME);
    if !file.exists() {
        return Ok((directory.to_owned(), None));
    }
    let config = NodeConfig::load(directory)?;
    Ok((config.data.join("evidence"), Some(config.genesis)))
}

/// Checks and lists the evidence files of a directory or of a node's home.
fn list_files(
    directory: &Path,
    genesis: Option<&Path>,
    common: &Common,
) -> Result<ExitCode, Failure> {
    let (files, named) = places(directory)?;
    let genesis = genesis.map(Path::to_owned).or(named).ok_or_else(|| {
        Failure::invalid(format!(
            "{} is not a node's home; add --genesis FILE",
            directory.display()
        ))
    })?;
    let genesis = genesis::load(&genesis)?;
    require_proofs(&genesis, "evidence")?;
    let protocol = EngineKind::of(&genesis);
    let mut paths = Vec::new();
    match std::fs::read_dir(&files) {
        Ok(entries) => {
            for entry in entries {
                let path = entry.map_err(|error| Failure::file("read", &files, &error))?.path();
                if path.extension().is_some_and(|extension| extension == "evidence") {
                    paths.push(path);
                }
            }
        }
        // A node creates the directory when it writes the first file.
        Err(error) if error.kind() == std::io::ErrorKind::NotFound && directory.exists() => {}
        Err(error) => return Err(Failure::file("read", &files, &error)),
    }
    paths.sort();
    let checked: Vec<_> = paths.iter().map(|path| (path, check(path, &genesis))).collect();
    match common.format(Format::Table) {
        Format::Json => {
            let rows = checked.iter().map(|(path, proven)| {
                let mut row = match proven {
                    Ok(proven) => as_json(&genesis, proven),
                    Err(failure) => json!({"proven": false, "reason": failure.message}),
                };
                row["file"] = path.display().to_string().into();
                row
            });
            print_json(&rows.collect::<Vec<_>>().into())?;
        }
        Format::Simple | Format::Table => {
            let mut table = Table::new(&["organization", "replica", "signed", "file", "verdict"]);
            for (path, proven) in &checked {
                let file = printable(&path.display().to_string());
                table.row(match proven {
                    Ok(ProvenEvidence { culprit, accusation }) => [
                        printable(&Attribution::of(culprit, &genesis).name()),
                        culprit.id.to_string(),
                        protocol.statement(accusation),
                        file,
                        accusation.verdict().to_string(),
                    ],
                    Err(_) => [
                        "-".into(),
                        "-".into(),
                        "nothing: the file proves nothing".into(),
                        file,
                        "-".into(),
                    ],
                });
            }
            table.print()?;
        }
    }
    Ok(ExitCode::Ok)
}
