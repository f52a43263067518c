//! A client that redacts events in a tree of forks, while it appends, forks and deletes. Each
//! session must show exactly the events that were not redacted in it, or in its source before the
//! fork.
//!
//! Some batches are *secrets*. The client ends by redacting each secret in each session, and leaves
//! the sessions alive. The audit then searches all files for the secrets.

use model::api::{Event, Reply};
use model::command::legacy::Fork;
use model::command::{AppendBatch, BatchEvent, Create, Dedupe, Principal, Producer};
use model::error::Code;
use model::fork::ForkOrigin;
use model::ids::{Placement, Seq, SessionId};
use model::life::Life;
use model::redaction::{EVENTS_REDACTED, Ranges, Receipt, Redact, is_redacted};
use model::request::{Query, Request};
use model::run::RunAuthor;

use crate::base::count::Reached;
use crate::base::marks::{MARK, NAME};
use crate::clients::scripts::connection::{Checked, Connection, has, same, unexpected};

const IDS: usize = 4;
/// Enough for some objects of an archive, so that redacted events have left the disks.
const EVENTS_MAX: usize = 700;

/// What a session must show.
#[derive(Debug)]
struct Chat {
    life: Life,
    /// A text that each event has, unless it is redacted.
    texts: Vec<String>,
    redacted: Ranges,
    /// The latest batch, and its first seq.
    batch: Option<(AppendBatch, Seq)>,
    /// The latest `producer_seq`.
    counter: u64,
}

pub(super) async fn run(connection: Connection, seed: u64, groups: u32) -> Checked {
    let id = |place| {
        Placement::new(groups, 1).id_beside(&seed.to_string(), &format!("{NAME}redacted-{place}-"))
    };
    let (mut chats, mut batches) = (<[Option<Chat>; IDS]>::default(), 0);
    while !connection.is_ending() {
        let (place, other) = (connection.index(IDS), connection.index(IDS));
        let Some(chat) = &mut chats[place] else {
            chats[place] = Chat::create(&connection, id(place), chats[other].as_ref()).await?;
            continue;
        };
        match connection.below(20) {
            0..8 if chat.texts.len() < EVENTS_MAX => {
                batches += 1;
                chat.append(&connection, batches).await?;
            }
            0..12 => chat.check(&connection).await?,
            12..17 => chat.redact_some(&connection).await?,
            17 => chat.retry(&connection).await?,
            18 => chat.check_receipt(&connection).await?,
            _ => {
                connection.delete(&chat.life.session, chat.life.created_at).await?;
                chats[place] = None;
            }
        }
    }
    connection.forget_reads();
    for chat in chats.iter_mut().flatten() {
        for (from, to) in chat.secrets().iter() {
            chat.redact(&connection, from, to).await?;
        }
        chat.check(&connection).await?;
    }
    Ok(())
}

impl Chat {
    /// Creates a session, as a fork if there is a source. `None` if the fork would be too deep.
    async fn create(
        connection: &Connection,
        session: SessionId,
        source: Option<&Chat>,
    ) -> Checked<Option<Chat>> {
        let (metadata, creator) = ("{}".into(), Principal::service());
        let create = Create { session: session.clone(), title: None, metadata, creator, at: 0 };
        let (mut texts, mut redacted) = (Vec::new(), Ranges::default());
        let request = match source {
            None => Request::from(create),
            Some(source) => {
                let all = source.texts.len();
                texts = source.texts[..connection.pick(&[all, connection.index(all + 1)])].to_vec();
                let (Life { session, created_at }, seq) =
                    (source.life.clone(), Seq(texts.len() as u64));
                redacted = source.redacted.within(Seq(1), seq);
                Fork { create, origin: ForkOrigin { session, created_at, seq }, expiry: None }
                    .into()
            }
        };
        let response = connection.request(request).await;
        let row = match response.outcome {
            Ok(Reply::Session(row)) => row,
            Err(Code::SessionExists) if response.is_retry => connection.row(&session).await?,
            Err(Code::InvalidParameter) if source.is_some() => return Ok(None),
            outcome => return unexpected("a creation", &outcome),
        };
        same("the ranges of a new session", &row.redacted, &redacted)?;
        connection.reach_if(!redacted.is_empty(), Reached::RedactionInherited);
        Ok(Some(Chat { life: row.life(), texts, redacted, batch: None, counter: 0 }))
    }

