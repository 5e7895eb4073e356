//! Records of a file: JSON lines or CSV, one at a time, each with the line it starts on.
//!
//! A line that cannot be read ends the records with an error that names it.

use encoding_rs::Encoding;
use std::collections::HashMap;
use std::io::Read;

use super::json::JsonRecords;
use super::record::{ParsedRecord, Record, RecordError};
use super::rows::CsvRows;
use super::sample::Sample;
use super::syntax::Syntax;
use conclave_config::text::Utf8Text;

/// Keys of one file that are remembered to notice a repeated one; 24 bytes each.
pub const KEYS_MAX: usize = 100_000_000;

/// How a file is laid out.
#[derive(Debug, Clone, Copy, PartialEq, Eq, clap::ValueEnum)]
pub enum Layout {
    /// A header line, then a record per row.
    Csv,
    /// One JSON object per line, or a JSON array of them.
    Jsonl,
}

impl Layout {
    /// The layout that a file's name tells: JSON lines unless it ends in `.csv`, `.tsv` or `.tab`.
    #[must_use]
    pub fn of(path: &std::path::Path) -> Self {
        Self::named(path).unwrap_or(Self::Jsonl)
    }

    /// The layout that a file's name tells; `None` if its ending is not known.
    #[must_use]
    pub fn named(path: &std::path::Path) -> Option<Self> {
        let extension = path.extension()?.to_str()?.to_ascii_lowercase();
        match extension.as_str() {
            "csv" | "tsv" | "tab" => Some(Self::Csv),
            "json" | "jsonl" | "ndjson" => Some(Self::Jsonl),
            _ => None,
        }
    }
}

/// The treatment of a key that occurred in the file before.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Repeats {
    /// Write it again: the later record wins.
    Overwrite,
    /// Report it as unreadable.
    Refuse,
    /// Append `#2`, `#3` and so on.
    Number,
}

/// The user's options for a file. Whatever is `None` is found out from the file itself.
#[derive(Debug, Clone, Default)]
pub struct Options {
    /// The layout.
    pub layout: Option<Layout>,
    /// The column of CSV with the key, by default the first; or the field with the key, if JSON objects are stored whole.
    pub key: Option<String>,
    /// The encoding of a text without a byte order mark, if that is not UTF-8.
    pub encoding: Option<&'static Encoding>,
    /// The syntax of CSV.
    pub syntax: Syntax,
    /// By default a repeated key is refused where rows or objects are stored whole, because a column with repeated values is not a
    /// key. Otherwise the later record wins.
    pub repeats: Option<Repeats>,
}

/// Opens the records of a file.
///
/// # Errors
/// When the text cannot be read, or is CSV without a header that fits.
pub fn open(input: impl Read + 'static, options: &Options) -> Result<Records, RecordError> {
    let mut text = Sample::new(<Utf8Text>::new(Box::new(input), options.encoding)?);
    refuse_nul(text.look(1)?)?;
    let layout = match options.layout {
        Some(layout) => layout,
        None if options.key.is_some() => layout_with_key(text.look(1)?),
        None => layout(text.look(1)?),
    };
    let source = match layout {
        Layout::Csv => RecordSource::Csv(Box::new(CsvRows::open(
            text,
            options.key.as_deref(),
            &options.syntax,
        )?)),
        Layout::Jsonl => RecordSource::Json(JsonRecords::new(text, options.key.clone())?),
    };
    let is_whole = layout == Layout::Csv || options.key.is_some();
    let usual = if is_whole { Repeats::Refuse } else { Repeats::Overwrite };
    Ok(Records { source, keys: Keys::new(options.repeats.unwrap_or(usual)), failed: false })
}

