//! Reads a whole selection as lines, and copies it to a file.

use conclave_client_lib::text::thousands;
use conclave_protocol::applications::omits_bookkeeping;
use conclave_protocol::frames::past_wire::CHANGES_MAX;
use conclave_protocol::past::Selection;
use conclave_sheet::{HISTORY, PAST};
use serde_json::{Value, json};

use super::line::{ChangeLine, Opener};
use super::reader::{Pages, Reader};
use crate::cli::copies::copy_source::CopySource;
use crate::cli::copies::destination::Destination;
use crate::cli::copies::spool::{Spool, SpoolOptions, decodes_events};
use crate::cli::import::meter::Meter;
use crate::cli::output::{Failure, warn};

/// The lines of a selection, up to a limit.
pub(crate) struct SelectionLines<'a> {
    pages: Pages,
    opener: Opener<'a>,
    is_period: bool,
    decodes_events: bool,
    /// The number of rows that are left out as an application's bookkeeping, if such rows are.
    bookkeeping: Option<u64>,
    limit: u64,
    meter: Meter,
    pub(crate) count: u64,
    /// Whether the limit has left out a line.
    pub(crate) more: bool,
}

impl<'a> SelectionLines<'a> {
    pub(crate) fn new(
        reader: &Reader,
        selection: &Selection,
        limit: Option<u32>,
        opener: Opener<'a>,
    ) -> Self {
        Self {
            pages: reader.pages(selection),
            opener,
            is_period: matches!(selection, Selection::Period { .. }),
            decodes_events: matches!(selection, Selection::Period { .. }),
            bookkeeping: None,
            limit: limit.map_or(u64::MAX, u64::from),
            meter: Meter::new(0),
            count: 0,
            more: false,
        }
    }

    /// The next lines; `None` after the last ones. Nothing may be shown before that.
    pub(crate) async fn next(
        &mut self,
        reader: &mut Reader,
    ) -> Result<Option<Vec<ChangeLine>>, Failure> {
        // The rows of a snapshot are proven only by its end.
        let is_done = self.more && (self.is_period || !reader.is_of_archive());
        let room = self.limit - self.count;
        // One more shows whether the limit leaves any out.
        let wanted = room.saturating_add(1).min(CHANGES_MAX.into()) as u32;
        let page = if is_done { None } else { reader.next(&mut self.pages, wanted).await? };
        let Some(mut page) = page else {
            self.meter.finish();
            return Ok(None);
        };
        if let Some(count) = &mut self.bookkeeping {
            *count += page.changes.extract_if(.., |it| it.is_bookkeeping()).count() as u64;
        }
        self.more |= page.changes.len() as u64 > room;
        page.changes.truncate(usize::try_from(room).unwrap_or(usize::MAX));
        self.count += page.changes.len() as u64;
        self.meter.show(self.count);
        Ok(Some(ChangeLine::of(page.changes, self.decodes_events, self.opener).await?))
    }
}

/// Reads a selection into a spool. Returns it, and whether the limit has left out a line.
pub(crate) async fn spooled(
    reader: &mut Reader,
    (selection, limit): (&Selection, Option<u32>),
    source: Option<&CopySource>,
    options: &SpoolOptions,
) -> Result<(Spool, bool), Failure> {
    let is_row = matches!(selection, Selection::Rows { .. });
    let mut spool = Spool::new(options, if is_row { PAST } else { HISTORY })?;
    let mut lines = SelectionLines::new(
        reader,
        selection,
        limit,
        source.map_or(Opener::Nothing, |it| Opener::Copy(it, |_| true)),
    );
    if is_row {
        let prefix = &selection.keys().from;
        (lines.decodes_events, lines.bookkeeping) =
            (decodes_events(prefix), omits_bookkeeping(prefix).then_some(0));
    }
    let mut unattributed = 0;
    while let Some(page) = lines.next(reader).await? {
        for line in page {
            let lease = line.entry.lease.filter(|_| is_row);
            if lease.is_some() && !spool.takes_leased(source, &line.entry.key).await? {
                continue;
            }
            unattributed += u64::from(line.origin.is_none());
            spool.push(
                line.copied(),
                lease,
                || line.cells(|it| reader.zone.show(it)),
                || line.fields(&reader.zone, is_row),
            )?;
        }
    }
    spool.bookkeeping = lines.bookkeeping.unwrap_or_default();
    if unattributed > 0 {
        warn(&format!(
            "rows that are older than the archive's first block, and so have no authors or times: {}; an earlier archive may have those",
            thousands(unattributed)
        ));
    }
    Ok((spool.settle().await?, lines.more))
}

/// Copies a selection, whole or not at all, and returns a summary.
pub(crate) async fn copy(
    reader: &mut Reader,
    selection: &Selection,
    limit: Option<u32>,
    source: Option<&CopySource>,
    destination: &Destination,
) -> Result<Value, Failure> {
    let (spool, more) = spooled(reader, (selection, limit), source, &destination.options).await?;
    let mut summary = json!({
        "count": spool.count,
        "height": selection.height().0,
        "incomplete": spool.incomplete(),
        "mark": reader.mark().to_string(),
    });
    if let Some(from) = selection.first_place() {
        summary["first_height"] = from.position.height.0.into();
        summary["more"] = more.into();
        summary["full_blocks"] = json!(reader.full_blocks);
    } else {
        summary["left_out_leased_keys"] = spool.leased.into();
        summary["left_out_bookkeeping"] = spool.bookkeeping.into();
    }
    destination.write(spool, source).await?;
    Ok(summary)
}
