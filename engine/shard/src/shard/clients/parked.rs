//! Requests that wait while their session is loaded from the disk. Requests for one id keep their
//! order, and count against the bounds of proposals.

use std::collections::BTreeSet;

use model::api::Watch;
use model::error::{Code, Refusal};
use model::ids::{Now, SessionId};
use model::limits::REQUEST_BYTES_PER_SHARD;

use crate::shard::clients::held::reserved;
use crate::shard::groups::group::Read;
use crate::shard::{GroupSlot, Shard};
use crate::state::residency::loading::Reach;
use crate::tables::Unread;

#[derive(Debug, Default)]
pub(crate) struct Parked {
    requests: Vec<(Read, Resume)>,
    ids: BTreeSet<SessionId>,
}

/// Where a request continues.
#[derive(Debug, Clone, Copy)]
pub(crate) enum Resume {
    Command,
    /// Its heartbeat round in the group of this slot is over.
    Answer(GroupSlot),
}

fn session_of(request: &Read) -> Option<&SessionId> {
    match request {
        Read::Request(_, request) => request.session(),
        Read::Tail(_, open) => Some(&open.session),
        Read::Watch(_, Watch::Context(_, id)) => Some(id),
        Read::Watch(..) => None,
    }
}

impl Shard {
    /// Loads a request's session, unless earlier requests wait for it.
    pub(crate) fn load_requested(
        &mut self,
        id: Option<&SessionId>,
        reach: Reach,
    ) -> Result<(), Unread> {
        match id {
            None => Ok(()),
            Some(id) if self.waiting.parked.ids.contains(id) => Err(Unread::Pending),
            Some(id) => self.machine.load(&mut self.pages, id.as_str(), reach),
        }
    }

    /// Returns a read if its session is in memory, and parks or refuses it otherwise.
    pub(crate) fn loaded(&mut self, slot: GroupSlot, read: Read) -> Option<Read> {
        let reach =
            if let Read::Request(_, request) = &read { Reach::of(request) } else { Reach::Bases };
        let Err(unread) = self.load_requested(session_of(&read), reach) else { return Some(read) };
        self.park(read, Resume::Answer(slot), unread);
        None
    }

    pub(crate) fn park(&mut self, request: Read, resume: Resume, unread: Unread) {
        let reserved = reserved(&request);
        let has_room = self.proposals.has_place()
            && self.proposals.bytes + reserved.bytes <= REQUEST_BYTES_PER_SHARD;
        let group = &self.groups[self.home_of(&request)];
        let refusal = match unread {
            Unread::Pending if has_room => {
                self.proposals.add(reserved);
                self.waiting.parked.ids.extend(session_of(&request).cloned());
                return self.waiting.parked.requests.push((request, resume));
            }
            Unread::Pending => Refusal::from(Code::EventStoreBackpressure),
            // The leader has its own copy.
            Unread::Damaged(_) if !group.node.status().role.leads() => {
                return self.redirect(request, group.leader());
            }
            Unread::Damaged(damage) => {
                Refusal::because(Code::ArchiveReadUnavailable, damage.to_string())
            }
        };
        self.refuse_read(request, refusal);
    }

    pub(crate) fn refuse_read(&mut self, request: Read, refusal: Refusal) {
        match request {
            Read::Request(ticket, _) => self.turn.replies.push((ticket, refusal.into())),
            Read::Tail(tail, _) | Read::Watch(tail, _) => {
                if self.tails.opened(tail) {
                    self.tails.refuse(tail, refusal.code);
                }
            }
        }
    }

    /// Has each request try again.
    pub(crate) fn resume_parked(&mut self, now: Now) {
        for (request, resume) in std::mem::take(&mut self.waiting.parked).requests {
            self.proposals.release(reserved(&request));
            let slot = self.home_of(&request);
            let group = &self.groups[slot];
            let has_state =
                group.is_hosted(self.options.cluster.own) && !group.replica.is_dropped();
            match resume {
                Resume::Answer(asked) if has_state => self.answer_read(asked, request, now),
                Resume::Answer(_) | Resume::Command => self.ask_again(slot, request, now),
            }
        }
    }
}
