//! Records that all nodes speak the newest peer protocol. From then on the cluster uses the new
//! forms, and refuses older nodes.

use std::time::Duration;

use futures_lite::future::or;
use model::cluster::{NodeName, PEER_PROTOCOLS};
use model::intent::OperatorCommand;
use node::Gateway;
use runtime::rt;

use super::Operator;
use super::commands::say;

/// The pause between checks. A request that needs the new protocol waits for two seconds.
const PAUSE: Duration = Duration::from_millis(200);

/// Runs until the cluster has the record. Every node tries, since any of them may have missed it.
pub(crate) async fn record_upgrade(gateway: Gateway, operator: Operator) {
    let (stopper, newest) = (gateway.stopper(), PEER_PROTOCOLS.1);
    let status = stopper.status();
    let record = async {
        while status.protocol() < newest {
            if status.is_up_to_date() && operator.nodes_lacking(&gateway, newest).is_empty() {
                // The condition lets one node win, and notices a node that was added meanwhile.
                let (upgraded, seq) = (OperatorCommand::Upgraded(newest), status.intent().seq());
                if let Err(refusal) = say(&gateway, upgraded, Some(seq)).await {
                    tracing::debug!(cause = refusal.code.name(), "upgrade not recorded yet");
                }
            }
            rt::sleep(PAUSE).await;
        }
    };
    or(record, gateway.stopped()).await;
}

impl Operator {
    /// The nodes, routers included, that are not connected or do not speak a peer protocol.
    pub(super) fn nodes_lacking(&self, gateway: &Gateway, protocol: u16) -> Vec<NodeName> {
        let stopper = gateway.stopper();
        let mut nodes = self.known(stopper.status());
        nodes.retain(|node| {
            !self.is_gone(stopper.status(), node)
                && !gateway.all_speak(std::slice::from_ref(node), protocol)
        });
        nodes
    }
}
