//! The two older APIs: `/v1/contexts` and `/v1/conversations`. Both are views of sessions: a
//! message is an event, and the shard keeps the additional state.

mod fields;
mod live;
mod log;
mod message;
mod notice;
pub(crate) mod openapi;
pub(crate) mod reads;
pub(crate) mod routes;
pub(crate) mod search;
mod settings;
mod sockets;
mod stream;
pub(crate) mod token_count;
mod window;

use std::cmp::min;
use std::rc::Rc;

use bytes::Bytes;
use fields::{elements, whole};
use http::ws::{Allowance, Handshake};
use http::{Handled, Params, Problem, Request, reply};
use hyper::StatusCode;
use message::{Rules, refuse};
use model::call::{self, Call};
use model::command::Principal;
use model::config::ContextSettings;
use model::context::{Appended, Compact, Kind, Message, Record, Replacement};
use model::ending::Deletion;
use model::error::Code;
use model::ids::{Micros, SessionId};
use model::json::surrogates::replace_unpaired;
use model::limits::{MESSAGES_LIMIT_DEFAULT, MESSAGES_LIMIT_MAX, WINDOW_ENTRIES_MAX};
use notice::ClientView;
use reads::{MessagesRequest, Wanted};
use serde_json::Value;
use sessions::audit::{Actor, Entry};
use sessions::client::{Outcome, Reader};
use sessions::deletion::{delete_session, receipt};
use sessions::events_page::Pacer;
use sessions::json::{Fields, digits, string};
use sessions::{Client, Input, audit, input, life, session};
use stream::ContextStream;

use crate::contexts::token_count::Counter;

pub(crate) use live::Live;
pub(crate) use notice::pushes;

pub use sockets::ContextSockets;
pub(crate) use sockets::Permit;

/// What the two APIs need beyond the state of all APIs.
#[derive(Debug)]
pub(crate) struct Contexts {
    pub(crate) settings: ContextSettings,
    pub(crate) sockets: ContextSockets,
}

/// The context or conversation of one request.
struct Api<'a> {
    client: Client<'a>,
    contexts: &'a Contexts,
    kind: Kind,
    id: SessionId,
}

