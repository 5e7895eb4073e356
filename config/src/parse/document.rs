//! TOML tables that are read key by key, each mistake with its line.
//!
//! Deserializing into structs would lose where a value stands, and the errors that matter most (a duplicate key of a
//! replica, a limit that contradicts another) are found after that. So a file is walked as spanned values: a [`Section`]
//! refuses unknown keys when it is opened, and every getter knows the line of its value.

use crate::bounded;
use crate::error::ConfigError;
use crate::parse::nearest::nearest;
use crate::program::terminal::in_quotes;
use crate::text::{self, NotText};
use std::fmt;
use std::io::ErrorKind;
use std::ops::RangeInclusive;
use std::path::{Path, PathBuf};
use toml::Spanned;
use toml::de::{DeTable, DeValue};
use toml_parser::lexer::TokenKind;

/// A genesis of a thousand replicas and ten thousand clients has about 3 MiB; more is no configuration. Bytes.
pub const FILE_BYTES_MAX: u64 = 16 << 20;

/// The most keys, values and punctuation marks, each of which may take 600 bytes once it is parsed. That genesis has 200,000.
const TOKENS_MAX: usize = 400_000;

/// The most lines. The parser keeps even the blank ones and the comments. That genesis has 70,000.
const LINES_MAX: usize = 500_000;

/// Reads a configuration file.
pub(crate) fn read(path: &Path) -> Result<String, ConfigError> {
    let bytes = bounded::read_file(path, FILE_BYTES_MAX).map_err(|source| {
        if bounded::is_too_large(&source) {
            SourceFile::new(path, "")
                .error(None, format!("{source}; this is not a configuration file"))
        } else {
            ConfigError::Read { path: path.to_path_buf(), source }
        }
    })?;
    text::decode(&bytes).map_err(|NotText { line, reason }| ConfigError::Invalid {
        path: path.to_path_buf(),
        line: Some(line as usize),
        message: reason.to_owned(),
    })
}

/// Reads `file` from `home`, which is expected to be the home of a `kind`. `other` is the file that homes of the other
/// kind have: if only that is there, the error says so.
pub(crate) fn read_in_home(
    home: &Path,
    file: &str,
    kind: &str,
    other: &str,
) -> Result<String, ConfigError> {
    let path = home.join(file);
    let read = read(&path);
    let missing = matches!(&read, Err(ConfigError::Read { source, .. }) if source.kind() == ErrorKind::NotFound);
    if missing && home.join(other).exists() {
        return Err(ConfigError::Invalid {
            path: home.to_path_buf(),
            line: None,
            message: format!(
                "this home has {other} and no {file}; give the home of a {kind} with --home or CONCLAVE_HOME"
            ),
        });
    }
    read
}

/// A file's name and text, to which all places in messages refer.
#[derive(Clone, Copy)]
pub(crate) struct SourceFile<'a> {
    path: &'a Path,
    text: &'a str,
}

impl<'a> SourceFile<'a> {
    pub(crate) fn new(path: &'a Path, text: &'a str) -> Self {
        Self { path, text }
    }

    /// The file as a table.
    pub(crate) fn parse(self) -> Result<Spanned<DeTable<'a>>, ConfigError> {
        self.check_size()?;
        DeTable::parse(self.text).map_err(|error| {
            let line = error.span().map(|span| self.line(span.start));
            let text = line.and_then(|line| self.text.lines().nth(line.number() - 1));
            let advice =
                text.and_then(|it| not_typed(it).or_else(|| misspelt(it, error.message())));
            let advice = advice.unwrap_or("expected TOML");
            self.error(line, format!("{}; {advice}", error.message()))
        })
    }

    /// The directory to which relative paths in the file refer.
    pub(crate) fn directory(self) -> PathBuf {
        self.path.parent().unwrap_or(Path::new("")).to_path_buf()
    }

    pub(crate) fn error(
        self,
        line: Option<SourceLine<'_>>,
        message: impl Into<String>,
    ) -> ConfigError {
        let line = line.map(SourceLine::number);
        ConfigError::Invalid { path: self.path.to_path_buf(), line, message: message.into() }
    }

    fn line(self, offset: usize) -> SourceLine<'a> {
        SourceLine { before: &self.text.as_bytes()[..offset.min(self.text.len())] }
    }

    /// Refuses a text whose tree would be far larger than that of any configuration.
    fn check_size(self) -> Result<(), ConfigError> {
        let (mut lines, mut tokens) = (0, 0);
        for token in toml_parser::Source::new(self.text).lex() {
            let kind = token.kind();
            if kind == TokenKind::Newline {
                lines += 1;
            } else if !matches!(kind, TokenKind::Whitespace | TokenKind::Comment | TokenKind::Eof) {
                tokens += 1;
            }
            let excess = if lines > LINES_MAX {
                format!("{LINES_MAX} lines")
            } else if tokens > TOKENS_MAX {
                format!("{TOKENS_MAX} keys, values and punctuation marks")
            } else {
                continue;
            };
            let message = format!("it has more than {excess}; this is not a configuration file");
            return Err(self.error(None, message));
        }
        Ok(())
    }
}

