//! Checks that a request from another node is one that a correct node could have sent for its
//! clients. Shards do not rely on this check alone.

use model::api::{EventsPage, Follow, GroupsPage, List, Watch};
use model::ids::SessionId;
use model::limits::{
    BLOCKS_PER_REPLY, GROUPS_MAX, GROUPS_PAGE_MAX, LIST_LIMIT_MAX, PAGE_LIMIT_MAX,
};
use model::request::{ContextQuery, Query, Request, What};

pub(crate) fn is_sound(request: &Request) -> bool {
    let is_sound = match &request.what {
        What::Do(command) => command.is_sound() && !request.is_confirmed,
        What::See(query) => is_query(query),
    };
    // Only a sound command is sure to have a session.
    is_sound
        && request
            .session()
            .map_or(request.fence.is_none() && request.created_at.is_none(), is_named)
}

/// Whether a tail or watch may have this subject.
pub(crate) fn can_be_followed(what: &Follow) -> bool {
    match what {
        Follow::Events(open) | Follow::Confirmed(open) => is_named(&open.session),
        Follow::Changes(Watch::Group(range) | Watch::Activity(range)) => range.group.0 < GROUPS_MAX,
        Follow::Changes(Watch::Context(_, session))
        | Follow::ConfirmedChanges(Watch::Context(_, session)) => is_named(session),
        Follow::Delegated(read) => is_named(&read.session),
        Follow::ConfirmedChanges(Watch::Group(_) | Watch::Activity(_)) => false,
    }
}

fn is_named(session: &SessionId) -> bool {
    !session.as_str().is_empty()
}

fn is_query(query: &Query) -> bool {
    let is_page = |limit: u32| (1..=PAGE_LIMIT_MAX).contains(&limit);
    match query {
        Query::Session(_) | Query::Deletion(..) | Query::Sharers(_) | Query::Record(..) => true,
        Query::Redactions(_) | Query::Term(_) | Query::Attempt(..) => true,
        Query::Events(EventsPage { limit, .. }) => is_page(*limit),
        Query::EventsBefore(page) => is_page(page.limit),
        Query::Blocks(page) => (1..=BLOCKS_PER_REPLY).contains(&page.limit),
        Query::Context(ContextQuery::Record(..) | ContextQuery::Window(_)) => true,
        Query::Context(ContextQuery::Messages(_, page)) => is_page(page.limit),
        Query::Context(ContextQuery::Newest(_, page)) => is_page(page.limit),
        Query::AppendOutcome(sent) | Query::RunAppendOutcome(_, sent) => sent.dedupe.is_sound(),
        Query::List(List { limit, cursor, tenant, .. }) => {
            let is_empty = |text: &Option<Box<str>>| text.as_deref() == Some("");
            (1..=LIST_LIMIT_MAX).contains(limit) && !is_empty(cursor) && !is_empty(tenant)
        }
        Query::Groups(GroupsPage { first, count }) => {
            first.0 < GROUPS_MAX && (1..=GROUPS_PAGE_MAX).contains(count)
        }
        Query::Unarchived(_) | Query::Reconcile(_) => false,
    }
}
