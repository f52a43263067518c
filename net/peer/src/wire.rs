//! The format of messages between shards of different nodes, as an archive that is read in place.
//! The frame around it has a checksum and a seal, which are verified before anything is read.
//!
//! The order of variants and fields is the layout; golden bytes in the tests detect accidental
//! changes. Another layout needs another version of the peer protocol.

mod blocks;
mod queries;
pub(crate) mod replies;
pub(crate) mod requests;
mod rows;
pub(crate) mod turn;
pub(crate) mod validation;

use std::sync::Arc;

use bytes::Bytes;
use model::cluster::{MemberId, NameTag};
use model::command::owned;
use model::config::NODES_MAX;
use model::ids::{GroupId, Micros, Seq, SessionId, ShardId};
use raft::{
    Body, Content, Entry, EntryId, Index, Life, Membership, Message, NodeId, Snapshot, Term,
};
use rkyv::rancor::Error;
use rkyv::with::InlineAsBox;
use rkyv::{Archive, Archived, Serialize};
use shard::cluster::vitals::Vitals;
use shard::peer::{DeletedLife, EarlyMark, PeerMessage, Pulse, Run, SnapshotStep, Want};

use crate::wire::blocks::WireBlock;

const DAMAGED: &str = "its messages cannot be read";

/// The messages of one frame.
#[derive(Debug, Archive, Serialize)]
struct WireBatch<'a> {
    messages: Vec<WireMessage<'a>>,
}

#[derive(Debug, Archive, Serialize)]
enum WireMessage<'a> {
    Raft {
        group: GroupId,
        term: u64,
        body: WireBody<'a>,
    },
    Pulse(WirePulse),
    Snapshot {
        group: GroupId,
        step: WireStep<'a>,
    },
    Erased {
        group: GroupId,
        index: u64,
    },
    Clock(Micros),
    /// A pulse whose successor comes within so many rounds, and not in the next one.
    SlowPulse(WirePulse, u8),
    LinkReport {
        unheard: Vec<u32>,
    },
    Leader {
        group: GroupId,
        leader: u32,
    },
    NoRoom {
        group: GroupId,
    },
    PulseWithVitals(WirePulse, u8, Vitals),
}

#[derive(Debug, Archive, Serialize)]
struct WirePulse {
    shard: u32,
    shards: u32,
    intent: u64,
    ready: bool,
    draining: bool,
}

impl ArchivedWirePulse {
    fn message(&self, rounds: u8, vitals: Option<Vitals>) -> PeerMessage {
        PeerMessage::Pulse(Pulse {
            shard: ShardId(self.shard.to_native()),
            shards: self.shards.to_native(),
            intent: self.intent.to_native(),
            ready: self.ready,
            draining: self.draining,
            rounds,
            vitals,
        })
    }
}

/// A position in a Raft log: index and term.
#[derive(Debug, Clone, Copy, Archive, Serialize)]
struct WirePlace {
    term: u64,
    index: u64,
}

#[derive(Debug, Archive, Serialize)]
struct WireEntry<'a> {
    term: u64,
    index: u64,
    content: WireContent<'a>,
}

#[derive(Debug, Archive, Serialize)]
enum WireContent<'a> {
    NoOp,
    Command(#[rkyv(with = InlineAsBox)] &'a [u8]),
    Membership(WireMembership),
}

#[derive(Debug, Archive, Serialize)]
struct WireMembership {
    voters: Vec<u64>,
    outgoing: Vec<u64>,
    learners: Vec<u64>,
}

#[derive(Debug, Archive, Serialize)]
enum WireBody<'a> {
    PreVoteRequest { last: WirePlace },
    PreVoteReply { granted: bool },
    VoteRequest { last: WirePlace, transferred: bool },
    VoteReply { granted: bool },
    Append { previous: WirePlace, entries: Vec<WireEntry<'a>>, committed: u64, round: u64 },
    AppendAccepted { matched: u64, round: u64 },
    AppendRejected { previous: u64, hint: WirePlace, round: u64 },
    Quiesce { last: WirePlace },
    ReadRequest { context: u64 },
    ReadReply { context: u64, index: Option<u64> },
    TimeoutNow,
    Rejoin { last: WirePlace, life: u64 },
    RejoinReply { remembered: u64, last: WirePlace, life: u64, voters: Vec<u64> },
    MembershipQuery { node: u64 },
    ConfirmingReadRequest { context: u64 },
}

