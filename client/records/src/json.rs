//! The records of a JSON file: one object a line, an array of them, or what `get --prefix -w json` prints in
//! `conclave` or `etcdctl`.
//!
//! A value is stored exactly as it stands in the file, because what goes into a ledger is evidence: a number keeps its
//! digits, and an object the order of its fields. Values are therefore never converted to a parser's numbers and maps.

use conclave_client_lib::text::{from_base64, shown};
use conclave_config::saved_seal::SavedSeal;
use conclave_protocol::sealing::inputs::{has_opened, open_all};
use serde::Deserialize;
use serde::de::{Deserializer, IgnoredAny};
use serde_json::value::RawValue;
use std::collections::BTreeMap;
use std::io::{BufRead, BufReader, Read};

use super::etcd;
use super::exported::is_export;
use super::record::{ParsedRecord, RECORD_BYTES_MAX, Record, RecordError, too_long};
use super::sample::Sample;
use super::syntax::find_name;

/// The lines that are examined if the first one only opens an object.
const LINES_LOOKED_AT: usize = 4;

/// The same if these lines begin the header of a response of etcd.
const ETCD_LINES_LOOKED_AT: usize = 10;

/// The most bytes that are read behind a list; behind the entries that `get` prints, only a few numbers follow.
const TAIL_BYTES_MAX: usize = 64 << 10;

/// The arrangement of the records in a file.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum JsonLayout {
    /// Each on a line of its own.
    Lines,
    /// Each over several lines, as `jq .` prints them.
    Objects,
    /// In an array, which is the whole file.
    Array,
    /// In the array `entries` of the object that is the whole file.
    Entries,
    /// In the array `kvs` of such an object, as etcd prints them.
    Kvs,
    Ended,
}

/// A JSON file, one record at a time.
pub(super) struct JsonRecords {
    reader: BufReader<Box<dyn Read>>,
    form: JsonLayout,
    line: u64,
    /// Whether the last line ended in a carriage return: a line feed that follows is part of the same line end.
    returned: bool,
    /// The field with the key, if each object is stored whole.
    key_field: Option<String>,
}

impl JsonRecords {
    /// Finds out from the start of the text how its records are arranged.
    pub(super) fn new(mut text: Sample, key_field: Option<String>) -> Result<Self, RecordError> {
        let opens = |start: &[u8]| {
            let mut lines =
                start.split(|byte| matches!(byte, b'\r' | b'\n')).map(<[u8]>::trim_ascii);
            lines.find(|line| !line.is_empty()) == Some(&b"{"[..])
        };
        let opens_only = opens(text.look(1)?);
        if opens_only && String::from_utf8_lossy(text.look(LINES_LOOKED_AT)?).contains("\"header\"")
        {
            text.look(ETCD_LINES_LOOKED_AT)?;
        }
        let start = text.start();
        let blank = start.iter().take_while(|byte| byte.is_ascii_whitespace()).count();
        let (used, form) = match (start.get(blank), entries_start(&start[blank..])) {
            (Some(b'['), _) => (blank + 1, JsonLayout::Array),
            (_, Some((bytes, form))) if key_field.is_none() => (blank + bytes, form),
            _ if opens_only => (blank, JsonLayout::Objects),
            _ => (0, JsonLayout::Lines),
        };
        let line = 1 + start[..used].iter().filter(|byte| **byte == b'\n').count() as u64;
        text.skip(used);
        Ok(Self {
            reader: BufReader::new(text.into_text()),
            form,
            line,
            returned: false,
            key_field,
        })
    }

    /// The field with the key, if each object is stored whole.
    pub(super) fn key_field(&self) -> Option<&str> {
        self.key_field.as_deref()
    }

    /// The next record.
    pub(super) fn next(&mut self) -> Result<Option<ParsedRecord>, RecordError> {
        let (line, bytes) = loop {
            let read = match self.form {
                JsonLayout::Lines => self.read_line()?,
                JsonLayout::Objects | JsonLayout::Array | JsonLayout::Entries | JsonLayout::Kvs => {
                    self.read_object()?
                }
                JsonLayout::Ended => None,
            };
            let Some((line, bytes)) = read else { return Ok(None) };
            if self.key_field.is_some() || !etcd::is_empty_range(&bytes) {
                break (line, bytes);
            }
        };
        let record = text(&bytes).and_then(|text| match self.key_field() {
            Some(field) => whole_object(line, text, field),
            None => key_and_value(line, text, self.form),
        });
        record.map(Some).map_err(|reason| RecordError::new(line, reason))
    }

