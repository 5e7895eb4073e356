//! Finds the enums in a type, and their variants, by letting its `Deserialize` make values from random choices.

use crate::random::Random;
use crate::structure::type_of;
use serde::de::value::{Error, U32Deserializer};
use serde::de::{self, Deserialize, DeserializeSeed, Deserializer, Visitor};
use serde::forward_to_deserialize_any;
use std::collections::BTreeSet;

/// The path of an enum, and the name of a variant.
pub type Kind = (&'static str, &'static str);

/// So many values reach an enum that lies behind two choices among thirty, many times over.
const VALUES: usize = 20_000;

/// The variants of this enum.
pub(super) fn of<T: Deserialize<'static>>() -> Vec<Kind> {
    let mut kinds = explore::<T>(1);
    kinds.retain(|(path, _)| *path == type_of::<T>());
    assert!(!kinds.is_empty(), "{} is an enum", type_of::<T>());
    kinds
}

/// The variants of all enums in this type, at any depth.
pub(super) fn within<T: Deserialize<'static>>() -> Vec<Kind> {
    explore::<T>(VALUES)
}

fn explore<T: Deserialize<'static>>(values: usize) -> Vec<Kind> {
    let mut explorer = Explorer { random: Random::new(0), kinds: BTreeSet::new() };
    // A type may refuse its value, but has shown its enums by then.
    (0..values).for_each(|_| drop(T::deserialize(&mut explorer)));
    explorer.kinds.into_iter().collect()
}

struct Explorer {
    random: Random,
    kinds: BTreeSet<Kind>,
}

/// So many further fields or items.
struct Items<'a>(&'a mut Explorer, usize);

type Name = &'static str;
type Names = &'static [Name];

macro_rules! visits {
    ($($method:ident($($name:pat_param => $type:ty),*) |$this:pat_param, $visitor:ident| $body:expr;)+) => {$(
        fn $method<V: Visitor<'static>>(self, $($name: $type,)* $visitor: V) -> Result<V::Value, Error> {
            let $this = self;
            $body
        }
    )+};
}

impl Deserializer<'static> for &mut Explorer {
    type Error = Error;

    visits! {
        deserialize_any() |_, it| it.visit_u64(1);
        deserialize_bool() |_, it| it.visit_bool(true);
        deserialize_unit() |_, it| it.visit_unit();
        deserialize_str() |_, it| it.visit_borrowed_str("a");
        deserialize_string() |_, it| it.visit_str("a");
        deserialize_bytes() |_, it| it.visit_borrowed_bytes(b"a");
        deserialize_byte_buf() |_, it| it.visit_bytes(b"a");
        deserialize_option() |this, it| if this.random.chance(500) { it.visit_some(this) } else { it.visit_none() };
        deserialize_newtype_struct(_ => Name) |this, it| it.visit_newtype_struct(this);
        deserialize_tuple(count => usize) |this, it| it.visit_seq(Items(this, count));
        deserialize_tuple_struct(_ => Name, count => usize) |this, it| it.visit_seq(Items(this, count));
        deserialize_struct(_ => Name, fields => Names) |this, it| it.visit_seq(Items(this, fields.len()));
        deserialize_seq() |this, it| {
            let count = this.random.chance(400).into();
            it.visit_seq(Items(this, count))
        };
    }

    fn deserialize_enum<V: Visitor<'static>>(
        self,
        _: Name,
        variants: Names,
        visitor: V,
    ) -> Result<V::Value, Error> {
        self.kinds.extend(variants.iter().map(|variant| (type_of::<V::Value>(), *variant)));
        let index = self.random.index(variants.len()) as u32;
        visitor.visit_enum(Variant(self, index))
    }

    fn is_human_readable(&self) -> bool {
        false
    }

    forward_to_deserialize_any! {
        <V: Visitor<'static>> i8 i16 i32 i64 u8 u16 u32 u64 f32 f64 char unit_struct map identifier ignored_any
    }
}

impl de::SeqAccess<'static> for Items<'_> {
    type Error = Error;

    fn next_element_seed<T: DeserializeSeed<'static>>(
        &mut self,
        seed: T,
    ) -> Result<Option<T::Value>, Error> {
        let Some(rest) = self.1.checked_sub(1) else { return Ok(None) };
        self.1 = rest;
        seed.deserialize(&mut *self.0).map(Some)
    }
}

/// The variant with this index.
struct Variant<'a>(&'a mut Explorer, u32);

impl de::EnumAccess<'static> for Variant<'_> {
    type Error = Error;
    type Variant = Self;

    fn variant_seed<T: DeserializeSeed<'static>>(self, seed: T) -> Result<(T::Value, Self), Error> {
        Ok((seed.deserialize(U32Deserializer::new(self.1))?, self))
    }
}

impl de::VariantAccess<'static> for Variant<'_> {
    type Error = Error;

    fn unit_variant(self) -> Result<(), Error> {
        Ok(())
    }

    fn newtype_variant_seed<T: DeserializeSeed<'static>>(self, seed: T) -> Result<T::Value, Error> {
        seed.deserialize(self.0)
    }

    visits! {
        tuple_variant(count => usize) |this, it| it.visit_seq(Items(this.0, count));
        struct_variant(fields => Names) |this, it| it.visit_seq(Items(this.0, fields.len()));
    }
}

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_protocol::governance::{Operation, Seating};

    #[test]
    fn an_enum_is_found_behind_two_others_and_a_signed_field() {
        let observer = (type_of::<Seating>(), "Observer");
        assert!(within::<Operation>().contains(&observer));
        assert!(!of::<Operation>().contains(&observer));
    }
}
