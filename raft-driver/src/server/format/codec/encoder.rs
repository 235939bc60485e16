//! Counts each `Some` that is encoded as nil, and may be read back as `None`.
//!
//! MessagePack writes `Some(value)` as the value alone. So `Some(None)`, `Some(())` and
//! `Some(serde_json::Value::Null)` have the same byte as `None`. [`Watched`] wraps each object that
//! passes between the type and the format, and changes no byte.

use std::cell::RefCell;
use std::collections::BTreeMap;

use serde::ser::{
    Serialize, SerializeMap, SerializeSeq, SerializeStruct, SerializeStructVariant, SerializeTuple,
    SerializeTupleStruct, SerializeTupleVariant, Serializer,
};

use super::Field;
use crate::server::prelude::*;

/// A struct or an enum, and one of its fields.
type Place = (&'static str, Option<&'static str>);

/// How many `Some`s of nil a value has in each place. `Some(Some(()))` counts as two.
#[derive(Default)]
pub(crate) struct NilSomes(BTreeMap<Place, usize>);

impl NilSomes {
    pub(crate) fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Describes a place in which `other` has fewer.
    pub(crate) fn first_missing_in(&self, other: &Self) -> Option<String> {
        let mut places = self.0.iter();
        let (place, _) = places.find(|(place, count)| other.0.get(place) < Some(count))?;
        Some(match *place {
            (owner, Some(name)) => Field::new(owner, name).to_string(),
            (_, None) => "a value without a field name".into(),
        })
    }
}

/// Serializes a value, and counts its `Some`s of nil.
pub(super) fn serialize<S: Serializer>(
    value: &impl Serialize,
    into: S,
) -> Result<NilSomes, S::Error> {
    let found = RefCell::default();
    let scope = Scope {
        found: &found,
        owner: "",
        field: None,
        somes: 0,
    };
    value.serialize(scope.wrap(into))?;
    Ok(found.into_inner())
}

/// The position in the value that is being encoded.
#[derive(Clone, Copy)]
struct Scope<'a> {
    found: &'a RefCell<NilSomes>,
    /// The name of the innermost struct, or enum with named fields.
    owner: &'static str,
    /// The field of `owner` that holds this position.
    field: Option<&'static str>,
    /// The number of `Some`s that have begun since the last byte was written.
    somes: usize,
}

impl<'a> Scope<'a> {
    const fn wrap<T>(self, inner: T) -> Watched<'a, T> {
        Watched { inner, scope: self }
    }

    /// The scope of an element, or of the value of a field or a variant.
    const fn inside(mut self) -> Self {
        self.somes = 0;
        self
    }

    fn note_nil(&self) {
        if self.somes > 0 {
            let NilSomes(counts) = &mut *self.found.borrow_mut();
            *counts.entry((self.owner, self.field)).or_default() += self.somes;
        }
    }
}

/// A value, a serializer, or the writer of a sequence, a map or a struct.
struct Watched<'a, T> {
    inner: T,
    scope: Scope<'a>,
}

impl<T: Serialize + ?Sized> Serialize for Watched<'_, &T> {
    fn serialize<S: Serializer>(&self, into: S) -> Result<S::Ok, S::Error> {
        self.inner.serialize(self.scope.wrap(into))
    }
}

/// Implements the methods of `Serializer` for values that are not nil and contain no others.
macro_rules! serialize_leaves {
    ($($method:ident($($argument:ident: $type:ty),*))*) => {$(
        fn $method(self, $($argument: $type),*) -> Result<S::Ok, S::Error> {
            self.inner.$method($($argument),*)
        }
    )*};
}

/// Implements the methods of `Serializer` that begin a value whose parts have no names.
macro_rules! serialize_containers {
    ($($method:ident($($argument:ident: $type:ty),*) -> $writer:ident)*) => {$(
        type $writer = Watched<'a, S::$writer>;

        fn $method(self, $($argument: $type),*) -> Result<Self::$writer, S::Error> {
            Ok(self.scope.inside().wrap(self.inner.$method($($argument),*)?))
        }
    )*};
}

impl<'a, S: Serializer> Serializer for Watched<'a, S> {
    type Ok = S::Ok;
    type Error = S::Error;
    type SerializeStruct = Watched<'a, S::SerializeStruct>;
    type SerializeStructVariant = Watched<'a, S::SerializeStructVariant>;