    /// The next line that is not blank, with its number.
    fn read_line(&mut self) -> Result<Option<(u64, Vec<u8>)>, RecordError> {
        let mut line = Vec::new();
        loop {
            let number = self.line;
            let bytes = self.reader.fill_buf().map_err(|error| on_line(number, error))?;
            if std::mem::take(&mut self.returned) && bytes.first() == Some(&b'\n') {
                self.reader.consume(1);
                continue;
            }
            let end = bytes.iter().position(|byte| matches!(byte, b'\r' | b'\n'));
            line.extend_from_slice(&bytes[..end.unwrap_or(bytes.len())]);
            let (ended, used) = (bytes.is_empty(), end.map_or(bytes.len(), |end| end + 1));
            self.returned = end.is_some_and(|end| bytes[end] == b'\r');
            self.reader.consume(used);
            if line.len() > RECORD_BYTES_MAX {
                return Err(RecordError::new(self.line, too_long()));
            }
            if end.is_none() && !ended {
                continue;
            }
            self.line += 1;
            if !line.trim_ascii().is_empty() {
                return Ok(Some((number, line)));
            }
            if ended {
                return Ok(None);
            }
            line.clear();
        }
    }

    /// The next object of an array, or of a file of objects, with the line it starts on.
    fn read_object(&mut self) -> Result<Option<(u64, Vec<u8>)>, RecordError> {
        let listed = self.form != JsonLayout::Objects;
        self.skip_space(if listed { b"," } else { b"" })?;
        let line = self.line;
        match self.reader.fill_buf()?.first() {
            Some(b']') if listed => {
                self.reader.consume(1);
                self.end_list()?;
                return Ok(None);
            }
            None if listed => {
                let reason = "the list of records is never closed, so the file is not whole";
                return Err(RecordError::new(line, reason));
            }
            None => return Ok(None),
            Some(b'{') => {}
            Some(_) => return Err(RecordError::new(line, "expected a JSON object")),
        }
        let (mut object, mut depth, mut quoted, mut escaped) = (Vec::new(), 0u32, false, false);
        loop {
            let bytes = self.reader.fill_buf()?;
            if bytes.is_empty() || object.len() > RECORD_BYTES_MAX {
                let reason =
                    if bytes.is_empty() { "an object is never closed".into() } else { too_long() };
                return Err(RecordError::new(line, reason));
            }
            let mut used = 0;
            for byte in bytes {
                used += 1;
                match byte {
                    _ if escaped => escaped = false,
                    b'\\' if quoted => escaped = true,
                    b'"' => quoted = !quoted,
                    b'\n' => self.line += 1,
                    b'{' if !quoted => depth += 1,
                    b'}' if !quoted => depth -= 1,
                    _ => {}
                }
                if depth == 0 {
                    break;
                }
            }
            object.extend_from_slice(&bytes[..used]);
            self.reader.consume(used);
            if depth == 0 {
                return Ok(Some((line, object)));
            }
        }
    }

    /// Checks the text behind a list: only the rest of what `get` prints may follow, and it has to be complete.
    fn end_list(&mut self) -> Result<(), RecordError> {
        let mut tail = Vec::new();
        while tail.len() < TAIL_BYTES_MAX {
            let bytes = self.reader.fill_buf()?;
            if bytes.is_empty() {
                break;
            }
            tail.extend_from_slice(bytes);
            let used = bytes.len();
            self.reader.consume(used);
        }
        let whole = match self.form {
            JsonLayout::Entries => {
                let object = [&b"{\"entries\":[]"[..], &tail].concat();
                serde_json::from_slice::<IgnoredAny>(&object).is_ok()
            }
            JsonLayout::Kvs => {
                let rest = serde_json::from_slice::<serde_json::Value>(
                    &[&b"{\"kvs\":[]"[..], &tail].concat(),
                );
                if rest.as_ref().is_ok_and(|rest| rest["more"] == true) {
                    let reason = "etcd has more keys than this dump; make it without --limit, or import only this part with `jq .kvs`";
                    return Err(RecordError::new(self.line, reason));
                }
                rest.is_ok()
            }
            JsonLayout::Array | JsonLayout::Objects | JsonLayout::Lines | JsonLayout::Ended => {
                tail.trim_ascii().is_empty()
            }
        };
        self.form = JsonLayout::Ended;
        if whole {
            return Ok(());
        }
        Err(RecordError::new(
            self.line,
            "something follows the list of records, or its end is missing",
        ))
    }

