//! From a request to what a shard is asked about sessions: create, patch, list, and pages of
//! events.

mod chat;
mod filters;
mod owner;
mod removal;
pub mod tail;

pub use chat::PlainChat;
pub use filters::list_params;
pub use removal::removed_keys;

use std::fmt::Display;
use std::ops::RangeInclusive;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::params::{Lookup, parsed};
use http::{Params, Problem};
use model::api::{List, ListOrder, RecentPlace, SessionRow, Visibility};
use model::canonical::canonicalize;
use model::command::{Create, Patch, Principal, TitleChange};
use model::error::Code;
use model::expiry::Expiry;
use model::ids::{Micros, Seq, SessionId};
use model::intent::is_private;
use model::json::lossy_text;
use model::limits::{
    EXPIRY_SECONDS_MAX, LIST_LIMIT_DEFAULT, LIST_LIMIT_MAX, NAME_BYTES_MAX, PAGE_LIMIT_DEFAULT,
    PAGE_LIMIT_MAX, SESSION_ID_URL_BYTES_MAX, TAIL_BATCH_MAX, TITLE_BYTES_MAX,
};

use crate::events_page::{PageQuery, Place};
use crate::identity::Identity;
use crate::json::{
    JsonFields, check_length, digits, given, integer, integer_from, is_empty, is_object, object,
    string,
};
use crate::view::View;

/// Sessions of a list that shows their events.
const LAST_EVENTS_MAX: u32 = 100;
const SEQ_MAX: u64 = i64::MAX.cast_unsigned();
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
    // A usual id fits even if each byte is escaped.
    if 3 * id.len() <= SESSION_ID_URL_BYTES_MAX {
        return Ok(());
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
        lossy_text(json).ok_or_else(|| Problem::field(refusal, "title", Some(json), "a string"))?;
    check_length(refusal, "title", &title, TITLE_BYTES_MAX)?;
    Ok(title.into())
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
        (Some(tenant_id), Some(id), Some(kind)) => {
            let code = Code::InvalidParameter;
            check_length(code, "creator_principal.tenant_id", &tenant_id, NAME_BYTES_MAX)?;
            check_length(code, "creator_principal.id", &id, NAME_BYTES_MAX)?;
            Principal { tenant_id, id, kind }
        }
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
    let id = format!("ses_{}", URL_SAFE_NO_PAD.encode(random));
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
    let code = Code::InvalidListQuery;
    let id = |text: &str| (!text.is_empty()).then(|| Box::<str>::from(text));
    let limit = number(params, "limit", Code::InvalidLimit, 1..=LIST_LIMIT_MAX)?;
    let order = word(params, "order", &["id", "recent"], "`id` or `recent`")?;
    let forked_from = parsed(params, "forked_from", code, "a session's id", SessionId::new)?;
    let (cursor, order) = if order == Some("recent") {
        let rule = "the `next_cursor` of a page in this order";
        let place = parsed(params, "cursor", Code::InvalidCursor, rule, read_place)?;
        (None, ListOrder::Recent(place.map(Box::new)))
    } else {
        let rule = "the last id of a page";
        (parsed(params, "cursor", Code::InvalidCursor, rule, id)?, ListOrder::ById)
    };
    let rule = "`false`, `true` or `all`";
    let visibility = match word(params, "archived", &["false", "true", "all"], rule)? {
        Some("true") => Visibility::Hidden,
        Some("all") => Visibility::All,
        Some(_) | None => Visibility::Active,
    };
    let passes_damage = word(params, "damaged", &["skip"], "`skip`")?.is_some();
    let metadata = filters::filters(params)?;
    let creators = filters::owner(params)?.map(Box::new);
    Ok(List {
        cursor,
        limit: limit.unwrap_or(LIST_LIMIT_DEFAULT),
        visibility,
        metadata,
        tenant: parsed(params, "owner_tenant", code, "a tenant's id", id)?,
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
    let includes = word(params, "include", &["last_event"], "`last_event`")?.is_some();
    if includes && LAST_EVENTS_MAX < limit {
        let cause = format!("with `include=last_event` it is {LAST_EVENTS_MAX} at most");
        return Err(Problem::because(Code::InvalidLimit, &cause));
    }
    Ok(includes)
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

/// A list's parameter that is one of some words.
fn word<'a>(
    params: &'a Params,
    name: &str,
    words: &[&str],
    rule: &str,
) -> Result<Option<&'a str>, Problem> {
    parsed(params, name, Code::InvalidListQuery, rule, |text| words.contains(&text).then_some(text))
}

/// Reads the query of a page of events.
///
/// # Errors
/// `InvalidCursor`, `InvalidLimit` or `InvalidParameter`.
pub fn events(params: &dyn Lookup) -> Result<PageQuery, Problem> {
    one_place(params, &["cursor", "before", "last"])?;
    let code = Code::InvalidParameter;
    let limit = number(params, "limit", Code::InvalidLimit, 1..=PAGE_LIMIT_MAX)?;
    let view = View::read(params)?;
    let last = number(params, "last", code, 1..=PAGE_LIMIT_MAX)?;
    let place = match number(params, "before", code, 1..=SEQ_MAX)? {
        Some(before) => Place::Before(Seq(before)),
        None if last.is_some() => Place::Newest,
        None => Place::After(cursor(params)?),
    };
    let wanted = last.or(limit).unwrap_or(PAGE_LIMIT_DEFAULT);
    let shown = limit.unwrap_or(wanted) as usize;
    let bytes_max = number(params, "max_bytes", code, 1..=u32::MAX as usize)?.unwrap_or(usize::MAX);
    Ok(PageQuery { place, wanted, shown, bytes_max, view, created_at: created_at(params)? })
}

/// Refuses a request that names more than one place to begin at, of those that its route knows.
fn one_place(params: &dyn Lookup, places: &[&str]) -> Result<(), Problem> {
    let named = || places.iter().filter(|name| params.lookup(name).is_some());
    if named().count() < 2 {
        return Ok(());
    }
    let named: Vec<String> = named().map(|name| format!("`{name}`")).collect();
    let cause = format!("{} exclude each other", named.join(" and "));
    Err(Problem::because(Code::InvalidParameter, cause))
}

/// Where a tail begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub enum Start {
    After(Seq),
    /// So many events before the end.
    Last(u32),
}

