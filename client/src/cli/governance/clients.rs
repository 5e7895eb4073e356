//! `conclave clients`: an organization adds and revokes its own clients, without a vote.

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Args, Subcommand};
use conclave_client_lib::client::Client;
use conclave_client_lib::text::{insert_bytes, shown};
use conclave_config::ExitCode;
use conclave_config::genesis::join_file;
use conclave_config::genesis::role_name;
use conclave_consensus::common::membership::{ClientEntry, Role};
use conclave_consensus::execution::governance::{ClientRow, Denial, Operation};
use conclave_crypto::PublicKey;
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::decision::{Decision, decide};
use super::{ask, prefixes, repeated};
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, Table, print_json, warn};

const ROLES: [Role; 3] = [Role::Admin, Role::Writer, Role::Reader];
/// The digits of the key that added a client, in a table.
const ADDED_BY_DIGITS: usize = 16;

type Names = BTreeMap<PublicKey, String>;

/// Arguments of `clients`.
#[derive(Debug, Args)]
pub(in crate::cli) struct Clients {
    #[command(subcommand)]
    action: Action,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Lists the clients of all organizations
    List(List),
    /// Registers a client of this admin's or owner's organization
    Add(Add),
    /// Revokes a client of this admin's or owner's organization
    Remove(Remove),
    /// Gives a client of this admin's or owner's organization a name
    Name(Name),
}

#[derive(Debug, Args)]
struct List {
    /// Lists only the clients of this organization
    #[arg(long, value_name = "NAME")]
    organization: Option<String>,
}

#[derive(Debug, Args)]
struct Add {
    /// The client's join file, which `conclave init` has made
    file: PathBuf,
    /// Its permissions; only an owner adds an admin
    #[arg(long, value_name = "ROLE", value_parser = PossibleValuesParser::new(ROLES.map(role_name)).map(role))]
    role: Role,
    /// The keys that it may write start with this; required unless it is a reader
    #[arg(long, value_name = "PREFIX", required_if_eq_any = [("role", "admin"), ("role", "writer")])]
    prefix: Option<String>,
    /// A name for it, which `clients list` and `history` show
    #[arg(long, value_name = "NAME")]
    name: Option<String>,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Remove {
    /// The client's public key, or its first digits
    key: String,
    /// Also revokes the clients that this key added, even if it was revoked before
    #[arg(long)]
    with_added: bool,
    #[command(flatten)]
    receipt: ReceiptTo,
}

#[derive(Debug, Args)]
struct Name {
    /// The client's public key, or its first digits
    key: String,
    /// The name; an empty one removes it
    name: String,
    #[command(flatten)]
    receipt: ReceiptTo,
}

impl Clients {
    pub(in crate::cli) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        match self.action {
            Action::List(list) => list.run(common).await,
            Action::Add(add) => add.run(common).await,
            Action::Name(Name { key, name, receipt }) => {
                let name = if name.is_empty() { name } else { join_file::client_name(&name)? };
                decide(common, &receipt, async |client, overview| {
                    let naming = Operation::NameClient { key: resolve(client, &key).await?, name };
                    ask::require_version(overview, &naming).map(|()| Decision::of(naming))
                })
                .await
            }
            Action::Remove(Remove { key, with_added, receipt }) => {
                decide(common, &receipt, async |client, _| {
                    let key = resolve(client, &key).await?;
                    Ok(Decision::of(Operation::RemoveClient { key, with_added }))
                })
                .await
            }
        }
    }
}

