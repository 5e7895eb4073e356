//! Makes up values of a type, by giving its `Deserialize` whatever that asks for.

use crate::Json;
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, VariantAccess, Visitor,
};
use std::cell::Cell;
use std::iter::repeat_n;

/// From this depth on, lists and options are empty. At twice this depth, sampling a recursive type fails.
const DEPTH: usize = 6;

/// A value as JSON for each variant of the type's first enum. Further enums have their first variant.
pub(crate) fn samples<T: Json>() -> Vec<String> {
    let mut found = Vec::new();
    for variant in 0.. {
        let variants = Cell::new(None);
        let value = T::deserialize(Sample { depth: 0, variant, variants: &variants });
        let json = value.ok().and_then(|value| serde_json::to_string(&value).ok());
        found.extend(json.filter(|json| !found.contains(json)));
        if variants.get().is_none_or(|count| variant + 1 >= count) {
            break;
        }
    }
    found
}

#[derive(Clone, Copy)]
struct Sample<'a> {
    depth: usize,
    variant: usize,
    /// The number of variants of the first enum, once that was met.
    variants: &'a Cell<Option<usize>>,
}

impl Sample<'_> {
    fn inner(self) -> Result<Self, Error> {
        let inner = Self { depth: self.depth + 1, ..self };
        if inner.depth < 2 * DEPTH {
            Ok(inner)
        } else {
            Err(Error::custom("the type is recursive"))
        }
    }

    fn items(self) -> usize {
        usize::from(self.depth < DEPTH)
    }
}

/// Implements methods of `Deserializer`, whose signatures differ only in the parameters before the visitor.
macro_rules! give {
    ($this:ident, $visitor:ident; $($($method:ident($($name:tt: $type:ty),*))|+ => $value:expr,)*) => {
        $($(fn $method<V: Visitor<'de>>($this, $($name: $type,)* $visitor: V) -> Result<V::Value, Error> { $value })+)*
    };
}

impl<'de> Deserializer<'de> for Sample<'_> {
    type Error = Error;

    give! { self, visitor;
        deserialize_bool() => visitor.visit_bool(true),
        deserialize_char() => visitor.visit_char('a'),
        deserialize_str() | deserialize_string() => visitor.visit_str("text"),
        deserialize_unit() | deserialize_unit_struct(_: &str) => visitor.visit_unit(),
        deserialize_any() => visitor.visit_u64(1),
        deserialize_option() => if self.items() == 0 { visitor.visit_none() } else { visitor.visit_some(self.inner()?) },
        deserialize_newtype_struct(_: &str) => visitor.visit_newtype_struct(self.inner()?),
        deserialize_seq() | deserialize_bytes() | deserialize_byte_buf() => self.deserialize_tuple(self.items(), visitor),
        deserialize_tuple(length: usize) | deserialize_tuple_struct(_: &str, length: usize) =>
            visitor.visit_seq(SeqDeserializer::new(repeat_n(self.inner()?, length))),
        deserialize_struct(_: &str, fields: &[&str]) => self.deserialize_tuple(fields.len(), visitor),
        deserialize_map() => visitor.visit_map(MapDeserializer::new(repeat_n((self.inner()?, self.inner()?), self.items()))),
        deserialize_enum(_: &str, names: &[&str]) => {
            let first = self.variants.replace(self.variants.get().or(Some(names.len())));
            visitor.visit_enum(Self { variant: first.map_or(self.variant, |_| 0), ..self.inner()? })
        },
    }

    serde::forward_to_deserialize_any! { i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 identifier ignored_any }
}

impl IntoDeserializer<'_> for Sample<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de> EnumAccess<'de> for Sample<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self), Error> {
        seed.deserialize(self.variant.into_deserializer()).map(|variant| (variant, self))
    }
}

impl<'de> VariantAccess<'de> for Sample<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, Error> {
        seed.deserialize(self)
    }

    give! { self, visitor;
        tuple_variant(length: usize) => self.deserialize_tuple(length, visitor),
        struct_variant(fields: &[&str]) => self.deserialize_tuple(fields.len(), visitor),
    }
}
