//! Reads the rows of an extract, adds up one of their fields, and makes their sheet.

use conclave_config::program::words::{counted_remarks, thousands};
use conclave_protocol::receipt::description;
use conclave_protocol::receipt::extract::{ExtractError, FORMAT_PREFIX};
use conclave_sheet::{Sheet, TOO_WIDE};
use conclave_verdict::{ExtractRows, VerifiedExtract};
use std::io::Cursor;

use crate::report::{Line, PageReport, Section, Span, spans};
use crate::sum::Sum;

/// The largest extract. A sheet with many columns may still exhaust the memory, and the page then points to the command.
pub(crate) const BYTES_MAX: usize = 256 << 20;

const IN_MEMORY: &str = "memory can be written";

/// Whether a file with this start is meant to be an extract.
pub(crate) fn is_in(start: &[u8]) -> bool {
    start.starts_with(FORMAT_PREFIX)
}

/// Checks all rows, and returns the parts of the report that describe them. `field` is empty unless it is to be added up.
pub(crate) fn read<'a>(
    mut rows: ExtractRows<'a, &[u8]>,
    field: &str,
    (saves, accepts_incomplete): (bool, bool),
) -> Result<(VerifiedExtract<'a>, PageReport), ExtractError> {
    let memory = || Box::new(Cursor::new(Vec::new()));
    let (mut sheet, mut sum) = (
        saves.then(|| rows.sheet([memory(), memory()])),
        (!field.is_empty()).then(|| Sum::of(field, rows.is_period())),
    );
    while let Some(page) = rows.next_page()? {
        for row in page {
            sheet.iter_mut().for_each(|sheet| row.push_to(sheet).expect(IN_MEMORY));
            sum.iter_mut().for_each(|sum| sum.add(&row));
        }
    }
    let (verified, mut report) =
        (rows.finish()?, PageReport { has_rows: true, ..PageReport::default() });
    let mut add = |title, lines| report.sections.push(Section { title, lines });
    let (first, last) =
        (verified.scope.start.as_ref().map(|it| it.height().next()), verified.scope.end.height());
    add(
        "When",
        vec![spans![match first {
            Some(first) if first > last => "The ledger has no block in this period.".to_owned(),
            Some(first) =>
                format!("Blocks {first} to {last}. Times are in UTC, by the ledger’s clock."),
            None => format!("After block {last}. Times are in UTC, by the ledger’s clock."),
        }]],
    );
    if verified.disclosed + verified.sealed > 0 {
        let (disclosed, sealed) = (thousands(verified.disclosed), thousands(verified.sealed));
        add(
            "Sealed values",
            vec![spans![format!("Disclosed and proven: {disclosed}. Still sealed: {sealed}.")]],
        );
    }
    sum.into_iter().for_each(|sum| add("Sum", sum.lines()));
    sheet
        .into_iter()
        .for_each(|sheet| add("The sheet", save(sheet, accepts_incomplete, &mut report.sheet)));
    report.account = format!("{}\n", verified.verdict());
    for signer in verified.signers() {
        report.account += &format!("attested by: {}\n", description::quoted(&signer.to_string()));
    }
    report.limits = vec![
        "That a row says what is true.",
        "Anything about other keys or another time. Check that those above are the ones you asked for.",
    ];
    Ok((verified, report))
}

/// Writes a sheet, and returns what its reader should know.
fn save(mut sheet: Sheet, accepts_incomplete: bool, out: &mut Vec<u8>) -> Vec<Line> {
    if sheet.settle().expect(IN_MEMORY) && !accepts_incomplete {
        let advice = ". The last box under “Demand more signers” saves it anyway.";
        return vec![spans![Span::Alarm("It was not saved"), ", because ", TOO_WIDE, advice]];
    }
    let remarks = counted_remarks(sheet.remarks())
        .into_iter()
        .map(|it| spans![Span::Alarm("Warning: "), it, "."]);
    sheet.finish(out).expect(IN_MEMORY);
    [spans!["It is among your downloads."]].into_iter().chain(remarks).collect()
}
