//! The operations of the file threads, on a real file system and on a full one.

mod cached;

use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::Path;
use std::process::Command;
use std::sync::Arc;

use model::aligned::AlignedBuffer;
use model::ids::{Placement, ShardId};
use runtime::SyncStrategy;
use runtime::write_priority::WritePriority;
use shard::effect::{
    Completion, EraseBlocks, FileName, NoSpace, ReadId, ReadSource, SegmentNumber,
};
use shard::recovery::Files;

use super::TempDir;
use crate::status::start_progress::StartProgress;
use crate::storage::cached_files::CachedFiles;
use crate::storage::disk::probe;
use crate::storage::files::{Done, FileWorker, Job, Work};
use crate::storage::layout::ShardDir;
use crate::storage::open::DiskFiles;

const BLOCK: usize = 4096;
const SEGMENT: u64 = 300 * 1024;
const OPEN_FILES_MAX: u64 = 2;
/// Passes the directory of a small file system to the test that is run again inside it.
const SMALL_DIR: &str = "STARCITE_TEST_SMALL_DIR";

/// The state of one file thread, and a shard's directory.
struct Bench {
    hands: FileWorker,
    dir: Arc<ShardDir>,
    cached: Arc<CachedFiles>,
}

impl Bench {
    fn new(data_dir: &Path, segment_bytes: u64) -> Bench {
        let dir = ShardDir::new(data_dir, ShardId(0));
        dir.create().unwrap();
        let cached = Arc::new(CachedFiles::new(OPEN_FILES_MAX));
        Bench { hands: FileWorker::new(segment_bytes), dir: Arc::new(dir), cached }
    }

    fn job(&self, work: Work) -> Job {
        let (dir, cached) = (Arc::clone(&self.dir), Arc::clone(&self.cached));
        Job { shard: ShardId(0), dir, cached, work }
    }

    fn run(&mut self, work: Work) -> Option<Done> {
        self.hands.run(self.job(work)).map_err(|failure| format!("{failure:?}")).unwrap()
    }

    fn done(&mut self, work: Work) -> Completion {
        self.run(work).expect("this work is answered").completion
    }

    fn prepare(&mut self, number: u64, recycle: Option<u64>) -> Completion {
        let recycle = recycle.map(SegmentNumber);
        let priority = WritePriority::default();
        self.done(Work::SegmentPrepare { number: SegmentNumber(number), recycle, priority })
    }

    fn write(&mut self, file: FileName, block: u64, byte: u8) -> Completion {
        let mut buffer = AlignedBuffer::zeroed(BLOCK);
        buffer.as_mut_slice().fill(byte);
        let priority = WritePriority::default();
        self.done(Work::Write { file, offset: block * BLOCK as u64, buffer, priority })
    }

    fn read(&mut self, file: FileName, block: u64, blocks: usize) -> Result<Vec<u8>, String> {
        let (read, offset, bytes) = (ReadId(5), block * BLOCK as u64, blocks * BLOCK);
        self.bytes_of(Work::Read { read, file, offset, bytes, source: ReadSource::Disk })
    }

    fn bytes_of(&mut self, read: Work) -> Result<Vec<u8>, String> {
        match self.done(read) {
            Completion::FileRead { read: ReadId(5), result } => {
                result.map(|buffer| buffer.as_slice().to_vec())
            }
            other => panic!("{other:?}"),
        }
    }

    /// Sorted file names in the shard's directory and its log.
    fn names(&self) -> Vec<String> {
        let mut names: Vec<String> = [self.dir.path(), self.dir.log()]
            .into_iter()
            .flat_map(|dir| fs::read_dir(dir).unwrap())
            .map(|entry| entry.unwrap().file_name().into_string().unwrap())
            .filter(|name| name != "log")
            .collect();
        names.sort();
        names
    }
}

fn removal(number: u64, is_urgent: bool) -> Work {
    let priority = WritePriority::default();
    priority.set(is_urgent);
    Work::SegmentRemove { number: SegmentNumber(number), priority }
}

#[test]
fn a_removed_segment_shrinks_unless_it_has_another_link_or_the_log_waits() {
    const MIB: u64 = 1024 * 1024;
    for (is_linked, is_urgent, left) in [(false, false, 1), (true, false, 5), (false, true, 5)] {
        let temp = TempDir::new();
        let mut bench = Bench::new(temp.path(), 5 * MIB);
        let path = bench.dir.segment(SegmentNumber(1));
        let file = fs::File::create(&path).unwrap();
        file.set_len(5 * MIB).unwrap();
        if is_linked {
            fs::hard_link(&path, temp.path().join("copy")).unwrap();
        }
        bench.run(removal(1, is_urgent));
        assert!(bench.names().is_empty());
        assert_eq!(file.metadata().unwrap().len(), left * MIB);
    }
}

