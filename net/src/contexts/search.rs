//! Finds contexts and conversations by their metadata, so that one person's data can be erased.
//!
//! No list has them. A search therefore visits the groups in turn, and a replica of each reads all
//! of its records.

use std::collections::BTreeMap;
use std::pin::pin;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http::{Handled, Problem, reply};
use hyper::StatusCode;
use model::api::{Reply, SessionRow};
use model::call;
use model::context::Kind;
use model::doubling::HashRange;
use model::error::Code;
use model::ids::{GroupId, Placement, SessionId};
use model::limits::LIST_LIMIT_MAX;
use model::reconcile::{ContextSearch, Inventory, Reconcile, RecordCursor};
use serde::{Deserialize, Serialize};
use serde_json::json;
use sessions::auth::callers::Pool;
use sessions::client::{Outcome, ReadKind, Reader, read_result};
use sessions::{Client, Input};

/// After this time, a page ends as soon as its cursor has advanced.
const PAGE_TIME: Duration = Duration::from_secs(1);
/// The shard's steps that share one confirmation of its state.
const STEPS_PER_READ: usize = 16;

#[derive(Deserialize)]
#[serde(deny_unknown_fields)]
struct Body {
    #[serde(default)]
    metadata: BTreeMap<Box<str>, Box<str>>,
    cursor: Option<String>,
}

/// A read of some records of one group.
#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct SearchRequest {
    doublings: u8,
    group: u32,
    from: RecordCursor,
    metadata: Vec<(Box<str>, Box<str>)>,
}

#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Matches {
    contexts: Vec<String>,
    conversations: Vec<String>,
    /// `None` after the group's last record.
    next: Option<RecordCursor>,
}

/// Responds with a page of ids. A page may be empty, and may repeat ids of the previous one.
pub(super) async fn search(client: &Client<'_>, input: &Input) -> Handled {
    client.caller.may_use_contexts()?;
    if input.query().is_some_and(|query| !query.is_empty()) {
        return Err(Problem::because(Code::InvalidParameter, "a search takes only a JSON body"));
    }
    let body: Body = serde_json::from_slice(input.body())
        .map_err(|error| Problem::because(Code::InvalidParameter, error))?;
    let gateway = &client.shared.gateway;
    let placement = gateway.placement();
    let mut request = SearchRequest::new(body, placement, gateway.doublings().ordered)?;
    let _permit = client.caller.hold(Pool::Lists)?;

    let (began, start) = (Instant::now(), request.cursor());
    let (mut contexts, mut conversations) = (Vec::new(), Vec::new());
    let next_cursor = loop {
        let reader = Reader::new(client, request.id_in_group(placement));
        let matches = request.read(&reader).await?.summary;
        contexts.extend(matches.contexts);
        conversations.extend(matches.conversations);
        if matches.next.is_none() {
            request.group += 1;
        }
        request.from = matches.next.unwrap_or_default();
        if request.group == placement.groups_after(request.doublings) {
            break None;
        }
        let is_full = contexts.len() + conversations.len() >= LIST_LIMIT_MAX as usize;
        if (is_full || began.elapsed() >= PAGE_TIME) && request.cursor() != start {
            break Some(request.cursor());
        }
    };
    let page =
        json!({"contexts": contexts, "conversations": conversations, "next_cursor": next_cursor});
    Ok(reply::json(StatusCode::OK, Bytes::from(page.to_string())))
}

impl SearchRequest {
    /// The first read of a page.
    fn new(body: Body, placement: Placement, doublings: u8) -> Result<SearchRequest, Problem> {
        let parse = |cursor: &str| {
            let (doublings, rest) = cursor.split_once('.')?;
            let (group, position) = rest.split_once('.')?;
            let (doublings, group) = (doublings.parse().ok()?, group.parse().ok()?);
            let is_valid = placement.can_have_range(HashRange { group: GroupId(group), doublings });
            is_valid.then_some((doublings, group, position.parse().ok()?))
        };
        let (doublings, group, position) = match &body.cursor {
            None => (doublings, 0, 0),
            Some(cursor) => parse(cursor).ok_or(Code::InvalidPagination)?,
        };
        let from = RecordCursor { position, id: Vec::new() };
        Ok(SearchRequest { doublings, group, from, metadata: body.metadata.into_iter().collect() })
    }

    /// It omits the id, which may be that of any tenant's session.
    fn cursor(&self) -> String {
        format!("{}.{}.{}", self.doublings, self.group, self.from.position)
    }

    /// An id that routes a read to the group. No session needs to have it.
    fn id_in_group(&self, placement: Placement) -> SessionId {
        let is_in_group = |id: &String| placement.group_after(id, self.doublings).0 == self.group;
        let id = (0..u64::MAX).map(|number| format!("search {number}")).find(is_in_group);
        id.and_then(SessionId::new).expect("each group has some of these ids")
    }

    pub(crate) async fn read(&self, reader: &Reader<'_>) -> Result<Outcome<Matches>, Problem> {
        reader.read(ReadKind::ContextSearch, self, pin!(self.steps(reader))).await
    }

    async fn steps(&self, reader: &Reader<'_>) -> Result<Outcome<Matches>, Problem> {
        let gateway = reader.gateway;
        let range = HashRange { group: GroupId(self.group), doublings: self.doublings };
        // Another node may have sent it.
        if !gateway.placement().can_have_range(range) {
            return Err(Code::InvalidPagination.into());
        }
        confirm_own_replica(reader).await?;

        let shard = gateway.placement().shard(range.group);
        let mut matches = Matches { next: Some(self.from.clone()), ..Matches::default() };
        for _ in 0..STEPS_PER_READ {
            let Some(from) = matches.next.take() else { break };
            let search = Box::new(ContextSearch { range, from, metadata: self.metadata.clone() });
            let reply = gateway.reconcile(shard, Reconcile::Contexts(search)).await;
            let page = read_result::<Box<Inventory>>(reply)?.contexts;
            for (kind, id) in page.found {
                match kind {
                    Kind::Context => matches.contexts.push(id.to_string()),
                    Kind::Conversation => matches.conversations.push(id.to_string()),
                }
            }
            matches.next = page.next;
        }
        Ok(Outcome::of(matches))
    }
}

/// Fails unless this node's replica of the reader's group has all acknowledged writes.
async fn confirm_own_replica(reader: &Reader<'_>) -> Result<(), Problem> {
    let query = || call::session(reader.session().clone()).into();
    let check = |reply: Reply| call::found(reply.into_result::<Box<SessionRow>>()).map(drop);
    // This step waits for a leader, but any node may answer it unless the read is delegated.
    check(reader.send(query()).await)?;
    if reader.is_delegated() {
        return Ok(());
    }
    match reader.gateway.call_here(query()).await {
        Reply::NotLeader { .. } => {
            let cause = "a group's replica is behind, busy, or on a node before 0.8.0";
            Err(Problem::because(Code::RaftUnavailable, cause))
        }
        reply => Ok(check(reply)?),
    }
}
