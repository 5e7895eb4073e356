//! From the pages of an extract to its rows, and to the sentence that says what it proves.

use conclave_config::program::terminal::printable;
use conclave_config::program::words::{listed, thousands};
use conclave_config::{Attribution, date};
use conclave_protocol::call_json::{bytes, merged};
use conclave_protocol::membership::{Genesis, Member};
use conclave_protocol::past::{ChangeCause, Edge, Scope};
use conclave_protocol::receipt::extract::{ExtractError, ExtractReader};
use conclave_protocol::receipt::{AnyReceipt, Demand, description};
use conclave_protocol::types::{ClientId, Timestamp};
use conclave_sheet::{DecodedChange, HISTORY, PAST, Scratch, Sheet};
use data_encoding::BASE64;
use serde_json::{Value, json};
use std::collections::BTreeMap;
use std::io::Read;

use crate::openings::ExtractRow;
use crate::verified::named_signers;

/// The rows of an extract, while it is verified. They prove nothing until [`Self::finish`] succeeds.
pub struct ExtractRows<'a, R> {
    reader: ExtractReader<R>,
    /// Before cluster version 2, only the genesis lists the clients.
    organizations: BTreeMap<ClientId, &'a str>,
    so_far: VerifiedExtract<'a>,
}

/// An extract that was verified to its end.
pub struct VerifiedExtract<'a> {
    /// Its keys and its time.
    pub scope: Scope,
    /// The number of its rows or changes.
    pub rows: u64,
    /// The number of sealed values and inputs that it opens.
    pub disclosed: u64,
    /// The number of those that stay sealed.
    pub sealed: u64,
    /// The number of all voters.
    pub voters: usize,
    signers: Vec<Member>,
    genesis: &'a Genesis,
}

impl<'a, R: Read> ExtractRows<'a, R> {
    /// Begins to check a file, also against `pins`, which the caller has verified.
    pub fn open(
        file: R,
        genesis: &'a Genesis,
        pins: &[AnyReceipt],
        demand: &Demand,
    ) -> Result<Self, ExtractError> {
        let reader = ExtractReader::open(file, genesis, pins, demand)?;
        let (scope, signers, voters) =
            (reader.scope().clone(), reader.signers().to_vec(), reader.voters());
        Ok(Self {
            reader,
            organizations: genesis
                .clients
                .iter()
                .map(|it| (it.key, &it.organization[..]))
                .collect(),
            so_far: VerifiedExtract {
                scope,
                rows: 0,
                disclosed: 0,
                sealed: 0,
                voters,
                signers,
                genesis,
            },
        })
    }

    /// Whether it has the changes of a period, and not the rows of a date.
    pub fn is_period(&self) -> bool {
        self.so_far.scope.start.is_some()
    }

    /// An empty sheet for these rows.
    pub fn sheet(&self, files: [Box<dyn Scratch>; 2]) -> Sheet {
        Sheet::new(files, if self.is_period() { HISTORY } else { PAST })
    }

    /// The rows of the next page; `None` after the last one.
    pub fn next_page(&mut self) -> Result<Option<Vec<ExtractRow>>, ExtractError> {
        let Some((changes, openings)) = self.reader.next_page()? else { return Ok(None) };
        let (mut openings, mut rows) = (&openings[..], Vec::with_capacity(changes.len()));
        let false_opening = ExtractError::Opening(self.reader.page_number());
        for (at, mut change) in (0..).zip(changes) {
            let origin = change.origin.as_mut().filter(|it| it.cause == ChangeCause::Write);
            if let Some(origin) = origin.filter(|it| it.organization.is_none()) {
                origin.organization =
                    self.organizations.get(&origin.signer).map(|it| (*it).to_owned());
            }
            let own;
            (own, openings) =
                openings.split_at(openings.iter().take_while(|it| it.row == at).count());
            let Some(row) = ExtractRow::open(DecodedChange::new(change, true), own) else {
                return Err(false_opening);
            };
            self.so_far.rows += 1;
            self.so_far.disclosed += row.disclosed;
            self.so_far.sealed += row.sealed;
            rows.push(row);
        }
        if openings.is_empty() { Ok(Some(rows)) } else { Err(false_opening) }
    }

