//! From a request to what a shard is asked about sessions: create, patch, list, and pages of
//! events.

mod chat;
mod filters;
mod owner;
mod removal;

pub use chat::PlainChat;
pub use filters::list_params;
pub use removal::removed_keys;

use http::{Params, Problem};
use model::api::{List, ListOrder, RecentPlace, SessionRow, TailStart, Visibility};
use model::canonical::canonicalize;
use model::command::{Create, Patch, Principal, TitleChange};
use model::error::Code;
use model::expiry::Expiry;
use model::ids::{Micros, Seq, SessionId};
use model::intent::is_private;
use model::json::lossy_text;
use model::life::Life;
use model::limits::{
    EXPIRY_SECONDS_MAX, LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, PAGE_LIMIT_DEFAULT, PAGE_LIMIT_MAX,
    SESSION_ID_URL_BYTES_MAX, TAIL_BATCH_MAX,
};
use serde_json::Value;

use crate::client::{AsksShards, Reading};
use crate::events_page::{PageQuery, PageRequest, Place};
use crate::identity::Identity;
use crate::json::{
    JsonFields, digits, given, integer, integer_from, is_empty, is_object, object, string,
};
use crate::life;
use crate::view::View;

/// Sessions of a list that shows their events.
const LAST_EVENTS_MAX: u32 = 100;
/// Random bytes of a generated id.
pub const ID_BYTES: usize = 12;

/// Builds a create. `random` names the session if the client does not.
///
/// # Errors
/// `InvalidEvent` for id or title, `InvalidSessionId` for one that no client may use,
/// `InvalidMetadata`, `InvalidParameter` or `ForbiddenTenant` for the owner, or `InvalidJson`.
pub(crate) fn create(
    members: &JsonFields<'_>,
    identity: &Identity,
    random: impl FnOnce() -> Result<[u8; ID_BYTES], Problem>,
) -> Result<Create, Problem> {
    let creator = if identity.is_proven {
        identity.principal.clone()
    } else {
        creator(given(members.creator_principal), identity)?
    };
    let creator = match given(members.owner) {
        Some(json) => owner::owner(json, creator, identity)?,
        None => creator,
    };
    let session = match given(members.id) {
        Some(id) => {
            let named = string(id)?.and_then(SessionId::new);
            let wrong = || Problem::field(Code::InvalidEvent, "id", Some(id), "a non-empty string");
            let session = named.ok_or_else(wrong)?;
            can_be_asked_for(session.as_str())?;
            session
        }
        None => generated_id(random()?),
    };
    let title = match given(members.title) {
        Some(json) => Some(title(Code::InvalidEvent, json)?),
        None => None,
    };
    let metadata = match given(members.metadata) {
        Some(json) => self::metadata(json)?,
        None => "{}",
    };
    Ok(Create { session, title, metadata: metadata.into(), creator, at: 0 })
}

/// Refuses a name that could not stand in the path of a request.
fn can_be_asked_for(id: &str) -> Result<(), Problem> {
    let refused = |cause: &str| Err(Problem::because(Code::InvalidSessionId, cause));
    // Clients leave out such parts of a path, encoded or not, before they send it.
    if matches!(id, "." | "..") {
        return refused("`.` and `..` cannot stand in a URL");
    }
    if is_private(id) {
        return refused("the server uses this one itself");
    }
    let is_plain =
        |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'.' | b'_' | b'~');
    let bytes: usize = id.bytes().map(|byte| if is_plain(byte) { 1 } else { 3 }).sum();
    if SESSION_ID_URL_BYTES_MAX < bytes {
        let most = SESSION_ID_URL_BYTES_MAX;
        return refused(&format!("it takes {bytes} bytes in a URL, which has room for {most}"));
    }
    Ok(())
}

fn title(refusal: Code, json: &str) -> Result<Box<str>, Problem> {
    // Clients cut titles to a length, sometimes within an emoji.
    let title =
        lossy_text(json).ok_or_else(|| Problem::field(refusal, "title", Some(json), "a string"));
    title.map(Box::from)
}

/// Who is said to have made a session: the named principal if it is a whole one, else the caller.
fn creator(member: Option<&str>, identity: &Identity) -> Result<Principal, Problem> {
    let named = match member {
        Some(json) => object(json)?.unwrap_or_default(),
        None => JsonFields::default(),
    };
    let part = |member: Option<&str>| -> Result<Option<Box<str>>, Code> {
        let Some(text) = member else { return Ok(None) };
        Ok(string(text)?.filter(|part| !part.is_empty()).map(Box::from))
    };
    let kind = part(named.kind)?.filter(|kind| matches!(&**kind, "user" | "agent" | "service"));
    Ok(match (part(named.tenant_id)?, part(named.id)?, kind) {
        (Some(tenant_id), Some(id), Some(kind)) => Principal { tenant_id, id, kind },
        _ => identity.principal.clone(),
    })
}

