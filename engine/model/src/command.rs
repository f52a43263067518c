//! Replicated commands. A leader proposes a [`Command`]; every replica writes it to its log and applies it in the same
//! order. On disk it is an rkyv archive after a format number. The log record around it has a checksum, which is
//! compared before the archive is read.

use rkyv::rancor::Error;
use rkyv::util::AlignedVec;
use rkyv::{Archive, Deserialize, Serialize};

use crate::ask::{FIXED_BYTES, Properties, RetrySafety};
use crate::cluster::{PROTOCOL_3, PROTOCOL_4, PROTOCOL_5};
use crate::context::{ArchivedAction, ArchivedChange, Change, NumberedChange};
use crate::doubling::Divide;
use crate::ending::{Close, Delete, MarkErased, MarkLives};
use crate::expiry::{CreateExpiring, Expire, PatchExpiry};
use crate::fork::{Fork, KeepShared};
use crate::history::{Import, ImportWith, Restore};
use crate::ids::SessionId;
use crate::run::{AppendWith, Appends, ChangeRun};

/// The format of commands that every release can decode.
pub const COMMAND_FORMAT: u16 = 1;
/// The format of commands that the first release does not know. A leader proposes them only once every member of the
/// group can decode them. These variants come after those of the first format and are boxed, so the layout of the
/// others does not change.
pub const COMMAND_FORMAT_2: u16 = 2;
/// The format of commands for runs and for the end of sessions. They are boxed as well, and proposed only once every member
/// of the group can decode them. From the first of them on, the group numbers the lives of ids; see [`crate::ending`].
pub const COMMAND_FORMAT_3: u16 = 3;
/// The format of commands that came with [`PROTOCOL_5`]. A leader proposes them only once the
/// cluster has recorded that all its nodes speak that protocol.
pub const COMMAND_FORMAT_4: u16 = 4;

/// A change to the sessions of one group. `at` is in wall-clock microseconds and is set by the proposing leader, so
/// every replica stores the same time.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Command {
    /// Creates a session.
    Create(Create),
    /// Appends an event to a session.
    Append(Append),
    /// Changes title or metadata of a session.
    Patch(Patch),
    /// Hides a session from the default list, or shows it again.
    SetHidden(SetHidden),
    /// Appends several events to a session, all or none. Format 2, like all variants below.
    AppendBatch(Box<AppendBatch>),
    /// Records how far sessions are archived.
    MarkArchived(Box<MarkArchived>),
    /// Creates a session with an imported history, or appends the next part of that history.
    Import(Box<Import>),
    /// Moves a session to another tenant.
    MoveTenant(Box<MoveTenant>),
    /// Changes a context or a conversation.
    Context(Box<Change>),
    /// The same, with a random number that identifies the change.
    NumberedContext(Box<NumberedChange>),
    /// Closes a session. Format 3, like all variants below.
    Close(Box<Close>),
    /// Appends events to a run, or the last events of a session.
    AppendWith(Box<AppendWith>),
    /// Deletes a session.
    Delete(Box<Delete>),
    /// Records that nothing is left of deleted sessions.
    MarkErased(Box<MarkErased>),
    /// Records how far the lives of ids are archived.
    MarkLives(Box<MarkLives>),
    /// Begins, renews, stops or ends a run.
    ChangeRun(Box<ChangeRun>),
    /// Creates a session that expires.
    CreateExpiring(Box<CreateExpiring>),
    /// Changes when a session expires.
    PatchExpiry(Box<PatchExpiry>),
    /// Marks a session as expired, or ends that state.
    Expire(Box<Expire>),
    /// Adds a part to a session with fields that few sessions need: a fork, or an import.
    ImportWith(Box<ImportWith>),
    /// Creates a fork that shares events.
    Fork(Box<Fork>),
    /// Continues the deletion of a session that shares events.
    KeepShared(Box<KeepShared>),
    /// Gives half of the group's sessions to a new group.
    Divide(Box<Divide>),
    /// Restores a session from an export or an archive. Format 4.
    Restore(Box<Restore>),
}

/// The principal that acts: `"<kind>:<id>"` of a tenant.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Principal {
    /// Its tenant. A session belongs to the tenant of its creator.
    pub tenant_id: Box<str>,
    /// The name within the tenant.
    pub id: Box<str>,
    /// `user`, `agent` or `service`.
    pub kind: Box<str>,
}

