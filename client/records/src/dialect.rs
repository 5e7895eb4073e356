//! Finds out which separator a CSV file uses, and whether a space follows it.
//!
//! The header tells, or the rows below it if the header allows several separators. If several fit the rows too, the
//! file is refused with a hint at `--delimiter`, because a wrong guess would put half a row into the key.

use super::record::RecordError;
use super::sample::Sample;

/// The usual separators. `|` is tried only if the header has none of them.
const SEPARATORS: [u8; 3] = *b",;\t";
const LAST_RESORT: u8 = b'|';

/// The rows that are examined if the header alone does not tell.
const ROWS_MAX: usize = 20;

/// The way in which the fields of a row are separated.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) struct Dialect {
    pub(super) separator: u8,
    /// Whether every separator of the header is followed by a space.
    pub(super) spaced: bool,
}

/// The dialect of a CSV text; `named` is the separator that the user chose, and `quoting` says whether quotes enclose
/// fields.
pub(super) fn dialect(
    text: &mut Sample,
    named: Option<u8>,
    quoting: bool,
) -> Result<Dialect, RecordError> {
    text.look(1)?;
    let separator = match named {
        Some(separator) => separator,
        None => separator(text, quoting)?,
    };
    let names = rows(text, separator, quoting).into_iter().next().unwrap_or_default();
    let names = &names[..width(&names)];
    let spaced = names.len() > 1 && names[1..].iter().all(|name| name.starts_with(' '));
    Ok(Dialect { separator, spaced })
}

fn separator(text: &mut Sample, quoting: bool) -> Result<u8, RecordError> {
    let divides = |separator: &u8| {
        rows(text, *separator, quoting).first().is_some_and(|header| width(header) > 1)
    };
    let found: Vec<u8> = SEPARATORS.into_iter().filter(divides).collect();
    if let [separator] = found.as_slice() {
        return Ok(*separator);
    }
    if found.is_empty() && divides(&LAST_RESORT) {
        return Ok(LAST_RESORT);
    }
    text.look(ROWS_MAX)?;
    if found.is_empty() {
        return single_column(text, quoting);
    }
    let mut fitting = found.iter().filter(|separator| {
        let rows = rows(text, **separator, quoting);
        let columns = rows.first().map_or(0, |header| width(header));
        rows.iter().all(|row| width(row) <= columns && row.len() >= columns)
    });
    match (fitting.next(), fitting.next()) {
        (Some(separator), None) => Ok(*separator),
        (None, _) => Ok(found[0]),
        (Some(one), Some(other)) => Err(RecordError::new(
            1,
            format!(
                "the fields could be separated by {} or by {}; say which with --delimiter",
                name(*one),
                name(*other)
            ),
        )),
    }
}

/// Decides on a file whose first line has one column. That line may be the whole header, or a title above the real one,
/// which is refused.
fn single_column(text: &Sample, quoting: bool) -> Result<u8, RecordError> {
    for separator in SEPARATORS {
        let rows = rows(text, separator, quoting);
        let mut pairs = rows.windows(2).map(|pair| (width(&pair[0]), width(&pair[1])));
        if let Some((columns, _)) = pairs.find(|(above, below)| above == below && *above > 1) {
            let reason = format!(
                "the first line has one column, and lines below it have {columns}, separated by {}: remove the \
                 lines above the column names; or if each line is one value, name a character that no line contains \
                 with --delimiter",
                name(separator)
            );
            return Err(RecordError::new(1, reason));
        }
    }
    Ok(SEPARATORS[0])
}

/// The number of fields up to the last one that is not blank.
fn width(row: &[String]) -> usize {
    row.iter().rposition(|field| !field.trim().is_empty()).map_or(0, |last| last + 1)
}

/// The rows of a sample that are not blank; the last one only if it is complete.
fn rows(sample: &Sample, separator: u8, quoting: bool) -> Vec<Vec<String>> {
    let mut reader = csv::ReaderBuilder::new()
        .delimiter(separator)
        .quoting(quoting)
        .flexible(true)
        .has_headers(false)
        .from_reader(sample.start());
    let mut rows: Vec<Vec<String>> = reader
        .byte_records()
        .map_while(Result::ok)
        .take(ROWS_MAX + 1)
        .map(|row| row.iter().map(|field| String::from_utf8_lossy(field).into_owned()).collect())
        .collect();
    if !sample.ends_with_line() && rows.len() > 1 && rows.len() <= ROWS_MAX {
        rows.pop();
    }
    rows.retain(|row| width(row) > 0);
    rows
}

