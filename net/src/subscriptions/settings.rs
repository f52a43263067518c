//! Reads what clients say about a subscription.

use model::ids::SessionId;
use model::intent::is_private;
use model::json::{Json, JsonObject};
use model::limits::{
    FEED_LEASE_MS_DEFAULT, FEED_TYPES_MAX, PATTERN_SEGMENTS_MAX, SUBSCRIPTION_LEASE_MS_DEFAULT,
    SUBSCRIPTION_LEASE_MS_MAX, SUBSCRIPTION_LEASE_MS_MIN, SUBSCRIPTION_PATH_BYTES_MAX,
    SUBSCRIPTION_STREAMS_MAX, SUBSCRIPTION_TEXT_BYTES_MAX,
};

use super::feed::{FeedSettings, Start};
use super::refusal::Refusal;
use super::state::{Delivery, Settings};

/// The object in a body. An empty body is an empty object.
///
/// # Errors
/// If it is something else.
pub(super) fn object(body: &[u8]) -> Result<JsonObject<'_>, Refusal> {
    if body.is_empty() {
        return Ok(JsonObject::new());
    }
    Json::parse_strict(body)
        .map_err(|error| invalid(format!("the body is no JSON object: {error}")))
}

pub(super) fn invalid(why: impl Into<String>) -> Refusal {
    Refusal::new(400, "INVALID_REQUEST", why)
}

/// The path of a stream, without slashes around it.
///
/// # Errors
/// If no stream can have it.
pub(super) fn path(text: &str) -> Result<Box<str>, Refusal> {
    let path = text.trim_matches('/');
    if SUBSCRIPTION_PATH_BYTES_MAX < path.len() {
        let most = SUBSCRIPTION_PATH_BYTES_MAX;
        return Err(invalid(format!("a stream's path may have {most} bytes in a subscription")));
    }
    let session = SessionId::new(path).filter(|session| !is_private(session.as_str()));
    session.map(|_| path.into()).ok_or_else(|| invalid(format!("{text:?} is no path of a stream")))
}

/// The list `streams`: sorted, each once. `None` if there is none.
///
/// # Errors
/// If it is no list of paths, or too long.
pub(super) fn streams(body: &JsonObject<'_>) -> Result<Option<Vec<Box<str>>>, Refusal> {
    let Some(list) = given(body, "streams") else { return Ok(None) };
    let wrong = || invalid("`streams` must be a list of paths");
    let list = list.as_array().ok_or_else(wrong)?;
    if SUBSCRIPTION_STREAMS_MAX < list.len() {
        return Err(super::too_many_streams());
    }
    let path = |value: &Json<'_>| self::path(&value.as_str().ok_or_else(wrong)?);
    let mut paths = list.iter().map(path).collect::<Result<Vec<Box<str>>, Refusal>>()?;
    paths.sort_unstable();
    paths.dedup();
    Ok(Some(paths))
}

/// A text that is not empty; `None` if there is none.
fn text(body: &JsonObject<'_>, name: &str) -> Result<Option<Box<str>>, Refusal> {
    match given(body, name).map(Json::as_str) {
        None => Ok(None),
        Some(Some(text)) if text.len() <= SUBSCRIPTION_TEXT_BYTES_MAX => {
            Ok((!text.is_empty()).then(|| text.into()))
        }
        Some(_) => {
            let most = SUBSCRIPTION_TEXT_BYTES_MAX;
            Err(invalid(format!("`{name}` must be a text of {most} bytes at most")))
        }
    }
}