#[derive(Debug, Archive, Serialize)]
enum WireStep<'a> {
    Offer {
        number: u64,
        last: WirePlace,
    },
    PullFrames {
        number: u64,
        offset: u64,
    },
    Frames {
        number: u64,
        offset: u64,
        #[rkyv(with = InlineAsBox)]
        bytes: &'a [u8],
    },
    FramesEnd {
        number: u64,
        offset: u64,
        last: WirePlace,
        membership: WireMembership,
    },
    PullEvents {
        number: u64,
        wants: Vec<Want>,
    },
    #[expect(dead_code, reason = "it keeps the numbers of the later variants")]
    RetiredEvents,
    End {
        number: u64,
        installed: bool,
    },
    Gone {
        number: u64,
    },
    PullLives {
        number: u64,
        wants: Vec<WireLifeWant>,
    },
    Request,
    Blocks {
        number: u64,
        runs: Vec<WireBlockRun<'a>>,
    },
    PullDeletions {
        after: u64,
    },
    Deletions {
        applied: u64,
        deleted: Vec<WireDeletedLife<'a>>,
    },
    PullMarks {
        after: u64,
        sessions: Vec<SessionId>,
    },
    Marks {
        applied: u64,
        marks: Vec<EarlyMark>,
    },
}

#[derive(Debug, Archive, Serialize)]
struct WireDeletedLife<'a> {
    index: u64,
    #[rkyv(with = InlineAsBox)]
    session: &'a str,
    life: u64,
}

/// A want with the life of the session's id.
#[derive(Debug, Archive, Serialize)]
struct WireLifeWant {
    want: Want,
    life: u64,
}

#[derive(Debug, Archive, Serialize)]
struct WireBlockRun<'a> {
    #[rkyv(with = InlineAsBox)]
    session: &'a str,
    first: u64,
    block: Option<WireBlock<'a>>,
}

/// Appends messages to a vector, as one archive.
pub(crate) fn encode(messages: &[PeerMessage], out: &mut Vec<u8>) {
    let batch = WireBatch { messages: messages.iter().map(WireMessage::new).collect() };
    let vec = std::mem::take(out);
    *out = rkyv::api::high::to_bytes_in::<_, Error>(&batch, vec)
        .expect("messages hold nothing that cannot be archived in memory");
}

/// Reads an archive of messages from node `from` to node `to`, and passes them on one by one.
///
/// # Errors
/// What is wrong with it: the sender runs another program, or violates the protocol.
pub(crate) fn decode(
    archive: &[u8],
    from: MemberId,
    to: MemberId,
    mut each: impl FnMut(PeerMessage) -> Result<(), &'static str>,
) -> Result<(), &'static str> {
    let batch = rkyv::access::<ArchivedWireBatch<'_>, Error>(archive).map_err(|_| DAMAGED)?;
    for wire in batch.messages.iter() {
        each(message(wire, NodeId(from.0), NodeId(to.0)).ok_or(DAMAGED)?)?;
    }
    Ok(())
}

impl<'a> WireMessage<'a> {
    fn of_pulse(pulse: Pulse) -> WireMessage<'a> {
        let Pulse { shard: ShardId(shard), shards, intent, ready, draining, rounds, vitals } =
            pulse;
        let pulse = WirePulse { shard, shards, intent, ready, draining };
        match vitals {
            Some(vitals) => WireMessage::PulseWithVitals(pulse, rounds, vitals),
            None if rounds == 1 => WireMessage::Pulse(pulse),
            None => WireMessage::SlowPulse(pulse, rounds),
        }
    }

    fn new(message: &'a PeerMessage) -> WireMessage<'a> {
        match message {
            PeerMessage::Raft { group, message } => WireMessage::Raft {
                group: *group,
                term: message.term.0,
                body: WireBody::from(&message.body),
            },
            PeerMessage::Pulse(pulse) => WireMessage::of_pulse(*pulse),
            PeerMessage::Snapshot { group, step } => {
                WireMessage::Snapshot { group: *group, step: WireStep::new(step) }
            }
            PeerMessage::Erased { group, index } => {
                WireMessage::Erased { group: *group, index: index.0 }
            }
            PeerMessage::Clock(wall) => WireMessage::Clock(*wall),
            PeerMessage::LinkReport { unheard } => {
                let unheard = unheard.iter().take(NODES_MAX).map(|name| name.0).collect();
                WireMessage::LinkReport { unheard }
            }
            PeerMessage::NoRoom { group } => WireMessage::NoRoom { group: *group },
            PeerMessage::Leader { group, leader } => {
                WireMessage::Leader { group: *group, leader: leader.0 }
            }
        }
    }
}

