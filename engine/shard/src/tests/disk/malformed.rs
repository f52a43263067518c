//! Files whose checksums match, but which no writer can have made. They count as damaged.

use std::collections::BTreeSet;

use model::command::{Command, Create, Patch, Principal};
use model::expiry::Expiry;
use model::ids::{GroupId, Instant, Micros, Seq};
use model::limits::BLOCK_BYTES;
use model::run::RunId;

use crate::base::codec::{FRAME_HEAD_BYTES, Put, Take, put_frame};
use crate::effect::{FileName, SegmentNumber};
use crate::files::checkpoint::{Head, Reader, put_head};
use crate::files::chunk::{self, Entry, Trailer};
use crate::start::opening::Opening;
use crate::state::append::runs::Run;
use crate::state::encoding::{Contents, put_session, take_contents};
use crate::state::ending::expiry::ExpiryState;
use crate::state::session::{Extent, Session};
use crate::tables::table::TableMark;
use crate::tests::world::{World, append, id, open, options};
use crate::wal::format::{HEADER_BYTES, RECORD_HEAD_BYTES};
use crate::wal::{LogPlace, Record, RecordKind, inspect};
use crate::{offline, recovery};

/// A name, and a change of a valid value.
type Case<T> = (&'static str, fn(&mut T));

const BLOCK: Extent = Extent { first: Seq(1), chunk: 1, offset: 100, bytes: 50 };

fn with_log() -> World {
    let mut world = World::new(1, 1 << 20);
    for name in ["a", "b"] {
        world.create(name);
        world.append(append(name, None, "text")).unwrap();
    }
    world
}

fn with_checkpoint() -> (World, FileName, Head) {
    let world = with_log().restart_from_checkpoint();
    let names = Vec::from_iter(world.disk.files.keys().copied());
    let name = recovery::newest_checkpoint(&names).unwrap();
    let (head, _) = Reader::open(&world.disk.files[&name], world.options.identity()).unwrap();
    (world, name, head)
}

fn first_table(head: &mut Head) -> &mut TableMark {
    &mut head.stored.as_mut().unwrap().tables[0]
}

/// Replaces the first frame of a file.
fn replace_frame(file: &mut Vec<u8>, frame: Vec<u8>) {
    let length = FRAME_HEAD_BYTES + Take(file).frame_length().unwrap();
    file.splice(..length, frame);
}

/// Overwrites bytes of the last batch that has records, and renews the checksums of its first
/// record, its body and its header.
fn overwrite_batch(world: &mut World, offset: usize, bytes: &[u8]) {
    let segment = world.disk.segments.get_mut(&SegmentNumber(1)).unwrap();
    let batches = inspect::headers(segment, 0).filter(|(_, header)| header.records != 0);
    let (start, _) = batches.last().unwrap();
    segment[start + BLOCK_BYTES..].fill(0);
    let batch = &mut segment[start..][..BLOCK_BYTES];
    batch[offset..][..bytes.len()].copy_from_slice(bytes);

    let payload_bytes = Take(&batch[HEADER_BYTES..]).u32().unwrap() as usize;
    let record = HEADER_BYTES + 8..HEADER_BYTES + RECORD_HEAD_BYTES + payload_bytes;
    for (covered, at) in [(record, HEADER_BYTES + 4), (HEADER_BYTES..BLOCK_BYTES, 72), (0..76, 76)]
    {
        let crc = crc32fast::hash(&batch[covered]);
        batch[at..at + 4].copy_from_slice(&crc.to_le_bytes());
    }
}

#[test]
fn a_start_refuses_a_record_whose_term_or_index_has_no_successor() {
    for field in [16, 24] {
        let mut world = with_log();
        overwrite_batch(&mut world, HEADER_BYTES + field, &u64::MAX.to_le_bytes());

        let error = open(world.options.clone(), &mut world.disk).map(drop).unwrap_err();
        assert!(error.contains("the record at byte 0 of the body is malformed"), "{error}");
    }
}

#[test]
fn a_start_refuses_a_command_with_invalid_metadata_or_without_an_id() {
    let with_metadata = |metadata: &str| Create {
        session: id("the id"),
        title: None,
        metadata: metadata.into(),
        creator: Principal::service(),
        at: 0,
    };
    let replay = |payload: &[u8]| {
        let kind = RecordKind::Entry { term: 1, index: 1, payload };
        let place = LogPlace { segment: SegmentNumber(1), offset: 0 };
        Opening::new(options(1, 1 << 20)).record(&Record { group: GroupId(0), kind }, place)
    };
    let valid = Command::Create(with_metadata("{}")).to_bytes();
    assert_eq!(replay(&valid), Ok(()));

    for command in [
        Command::Create(with_metadata(r#"{"a":"}"#)),
        Command::Patch(Patch::of_metadata(id("a"), "[]".into(), None)),
    ] {
        let error = replay(&command.to_bytes()).unwrap_err();
        assert_eq!(error, "log holds metadata that is not a JSON object");
    }

    let mut unnamed = valid;
    let id_length = unnamed.windows(4).rposition(|bytes| bytes == 6_u32.to_le_bytes()).unwrap();
    unnamed[id_length] = 0;
    assert_eq!(replay(&unnamed), Err("log holds a session without an id".to_owned()));
}

#[test]
fn salvage_reads_the_records_after_an_impossible_header() {
    let mut world = with_log();
    overwrite_batch(&mut world, 40, &u64::MAX.to_le_bytes());

    let read = offline::read(world.options.clone(), &world.disk, BTreeSet::from([GroupId(0)]));
    let sessions = read.unwrap();
    assert_eq!(sessions.iter().count(), 2);
    assert!(sessions.file_damage().iter().any(|damage| damage.loses_entries));
}

#[test]
fn a_start_refuses_a_checkpoint_with_impossible_numbers() {
    let cases: [Case<Head>; 11] = [
        ("malformed", |head| head.floor.segment.0 = 0),
        ("malformed", |head| head.floor.segment.0 = 1 << 32),
        ("malformed", |head| head.floor.batch.0 = u64::MAX),
        ("malformed", |head| head.groups[0].last.index.0 = u64::MAX),
        ("malformed", |head| head.groups[0].last.term.0 = u64::MAX),
        ("malformed", |head| head.groups[0].current_term.0 = u64::MAX),
        ("malformed", |head| head.stored.as_mut().unwrap().sessions = u64::MAX),
        ("malformed", |head| first_table(head).index.end = 0),
        ("malformed", |head| first_table(head).index.end = u64::MAX),
        ("malformed", |head| first_table(head).filtered = 1 << 50),
        ("the table is truncated", |head| first_table(head).index.end = 1 << 50),
    ];
    for (number, (cause, change)) in cases.into_iter().enumerate() {
        let (mut world, name, mut head) = with_checkpoint();
        change(&mut head);
        let mut frame = Vec::new();
        put_head(&mut frame, world.options.identity(), &head);
        replace_frame(world.disk.files.get_mut(&name).unwrap(), frame);

        let error = open(world.options.clone(), &mut world.disk).map(drop).unwrap_err();
        assert!(error.contains(cause), "case {number}: {error}");
    }
}

#[test]
fn a_page_with_an_impossible_key_is_damaged() {
    // The frame has 12 bytes before its keys. The first key is a record's, with an id of one byte.
    const KEY: usize = 12 + 4;
    let cases: [Case<Vec<u8>>; 4] = [
        ("an unknown section", |keys| keys[KEY] = 200),
        ("a head that exceeds the key", |keys| keys[KEY] = 7),
        ("an id that is not text", |keys| keys[KEY + 5] = 0xff),
        ("keys that do not ascend", |keys| keys[KEY] = 3),
    ];
    for (case, change) in cases {
        let (mut world, _, mut head) = with_checkpoint();
        let table = FileName::Table(first_table(&mut head).number);
        let file = world.disk.files.get_mut(&table).unwrap();
        let mut keys = Take(file).frame().unwrap().to_vec();
        change(&mut keys);
        let mut frame = Vec::new();
        put_frame(&mut frame, |out| out.put(&keys));
        replace_frame(file, frame);

        let stored = head.stored.unwrap();
        let verified = recovery::verify_pages(&world.disk, world.options.identity(), &stored);
        assert_eq!(verified, Err("the page at byte 0 is damaged".to_owned()), "{case}");
    }
}

#[test]
fn a_session_with_impossible_fields_is_damaged() {
    let is_read = |change: fn(&mut Session)| {
        let mut session = Session::new(GroupId(0), Micros(1));
        session.last_seq = Seq(1);
        session.push_extent(BLOCK);
        change(&mut session);
        let mut frame = Vec::new();
        put_session(&mut frame, "a", &session, &session.extents);
        take_contents(&frame, &mut Contents::default()).is_some()
    };
    let cases: [Case<Session>; 9] = [
        ("metadata of another type", |session| session.set_metadata("[]")),
        ("metadata without an end", |session| session.set_metadata(r#"{"a":"}"#)),
        ("last seq", |session| session.last_seq = Seq(u64::MAX)),
        ("archived seq", |session| session.archived_seq = Seq(u64::MAX)),
        ("version", |session| session.version = u64::MAX),
        ("seq 0", |session| session.extents[0].first = Seq(0)),
        ("first seq", |session| session.extents[0].first = Seq(u64::MAX)),
        ("offset", |session| session.extents[0].offset = u64::MAX),
        ("length", |session| session.extents[0].bytes = u32::MAX),
    ];

    assert!(is_read(|_| {}));
    for (case, change) in cases {
        assert!(!is_read(change), "{case}");
    }
}

#[test]
fn an_expiry_after_the_last_possible_time_stays_there() {
    let mut session = Session::new(GroupId(0), Micros(1));
    let (rule, set_at) = (Expiry::After(60), Micros(u64::MAX));
    session.extras_mut().expiry =
        Some(ExpiryState { rule, set_at, marked_at: None, seen_at: Instant::ZERO });
    let run = Run { ttl_seconds: 60, renewed_at: set_at, ..Run::new(RunId(1), Seq(1), set_at) };

    assert_eq!(session.expires_at(), Some(Micros(u64::MAX)));
    assert_eq!(run.record().expires_at, Micros(u64::MAX));
}

#[test]
fn a_directory_names_only_bytes_before_it() {
    let is_read = |extent: Extent| {
        let mut frames = Vec::new();
        chunk::put_entries(&mut frames, &[Entry { session: "a".into(), count: 1, extent }]);
        let trailer = Trailer { offset: 150, bytes: frames.len() as u64, entries: 1 };
        chunk::read_directory(&frames, trailer, BLOCK.chunk).is_ok()
    };

    assert!(is_read(BLOCK));
    assert!(!is_read(Extent { bytes: 51, ..BLOCK }));
    assert!(!is_read(Extent { offset: u64::MAX, ..BLOCK }));
    assert!(!is_read(Extent { first: Seq(u64::MAX), ..BLOCK }));
}
