//! A caller that can stop at any byte of HTTP/1 or HTTP/2.

use conclave_tests::wait;
use std::io::{ErrorKind, Read as _, Write as _};
use std::net::{SocketAddr, TcpStream};

/// The first bytes of HTTP/2, and a frame of no settings.
pub(super) const PREFACE: &[u8] = b"PRI * HTTP/2.0\r\n\r\nSM\r\n\r\n\0\0\0\x04\0\0\0\0\0";

pub(super) struct Caller(pub TcpStream);

impl Caller {
    /// Connects, and sends these bytes.
    pub(super) fn new(address: SocketAddr, bytes: impl AsRef<[u8]>) -> Self {
        let stream = TcpStream::connect(address).expect("the server listens");
        stream.set_read_timeout(Some(wait::DEADLINE)).expect("our own socket");
        let mut caller = Self(stream);
        // A server may refuse before it has read all.
        caller.send(bytes);
        caller
    }

    /// Returns whether the connection took the bytes.
    pub(super) fn send(&mut self, bytes: impl AsRef<[u8]>) -> bool {
        self.0.write_all(bytes.as_ref()).is_ok()
    }

    /// Reads until this text has come.
    #[track_caller]
    pub(super) fn receives(&mut self, text: &str) {
        let (mut received, mut byte) = (Vec::new(), [0]);
        while !received.ends_with(text.as_bytes()) {
            let read = self.0.read_exact(&mut byte);
            assert!(read.is_ok(), "no {text:?} in {:?}", String::from_utf8_lossy(&received));
            received.extend(byte);
        }
    }

    /// Reads until the server closes the connection, and returns the number of bytes.
    #[track_caller]
    pub(super) fn is_closed_after(&mut self, name: &str) -> usize {
        let mut received = Vec::new();
        if let Err(error) = self.0.read_to_end(&mut received) {
            assert_eq!(error.kind(), ErrorKind::ConnectionReset, "{name} stays open");
        }
        received.len()
    }
}

/// The head of a request in HTTP/1, with a body of this length.
pub(super) fn head(path: &str, length: usize) -> String {
    format!(
        "POST {path} HTTP/1.1\r\nHost: localhost\r\nOrigin: http://localhost\r\nContent-Type: application/json\r\n\
         Content-Length: {length}\r\n\r\n"
    )
}

/// As [`head`], for the gateway, which refuses an origin.
pub(super) fn gateway_head(path: &str, length: usize) -> String {
    head(path, length).replace("Origin: http://localhost\r\n", "")
}

/// A frame of HTTP/2 (RFC 9113, §4.1).
pub(super) fn frame(kind: u8, flags: u8, stream: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a small frame").to_be_bytes();
    [&length[1..], &[kind, flags], &stream.to_be_bytes(), payload].concat()
}

/// A request in HTTP/2, whose body may be left open.
pub(super) fn post(stream: u32, path: &str, body: &str, ends: bool) -> Vec<u8> {
    // `:method` and `:scheme` are in the static table, and so is the name `:path` (RFC 7541).
    let length = u8::try_from(path.len()).expect("a short path");
    let headers = [&[0x83, 0x86, 0x04, length], path.as_bytes()].concat();
    [frame(1, 4, stream, &headers), frame(0, ends.into(), stream, body.as_bytes())].concat()
}
