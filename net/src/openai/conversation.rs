//! The handlers of conversations and their items.

use std::pin::pin;

use bytes::Bytes;
use http::params::percent_decode;
use http::{Excerpt, Handled, Params, Problem, Reply, Request, reply};
use hyper::StatusCode;
use model::api::SessionRow;
use model::call;
use model::command::Patch;
use model::error::{Code, Refusal};
use model::ids::SessionId;
use model::json::elements;
use model::limits::BATCH_EVENTS_MAX;
use serde::{Deserialize, Serialize};
use serde_json::{Value, json};
use sessions::append::append_batch;
use sessions::audit::{Action, Actor, Entry};
use sessions::client::{Outcome, ReadKind, Reader};
use sessions::creation::new_session;
use sessions::deletion::{delete_session, redaction};
use sessions::json::{Fields, JsonFields};
use sessions::{Client, Input, Scope, audit, event, session};

use super::ItemIndexes;
use super::item::{self, ITEM, ITEM_DELETED, Item};
use super::items::{Among, Items, Order};

/// Items of a list, unless the request says how many.
pub(super) const LIMIT_DEFAULT: u16 = 20;
pub(super) const LIMIT_MAX: u16 = 100;

/// The items and the metadata in the body of a request.
struct ConversationInput<'a> {
    items: Vec<&'a str>,
    metadata: Option<&'a str>,
}

impl<'a> ConversationInput<'a> {
    fn read(input: &'a Input) -> Result<ConversationInput<'a>, Problem> {
        let fields = Fields::parse(input.body())?;
        let items = match fields.get("items") {
            None => Vec::new(),
            Some(list) => {
                let rule = format!("a list of at most {BATCH_EVENTS_MAX} items");
                elements(list, BATCH_EVENTS_MAX).ok_or_else(|| wrong("items", list, &rule))?
            }
        };
        for (place, item) in items.iter().enumerate() {
            if !item.starts_with('{') {
                return Err(wrong(&format!("items[{place}]"), item, "an object"));
            }
        }
        Ok(ConversationInput { items, metadata: fields.get("metadata") })
    }
}

fn wrong(name: &str, value: &str, rule: &str) -> Problem {
    Problem::field(Code::InvalidParameter, name, Some(value), rule)
}

pub(super) async fn create(
    client: &Client<'_>,
    indexes: &ItemIndexes,
    request: Request,
) -> Handled {
    let input = Input::read(client.connection, request).await?;
    let input_fields = ConversationInput::read(&input)?;
    let members = JsonFields { metadata: input_fields.metadata, ..JsonFields::default() };
    let create = new_session(client, &members)?;
    let conversation = Conversation { client, indexes, session: create.session.clone() };
    // Items that cannot be stored are refused before there is a conversation.
    let events = match &input_fields.items[..] {
        [] => None,
        items => {
            client.caller.may(Scope::Post, Some(&conversation.session))?;
            Some(conversation.events(ITEM, items, &item::new_refs()?)?)
        }
    };
    let row = client.ask(create).await?;
    if let Some(events) = events {
        append_batch(client, events, Some(row.created_at)).await?;
    }
    Ok(shown(&row))
}

fn shown(row: &SessionRow) -> Reply {
    let (id, created_at) = (Value::from(row.id.as_str()), row.created_at.0 / 1_000_000);
    // The metadata keeps its text: a `Value` cannot hold all that JSON can.
    let body = format!(
        "{{\"created_at\":{created_at},\"id\":{id},\"metadata\":{},\"object\":\"conversation\"}}",
        row.metadata
    );
    reply::json(StatusCode::OK, Bytes::from(body))
}

/// One conversation, as a request reaches it.
pub(super) struct Conversation<'a> {
    pub(super) client: &'a Client<'a>,
    pub(super) indexes: &'a ItemIndexes,
    pub(super) session: SessionId,
}