impl From<EntryId> for WirePlace {
    fn from(EntryId { term, index }: EntryId) -> WirePlace {
        WirePlace { term: term.0, index: index.0 }
    }
}

impl From<&Membership> for WireMembership {
    fn from(membership: &Membership) -> WireMembership {
        let ids = |list: &[NodeId]| list.iter().map(|id| id.0).collect();
        WireMembership {
            voters: ids(&membership.voters),
            outgoing: ids(&membership.outgoing),
            learners: ids(&membership.learners),
        }
    }
}

impl<'a> From<&'a Entry> for WireEntry<'a> {
    fn from(entry: &'a Entry) -> WireEntry<'a> {
        let content = match &entry.content {
            Content::NoOp => WireContent::NoOp,
            Content::Command(payload) => WireContent::Command(payload),
            Content::Stored { .. } => unreachable!("a shard sends what it has in memory"),
            Content::Membership(membership) => {
                WireContent::Membership(WireMembership::from(&**membership))
            }
        };
        WireEntry { term: entry.term.0, index: entry.index.0, content }
    }
}

impl<'a> From<&'a Body> for WireBody<'a> {
    fn from(body: &'a Body) -> WireBody<'a> {
        match body {
            Body::PreVoteRequest { last } => WireBody::PreVoteRequest { last: (*last).into() },
            Body::PreVoteReply { granted } => WireBody::PreVoteReply { granted: *granted },
            Body::VoteRequest { last, transferred } => {
                WireBody::VoteRequest { last: (*last).into(), transferred: *transferred }
            }
            Body::VoteReply { granted } => WireBody::VoteReply { granted: *granted },
            Body::Append { previous, entries, committed, round } => WireBody::Append {
                previous: (*previous).into(),
                entries: entries.iter().map(WireEntry::from).collect(),
                committed: committed.0,
                round: *round,
            },
            Body::AppendAccepted { matched, round } => {
                WireBody::AppendAccepted { matched: matched.0, round: *round }
            }
            Body::AppendRejected { previous, hint, round } => WireBody::AppendRejected {
                previous: previous.0,
                hint: (*hint).into(),
                round: *round,
            },
            Body::Quiesce { last } => WireBody::Quiesce { last: (*last).into() },
            &Body::ReadRequest { context, confirms: false } => WireBody::ReadRequest { context },
            &Body::ReadRequest { context, confirms: true } => {
                WireBody::ConfirmingReadRequest { context }
            }
            Body::ReadReply { context, index } => {
                WireBody::ReadReply { context: *context, index: index.map(|index| index.0) }
            }
            Body::TimeoutNow => WireBody::TimeoutNow,
            Body::Rejoin { life, last } => WireBody::Rejoin { life: life.0, last: (*last).into() },
            Body::RejoinReply { life, remembered, last, voters } => WireBody::RejoinReply {
                voters: voters.iter().map(|id| id.0).collect(),
                life: life.0,
                remembered: remembered.0,
                last: (*last).into(),
            },
            Body::MembershipQuery { node } => WireBody::MembershipQuery { node: node.0 },
        }
    }
}

impl<'a> WireStep<'a> {
    fn new(step: &'a SnapshotStep) -> WireStep<'a> {
        match step {
            SnapshotStep::Offer { number, last } => {
                WireStep::Offer { number: *number, last: (*last).into() }
            }
            SnapshotStep::PullFrames { number, offset } => {
                WireStep::PullFrames { number: *number, offset: *offset }
            }
            SnapshotStep::Frames { number, offset, bytes } => {
                WireStep::Frames { number: *number, offset: *offset, bytes }
            }
            SnapshotStep::FramesEnd { number, offset, head } => WireStep::FramesEnd {
                number: *number,
                offset: *offset,
                last: head.last.into(),
                membership: WireMembership::from(&*head.membership),
            },
            SnapshotStep::PullEvents { number, wants }
                if wants.iter().any(|want| want.life != 0) =>
            {
                let wants =
                    wants.iter().map(|want| WireLifeWant { want: want.clone(), life: want.life });
                WireStep::PullLives { number: *number, wants: wants.collect() }
            }
            SnapshotStep::PullEvents { number, wants } => {
                WireStep::PullEvents { number: *number, wants: wants.clone() }
            }
            SnapshotStep::Events { number, runs } => {
                let run = |Run { session, first, block }: &'a Run| WireBlockRun {
                    session: session.as_str(),
                    first: first.0,
                    block: block.as_ref().map(WireBlock::from),
                };
                WireStep::Blocks { number: *number, runs: runs.iter().map(run).collect() }
            }
            SnapshotStep::End { number, installed } => {
                WireStep::End { number: *number, installed: *installed }
            }
            SnapshotStep::Request => WireStep::Request,
            SnapshotStep::Gone { number } => WireStep::Gone { number: *number },
            SnapshotStep::PullDeletions { after } => WireStep::PullDeletions { after: after.0 },
            SnapshotStep::Deletions { applied, deleted } => {
                let life = |DeletedLife { index, session, life }: &'a DeletedLife| {
                    WireDeletedLife { index: index.0, session: session.as_str(), life: *life }
                };
                let deleted = deleted.iter().map(life).collect();
                WireStep::Deletions { applied: applied.0, deleted }
            }
            SnapshotStep::PullMarks { after, sessions } => {
                WireStep::PullMarks { after: after.0, sessions: sessions.clone() }
            }
            SnapshotStep::Marks { applied, marks } => {
                WireStep::Marks { applied: applied.0, marks: marks.clone() }
            }
        }
    }
}

