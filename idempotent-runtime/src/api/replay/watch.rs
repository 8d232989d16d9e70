//! Reports which members each struct reads and ignores, while a value is deserialized.
//!
//! serde tells its caller neither. So [`Watched`] stands between `serde_json` and the value's `Deserialize`, and passes
//! every call on. It sees no struct that serde reads from a buffer of its own: one that is flattened, or is inside an
//! untagged enum or an enum with a `tag`.

use std::any::type_name;
use std::cell::{Cell, RefCell};
use std::fmt;
use std::hash::{DefaultHasher, Hash as _, Hasher as _};

use serde::de::{
    Deserialize, DeserializeSeed, Deserializer, EnumAccess, Error, IgnoredAny, MapAccess, SeqAccess, VariantAccess,
    Visitor,
};

/// A struct, or a variant with named fields.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct StructType {
    /// Unlike the name that the struct gives serde, this has its module and its generic arguments.
    visitor: &'static str,
    variant: Option<Identifier>,
    /// The names of the fields, and their aliases.
    pub(super) fields: &'static [&'static str],
}

/// Tells the fields of a struct apart, or the variants of an enum. An alias has the identifier of what it stands for.
#[derive(Clone, Copy, PartialEq, Eq, Hash)]
pub(super) struct Identifier(u64);

impl Identifier {
    /// A derived `Deserialize` reads a name as an enum, which has a variant for each field or variant.
    fn of<T>(name: &T) -> Self {
        let mut hasher = DefaultHasher::new();
        std::mem::discriminant(name).hash(&mut hasher);
        Self(hasher.finish())
    }
}

/// What a struct did with the members of one JSON object.
pub(super) struct Reading {
    pub(super) of: StructType,
    /// The members that are its fields.
    pub(super) read: Vec<(&'static str, Identifier)>,
    pub(super) ignored: Vec<Ignored>,
}

/// A member that a struct skipped.
pub(super) struct Ignored {
    pub(super) name: String,
    pub(super) is_null: bool,
}

type Report<'w> = &'w dyn Fn(Reading);

/// Deserializes a value, and calls `report` for each struct in it.
pub(super) fn watch<'de, T, D>(deserializer: D, report: Report<'_>) -> Result<T, D::Error>
where
    T: Deserialize<'de>,
    D: Deserializer<'de>,
{
    T::deserialize(Watched::new(deserializer, report))
}

/// Wraps one of serde's objects, and in turn those that it hands on.
struct Watched<'w, T> {
    inner: T,
    role: Role<'w>,
    report: Report<'w>,
}

/// What is being deserialized.
#[derive(Clone, Copy)]
enum Role<'w> {
    /// The name of a struct's member, which is copied here.
    Name(&'w RefCell<String>),
    /// The value of a struct's member. If it is skipped, this is set to whether it is null.
    Member(&'w Cell<Option<bool>>),
    /// The content of this variant.
    Variant(Identifier),
    Struct(StructType),
    Other,
}

impl<'w, T> Watched<'w, T> {
    fn new(inner: T, report: Report<'w>) -> Self {
        Self { inner, role: Role::Other, report }
    }

    fn copy_name(&self, text: &str) {
        if let Role::Name(name) = self.role {
            text.clone_into(&mut name.borrow_mut());
        }
    }

    /// Returns the role of a struct's visitor.
    fn struct_role<V>(&self, fields: &'static [&'static str]) -> Role<'w> {
        let variant = if let Role::Variant(variant) = self.role { Some(variant) } else { None };
        Role::Struct(StructType { visitor: type_name::<V>(), variant, fields })
    }
}

impl<'de, S: DeserializeSeed<'de>> DeserializeSeed<'de> for Watched<'_, S> {
    type Value = S::Value;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<S::Value, D::Error> {
        self.inner.deserialize(Watched { inner: deserializer, role: self.role, report: self.report })
    }
}

