//! Sends a core's messages over a connection that another core has dialed (see `sharing`).

use std::time::Duration;

use futures_lite::future::or;
use model::cluster::NodeName;
use model::limits::{PEER_BACKOFF_MS_MIN, PEER_BATCH_BYTES};
use node::{Gateway, Receiver};

use super::channel::within;
use super::frame::Lane;
use super::links::Core;
use super::queue::{Batched, shards_lane};
use super::sharing::{EncodedBatch, SharedConnection};

/// Cores that dial the same node connect within this time of each other.
const WAIT: Duration = Duration::from_millis(2 * PEER_BACKOFF_MS_MIN);

/// Uses the connection of the core `dialer` until it ends. Returns after a while if no core has
/// one.
pub(crate) async fn relay(core: &Core, name: &NodeName, lane: Lane, dialer: usize) {
    let opened = |dialer| core.common.dialed.opened(name, lane, core.gateway.core(), dialer);
    let Some(any) = within(WAIT, opened(None)).await else { return };
    // If the cluster has shrunk, `dialer` may still use the connection of a third core.
    let connection = within(WAIT, opened(Some(dialer))).await.unwrap_or(any);
    let (gateway, member) = (&core.gateway, connection.member);
    match shards_lane(lane) {
        Some(lane) => hand_over(gateway, gateway.peers().open(member, lane), &connection).await,
        None => hand_over(gateway, gateway.clients().open(member), &connection).await,
    }
}

async fn hand_over<M: Batched>(
    gateway: &Gateway,
    queue: Receiver<M>,
    connection: &SharedConnection,
) {
    let core = gateway.core();
    let sending = async {
        let mut batch = Vec::new();
        loop {
            queue.waiting().await;
            queue.take(PEER_BATCH_BYTES, &mut batch);
            let messages = batch.len();
            let mut body = Vec::new();
            M::encode(&batch, &mut body);
            batch.clear();
            connection.send(EncodedBatch { core, messages, body }).await;
        }
    };
    or(connection.closed(core), sending).await;
}
