//! A number of a request in a receipt, which version 4 writes as a string.

use serde::de::{Error, Unexpected, Visitor};
use serde::{Deserialize, Deserializer, Serialize, Serializer};
use std::fmt;

/// A number, and how it is written.
#[derive(Clone, Copy)]
pub(super) struct Number {
    pub(super) value: u64,
    pub(super) is_quoted: bool,
}

impl Number {
    pub(super) fn bare(value: u64) -> Self {
        Self { value, is_quoted: false }
    }

    /// Whether JavaScript may round it.
    pub(super) fn is_rounded(self) -> bool {
        !self.is_quoted && self.value >> f64::MANTISSA_DIGITS > 0
    }
}

impl Serialize for Number {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        if self.is_quoted {
            serializer.collect_str(&self.value)
        } else {
            serializer.serialize_u64(self.value)
        }
    }
}

impl<'de> Deserialize<'de> for Number {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        deserializer.deserialize_any(NumberVisitor)
    }
}

struct NumberVisitor;

impl Visitor<'_> for NumberVisitor {
    type Value = Number;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("a whole number of 64 bits")
    }

    fn visit_u64<E>(self, value: u64) -> Result<Number, E> {
        Ok(Number::bare(value))
    }

    fn visit_str<E: Error>(self, digits: &str) -> Result<Number, E> {
        let value =
            digits.parse().map_err(|_| E::invalid_value(Unexpected::Other("a text"), &self))?;
        Ok(Number { value, is_quoted: true })
    }
}
