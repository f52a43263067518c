//! Routes the reads that other nodes delegate to the APIs that know their steps.

use std::rc::Rc;

use http::Problem;
use model::error::Code;
use model::json::Json;
use node::{Delegated, Gateway};
use serde::Deserialize;
use sessions::client::{DECLINED, ReadKind, ReadParams, Reader};
use sessions::session::tail::TailRequest;

use crate::contexts::reads::{MessagesRequest, open_stream};
use crate::contexts::search::SearchRequest;
use crate::native::runs::stream::RunRequest;
use crate::native::{events, last_events};
use crate::openai::ItemIndexes;
use crate::openai::conversation::ItemsRequest;
use crate::streams::read::steps::StreamRequest;

pub(crate) fn serve(gateway: &Gateway, indexes: Rc<ItemIndexes>) {
    gateway.serve_reads_with(move |gateway, read, confirmation| {
        let indexes = Rc::clone(&indexes);
        Box::pin(async move {
            let reader = Reader::delegated(&gateway, read.fence.as_ref(), confirmation);
            route(&reader, &read.request, &indexes).await.map_err(|problem| problem.refusal())
        })
    });
}

async fn route(
    reader: &Reader<'_>,
    request: &str,
    indexes: &ItemIndexes,
) -> Result<Delegated, Problem> {
    let (kind, json): (ReadKind, Json<'_>) = parse(request)?;
    let json = json.text();
    Ok(match kind {
        ReadKind::Events => {
            let params: ReadParams = parse(json)?;
            let query = params.replay(sessions::session::events)?;
            events::read_page(reader, query, &params).await?.encode()
        }
        ReadKind::LastEvent => last_events::read_one(reader, parse(json)?).await?.encode(),
        ReadKind::Tail => parse::<TailRequest>(json)?.open(reader).await?.encode(),
        ReadKind::Run => parse::<RunRequest>(json)?.open(reader).await?.encode(),
        ReadKind::Stream => parse::<StreamRequest>(json)?.read(reader).await?.encode(),
        ReadKind::Items => parse::<ItemsRequest>(json)?.read(reader, indexes).await?.encode(),
        ReadKind::Messages => parse::<MessagesRequest>(json)?.read(reader).await?.encode(),
        ReadKind::ContextStream => open_stream(reader, parse(json)?).await?.encode(),
        ReadKind::ContextSearch => parse::<SearchRequest>(json)?.read(reader).await?.encode(),
    })
}

fn parse<'a, T: Deserialize<'a>>(json: &'a str) -> Result<T, Code> {
    serde_json::from_str(json).map_err(|_| DECLINED)
}
