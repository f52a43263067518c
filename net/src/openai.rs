//! OpenAI's conversations at `/openai/v1`: a view of sessions for OpenAI's clients and its Agents
//! SDK. A conversation is a session, an item an event of the type `item`.

mod index;
mod item;
mod items;

pub(crate) use index::ItemIndexes;

use bytes::Bytes;
use http::body::unmarked;
use http::params::percent_decode;
use http::{Excerpt, Handled, Params, Problem, Reply, Request, reply};
use hyper::header::HeaderValue;
use hyper::{Method, StatusCode};
use item::{ITEM, ITEM_DELETED, Item};
use items::{Among, Items, Order};
use model::api::{self, SessionRow};
use model::ask::{Ask, Query};
use model::command::{Command, Patch, TitleChange};
use model::error::{CarriedOut, Code, Refusal};
use model::ids::SessionId;
use model::limits::BATCH_EVENTS_MAX;
use serde_json::{Value, json};
use sessions::append::append_batch;
use sessions::audit::{Action, Actor, Entry};
use sessions::creation::new_session;
use sessions::deletion::delete_session;
use sessions::json::{JsonFields, all, elements, given};
use sessions::route::segments;
use sessions::{Client, Input, Scope, audit, event, input, route, session, unexpected};

/// Items of a list, unless the request says how many.
const LIMIT_DEFAULT: usize = 20;
const LIMIT_MAX: usize = 100;

/// Whether a path belongs to this API.
pub(crate) fn is_path(path: &str) -> bool {
    path.strip_prefix("/openai/v1").is_some_and(|rest| rest.is_empty() || rest.starts_with('/'))
}

/// A problem in the form that OpenAI's clients read.
pub(crate) fn refusal(problem: &Problem, method: &Method) -> Reply {
    let (code, refusal) = (problem.code(), problem.refusal());
    let kind = match code.status() {
        429 => "rate_limit_error",
        500.. => "server_error",
        _ => "invalid_request_error",
    };
    let error =
        json!({"message": refusal.message, "type": kind, "param": null, "code": code.name()});
    let mut reply = reply::problem(problem);
    *reply.body_mut() = Bytes::from(json!({"error": error}).to_string()).into();
    // OpenAI's clients retry these by themselves. A retry does not resolve a conflict, and could
    // append items twice.
    let may_double = *method == Method::POST && code.carried_out() == CarriedOut::Unknown;
    if code.status() == 409 || may_double {
        reply.headers_mut().insert("x-should-retry", HeaderValue::from_static("false"));
    }
    reply
}

/// Handles a request whose path belongs to this API.
pub(crate) async fn serve(client: Client<'_>, indexes: &ItemIndexes, request: Request) -> Handled {
    let method =
        if *request.method() == Method::HEAD { Method::GET } else { request.method().clone() };
    let path = request.uri().path().to_owned();
    let reply = handle(&client, indexes, &method, &path, request).await;
    audit::answered(audit::outcome(&reply), || (Actor::of(&client), audit_entry(&method, &path)));
    reply
}

async fn handle(
    client: &Client<'_>,
    indexes: &ItemIndexes,
    method: &Method,
    path: &str,
    request: Request,
) -> Handled {
    let segments: Vec<&str> = segments(path).skip(2).collect();
    let ["conversations", below @ ..] = &segments[..] else { return Err(Code::NotFound.into()) };
    let Some((id, below)) = below.split_first() else {
        return match *method {
            Method::POST => create(client, indexes, request).await,
            _ => Err(Code::MethodNotAllowed.into()),
        };
    };
    let session = route::session(id)?;
    let conversation = Conversation { client, indexes, session };
    match (method, below) {
        (&Method::GET, []) => conversation.read().await,
        (&Method::POST, []) => conversation.change(request).await,
        (&Method::DELETE, []) => conversation.delete().await,
        (&Method::GET, ["items"]) => conversation.list(&input::query(&request)?).await,
        (&Method::POST, ["items"]) => conversation.append(request).await,
        (&Method::GET, ["items", item]) => conversation.item(item).await,
        (&Method::DELETE, ["items", item]) => conversation.delete_item(item).await,
        (_, [] | ["items"] | ["items", _]) => Err(Code::MethodNotAllowed.into()),
        _ => Err(Code::NotFound.into()),
    }
}

