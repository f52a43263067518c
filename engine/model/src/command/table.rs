//! The table of commands. Each column of a row is an expression over the command's payload `c`;
//! the method that returns a column documents it. A new command is a new row at the end, with a
//! boxed payload, so that the layout of the others stays.
#![allow(missing_debug_implementations, reason = "rkyv derives types without it")]

use std::fmt;

use rkyv::{Archive, Deserialize, Serialize};

use super::legacy::{CreateExpiring, Fork, MarkArchived, PatchExpiry};
use super::{Append, AppendBatch, Create, MoveTenant, Patch, PatchRemoving, SetHidden};
use crate::api::SessionChange::{self, Created, Hidden, Updated};
use crate::api::SessionRow;
use crate::archived::{LivesInArchive, MarkPacked};
use crate::context::{Change, NumberedChange};
use crate::creation::CreateSession;
use crate::doubling::Split;
use crate::ending::{Close, Delete, MarkErased, MarkLives};
use crate::expiry::Expire;
use crate::fork::KeepShared;
use crate::history::{Import, ImportWith, Restore};
use crate::ids::SessionId;
use crate::json::may_be_object;
use crate::redaction::{MarkRedacted, Redact};
use crate::request::{FIXED_BYTES, Properties, RetrySafety};
use crate::run::{AppendWith, ChangeRun};

/// The value of a column, or its default.
macro_rules! or {
    (, $default:expr) => {
        $default
    };
    ($value:expr, $default:expr) => {
        $value
    };
}

