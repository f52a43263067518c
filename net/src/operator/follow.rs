//! Replicates operators' commands to this node. They are events of a session that each node tails.
//! A cluster creates it at its first start, and a single node with its first command. Nodes include
//! the last seq they know in their heartbeats. So while there is no such session, a node asks only
//! when there is something new, and otherwise once in a long while.

use std::sync::Arc;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::api::{TailMessage, TailOpen};
use model::call;
use model::cluster::NodeName;
use model::error::{Code, Refusal};
use model::ids::Seq;
use model::intent::{self, Intent};
use model::limits::FORWARD_SECONDS;
use node::{Gateway, NodeStatus, SettingsFile};
use runtime::rt;
use sessions::auth::callers::Callers;

use super::Operator;

/// How often the heartbeats' seq is checked.
const POLL_INTERVAL: Duration = Duration::from_millis(100);
/// How long a node that knows of nothing new sends no request. The nodes that knew of a new command
/// may have died before they could report it.
const QUIET: Duration = Duration::from_secs(30);

/// The first and the longest timeout of a request. With a long timeout, an unreachable node that is
/// asked first would delay the readiness of a node that starts. On a slow network, a short one
/// would always expire.
const TIMEOUTS: [Duration; 2] = [Duration::from_millis(400), Duration::from_secs(FORWARD_SECONDS)];

/// Why tailing ended.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Ended {
    /// The session does not exist.
    Silence,
    /// The tail broke after it was open.
    Broken,
    /// No node answered.
    Unanswered,
}

/// Tails operators' commands until the node stops.
pub(crate) async fn follow(gateway: Gateway, operator: Operator, callers: Arc<Callers>) {
    let mut intent = gateway.stopper().status().intent();
    if operator.config.keeper.as_ref().is_some_and(SettingsFile::was_intact) {
        callers.confirm_orders();
    }
    let without_end = async {
        let mut timeout = TIMEOUTS[0];
        loop {
            let ended = listen(&gateway, &operator, &callers, &mut intent, timeout).await;
            timeout = match ended {
                Ended::Unanswered => (2 * timeout).min(TIMEOUTS[1]),
                Ended::Silence | Ended::Broken => TIMEOUTS[0],
            };
            rest(gateway.stopper().status(), ended).await;
        }
    };
    or(without_end, gateway.stopped()).await;
}

/// Waits until the next attempt makes sense.
async fn rest(status: &NodeStatus, ended: Ended) {
    let began = Instant::now();
    loop {
        rt::sleep(POLL_INTERVAL).await;
        if ended != Ended::Silence || status.is_behind() || QUIET <= began.elapsed() {
            return;
        }
    }
}

/// Tails operators' commands until the tail breaks, from the last known one on.
async fn listen(
    gateway: &Gateway,
    operator: &Operator,
    callers: &Callers,
    intent: &mut Intent,
    timeout: Duration,
) -> Ended {
    let stopper = gateway.stopper();
    let status = stopper.status();
    let report = |intent: &Intent, complete| {
        let write = intent.data_nodes(&operator.config.cluster.write);
        callers.apply(intent);
        if complete {
            callers.confirm_orders();
        }
        status.set_intent(intent, write, complete);
    };
    let Ok(last_seq) = find_session(gateway, timeout).await else { return Ended::Unanswered };
    let head = last_seq.unwrap_or(Seq(0));
    // With an empty copy, the next start accepts tokens without this request.
    if let Some(keeper) = &operator.config.keeper
        && head == Seq(0)
        && !callers.has_orders()
    {
        keeper.keep(intent);
    }
    report(intent, head <= intent.seq());
    if last_seq.is_none() {
        return Ended::Silence;
    }

    let open = TailOpen { session: intent::session(), cursor: intent.seq(), wants_payloads: false };
    let opened = rt::timeout(timeout, gateway.follow(open)).await;
    let Some(Ok(mut tail)) = opened else { return Ended::Unanswered };
    while let Some(message) = tail.next().await {
        let events = match message {
            TailMessage::Events { events, .. } => events,
            // This node has stored more commands than the cluster has: it continues after them.
            TailMessage::Gap(_) => continue,
            _ => return Ended::Broken,
        };
        let known = intent.seq();
        for event in events.iter().filter(|event| known < event.seq) {
            intent.take(event.seq, &event.json);
        }
        tail.written(events.iter().map(|event| event.json.len() as u64).sum());
        report(intent, head <= intent.seq());
        // The next start would trust a copy that ends before a revocation.
        if let Some(keeper) = operator.config.keeper.as_ref().filter(|_| callers.has_orders()) {
            keeper.keep(intent);
        }
        let join = |nodes: Vec<&str>| nodes.join(",");
        let write = intent.write(&operator.config.cluster.write);
        tracing::info!(
            seq = intent.seq().0,
            draining = join(intent.draining().keys().map(NodeName::as_str).collect()),
            data = join(write.iter().map(NodeName::as_str).collect()),
            preferred = intent.preferred().len(),
            groups = operator.groups(status),
            "operator settings applied"
        );
    }
    Ended::Broken
}

/// The last seq of the commands' session; `None` if it does not exist.
async fn find_session(gateway: &Gateway, timeout: Duration) -> Result<Option<Seq>, Refusal> {
    let read = async || -> Result<Option<Seq>, Refusal> {
        let row = rt::timeout(timeout, gateway.request(call::session(intent::session()))).await;
        Ok(call::found(row.ok_or(Code::RaftTimeout)?)?.map(|row| row.last_seq))
    };
    let last_seq = read().await?;
    if last_seq.is_some() || gateway.stopper().status().is_alone() {
        return Ok(last_seq);
    }

    // Without a tail, the others could miss a first revocation for `QUIET` if its node dies. Nodes
    // compete for the creation, and the next read shows whether any has succeeded.
    let _ = rt::timeout(timeout, gateway.request(intent::create())).await;
    read().await
}
