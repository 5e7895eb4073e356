//! The records of a CSV file: a header, then a record in each row.
//!
//! Spreadsheets add things that are not data: empty rows, rows of dashes, an unnamed column at the end, titles, units and sums.
//! Whatever certainly holds no data is left out. A row that is imported but is probably not a record gets a note. A row that
//! cannot be right ends the records with an error that names the cause.

use conclave_client_lib::text::shown;
use serde::ser::{SerializeMap as _, Serializer as _};
use std::collections::HashSet;

use super::dialect::{Dialect, dialect};
use super::guesses::{Doubt, header_is_record, quotes_join_rows};
use super::quoting::{RowLines, StrictQuotes};
use super::record::{ParsedRecord, Record, RecordError};
use super::sample::Sample;
use super::syntax::{Header, Quotes, Syntax, find_name};

/// The most fields of a row: four times as many as a spreadsheet has.
const COLUMNS_MAX: usize = 65_536;

/// Texts in the key column of a row of sums, in the languages that users' spreadsheets have had so far.
const SUMS: [&str; 10] = [
    "total",
    "totals",
    "grand total",
    "subtotal",
    "sum",
    "summe",
    "gesamt",
    "somme",
    "totaal",
    "suma",
];

/// The rows of a CSV file after its header.
pub(super) struct CsvRows {
    reader: csv::Reader<StrictQuotes>,
    lines: RowLines,
    separator: u8,
    syntax: Syntax,
    columns: Vec<String>,
    header_line: u64,
    key_column: usize,
    /// Whether no row became a record yet.
    first: bool,
}

impl CsvRows {
    /// Reads the header. `key` is the name of the column with the key.
    pub(super) fn open(
        mut text: Sample,
        key: Option<&str>,
        syntax: &Syntax,
    ) -> Result<Self, RecordError> {
        let (named, bytes) = separator_line(text.look(1)?);
        text.skip(bytes);
        let quoting = syntax.quotes != Some(Quotes::None);
        let Dialect { separator, spaced } =
            dialect(&mut text, syntax.separator.or(named), quoting)?;
        let first_line = if bytes > 0 { 2 } else { 1 };
        let input =
            StrictQuotes::new(text.into_text(), separator, spaced, first_line).quoting(quoting);
        let lines = input.rows();
        let reader = csv::ReaderBuilder::new()
            .delimiter(separator)
            .quoting(quoting)
            .flexible(true)
            .has_headers(false)
            .from_reader(input);
        let mut rows = Self {
            reader,
            lines,
            separator,
            syntax: syntax.clone(),
            columns: Vec::new(),
            header_line: 0,
            key_column: 0,
            first: true,
        };
        let header = match &syntax.header {
            Header::Given(names) => Some((first_line, names.iter().collect())),
            Header::Assumed | Header::FirstLine => rows.next_row()?,
        };
        let Some((line, header)) = header else {
            return Err(RecordError::new(1, "expected a header line, found an empty file"));
        };
        rows.header_line = line;
        rows.take_header(&header)?;
        rows.key_column = match key {
            None => 0,
            Some(name) => rows.column(name)?,
        };
        // Whoever names a column of the first line has said that it is a header.
        if key.is_some() && syntax.header == Header::Assumed {
            rows.syntax.header = Header::FirstLine;
        }
        Ok(rows)
    }

    /// The name of the column with the key.
    pub(super) fn key_column(&self) -> &str {
        &self.columns[self.key_column]
    }

    fn take_header(&mut self, header: &csv::ByteRecord) -> Result<(), RecordError> {
        let header = csv::StringRecord::from_byte_record(header.clone())
            .map_err(|_| RecordError::new(self.header_line, not_utf8("the header")))?;
        let mut columns: Vec<String> = header.iter().map(|name| name.trim().to_owned()).collect();
        // A separator at the end of each row makes a column without a name.
        while columns.len() > 1 && columns.last().is_some_and(String::is_empty) {
            columns.pop();
        }
        let mut seen = HashSet::new();
        for column in &columns {
            if !seen.insert(column) {
                let reason = format!(
                    "the header names '{column}' twice; if this is a line of titles, remove the lines above \
                     the column names; if the file has no header, name its columns with --columns"
                );
                return Err(RecordError::new(self.header_line, reason));
            }
        }
        self.columns = columns;
        Ok(())
    }