/// Reads where a tail begins.
///
/// # Errors
/// `InvalidCursor` or `InvalidParameter`.
pub fn start(params: &Params) -> Result<Start, Problem> {
    one_place(params, &["cursor", "last"])?;
    let last = number(params, "last", Code::InvalidParameter, 0..=u32::MAX)?;
    Ok(last.map_or(Start::After(cursor(params)?), Start::Last))
}

/// The time at which the session was created that a request is about; `None` for the present one.
///
/// # Errors
/// `InvalidParameter`.
pub fn created_at(params: &dyn Lookup) -> Result<Option<Micros>, Problem> {
    parsed(params, "created_at", Code::InvalidParameter, "the `created_at` of a session", time)
}

/// The place a tail or a page starts after; the session's start if none is named.
///
/// # Errors
/// `InvalidCursor`.
pub(crate) fn cursor(params: &dyn Lookup) -> Result<Seq, Problem> {
    Ok(Seq(number(params, "cursor", Code::InvalidCursor, 0..=SEQ_MAX)?.unwrap_or(0)))
}

/// Events per frame of a tail; 1 if no number is named.
///
/// # Errors
/// `InvalidTailBatchSize`.
pub fn batch_size(params: &Params) -> Result<u32, Problem> {
    Ok(number(params, "batch_size", Code::InvalidTailBatchSize, 1..=TAIL_BATCH_MAX)?.unwrap_or(1))
}

/// A parameter that is an integer within a range.
fn number<T: TryFrom<i64> + PartialOrd + Display>(
    params: &dyn Lookup,
    name: &str,
    code: Code,
    range: RangeInclusive<T>,
) -> Result<Option<T>, Problem> {
    let parse = |text: &str| T::try_from(digits(text)?).ok().filter(|it| range.contains(it));
    let least = range.start();
    parsed(params, name, code, format_args!("an integer from {least} to {}", range.end()), parse)
}