impl Principal {
    /// The principal of every request if authentication is off.
    pub fn service() -> Principal {
        Principal { tenant_id: "service".into(), id: "service".into(), kind: "service".into() }
    }
}

/// Creates a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Create {
    /// The session's id.
    pub session: SessionId,
    /// Its title, if any; may be empty.
    pub title: Option<Box<str>>,
    /// A JSON object as text.
    pub metadata: Box<str>,
    /// The principal that creates it. Its tenant becomes the session's tenant.
    pub creator: Principal,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// Appends an event to a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Append {
    /// The session.
    pub session: SessionId,
    /// The fields of the event's JSON object that the HTTP layer writes, from `"type"` to `"idempotency_key"`, without
    /// braces. The shard adds `seq` before them and `inserted_at` after them. Never empty, and valid JSON between
    /// braces.
    pub fragment: Box<str>,
    /// How a retry is recognized.
    pub dedupe: Dedupe,
    /// The `last_seq` that the client requires, if any.
    pub expected_seq: Option<u64>,
    /// Digest of the event's content in canonical form. If no retry can be recognized, it is a random number instead.
    /// With that, the node that forwarded the append can ask for its outcome.
    pub fingerprint: [u8; 16],
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// How a retry of an append is recognized.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum Dedupe {
    /// By the producer's own counter.
    Producer(Producer),
    /// By a key that the client chose, for appends without a producer.
    Key(Box<str>),
    /// It is not: every append is a new event.
    Nothing,
}

impl Dedupe {
    /// Bytes of the name or key that a client chose.
    pub fn bytes(&self) -> usize {
        match self {
            Dedupe::Producer(producer) => producer.id.len(),
            Dedupe::Key(key) => key.len(),
            Dedupe::Nothing => 0,
        }
    }
}

/// Changes title or metadata of a session.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Patch {
    /// The session.
    pub session: SessionId,
    /// The change of the title.
    pub title: TitleChange,
    /// A JSON object as text. Its fields replace those of the same name.
    pub metadata: Option<Box<str>>,
    /// The version that the client requires, if any.
    pub expected_version: Option<u64>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// A producer and its number for an append.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Producer {
    /// The producer's id; never empty.
    pub id: Box<str>,
    /// Its counter, from 1.
    pub seq: u64,
}

/// What a patch does to the title.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub enum TitleChange {
    /// Keeps it.
    Keep,
    /// Removes it.
    Clear,
    /// Replaces it.
    Set(Box<str>),
}

/// Hides a session from the default list, or shows it again.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct SetHidden {
    /// The session.
    pub session: SessionId,
    /// Whether the session becomes hidden.
    pub hidden: bool,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// Appends several events to a session, all or none.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct AppendBatch {
    /// The session.
    pub session: SessionId,
    /// The events in order; at least one.
    pub events: Vec<BatchEvent>,
    /// The `last_seq` that the client requires before the first event, if any.
    pub expected_seq: Option<u64>,
    /// Digest of all events' digests. If the last event has a producer, a retry of the batch is recognized as a whole
    /// by it. Otherwise it is a random number, as in [`Append::fingerprint`].
    pub fingerprint: [u8; 16],
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// One event of a batch; the fields are those of [`Append`].
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct BatchEvent {
    /// The fields of the event's JSON object, as in [`Append::fragment`].
    pub fragment: Box<str>,
    /// How a retry is recognized.
    pub dedupe: Dedupe,
    /// Digest of the event's content in canonical form. Zeros if no event of the batch has a producer or a key.
    pub fingerprint: [u8; 16],
}

/// Records how far sessions of one group are archived.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MarkArchived {
    /// The archive's random id. The marks do not apply to another archive.
    pub archive: u64,
    /// The sessions; at least one.
    pub marks: Vec<ArchivedMark>,
}

/// How far one session is archived.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct ArchivedMark {
    /// The session.
    pub session: SessionId,
    /// The archive has all events up to this seq.
    pub seq: u64,
}

/// Moves a session to another tenant.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct MoveTenant {
    /// The session.
    pub session: SessionId,
    /// The tenant that it belongs to from now on.
    pub tenant_id: Box<str>,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

