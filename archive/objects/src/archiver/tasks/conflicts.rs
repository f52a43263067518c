//! Removes sessions that were deleted or have expired from the archive's status. Their groups are
//! asked, since this node may have missed the deletion or may no longer be a member.

use std::time::Duration;

use model::api::Reply;
use model::ask::{ContextQuery, Query};
use model::context::Kind;
use model::error::Code;
use model::life::Life;

use super::STOP_POLL;
use crate::archiver::node::Node;

/// The time between two checks of the sessions with conflicts.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Checks the sessions with conflicts until the server stops.
pub(super) async fn dismiss_ended(node: &impl Node) {
    let mut next = node.now();
    while !node.is_stopping() {
        if next <= node.now() {
            for troubled in node.board().troubled() {
                if !node.is_stopping() && has_ended(node, &troubled.life).await {
                    node.board().dismiss(&troubled);
                }
            }
            next = node.now() + CHECK_INTERVAL;
        }
        node.sleep(STOP_POLL).await;
    }
}

/// Whether a life has surely ended. Each API finds only its own sessions, so all three are asked.
async fn has_ended(node: &impl Node, life: &Life) -> bool {
    let record = |kind| Query::Context(ContextQuery::Record(kind, life.session.clone()));
    let queries = [
        (Query::Session(life.session.clone()), Code::SessionNotFound),
        (record(Kind::Context), Code::ContextNotFound),
        (record(Kind::Conversation), Code::ConversationNotFound),
    ];
    for (query, not_found) in queries {
        let Reply::Refused(refusal) = node.call(life.ask(query)).await else { return false };
        if refusal.code != not_found {
            return refusal.code == Code::ResumeInvalidated;
        }
    }
    true
}