/// Refuses a NUL in the first line, or right behind it. UTF-16 without a byte order mark may be valid UTF-8, but it has a NUL beside
/// each separator and line end.
fn refuse_nul(start: &[u8]) -> Result<(), RecordError> {
    let end = start.iter().position(|byte| matches!(byte, b'\r' | b'\n')).unwrap_or(start.len());
    if start.iter().take(end + 2).any(|byte| *byte == 0) {
        let reason = "a NUL character shows that this is binary data, or text in another encoding; save it as UTF-8, or name the \
                      encoding, for instance --encoding utf-16le";
        return Err(RecordError::new(1, reason));
    }
    Ok(())
}

/// The layout of a text that starts like this. Rows of several columns are CSV; everything else is left to the JSON
/// reader, which accepts or refuses it.
fn layout(start: &[u8]) -> Layout {
    let start = start.trim_ascii_start();
    let line = start.split(|byte| matches!(byte, b'\r' | b'\n')).next().unwrap_or_default();
    let json = line.is_empty() || line.starts_with(b"{") || line.starts_with(b"[");
    if !json && line.iter().any(|byte| b",;\t".contains(byte)) {
        Layout::Csv
    } else {
        Layout::Jsonl
    }
}

/// The layout of a text whose key the user has named. It is CSV, even with one column or a header such as `[id],[port]`,
/// unless it starts with an object or an array of objects.
fn layout_with_key(start: &[u8]) -> Layout {
    let start = start.trim_ascii_start();
    let is_json = match start.strip_prefix(b"[") {
        Some(list) => matches!(list.trim_ascii_start().first(), None | Some(b'{' | b']')),
        None => start.starts_with(b"{"),
    };
    if is_json { Layout::Jsonl } else { Layout::Csv }
}

/// The place in each record from which its key is taken.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum KeySource {
    /// A column of CSV.
    Column(String),
    /// A field of JSON objects that are stored whole.
    Field(String),
}

/// The records of one file in order; ends after the first error.
pub struct Records {
    source: RecordSource,
    keys: Keys,
    failed: bool,
}

enum RecordSource {
    Csv(Box<CsvRows>),
    Json(JsonRecords),
}

impl Records {
    /// Where the keys come from; `None` for JSON records of the form `{"key":…,"value":…}`.
    pub fn key_source(&self) -> Option<KeySource> {
        match &self.source {
            RecordSource::Csv(rows) => Some(KeySource::Column(rows.key_column().to_owned())),
            RecordSource::Json(records) => {
                records.key_field().map(|field| KeySource::Field(field.to_owned()))
            }
        }
    }
}

impl Iterator for Records {
    type Item = Result<ParsedRecord, RecordError>;

    fn next(&mut self) -> Option<Self::Item> {
        if self.failed {
            return None;
        }
        let read = match &mut self.source {
            RecordSource::Csv(rows) => rows.next(),
            RecordSource::Json(records) => records.next(),
        };
        let found = read.transpose()?.and_then(|mut found| {
            if found.record.key.is_empty() {
                return Err(RecordError::new(found.record.line, "the key is empty"));
            }
            found.record = self.keys.admit(found.record)?;
            Ok(found)
        });
        self.failed = found.is_err();
        Some(found)
    }
}

/// Notices repeated keys by a digest of 16 bytes each.
struct Keys {
    repeats: Repeats,
    lines: HashMap<[u8; 16], u64>,
    /// The last number that was appended to each repeated key.
    numbers: HashMap<[u8; 16], u64>,
}

impl Keys {
    fn new(repeats: Repeats) -> Self {
        Self { repeats, lines: HashMap::new(), numbers: HashMap::new() }
    }

    fn admit(&mut self, mut record: Record) -> Result<Record, RecordError> {
        if self.repeats == Repeats::Overwrite {
            return Ok(record);
        }
        if self.lines.len() >= KEYS_MAX {
            let reason = format!("a file may have {KEYS_MAX} records; split it");
            return Err(RecordError::new(record.line, reason));
        }
        let plain = short_digest(&record.key);
        let Some(first) = self.lines.insert(plain, record.line) else { return Ok(record) };
        if self.repeats == Repeats::Refuse {
            let key = String::from_utf8_lossy(&record.key);
            let reason = format!(
                "the key '{key}' appeared on line {first} already; --number-repeats appends #2, #3 …"
            );
            return Err(RecordError::new(record.line, reason));
        }
        let key = record.key.clone();
        let number = self.numbers.entry(plain).or_insert(1);
        loop {
            *number += 1;
            record.key = [key.as_slice(), format!("#{number}").as_bytes()].concat();
            if self.lines.insert(short_digest(&record.key), record.line).is_none() {
                return Ok(record);
            }
        }
    }
}

