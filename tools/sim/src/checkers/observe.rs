//! Feeds the checker of Raft's guarantees: with each message as it is sent, and each batch of a log
//! as it becomes durable.

use std::cell::RefCell;
use std::sync::Arc;

use model::command::{ArchivedCommand as C, decode};
use model::expiry::ArchivedExpiryStep;
use model::limits::BLOCK_BYTES;
use raft::{Body, Content, Entry, EntryId, Index, Message, NodeId, Term};
use shard::effect::LogWrite;
use shard::membership::read_membership;
use shard::wal::format::Batch;
use shard::wal::{LogIdentity, Record, RecordKind};

use crate::base::count::{Counters, Reached};
use crate::base::dice::Digest;
use crate::checkers::invariants::{RaftChecker, Seen, UNKNOWN};

/// Records a message that a node sends.
pub(crate) fn said(
    checker: &mut RaftChecker,
    group: u32,
    message: &Message,
    counters: &mut Counters,
) {
    let Message { from, to, term, body } = message;
    let (from, to, term) = (*from, *to, *term);
    match body {
        Body::Append { previous, entries, committed, .. } => {
            for entry in entries {
                if let Content::Command(payload) = &entry.content {
                    match decode(payload) {
                        Ok(C::Expire(it)) if matches!(it.step, ArchivedExpiryStep::TakeBack) => {
                            counters.reach(Reached::ExpiryTakenBack);
                        }
                        Ok(C::CreateSession(_)) => counters.reach(Reached::CreatedInFormat4),
                        Ok(C::Append(_)) => counters.reach(Reached::PlainCommand),
                        // The receiver and each start validate the packed form.
                        Err(_) => counters.reach(Reached::PackedCommand),
                        Ok(_) => {}
                    }
                }
                if let Content::Membership(members) = &entry.content {
                    if members.is_joint() {
                        counters.reach(Reached::JointMembership);
                    }
                    checker.membership(group, (entry.index, entry.term), members);
                }
            }
            let is_change = |entry: &&Entry| {
                entry.term == term && matches!(entry.content, Content::Membership(_))
            };
            let changes = entries.iter().filter(is_change);
            let entries: Vec<Seen> = entries.iter().map(seen).collect();
            checker.promises(group, term, from);
            checker.append(group, (term, from), *previous, (&entries, *committed));
            for entry in changes {
                checker.changes(group, term, entry.index, *committed);
            }
        }
        Body::VoteRequest { .. } => checker.stands(group, term, from),
        Body::VoteReply { granted } => {
            checker.promises(group, term, from);
            if *granted {
                checker.votes(group, term, from, to);
            } else {
                counters.reach(Reached::VoteRefused);
            }
        }
        Body::AppendAccepted { matched, .. } => {
            checker.promises(group, term, from);
            checker.accepts(group, term, from, *matched);
        }
        Body::AppendRejected { .. } => counters.reach(Reached::AppendRejected),
        Body::PreVoteRequest { .. } => counters.reach(Reached::PreVote),
        Body::Quiesce { last } => {
            checker.leads(group, term, from);
            checker.tells(group, last.index);
            counters.reach(Reached::WentQuiet);
        }
        Body::ReadRequest { .. } => counters.reach(Reached::ReadIndexAsked),
        Body::TimeoutNow => {
            checker.leads(group, term, from);
            checker.hands_over(group, term, to);
            counters.reach(Reached::TransferDone);
        }
        Body::Rejoin { .. } => counters.reach(Reached::DoubtAsked),
        Body::MembershipQuery { .. } => counters.reach(Reached::MembershipAsked),
        Body::PreVoteReply { .. } | Body::ReadReply { .. } | Body::RejoinReply { .. } => {}
    }
}

/// Records the memberships in a batch that is submitted. It may reach the disk whatever happens to
/// the node, and so take effect even if no other node ever learns of it.
pub(crate) fn may_be_written(checker: &mut RaftChecker, identity: LogIdentity, write: &LogWrite) {
    for_each_record(identity, write, |record| {
        if let RecordKind::Membership { term, index, payload } = record.kind {
            let members = read_membership(payload).expect("a shard writes what it can read");
            checker.membership(record.group.0, (Index(index), Term(term)), &Arc::new(members));
        }
    });
}

