//! Reads the sessions of a shard whose server does not run, for programs that copy them elsewhere.
//! Like everything in this crate it does no IO: the caller reads the files and passes their bytes
//! to an [`Opening`].

use std::collections::BTreeSet;

use model::api::Event;
use model::command::Decoder;
use model::ending::Deletion;
use model::fork::is_keeper;
use model::history::{Import, OptionalFields};
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::life::Life;
use model::redaction::Ranges;
use model::run::RunId;
use raft::Content;

use crate::start::opening::Opening;
use crate::state::ending::deletion;
use crate::state::forks::{Role, Source};
use crate::state::machine::{Machine, Place};
use crate::state::session::{Extent, Session};

/// The sessions of some groups, as of the end of the log.
#[derive(Debug)]
pub struct StoredSessions {
    machine: Machine,
    groups: BTreeSet<GroupId>,
}

#[derive(Debug, Clone, Copy)]
pub struct StoredSession<'a> {
    pub id: &'a SessionId,
    session: &'a Session,
}

impl Opening {
    /// The sessions of these founding groups and their descendants, with the effect of all entries
    /// in the log. That includes entries that this replica cannot know to be committed: no
    /// acknowledged event may be missing. The log records of the groups must have been read,
    /// and their sessions [loaded](crate::recovery::load_groups).
    ///
    /// # Errors
    /// A command that cannot be decoded.
    pub fn into_sessions(self, groups: BTreeSet<GroupId>) -> Result<StoredSessions, String> {
        let (mut machine, logs) = self.into_history();
        let mut decoder = Decoder::default();
        // A parent comes before the groups that its entries make.
        for (group, numbers_lives, entries) in logs {
            let mut numbers_lives = numbers_lives || !machine.divisions.lineage(group).is_empty();
            for entry in entries {
                let (term, index) = (entry.term, entry.index);
                match &entry.content {
                    Content::Command(payload) => {
                        let command = decoder.decode(payload)?;
                        numbers_lives |= command.numbers_lives();
                        machine.apply(Place { group, term, index, numbers_lives }, &command);
                    }
                    Content::NoOp | Content::Membership(_) => {}
                    // Without this error, its events would be missing without notice.
                    Content::Stored { .. } => {
                        return Err("the log exceeds the memory for events".to_owned());
                    }
                }
            }
        }
        Ok(StoredSessions { machine, groups })
    }
}

impl StoredSessions {
    fn is_wanted(&self, group: GroupId) -> bool {
        self.groups.contains(&self.machine.divisions.placement.ancestor(group, 0))
    }

    /// All of them, in byte order of their ids.
    pub fn iter(&self) -> impl Iterator<Item = StoredSession<'_>> {
        let sessions = &self.machine.sessions;
        let all = sessions.after(None);
        let all = all.map(|(id, slot)| StoredSession { id, session: sessions.get(slot) });
        let all = all.filter(|stored| stored.session.role() == Role::Shown);
        all.filter(|stored| self.is_wanted(stored.session.group))
    }

    /// The session that stores an event for one of them, and the last event that it stores for it.
    /// For a fork this may be another session.
    pub fn source(&self, session: &SessionId, seq: Seq) -> Option<(StoredSession<'_>, Seq)> {
        let slot = self.machine.sessions.find(session.as_str())?;
        let Source { id, session, last } = self.machine.source(slot, seq)?;
        Some((StoredSession { id, session }, last))
    }

    /// The archives that alone hold some of their events.
    pub fn archives(&self) -> BTreeSet<ArchiveId> {
        let sessions = &self.machine.sessions;
        let all = sessions.after(None).map(|(_, slot)| sessions.get(slot));
        let extents = all.filter(|it| self.is_wanted(it.group)).flat_map(|it| &it.extents);
        // Archive 0 stands for events of deleted sessions.
        extents.filter_map(Extent::archive).filter(|archive| archive.0 != 0).collect()
    }

    /// The blocks of sessions and keepers with redactions. A server overwrites such a block once a
    /// later checkpoint has its events elsewhere, and the log does not record that.
    pub fn blocks_of_redacted(&self) -> impl Iterator<Item = (&SessionId, Extent)> {
        let sessions = &self.machine.sessions;
        let all = sessions.after(None).map(|(id, slot)| (id, sessions.get(slot)));
        let all = all.filter(|(_, it)| self.is_wanted(it.group) && !it.redacted().is_empty());
        let extents = all.flat_map(|(id, it)| it.extents.iter().map(move |extent| (id, *extent)));
        extents.filter(|(_, extent)| extent.archive().is_none())
    }

    pub fn deletions(&self) -> impl Iterator<Item = Deletion> {
        let all = self.machine.deletions.after(None);
        let all =
            all.filter(|((group, id, _), _)| self.is_wanted(*group) && !is_keeper(id.as_str()));
        let Machine { forks, sessions, .. } = &self.machine;
        let begun = forks.leaving.iter().filter(|slot| self.is_wanted(sessions.get(**slot).group));
        let begun = begun.filter_map(|slot| self.machine.ended(sessions.id(*slot), None));
        all.map(|(key, record)| deletion(key, record)).chain(begun)
    }
}

impl<'a> StoredSession<'a> {
    pub fn life(&self) -> Life {
        Life { session: self.id.clone(), created_at: self.session.created_at }
    }

    /// When its expiry was last set or renewed, other than by an event.
    pub fn ttl_from(&self) -> Micros {
        self.session.expiry().map_or(self.session.created_at, |expiry| expiry.set_at)
    }

    /// Its active run, if that has an event for the case that it is lost.
    pub fn on_lost(&self) -> Option<(RunId, Box<str>)> {
        let run = self.session.active_run()?;
        Some((run.id, run.on_lost.clone()?))
    }

    /// The `seq` of the newest event.
    pub fn last_seq(&self) -> Seq {
        self.session.last_seq
    }

    /// The events that readers get in their redacted form. Blocks and [`StoredSession::recent`] may
    /// still have the originals, also those of a fork's source.
    pub fn redacted(&self) -> &'a Ranges {
        self.session.redacted()
    }

    /// Blocks of sealed chunks with the events before those of [`StoredSession::recent`], in seq
    /// order.
    pub fn extents(&self) -> &'a [Extent] {
        &self.session.extents
    }

    /// The events that only the log holds, and the seq of the first.
    pub fn recent(&self) -> (Seq, impl Iterator<Item = Event> + use<'a>) {
        let session = self.session;
        let block = move |seq: Seq| (seq <= session.last_seq).then(|| session.hot_block(seq));
        let blocks =
            std::iter::successors(block(session.hot_first()), move |it| block(it.last().next()));
        (session.hot_first(), blocks.flat_map(|block| block.to_events()))
    }

    /// Everything but its events, as one part that follows them.
    pub fn state(&self) -> Import {
        self.session.exported(self.id)
    }

    /// Fields that few sessions need. A session whose time was over has that time.
    pub fn extras(&self) -> OptionalFields {
        self.session.optional_fields()
    }

    /// Its [record](crate::record), if it has one.
    pub fn record(&self) -> Option<Box<[u8]>> {
        self.session.record(self.id.as_str())
    }
}
