//! `conclave lock` and `conclave elect`, which hold a lock while a command runs, or until they are interrupted.

mod holding;

use clap::Args;
use conclave_client_lib::text::insert_bytes;
use conclave_config::ExitCode;
use conclave_protocol::kv::call::{Entry, Revision};
use serde_json::{Map, Value, json};
use std::ffi::{OsStr, OsString};

use crate::cli::common::visibility::Visibility;
use crate::cli::common::{Common, closing, print_aside, sealed_values, while_read};
use crate::cli::output::{Failure, Format, Table, json_line, note};
use holding::Holding;

/// Arguments of `lock`.
#[derive(Debug, Args)]
#[command(after_help = holding::HELP)]
pub(crate) struct LockCommand {
    /// The name of the lock; its keys begin with NAME/
    name: OsString,
    #[command(flatten)]
    holding: Holding,
}

/// Arguments of `elect`.
#[derive(Debug, Args)]
#[command(after_help = holding::HELP)]
pub(crate) struct Elect {
    /// The name of the election; its keys begin with NAME/
    name: OsString,
    /// The value to publish as the leader, such as an address
    #[arg(required_unless_present = "listen")]
    proposal: Option<OsString>,
    /// Takes no part, and prints each leader with its proposal
    #[arg(short, long, conflicts_with_all = ["proposal", "ttl", "no_wait", "command"])]
    listen: bool,
    #[command(flatten)]
    visibility: Visibility,
    #[command(flatten)]
    holding: Holding,
}

impl LockCommand {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        self.holding.run(common, name_of(&self.name)?, None, &Visibility::default())
    }
}

impl Elect {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let name = name_of(&self.name)?;
        match &self.proposal {
            Some(proposal) => {
                self.holding.run(common, name, Some(proposal.as_encoded_bytes()), &self.visibility)
            }
            None => common.serve(listen(common, name)),
        }
    }
}

/// Prints each leader, and says when there is none, until the reader closes the pipe.
async fn listen(common: &Common, name: &[u8]) -> Result<ExitCode, Failure> {
    let client = common.connect()?;
    let mut leaders = client.leaders(name);
    closing(&client, async {
        // A script may take the first line for the first leader, so no line precedes that.
        let mut had_leader = false;
        loop {
            let Some(leader) = while_read(leaders.next()).await else { return Ok(ExitCode::Ok) };
            let text = if let Some(Entry { key, value, create_revision, .. }) = leader? {
                had_leader = true;
                let proposal =
                    sealed_values::visible(&value, client.protection(&key, &value, None));
                describe(common, &key, Some(proposal), create_revision)
            } else {
                note("the election has no leader");
                // The plain output is that of etcdctl, which has no line for this.
                if !had_leader || common.format(Format::Simple) != Format::Json {
                    continue;
                }
                json_line(&json!({"key": null, "value": null, "token": null}))
            };
            if !print_aside(text).await? {
                return Ok::<_, Failure>(ExitCode::Ok);
            }
        }
    })
    .await
}

/// An empty name is most likely a script's unset variable, and would claim every key that begins with a slash.
fn name_of(typed: &OsStr) -> Result<&[u8], Failure> {
    if typed.is_empty() {
        return Err(Failure::invalid("the name is empty"));
    }
    Ok(typed.as_encoded_bytes())
}

/// The holder of a lock, or a leader with its proposal, in the format that `-w` asks for.
fn describe(common: &Common, key: &[u8], proposal: Option<&[u8]>, token: Revision) -> Vec<u8> {
    match common.format(Format::Simple) {
        Format::Simple => {
            [key].into_iter().chain(proposal).flat_map(|line| [line, b"\n"].concat()).collect()
        }
        Format::Table => {
            let mut table = Table::new(&["key", "token", "value"]);
            let text = |bytes| String::from_utf8_lossy(bytes).into_owned();
            table.row([text(key), token.to_string(), text(proposal.unwrap_or_default())]);
            table.render().into_bytes()
        }
        Format::Json => {
            let mut object = Map::new();
            insert_bytes(&mut object, "key", key);
            insert_bytes(&mut object, "value", proposal.unwrap_or_default());
            object.insert("token".into(), token.0.into());
            json_line(&Value::from(object))
        }
    }
}
