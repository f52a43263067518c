//! The handlers of subscriptions.

use std::collections::BTreeMap;
use std::rc::Rc;

use bytes::Bytes;
use http::params::percent_decode;
use http::{Connection, Problem, Reply, Request, body, reply};
use hyper::StatusCode;
use hyper::header::{AUTHORIZATION, CACHE_CONTROL, CONTENT_TYPE, HeaderMap, HeaderValue};
use model::api::{List, ListOrder};
use model::call;
use model::ending::Delete;
use model::error::Code;
use model::history::{ImportedSession, OptionalFields};
use model::ids::SessionId;
use model::intent::is_private;
use model::json::{Json, JsonObject};
use model::limits::{
    BODY_BYTES_SMALL, LIST_LIMIT_MAX, SUBSCRIPTION_TEXT_BYTES_MAX, SUBSCRIPTIONS_MAX,
};
use model::stream::{JSON, StreamSettings};
use serde_json::{Value, json};
use sessions::audit::{Action, Actor, Entry};
use sessions::auth::callers::{Credential, Pool, Reason};
use sessions::creation::{SessionBeginning, begin, plain_session};
use sessions::system::now;
use sessions::{Client, Scope, audit};

use super::feed::{Cursor, Feed};
use super::refusal::{Refusal, invalid_offset};
use super::settings::{self, given, invalid, object};
use super::signing::{self, Signer};
use super::state::{
    self, Authorization, Delivery, Effect, Event, Link, SETTLED_MICROS, Settings, Subscription,
    WakeName,
};
use super::store::{self, Record, Store, session, tail};
use super::{Subscriptions, inventory, link_type, offset, woken};
use crate::streams::offset::{Offset, Position, parse};
use crate::streams::{ROOTS, origin};

/// A request about subscriptions.
pub(super) struct Control<'a> {
    pub(super) connection: &'a Connection,
    pub(super) state: &'a Subscriptions,
    pub(super) store: Store,
    /// The URL below which the client reaches streams.
    root: Box<str>,
}