macro_rules! forward_deserialize {
    ($($method:ident($($argument:ident: $type:ty),*)),* $(,)?) => {$(
        fn $method<V: Visitor<'de>>(self, $($argument: $type,)* visitor: V) -> Result<V::Value, D::Error> {
            self.inner.$method($($argument,)* Watched { inner: visitor, role: self.role, report: self.report })
        }
    )*};
}

impl<'de, D: Deserializer<'de>> Deserializer<'de> for Watched<'_, D> {
    type Error = D::Error;

    fn deserialize_struct<V: Visitor<'de>>(
        self,
        name: &'static str,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, D::Error> {
        let visitor = Watched { inner: visitor, role: self.struct_role::<V>(fields), report: self.report };
        self.inner.deserialize_struct(name, fields, visitor)
    }

    fn deserialize_ignored_any<V: Visitor<'de>>(self, visitor: V) -> Result<V::Value, D::Error> {
        let Role::Member(skipped) = self.role else { return self.inner.deserialize_ignored_any(visitor) };
        skipped.set(Some(Option::<IgnoredAny>::deserialize(self.inner)?.is_none()));
        // As `serde_json` does for any value that it skips.
        visitor.visit_unit()
    }

    forward_deserialize! {
        deserialize_any(), deserialize_bool(), deserialize_f32(), deserialize_f64(),
        deserialize_i8(), deserialize_i16(), deserialize_i32(), deserialize_i64(), deserialize_i128(),
        deserialize_u8(), deserialize_u16(), deserialize_u32(), deserialize_u64(), deserialize_u128(),
        deserialize_char(), deserialize_str(), deserialize_string(), deserialize_identifier(),
        deserialize_bytes(), deserialize_byte_buf(),
        deserialize_option(), deserialize_unit(), deserialize_seq(), deserialize_map(),
        deserialize_unit_struct(name: &'static str),
        deserialize_newtype_struct(name: &'static str),
        deserialize_tuple(length: usize),
        deserialize_tuple_struct(name: &'static str, length: usize),
        deserialize_enum(name: &'static str, variants: &'static [&'static str]),
    }
}

macro_rules! forward_visit {
    ($($method:ident($($value:ident: $type:ty)?)),* $(,)?) => {$(
        fn $method<E: Error>(self, $($value: $type)?) -> Result<V::Value, E> {
            self.inner.$method($($value)?)
        }
    )*};
}

impl<'de, V: Visitor<'de>> Visitor<'de> for Watched<'_, V> {
    type Value = V::Value;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        self.inner.expecting(formatter)
    }

    fn visit_map<A: MapAccess<'de>>(self, map: A) -> Result<V::Value, A::Error> {
        let reading = match self.role {
            Role::Struct(of) => Some(Reading { of, read: Vec::new(), ignored: Vec::new() }),
            _ => None,
        };
        let mut members = Members { map, reading, name: RefCell::default(), report: self.report };
        let value = self.inner.visit_map(&mut members)?;
        if let Some(reading) = members.reading {
            (self.report)(reading);
        }
        Ok(value)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, items: A) -> Result<V::Value, A::Error> {
        self.inner.visit_seq(Watched::new(items, self.report))
    }

    fn visit_enum<A: EnumAccess<'de>>(self, variant: A) -> Result<V::Value, A::Error> {
        self.inner.visit_enum(Watched::new(variant, self.report))
    }

    fn visit_some<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        self.inner.visit_some(Watched::new(deserializer, self.report))
    }

    fn visit_newtype_struct<D: Deserializer<'de>>(self, deserializer: D) -> Result<V::Value, D::Error> {
        self.inner.visit_newtype_struct(Watched { inner: deserializer, role: self.role, report: self.report })
    }

    fn visit_str<E: Error>(self, text: &str) -> Result<V::Value, E> {
        self.copy_name(text);
        self.inner.visit_str(text)
    }

    fn visit_borrowed_str<E: Error>(self, text: &'de str) -> Result<V::Value, E> {
        self.copy_name(text);
        self.inner.visit_borrowed_str(text)
    }

    forward_visit! {
        visit_none(), visit_unit(), visit_bool(value: bool), visit_f32(value: f32), visit_f64(value: f64),
        visit_i8(value: i8), visit_i16(value: i16), visit_i32(value: i32), visit_i64(value: i64), visit_i128(value: i128),
        visit_u8(value: u8), visit_u16(value: u16), visit_u32(value: u32), visit_u64(value: u64), visit_u128(value: u128),
        visit_char(value: char), visit_string(value: String),
        visit_bytes(value: &[u8]), visit_borrowed_bytes(value: &'de [u8]), visit_byte_buf(value: Vec<u8>),
    }
}