#[test]
fn a_segment_is_whole_and_zero_and_comes_open() {
    let temp = TempDir::new();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    let work = Work::SegmentPrepare {
        number: SegmentNumber(7),
        recycle: None,
        priority: WritePriority::default(),
    };
    let done = bench.run(work).unwrap();
    assert!(matches!(
        done.completion,
        Completion::SegmentReady { number: SegmentNumber(7), is_sparse: false }
    ));
    assert_eq!(done.segment.unwrap().file.metadata().unwrap().len(), SEGMENT);
    assert_eq!(bench.names(), ["0000000000000007.log"]);
    let bytes = fs::read(bench.dir.segment(SegmentNumber(7))).unwrap();
    assert_eq!(bytes.len() as u64, SEGMENT);
    assert!(bytes.iter().all(|byte| *byte == 0));
}

#[test]
fn a_recycled_segment_keeps_its_bytes_unless_it_is_not_whole() {
    let temp = TempDir::new();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    bench.prepare(1, None);
    let whole = vec![3; usize::try_from(SEGMENT).unwrap()];
    fs::write(bench.dir.segment(SegmentNumber(1)), &whole).unwrap();
    let ready = bench.prepare(2, Some(1));
    assert!(matches!(ready, Completion::SegmentReady { number: SegmentNumber(2), .. }));
    assert_eq!(bench.names(), ["0000000000000002.log"]);
    assert!(fs::read(bench.dir.segment(SegmentNumber(2))).unwrap() == whole);

    fs::write(bench.dir.segment(SegmentNumber(2)), b"cut").unwrap();
    bench.prepare(3, Some(2));
    bench.prepare(4, Some(99));
    assert_eq!(bench.names(), ["0000000000000003.log", "0000000000000004.log"]);
    for number in [3, 4] {
        let bytes = fs::read(bench.dir.segment(SegmentNumber(number))).unwrap();
        assert_eq!(bytes.len() as u64, SEGMENT);
        assert!(bytes.iter().all(|byte| *byte == 0));
    }
    assert!(bench.run(removal(3, false)).is_none());
    assert!(bench.run(removal(3, false)).is_none());
    assert_eq!(bench.names(), ["0000000000000004.log"]);
}

#[test]
fn the_last_thread_completes_a_barrier() {
    let temp = TempDir::new();
    let (mut bench, share) = (Bench::new(temp.path(), SEGMENT), Arc::new(()));
    assert!(bench.run(Work::Barrier(Arc::clone(&share))).is_none());
    assert!(bench.run(Work::Barrier(share)).is_some());
}

#[test]
fn a_file_has_its_name_only_when_it_is_published() {
    let temp = TempDir::new();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    let (chunk, checkpoint) = (FileName::Chunk(1), FileName::Checkpoint(1));
    for (file, byte) in [(chunk, 10), (checkpoint, 20)] {
        let written = bench.write(file, 0, byte);
        assert!(matches!(written, Completion::FileWritten { file: f, .. } if f == file));
        bench.write(file, 1, byte + 1);
    }
    assert_eq!(bench.names(), ["checkpoint-0000000000000001.tmp", "chunk-0000000000000001.tmp"]);
    assert!(bench.read(chunk, 0, 1).is_err(), "not there before it is published");
    let published = bench.done(Work::Publish { file: chunk });
    assert!(matches!(published, Completion::FilePublished { file } if file == chunk));
    assert_eq!(bench.names(), ["checkpoint-0000000000000001.tmp", "chunk-0000000000000001"]);

    assert_eq!(bench.read(chunk, 0, 2).unwrap(), [[10; BLOCK], [11; BLOCK]].concat());
    assert_eq!(bench.read(chunk, 1, 1).unwrap(), [11; BLOCK]);
    assert!(bench.read(chunk, 1, 2).is_err(), "not past the end");
    assert!(bench.read(FileName::Chunk(9), 0, 1).is_err());

    for file in [chunk, checkpoint, FileName::Chunk(9)] {
        assert!(bench.run(Work::Remove { file }).is_none());
    }
    assert!(bench.names().is_empty());
}

#[test]
fn a_file_begun_anew_holds_nothing_of_the_old_one() {
    let temp = TempDir::new();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    let file = FileName::Chunk(1);
    for block in 0..4 {
        bench.write(file, block, 1);
    }
    bench.write(file, 0, 2);
    bench.done(Work::Publish { file });
    assert_eq!(fs::read(bench.dir.file(file)).unwrap(), [2; BLOCK]);
}

#[test]
fn a_start_gives_the_room_of_an_unfinished_chunk_to_the_reserve() {
    let temp = TempDir::new();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    bench.done(Work::Reserve { bytes: SEGMENT });
    for block in 0..4 {
        bench.write(FileName::Chunk(1), block, 1);
    }
    let dir = ShardDir::clone(&bench.dir);
    let mut files = DiskFiles { dir, progress: StartProgress::default() };
    files.remove(&[], &[]).unwrap();
    assert_eq!(bench.names(), ["reserve.tmp"]);
    assert!(SEGMENT + 4 * BLOCK as u64 <= files.reserve_bytes().unwrap());
}

