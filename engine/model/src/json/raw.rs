//! JSON as a field of a struct that `serde_json` reads or writes. Its text stays unchanged.
//!
//! `serde_json` has `RawValue` for that, but it refuses an object whose first name is [`RAW`], and
//! stored events may have one. Its parser and its writer pass raw text to any type that asks by
//! that name. This does not work under `#[serde(flatten)]` or in an untagged enum.

use std::fmt;
use std::marker::PhantomData;

use serde::de::{self, IgnoredAny, MapAccess, Visitor};
use serde::ser::SerializeStruct;
use serde::{Deserialize, Deserializer, Serialize, Serializer};

use super::Json;

const RAW: &str = "$serde_json::private::RawValue";

/// An owned [`Json`].
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct JsonBuf(Box<str>);

impl JsonBuf {
    /// # Errors
    /// Why the text is not JSON.
    pub fn parse(text: &(impl AsRef<[u8]> + ?Sized)) -> Result<JsonBuf, String> {
        Json::parse(text).map(JsonBuf::from)
    }

    /// # Panics
    /// If the value has a map whose keys are not text.
    pub fn of(value: &impl Serialize) -> JsonBuf {
        JsonBuf(serde_json::to_string(value).expect("its keys are text").into())
    }

    pub fn as_json(&self) -> Json<'_> {
        Json(&self.0)
    }

    /// The JSON as it was written.
    pub fn text(&self) -> &str {
        &self.0
    }
}

impl From<Json<'_>> for JsonBuf {
    fn from(json: Json<'_>) -> JsonBuf {
        JsonBuf(json.text().into())
    }
}

impl Serialize for Json<'_> {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        let mut raw = serializer.serialize_struct(RAW, 1)?;
        raw.serialize_field(RAW, self.text())?;
        raw.end()
    }
}

impl Serialize for JsonBuf {
    fn serialize<S: Serializer>(&self, serializer: S) -> Result<S::Ok, S::Error> {
        self.as_json().serialize(serializer)
    }
}

impl<'de: 'a, 'a> Deserialize<'de> for Json<'a> {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<Json<'a>, D::Error> {
        deserializer.deserialize_newtype_struct(RAW, RawText(PhantomData)).map(Json)
    }
}

impl<'de> Deserialize<'de> for JsonBuf {
    fn deserialize<D: Deserializer<'de>>(deserializer: D) -> Result<JsonBuf, D::Error> {
        deserializer.deserialize_newtype_struct(RAW, RawText(PhantomData)).map(JsonBuf)
    }
}

/// Takes the text, which the parser has checked, from a map with one entry.
struct RawText<T>(PhantomData<T>);

impl<'de, T: Deserialize<'de>> Visitor<'de> for RawText<T> {
    type Value = T;

    fn expecting(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("any JSON value")
    }

    fn visit_map<A: MapAccess<'de>>(self, mut map: A) -> Result<T, A::Error> {
        let (IgnoredAny, text) = map.next_entry()?.ok_or_else(|| de::Error::missing_field(RAW))?;
        Ok(text)
    }
}
