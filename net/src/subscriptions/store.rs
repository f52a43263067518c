//! Keeps each subscription in the metadata of a session of its own, which no client sees. A change
//! is stored only if the subscription has not changed since it was read, so any node can answer any
//! request.

use std::collections::BTreeMap;
use std::time::Duration;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use http::Problem;
use http::link::Denial;
use model::api::{EventsBefore, List, SessionRow, Visibility};
use model::call::{self, IntoCall, Sessions};
use model::command::{Patch, Principal};
use model::doubling::HashRange;
use model::ending::Delete;
use model::error::Code;
use model::history::{Import, ImportWith, ImportedSession};
use model::ids::{Micros, Seq, SessionId};
use model::intent::{CallerName, SUBSCRIPTION_STATE, is_private};
use model::limits::{ANSWER_SECONDS, LIST_LIMIT_MAX, PAGE_LIMIT_MAX};
use node::Gateway;
use runtime::rt;
use serde::{Deserialize, Serialize};
use sessions::auth::callers::Credential;
use sessions::client::Reader;
use sessions::creation::{empty_part, inserted_at, plain_session};
use sessions::events_page::{Page, PageRequest};
use sessions::system::now;
use sessions::{Shared, system};

use super::state::{Delivery, Effect, Event, Link, Moment, Refused, Subscription, Tail, Tails};

/// What the ids of these sessions begin with, after [`SUBSCRIPTION_STATE`].
const FOLDER: &str = "subscriptions/";
/// The member of their metadata by which lists find them, and its value.
const MARK: (&str, &str) = ("durable_streams", "subscription");
/// How often a change is tried again that others were quicker with.
const ATTEMPTS: usize = 100;
/// The pause before that.
const PAUSE: Duration = Duration::from_millis(2);
/// Streams that are asked about at the same time.
const STREAMS_AT_ONCE: usize = 64;
/// Subscriptions that are parsed before other tasks run.
const ROWS_PER_TURN: usize = 16;

/// A subscription as it was read.
#[derive(Debug, Clone)]
pub(super) struct Record {
    pub(super) id: Box<str>,
    pub(super) subscription: Subscription,
    pub(super) creator: Principal,
    pub(super) created_at: Micros,
    version: u64,
}

/// The metadata of its session.
#[derive(Serialize, Deserialize)]
struct Kept {
    durable_streams: Box<str>,
    state: Subscription,
}

/// Why an event has no effect.
#[derive(Debug)]
pub(super) enum Failure {
    Refused(Refused),
    Problem(Problem),
}

impl From<Problem> for Failure {
    fn from(problem: Problem) -> Failure {
        Failure::Problem(problem)
    }
}

/// The session that holds a subscription.
pub(super) fn session(id: &str) -> SessionId {
    let name = [SUBSCRIPTION_STATE, FOLDER, id].concat();
    SessionId::new(name).expect("it has a beginning")
}

pub fn is_subscription(session: &SessionId) -> bool {
    id_of(session).is_some()
}

/// Whether a session holds a subscription that calls a webhook.
pub fn is_webhook(row: &SessionRow) -> bool {
    let calls = |kept: Kept| matches!(kept.state.settings.delivery, Delivery::Webhook(_));
    is_subscription(&row.id) && serde_json::from_str(&row.metadata).is_ok_and(calls)
}

/// The subscription that a session holds.
pub(super) fn id_of(session: &SessionId) -> Option<&str> {
    session.as_str().strip_prefix(SUBSCRIPTION_STATE)?.strip_prefix(FOLDER)
}

/// The text that is stored.
pub(super) fn encode(subscription: &Subscription) -> Box<str> {
    let kept = Kept { durable_streams: MARK.1.into(), state: subscription.clone() };
    serde_json::to_string(&kept).expect("it has only texts for keys").into()
}

impl Record {
    /// The order that stops the deliveries. A worker claims with a token of its own, so the
    /// successor of a revoked backend can go on with that backend's feeds.
    pub(super) fn denial(&self, shared: &Shared) -> Option<Denial> {
        let callers = &shared.gate.callers.node;
        match self.subscription.settings.delivery {
            Delivery::Webhook(_) => callers.denial(&self.credential()),
            Delivery::Pull(_) | Delivery::Poll => {
                let [_, tenant] = CallerName::of(&self.creator);
                callers.is_suspended(&[tenant]).then_some(Denial::Suspended)
            }
        }
    }