impl Conversation<'_> {
    async fn row(&self) -> Result<Box<SessionRow>, Problem> {
        self.client.ask(call::session(self.session.clone())).await
    }

    pub(super) async fn read(&self) -> Handled {
        Ok(shown(&*self.row().await?))
    }

    /// Adds metadata to that of the session.
    pub(super) async fn change(&self, request: Request) -> Handled {
        let input = Input::read(self.client.connection, request).await?;
        let Some(metadata) = ConversationInput::read(&input)?.metadata else {
            return self.read().await;
        };
        let metadata = session::metadata(metadata)?;
        let patch = Patch::of_metadata(self.session.clone(), metadata.into(), None);
        Ok(shown(&*self.client.ask(patch).await?))
    }

    pub(super) async fn delete(&self) -> Handled {
        delete_session(self.client, self.session.clone(), None).await?;
        let deleted =
            json!({"id": self.session.as_str(), "object": "conversation.deleted", "deleted": true});
        Ok(reply::json(StatusCode::OK, Bytes::from(deleted.to_string())))
    }

    /// Builds the events of one request from their payloads.
    fn events(
        &self,
        kind: &str,
        payloads: &[&str],
        refs: &str,
    ) -> Result<event::ParsedBatch, Problem> {
        let identity = &self.client.caller.identity;
        event::of_payloads(self.session.clone(), (kind, payloads), refs, identity)
    }

    pub(super) async fn append(&self, request: Request) -> Handled {
        let input = Input::read(self.client.connection, request).await?;
        let input_fields = ConversationInput::read(&input)?;
        if input_fields.items.is_empty() {
            return Err(wrong("items", "[]", "a list of items"));
        }
        let refs = item::new_refs()?;
        let events = self.events(ITEM, &input_fields.items, &refs)?;
        let receipts = append_batch(self.client, events, None).await?;
        let request = item::request_in(&refs);
        let items = receipts.iter().zip(&input_fields.items);
        let items = items.map(|(receipt, item)| Item::read(receipt.seq, item, &request));
        Ok(reply::json(StatusCode::OK, listed(&items.collect::<Result<Vec<_>, _>>()?, false)))
    }

    pub(super) async fn list(&self, query: &Params) -> Handled {
        let ListParams { limit, order, after } = ListParams::read(query)?;
        self.respond(ItemsRequest::List { limit, order, after: after.map(Into::into) }).await
    }

    pub(super) async fn item(&self, id: &str) -> Handled {
        self.respond(ItemsRequest::One { id: id.into() }).await
    }

    async fn respond(&self, request: ItemsRequest) -> Handled {
        let reader = Reader::new(self.client, self.session.clone());
        Ok(reply::json(StatusCode::OK, request.read(&reader, self.indexes).await?.body))
    }

    pub(super) async fn delete_item(&self, id: &str, query: &Params) -> Handled {
        let forks = redaction::Forks::read(query)?;
        self.client.caller.may(Scope::Append, Some(&self.session))?;
        // The response is the conversation.
        self.client.caller.may(Scope::Read, Some(&self.session))?;
        let reader = Reader::new(self.client, self.session.clone());
        let (row, item) = existing(&reader, self.indexes, id).await?;
        let deletion = item::deletion(&item);
        let events = self.events(ITEM_DELETED, &[&deletion], &item::new_refs()?)?;
        let entry = Entry {
            item: Some(item.id().to_owned()),
            tenant: Some(row.creator.tenant_id.to_string()),
            created_at: Some(row.created_at.to_string()),
            ..Entry::new(Action::ItemDelete, Some(self.session.as_str()))
        };
        let change = entry.begin(Actor::of(self.client));
        let deleted = async {
            // A retry does not find an item that is hidden already, so the redaction comes first.
            redaction::redact(self.client, &row.life(), (item.seq, item.seq), forks).await?;
            // In a later session with this id, the seq would name another item.
            match append_batch(self.client, events, Some(row.created_at)).await {
                Err(problem) if problem.code() == Code::SessionClosed => Ok(()),
                appended => appended.map(drop),
            }
        };
        let deleted = deleted.await;
        change.end(audit::outcome(&deleted));
        deleted.map(|()| shown(&row))
    }
}

