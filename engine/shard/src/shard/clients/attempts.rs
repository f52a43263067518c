//! Commands that another node has [bound to a term](model::request::Attempt). The leader enforces
//! the bound, and any member reads the attempt's state from its log.

use model::api::Reply;
use model::command::{ArchivedCommand, decode};
use model::creation::ArchivedStart;
use model::ids::SessionId;
use model::limits::ATTEMPT_SEARCH_ENTRIES;
use model::request::{Attempt, AttemptState, LeaderTerm};
use raft::{Content, Entry, Index};

#[cfg(feature = "sabotage")]
use crate::base::sabotage::Sabotage;
use crate::shard::groups::group::Group;
use crate::shard::{GroupSlot, Shard};

impl Group {
    pub(crate) fn leader_term(&self) -> LeaderTerm {
        let status = self.node.status();
        LeaderTerm { group: self.id, term: status.term.0, committed: status.committed.0 }
    }

    /// Whether the next entry lies where a search for the attempt would find it.
    pub(super) fn admits_attempt(&self, attempt: &Attempt) -> bool {
        let LeaderTerm { group, term, committed } = attempt.bound_to;
        let status = self.node.status();
        group == self.id && term == status.term.0 && committed <= status.last.0
    }

    /// The applied entries that follow an attempt's index; `None` for each that is not searched.
    fn entries_since(&self, attempt: &Attempt) -> impl Iterator<Item = Option<&Entry>> {
        (attempt.bound_to.committed..self.applied().index.0).enumerate().map(|(place, before)| {
            let entry = self.node.committed_entry(Index(before + 1));
            entry.filter(|entry| !entry.is_stored() && place < ATTEMPT_SEARCH_ENTRIES)
        })
    }

    fn state_of_attempt(&self, attempt: &Attempt) -> AttemptState {
        for entry in self.entries_since(attempt) {
            let Some(entry) = entry else { return AttemptState::Forgotten };
            if attempt.bound_to.term < entry.term.0 {
                return AttemptState::Lost;
            }
            if payload(entry).is_some_and(|command| attempt.has_marked(command)) {
                return AttemptState::Committed;
            }
        }
        AttemptState::Open
    }
}

impl Shard {
    /// Needs no round of heartbeats: a command with an outdated term is never proposed.
    pub(super) fn term_of(&self, session: &SessionId) -> Reply {
        let group = &self.groups[self.home(session.as_str())];
        if group.shows_all() {
            Reply::Term(group.leader_term())
        } else {
            Reply::NotLeader { leader: group.leader() }
        }
    }

    /// Responds to a query for an attempt. Its session is loaded, and now belongs to the group of
    /// `slot`, which may be a child of the attempt's group.
    pub(super) fn find_attempt(
        &self,
        slot: GroupSlot,
        session: &SessionId,
        attempt: &Attempt,
    ) -> Reply {
        let id = attempt.bound_to.group;
        let group = self.options.has(id).then(|| self.groups.get(self.slot_of(id))).flatten();
        let Some(group) = group else { return Reply::Attempt(AttemptState::Forgotten) };
        let state = group.state_of_attempt(attempt);
        #[cfg(feature = "sabotage")]
        if self.options.sabotage == Some(Sabotage::ResendBeforeTermEnds)
            && state == AttemptState::Open
        {
            return Reply::Attempt(AttemptState::Lost);
        }
        match state {
            AttemptState::Committed => {
                self.created_by(group, session, attempt).unwrap_or(Reply::Attempt(state))
            }
            // The leader may have kept more entries.
            AttemptState::Forgotten if !self.groups[slot].shows_all() => {
                Reply::NotLeader { leader: self.groups[slot].leader() }
            }
            AttemptState::Open | AttemptState::Lost | AttemptState::Forgotten => {
                Reply::Attempt(state)
            }
        }
    }

    /// The session's row, if it has the time of the attempt's creation and of no other. Of two
    /// clients that create one id, only one may be told that it succeeded.
    fn created_by(&self, group: &Group, id: &SessionId, attempt: &Attempt) -> Option<Reply> {
        let session = self.machine.sessions.get(self.machine.find(id.as_str(), None)?);
        let has_its_time = |bytes: &&[u8]| {
            let Ok(ArchivedCommand::CreateSession(new)) = decode(bytes) else { return false };
            let ArchivedStart::Empty(create) = &new.start else { return false };
            create.session.as_str() == id.as_str() && create.at.to_native() == session.created_at.0
        };
        let entries = group.entries_since(attempt).map_while(|entry| entry);
        let mut creations = entries.filter_map(payload).filter(has_its_time);
        let is_only = attempt.has_marked(creations.next()?) && creations.next().is_none();
        is_only.then(|| Reply::Session(Box::new(session.row(id.as_str()))))
    }
}

fn payload(entry: &Entry) -> Option<&[u8]> {
    match &entry.content {
        Content::Command(payload) => Some(&payload[..]),
        Content::NoOp | Content::Membership(_) | Content::Stored { .. } => None,
    }
}
