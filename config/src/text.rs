//! Decodes every text that a user supplies: [`decode`] a small file, and [`Utf8Text`] a stream.
//!
//! A text is UTF-8, unless its byte order mark says UTF-16 or the user names an encoding. Nothing is guessed.

use encoding_rs::{Encoding, UTF_8};
use encoding_rs_io::{DecodeReaderBytes, DecodeReaderBytesBuilder};
use std::io::{self, BufReader, Chain, Cursor, Read};

/// U+FFFD in UTF-8. A decoder writes it in place of malformed input.
const REPLACEMENT: [u8; 3] = [0xef, 0xbf, 0xbd];

/// Bytes that are not text in their encoding. A reader returns this inside an [`io::Error`].
#[derive(Clone, Debug, thiserror::Error)]
#[error("line {line}: {reason}")]
pub struct NotText {
    /// The line, from 1.
    pub line: u64,
    /// The reason, for the user.
    pub reason: &'static str,
}

/// The text of a small file.
///
/// # Errors
/// When it is malformed. Also when it has a NUL, since UTF-16 without a mark may be valid UTF-8.
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let (text, _, had_errors) = UTF_8.decode(bytes);
    match text.find(|it| it == '\0' || (had_errors && it == char::REPLACEMENT_CHARACTER)) {
        None => Ok(text.into_owned()),
        Some(at) => Err(NotText {
            line: text[..at].split('\n').count() as u64,
            reason: "this is damaged, or is not UTF-8 text; save it as UTF-8",
        }),
    }
}

/// Finds an encoding by one of its WHATWG labels: `utf-16le`, `windows-1252`, `shift_jis`.
///
/// # Errors
/// A sentence that says what was expected.
pub fn parse_encoding(label: &str) -> Result<&'static Encoding, String> {
    Encoding::for_label_no_replacement(label.as_bytes()).ok_or_else(|| {
        format!("expected an encoding such as utf-8, utf-16le, windows-1252 or shift_jis, found '{label}'")
    })
}

/// Reads a text as UTF-8 without a byte order mark. UTF-8 itself passes unchecked, so that the code which splits it into records can
/// name the bad one. In any other encoding a U+FFFD fails with [`NotText`], because the decoder reports damage in no other way.
pub struct Utf8Text<R = Box<dyn Read>> {
    /// Buffered, because a read of less than four bytes would lose the decoder's last character.
    text: BufReader<Decoder<R>>,
    is_decoded: bool,
    line: u64,
    /// The last bytes of decoded text, since a character may span two reads.
    last: [u8; 3],
}

/// Decodes the first bytes, which were searched for a mark, and then the rest.
type Decoder<R> = DecodeReaderBytes<Chain<Cursor<Vec<u8>>, R>, Vec<u8>>;

impl<R: Read> Utf8Text<R> {
    /// Reads `input` in the encoding of its byte order mark, or else in the `named` one, or else as UTF-8.
    ///
    /// # Errors
    /// When the input cannot be read.
    pub fn new(mut input: R, named: Option<&'static Encoding>) -> io::Result<Self> {
        let mut start = Vec::new();
        input.by_ref().take(3).read_to_end(&mut start)?;
        let encoding = Encoding::for_bom(&start).map(|it| it.0).or(named).filter(|it| *it != UTF_8);
        let text = DecodeReaderBytesBuilder::new()
            .encoding(encoding)
            .utf8_passthru(true)
            .strip_bom(true)
            .build(Cursor::new(start).chain(input));
        Ok(Self {
            text: BufReader::new(text),
            is_decoded: encoding.is_some(),
            line: 1,
            last: [0; 3],
        })
    }
}

