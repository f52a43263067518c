//! The fields of a JSON object, each as the client's original text, so that what is stored is what
//! was sent.
//!
//! A body is parsed once, in place, and no tree of values is built. If a name occurs twice, the
//! last value counts. Unknown fields are skipped, and left to the route to refuse.

pub mod error;
mod fields;

pub use fields::Fields;

use std::borrow::Cow;

use http::Problem;
use http::body::unmarked;
use memchr::{memchr, memchr2_iter};
use model::error::Code;
use model::json::scan::{ANY_DEPTH, Scanner, scan};
use model::limits::{BATCH_EVENTS_MAX, JSON_DEPTH_MAX};

macro_rules! members {
    ($($field:ident $name:literal,)*) => {
        /// Known fields by name, as JSON text without surrounding white space.
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub struct JsonFields<'a> {
            $(#[doc = concat!("`", $name, "`")] pub $field: Option<&'a str>,)*
            /// The known fields that the parser has met.
            pub present: FieldSet,
            /// The last name of no known field, as a JSON string.
            pub unknown: Option<&'a str>,
        }

        /// The number of each field's bit in a [`FieldSet`].
        #[expect(non_camel_case_types, reason = "the variants are named after the fields")]
        enum Bit {
            $($field,)*
        }

        const NAMES: &[&str] = &[$($name),*];

        impl<'a> JsonFields<'a> {
            /// Marks a field as present, and returns where its value goes; `None` if it is unknown.
            fn slot(&mut self, name: &str) -> Option<&mut Option<&'a str>> {
                match name {
                    $($name => {
                        self.present.0 |= 1 << Bit::$field as u32;
                        Some(&mut self.$field)
                    })*
                    _ => None,
                }
            }

            pub(crate) fn get(&self, name: &str) -> Option<&'a str> {
                match name {
                    $($name => self.$field,)*
                    _ => None,
                }
            }

            /// These fields, with the known ones of `below` where a field is absent or `null`.
            pub(crate) fn over(self, below: JsonFields<'a>) -> JsonFields<'a> {
                JsonFields {
                    $($field: given(self.$field).or(below.$field).or(self.$field),)*
                    present: FieldSet(self.present.0 | below.present.0),
                    unknown: self.unknown,
                }
            }
        }
    };
}

members! {
    kind "type",
    payload "payload",
    actor "actor",
    producer_id "producer_id",
    producer_seq "producer_seq",
    producer_epoch "producer_epoch",
    source "source",
    metadata "metadata",
    refs "refs",
    idempotency_key "idempotency_key",
    expected_seq "expected_seq",
    events "events",
    id "id",
    title "title",
    creator_principal "creator_principal",
    expected_version "expected_version",
    tenant_id "tenant_id",
    to_seq "to_seq",
    step "step",
    request_id "request_id",
    sequence_id "sequence_id",
    close "close",
    run "run",
    ttl_seconds "ttl_seconds",
    expires_at "expires_at",
    starcite_run "starcite_run",
    starcite_client "starcite_client",
    fork "fork",
    share "share",
    session "session",
    seq "seq",
    encoding "encoding",
    owner "owner",
    remove_metadata "remove_metadata",
}

/// Some of the known fields.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct FieldSet(u64);

impl FieldSet {
    /// Adds the field of this name, if there is one.
    pub(crate) fn insert(&mut self, name: &str) {
        self.0 |= NAMES.iter().position(|known| *known == name).map_or(0, |bit| 1 << bit);
    }

    pub(crate) fn contains(self, other: FieldSet) -> bool {
        other.0 & !self.0 == 0
    }

    pub(crate) fn names(self) -> impl Iterator<Item = &'static str> {
        NAMES.iter().enumerate().filter(move |(bit, _)| self.0 >> bit & 1 == 1).map(|(_, it)| *it)
    }
}

/// Estimates the events of a batch. Their fields are large, and a list that grows copies them.
const USUAL_EVENT_BYTES: usize = 256;