impl Settings {
    /// Reads the body of the request that makes a subscription.
    ///
    /// # Errors
    /// What is wrong with it.
    pub(super) fn read(body: &JsonObject<'_>) -> Result<Settings, Refusal> {
        let pattern = text(body, "pattern")?;
        let pattern = pattern.map(|pattern| Box::<str>::from(pattern.trim_matches('/')));
        if pattern.as_ref().is_some_and(|it| PATTERN_SEGMENTS_MAX < it.split('/').count()) {
            return Err(invalid(format!("`pattern` may have {PATTERN_SEGMENTS_MAX} segments")));
        }
        let streams = streams(body)?.unwrap_or_default();
        let feed = FeedSettings::read(body)?;
        let is_partial = |part: &str| part.contains('*') && !matches!(part, "*" | "**");
        if feed.is_some() && pattern.as_ref().is_some_and(|it| it.split('/').any(is_partial)) {
            return Err(invalid("`*` in `pattern` stands for a whole segment, as in `chats/*`"));
        }
        let pattern = pattern.or_else(|| feed.as_ref().map(|_| "**".into()));
        if pattern.is_none() && streams.is_empty() {
            return Err(invalid("it needs `pattern` or `streams`"));
        }
        let delivery = match given(body, "type").and_then(Json::as_str).as_deref() {
            Some("feed") if given(body, "webhook").is_none() => Delivery::Poll,
            Some("webhook" | "feed") => {
                let webhook = given(body, "webhook").and_then(Json::as_object);
                let url = webhook.map(|webhook| text(&webhook, "url")).transpose()?.flatten();
                Delivery::Webhook(url.ok_or_else(|| invalid("a webhook needs `webhook.url`"))?)
            }
            Some("pull-wake") => {
                let stream = text(body, "wake_stream")?;
                let stream = stream.ok_or_else(|| invalid("`pull-wake` needs `wake_stream`"))?;
                Delivery::Pull(path(&stream)?)
            }
            _ => return Err(invalid("`type` must be `webhook`, `pull-wake` or `feed`")),
        };
        let lease_ms = match given(body, "lease_ttl_ms") {
            None if delivery == Delivery::Poll => FEED_LEASE_MS_DEFAULT,
            None => SUBSCRIPTION_LEASE_MS_DEFAULT,
            Some(number) => {
                let range = SUBSCRIPTION_LEASE_MS_MIN..=SUBSCRIPTION_LEASE_MS_MAX;
                let number = number.as_u64().filter(|number| range.contains(number));
                let (least, most) = (range.start(), range.end());
                let why = || {
                    invalid(format!("`lease_ttl_ms` must be a whole number from {least} to {most}"))
                };
                number.ok_or_else(why)?
            }
        };
        let description = text(body, "description")?;
        Ok(Settings { delivery, pattern, streams, lease_ms, description, feed })
    }
}

impl FeedSettings {
    /// `None` for another type of subscription.
    fn read(body: &JsonObject<'_>) -> Result<Option<FeedSettings>, Refusal> {
        const OWN: [&str; 3] = ["start", "types", "inherited"];
        const COMMON: [&str; 5] = ["type", "pattern", "webhook", "lease_ttl_ms", "description"];
        // The other types have always ignored fields that they do not know.
        if !given(body, "type").is_some_and(|kind| kind.is_str("feed")) {
            return Ok(None);
        }
        let mut names = body.keys().map(|name| &**name).filter(|name| given(body, name).is_some());
        // A misspelled filter would deliver everything.
        if let Some(name) = names.find(|name| !OWN.contains(name) && !COMMON.contains(name)) {
            return Err(invalid(format!("`{name:.100}` is no setting of a feed")));
        }
        let start = match given(body, "start") {
            None => Start::Beginning,
            Some(start) if start.is_str("beginning") => Start::Beginning,
            Some(start) if start.is_str("now") => Start::Now,
            Some(_) => return Err(invalid("`start` must be `beginning` or `now`")),
        };
        let inherited = given(body, "inherited").map_or(Some(false), Json::as_bool);
        let inherited = inherited.ok_or_else(|| invalid("`inherited` must be true or false"))?;
        let types = given(body, "types").map(types).transpose()?.unwrap_or_default();
        Ok(Some(FeedSettings { start, types, inherited }))
    }
}

pub(super) fn given<'a>(body: &JsonObject<'a>, name: &str) -> Option<Json<'a>> {
    body.get(name).copied().filter(|value| !value.is_null())
}

/// The list `types`: sorted, each once.
fn types(list: Json<'_>) -> Result<Vec<Box<str>>, Refusal> {
    let list = list.as_array().filter(|list| (1..=FEED_TYPES_MAX).contains(&list.len()));
    let list = list
        .ok_or_else(|| invalid(format!("`types` must be a list of 1 to {FEED_TYPES_MAX} types")))?;
    let most = SUBSCRIPTION_TEXT_BYTES_MAX;
    let read = |(place, name): (usize, &Json<'_>)| {
        let name = name.as_str().filter(|it| (1..=most).contains(&it.len()) && !it.contains(','));
        let why =
            || format!("`types[{place}]` must be a text of 1 to {most} bytes without a comma");
        name.map(Box::from).ok_or_else(|| invalid(why()))
    };
    let mut types = list.iter().enumerate().map(read).collect::<Result<Vec<_>, Refusal>>()?;
    types.sort_unstable();
    types.dedup();
    Ok(types)
}

#[cfg(test)]
mod tests;
