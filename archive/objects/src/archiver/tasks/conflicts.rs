//! Removes sessions that were deleted or have expired from the archive's status. Their groups are
//! asked, since this node may have missed the deletion or may no longer be a member.

use std::time::Duration;

use model::api::Reply;
use model::context::Kind;
use model::error::Code;
use model::life::Life;
use model::request::{ContextQuery, Query};

use crate::archiver::node::Node;

/// The time between two checks of the sessions with conflicts.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

pub(super) async fn dismiss_ended(node: &impl Node) {
    let board = node.board();
    loop {
        board
            .wait_until(|| board.has_probably_deleted() || !board.failing_sessions().is_empty())
            .await;
        node.sleep(CHECK_INTERVAL).await;
        for session in board.take_probably_deleted() {
            if !has_ended(node, &session.life).await {
                board.is_unreadable(&session);
            }
        }
        for session in board.failing_sessions() {
            if has_ended(node, &session.life).await {
                board.dismiss(&session);
            }
        }
    }
}

/// Whether an incarnation has surely ended. Each API finds only its own sessions, so all three are
/// asked.
async fn has_ended(node: &impl Node, incarnation: &Life) -> bool {
    let record = |kind| Query::Context(ContextQuery::Record(kind, incarnation.session.clone()));
    let queries = [
        (Query::Session(incarnation.session.clone()), Code::SessionNotFound),
        (record(Kind::Context), Code::ContextNotFound),
        (record(Kind::Conversation), Code::ConversationNotFound),
    ];
    for (query, not_found) in queries {
        let Reply::Refused(refusal) = node.call(incarnation.ask(query)).await else { return false };
        if refusal.code != not_found {
            return refusal.code == Code::ResumeInvalidated;
        }
    }
    true
}
