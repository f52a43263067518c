//! Removes sessions that were deleted or have expired from the archive's status. Their groups are
//! asked, since this node may have missed the deletion or may no longer be a member.

use std::time::{Duration, Instant};

use archive::Archiver;
use model::api::Reply;
use model::ask::{ContextQuery, Query};
use model::context::Kind;
use model::error::Code;
use model::life::Life;
use node::Gateway;
use runtime::rt;

use super::STOP_POLL;

/// The time between two checks of the sessions with conflicts.
const CHECK_INTERVAL: Duration = Duration::from_secs(2);

/// Checks the sessions with conflicts until the server stops.
pub(super) async fn dismiss_ended(gateway: Gateway, archiver: Archiver) {
    let mut next = Instant::now();
    while !gateway.stopping() {
        if next <= Instant::now() {
            for troubled in archiver.troubled() {
                if !gateway.stopping() && has_ended(&gateway, &troubled.life).await {
                    archiver.dismiss(&troubled);
                }
            }
            next = Instant::now() + CHECK_INTERVAL;
        }
        rt::sleep(STOP_POLL).await;
    }
}

/// Whether a life has surely ended. Each API finds only its own sessions, so all three are asked.
async fn has_ended(gateway: &Gateway, life: &Life) -> bool {
    let record = |kind| Query::Context(ContextQuery::Record(kind, life.session.clone()));
    let queries = [
        (Query::Session(life.session.clone()), Code::SessionNotFound),
        (record(Kind::Context), Code::ContextNotFound),
        (record(Kind::Conversation), Code::ConversationNotFound),
    ];
    for (query, not_found) in queries {
        let Reply::Refused(refusal) = gateway.call(life.ask(query)).await else { return false };
        if refusal.code != not_found {
            return refusal.code == Code::ResumeInvalidated;
        }
    }
    true
}
