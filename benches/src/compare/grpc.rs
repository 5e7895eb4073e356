//! As much of gRPC as a load on etcd needs: unary calls without TLS, and protobuf fields of bytes.
//!
//! A code generator would change the features with which the product's own build dependencies are compiled.

use bytes::Bytes;
use h2::client::SendRequest;
use std::net::SocketAddr;
use tokio::net::TcpStream;

/// The flow-control window of a connection and of each call; so large that no reply waits for it.
const WINDOW_BYTES: u32 = 4 << 20;

/// The reason why a call failed.
pub(super) type Error = Box<dyn std::error::Error + Send + Sync>;

/// An HTTP/2 connection, which any number of calls share.
pub(super) struct Connection {
    address: SocketAddr,
    sender: SendRequest<Bytes>,
}

impl Connection {
    pub(super) async fn open(address: SocketAddr) -> Result<Self, Error> {
        let stream = TcpStream::connect(address).await?;
        stream.set_nodelay(true)?;
        let mut builder = h2::client::Builder::new();
        builder.initial_window_size(WINDOW_BYTES).initial_connection_window_size(WINDOW_BYTES);
        let (sender, connection) = builder.handshake(stream).await?;
        // The calls report an error of the connection.
        tokio::spawn(connection);
        Ok(Self { address, sender })
    }

    /// Calls a method such as `etcdserverpb.KV/Put`, and returns the length of its response in bytes.
    pub(super) async fn call(&self, method: &str, message: &[u8]) -> Result<usize, Error> {
        let request = http::Request::post(format!("http://{}/{method}", self.address))
            .header("content-type", "application/grpc")
            .header("te", "trailers")
            .body(())?;
        let (response, mut body) =
            self.sender.clone().ready().await?.send_request(request, false)?;
        // A message follows a flag for compression and its length.
        let length = u32::try_from(message.len())?.to_be_bytes();
        body.send_data([&[0][..], &length, message].concat().into(), true)?;
        let (head, mut body) = response.await?.into_parts();
        let mut bytes = 0;
        while let Some(data) = body.data().await {
            let length = data?.len();
            body.flow_control().release_capacity(length)?;
            bytes += length;
        }
        // A call that fails at once has its status among the headers.
        let trailers = body.trailers().await?.unwrap_or(head.headers);
        let text = |name| trailers.get(name).and_then(|value| value.to_str().ok());
        if text("grpc-status") == Some("0") {
            return Ok(bytes);
        }
        Err(text("grpc-message").unwrap_or("the response has no status").into())
    }
}

/// Appends a field of bytes, or an embedded message, to a protobuf message. `number` is below 16.
pub(super) fn push_field(message: &mut Vec<u8>, number: u8, bytes: &[u8]) {
    const LENGTH_DELIMITED: u8 = 2;
    message.push((number << 3) | LENGTH_DELIMITED);
    let mut length = bytes.len();
    while length >= 0x80 {
        message.push(length as u8 | 0x80);
        length >>= 7;
    }
    message.push(length as u8);
    message.extend_from_slice(bytes);
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn a_field_has_its_number_and_its_length_as_a_varint() {
        for (length, head) in
            [(7, &[0x12, 7][..]), (128, &[0x12, 0x80, 1]), (150, &[0x12, 0x96, 1])]
        {
            let mut message = Vec::new();
            push_field(&mut message, 2, &vec![9; length]);
            assert_eq!(message, [head, &vec![9; length]].concat());
        }
    }
}
