//! Records that all nodes speak the newest peer protocol. From then on the cluster uses the new
//! forms, and refuses older nodes. A new cluster does not wait for its routers: none has served it
//! yet, so the record locks out no node that clients depend on.

use std::sync::atomic::Ordering;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::cluster::{NodeName, PEER_PROTOCOLS};
use model::error::{Code, Refusal};
use model::intent::OperatorCommand;
use node::Gateway;
use runtime::rt;

use super::commands::say;
use super::{CONNECTED, Operator, Startup, names};

/// The pause between checks.
const PAUSE: Duration = Duration::from_millis(200);
/// How long a request waits for the record, which follows a moment after the last node connects.
const RECORD_TIMEOUT: Duration = Duration::from_secs(2);

/// Runs until the cluster has the record. Every node tries, since any of them may have missed it.
pub(crate) async fn record_upgrade(gateway: Gateway, operator: Operator) {
    let (stopper, newest) = (gateway.stopper(), PEER_PROTOCOLS.1);
    let status = stopper.status();
    let record = async {
        let mut logged: Vec<NodeName> = Vec::new();
        while status.protocol() < newest {
            let awaited = operator.awaited_nodes(&gateway, newest);
            if status.is_up_to_date() && awaited.is_empty() {
                // The condition lets one node win, and notices a node that was added meanwhile.
                let (upgraded, seq) = (OperatorCommand::Upgraded(newest), status.intent().seq());
                if let Err(refusal) = say(&gateway, upgraded, Some(seq)).await {
                    tracing::debug!(cause = refusal.code.name(), "upgrade not recorded yet");
                }
            } else if !awaited.is_empty() && awaited != logged && CONNECTED <= status.uptime() {
                let nodes = operator.describe_awaited(&gateway, &awaited);
                tracing::info!(nodes, "the upgrade waits for nodes");
                logged = awaited;
            }
            rt::sleep(PAUSE).await;
        }
    };
    or(record, gateway.stopped()).await;
}

impl Operator {
    /// Waits a moment for the cluster to record a peer protocol.
    ///
    /// # Errors
    /// `ClusterUpgrading`, which names the nodes that the record waits for, and ends with `advice`.
    pub(super) async fn require_protocol(
        &self,
        gateway: &Gateway,
        protocol: u16,
        advice: &str,
    ) -> Result<(), Refusal> {
        let began = Instant::now();
        while gateway.protocol() < protocol {
            if RECORD_TIMEOUT <= began.elapsed() || gateway.hears_older_node(protocol) {
                let awaited = self.awaited_nodes(gateway, protocol);
                let text = if awaited.is_empty() {
                    "The cluster has not recorded its version yet; retry in a moment".to_owned()
                } else {
                    let nodes = self.describe_awaited(gateway, &awaited);
                    format!("The cluster's upgrade waits for nodes ({nodes}); {advice}")
                };
                return Err(Refusal { message: text.into(), ..Code::ClusterUpgrading.into() });
            }
            rt::sleep(PAUSE).await;
        }
        Ok(())
    }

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

    /// The nodes that keep the cluster from recording a peer protocol. A cluster is new for the
    /// processes that have founded it, until they hear an older node.
    fn awaited_nodes(&self, gateway: &Gateway, protocol: u16) -> Vec<NodeName> {
        if gateway.hears_older_node(protocol) {
            self.has_heard_older_node.store(true, Ordering::Relaxed);
        }
        let is_new = self.startup() == Startup::Founding
            && !self.has_heard_older_node.load(Ordering::Relaxed);

        let mut nodes = self.nodes_lacking(gateway, protocol);
        if is_new {
            let data_nodes = self.write(gateway.stopper().status());
            nodes.retain(|node| data_nodes.contains(node));
        }
        nodes
    }

    /// Lists awaited nodes by cause, as in `older version: a, b; not connected: c`.
    fn describe_awaited(&self, gateway: &Gateway, awaited: &[NodeName]) -> String {
        let connected = self.connected(gateway);
        let (older, absent): (Vec<NodeName>, Vec<NodeName>) =
            awaited.iter().cloned().partition(|node| connected.contains_key(node));

        let mut causes = Vec::new();
        for (cause, nodes) in [("older version", older), ("not connected", absent)] {
            if !nodes.is_empty() {
                causes.push(format!("{cause}: {}", names(&nodes).join(", ")));
            }
        }
        causes.join("; ")
    }
}
