//! `conclave clients`: an organization adds and revokes its own clients, without a vote.

use clap::builder::{PossibleValuesParser, TypedValueParser as _};
use clap::{Args, Subcommand};
use conclave_client_lib::Client;
use conclave_client_lib::internal::is_confined;
use conclave_client_lib::text::{insert_bytes, shown};
use conclave_config::ExitCode;
use conclave_config::genesis::{join_file, role_name};
use conclave_crypto::PublicKey;
use conclave_protocol::frames::read_wire::Consistency;
use conclave_protocol::governance::extended::LimitedClient;
use conclave_protocol::governance::{ClientRow, Denial, Operation};
use conclave_protocol::membership::{ClientEntry, Role};
use serde_json::{Map, Value, json};
use std::collections::{BTreeMap, BTreeSet};
use std::path::PathBuf;

use super::callable::{Callable, Limit, in_words, limit_of};
use super::decision::{Decision, decide};
use super::{ask, prefixes, repeated};
use crate::cli::common::receipt_file::ReceiptTo;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Format, Table, note, print_json, warn};

const ROLES: [Role; 3] = [Role::Admin, Role::Writer, Role::Reader];
/// The digits of the key that added a client, in a table.
const ADDED_BY_DIGITS: usize = 16;

type Names = BTreeMap<PublicKey, String>;
type Limits = BTreeMap<PublicKey, BTreeSet<String>>;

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
    #[command(flatten)]
    callable: Callable,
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
    /// Keeps the clients that this admin added. If there are any, one of the two options is required
    #[arg(long, conflicts_with = "with_added")]
    keep_added: bool,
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
            Action::Remove(Remove { key, with_added, keep_added, receipt }) => {
                decide(common, &receipt, async |client, _| {
                    let key = resolve(client, &key).await?;
                    let removal = Operation::RemoveClient { key, with_added };
                    Ok(if keep_added {
                        Decision::unchecked(removal)
                    } else {
                        Decision::of(removal)
                    })
                })
                .await
            }
        }
    }
}

impl Add {
    async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let Self { file, role, prefix, callable, name, receipt } = self;
        if role == Role::Reader && callable.grants_any() {
            return Err(Failure::invalid(
                "a reader calls no application; give --role writer, or leave out --calls and --all-calls",
            ));
        }
        let (join, prefix) = (join_file::load(file)?, prefix.unwrap_or_default().into_bytes());
        let (key, name) =
            (join.value.key, name.as_deref().map(join_file::client_name).transpose()?);
        let naming = name.map(|name| Operation::NameClient { key, name });
        let mut remark = None;
        decide(common, &receipt, async |client, overview| {
            naming.iter().try_for_each(|naming| ask::require_version(overview, naming))?;
            let is_confined = is_confined(overview, &join.value.organization, role, &prefix);
            if let Some(known) = client.entry_of(key).await? {
                let limit = limit_of(client, key).await?;
                let wanted = callable.limit(is_confined).or(limit_of(client, client.key()).await?);
                let [limit, wanted] =
                    [limit, wanted].map(|it| it.filter(|_| known.role != Role::Reader));
                return Err(added_before((&known, &limit), role, &prefix, &wanted));
            }
            prefixes::oddity(&prefix).iter().for_each(|warning| warn(warning));
            if role != Role::Reader {
                remark = callable.check(client, overview, is_confined).await?;
                if let Some(names) = callable.limit(is_confined) {
                    return Ok(Decision::of_limited(LimitedClient {
                        join,
                        role,
                        prefix,
                        applications: Vec::from_iter(names),
                    }));
                }
            }
            Ok(Decision::unchecked(Operation::AddClient { join, role, prefix }))
        })
        .await?;
        remark.iter().for_each(|remark| note(remark));
        if let Some(naming) = naming {
            let client = common.connect()?;
            closing(&client, ask::send(&client, &naming)).await.map_err(|failure| {
                failure.map_message(|why| {
                    format!("the client was added, but needs `clients name`: {why}")
                })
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
            let keys = Vec::from_iter(rows.iter().map(|row| row.entry.key));
            let limits = client.callable_by(&keys, Consistency::Linearizable).await?;
            let names = client.names(keys.into_iter().collect()).await.map_err(ask::explain)?;
            Ok::<_, Failure>((rows, names, limits))
        };
        let (mut rows, names, limits) = closing(&client, read).await?;
        rows.retain(|row| only.as_ref().is_none_or(|name| row.entry.organization == *name));
        rows.sort_by(|a, b| a.entry.organization.cmp(&b.entry.organization));
        match common.format(Format::Table) {
            Format::Json => {
                print_json(&rows.iter().map(|row| as_json(row, &names, &limits)).collect())?
            }
            Format::Simple | Format::Table => table(&rows, &names, &limits).print()?,
        }
        Ok(ExitCode::Ok)
    }
}

fn added_before(
    (known, limit): (&ClientEntry, &Limit),
    role: Role,
    prefix: &[u8],
    wanted: &Limit,
) -> Failure {
    let quoted = shown(&String::from_utf8_lossy(&known.prefix), 80);
    let mut what = format!(
        "this key is a client with the role {} and the prefix {quoted}",
        role_name(known.role)
    );
    if limit.is_some() || wanted.is_some() {
        what += &format!(", and may call {}", in_words(limit.as_ref()));
    }
    if known.role == role && known.prefix == prefix && limit == wanted {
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

fn as_json(ClientRow { entry, added_by }: &ClientRow, names: &Names, limits: &Limits) -> Value {
    let mut object = Map::new();
    object.insert("key".into(), json!(entry.key));
    object.insert("organization".into(), json!(entry.organization));
    object.insert("role".into(), json!(role_name(entry.role)));
    insert_bytes(&mut object, "prefix", &entry.prefix);
    object.insert("added_by".into(), json!(added_by));
    object.insert("name".into(), json!(names.get(&entry.key)));
    object.insert("calls".into(), json!(limits.get(&entry.key)));
    object.into()
}

fn table(rows: &[ClientRow], names: &Names, limits: &Limits) -> Table {
    let mut header = vec!["organization", "role", "prefix", "key", "added by"];
    header.extend((!names.is_empty()).then_some("name"));
    header.extend((!limits.is_empty()).then_some("calls"));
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
        let name = (!names.is_empty()).then(|| names.get(&entry.key).cloned().unwrap_or_default());
        let nothing = BTreeSet::new();
        let limit =
            if entry.role == Role::Reader { Some(&nothing) } else { limits.get(&entry.key) };
        table.row(
            cells.into_iter().chain(name).chain((!limits.is_empty()).then(|| in_words(limit))),
        );
    }
    table
}