    async fn append(&mut self, connection: &Connection, number: u64) -> Checked {
        let (kind, first) = (connection.pick(&[MARK, "lasting-", "lasting-"]), self.last().next());
        let mut events = Vec::new();
        for _ in 0..connection.pick(&[1, 3, 10, 90]) {
            self.counter += 1;
            let text = format!("{kind}batch-{number}-{}-", self.counter);
            events.push(BatchEvent {
                fragment: format!(r#""type":"t","payload":"{text}""#).into(),
                dedupe: Dedupe::Producer(Producer { id: "p".into(), seq: self.counter }),
                fingerprint: u128::from(self.counter).to_le_bytes(),
            });
            self.texts.push(text);
        }
        let (session, fingerprint) =
            (self.life.session.clone(), (!u128::from(number)).to_le_bytes());
        let batch = AppendBatch { session, events, expected_seq: None, fingerprint, at: 0 };
        self.batch = Some((batch.clone(), first));
        self.send(connection, batch, first).await
    }

    /// Repeats the latest batch. If one of its events is redacted, any content counts as a retry.
    async fn retry(&self, connection: &Connection) -> Checked {
        let Some((mut batch, first)) = self.batch.clone() else { return Ok(()) };
        if self.redacted.overlaps(first, Seq(first.0 + batch.events.len() as u64 - 1)) {
            batch.fingerprint = [1; 16];
            connection.reach(Reached::RedactedAppendRetried);
        }
        self.send(connection, batch, first).await
    }

    async fn send(&self, connection: &Connection, batch: AppendBatch, first: Seq) -> Checked {
        match connection.request(self.life.ask(batch)).await.outcome {
            Ok(Reply::AppendedBatch(receipts)) => {
                same("a batch", &(receipts[0].seq, receipts[0].last_seq), &(first, self.last()))
            }
            outcome => unexpected("a batch", &outcome),
        }
    }

    fn last(&self) -> Seq {
        Seq(self.texts.len() as u64)
    }

    /// The secrets that the session still shows.
    fn secrets(&self) -> Ranges {
        let secrets = (1..).map(Seq).zip(&self.texts).filter(|(_, text)| text.starts_with(MARK));
        secrets.map(|(seq, _)| (seq, seq)).collect::<Ranges>().without(&self.redacted)
    }

    /// Redacts a secret, or any few events.
    async fn redact_some(&mut self, connection: &Connection) -> Checked {
        let secrets: Vec<(Seq, Seq)> = self.secrets().iter().collect();
        let (from, to) = if !secrets.is_empty() && connection.below(4) != 0 {
            connection.pick(&secrets)
        } else if !self.texts.is_empty() {
            let from = 1 + connection.below(self.last().0);
            (Seq(from), self.last().min(Seq(from + connection.below(20))))
        } else {
            return Ok(());
        };
        self.redact(connection, from, to).await
    }

    async fn redact(&mut self, connection: &Connection, from: Seq, to: Seq) -> Checked {
        let (actor, tenant) = (r#""user:u""#.into(), r#""service""#.into());
        let notice = Some(RunAuthor { actor, tenant, metadata: "{}".into() });
        let redact = Redact { session: self.life.session.clone(), from, to, notice, at: 0 };
        if !Ranges::of(from, to).without(&self.redacted).is_empty() {
            self.texts
                .push(format!(r#""{EVENTS_REDACTED}","payload":{{"from":{from},"to":{to}}}"#));
        }
        self.redacted.add(from, to);
        connection.reach(Reached::EventsRedacted);
        self.receipt(connection, redact.into()).await.map(drop)
    }

    async fn check_receipt(&self, connection: &Connection) -> Checked {
        let query = Query::Redactions(self.life.session.clone());
        let receipt = self.receipt(connection, query.into()).await?;
        let is_erased = !self.redacted.is_empty() && receipt.pending.is_empty();
        connection.reach_if(is_erased, Reached::RedactionErased);
        same("whether the receipt is complete", &receipt.erased_at.is_some(), &is_erased)
    }

    async fn receipt(&self, connection: &Connection, request: Request) -> Checked<Box<Receipt>> {
        match connection.request(self.life.ask(request)).await.outcome {
            Ok(Reply::Redactions(receipt)) => {
                same("the redacted ranges", &receipt.ranges, &self.redacted).map(|()| receipt)
            }
            outcome => unexpected("a request for a receipt", &outcome),
        }
    }

    async fn check(&self, connection: &Connection) -> Checked {
        let events = connection.events(None, &self.life.session, Seq(0)).await?;
        same("the number of events", &events.len(), &self.texts.len())?;
        events.iter().zip(&self.texts).try_for_each(|(event, text)| self.check_event(event, text))
    }

    fn check_event(&self, event: &Event, text: &str) -> Checked {
        let is_wanted = self.redacted.contains(event.seq);
        if is_redacted(&event.json) != is_wanted {
            return unexpected(&format!("a read of {:?}", self.redacted), event);
        }
        let is_kept = !is_wanted || text.contains(EVENTS_REDACTED);
        has(event, if is_kept { text } else { r#""type":"redacted","payload":{},"inserted_at""# })
    }
}