/// The two ends of the connection are taken from the handshake, not from the messages.
fn message(wire: &ArchivedWireMessage<'_>, from: NodeId, to: NodeId) -> Option<PeerMessage> {
    use ArchivedWireMessage as W;
    Some(match wire {
        W::Raft { group, term, body } => PeerMessage::Raft {
            group: owned(group),
            message: Message { from, to, term: Term(term.to_native()), body: raft_body(body) },
        },
        W::Pulse(pulse) => pulse.message(1, None),
        W::SlowPulse(pulse, rounds) => pulse.message(*rounds, None),
        W::PulseWithVitals(pulse, rounds, vitals) => pulse.message(*rounds, Some(owned(vitals))),
        W::Clock(wall) => PeerMessage::Clock(owned(wall)),
        W::LinkReport { unheard } if NODES_MAX < unheard.len() => return None,
        W::LinkReport { unheard } => PeerMessage::LinkReport {
            unheard: unheard.iter().map(|name| NameTag(name.to_native())).collect(),
        },
        W::NoRoom { group } => PeerMessage::NoRoom { group: owned(group) },
        W::Leader { group, leader } => {
            PeerMessage::Leader { group: owned(group), leader: NameTag(leader.to_native()) }
        }
        W::Erased { group, index } => {
            PeerMessage::Erased { group: owned(group), index: Index(index.to_native()) }
        }
        W::Snapshot { group, step } => {
            PeerMessage::Snapshot { group: owned(group), step: snapshot_step(step)? }
        }
    })
}

fn place(wire: &ArchivedWirePlace) -> EntryId {
    EntryId { term: Term(wire.term.to_native()), index: Index(wire.index.to_native()) }
}

fn membership(wire: &ArchivedWireMembership) -> Arc<Membership> {
    Arc::new(Membership {
        voters: ids(&wire.voters),
        outgoing: ids(&wire.outgoing),
        learners: ids(&wire.learners),
    })
}

fn ids(wire: &[rkyv::rend::unaligned::u64_ule]) -> Vec<NodeId> {
    wire.iter().map(|id| NodeId(id.to_native())).collect()
}

fn entry(wire: &ArchivedWireEntry<'_>) -> Entry {
    let content = match &wire.content {
        ArchivedWireContent::NoOp => Content::NoOp,
        ArchivedWireContent::Command(payload) => Content::Command(Arc::from(&payload[..])),
        ArchivedWireContent::Membership(members) => Content::Membership(membership(members)),
    };
    Entry { term: Term(wire.term.to_native()), index: Index(wire.index.to_native()), content }
}

