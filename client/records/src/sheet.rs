//! Lays out keys and values as a spreadsheet, in which the fields of JSON objects are columns.

use conclave_client_lib::text::to_base64;
use conclave_consensus::clients::json_fields::{self, Lists};
use conclave_consensus::execution::kv::call::Entry;
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::convert::identity;
use std::fs::File;
use std::io::{self, Seek as _, Write};
use std::iter::repeat_n;

/// The most columns for fields. Without a limit, a writer could add any number of them.
pub const COLUMNS_MAX: usize = 500;

/// Excel reads 32,767 characters into a cell, and takes the rest for further cells.
pub const CELL_BYTES_MAX: usize = 32_000;

/// A field with a longer name gets no column.
const NAME_BYTES_MAX: usize = 256;

/// The column of whole values.
const VALUE: &str = "value";

/// The column that marks decrypted rows.
const DECRYPTED: &str = "$decrypted";

/// The columns of the values so far, in the order of their first appearance.
#[derive(Debug, Default)]
pub struct Columns {
    names: Vec<String>,
    places: HashMap<String, usize>,
    /// The number of objects with a field that has no cell. The column `value` has each of them whole.
    pub irregular: u64,
}

/// A CSV file in the making. Its header is known only after the last row, so the rows wait in another file.
#[derive(Debug)]
pub struct Sheet {
    rows: csv::Writer<File>,
    /// Its columns, apart from `key`, `version` and `revision`.
    pub columns: Columns,
    /// The number of cells that were too long, and end with `…`.
    pub cut: u64,
}

impl Columns {
    /// Their names.
    #[must_use]
    pub fn names(&self) -> &[String] {
        &self.names
    }

    /// The cells of a value, up to the last column in which it has one.
    pub fn cells(&mut self, value: &[u8]) -> Vec<String> {
        self.place(value, identity).into_iter().map(Option::unwrap_or_default).collect()
    }

    /// `string` makes the cell of a field that is a string.
    fn place(&mut self, value: &[u8], string: fn(String) -> String) -> Vec<Option<String>> {
        let object =
            serde_json::from_slice::<&RawValue>(value).ok().filter(|it| it.get().starts_with('{'));
        let (mut cells, mut fits) = (Vec::new(), object.is_some());
        if let Some(object) = object {
            json_fields::visit(object, Lists::Whole, &mut |path, field| {
                let is_taken = ["", "key", VALUE, DECRYPTED, "version", "revision"].contains(&path);
                let name = if is_taken { &format!("{VALUE}.{path}") } else { path };
                let has_column = self.places.contains_key(name)
                    || (self.names.len() < COLUMNS_MAX && name.len() <= NAME_BYTES_MAX);
                // An object without fields is visited whole.
                fits &= has_column
                    && !std::ptr::eq(field, object)
                    && self.set(&mut cells, name, field_text(field, string));
            });
            self.irregular += u64::from(!fits && object.get().contains(':'));
        }
        if !fits {
            self.set(&mut cells, VALUE, string(text(value)));
        }
        cells
    }

    /// Returns false if the cell was set before. The later text counts, as it does for most parsers.
    fn set(&mut self, cells: &mut Vec<Option<String>>, name: &str, text: String) -> bool {
        let place = self.places.get(name).copied().unwrap_or_else(|| {
            self.places.insert(name.to_owned(), self.names.len());
            self.names.push(name.to_owned());
            self.names.len() - 1
        });
        cells.resize(cells.len().max(place + 1), None);
        cells[place].replace(text).is_none()
    }
}

impl Sheet {
    /// A sheet whose rows wait in this empty file.
    #[must_use]
    pub fn new(spool: File) -> Self {
        Self {
            rows: csv::WriterBuilder::new().flexible(true).from_writer(spool),
            columns: Columns::default(),
            cut: 0,
        }
    }

    /// Appends the row of an entry, with this in place of its value.
    pub fn push(&mut self, entry: &Entry, value: &[u8], is_decrypted: bool) -> io::Result<()> {
        let mut fields = self.columns.place(value, kept_as_text);
        if is_decrypted {
            self.columns.set(&mut fields, DECRYPTED, "true".to_owned());
        }
        let first = [
            entry.version.to_string(),
            entry.mod_revision.to_string(),
            kept_as_text(text(&entry.key)),
        ];
        let cells = first.into_iter().chain(fields.into_iter().map(Option::unwrap_or_default));
        let fitted = cells.map(|cell| {
            let mut cell = inert(&cell);
            if let Some(end) = (CELL_BYTES_MAX..cell.len()).find(|at| cell.is_char_boundary(*at)) {
                cell.replace_range(end.., "…");
                self.cut += 1;
            }
            cell
        });
        Ok(self.rows.write_record(fitted)?)
    }

