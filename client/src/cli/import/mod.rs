//! `conclave import`: writes the records of a file to the ledger, each exactly once.

mod dry_run;
mod input;
pub mod meter;
pub mod pipeline;
mod resuming;
mod samples;
mod sealed_digest;
mod sealing;
#[cfg(test)]
mod tests;

pub(super) use input::is_progress;

use clap::Args;
use conclave_client_lib::sealing::Seals;
use conclave_client_lib::text::{shown, thousands};
use conclave_client_lib::{Client, ClientError, Committed};
use conclave_config::ExitCode;
use conclave_protocol::kv::Transaction;
use conclave_protocol::membership::Limits;
use conclave_records::{
    Header, KeySource, Layout, Options, ParsedRecord, Quotes, RecordError, Repeats, Syntax,
    parse_encoding, parse_separator,
};
use encoding_rs::Encoding;
use serde_json::{Value, json};
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};
use tokio::sync::mpsc;

use super::common::visibility::Visibility;
use super::common::{Common, run_blocking};
use super::output::{Failure, Format, print, print_json};
use input::{Input, InputOptions};
use meter::Meter;
use pipeline::{Imported, Pipeline, PipelineLimits, Stopped, overhead_of_one};
use resuming::{Checkpoint, skip};
use samples::Samples;
use sealing::Sender;

/// Transactions on their way at once.
const WINDOW: usize = 8;

/// The most bytes of one transaction, if the cluster allows as many. Larger ones would delay the commits of all
/// clients.
const TRANSACTION_BYTES_MAX: usize = 256 << 10;

/// If no record arrives for this long, those that came before are written.
const PAUSE: Duration = Duration::from_millis(500);