impl Command {
    /// The format in which it is encoded.
    pub fn format(&self) -> u16 {
        match self {
            Command::Create(_) | Command::Append(_) | Command::Patch(_) | Command::SetHidden(_) => {
                COMMAND_FORMAT
            }
            Command::AppendBatch(_)
            | Command::MarkArchived(_)
            | Command::Import(_)
            | Command::MoveTenant(_)
            | Command::Context(_)
            | Command::NumberedContext(_) => COMMAND_FORMAT_2,
            Command::Close(_)
            | Command::AppendWith(_)
            | Command::Delete(_)
            | Command::MarkErased(_)
            | Command::MarkLives(_)
            | Command::ChangeRun(_)
            | Command::CreateExpiring(_)
            | Command::PatchExpiry(_)
            | Command::Expire(_)
            | Command::ImportWith(_)
            | Command::Fork(_)
            | Command::KeepShared(_)
            | Command::Divide(_) => COMMAND_FORMAT_3,
            Command::Restore(_) => COMMAND_FORMAT_4,
        }
    }

    /// The properties of each kind of command.
    pub fn properties(&self) -> Properties<'_> {
        let recognized = |is_recognized| {
            if is_recognized { RetrySafety::Idempotent } else { RetrySafety::Unsafe }
        };
        let by_producer = |dedupe: &Dedupe| matches!(dedupe, Dedupe::Producer(_));
        // Sessions remember few keys, so a retry may come too late to be recognized.
        let one = |append: &Append| {
            recognized(append.expected_seq.is_none() && by_producer(&append.dedupe))
        };
        let several = |batch: &AppendBatch| {
            let all = batch.events.iter().all(|event| by_producer(&event.dedupe));
            recognized(batch.expected_seq.is_none() && all)
        };
        let (session, needs_session, retry_safety) = match self {
            Command::Create(c) => (&c.session, false, RetrySafety::Unsafe),
            Command::Append(c) => (&c.session, true, one(c)),
            Command::AppendBatch(c) => (&c.session, true, several(c)),
            Command::Patch(c) => (&c.session, true, RetrySafety::Unsafe),
            Command::SetHidden(c) => (&c.session, true, RetrySafety::Unsafe),
            // The first one; all belong to one group.
            Command::MarkArchived(c) => (&c.marks[0].session, false, RetrySafety::Unsafe),
            Command::Import(c) => (&c.session, false, RetrySafety::Unsafe),
            Command::MoveTenant(c) => (&c.session, true, RetrySafety::Unsafe),
            Command::Context(c) => (&c.session, !c.makes(), RetrySafety::Unsafe),
            Command::NumberedContext(c) => {
                (&c.change.session, !c.change.makes(), RetrySafety::Unsafe)
            }
            // A retry could hit the next session of that id.
            Command::Close(c) => (&c.session, true, RetrySafety::Unsafe),
            Command::AppendWith(c) => match &c.events {
                Appends::One(append) => (&append.session, true, one(append)),
                Appends::Batch(batch) => (&batch.session, true, several(batch)),
                Appends::Lines(lines) => {
                    (&lines.session, true, recognized(lines.producer.is_some()))
                }
                Appends::Stream(append) => {
                    let is_known = append.producer.is_some() || append.messages.is_empty();
                    (&append.session, true, recognized(is_known))
                }
            },
            Command::Delete(c) => (&c.session, true, recognized(c.created_at.is_some())),
            // The first one, here and below; all belong to one group.
            Command::MarkErased(c) => (&c.sessions[0].session, false, RetrySafety::Unsafe),
            Command::MarkLives(c) => (&c.marks[0].session, false, RetrySafety::Unsafe),
            Command::ChangeRun(c) => (&c.session, true, recognized(c.is_repeatable())),
            Command::CreateExpiring(c) => (&c.create.session, false, RetrySafety::Unsafe),
            Command::PatchExpiry(c) => (&c.patch.session, true, RetrySafety::Unsafe),
            Command::Expire(c) => (&c.session, true, RetrySafety::Unsafe),
            Command::ImportWith(c) => (&c.part.session, false, RetrySafety::Unsafe),
            Command::Fork(c) => (&c.create.session, false, RetrySafety::Unsafe),
            Command::KeepShared(c) => (&c.session, true, RetrySafety::Unsafe),
            Command::Restore(c) => (c.session(), false, RetrySafety::Unsafe),
            Command::Divide(_) => {
                let (retry_safety, since) = (RetrySafety::Idempotent, PROTOCOL_4);
                return Properties { session: None, retry_safety, needs_session: false, since };
            }
        };
        let since = match self.format() {
            COMMAND_FORMAT_4 => PROTOCOL_5,
            COMMAND_FORMAT_3 => PROTOCOL_4,
            _ => PROTOCOL_3,
        };
        Properties { session: Some(session), retry_safety, needs_session, since }
    }

    /// The session that it changes; the first one if there are several.
    ///
    /// # Panics
    /// For a division.
    pub fn session(&self) -> &SessionId {
        self.properties().session.expect("a command is about a session")
    }

    /// Whether it may give its id to a new session.
    pub fn makes_session(&self) -> bool {
        match self {
            Command::Create(_) | Command::CreateExpiring(_) | Command::Fork(_) => true,
            Command::Import(part) => part.made.is_some(),
            Command::ImportWith(with) => with.part.made.is_some(),
            Command::Restore(restore) => restore.makes_session(),
            _ => self.context_change().is_some_and(Change::makes),
        }
    }

    /// The change to a context or a conversation, if it is one.
    pub fn context_change(&self) -> Option<&Change> {
        match self {
            Command::Context(change) => Some(change),
            Command::NumberedContext(numbered) => Some(&numbered.change),
            _ => None,
        }
    }

    /// About how many bytes of memory it uses. Counts every part whose length a client chooses.
    pub fn bytes(&self) -> usize {
        let chosen = match self {
            Command::Create(c) => c.chosen_bytes(),
            Command::CreateExpiring(c) => c.create.chosen_bytes(),
            Command::Append(c) => c.chosen_bytes(),
            Command::AppendBatch(c) => c.chosen_bytes(),
            Command::Patch(c) => c.chosen_bytes(),
            Command::PatchExpiry(c) => c.patch.chosen_bytes(),
            Command::SetHidden(c) => c.session.as_str().len(),
            Command::MarkArchived(c) => {
                let names = c.marks.iter().map(|mark| mark.session.as_str().len());
                names.sum::<usize>() + size_of_val(&c.marks[..])
            }
            Command::Import(c) => c.bytes(),
            Command::MoveTenant(c) => c.session.as_str().len() + c.tenant_id.len(),
            Command::Context(c) => c.bytes(),
            Command::NumberedContext(c) => c.change.bytes(),
            Command::Close(c) => c.session.as_str().len(),
            Command::AppendWith(c) => match &c.events {
                Appends::One(append) => append.chosen_bytes(),
                Appends::Batch(batch) => batch.chosen_bytes(),
                Appends::Lines(lines) => lines.chosen_bytes(),
                Appends::Stream(append) => append.chosen_bytes(),
            },
            Command::Delete(c) => c.session.as_str().len(),
            Command::MarkErased(c) => {
                let names = c.sessions.iter().map(|erased| erased.session.as_str().len());
                names.sum::<usize>() + size_of_val(&c.sessions[..])
            }
            Command::MarkLives(c) => {
                let names = c.marks.iter().map(|mark| mark.session.as_str().len());
                names.sum::<usize>() + size_of_val(&c.marks[..])
            }
            Command::ChangeRun(c) => c.chosen_bytes(),
            Command::Expire(c) => c.session.as_str().len(),
            Command::ImportWith(c) => c.bytes(),
            Command::Fork(c) => c.create.chosen_bytes() + c.origin.session.as_str().len(),
            Command::KeepShared(c) => c.chosen_bytes(),
            Command::Divide(_) => 0,
            Command::Restore(c) => c.bytes(),
        };
        FIXED_BYTES + chosen
    }

    /// Sets the time, from the leader's clock.
    pub fn set_at(&mut self, micros: u64) {
        match self {
            Command::Create(c) => c.at = micros,
            Command::Append(c) => c.at = micros,
            Command::Patch(c) => c.at = micros,
            Command::SetHidden(c) => c.at = micros,
            Command::AppendBatch(c) => c.at = micros,
            Command::MoveTenant(c) => c.at = micros,
            Command::MarkArchived(_) | Command::Import(_) => {}
            Command::Context(c) => c.at = micros,
            Command::NumberedContext(c) => c.change.at = micros,
            Command::Close(c) => c.at = micros,
            Command::AppendWith(c) => match &mut c.events {
                Appends::One(append) => append.at = micros,
                Appends::Batch(batch) => batch.at = micros,
                Appends::Lines(lines) => lines.at = micros,
                Appends::Stream(append) => append.at = micros,
            },
            Command::Delete(c) => c.at = micros,
            Command::MarkErased(c) => c.at = micros,
            Command::MarkLives(_) | Command::Divide(_) => {}
            Command::ChangeRun(c) => c.at = micros,
            Command::CreateExpiring(c) => c.create.at = micros,
            Command::PatchExpiry(c) => c.patch.at = micros,
            Command::Expire(c) => c.at = micros,
            Command::ImportWith(c) => c.at = micros,
            Command::Fork(c) => c.create.at = micros,
            Command::KeepShared(c) => c.at = micros,
            Command::Restore(c) => c.at = micros,
        }
    }

    /// Encodes the format number and the archive into `bytes`, which is cleared first: a caller reuses one buffer for
    /// all its commands.
    pub fn encode(&self, bytes: &mut AlignedVec) {
        bytes.clear();
        bytes.extend_from_slice(&self.format().to_le_bytes());
        let vec = std::mem::take(bytes);
        *bytes = rkyv::api::high::to_bytes_in::<_, Error>(self, vec)
            .expect("a command holds nothing that cannot be archived in memory");
    }

    /// The same in a new buffer.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = AlignedVec::new();
        self.encode(&mut bytes);
        bytes.into_vec()
    }
}

