//! Accepts the requests in which etcdctl 3.4 sends a whole URL as the `:authority` of HTTP/2.
//!
//! It does so for `endpoint status`. The HTTP/2 server refuses such a request before any handler sees it, and the gateway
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

/// The same for `user-agent`. The names are equally long, so the tables of both ends keep the same size.
const USER_AGENT: u8 = 0x40 | 58;

/// The first bytes of `http://` and `https://` in HPACK's Huffman code. No valid authority begins so.
const SCHEMES: [&[u8]; 2] = [&[0x9d, 0x29, 0xae, 0xe3, 0x0c], &[0x9d, 0x29, 0xad, 0x17, 0x18]];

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
    // The value's length lies between the name and the value.
    let is_url = |field: &[u8]| field[0] == AUTHORITY && SCHEMES.contains(&&field[2..]);
    if let Some(at) = fields.windows(2 + SCHEMES[0].len()).position(is_url) {
        fields[at] = USER_AGENT;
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
        for url in SCHEMES {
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
