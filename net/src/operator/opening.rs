//! Keeps clients away from a new cluster until it has restored its archive. They would otherwise
//! learn that their chats do not exist, and take the ids that the restore needs.
//!
//! A cluster is closed if its id [says so](begins_closed), until the order `open`. Every node
//! learns both as it learns any cluster's id and orders. A data node records the order if the
//! archive is empty, and an operator or a restore does so otherwise.

use std::future::pending;
use std::sync::{Arc, Mutex, PoisonError};
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::archived::Ownership;
use model::call;
use model::cluster::{NodeName, begins_closed};
use model::error::{Code, Refusal};
use model::health::Cause;
use model::ids::ArchiveId;
use model::intent::{self, OperatorCommand};
use model::limits::ANSWER_SECONDS;
use node::{Gateway, NodeStatus};
use runtime::rt;
use serde_json::{Value, json};
use sessions::Notices;

use super::commands::say;
use super::{ArchiveState, Operator, ReceivedReport};

/// How long requests wait for the first look at the archive, so that a client which writes as soon
/// as the node is ready does not notice it.
const HOLD: Duration = Duration::from_secs(ANSWER_SECONDS - 2);
/// The time between two checks during [`HOLD`], and after it.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
const SLOW_POLL_INTERVAL: Duration = Duration::from_millis(500);
/// The time between two looks into an archive that is not known to be empty.
const LOOK_INTERVAL: Duration = Duration::from_secs(5);

/// Whether a node serves clients. Cheap to clone.
#[derive(Debug, Clone, Default)]
pub(super) struct Opening {
    begins_closed: bool,
    /// `None` while the first look at the archive is under way.
    obstacle: Arc<Mutex<Option<Obstacle>>>,
    notices: Notices,
}

/// Why a closed cluster does not open by itself.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Obstacle {
    Unrestored,
    Unreadable,
    OtherOwner,
    /// A claim is open, most data nodes have not found the same archive, or this is a router.
    Unconfirmed,
}

/// The last look into an archive.
#[derive(Debug, Clone, Copy)]
struct Look {
    archive: ArchiveId,
    /// Whether another server may have written to the archive since.
    has_rival: bool,
    /// `None` if the archive is empty.
    obstacle: Option<Obstacle>,
    at: Instant,
}

impl Operator {
    /// Sets the id of the node's cluster.
    #[must_use]
    pub fn with_cluster(self, cluster: u64) -> Operator {
        let opening = Opening { begins_closed: begins_closed(cluster), ..Opening::default() };
        let notices = opening.notices.clone();
        Operator { opening, ..self }.with_notices(Cause::NotOpened, notices)
    }

    /// Whether this node serves clients. A router follows its cluster even without an archive.
    pub(crate) fn is_open(&self, status: &NodeStatus) -> bool {
        !self.is_cluster_closed(status) || (self.archive.is_none() && !status.is_router())
    }

    /// Waits briefly until this node serves clients.
    ///
    /// # Errors
    /// `ClusterNotOpen`, or why the node cannot learn its cluster's orders.
    pub(crate) async fn await_open(&self, gateway: &Gateway) -> Result<(), Refusal> {
        let stopper = gateway.stopper();
        let status = stopper.status();
        let decided = async {
            while !self.is_open(status) {
                // Another node may have told an operator that the cluster is open.
                if let Some(obstacle) = self.opening.obstacle()
                    && knows_all_orders(gateway).await?
                    && !self.is_open(status)
                {
                    return Err(obstacle.refusal());
                }
                rt::sleep(POLL_INTERVAL).await;
            }
            Ok(())
        };
        match rt::timeout(HOLD, decided).await {
            Some(outcome) => outcome,
            None if status.is_up_to_date() => Err(Obstacle::Unconfirmed.refusal()),
            None => Err(Code::RaftUnavailable.into()),
        }
    }

    /// Holds what could put sessions into an empty archive before the node has seen it empty.
    pub(super) async fn await_first_look(&self, gateway: &Gateway) {
        let stopper = gateway.stopper();
        let looked = async {
            while !self.is_open(stopper.status()) && self.opening.obstacle().is_none() {
                rt::sleep(POLL_INTERVAL).await;
            }
        };
        rt::timeout(HOLD, looked).await;
    }

    /// The operator's command.
    pub(super) async fn open(&self, gateway: &Gateway) -> Result<Value, Refusal> {
        let is_closed = self.is_cluster_closed(gateway.stopper().status());
        // A node that has run 0.7.0 counts as open, although the cluster may lack the order.
        if self.opening.begins_closed {
            say(gateway, OperatorCommand::Open, None).await?;
            self.opening.publish(None);
        }
        Ok(json!({"opened": is_closed}))
    }

    fn is_cluster_closed(&self, status: &NodeStatus) -> bool {
        self.opening.begins_closed && !status.intent().is_opened()
    }
}

impl Opening {
    fn obstacle(&self) -> Option<Obstacle> {
        *self.obstacle.lock().unwrap_or_else(PoisonError::into_inner)
    }

    fn publish(&self, obstacle: Option<Obstacle>) {
        *self.obstacle.lock().unwrap_or_else(PoisonError::into_inner) = obstacle;
        let notice = obstacle
            .map(|it| format!("serves no clients yet, since its cluster is new: {}", it.advice()));
        if self.notices.set(Vec::from_iter(notice.clone()))
            && let Some(notice) = notice
        {
            tracing::warn!("this node {notice}");
        }
    }
}

