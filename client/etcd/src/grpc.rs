//! Messages in the bodies of gRPC. tonic's codec does the work; its server and generated code are not needed.

use futures_util::stream::{self, BoxStream, Stream, StreamExt as _};
use http::Response;
use http::header::CONTENT_TYPE;
use prost::Message;
use tonic::body::Body;
use tonic::codec::{BufferSettings, EncodeBody};
use tonic::metadata::GRPC_CONTENT_TYPE;
use tonic::{Code, Status, Streaming};
use tonic_prost::{ProstDecoder, ProstEncoder};

use crate::status::own;

/// The most bytes of a request in a stream. The largest one has two keys.
pub(crate) const STREAMED_BYTES_MAX: usize = 256 << 10;

/// The requests or the responses of a stream. An error ends it.
pub(crate) type Messages<M> = BoxStream<'static, Result<M, Status>>;

/// Decodes a body that has one message: a byte that says whether it is compressed, its length, and its bytes.
pub(crate) fn decode<M: Message + Default>(body: &[u8]) -> Result<M, Status> {
    M::decode(message_of(body)?).map_err(|error| own(Code::InvalidArgument, error))
}

fn message_of(body: &[u8]) -> Result<&[u8], Status> {
    match body.split_first_chunk() {
        Some((&[0, a, b, c, d], rest))
            if u32::from_be_bytes([a, b, c, d]) as usize == rest.len() =>
        {
            Ok(rest)
        }
        Some((&[1, ..], _)) => Err(own(Code::Unimplemented, "messages cannot be compressed")),
        Some(_) | None => Err(own(Code::InvalidArgument, "the body is not one gRPC message")),
    }
}

/// Decodes the requests of a stream as they arrive.
pub(crate) fn decode_stream<M: Message + Default + 'static>(body: Body) -> Messages<M> {
    let decoder = ProstDecoder::<M>::new(buffers());
    Streaming::new_request(decoder, body, None, Some(STREAMED_BYTES_MAX)).boxed()
}

/// The response that has one message.
pub(crate) fn encode<M: Message + 'static>(message: M) -> Response<Body> {
    encode_stream(stream::iter([Ok(message)]))
}

/// The response that has these messages. The connection asks for the next one only when the client has capacity for it,
/// so nothing piles up here for a client that does not read.
pub(crate) fn encode_stream<M: Message + 'static>(
    messages: impl Stream<Item = Result<M, Status>> + Send + 'static,
) -> Response<Body> {
    let encoder = ProstEncoder::<M>::new(buffers());
    let body = EncodeBody::new_server(encoder, messages, None, Default::default(), None);
    let mut response = Response::new(Body::new(body));
    response.headers_mut().insert(CONTENT_TYPE, GRPC_CONTENT_TYPE);
    response
}

/// Most messages are far smaller than the 8 KiB with which tonic would begin.
fn buffers() -> BufferSettings {
    BufferSettings::new(256, 32 << 10)
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::lease::LeaseName;

    #[test]
    fn a_body_must_be_exactly_one_plain_message() {
        assert_eq!(decode::<LeaseName>(&[0, 0, 0, 0, 2, 8, 7]).unwrap().id, 7);
        let code = |body: &[u8]| decode::<LeaseName>(body).unwrap_err().code();
        assert_eq!(code(&[1, 0, 0, 0, 2, 8, 7]), Code::Unimplemented);
        for body in [&[][..], &[0, 0, 0, 0, 3, 8, 7], &[0, 0, 0, 0, 0, 8], &[0, 0, 0, 0, 1, 8]] {
            assert_eq!(code(body), Code::InvalidArgument, "{body:?}");
        }
    }
}
