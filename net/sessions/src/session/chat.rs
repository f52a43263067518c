//! Reads a chat in the plain form of `starcite import`: one JSON object with the session's fields
//! and its events. The fields obey the rules of a create and of an append, so an imported chat is
//! stored like any other.

use std::time::Duration;

use http::{Excerpt, Problem};
use model::error::Code;
use model::history::ImportedSession;
use model::ids::{Micros, SessionId};
use model::json::{elements, quoted};
use model::limits::BODY_BYTES_MAX;

use super::{ID_BYTES, create};
use crate::event;
use crate::identity::Identity;
use crate::json::{Fields, JsonFields, string};

const CHAT_FIELDS: [&str; 7] =
    ["id", "owner", "title", "metadata", "archived", "created_at", "events"];
const OWNER_FIELDS: [&str; 3] = ["type", "id", "tenant_id"];
const EVENT_FIELDS: [&str; 7] =
    ["type", "payload", "actor", "source", "metadata", "refs", "inserted_at"];
/// How far the clock of a chat's source may be ahead. Times within a session never go back, so a
/// time in the future would also be the time of all appends until then.
const CLOCK_SKEW_MICROS: u64 = 5 * 60 * 1_000_000;

/// A chat that is ready to be imported.
#[derive(Debug)]
pub struct PlainChat {
    pub session: SessionId,
    pub made: ImportedSession,
    /// Whether the line names its owner's tenant.
    pub names_tenant: bool,
    /// The events as clients see them, each with its time.
    pub events: Vec<(String, Micros)>,
}

impl PlainChat {
    /// The same line always gives the same chat, which lets an import be repeated.
    ///
    /// # Errors
    /// The first invalid field, and the rule that it breaks.
    pub fn read(line: &[u8], now: Micros) -> Result<PlainChat, String> {
        read(line, now).map_err(|problem| match problem.code() {
            Code::InvalidJson => format!("it is not a JSON object: {}", cause(&problem, line)),
            _ => cause(&problem, line),
        })
    }
}

fn read(line: &[u8], now: Micros) -> Result<PlainChat, Problem> {
    let fields = Fields::parse(line)?;
    check_names(&fields, &CHAT_FIELDS)?;
    let owner = fields.get("owner").map(Fields::of).transpose()?.flatten();
    if let Some(owner) = &owner {
        check_names(owner, &OWNER_FIELDS)
            .map_err(|problem| problem.within(format_args!("owner")))?;
    }
    let names_tenant = owner.is_some_and(|owner| owner.get("tenant_id").is_some());
    let members = JsonFields {
        id: Some(fields.get("id").ok_or_else(|| wrong("id", None, "a non-empty string"))?),
        owner: fields.get("owner"),
        title: fields.get("title"),
        metadata: fields.get("metadata"),
        ..JsonFields::default()
    };
    let create = create(&members, &Identity::service(), || Ok([0; ID_BYTES]))?;
    let texts = [members.owner, members.title, members.metadata].into_iter().flatten();
    check_size("`owner`, `title` and `metadata` take", texts.map(str::len).sum())?;
    let hidden = match fields.get("archived") {
        None | Some("false") => false,
        Some("true") => true,
        other => return Err(wrong("archived", other, "`true` or `false`")),
    };
    let created_at = time(&fields, "created_at", now)?;

    let list = fields.get("events");
    let listed = list.and_then(|list| elements(list, usize::MAX));
    let listed = listed.ok_or_else(|| wrong("events", list, "a list of events"))?;
    let writer = Writer { session: &create.session, identity: Identity::new(create.creator), now };
    let mut events: Vec<(String, Micros)> = Vec::with_capacity(listed.len());
    for (place, json) in listed.into_iter().enumerate() {
        let name = format_args!("events[{place}]");
        let fields = Fields::of(json)?;
        let fields = fields.ok_or_else(|| wrong(&name.to_string(), Some(json), "an object"))?;
        let previous = events.last().map(|(_, at)| *at).or(created_at);
        let event = writer.event(&fields, place + 1, previous);
        events.push(event.map_err(|problem| problem.within(name))?);
    }

    let created_at = created_at.or(events.iter().map(|(_, at)| *at).min());
    let created_at = created_at.ok_or_else(|| wrong("created_at", None, "given without events"))?;
    let made = ImportedSession {
        title: create.title,
        metadata: create.metadata,
        creator: writer.identity.principal,
        created_at: created_at.0,
        // Any later change by a client is then newer, and a repeated import keeps it.
        updated_at: created_at.0,
        version: 1,
        hidden,
        context: None,
    };
    Ok(PlainChat { session: create.session, made, names_tenant, events })
}

