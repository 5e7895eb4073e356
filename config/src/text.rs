//! Decodes every text that a user supplies to UTF-8, whatever program saved it.
//!
//! A byte-order mark tells the encoding. Without one, the text has the encoding that the user names. If the user names
//! none, UTF-16 is recognized, because no other text has a NUL beside each separator, and everything else is taken for
//! UTF-8: a code page cannot be recognized from the bytes.

use encoding_rs::{Decoder, DecoderResult, Encoding, UTF_8, UTF_16BE, UTF_16LE};
use std::cmp::Ordering;
use std::io::{self, Read};

/// Bytes read at once.
const CHUNK_BYTES: usize = 64 << 10;

/// Bytes that are not text in their encoding. A reader returns this inside an [`io::Error`].
#[derive(Clone, Debug, thiserror::Error)]
#[error("line {line}: {reason}")]
#[non_exhaustive]
pub struct NotText {
    /// The line, from 1.
    pub line: u64,
    /// The reason, for the user.
    pub reason: String,
}

impl NotText {
    fn new(line: u64, what: &str) -> Self {
        Self { line, reason: format!("{what}; save it as UTF-8") }
    }
}

impl From<NotText> for io::Error {
    fn from(error: NotText) -> Self {
        Self::new(io::ErrorKind::InvalidData, error)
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

/// Reads any text as UTF-8 without a byte-order mark. Input that is taken for UTF-8 passes unchanged and unchecked: the
/// code that splits it into records can then name the one that is not UTF-8.
pub struct Utf8Text<R = Box<dyn Read>> {
    input: R,
    /// `None` for UTF-8.
    decoder: Option<Decoder>,
    /// Bytes that were read and not yet decoded.
    bytes: Vec<u8>,
    /// Decoded text, and how many of its bytes were returned by `read`.
    text: Vec<u8>,
    handed: usize,
    ended: bool,
    /// Line feeds decoded.
    lines: u64,
    /// The error to return once `text` was read: malformed input follows it.
    malformed: Option<NotText>,
}

impl<R: Read> Utf8Text<R> {
    /// Finds out the encoding of `input`: that of its byte-order mark, or else `named`, or else UTF-16 if the first
    /// bytes look like that, and UTF-8 otherwise.
    ///
    /// # Errors
    /// When the input cannot be read, or is UTF-32.
    pub fn new(mut input: R, named: Option<&'static Encoding>) -> io::Result<Self> {
        let mut bytes = read_start(&mut input)?;
        if is_utf32(&bytes) {
            return Err(NotText::new(1, "this is UTF-32 text").into());
        }
        let encoding = match Encoding::for_bom(&bytes) {
            Some((encoding, length)) => {
                bytes.drain(..length);
                encoding
            }
            None => named.or_else(|| utf16_without_mark(&bytes)).unwrap_or(UTF_8),
        };
        let decoder = (encoding != UTF_8).then(|| encoding.new_decoder_without_bom_handling());
        let text = if decoder.is_none() { std::mem::take(&mut bytes) } else { Vec::new() };
        Ok(Self { input, decoder, bytes, text, handed: 0, ended: false, lines: 0, malformed: None })
    }

    /// Decodes more of the input, until there is some text or no input.
    fn decode(&mut self) -> io::Result<()> {
        let Some(decoder) = &mut self.decoder else { return Ok(()) };
        if let Some(malformed) = self.malformed.take() {
            return Err(malformed.into());
        }
        (self.handed, self.text) = (0, Vec::new());
        while self.text.is_empty() && !self.ended {
            // The bytes that told the encoding are decoded first, since a pipe may take long to bring more.
            if self.bytes.is_empty() {
                self.bytes.resize(CHUNK_BYTES, 0);
                let read = self.input.read(&mut self.bytes);
                self.bytes.truncate(read.as_ref().map_or(0, |read| *read));
                self.ended = read? == 0;
            }
            let room = decoder.max_utf8_buffer_length_without_replacement(self.bytes.len());
            self.text.resize(room.unwrap_or(4 * CHUNK_BYTES), 0);
            let (result, used, written) =
                decoder.decode_to_utf8_without_replacement(&self.bytes, &mut self.text, self.ended);
            self.bytes.drain(..used);
            self.text.truncate(written);
            self.lines += self.text.iter().filter(|byte| **byte == b'\n').count() as u64;
            if matches!(result, DecoderResult::Malformed(..)) {
                let name = decoder.encoding().name();
                let malformed = NotText::new(self.lines + 1, &format!("this is not {name} text"));
                if self.text.is_empty() {
                    return Err(malformed.into());
                }
                // The text before the malformed input is returned first.
                self.malformed = Some(malformed);
            }
        }
        Ok(())
    }
}

impl<R: Read> Read for Utf8Text<R> {
    fn read(&mut self, buffer: &mut [u8]) -> io::Result<usize> {
        if self.handed == self.text.len() {
            if self.decoder.is_none() {
                return self.input.read(buffer);
            }
            self.decode()?;
        }
        let left = &self.text[self.handed..];
        let length = buffer.len().min(left.len());
        buffer[..length].copy_from_slice(&left[..length]);
        self.handed += length;
        Ok(length)
    }
}

/// The text of a small file, in any encoding that can be recognized from its bytes.
///
/// # Errors
/// [`NotText`].
pub fn decode(bytes: &[u8]) -> Result<String, NotText> {
    let mut text = Vec::new();
    let read = Utf8Text::new(bytes, None).and_then(|mut it| it.read_to_end(&mut text));
    read.map_err(|error| {
        error.downcast().unwrap_or_else(|other| NotText::new(1, &other.to_string()))
    })?;
    String::from_utf8(text).map_err(|error| {
        let before = &error.as_bytes()[..error.utf8_error().valid_up_to()];
        NotText::new(
            before.split(|byte| *byte == b'\n').count() as u64,
            "this line is not UTF-8 text",
        )
    })
}

/// Reads enough to tell the encoding, but waits for no more than the first line of a pipe.
fn read_start(input: &mut impl Read) -> io::Result<Vec<u8>> {
    let (mut start, mut chunk) = (Vec::new(), [0; 4096]);
    // A program may send JSON without the end of a line, and wait for the reply.
    let is_json =
        |start: &[u8]| matches!(start, [b'{' | b'[', b'"' | b'{' | b'}' | b']' | b' ', ..]);
    let has_line = |start: &[u8]| start.len() >= 4 && start.iter().any(is_line_end);
    while start.len() < CHUNK_BYTES && !has_line(&start) && !is_json(&start) {
        match input.read(&mut chunk) {
            Ok(0) => break,
            Ok(read) => start.extend_from_slice(&chunk[..read]),
            Err(error) if error.kind() == io::ErrorKind::Interrupted => {}
            Err(error) => return Err(error),
        }
    }
    Ok(start)
}

fn is_line_end(byte: &u8) -> bool {
    b"\r\n".contains(byte)
}

fn is_utf32(start: &[u8]) -> bool {
    matches!(
        start,
        [0xff, 0xfe, 0, 0, ..]
            | [0, 0, 0xfe, 0xff, ..]
            | [_, _, 0, 0, _, _, 0, 0, ..]
            | [0, 0, _, _, 0, 0, _, _, ..]
    )
}

/// Recognizes UTF-16 without a byte-order mark, which some Windows programs write. Whatever its script, a file of records
/// has separators, which are ASCII.
fn utf16_without_mark(start: &[u8]) -> Option<&'static Encoding> {
    let separates = |byte: &u8| b"\r\n\t,;|\"{".contains(byte);
    // A value in UTF-8 may have a NUL too, but not the header above it.
    let end = start.iter().position(is_line_end).unwrap_or(start.len());
    let is_header = |line: &str| !line.contains('\0') && line.as_bytes().iter().any(separates);
    if str::from_utf8(&start[..end]).is_ok_and(is_header) && start.get(end + 1) != Some(&0) {
        return None;
    }
    let count = |low: usize| {
        start
            .as_chunks::<2>()
            .0
            .iter()
            .filter(|unit| separates(&unit[low]) && unit[1 - low] == 0)
            .count()
    };
    match (count(0).cmp(&count(1)), start) {
        (Ordering::Greater, _) | (Ordering::Equal, [1..=255, 0, 1..=255, 0, ..]) => Some(UTF_16LE),
        (Ordering::Less, _) | (Ordering::Equal, [0, 1..=255, 0, 1..=255, ..]) => Some(UTF_16BE),
        (Ordering::Equal, _) => None,
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use encoding_rs::WINDOWS_1252;

    fn decoded(bytes: &[u8], named: Option<&'static Encoding>) -> Result<String, String> {
        let input = Box::new(io::Cursor::new(bytes.to_vec()));
        let mut text = Vec::new();
        Utf8Text::new(input, named)
            .map_err(|error| error.to_string())?
            .read_to_end(&mut text)
            .map_err(|error| error.to_string())?;
        String::from_utf8(text).map_err(|error| error.to_string())
    }

    fn utf16(text: &str, to_bytes: fn(u16) -> [u8; 2]) -> Vec<u8> {
        text.encode_utf16().flat_map(to_bytes).collect()
    }

    #[test]
    fn utf8_and_utf16_are_read_alike_with_and_without_a_byte_order_mark() {
        let text = "id,name\nr1,Zoë 🚢\n".repeat(9_000);
        let little = utf16(&text, u16::to_le_bytes);
        let big = utf16(&text, u16::to_be_bytes);
        for bytes in [
            text.as_bytes().to_vec(),
            [&b"\xef\xbb\xbf"[..], text.as_bytes()].concat(),
            [&b"\xff\xfe"[..], little.as_slice()].concat(),
            [&b"\xfe\xff"[..], big.as_slice()].concat(),
            little,
            big,
        ] {
            assert!(decoded(&bytes, None).as_deref() == Ok(&text), "{:?}", &bytes[..8]);
        }
        assert_eq!(decoded(b"", None).as_deref(), Ok(""));
        assert_eq!(decoded(b"k", None).as_deref(), Ok("k"));
    }

    #[test]
    fn utf16_without_a_mark_may_begin_in_any_script() {
        for text in
            ["Имя,Порт\nа,б", "上海,港\n一,二\n", "一一\n二\n", "🚢;x\r\n", "aИ\tb\n", "ਨਾਮ|x\n"]
        {
            for to_bytes in [u16::to_le_bytes, u16::to_be_bytes] {
                assert_eq!(decoded(&utf16(text, to_bytes), None).as_deref(), Ok(text));
            }
        }
        assert_eq!(decoded(b"k,v\na,\0\n", None).as_deref(), Ok("k,v\na,\0\n"));
        assert!(decoded(b"k\0\0\0,\0\0\0", None).unwrap_err().contains("UTF-32"));
    }

    #[test]
    fn text_before_a_malformed_character_is_read() {
        let mut bytes = [&b"\xff\xfe"[..], &utf16("a\nb\nc", u16::to_le_bytes)].concat();
        // Half of a surrogate pair.
        bytes.extend([0x00, 0xd8, b'd', 0]);
        let mut text = Utf8Text::new(Box::new(io::Cursor::new(bytes)), None).unwrap();
        let mut read = Vec::new();
        let error = text.read_to_end(&mut read).unwrap_err();
        assert_eq!(read, b"a\nb\nc");
        assert_eq!(error.downcast::<NotText>().unwrap().line, 3);
    }

    #[test]
    fn a_code_page_is_used_only_if_the_user_names_it() {
        assert!(decoded(b"M\xfcller", None).is_err());
        assert_eq!(decoded(b"M\xfcller", Some(WINDOWS_1252)).as_deref(), Ok("Müller"));
        assert_eq!(parse_encoding("latin1"), Ok(WINDOWS_1252));
        assert!(parse_encoding("klingon").is_err());
    }

    #[test]
    fn text_that_is_not_in_its_encoding_is_refused_with_its_line() {
        let mut torn = [b"\xff\xfe".to_vec(), utf16("a\nb\n", u16::to_le_bytes)].concat();
        torn.push(b'c');
        assert!(decoded(&torn, None).unwrap_err().starts_with("line 3: this is not UTF-16LE"));
        assert!(decoded(b"\xff\xfe\0\0a\0\0\0", None).unwrap_err().contains("UTF-32"));
    }
}
