//! Lays out keys and values as a spreadsheet, in which the fields of JSON objects are columns.

use conclave_protocol::json_fields::{self, Lists};
use data_encoding::BASE64;
use serde_json::value::RawValue;
use std::borrow::Cow;
use std::collections::{HashMap, HashSet};
use std::convert::identity;
use std::io::{self, Read, Seek, Write};
use std::iter::repeat_n;

use crate::Flaw;
use crate::escapes::without_lone_surrogates;

/// The most columns for fields. Without a limit, a writer could add any number of them.
pub const COLUMNS_MAX: usize = 500;

/// Excel reads 32,767 characters into a cell, and takes the rest for further cells.
pub const CELL_BYTES_MAX: usize = 32_000;

/// LibreOffice and Excel load no more rows below the header.
const ROWS_MAX: u64 = (1 << 20) - 1;

/// A field with a longer name gets no column.
const NAME_BYTES_MAX: usize = 256;

/// The column of whole values.
const VALUE: &str = "value";

/// The column that marks decrypted rows.
pub const DECRYPTED: &str = "$decrypted";

/// The column that says why a row lacks something of its value.
pub const INCOMPLETE: &str = "$incomplete";

/// The last columns of an export of the present.
pub const PRESENT: &[&str] = &["version", "revision"];

/// The last columns of a history.
pub const HISTORY: &[&str] = &[
    "$change",
    EVENT,
    "version",
    "$time",
    "$organization",
    "$client",
    "$application",
    BLOCK,
    "$index",
];

/// The last columns of an export of the past.
pub const PAST: &[&str] = HISTORY.split_at(2).1;

/// The column of an event's kind. A sheet of rows has it only if one of them is an event.
const EVENT: &str = "$event";

/// The column of a change's block.
pub const BLOCK: &str = "$block";

/// An integer with a plus sign and more digits is taken for a telephone number.
const SIGNED_DIGITS_MAX: usize = 6;

/// The columns of the values so far, in the order of their first appearance.
#[derive(Debug, Default)]
pub struct Columns {
    names: Vec<String>,
    places: HashMap<String, usize>,
    /// The number of objects with a field that has no cell. The column `value` has each of them whole.
    pub irregular: u64,
    /// The only fields that get a column. Without them, the first fields do.
    chosen: Option<HashSet<String>>,
    /// The number of fields that have found all columns taken.
    crowded_out: u64,
}

/// Chooses the columns for values that may have too many fields. The narrowest values come first, so that a wide one takes no
/// column from the others, wherever its key sorts.
#[derive(Debug)]
pub struct ColumnChoice {
    /// For each chosen field, the number of fields of the narrowest value that has it.
    widths: HashMap<String, usize>,
    /// The fields of all values up to this width fit together.
    width_max: usize,
}

/// The refusal of a sheet after [`Sheet::settle`] has returned true.
pub const TOO_WIDE: &str = "the fields of several keys do not fit into 500 columns";

/// An empty file, or memory, in which rows can wait.
pub trait Scratch: Read + Write + Seek + Send {}

impl<T: Read + Write + Seek + Send> Scratch for T {}

type Spool = csv::Writer<Box<dyn Scratch>>;

/// A key and its value, as a sheet gets them.
#[derive(Clone, Copy, Debug)]
pub struct SheetRow<'a> {
    /// The key.
    pub key: &'a [u8],
    /// `None` for a delete.
    pub value: Option<&'a [u8]>,
    /// The kind of an event, whose data is the value.
    pub event: Option<&'a str>,
    /// Whether the value has a plaintext of something sealed.
    pub is_decrypted: bool,
    /// What the value lacks.
    pub flaw: Option<Flaw>,
}

/// A CSV file in the making. Its header is known only after the last row, so the rows wait in another file.
pub struct Sheet {
    rows: Spool,
    /// The rows as they were pushed, in case the columns have to be chosen again.
    pushed: Spool,
    count: u64,
    last: &'static [&'static str],
    /// Its columns, apart from `key` and the last ones.
    columns: Columns,
    /// The number of cells that were too long, and end with `…`.
    cut: u64,
    /// The number of fields that look like numbers, and that a spreadsheet has as text.
    unsummed: u64,
    /// The number of rows that lack something of their value.
    pub incomplete: u64,
}

impl Default for ColumnChoice {
    fn default() -> Self {
        Self { widths: HashMap::new(), width_max: COLUMNS_MAX }
    }
}

