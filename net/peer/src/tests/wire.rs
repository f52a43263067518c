use std::sync::Arc;

use bytes::Bytes;
use expect_test::expect;
use model::api::Event;
use model::cluster::{MemberId, NameTag};
use model::ids::{ArchiveId, Duration, GroupId, Instant, Micros, Seq, SessionId, ShardId};
use model::packed::{Block, Packing, Stamps};
use proptest::prelude::*;
use raft::{
    Body, Content, Entry, EntryId, Index, Life, Membership, Message, NodeId, Snapshot, Term,
};
use shard::cluster::vitals::Vitals;
use shard::peer::{DeletedLife, EarlyMark, PeerMessage, Pulse, Run, SnapshotStep, Want};

use crate::wire::{decode, encode};

pub(super) const FROM: MemberId = MemberId(0x0102_0304_0506_0708);
pub(super) const TO: MemberId = MemberId(9);

fn members() -> Arc<Membership> {
    let ids = |ids: &[u64]| ids.iter().map(|id| NodeId(*id)).collect();
    Arc::new(Membership {
        voters: ids(&[1, 2, 3]),
        outgoing: ids(&[1]),
        learners: ids(&[u64::MAX]),
    })
}

fn raft(term: u64, body: Body) -> PeerMessage {
    let message = Message { from: NodeId(FROM.0), to: NodeId(TO.0), term: Term(term), body };
    PeerMessage::Raft { group: GroupId(255), message }
}

fn snapshot(step: SnapshotStep) -> PeerMessage {
    PeerMessage::Snapshot { group: GroupId(3), step }
}

fn entry(index: u64, content: Content) -> Entry {
    Entry { term: Term(4), index: Index(index), content }
}

/// One message of each type.
pub(super) fn samples() -> Vec<PeerMessage> {
    let want = Want {
        session: SessionId::new("ses_1").unwrap(),
        life: 1 << 40,
        after: Seq(7),
        last: Seq(8),
    };
    let mut samples = samples_before_lives();
    samples.push(snapshot(SnapshotStep::PullEvents { number: 12, wants: vec![want] }));
    samples.push(snapshot(SnapshotStep::Request));
    samples.push(snapshot(SnapshotStep::PullDeletions { after: Index(15) }));
    let session = SessionId::new("ses_1").unwrap();
    let sessions = vec![session.clone()];
    samples.push(snapshot(SnapshotStep::PullMarks { after: Index(15), sessions }));
    let mark = EarlyMark { session: session.clone(), life: 3, archive: ArchiveId(7), seq: Seq(9) };
    samples.push(snapshot(SnapshotStep::Marks { applied: Index(17), marks: vec![mark] }));
    let deleted = vec![DeletedLife { index: Index(16), session, life: 1 << 40 }];
    samples.push(snapshot(SnapshotStep::Deletions { applied: Index(17), deleted }));
    samples.push(events_of(packed_block()));
    samples.push(PeerMessage::Erased { group: GroupId(255), index: Index(17) });
    let (shard, ready, draining) = (ShardId(1), true, false);
    let slow = Pulse { shard, shards: 2, intent: 99, ready, draining, rounds: 13, vitals: None };
    samples.push(PeerMessage::Pulse(slow));
    for echo in [None, Some(1 << 41)] {
        let vitals = Some(Vitals {
            sent_at: Instant::from_micros(1 << 40),
            echo: echo.map(Instant::from_micros),
            round_trip: Duration::from_micros(400),
            sync: Duration::from_micros(90),
        });
        samples.push(PeerMessage::Pulse(Pulse { vitals, ..slow }));
    }
    samples.extend(samples_of_links());
    samples
}

fn samples_of_links() -> [PeerMessage; 3] {
    [
        PeerMessage::LinkReport { unheard: vec![NameTag(7), NameTag(u32::MAX)] },
        PeerMessage::Leader { group: GroupId(255), leader: NameTag(7) },
        PeerMessage::NoRoom { group: GroupId(255) },
    ]
}