fn short_digest(key: &[u8]) -> [u8; 16] {
    let digest = conclave_crypto::digest::digest("import-key", &[key]);
    let mut short = [0; 16];
    short.copy_from_slice(&digest.as_bytes()[..16]);
    short
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::{Header, Quotes};

    fn csv(
        input: impl Read + 'static,
        key: Option<&str>,
        repeats: Repeats,
    ) -> Result<Records, RecordError> {
        let syntax =
            Syntax { separator: None, quotes: Some(Quotes::Csv), header: Header::FirstLine };
        let (key, repeats) = (key.map(str::to_owned), Some(repeats));
        open(input, &Options { layout: Some(Layout::Csv), key, encoding: None, syntax, repeats })
    }

    fn json_lines(text: &'static str) -> Records {
        open(text.as_bytes(), &Options { layout: Some(Layout::Jsonl), ..Options::default() })
            .unwrap()
    }

    fn rows(text: &'static str, key: Option<&str>, repeats: Repeats) -> Vec<(u64, String, String)> {
        csv(text.as_bytes(), key, repeats)
            .unwrap()
            .map(|found| texts(found.unwrap().record))
            .collect()
    }

    fn texts(record: Record) -> (u64, String, String) {
        let text = |bytes| String::from_utf8(bytes).unwrap();
        (record.line, text(record.key), text(record.value))
    }

    fn csv_failure(bytes: &'static [u8], repeats: Repeats) -> (usize, RecordError) {
        let records: Vec<_> = csv(bytes, None, repeats).unwrap().collect();
        let last = records.len() - 1;
        assert!(records[..last].iter().all(Result::is_ok));
        (last, records.into_iter().next_back().unwrap().unwrap_err())
    }

    #[test]
    fn a_csv_row_becomes_a_json_object_in_column_order() {
        let text = "z,a\n1,\"x, \"\"y\"\"\"\n2,ü\n";
        assert_eq!(
            rows(text, None, Repeats::Refuse),
            [
                (2, "1".into(), r#"{"z":"1","a":"x, \"y\""}"#.into()),
                (3, "2".into(), r#"{"z":"2","a":"ü"}"#.into())
            ]
        );
        assert_eq!(rows(text, Some("a"), Repeats::Refuse)[1].1, "ü");
    }

    #[test]
    fn a_last_row_without_a_line_feed_and_rows_over_several_lines_are_read() {
        let found = rows("k,v\na,\"one\ntwo\"\nb,three", None, Repeats::Refuse);
        assert_eq!(found[0].2, r#"{"k":"a","v":"one\ntwo"}"#);
        assert_eq!(found[1], (4, "b".into(), r#"{"k":"b","v":"three"}"#.into()));
        assert_eq!(rows("k,v\n", None, Repeats::Refuse), []);
        assert_eq!(rows("k,v", None, Repeats::Refuse), []);
    }

    #[test]
    fn a_repeated_key_is_refused_with_its_line_or_numbered() {
        let text = "k\na\nb\na\na#2\na\n";
        let (read, error) = csv_failure(text.as_bytes(), Repeats::Refuse);
        assert_eq!((read, error.line), (2, 4));
        assert!(error.reason.contains("'a' appeared on line 2"), "{error}");
        let keys: Vec<_> =
            rows(text, None, Repeats::Number).into_iter().map(|(_, key, _)| key).collect();
        assert_eq!(keys, ["a", "b", "a#2", "a#2#2", "a#3"]);
        // If each repetition tried all numbers again, this would take minutes.
        let many = format!("k\n{}", "a\n".repeat(50_000));
        let many = rows(many.leak(), None, Repeats::Number);
        assert_eq!(many[49_999].1, "a#50000");
    }

    #[test]
    fn a_bad_csv_row_is_named_with_line_and_reason_and_ends_the_records() {
        for (bytes, read, line, reason) in [
            (&b"k,v\na,1\nb\nc,3\n"[..], 1, 3, "expected 2 columns, found 1"),
            (b"k,v\na,\xff\n", 0, 2, "column 'v' is not UTF-8"),
            (b"k,v\n,1\n", 0, 2, "key is empty"),
            (b"k,v\na,1\nb,\"open\nc,3\nd,4\n", 1, 3, "never closed"),
            (b"k,v\nb,\"open", 0, 2, "never closed"),
        ] {
            let (found, error) = csv_failure(bytes, Repeats::Refuse);
            assert_eq!((found, error.line), (read, line), "{error}");
            assert!(error.reason.contains(reason), "{error}");
        }
    }

    #[test]
    fn a_bad_header_is_refused() {
        let failure = |text: &'static str, key| {
            csv(text.as_bytes(), key, Repeats::Refuse).err().unwrap().reason
        };
        assert!(failure("", None).contains("empty file"));
        assert!(failure("a,b,a\n", None).contains("'a' twice"));
        assert!(failure("a,b\n", Some("c")).contains("no column 'c'; the header has 'a', 'b'"));
    }

    #[test]
    fn utf16_without_a_mark_is_read_only_if_its_encoding_is_named() {
        for text in ["id,v\r\nk,1\r\n", "Имя\nk\n", "{\"key\":\"k\",\"value\":1}"] {
            let bytes = Vec::from_iter(text.encode_utf16().flat_map(u16::to_le_bytes));
            let layout = Some(if text.starts_with('{') { Layout::Jsonl } else { Layout::Csv });
            let read = |encoding, header| {
                let syntax = Syntax { header, ..Syntax::default() };
                let options = Options { layout, encoding, syntax, ..Options::default() };
                open(std::io::Cursor::new(bytes.clone()), &options)?.next().unwrap()
            };
            for header in [Header::FirstLine, Header::Given(vec!["a".into(), "b".into()])] {
                assert!(read(None, header).unwrap_err().reason.contains("--encoding utf-16le"));
            }
            let found = read(Some(encoding_rs::UTF_16LE), Header::FirstLine).unwrap();
            assert_eq!(found.record.key, b"k");
        }
    }

    #[test]
    fn a_csv_file_that_is_damaged_or_joined_to_another_is_refused_at_that_line() {
        for (rest, cause) in
            [("b,Ro\0\0", "NUL"), ("b\0,\0R\0", "NUL"), ("\u{feff}k,v\n", "another file")]
        {
            let text = format!("k,v\na,Oslo\n{rest}");
            let mut records = open(std::io::Cursor::new(text), &Options::default()).unwrap();
            let error = records.find_map(Result::err).unwrap();
            assert!(error.line == 3 && error.reason.contains(cause), "{error}");
        }
    }

    #[test]
    fn an_endless_quoted_field_is_cut_at_the_limit() {
        let endless = b"k\n\"".chain(std::io::repeat(b'x'));
        let mut records = csv(endless, None, Repeats::Refuse).unwrap();
        let error = records.next().unwrap().unwrap_err();
        assert!(error.reason.contains("longer than 16 MiB"), "{error}");
        assert!(records.next().is_none());
    }

    #[test]
    fn json_lines_are_read_with_any_value_and_bytes() {
        let text = "{\"key\":\"a\",\"value\":\"text\"}\n\n  \
                    {\"value\":{\"n\":1},\"key\":\"b\"}\n{\"key_base64\":\"/w==\",\"value_base64\":\"AAE=\"}";
        let found: Vec<_> = json_lines(text)
            .map(|found| found.unwrap().record)
            .map(|record| (record.line, record.key, record.value))
            .collect();
        assert_eq!(
            found,
            [
                (1, b"a".to_vec(), b"text".to_vec()),
                (3, b"b".to_vec(), b"{\"n\":1}".to_vec()),
                (4, vec![0xff], vec![0, 1])
            ]
        );
    }

    fn parsed(text: &str, key: Option<&str>) -> Result<Vec<ParsedRecord>, RecordError> {
        let options = Options { key: key.map(str::to_owned), ..Options::default() };
        open(std::io::Cursor::new(text.to_owned()), &options)?.collect()
    }

    #[test]
    fn the_case_of_a_keys_name_matters_only_where_it_tells_names_apart() {
        for text in ["x,ID\n1,k\n", "ID,id\n1,k\n", r#"{"Id":"k"}"#, r#"{"ID":1,"id":"k"}"#] {
            assert_eq!(parsed(text, Some("id")).unwrap()[0].record.key, b"k", "{text}");
        }
        assert!(parsed("ID,Id\n1,2\n", Some("id")).is_err());
    }

    #[test]
    fn etcds_entries_are_decoded_in_every_arrangement_and_conclaves_are_not() {
        let entry =
            r#"{"key":"YWJj","create_revision":2,"mod_revision":2,"version":1,"value":"ZGVm"}"#;
        let header = r#""header":{"cluster_id":1,"member_id":2,"revision":2,"raft_term":2}"#;
        let dump = format!(r#"{{{header},"kvs":[{entry}],"count":1}}"#);
        let pretty = format!("{:#}", dump.parse::<serde_json::Value>().unwrap());
        let read = |text: &str| {
            let found = parsed(text, None).unwrap().remove(0);
            let (_, key, value) = texts(found.record);
            (
                format!("{key}={value}"),
                found.note.is_some() || found.is_leased || found.is_ambiguous,
            )
        };
        for text in [&dump, &pretty, &dump.replace(":2", ":\"2\""), &format!("[{entry}]"), entry] {
            assert_eq!(read(text), ("abc=def".into(), false), "{text}");
        }
        assert_eq!(read(&entry.replace('}', r#","lease":7}"#)), ("abc=def".into(), true));
        assert_eq!(read(&entry.replace(r#","value":"ZGVm""#, "")), ("abc=".into(), true));
        assert_eq!(parsed(&format!("{{{header}}}"), None), Ok(Vec::new()));
        let cut = parsed(&dump.replace("],", r#"],"more":true,"#), None).unwrap_err();
        assert!(cut.reason.contains("--limit"), "{cut}");
        let own =
            r#"{"create_revision":2,"key":"YWJj","mod_revision":2,"value":"ZGVm","version":1}"#;
        assert_eq!(read(own), ("YWJj=ZGVm".into(), true));
        assert_eq!(read(&format!(r#"{{"entries":[{own}]}}"#)), ("YWJj=ZGVm".into(), false));
        assert_eq!(read(r#"{"key":"k","value":"v","lease":"07"}"#), ("k=v".into(), true));
    }

    #[test]
    fn a_bad_json_line_is_named_with_line_and_reason() {
        for (text, line, reason) in [
            ("{\"key\":\"a\",\"value\":\"b\"}\n{\"key\":\"a\"", 2, "EOF"),
            ("nonsense\n", 1, "at column"),
            ("{\"key\":\"a\"}\n", 1, "exactly one of value"),
            ("{\"key\":\"a\",\"key_base64\":\"AA==\",\"value\":1}\n", 1, "exactly one of key"),
            ("{\"key\":\"a\",\"value_base64\":\"A\"}\n", 1, "not padded base64"),
            ("{\"key\":\"a\",\"vaule\":1}\n", 1, "vaule"),
            ("{\"key\":\"\",\"value\":1}\n", 1, "key is empty"),
        ] {
            let error = json_lines(text).find_map(Result::err).expect("one line is bad");
            assert_eq!(error.line, line, "{error}");
            assert!(error.reason.contains(reason), "{error}");
        }
    }
}
