//! The outcome of appends and changes whose replies were lost. A node that forwarded one to a
//! leader, and then lost the connection, asks for it.
//!
//! Sessions remember the latest append, and the latest batch, of each producer and idempotency key.
//! Requests without either are remembered here for a short time, by the random number that came
//! with them. Replicas may remember different ones: only the answer to this question depends on it,
//! not the replicated state.

use std::collections::{BTreeMap, VecDeque};

use model::api::{Reply, SentAppend};
use model::command::Dedupe;
use model::context::{Appended, ContextReply};
use model::error::Refusal;
use model::ids::{GroupId, Seq};
use model::limits::RECENT_APPENDS_PER_GROUP;
use model::run::RunId;

use crate::state::context::record;
use crate::state::machine::Machine;
use crate::state::machine::UNKNOWN;
use crate::state::session::DedupeEntry;

/// The outcome that is remembered for a random number.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Done {
    /// One or more events were appended, from this seq on.
    Appended(Seq),
    /// A message was added to a context or conversation.
    Message(Appended),
    /// A context's window was replaced. The number is the version after that.
    Compacted(u64),
    /// A context or conversation was created, or its settings were changed.
    Set,
}

impl Done {
    /// The outcome in the reply to a change.
    fn of(answer: &ContextReply) -> Done {
        match answer {
            ContextReply::Appended(appended) => Done::Message(*appended),
            ContextReply::Compacted(version) => Done::Compacted(*version),
            ContextReply::Record(_) | ContextReply::Window(_) => Done::Set,
        }
    }
}

/// The newest appends and changes of each group that no session recognizes as duplicates, oldest
/// first.
#[derive(Debug, Default)]
pub(crate) struct RecentAppends(BTreeMap<GroupId, VecDeque<([u8; 16], Done)>>);

impl RecentAppends {
    fn note(&mut self, group: GroupId, number: [u8; 16], done: Done) {
        let recent = self.0.entry(group).or_default();
        if recent.len() == RECENT_APPENDS_PER_GROUP {
            recent.pop_front();
        }
        recent.push_back((number, done));
    }

    /// Gives a new group what its parent remembers: a number does not say which session it belongs
    /// to.
    pub(crate) fn share(&mut self, parent: GroupId, child: GroupId) {
        if let Some(recent) = self.0.get(&parent).cloned() {
            self.0.insert(child, recent);
        }
    }

    pub(crate) fn forget(&mut self, group: GroupId) {
        self.0.remove(&group);
    }

    fn find(&self, group: GroupId, number: [u8; 16]) -> Option<Done> {
        let recent = self.0.get(&group)?;
        recent.iter().rev().find(|(known, _)| *known == number).map(|(_, done)| *done)
    }
}

impl Machine {
    /// Remembers appended events that no session recognizes as duplicates, from `first` on.
    pub(crate) fn note_appended(&mut self, group: GroupId, number: [u8; 16], first: Seq) {
        if self.is_shared {
            self.recent.note(group, number, Done::Appended(first));
        }
    }

    /// The same for a change of a context or conversation.
    pub(crate) fn note_changed(&mut self, group: GroupId, number: [u8; 16], answer: &ContextReply) {
        if self.is_shared {
            self.recent.note(group, number, Done::of(answer));
        }
    }

    /// The reply to the lost append or change, if it is applied. For a batch, the reply has the
    /// first event.
    pub(crate) fn append_outcome(&self, sent: &SentAppend, run: Option<RunId>) -> Reply {
        self.find_append(sent, run).unwrap_or_else(|| Refusal::from(UNKNOWN).into())
    }

    fn find_append(&self, sent: &SentAppend, run: Option<RunId>) -> Option<Reply> {
        let session = self.sessions.get(self.sessions.find(sent.session.as_str())?);
        let is_it = |known: &DedupeEntry| known.admits(sent.fingerprint);
        let seq = match &sent.dedupe {
            Dedupe::Producer(producer) => {
                let tables = [session.producers_of(run), session.batches_of(run)];
                let latest = tables.into_iter().flatten().filter_map(|it| it.get(&producer.id));
                latest.filter(is_it).find(|known| known.counter == producer.seq)?.seq
            }
            Dedupe::Key(key) => session.keys.get(key).filter(is_it)?.seq,
            Dedupe::Nothing => match self.recent.find(session.group, sent.fingerprint)? {
                Done::Appended(seq) => seq,
                Done::Message(appended) => return Some(context(ContextReply::Appended(appended))),
                Done::Compacted(version) => return Some(context(ContextReply::Compacted(version))),
                Done::Set => {
                    let record = record(sent.session.as_str(), session, session.context()?);
                    return Some(context(ContextReply::Record(record)));
                }
            },
        };
        Some(Reply::Appended(session.appended(seq, false)))
    }
}

fn context(answer: ContextReply) -> Reply {
    Reply::Context(Box::new(answer))
}
