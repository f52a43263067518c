//! The interface of every kind of archive.

use std::fmt;

use model::api::SessionRow;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Seq, SessionId};
use model::life::Life;

use crate::context::ContextDocument;
use crate::event::Line;
use crate::session::SessionDocument;

/// An archive. All operations are idempotent.
#[expect(async_fn_in_trait, reason = "all archive operations run on one thread")]
pub trait Store {
    /// Returns the identity of the archive, and creates an archive if there is none. Cheap if it is
    /// still the known one.
    async fn identify(&self, known: Option<Identity>) -> Result<Identity, Trouble>;

    /// Stores events: at least one, in order, without a gap. `number` is that of the row's
    /// [life](NumberedLife), here and in the next two methods.
    async fn write(&self, row: &SessionRow, number: u64, lines: &[Line])
    -> Result<Stored, Trouble>;

    /// Stores a session's current state, unless the archive has a newer one.
    async fn write_session(&self, row: &SessionRow, number: u64) -> Result<(), Trouble>;

    /// Stores the current state of a context or a conversation and its session, unless the archive
    /// has a newer one.
    async fn write_context(
        &self,
        row: &SessionRow,
        number: u64,
        state: &ContextState,
    ) -> Result<(), Trouble>;

    /// The state of a context or a conversation without its messages. `None` for other sessions,
    /// and for those that only earlier versions have written.
    async fn context(&self, session: &SessionId) -> Result<Option<ContextDocument>, Trouble>;

    /// Returns the stored events of `[first, last]`, which belong to the same 256. May return
    /// others of these 256 too. Returns none if the archive lacks the session.
    ///
    /// # Errors
    /// [`Trouble::Conflict`] if the archive holds another life of the id.
    async fn read(&self, life: &Life, first: Seq, last: Seq) -> Result<Vec<Line>, Trouble>;

    /// Deletes all that is stored of a life. Another life of the id is left alone.
    async fn erase(&self, life: &NumberedLife) -> Result<(), Trouble>;

    /// The archive's id, if it has one. This method and the following ones write nothing.
    async fn id(&self) -> Result<Option<ArchiveId>, Trouble>;

    /// The current state of the session that has an id in the archive, in any layout.
    async fn session(&self, session: &SessionId) -> Result<Option<SessionDocument>, Trouble>;

    /// Like [`Store::read`], but for whichever life the archive holds, in any layout. It is for
    /// commands that show an archive; a server never calls it.
    async fn browse(
        &self,
        session: &SessionId,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble>;

    async fn sessions(&self, after: Option<&str>) -> Result<Sessions, Trouble>;

    /// The seqs of a session's first and last event.
    async fn bounds(&self, session: &SessionId) -> Result<Option<(Seq, Seq)>, Trouble>;
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Identity {
    pub id: ArchiveId,
    /// Whether it supports conditional writes: of several writers that create one object, exactly
    /// one succeeds.
    pub conditional: bool,
}

/// The result of a write.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Stored {
    /// All events up to this one are stored, with the same content.
    pub last: Seq,
    /// How many events were new.
    pub inserted: usize,
}

/// Why an operation failed.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Trouble {
    /// Another event is stored at this seq; 0 for another session of the same id.
    Conflict(Seq),
    /// A retry may succeed.
    Passing(String),
    /// The store throttles one object, since it was written too often. Others may be written.
    Throttled(String),
    /// Retries will fail until an operator changes something.
    Lasting(String),
    /// Something that existed is gone: the archive may have been replaced.
    Vanished(String),
    /// The requested data is damaged or missing. The archive itself works.
    Broken(String),
}

impl fmt::Display for Trouble {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Trouble::Conflict(Seq(0)) => {
                f.write_str("the archive holds another session with this id")
            }
            Trouble::Conflict(seq) => write!(f, "another event is stored at seq {seq}"),
            Trouble::Passing(text)
            | Trouble::Throttled(text)
            | Trouble::Lasting(text)
            | Trouble::Broken(text) => f.write_str(text),
            Trouble::Vanished(what) => write!(f, "{what} is missing from the archive"),
        }
    }
}

#[derive(Debug, Clone, PartialEq, Eq, Default)]
pub struct Sessions {
    /// The sessions, in the archive's own order. Their `last_seq` is 0: see [`Store::bounds`].
    pub rows: Vec<SessionRow>,
    /// Descriptions of unreadable data.
    pub damaged: Vec<String>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<String>,
}
