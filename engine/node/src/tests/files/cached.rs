//! Reads through the page cache, and the files that stay open for them.

use std::fs::{self, File};
use std::iter::once;
use std::path::Path;

use model::ids::Placement;
use runtime::page_cache::{self, Miss};
use shard::effect::{Completion, EraseBlocks, FileName, ReadId, ReadSource};

use super::{BLOCK, Bench, SEGMENT, TempDir};
use crate::inbox::Inbox;
use crate::storage::cached_files::files_per_shard;
use crate::storage::files::Work;

const TABLE: FileName = FileName::Table(1);
/// Enough for several pages of any size.
const BLOCKS: u64 = 64;
/// A read of whole pages of any size.
const PART: usize = 16 * BLOCK;

impl Bench {
    fn publish(&mut self, file: FileName, byte: u8) {
        for block in 0..BLOCKS {
            self.write(file, block, byte);
        }
        self.done(Work::Publish { file });
    }

    /// Reads a file's first part as the disk of a shard does, and returns its first byte.
    fn read_cached(&mut self, file: FileName) -> Option<u8> {
        if let Some(buffer) = self.cached.try_read(file, 0, PART) {
            return Some(buffer.as_slice()[0]);
        }
        let work =
            Work::Read { read: ReadId(5), file, offset: 0, bytes: PART, source: ReadSource::Cache };
        self.bytes_of(work).ok().map(|bytes| bytes[0])
    }

    fn erase_first_block(&mut self) {
        self.done(Work::Erase(Box::new(EraseBlocks {
            only_frees: false,
            file: TABLE,
            sessions: Default::default(),
            kept: Default::default(),
            ranges: Default::default(),
            placement: Placement::new(1, 1),
            values: once(0..BLOCK as u64).collect(),
        })));
    }

    /// The sorted names of this shard's files that the process has open.
    fn open_files(&self) -> Vec<String> {
        let dir = self.dir.path().canonicalize().unwrap();
        let links = fs::read_dir("/proc/self/fd").unwrap();
        let paths = links.filter_map(|link| fs::read_link(link.ok()?.path()).ok());
        let mut names: Vec<_> = paths
            .filter_map(|path| Some(path.strip_prefix(&dir).ok()?.display().to_string()))
            .collect();
        names.sort();
        names
    }
}

/// A directory beside the test's program, since the usual one may be in memory.
fn on_disk() -> TempDir {
    TempDir::below(std::env::current_exe().unwrap().parent().unwrap())
}

/// Whether the file system allows reads on a core. The file must be in the cache.
fn allows_core(path: &Path) -> bool {
    page_cache::try_read(&File::open(path).unwrap(), 0, BLOCK).err() != Some(Miss::Unsupported)
}

#[test]
fn the_core_reads_what_a_thread_has_cached_unless_the_file_system_refuses() {
    for temp in [on_disk(), TempDir::in_memory()] {
        let mut bench = Bench::new(temp.path(), SEGMENT);
        bench.publish(TABLE, 7);
        assert!(bench.cached.try_read(TABLE, 0, PART).is_none(), "the core opens no file");

        assert_eq!(bench.read_cached(TABLE), Some(7));
        let on_core = bench.cached.try_read(TABLE, 0, PART).map(|it| it.as_slice().to_vec());
        assert!(on_core == allows_core(&bench.dir.file(TABLE)).then(|| vec![7; PART]));
        assert_eq!(bench.read_cached(TABLE), Some(7));

        let last_block = (BLOCKS - 1) * BLOCK as u64;
        assert!(bench.cached.try_read(TABLE, last_block, 2 * BLOCK).is_none(), "past the end");
    }
}

#[test]
fn only_a_cached_read_of_a_thread_fills_the_cache_and_a_read_of_the_disk_empties_it() {
    let temp = on_disk();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    bench.publish(TABLE, 7);
    let file = File::open(bench.dir.file(TABLE)).unwrap();
    let pages = |part: u64| page_cache::cached_pages(&file, part * PART as u64, PART as u64);
    // An old kernel does not tell, and a file system in memory has only its cache.
    if pages(0) != Some(0) {
        return;
    }

    bench.read_cached(TABLE);
    assert!(pages(0) > Some(0));
    assert!(bench.cached.try_read(TABLE, PART as u64, PART).is_none());
    assert_eq!(pages(1), Some(0), "neither the thread reads ahead, nor the core after a miss");

    assert_eq!(bench.read(TABLE, 0, 2 * PART / BLOCK).unwrap(), [7; 2 * PART]);
    assert_eq!([pages(0), pages(1)], [Some(0); 2]);
}

#[test]
fn no_file_stays_open_after_its_name_has_changed_its_meaning() {
    type Change = fn(&mut Bench);
    let cases: [(&str, Change, Option<u8>); 5] = [
        ("erased", Bench::erase_first_block, Some(0)),
        (
            "erased in a copy",
            |bench| {
                fs::hard_link(bench.dir.file(TABLE), bench.dir.path().join("backup")).unwrap();
                bench.erase_first_block();
            },
            Some(0),
        ),
        ("published again", |bench| bench.publish(TABLE, 8), Some(8)),
        ("removed", |bench| drop(bench.run(Work::Remove { file: TABLE })), None),
        (
            "found missing",
            |bench| {
                fs::remove_file(bench.dir.file(TABLE)).unwrap();
                bench.read(TABLE, 0, 1).unwrap_err();
            },
            None,
        ),
    ];
    for (case, change, expected) in cases {
        let temp = on_disk();
        let mut bench = Bench::new(temp.path(), SEGMENT);
        bench.publish(TABLE, 7);
        assert_eq!(bench.read_cached(TABLE), Some(7));
        assert_eq!(bench.open_files(), ["table-0000000000000001"]);

        change(&mut bench);
        assert_eq!(bench.open_files(), [""; 0], "{case}");
        assert_eq!(bench.read_cached(TABLE), expected, "{case}");
    }
}

#[test]
fn a_file_that_is_replaced_while_a_thread_opens_it_is_not_kept() {
    let temp = on_disk();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    bench.publish(TABLE, 7);

    let cached = bench.cached.clone();
    let opened = cached.get_or_open(TABLE, || {
        let file = page_cache::open(&bench.dir.file(TABLE));
        bench.publish(TABLE, 8);
        file
    });
    drop(opened.unwrap());
    assert_eq!(bench.open_files(), [""; 0]);
    assert_eq!(bench.read_cached(TABLE), Some(8));
}

#[test]
fn the_file_that_was_read_least_recently_is_closed() {
    let temp = on_disk();
    let mut bench = Bench::new(temp.path(), SEGMENT);
    (1..=3).for_each(|number| bench.publish(FileName::Chunk(number), 7));
    for number in [1, 2, 1, 3] {
        assert_eq!(bench.read_cached(FileName::Chunk(number)), Some(7));
    }
    assert_eq!(bench.open_files(), ["chunk-0000000000000001", "chunk-0000000000000003"]);

    let cases = [(u64::MAX, 16, 256), (4_096, 2, 64), (1_024, 64, 0)];
    for (limit, shards, expected) in cases {
        assert_eq!(files_per_shard(limit, shards), expected);
    }
}

#[test]
fn completed_reads_do_not_keep_a_driver_from_yielding() {
    let inbox = Inbox::default();
    inbox.completion(Completion::FileRead { read: ReadId(1), result: Err(String::new()) });
    assert!(inbox.waiting() && !inbox.has_urgent_completion());
    inbox.completion(Completion::RemovalsDone);
    assert!(inbox.has_urgent_completion());
}
