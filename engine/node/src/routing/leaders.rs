//! Which nodes lead groups, as far as this core knows. It may be outdated; a node that does not
//! lead says so when it is asked.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::time::{Duration, Instant};

use model::cluster::{MemberId, NameTag};
use model::ids::GroupId;
use model::limits::LEADER_TERM_KEPT_MS;
use model::request::LeaderTerm;

/// The leader that was found in place of a silent node, if any, and the time of that lookup.
pub(crate) type FoundLeader = (Instant, Option<MemberId>);

#[derive(Debug, Default)]
pub(crate) struct Leaders {
    /// The node that last carried out a command of each group.
    known: RefCell<BTreeMap<GroupId, NameTag>>,
    found: RefCell<BTreeMap<GroupId, FoundLeader>>,
    /// The term that a node last reported for each group, and when.
    terms: RefCell<BTreeMap<GroupId, (NameTag, LeaderTerm, Instant)>>,
}

impl Leaders {
    /// The node that last carried out a command of a group.
    pub(crate) fn of(&self, group: GroupId) -> Option<NameTag> {
        self.known.borrow().get(&group).copied()
    }

    /// Notes that a node has carried out a command of a group.
    pub(crate) fn note(&self, group: GroupId, node: NameTag) {
        self.known.borrow_mut().insert(group, node);
    }

    /// Notes that a node does not lead a group, so that it is not asked first any more.
    pub(crate) fn forget(&self, group: GroupId, node: NameTag) {
        let mut known = self.known.borrow_mut();
        if known.get(&group) == Some(&node) {
            known.remove(&group);
        }
    }

    /// The term that a node has reported a moment ago.
    pub(crate) fn term_of(&self, group: GroupId, node: NameTag) -> Option<LeaderTerm> {
        let (leader, term, at) = *self.terms.borrow().get(&group)?;
        (leader == node && at.elapsed() < Duration::from_millis(LEADER_TERM_KEPT_MS))
            .then_some(term)
    }

    pub(crate) fn note_term(&self, group: GroupId, node: NameTag, term: LeaderTerm) {
        self.terms.borrow_mut().insert(group, (node, term, Instant::now()));
    }

    /// The result of the last lookup of a group's leader.
    pub(crate) fn found(&self, group: GroupId) -> Option<FoundLeader> {
        self.found.borrow().get(&group).copied()
    }

    /// Keeps the result of a lookup of a group's leader.
    pub(crate) fn note_found(&self, group: GroupId, found: FoundLeader) {
        self.found.borrow_mut().insert(group, found);
    }
}