fn raft_body(wire: &ArchivedWireBody<'_>) -> Body {
    use ArchivedWireBody as W;
    match wire {
        W::PreVoteRequest { last } => Body::PreVoteRequest { last: place(last) },
        W::PreVoteReply { granted } => Body::PreVoteReply { granted: *granted },
        W::VoteRequest { last, transferred } => {
            Body::VoteRequest { last: place(last), transferred: *transferred }
        }
        W::VoteReply { granted } => Body::VoteReply { granted: *granted },
        W::Append { previous, entries, committed, round } => Body::Append {
            previous: place(previous),
            entries: entries.iter().map(entry).collect(),
            committed: Index(committed.to_native()),
            round: round.to_native(),
        },
        W::AppendAccepted { matched, round } => {
            Body::AppendAccepted { matched: Index(matched.to_native()), round: round.to_native() }
        }
        W::AppendRejected { previous, hint, round } => Body::AppendRejected {
            previous: Index(previous.to_native()),
            hint: place(hint),
            round: round.to_native(),
        },
        W::Quiesce { last } => Body::Quiesce { last: place(last) },
        W::ReadRequest { context } => {
            Body::ReadRequest { context: context.to_native(), confirms: false }
        }
        W::ConfirmingReadRequest { context } => {
            Body::ReadRequest { context: context.to_native(), confirms: true }
        }
        W::ReadReply { context, index } => Body::ReadReply {
            context: context.to_native(),
            index: index.as_ref().map(|index| Index(index.to_native())),
        },
        W::TimeoutNow => Body::TimeoutNow,
        W::Rejoin { life, last } => {
            Body::Rejoin { life: Life(life.to_native()), last: place(last) }
        }
        W::RejoinReply { life, remembered, last, voters } => Body::RejoinReply {
            voters: ids(voters),
            life: Life(life.to_native()),
            remembered: Index(remembered.to_native()),
            last: place(last),
        },
        W::MembershipQuery { node } => Body::MembershipQuery { node: NodeId(node.to_native()) },
    }
}

/// `None` if a session id is invalid.
fn snapshot_step(wire: &ArchivedWireStep<'_>) -> Option<SnapshotStep> {
    use ArchivedWireStep as W;
    Some(match wire {
        W::Offer { number, last } => {
            SnapshotStep::Offer { number: number.to_native(), last: place(last) }
        }
        W::PullFrames { number, offset } => {
            SnapshotStep::PullFrames { number: number.to_native(), offset: offset.to_native() }
        }
        W::Frames { number, offset, bytes } => SnapshotStep::Frames {
            number: number.to_native(),
            offset: offset.to_native(),
            bytes: Bytes::copy_from_slice(bytes),
        },
        W::FramesEnd { number, offset, last, membership: members } => SnapshotStep::FramesEnd {
            number: number.to_native(),
            offset: offset.to_native(),
            head: Snapshot { last: place(last), membership: membership(members) },
        },
        W::PullEvents { number, wants } => SnapshotStep::PullEvents {
            number: number.to_native(),
            wants: wants.iter().map(want).collect::<Option<_>>()?,
        },
        W::PullLives { number, wants } => SnapshotStep::PullEvents {
            number: number.to_native(),
            wants: wants
                .iter()
                .map(|wire| Some(Want { life: wire.life.to_native(), ..want(&wire.want)? }))
                .collect::<Option<_>>()?,
        },
        W::RetiredEvents => return None,
        W::Blocks { number, runs } => SnapshotStep::Events {
            number: number.to_native(),
            runs: runs.iter().map(block_run).collect::<Option<_>>()?,
        },
        W::End { number, installed } => {
            SnapshotStep::End { number: number.to_native(), installed: *installed }
        }
        W::Request => SnapshotStep::Request,
        W::Gone { number } => SnapshotStep::Gone { number: number.to_native() },
        W::PullDeletions { after } => {
            SnapshotStep::PullDeletions { after: Index(after.to_native()) }
        }
        W::Deletions { applied, deleted } => SnapshotStep::Deletions {
            applied: Index(applied.to_native()),
            deleted: deleted.iter().map(deleted_life).collect::<Option<_>>()?,
        },
        W::PullMarks { after, sessions } => SnapshotStep::PullMarks {
            after: Index(after.to_native()),
            sessions: sessions
                .iter()
                .map(|id| SessionId::new(id.as_str()))
                .collect::<Option<_>>()?,
        },
        W::Marks { applied, marks } => SnapshotStep::Marks {
            applied: Index(applied.to_native()),
            marks: marks.iter().map(early_mark).collect::<Option<_>>()?,
        },
    })
}

fn early_mark(wire: &Archived<EarlyMark>) -> Option<EarlyMark> {
    (!wire.session.as_str().is_empty()).then(|| owned(wire))
}

fn deleted_life(wire: &ArchivedWireDeletedLife<'_>) -> Option<DeletedLife> {
    let (index, life) = (Index(wire.index.to_native()), wire.life.to_native());
    Some(DeletedLife { index, session: SessionId::new(&*wire.session)?, life })
}

fn want(wire: &Archived<Want>) -> Option<Want> {
    (!wire.session.as_str().is_empty()).then(|| owned(wire))
}

fn block_run(wire: &ArchivedWireBlockRun<'_>) -> Option<Run> {
    let block = wire.block.as_ref().map_or(Some(None), |block| blocks::block(block).map(Some))?;
    Some(Run {
        session: SessionId::new(&*wire.session)?,
        first: Seq(wire.first.to_native()),
        block,
    })
}