impl Obstacle {
    /// Clients read this too, so it names no place and no session.
    fn advice(self) -> String {
        let finding = match self {
            Obstacle::Unrestored => "The archive has sessions that this cluster has not restored",
            Obstacle::Unreadable => "The archive cannot be read",
            Obstacle::OtherOwner => "Another cluster or server owns the archive",
            Obstacle::Unconfirmed => "The data nodes have not confirmed that the archive is empty",
        };
        format!(
            "check that the right volume is mounted, and that the archive's prefix is right. \
             {finding}. `starcite restore` restores its sessions, and `starcite ops open` serves \
             without them and erases nothing"
        )
    }

    fn refusal(self) -> Refusal {
        Refusal::because(Code::ClusterNotOpen, self.advice())
    }
}

/// Opens a closed cluster if its archive is empty, and reports why it stays closed otherwise.
pub(crate) async fn open_if_empty(gateway: Gateway, operator: Operator) {
    let stopper = gateway.stopper();
    let status = stopper.status();
    let opened = async {
        while operator.is_cluster_closed(status) {
            rt::sleep(POLL_INTERVAL).await;
        }
    };
    or(or(opened, gateway.stopped()), keep_checking(&gateway, &operator)).await;
    operator.opening.publish(None);
}

async fn keep_checking(gateway: &Gateway, operator: &Operator) {
    let stopper = gateway.stopper();
    let status = stopper.status();
    let (mut look, mut closed_since) = (None, None::<Instant>);
    loop {
        let archive = operator.archive.as_ref().map(|watch| watch.look());
        let obstacle = match &archive {
            Some(archive) => find_obstacle(operator, archive, &mut look).await,
            None => None,
        };

        // Until then, this may be an empty node of a cluster that is open.
        if status.is_up_to_date() {
            let may_open = obstacle.is_none()
                && !status.is_router()
                && do_most_nodes_use(gateway, operator, archive.as_ref()).await;
            if may_open && operator.open(gateway).await.is_ok() {
                // This node may be slow to apply the order, and must not repeat it meanwhile.
                return pending().await;
            }
            let is_held = closed_since.get_or_insert_with(Instant::now).elapsed() < HOLD;
            let shown = match obstacle.unwrap_or(Obstacle::Unconfirmed) {
                _ if operator.is_open(status) => None,
                Obstacle::Unconfirmed if is_held => None,
                obstacle => Some(obstacle),
            };
            operator.opening.publish(shown);
        }
        let is_slow = closed_since.is_some_and(|since| since.elapsed() >= HOLD);
        rt::sleep(if is_slow { SLOW_POLL_INTERVAL } else { POLL_INTERVAL }).await;
    }
}

/// `None` if the archive was empty before this cluster could write to it, and is this cluster's.
async fn find_obstacle(
    operator: &Operator,
    state: &ArchiveState,
    last: &mut Option<Look>,
) -> Option<Obstacle> {
    let undecided =
        if state.error.is_some() { Obstacle::Unreadable } else { Obstacle::Unconfirmed };
    let (Some(archive), Some(lookup)) = (state.id, &operator.archive_lookup) else {
        return Some(undecided);
    };
    let has_rival = match state.ownership {
        Ownership::Unknown | Ownership::Owner => false,
        Ownership::Claiming { .. } => true,
        Ownership::Rejected { .. } | Ownership::RejectedCopy { .. } => {
            *last = None;
            return Some(Obstacle::OtherOwner);
        }
    };

    // An empty archive stays so for this purpose, since an import may already be filling it.
    let is_current = |look: &Look| {
        (look.archive, look.has_rival) == (archive, has_rival)
            && (look.obstacle.is_none() || look.at.elapsed() < LOOK_INTERVAL)
    };
    if !last.as_ref().is_some_and(is_current) {
        let obstacle = match lookup.has_sessions().await {
            Ok(has_sessions) => has_sessions.then_some(Obstacle::Unrestored),
            Err(error) => {
                tracing::warn!(error, "cannot find out whether the archive is empty");
                Some(Obstacle::Unreadable)
            }
        };
        *last = Some(Look { archive, has_rival, obstacle, at: Instant::now() });
    }
    last.and_then(|look| look.obstacle).or((!state.owns(archive)).then_some(undecided))
}

/// Whether most data nodes have this archive, or none like this node. One node with a mistyped
/// prefix must not open the cluster.
async fn do_most_nodes_use(
    gateway: &Gateway,
    operator: &Operator,
    archive: Option<&ArchiveState>,
) -> bool {
    let own = &operator.config.cluster.own;
    let wanted = archive.map(|archive| archive.id.map(|id| id.to_string()));
    let nodes = operator.write(gateway.stopper().status());
    let mut missing = nodes.len() / 2;
    for node in nodes.iter().filter(|node| *node != own).map(NodeName::tag) {
        if missing == 0 {
            break;
        }
        let report = ReceivedReport::parse(&gateway.report_of(node).await.unwrap_or_default());
        if report.fields.archive.is_some_and(|archive| archive.map(|it| it.id) == wanted) {
            missing -= 1;
        }
    }
    missing == 0
}

async fn knows_all_orders(gateway: &Gateway) -> Result<bool, Refusal> {
    let row = call::found(gateway.request(call::session(intent::session())).await)?;
    Ok(row.is_none_or(|row| row.last_seq <= gateway.stopper().status().intent().seq()))
}