    /// Checks the pages that are left.
    pub fn finish(mut self) -> Result<VerifiedExtract<'a>, ExtractError> {
        while self.next_page()?.is_some() {}
        Ok(self.so_far)
    }
}

impl VerifiedExtract<'_> {
    /// The voters that have signed every page.
    pub fn signers(&self) -> impl Iterator<Item = Attribution<'_>> {
        self.signers.iter().map(|it| Attribution::of(it, self.genesis))
    }

    /// The time of its last block; 0 if it ends before the first one.
    pub fn time(&self) -> Timestamp {
        self.scope.end.before.as_ref().map_or(Timestamp(0), |it| it.timestamp)
    }

    /// What it proves, as the words before the key and those after it.
    pub fn claim(&self) -> [String; 2] {
        let Scope { is_prefix, omits_bookkeeping, start, end, .. } = &self.scope;
        let (verb, noun) = if start.is_some() { ("has", "change") } else { ("had", "row") };
        let (count, plural) = (thousands(self.rows), if self.rows == 1 { "" } else { "s" });
        let keys = if *is_prefix { "under the prefix" } else { "of the single key" };
        let when = match start {
            Some(start) => {
                format!("from {} {}", start_words(start), end_words(end, ["through", "through"]))
            }
            None => end_words(end, ["at", "after"]),
        };
        let apart = if *omits_bookkeeping {
            ", apart from the indexes of applications and the heads of their events"
        } else {
            ""
        };
        [
            format!("the ledger {verb} exactly {count} {noun}{plural} {keys} "),
            format!(" {when}{apart}"),
        ]
    }

    /// The sentence that says which keys it has, of when, how many, and who vouches for that.
    pub fn verdict(&self) -> String {
        let ([before, after], key) = (self.claim(), &self.scope.key);
        let key = str::from_utf8(key)
            .map_or_else(|_| format!("base64 {}", BASE64.encode(key)), description::quoted);
        let (founders, later) = named_signers(self.signers());
        let signers = listed(founders.into_iter().map(printable).chain(later));
        format!("It is proven that {before}{key}{after}, on the word of {signers}.")
    }

    /// All that it proves.
    pub fn to_json(&self) -> Value {
        let Scope { key, is_prefix, omits_bookkeeping, start, end } = &self.scope;
        let time = |edge: &Edge| edge.date.as_ref().map(|(time, _)| time.0);
        let facts = json!({
            "proven": true,
            "verdict": self.verdict(),
            "count": self.rows,
            "disclosed": self.disclosed,
            "sealed": self.sealed,
            "omits_bookkeeping": omits_bookkeeping,
            "first_height": start.as_ref().map(|it| it.height().next().0),
            "since_ms": start.as_ref().and_then(time),
            "height": end.height().0,
            "before_ms": time(end),
            "attested_by": Value::from_iter(self.signers().map(|it| it.to_json())),
        });
        merged([bytes(if *is_prefix { "prefix" } else { "key" }, key), facts])
    }
}

fn start_words(start: &Edge) -> String {
    match (&start.date, &start.before) {
        (Some((time, _)), _) => time_words(*time),
        (None, Some(before)) => format!("block {}", before.height.next()),
        (None, None) => "its first block".to_owned(),
    }
}

/// A date is named by its last millisecond, so that the extract of December does not speak of January.
fn end_words(end: &Edge, [of_time, of_block]: [&str; 2]) -> String {
    match (&end.date, &end.before) {
        (Some((time, _)), _) => {
            format!("{of_time} {}", time_words(Timestamp(time.0.saturating_sub(1))))
        }
        (None, Some(last)) => {
            format!("{of_block} block {} of {}", last.height, time_words(last.timestamp))
        }
        (None, None) => format!("{of_time} its start"),
    }
}

fn time_words(time: Timestamp) -> String {
    date(time).replace(":00.000Z", "Z").replace('T', " ").replace('Z', " UTC")
}