/// Metadata of a session: an object that can be stored.
pub fn metadata(json: &str) -> Result<&str, Problem> {
    if !is_object(json) {
        return Err(Problem::field(Code::InvalidMetadata, "metadata", Some(json), "an object"));
    }
    canonicalize(json, &mut Vec::with_capacity(json.len())).ok_or(Code::InvalidJson)?;
    Ok(json)
}

/// `ses_` and the bytes in URL-safe base64.
pub fn generated_id(random: [u8; ID_BYTES]) -> SessionId {
    const ALPHABET: &[u8; 64] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789-_";
    let mut id = String::from("ses_");
    for three in random.chunks_exact(3) {
        let bits = three.iter().fold(0_usize, |bits, byte| bits << 8 | usize::from(*byte));
        for shift in [18, 12, 6, 0] {
            id.push(char::from(ALPHABET[bits >> shift & 63]));
        }
    }
    SessionId::new(id).expect("it begins with a prefix")
}

/// Builds a patch. `changes_more` says that the request changes the expiry or removes keys.
///
/// # Errors
/// `InvalidSession`, `InvalidMetadata`, or `InvalidJson`.
pub fn patch(
    session: SessionId,
    members: &JsonFields<'_>,
    changes_more: bool,
) -> Result<Patch, Problem> {
    let title = match members.title {
        None => TitleChange::Keep,
        Some("null") => TitleChange::Clear,
        Some(json) => TitleChange::Set(self::title(Code::InvalidSession, json)?),
    };
    let metadata = members.metadata.map(metadata).transpose()?;
    if title == TitleChange::Keep && metadata.is_none_or(is_empty) && !changes_more {
        let cause = "it changes nothing; give `title`, `metadata`, `remove_metadata`, \
                     `ttl_seconds` or `expires_at`";
        return Err(Problem::because(Code::InvalidSession, cause));
    }
    let expected_version = given(members.expected_version)
        .map(|text| integer_from("expected_version", text, 1, Code::InvalidSession))
        .transpose()?;
    let metadata = metadata.map(Box::from);
    Ok(Patch { session, title, metadata, expected_version, at: 0 })
}

/// When a session shall expire: `None` if the request does not say, `Some(None)` for never. `now`
/// is the present time.
///
/// # Errors
/// `InvalidParameter`, or `InvalidJson`.
pub fn expiry(members: &JsonFields<'_>, now: Micros) -> Result<Option<Option<Expiry>>, Problem> {
    let wrong =
        |name, json, rule: &str| Problem::field(Code::InvalidParameter, name, Some(json), rule);
    match (given(members.ttl_seconds), given(members.expires_at)) {
        (None, None) => {
            let says_never = members.ttl_seconds.or(members.expires_at).is_some();
            Ok(says_never.then_some(None))
        }
        (Some(json), None) => {
            let seconds = integer(json)?.and_then(|seconds| u32::try_from(seconds).ok());
            let seconds = seconds.filter(|seconds| (1..=EXPIRY_SECONDS_MAX).contains(seconds));
            let rule = format!("an integer from 1 to {EXPIRY_SECONDS_MAX}");
            let seconds = seconds.ok_or_else(|| wrong("ttl_seconds", json, &rule))?;
            Ok(Some(Some(Expiry::After(seconds))))
        }
        (None, Some(json)) => {
            let time = string(json)?.and_then(|text| self::time(&text));
            let rule = "a future time in RFC 3339, such as 2100-01-31T12:00:00Z";
            let time = time.filter(|time| now < *time);
            Ok(Some(Some(Expiry::At(time.ok_or_else(|| wrong("expires_at", json, rule))?))))
        }
        (Some(_), Some(_)) => {
            let cause = "`ttl_seconds` and `expires_at` exclude each other";
            Err(Problem::because(Code::InvalidParameter, cause))
        }
    }
}

/// Reads a time in RFC 3339. A query string or a form turns an unescaped `+` before the offset into
/// a space.
pub(crate) fn time(text: &str) -> Option<Micros> {
    match text.rsplit_once(' ') {
        Some((local, offset)) if offset.len() == "00:00".len() => {
            format!("{local}+{offset}").parse().ok()
        }
        _ => text.parse().ok(),
    }
}

