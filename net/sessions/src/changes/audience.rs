//! Which changes a listener gets, and the keys by which a change finds its listeners.

use model::api::SessionChange;
use model::command::Principal;
use model::fence::Creators;
use model::ids::SessionId;
use model::intent::is_private;

/// The sessions that a listener hears of.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Audience {
    /// Those of one tenant; `None` for all.
    pub tenant: Option<Box<str>>,
    /// Of those, the ones that certain principals made; `None` for all.
    pub creators: Option<Creators>,
    /// Of those, only these; empty for all.
    pub only: Vec<SessionId>,
}

/// What a change must have so that some listeners may get it.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(super) enum Interest {
    /// Any session, also one that no client sees.
    Any,
    /// Any session that clients see.
    Public,
    Tenant(Box<str>),
    /// A tenant, and the id of the session's creator.
    Creator(Box<str>, Box<str>),
    Session(SessionId),
}

impl Audience {
    /// What a change must have. Any change has at most one of these.
    pub(super) fn interests(&self) -> Vec<Interest> {
        if !self.only.is_empty() {
            return self.only.iter().cloned().map(Interest::Session).collect();
        }
        let Some(tenant) = &self.tenant else { return vec![Interest::Public] };
        let Some(creators) = &self.creators else { return vec![Interest::Tenant(tenant.clone())] };
        let ids = creators.others.iter().chain([&creators.id]);
        ids.map(|id| Interest::Creator(tenant.clone(), id.clone())).collect()
    }

    /// Whether it hears of a change that has one of its interests.
    pub(super) fn includes(&self, change: &SessionChange) -> bool {
        let creator = change.creator();
        self.tenant.as_ref().is_none_or(|tenant| *tenant == creator.tenant_id)
            && self.creators.as_ref().is_none_or(|creators| creators.has(creator))
    }
}

impl Interest {
    /// The interests that a change has.
    pub(super) fn of(change: &SessionChange) -> Vec<Interest> {
        if is_private(change.session().as_str()) {
            return vec![Interest::Any];
        }
        let Principal { tenant_id, id, .. } = change.creator();
        vec![
            Interest::Any,
            Interest::Public,
            Interest::Tenant(tenant_id.clone()),
            Interest::Creator(tenant_id.clone(), id.clone()),
            Interest::Session(change.session().clone()),
        ]
    }
}