/// Arguments of `import`.
#[derive(Debug, Args)]
#[command(after_help = "\
CSV has a header line; each row is stored under its key column as a JSON object. JSON lines are
{\"key\":\"…\",\"value\":…} each, or key_base64 and value_base64 for bytes that are not text. A value that
is not a string is stored as it is written. With --key FIELD, any JSON objects are stored whole, each
under the value of that field. What `get --prefix -w json` and `ledger export --state` print can be
imported as well.

A file is checked to its end before its first record is written. Records are written in the order of
the file, many in one atomic transaction, and each transaction advances a progress key. So after any
interruption the ledger holds the first part of the file, and --resume continues after it; nothing
is written twice.")]
pub(super) struct Import {
    /// A file of CSV or JSON lines; - is standard input
    file: PathBuf,
    /// Continues where an earlier import of this file stopped; without it, an import starts over
    #[arg(long)]
    resume: bool,
    /// Checks the file, and the permissions if the cluster is reachable; shows who could read the first key, and writes nothing
    #[arg(long)]
    dry_run: bool,
    /// The CSV column with the key [default: the first], or the field with the key of each JSON object
    #[arg(long, value_name = "COLUMN")]
    key: Option<String>,
    /// Names the columns of a CSV file that has no header, so that its first line is a record
    #[arg(long, value_delimiter = ',', value_name = "NAME,…")]
    columns: Vec<String>,
    /// The first line of the CSV file names its columns, even if it looks like a record
    #[arg(long, conflicts_with = "columns")]
    header: bool,
    /// The meaning of quotes in CSV [default: csv, but a file whose quotes probably join several rows is refused]
    #[arg(long, value_name = "MEANING")]
    quotes: Option<Quotes>,
    /// Appends #2, #3 … to a key that appeared earlier in the file
    #[arg(long)]
    number_repeats: bool,
    /// Stores the rows as they are written, even if they look like those of `conclave export`, or like etcd's base64
    #[arg(long)]
    as_written: bool,
    /// The file's layout [default: by its name, or else by its first line]
    #[arg(long)]
    layout: Option<Layout>,
    /// The separator of CSV fields: a character, or comma, semicolon, tab, bar [default: detected from the header]
    #[arg(long, value_name = "CHARACTER", value_parser = parse_separator)]
    delimiter: Option<u8>,
    /// The text's encoding, such as windows-1252 [default: by its byte-order mark, or else UTF-8]
    #[arg(long, value_name = "NAME", value_parser = parse_encoding)]
    encoding: Option<&'static Encoding>,
    /// A prefix for every key [default: the prefix that this client may write; keys that `get -w json` printed with it stay as they are]
    #[arg(long, value_name = "TEXT")]
    prefix: Option<String>,
    #[command(flatten)]
    visibility: Visibility,
    /// Records in one transaction
    #[arg(long, default_value_t = 200, value_parser = clap::value_parser!(u16).range(1..=10_000), value_name = "N")]
    batch: u16,
    /// Names the progress key [default: the file's name]
    #[arg(long, value_name = "TEXT")]
    name: Option<String>,
}

/// The result of an import that ran to its end.
pub(in crate::cli) struct FinishedImport {
    /// Records of the file that were in the ledger before.
    skipped: u64,
    /// Later records that were left out for their lease.
    leased: u64,
    pub(in crate::cli) imported: Imported,
    key_source: Option<KeySource>,
}

impl Import {
    /// The import of a CSV file that another command starts; `key` is the column with the key.
    pub(in crate::cli) fn of(file: PathBuf, key: &str) -> Self {
        Self {
            file,
            resume: false,
            dry_run: false,
            key: Some(key.to_owned()),
            columns: Vec::new(),
            header: false,
            quotes: None,
            number_repeats: true,
            as_written: false,
            layout: Some(Layout::Csv),
            delimiter: None,
            encoding: None,
            prefix: None,
            visibility: Visibility::default(),
            batch: 200,
            name: None,
        }
    }

    /// The same import with a prefix for every key.
    pub(in crate::cli) fn with_prefix(self, prefix: &str) -> Self {
        Self { prefix: Some(prefix.to_owned()), ..self }
    }

    pub(super) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        if self.dry_run {
            return self.check_only(common).await;
        }
        let client = common.connect()?;
        let started = Instant::now();
        let imported = self.import(&client, |advice| common.if_interrupted(advice)).await;
        client.close().await;
        let FinishedImport { skipped, leased, imported, key_source } = imported?;
        if imported.transactions > 0 {
            common.written(imported.height);
        }
        let elapsed = started.elapsed();
        match common.format(Format::Simple) {
            Format::Simple | Format::Table => {
                let text = summary(skipped, imported, elapsed)
                    + &self.key_line(key_source.as_ref())
                    + &leased_line(leased);
                print(text.as_bytes())?;
            }
            Format::Json => print_json(&json!({
                "records": skipped + imported.records,
                "imported": imported.records,
                "skipped": skipped,
                "left_out_leased_keys": leased,
                "transactions": imported.transactions,
                "height": imported.height,
                "key_column": key_column(key_source.as_ref()),
                "seconds": elapsed.as_secs_f64(),
            }))?,
        }
        Ok(ExitCode::Ok)
    }

    /// The line of a summary that says where the keys come from. A wrong column, or a record that was taken for the
    /// header, shows here.
    fn key_line(&self, source: Option<&KeySource>) -> String {
        match source {
            None => String::new(),
            Some(KeySource::Field(name)) => {
                format!("the keys are from the field {}\n", shown(name, 100))
            }
            Some(KeySource::Column(name)) => {
                let header =
                    if self.columns.is_empty() { "; the first line is the header" } else { "" };
                format!("the keys are from the column {}{header}\n", shown(name, 100))
            }
        }
    }

    /// Imports the file. Before the first record is written, `begun` is called with advice for the case that the import
    /// ends early.
    pub(in crate::cli) async fn import(
        &self,
        client: &Client,
        begun: impl FnOnce(String),
    ) -> Result<FinishedImport, Failure> {
        let reading = self.reading_for(client).await?;
        let (input, samples) = open_checked(self.file.clone(), reading.clone()).await?;
        if !self.visibility.sealed_for.readers.is_empty() || client.has_encryption_key() {
            self.check_can_write(client, &samples).await?;
        }
        let checkpoint = self.checkpoint(client.prefix());
        let (visibility, seals) = (self.visibility.clone(), Arc::clone(&reading.seals));
        let sender = Arc::new(Sender::new(client, visibility, seals, checkpoint.key.clone()));
        let held = sender.read_progress().await?;
        let start = self.start(held.as_deref())?;
        if self.resume && held.is_none() {
            self.tell_nothing_found(client, &checkpoint).await?;
        }
        let meter = Meter::new(input.length());
        let (mixed, key_source) = (Arc::clone(&reading.mixed), Arc::clone(&reading.key_source));
        let finished = |(imported, leased)| FinishedImport {
            skipped: start.records,
            leased,
            imported,
            key_source: key_source.get().cloned(),
        };
        let mut records = input.stream(reading, meter.bytes());
        let (progress, sealed) = skip(Some(&sender), &mut records, &start, &self.file).await?;
        let first = records.recv().await;
        if first.is_none() && start.finished {
            return Ok(finished((Imported::default(), 0)));
        }
        let shape = PipelineLimits {
            records_max: usize::from(self.batch),
            bytes_max: TRANSACTION_BYTES_MAX.min(client.limits().request_bytes_max as usize / 2),
            window: WINDOW,
        };
        let submit = |transaction: Transaction| {
            let sender = Arc::clone(&sender);
            async move { sender.send(transaction).await }
        };
        let failed =
            |stopped| failure(&self.file, &checkpoint, &stopped, mixed.load(Ordering::Relaxed));
        let is_noted = self.resume || held.as_ref().is_none_or(|held| *held == start.encode());
        let mut pipeline = Pipeline::new(submit, checkpoint.key.clone(), shape, held, progress);
        pipeline.sealed = sealed;
        if !is_noted {
            pipeline.start_over().await.map_err(failed)?;
        }
        begun(checkpoint.how_to_go_on());
        let show = |imported: Imported| meter.show(start.records + imported.records);
        let imported = write(pipeline, &sender, first, records, show).await.map_err(failed)?;
        meter.finish();
        if checkpoint.temporary {
            // All records are written. A key that cannot be deleted takes a few bytes and does no harm.
            let _ = client.delete(&checkpoint.key).await;
        }
        Ok(finished(imported))
    }

    async fn check_can_write(&self, client: &Client, samples: &Samples) -> Result<(), Failure> {
        let writer = self.visibility.apply(client.clone());
        for key in samples.all() {
            match writer.check_can_write(key).await {
                Err(ClientError::Refused(why)) => {
                    let key = String::from_utf8_lossy(key);
                    let why = format!(
                        "{key:?} cannot be written: {why}; `conclave clients list` shows this client's role and prefix"
                    );
                    return Err(Failure::new(ExitCode::Refused, why));
                }
                checked => checked?,
            }
        }
        Ok(())
    }

    /// As [`Self::reading`], with the prefix, limits and seals that the cluster has now.
    async fn reading_for(&self, client: &Client) -> Result<InputOptions, Failure> {
        client.learn_prefix().await?;
        let in_force = (Limits::clone(&client.limits()), client.announced_list().await?);
        self.reading(client.prefix(), in_force, client.transaction_bytes_max())
    }

    /// The options for reading the records; `own` is the prefix that this client may write.
    fn reading(
        &self,
        own: &[u8],
        (limits, seals): (Limits, Arc<Seals>),
        transaction_bytes_max: usize,
    ) -> Result<InputOptions, Failure> {
        let named = self.layout.or_else(|| Layout::named(&self.file));
        let header = match self.columns.as_slice() {
            [] if self.header => Header::FirstLine,
            [] => Header::Assumed,
            names => Header::Given(names.to_vec()),
        };
        let csv = self.delimiter.is_some() || self.quotes.is_some() || header != Header::Assumed;
        if named == Some(Layout::Jsonl) && csv {
            return Err(Failure::invalid(
                "--delimiter, --quotes, --columns and --header are for CSV, and this file is read as JSON",
            ));
        }
        let layout = named.or(csv.then_some(Layout::Csv));
        let progress_key = self.checkpoint(own).key;
        let overhead = overhead_of_one(&progress_key, seals.over(&progress_key).is_some());
        Ok(InputOptions {
            options: Options {
                layout,
                key: self.key.clone(),
                encoding: self.encoding,
                syntax: Syntax { separator: self.delimiter, quotes: self.quotes, header },
                repeats: self.number_repeats.then_some(Repeats::Number),
            },
            takes_exports: self.as_written,
            prefix: self.prefix.as_ref().map_or(own, |prefix| prefix.as_bytes()).to_vec(),
            keeps_prefix: self.prefix.is_none(),
            key_source: Arc::default(),
            mixed: Arc::default(),
            limits,
            seals,
            needs_seal: !self.visibility.sealed_for.readers.is_empty(),
            closed: Vec::new(),
            record_bytes_max: transaction_bytes_max.saturating_sub(overhead),
        })
    }
}