fn samples_before_lives() -> Vec<PeerMessage> {
    let last = EntryId { term: Term(4), index: Index(17) };
    let session = SessionId::new("ses_1").unwrap();
    let entries = vec![
        entry(18, Content::NoOp),
        entry(19, Content::Command(Arc::from(&b"a command"[..]))),
        entry(20, Content::Command(Arc::from(&b""[..]))),
        entry(21, Content::Membership(members())),
    ];
    let (round, life) = (1 << 40, Life(79));
    let mut samples: Vec<PeerMessage> = vec![
        Body::PreVoteRequest { last },
        Body::PreVoteReply { granted: true },
        Body::VoteRequest { last, transferred: true },
        Body::VoteReply { granted: false },
        Body::Append { previous: last, entries, committed: Index(16), round },
        Body::Append { previous: last, entries: Vec::new(), committed: Index(0), round },
        Body::AppendAccepted { matched: Index(21), round },
        Body::AppendRejected {
            previous: Index(17),
            hint: EntryId { term: Term(3), index: Index(9) },
            round,
        },
        Body::Quiesce { last },
        Body::ReadRequest { context: 77, confirms: false },
        Body::ReadReply { context: 77, index: Some(Index(5)) },
        Body::ReadReply { context: 78, index: None },
        Body::TimeoutNow,
        Body::Rejoin { life, last },
        Body::RejoinReply { life, remembered: Index(18), last, voters: members().voters.clone() },
        Body::MembershipQuery { node: NodeId(8) },
    ]
    .into_iter()
    .map(|body| raft(5, body))
    .collect();
    samples.push(PeerMessage::Pulse(Pulse {
        shard: ShardId(1),
        shards: 2,
        intent: 99,
        ready: true,
        draining: true,
        rounds: 1,
        vitals: None,
    }));
    let number = 12;
    samples.extend(
        [
            SnapshotStep::Offer { number, last },
            SnapshotStep::PullFrames { number, offset: 4096 },
            SnapshotStep::Frames { number, offset: 4096, bytes: Bytes::from_static(b"frames") },
            SnapshotStep::FramesEnd {
                number,
                offset: 1 << 33,
                head: Snapshot { last, membership: members() },
            },
            SnapshotStep::PullEvents {
                number,
                wants: vec![
                    Want { session: session.clone(), life: 0, after: Seq(0), last: Seq(9) },
                    Want { session: session.clone(), life: 0, after: Seq(7), last: Seq(8) },
                ],
            },
            SnapshotStep::Events {
                number,
                runs: vec![Run { session, first: Seq(1), block: Some(plain_block()) }],
            },
            SnapshotStep::Events { number, runs: Vec::new() },
            SnapshotStep::End { number, installed: true },
            SnapshotStep::Gone { number },
        ]
        .map(snapshot),
    );
    samples
}

pub(super) fn plain_block() -> Block {
    let event = |seq, json: &'static str| Event::new(Seq(seq), json.into());
    Block::Plain(vec![event(1, "{}"), event(2, "")])
}

/// The events 3 and 4 of a pack that has 2 to 5.
pub(super) fn packed_block() -> Block {
    let mut packing = Packing::new(Seq(2));
    for word in ["a", "b", "c", "d"] {
        let fragment = format!(r#""type":"t","payload":"{word}""#);
        packing.push(fragment.as_str().into(), Micros(7), &mut Stamps::default());
    }
    packing.block_of(Seq(2)).within(Seq(3)..=Seq(4)).unwrap()
}

/// Events of two sessions, and a session that was deleted.
fn events_of(block: Block) -> PeerMessage {
    let run = |first, block| Run { session: SessionId::new("ses_1").unwrap(), first, block };
    let runs = vec![run(Seq(1), Some(plain_block())), run(Seq(3), Some(block)), run(Seq(5), None)];
    snapshot(SnapshotStep::Events { number: 12, runs })
}

pub(super) fn encoded(messages: &[PeerMessage]) -> Vec<u8> {
    let mut out = Vec::new();
    encode(messages, &mut out);
    out
}

pub(super) fn decoded(archive: &[u8]) -> Result<Vec<PeerMessage>, &'static str> {
    let mut messages = Vec::new();
    decode(archive, FROM, TO, |message| {
        messages.push(message);
        Ok(())
    })?;
    Ok(messages)
}

#[test]
fn messages_come_back_as_they_were() {
    for message in samples() {
        let one = [message];
        assert_eq!(decoded(&encoded(&one)).as_deref(), Ok(&one[..]));
    }
    assert_eq!(decoded(&encoded(&samples())), Ok(samples()));
    assert_eq!(decoded(&encoded(&[])), Ok(Vec::new()));
}

#[test]
fn an_archive_is_read_wherever_it_lies() {
    for place in 0..16 {
        let mut out = vec![0xee; place];
        encode(&samples(), &mut out);
        assert_eq!(out[..place], vec![0xee; place]);
        assert_eq!(decoded(&out[place..]), Ok(samples()), "at {place}");
    }
}

#[test]
fn messages_are_from_the_connection_s_ends() {
    let archive = encoded(&[raft(1, Body::TimeoutNow)]);
    let other = MemberId(77);
    let mut seen = Vec::new();
    let read = decode(&archive, other, FROM, |message| {
        seen.push(message);
        Ok(())
    });
    assert_eq!(read, Ok(()));
    let message =
        Message { from: NodeId(77), to: NodeId(FROM.0), term: Term(1), body: Body::TimeoutNow };
    assert_eq!(seen, [PeerMessage::Raft { group: GroupId(255), message }]);
}

