//! Parses parameters that arrive as pairs of texts: query strings, urlencoded and multipart bodies.
//! Names may nest with brackets: `a[b]=1` is `{"a":{"b":"1"}}`, `a[]=1` is `{"a":["1"]}`. Every
//! value is a string.

use std::borrow::Cow;
use std::fmt::Display;

use model::error::Code;
use model::limits::{JSON_DEPTH_MAX, PARAMETERS_MAX};
use percent_encoding::percent_decode_str;
use serde_json::{Map, Value};

use crate::problem::{Excerpt, Problem};

pub type Params = Map<String, Value>;

/// Parameters by name.
pub trait Lookup {
    fn lookup(&self, name: &str) -> Option<&Value>;
}

impl Lookup for Params {
    fn lookup(&self, name: &str) -> Option<&Value> {
        self.get(name)
    }
}

/// Decodes a query string or an urlencoded body.
///
/// # Errors
/// `InvalidParameters` if an escape is invalid or does not decode to UTF-8, or a name nests too
/// deeply; `PayloadTooLarge` if there are too many pairs.
pub fn decode(text: &str) -> Result<Params, Problem> {
    let mut params = Params::new();
    for (count, pair) in text.split('&').filter(|pair| !pair.is_empty()).enumerate() {
        if PARAMETERS_MAX <= count {
            return Err(too_many());
        }
        let (name, value) = pair.split_once('=').unwrap_or((pair, ""));
        insert(&mut params, &form_decode(name)?, form_decode(value)?.into_owned())?;
    }
    Ok(params)
}

/// A parameter, if it is given. `rule` says which texts `parse` accepts.
///
/// # Errors
/// `code` for any other value.
pub fn parsed<'a, T>(
    params: &'a dyn Lookup,
    name: &str,
    code: Code,
    rule: impl Display,
    parse: impl FnOnce(&'a str) -> Option<T>,
) -> Result<Option<T>, Problem> {
    let Some(value) = params.lookup(name) else { return Ok(None) };
    let wrong = || Problem::field(code, name, Some(&value.to_string()), &rule.to_string());
    value.as_str().and_then(parse).map(Some).ok_or_else(wrong)
}

/// Whether a parameter is `true`.
///
/// # Errors
/// `InvalidParameter` unless it is that, `false` or absent.
pub fn flag(params: &dyn Lookup, name: &str) -> Result<bool, Problem> {
    let rule = "`true` or `false`";
    Ok(parsed(params, name, Code::InvalidParameter, rule, |it| it.parse().ok())?.unwrap_or(false))
}

/// The error for too many parameters.
pub(crate) fn too_many() -> Problem {
    let cause = format_args!("it has more than {PARAMETERS_MAX} parameters");
    Problem::because(Code::PayloadTooLarge, cause)
}

/// Adds a parameter, in place of an earlier one with the same name.
///
/// # Errors
/// `InvalidParameters` if the name nests too deeply.
pub(crate) fn insert(params: &mut Params, name: &str, value: String) -> Result<(), Problem> {
    let nested = name.find('[').filter(|at| 0 < *at && name.ends_with(']'));
    let Some(at) = nested else {
        params.insert(name.to_owned(), Value::String(value));
        return Ok(());
    };
    let inner: Vec<&str> = name[at + 1..name.len() - 1].split("][").collect();
    if JSON_DEPTH_MAX <= inner.len() {
        let cause = format!("`{}` nests deeper than {JSON_DEPTH_MAX} levels", Excerpt(name));
        return Err(Problem::because(Code::InvalidParameters, cause));
    }
    let mut place = params.entry(&name[..at]).or_insert(Value::Null);
    for key in inner {
        place = descend(place, key);
    }
    *place = Value::String(value);
    Ok(())
}

/// The value at `key` within a value, which becomes a list for an empty key and an object for any
/// other.
fn descend<'a>(place: &'a mut Value, key: &str) -> &'a mut Value {
    if key.is_empty() {
        if !place.is_array() {
            *place = Value::Array(Vec::new());
        }
        let list = place.as_array_mut().expect("it has just been made a list");
        list.push(Value::Null);
        return list.last_mut().expect("an element has just been added");
    }
    if !place.is_object() {
        *place = Value::Object(Map::new());
    }
    let object = place.as_object_mut().expect("it has just been made an object");
    object.entry(key).or_insert(Value::Null)
}

/// Decodes a name or value of a form: `+` is a space, `%` begins an escape.
fn form_decode(text: &str) -> Result<Cow<'_, str>, Problem> {
    let decoded = if text.contains('+') {
        let spaced = text.replace('+', " ");
        percent_decode(&spaced).map(|decoded| Cow::Owned(decoded.into_owned()))
    } else {
        percent_decode(text)
    };
    decoded.ok_or_else(|| {
        let cause = "has a % without two hexadecimal digits, or is not UTF-8";
        let cause = format!("`{}` {cause}", Excerpt(text));
        Problem::because(Code::InvalidParameters, cause)
    })
}

/// Decodes percent escapes; `None` if one is invalid or the result is not UTF-8.
pub fn percent_decode(text: &str) -> Option<Cow<'_, str>> {
    let bytes = text.as_bytes();
    if memchr::memchr(b'%', bytes).is_none() {
        return Some(Cow::Borrowed(text));
    }
    let is_hex = |at: usize| bytes.get(at).is_some_and(u8::is_ascii_hexdigit);
    let mut escapes = bytes.iter().enumerate().filter(|(_, byte)| **byte == b'%');
    if !escapes.all(|(at, _)| is_hex(at + 1) && is_hex(at + 2)) {
        return None;
    }
    percent_decode_str(text).decode_utf8().ok()
}