    /// Skips white space and the bytes in `also`.
    fn skip_space(&mut self, also: &[u8]) -> Result<(), RecordError> {
        loop {
            let bytes = self.reader.fill_buf()?;
            let space = |byte: &&u8| byte.is_ascii_whitespace() || also.contains(byte);
            let used = bytes.iter().take_while(space).count();
            self.line += bytes[..used].iter().filter(|byte| **byte == b'\n').count() as u64;
            let ended = used < bytes.len() || bytes.is_empty();
            self.reader.consume(used);
            if ended {
                return Ok(());
            }
        }
    }
}

/// Converts an error of the reader. A mistake in the text names its own line; an error of the disk gets `line`.
fn on_line(line: u64, error: std::io::Error) -> RecordError {
    match RecordError::from(error) {
        RecordError { line: 1, reason } => RecordError { line, reason },
        other => other,
    }
}

/// The position of the first entry in the output of `get --prefix -w json`: `{"count":2,"entries":[`, or without the
/// count. etcd prints `{"header":{…},"kvs":[`.
fn entries_start(text: &[u8]) -> Option<(usize, JsonLayout)> {
    let mut rest = text.strip_prefix(b"{")?;
    loop {
        rest = rest.trim_ascii_start().strip_prefix(b"\"")?;
        let end = rest.iter().position(|byte| *byte == b'"')?;
        let (name, after) = rest.split_at(end);
        rest = after[1..].trim_ascii_start().strip_prefix(b":")?.trim_ascii_start();
        let skipped = match name {
            b"entries" | b"kvs" => {
                let form = if name == b"kvs" { JsonLayout::Kvs } else { JsonLayout::Entries };
                return Some((text.len() - rest.strip_prefix(b"[")?.len(), form));
            }
            b"header" => rest.iter().position(|byte| *byte == b'}')? + 1,
            // etcd's JSON routes put numbers in quotes.
            _ => rest.iter().take_while(|byte| byte.is_ascii_digit() || **byte == b'"').count(),
        };
        rest = rest[skipped..].trim_ascii_start().strip_prefix(b",").filter(|_| skipped > 0)?;
    }
}

/// A record as `import` and `get -w json` write it.
#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct JsonRecord<'a> {
    key: Option<String>,
    key_base64: Option<String>,
    /// `Some` even for `null`.
    #[serde(borrow, default, deserialize_with = "raw")]
    value: Option<&'a RawValue>,
    value_base64: Option<String>,
    /// The value before an export has added plaintexts to it.
    original: Option<String>,
    create_revision: Option<IgnoredAny>,
    mod_revision: Option<IgnoredAny>,
    #[serde(rename = "revision")]
    _revision: Option<IgnoredAny>,
    #[serde(rename = "revisions")]
    _revisions: Option<IgnoredAny>,
    #[serde(borrow)]
    lease: Option<&'a RawValue>,
    #[serde(rename = "version")]
    _version: Option<IgnoredAny>,
    #[serde(rename = "height")]
    _height: Option<IgnoredAny>,
    #[serde(rename = "found")]
    _found: Option<IgnoredAny>,
    /// The origin of a row of the past. `Some` even for `null`.
    #[serde(borrow, default, deserialize_with = "raw")]
    written: Option<&'a RawValue>,
    sealed: Option<bool>,
    readable: Option<bool>,
}

fn raw<'de, D: Deserializer<'de>>(deserializer: D) -> Result<Option<&'de RawValue>, D::Error> {
    <&RawValue>::deserialize(deserializer).map(Some)
}

fn expected(reason: &str) -> String {
    format!("expected {{\"key\":\"…\",\"value\":…}}: {reason}")
}

fn text(bytes: &[u8]) -> Result<&str, String> {
    std::str::from_utf8(bytes).map_err(|_| {
        "this line is not UTF-8; name the encoding, for instance --encoding windows-1252".to_owned()
    })
}

fn syntax_error(error: &serde_json::Error, text: &str) -> String {
    // The parser counts lines from the start of the record, which is mostly a single line.
    let reason = error.to_string().replace(" at line 1 column", " at column");
    format!("{reason}, in {}", shown(text.trim(), 60))
}