/// What the query of a list says.
struct ListParams<'a> {
    limit: u16,
    order: Order,
    after: Option<&'a str>,
}

impl ListParams<'_> {
    fn read(query: &Params) -> Result<ListParams<'_>, Problem> {
        let text = |name: &str| match query.get(name) {
            None => Ok(None),
            Some(Value::String(text)) => Ok(Some(text.as_str())),
            Some(value) => Err(wrong(name, &value.to_string(), "one text")),
        };
        let limit = match text("limit")? {
            None => LIMIT_DEFAULT,
            Some(limit) => {
                let number = limit.parse().ok().filter(|limit| (1..=LIMIT_MAX).contains(limit));
                let rule = format!("an integer from 1 to {LIMIT_MAX}");
                number.ok_or_else(|| wrong("limit", limit, &rule))?
            }
        };
        let order = match text("order")? {
            None | Some("desc") => Order::Descending,
            Some("asc") => Order::Ascending,
            Some(order) => return Err(wrong("order", order, "`asc` or `desc`")),
        };
        Ok(ListParams { limit, order, after: text("after")?.filter(|id| !id.is_empty()) })
    }
}

/// A read of a conversation's items. Its outcome is the response's body.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) enum ItemsRequest {
    List { limit: u16, order: Order, after: Option<String> },
    One { id: String },
}

impl ItemsRequest {
    pub(crate) async fn read(
        &self,
        reader: &Reader<'_>,
        indexes: &ItemIndexes,
    ) -> Result<Outcome, Problem> {
        reader.read(ReadKind::Items, self, pin!(self.steps(reader, indexes))).await
    }

    async fn steps(&self, reader: &Reader<'_>, indexes: &ItemIndexes) -> Result<Outcome, Problem> {
        let (limit, order, after) = match self {
            ItemsRequest::List { limit, order, after } => (*limit, *order, after.as_deref()),
            ItemsRequest::One { id } => {
                return Ok(Outcome::of_body(existing(reader, indexes, id).await?.1.json));
            }
        };
        let row = reader.ask(call::session(reader.session().clone())).await?;
        let mut items = Items::open(reader, indexes, &row).await?;
        let after = match after {
            None => None,
            Some(id) => {
                let seq = items.seq_of(id, &row.redacted).await?;
                let rule = "the id of an item of this conversation";
                Some(seq.ok_or_else(|| wrong("after", &Value::from(id).to_string(), rule))?)
            }
        };
        let (items, has_more) = items.list(order, after, limit.into()).await?;
        Ok(Outcome::of_body(listed(&items, has_more)))
    }
}

/// The session's row, and its newest item that has the id in a path and is not deleted.
async fn existing(
    reader: &Reader<'_>,
    indexes: &ItemIndexes,
    id: &str,
) -> Result<(Box<SessionRow>, Item), Problem> {
    let id = percent_decode(id).unwrap_or_default();
    let row = reader.ask(call::session(reader.session().clone())).await?;
    let mut items = Items::open(reader, indexes, &row).await?;
    if let Some(item) = items.find(&id, Among::Remaining).await? {
        return Ok((row, item));
    }
    let message = format!("The conversation has no item `{}`", Excerpt(&id));
    Err(Refusal { message: message.into(), ..Code::NotFound.into() }.into())
}

fn listed(items: &[Item], has_more: bool) -> Bytes {
    let place = |item: Option<&Item>| Value::from(item.map(|item| item.place.as_str()));
    let (first, last) = (place(items.first()), place(items.last()));
    let start = "{\"object\":\"list\",\"data\":[";
    let end = format!("],\"first_id\":{first},\"last_id\":{last},\"has_more\":{has_more}}}");

    let data_bytes: usize = items.iter().map(|item| item.json.len() + ",".len()).sum();
    let mut body = String::with_capacity(start.len() + data_bytes + end.len());
    body.push_str(start);
    for (at, item) in items.iter().enumerate() {
        if at > 0 {
            body.push(',');
        }
        body.push_str(&item.json);
    }
    body.push_str(&end);
    body.into()
}
