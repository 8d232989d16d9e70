//! Counts the members of a JSON text by their path, so that two texts can be compared by their names.
//!
//! What the members hold is left out, because a field that is rounded, masked or encrypted may be written differently
//! each time. A `serde_json::Value` would not do, because it keeps only the last of two members with one name.

use std::collections::HashMap;
use std::fmt;
use std::sync::LazyLock;

use serde::de::{DeserializeSeed, Deserializer, MapAccess, SeqAccess, Visitor};

use super::distinct::distinct_members;

/// What a text has at one path of names.
///
/// The items of an array share their path, because a set writes them in any order. So in `[{"id":1},{"id":null}]`,
/// the root has 2 `objects`, and its member `id` has a `count` of 2, of which 1 is `not_null`.
#[derive(Default)]
pub(super) struct Outline {
    pub(super) count: usize,
    pub(super) not_null: usize,
    /// The members that are neither `null`, `""`, `[]` nor `{}`.
    pub(super) not_empty: usize,
    /// The members that follow one with the same name in the same object.
    pub(super) repeats: usize,
    pub(super) objects: usize,
    members: HashMap<String, Outline>,
    /// Which of its parent's objects last had this member, counting from 1.
    last_object: usize,
}

impl Outline {
    /// Counts a member once if its object has it several times with the same value.
    ///
    /// Returns `None` if `serde_json` cannot parse all of it, as with a `RawValue` that holds `1e999`.
    pub(super) fn of(json: &str) -> Option<Self> {
        let outline = Self::as_written(json)?;
        if outline.has_repeats() { Self::as_written(&distinct_members(json)?) } else { Some(outline) }
    }

    /// Counts every member.
    pub(super) fn as_written(json: &str) -> Option<Self> {
        let mut root = Self::default();
        root.deserialize(&mut serde_json::Deserializer::from_str(json)).ok()?;
        Some(root)
    }

    /// Returns whether an object at this path, or inside one, has two members with one name.
    pub(super) fn has_repeats(&self) -> bool {
        self.repeats > 0 || self.members.values().any(Self::has_repeats)
    }

    pub(super) fn members(&self) -> impl Iterator<Item = (&String, &Self)> {
        self.members.iter()
    }

    /// If there is no such member, all counts are 0.
    pub(super) fn member(&self, name: &str) -> &Self {
        static ABSENT: LazyLock<Outline> = LazyLock::new(Outline::default);
        self.members.get(name).unwrap_or(&ABSENT)
    }
}

/// What a JSON value holds, as far as the counts need to know.
#[derive(Clone, Copy, PartialEq)]
pub(super) enum Content {
    Null,
    Empty,
    Other,
}

/// Adds one JSON value to the outline.
impl<'de> DeserializeSeed<'de> for &mut Outline {
    type Value = Content;

    fn deserialize<D: Deserializer<'de>>(self, deserializer: D) -> Result<Content, D::Error> {
        deserializer.deserialize_any(self)
    }
}

impl<'de> Visitor<'de> for &mut Outline {
    type Value = Content;

    fn expecting(&self, formatter: &mut fmt::Formatter<'_>) -> fmt::Result {
        formatter.write_str("JSON")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut members: A) -> Result<Content, A::Error> {
        self.objects += 1;
        let mut object = Content::Empty;
        while let Some(name) = members.next_key()? {
            let member = self.members.entry(name).or_default();
            let content = members.next_value_seed(&mut *member)?;
            member.count += 1;
            member.not_null += usize::from(content != Content::Null);
            member.not_empty += usize::from(content == Content::Other);
            member.repeats += usize::from(member.last_object == self.objects);
            member.last_object = self.objects;
            object = Content::Other;
        }
        Ok(object)
    }

    fn visit_seq<A: SeqAccess<'de>>(self, mut items: A) -> Result<Content, A::Error> {
        let mut array = Content::Empty;
        while items.next_element_seed(&mut *self)?.is_some() {
            array = Content::Other;
        }
        Ok(array)
    }

    fn visit_unit<E>(self) -> Result<Content, E> {
        Ok(Content::Null)
    }

    fn visit_str<E>(self, text: &str) -> Result<Content, E> {
        Ok(if text.is_empty() { Content::Empty } else { Content::Other })
    }

    fn visit_bool<E>(self, _: bool) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_i64<E>(self, _: i64) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_u64<E>(self, _: u64) -> Result<Content, E> {
        Ok(Content::Other)
    }

    fn visit_f64<E>(self, _: f64) -> Result<Content, E> {
        Ok(Content::Other)
    }
}