impl Create {
    /// Bytes of the parts whose length a client chooses.
    fn chosen_bytes(&self) -> usize {
        let Principal { tenant_id, id, kind } = &self.creator;
        let title = self.title.as_ref().map_or(0, |title| title.len());
        let texts = title + self.metadata.len();
        self.session.as_str().len() + texts + tenant_id.len() + id.len() + kind.len()
    }
}

impl Patch {
    /// Bytes of the parts whose length a client chooses.
    fn chosen_bytes(&self) -> usize {
        let title = match &self.title {
            TitleChange::Set(title) => title.len(),
            TitleChange::Keep | TitleChange::Clear => 0,
        };
        let metadata = self.metadata.as_ref().map_or(0, |metadata| metadata.len());
        self.session.as_str().len() + title + metadata
    }
}

impl Append {
    /// Bytes of the parts whose length a client chooses.
    fn chosen_bytes(&self) -> usize {
        self.session.as_str().len() + self.fragment.len() + self.dedupe.bytes()
    }
}

impl AppendBatch {
    /// Bytes of the parts whose length a client chooses, and of the events' own.
    fn chosen_bytes(&self) -> usize {
        let bytes = |event: &BatchEvent| {
            size_of::<BatchEvent>() + event.fragment.len() + event.dedupe.bytes()
        };
        self.session.as_str().len() + self.events.iter().map(bytes).sum::<usize>()
    }
}

