//! Finds the fields of any message in its encoding, with their types. Attackers and checks that work on these need no
//! code for a new message.

use conclave_protocol::wire;
use serde::de::DeserializeOwned;
use serde::ser::{self, Serialize};
use std::fmt;
use std::ops::Range;

/// A value within a message, at any depth.
#[derive(Clone, Debug)]
pub(crate) struct Field {
    /// The name of its type, as [`type_of`] gives it.
    pub(crate) kind: &'static str,
    /// Its name in the struct that holds it, or else empty.
    pub(crate) name: Name,
    /// The name of its variant, if it is an enum.
    pub(crate) variant: Option<Name>,
    pub(crate) form: FieldForm,
    pub(crate) depth: usize,
    /// Its bytes in the message.
    pub(crate) at: Range<usize>,
}

/// The beginning of a field's encoding.
#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(crate) enum FieldForm {
    /// An integer or a flag, and nothing else.
    Number,
    /// Eight bytes that count its items.
    List,
    /// One byte that says whether a value follows.
    Optional,
    /// Four bytes that name a variant.
    Variant,
    /// Anything else.
    Other,
}

/// An encoded message with its fields. Each field precedes those within it, so the first is the message itself.
pub(crate) struct Structure {
    pub(crate) bytes: Vec<u8>,
    pub(crate) fields: Vec<Field>,
}

impl Structure {
    pub(crate) fn of<T: Serialize>(message: &T) -> Self {
        let (bytes, mut walker) = (wire::encode(message), Walker::default());
        walker.field(message).expect("it has just been encoded");
        assert_eq!(walker.offset, bytes.len(), "the walker knows the encoding");
        Self { bytes, fields: walker.fields }
    }

    pub(crate) fn bytes_of(&self, field: &Field) -> &[u8] {
        &self.bytes[field.at.clone()]
    }

    /// The values of this type in the message, each with its place.
    pub(crate) fn all<T: DeserializeOwned>(&self) -> impl Iterator<Item = (Range<usize>, T)> {
        let fields = self.fields.iter().filter(|field| field.kind == type_of::<T>());
        fields.filter_map(|it| Some((it.at.clone(), decode(self.bytes_of(it))?)))
    }

    /// The first value of this type.
    pub(crate) fn first<T: DeserializeOwned>(&self) -> Option<T> {
        self.all().next().map(|(_, value)| value)
    }

    /// The indices of the fields directly within the one at this index.
    pub(crate) fn children(&self, index: usize) -> impl Iterator<Item = usize> {
        let depth = self.fields[index].depth;
        let within =
            (index + 1..self.fields.len()).take_while(move |it| self.fields[*it].depth > depth);
        within.filter(move |it| self.fields[*it].depth == depth + 1)
    }
}

pub(crate) fn decode<T: DeserializeOwned>(bytes: &[u8]) -> Option<T> {
    wire::decode(bytes, wire::FRAME_BYTES_MAX).ok()
}

/// The name of a type, without the pointers that its encoding does not show.
pub(crate) fn type_of<T: ?Sized>() -> &'static str {
    let name = std::any::type_name::<T>().trim_start_matches('&');
    let pointee = |pointer: &str| name.strip_prefix(pointer)?.strip_suffix('>');
    pointee("alloc::sync::Arc<").or_else(|| pointee("alloc::boxed::Box<")).unwrap_or(name)
}

/// A serializer that only counts bytes, as [`wire::encode`] writes them.
#[derive(Default)]
struct Walker {
    offset: usize,
    depth: usize,
    fields: Vec<Field>,
}

impl Walker {
    fn field<T: Serialize + ?Sized>(&mut self, value: &T) -> fmt::Result {
        self.named("", value)
    }

    fn named<T: Serialize + ?Sized>(&mut self, name: Name, value: &T) -> fmt::Result {
        let (index, at, kind) = (self.fields.len(), self.offset..self.offset, type_of::<T>());
        let (variant, form) = (None, FieldForm::Other);
        self.fields.push(Field { kind, name, variant, form, depth: self.depth, at });
        self.depth += 1;
        value.serialize(&mut *self)?;
        self.depth -= 1;
        self.fields[index].at.end = self.offset;
        Ok(())
    }

    /// The words of a digest, key or signature are no fields of their own, nor are single bytes of a list.
    fn element<T: Serialize + ?Sized>(&mut self, value: &T) -> fmt::Result {
        self.field(value)?;
        if matches!(type_of::<T>(), "u64" | "u8") {
            self.fields.pop();
        }
        Ok(())
    }

    /// Counts the first bytes of the field that has just begun.
    fn begin(&mut self, form: FieldForm, bytes: usize) -> Result<&mut Self, fmt::Error> {
        self.fields.last_mut().ok_or(fmt::Error)?.form = form;
        self.offset += bytes;
        Ok(self)
    }

