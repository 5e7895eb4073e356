//! Accepts any `:authority` of HTTP/2.
//!
//! gRPC clients put whatever they have dialled there: a URL, a list of endpoints, the path of a socket. The HTTP/2 server resets
//! such a request before any handler sees it, although the gateway needs no authority. So if the first request of a connection
//! has an invalid one, all headers on that connection are decoded, and encoded again without it (RFC 7541). Every other
//! connection passes unchanged, and costs nothing after its first request.

use bytes::{Buf as _, BufMut as _, BytesMut};
use http::uri::Authority;
use loona_hpack::Decoder;
use loona_hpack::huffman::HuffmanDecoder;
use std::io::{self, IoSlice};
use std::pin::Pin;
use std::task::{Context, Poll, ready};
use tokio::io::{AsyncRead, AsyncWrite, ReadBuf};

use crate::huffman;

const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n";

/// Kinds and flags of frames, and their sizes (RFC 9113, §4.1 and §6).
const HEADERS: u8 = 0x1;
const CONTINUATION: u8 = 0x9;
const END_STREAM: u8 = 0x1;
const END_HEADERS: u8 = 0x4;
const PADDED: u8 = 0x8;
const PRIORITY: u8 = 0x20;
const PRIORITY_BYTES: usize = 5;
const FRAME_HEADER_BYTES: usize = 9;
const FRAME_BYTES_MAX: usize = 16 << 10;

/// The size of the table of headers, which the server leaves at its default.
const TABLE_BYTES: usize = 4096;

/// The most bytes of one request's headers, encoded or not. The server accepts half of that.
const BLOCK_BYTES_MAX: usize = 32 << 10;

/// A connection whose requests may have any authority.
pub(crate) struct Lenient<C> {
    connection: C,
    filter: Filter,
}

/// Turns the bytes of the client into those for the server.
struct Filter {
    stage: RewriteStage,
    /// The bytes of a frame that is not complete.
    input: BytesMut,
    output: BytesMut,
    /// The frames of headers that are not complete, and their content.
    frames: Vec<u8>,
    block: Vec<u8>,
    decoder: Decoder<'static>,
    /// Its tables take kilobytes, so only a connection that is being read has one.
    huffman: Option<HuffmanDecoder>,
}

#[derive(Clone, Copy, PartialEq, Eq)]
enum RewriteStage {
    Preface,
    FirstRequest,
    Rewriting,
    Passing,
}

impl<C> Lenient<C> {
    pub(crate) fn new(connection: C) -> Self {
        Self { connection, filter: Filter::new() }
    }
}

impl Filter {
    fn new() -> Self {
        let mut decoder = Decoder::new();
        decoder.set_max_allowed_table_size(TABLE_BYTES);
        let (input, output, frames, block) = Default::default();
        Self { stage: RewriteStage::Preface, input, output, frames, block, decoder, huffman: None }
    }

    /// Takes the next bytes; `None` if they break the protocol.
    fn take(&mut self, bytes: &[u8]) -> Option<()> {
        self.input.extend_from_slice(bytes);
        if self.stage == RewriteStage::Preface {
            if self.input.starts_with(PREFACE) {
                self.output.extend(self.input.split_to(PREFACE.len()));
                self.stage = RewriteStage::FirstRequest;
            } else if !PREFACE.starts_with(&self.input) {
                self.stage = RewriteStage::Passing;
            }
        }
        while let (RewriteStage::FirstRequest | RewriteStage::Rewriting, &[a, b, c, ..]) =
            (self.stage, &self.input[..])
        {
            let length = u32::from_be_bytes([0, a, b, c]) as usize;
            (length <= FRAME_BYTES_MAX).then_some(())?;
            if self.input.len() < FRAME_HEADER_BYTES + length {
                break;
            }
            let frame = self.input.split_to(FRAME_HEADER_BYTES + length);
            self.take_frame(&frame)?;
        }
        if self.stage == RewriteStage::Passing {
            self.output.unsplit(std::mem::take(&mut self.input));
        }
        Some(())
    }

