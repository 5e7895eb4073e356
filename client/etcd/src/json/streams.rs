//! Streams in JSON. The requests are objects that follow each other, and each response is a line and a chunk of its own.

use bytes::{Bytes, BytesMut};
use futures_util::stream::{self, StreamExt as _};
use http::Response;
use http_body_util::BodyExt as _;
use serde_json::{Value, json};
use tonic::Status;
use tonic::body::Body;

use super::{FromJson, ToJson, error};
use crate::grpc::{Messages, STREAMED_BYTES_MAX};
use crate::status::TOO_LARGE;

/// Finds the ends of objects in a body. A parser would read an unfinished object again for each chunk of it.
#[derive(Default)]
struct Objects {
    buffer: BytesMut,
    scanned: usize,
    depth: usize,
    is_in_string: bool,
    is_escaped: bool,
}

/// Decodes the requests of a stream as they arrive.
pub(crate) fn decode_stream<M: FromJson + Send + 'static>(body: Body) -> Messages<M> {
    let requests =
        stream::try_unfold((body, Objects::default()), |(mut body, mut objects)| async move {
            let Some(text) = objects.next(&mut body).await? else { return Ok(None) };
            Ok(Some((M::from_json(&text)?, (body, objects))))
        });
    requests.boxed()
}

/// The response that has these messages. An error is its last line.
pub(crate) fn encode_stream<M: ToJson + Send + 'static>(messages: Messages<M>) -> Response<Body> {
    let lines = stream::unfold(Some(messages), |messages| async move {
        let mut messages = messages?;
        Some(match messages.next().await? {
            Ok(message) => (json!({ "result": message.to_json() }), Some(messages)),
            Err(status) => (last_line(&status), None),
        })
    });
    crate::body::stream_response(
        "application/json",
        lines.map(|line| Bytes::from(format!("{line}\n"))).boxed(),
    )
}

/// Has the fields of etcd 3.6 and those of its earlier releases.
fn last_line(status: &Status) -> Value {
    let (code, (http, _)) = (status.code() as i32, error(status));
    json!({ "error": {
        "code": code,
        "message": status.message(),
        "grpc_code": code,
        "http_code": http.as_u16(),
        "http_status": http.canonical_reason(),
    }})
}

impl Objects {
    /// The next object, or whatever else is left at the end of the body.
    async fn next(&mut self, body: &mut Body) -> Result<Option<BytesMut>, Status> {
        while !self.scan() && self.scanned <= STREAMED_BYTES_MAX {
            let Some(frame) = body.frame().await else { break };
            self.buffer.extend_from_slice(&frame?.into_data().unwrap_or_default());
        }
        if self.scanned > STREAMED_BYTES_MAX {
            return Err(TOO_LARGE.into());
        }
        let text = self.buffer.split_to(std::mem::take(&mut self.scanned));
        Ok(Some(text).filter(|text| !text.trim_ascii().is_empty()))
    }

    /// Scans up to the end of an object, and returns whether it has found one.
    fn scan(&mut self) -> bool {
        while let Some(&byte) = self.buffer.get(self.scanned) {
            self.scanned += 1;
            match byte {
                _ if self.is_escaped => self.is_escaped = false,
                b'\\' => self.is_escaped = true,
                b'"' => self.is_in_string = !self.is_in_string,
                b'{' if !self.is_in_string => self.depth += 1,
                b'}' if !self.is_in_string => {
                    self.depth = self.depth.saturating_sub(1);
                    if self.depth == 0 {
                        return true;
                    }
                }
                _ => {}
            }
        }
        false
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use crate::messages::lease::LeaseName;
    use http_body_util::StreamBody;
    use hyper::body::Frame;

    /// Decodes a body that arrives in chunks of this size, and encodes its requests as responses.
    async fn echo(text: &str, chunk: usize) -> String {
        let frame = |bytes| Ok::<_, Status>(Frame::data(Bytes::copy_from_slice(bytes)));
        let frames = Vec::from_iter(text.as_bytes().chunks(chunk).map(frame));
        let requests = decode_stream::<LeaseName>(Body::new(StreamBody::new(stream::iter(frames))));
        let body = encode_stream(requests).into_body().collect().await.unwrap().to_bytes();
        String::from_utf8(body.to_vec()).unwrap()
    }

    #[tokio::test]
    async fn objects_are_found_wherever_the_chunks_end() {
        let text = r#"{"ID":1,"x":{"y":"}\"}\\"}} {"ID":"2"} "#;
        for chunk in 1..=text.len() {
            assert_eq!(
                echo(text, chunk).await,
                "{\"result\":{\"ID\":\"1\"}}\n{\"result\":{\"ID\":\"2\"}}\n"
            );
        }
    }

    #[tokio::test]
    async fn a_broken_or_endless_object_ends_the_stream_with_an_error() {
        let endless = "{".repeat(2 * STREAMED_BYTES_MAX);
        for (text, cause) in
            [("{", "JSON object"), ("x{}{}", "JSON object"), (&endless, "too large")]
        {
            let lines = echo(text, 1024).await;
            assert!(lines.lines().count() == 1 && lines.contains(cause), "{lines}");
        }
    }
}