/// Opens a file. A regular one is read to its end, so that a mistake in it is found before anything is written.
async fn open_checked(file: PathBuf, reading: InputOptions) -> Result<(Input, Samples), Failure> {
    // The check may take long. On the thread of the command it would silence the client, and replicas would close its
    // connections.
    run_blocking(move || {
        let input = Input::open(&file)?;
        let samples = if input.is_regular() { input.check(&reading)? } else { Samples::default() };
        Ok((input, samples))
    })
    .await
}

/// Passes all records to the pipeline, `first` and those that follow it. Also returns the number of those with a lease.
async fn write<F, A>(
    mut pipeline: Pipeline<F>,
    sender: &Sender,
    first: Option<Result<ParsedRecord, RecordError>>,
    mut records: mpsc::Receiver<Result<ParsedRecord, RecordError>>,
    show: impl Fn(Imported),
) -> Result<(Imported, u64), Stopped>
where
    F: Fn(Transaction) -> A,
    A: Future<Output = Result<Committed, ClientError>> + Send + 'static,
{
    let (mut next, mut leased) = (first, 0);
    while let Some(record) = next {
        let prepare = async {
            let found = record?;
            let line = found.record.line;
            let failed = |error| Stopped::Transaction { first: line, last: line, error };
            Ok::<_, Stopped>((sender.seal_of(&found).await.map_err(failed)?, found))
        };
        match prepare.await {
            Ok((seal, found)) => {
                leased += u64::from(found.is_leased);
                pipeline.push(seal.as_ref().map(|(seal, keys)| (*seal, &keys[..])), found).await?;
            }
            Err(stopped) => {
                // The records before this one are still written.
                pipeline.finish(false).await?;
                return Err(stopped);
            }
        }
        show(pipeline.imported());
        next = match records.try_recv() {
            Ok(record) => Some(record),
            Err(_) => match tokio::time::timeout(PAUSE, records.recv()).await {
                Ok(next) => next,
                Err(_) => {
                    pipeline.flush().await?;
                    records.recv().await
                }
            },
        };
    }
    Ok((pipeline.finish(true).await?, leased))
}