    fn take_frame(&mut self, frame: &[u8]) -> Option<()> {
        let (&[_, _, _, kind, flags, ..], mut payload) =
            frame.split_first_chunk::<FRAME_HEADER_BYTES>()?;
        (self.frames.is_empty() != (kind == CONTINUATION)).then_some(())?;
        if kind == HEADERS {
            if flags & PADDED != 0 {
                let (padding, rest) = payload.split_first()?;
                payload = &rest[..rest.len().checked_sub(usize::from(*padding))?];
            }
            payload = payload.get(if flags & PRIORITY == 0 { 0 } else { PRIORITY_BYTES }..)?;
        } else if kind != CONTINUATION {
            self.output.extend_from_slice(frame);
            return Some(());
        }
        self.frames.extend_from_slice(frame);
        self.block.extend_from_slice(payload);
        (self.frames.len() <= BLOCK_BYTES_MAX).then_some(())?;
        if flags & END_HEADERS == 0 { Some(()) } else { self.end_headers() }
    }

    fn end_headers(&mut self) -> Option<()> {
        let (frames, block) = (std::mem::take(&mut self.frames), std::mem::take(&mut self.block));
        let block = huffman::expand(&block, self.huffman.get_or_insert_with(HuffmanDecoder::new))?;
        let (mut kept, mut has_dropped) = (Vec::new(), false);
        let decoded = self.decoder.decode_with_cb(&block, |name, value| {
            if *name == *b":authority" && Authority::try_from(&*value).is_err() {
                has_dropped = true;
            } else if kept.len() <= BLOCK_BYTES_MAX {
                // A literal that enters no table (RFC 7541, §6.2.2).
                kept.push(0);
                huffman::put_text(&mut kept, &name);
                huffman::put_text(&mut kept, &value);
            }
        });
        (decoded.is_ok() && kept.len() <= BLOCK_BYTES_MAX).then_some(())?;
        if self.stage == RewriteStage::FirstRequest && !has_dropped {
            (self.stage, self.huffman) = (RewriteStage::Passing, None);
            self.output.extend_from_slice(&frames);
            return Some(());
        }
        self.stage = RewriteStage::Rewriting;
        let (mut kind, mut flags, stream) = (HEADERS, frames[4] & END_STREAM, &frames[5..9]);
        let mut rest = kept.as_slice();
        while flags & END_HEADERS == 0 {
            let part = rest.split_off(..rest.len().min(FRAME_BYTES_MAX))?;
            flags |= if rest.is_empty() { END_HEADERS } else { 0 };
            self.output.put_uint(part.len() as u64, 3);
            self.output.extend_from_slice(&[&[kind, flags], stream, part].concat());
            (kind, flags) = (CONTINUATION, flags & END_HEADERS);
        }
        Some(())
    }
}