fn name(separator: u8) -> &'static str {
    match separator {
        b',' => "commas",
        b';' => "semicolons",
        b'\t' => "tabs",
        _ => "bars",
    }
}

/// Parses a separator as the user types it: one character, or its name.
///
/// # Errors
/// A sentence that says what was expected.
pub fn parse_separator(text: &str) -> Result<u8, String> {
    match text {
        "comma" => Ok(b','),
        "semicolon" => Ok(b';'),
        "tab" | "\\t" => Ok(b'\t'),
        "bar" | "pipe" => Ok(b'|'),
        "space" => Ok(b' '),
        _ => match text.as_bytes() {
            [byte]
                if byte.is_ascii()
                    && !byte.is_ascii_alphanumeric()
                    && !b"\"\r\n".contains(byte) =>
            {
                Ok(*byte)
            }
            _ => Err("expected one character, or comma, semicolon, tab, bar or space".to_owned()),
        },
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_config::text::Utf8Text;

    fn dialect(text: &str) -> Result<Dialect, RecordError> {
        let input = Box::new(std::io::Cursor::new(text.as_bytes().to_vec()));
        super::dialect(&mut Sample::new(<Utf8Text>::new(input, None).unwrap()), None, true)
    }

    fn separator(text: &str) -> char {
        char::from(dialect(text).unwrap().separator)
    }

    #[test]
    fn the_header_tells_the_separator() {
        for (text, expected) in [
            ("id,v\nr1,2;5\n", ','),
            ("id;v\nr1;2,5\n", ';'),
            ("id\tname, first\nr1\tAnna\n", '\t'),
            ("id|v\nr1|2,5\n", '|'),
            ("\"a;b\",c\n1,2\n", ','),
            ("id\nr1\nr2;x\nr3\n", ','),
            ("id", ','),
            ("", ','),
        ] {
            assert_eq!(separator(text), expected, "{text:?}");
        }
    }

    #[test]
    fn the_rows_tell_the_separator_if_the_header_allows_two() {
        assert_eq!(separator("id;weight, kg\nr1;2\nr2;3\n"), ';');
        assert_eq!(separator("id,name;alias\nr1,Anna\n"), ',');
        assert_eq!(separator("id,name;alias,port\nr1,a;b,c\nr2,d,e\n"), ',');
    }

    #[test]
    fn an_ambiguous_separator_is_refused_with_the_option_that_sets_one() {
        let error = dialect("id;weight, kg\nr1;2,5\nr2;3,5\n").unwrap_err();
        assert!(error.reason.contains("--delimiter"), "{error}");
        assert!(error.reason.contains("commas or by semicolons"), "{error}");
    }

    #[test]
    fn a_title_above_the_header_is_refused_and_not_taken_for_a_column() {
        for text in [
            "# Exported: today\nid;v\nr1;25\nr2;26\n",
            "Report\n\nid,v\nr1,25\n",
            "```csv\nid;v\nr1;25\n```\n",
        ] {
            let error = dialect(text).unwrap_err();
            assert!(error.reason.contains("above the column names"), "{text:?}: {error}");
            assert!(error.reason.contains("a character that no line contains"), "{error}");
        }
    }

    #[test]
    fn a_space_after_every_separator_is_seen() {
        assert!(dialect("id, name, port\nr1,\"a, b\", c\n").unwrap().spaced);
        assert!(!dialect("id, name,port\n").unwrap().spaced);
        assert!(!dialect(" id\n x\n").unwrap().spaced);
    }

    #[test]
    fn separators_are_typed_by_name_or_as_they_are() {
        for (text, byte) in
            [(";", b';'), ("tab", b'\t'), ("\\t", b'\t'), ("\t", b'\t'), ("^", b'^')]
        {
            assert_eq!(parse_separator(text), Ok(byte));
        }
        for text in ["", "a", "\"", ";;", "é"] {
            assert!(parse_separator(text).is_err(), "{text}");
        }
    }
}