    serialize_leaves! {
        serialize_bool(value: bool) serialize_char(value: char)
        serialize_i8(value: i8) serialize_i16(value: i16) serialize_i32(value: i32)
        serialize_u8(value: u8) serialize_u16(value: u16) serialize_u32(value: u32)
        serialize_i64(value: i64) serialize_i128(value: i128) serialize_f32(value: f32)
        serialize_u64(value: u64) serialize_u128(value: u128) serialize_f64(value: f64)
        serialize_str(value: &str) serialize_bytes(value: &[u8])
        serialize_unit_struct(name: &'static str)
        serialize_unit_variant(name: &'static str, index: u32, variant: &'static str)
    }

    serialize_containers! {
        serialize_seq(len: Option<usize>) -> SerializeSeq
        serialize_map(len: Option<usize>) -> SerializeMap
        serialize_tuple(len: usize) -> SerializeTuple
        serialize_tuple_struct(name: &'static str, len: usize) -> SerializeTupleStruct
        serialize_tuple_variant(name: &'static str, index: u32, variant: &'static str, len: usize)
            -> SerializeTupleVariant
    }

    fn serialize_none(self) -> Result<S::Ok, S::Error> {
        self.scope.note_nil();
        self.inner.serialize_none()
    }

    fn serialize_unit(self) -> Result<S::Ok, S::Error> {
        self.scope.note_nil();
        self.inner.serialize_unit()
    }

    fn serialize_some<T: Serialize + ?Sized>(mut self, value: &T) -> Result<S::Ok, S::Error> {
        self.scope.somes += 1;
        self.inner.serialize_some(&self.scope.wrap(value))
    }

    fn serialize_newtype_struct<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let value = self.scope.wrap(value);
        self.inner.serialize_newtype_struct(name, &value)
    }

    fn serialize_newtype_variant<T: Serialize + ?Sized>(
        self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        value: &T,
    ) -> Result<S::Ok, S::Error> {
        let value = self.scope.inside().wrap(value);
        self.inner
            .serialize_newtype_variant(name, index, variant, &value)
    }

    fn serialize_struct(
        mut self,
        name: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStruct, S::Error> {
        self.scope.owner = name;
        let writer = self.inner.serialize_struct(name, len)?;
        Ok(self.scope.inside().wrap(writer))
    }

    fn serialize_struct_variant(
        mut self,
        name: &'static str,
        index: u32,
        variant: &'static str,
        len: usize,
    ) -> Result<Self::SerializeStructVariant, S::Error> {
        self.scope.owner = name;
        let writer = self
            .inner
            .serialize_struct_variant(name, index, variant, len)?;
        Ok(self.scope.inside().wrap(writer))
    }

    fn is_human_readable(&self) -> bool {
        self.inner.is_human_readable()
    }
}

/// Implements the traits that write parts without names.
macro_rules! write_elements {
    ($($writer:ident($($method:ident),+))*) => {$(
        impl<W: $writer> $writer for Watched<'_, W> {
            type Ok = W::Ok;
            type Error = W::Error;

            $(fn $method<T: Serialize + ?Sized>(&mut self, value: &T) -> Result<(), W::Error> {
                self.inner.$method(&self.scope.wrap(value))
            })+

            fn end(self) -> Result<W::Ok, W::Error> {
                self.inner.end()
            }
        }
    )*};
}

write_elements! {
    SerializeSeq(serialize_element)
    SerializeMap(serialize_key, serialize_value)
    SerializeTuple(serialize_element)
    SerializeTupleStruct(serialize_field)
    SerializeTupleVariant(serialize_field)
}

/// Implements the traits that write named fields.
macro_rules! write_fields {
    ($($writer:ident)*) => {$(
        impl<W: $writer> $writer for Watched<'_, W> {
            type Ok = W::Ok;
            type Error = W::Error;

            fn serialize_field<T: Serialize + ?Sized>(
                &mut self,
                name: &'static str,
                value: &T,
            ) -> Result<(), W::Error> {
                self.scope.field = Some(name);
                self.inner.serialize_field(name, &self.scope.wrap(value))
            }

            fn skip_field(&mut self, name: &'static str) -> Result<(), W::Error> {
                self.inner.skip_field(name)
            }

            fn end(self) -> Result<W::Ok, W::Error> {
                self.inner.end()
            }
        }
    )*};
}

write_fields! { SerializeStruct SerializeStructVariant }