#[test]
fn the_reader_may_stop() {
    let mut read = 0;
    let outcome = decode(&encoded(&samples()), FROM, TO, |_| {
        read += 1;
        if read == 3 { Err("enough") } else { Ok(()) }
    });
    assert_eq!((outcome, read), (Err("enough"), 3));
}

#[test]
fn a_session_has_a_name() {
    let name = b"ses_1";
    let mut archive = encoded(&[snapshot(SnapshotStep::PullEvents {
        number: 1,
        wants: vec![Want {
            session: SessionId::new("ses_1").unwrap(),
            life: 0,
            after: Seq(0),
            last: Seq(0),
        }],
    })]);
    let at = archive.windows(name.len()).position(|window| window == name).unwrap();
    archive[at] = 0xff;
    assert!(decoded(&archive).is_err(), "not UTF-8");
}

/// Nodes of neighbouring versions depend on it.
#[test]
fn the_layout_does_not_change() {
    let digest = blake3::hash(&encoded(&samples_before_lives())).to_hex();
    expect!["97aadccd80c06e2e9369e7498bcf02d6154a5f2ded592625c8e59d6d1146f809"].assert_eq(&digest);
    let hex = |message: PeerMessage| {
        encoded(&[message]).iter().map(|byte| format!("{byte:02x}")).collect::<String>()
    };
    expect!["00ff000000050000000000000005150000000000000003000000000000000000000000000000000000000000000000000000000000000000000000000000c2ffffff01000000"].assert_eq(&hex(raft(5, Body::AppendAccepted { matched: Index(21), round: 3 })));
    let entries = vec![entry(1, Content::Command(Arc::from(&b"command"[..])))];
    let append = Body::Append {
        previous: EntryId { term: Term(1), index: Index(0) },
        entries,
        committed: Index(0),
        round: 3,
    };
    expect!["636f6d6d616e640400000000000000010000000000000001e8ffffff070000000000000000000000000000000000000000ff00000005000000000000000401000000000000000000000000000000b9ffffff01000000000000000000000003000000000000000000000000000000c2ffffff01000000"].assert_eq(&hex(raft(5, append)));
}

#[test]
fn the_layout_of_link_reports_does_not_change() {
    let digest = blake3::hash(&encoded(&samples_of_links()[..2])).to_hex();
    expect!["82866e48113982c8"].assert_eq(&digest[..16]);
}

#[test]
fn the_layout_of_a_read_that_confirms_its_leader_does_not_change() {
    let messages = [raft(3, Body::ReadRequest { context: 77, confirms: true })];
    assert_eq!(decoded(&encoded(&messages)).as_deref(), Ok(&messages[..]));
    expect!["6fac884035178471"].assert_eq(&blake3::hash(&encoded(&messages)).to_hex()[..16]);
}

#[test]
fn the_layout_of_blocks_does_not_change() {
    let digest = blake3::hash(&encoded(&[events_of(packed_block())])).to_hex();
    expect!["5a5abb4d179480d5"].assert_eq(&digest[..16]);
}

#[test]
fn a_block_with_seqs_outside_its_pack_is_refused() {
    let Block::Packed { pack, .. } = packed_block() else { panic!("it is packed") };
    for (first, start, end) in [(2, 1, 4), (2, 3, 6), (2, 4, 3), (0, 1, 2), (u64::MAX - 2, 3, 4)] {
        let (pack, first, seqs) = (pack.clone(), Seq(first), Seq(start)..=Seq(end));
        let archive = encoded(&[events_of(Block::Packed { pack, first, seqs })]);
        assert!(decoded(&archive).is_err(), "{start} to {end} of a pack from {first}");
    }
}

#[test]
fn cut_archives_are_refused_or_read_without_harm() {
    let whole = encoded(&samples());
    for length in 0..whole.len() {
        // The root is at the end of the archive: what is read in its place may by chance be an
        // empty list.
        let _ = decoded(&whole[..length]);
    }
    for bit in 0..8 * whole.len() {
        let mut bytes = whole.clone();
        bytes[bit / 8] ^= 1 << (bit % 8);
        let _ = decoded(&bytes);
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(5_000))]

    /// An authenticated node that runs another program might send any bytes.
    #[test]
    fn any_bytes_are_read_or_refused(bytes in prop::collection::vec(any::<u8>(), 0..300)) {
        let _ = decoded(&bytes);
    }

    #[test]
    fn bent_archives_do_no_harm(
        bends in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
    ) {
        let mut bytes = encoded(&samples());
        for (at, to) in bends {
            let at = at.index(bytes.len());
            bytes[at] = to;
        }
        let _ = decoded(&bytes);
    }
}