impl ColumnChoice {
    /// Takes the fields of a value into account.
    pub fn add(&mut self, value: &[u8]) {
        let (json, mut names) = (json_text(value), HashSet::new());
        let Some(object) = as_object(&json) else { return };
        visit_fields(object, &mut |name, _| {
            if name.len() <= NAME_BYTES_MAX && names.len() <= self.width_max {
                names.insert(name.to_owned());
            }
        });
        let width = names.len();
        for name in names.into_iter().filter(|_| width <= self.width_max) {
            self.widths.entry(name).and_modify(|it| *it = width.min(*it)).or_insert(width);
        }
        while self.widths.len() > COLUMNS_MAX {
            self.width_max -= 1;
            self.widths.retain(|_, width| *width <= self.width_max);
        }
    }

    /// Empty columns, which take only the chosen fields.
    #[must_use]
    pub fn columns(self) -> Columns {
        Columns { chosen: Some(self.widths.into_keys().collect()), ..Columns::default() }
    }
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
        let json = json_text(value);
        let object = as_object(&json);
        let (mut cells, mut fits) = (Vec::new(), object.is_some() && json.as_bytes() == value);
        if let Some(object) = object {
            visit_fields(object, &mut |name, field| {
                let is_free = match &self.chosen {
                    _ if self.places.contains_key(name) => true,
                    Some(chosen) => chosen.contains(name),
                    None => self.names.len() < COLUMNS_MAX,
                };
                let is_short = name.len() <= NAME_BYTES_MAX;
                self.crowded_out += u64::from(is_short && !is_free);
                let has_column = is_short && is_free;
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
    /// A sheet that has these columns after the fields, and whose rows wait in these empty files.
    #[must_use]
    pub fn new(files: [Box<dyn Scratch>; 2], last: &'static [&'static str]) -> Self {
        let ([rows, pushed], columns) = (files.map(spool), Columns::default());
        Self { last, rows, pushed, columns, count: 0, cut: 0, unsummed: 0, incomplete: 0 }
    }

    /// Appends a row. `last` ends with a cell for each last column.
    pub fn push(&mut self, row: SheetRow<'_>, mut last: Vec<String>) -> io::Result<()> {
        last.drain(..last.len() - self.last.len());
        let SheetRow { key, value, event, is_decrypted, flaw } = row;
        let flags = [value.is_some(), event.is_some(), is_decrypted].map(u8::from);
        let texts = [event, flaw.map(Flaw::mark)].map(|it| it.unwrap_or_default().as_bytes());
        let first = [&flags, value.unwrap_or_default(), key].into_iter().chain(texts);
        self.pushed.write_record(first.chain(last.iter().map(String::as_bytes)))?;
        self.count += 1;
        self.lay_out(row, last)
    }

    /// What its reader should know before trusting a sum, each with its count, which may be 0.
    #[must_use]
    pub fn remarks(&self) -> [(String, u64); 5] {
        [
            (format!("cells that are cut after {CELL_BYTES_MAX} bytes"), self.cut),
            (
                format!(
                    "objects that only the column value has whole, since they repeat a field, are not Unicode, or do not fit into {COLUMNS_MAX} columns"
                ),
                self.columns.irregular,
            ),
            (
                "fields that look like numbers, but are text that a sum skips".to_owned(),
                self.unsummed,
            ),
            ("rows that the column $incomplete marks".to_owned(), self.incomplete),
            (
                "rows beyond the last one of a spreadsheet".to_owned(),
                self.count.saturating_sub(ROWS_MAX),
            ),
        ]
    }

    /// After the last row, chooses the columns again if a field has found them all taken. Returns whether several keys still
    /// have such a field.
    pub fn settle(&mut self) -> io::Result<bool> {
        if self.columns.crowded_out == 0 {
            return Ok(false);
        }
        let (mut choice, mut pushed) = (ColumnChoice::default(), Spooled::take(&mut self.pushed)?);
        for row in pushed.records()? {
            choice.add(&row?[1]);
        }
        let Spooled { mut file, .. } = Spooled::take(&mut self.rows)?;
        file.rewind()?;
        self.rows = spool(file);
        (self.columns, self.cut, self.unsummed, self.incomplete) = (choice.columns(), 0, 0, 0);
        let (mut spoiled, mut are_several) = (None, false);
        for row in pushed.records()? {
            let (row, crowded_out) = (row?, self.columns.crowded_out);
            let [has_value, is_event, is_decrypted] = [0, 1, 2].map(|at| row[0][at] == 1);
            let (key, value) = (&row[2], has_value.then_some(&row[1]));
            let event = str::from_utf8(&row[3]).ok().filter(|_| is_event);
            let flaw = Flaw::ALL.into_iter().find(|it| it.mark().as_bytes() == &row[4]);
            let last = row.iter().skip(5).map(text).collect();
            self.lay_out(SheetRow { key, value, event, is_decrypted, flaw }, last)?;
            if self.columns.crowded_out > crowded_out {
                are_several |= spoiled.get_or_insert_with(|| key.to_vec()) != key;
            }
        }
        Ok(are_several)
    }

    fn lay_out(&mut self, row: SheetRow<'_>, mut last: Vec<String>) -> io::Result<()> {
        let SheetRow { key, value, event, is_decrypted, flaw } = row;
        let irregular = self.columns.irregular;
        let mut fields = value.map(|it| self.columns.place(it, kept_as_text)).unwrap_or_default();
        let mut flaw = flaw
            .map(Flaw::mark)
            .or((self.columns.irregular > irregular).then_some("field without a cell"));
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
        if let Some(mut kind) = event.filter(|_| !self.last.contains(&EVENT)).map(str::to_owned) {
            self.cut += u64::from(make_fit(&mut kind));
            self.columns.set(&mut fields, EVENT, kind);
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
    pub fn finish(mut self, out: &mut dyn Write) -> io::Result<()> {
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
        for row in Spooled::take(&mut self.rows)?.records()? {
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
    str::from_utf8(bytes).map_or_else(|_| format!("base64:{}", BASE64.encode(bytes)), str::to_owned)
}

/// Visits the JSON of each field of a value, with the name of its column. Other JSON than an object is in the column `value`.
pub fn visit_columns(value: &[u8], on_field: &mut dyn FnMut(&str, &str)) {
    let json = json_text(value);
    match as_object(&json) {
        Some(object) => visit_fields(object, &mut |name, field| on_field(name, field.get())),
        None => on_field(VALUE, json.trim()),
    }
}

fn spool(file: Box<dyn Scratch>) -> Spool {
    csv::WriterBuilder::new().flexible(true).from_writer(file)
}

/// The records of a spool, which fill the start of its file.
struct Spooled {
    file: Box<dyn Scratch>,
    length: u64,
}

impl Spooled {
    fn take(from: &mut Spool) -> io::Result<Self> {
        let written = std::mem::replace(from, spool(Box::new(io::empty())));
        let mut file = written.into_inner().map_err(csv::IntoInnerError::into_error)?;
        Ok(Self { length: file.stream_position()?, file })
    }

    fn records(&mut self) -> io::Result<csv::ByteRecordsIntoIter<impl Read>> {
        self.file.rewind()?;
        let mut reader = csv::ReaderBuilder::new();
        Ok(reader
            .has_headers(false)
            .flexible(true)
            .from_reader((&mut self.file).take(self.length))
            .into_byte_records())
    }
}

fn json_text(value: &[u8]) -> Cow<'_, str> {
    str::from_utf8(value).map(without_lone_surrogates).unwrap_or_default()
}

fn as_object(json: &str) -> Option<&RawValue> {
    serde_json::from_str::<&RawValue>(json).ok().filter(|it| it.get().starts_with('{'))
}

/// Visits the fields of an object, each with the name of its column.
fn visit_fields<'a>(object: &'a RawValue, on_field: &mut dyn FnMut(&str, &'a RawValue)) {
    json_fields::visit(object, Lists::Whole, &mut |path, field| {
        let is_taken = [&["", "key", VALUE, DECRYPTED, INCOMPLETE], PRESENT, HISTORY]
            .iter()
            .any(|names| names.contains(&path));
        let name = if is_taken { &format!("{VALUE}.{path}") } else { path };
        on_field(name, field);
    });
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
    fn a_wide_value_takes_no_column_from_narrower_ones_in_any_order() {
        let wide = serde_json::Value::from_iter((0..COLUMNS_MAX).map(|it| (it.to_string(), it)));
        let wide = wide.to_string();
        let mut values = [wide.as_str(), r#"{"0":1,"a":2}"#, r#"{"b":3}"#];
        for _ in 0..values.len() {
            values.rotate_left(1);
            let mut choice = ColumnChoice::default();
            values.iter().for_each(|it| choice.add(it.as_bytes()));
            let mut columns = choice.columns();
            values.iter().for_each(|it| drop(columns.cells(it.as_bytes())));
            let mut names = columns.names().to_vec();
            names.sort();
            assert_eq!((names.join(" ").as_str(), columns.irregular), ("0 a b value", 1));
        }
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
