//! Deserializes Unix time from an integer, a float or a quoted number.

use std::fmt;

use serde::de::{Deserialize, Deserializer, Error, IgnoredAny, MapAccess, Unexpected, Visitor};

use super::decimal;
use super::unix::{UnixMillis, UnixSeconds};

impl<'de> Deserialize<'de> for UnixSeconds {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        unix_time(deserializer).map(Self)
    }
}

impl<'de> Deserialize<'de> for UnixMillis {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Self, D::Error> {
        unix_time(deserializer).map(Self)
    }
}

fn unix_time<'de, D: Deserializer<'de>>(deserializer: D) -> Result<i64, D::Error> {
    if deserializer.is_human_readable() {
        deserializer.deserialize_any(UnixTimeVisitor)
    } else {
        // Binary formats may not record a value's type.
        deserializer.deserialize_i64(UnixTimeVisitor)
    }
}

struct UnixTimeVisitor;

impl<'de> Visitor<'de> for UnixTimeVisitor {
    type Value = i64;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Unix time as a number that fits i64")
    }

    fn visit_i64<E: Error>(self, value: i64) -> Result<i64, E> {
        Ok(value)
    }

    fn visit_u64<E: Error>(self, value: u64) -> Result<i64, E> {
        value.try_into().map_err(|_| E::invalid_value(Unexpected::Unsigned(value), &self))
    }

    fn visit_f64<E: Error>(self, value: f64) -> Result<i64, E> {
        decimal::from_float(value, 0).ok_or_else(|| E::invalid_value(Unexpected::Float(value), &self))
    }

    fn visit_str<E: Error>(self, value: &str) -> Result<i64, E> {
        decimal::parse(value.trim(), 0).ok_or_else(|| E::invalid_value(Unexpected::Str(value), &self))
    }

    /// Reads a number that its format presents as a map.
    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<i64, A::Error> {
        let mut time = None;
        while let Some(key) = map.next_key::<String>()? {
            match key.as_str() {
                // A float, with serde_json's `arbitrary_precision`.
                "$serde_json::private::Number" => {
                    let float = map.next_value::<String>()?.parse().map_err(Error::custom)?;
                    time = Some(Self.visit_f64(float)?);
                }
                // The content of an element, with quick-xml. Its attributes are the other entries.
                "$text" => time = Some(Self.visit_str(&map.next_value::<String>()?)?),
                _ => _ = map.next_value::<IgnoredAny>()?,
            }
        }
        time.ok_or_else(|| Error::invalid_type(Unexpected::Map, &self))
    }
}
