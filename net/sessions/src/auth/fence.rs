//! Restricts lists to the sessions that the caller may reach. All other requests carry the caller's
//! fence to the shard that holds the session.

use model::api::{List, ListOrder, Reply, SessionRow, Visibility};
use model::call;
use model::doubling::RangeSet;
use model::fence::Fence;
use model::ids::SessionId;
use model::json::has_members;
use model::request::Query;
use node::Gateway;

/// Lists the sessions within a fence. If the token is limited to certain sessions, which are
/// ordered by id, lists only those.
pub(super) async fn list(
    gateway: &Gateway,
    fence: &Fence,
    only: &[SessionId],
    list: List,
) -> Reply {
    if !only.is_empty() {
        return some(gateway, fence, only, list).await;
    }
    // A filter by owner only narrows the caller's reach.
    let creators = match (list.creators, &fence.creators) {
        (Some(owner), Some(reached)) if !reached.includes(&owner) => return page(Vec::new(), 0),
        (Some(owner), _) => Some(owner),
        (None, reached) => reached.clone().map(Box::new),
    };
    // The shards leave out what the caller does not reach.
    let tenant = Some(fence.tenant_id.clone());
    gateway.call(Query::List(List { tenant, creators, ..list })).await
}

async fn some(gateway: &Gateway, fence: &Fence, only: &[SessionId], list: List) -> Reply {
    let limit = list.limit as usize;
    let mut found: Vec<SessionRow> = Vec::new();
    for session in only {
        match call::found(gateway.request(call::session(session.clone())).await) {
            Ok(Some(row)) if fence.admits(&row.creator).is_ok() && shows(&list, &row) => {
                found.push(*row);
            }
            Ok(_) => {}
            Err(refusal) => return refusal.into(),
        }
        if limit < found.len() && list.order == ListOrder::ById {
            break;
        }
    }
    found.sort_by(|a, b| list.order.compare(a, b));
    page(found, limit)
}

/// Cuts the rows to `limit`; there may be one more.
fn page(mut rows: Vec<SessionRow>, limit: usize) -> Reply {
    let more = limit < rows.len();
    rows.truncate(limit);
    Reply::Sessions { rows, more, groups: RangeSet::default() }
}

/// Whether a session matches a list's filters.
fn shows(list: &List, row: &SessionRow) -> bool {
    let visible = match list.visibility {
        Visibility::Active => !row.hidden,
        Visibility::Hidden => row.hidden,
        Visibility::All | Visibility::WithExpired => true,
    };
    let is_after_cursor = match &list.order {
        ListOrder::Recent(Some(place)) => place.is_before(row.active_at(), row.id.as_str()),
        ListOrder::Recent(None) => true,
        ListOrder::ById => list.cursor.as_deref().is_none_or(|cursor| cursor < row.id.as_str()),
    };
    let is_fork = list
        .forked_from
        .as_ref()
        .is_none_or(|origin| row.forked_from.as_ref().is_some_and(|from| from.session == *origin));
    let is_owned = list.creators.as_ref().is_none_or(|owner| owner.has(&row.creator));
    visible && is_after_cursor && is_fork && is_owned && has_members(&row.metadata, &list.metadata)
}
