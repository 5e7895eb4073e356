//! Accepts the requests in which etcdctl 3.4 sends a whole URL, or a socket's path, as the `:authority` of HTTP/2.
//!
//! It sends a URL for `endpoint status`. The HTTP/2 server refuses such a request before any handler sees it, and the gateway
//! has no use for the authority. So the field gets another name on its way in. That changes one byte of the connection's
//! first HEADERS frame, to which later requests refer (RFC 7541, §6.2.1).

use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";
const FRAME_HEADER_BYTES: usize = 9;
const HEADERS: u8 = 1;

/// The first byte of a field that is named `:authority` and that later requests may refer to.
const AUTHORITY: u8 = 0x40 | 1;

/// The same for `:scheme`.
const LAST_PSEUDO_HEADER: u8 = 0x40 | 7;

/// The same for `user-agent`. The names are equally long, so the tables of both ends keep the same size.
const USER_AGENT: u8 = 0x40 | 58;

/// The first bytes of `http://`, `https://` and `unix://` in HPACK's Huffman code. No valid authority begins so.
const SCHEMES: [&[u8]; 3] = [
    &[0x9d, 0x29, 0xae, 0xe3, 0x0c],
    &[0x9d, 0x29, 0xad, 0x17, 0x18],
    &[0xb6, 0xa3, 0x79, 0xb8, 0xc3],
];

/// The six bits of `/` in that code.
const SLASH: u8 = 0x18;

/// The bit of a field that is only an index, and that of a length whose value is in the Huffman code.
const INDEXED: u8 = 0x80;
const HUFFMAN: u8 = 0x80;

/// A connection whose first request may have a URL as its authority.
pub(crate) struct Lenient<C> {
    connection: C,
    expects: Expects,
}

#[derive(Clone, Copy)]
enum Expects {
    Preface,
    /// A frame begins after so many bytes.
    Frame(usize),
    Nothing,
}

impl<C> Lenient<C> {
    pub(crate) fn new(connection: C) -> Self {
        Self { connection, expects: Expects::Preface }
    }
}

impl Expects {
    /// Follows the bytes of one read. It gives up if a read splits the header of a frame, which etcdctl never causes.
    fn after(self, bytes: &mut [u8]) -> Self {
        let mut at = match self {
            Self::Preface if bytes.starts_with(PREFACE) => PREFACE.len(),
            Self::Frame(at) => at,
            Self::Preface | Self::Nothing => return Self::Nothing,
        };
        while at < bytes.len() {
            let Some((&mut [a, b, c, kind, ..], rest)) =
                bytes[at..].split_first_chunk_mut::<FRAME_HEADER_BYTES>()
            else {
                return Self::Nothing;
            };
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            if kind == HEADERS {
                let end = length.min(rest.len());
                rename_url(&mut rest[..end]);
                return Self::Nothing;
            }
            at += FRAME_HEADER_BYTES + length;
        }
        Self::Frame(at - bytes.len())
    }
}

fn rename_url(fields: &mut [u8]) {
    let mut at = 0;
    while let [name, rest @ ..] = &mut fields[at..] {
        if *name & INDEXED != 0 {
            at += 1;
            continue;
        }
        // The pseudo-headers come first, and each has a known name and a short value.
        let (AUTHORITY..=LAST_PSEUDO_HEADER, [length, rest @ ..]) = (*name, &*rest) else { return };
        let Some(value) = rest.get(..usize::from(length & !HUFFMAN)) else { return };
        if *name == AUTHORITY && is_no_host(value, length & HUFFMAN != 0) {
            *name = USER_AGENT;
        }
        at += 2 + value.len();
    }
}

fn is_no_host(value: &[u8], is_coded: bool) -> bool {
    if is_coded {
        value.first().is_some_and(|it| it >> 2 == SLASH)
            || SCHEMES.iter().any(|it| value.starts_with(it))
    } else {
        value.contains(&b'/')
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Lenient<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let before = buffer.filled().len();
        ready!(Pin::new(&mut self.connection).poll_read(context, buffer))?;
        self.expects = self.expects.after(&mut buffer.filled_mut()[before..]);
        Poll::Ready(Ok(()))
    }
}

impl<C: AsyncWrite + Unpin> AsyncWrite for Lenient<C> {
    fn poll_write(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        bytes: &[u8],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write(context, bytes)
    }

    fn poll_write_vectored(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        slices: &[IoSlice<'_>],
    ) -> Poll<io::Result<usize>> {
        Pin::new(&mut self.connection).poll_write_vectored(context, slices)
    }

    fn is_write_vectored(&self) -> bool {
        self.connection.is_write_vectored()
    }

    fn poll_flush(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_flush(context)
    }

    fn poll_shutdown(mut self: Pin<&mut Self>, context: &mut Context<'_>) -> Poll<io::Result<()>> {
        Pin::new(&mut self.connection).poll_shutdown(context)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    fn frame(kind: u8, payload: &[u8]) -> Vec<u8> {
        [&[0, 0, payload.len() as u8, kind, 0, 0, 0, 0, 1], payload].concat()
    }

    /// A client's SETTINGS and first request. The same bytes are in the frames before and after the HEADERS.
    fn opening(name: u8, value: &[u8]) -> Vec<u8> {
        let field = |name| [&[0x83, name, 0x85], value].concat();
        let other = field(AUTHORITY);
        [PREFACE, &frame(4, &other), &frame(HEADERS, &field(name)), &frame(0, &other)].concat()
    }

    fn read(mut bytes: Vec<u8>, split: usize) -> Vec<u8> {
        let (first, second) = bytes.split_at_mut(split);
        Expects::Preface.after(first).after(second);
        bytes
    }

    #[test]
    fn only_a_url_in_the_first_headers_is_renamed_wherever_a_read_ends() {
        let path: &[u8] = &[0x61, 0x34, 0xd6, 0xc2, 0x3f];
        for url in SCHEMES.into_iter().chain([path]) {
            let (sent, renamed) = (opening(AUTHORITY, url), opening(USER_AGENT, url));
            for split in [PREFACE.len(), PREFACE.len() + 12, sent.len()] {
                assert_eq!(read(sent.clone(), split), renamed);
            }
            assert!((0..sent.len()).all(|at| [&sent, &renamed].contains(&&read(sent.clone(), at))));
        }
        let valid = opening(AUTHORITY, &[0x08, 0x9d, 0x5c, 0x0b, 0x81]);
        assert_eq!(read(valid.clone(), PREFACE.len()), valid);
    }
}
