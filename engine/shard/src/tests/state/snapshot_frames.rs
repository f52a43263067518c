//! Frames show one moment, however their making and the group's going on are interleaved.

use model::command::{Command, Decoder};
use model::ids::{GroupId, Seq, SessionId};
use model::limits::SNAPSHOT_PART_BYTES;
use proptest::prelude::*;
use raft::Index;
use rkyv::util::AlignedVec;

use crate::state::encoding::{Contents, put_session, take_contents};
use crate::state::machine::{Machine, Place};
use crate::state::session::Extent;
use crate::state::snapshot_frames::NextFrames;
use crate::state::snapshot_frames::spans::Spans;
use crate::tables::cache::PageCache;
use crate::tests::state::ending::delete;
use crate::tests::world::{append, create};

const GROUPS: u32 = 2;

/// A machine, and the commands that it applies.
struct Replica {
    machine: Machine,
    scratch: AlignedVec,
}

impl Replica {
    fn new() -> Replica {
        Replica {
            machine: Machine::new(model::ids::Placement::new(1, 1), true),
            scratch: AlignedVec::new(),
        }
    }

    fn apply(&mut self, command: &Command, group: u32) {
        command.encode(&mut self.scratch);
        self.machine.apply(at(group), &Decoder::default().decode(&self.scratch).unwrap());
    }

    fn create(&mut self, number: u32) {
        let command = create(&name(number));
        self.apply(&command, number % GROUPS);
    }

    fn append(&mut self, number: u32, producer: &str, bytes: usize) {
        let append = append(&name(number), Some((producer, 1)), &"x".repeat(bytes));
        self.apply(&Command::Append(append), number % GROUPS);
    }

    /// `None` if the state of the snapshot's moment is lost.
    fn next_part(&mut self, number: u64) -> Option<Vec<u8>> {
        loop {
            match self.machine.next_frames(number, &mut PageCache::default()) {
                NextFrames::Part(part) => return Some(part),
                NextFrames::Again => {}
                NextFrames::Pending | NextFrames::Lost => return None,
            }
        }
    }

    /// A group's sessions as they are, each as a frame, by id.
    fn frames_of(&self, group: u32) -> Vec<(SessionId, Vec<u8>)> {
        let sessions = self.machine.of_group(GroupId(group));
        let mut frames: Vec<_> = sessions
            .map(|slot| {
                let id = self.machine.sessions.id(slot);
                let mut frame = Vec::new();
                put_session(&mut frame, id.as_str(), self.machine.sessions.get(slot), &[]);
                (id.clone(), frame)
            })
            .collect();
        frames.sort();
        frames
    }
}

fn at(group: u32) -> Place {
    Place { group: GroupId(group), term: raft::Term(1), index: Index(0), numbers_lives: false }
}

fn name(number: u32) -> String {
    format!("ses_{number}")
}

fn read(bytes: &[u8]) -> Vec<(SessionId, Vec<u8>)> {
    let mut contents = Contents::default();
    assert_eq!(take_contents(bytes, &mut contents), Some(bytes.len()));
    let mut frames: Vec<_> = contents
        .sessions
        .into_iter()
        .map(|(id, session)| {
            let mut frame = Vec::new();
            put_session(&mut frame, id.as_str(), &session, &[]);
            (id, frame)
        })
        .collect();
    frames.sort();
    frames
}

#[derive(Debug, Clone)]
enum Step {
    Append(u32, usize),
    Create,
    Next,
}

fn steps() -> impl Strategy<Value = Vec<Step>> {
    let step = prop_oneof![
        4 => (0..40_u32, 0..3_usize).prop_map(|(session, size)| Step::Append(session, size)),
        1 => Just(Step::Create),
        1 => Just(Step::Next),
    ];
    proptest::collection::vec(step, 0..60)
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn frames_show_one_moment(before in 0..30_u32, names in 0..200_usize, steps in steps()) {
        let mut replica = Replica::new();
        for number in 0..before {
            replica.create(number);
            for producer in 0..names {
                // Long names: some sessions fill a part alone.
                replica.append(number, &format!("{producer:0500}"), 1);
            }
        }
        let wanted = replica.frames_of(0);
        replica.machine.begin_frames(7, at(0));
        let (mut sent, mut made, mut is_over) = (Vec::new(), before, false);
        for (place, step) in steps.iter().enumerate() {
            match step {
                Step::Append(session, size) => replica.append(*session, &format!("{place}"), *size),
                Step::Create => {
                    replica.create(made);
                    made += 1;
                }
                Step::Next => {
                    let next = replica.next_part(7).unwrap();
                    is_over |= next.is_empty();
                    prop_assert!(!is_over || next.is_empty(), "nothing follows the end");
                    sent.extend(next);
                }
            }
        }
        loop {
            let next = replica.next_part(7).unwrap();
            if next.is_empty() {
                break;
            }
            sent.extend(next);
        }
        prop_assert_eq!(read(&sent), wanted);
    }
}

