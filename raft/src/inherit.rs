//! Groups that are split from another one. An entry of the parent's log makes the child, whose
//! log begins after that entry, with the parent's members at that position.
//!
//! Until a node has applied that entry, its node of the child has no members and an empty log. It
//! cannot campaign. It may vote: every candidate holds all that the parent had committed, and this
//! node has acknowledged nothing else.

use std::sync::Arc;

use crate::membership::Membership;
use crate::message::{EntryId, Index, Snapshot, Term};
use crate::node::Node;

impl Node {
    /// Begins the log after the entry that split this group from its parent. The driver has the
    /// state as of that entry. It must have submitted the parent's entry for writing before
    /// anything that this node writes from here on.
    ///
    /// # Panics
    /// If the log is not empty.
    pub fn inherit(&mut self, start: &Snapshot) {
        assert!(self.log.last().index == Index(0), "a log begins once");
        self.wake();
        if self.term() < start.last.term {
            self.enter_term(start.last.term);
        }
        self.log.restore(start, false);
        self.restart_timer();
        self.check();
    }

    /// Commits the log up to an entry that the driver knows to be committed: it has applied the
    /// entry before, or a group exists that the entry has made. Returns whether the log holds it.
    pub fn commit_known(&mut self, entry: EntryId) -> bool {
        let holds = self.log.term_at(entry.index) == Some(entry.term);
        if holds {
            self.log.commit(entry.index);
        }
        self.check();
        holds
    }

    /// The members as of an entry that is in memory.
    pub fn membership_at(&self, index: Index) -> Arc<Membership> {
        Arc::clone(self.log.membership_at(index))
    }

    /// The term of an entry that is in memory, or of the one just before those.
    pub fn term_at(&self, index: Index) -> Option<Term> {
        self.log.term_at(index)
    }
}
