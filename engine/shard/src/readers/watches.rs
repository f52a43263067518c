//! Watches: report changes to the sessions of a group, or to one context or conversation, as this
//! replica applies them. Each entry is applied once, so each change is reported once, whichever
//! node leads. Nothing is replayed: a watch that cannot report a change ends, and its client must
//! read the present state.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{SessionChange, TailEnd, TailMessage, Watch};
use model::context::{Kind, Notice, Progress};
use model::doubling::HashRange;
use model::error::Code;
use model::ids::{GroupId, Placement, SessionId};
use model::limits::{TAILS_PER_SHARD, WATCH_WINDOW_BYTES};

use crate::effect::TailId;
use crate::readers::tails::Tails;

#[derive(Debug, Default)]
pub(crate) struct Watches {
    open: BTreeMap<TailId, OpenWatch>,
    by_subject: BTreeMap<Subject, BTreeSet<TailId>>,
}

/// Where changes come from.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Group(GroupId),
    Context(Kind, SessionId),
    Activity(GroupId),
}

#[derive(Debug)]
struct OpenWatch {
    watch: Watch,
    placement: Placement,
    /// The groups that have its sessions here: one, until that splits.
    groups: Vec<GroupId>,
    /// Bytes sent to its connection that the connection has not written yet.
    owed: u64,
}

impl OpenWatch {
    fn subjects(&self) -> impl Iterator<Item = Subject> {
        self.groups.iter().map(|group| match &self.watch {
            Watch::Group(_) => Subject::Group(*group),
            Watch::Context(kind, session) => Subject::Context(*kind, session.clone()),
            Watch::Activity(_) => Subject::Activity(*group),
        })
    }

    /// Whether a message of its subject is for it. It may watch one half of a group that has yet to
    /// split.
    fn wants(&self, message: &TailMessage) -> bool {
        let (Some(range), TailMessage::Change(change)) = (self.watch.range(), message) else {
            return true;
        };
        range.doublings == 0
            || self.placement.contains(range, self.placement.hash_slot(change.session().as_str()))
    }
}

impl Watches {
    pub(crate) fn len(&self) -> usize {
        self.open.len()
    }

    /// A connection has written so many bytes to its client.
    pub(crate) fn credit(&mut self, id: TailId, bytes: u64) {
        if let Some(watch) = self.open.get_mut(&id) {
            assert!(bytes <= watch.owed, "a connection writes what it was given");
            watch.owed -= bytes;
        }
    }

    /// Removes a watch: its connection is gone, or was sent the watch's end.
    pub(crate) fn close(&mut self, id: TailId) {
        self.remove(id);
    }

    fn insert(&mut self, id: TailId, watch: OpenWatch) {
        for subject in watch.subjects() {
            self.by_subject.entry(subject).or_default().insert(id);
        }
        self.open.insert(id, watch);
    }

    fn remove(&mut self, id: TailId) -> Option<OpenWatch> {
        let watch = self.open.remove(&id)?;
        for subject in watch.subjects() {
            let others = self.by_subject.get_mut(&subject).expect("its subjects name it");
            others.remove(&id);
            if others.is_empty() {
                self.by_subject.remove(&subject);
            }
        }
        Some(watch)
    }

    fn find(&self, is_it: impl Fn(&OpenWatch) -> bool) -> Vec<TailId> {
        self.open.iter().filter(|(_, watch)| is_it(watch)).map(|(id, _)| *id).collect()
    }
}

impl Tails {
    /// Opens a watch once this replica has applied every write that was acknowledged before. From
    /// now on the watch misses nothing. A watch of a context or conversation first gets its present
    /// progress.
    pub(crate) fn open_watch(
        &mut self,
        id: TailId,
        watch: Watch,
        group: GroupId,
        placement: Placement,
        progress: Progress,
    ) {
        if !self.opened(id) {
            return;
        }
        if TAILS_PER_SHARD <= self.len() + self.watches.len() {
            return self.refuse(id, Code::EventStoreBackpressure);
        }
        self.messages.push((id, TailMessage::Opened));
        if let Watch::Context(..) = watch {
            self.messages.push((id, TailMessage::Notice(Box::new(Notice::Began(progress)))));
        }
        self.watches.insert(id, OpenWatch { watch, placement, groups: vec![group], owed: 0 });
    }

