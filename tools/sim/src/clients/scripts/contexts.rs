//! A client of contexts and conversations. It appends messages, replaces windows, changes metadata
//! and sets tombstones, and compares record, log and window with its model. One chat stays to the
//! end. Another is deleted again and again, and returns as either kind.

use model::api::{Reply, SentAppend};
use model::command::{Command, Dedupe};
use model::context::{
    Action, Appended, Change, Compact, Config, ContextReply, Kind, Message, MessagePlace,
    NumberedChange, PartTypes, Policy, Put, Replacement,
};
use model::error::Code;
use model::ids::{Micros, Seq, SessionId};
use model::request::{ContextQuery, Query, Request};

use crate::base::count::Reached;
use crate::base::marks::{MARK, NAME};
use crate::clients::scripts::connection::{Checked, Connection, Response, has, same, unexpected};

/// Tokens of each message. Windows stay small, since simulated shards have little memory for them.
pub(super) const TOKENS: u32 = 10;
/// A window with more messages is compacted.
const WINDOW_MAX: usize = 6;
/// The messages that a compaction keeps.
const KEPT: u32 = 3;

/// What a context or conversation must show.
struct Chat<'a> {
    connection: &'a Connection,
    kind: Kind,
    id: SessionId,
    /// What all its texts begin with.
    mark: String,
    created_at: Micros,
    metadata: Box<str>,
    tombstoned: bool,
    version: u64,
    messages: u64,
    window: Vec<Shown>,
}

/// A message of a window.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Shown {
    Logged(Seq),
    Summary(Box<str>),
}

pub(super) async fn run(connection: Connection) -> Checked {
    let mut kept = Chat::create(&connection, "kept", "kept-".to_owned()).await?;
    let mut life = 0;
    while !connection.is_ending() {
        life += 1;
        let mut chat = Chat::create(&connection, "deleted", format!("{MARK}chat-{life}-")).await?;
        for _ in 0..connection.below(30) {
            chat.change().await?;
            kept.change().await?;
        }
        if connection.below(2) == 0 {
            chat.tombstone().await?;
        }
        chat.compare(0).await?;
        connection.delete(&chat.id, chat.created_at).await?;
        let code = match chat.kind {
            Kind::Context => Code::ContextNotFound,
            Kind::Conversation => Code::ConversationNotFound,
        };
        connection.is_refused(ContextQuery::Record(chat.kind, chat.id.clone()), code).await?;
    }
    connection.forget_reads();
    kept.compare(0).await
}