#[test]
fn frames_come_in_slices() {
    let mut replica = Replica::new();
    for number in 0..10_000 {
        replica.create(number);
    }
    let whole: usize = replica.frames_of(0).iter().map(|(_, frame)| frame.len()).sum();
    replica.machine.begin_frames(1, at(0));
    let mut parts = Vec::new();
    while let Some(part) = replica.next_part(1).filter(|part| !part.is_empty()) {
        assert!(part.len() < 2 * SNAPSHOT_PART_BYTES);
        parts.push(part.len());
    }
    assert_eq!(parts.iter().sum::<usize>(), whole);
    assert_eq!(parts.len(), whole.div_ceil(SNAPSHOT_PART_BYTES));
}

#[test]
fn frames_are_read_however_they_are_cut() {
    let mut replica = Replica::new();
    for number in 0..5 {
        replica.create(number);
        replica.append(number, "producer", 3);
    }
    replica.machine.begin_frames(1, at(0));
    let whole = replica.next_part(1).unwrap();
    for cut in 0..=whole.len() {
        let mut contents = Contents::default();
        let taken = take_contents(&whole[..cut], &mut contents).unwrap();
        assert!(taken <= cut);
        let rest = take_contents(&whole[taken..], &mut contents);
        assert_eq!((rest, contents.sessions.len()), (Some(whole.len() - taken), 3));
    }
    for place in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[place] ^= 1;
        let taken = take_contents(&damaged, &mut Contents::default());
        assert!(taken.is_none_or(|taken| taken < whole.len()), "a flip at {place} is noticed");
    }
}

#[test]
fn blocks_are_read_with_their_neighbours_only_where_that_pays() {
    let extent = |chunk, offset, bytes| Extent { first: Seq(1), chunk, offset, bytes };
    let spans = |chunks: u64, step| {
        let mut spans = Spans::default();
        for chunk in 1..=chunks {
            let offsets = (10_000..110_000).step_by(step);
            spans.add(&Vec::from_iter(offsets.map(|offset| extent(chunk, offset, 500))));
        }
        spans
    };
    for (case, spans, block, region) in [
        ("the first region", spans(1, 500), extent(1, 10_500, 500), Some(8_192..65_536)),
        ("the last region", spans(1, 500), extent(1, 70_000, 500), Some(65_536..110_592)),
        ("across two regions", spans(1, 500), extent(1, 65_500, 500), None),
        ("a long block", spans(1, 500), extent(1, 10_000, 20_000), None),
        ("beyond the span", spans(1, 500), extent(1, 120_000, 500), None),
        ("another chunk", spans(1, 500), extent(2, 10_000, 500), None),
        ("among other groups", spans(1, 5_000), extent(1, 10_000, 500), None),
        ("many chunks", spans(300, 500), extent(1, 20_000, 500), Some(16_384..32_768)),
        ("too many chunks", spans(600, 500), extent(1, 20_000, 500), None),
    ] {
        assert_eq!(spans.region(block), region, "{case}");
    }
}

#[test]
fn frames_omit_a_later_deletion() {
    let mut replica = Replica::new();
    replica.create(0);
    replica.machine.begin_frames(7, at(0));
    delete(&name(0)).encode(&mut replica.scratch);
    let later = Place { index: Index(1), ..at(0) };
    replica.machine.apply(later, &Decoder::default().decode(&replica.scratch).unwrap());
    assert!(replica.machine.deletions.has_pending());
    let mut contents = Contents::default();
    take_contents(&replica.next_part(7).unwrap(), &mut contents).unwrap();
    assert_eq!((contents.sessions.len(), contents.deletions.len()), (1, 0));
}
