//! Creates sessions: empty ones, forks that share events, and copies.

use model::command::Create;
use model::creation::{CreateSession, Start};
use model::error::Code;
use model::history::{Import, OptionalFields};
use model::ids::{GroupId, Micros};

use crate::state::append::durable_streams::StreamState;
use crate::state::import::fill;
use crate::state::machine::{Applied, Machine};
use crate::state::session::Session;

impl Machine {
    pub(crate) fn create(&mut self, group: GroupId, new: CreateSession) -> Applied {
        let (at, outcome) = match (new.start, &new.fields.forked_from) {
            // Most sessions have no extras, and take no memory for them.
            (Start::Empty(create), _) if new.fields == OptionalFields::default() => {
                return self.create_empty(group, create);
            }
            (Start::Empty(create), None) => (create.at, self.create_empty(group, create)),
            (Start::Empty(create), Some(origin)) => (create.at, self.fork(group, create, origin)),
            (Start::Part(part, at), _) => (at, self.copy_part(group, &part, &new.fields)),
        };
        let Applied::Session(slot) = outcome else { return outcome };
        let OptionalFields { closed, expiry, forked_from, stream, epochs, generation: _ } =
            new.fields;
        let id = self.sessions.id(slot).clone();
        let session = self.change(id.as_str(), slot);
        session.closed = closed;
        let extras = session.extras_mut();
        extras.forked_from = forked_from;
        fill(&mut extras.epochs, &epochs);
        if stream.is_some() {
            extras.stream = Some(Box::new(StreamState { settings: stream, ..Default::default() }));
        }
        self.set_expiry(id.as_str(), slot, expiry, at);
        self.note_row(id.as_str(), slot);
        outcome
    }

    pub(crate) fn create_empty(&mut self, group: GroupId, create: Create) -> Applied {
        let Create { session: id, title, metadata, creator, at } = create;
        if let Some(slot) = self.sessions.find(id.as_str()) {
            let is_session = self.sessions.get(slot).kind().is_none();
            return if is_session { Code::SessionExists } else { Code::IdInUse }.into();
        }
        let mut session = Session::new(group, Micros(at));
        session.title = title;
        session.set_metadata(&metadata);
        session.set_creator(creator);
        let slot = self.insert_new(id.clone(), session);
        self.note_row_to_archive(id.as_str(), slot);
        Applied::Session(slot)
    }

    fn copy_part(&mut self, group: GroupId, part: &Import, fields: &OptionalFields) -> Applied {
        // A fork may be deleted while it is copied, and another client's fork may have its id now.
        let found = self.sessions.find(part.session.as_str()).map(|slot| self.sessions.get(slot));
        let origin = found.map(|it| (it.forked_from(), it.stream_settings()));
        let wanted = (fields.forked_from.as_ref(), fields.stream.as_ref());
        if origin.is_some_and(|origin| origin != (None, None) && origin != wanted) {
            return Code::SessionExists.into();
        }
        self.import(group, part, fields.generation)
    }
}
