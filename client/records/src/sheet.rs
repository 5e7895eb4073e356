//! Lays out keys and values as a spreadsheet, in which the fields of JSON objects are columns.

use conclave_client_lib::text::to_base64;
use conclave_consensus::clients::json_fields::{self, Lists};
use serde_json::value::RawValue;
use std::collections::HashMap;
use std::convert::identity;
use std::fs::File;
use std::io::{self, Seek as _, Write};
use std::iter::repeat_n;

use crate::jsonb::without_lone_surrogates;

/// The most columns for fields. Without a limit, a writer could add any number of them.
pub const COLUMNS_MAX: usize = 500;

/// Excel reads 32,767 characters into a cell, and takes the rest for further cells.
pub const CELL_BYTES_MAX: usize = 32_000;

/// A field with a longer name gets no column.
const NAME_BYTES_MAX: usize = 256;

/// The column of whole values.
const VALUE: &str = "value";

/// The column that marks decrypted rows.
pub(crate) const DECRYPTED: &str = "$decrypted";

/// The column that says why a row lacks something of its value.
pub(crate) const INCOMPLETE: &str = "$incomplete";

/// The last columns of an export of the present.
pub const PRESENT: &[&str] = &["version", "revision"];

/// The last columns of a history. An export of the past lacks the first two.
pub const HISTORY: &[&str] = &[
    "$change",
    "$event",
    "version",
    "$time",
    "$organization",
    "$client",
    "$application",
    BLOCK,
    "$index",
];

pub(crate) const BLOCK: &str = "$block";