    /// Writes the whole file.
    pub fn finish(self, out: &mut dyn Write) -> io::Result<()> {
        let mut spool = self.rows.into_inner().map_err(csv::IntoInnerError::into_error)?;
        spool.rewind()?;
        // Without the byte-order mark, spreadsheets guess the encoding. They also split an unquoted text at a semicolon.
        out.write_all("\u{feff}".as_bytes())?;
        let mut csv = csv::WriterBuilder::new()
            .quote_style(csv::QuoteStyle::NonNumeric)
            .terminator(csv::Terminator::CRLF)
            .from_writer(out);
        let names = self.columns.names.iter().map(String::as_str);
        let header = Vec::from_iter(
            ["key"].into_iter().chain(names).chain(["version", "revision"]).map(inert),
        );
        csv.write_record(&header).map_err(io_error)?;
        for row in csv::ReaderBuilder::new()
            .has_headers(false)
            .flexible(true)
            .from_reader(spool)
            .byte_records()
        {
            let row = row?;
            let empty = repeat_n(&[][..], header.len() - row.len());
            csv.write_record(row.iter().skip(2).chain(empty).chain(row.iter().take(2)))
                .map_err(io_error)?;
        }
        csv.flush()
    }
}

/// Bytes as a cell shows them.
#[must_use]
pub fn text(bytes: &[u8]) -> String {
    str::from_utf8(bytes).map_or_else(|_| format!("base64:{}", to_base64(bytes)), str::to_owned)
}

/// Whether a record of an import is a whole row or line that an export has decrypted.
#[must_use]
pub fn was_decrypted(value: &[u8]) -> bool {
    let may_be =
        str::from_utf8(value).is_ok_and(|it| it.contains(DECRYPTED) || it.contains("\"readable\""));
    may_be
        && serde_json::from_slice::<serde_json::Value>(value).is_ok_and(|row| {
            row[DECRYPTED].as_str().is_some_and(|it| !it.is_empty())
                || (row["sealed"] == true && row["readable"] == true)
        })
}

/// Marks a string that a spreadsheet would change by reading it as a number, such as a postcode. Other strings of digits can be
/// summed, since `import` makes such strings of a sheet's numbers.
fn kept_as_text(string: String) -> String {
    let changes = matches!(string.as_bytes(), [b'+', ..] | [b'0', b'0'..=b'9', ..])
        || string.contains(['e', 'E'])
        || (string.len() > 15 && !string.contains('.'));
    if changes && string.parse::<f64>().is_ok() { format!("'{string}") } else { string }
}

fn field_text(field: &RawValue, string: fn(String) -> String) -> String {
    let json = field.get();
    let text = json
        .starts_with(['"', 'n'])
        .then(|| serde_json::from_str::<Option<String>>(json).ok())
        .flatten();
    text.map_or_else(|| json.to_owned(), |it| string(it.unwrap_or_default()))
}

/// A cell that no spreadsheet takes for a formula. One that expects another separator ignores the quotes, and begins a cell after
/// each semicolon, tab and line break. Some skip blanks and control characters there.
fn inert(cell: &str) -> String {
    if cell.parse::<f64>().is_ok_and(f64::is_finite) {
        return cell.to_owned();
    }
    let (mut inert, mut begins) = (String::with_capacity(cell.len()), true);
    for character in cell.chars() {
        let separates = matches!(character, ';' | '\t' | '\n' | '\r');
        if begins && "=+-@＝＋－＠".contains(character) {
            inert.push('\'');
        }
        inert.push(if character.is_control() && !separates { '\u{fffd}' } else { character });
        begins = separates || (begins && (character.is_whitespace() || character == '"'));
    }
    inert
}

/// The crate's own conversion would hide a closed pipe.
fn io_error(error: csv::Error) -> io::Error {
    let kind = if let csv::ErrorKind::Io(inner) = error.kind() {
        inner.kind()
    } else {
        io::ErrorKind::Other
    };
    io::Error::new(kind, error)
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn no_cell_is_a_formula_and_numbers_stay_numbers() {
        for (cell, expected) in [
            ("=1+1", "'=1+1"),
            (" @A1", " '@A1"),
            ("-1+A1", "'-1+A1"),
            ("a;=1\n+b", "a;'=1\n'+b"),
            ("\0=1", "\u{fffd}=1"),
            ("-4.10", "-4.10"),
            ("a=b-c", "a=b-c"),
        ] {
            assert_eq!(inert(cell), expected);
        }
    }

    #[test]
    fn an_id_of_digits_keeps_them_all() {
        for id in ["00123", "+4930123", "12E3", "12345678901234567890"] {
            assert_eq!(inert(&kept_as_text(id.to_owned())), format!("'{id}"));
        }
        assert_eq!(
            ["0.50", "-7", "Eve"].map(|it| kept_as_text(it.to_owned())),
            ["0.50", "-7", "Eve"]
        );
    }

    #[test]
    fn a_value_whose_fields_do_not_all_have_cells_is_kept_whole() {
        let mut columns = Columns::default();
        assert_eq!(
            columns.cells(br#"{"key":"k","a":{"b":1.10},"c":[1],"d":null}"#),
            ["k", "1.10", "[1]", ""]
        );
        assert_eq!(columns.cells(br#"{"c":1,"c":2}"#), ["", "", "2", "", r#"{"c":1,"c":2}"#]);
        assert_eq!(columns.cells(b"\xff")[4], "base64:/w==");
        assert_eq!(columns.cells(b"{}")[4], "{}");
        assert_eq!(columns.names(), ["value.key", "a.b", "c", "d", "value"]);
        let wide =
            serde_json::Value::from_iter((0..1000).map(|it| (it.to_string(), it))).to_string();
        assert_eq!(columns.cells(wide.as_bytes())[4], wide);
        assert_eq!((columns.names().len(), columns.irregular), (COLUMNS_MAX, 2));
    }
}
