//! Sends a core's messages over a connection that another core has dialed (see `sharing`).

use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::cluster::NodeName;
use model::limits::{PEER_BACKOFF_MS_MAX, PEER_BACKOFF_MS_MIN, PEER_BATCH_BYTES};
use node::Receiver;
use runtime::rt;

use super::frame::Lane;
use super::links::Core;
use super::queue::{Batched, shards_lane};
use super::sharing::{EncodedBatch, SharedConnection};

/// Uses the connection of the core `dialer` until it ends. Returns after a while if there is none.
pub(crate) async fn relay(core: &Core, name: &NodeName, lane: Lane, dialer: usize) {
    let until = Instant::now() + Duration::from_millis(PEER_BACKOFF_MS_MAX);
    let mut connection = core.common.dialed.find(name, lane, Some(dialer));
    while connection.is_none() && Instant::now() < until {
        rt::sleep(Duration::from_millis(PEER_BACKOFF_MS_MIN)).await;
        connection = core.common.dialed.find(name, lane, Some(dialer));
    }
    // If the cluster has shrunk, `dialer` may still use the connection of a third core.
    let Some(connection) = connection.or_else(|| core.common.dialed.find(name, lane, None)) else {
        return;
    };
    let (gateway, member) = (&core.gateway, connection.member);
    match shards_lane(lane) {
        Some(lane) => {
            hand_over(gateway.core(), gateway.peers().open(member, lane), &connection).await
        }
        None => hand_over(gateway.core(), gateway.clients().open(member), &connection).await,
    }
}

async fn hand_over<M: Batched>(core: usize, queue: Receiver<M>, connection: &SharedConnection) {
    let sending = async {
        let mut batch = Vec::new();
        loop {
            queue.waiting().await;
            queue.take(PEER_BATCH_BYTES, &mut batch);
            let (messages, mut body) = (batch.len(), Vec::new());
            M::encode(connection.protocol, &batch, &mut body);
            batch.clear();
            connection.send(EncodedBatch { core, messages, body }).await;
        }
    };
    or(connection.closed(core), sending).await;
}