/// Builds a list.
///
/// # Errors
/// `InvalidLimit`, `InvalidCursor`, `InvalidListQuery`, or `InvalidMetadata`.
pub fn list(params: &Params) -> Result<List, Problem> {
    let limit = limit(params, LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX)?;
    let by_activity = match params.get("order") {
        None => false,
        Some(value) if value.as_str() == Some("id") => false,
        Some(value) if value.as_str() == Some("recent") => true,
        Some(value) => {
            return Err(parameter(Code::InvalidListQuery, "order", value, "`id` or `recent`"));
        }
    };
    let forked_from = match params.get("forked_from") {
        None => None,
        Some(value) => {
            let session = value.as_str().and_then(SessionId::new);
            let wrong =
                || parameter(Code::InvalidListQuery, "forked_from", value, "a session's id");
            Some(session.ok_or_else(wrong)?)
        }
    };
    let (cursor, order) = match params.get("cursor") {
        None if by_activity => (None, ListOrder::Recent(None)),
        None => (None, ListOrder::ById),
        Some(value) if by_activity => {
            let place = value.as_str().and_then(read_place);
            let rule = "the `next_cursor` of a page in this order";
            let place =
                place.ok_or_else(|| parameter(Code::InvalidCursor, "cursor", value, rule))?;
            (None, ListOrder::Recent(Some(Box::new(place))))
        }
        Some(Value::String(id)) if !id.is_empty() => (Some(id.as_str().into()), ListOrder::ById),
        Some(value) => {
            return Err(parameter(Code::InvalidCursor, "cursor", value, "the last id of a page"));
        }
    };
    let visibility = match params.get("archived") {
        None => Visibility::Active,
        Some(value) => match value.as_str() {
            Some("false") => Visibility::Active,
            Some("true") => Visibility::Hidden,
            Some("all") => Visibility::All,
            Some(_) | None => {
                let rule = "`false`, `true` or `all`";
                return Err(parameter(Code::InvalidListQuery, "archived", value, rule));
            }
        },
    };
    let passes_damage = match params.get("damaged") {
        None => false,
        Some(value) if value.as_str() == Some("skip") => true,
        Some(value) => return Err(parameter(Code::InvalidListQuery, "damaged", value, "`skip`")),
    };
    let metadata = filters::filters(params)?;
    let creators = filters::owner(params)?.map(Box::new);
    Ok(List {
        cursor,
        limit,
        visibility,
        metadata,
        tenant: filters::owner_tenant(params)?,
        creators,
        forked_from,
        order,
        passes_damage,
        ..List::default()
    })
}

/// Whether each row of a list is to have its newest event.
///
/// # Errors
/// `InvalidListQuery`, or `InvalidLimit` for a list of too many with their events.
pub fn includes_last_event(params: &Params, limit: u32) -> Result<bool, Problem> {
    match params.get("include") {
        None => return Ok(false),
        Some(value) if value.as_str() == Some("last_event") => {}
        Some(value) => {
            return Err(parameter(Code::InvalidListQuery, "include", value, "`last_event`"));
        }
    }
    if LAST_EVENTS_MAX < limit {
        let cause = format!("with `include=last_event` it is {LAST_EVENTS_MAX} at most");
        return Err(Problem::because(Code::InvalidLimit, &cause));
    }
    Ok(true)
}

/// Where a list by activity continues after a session.
pub(crate) fn write_place(last: &SessionRow) -> String {
    format!("{}.{}", last.active_at().0, last.id)
}

fn read_place(cursor: &str) -> Option<RecentPlace> {
    let (active_at, session) = cursor.split_once('.')?;
    let active_at = Micros(active_at.parse().ok()?);
    (!session.is_empty()).then(|| RecentPlace { active_at, session: session.into() })
}

/// A parameter that holds what it must not.
fn parameter(code: Code, name: &str, value: &Value, must_be: &str) -> Problem {
    Problem::field(code, name, Some(&value.to_string()), must_be)
}

/// Reads the query of a page of events.
///
/// # Errors
/// `InvalidCursor`, `InvalidLimit` or `InvalidParameter`.
pub fn events(params: &Params) -> Result<PageQuery, Problem> {
    one_place(params, &["cursor", "before", "last"])?;
    let limit = limit(params, PAGE_LIMIT_DEFAULT, PAGE_LIMIT_MAX)?;
    let view = View::read(|name| params.get(name))?;
    let (place, wanted) = if let Some(value) = params.get("last") {
        let last = counted("last", value, PAGE_LIMIT_MAX, Code::InvalidParameter)?;
        (Place::Newest, last)
    } else if let Some(value) = params.get("before") {
        let rule = format!("an integer from 1 to {}", i64::MAX);
        let before = value.as_str().and_then(digits).and_then(|seq| u64::try_from(seq).ok());
        let before = before.filter(|seq| 0 < *seq);
        let refused = || parameter(Code::InvalidParameter, "before", value, &rule);
        (Place::Before(Seq(before.ok_or_else(refused)?)), limit)
    } else {
        (Place::After(cursor(params)?), limit)
    };
    let shown = if params.contains_key("limit") { limit } else { wanted };
    let bytes_max = match params.get("max_bytes") {
        Some(value) => counted("max_bytes", value, u32::MAX, Code::InvalidParameter)? as usize,
        None => usize::MAX,
    };
    Ok(PageQuery {
        place,
        wanted,
        shown: shown as usize,
        bytes_max,
        view,
        created_at: created_at(params)?,
    })
}