impl ArchivedCommand {
    /// Whether the first release can decode it.
    pub fn is_first_format(&self) -> bool {
        self.format() == COMMAND_FORMAT
    }

    /// The format in which it is encoded.
    pub fn format(&self) -> u16 {
        use ArchivedCommand as C;
        match self {
            C::Create(_) | C::Append(_) | C::Patch(_) | C::SetHidden(_) => COMMAND_FORMAT,
            C::AppendBatch(_)
            | C::MarkArchived(_)
            | C::Import(_)
            | C::MoveTenant(_)
            | C::Context(_)
            | C::NumberedContext(_) => COMMAND_FORMAT_2,
            C::Close(_)
            | C::AppendWith(_)
            | C::Delete(_)
            | C::MarkErased(_)
            | C::MarkLives(_)
            | C::ChangeRun(_)
            | C::CreateExpiring(_)
            | C::PatchExpiry(_)
            | C::Expire(_)
            | C::ImportWith(_)
            | C::Fork(_)
            | C::KeepShared(_)
            | C::Divide(_) => COMMAND_FORMAT_3,
            C::Restore(_) => COMMAND_FORMAT_4,
        }
    }

    /// The id that a command may give to a new session.
    pub fn new_session(&self) -> Option<&str> {
        match self {
            ArchivedCommand::Create(_)
            | ArchivedCommand::CreateExpiring(_)
            | ArchivedCommand::Fork(_) => Some(self.session()),
            ArchivedCommand::Import(part) if part.made.is_some() => Some(self.session()),
            ArchivedCommand::ImportWith(with) if with.part.made.is_some() => Some(self.session()),
            ArchivedCommand::Restore(restore) if restore.makes_session() => Some(self.session()),
            _ => match self.context_change()?.action {
                ArchivedAction::Put(_) => Some(self.session()),
                _ => None,
            },
        }
    }