impl<C: AsyncRead + Unpin> AsyncRead for Lenient<C> {
    fn poll_read(
        mut self: Pin<&mut Self>,
        context: &mut Context<'_>,
        buffer: &mut ReadBuf<'_>,
    ) -> Poll<io::Result<()>> {
        let Self { connection, filter } = &mut *self;
        while filter.output.is_empty() {
            if filter.stage == RewriteStage::Passing {
                return Pin::new(connection).poll_read(context, buffer);
            }
            // A few bytes can name long headers, so a read is small.
            let mut bytes = [0; 1024];
            let mut read = ReadBuf::new(&mut bytes);
            ready!(Pin::new(&mut *connection).poll_read(context, &mut read))?;
            if read.filled().is_empty() {
                return Poll::Ready(Ok(()));
            }
            filter.take(read.filled()).ok_or(io::ErrorKind::InvalidData)?;
        }
        let length = filter.output.len().min(buffer.remaining());
        buffer.put_slice(&filter.output[..length]);
        filter.output.advance(length);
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
    use loona_hpack::Encoder;

    const DATA: u8 = 0;

    fn frame(kind: u8, flags: u8, payload: &[u8]) -> Vec<u8> {
        let length = (payload.len() as u32).to_be_bytes();
        [&length[1..], &[kind, flags, 0, 0, 0, 1], payload].concat()
    }

    fn fields(authority: &str) -> [(&[u8], &[u8]); 3] {
        [(b":path", b"/KV/Put"), (b":authority", authority.as_bytes()), (b"te", b"trailers")]
    }

    /// Two requests, of which the second refers to the table, and the first has every part that a frame can have.
    fn requests(authority: &str) -> Vec<u8> {
        let mut encoder = Encoder::new();
        let [first, second] = [(); 2].map(|()| encoder.encode(fields(authority)));
        let padded = [&[2], &[0; PRIORITY_BYTES][..], &first[..4], &[0; 2]].concat();
        [
            PREFACE.to_vec(),
            frame(HEADERS, PADDED | PRIORITY, &padded),
            frame(CONTINUATION, END_HEADERS, &first[4..]),
            frame(DATA, END_STREAM, &first),
            frame(HEADERS, END_HEADERS | END_STREAM, &second),
        ]
        .concat()
    }

    fn filtered(bytes: &[u8], step: usize) -> Option<Vec<u8>> {
        let mut filter = Filter::new();
        bytes.chunks(step).try_for_each(|part| filter.take(part))?;
        Some(filter.output.to_vec())
    }

    #[test]
    fn an_invalid_authority_is_dropped_wherever_a_read_ends() {
        let block = b"\0\x05:path\x07/KV/Put\0\x02te\x08trailers";
        for authority in ["http://a:1", "#initially=[a:1;b:2]", "tmp%2Fa.sock", "/run/a", "a b", ""]
        {
            let sent = requests(authority);
            let data = frame(DATA, END_STREAM, &Encoder::new().encode(fields(authority)));
            let [first, second] = [0, END_STREAM].map(|it| frame(HEADERS, END_HEADERS | it, block));
            let expected = [PREFACE, &first, &data, &second].concat();
            for step in 1..=sent.len() {
                assert_eq!(filtered(&sent, step).as_ref(), Some(&expected), "{authority}, {step}");
            }
        }
    }

    #[test]
    fn other_connections_pass_unchanged() {
        for sent in [requests("localhost:2379"), b"PUT / HTTP/1.1\r\n\r\n".to_vec()] {
            assert!((1..=sent.len()).all(|step| filtered(&sent, step).as_ref() == Some(&sent)));
        }
    }

    #[test]
    fn long_headers_take_several_frames_and_endless_ones_end_the_connection() {
        let request = |repeats: usize| {
            let long = [(&b"long"[..], &[b'x'; 2000][..])].repeat(repeats);
            let block = Encoder::new().encode(fields("").into_iter().chain(long));
            filtered(&[PREFACE, &frame(HEADERS, END_HEADERS, &block)].concat(), 100)
        };
        let output = request(10).expect("20 kB are allowed");
        let second = PREFACE.len() + FRAME_HEADER_BYTES + FRAME_BYTES_MAX;
        assert_eq!(output[second + 3..second + 5], [CONTINUATION, END_HEADERS]);
        assert_eq!(request(1000), None);
        let endless =
            [PREFACE, &frame(HEADERS, 0, &[]), &frame(CONTINUATION, 0, &[]).repeat(10_000)];
        assert_eq!(filtered(&endless.concat(), 100), None);
    }

    #[test]
    fn no_changed_byte_makes_the_filter_panic_or_swell() {
        let sent = requests("http://a:1");
        for (at, byte) in
            (PREFACE.len()..sent.len()).flat_map(|at| (0..=255).map(move |it| (at, it)))
        {
            let mut changed = sent.clone();
            changed[at] = byte;
            assert!(filtered(&changed, sent.len()).is_none_or(|it| it.len() < 4 * sent.len()));
        }
    }
}