    /// The token on whose behalf its webhook is called.
    pub(super) fn credential(&self) -> Credential {
        let [creator, tenant] = CallerName::of(&self.creator);
        match &self.subscription.authorization {
            Some(by) => Credential {
                name: CallerName { principal: by.principal.clone(), ..tenant },
                issued_at: by.issued_at.map(Micros),
            },
            None => Credential { name: creator, issued_at: Some(Micros(0)) },
        }
    }

    /// Why it delivers nothing.
    pub(super) fn failure(&self, shared: &Shared) -> Option<String> {
        let name = self.credential().name;
        match self.denial(shared) {
            Some(Denial::Revoked) => Some(format!(
                "the token of {name} was revoked; put the subscription again with a valid token"
            )),
            Some(Denial::Suspended) => Some(format!("{name} is suspended")),
            None => self.subscription.failure.as_deref().map(str::to_owned),
        }
    }

    fn of(row: &SessionRow) -> Option<Record> {
        // Clients of 0.1.0 could give a session such an id, but not make a stream.
        let id = id_of(&row.id).filter(|_| row.stream.is_some())?;
        match serde_json::from_str::<Kept>(&row.metadata) {
            Ok(kept) => Some(Record {
                id: id.into(),
                subscription: kept.state,
                creator: row.creator.clone(),
                created_at: row.created_at,
                version: row.version,
            }),
            Err(error) => {
                tracing::error!(subscription = id, %error, "a subscription cannot be read");
                None
            }
        }
    }

    /// Whether it was stored later than another one, or belongs to another tenant now.
    pub(super) fn is_later(&self, other: &Record) -> bool {
        let is_moved = self.creator != other.creator
            && (other.created_at, other.version) == (self.created_at, self.version);
        is_moved || (other.created_at, other.version) < (self.created_at, self.version)
    }
}

/// Reads and changes subscriptions on behalf of the server.
#[derive(Debug, Clone)]
pub(super) struct Store {
    pub(super) gateway: Gateway,
    /// Whether clients have tokens, so that each tenant sees only its own streams.
    has_tenants: bool,
}

impl Store {
    pub(super) fn of(shared: &Shared) -> Store {
        Store { gateway: shared.gateway.clone(), has_tenants: shared.gate.takes_tokens() }
    }

    /// Reads a session; `None` if it holds no subscription that this version knows.
    pub(super) fn record(&self, row: &SessionRow) -> Option<Record> {
        let mut record = Record::of(row)?;
        // It may have been made before there were tokens, or moved to another tenant.
        if self.has_tenants {
            record.subscription.tenant = Some(row.creator.tenant_id.clone());
        }
        // A batch of 0.3.0 has no time.
        if let Some(feed) = record.subscription.feed.as_mut().filter(|feed| feed.has_work()) {
            feed.deliveries.since.get_or_insert(row.updated_at.0);
        }
        Some(record)
    }

    /// Maps the session of each subscription in the cluster.
    pub(super) async fn map_all<T>(
        &self,
        map: impl Fn(&SessionRow) -> Option<T>,
    ) -> Result<Vec<T>, Problem> {
        let (mut list, mut mapped) = (all(), Vec::new());
        loop {
            let Sessions { rows, more, .. } = self.ask(list.clone()).await?;
            for part in rows.chunks(ROWS_PER_TURN) {
                mapped.extend(part.iter().filter_map(&map));
                rt::yield_now().await;
            }
            list.cursor = rows.last().map(|row| row.id.as_str().into());
            if !more || list.cursor.is_none() {
                return Ok(mapped);
            }
        }
    }

    pub(super) async fn ask<C: IntoCall>(&self, call: C) -> Result<C::Reply, Problem> {
        let reply = rt::timeout(Duration::from_secs(ANSWER_SECONDS), self.gateway.request(call));
        Ok(reply.await.ok_or(Code::RaftTimeout)??)
    }

    /// Reads a page with a reader of its own, so that it has all events acknowledged before.
    pub(super) async fn events(&self, request: PageRequest) -> Result<Page, Problem> {
        let reader = Reader::of_task(&self.gateway, request.life.session.clone());
        request.read(&reader).await
    }

    /// The part of a list that lies in the groups which this node leads.
    pub(super) async fn list_here(&self, list: List) -> Result<Sessions, Problem> {
        self.gateway.list_here(list).await.into_result().map_err(Problem::from)
    }

    /// A session; `None` if there is none.
    pub(super) async fn row(
        &self,
        session: &SessionId,
    ) -> Result<Option<Box<SessionRow>>, Problem> {
        match self.ask(call::session(session.clone())).await {
            Ok(row) => Ok(Some(row)),
            Err(problem) if problem.code() == Code::SessionNotFound => Ok(None),
            Err(problem) => Err(problem),
        }
    }