    /// The change to a context or a conversation, if it is one.
    pub fn context_change(&self) -> Option<&ArchivedChange> {
        match self {
            ArchivedCommand::Context(change) => Some(change),
            ArchivedCommand::NumberedContext(numbered) => Some(&numbered.change),
            _ => None,
        }
    }

    /// The session that it changes; the first one if there are several. Empty for a division.
    pub fn session(&self) -> &str {
        match self {
            ArchivedCommand::Create(c) => c.session.as_str(),
            ArchivedCommand::Append(c) => c.session.as_str(),
            ArchivedCommand::Patch(c) => c.session.as_str(),
            ArchivedCommand::SetHidden(c) => c.session.as_str(),
            ArchivedCommand::AppendBatch(c) => c.session.as_str(),
            ArchivedCommand::MarkArchived(c) => c.marks[0].session.as_str(),
            ArchivedCommand::Import(c) => c.session.as_str(),
            ArchivedCommand::MoveTenant(c) => c.session.as_str(),
            ArchivedCommand::Context(c) => c.session.as_str(),
            ArchivedCommand::NumberedContext(c) => c.change.session.as_str(),
            ArchivedCommand::Close(c) => c.session.as_str(),
            ArchivedCommand::AppendWith(c) => c.events.session(),
            ArchivedCommand::Delete(c) => c.session.as_str(),
            ArchivedCommand::MarkErased(c) => c.sessions[0].session.as_str(),
            ArchivedCommand::MarkLives(c) => c.marks[0].session.as_str(),
            ArchivedCommand::ChangeRun(c) => c.session.as_str(),
            ArchivedCommand::CreateExpiring(c) => c.create.session.as_str(),
            ArchivedCommand::PatchExpiry(c) => c.patch.session.as_str(),
            ArchivedCommand::Expire(c) => c.session.as_str(),
            ArchivedCommand::ImportWith(c) => c.part.session.as_str(),
            ArchivedCommand::Fork(c) => c.create.session.as_str(),
            ArchivedCommand::KeepShared(c) => c.session.as_str(),
            ArchivedCommand::Restore(c) => c.session(),
            ArchivedCommand::Divide(_) => "",
        }
    }
}

/// Decodes a command in place. The bytes have passed their checksum already, so an error means that another program or
/// another version has written them.
///
/// # Errors
/// A text that names which of the two it is.
pub fn decode(bytes: &[u8]) -> Result<&ArchivedCommand, String> {
    let Some((format, archive)) = bytes.split_first_chunk::<2>() else {
        return Err(format!("a command of {} bytes is too short for its format", bytes.len()));
    };
    let format = u16::from_le_bytes(*format);
    if !(COMMAND_FORMAT..=COMMAND_FORMAT_4).contains(&format) {
        return Err(format!(
            "command format {format} is unknown; this program reads {COMMAND_FORMAT} to \
             {COMMAND_FORMAT_4}"
        ));
    }
    let command =
        rkyv::access::<ArchivedCommand, Error>(archive).map_err(|error| error.to_string())?;
    if command.format() != format {
        return Err(format!("a command of another format says that it is of format {format}"));
    }
    let is_empty = match command {
        ArchivedCommand::MarkArchived(command) => command.marks.is_empty(),
        ArchivedCommand::MarkErased(command) => command.sessions.is_empty(),
        ArchivedCommand::MarkLives(command) => command.marks.is_empty(),
        _ => false,
    };
    if is_empty {
        return Err("a command marks no session".to_owned());
    }
    Ok(command)
}