impl<'a> JsonFields<'a> {
    /// Parses a JSON object; an empty body counts as an object without fields.
    ///
    /// # Errors
    /// `InvalidJson`, with the cause and its position.
    pub fn parse(body: &'a [u8]) -> Result<JsonFields<'a>, Problem> {
        let mut fields = JsonFields::default();
        fields.parse_over(body)?;
        Ok(fields)
    }

    /// The same in place, which spares copies of all fields. The body's fields replace those here.
    pub(crate) fn parse_over(&mut self, body: &'a [u8]) -> Result<(), Problem> {
        parse_with(body, |scanner| self.fill(scanner)).map(drop)
    }

    /// The fields of an object that this program has written or checked. `None` for any other text.
    pub fn read(text: &'a (impl AsRef<[u8]> + ?Sized)) -> Option<JsonFields<'a>> {
        let text = simdutf8::basic::from_utf8(text.as_ref()).ok()?;
        let mut fields = JsonFields::default();
        scan(text, ANY_DEPTH, |scanner| fields.fill(scanner))?;
        Some(fields)
    }

    /// Takes the fields of the object that comes next.
    fn fill(&mut self, scanner: &mut Scanner<'a>) -> Option<()> {
        scanner.object(|name, value| {
            match self.slot(&name[1..name.len() - 1]) {
                Some(slot) => *slot = Some(value),
                None if has_escape(name) => self.set_escaped(name, value),
                None => self.unknown = Some(name),
            }
            Some(())
        })
    }

    #[cold]
    fn set_escaped(&mut self, name: &'a str, value: &'a str) {
        // No known name has an unpaired surrogate.
        match string(name).ok().flatten().and_then(|name| self.slot(&name)) {
            Some(slot) => *slot = Some(value),
            None => self.unknown = Some(name),
        }
    }

    /// The fields of each object in a list that has passed [`JsonFields::parse`]. `None` for any
    /// other text, and if there are more than `most`.
    pub(crate) fn list(text: &'a str, most: usize) -> Option<Vec<JsonFields<'a>>> {
        let mut objects = Vec::new();
        scan(text, ANY_DEPTH, |scanner| read_objects(scanner, most, &mut objects))?;
        Some(objects)
    }

    /// The fields of a batch and of its events, in one pass. `None` for an invalid or unusual body,
    /// which needs [`JsonFields::parse`].
    pub(crate) fn parse_batch(body: &'a [u8]) -> Option<(JsonFields<'a>, Vec<JsonFields<'a>>)> {
        let mut fields = JsonFields::default();
        let mut events = Vec::new();
        let read_field = |name: &'a str, value: &mut Scanner<'a>| {
            let slot = fields.slot(&name[1..name.len() - 1]).filter(|slot| slot.is_none())?;
            *slot = Some(value.passed(|value| match name {
                "\"events\"" => {
                    events.reserve_exact((body.len() / USUAL_EVENT_BYTES).min(BATCH_EVENTS_MAX));
                    read_objects(value, BATCH_EVENTS_MAX, &mut events)
                }
                _ => value.value(),
            })?);
            Some(())
        };

        let text = simdutf8::basic::from_utf8(body).ok()?;
        scan(text, JSON_DEPTH_MAX, |scanner| scanner.fields(read_field))?;
        Some((fields, events))
    }
}

/// Reads a list of at most `most` objects.
fn read_objects<'a>(
    scanner: &mut Scanner<'a>,
    most: usize,
    objects: &mut Vec<JsonFields<'a>>,
) -> Option<()> {
    scanner.list(|scanner| {
        if objects.len() == most {
            return None;
        }
        objects.push(JsonFields::default());
        objects.last_mut()?.fill(scanner)
    })
}

/// Checks a body with `read`, unless it is empty. Returns it as text.
#[inline]
fn parse_with<'a>(
    body: &'a [u8],
    read: impl FnOnce(&mut Scanner<'a>) -> Option<()>,
) -> Result<&'a str, Problem> {
    let json = unmarked(body);
    let is_valid = |text: &&'a str| {
        json.is_empty() || scan(&text[body.len() - json.len()..], JSON_DEPTH_MAX, read).is_some()
    };
    simdutf8::basic::from_utf8(body).ok().filter(is_valid).ok_or_else(|| error::explain(json))
}

/// [`JsonFields::parse`] for an object that is stored whole. Returns its text and its `type`.
///
/// # Errors
/// The same.
pub fn parse_payload(body: &[u8]) -> Result<(&str, Option<&str>), Problem> {
    let is_type = |name: &str| match name.len() {
        // An escaped letter takes five more bytes.
        ..11 => name == "\"type\"",
        _ => string(name).is_ok_and(|name| name.as_deref() == Some("type")),
    };
    let mut kind = None;
    let text = parse_with(body, |scanner| {
        scanner.object(|name, value| {
            kind = is_type(name).then_some(value).or(kind);
            Some(())
        })
    })?;
    Ok((text.trim_ascii(), kind))
}

