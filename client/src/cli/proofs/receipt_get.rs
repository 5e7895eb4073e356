//! `conclave receipt get`: the receipt of any version of a key, from a running cluster or an archive.

use clap::Args;
use conclave_client_lib::browse::{BrowseError, Browser, Change, HistoryOptions};
use conclave_client_lib::text::insert_bytes;
use conclave_config::ExitCode;
use conclave_crypto::envelope::is_marked;
use conclave_protocol::key_changes::KeyChange;
use conclave_protocol::receipt::Facts;
use conclave_protocol::types::Sequence;
use serde_json::Value;
use std::ffi::OsString;
use std::path::PathBuf;

use super::archived::Archived;
use super::browsing::{author_text, gap_text, no_key, quoted, suspects_json, warn_of_suspects};
use super::history::{change_json, last_delete};
use crate::cli::common::archive_option::{ArchiveOption, ArchiveSource};
use crate::cli::common::disclosing::Labels;
use crate::cli::common::typed::Typed;
use crate::cli::common::write_out;
use crate::cli::common::{Common, closing, require_proofs, run_blocking};
use crate::cli::output::{Failure, Format, print, print_json, printable, warn};

/// Arguments of `receipt get`.
#[derive(Debug, Args)]
#[command(mut_arg("archive", |it| it.requires("height").conflicts_with("disclose")))]
pub(crate) struct GetReceipt {
    /// Which key
    key: OsString,
    /// This version of the key [default: the newest one]
    #[arg(long, value_name = "N", value_parser = clap::value_parser!(u64).range(1..))]
    version: Option<u64>,
    /// The key's last change in this block, which may be a delete or a version before one; --archive needs it
    #[arg(long, value_name = "H")]
    height: Option<u64>,
    /// The change by this request of that block, as `history --prefix` numbers it
    #[arg(long, value_name = "I", requires = "height")]
    index: Option<u32>,
    /// The file to write; - is standard output
    #[arg(long, value_name = "FILE")]
    out: PathBuf,
    /// Adds the plaintext of this sealed value, or of a sealed input in it; it reveals no other value
    #[arg(long)]
    disclose: bool,
    /// Writes the receipt even if no checkpoint proves the organization or the application's version
    #[arg(long)]
    accept_incomplete: bool,
    #[command(flatten)]
    archive: ArchiveOption,
    #[command(flatten)]
    labels: Labels,
    #[command(flatten)]
    typed: Typed,
}

impl GetReceipt {
    pub(crate) async fn run(self, common: &Common) -> Result<ExitCode, Failure> {
        let key = self.typed.key(&self.key)?;
        if let Some((source, height)) = self.archive.source(common)?.zip(self.height) {
            let Archived { change, text } = self.in_archive(source, &key, Sequence(height)).await?;
            return self.finish(common, &key, change, text, Value::Array(Vec::new())).await;
        }
        let client = common.connect()?.with_envelopes();
        require_proofs(client.genesis(), "receipts")?;
        let fetch = async {
            let mut browser = Browser::open(&client).await?;
            let change = match self.height {
                Some(height) => self.in_block(&mut browser, &key, Sequence(height)).await?,
                None => self.in_history(&mut browser, &key).await?,
            };
            let receipt = browser.fetch_receipt(change.position).await?;
            let text = match &change.change {
                _ if !self.disclose => receipt.receipt.to_portable_json(),
                KeyChange::Put { value, .. } => {
                    self.labels.disclose(&client, receipt.receipt.clone(), (&key, value)).await?
                }
                KeyChange::Delete => {
                    return Err(BrowseError::NotFound(
                        "that change is a delete, which has no value to disclose".to_owned(),
                    ));
                }
            };
            Ok::<_, BrowseError>((browser, change, receipt, text))
        };
        let (browser, mut change, fetched, text) = closing(&client, fetch).await?;
        warn_of_suspects(&browser);
        if let Some(why) = &fetched.incomplete {
            let lack = format!(
                "the receipt proves no application's version, and an organization only if the genesis lists the \
                 client: {why}"
            );
            if !self.accept_incomplete {
                return Err(Failure::new(
                    ExitCode::Unreachable,
                    format!(
                        "nothing was written, because {lack}\n  try again, or accept that with --accept-incomplete"
                    ),
                ));
            }
            warn(&lack);
        }
        if common.format(Format::Simple) != Format::Json {
            // The sentence names no more than the file proves.
            let facts = fetched.receipt.verify(client.genesis(), &[]);
            let author = &mut change.author;
            (author.name, author.replica) = (None, None);
            author
                .organization
                .take_if(|_| !matches!(facts, Ok(Facts::Request(it)) if it.organization.is_some()));
        }
        self.finish(common, &key, change, text, suspects_json(&browser)).await
    }