/// A line of a file. Its number takes a pass over the text, so it is counted only for an error.
#[derive(Clone, Copy)]
pub(crate) struct SourceLine<'a> {
    before: &'a [u8],
}

impl SourceLine<'_> {
    fn number(self) -> usize {
        1 + self.before.iter().filter(|byte| **byte == b'\n').count()
    }
}

impl fmt::Display for SourceLine<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.number().fmt(f)
    }
}

/// Returns advice for a line with characters that web pages and word processors put in place of TOML's.
fn not_typed(line: &str) -> Option<&'static str> {
    if line.trim_start().starts_with("```") {
        return Some("this line is a Markdown code fence; remove it");
    }
    line.chars().find_map(|character| match character {
        '\u{a0}' | '\u{2000}'..='\u{200b}' | '\u{202f}' | '\u{3000}' | '\u{feff}' => Some(
            "this line has a special space, as on web pages, that TOML does not allow; type it again",
        ),
        '“' | '”' | '„' | '‘' | '’' | '«' | '»' => {
            Some("this line has typographic quotes; put straight ones (\") in their place")
        }
        _ => None,
    })
}

/// Returns advice for a line that is written as in prose or on Windows. `error` is the parser's message.
fn misspelt(line: &str, error: &str) -> Option<&'static str> {
    let is_number = |value: &str| value.trim_start().starts_with(|it: char| it.is_ascii_digit());
    let has_comma = line
        .as_bytes()
        .windows(3)
        .any(|it| it[0].is_ascii_digit() && it[1] == b',' && it[2].is_ascii_digit());
    if error.contains("escape") {
        Some("put a text with \\ in single quotes")
    } else if error.contains("unquoted key") {
        Some("put a key with spaces or accents in quotes")
    } else if has_comma {
        Some("write a number without commas, and a fraction with a point")
    } else {
        (error.contains("must be quoted") && line.split('=').skip(1).any(is_number))
            .then_some("a number has no unit")
    }
}

/// One table of a file.
pub(crate) struct Section<'a> {
    source: SourceFile<'a>,
    /// Its name in messages, such as `[limits]`.
    name: &'static str,
    table: &'a DeTable<'a>,
    /// The line of its header; none for the file as a whole.
    line: Option<SourceLine<'a>>,
}

impl<'a> Section<'a> {
    /// The top level of a file.
    pub(crate) fn root(
        source: SourceFile<'a>,
        table: &'a Spanned<DeTable<'a>>,
        keys: &[&str],
    ) -> Result<Self, ConfigError> {
        Self { source, name: "the file", table: table.get_ref(), line: None }.checked(keys)
    }

