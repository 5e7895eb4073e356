//! Requests and responses in the JSON form of protobuf, as etcd's HTTP routes have them: bytes are base64, integers are
//! strings, and fields that have their default value are left out.

mod requests;
mod responses;
mod streams;
#[cfg(test)]
mod tests;

pub(crate) use requests::FromJson;
pub(crate) use responses::{ToJson, error, response};
pub(crate) use streams::{decode_stream, encode_stream};
