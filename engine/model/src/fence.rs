//! A fence: the sessions that a client reaches. It goes with each request to the shard that holds
//! the session, which compares it with the session's present tenant and creator. So no node caches
//! the owner of a session.

use rkyv::{Archive, Deserialize, Serialize};

use crate::command::Principal;
use crate::error::Code;

/// The sessions that a caller reaches.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Fence {
    pub tenant_id: Box<str>,
    /// Of those, only sessions that certain principals created; `None` for all.
    pub creators: Option<Creators>,
}

/// Principals of one tenant whose sessions a client reaches.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Creators {
    /// The type of the client's own principal.
    pub kind: Box<str>,
    /// The id of the client's own principal.
    pub id: Box<str>,
    /// The ids of other principals, of any type.
    pub others: Vec<Box<str>>,
}

impl Fence {
    pub fn tenant(tenant_id: &str) -> Fence {
        Fence { tenant_id: tenant_id.into(), creators: None }
    }

    /// Checks that a session with this creator is within the fence.
    ///
    /// # Errors
    /// `ForbiddenTenant` or `ForbiddenSession`.
    pub fn admits(&self, creator: &Principal) -> Result<(), Code> {
        if self.tenant_id != creator.tenant_id {
            return Err(Code::ForbiddenTenant);
        }
        let is_reached = self.creators.as_ref().is_none_or(|creators| creators.has(creator));
        if is_reached { Ok(()) } else { Err(Code::ForbiddenSession) }
    }

    /// About how many bytes of memory it uses.
    pub fn bytes(&self) -> usize {
        self.tenant_id.len() + self.creators.as_ref().map_or(0, Creators::bytes)
    }
}

impl Creators {
    /// What [`Creators::owner`] accepts.
    pub const OWNER_RULE: &str = "`user:ID`, `agent:ID` or `service:ID`";

    /// Parses one principal, written as `TYPE:ID`.
    pub fn owner(text: &str) -> Option<Creators> {
        let (kind, id) = text.split_once(':')?;
        (matches!(kind, "user" | "agent" | "service") && !id.is_empty()).then(|| Creators {
            kind: kind.into(),
            id: id.into(),
            others: Vec::new(),
        })
    }

    /// Whether all principals of `inner` are among these.
    pub fn includes(&self, inner: &Creators) -> bool {
        let is_own = self.kind == inner.kind && self.id == inner.id;
        (is_own || self.others.contains(&inner.id))
            && inner.others.iter().all(|id| self.others.contains(id))
    }

    pub fn has(&self, creator: &Principal) -> bool {
        let is_own = self.kind == creator.kind && self.id == creator.id;
        is_own || self.others.contains(&creator.id)
    }

    /// Roughly what they hold in memory.
    pub fn bytes(&self) -> usize {
        let others = self.others.iter().map(|id| id.len() + size_of::<Box<str>>());
        self.kind.len() + self.id.len() + others.sum::<usize>()
    }
}