    /// Creates a session of the server that has only metadata.
    pub(super) async fn create_hidden(
        &self,
        session: &SessionId,
        creator: Principal,
        metadata: Box<str>,
    ) -> Result<(), Problem> {
        let plain = plain_session(&self.gateway, creator)?;
        let hidden = ImportedSession { metadata, hidden: true, ..plain };
        let made = Some(Box::new(hidden));
        let part = Import { made, is_last: true, ..empty_part(session, Seq(0)) };
        self.ask(ImportWith::from(part).of_life(None)).await.map(drop)
    }

    /// Deletes a session of the server, if it exists.
    pub(super) async fn delete(&self, session: SessionId) -> Result<(), Problem> {
        match self.ask(Delete { session, created_at: None, life: 0, at: 0 }).await {
            Err(problem) if problem.code() != Code::SessionNotFound => Err(problem),
            _ => Ok(()),
        }
    }

    /// # Errors
    /// `SessionNotFound`, or why it cannot be read now.
    pub(super) async fn read(&self, id: &str) -> Result<Record, Problem> {
        let row = self.row(&session(id)).await?.filter(|row| !row.importing);
        row.and_then(|row| self.record(&row)).ok_or_else(|| Code::SessionNotFound.into())
    }

    /// Changes a subscription, and returns what is stored now.
    ///
    /// # Errors
    /// Why nothing has changed.
    pub(super) async fn apply(&self, id: &str, event: &Event) -> Result<(Record, Effect), Failure> {
        for _ in 0..ATTEMPTS {
            let record = self.read(id).await?;
            if event.life().is_some_and(|life| life != record.created_at) {
                return Err(Problem::from(Code::SessionNotFound).into());
            }
            let moment = moment(&self.gateway)?;
            let needed = record.subscription.needs(event, moment.now);
            let tails = self.tails(&record.subscription, &needed).await?;
            let mut next = record.subscription.clone();
            let effect = next.apply(event, &tails, &moment).map_err(Failure::Refused)?;
            if effect == Effect::Nothing || next == record.subscription {
                return Ok((record, effect));
            }
            if let Some(stored) = self.replace(&record, next).await? {
                return Ok((stored, effect));
            }
            rt::sleep(PAUSE).await;
        }
        Err(Problem::because(Code::RaftTimeout, "others change this subscription all the time")
            .into())
    }

    /// Stores the next state; `None` if the present one is no longer what was read.
    async fn replace(&self, read: &Record, next: Subscription) -> Result<Option<Record>, Problem> {
        let patch = Patch::of_metadata(session(&read.id), encode(&next), Some(read.version));
        let stored = Record { subscription: next, version: read.version + 1, ..read.clone() };
        let created_at = stored.subscription.feed.is_some().then_some(read.created_at);
        match self.ask(patch.of_life(created_at)).await {
            // A later life of the session may have reached the same version.
            Ok(row) if row.created_at == read.created_at => Ok(Some(stored)),
            Ok(_) => Ok(None),
            Err(problem) if problem.code() == Code::ExpectedVersionConflict => Ok(None),
            // It may have been stored all the same. No two changes are equal, since each wake has
            // an id of its own.
            Err(problem) if problem.code() == Code::RaftTimeout => {
                let present = self.read(&read.id).await?;
                let is_it = present.subscription == stored.subscription;
                if is_it { Ok(Some(present)) } else { Err(problem) }
            }
            Err(problem) => Err(problem),
        }
    }

    /// The ends of those streams that exist, and that the subscription's tenant has.
    pub(super) async fn tails(
        &self,
        subscription: &Subscription,
        paths: &[Box<str>],
    ) -> Result<Tails, Problem> {
        self.each(paths, async |path| {
            Ok(self.stream(subscription, path).await?.as_deref().map(tail))
        })
        .await
    }

    /// Links for streams that have had none: all messages up to the subscription's `since` are
    /// acknowledged, except those after the time that is known of a stream.
    pub(super) async fn find(
        &self,
        subscription: &Subscription,
        streams: &BTreeMap<Box<str>, u64>,
    ) -> Result<BTreeMap<Box<str>, Link>, Problem> {
        let paths: Vec<Box<str>> = streams.keys().cloned().collect();
        let find = async |path: &str| {
            let since = streams[path].min(subscription.since);
            let Some(row) = self.stream(subscription, path).await? else { return Ok(None) };
            let acked = if since < row.created_at.0 {
                Seq(0)
            } else if since < row.active_at().0 {
                self.last_before(&row.id, since).await?
            } else {
                row.last_seq
            };
            let created_at = row.created_at.0;
            Ok(Some(Link { acked: acked.0, created_at, ..Link::default() }))
        };
        self.each(&paths, find).await
    }