impl<R: Read> Read for Utf8Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if !self.is_decoded {
            return self.text.read(buffer);
        }
        if self.last != REPLACEMENT {
            let read = self.text.read(buffer)?;
            let damage = buffer[..read].iter().position(|byte| {
                self.last = [self.last[1], self.last[2], *byte];
                self.line += u64::from(*byte == b'\n');
                self.last == REPLACEMENT
            });
            let Some(end) = damage else { return Ok(read) };
            // An import from a pipe promises that it has every record before the damage.
            if end >= REPLACEMENT.len() {
                return Ok(end + 1 - REPLACEMENT.len());
            }
        }
        let reason = "this is damaged, has another encoding or holds the replacement character U+FFFD; save it as UTF-8";
        Err(io::Error::new(io::ErrorKind::InvalidData, NotText { line: self.line, reason }))
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::{SHIFT_JIS, UTF_16LE, WINDOWS_1252};

    /// A pipe that brings one byte at a time.
    struct Trickle<'a>(&'a [u8]);

    impl Read for Trickle<'_> {
        fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
            self.0.by_ref().take(1).read(buffer)
        }
    }

    /// The text or the line of the damage, which must not depend on the sizes of reads.
    fn streamed(bytes: &[u8], named: Option<&'static Encoding>) -> Result<Vec<u8>, u64> {
        let line = |error: io::Error| error.downcast::<NotText>().unwrap().line;
        let mut text = Vec::new();
        let whole = Utf8Text::new(bytes, named).unwrap().read_to_end(&mut text);
        let whole = whole.map(|_| text).map_err(line);
        let trickled = Utf8Text::new(Trickle(bytes), named).unwrap();
        let trickled = BufReader::with_capacity(1, trickled).bytes();
        assert!(trickled.collect::<Result<Vec<_>, _>>().map_err(line) == whole);
        whole
    }

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn utf8_and_utf16_with_a_byte_order_mark_are_read_alike() {
        for text in ["id,name\r\nr1,Zoë 🚢\r\n".repeat(1_000), "k".to_owned(), String::new()] {
            let marked = format!("\u{feff}{text}");
            for bytes in [
                text.clone().into_bytes(),
                utf16(&marked, u16::to_le_bytes),
                utf16(&marked, u16::to_be_bytes),
                marked.into_bytes(),
            ] {
                assert!(decode(&bytes).unwrap() == text);
                assert!(streamed(&bytes, None).unwrap() == text.as_bytes());
            }
        }
    }

    #[test]
    fn a_named_encoding_is_used_unless_the_text_has_a_mark() {
        let expected = Ok("Müller".into());
        assert_eq!(streamed(b"M\xfcller", Some(WINDOWS_1252)), expected);
        assert_eq!(streamed(&utf16("Müller", u16::to_le_bytes), Some(UTF_16LE)), expected);
        assert_eq!(streamed("\u{feff}Müller".as_bytes(), Some(WINDOWS_1252)), expected);
        assert_eq!(streamed(&utf16("\u{feff}Müller", u16::to_be_bytes), Some(UTF_8)), expected);
        assert_eq!(parse_encoding("latin1"), Ok(WINDOWS_1252));
        assert!(parse_encoding("klingon").is_err());
    }

    #[test]
    fn damage_is_refused_with_its_line_and_never_replaced() {
        // Half of a surrogate pair in the middle and at the end, and half of a code unit.
        for damage in [&b"\0\xd8d\0"[..], b"\0\xd8", b"d"] {
            let bytes = [&utf16("\u{feff}a\nb\nc", u16::to_le_bytes)[..], damage].concat();
            assert_eq!(streamed(&bytes, None), Err(3));
            assert_eq!(decode(&bytes).unwrap_err().line, 3);
            let mut before = Vec::new();
            Utf8Text::new(&bytes[..], None).unwrap().read_to_end(&mut before).unwrap_err();
            assert_eq!(before, b"a\nb\nc");
        }
        assert_eq!(streamed(b"a\n\x82", Some(SHIFT_JIS)), Err(2));
        assert_eq!(decode(b"a\nM\xfcller").unwrap_err().line, 2);
    }

    #[test]
    fn a_stream_of_utf8_passes_unchanged() {
        for bytes in ["a\u{fffd}\0".as_bytes(), b"M\xfcller"] {
            for named in [None, Some(UTF_8)] {
                assert_eq!(streamed(bytes, named).unwrap(), bytes);
                assert_eq!(streamed(&[b"\xef\xbb\xbf", bytes].concat(), named).unwrap(), bytes);
            }
        }
    }

    #[test]
    fn a_small_file_may_hold_the_replacement_character_but_no_nul() {
        assert_eq!(decode("a\u{fffd}".as_bytes()).unwrap(), "a\u{fffd}");
        for bytes in [&b"a\0=\x001\0"[..], b"\xff\xfe\0\0a\0\0\0", b"\x7fELF\x02\x01\0"] {
            assert!(decode(bytes).unwrap_err().reason.contains("is not UTF-8 text"));
        }
    }
}