/// Refuses a request that names more than one place to begin at, of those that its route knows.
fn one_place(params: &Params, places: &[&str]) -> Result<(), Problem> {
    let named: Vec<String> = places
        .iter()
        .filter(|name| params.contains_key(**name))
        .map(|name| format!("`{name}`"))
        .collect();
    if named.len() < 2 {
        return Ok(());
    }
    let cause = format!("{} exclude each other", named.join(" and "));
    Err(Problem::because(Code::InvalidParameter, cause))
}

/// Where a tail begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Start {
    After(Seq),
    /// So many events before the end.
    Last(u32),
}

impl Start {
    /// The life that the tail follows, and the cursor at which it begins.
    pub async fn find(
        self,
        reading: &Reading<'_, impl AsksShards>,
        session: SessionId,
        created_at: Option<Micros>,
        view: &View,
    ) -> Result<(Life, Seq), Problem> {
        match self {
            Start::After(cursor) => reading.confirmation.expect_tail(TailStart::After(cursor)),
            Start::Last(1..) if !view.is_of_all() => {}
            Start::Last(count) => reading.confirmation.expect_tail(TailStart::Last(count)),
        }
        let life = life::find(reading, session, created_at).await?;
        let cursor = match self {
            Start::After(cursor) => cursor,
            Start::Last(count) => {
                PageRequest::cursor_before_last(reading, &life, count, view).await?
            }
        };
        Ok((life, cursor))
    }
}

/// Reads where a tail begins.
///
/// # Errors
/// `InvalidCursor` or `InvalidParameter`.
pub fn start(params: &Params) -> Result<Start, Problem> {
    one_place(params, &["cursor", "last"])?;
    let Some(value) = params.get("last") else { return Ok(Start::After(cursor(params)?)) };
    let last = value.as_str().and_then(digits).and_then(|last| u32::try_from(last).ok());
    let rule = format!("an integer from 0 to {}", u32::MAX);
    last.map(Start::Last).ok_or_else(|| parameter(Code::InvalidParameter, "last", value, &rule))
}

/// The time at which the session was created that a request is about; `None` for the present one.
///
/// # Errors
/// `InvalidParameter`.
pub fn created_at(params: &Params) -> Result<Option<Micros>, Problem> {
    let Some(value) = params.get("created_at") else { return Ok(None) };
    let time = value.as_str().and_then(self::time);
    let rule = "the `created_at` of a session";
    time.map(Some).ok_or_else(|| parameter(Code::InvalidParameter, "created_at", value, rule))
}

/// The place a tail or a page starts after; the session's start if none is named.
///
/// # Errors
/// `InvalidCursor`.
pub(crate) fn cursor(params: &Params) -> Result<Seq, Problem> {
    let Some(value) = params.get("cursor") else { return Ok(Seq(0)) };
    let seq = value.as_str().and_then(digits).and_then(|seq| u64::try_from(seq).ok());
    let rule = format!("an integer from 0 to {}", i64::MAX);
    seq.map(Seq).ok_or_else(|| parameter(Code::InvalidCursor, "cursor", value, &rule))
}

/// Events per frame of a tail; 1 if no number is named.
///
/// # Errors
/// `InvalidTailBatchSize`.
pub fn batch_size(params: &Params) -> Result<u32, Problem> {
    let Some(value) = params.get("batch_size") else { return Ok(1) };
    counted("batch_size", value, TAIL_BATCH_MAX, Code::InvalidTailBatchSize)
}

fn limit(params: &Params, default: u32, max: u32) -> Result<u32, Problem> {
    let Some(value) = params.get("limit") else { return Ok(default) };
    counted("limit", value, max, Code::InvalidLimit)
}

/// An integer in `[1, max]`.
fn counted(name: &str, value: &Value, max: u32, refusal: Code) -> Result<u32, Problem> {
    let number = value.as_str().and_then(digits).and_then(|number| u32::try_from(number).ok());
    number
        .filter(|number| (1..=max).contains(number))
        .ok_or_else(|| parameter(refusal, name, value, &format!("an integer from 1 to {max}")))
}