#[test]
fn what_is_neither_room_nor_reading_is_a_failure() {
    let temp = TempDir::new();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    fs::remove_dir_all(bench.dir.path()).unwrap();
    for work in [
        Work::SegmentPrepare {
            number: SegmentNumber(1),
            recycle: None,
            priority: WritePriority::default(),
        },
        Work::Write {
            file: FileName::Chunk(1),
            offset: 0,
            buffer: AlignedBuffer::zeroed(BLOCK),
            priority: WritePriority::default(),
        },
        removal(1, false),
    ] {
        assert!(bench.hands.run(bench.job(work)).is_err());
    }
}

#[test]
fn the_probe_leaves_nothing_and_names_what_is_refused() {
    let temp = TempDir::new();
    let dir = ShardDir::new(temp.path(), ShardId(0));
    let refused = probe(&dir, SyncStrategy::Link).unwrap_err();
    assert!(refused.contains("probe.tmp"), "{refused}");
    dir.create().unwrap();
    probe(&dir, SyncStrategy::Link).unwrap();
    assert_eq!(fs::read_dir(dir.path()).unwrap().count(), 1, "only the log directory");
}

/// Starts itself again in a mount namespace with a file system of one megabyte.
#[test]
#[ignore = "needs user namespaces"]
fn a_full_disk_is_reported_until_it_has_room() {
    if let Some(dir) = std::env::var_os(SMALL_DIR) {
        return fill_a_small_file_system(Path::new(&dir));
    }
    let temp = TempDir::new();
    let script = format!(
        "mount -t tmpfs -o size=1m none {dir} && {SMALL_DIR}={dir} exec {program} --ignored \
         --exact tests::files::a_full_disk_is_reported_until_it_has_room",
        dir = temp.path().display(),
        program = std::env::current_exe().unwrap().display(),
    );
    let namespace = ["--user", "--map-root-user", "--mount"];
    let output = Command::new("unshare").args(namespace).args(["sh", "-c", &script]).output();
    let output = output.unwrap();
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    assert!(text.contains("1 passed"), "{text}");
}

fn fill_a_small_file_system(dir: &Path) {
    let mut bench = Bench::new(dir, SEGMENT);
    for number in 1..=3 {
        assert!(matches!(bench.prepare(number, None), Completion::SegmentReady { .. }));
    }
    let what = NoSpace::Segment(SegmentNumber(4));
    assert!(matches!(bench.prepare(4, None), Completion::NoSpace { what: w } if w == what));
    assert_eq!(bench.names().len(), 3, "nothing is left of the fourth");
    assert!(matches!(bench.prepare(5, Some(1)), Completion::SegmentReady { .. }));

    let file = FileName::Chunk(1);
    let full = (0..256)
        .find(|block| !matches!(bench.write(file, *block, 1), Completion::FileWritten { .. }));
    let full = full.expect("a megabyte is full at some block");
    let no_room = |done: Completion| matches!(done, Completion::NoSpace { what } if what == NoSpace::File(file));
    assert!(no_room(bench.write(file, full + 1, 1)), "nothing more until it is begun anew");
    assert!(no_room(bench.done(Work::Publish { file })));
    assert_eq!(bench.names().len(), 3, "nothing is left of the file");

    bench.run(removal(5, false));
    for block in 0..full + 1 {
        assert!(matches!(bench.write(file, block, 2), Completion::FileWritten { .. }));
    }
    assert!(matches!(bench.done(Work::Publish { file }), Completion::FilePublished { .. }));
    assert!(matches!(bench.prepare(6, Some(2)), Completion::SegmentReady { .. }));
}

#[test]
fn short_parts_free_their_blocks_once_the_neighbours_are_erased_too() {
    const PART: u64 = 700;
    let (temp, file) = (TempDir::new(), FileName::Table(1));
    let mut bench = Bench::new(temp.path(), SEGMENT);
    let (path, mut expected) = (bench.dir.file(file), vec![7; 700 * 200]);
    fs::write(&path, &expected).unwrap();
    let mut erase = |first: u64| {
        bench.done(Work::Erase(Box::new(EraseBlocks {
            only_frees: false,
            file,
            sessions: Arc::default(),
            kept: Default::default(),
            ranges: Default::default(),
            placement: Placement::new(1, 1),
            values: (first..199).step_by(2).map(|it| it * PART..(it + 1) * PART).collect(),
        })));
        fs::metadata(&path).unwrap().blocks() * 512
    };
    let (half, all) = (erase(1), erase(2));
    expected[700..700 * 199].fill(0);
    assert!(fs::read(&path).unwrap() == expected);
    assert!(all < half / 4, "{all} bytes are left of {half}");
}
