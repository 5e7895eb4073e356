//! JSON from which no reader loses a byte or a digit.

use data_encoding::BASE64;
use serde::Serialize;
use serde_json::ser::{Formatter, Serializer};
use serde_json::value::RawValue;
use std::io::{self, Write};

pub(super) fn to_json(value: &impl Serialize) -> Box<RawValue> {
    let mut bytes = Vec::new();
    value
        .serialize(&mut Serializer::with_formatter(&mut bytes, Exact))
        .expect("maps have plain keys");
    RawValue::from_string(String::from_utf8(bytes).expect("JSON is UTF-8")).expect("JSON")
}

struct Exact;

impl Formatter for Exact {
    fn write_byte_array<W: ?Sized + Write>(&mut self, out: &mut W, bytes: &[u8]) -> io::Result<()> {
        match str::from_utf8(bytes) {
            Ok(text) => Ok(serde_json::to_writer(out, text)?),
            Err(_) => write!(out, r#"{{"base64":"{}"}}"#, BASE64.encode(bytes)),
        }
    }

    fn write_u64<W: ?Sized + Write>(&mut self, out: &mut W, number: u64) -> io::Result<()> {
        write_number(out, number.into())
    }

    fn write_i64<W: ?Sized + Write>(&mut self, out: &mut W, number: i64) -> io::Result<()> {
        write_number(out, number.into())
    }
}

fn write_number<W: ?Sized + Write>(out: &mut W, number: i128) -> io::Result<()> {
    if number.abs() >> f64::MANTISSA_DIGITS == 0 {
        write!(out, "{number}")
    } else {
        write!(out, "\"{number}\"")
    }
}