    fn column(&self, name: &str) -> Result<usize, RecordError> {
        find_name(self.columns.iter(), name).ok_or_else(|| {
            let columns = self.columns.join("', '");
            let reason = format!("there is no column '{name}'; the header has '{columns}'");
            RecordError::new(self.header_line, reason)
        })
    }

    /// The next row that is not blank, with its line.
    fn next_row(&mut self) -> Result<Option<(u64, csv::ByteRecord)>, RecordError> {
        let mut row = csv::ByteRecord::new();
        loop {
            let found = self.reader.read_byte_record(&mut row).map_err(RecordError::from)?;
            let line = self.lines.borrow_mut().pop_front().unwrap_or(self.header_line);
            if !found {
                return Ok(None);
            }
            if row.len() > COLUMNS_MAX {
                let reason = format!(
                    "a row has more than {COLUMNS_MAX} columns; check the separator and the line ends"
                );
                return Err(RecordError::new(line, reason));
            }
            if row.iter().any(|field| !field.trim_ascii().is_empty()) {
                return Ok(Some((line, row)));
            }
        }
    }

    /// The next record.
    pub(super) fn next(&mut self) -> Result<Option<ParsedRecord>, RecordError> {
        while let Some((line, row)) = self.next_row()? {
            let rule = is_rule(&row);
            if rule && row.len() != self.columns.len() {
                continue;
            }
            let row = csv::StringRecord::from_byte_record(row).map_err(|error| {
                let column =
                    self.columns.get(error.utf8_error().field()).map_or("?", String::as_str);
                RecordError::new(line, not_utf8(&format!("the column '{column}'")))
            })?;
            self.check(line, &row)?;
            let doubt = self.check_header(&row)?.or(self.check_quotes(line, &row)?);
            let key = row[self.key_column].as_bytes().to_vec();
            let value = row_as_json(&self.columns, row.iter());
            let mut found = ParsedRecord::new(Record { line, key, value });
            found.is_data = !rule;
            found.note = doubt.or_else(|| self.note(&row, rule));
            self.first = false;
            return Ok(Some(found));
        }
        Ok(None)
    }

    fn check(&self, line: u64, row: &csv::StringRecord) -> Result<(), RecordError> {
        if row.as_slice().contains('\0') {
            let reason = "a NUL character shows that the file is damaged here, or goes on in another encoding; export it again";
            return Err(RecordError::new(line, reason));
        }
        if row[0].starts_with('\u{feff}') {
            let reason = "a byte order mark shows that another file begins here; import each file on its own";
            return Err(RecordError::new(line, reason));
        }
        let columns = self.columns.len();
        let beyond = row.iter().skip(columns).any(|field| !field.trim().is_empty());
        if row.len() < columns || beyond {
            let mut reason = format!("expected {columns} columns, found {}", row.len());
            if matches!(self.syntax.header, Header::Given(_)) {
                reason.push_str("; --columns has to name each column of the file");
            } else if self.first {
                reason.push_str(&format!(
                    "; the column names are taken from line {}: remove the lines above the real ones, or name \
                     the separator with --delimiter",
                    self.header_line
                ));
            }
            return Err(RecordError::new(line, reason));
        }
        if row[self.key_column].is_empty() {
            let column = &self.columns[self.key_column];
            let reason = format!(
                "the key is empty, that is the column '{column}'; remove a row of units or sums, or name another \
                 column with --key"
            );
            return Err(RecordError::new(line, reason));
        }
        Ok(())
    }