/// An integer with a plus sign and more digits is taken for a telephone number.
const SIGNED_DIGITS_MAX: usize = 6;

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
    last: &'static [&'static str],
    /// Its columns, apart from `key` and the last ones.
    pub columns: Columns,
    /// The number of cells that were too long, and end with `…`.
    pub cut: u64,
    /// The number of fields that look like numbers, and that a spreadsheet has as text.
    pub unsummed: u64,
    /// The number of rows that lack something of their value.
    pub incomplete: u64,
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
        let json = str::from_utf8(value).map(without_lone_surrogates).unwrap_or_default();
        let object =
            serde_json::from_str::<&RawValue>(&json).ok().filter(|it| it.get().starts_with('{'));
        let (mut cells, mut fits) = (Vec::new(), object.is_some() && json.as_bytes() == value);
        if let Some(object) = object {
            json_fields::visit(object, Lists::Whole, &mut |path, field| {
                let is_taken = [&["", "key", VALUE, DECRYPTED, INCOMPLETE], PRESENT, HISTORY]
                    .iter()
                    .any(|names| names.contains(&path));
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
    /// A sheet that has these columns after the fields, and whose rows wait in this empty file.
    #[must_use]
    pub fn new(spool: File, last: &'static [&'static str]) -> Self {
        Self {
            last,
            rows: csv::WriterBuilder::new().flexible(true).from_writer(spool),
            columns: Columns::default(),
            cut: 0,
            unsummed: 0,
            incomplete: 0,
        }
    }

    /// Appends the row of a key. `flaw` says what its value lacks, if anything, and `last` has a cell for each last column.
    pub fn push(
        &mut self,
        (key, value): (&[u8], Option<&[u8]>),
        is_decrypted: bool,
        flaw: Option<&str>,
        mut last: Vec<String>,
    ) -> io::Result<()> {
        let irregular = self.columns.irregular;
        let mut fields = value.map(|it| self.columns.place(it, kept_as_text)).unwrap_or_default();
        let mut flaw =
            flaw.or((self.columns.irregular > irregular).then_some("field without a cell"));
        for field in fields.iter_mut().flatten() {
            let is_too_large = field.ends_with(|it: char| it.is_ascii_digit())
                && field.parse::<f64>().is_ok_and(f64::is_infinite);
            let is_cut = make_fit(field);
            let is_marked = field.strip_prefix('\'').is_some_and(|it| {
                it.parse::<f64>().is_ok() || it.strip_prefix('+').is_some_and(is_digits)
            });
            self.unsummed += u64::from(is_too_large || is_marked);
            self.cut += u64::from(is_cut);
            flaw = flaw
                .or(is_too_large.then_some("number out of range"))
                .or(is_cut.then_some("cut cell"));
        }
        if is_decrypted {
            self.columns.set(&mut fields, DECRYPTED, "true".to_owned());
        }
        if let Some(flaw) = flaw {
            self.incomplete += 1;
            self.columns.set(&mut fields, INCOMPLETE, flaw.to_owned());
        }
        last.push(kept_as_text(text(key)));
        self.cut += last.iter_mut().map(|cell| u64::from(make_fit(cell))).sum::<u64>();
        Ok(self.rows.write_record(
            last.into_iter().chain(fields.into_iter().map(Option::unwrap_or_default)),
        )?)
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
            ["key"].into_iter().chain(names).chain(self.last.iter().copied()).map(inert),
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
            csv.write_record(
                row.iter()
                    .skip(self.last.len())
                    .chain(empty)
                    .chain(row.iter().take(self.last.len())),
            )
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

/// Makes a cell inert and short enough. Returns whether it was cut.
fn make_fit(cell: &mut String) -> bool {
    if !is_plain(cell) {
        *cell = inert(cell);
    }
    let end = (CELL_BYTES_MAX..cell.len()).find(|at| cell.is_char_boundary(*at));
    end.map(|end| cell.replace_range(end.., "…")).is_some()
}

/// A quick test for the usual cell, which [`inert`] leaves as it is. The control characters beyond ASCII begin with the byte 0xc2.
fn is_plain(cell: &str) -> bool {
    cell.starts_with(|it: char| it.is_ascii_alphanumeric())
        && cell.bytes().all(|it| !it.is_ascii_control() && it != b';' && it != 0xc2)
}

/// Marks a string that a spreadsheet would change by reading it as a number, such as a postcode. Other strings of digits can be
/// summed, since `import` makes such strings of a sheet's numbers.
fn kept_as_text(string: String) -> String {
    if string.starts_with(char::is_alphabetic) {
        return string;
    }
    let digits = string.trim_start_matches(['+', '-']);
    let changes = string.contains(['e', 'E'])
        || (!string.contains('.')
            && (digits.len() > 15 || matches!(string.as_bytes(), [b'0', _, ..])))
        || (string.starts_with('+') && !is_amount(&string));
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

/// Whether this is a number with a sign, in any country's spelling. It has no letter and no operator, so it can refer to nothing.
fn is_amount(cell: &str) -> bool {
    let is_unit = |it: char| it == ' ' || "\u{a0}%$€£¥₹".contains(it);
    let signed = cell.trim_matches(' ');
    let Some(digits) = signed.strip_prefix(['+', '-']).map(|it| it.trim_matches(is_unit)) else {
        return false;
    };
    let is_telephone = signed.starts_with('+')
        && !digits.contains(',')
        && digits.matches('.').count() != 1
        && digits.len() > SIGNED_DIGITS_MAX;
    !is_telephone && is_digits(digits)
}

/// Whether this has only digits, and the marks that countries put between them.
fn is_digits(text: &str) -> bool {
    text.ends_with(|it: char| it.is_ascii_digit())
        && text.chars().all(|it| it.is_ascii_digit() || ".,'’ \u{a0}\u{202f}".contains(it))
}

/// A cell that no spreadsheet takes for a formula. One that expects another separator ignores the quotes, and begins a cell after
/// each semicolon, tab and line break. Some skip blanks and control characters there.
fn inert(cell: &str) -> String {
    if cell.parse::<f64>().is_ok_and(f64::is_finite) || is_amount(cell) {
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
    if !error.is_io_error() {
        return io::Error::other(error);
    }
    let csv::ErrorKind::Io(inner) = error.into_kind() else { unreachable!("it was just checked") };
    inner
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
    fn an_amount_stays_a_number_whatever_its_sign() {
        for amount in
            ["1,250.00", "400,25", "1 250,00", "1'250.00", "$5", "5 €", "7%", "12", "05.50"]
        {
            for cell in ["", "-", "+"].map(|sign| format!("{sign}{amount}")) {
                assert_eq!(inert(&kept_as_text(cell.clone())), cell);
            }
        }
        assert_eq!(kept_as_text("-123456789012345".to_owned()), "-123456789012345");
        for text in ["+49 351 1234", "+1.555.123.4567", "-1-1", "-$A$1", "-1:1", "-"] {
            assert_eq!(inert(&kept_as_text(text.to_owned())), format!("'{text}"));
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

    #[test]
    fn no_character_makes_a_cell_pass_for_plain_that_has_to_change() {
        for character in char::MIN..='\u{ffff}' {
            for cell in [format!("{character}=1"), format!("a{character}=1")] {
                assert!(!is_plain(&cell) || inert(&cell) == cell, "{cell:?}");
            }
        }
    }
}