impl<'a> Control<'a> {
    pub(super) fn of(
        connection: &'a Connection,
        state: &'a Subscriptions,
        request: &Request,
    ) -> Control<'a> {
        let path = request.uri().path();
        let root = ROOTS.iter().find(|root| path.starts_with(**root)).unwrap_or(&ROOTS[0]);
        let root = (origin(request.headers(), &state.shared) + root + "/").into();
        Control { connection, state, store: Store::of(&state.shared), root }
    }

    pub(super) async fn read(&self, client: &Client<'_>, id: &str) -> Result<Reply, Refusal> {
        client.caller.may(Scope::Read, None)?;
        let record = self.seen(client, id).await?;
        Ok(reply::json(StatusCode::OK, self.shown(&record).await?))
    }

    /// Adds streams by name.
    pub(super) async fn link(
        &self,
        client: &Client<'_>,
        id: &str,
        request: Request,
    ) -> Result<Reply, Refusal> {
        client.caller.may(Scope::Create, None)?;
        self.seen(client, id).await?;
        let paths = settings::streams(&object(&self.body(request).await?)?)?;
        let paths = paths.ok_or_else(|| invalid("`streams` must be a list of paths"))?;
        // Messages that are pending because the pattern matches stay pending.
        let subscription = self.store.read(id).await?.subscription;
        let matching = paths.iter().filter(|path| subscription.matches(path));
        let matching = matching.map(|path| (path.clone(), u64::MAX)).collect();
        let found = self.store.find(&subscription, &matching).await?;
        self.store.apply(id, &Event::Link { paths, found }).await?;
        Ok(reply::nothing())
    }

    pub(super) async fn unlink(
        &self,
        client: &Client<'_>,
        id: &str,
        path: &str,
    ) -> Result<Reply, Refusal> {
        client.caller.may(Scope::Create, None)?;
        self.seen(client, id).await?;
        let path = settings::path(&percent_decode(path).unwrap_or_default())?;
        self.store.apply(id, &Event::Unlink { path }).await?;
        Ok(reply::nothing())
    }

    async fn body(&self, request: Request) -> Result<Bytes, Refusal> {
        body::is_plain(request.headers())?;
        let (link, bodies) = (&self.connection.link, &self.connection.server.bodies);
        // A thousand paths of the usual length fit.
        Ok(body::read(request.into_body(), link, bodies, 16 * BODY_BYTES_SMALL).await?)
    }

    /// The public key, for receivers of webhooks.
    pub(super) async fn keys(&self) -> Result<Reply, Refusal> {
        let signer = self.state.signer(&self.store).await?;
        let keys: Vec<Value> = signer.iter().map(|signer| signer.public()).collect();
        let mut reply = reply::json(StatusCode::OK, Bytes::from(json!({"keys": keys}).to_string()));
        let headers = reply.headers_mut();
        headers.insert(CONTENT_TYPE, HeaderValue::from_static("application/jwk-set+json"));
        headers.insert(CACHE_CONTROL, HeaderValue::from_static("public, max-age=300"));
        Ok(reply)
    }

    /// A subscription that the client may see.
    async fn seen(&self, client: &Client<'_>, id: &str) -> Result<Record, Refusal> {
        let row = client.ask(call::session(session(id))).await?;
        if row.importing {
            return Err(Refusal::not_found());
        }
        self.store.record(&row).ok_or_else(|| Problem::from(Code::InternalError).into())
    }

    pub(super) async fn create(
        &self,
        client: &Client<'_>,
        id: &str,
        request: Request,
    ) -> Result<Reply, Refusal> {
        client.caller.may(Scope::Create, None)?;
        client.caller.may(Scope::Read, None)?;
        let tenant = client.caller.may_subscribe()?;
        let settings = Settings::read(&object(&self.body(request).await?)?)?;
        match &settings.delivery {
            Delivery::Webhook(url) => {
                let guard = &self.state.webhooks.guard;
                let rejected = |why| {
                    Refusal::new(400, "WEBHOOK_URL_REJECTED", format!("`webhook.url`: {why}"))
                };
                guard.check(url).map_err(rejected)?;
            }
            Delivery::Pull(_) => client.caller.may(Scope::Append, None)?,
            Delivery::Poll => {}
        }
        if let Some(confirmed) = self.confirm(client, id, &settings).await? {
            return Ok(confirmed);
        }
        let permit = client.caller.hold(Pool::Lists).map_err(Problem::from)?;
        if !inventory::has_room(&self.store, &client.caller.identity.principal).await? {
            client.caller.refused(Reason::Feeds);
            let message =
                format!("The cluster has {SUBSCRIPTIONS_MAX} subscriptions, and takes no more");
            return Err(Refusal::new(409, "TOO_MANY_SUBSCRIPTIONS", message));
        }
        drop(permit);
        self.create_key(client).await?;
        let mut subscription = self.beginning(settings.clone(), tenant).await?;
        subscription.authorization = authorization(client, &settings);
        match self.create_hidden(client, &session(id), store::encode(&subscription)).await {
            Ok(()) => {}
            // Another request was quicker.
            Err(problem) if problem.code() == Code::SessionExists => {
                let confirmed = self.confirm(client, id, &settings).await?;
                return confirmed.ok_or_else(Refusal::not_found);
            }
            Err(problem) => return Err(problem.into()),
        }
        let record = self.await_begun(self.store.read(id).await?).await?;
        Ok(reply::json(StatusCode::CREATED, self.shown(&record).await?))
    }

    /// The response if the subscription exists already.
    async fn confirm(
        &self,
        client: &Client<'_>,
        id: &str,
        settings: &Settings,
    ) -> Result<Option<Reply>, Refusal> {
        let exists = || {
            let message = "There is a subscription with this id and other settings";
            Refusal::new(409, "SUBSCRIPTION_ALREADY_EXISTS", message)
        };
        match client.ask(call::session(session(id))).await {
            Ok(row) => {
                let record = self.store.record(&row);
                let record = record.filter(|record| record.subscription.settings == *settings);
                let record = self.reauthorize(client, record.ok_or_else(exists)?).await?;
                let record = self.await_begun(record).await?;
                Ok(Some(reply::json(StatusCode::OK, self.shown(&record).await?)))
            }
            Err(problem) if problem.code() == Code::SessionNotFound => Ok(None),
            Err(problem)
                if [Code::ForbiddenTenant, Code::ForbiddenSession].contains(&problem.code()) =>
            {
                Err(exists().masking(problem.code()))
            }
            Err(problem) => Err(problem.into()),
        }
    }

    /// Gives a stopped webhook to the client's token. A newer token of the same backend also takes
    /// a running one, which then outlives the revocation of the older token.
    async fn reauthorize(&self, client: &Client<'_>, record: Record) -> Result<Record, Refusal> {
        let (old, new) = (record.credential(), client.caller.credential());
        let is_newer = old.name == new.name && old.issued_at < new.issued_at;
        match authorization(client, &record.subscription.settings) {
            Some(by) if is_newer || record.denial(client.shared).is_some() => {
                let event = Event::Authorize { life: record.created_at, by };
                Ok(self.store.apply(&record.id, &event).await?.0)
            }
            _ => Ok(record),
        }
    }

    /// Creates the cluster's key, if there is none.
    async fn create_key(&self, client: &Client<'_>) -> Result<(), Refusal> {
        if self.state.signer(&self.store).await?.is_some() {
            return Ok(());
        }
        match self.create_hidden(client, &signing::session(), signing::new_metadata()?).await {
            Err(problem) if problem.code() != Code::SessionExists => Err(problem.into()),
            _ => Ok(()),
        }
    }

    /// Creates a session that no client sees.
    async fn create_hidden(
        &self,
        client: &Client<'_>,
        session: &SessionId,
        metadata: Box<str>,
    ) -> Result<(), Problem> {
        let creator = client.caller.identity.principal.clone();
        let plain = plain_session(&self.store.gateway, creator)?;
        let made = ImportedSession { metadata, hidden: true, ..plain };
        let stream = Some(StreamSettings { content_type: JSON.into(), fork: None });
        let extras = OptionalFields { stream, ..OptionalFields::default() };
        let beginning = SessionBeginning { from: None, more: Vec::new(), extras };
        begin(client, session, made, beginning).await.map(drop)
    }

    /// A new subscription. All messages that are there count as acknowledged.
    async fn beginning(
        &self,
        settings: Settings,
        tenant: Option<Box<str>>,
    ) -> Result<Subscription, Refusal> {
        let mut subscription = Subscription {
            tenant,
            root: self.root.clone(),
            since: now().0 - SETTLED_MICROS,
            links: BTreeMap::new(),
            generation: 0,
            wake: None,
            authorization: None,
            failures: 0,
            failure: None,
            feed: settings.feed.as_ref().map(|_| Feed::default()),
            settings,
        };
        if subscription.feed.is_some() {
            return Ok(subscription);
        }
        if subscription.settings.pattern.is_some() {
            let list =
                List { order: ListOrder::Recent(None), limit: LIST_LIMIT_MAX, ..List::default() };
            let (rows, more) = self.store.page(&subscription, list).await?;
            if let Some(last) = rows.last().filter(|_| more) {
                subscription.since = subscription.since.max(last.active_at().0);
            }
            // Those of streams without new messages since then need no link.
            let since = subscription.since;
            for row in rows.iter().filter(|row| since < row.active_at().0) {
                if is_private(row.id.as_str()) || !subscription.matches(row.id.as_str()) {
                    continue;
                }
                let tail = tail(row);
                let link =
                    Link { acked: tail.last, created_at: tail.created_at, ..Link::default() };
                subscription.links.insert(row.id.as_str().into(), link);
            }
        }
        let paths = subscription.settings.streams.clone();
        let tails = self.store.tails(&subscription, &paths).await?;
        let found = BTreeMap::new();
        subscription.apply(
            &Event::Link { paths, found },
            &tails,
            &store::moment(&self.store.gateway)?,
        )?;
        Ok(subscription)
    }

    pub(super) async fn delete(&self, client: &Client<'_>, id: &str) -> Result<Reply, Refusal> {
        client.caller.may(Scope::Delete, None)?;
        let delete = Delete { session: session(id), created_at: None, life: 0, at: 0 };
        let entry = Entry::new(Action::SubscriptionDelete, None);
        let change = Entry { subscription: Some(id.to_owned()), ..entry }.begin(Actor::of(client));
        let deleted = client.ask(delete).await;
        change.end(audit::outcome(&deleted));
        match deleted {
            Err(problem) if problem.code() != Code::SessionNotFound => Err(problem.into()),
            _ => Ok(reply::nothing()),
        }
    }

    /// Gives the wake to a worker.
    pub(super) async fn claim(
        &self,
        client: &Client<'_>,
        id: &str,
        request: Request,
    ) -> Result<Reply, Refusal> {
        client.caller.may(Scope::Read, None)?;
        // Who has the work says what is done.
        client.caller.may(Scope::Append, None)?;
        let seen = self.seen(client, id).await?;
        let body = self.body(request).await?;
        let body = object(&body)?;
        let worker = given(&body, "worker").and_then(Json::as_str);
        let worker = worker.filter(|name| (1..=SUBSCRIPTION_TEXT_BYTES_MAX).contains(&name.len()));
        let worker = worker.ok_or_else(|| invalid("`worker` must be a name"))?.into();
        let holder = &client.caller.credential();
        if seen.subscription.feed.is_some() {
            return self.claim_batch(&seen, holder, worker, &body).await;
        }
        let (record, effect) = self.store.apply(id, &Event::Claim { worker }).await?;
        let wake = record.subscription.wake_name().filter(|_| effect == Effect::Claimed);
        let none = || Refusal::new(409, "NO_PENDING_WORK", "All messages are acknowledged");
        let wake = wake.ok_or_else(none)?;
        let signer = self.signer().await?;
        let response = json!({
            "wake_id": wake.id,
            "generation": wake.generation,
            "token": signer.token(id, &wake, holder),
            "streams": woken(&record.subscription),
            "lease_ttl_ms": record.subscription.settings.lease_ms,
        });
        Ok(reply::json(StatusCode::OK, Bytes::from(response.to_string())))
    }

    pub(super) async fn signer(&self) -> Result<Rc<Signer>, Refusal> {
        let signer = self.state.signer(&self.store).await?;
        signer.ok_or_else(Refusal::not_found)
    }

    /// The wake that a worker's token proves; `None` without a valid token.
    pub(super) async fn proven(
        &self,
        id: &str,
        request: &Request,
    ) -> Result<Option<WakeName>, Refusal> {
        let signer = self.signer().await?;
        let read = bearer(request.headers()).and_then(|token| signer.read_token(token, id));
        let Some((wake, holder)) = read else { return Ok(None) };
        let callers = &self.state.shared.gate.callers.node;
        callers.await_orders().await.map_err(Problem::from)?;
        if let Some(denial) = callers.denial(&holder) {
            return Err(Problem::from(denial).into());
        }
        Ok(Some(wake))
    }

    /// Applies a worker's acknowledgement of its `proven` wake, or its release.
    pub(super) async fn report(
        &self,
        id: &str,
        proven: WakeName,
        releases: bool,
        request: Request,
    ) -> Result<Reply, Refusal> {
        let body = self.body(request).await?;
        let body = object(&body)?;
        let named = (given(&body, "wake_id").and_then(Json::as_str), given(&body, "generation"));
        let (Some(wake_id), Some(generation)) = (named.0, named.1.and_then(Json::as_u64)) else {
            return Err(invalid("it needs `wake_id` and `generation`"));
        };
        let wake = WakeName { id: wake_id.into(), generation };
        if wake != proven {
            // Of a subscription that is gone, that is the first thing to say.
            self.store.read(id).await?;
            return Err(state::Refused::Fenced.into());
        }
        if releases {
            self.store.apply(id, &Event::Release { wake }).await?;
            return Ok(reply::nothing());
        }
        let (acks, done) =
            (acks(&body)?, given(&body, "done").and_then(Json::as_bool) == Some(true));
        let event = match through(&body)? {
            Some(through) => Event::Progress { wake, through, done },
            None => Event::Acknowledge { wake, acks, done },
        };
        let (_, effect) = self.store.apply(id, &event).await?;
        if effect == Effect::AcknowledgedLate {
            return Err(state::Refused::Fenced.into());
        }
        let next_wake = effect == Effect::Acknowledged { has_more: true };
        let response = json!({"ok": true, "next_wake": next_wake});
        Ok(reply::json(StatusCode::OK, Bytes::from(response.to_string())))
    }

    /// A subscription as clients see it.
    async fn shown(&self, record: &Record) -> Result<Bytes, Refusal> {
        let Subscription { settings, links, failures, .. } = &record.subscription;
        let shared = &self.state.shared;
        let is_active = *failures == 0 && record.denial(shared).is_none();
        let streams: Vec<Value> = links
            .iter()
            .map(|(path, link)| {
                json!({"path": path, "link_type": link_type(link), "acked_offset": offset(link, link.acked)})
            })
            .collect();
        let (kind, webhook, wake_stream) = match &settings.delivery {
            Delivery::Webhook(url) => {
                let kid = &self.signer().await?.kid;
                let jwks_url = format!("{}__ds/jwks.json", self.root);
                let signing = json!({"alg": "ed25519", "kid": kid, "jwks_url": jwks_url});
                ("webhook", json!({"url": url, "signing": signing}), Value::Null)
            }
            Delivery::Pull(stream) => ("pull-wake", Value::Null, json!(stream)),
            Delivery::Poll => ("feed", Value::Null, Value::Null),
        };
        let mut shown = json!({
            "id": record.id,
            "subscription_id": record.id,
            "type": kind,
            "pattern": settings.pattern,
            "streams": streams,
            "webhook": webhook,
            "wake_stream": wake_stream,
            "lease_ttl_ms": settings.lease_ms,
            "created_at": record.created_at.to_string(),
            "status": if is_active { "active" } else { "failed" },
            "failure": record.failure(shared),
            "description": settings.description,
        });
        if let Some(feed) = &settings.feed {
            shown["type"] = "feed".into();
            shown["start"] = json!(feed.start);
            shown["types"] = json!(Some(&feed.types).filter(|types| !types.is_empty()));
            shown["inherited"] = feed.inherited.into();
        }
        if let Some(feed) = &record.subscription.feed {
            shown["has_pending"] = feed.has_work().into();
            shown["pending_session_id"] = feed.pending_session().into();
            shown["deliveries"] = feed.deliveries.count.into();
            shown["lag_seconds"] = feed.deliveries.lag_seconds(now().0).into();
            shown["stuck"] = feed.deliveries.is_stuck().into();
        }
        Ok(Bytes::from(shown.to_string()))
    }
}

