//! Records where this node stands. All nodes place the copies of a group by the recorded zones, and
//! so alike.

use std::time::Duration;

use futures_lite::future::or;
use model::intent::OperatorCommand;
use node::Gateway;
use runtime::rt;

use super::Operator;
use super::commands::say;

/// The pause between attempts.
const PAUSE: Duration = Duration::from_secs(1);

/// Records this node's zone, if the cluster knows another one or none.
pub(crate) async fn record_zone(gateway: Gateway, operator: Operator) {
    let cluster = &operator.config.cluster;
    let record = async {
        loop {
            rt::sleep(PAUSE).await;
            let stopper = gateway.stopper();
            let status = stopper.status();
            if !status.is_up_to_date() {
                continue;
            }
            if status.intent().zone(&cluster.own) == cluster.zone.as_deref() {
                return;
            }
            let zone = OperatorCommand::Zone(cluster.own.clone(), cluster.zone.clone());
            if let Err(refusal) = say(&gateway, zone, None).await {
                tracing::warn!(cause = refusal.code.name(), "zone not recorded yet");
            }
        }
    };
    if !cluster.is_alone() {
        or(record, gateway.stopped()).await;
    }
}