/// An object as it is in the file, under the value of one of its fields.
fn whole_object(line: u64, text: &str, field: &str) -> Result<ParsedRecord, String> {
    let fields: BTreeMap<String, &RawValue> = serde_json::from_str(text)
        .map_err(|error| format!("expected a JSON object: {}", syntax_error(&error, text)))?;
    let Some(key) =
        find_name(fields.keys(), field).and_then(|at| fields.values().nth(at)).map(|key| key.get())
    else {
        return Err(format!("there is no field '{field}' in {}", shown(text.trim(), 60)));
    };
    let key = match key.as_bytes().first() {
        Some(b'"') => serde_json::from_str(key).map_err(|error| syntax_error(&error, key))?,
        Some(b'-' | b'0'..=b'9') => key.to_owned(),
        _ => {
            return Err(format!(
                "the field '{field}' is {}, but a key has to be a string or a number",
                shown(key, 60)
            ));
        }
    };
    Ok(ParsedRecord::new(Record { line, key: key.into_bytes(), value: text.trim().into() }))
}

/// An entry of etcd, or else a record whose key and value are text.
fn key_and_value(line: u64, text: &str, form: JsonLayout) -> Result<ParsedRecord, String> {
    let entry = text
        .contains("\"mod_revision\"")
        .then(|| serde_json::from_str::<etcd::EtcdEntry<'_>>(text).ok())
        .flatten();
    let is_etcds =
        form == JsonLayout::Kvs || entry.as_ref().is_some_and(etcd::EtcdEntry::has_etcds_order);
    match entry.and_then(|entry| entry.decode(line)) {
        Some(decoded) if is_etcds => Ok(decoded),
        None if form == JsonLayout::Kvs => Err(format!(
            "expected an entry of etcd with its key and value in base64, found {}",
            shown(text.trim(), 60)
        )),
        Some(decoded)
            if form != JsonLayout::Entries && str::from_utf8(&decoded.record.key).is_ok() =>
        {
            Ok(ParsedRecord { is_ambiguous: true, ..found(line, text)? })
        }
        Some(_) | None => found(line, text),
    }
}

/// An object with the fields `key` and `value`.
fn found(line: u64, text: &str) -> Result<ParsedRecord, String> {
    let parsed: JsonRecord<'_> = serde_json::from_str(text).map_err(|error| {
        if SavedSeal::parse(text.as_bytes()).is_some() {
            return "this file has sealed prefixes, which only `conclave propose recover` brings into another cluster".to_owned();
        }
        if is_export(text.as_bytes()) && text.contains("\"deleted\"") {
            return "this is a line of `conclave history`; to bring back an earlier state, import the .jsonl of `conclave export --at`".to_owned();
        }
        let advice = if error.is_data() {
            "; to store each object whole, name the field with its key: --key FIELD"
        } else {
            ""
        };
        expected(&format!("{}{advice}", syntax_error(&error, text)))
    })?;
    if parsed.written.is_some() && parsed.mod_revision.is_none() {
        return Err(expected(
            "unknown field `written`; to store each object whole, name the field with its key: --key FIELD",
        ));
    }
    if parsed.readable == Some(false) {
        return Err(
            "this value is sealed, and the client that printed it could not decrypt it".into()
        );
    }
    let decode = |name: &str, text: String| {
        from_base64(&text).ok_or_else(|| format!("{name} is not padded base64"))
    };
    let key = match (parsed.key, parsed.key_base64) {
        (Some(text), None) => text.into_bytes(),
        (None, Some(text)) => decode("key_base64", text)?,
        _ => return Err("expected exactly one of key and key_base64".into()),
    };
    let value = parsed.value.map(RawValue::get);
    let value = match (value, parsed.value_base64) {
        (Some("null"), None) => {
            return Err("the value is null, and a key holds text or bytes: leave this line out, or write \"\" for an \
                        empty value"
                .into());
        }
        (Some(text), None) if text.starts_with('"') => {
            let text: String =
                serde_json::from_str(text).map_err(|error| expected(&error.to_string()))?;
            text.into_bytes()
        }
        (Some(other), None) => other.as_bytes().to_vec(),
        (None, Some(text)) => decode("value_base64", text)?,
        _ => return Err("expected exactly one of value and value_base64".into()),
    };
    let (is_entry, is_sealed) = (parsed.mod_revision.is_some(), parsed.sealed == Some(true));
    // An export of release 0.7 has no `original`. Its lines lack the `create_revision` of `get`, which adds no plaintext.
    let is_opened = is_sealed && is_entry && parsed.create_revision.is_none();
    let opened = str::from_utf8(&value).ok().filter(|it| is_opened && has_opened(it));
    let original =
        parsed.original.filter(|_| is_entry).or_else(|| open_all(opened?, &mut |_| None).ok());
    let value = original.map_or(value, String::into_bytes);
    Ok(ParsedRecord {
        is_entry,
        is_sealed,
        is_leased: etcd::is_lease(parsed.lease),
        ..ParsedRecord::new(Record { line, key, value })
    })
}