#[inline]
fn has_escape(text: &str) -> bool {
    // Most texts are names, for which the call would take longer than the search.
    match text.len() {
        ..16 => text.bytes().any(|byte| byte == b'\\'),
        _ => memchr(b'\\', text.as_bytes()).is_some(),
    }
}

/// The payload of a stored event. The envelope after it is not parsed, unless a second member of
/// that name could be there.
pub(crate) fn payload_of(event: &[u8]) -> Option<&str> {
    let text = std::str::from_utf8(event).ok()?;
    let mut payload = None;
    scan(text, ANY_DEPTH, |scanner| {
        scanner.object(|name, value| {
            payload = (name == "\"payload\"").then_some(value);
            payload.is_none().then_some(())
        })
    });
    let is_last = |payload: &&str| {
        let rest = &event[payload.as_ptr().addr() - event.as_ptr().addr() + payload.len()..];
        let may_be_name = |at: usize| rest[at] == b'\\' || rest[at..].starts_with(b"load\"");
        !memchr2_iter(b'l', b'\\', rest).any(may_be_name)
    };
    payload.filter(is_last).or_else(|| JsonFields::read(text)?.payload)
}

/// A field that is present and not `null`: most fields treat both alike.
pub fn given(member: Option<&str>) -> Option<&str> {
    member.filter(|text| *text != "null")
}

/// Decodes a JSON string; `None` if the text is of another type.
///
/// # Errors
/// `InvalidJson` if it contains an unpaired surrogate.
pub fn string(text: &str) -> Result<Option<Cow<'_, str>>, Code> {
    let Some(inner) = text.strip_prefix('"').and_then(|rest| rest.strip_suffix('"')) else {
        return Ok(None);
    };
    if !has_escape(inner) {
        return Ok(Some(Cow::Borrowed(inner)));
    }
    let decoded = serde_json::from_str::<String>(text).map_err(|_| Code::InvalidJson)?;
    Ok(Some(Cow::Owned(decoded)))
}

/// The fields of an object whose JSON text has passed [`JsonFields::parse`]; `None` if it is of
/// another type.
///
/// # Errors
/// `InvalidJson` if it is not valid.
pub fn object(text: &str) -> Result<Option<JsonFields<'_>>, Code> {
    if !is_object(text) {
        return Ok(None);
    }
    JsonFields::read(text).map(Some).ok_or(Code::InvalidJson)
}

pub fn is_object(text: &str) -> bool {
    text.starts_with('{')
}

/// Whether an object, given as text, has no fields.
pub(crate) fn is_empty(text: &str) -> bool {
    let inner = text.strip_prefix('{').and_then(|rest| rest.strip_suffix('}'));
    inner.is_some_and(|inner| inner.trim_ascii().is_empty())
}

/// Parses an integer: a JSON number without fraction or exponent, or a string of digits with an
/// optional sign. `None` if it is anything else or exceeds 63 bits. With that limit, the successor
/// of a stored number fits into 64 bits, and the archive's databases can hold it.
///
/// # Errors
/// `InvalidJson` as for [`string`].
pub fn integer(text: &str) -> Result<Option<i64>, Code> {
    match string(text)? {
        Some(inner) => Ok(digits(&inner)),
        None => Ok(digits(text)),
    }
}

/// A decimal integer: an optional sign and at least one digit.
pub fn digits(text: &str) -> Option<i64> {
    text.parse().ok()
}

/// An integer field of at least `least`.
///
/// # Errors
/// `refusal` if it is anything else, `InvalidJson` as for [`string`].
pub fn integer_from(name: &str, text: &str, least: i64, refusal: Code) -> Result<u64, Problem> {
    let value = integer(text)?.filter(|value| least <= *value);
    value.and_then(|value| u64::try_from(value).ok()).ok_or_else(|| {
        let rule = format!("an integer from {least} to {}", i64::MAX);
        Problem::field(refusal, name, Some(text), &rule)
    })
}

/// Refuses a field whose decoded text is too long.
#[inline(always)]
pub(crate) fn check_length(
    code: Code,
    name: &str,
    text: &str,
    bytes_max: usize,
) -> Result<(), Problem> {
    if text.len() <= bytes_max { Ok(()) } else { Err(too_long(code, name, text, bytes_max)) }
}

#[cold]
fn too_long(code: Code, name: &str, text: &str, bytes_max: usize) -> Problem {
    let bytes = text.len();
    Problem::because(code, format_args!("`{name}` has {bytes} bytes; the limit is {bytes_max}"))
}