/// The items and the metadata in the body of a request.
struct ConversationInput<'a> {
    items: Vec<&'a str>,
    metadata: Option<&'a str>,
}

impl<'a> ConversationInput<'a> {
    fn read(input: &'a Input) -> Result<ConversationInput<'a>, Problem> {
        // Says where a body is no JSON.
        JsonFields::parse(input.body())?;
        let text = std::str::from_utf8(unmarked(input.body())).expect("it was parsed");
        let fields = if text.is_empty() { Vec::new() } else { all(text)? };
        let field = |name| {
            let found = fields.iter().rev().find(|(known, _)| known == name);
            given(found.map(|(_, text)| *text))
        };
        let items = match field("items") {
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
        Ok(ConversationInput { items, metadata: field("metadata") })
    }
}

fn wrong(name: &str, value: &str, rule: &str) -> Problem {
    Problem::field(Code::InvalidParameter, name, Some(value), rule)
}

async fn create(client: &Client<'_>, indexes: &ItemIndexes, request: Request) -> Handled {
    let input = Input::read(client.connection, request).await?;
    let input_fields = ConversationInput::read(&input)?;
    let members = JsonFields { metadata: input_fields.metadata, ..JsonFields::default() };
    let create = new_session(client, &members)?;
    let conversation = Conversation { client, indexes, session: create.session.clone() };
    // Items that cannot be stored are refused before there is a conversation.
    let events = match &input_fields.items[..] {
        [] => None,
        items => {
            conversation.may(Scope::Append)?;
            Some(conversation.events(ITEM, items, &item::new_refs()?)?)
        }
    };
    let row = conversation.row(create).await?;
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

fn answer(value: &Value) -> Reply {
    reply::json(StatusCode::OK, Bytes::from(value.to_string()))
}

/// One conversation, as a request reaches it.
struct Conversation<'a> {
    client: &'a Client<'a>,
    indexes: &'a ItemIndexes,
    session: SessionId,
}

impl Conversation<'_> {
    fn may(&self, scope: Scope) -> Result<(), Problem> {
        self.client.caller.may(scope, Some(&self.session))
    }

    async fn row(&self, ask: impl Into<Ask>) -> Result<Box<SessionRow>, Problem> {
        match self.client.ask(ask).await? {
            api::Reply::Session(row) => Ok(row),
            _ => Err(unexpected()),
        }
    }

    async fn read(&self) -> Handled {
        self.may(Scope::Read)?;
        Ok(shown(&*self.row(Query::Session(self.session.clone())).await?))
    }

    /// Adds metadata to that of the session.
    async fn change(&self, request: Request) -> Handled {
        self.may(Scope::Create)?;
        let input = Input::read(self.client.connection, request).await?;
        let Some(metadata) = ConversationInput::read(&input)?.metadata else {
            return Ok(shown(&*self.row(Query::Session(self.session.clone())).await?));
        };
        let metadata = session::metadata(metadata)?;
        let patch = Patch {
            session: self.session.clone(),
            title: TitleChange::Keep,
            metadata: Some(metadata.into()),
            expected_version: None,
            at: 0,
        };
        Ok(shown(&*self.row(Command::Patch(patch)).await?))
    }

    async fn delete(&self) -> Handled {
        self.may(Scope::Delete)?;
        delete_session(self.client, self.session.clone(), None).await?;
        let id = self.session.as_str();
        Ok(answer(&json!({"id": id, "object": "conversation.deleted", "deleted": true})))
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

    async fn append(&self, request: Request) -> Handled {
        self.may(Scope::Append)?;
        let input = Input::read(self.client.connection, request).await?;
        let input_fields = ConversationInput::read(&input)?;
        if input_fields.items.is_empty() {
            return Err(wrong("items", "[]", "a list of items"));
        }
        let refs = item::new_refs()?;
        let events = self.events(ITEM, &input_fields.items, &refs)?;
        let receipts = append_batch(self.client, events, None).await?;
        let items = receipts.iter().zip(&input_fields.items);
        let items = items.map(|(receipt, item)| Item::read(receipt.seq, item, &refs));
        Ok(listed(&items.collect::<Result<Vec<_>, _>>()?, false))
    }

    async fn list(&self, query: &Params) -> Handled {
        self.may(Scope::Read)?;
        let ListParams { limit, order, after } = ListParams::read(query)?;
        let row = self.row(Query::Session(self.session.clone())).await?;
        let mut items = Items::open(self.client, self.indexes, &row).await?;
        let after = match after {
            None => None,
            Some(id) => {
                let item = items.find(id, Among::All).await?;
                let rule = "the id of an item of this conversation";
                Some(item.ok_or_else(|| wrong("after", &Value::from(id).to_string(), rule))?.seq)
            }
        };
        let (items, has_more) = items.list(order, after, limit).await?;
        Ok(listed(&items, has_more))
    }

    /// The newest item that has the id in a path and is not deleted.
    async fn existing(&self, row: &SessionRow, id: &str) -> Result<Item, Problem> {
        let id = percent_decode(id).unwrap_or_default();
        let mut items = Items::open(self.client, self.indexes, row).await?;
        if let Some(item) = items.find(&id, Among::Remaining).await? {
            return Ok(item);
        }
        let message = format!("The conversation has no item `{}`", Excerpt(&id));
        Err(Refusal { message: message.into(), ..Code::NotFound.into() }.into())
    }

    async fn item(&self, id: &str) -> Handled {
        self.may(Scope::Read)?;
        let row = self.row(Query::Session(self.session.clone())).await?;
        let item = self.existing(&row, id).await?;
        Ok(reply::json(StatusCode::OK, Bytes::from(item.json)))
    }

    async fn delete_item(&self, id: &str) -> Handled {
        self.may(Scope::Append)?;
        // The answer is the conversation.
        self.may(Scope::Read)?;
        let row = self.row(Query::Session(self.session.clone())).await?;
        let item = self.existing(&row, id).await?;
        let deletion = item::deletion(&item);
        let events = self.events(ITEM_DELETED, &[&deletion], &item::new_refs()?)?;
        let entry = Entry {
            item: Some(item.id),
            tenant: Some(row.creator.tenant_id.to_string()),
            created_at: Some(row.created_at.to_string()),
            ..Entry::new(Action::ItemDelete, Some(self.session.as_str()))
        };
        let change = entry.begin(Actor::of(self.client));
        // In a later session with this id, the seq would name another item.
        let appended = append_batch(self.client, events, Some(row.created_at)).await;
        change.end(audit::outcome(&appended));
        appended.map(|_| shown(&row))
    }
}

/// What the query of a list says.
struct ListParams<'a> {
    limit: usize,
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

fn listed(items: &[Item], has_more: bool) -> Reply {
    let place = |item: Option<&Item>| Value::from(item.map(|item| item.place.as_str()));
    let data: Vec<&str> = items.iter().map(|item| item.json.as_str()).collect();
    let body = format!(
        "{{\"object\":\"list\",\"data\":[{}],\"first_id\":{},\"last_id\":{},\"has_more\":{has_more}}}",
        data.join(","),
        place(items.first()),
        place(items.last()),
    );
    reply::json(StatusCode::OK, Bytes::from(body))
}

pub(crate) fn audit_entry(method: &Method, path: &str) -> Entry {
    let below: Vec<&str> = segments(path).skip(2).collect();
    let action = match (method, &below[..]) {
        (&Method::POST, ["conversations"]) => Action::SessionCreate,
        (&Method::GET | &Method::HEAD, ["conversations", _, ..]) => Action::SessionRead,
        (&Method::POST, ["conversations", _]) => Action::SessionChange,
        (&Method::DELETE, ["conversations", _]) => Action::SessionDelete,
        (&Method::POST, ["conversations", _, "items"]) => Action::SessionAppend,
        (&Method::DELETE, ["conversations", _, "items", _]) => Action::ItemDelete,
        _ => return Entry::default(),
    };
    let id = |place: usize| below.get(place).copied().and_then(percent_decode);
    Entry { item: id(3).map(String::from), ..Entry::new(action, id(1).as_deref()) }
}
