//! Imports sessions with their history, and moves sessions to another tenant.

mod attach;
mod restore;

use model::command::ArchivedMoveTenant;
use model::error::Code;
use model::history::{Import, ImportedDedupe};
use model::ids::{GroupId, Micros, Seq, SessionId};

use crate::state::context::Context;
use crate::state::machine::{Applied, Machine, later};
use crate::state::session::{DedupeEntry, DedupeTable, Session};

impl Machine {
    /// Creates a session with its first events, or appends the next ones. The HTTP layer has
    /// checked the command's content. `generation` is that of a new session.
    pub(crate) fn import(&mut self, group: GroupId, part: &Import, generation: u64) -> Applied {
        let id = part.session.as_str();
        let slot = match (self.sessions.find(id), &part.made) {
            (None, Some(made)) if part.first == 1 => {
                let mut session = Session::new(group, Micros(made.created_at));
                session.extras_mut().importing = true;
                session.extras_mut().generation = generation;
                self.insert_new(part.session.clone(), session)
            }
            (None, _) => return Code::SessionNotFound.into(),
            (Some(slot), made) => {
                let session = self.sessions.get(slot);
                let is_it = made.as_ref().is_none_or(|made| {
                    (part.kind, Micros(made.created_at)) == (session.kind(), session.created_at)
                });
                if !session.is_importing() || !is_it {
                    return Code::SessionExists.into();
                }
                slot
            }
        };
        if part.first != self.sessions.get(slot).last_seq.next().0 {
            return Code::SessionImporting.into();
        }
        let session = self.change(id, slot);
        let held_before = session.context().map_or(0, Context::bytes);
        if let Some(made) = &part.made {
            session.title.clone_from(&made.title);
            session.set_metadata(&made.metadata);
            session.set_creator(made.creator.clone());
            session.updated_at = Micros(made.updated_at);
            session.version = made.version;
            session.hidden = made.hidden;
            if let (Some(kind), Some(context)) = (part.kind, &made.context) {
                session.set_context(Context::imported(kind, context));
            }
        }
        part.events.iter().for_each(|event| session.push_json(event.as_bytes()));
        session.last_at = session.last_at.max(Micros(part.last_at));
        fill(&mut session.producers, &part.producers);
        fill(&mut session.keys, &part.keys);
        if !part.batches.is_empty() {
            fill(&mut session.extras_mut().batches, &part.batches);
        }
        if let (Some(window), Some(context)) = (&part.window, session.context_mut()) {
            context.window.import(window);
        }
        session.extras_mut().importing = !part.is_last;
        let held = session.context().map_or(0, Context::bytes);
        self.recount_context(held_before, held);
        self.restore_redactions(slot, None);
        self.note_events(id, slot);
        match &part.made {
            Some(_) => self.note_row(id, slot),
            None => self.note_row_to_archive(id, slot),
        }
        Applied::Session(slot)
    }

    /// Whether a session exists with its complete history.
    pub(crate) fn is_complete(&self, session: &SessionId) -> bool {
        let slot = self.sessions.find(session.as_str());
        slot.is_some_and(|slot| {
            let session = self.sessions.get(slot);
            !session.is_importing() && !session.has_ended()
        })
    }

    pub(crate) fn move_tenant(&mut self, command: &ArchivedMoveTenant) -> Applied {
        let id = command.session.as_str();
        let Some(slot) = self.find(id, None) else {
            return Code::SessionNotFound.into();
        };
        let mut creator = self.sessions.get(slot).creator();
        if *creator.tenant_id != *command.tenant_id {
            creator.tenant_id = (*command.tenant_id).into();
            let session = self.change(id, slot);
            session.set_creator(creator);
            session.updated_at = later(session.updated_at, command.at.to_native());
            self.charge_owner(id, slot);
            self.note_row(id, slot);
        }
        Applied::Session(slot)
    }
}

pub(crate) fn fill(table: &mut DedupeTable, known: &[ImportedDedupe]) {
    for ImportedDedupe { name, counter, seq, fingerprint } in known {
        let (counter, seq, fingerprint) = (*counter, Seq(*seq), *fingerprint);
        table.set(name, DedupeEntry { counter, seq, fingerprint });
    }
}
