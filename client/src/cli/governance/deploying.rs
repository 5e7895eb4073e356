//! The precautions before a vote that puts an application's code into force.

use clap::Args;
use conclave_config::ExitCode;
use conclave_config::home::client_config::ClientHome;
use conclave_consensus::common::types::ReplicaId;
use conclave_consensus::execution::applications::Version;
use conclave_consensus::execution::governance::{Deploy, Motion, Overview};
use std::path::PathBuf;

use super::ask;
use super::checks::SILENCE;
use crate::cli::common::{Common, closing};
use crate::cli::output::{Failure, Table, note, printable_start};
use crate::client::Client;
use crate::text::{printable, shown};

/// The most rows of a reserved prefix that an owner is shown.
const ROWS_SHOWN_MAX: u32 = 100;

/// The characters that are shown of each value.
const VALUE_SHOWN_MAX: usize = 100;

/// A voter, and the versions that its program has; `None` if it did not reply.
type Program = (ReplicaId, Option<Vec<Version>>);

/// Refuses a vote for code that a replica of this owner cannot run. Returns a warning for each other voter that cannot.
pub(super) async fn require_code(
    client: &Client,
    overview: &Overview,
    deploy: &Deploy,
) -> Result<Vec<String>, Failure> {
    let rows = client.detailed_status(SILENCE.min(client.timeout())).await?;
    let programs = overview.configuration.members.iter().map(|voter| {
        let row = rows.iter().find(|row| row.replica.member.id == voter.id);
        (voter.id, row.and_then(|row| Some(row.details.as_ref()?.applications.clone())))
    });
    let version = Version { application: deploy.application.clone(), number: deploy.version };
    let is_own = |id| overview.governance.owner_of(id) == Some(client.key());
    judge(&version, &programs.collect::<Vec<_>>(), is_own)
}

/// The reserved prefix whose rows this motion gives to an application, if it does.
pub(super) async fn taken_over(
    client: &Client,
    motion: &Motion,
) -> Result<Option<String>, Failure> {
    let Motion::Deploy(deploy) = motion else { return Ok(None) };
    let known = ask::applications(client).await?.0.remove(&deploy.application);
    Ok(known.filter(|known| known.version.is_none()).map(|known| known.prefix))
}

/// The client with which an owner, who cannot read the store, sees the rows that an application takes over.
#[derive(Debug, Default, Args)]
pub(super) struct RowReader {
    /// A client's home, with which to show the rows that an application takes over under a reserved prefix
    #[arg(long, value_name = "DIR")]
    reader: Option<PathBuf>,
}

impl RowReader {
    /// Shows the rows under this prefix, if there is one.
    pub(super) async fn show(&self, prefix: Option<&str>, common: &Common) -> Result<(), Failure> {
        let Some(prefix) = prefix else { return Ok(()) };
        let quoted = shown(prefix, 80);
        let reader = self.reader.as_ref().ok_or_else(|| {
            Failure::invalid(format!(
                "the application takes over the rows that clients wrote under {quoted}; to see them before you vote, \
                 give a client's home with --reader"
            ))
        })?;
        let home = ClientHome::load(reader)?;
        if home.cluster != common.home()?.cluster {
            return Err(Failure::invalid("--reader names the home of a client of another cluster"));
        }
        let client = common.patient(Client::connect_without_receipts(home)?);
        let (rows, more, _) =
            closing(&client, client.prefixed(prefix.as_bytes(), ROWS_SHOWN_MAX)).await?;
        let mut table = Table::new(&["key", "value"]);
        for row in &rows {
            let [key, value] = [&row.key, &row.value].map(|bytes| String::from_utf8_lossy(bytes));
            table.row([key.into_owned(), printable_start(&value, VALUE_SHOWN_MAX)]);
        }
        let rest = if more { "… and more, which `conclave get --prefix` lists" } else { "" };
        let listing = format!(
            "the application takes over the rows under {quoted}:\n{}{rest}",
            table.render()
        );
        note(listing.trim_end());
        Ok(())
    }
}

fn judge(
    version: &Version,
    programs: &[Program],
    is_own: impl Fn(ReplicaId) -> bool,
) -> Result<Vec<String>, Failure> {
    let (wanted, mut warnings) = (printable(&version.to_string()), Vec::new());
    for (id, versions) in programs {
        match versions {
            Some(versions) if versions.contains(version) => {}
            Some(_) if is_own(*id) => {
                return Err(Failure::invalid(format!(
                    "your replica {id} lacks {wanted}, and would stop if that came into force; restart it with a program \
                     that has it"
                )));
            }
            Some(_) => warnings.push(format!("replica {id} does not have {wanted} yet")),
            None if is_own(*id) => {
                let message = format!(
                    "your replica {id} does not reply, so it may lack {wanted}; start it first"
                );
                return Err(Failure::new(ExitCode::Interrupted, message));
            }
            None => {}
        }
    }
    Ok(warnings)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn an_owner_votes_only_for_code_that_each_of_its_replicas_is_known_to_have() {
        let bank = |number| Version { application: "bank".to_owned(), number };
        let programs = [
            (ReplicaId(0), Some(vec![bank(1), bank(2)])),
            (ReplicaId(1), Some(vec![bank(1)])),
            (ReplicaId(2), None),
        ];
        let vote = |own: &[u16]| judge(&bank(2), &programs, |id| own.contains(&id.0));
        assert_eq!(
            vote(&[0]).unwrap(),
            ["replica 1 does not have version 2 of the application bank yet"]
        );
        assert_eq!(vote(&[0, 1]).unwrap_err().code, ExitCode::InvalidInput);
        assert_eq!(vote(&[2]).unwrap_err().code, ExitCode::Interrupted);
    }
}