/// What a webhook stores of the client's token.
fn authorization(client: &Client<'_>, settings: &Settings) -> Option<Authorization> {
    let Credential { name, issued_at } = client.caller.credential();
    let by = Authorization { principal: name.principal, issued_at: issued_at.map(|at| at.0) };
    let is_webhook = matches!(settings.delivery, Delivery::Webhook(_));
    is_webhook.then_some(by)
}

fn bearer(headers: &HeaderMap) -> Option<&str> {
    let (scheme, token) = headers.get(AUTHORIZATION)?.to_str().ok()?.split_once(' ')?;
    scheme.eq_ignore_ascii_case("bearer").then(|| token.trim())
}

/// The last change of a feed's batch that a worker acknowledges, if it names one.
fn through(body: &JsonObject<'_>) -> Result<Option<Cursor>, Refusal> {
    let Some(value) = given(body, "through") else { return Ok(None) };
    let cursor = value.as_str().and_then(|text| text.parse().ok());
    cursor.map(Some).ok_or_else(|| invalid("`through` must be the `cursor` of a change"))
}

/// The messages that a worker acknowledges: streams, each with the last one.
fn acks(body: &JsonObject<'_>) -> Result<Vec<(Box<str>, Position)>, Refusal> {
    let wrong = || invalid("`acks` must be a list of objects with `stream` and `offset`");
    let Some(list) = given(body, "acks") else { return Ok(Vec::new()) };
    let list = list.as_array().ok_or_else(wrong)?;
    let ack = |ack: &Json<'_>| {
        let path =
            ack.member("stream").as_str().or(ack.member("path").as_str()).ok_or_else(wrong)?;
        let text = ack.member("offset").as_str().ok_or_else(wrong)?;
        match parse(&text) {
            Ok(Offset::After(position)) => Ok((settings::path(&path)?, position)),
            _ => Err(invalid_offset(format!("{text:?} is no offset of a message"))),
        }
    };
    list.iter().map(ack).collect()
}