impl Api<'_> {
    async fn read(&self) -> Handled {
        let record = self.client.ask(call::context_record(self.kind, self.id.clone())).await?;
        Ok(reply::json(StatusCode::OK, write_record(&record)))
    }

    /// Applies a change, logs it as `verb`, and returns the record.
    async fn change_record(&self, change: Call<Record>, verb: &str) -> Result<Record, Problem> {
        let record = self.client.ask(change).await?;
        let kind = if self.kind == Kind::Context { "context" } else { "conversation" };
        self.log_change(&format!("{kind}.{verb}"), record.last_seq.0, record.version);
        Ok(record)
    }

    /// Logs a change at the level `debug`, without the contents of messages.
    fn log_change(&self, change: &str, seq: u64, version: u64) {
        let id = self.id.as_str();
        match self.kind {
            Kind::Context => tracing::debug!(r#type = change, context_id = id, seq, version),
            Kind::Conversation => {
                tracing::debug!(r#type = change, conversation_id = id, seq, version);
            }
        }
    }

    async fn put(&self, input: &Input) -> Handled {
        self.counter().prepare();
        let put = settings::put(self.kind, &fields::of_input(input)?)?;
        let change = call::put_context(self.kind, self.id.clone(), put);
        let record = self.change_record(change, "upserted").await?;
        Ok(reply::json(StatusCode::OK, write_record(&record)))
    }

    async fn set_metadata(&self, input: &Input) -> Handled {
        let fields = fields::of_input(input)?;
        let metadata = settings::metadata(fields.get("metadata").unwrap_or("null"))?.into();
        let change = call::set_context_metadata(self.kind, self.id.clone(), metadata);
        let record = self.change_record(change, "upserted").await?;
        Ok(reply::json(StatusCode::OK, write_record(&record)))
    }

    async fn delete(&self) -> Handled {
        let entry = Entry::new(audit::Action::ContextDelete, Some(self.id.as_str()));
        let audited = entry.begin(Actor::of(&self.client));
        let change = call::tombstone(self.kind, self.id.clone());
        let deleted = self.change_record(change, "tombstoned").await;
        audited.end(audit::outcome(&deleted));
        deleted.map(|_| reply::nothing())
    }

    /// Deletes it like a session, and responds with the receipt. A repetition gets the current one.
    async fn erase(&self, query: &Params) -> Handled {
        let (client, id) = (&self.client, self.id.clone());
        client.caller.may_use_contexts()?;
        let created_at = session::created_at(query)?;
        let created_at = life::resolve(&client.shared.gateway, &id, created_at).await?;
        let missing = match self.kind {
            Kind::Context => Code::ContextNotFound,
            Kind::Conversation => Code::ConversationNotFound,
        };

        // The API key must reach no session, so the deletion names the incarnation that was read.
        let deletion = match client.ask(call::context_record(self.kind, id.clone())).await {
            Ok(record) if created_at.is_none_or(|at| at == record.created_at) => {
                delete_session(client, id, Some(record.created_at)).await?
            }
            Err(problem) if problem.code() != missing => return Err(problem),
            Ok(_) | Err(_) => self.earlier_deletion(created_at).await?.ok_or(missing)?,
        };
        Ok(reply::json(StatusCode::OK, receipt::of_deletion(client, &deletion, |_| None).await?))
    }

    /// A receipt does not say which API had the id. It counts unless it is a tenant's, or the id
    /// has a later owner in another API, whose text a repeated erasure would seem to cover.
    async fn earlier_deletion(
        &self,
        created_at: Option<Micros>,
    ) -> Result<Option<Box<Deletion>>, Problem> {
        let (gateway, id) = (&self.client.shared.gateway, &self.id);
        if created_at.is_none()
            && call::found(gateway.request(call::redactions(id.clone())).await)?.is_some()
        {
            return Ok(None);
        }
        let deletion = call::found(gateway.request(call::deletion(id.clone(), created_at)).await)?;
        Ok(deletion.filter(|deletion| deletion.creator == Principal::service()))
    }

    fn counter(&self) -> Counter {
        let settings = &self.contexts.settings;
        Counter(match self.kind {
            Kind::Context => settings.contexts,
            Kind::Conversation => settings.conversations,
        })
    }

    async fn append(&self, input: &Input) -> Handled {
        let fields = fields::of_input(input)?;
        let rules = Rules::of_appends(self.kind);
        let expected_version = if_version(&fields, input.query())?;
        let json = fields.get("message").ok_or_else(|| rules.refuse("message is missing"))?;
        let read = message::read(json, rules, self.counter()).await?;
        let message::Message { role, parts, metadata, part_types, tokens, is_counted } = read;
        let source = if is_counted { "client" } else { "server" };
        let payload = format!(
            "\"role\":{role},\"parts\":{parts},\"token_count\":{tokens},\"token_source\":\"{source}\""
        );
        let (payload, metadata) = (payload.into(), metadata.into());
        let message = Message { payload, metadata, tokens, part_types, expected_version };
        let change = call::append_message(self.kind, self.id.clone(), message);
        let Appended { seq, version } = self.client.ask(change).await?;
        let role = string(role)?.unwrap_or_default();
        self.client.shared.meters.message_appended(&role, source, tokens);
        self.log_change("message.appended", seq.0, version);
        let count = match self.kind {
            Kind::Context => "token_estimate",
            Kind::Conversation => "token_count",
        };
        let body = format!("{{\"seq\":{seq},\"version\":{version},\"{count}\":{tokens}}}");
        Ok(reply::json(StatusCode::CREATED, Bytes::from(body)))
    }

    async fn compact(&self, input: &Input) -> Handled {
        let fields = fields::of_input(input)?;
        let expected_version = if_version(&fields, input.query())?;
        let refused = |why: &str| refuse(Code::InvalidReplacement, why.to_owned());
        let each = fields.get("replacement").and_then(elements);
        let each = each.ok_or_else(|| refused("replacement must be an array of messages"))?;
        if WINDOW_ENTRIES_MAX < each.len() {
            let why = format!("replacement must hold at most {WINDOW_ENTRIES_MAX} messages");
            return Err(refused(&why));
        }
        let mut replacements = Vec::with_capacity(each.len());
        let mut pacer = Pacer::default();
        for (place, json) in each.into_iter().enumerate() {
            pacer.count(json.len()).await;
            replacements.push(self.replacement(place, json).await?);
        }
        let compact = Compact { replacements, expected_version };
        let version = self.client.ask(call::compact(self.kind, self.id.clone(), compact)).await?;
        Ok(reply::json(StatusCode::OK, Bytes::from(format!("{{\"version\":{version}}}"))))
    }

    async fn replacement(&self, place: usize, json: &str) -> Result<Replacement, Problem> {
        let rules = Rules::of_replacement(place);
        let read = message::read(json, rules, self.counter()).await?;
        let message::Message { role, parts, metadata, part_types, tokens, .. } = read;
        let fields = Fields::of(json)?.unwrap_or_default();
        let seq = fields.get("seq").map(|text| {
            whole(text).ok_or_else(|| rules.refuse("seq must be a whole number or null"))
        });
        let seq = seq.transpose()?;
        let shown = seq.map_or_else(|| "null".to_owned(), |seq| seq.to_string());
        let mut fragment = format!(
            "\"seq\":{shown},\"role\":{role},\"parts\":{parts},\"token_count\":{tokens},\
             \"metadata\":{metadata}"
        );
        let date = fields.get("inserted_at");
        if let Some(date) = date {
            string(date)?.ok_or_else(|| rules.refuse("inserted_at must be a string"))?;
            fragment.push_str(",\"inserted_at\":");
            fragment.push_str(date);
        }
        // Strict JSON parsers refuse a window with half of a surrogate pair.
        let (fragment, is_dated) = (replace_unpaired(&fragment).into(), date.is_some());
        Ok(Replacement { seq, fragment, is_dated, tokens, part_types })
    }

    async fn respond(&self, wanted: Wanted) -> Handled {
        let reader = Reader::new(&self.client, self.id.clone());
        let found = MessagesRequest { kind: self.kind, wanted }.read(&reader).await?;
        Ok(reply::json(StatusCode::OK, found.body))
    }

    /// The newest messages, in pages that count from the newest one.
    async fn tail(&self, query: &Params) -> Handled {
        let offset = number(query, "offset")?.unwrap_or(0).max(0).unsigned_abs();
        let limit = limit(query)?.unwrap_or(MESSAGES_LIMIT_DEFAULT);
        self.respond(Wanted::Newest { offset, limit }).await
    }

    /// Messages in order, from any seq on.
    async fn messages(&self, query: &Params) -> Handled {
        // For conversations, a `from` below 0 means 0.
        let from = match number(query, "from_seq")? {
            Some(from) => Some(from),
            None if self.kind == Kind::Conversation => {
                number(query, "from")?.map(|from| from.max(0))
            }
            None => number(query, "from")?,
        };
        let to = number(query, "to_seq")?.map_or(u64::MAX, |to| to.max(0).unsigned_abs());
        let cursor = number(query, "cursor")?;
        if from.is_some() && cursor.is_some() {
            let why = "cursor and from_seq exclude each other";
            return Err(refuse(Code::InvalidPagination, why));
        }
        let limit = limit(query)?;
        let wanted = match from {
            Some(from) if from < 0 => {
                let count = from.unsigned_abs();
                Wanted::Last {
                    to,
                    limit: limit.unwrap_or(count).min(count).min(MESSAGES_LIMIT_MAX),
                }
            }
            _ => {
                let first = from.map(|from| from.max(1).unsigned_abs() - 1);
                let after = first.unwrap_or(cursor.unwrap_or(0).max(0).unsigned_abs());
                Wanted::After { after, to, limit: limit.unwrap_or(MESSAGES_LIMIT_DEFAULT) }
            }
        };
        self.respond(wanted).await
    }

    /// Upgrades the connection to the context's stream. All errors are returned before that.
    async fn stream(&self, request: &Request) -> Handled {
        let handshake = Handshake::read(request)?;
        let query = input::query(request)?;
        let version = number(&query, "cursor")?.unwrap_or(0).max(0).unsigned_abs();
        let has_messages = query.get("include_messages").is_none_or(|value| *value != "false");
        let reader = Reader::new(&self.client, self.id.clone());
        let Outcome { summary, tail, events, .. } = reads::open_stream(&reader, version).await?;
        let view = ClientView::new(version, has_messages, summary);
        let Client { connection, shared, caller } = &self.client;
        let link = &connection.link;
        let permit = self.contexts.sockets.admit()?;
        let live = Live::new(
            &shared.gateway,
            link,
            caller,
            self.kind,
            reader.confirmation,
            Some(version),
        )?
        .with_watch(tail, events);
        let stream = ContextStream::new(Rc::clone(shared), Rc::clone(link), live, view, permit);
        Ok(handshake.accept(connection, Allowance::READER, stream))
    }

    async fn window(&self, query: &Params) -> Handled {
        let expected = version(query)?;
        let budget = query.get("budget_tokens").and_then(Value::as_str).map(|text| {
            let why = "budget_tokens must be a whole number above zero";
            whole(text)
                .filter(|budget| 0 < *budget)
                .ok_or_else(|| refuse(Code::InvalidParameter, why))
        });
        self.respond(Wanted::Window { expected, budget: budget.transpose()? }).await
    }
}

/// A number in a query string; `None` if it is absent.
fn number(query: &Params, name: &str) -> Result<Option<i64>, Problem> {
    let Some(value) = query.get(name) else { return Ok(None) };
    let number = value.as_str().and_then(digits);
    number.map(Some).ok_or_else(|| {
        refuse(Code::InvalidPagination, format!("{name} must be a whole number, not {value}"))
    })
}

fn limit(query: &Params) -> Result<Option<u64>, Problem> {
    let limit = number(query, "limit")?;
    Ok(limit.map(|limit| min(limit.max(1).unsigned_abs(), MESSAGES_LIMIT_MAX)))
}

/// The version that a query string requires.
fn version(query: &Params) -> Result<Option<u64>, Problem> {
    let Some(value) = query.get("if_version") else { return Ok(None) };
    let version = value.as_str().and_then(whole);
    version.map(Some).ok_or_else(|| bad_version(&value.to_string()))
}

/// The version that a request requires: a number in its body, else in its query string.
fn if_version(fields: &Fields<'_>, query: Option<&Params>) -> Result<Option<u64>, Problem> {
    match fields.get("if_version") {
        Some(text) => {
            let version = Some(text).filter(|text| !text.starts_with('"')).and_then(whole);
            version.map(Some).ok_or_else(|| bad_version(text))
        }
        None if fields.has("if_version") => Ok(None),
        None => query.map_or(Ok(None), version),
    }
}

fn bad_version(text: &str) -> Problem {
    let shown: String = text.chars().take(40).collect();
    refuse(Code::InvalidParameter, format!("if_version must be a whole number, not {shown}"))
}

/// A record in the JSON format of its API.
fn write_record(record: &Record) -> Bytes {
    let Record { id, config, tombstoned, version, last_seq, archived_seq, metadata, .. } = record;
    let id = Value::from(id.as_str());
    let (created_at, updated_at) = (record.created_at, record.updated_at);
    let seqs =
        format!("\"version\":{version},\"last_seq\":{last_seq},\"archived_seq\":{archived_seq}");
    let times = format!("\"created_at\":\"{created_at}\",\"updated_at\":\"{updated_at}\"");
    let text = match config {
        Some(config) => {
            let status = if *tombstoned { "tombstoned" } else { "active" };
            format!(
                "{{\"id\":{id},\"status\":\"{status}\",\"token_budget\":{},\"trigger_ratio\":{},\
                 \"policy\":{},{seqs},\"metadata\":{metadata},\"inserted_at\":\"{created_at}\",{times}}}",
                config.token_budget, config.trigger_ratio, config.policy_json
            )
        }
        None => format!(
            "{{\"id\":{id},\"tombstoned\":{tombstoned},{seqs},\"metadata\":{metadata},{times}}}"
        ),
    };
    text.into()
}
