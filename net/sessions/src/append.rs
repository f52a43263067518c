//! Sends appends to their shards, and counts them.

use std::future::poll_fn;
use std::pin::Pin;
use std::task::{Poll, ready};

use http::{Problem, body};
use model::api::Appended;
use model::call::{Call, FromReply, IntoCall};
use model::ids::Micros;
use model::limits::{BODY_BYTES_MAX, RECORD_BYTES_MAX};
use runtime::rt;

use crate::client::Client;
use crate::event;
use crate::meters::Operation;
use crate::meters::tenants::TenantMeters;

/// Appends a batch that the server has put together. With `created_at`, only the session that was
/// created then takes it.
pub async fn append_batch(
    client: &Client<'_>,
    parsed: event::ParsedBatch,
    created_at: Option<Micros>,
) -> Result<Vec<Appended>, Problem> {
    let event::ParsedBatch { batch, payload_bytes } = parsed;
    let outcome = ask(client, batch.of_life(created_at)).await;
    client.meters().ingested(Operation::AppendEvent, &outcome);
    let receipts = outcome?;
    count_all(client, &receipts, &payload_bytes);
    Ok(receipts)
}

/// Sends an append to its shard at once, so that no future holds the command. Measures how long the
/// reply takes.
#[inline]
pub fn ask<R: FromReply>(
    client: &Client<'_>,
    call: Call<R>,
) -> impl Future<Output = Result<R, Problem>> + Unpin {
    let asked = rt::poll_began();
    // Field names of a form are longer as JSON, and are stored twice.
    let fits = call.bytes() <= RECORD_BYTES_MAX;
    let mut call = if fits { Some(client.start(call)) } else { None };
    poll_fn(move |cx| {
        let Some(call) = &mut call else {
            return Poll::Ready(Err(body::too_large(BODY_BYTES_MAX)));
        };
        let answer = ready!(Pin::new(call).poll(cx));
        client.shared.meters.append_answered(&answer, rt::poll_began() - asked);
        Poll::Ready(answer)
    })
}

pub fn count_all(client: &Client<'_>, receipts: &[Appended], payload_bytes: &[usize]) {
    let meters = client.meters();
    for (appended, bytes) in receipts.iter().zip(payload_bytes) {
        count(&meters, appended, *bytes);
    }
}

#[inline]
pub fn count(meters: &TenantMeters, appended: &Appended, payload_bytes: usize) {
    if !appended.deduped {
        meters.appended(payload_bytes);
    }
}