    fn variant(&mut self, name: Name) -> Result<&mut Self, fmt::Error> {
        self.fields.last_mut().ok_or(fmt::Error)?.variant = Some(name);
        self.begin(FieldForm::Variant, 4)
    }
}

macro_rules! numbers {
    ($($method:ident: $type:ty),*) => {$(
        fn $method(self, _: $type) -> fmt::Result {
            self.begin(FieldForm::Number, size_of::<$type>()).map(drop)
        }
    )*};
}

type Name = &'static str;

impl ser::Serializer for &mut Walker {
    type Ok = ();
    type Error = fmt::Error;
    type SerializeSeq = Self;
    type SerializeTuple = Self;
    type SerializeTupleStruct = Self;
    type SerializeTupleVariant = Self;
    type SerializeMap = Self;
    type SerializeStruct = Self;
    type SerializeStructVariant = Self;

    numbers!(serialize_bool: bool, serialize_f32: f32, serialize_f64: f64);
    numbers!(serialize_u8: u8, serialize_u16: u16, serialize_u32: u32, serialize_u64: u64);
    numbers!(serialize_i8: i8, serialize_i16: i16, serialize_i32: i32, serialize_i64: i64);

    fn is_human_readable(&self) -> bool {
        false
    }

    fn serialize_char(self, value: char) -> fmt::Result {
        self.begin(FieldForm::Other, value.len_utf8()).map(drop)
    }

    fn serialize_str(self, value: &str) -> fmt::Result {
        self.serialize_bytes(value.as_bytes())
    }

    fn serialize_bytes(self, value: &[u8]) -> fmt::Result {
        self.begin(FieldForm::Other, 8 + value.len()).map(drop)
    }

    fn serialize_none(self) -> fmt::Result {
        self.begin(FieldForm::Optional, 1).map(drop)
    }

    fn serialize_some<T: Serialize + ?Sized>(self, value: &T) -> fmt::Result {
        self.begin(FieldForm::Optional, 1)?.field(value)
    }

    fn serialize_unit(self) -> fmt::Result {
        Ok(())
    }

    fn serialize_unit_struct(self, _: Name) -> fmt::Result {
        Ok(())
    }

    fn serialize_unit_variant(self, _: Name, _: u32, variant: Name) -> fmt::Result {
        self.variant(variant).map(drop)
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(self, _: Name, value: &T) -> fmt::Result {
        value.serialize(self)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        _: Name,
        _: u32,
        variant: Name,
        value: &T,
    ) -> fmt::Result {
        self.variant(variant)?.field(value)
    }

    fn serialize_seq(self, _: Option<usize>) -> Result<Self, fmt::Error> {
        self.begin(FieldForm::List, 8)
    }

    fn serialize_tuple(self, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_tuple_struct(self, _: Name, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_tuple_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, fmt::Error> {
        self.variant(variant)
    }

    fn serialize_map(self, _: Option<usize>) -> Result<Self, fmt::Error> {
        self.begin(FieldForm::Other, 8)
    }

    fn serialize_struct(self, _: Name, _: usize) -> Result<Self, fmt::Error> {
        Ok(self)
    }

    fn serialize_struct_variant(
        self,
        _: Name,
        _: u32,
        variant: Name,
        _: usize,
    ) -> Result<Self, fmt::Error> {
        self.variant(variant)
    }
}

macro_rules! compound {
    ($trait:ident, $($method:ident($($name:ident)?) => $walk:ident),+) => {
        impl ser::$trait for &mut Walker {
            type Ok = ();
            type Error = fmt::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, $($name: Name,)? value: &T) -> fmt::Result {
                self.$walk($($name,)? value)
            })+

            fn end(self) -> fmt::Result {
                Ok(())
            }
        }
    };
}

compound!(SerializeSeq, serialize_element() => element);
compound!(SerializeTuple, serialize_element() => element);
compound!(SerializeTupleStruct, serialize_field() => field);
compound!(SerializeTupleVariant, serialize_field() => field);
compound!(SerializeMap, serialize_key() => field, serialize_value() => field);
compound!(SerializeStruct, serialize_field(name) => named);
compound!(SerializeStructVariant, serialize_field(name) => named);

#[cfg(test)]
mod tests {
    use super::*;
    use conclave_crypto::Digest;
    use conclave_protocol::types::Sequence;
    use std::sync::Arc;

    #[test]
    fn values_are_found_at_any_depth_and_behind_pointers() {
        let message =
            (Digest::ZERO, vec![Some(Arc::new(Sequence(7))), None], Box::new(Sequence(9)));
        let structure = Structure::of(&message);
        let found: Vec<_> = structure.all().collect();
        assert_eq!(found, [(41..49, Sequence(7)), (50..58, Sequence(9))]);
        let forms: Vec<_> = structure.children(0).map(|it| structure.fields[it].form).collect();
        assert_eq!(forms, [FieldForm::Other, FieldForm::List, FieldForm::Number]);
        assert_eq!(structure.children(1).count(), 0);
    }
}