macro_rules! commands {
    ($c:ident, $id:ident; $($(#[$doc:meta])* $name:ident($payload:ty) {
        format: $format:literal, $(session: $session:expr,)?
        $(marks: $marks:expr, by: $by:tt,)? $(archives: $archives:expr,)?
        $(at: $at:expr,)? $(creates: $creates:expr,)? $(needs_session: $needs:expr,)?
        $(idempotent: $idempotent:expr,)? $(bytes: $bytes:expr,)? $(grows: $grows:expr,)?
        $(watched: $watched:expr,)? $(wakes: $wakes:expr,)?
        sound: $sound:expr, shown: ($($shown:tt)*),
    })*) => {
        /// A change to the sessions of one group.
        #[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
        pub enum Command { $($(#[$doc])* $name($payload),)* }

        #[allow(unused_variables, reason = "few rows have every column")]
        impl Command {
            /// `format`: the format in which it is encoded.
            pub fn format(&self) -> u16 {
                match self { $(Self::$name(_) => $format,)* }
            }

            /// `session`, `needs_session` and `idempotent`. By default a command needs its session
            /// unless it creates it, and is not safe to retry.
            #[inline(always)]
            pub fn properties(&self) -> Properties<'_> {
                let (session, needs_session, is_idempotent) = match self {
                    $(Self::$name($c) => (
                        or!($(Some(&$session))? $(Some(&$marks[0].$by))?, None),
                        or!($($needs)?, !or!($($creates)?, false)),
                        or!($($idempotent)?, false),
                    ),)*
                };
                let retry_safety =
                    if is_idempotent { RetrySafety::Idempotent } else { RetrySafety::Unsafe };
                Properties { session, retry_safety, needs_session }
            }

            /// `at`: sets the time from the leader's clock, so that all replicas store the same.
            pub fn set_at(&mut self, micros: u64) {
                match self { $(Self::$name($c) => { $($at = micros;)? })* }
            }

            /// `creates`: whether it may give its id to a new session.
            pub fn makes_session(&self) -> bool {
                match self { $(Self::$name($c) => or!($($creates)?, false),)* }
            }

            /// `bytes`: about how much memory it uses. Counts every part whose length a client
            /// chooses, by default only the session's id.
            pub fn bytes(&self) -> usize {
                FIXED_BYTES + match self {
                    $(Self::$name($c) => or!(
                        $($bytes)? $(list_bytes(&$marks, |mark| &mark.$by))?,
                        or!($($session.as_str().len())?, 0)
                    ),)*
                }
            }

            /// `grows`: the most bytes of text that it adds to a session, beside events.
            pub fn growth(&self) -> usize {
                match self { $(Self::$name($c) => or!($($grows)?, 0),)* }
            }

            /// `archives`: whether it records how far sessions are archived.
            pub fn marks_archived(&self) -> bool {
                match self { $(Self::$name(_) => or!($($archives)?, false),)* }
            }

            /// `sound`: whether a correct node could have sent it to another node.
            pub fn is_sound(&self) -> bool {
                match self { $(Self::$name($c) => $sound,)* }
            }
        }

        /// `shown`: one line for operators, without the content of events.
        #[allow(unused_variables, reason = "few rows have every column")]
        impl fmt::Display for Command {
            fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
                let $id = self.properties().session.map_or("", SessionId::as_str);
                match self { $(Self::$name($c) => write!(f, $($shown)*),)* }
            }
        }

        #[allow(unused_variables, reason = "few rows have every column")]
        impl ArchivedCommand {
            /// See [`Command::format`].
            pub fn format(&self) -> u16 {
                match self { $(Self::$name(_) => $format,)* }
            }

            /// The session that it changes; the first one of several. Empty for a split.
            pub fn session(&self) -> &str {
                match self { $(Self::$name($c) => {
                    or!($($session.as_str())? $($marks[0].$by.as_str())?, "")
                })* }
            }

            /// `marks` and `by`: the sessions of a command that marks several; none for any other.
            pub fn marked(&self) -> Vec<&str> {
                match self {
                    $($(Self::$name($c) => $marks.iter().map(|it| it.$by.as_str()).collect(),)?)*
                    _ => Vec::new(),
                }
            }

            /// The number of those, if it has `marks`.
            pub(super) fn mark_count(&self) -> Option<usize> {
                match self { $(Self::$name($c) => or!($(Some($marks.len()))?, None),)* }
            }

            /// See [`Command::marks_archived`].
            pub fn marks_archived(&self) -> bool {
                match self { $(Self::$name(_) => or!($($archives)?, false),)* }
            }

            /// `wakes`: whether tails have more to send once it has changed the session's row.
            pub fn wakes_tails(&self) -> bool {
                match self { $(Self::$name($c) => or!($($wakes)?, false),)* }
            }

            /// See [`Command::makes_session`].
            pub fn makes_session(&self) -> bool {
                match self { $(Self::$name($c) => or!($($creates)?, false),)* }
            }

            /// `watched`: the change that watches report if the command succeeds.
            pub fn watched_as(&self) -> Option<fn(SessionRow) -> SessionChange> {
                match self { $(Self::$name($c) => or!($($watched)?, None),)* }
            }
        }
    };
}

commands! { c, id;
    /// The form of [`CreateSession`] without fields before format 4.
    Create(Create) {
        format: 1, session: c.session, at: c.at, creates: true, bytes: c.chosen_bytes(),
        grows: c.text_bytes(), watched: Some(Created), sound: false, shown: ("create {id}"),
    }
    /// Appends an event to a session.
    Append(Append) {
        format: 1, session: c.session, at: c.at, idempotent: c.is_idempotent(),
        bytes: c.chosen_bytes(), sound: c.is_sound(), shown: ("{}", c.describe()),
    }
    /// Changes title or metadata of a session.
    Patch(Patch) {
        format: 1, session: c.session, at: c.at, bytes: c.session.as_str().len() + c.text_bytes(),
        grows: c.text_bytes(), watched: Some(Updated), sound: c.is_sound(), shown: ("patch {id}"),
    }
    /// Hides a session from the default list, or shows it again.
    SetHidden(SetHidden) {
        format: 1, session: c.session, at: c.at, watched: Some(Hidden), sound: true,
        shown: ("{} {id}", if c.hidden { "archive" } else { "unarchive" }),
    }
    /// Appends several events to a session, all or none.
    AppendBatch(Box<AppendBatch>) {
        format: 2, session: c.session, at: c.at, idempotent: c.is_idempotent(),
        bytes: c.chosen_bytes(), sound: c.is_sound(),
        shown: ("append {} events to {id}", c.events.len()),
    }
    /// The form of [`MarkLives`] before format 3.
    MarkArchived(Box<MarkArchived>) {
        format: 2, marks: c.marks, by: session, archives: true, needs_session: false, sound: false,
        shown: ("mark {} sessions archived", c.marks.len()),
    }
    /// Creates a session with an imported history, or appends the next part of that history.
    Import(Box<Import>) {
        format: 2, session: c.session, creates: c.made.is_some(), needs_session: false,
        bytes: c.bytes(), grows: c.text_bytes(), wakes: true, sound: c.check().is_ok(),
        shown: ("import {id}"),
    }
    /// Moves a session to another tenant.
    MoveTenant(Box<MoveTenant>) {
        format: 2, session: c.session, at: c.at,
        bytes: c.session.as_str().len() + c.tenant_id.len(), sound: !c.tenant_id.is_empty(),
        shown: ("move {id} to tenant {}", c.tenant_id),
    }
    /// Changes a context or a conversation.
    Context(Box<Change>) {
        format: 2, session: c.session, at: c.at, creates: c.makes(), bytes: c.bytes(),
        grows: c.text_bytes(), sound: c.is_sound(), shown: ("{} {id}", c.describe()),
    }
    /// The same, with a random number that identifies the change.
    NumberedContext(Box<NumberedChange>) {
        format: 2, session: c.change.session, at: c.change.at, creates: c.change.makes(),
        bytes: c.change.bytes(), grows: c.change.text_bytes(), sound: c.change.is_sound(),
        shown: ("{} {id}", c.change.describe()),
    }
    /// Closes a session. A retry could reach the next session of that id.
    Close(Box<Close>) {
        format: 3, session: c.session, at: c.at, wakes: true, sound: true, shown: ("close {id}"),
    }
    /// Appends events to a run, or the last events of a session.
    AppendWith(Box<AppendWith>) {
        format: 3, session: *c.events.session(), at: *c.events.at_mut(),
        idempotent: c.events.is_idempotent(), bytes: c.events.chosen_bytes(),
        sound: c.events.is_sound(), shown: ("{}", c.describe()),
    }
    /// Deletes a session.
    Delete(Box<Delete>) {
        format: 3, session: c.session, at: c.at, idempotent: c.created_at.is_some(), sound: true,
        shown: ("delete {id} life {}", c.life),
    }
    /// Records that nothing is left of deleted sessions.
    MarkErased(Box<MarkErased>) {
        format: 3, marks: c.sessions, by: session, at: c.at, needs_session: false, sound: false,
        shown: ("mark {} sessions erased", c.sessions.len()),
    }
    /// Records how far the lives of ids are archived.
    MarkLives(Box<MarkLives>) {
        format: 3, marks: c.marks, by: session, archives: true, needs_session: false, sound: false,
        shown: ("mark {} sessions archived", c.marks.len()),
    }
    /// Begins, renews, stops or ends a run.
    ChangeRun(Box<ChangeRun>) {
        format: 3, session: c.session, at: c.at, idempotent: c.is_repeatable(),
        bytes: c.chosen_bytes(), grows: c.growth(), sound: c.is_sound(),
        shown: ("change run of {id}"),
    }
    /// The form of [`CreateSession`] with an expiry before format 4.
    CreateExpiring(Box<CreateExpiring>) {
        format: 3, session: c.create.session, at: c.create.at, creates: true,
        bytes: c.create.chosen_bytes(), grows: c.create.text_bytes(), watched: Some(Created),
        sound: false, shown: ("create {id}"),
    }
    /// Changes when a session expires.
    PatchExpiry(Box<PatchExpiry>) {
        format: 3, session: c.patch.session, at: c.patch.at,
        bytes: c.patch.session.as_str().len() + c.patch.text_bytes(), grows: c.patch.text_bytes(),
        watched: Some(Updated), sound: c.patch.is_sound(), shown: ("patch {id}"),
    }
    /// Marks a session as expired, or ends that state.
    Expire(Box<Expire>) {
        format: 3, session: c.session, at: c.at, watched: Some(Updated), sound: false,
        shown: ("expire {id}"),
    }
    /// The form of [`CreateSession`] with a part of a history before format 4.
    ImportWith(Box<ImportWith>) {
        format: 3, session: c.part.session, at: c.at, creates: c.part.made.is_some(),
        needs_session: false, bytes: c.bytes(), grows: c.part.text_bytes() + c.extras.text_bytes(),
        watched: (c.part.is_last && (c.extras.forked_from.is_some() || c.extras.stream.is_some()))
            .then_some(Created),
        wakes: true, sound: c.part.check().is_ok() && c.extras.is_sound(),
        shown: ("import {id}{}", c.extras.describe()),
    }
    /// The form of [`CreateSession`] with shared events before format 4.
    Fork(Box<Fork>) {
        format: 3, session: c.create.session, at: c.create.at, creates: true,
        bytes: c.create.chosen_bytes() + c.origin.session.as_str().len(),
        grows: c.create.text_bytes(), watched: Some(Created), sound: false,
        shown: ("fork {id} from {}", c.origin.session),
    }
    /// Continues the deletion of a session that shares events.
    KeepShared(Box<KeepShared>) {
        format: 3, session: c.session, at: c.at, bytes: c.chosen_bytes(), sound: false,
        shown: ("keep {} events of {id:?} for forks", c.events.len()),
    }
    /// Gives half of the group's sessions to a new group.
    Split(Box<Split>) {
        format: 3, needs_session: false, idempotent: true, sound: false,
        shown: ("divide the group for doubling {}", c.doubling),
    }
    /// Restores a session from an export or an archive.
    Restore(Box<Restore>) {
        format: 4, session: *c.session(), at: c.at, creates: c.makes_session(),
        needs_session: false, bytes: c.bytes(), grows: c.text_bytes(), wakes: true,
        sound: c.check().is_ok(), shown: ("restore {id}"),
    }
    /// Creates a session.
    CreateSession(Box<CreateSession>) {
        format: 4, session: *c.session(), at: *c.at_mut(),
        creates: c.makes_session(), needs_session: false, bytes: c.chosen_bytes(),
        grows: c.text_bytes(), watched: c.is_announced().then_some(Created), wakes: c.has_events(),
        sound: c.is_sound(), shown: ("{} {id}{}", c.verb(), c.fields.describe()),
    }
    /// Records how far sessions are archived in the layout `packed`.
    MarkPacked(Box<MarkPacked>) {
        format: 4, marks: c.marks, by: session, archives: true, needs_session: false,
        sound: !c.marks.is_empty(), shown: ("mark {} sessions packed", c.marks.len()),
    }
    /// Records that a further archive gets a part of sessions.
    AddArchive(Box<LivesInArchive>) {
        format: 4, marks: c.lives, by: 0, needs_session: false, sound: false,
        shown: ("add archive {} to {} sessions", c.archive, c.lives.len()),
    }
    /// Records that one of several archives has nothing left of deleted sessions.
    MarkEmptied(Box<LivesInArchive>) {
        format: 4, marks: c.lives, by: 0, needs_session: false, sound: false,
        shown: ("mark {} sessions erased in archive {}", c.lives.len(), c.archive),
    }
    /// Removes keys of metadata, beside what the other patches change.
    PatchRemoving(Box<PatchRemoving>) {
        format: 4, session: c.patch.session, at: c.patch.at, bytes: c.chosen_bytes(),
        grows: c.patch.text_bytes(), watched: Some(Updated), sound: c.is_sound(),
        shown: ("patch {id} and remove {} keys", c.keys.len()),
    }
    /// Redacts events of a session.
    Redact(Box<Redact>) {
        format: 4, session: c.session, at: c.at, idempotent: true, bytes: c.chosen_bytes(),
        sound: c.notice.as_ref().is_none_or(|by| may_be_object(&by.metadata)),
        shown: ("redact events {} to {} of {id}", c.from, c.to),
    }
    /// Records that redacted text is erased.
    MarkRedacted(Box<MarkRedacted>) {
        format: 4, marks: c.marks, by: session, at: c.at, needs_session: false, sound: false,
        shown: ("mark redactions of {} sessions erased", c.marks.len()),
    }
}

fn list_bytes<T>(items: &[T], session: fn(&T) -> &SessionId) -> usize {
    size_of_val(items) + items.iter().map(|item| session(item).as_str().len()).sum::<usize>()
}

impl Command {
    /// The session that it changes; the first one if there are several.
    ///
    /// # Panics
    /// For a split.
    pub fn session(&self) -> &SessionId {
        self.properties().session.expect("a command is about a session")
    }
}

impl ArchivedCommand {
    /// Whether it is a mark or a split, and so is not about one session.
    pub fn names_several(&self) -> bool {
        self.mark_count().is_some() || matches!(self, ArchivedCommand::Split(_))
    }
}
