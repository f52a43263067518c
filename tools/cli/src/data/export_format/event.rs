//! An event's line in the format of `export`.

use std::str::FromStr;

use model::ids::Micros;
use model::json::{self, Json, JsonBuf};
use serde::de::{Deserialize, Deserializer, Error};

/// The members of an event in their order; most events lack some.
const MEMBERS: [&str; 13] = [
    "seq",
    "type",
    "payload",
    "encoding",
    "actor",
    "producer_id",
    "producer_seq",
    "tenant_id",
    "source",
    "metadata",
    "refs",
    "idempotency_key",
    "inserted_at",
];

/// The most characters of a wrong value that an error quotes.
const QUOTED_CHARS_MAX: usize = 60;

/// An event in the server's form, and its time. Another program may have changed the order of its
/// members, and the notation of its time. The texts of the other members stay the same.
///
/// # Errors
/// If the text is not an event, or its time cannot be read.
pub(crate) fn reordered(text: &str) -> Result<(String, Micros), String> {
    let json = Json::parse(text).map_err(|error| format!("it is not an event: {error}"))?;
    let mut members = json.as_exact_object().ok_or("it is not an event")?;
    let at = members.get("inserted_at").ok_or("it has no `inserted_at`")?.text();
    let at = serde_json::from_str::<String>(at).ok().and_then(|at| at.parse().ok()).ok_or_else(
        || {
            let given: String = at.chars().take(QUOTED_CHARS_MAX).collect();
            format!(
                "`inserted_at` is {given}; it must be an RFC 3339 time since 1970, such as \
             \"2026-01-31T12:00:00Z\""
            )
        },
    )?;
    let known = MEMBERS.map(|name| members.remove(name).map(|value| (name, value.text())));
    let others = members.iter().map(|(name, value)| (&**name, value.text()));
    let mut event = String::with_capacity(text.len());
    for (name, value) in known.into_iter().flatten().chain(others) {
        event.push(if event.is_empty() { '{' } else { ',' });
        event.push_str(&json::quoted(name));
        event.push(':');
        match name {
            "inserted_at" => event.push_str(&format!("\"{at}\"")),
            _ => event.push_str(value),
        }
    }
    event.push('}');
    Ok((event, at))
}

/// Reads a title. Half of a surrogate pair becomes U+FFFD, as in a request.
pub(super) fn title<'de, D: Deserializer<'de>>(input: D) -> Result<Option<String>, D::Error> {
    let text = |json: JsonBuf| {
        json::lossy_text(json.text())
            .map(Into::into)
            .ok_or_else(|| D::Error::custom("`title` is not a string"))
    };
    Option::<JsonBuf>::deserialize(input)?.map(text).transpose()
}

/// A time with all digits of its fraction, since some programs drop trailing zeros.
pub(super) fn whole_time(text: &str) -> String {
    Micros::from_str(text).map_or_else(|_| text.to_owned(), |time| time.to_string())
}