    /// A stream that a subscription may see.
    async fn stream(
        &self,
        subscription: &Subscription,
        path: &str,
    ) -> Result<Option<Box<SessionRow>>, Problem> {
        let row = self.row(&SessionId::new(path).ok_or(Code::InvalidSessionId)?).await?;
        Ok(row.filter(|row| is_seen(subscription, row)))
    }

    /// Finds something out about each stream, some at a time.
    async fn each<T>(
        &self,
        paths: &[Box<str>],
        find: impl AsyncFn(&str) -> Result<Option<T>, Problem>,
    ) -> Result<BTreeMap<Box<str>, T>, Problem> {
        let mut all = BTreeMap::new();
        for part in paths.chunks(STREAMS_AT_ONCE) {
            let found = join_all(part.iter().map(|path| find(path))).await;
            for (path, found) in part.iter().zip(found) {
                all.extend(found?.map(|found| (path.clone(), found)));
            }
        }
        Ok(all)
    }

    /// The last event of a session that was appended until a time.
    pub(super) async fn last_before(&self, session: &SessionId, time: u64) -> Result<Seq, Problem> {
        let mut before = None;
        loop {
            let page = EventsBefore { session: session.clone(), before, limit: PAGE_LIMIT_MAX };
            let events = self.ask(page).await?.events;
            let is_old = |json: &[u8]| inserted_at(json).is_some_and(|at| at <= time);
            if let Some(event) = events.iter().rfind(|event| is_old(&event.json)) {
                return Ok(event.seq);
            }
            match events.first() {
                Some(event) if Seq(1) < event.seq => before = Some(event.seq),
                _ => return Ok(Seq(0)),
            }
        }
    }

    /// The subscriptions of the groups that this node leads, and these groups.
    pub(super) async fn list(&self) -> Result<(Vec<Record>, Vec<HashRange>), Problem> {
        let (mut list, mut records) = (all(), Vec::new());
        loop {
            let Sessions { rows, more, groups } = self.list_here(list.clone()).await?;
            records.extend(
                rows.iter().filter(|row| !row.importing).filter_map(|row| self.record(row)),
            );
            list.cursor = rows.last().map(|row| row.id.as_str().into());
            if !more || list.cursor.is_none() {
                return Ok((records, groups.iter().collect()));
            }
        }
    }

    /// The groups that this node leads.
    pub(super) async fn led(&self) -> Result<Vec<HashRange>, Problem> {
        let nothing = (MARK.0.into(), "nothing".into());
        let list = List { limit: 1, metadata: vec![nothing], ..List::default() };
        Ok(self.list_here(list).await?.groups.iter().collect())
    }

    /// One page of the streams that a subscription's tenant has.
    pub(super) async fn page(
        &self,
        subscription: &Subscription,
        list: List,
    ) -> Result<(Vec<SessionRow>, bool), Problem> {
        let tenant = subscription.tenant.clone();
        let list = List { visibility: Visibility::All, tenant, ..list };
        self.ask(list).await.map(|page| (page.rows, page.more))
    }
}

fn all() -> List {
    List {
        cursor: Some([SUBSCRIPTION_STATE, FOLDER].concat().into()),
        limit: LIST_LIMIT_MAX,
        visibility: Visibility::Hidden,
        metadata: vec![(MARK.0.into(), MARK.1.into())],
        ..List::default()
    }
}

/// The end of a stream.
pub(super) fn tail(row: &SessionRow) -> Tail {
    Tail { last: row.last_seq.0, created_at: row.created_at.0, active_at: row.active_at().0 }
}

/// Whether a subscription may see a session.
fn is_seen(subscription: &Subscription, row: &SessionRow) -> bool {
    let is_own = subscription.tenant.as_ref().is_none_or(|tenant| *tenant == row.creator.tenant_id);
    is_own && !row.importing && !is_private(row.id.as_str())
}

/// The present time, and random bytes.
///
/// # Errors
/// `RaftUnavailable` if this node's clock is wrong; `InternalError` if the system has no random
/// bytes.
pub(super) fn moment(gateway: &Gateway) -> Result<Moment, Problem> {
    system::require_clock(gateway)?;
    let random: [u8; 19] = system::random()?;
    let wake_id = format!("w_{}", URL_SAFE_NO_PAD.encode(&random[1..])).into();
    Ok(Moment { now: now().0, wake_id, random: random[0] })
}
