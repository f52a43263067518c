//! Opens a shard from its files: checkpoint, chunks, log, snapshots, and files to remove. The
//! server, simulated nodes and the crash tests all use this code; only the files differ.

use std::borrow::Cow;
use std::ops::Range;

use model::ids::GroupId;
use model::limits::BLOCK_BYTES;

use crate::effect::{BatchNumber, FileName, SegmentNumber};
use crate::files::checkpoint::{Head, Reader};
use crate::files::chunk::{self, Trailer};
use crate::shard::{Options, Shard};
use crate::start::file_window::FileWindow;
use crate::start::opening::Opening;
use crate::start::records::{BlockingPages, OnDamage, open_tables};
pub use crate::start::records::{verify_pages, visit_stored};
use crate::tables::Unread;
use crate::tables::keys::KeyRange;
use crate::wal::{self, LogIdentity, Record, Recovered, Recovery};

/// The files of one shard.
pub trait Files {
    /// Why the shard cannot be opened.
    type Error;

    /// All published files, including the segments of the log.
    ///
    /// # Errors
    /// If they cannot be listed.
    fn names(&self) -> Result<Vec<FileName>, Self::Error>;

    /// The length of a file in bytes.
    ///
    /// # Errors
    /// If it is missing.
    fn length(&self, file: FileName) -> Result<u64, Self::Error>;

    /// Reads a part of a file, complete.
    ///
    /// # Errors
    /// If it cannot be read, or the file is too short.
    fn read(&self, file: FileName, part: Range<u64>) -> Result<Cow<'_, [u8]>, Self::Error>;

    /// The stored [end](wal::end) of the log; empty if there is none.
    ///
    /// # Errors
    /// If it cannot be read.
    fn log_end(&self) -> Result<Vec<u8>, Self::Error> {
        Ok(Vec::new())
    }

    /// Syncs the log after it was read: the last writes of a killed process may not be durable yet.
    ///
    /// # Errors
    /// If the disk fails.
    fn sync_log(&self) -> Result<(), Self::Error>;

    /// Removes segments in this order, and makes each removal durable before the next. Then removes
    /// the other files, and all that were never published.
    ///
    /// # Errors
    /// If the disk fails.
    fn remove(
        &mut self,
        segments: &[SegmentNumber],
        others: &[FileName],
    ) -> Result<(), Self::Error>;

    /// Frees the space of a segment from `offset` on, if the file system can. The file keeps its
    /// length, and that part then reads as zeros.
    ///
    /// # Errors
    /// If the disk fails.
    fn trim(&mut self, _segment: SegmentNumber, _offset: u64) -> Result<(), Self::Error> {
        Ok(())
    }

    /// The size of the reserve of disk space.
    ///
    /// # Errors
    /// If the disk fails.
    fn reserve_bytes(&self) -> Result<u64, Self::Error> {
        Ok(0)
    }

    /// The error for a file with invalid content.
    fn damaged(&self, file: FileName, what: &str) -> Self::Error;
}

/// Reports what is read, for callers that need it.
#[derive(Debug, Clone, Copy)]
pub enum Seen<'a> {
    Checkpoint(&'a Head),
    Record(&'a Record<'a>),
}

/// What was read.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RecoveryReport {
    pub segments: usize,
    /// Records that were passed to the shard.
    pub records: u64,
    /// The first valid batch of the log, and the number after the last.
    pub batches: Range<BatchNumber>,
    /// Where a batch that was never acknowledged was cut: segment and byte.
    pub cut: Option<(SegmentNumber, usize)>,
    /// The newest segment that has a batch; 0 if there is none.
    pub last_segment: SegmentNumber,
    /// The segments that were removed, in that order.
    pub removed: Vec<SegmentNumber>,
}

/// Everything that was read of a shard, before any file is changed.
#[derive(Debug)]
pub struct Read {
    /// The shard, as far as its files describe it.
    pub opening: Opening,
    /// Where the log continues.
    pub recovered: Recovered,
    /// The files except the log.
    pub others: Vec<FileName>,
    /// How many segments and records there were.
    pub counts: (usize, u64),
}

