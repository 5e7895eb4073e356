//! The routes of the keys at a date, and of the changes of a period.

use conclave_client_lib::sealing::Protection;
use conclave_config::ExitCode;
use conclave_protocol::past::{Change, ChangePlace, Cursor, Selection};
use conclave_protocol::types::Sequence;
use serde_json::{Value, json};
use std::time::{Duration, Instant};

use super::Api;
use super::pages::{Paging, WRONG_AFTER, next_text};
use super::parameters::Parameters;
use super::problem::{Problem, ProblemKind};
use crate::cli::output::Failure;
use crate::cli::past::{ChangeLine, Opener, Reader, Span, When, Zone};

/// A response ends early at so many bytes of keys and values, or after this time.
const BYTES_MAX: usize = 4 << 20;
const TIME_MAX: Duration = Duration::from_secs(2);

/// A request for one page.
pub(super) struct PastPageRequest {
    pub paging: Paging,
    span: Span,
    zone: Zone,
    /// Whether a period may include a block that may lack deletes.
    allows_incomplete: bool,
}

/// The height that the first page has found, which keeps `now` from moving, and where the next page begins.
type After = (Sequence, Cursor);

impl PastPageRequest {
    pub(super) fn rows(query: &mut Parameters<'_>) -> Result<Self, Problem> {
        let at = query.literal("at", When::parse)?.unwrap_or(When::Now);
        Self::new(query, Span::At(at))
    }

    pub(super) fn period(query: &mut Parameters<'_>) -> Result<Self, Problem> {
        let span = Span::Period(
            query.literal("since", When::parse)?,
            query.literal("until", When::parse)?,
        );
        Ok(Self { allows_incomplete: query.flag("accept_incomplete")?, ..Self::new(query, span)? })
    }

    fn new(query: &mut Parameters<'_>, span: Span) -> Result<Self, Problem> {
        let paging = Paging::of(query)?;
        let zone = query.literal("zone", Zone::parse)?.unwrap_or_default();
        Ok(Self { paging, span, zone, allows_incomplete: false })
    }

    async fn selection(
        self,
        after: Option<After>,
        reader: &mut Reader,
    ) -> Result<Selection, Failure> {
        let Self { paging: Paging { keys, .. }, span, .. } = self;
        let Some((height, cursor)) = after else {
            return reader.select(keys, span).await;
        };
        let (whole, end) = match span {
            Span::At(at) => (Selection::Rows { keys, at: height }, Some(at)),
            Span::Period(_, until) => {
                (Selection::Period { keys, from: ChangePlace::default(), through: height }, until)
            }
        };
        whole
            .rest(&cursor)
            .filter(|_| !matches!(end, Some(When::Block(named)) if named != height))
            .ok_or_else(|| Failure::invalid(WRONG_AFTER))
    }
}

impl Api {
    pub(super) async fn past(&self, asked: PastPageRequest) -> Result<String, Problem> {
        let after = asked.paging.cursor()?;
        let _turn = self.large.acquire().await;
        let (limit, is_row, start) =
            (asked.paging.limit as usize, matches!(asked.span, Span::At(_)), Instant::now());
        let is_one_value = is_row && asked.paging.keys.single().is_some();
        let mut reader =
            Reader::of_cluster(&self.client, asked.zone.clone()).await.map_err(problem)?;
        reader.allows_incomplete = asked.allows_incomplete;
        let selection = asked.selection(after, &mut reader).await.map_err(problem)?;
        let (mut pages, mut items, mut bytes, mut next) =
            (reader.pages(&selection), Vec::<Value>::new(), 0, None);
        while let Some(page) =
            reader.next(&mut pages, (limit - items.len()) as u32).await.map_err(problem)?
        {
            bytes += page.changes.iter().map(Change::bytes).sum::<usize>();
            next = page.next;
            let lines = ChangeLine::of(page.changes, !is_row, Opener::Values(&self.client)).await?;
            // A program must not take an envelope for the value.
            for line in lines
                .iter()
                .filter(|it| is_one_value && it.inputs.protection == Protection::Unreadable)
            {
                self.client.open(&line.entry.key, &line.entry.value).await?;
            }
            items.extend(lines.iter().map(|line| Value::from(line.json(&reader.zone, is_row))));
            if items.len() >= limit || bytes >= BYTES_MAX || start.elapsed() >= TIME_MAX {
                break;
            }
        }
        let next = next.map(|cursor| next_text(&(selection.height(), cursor)));
        let mut json = json!({"height": selection.height().0, "mark": reader.mark().to_string(), "next": next, "warnings": reader.warnings()});
        json[if is_row { "entries" } else { "changes" }] = items.into();
        Ok(json.to_string())
    }
}

pub(super) fn problem(Failure { code, message, .. }: Failure) -> Problem {
    let cause = if code == ExitCode::InvalidInput {
        ProblemKind::Malformed
    } else if code == ExitCode::Error {
        ProblemKind::OutOfReach
    } else {
        ProblemKind::Unavailable
    };
    cause.because(message)
}