/// Writes the events of one chat as if its owner had appended them.
struct Writer<'a> {
    session: &'a SessionId,
    identity: Identity,
    now: Micros,
}

impl Writer<'_> {
    /// An event without a time gets the `previous` one.
    fn event(
        &self,
        fields: &Fields<'_>,
        seq: usize,
        previous: Option<Micros>,
    ) -> Result<(String, Micros), Problem> {
        check_names(fields, &EVENT_FIELDS)?;
        let members = JsonFields {
            kind: fields.get("type"),
            payload: fields.get("payload"),
            actor: fields.get("actor"),
            source: fields.get("source"),
            metadata: fields.get("metadata"),
            refs: fields.get("refs"),
            ..JsonFields::default()
        };
        let parsed = event::append(self.session.clone(), &members, &self.identity, None)?;
        let at = time(fields, "inserted_at", self.now)?.or(previous);
        let at = at.ok_or_else(|| wrong("inserted_at", None, "given without `created_at`"))?;
        let fragment = parsed.append.fragment;
        check_size("the event takes", fragment.len())?;
        Ok((format!("{{\"seq\":{seq},{fragment},\"inserted_at\":\"{at}\"}}"), at))
    }
}

/// A misspelled field would otherwise be lost, and a repeated import could not add it.
fn check_names(fields: &Fields<'_>, known: &[&str]) -> Result<(), Problem> {
    let Some((name, _)) = fields.each().find(|(name, _)| !known.contains(name)) else {
        return Ok(());
    };
    let (name, known) = (quoted(name), known.join("`, `"));
    let cause = format!("the field {} is unknown; the fields are `{known}`", Excerpt(&name));
    Err(Problem::because(Code::InvalidParameter, cause))
}

fn check_size(subject: &str, bytes: usize) -> Result<(), Problem> {
    if bytes <= BODY_BYTES_MAX {
        return Ok(());
    }
    let cause = format!("{subject} {bytes} bytes; the limit is {BODY_BYTES_MAX}");
    Err(Problem::because(Code::InvalidParameter, cause))
}

/// A time in RFC 3339 or in seconds since 1970, which may be a string too.
fn time(fields: &Fields<'_>, name: &str, now: Micros) -> Result<Option<Micros>, Problem> {
    let Some(json) = fields.get(name) else { return Ok(None) };
    let text = string(json)?.unwrap_or(json.into());
    match text.parse().ok().or_else(|| epoch_seconds(&text)) {
        Some(at) if at.0 <= now.0 + CLOCK_SKEW_MICROS => Ok(Some(at)),
        Some(_) => Err(wrong(name, Some(json), "in the past, and a number must count seconds")),
        None => {
            let rule = "an RFC 3339 time such as \"2024-01-31T12:00:00Z\", or seconds since 1970";
            Err(wrong(name, Some(json), rule))
        }
    }
}

/// Until the year 2242, the nearest double is less than half a microsecond away.
fn epoch_seconds(text: &str) -> Option<Micros> {
    let since = Duration::try_from_secs_f64(text.parse().ok()?).ok()?;
    u64::try_from((since.as_nanos() + 500) / 1_000).ok().map(Micros)
}

fn wrong(name: &str, json: Option<&str>, must_be: &str) -> Problem {
    Problem::field(Code::InvalidParameter, name, json, must_be)
}

/// The text of a problem without the words of its code, which speak of a request.
fn cause(problem: &Problem, line: &[u8]) -> String {
    let is_unexplained = *problem == Code::InvalidJson.into();
    let refusal = if is_unexplained {
        crate::json::error::explain(line).refusal()
    } else {
        problem.refusal()
    };
    let cause = refusal.message.strip_prefix(refusal.code.message());
    cause.and_then(|cause| cause.strip_prefix(": ")).unwrap_or(&refusal.message).to_owned()
}