pub(super) fn config(kind: Kind) -> Option<Config> {
    let trigger = WINDOW_MAX as u64 * u64::from(TOKENS);
    (kind == Kind::Context).then(|| Config {
        token_budget: trigger,
        trigger_ratio: "1".into(),
        trigger,
        policy: Policy::LastN(KEPT),
        policy_json: format!(r#"{{"strategy":"last_n","config":{{"limit":{KEPT}}}}}"#).into(),
    })
}

impl<'a> Chat<'a> {
    async fn create(connection: &'a Connection, name: &str, mark: String) -> Checked<Chat<'a>> {
        let kind = connection.pick(&[Kind::Context, Kind::Context, Kind::Conversation]);
        let mut chat = Chat {
            connection,
            kind,
            id: SessionId::new(format!("{NAME}chat-{name}")).expect("a name"),
            metadata: format!(r#"{{"note":"{mark}"}}"#).into(),
            mark,
            created_at: Micros(0),
            tombstoned: false,
            version: 0,
            messages: 0,
            window: Vec::new(),
        };
        let put = Put { config: config(kind), metadata: chat.metadata.clone(), tombstoned: false };
        chat.created_at = chat.set(Action::Put(put)).await?;
        Ok(chat)
    }

    async fn change(&mut self) -> Checked {
        match self.connection.below(12) {
            0 if self.kind == Kind::Context => self.compact().await,
            1 => {
                self.metadata = format!(r#"{{"note":"{}{}"}}"#, self.mark, self.version).into();
                self.set(Action::SetMetadata(self.metadata.clone())).await.map(|_| ())
            }
            2 => self.compare(self.connection.below(self.messages + 1)).await,
            _ => self.append().await,
        }
    }

    /// Sends a change in either form. After a lost response to a numbered one, it requests the
    /// outcome by that number, as a gateway does.
    async fn send(&self, action: Action) -> Response {
        let connection = self.connection;
        let change = Change { kind: self.kind, session: self.id.clone(), at: 0, action };
        if connection.below(2) == 0 {
            connection.reach(Reached::ContextChanged);
            return connection.request(change).await;
        }
        connection.reach(Reached::NumberedContextChanged);
        let number = u128::from(connection.below(u64::MAX)).to_le_bytes();
        let request = Command::NumberedContext(Box::new(NumberedChange { number, change }));
        let request = Request::from(request);
        if let Some(outcome) = connection.attempt(&request).await {
            return Response { outcome, is_retry: false };
        }
        let session = self.id.clone();
        let sent = SentAppend { session, dedupe: Dedupe::Nothing, fingerprint: number };
        let query = Query::AppendOutcome(Box::new(sent)).into();
        if let Some(outcome) = connection.attempt(&query).await {
            connection.reach(Reached::ContextOutcomeFound);
            return Response { outcome, is_retry: false };
        }
        Response { is_retry: true, ..connection.request(request).await }
    }

    /// Sends a change that may be repeated. Returns when the chat was created.
    async fn set(&self, action: Action) -> Checked<Micros> {
        self.compare_record(&self.send(action).await.outcome)
    }

    /// Sends a change that requires the present version, so that a retry cannot double it.
    async fn advance(&mut self, action: Action, wanted: ContextReply) -> Checked {
        let response = self.send(action).await;
        self.version += 1;
        match response.outcome {
            Err(Code::Conflict) if response.is_retry => Ok(()),
            outcome => same("a change", &outcome, &Ok(Reply::Context(Box::new(wanted)))),
        }
    }

    fn text(&self, seq: u64) -> String {
        format!("{}{seq}-", self.mark)
    }

    fn message(&self) -> Action {
        let part = format!(r#"{{"type":"text","text":"{}"}}"#, self.text(self.messages + 1));
        Action::Append(Message {
            payload: format!(r#""role":"user","parts":[{part}],"token_count":{TOKENS}"#).into(),
            metadata: "{}".into(),
            tokens: TOKENS,
            part_types: PartTypes::Text,
            expected_version: Some(self.version),
        })
    }

    async fn append(&mut self) -> Checked {
        let appended = Appended { seq: Seq(self.messages + 1), version: self.version + 1 };
        self.advance(self.message(), ContextReply::Appended(appended)).await?;
        self.messages += 1;
        self.window.push(Shown::Logged(appended.seq));
        if WINDOW_MAX < self.window.len() {
            self.window.drain(..self.window.len() - KEPT as usize);
        }
        Ok(())
    }

    async fn compact(&mut self) -> Checked {
        let fragment = format!(r#""summary":"{}{}""#, self.mark, self.version);
        self.window = vec![Shown::Summary(format!("{{{fragment}}}").into())];
        let summary = Replacement {
            seq: None,
            fragment: fragment.into(),
            is_dated: true,
            tokens: TOKENS,
            part_types: PartTypes::Text,
        };
        let compact = Compact { replacements: vec![summary], expected_version: Some(self.version) };
        self.advance(Action::Compact(compact), ContextReply::Compacted(self.version + 1)).await
    }

    async fn tombstone(&mut self) -> Checked {
        self.tombstoned = true;
        self.set(Action::Tombstone).await?;
        let code = match self.kind {
            Kind::Context => Code::ContextTombstoned,
            Kind::Conversation => Code::ConversationTombstoned,
        };
        same("a message after the tombstone", &self.send(self.message()).await.outcome, &Err(code))
    }

    fn compare_record(&self, outcome: &Result<Reply, Code>) -> Checked<Micros> {
        let Ok(Reply::Context(reply)) = outcome else { return unexpected(&self.mark, outcome) };
        let ContextReply::Record(it) = &**reply else { return unexpected(&self.mark, reply) };
        let found = (it.version, it.last_seq.0, it.tombstoned, &it.metadata, &it.config);
        let config = config(self.kind);
        let wanted = (self.version, self.messages, self.tombstoned, &self.metadata, &config);
        same("the record", &found, &wanted).map(|()| it.created_at)
    }

    /// Compares the record, the window, and the messages after a cursor.
    async fn compare(&self, cursor: u64) -> Checked {
        let connection = self.connection;
        let record = connection.read(ContextQuery::Record(self.kind, self.id.clone())).await?;
        same("the time of creation", &self.compare_record(&Ok(record))?, &self.created_at)?;
        let events = connection.events(Some(self.kind), &self.id, Seq(cursor)).await?;
        same("the number of messages", &(cursor + events.len() as u64), &self.messages)?;
        events.iter().try_for_each(|event| has(event, &self.text(event.seq.0)))?;
        if self.kind == Kind::Conversation {
            return Ok(());
        }
        let shown = |place| match place {
            MessagePlace::Logged(seq) => Shown::Logged(seq),
            MessagePlace::Replaced(replaced) => Shown::Summary(replaced.json),
        };
        let found: Vec<_> = window(connection, &self.id).await?.into_iter().map(shown).collect();
        same("the window", &found, &self.window)
    }
}

/// Reads the window of a context.
pub(super) async fn window(connection: &Connection, id: &SessionId) -> Checked<Vec<MessagePlace>> {
    let reply = connection.read(ContextQuery::Window(id.clone())).await?;
    let Reply::Context(context) = reply else { return unexpected("a window", &reply) };
    let ContextReply::Window(view) = *context else { return unexpected("a window", &context) };
    same("its tokens", &view.tokens, &(view.entries.len() as u64 * u64::from(TOKENS)))?;
    Ok(view.entries.into_iter().map(|entry| entry.place).collect())
}
