//! A page of events as its response has it. A node without a replica lets a replica render it, so
//! the page takes one request between them, and the events that its view hides do not travel.

use std::cell::Cell;
use std::pin::Pin;

use http::{Params, Problem};
use model::api::{RenderedPage, Reply};
use model::cluster::PROTOCOL_7;
use model::error::{Code, Refusal};
use model::fence::Fence;
use model::ids::SessionId;
use model::request::{Query, Request, What};
use node::{Confirmation, Gateway};
use serde_json::Value;

use crate::client::{AsksShards, Client};
use crate::events_page::PageQuery;
use crate::{render, session};

/// Reads the page that a client's parameters name.
///
/// # Errors
/// An invalid parameter, or the shard's refusal.
pub async fn read(
    client: &Client<'_>,
    id: SessionId,
    mut params: Params,
) -> Result<RenderedPage, Problem> {
    let query = session::events(&params)?;
    if !client.has_replica(&id) && PROTOCOL_7 <= client.shared.gateway.protocol() {
        // The fence stands for the token, which must not leave this node.
        params.remove("access_token");
        let request = Query::Page(id.clone(), Value::from(params).to_string().into());
        match client.send(request.into(), None).await.into_result::<Box<RenderedPage>>() {
            Err(refusal) if refusal.code == Code::EventStoreBackpressure => {}
            page => return Ok(*page?),
        }
    }
    read_in_steps(client, id, query).await
}

/// Answers another node's [`Query::Page`].
pub fn serve(gateway: &Gateway, request: Request) -> Pin<Box<dyn Future<Output = Reply> + '_>> {
    let Request { fence, what: What::See(Query::Page(id, params)), .. } = request else {
        unreachable!("the gateway passes only pages");
    };
    Box::pin(async move {
        let Some(query) =
            serde_json::from_str(&params).ok().and_then(|it| session::events(&it).ok())
        else {
            // The other node has accepted these parameters, so it may run a later version.
            return Refusal::from(Code::EventStoreBackpressure).into();
        };
        let replica =
            Replica { gateway, fence, is_confirmed: Cell::new(false), redirect: Cell::new(None) };
        match read_in_steps(&replica, id, query).await {
            Ok(page) => Reply::Page(Box::new(page)),
            Err(problem) => replica.redirect.take().unwrap_or_else(|| problem.refusal().into()),
        }
    })
}

async fn read_in_steps(
    shards: &impl AsksShards,
    id: SessionId,
    query: PageQuery,
) -> Result<RenderedPage, Problem> {
    let (page, life) = query.read(shards, id).await?;
    Ok(RenderedPage { body: render::events(&page), created_at: life.created_at })
}

/// Asks only this node's shard, on behalf of another node's client. That node looks for another
/// replica itself, since it may reach more of them.
struct Replica<'a> {
    gateway: &'a Gateway,
    fence: Option<Box<Fence>>,
    is_confirmed: Cell<bool>,
    redirect: Cell<Option<Reply>>,
}

impl AsksShards for Replica<'_> {
    async fn send(&self, query: Request, _: Option<&Confirmation>) -> Reply {
        let (fence, is_confirmed) = (self.fence.clone(), self.is_confirmed.take());
        let reply = self.gateway.call_here(Request { fence, is_confirmed, ..query }).await;
        if matches!(reply, Reply::NotLeader { .. }) {
            self.redirect.set(Some(reply));
            return Refusal::from(Code::RaftUnavailable).into();
        }
        self.is_confirmed.set(!matches!(reply, Reply::Refused(_)));
        reply
    }

    fn has_replica(&self, _: &SessionId) -> bool {
        true
    }
}
