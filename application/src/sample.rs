//! Makes up values of a type, by giving its `Deserialize` whatever that asks for.

use crate::Json;
use serde::de::value::{Error, MapDeserializer, SeqDeserializer};
use serde::de::{
    DeserializeSeed, Deserializer, EnumAccess, Error as _, IntoDeserializer, VariantAccess, Visitor,
};
use std::cell::{Cell, RefCell};
use std::collections::VecDeque;
use std::iter::repeat_n;

/// From this depth on, lists and options are empty. At twice this depth, sampling a recursive type fails.
const DEPTH: usize = 6;

/// The most values that are made up for one type.
const ATTEMPTS_MAX: usize = 1000;

/// A value as JSON for each variant of the type's first enum. Further enums have their first variant, and each other variant of theirs
/// gets a sample if it has an envelope. An enum within itself keeps its first variant, or the samples would be too many to show.
pub(crate) fn samples<T: Json>() -> Vec<String> {
    let (mut found, mut plans) = (Vec::new(), VecDeque::from([Vec::new()]));
    for _ in 0..ATTEMPTS_MAX {
        let Some(choices) = plans.pop_front() else { break };
        let attempt = Attempt { choices, ..Attempt::default() };
        let value = T::deserialize(Sample {
            depth: 0,
            is_new: attempt.choices.is_empty(),
            attempt: &attempt,
        });
        let is_wanted = attempt.has_envelope.get() || matches!(attempt.choices[..], [] | [(0, _)]);
        let json =
            value.ok().filter(|_| is_wanted).and_then(|value| serde_json::to_string(&value).ok());
        found.extend(json.filter(|json| !found.contains(json)));
        plans.extend(
            attempt.others.take().into_iter().map(|it| [&attempt.choices[..], &[it]].concat()),
        );
    }
    found
}

/// The number of an enum in the order in which they are met, and one of its variants.
type Choice = (usize, usize);

/// The making of one value.
#[derive(Default)]
struct Attempt {
    /// Each lies within the one before. All other enums have their first variant.
    choices: Vec<Choice>,
    enums: Cell<usize>,
    /// The names of the enums of the choices so far.
    chosen: RefCell<Vec<&'static str>>,
    /// The choices that are left within the last one.
    others: RefCell<Vec<Choice>>,
    /// Whether an envelope lies within the last choice.
    has_envelope: Cell<bool>,
}

#[derive(Clone, Copy)]
struct Sample<'a> {
    depth: usize,
    /// Whether it lies within the attempt's last choice, where no earlier attempt has been.
    is_new: bool,
    attempt: &'a Attempt,
}

/// An enum, with the number of its chosen variant.
struct Variant<'a>(usize, Sample<'a>);

impl<'a> Sample<'a> {
    fn inner(self) -> Result<Self, Error> {
        let inner = Self { depth: self.depth + 1, ..self };
        if inner.depth < 2 * DEPTH {
            Ok(inner)
        } else {
            Err(Error::custom("the type is recursive"))
        }
    }

    fn variant(self, name: &'static str, count: usize) -> Result<Variant<'a>, Error> {
        let Attempt { choices, enums, chosen, others, .. } = self.attempt;
        let number = enums.replace(enums.get() + 1);
        if self.is_new && !chosen.borrow().contains(&name) {
            others.borrow_mut().extend((1..count).map(|variant| (number, variant)));
        }
        let choice = choices.iter().find(|(it, _)| *it == number);
        chosen.borrow_mut().extend(choice.map(|_| name));
        let variant = choice.map_or(0, |(_, variant)| *variant);
        let is_new = self.is_new || choices.last() == Some(&(number, variant));
        Ok(Variant(variant, Self { is_new, ..self.inner()? }))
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
        deserialize_struct(name: &str, fields: &[&str]) => {
            self.attempt.has_envelope.set(self.attempt.has_envelope.get() || self.is_new && name == "Envelope");
            self.deserialize_tuple(fields.len(), visitor)
        },
        deserialize_map() => visitor.visit_map(MapDeserializer::new(repeat_n((self.inner()?, self.inner()?), self.items()))),
        deserialize_enum(name: &'static str, variants: &[&str]) => visitor.visit_enum(self.variant(name, variants.len())?),
    }

    serde::forward_to_deserialize_any! { i8 i16 i32 i64 i128 u8 u16 u32 u64 u128 f32 f64 identifier ignored_any }
}

impl IntoDeserializer<'_> for Sample<'_> {
    type Deserializer = Self;

    fn into_deserializer(self) -> Self {
        self
    }
}

impl<'de, 'a> EnumAccess<'de> for Variant<'a> {
    type Error = Error;
    type Variant = Sample<'a>;

    fn variant_seed<S: DeserializeSeed<'de>>(
        self,
        seed: S,
    ) -> Result<(S::Value, Sample<'a>), Error> {
        seed.deserialize(self.0.into_deserializer()).map(|variant| (variant, self.1))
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

#[cfg(test)]
mod tests {
    use super::*;
    use crate::Envelope;
    use serde::{Deserialize, Serialize};

    #[derive(Serialize, Deserialize)]
    enum Call {
        Offer(Terms, Terms, Envelope),
        Amend(Terms),
    }

    #[derive(Serialize, Deserialize)]
    enum Terms {
        Free,
        Open(u64),
        Fixed(Fee),
    }

    #[derive(Serialize, Deserialize)]
    enum Fee {
        Public(u64),
        Secret(Envelope),
    }

    #[test]
    fn each_envelope_in_a_later_variant_of_an_inner_enum_has_one_sample() {
        let envelope = &samples::<Envelope>()[0];
        let secret = format!(r#"{{"Fixed":{{"Secret":{envelope}}}}}"#);
        let found = samples::<Call>().join(" ").replace(&secret, "S").replace(envelope, "E");
        assert_eq!(
            found,
            r#"{"Offer":["Free","Free",E]} {"Amend":"Free"} {"Offer":[S,"Free",E]} {"Offer":["Free",S,E]} {"Amend":S}"#
        );
    }

    #[test]
    fn a_recursive_enum_has_one_sample_for_each_variant() {
        #[derive(Serialize, Deserialize)]
        enum Price {
            Open(u64),
            Secret(Envelope),
            Sum(Box<Price>, Box<Price>),
            Least(Vec<Price>),
        }
        assert_eq!(samples::<Price>().len(), 4);
    }
}