impl Add {
    async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let Self { file, role, prefix, name, receipt } = self;
        let (join, prefix) = (join_file::load(file)?, prefix.unwrap_or_default().into_bytes());
        let (key, name) =
            (join.value.key, name.as_deref().map(join_file::client_name).transpose()?);
        let naming = name.map(|name| Operation::NameClient { key, name });
        decide(common, &receipt, async |client, overview| {
            naming.iter().try_for_each(|naming| ask::require_version(overview, naming))?;
            if let Some(known) = client.entry_of(key).await? {
                return Err(added_before(&known, role, &prefix));
            }
            prefixes::oddity(&prefix).iter().for_each(|warning| warn(warning));
            Ok(Decision::of(Operation::AddClient { join, role, prefix }))
        })
        .await?;
        if let Some(naming) = naming {
            let client = common.connect()?;
            closing(&client, ask::send(&client, &naming)).await.map_err(|failure| {
                Failure::new(
                    failure.code,
                    format!("the client was added, but needs `clients name`: {failure}"),
                )
            })?;
        }
        Ok(ExitCode::Ok)
    }
}

impl List {
    async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let only = self.organization.as_deref().map(join_file::organization_name).transpose()?;
        let client = common.connect()?;
        let read = async {
            let rows = ask::clients(&client).await?;
            let names = client.names(rows.iter().map(|row| row.entry.key).collect()).await;
            names.map(|names| (rows, names)).map_err(ask::explain)
        };
        let (mut rows, names) = closing(&client, read).await?;
        rows.retain(|row| only.as_ref().is_none_or(|name| row.entry.organization == *name));
        rows.sort_by(|a, b| a.entry.organization.cmp(&b.entry.organization));
        match common.format(Format::Table) {
            Format::Json => print_json(&rows.iter().map(|row| as_json(row, &names)).collect())?,
            Format::Simple | Format::Table => table(&rows, &names).print()?,
        }
        Ok(ExitCode::Ok)
    }
}

fn added_before(known: &ClientEntry, role: Role, prefix: &[u8]) -> Failure {
    let quoted = shown(&String::from_utf8_lossy(&known.prefix), 80);
    let what = format!(
        "this key is a client with the role {} and the prefix {quoted}",
        role_name(known.role)
    );
    if known.role == role && known.prefix == prefix {
        return repeated::already_done(&what);
    }
    Failure::new(ExitCode::Refused, format!("{what}; to change that, remove it and add it again"))
}

fn role(name: String) -> Role {
    ROLES.into_iter().find(|role| role_name(*role) == name).unwrap_or(Role::Reader)
}

/// The key that begins with these digits, among the clients and the keys that added them.
async fn resolve(client: &Client, digits: &str) -> Result<PublicKey, Failure> {
    if let Ok(key) = digits.parse() {
        return Ok(key);
    }
    let rows = ask::clients(client).await?;
    let keys = rows.iter().flat_map(|row| row.added_by.into_iter().chain([row.entry.key]));
    let keys: BTreeSet<PublicKey> = keys.collect();
    let found = ask::unique("key", digits, keys.into_iter(), ToString::to_string)?;
    found.ok_or_else(|| ask::denied(&Denial::UnknownClient))
}

fn as_json(ClientRow { entry, added_by }: &ClientRow, names: &Names) -> Value {
    let mut object = Map::new();
    object.insert("key".into(), json!(entry.key));
    object.insert("organization".into(), json!(entry.organization));
    object.insert("role".into(), json!(role_name(entry.role)));
    insert_bytes(&mut object, "prefix", &entry.prefix);
    object.insert("added_by".into(), json!(added_by));
    object.insert("name".into(), json!(names.get(&entry.key)));
    object.into()
}

fn table(rows: &[ClientRow], names: &Names) -> Table {
    let mut header = vec!["organization", "role", "prefix", "key", "added by"];
    header.extend((!names.is_empty()).then_some("name"));
    let mut table = Table::new(&header);
    for ClientRow { entry, added_by } in rows {
        let added_by = added_by.map(|key| key.to_string().chars().take(ADDED_BY_DIGITS).collect());
        let cells = [
            entry.organization.clone(),
            role_name(entry.role).to_owned(),
            format!("\"{}\"", String::from_utf8_lossy(&entry.prefix)),
            entry.key.to_string(),
            added_by.unwrap_or_else(|| "the genesis".to_owned()),
        ];
        table.row(cells.into_iter().chain(names.get(&entry.key).cloned()));
    }
    table
}
