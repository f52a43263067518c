//! What a leader does to a command of an import before it proposes it.

use model::command::Command;
use model::error::{Code, Refusal};
use model::history::{Import, Restore, RestoreStep};
use model::ids::{Micros, Now, SessionId};

use crate::shard::{GroupSlot, Shard};
use crate::state::record::SessionRecord;

/// Generations stay exact in programs that read JSON numbers as doubles.
const GENERATION_MASK: u64 = (1 << 53) - 1;

impl Shard {
    /// Prepares a command that may create a session. Checks its record, and gives a session that is
    /// imported over its deletion another generation: the archive's deletion mark must not apply.
    pub(super) fn prepare_import(
        &self,
        slot: GroupSlot,
        command: Command,
        now: Now,
    ) -> Result<Command, Refusal> {
        let free = |id: &SessionId, created_at: u64, wanted: u64| {
            self.free_generation(slot, id, Micros(created_at), wanted, now)
        };
        let of_part = |part: &Import, wanted: u64| {
            part.made.as_ref().map_or(wanted, |made| free(&part.session, made.created_at, wanted))
        };
        let Command::Restore(mut restore) = command else {
            return Ok(command.with_generation(of_part));
        };
        let Restore { created_at, step, .. } = &mut *restore;
        match step {
            RestoreStep::Part(it) => {
                let wanted = it.extras.generation;
                it.extras.generation = free(&it.part.session, created_at.0, wanted);
            }
            RestoreStep::Attach(attach) => {
                let record = SessionRecord::of_command(attach, *created_at)?;
                if record.kind().is_some() && self.are_contexts_full() {
                    return Err(Code::EventStoreBackpressure.into());
                }
                let generation = free(&attach.session, created_at.0, attach.generation);
                // The archived events of a deleted session are being erased.
                if attach.stored.is_some() && generation != attach.generation {
                    return Err(Code::SessionNotFound.into());
                }
                attach.generation = generation;
            }
            RestoreStep::EndRun(_) => {}
        }
        Ok(Command::Restore(restore))
    }

    /// The wanted generation, unless a session that was created at the same time ended with it.
    fn free_generation(
        &self,
        slot: GroupSlot,
        id: &SessionId,
        created_at: Micros,
        wanted: u64,
        now: Now,
    ) -> u64 {
        let sessions = &self.machine.sessions;
        let holder = sessions.find(id.as_str()).map(|slot| sessions.get(slot));
        if holder.is_some_and(|holder| !holder.has_ended()) {
            return wanted;
        }
        let is_ended = |generation: u64| {
            let mut deleted = self.machine.deletions.of(self.groups[slot].id, id);
            holder.is_some_and(|it| (it.created_at, it.generation()) == (created_at, generation))
                || deleted.any(|(_, it)| (it.created_at, it.generation) == (created_at, generation))
        };
        // The number of this run is random.
        let drawn = (0..).map(|n| (self.options.life ^ now.wall.0).wrapping_add(n));
        let drawn = drawn.map(|number| number & GENERATION_MASK).filter(|number| *number != 0);
        std::iter::once(wanted).chain(drawn).find(|it| !is_ended(*it)).expect("few have ended")
    }
}