fn failure(file: &Path, checkpoint: &Checkpoint, stopped: &Stopped, mixed: bool) -> Failure {
    let is_unknown = matches!(stopped, Stopped::Transaction { error, .. } | Stopped::Note { error, .. } if error.is_unknown());
    let (code, advice) = match stopped {
        Stopped::Record(_) if mixed => (
            ExitCode::InvalidInput,
            "the records before this line are in the ledger already; import everything again, without --resume"
                .to_owned(),
        ),
        Stopped::Record(_) => (
            ExitCode::InvalidInput,
            format!(
                "every record before this line is in the ledger, and none after; correct the line and run \
                 again with {}",
                checkpoint.resume()
            ),
        ),
        Stopped::Transaction { error, .. } => (
            error.exit_code(),
            format!(
                "every record before these lines is in the ledger; {}",
                checkpoint.how_to_go_on()
            ),
        ),
        Stopped::Note { finished: true, error } => (
            error.exit_code(),
            format!(
                "every record is in the ledger, but not the note that says so; {}",
                checkpoint.how_to_go_on()
            ),
        ),
        Stopped::Note { finished: false, error } => {
            (error.exit_code(), "this run wrote no record; run the same command again".to_owned())
        }
        Stopped::Overtaken { .. } => {
            (ExitCode::Error, "wait for it to end, or give one of them another --name".to_owned())
        }
    };
    Failure { code, message: format!("{}: {stopped}\n  {advice}", file.display()), is_unknown }
}

/// The field `key_column` of the JSON output.
fn key_column(source: Option<&KeySource>) -> Value {
    source.map(|(KeySource::Column(name) | KeySource::Field(name))| name.as_str()).into()
}

/// The line of a summary that counts the records with a lease, if there are any.
fn leased_line(leased: u64) -> String {
    if leased == 0 {
        return String::new();
    }
    format!(
        "left out: {} with a lease, which would never expire; to import such a record, remove its field \"lease\"\n",
        thousands(leased)
    )
}

fn summary(skipped: u64, imported: Imported, elapsed: Duration) -> String {
    let mut text = format!("{} records imported", thousands(imported.records));
    if skipped > 0 {
        text.push_str(&format!(", {} were there before", thousands(skipped)));
    }
    if imported.transactions > 0 {
        text.push_str(&format!(
            "; {} transactions in {:.1} s, the last at height {}",
            thousands(imported.transactions),
            elapsed.as_secs_f64(),
            imported.height
        ));
    }
    text.push('\n');
    text
}
