//! Reads values from a JSON text without building a tree.
//!
//! This replaces `serde_json::Value` for all input. That type gives two member names a meaning,
//! and parses the string behind one of them again, with a new limit on the depth. So a short text
//! can overflow the stack. Nothing here recurses, and every name is only a name.

use std::borrow::Cow;
use std::collections::BTreeMap;
use std::fmt;

use serde::de::IgnoredAny;

use super::scan::{ANY_DEPTH, Members, Scanner, scan};
use super::surrogates::find_unpaired;
use super::{elements, is_deeper, lossy_text, text_of};
use crate::canonical::write_form;

/// The most levels of [`Json::parse_strict`], which are those that `serde_json` accepts.
const STRICT_DEPTH_MAX: usize = 127;

/// A valid JSON text without surrounding white space. The default is `null`.
#[derive(Debug, Clone, Copy)]
pub struct Json<'a>(pub(super) &'a str);

/// The members of an object by name. If a name occurs twice, the last member counts.
pub type JsonObject<'a> = BTreeMap<Cow<'a, str>, Json<'a>>;

impl<'a> Json<'a> {
    /// Accepts any valid JSON, as a stored payload may be.
    ///
    /// # Errors
    /// Why the text is not JSON.
    pub fn parse(text: &'a (impl AsRef<[u8]> + ?Sized)) -> Result<Json<'a>, String> {
        let text = str::from_utf8(text.as_ref()).map_err(|error| error.to_string())?;
        match scan(text, ANY_DEPTH, Scanner::value) {
            Some(()) => Ok(Json(text.trim_ascii())),
            None => Err(syntax_error(text)),
        }
    }

    /// Accepts only an object whose strings are all valid text, and which has at most 127 levels.
    ///
    /// # Errors
    /// Why the text is not such an object.
    pub fn parse_strict(text: &'a [u8]) -> Result<JsonObject<'a>, String> {
        let json = Json::parse(text)?;
        if is_deeper(text, STRICT_DEPTH_MAX) {
            return Err(format!("it nests deeper than {STRICT_DEPTH_MAX} levels"));
        }
        if find_unpaired(json.0).is_some() {
            return Err("it has half of a surrogate pair".to_owned());
        }
        json.as_object().ok_or_else(|| "it is a value of another type".to_owned())
    }

    /// The JSON as it was written.
    pub fn text(self) -> &'a str {
        self.0
    }

    pub fn is_null(self) -> bool {
        self.0 == "null"
    }

    pub fn is_object(self) -> bool {
        self.0.starts_with('{')
    }

    pub fn as_bool(self) -> Option<bool> {
        self.0.parse().ok()
    }

    /// `None` also for a number with a fraction or an exponent.
    pub fn as_u64(self) -> Option<u64> {
        self.0.parse().ok()
    }

    pub fn as_f64(self) -> Option<f64> {
        self.0.parse().ok().filter(|number: &f64| number.is_finite())
    }

    /// `None` also for a string with an unpaired surrogate.
    pub fn as_str(self) -> Option<Cow<'a, str>> {
        text_of(self.0)
    }

    /// Whether this is a string with that text.
    pub fn is_str(self, text: &str) -> bool {
        self.as_str().is_some_and(|own| own == text)
    }

    pub fn as_array(self) -> Option<Vec<Json<'a>>> {
        Some(elements(self.0, usize::MAX)?.into_iter().map(Json).collect())
    }

    /// An unpaired surrogate in a name becomes U+FFFD.
    pub fn as_object(self) -> Option<JsonObject<'a>> {
        self.is_object().then(|| self.members().collect())
    }

    /// `None` also if a name has an unpaired surrogate.
    pub fn as_exact_object(self) -> Option<JsonObject<'a>> {
        Members::of(self.0)?.map(|(name, value)| Some((text_of(name)?, Json(value)))).collect()
    }

    /// An object's last member of that name, even if it is `null`. Each call scans the object.
    pub fn get(self, name: &str) -> Option<Json<'a>> {
        self.members().filter(|(own, _)| own == name).last().map(|(_, value)| value)
    }

    /// The same, but `null` if there is none.
    pub fn member(self, name: &str) -> Json<'a> {
        self.get(name).unwrap_or_default()
    }

    /// An object's members in their order, with names as in [`Json::as_object`].
    pub fn members(self) -> impl Iterator<Item = (Cow<'a, str>, Json<'a>)> {
        let all = Members::of(self.0).into_iter().flatten();
        all.map(|(name, value)| (lossy_text(name).unwrap_or_default(), Json(value)))
    }
}

/// The scanner keeps no cause or place, which only an invalid text needs.
#[cold]
fn syntax_error(text: &str) -> String {
    let error = serde_json::from_str::<IgnoredAny>(text).err();
    error.map_or_else(|| "it is not JSON".to_owned(), |error| error.to_string())
}

impl Default for Json<'_> {
    fn default() -> Self {
        Json("null")
    }
}

/// Writes one line: the canonical form, unless the text is too deep for that.
impl fmt::Display for Json<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let mut form = Vec::new();
        match write_form(self.0, &mut form) {
            Some(()) => f.write_str(&String::from_utf8_lossy(&form)),
            None => f.write_str(&self.0.replace(['\n', '\r'], " ")),
        }
    }
}
