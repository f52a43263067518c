//! Gives up a record that a single node cannot read, so that its session can be deleted or
//! restored. The log has no entry for that. Until a checkpoint has the change, a start would find
//! the damaged record again, so its group takes no command.

use model::error::{Code, Refusal};
use model::ids::{Now, SessionId};
use model::reconcile::Remedy;

use crate::files::file_set::Barrier;
use crate::shard::{GroupSlot, Shard};
use crate::state::residency::loading::StoredFork;
use crate::state::session::Session;
use crate::tables::Unread;

/// A remedy that waits for its checkpoint.
#[derive(Debug)]
pub(crate) struct Discarding {
    session: SessionId,
    /// The slot of its group.
    pub(super) slot: GroupSlot,
    barrier: Barrier,
}

/// `Ok(None)` while pages are being read.
fn if_read<T>(outcome: Result<T, Unread>) -> Result<Option<T>, Refusal> {
    match outcome {
        Ok(value) => Ok(Some(value)),
        Err(Unread::Pending) => Ok(None),
        Err(Unread::Damaged(damage)) => Err(damage.refusal()),
    }
}

impl Shard {
    /// Whether a group takes no command for now.
    pub(crate) fn is_discarding(&self, slot: GroupSlot) -> bool {
        self.queries.discarding.as_ref().is_some_and(|discarding| discarding.slot == slot)
    }

    /// Takes the next step of a request. Returns whether it is complete.
    pub(super) fn discard_damaged(
        &mut self,
        id: &SessionId,
        remedy: Option<&Remedy>,
        now: Now,
    ) -> Result<bool, Refusal> {
        if let Some(Discarding { session, barrier, .. }) = &self.queries.discarding {
            let is_done = session == id && remedy.is_some() && self.files.has_passed(*barrier);
            return Ok(self.queries.discarding.take_if(|_| is_done).is_some());
        }
        let is_own = self.options.has(self.options.placement.founding_group(id.as_str()));
        if !(is_own && self.options.cluster.is_alone()) {
            return Err(Code::SessionNotFound.into());
        }
        match self.machine.inspect(&mut self.pages, id, |_| ()) {
            Ok(_) => return Err(Code::SessionNotFound.into()),
            Err(Unread::Pending) => return Ok(false),
            // The record may be intact.
            Err(Unread::Damaged(damage)) if self.pages.has_failing_reads() => {
                return Err(damage.refusal());
            }
            Err(Unread::Damaged(_)) => {}
        }
        let Some(remedy) = remedy else { return Ok(true) };
        let Some(forks) = if_read(self.machine.stored_forks(&mut self.pages, id))? else {
            return Ok(false);
        };
        let obstacle = match remedy {
            Remedy::Delete(_) => {
                forks.first().zip(Some("an operator must restore the session first"))
            }
            Remedy::Restore(known) => {
                let other = forks.iter().find(|it| !it.created_at.contains(&known.created_at.0));
                let longer = forks.iter().find(|it| known.last_seq < it.shared);
                other
                    .zip(Some("the archive has another life of the id, so restore a backup"))
                    .or(longer.zip(Some("the archive lacks some of those, so restore a backup")))
            }
        };
        if let Some((StoredFork { id: fork, .. }, remedy)) = obstacle {
            let cause =
                format!("the session's record is damaged, and {fork} shows its events; {remedy}");
            return Err(Refusal::because(Code::ArchiveReadUnavailable, cause));
        }
        if self.files.space.is_disk_full() {
            return Err(Refusal::because(Code::EventStoreBackpressure, "the disk has no room"));
        }
        if self.files.locks.try_supersede() {
            self.put_remedy(id, remedy, forks.first().map(|fork| fork.base_life), now);
        }
        Ok(false)
    }

    /// `base` is the life that forks know the session by.
    fn put_remedy(&mut self, id: &SessionId, remedy: &Remedy, base: Option<u64>, now: Now) {
        let (slot, Remedy::Delete(known) | Remedy::Restore(known)) =
            (self.home(id.as_str()), remedy);
        let group = &self.groups[slot];
        let mut session = Session::new(group.id, known.created_at);
        session.set_creator(known.creator.clone());
        (session.life, session.lacks_forks) =
            (base.unwrap_or(group.applied().index.0), base.is_some());
        session.extras_mut().generation = known.generation;
        self.machine.supersede_record(id);
        match remedy {
            Remedy::Delete(_) => {
                let at = known.created_at.max(now.wall);
                let place = self.machine.insert(id.clone(), session);
                self.machine.mark_deleted(place, at);
            }
            Remedy::Restore(_) if base.is_some() => {
                session.extras_mut().importing = true;
                self.machine.insert(id.clone(), session);
            }
            Remedy::Restore(_) => {}
        }
        let barrier = self.files.request_checkpoint();
        self.queries.discarding = Some(Discarding { session: id.clone(), slot, barrier });
    }
}