    /// Writes the receipt, and says what it proves.
    async fn finish(
        &self,
        common: &Common,
        key: &[u8],
        change: Change,
        text: String,
        suspects: Value,
    ) -> Result<ExitCode, Failure> {
        if !write_out(&self.out, text.into_bytes()).await? {
            return Ok(ExitCode::Ok);
        }
        if common.format(Format::Simple) == Format::Json {
            let mut object = change_json(&change);
            insert_bytes(&mut object, "key", key);
            object.insert("suspects".into(), suspects);
            print_json(&Value::from(object))?;
        } else {
            let version = change.change.version();
            let did = version.map_or("deleted".to_owned(), |it| format!("wrote version {it} of"));
            let (file, author) = (self.out.display(), printable(&author_text(&change.author)));
            let (key, height) = (quoted(key), change.position.height);
            let more = match &change.change {
                _ if !self.disclose => "",
                KeyChange::Put { value, .. } if !is_marked(value) => {
                    ", and discloses one sealed input"
                }
                KeyChange::Put { .. } | KeyChange::Delete => ", and discloses its value",
            };
            print(
                format!("{file} proves that {author} {did} {key} in block {height}{more}\n")
                    .as_bytes(),
            )?;
        }
        Ok(ExitCode::Ok)
    }

    async fn in_block(
        &self,
        browser: &mut Browser,
        key: &[u8],
        height: Sequence,
    ) -> Result<Change, BrowseError> {
        let mut changes = browser.changes_in(key, height).await?.into_iter();
        let is_meant = self.is_meant();
        changes
            .find(|it| is_meant(it.position.index, it.change.version()))
            .ok_or_else(|| self.not_in_block(key, height))
    }

    async fn in_archive(
        &self,
        source: ArchiveSource,
        key: &[u8],
        height: Sequence,
    ) -> Result<Archived, Failure> {
        require_proofs(&source.genesis, "receipts")?;
        let (wanted, is_meant) = (key.to_vec(), self.is_meant());
        let found = run_blocking(move || source.receipt((&wanted, height), is_meant));
        Ok(found.await?.ok_or_else(|| self.not_in_block(key, height))?)
    }

    /// Tells by its index and version whether a change of the block is meant.
    fn is_meant(&self) -> impl Fn(u32, Option<u64>) -> bool + use<> {
        let Self { index: wanted_index, version: wanted, .. } = *self;
        move |index, version| {
            wanted_index.is_none_or(|it| it == index) && (wanted.is_none() || version == wanted)
        }
    }

    fn not_in_block(&self, key: &[u8], height: Sequence) -> BrowseError {
        let did = self.version.map_or("change".to_owned(), |it| format!("write version {it} of"));
        let request = self.index.map(|index| format!("request {index} of ")).unwrap_or_default();
        BrowseError::NotFound(format!("{request}block {height} did not {did} {}", quoted(key)))
    }

    async fn in_history(&self, browser: &mut Browser, key: &[u8]) -> Result<Change, BrowseError> {
        let mut options = HistoryOptions::default();
        options.versions_max = if self.version.is_some() { u64::MAX } else { 1 };
        options.oldest_version = self.version.unwrap_or(1);
        let is_needed = |it: &Change| {
            self.version.zip(it.change.version()).is_none_or(|(one, other)| one == other)
        };
        let keep = |change| Some(change).filter(is_needed);
        let mut history = browser.history_keeping(key, options, keep).await?;
        if history.version == 0 {
            return Err(no_key(key, last_delete(&history).map(|it| it.position.height)));
        }
        if let Some(gap) = &history.gap {
            let error =
                if gap.is_permanent { BrowseError::NotFound } else { BrowseError::Unavailable };
            return Err(error(gap_text(gap)));
        }
        history.current.pop().ok_or_else(|| {
            let (key, newest) = (quoted(key), history.version);
            BrowseError::NotFound(format!("the key {key} is only at version {newest}"))
        })
    }
}