/// The members of a JSON object.
struct Members<'w, A> {
    map: A,
    /// `None` unless a struct reads them.
    reading: Option<Reading>,
    /// The name of the current member.
    name: RefCell<String>,
    report: Report<'w>,
}

impl<'de, A: MapAccess<'de>> MapAccess<'de> for Members<'_, A> {
    type Error = A::Error;

    fn next_key_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        let Some(reading) = &mut self.reading else { return self.map.next_key_seed(seed) };
        let key = self.map.next_key_seed(Watched { inner: seed, role: Role::Name(&self.name), report: self.report })?;
        let name = self.name.get_mut();
        if let Some(key) = &key
            && let Some(field) = reading.of.fields.iter().find(|field| *field == name)
        {
            reading.read.push((field, Identifier::of(key)));
        }
        Ok(key)
    }

    fn next_value_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<S::Value, A::Error> {
        let skipped = Cell::new(None);
        let seed = Watched { inner: seed, role: Role::Member(&skipped), report: self.report };
        let value = self.map.next_value_seed(seed)?;
        if let Some(reading) = &mut self.reading
            && let Some(is_null) = skipped.get()
        {
            reading.ignored.push(Ignored { name: self.name.take(), is_null });
        }
        Ok(value)
    }

    fn size_hint(&self) -> Option<usize> {
        self.map.size_hint()
    }
}

impl<'de, A: SeqAccess<'de>> SeqAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn next_element_seed<S: DeserializeSeed<'de>>(&mut self, seed: S) -> Result<Option<S::Value>, A::Error> {
        self.inner.next_element_seed(Watched::new(seed, self.report))
    }

    fn size_hint(&self) -> Option<usize> {
        self.inner.size_hint()
    }
}

impl<'de, 'w, A: EnumAccess<'de>> EnumAccess<'de> for Watched<'w, A> {
    type Error = A::Error;
    type Variant = Watched<'w, A::Variant>;

    fn variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<(S::Value, Self::Variant), A::Error> {
        let (name, content) = self.inner.variant_seed(seed)?;
        let role = Role::Variant(Identifier::of(&name));
        Ok((name, Watched { inner: content, role, report: self.report }))
    }
}

impl<'de, A: VariantAccess<'de>> VariantAccess<'de> for Watched<'_, A> {
    type Error = A::Error;

    fn unit_variant(self) -> Result<(), A::Error> {
        self.inner.unit_variant()
    }

    fn newtype_variant_seed<S: DeserializeSeed<'de>>(self, seed: S) -> Result<S::Value, A::Error> {
        self.inner.newtype_variant_seed(Watched::new(seed, self.report))
    }

    fn tuple_variant<V: Visitor<'de>>(self, length: usize, visitor: V) -> Result<V::Value, A::Error> {
        self.inner.tuple_variant(length, Watched::new(visitor, self.report))
    }

    fn struct_variant<V: Visitor<'de>>(
        self,
        fields: &'static [&'static str],
        visitor: V,
    ) -> Result<V::Value, A::Error> {
        let visitor = Watched { inner: visitor, role: self.struct_role::<V>(fields), report: self.report };
        self.inner.struct_variant(fields, visitor)
    }
}