    /// Refuses a file whose first line is probably a record, or returns a note if it may be one.
    fn check_header(&self, row: &csv::StringRecord) -> Result<Option<String>, RecordError> {
        if !self.first || self.syntax.header != Header::Assumed {
            return Ok(None);
        }
        let advice = "if the file has no header, name its columns with --columns; if it has one, add --header";
        match header_is_record(&self.columns, row) {
            None => Ok(None),
            Some(Doubt::Slight) => Ok(Some(format!(
                "line {} resembles this record, but is taken for the header and not imported; {advice}",
                self.header_line
            ))),
            Some(Doubt::Strong) => {
                let name = shown(self.key_column(), 60);
                let reason =
                    format!("{name} looks like a key and not like the name of a column; {advice}");
                Err(RecordError::new(self.header_line, reason))
            }
        }
    }

    /// Refuses a row that is probably several rows joined by quotes, or returns a note if it may be.
    fn check_quotes(
        &self,
        line: u64,
        row: &csv::StringRecord,
    ) -> Result<Option<String>, RecordError> {
        if self.syntax.quotes.is_some() {
            return Ok(None);
        }
        let text = "quotes join this line and the next into one record, although each line could be a record of its own; \
                    add --quotes none if quotes are text in this file, or --quotes csv if they enclose fields";
        match quotes_join_rows(row, self.separator) {
            None => Ok(None),
            Some(Doubt::Slight) => Ok(Some(text.to_owned())),
            Some(Doubt::Strong) => Err(RecordError::new(line, text)),
        }
    }

    /// A note for the user if this row does not look like a record.
    fn note(&self, row: &csv::StringRecord, rule: bool) -> Option<String> {
        let key = row[self.key_column].trim();
        let word = key.trim_end_matches(':').to_lowercase();
        let bracketed = |field: &str| {
            field.is_empty()
                || (field.starts_with('[') && field.ends_with(']'))
                || (field.starts_with('(') && field.ends_with(')'))
        };
        if rule {
            Some("a row of dashes is left out".to_owned())
        } else if SUMS.contains(&word.as_str()) {
            Some(format!("'{key}' looks like a row of sums, and is imported like any other record"))
        } else if self.first && row.len() > 1 && row.iter().all(|field| bracketed(field.trim())) {
            Some("this looks like a row of units, and is imported like any other record".to_owned())
        } else if row[self.key_column] != *row[self.key_column].trim() {
            Some(format!(
                "the key '{}' begins or ends with a space, which is kept",
                &row[self.key_column]
            ))
        } else {
            None
        }
    }
}

/// Reads a first line such as `sep=;`, which tells Excel the separator. Returns the separator and the length of that
/// line.
fn separator_line(start: &[u8]) -> (Option<u8>, usize) {
    let end = start.iter().position(|byte| matches!(byte, b'\r' | b'\n')).unwrap_or(start.len());
    let (line, rest) = start.split_at(end);
    let line = line.strip_prefix(b"\"").and_then(|line| line.strip_suffix(b"\"")).unwrap_or(line);
    match line {
        [s, e, p, b'=', separator]
            if [*s, *e, *p].eq_ignore_ascii_case(b"sep") && !separator.is_ascii_alphanumeric() =>
        {
            let line_end = if rest.starts_with(b"\r\n") { 2 } else { rest.len().min(1) };
            (Some(*separator), end + line_end)
        }
        _ => (None, 0),
    }
}

/// Whether a row only draws a line, as database shells do below a header.
fn is_rule(row: &csv::ByteRecord) -> bool {
    let drawn = |field: &[u8]| {
        let field = field.trim_ascii();
        field.len() >= 3 && field.iter().all(|byte| b"-=+|:".contains(byte))
    };
    row.iter().all(drawn)
}

fn not_utf8(what: &str) -> String {
    format!("{what} is not UTF-8; name the encoding, for instance --encoding windows-1252")
}

/// The row as a JSON object with its columns in the order of the file.
fn row_as_json<'a>(columns: &[String], fields: impl Iterator<Item = &'a str>) -> Vec<u8> {
    let mut json = Vec::with_capacity(256);
    let mut serializer = serde_json::Serializer::new(&mut json);
    let written = serializer.serialize_map(Some(columns.len())).and_then(|mut map| {
        for (column, field) in columns.iter().zip(fields) {
            map.serialize_entry(column, field)?;
        }
        map.end()
    });
    written.expect("strings into memory cannot fail");
    json
}
