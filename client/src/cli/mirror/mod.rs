//! `conclave mirror`.
//!
//! All progress lives in the database, and changes in the same transaction as the rows. So every failure has the same remedy:
//! connect again, and go on from what the database says.

mod certificate;
mod claim;
mod connection;
mod error;
mod follower;
mod history;
mod history_table;
mod row;
mod settings;
mod table;
mod tls;

use clap::Args;
use conclave_config::ExitCode;
use std::ffi::OsString;
use std::time::Duration;

use crate::cli::common::observer::connect_or_observe;
use crate::cli::common::{Common, closing};
use crate::cli::copies::copy_source::{CopySource, Decryption};
use crate::cli::output::{Failure, note, warn};
use crate::cli::past::{When, Zone};
use claim::{Name, TableClaim};
use error::Error;
use follower::Follower;
use history::Historian;
use history_table::HistoryTable;
use settings::Settings;
use table::Table;

/// The pause between two attempts during an outage.
const RETRY: Duration = Duration::from_secs(1);

/// Arguments of `mirror`.
#[derive(Debug, Args)]
#[command(
    after_help = "Runs until it is interrupted. Once it has reached both sides, it waits through an outage of either."
)]
pub(crate) struct Mirror {
    /// The beginning of the keys, such as invoices/inv/rows/
    prefix: OsString,
    /// The database: postgresql://USER@HOST/NAME, or keywords as in 'service=reports'. PGPASSWORD, PGSSLMODE and the like supply what it leaves out
    #[arg(long, value_name = "URL")]
    to: String,
    /// The table, as NAME or SCHEMA.NAME [default: the prefix, as in invoices_inv_rows]
    #[arg(long, value_name = "NAME", value_parser = Name::parse)]
    table: Option<Name>,
    /// Keeps every change, with its time and author, in the table NAME_history, in place of the present rows
    #[arg(long)]
    history: bool,
    /// Begins a new history at the start of this month (2026-03) or day (2026-03-01), at this time, at block:N, or now [default: the first block]
    #[arg(long, value_name = "WHEN", requires = "history", value_parser = When::parse)]
    since: Option<When>,
    /// The time zone of --since, such as Europe/Berlin [default: UTC]
    #[arg(long, value_name = "ZONE", requires = "since", value_parser = Zone::parse)]
    zone: Option<Zone>,
    /// Reads the history from this observer alone, and trusts its replies
    #[arg(long, value_name = "ID", requires = "history")]
    observer: Option<u16>,
    #[command(flatten)]
    decryption: Decryption,
    /// Sends decrypted rows to another machine even if its certificate is not verified
    #[arg(long, requires = "decrypt")]
    allow_unverified_server: bool,
    /// Goes on past a full block, which may not list all keys whose lease ended in it
    #[arg(long, requires = "history")]
    accept_incomplete: bool,
    /// Reads all keys or changes again, also if the ledger went back
    #[arg(long)]
    reload: bool,
    /// Ends when the table is current
    #[arg(long)]
    no_follow: bool,
}

/// The state that a mirror keeps between attempts.
#[derive(Default)]
struct Attempts {
    /// Whether it has ever reached both sides. A failure before that is more likely a mistake than an outage.
    has_started: bool,
    /// The outage that it has reported.
    reported: Option<String>,
}

impl Mirror {
    pub(crate) fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let settings =
            Settings::new(&self.to, |name| std::env::var(name).ok()).map_err(Failure::invalid)?;
        if self.decryption.decrypt && !self.allow_unverified_server {
            settings.check_verified().map_err(Failure::invalid)?;
        }
        let name = self
            .table
            .clone()
            .map_or_else(|| Name::of_prefix(self.prefix.as_encoded_bytes()), Ok)
            .and_then(|name| if self.history { name.of_history() } else { Ok(name) })
            .map_err(Failure::invalid)?;
        let no_follow = self.no_follow;
        let mirror = async {
            let source = CopySource::new(
                &connect_or_observe(common, self.observer).await?,
                self.prefix.as_encoded_bytes().to_vec(),
                self.decryption.clone(),
            );
            closing(&source.client, self.persist(&source, &settings, &name))
                .await
                .map(|()| ExitCode::Ok)
        };
        if no_follow { common.block_on(mirror) } else { common.serve(mirror) }
    }

    async fn persist(
        mut self,
        source: &CopySource,
        settings: &Settings,
        name: &Name,
    ) -> Result<(), Failure> {
        source.check_keys().await?;
        let mut attempts = Attempts::default();
        loop {
            match self.attempt(source, settings, name, &mut attempts).await {
                Ok(()) => return Ok(()),
                Err(Error::Outage(Failure { message, .. }))
                    if attempts.has_started && !self.no_follow =>
                {
                    if attempts.reported.as_ref() != Some(&message) {
                        warn(&format!("the mirror waits: {message}"));
                    }
                    attempts.reported = Some(message);
                    tokio::time::sleep(RETRY).await;
                }
                Err(Error::Outage(failure) | Error::Fatal(failure)) => return Err(failure),
            }
        }
    }

    async fn attempt(
        &mut self,
        source: &CopySource,
        settings: &Settings,
        name: &Name,
        attempts: &mut Attempts,
    ) -> Result<(), Error> {
        let claim = TableClaim::take(connection::open(settings).await?, name, source).await?;
        if self.history {
            let since = self.since.map(|it| it.start(&self.zone.clone().unwrap_or_default()));
            let since = since.transpose().map_err(|it| Error::Fatal(Failure::invalid(it)))?;
            let mut historian = Historian::new(
                source,
                HistoryTable::open(claim, source).await?,
                since,
                self.reload,
            )
            .await?;
            historian.allows_incomplete = self.accept_incomplete;
            // A reload that is interrupted goes on where it was.
            (attempts.has_started, self.reload) = (true, false);
            let height = historian.catch_up().await?;
            attempts.reported = None;
            note(&format!("the table {name} is current, at block {height}"));
            return if self.no_follow { Ok(()) } else { historian.follow().await };
        }
        let table = Table::open(claim, source).await?;
        let mut follower = Follower::new(source, table, self.reload).await?;
        attempts.has_started = true;
        let revision = follower.catch_up().await?;
        (self.reload, attempts.reported) = (false, None);
        note(&format!("the table {name} is current, at revision {revision}"));
        if self.no_follow { Ok(()) } else { follower.follow().await }
    }
}