/// Decodes a batch in the same way as recovery.
pub(crate) fn for_each_record(
    identity: LogIdentity,
    write: &LogWrite,
    mut look: impl FnMut(&Record<'_>),
) {
    let offset = usize::try_from(write.offset).expect("an offset fits the memory");
    assert!(offset.is_multiple_of(BLOCK_BYTES), "a batch begins a block");
    thread_local! {
        /// A batch is decoded at its place in a segment. The bytes before it are not read, so they
        /// may be any.
        static IMAGE: RefCell<Vec<u8>> = const { RefCell::new(Vec::new()) };
    }
    IMAGE.with_borrow_mut(|image| {
        let end = offset + write.buffer.len();
        image.resize(image.len().max(end), 0);
        image[offset..end].copy_from_slice(write.buffer.as_slice());
        let batch = Batch::read(identity, write.segment, &image[..end], offset);
        let batch = batch.expect("a shard writes what it can read");
        for record in batch.records() {
            look(&record.expect("a shard writes what it can read"));
        }
    });
}

fn seen(entry: &Entry) -> Seen {
    let digest = match &entry.content {
        Content::Command(payload) => Digest::of(payload),
        Content::NoOp | Content::Membership(_) | Content::Stored { .. } => UNKNOWN,
    };
    Seen { term: entry.term, index: entry.index, digest }
}

/// The contents, in order, of a batch that a node believes to be durable.
#[derive(Debug)]
pub(crate) struct Durable {
    records: Vec<(u32, Written)>,
}

#[derive(Debug)]
enum Written {
    Entry(Seen),
    Hard(Term, Option<NodeId>),
    Restart(EntryId),
    /// A further record about an entry that was written before.
    Again,
}

impl Durable {
    /// Decodes a batch that was submitted to the disk.
    pub(crate) fn read(identity: LogIdentity, write: &LogWrite) -> Durable {
        let mut records = Vec::new();
        for_each_record(identity, write, |record| {
            records.push((record.group.0, written(&record.kind)));
        });
        Durable { records }
    }

    /// Passes the contents to the checker.
    pub(crate) fn tell(self, checker: &mut RaftChecker, id: NodeId) {
        for (group, written) in self.records {
            match written {
                Written::Entry(entry) => checker.wrote(group, id, &entry),
                Written::Hard(term, vote) => checker.hard_state(group, id, (term, vote)),
                Written::Again => {}
                Written::Restart(last) => checker.restart(group, id, last),
            }
        }
    }
}

fn written(kind: &RecordKind<'_>) -> Written {
    match kind {
        RecordKind::Entry { term, index, .. } | RecordKind::Membership { term, index, .. } => {
            Written::Entry(Seen { term: Term(*term), index: Index(*index), digest: UNKNOWN })
        }
        RecordKind::EntryAgain { .. }
        | RecordKind::MembershipAgain { .. }
        | RecordKind::Commit { .. } => Written::Again,
        RecordKind::HardState { term, vote } => Written::Hard(Term(*term), vote.map(NodeId)),
        RecordKind::Snapshot { term, index, .. } => {
            Written::Restart(EntryId { term: Term(*term), index: Index(*index) })
        }
    }
}

/// Counts a step of a snapshot's transfer.
pub(crate) fn stepped(step: &shard::peer::SnapshotStep, counters: &mut Counters) {
    use shard::peer::SnapshotStep;
    match step {
        SnapshotStep::Request => counters.reach(Reached::DroppedGroupReturns),
        SnapshotStep::Offer { .. } => counters.reach(Reached::SnapshotOffered),
        SnapshotStep::End { .. } => counters.reach(Reached::SnapshotEnded),
        SnapshotStep::Frames { .. } | SnapshotStep::Events { .. } => {
            counters.reach(Reached::SnapshotPart);
        }
        SnapshotStep::Deletions { deleted, .. } => {
            counters.reach_times(Reached::DeletionListed, deleted.len() as u64);
        }
        SnapshotStep::Marks { marks, .. } => {
            counters.reach_times(Reached::MarkListed, marks.len() as u64);
        }
        SnapshotStep::PullFrames { .. }
        | SnapshotStep::PullDeletions { .. }
        | SnapshotStep::PullMarks { .. }
        | SnapshotStep::FramesEnd { .. }
        | SnapshotStep::PullEvents { .. }
        | SnapshotStep::Gone { .. } => {}
    }
}