    /// Has the watches of a group go on, from the entry that splits it, with the halves that have
    /// their sessions.
    pub(crate) fn split_watches(&mut self, parent: GroupId, child: HashRange) {
        for id in self.watches.find(|watch| watch.groups.contains(&parent)) {
            let mut open = self.watches.remove(id).expect("it was just found");
            if open.watch.range().is_some_and(|range| range.doublings < child.doublings) {
                open.groups.push(child.group);
            } else if open.placement.contains(child, open.watch.hash_slot(open.placement)) {
                open.groups = vec![child.group];
            }
            self.watches.insert(id, open);
        }
    }

    /// Whether any watch is open for a group's sessions.
    pub(crate) fn is_watched(&self, group: GroupId) -> bool {
        self.is_open(&Subject::Group(group)) || self.is_open(&Subject::Activity(group))
    }

    /// Whether any watch of a subject is open.
    pub(crate) fn is_open(&self, subject: &Subject) -> bool {
        self.watches.by_subject.contains_key(subject)
    }

    /// Whether any watch is open for a context or conversation. Those sort between groups and
    /// activity.
    pub(crate) fn watches_contexts(&self) -> bool {
        let groups = Subject::Group(GroupId(u32::MAX));
        let mut others = self.watches.by_subject.range(groups..);
        others.next().is_some_and(|(subject, _)| matches!(subject, Subject::Context(..)))
    }

    /// Whether any watch is open for the activity of sessions. Those sort last.
    pub(crate) fn watches_activity(&self) -> bool {
        let last = self.watches.by_subject.last_key_value();
        last.is_some_and(|(subject, _)| matches!(subject, Subject::Activity(_)))
    }

    /// Sends a session's change to all watches of its group.
    pub(crate) fn announce(&mut self, group: GroupId, change: SessionChange) {
        let message = TailMessage::Change(Box::new(change));
        self.notify(&Subject::Group(group), &message);
        self.notify(&Subject::Activity(group), &message);
    }

    /// Sends a message to all watches of a subject.
    pub(crate) fn notify(&mut self, subject: &Subject, message: &TailMessage) {
        let bytes = message.window_bytes();
        for id in self.watches.by_subject.get(subject).cloned().unwrap_or_default() {
            let watch = self.watches.open.get_mut(&id).expect("its subject names it");
            if !watch.wants(message) {
                continue;
            }
            if 0 < watch.owed && WATCH_WINDOW_BYTES < watch.owed + bytes {
                self.too_slow += 1;
                self.messages.push((id, TailMessage::Closed(TailEnd::TooSlow)));
                self.watches.close(id);
            } else {
                watch.owed += bytes;
                self.messages.push((id, message.clone()));
            }
        }
    }

    /// Ends the watches of a group: from here on they could miss changes.
    pub(crate) fn end_watches(&mut self, group: GroupId) {
        self.end_watches_if(|watch| watch.groups.contains(&group));
    }

    /// Ends the watches of contexts and conversations in a group without a leader. They may change
    /// on other nodes, and a client must not take silence for a lack of changes.
    pub(crate) fn end_watches_of_contexts(&mut self, group: GroupId) {
        self.end_watches_if(|watch| watch.groups.contains(&group) && watch.watch.range().is_none());
    }

    fn end_watches_if(&mut self, ends: impl Fn(&OpenWatch) -> bool) {
        for id in self.watches.find(ends) {
            self.messages.push((id, TailMessage::Closed(TailEnd::Lost)));
            self.watches.close(id);
        }
    }
}
