//! Applies a group's entries after a lost one.
//!
//! The lost entry may have changed any session of the group. An append does not name its seq, so a
//! later event could get a wrong one. These sessions therefore stay as they are, except for
//! deletions and redactions. A session that is created after the gap gets all its entries.

use std::collections::{BTreeMap, BTreeSet};

use model::command::{ArchivedCommand, Decoded, owned};
use model::expiry::{Expire, ExpiryStep};
use model::ids::{Micros, Seq, SessionId};
use model::redaction::{Ranges, Redact};

use crate::state::forks::Role;
use crate::state::machine::{Machine, Place};

/// A group that has lost entries.
#[derive(Debug, Clone, Default)]
pub(super) struct AfterGap {
    /// The ids that were created or deleted since the group's latest gap.
    renewed: BTreeSet<SessionId>,
}

/// What the sessions lack of the readable entries.
#[derive(Debug, Default)]
pub(super) struct Skipped {
    pub(super) ids: BTreeSet<SessionId>,
    /// All redacted ranges of such sessions. They can exceed the last event that is left.
    pub(super) redacted: BTreeMap<SessionId, Ranges>,
    /// The ids whose expiry was taken back. The leader may have proposed their deletion meanwhile.
    revived: BTreeSet<SessionId>,
}

impl AfterGap {
    pub(super) fn apply(
        &mut self,
        machine: &mut Machine,
        mut at: Place,
        command: &Decoded<'_>,
        skipped: &mut Skipped,
    ) {
        let other = if let Decoded::Other(other) = command { Some(*other) } else { None };
        // A mark may name events that its session lacks.
        if other.is_some_and(ArchivedCommand::names_several) {
            return;
        }
        let Some(id) = SessionId::new(command.session()) else { return };
        let home = machine.splits.home(id.as_str());
        if machine.splits.exists(at.group) && home != at.group {
            return;
        }
        // If the entry that creates this group is lost, its parent still has the sessions.
        at.group = home;
        let creates = other.is_some_and(ArchivedCommand::makes_session);
        let is_unused = !is_living(machine, &id) && !skipped.ids.contains(&id);
        let deleted = match other {
            Some(ArchivedCommand::Delete(it)) => {
                Some((it.life.to_native(), Micros(it.at.to_native())))
            }
            Some(ArchivedCommand::Expire(it)) if !self.renewed.contains(&id) => {
                skipped.expire(owned::<Expire>(&**it))
            }
            _ => None,
        };
        if let Some((life, time)) = deleted {
            if let Some(slot) = machine.sessions.find(id.as_str()) {
                // A later life stays. An earlier one was deleted within a gap.
                if life < machine.sessions.get(slot).life {
                    return;
                }
                machine.delete_slot((at.group, at.index), slot, time);
            }
            skipped.ids.remove(&id);
            skipped.redacted.remove(&id);
            self.renewed.insert(id);
        } else if self.renewed.contains(&id) || (creates && is_unused) {
            machine.apply(at, command);
            // A fork fails if its source lacks the events.
            if creates && !is_living(machine, &id) {
                self.renewed.remove(&id);
                skipped.ids.insert(id);
            } else {
                self.renewed.insert(id);
            }
        } else if let Some(ArchivedCommand::KeepShared(_)) = other {
            // It names the seqs of its events, and frees the id of a deleted session.
            machine.apply(at, command);
        } else {
            if let Some(ArchivedCommand::Redact(redact)) = other {
                machine.entry = at.index;
                skipped.redact(machine, owned(&**redact));
            }
            skipped.ids.insert(id);
        }
    }
}

impl Skipped {
    /// Returns the life that the step deletes, and the time.
    fn expire(&mut self, Expire { session, life, step, at, .. }: Expire) -> Option<(u64, Micros)> {
        match step {
            ExpiryStep::Mark => _ = self.revived.remove(&session),
            ExpiryStep::TakeBack => _ = self.revived.insert(session),
            ExpiryStep::Delete if self.revived.contains(&session) => {}
            ExpiryStep::Delete => return Some((life, Micros(at))),
        }
        None
    }

    /// Appends no notice, because its seq is unknown.
    fn redact(&mut self, machine: &mut Machine, Redact { session: id, from, to, at, .. }: Redact) {
        let Some(slot) = machine.sessions.find(id.as_str()) else { return };
        let session = machine.sessions.get(slot);
        if from == Seq(0) || to < from || session.role() != Role::Shown {
            return;
        }
        self.redacted.entry(id).or_insert_with(|| session.redacted().clone()).add(from, to);
        let last = to.min(session.last_seq);
        if from <= last {
            machine.redact_now(slot, &Ranges::of(from, last), at);
        }
    }
}

fn is_living(machine: &Machine, id: &SessionId) -> bool {
    machine.sessions.find(id.as_str()).is_some_and(|slot| !machine.sessions.get(slot).has_ended())
}