/// Reads a shard's files, with the log records of the selected founding groups and their
/// descendants.
///
/// # Errors
/// Files that cannot be read, are missing or are damaged.
pub fn read<F: Files>(
    options: Options,
    files: &F,
    is_wanted: impl Fn(GroupId) -> bool,
    see: impl FnMut(Seen<'_>),
) -> Result<Read, F::Error> {
    let read = read_with(options.clone(), files, OnDamage::Heal, &is_wanted, see)?;
    if !read.opening.lacks_records() || read.opening.has_other_replicas() {
        return Ok(read);
    }
    // A lost record may be the only trace of a pending erasure. The second read names the damage.
    drop(read);
    read_with(options, files, OnDamage::Fail, is_wanted, |_| {})
}

fn read_with<F: Files>(
    options: Options,
    files: &F,
    on_damage: OnDamage,
    is_wanted: impl Fn(GroupId) -> bool,
    mut see: impl FnMut(Seen<'_>),
) -> Result<Read, F::Error> {
    let mut opening = Opening::new(options.clone());
    let (segments, others) = list(files)?;
    if let Some(name) = newest_checkpoint(&others)
        && let Some(chunk) = load_checkpoint(files, name, &mut opening, on_damage, &mut see)?
    {
        let entries = read_directory(files, chunk, &mut opening)?;
        let loaded = opening.newest_chunk(&entries);
        loaded.map_err(|what| files.damaged(FileName::Chunk(chunk), &what))?;
    }
    for chunk in opening.chunks().clone() {
        open_chunk(files, chunk, &mut opening)?;
    }
    let is_wanted = |group| is_wanted(options.placement.ancestor(group, 0));
    let (recovered, records) = read_log(&options, files, &segments, &mut opening, is_wanted, see)?;
    for number in opening.snapshots() {
        for chunk in load_snapshot(&options, files, number, &mut opening, on_damage)? {
            open_chunk(files, chunk, &mut opening)?;
        }
    }
    Ok(Read { opening, recovered, others, counts: (segments.len(), records) })
}

/// The segments in ascending order, and the other files.
pub(super) fn list<F: Files>(files: &F) -> Result<(Vec<SegmentNumber>, Vec<FileName>), F::Error> {
    let (segments, others): (Vec<FileName>, Vec<FileName>) =
        files.names()?.into_iter().partition(|name| matches!(name, FileName::Segment(_)));
    let mut numbers: Vec<SegmentNumber> =
        segments.iter().map(|name| SegmentNumber(name.number())).collect();
    numbers.sort_unstable();
    Ok((numbers, others))
}

/// Returns where the log continues, and the number of its records.
pub(super) fn read_log<F: Files>(
    options: &Options,
    files: &F,
    numbers: &[SegmentNumber],
    opening: &mut Opening,
    is_wanted: impl Fn(GroupId) -> bool,
    mut see: impl FnMut(Seen<'_>),
) -> Result<(Recovered, u64), F::Error> {
    let mut recovery = Recovery::new(options.identity(), options.segment_bytes, opening.floor());
    for number in numbers {
        let name = FileName::Segment(*number);
        let length = files.length(name)?.min(BLOCK_BYTES as u64);
        recovery.peek(*number, &files.read(name, 0..length)?);
    }
    let mut records = 0;
    for number in numbers {
        let name = FileName::Segment(*number);
        let mut refused = None;
        let mut sink = |record: &Record<'_>, place| {
            records += 1;
            see(Seen::Record(record));
            if is_wanted(record.group)
                && let Err(what) = opening.record(record, place)
            {
                refused.get_or_insert(what);
            }
        };
        let mut window = FileWindow::new(files, name)?;
        let read = recovery.segment(*number, &mut window, &mut sink);
        window.finish()?;
        read.map_err(|what| files.damaged(FileName::Segment(what.segment), &what.to_string()))?;
        if let Some(what) = refused {
            return Err(files.damaged(name, &what));
        }
    }
    let recovered = recovery.finish();
    let recovered = recovered
        .map_err(|what| files.damaged(FileName::Segment(what.segment), &what.to_string()))?;
    check_end(files, options.identity(), recovered.next.segment, numbers)?;
    Ok((recovered, records))
}

/// Returns the chunks that the snapshot names.
pub(super) fn load_snapshot<F: Files>(
    options: &Options,
    files: &F,
    number: u64,
    opening: &mut Opening,
    on_damage: OnDamage,
) -> Result<Vec<u64>, F::Error> {
    let (name, identity) = (FileName::Snapshot(number), options.identity());
    let (range, bytes) = (opening.range_of_snapshot(number), whole(files, name)?);
    let mut pages = BlockingPages::new(files);
    let losses =
        pages.load_range(&mut opening.machine, KeyRange::records(options.placement, range));
    if !losses.is_empty() && on_damage != OnDamage::Continue && !may_supersede(&bytes, identity) {
        return Err(pages.error(Unread::Damaged(losses[0].damage)));
    }
    opening.snapshot(number, &bytes, !losses.is_empty()).map_err(|what| files.damaged(name, &what))
}

/// Opens a shard from its files, and removes those that it does not need.
///
/// # Errors
/// Files that cannot be read, are missing or are damaged.
pub fn open<F: Files>(
    options: Options,
    files: &mut F,
    see: impl FnMut(Seen<'_>),
) -> Result<(Shard, RecoveryReport), F::Error> {
    let read = read(options, &*files, |_| true, see)?;
    let Read { opening, recovered, mut others, counts: (segments, records) } = read;
    files.sync_log()?;
    let removable = opening.removable(&others);
    files.remove(&recovered.remove, &removable)?;
    // Each start continues in a new segment, and would otherwise leave most of one unused.
    for (segment, offset) in &recovered.ends {
        files.trim(*segment, *offset)?;
    }
    others.retain(|name| !removable.contains(name));
    let first = opening.floor().map_or(BatchNumber(1), |floor| floor.batch);
    let found = RecoveryReport {
        segments,
        records,
        batches: first..recovered.next.batch,
        cut: recovered.cut.map(|place| (place.segment, place.offset)),
        last_segment: SegmentNumber(recovered.next.segment.0 - 1),
        removed: recovered.remove.clone(),
    };
    let mut shard = opening.finish(recovered, others);
    shard.files.space.reserve_mut().inherited_bytes = files.reserve_bytes()?;
    Ok((shard, found))
}

/// Checks that a shard's directory is not that of another shard or node, before it is emptied.
///
/// # Errors
/// A segment that is of another log, or cannot be opened.
pub fn check_owner<F: Files>(files: &F, identity: LogIdentity) -> Result<(), F::Error> {
    for name in files.names()?.into_iter().filter(|name| matches!(name, FileName::Segment(_))) {
        let length = files.length(name)?.min(BLOCK_BYTES as u64);
        // An empty read fails for missing permissions, and not for a bad sector.
        let first = files.read(name, 0..length).or_else(|_| files.read(name, 0..0))?;
        if wal::is_foreign(&first, identity) {
            let what = "it belongs to another shard or node; put this shard's own files back";
            return Err(files.damaged(name, what));
        }
    }
    Ok(())
}

/// The checkpoint to recover from.
pub fn newest_checkpoint(files: &[FileName]) -> Option<FileName> {
    files.iter().filter(|name| matches!(name, FileName::Checkpoint(_))).max().copied()
}

/// Checks that the log reaches its stored end. `next` is the first segment without a batch.
fn check_end<F: Files>(
    files: &F,
    identity: LogIdentity,
    next: SegmentNumber,
    present: &[SegmentNumber],
) -> Result<(), F::Error> {
    let end = wal::end::decode(&files.log_end()?, identity);
    let Some(end) = end.filter(|end| next <= *end) else { return Ok(()) };
    let found = if present.contains(&next) { "has lost its batches" } else { "is missing" };
    let what = format!(
        "log of shard {}, segment {}: its file {found}, and the log had reached segment {}. \
         Restore the file, the whole directory from a backup, or the node from a replica; a start \
         without it would forget acknowledged events",
        identity.shard.0, next.0, end.0
    );
    Err(files.damaged(FileName::Segment(next), &what))
}

/// Whether a snapshot file may supersede records that cannot be read.
fn may_supersede(snapshot: &[u8], identity: LogIdentity) -> bool {
    Reader::open(snapshot, identity)
        .is_ok_and(|(head, _)| head.groups.iter().any(|it| it.is_dropped))
}

fn whole<F: Files>(files: &F, name: FileName) -> Result<Cow<'_, [u8]>, F::Error> {
    files.read(name, 0..files.length(name)?)
}

/// Returns the chunk whose directory completes the checkpoint, if there is one.
pub(super) fn load_checkpoint<F: Files>(
    files: &F,
    name: FileName,
    opening: &mut Opening,
    on_damage: OnDamage,
    see: &mut impl FnMut(Seen<'_>),
) -> Result<Option<u64>, F::Error> {
    let bytes = whole(files, name)?;
    let head = opening.checkpoint(&bytes).map_err(|what| files.damaged(name, &what))?;
    // A small checkpoint is one sector, and a disk can return an earlier one in its place. A start
    // from that state would remove the later chunks.
    if head.number != name.number() {
        return Err(
            files.damaged(name, &format!("it has the content of checkpoint {}", head.number))
        );
    }
    see(Seen::Checkpoint(head));
    let newest_chunk = head.newest_chunk;
    if let Some(stored) = head.stored.clone() {
        open_tables(files, opening.options.identity(), &stored, &mut opening.machine, on_damage)?;
    }
    Ok(newest_chunk)
}

pub(super) fn read_directory<F: Files>(
    files: &F,
    number: u64,
    opening: &mut Opening,
) -> Result<Vec<chunk::Entry>, F::Error> {
    let (name, trailer) = (FileName::Chunk(number), open_chunk(files, number, opening)?);
    let directory = files.read(name, trailer.offset..trailer.offset + trailer.bytes)?;
    chunk::read_directory(&directory, trailer, number).map_err(|what| files.damaged(name, what))
}

/// Checks both ends of a chunk. So a file that is missing, truncated or from elsewhere is noticed
/// at the start, not at the first read.
pub(super) fn open_chunk<F: Files>(
    files: &F,
    number: u64,
    opening: &mut Opening,
) -> Result<Trailer, F::Error> {
    const TRAILER_BYTES: u64 = chunk::TRAILER_BYTES as u64;
    let name = FileName::Chunk(number);
    let damaged = |what: &str| files.damaged(name, what);
    let length = files.length(name)?;
    let head = files.read(name, 0..BLOCK_BYTES as u64)?;
    let format = chunk::read_header(&head, opening.options.identity(), number).map_err(damaged)?;
    let tail = files.read(name, length.saturating_sub(TRAILER_BYTES)..length)?;
    let trailer = chunk::read_trailer(&tail).map_err(damaged)?;
    if length < trailer.offset.saturating_add(trailer.bytes) {
        return Err(damaged("the directory lies beyond the end of the file"));
    }
    opening.note_chunk(number, format, trailer);
    Ok(trailer)
}