    /// The table under `key`, which must be there.
    pub(crate) fn section(
        &self,
        key: &str,
        name: &'static str,
        keys: &[&str],
    ) -> Result<Section<'a>, ConfigError> {
        self.optional_section(key, name, keys)?
            .ok_or_else(|| self.error(format!("{name} is missing; add it")))
    }

    /// The table under `key`.
    pub(crate) fn optional_section(
        &self,
        key: &str,
        name: &'static str,
        keys: &[&str],
    ) -> Result<Option<Section<'a>>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(None) };
        self.open(key, value, name, keys).map(Some)
    }

    /// The tables of the list under `key`, in the order of the file; none if there is no such key.
    pub(crate) fn list(
        &self,
        key: &str,
        name: &'static str,
        keys: &[&str],
        items_max: usize,
    ) -> Result<Vec<Section<'a>>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(Vec::new()) };
        let DeValue::Array(items) = value.get_ref() else {
            return Err(self.unexpected(
                key,
                value,
                &format!("a list of tables, each under [[{key}]]"),
            ));
        };
        if items.len() > items_max {
            return Err(self.error_at(
                key,
                format!("{} entries, at most {items_max} are possible", items.len()),
            ));
        }
        items.iter().map(|item| self.open(key, item, name, keys)).collect()
    }

    fn open(
        &self,
        key: &str,
        value: &'a Spanned<DeValue<'a>>,
        name: &'static str,
        keys: &[&str],
    ) -> Result<Section<'a>, ConfigError> {
        let DeValue::Table(table) = value.get_ref() else {
            let place =
                if name.starts_with('[') { format!("under {name}") } else { "in { }".to_owned() };
            return Err(self.unexpected(key, value, &format!("a table, {place}")));
        };
        let line = Some(self.source.line(value.span().start));
        Section { source: self.source, name, table, line }.checked(keys)
    }

    /// Refuses keys that this table does not have.
    fn checked(self, keys: &[&str]) -> Result<Self, ConfigError> {
        let unknown = self.table.keys().find(|key| !keys.contains(&key.get_ref().as_ref()));
        let Some(unknown) = unknown else { return Ok(self) };
        let word = unknown.get_ref();
        let advice = match nearest(word, keys.iter().copied()) {
            Some(meant) => format!("did you mean `{meant}`?"),
            None => format!("expected one of: {}", keys.join(", ")),
        };
        let line = self.source.line(unknown.span().start);
        Err(self
            .source
            .error(Some(line), format!("unknown key {} in {}; {advice}", shown(word), self.name)))
    }

    /// The texts of the list under `key`; none if there is no such key.
    pub(crate) fn strings(&self, key: &str, expected: &str) -> Result<Vec<String>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(Vec::new()) };
        let items =
            value.get_ref().as_array().ok_or_else(|| self.unexpected(key, value, expected))?;
        let texts = items.iter().map(|item| {
            let text = item.get_ref().as_str().map(str::to_owned);
            text.ok_or_else(|| {
                self.error_at(
                    key,
                    format!("`{key}` has an item without quotes; expected {expected}"),
                )
            })
        });
        texts.collect()
    }

    /// The texts in the table under `key`, whose keys are not known beforehand, each with its line.
    pub(crate) fn texts(
        &self,
        key: &str,
        name: &'static str,
        expected: &str,
    ) -> Result<Vec<(&'a str, &'a str, SourceLine<'a>)>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(Vec::new()) };
        let DeValue::Table(table) = value.get_ref() else {
            return Err(self.unexpected(key, value, &format!("a table, under {name}")));
        };
        let texts = table.iter().map(|(key, value)| {
            let DeValue::String(text) = value.get_ref() else {
                return Err(self.unexpected(key.get_ref(), value, expected));
            };
            Ok((key.get_ref().as_ref(), text.as_ref(), self.source.line(key.span().start)))
        });
        texts.collect()
    }

    /// The error for a mistake in this line.
    pub(crate) fn error_in(&self, line: SourceLine<'_>, message: impl Into<String>) -> ConfigError {
        self.source.error(Some(line), message)
    }

    pub(crate) fn has(&self, key: &str) -> bool {
        self.table.contains_key(key)
    }

    /// A text that must be there.
    pub(crate) fn string(&self, key: &str, expected: &str) -> Result<&'a str, ConfigError> {
        self.optional_string(key, expected)?.ok_or_else(|| self.missing(key, expected))
    }

    pub(crate) fn optional_boolean(&self, key: &str) -> Result<Option<bool>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(None) };
        let DeValue::Boolean(is_true) = value.get_ref() else {
            return Err(self.unexpected(key, value, "true or false"));
        };
        Ok(Some(*is_true))
    }

    pub(crate) fn optional_string(
        &self,
        key: &str,
        expected: &str,
    ) -> Result<Option<&'a str>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(None) };
        match value.get_ref() {
            DeValue::String(text) => Ok(Some(text.as_ref())),
            DeValue::Integer(_)
            | DeValue::Float(_)
            | DeValue::Boolean(_)
            | DeValue::Datetime(_)
            | DeValue::Array(_)
            | DeValue::Table(_) => Err(self.unexpected(key, value, expected)),
        }
    }

    /// A whole number in a range that must be there.
    pub(crate) fn integer(
        &self,
        key: &str,
        range: RangeInclusive<u64>,
    ) -> Result<u64, ConfigError> {
        let expected = expected_range(&range);
        self.optional_integer(key, range)?.ok_or_else(|| self.missing(key, &expected))
    }

    pub(crate) fn optional_integer(
        &self,
        key: &str,
        range: RangeInclusive<u64>,
    ) -> Result<Option<u64>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(None) };
        let expected = expected_range(&range);
        let DeValue::Integer(number) = value.get_ref() else {
            return Err(self.unexpected(key, value, &expected));
        };
        match u64::from_str_radix(number.as_str(), number.radix()) {
            Ok(number) if range.contains(&number) => Ok(Some(number)),
            _ => Err(self.error_at(key, format!("`{key}` is {}; expected {expected}", number))),
        }
    }

    /// A number in a range, with or without a fraction.
    pub(crate) fn optional_number(
        &self,
        key: &str,
        range: RangeInclusive<u32>,
    ) -> Result<Option<f64>, ConfigError> {
        let Some(value) = self.table.get(key) else { return Ok(None) };
        let expected = format!("a number from {} to {}", range.start(), range.end());
        let (text, number) = if let DeValue::Float(number) = value.get_ref() {
            (number.to_string(), number.as_str().parse().ok())
        } else if let DeValue::Integer(number) = value.get_ref() {
            let whole = u32::from_str_radix(number.as_str(), number.radix());
            (number.to_string(), whole.ok().map(f64::from))
        } else {
            return Err(self.unexpected(key, value, &expected));
        };
        let range = f64::from(*range.start())..=f64::from(*range.end());
        match number.filter(|number| range.contains(number)) {
            Some(number) => Ok(Some(number)),
            None => Err(self.error_at(key, format!("`{key}` is {text}; expected {expected}"))),
        }
    }

    /// A path relative to the directory of the file, or `default` there.
    pub(crate) fn path(&self, key: &str, default: &str) -> Result<PathBuf, ConfigError> {
        let text = self.optional_string(key, "a path in quotes")?.unwrap_or(default);
        if text.is_empty() || text.contains('\0') {
            return Err(self.error_at(key, format!("`{key}` is {}; expected a path", shown(text))));
        }
        Ok(self.source.directory().join(text))
    }

    /// The error for a mistake in the value of `key`, or for its absence.
    pub(crate) fn error_at(&self, key: &str, message: impl Into<String>) -> ConfigError {
        self.source.error(self.line_of(key), message)
    }

    /// The error for a mistake in the table as a whole.
    pub(crate) fn error(&self, message: impl Into<String>) -> ConfigError {
        self.source.error(self.line, message)
    }

    /// The line of a key's value, else that of the table.
    pub(crate) fn line_of(&self, key: &str) -> Option<SourceLine<'a>> {
        self.table.get(key).map(|value| self.source.line(value.span().start)).or(self.line)
    }

    /// The number of the line that [`Self::line_of`] returns.
    pub(crate) fn line_number(&self, key: &str) -> Option<usize> {
        self.line_of(key).map(SourceLine::number)
    }

    /// The only one of these keys that the table has.
    pub(crate) fn one_of<'k>(&self, keys: &[&'k str]) -> Result<&'k str, ConfigError> {
        match Vec::from_iter(keys.iter().filter(|key| self.has(key)))[..] {
            [key] => Ok(key),
            _ => {
                Err(self.error(format!("{} needs exactly one of: {}", self.name, keys.join(", "))))
            }
        }
    }

    /// The error for a key that is not there.
    pub(crate) fn missing(&self, key: &str, expected: &str) -> ConfigError {
        self.error(format!("`{key}` is missing in {}; expected {expected}", self.name))
    }

    fn unexpected(&self, key: &str, value: &Spanned<DeValue<'_>>, expected: &str) -> ConfigError {
        let found = match value.get_ref() {
            DeValue::String(_) => "a text",
            DeValue::Integer(_) => "a whole number",
            DeValue::Float(_) => "a decimal number",
            DeValue::Boolean(_) => "true or false",
            DeValue::Datetime(_) => "a date or time",
            DeValue::Array(_) => "a list",
            DeValue::Table(_) => "a table",
        };
        let line = self.source.line(value.span().start);
        self.source.error(Some(line), format!("`{key}` is {found}; expected {expected}"))
    }
}

fn expected_range(range: &RangeInclusive<u64>) -> String {
    format!("a whole number from {} to {}", range.start(), range.end())
}

/// A user's text as it is shown in a message: in quotes, without control characters, and not longer than a line.
pub(crate) fn shown(text: &str) -> String {
    const CHARACTERS_MAX: usize = 80;
    in_quotes('"', text, CHARACTERS_MAX)
}
