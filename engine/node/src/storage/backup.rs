//! Copies a data directory while its server may be running. The copy holds what the directory would
//! hold if the server had been killed at some moment during the copying, and a node can start from
//! that.
//!
//! All files but the log are linked, or copied to another file system. The server changes no file
//! that has a second link. The log is copied up to the last batch of the chain. The
//! server may remove files after its next checkpoint; if one is missing, the shard is copied anew
//! from that checkpoint. The same happens if the server has moved and overwritten a block of a
//! session with redactions, or a record in a table, before the file was copied. Other damage is
//! copied and reported: the rest of the copy may be all that is left one day.
//!
//! A copy never fills its file system. One that cannot be completed is removed.

mod space;

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::FileExt;
use std::path::Path;

use model::error::Fatal;
use model::ids::ShardId;
use model::limits::SEGMENT_BYTES;
use rustix::fs::{Advice, fadvise};
use shard::checkpoint::{Head, Reader};
use shard::effect::{BatchNumber, FileName, SegmentNumber};
use shard::recovery::newest_checkpoint;
use shard::wal::{LogFloor, LogIdentity, end, inspect};

use crate::storage::data_dir::{self, LOST_AND_FOUND, provenance};
use crate::storage::files::no_space;
use crate::storage::layout::{self, ShardDir};
use crate::storage::manifest::Manifest;
use crate::storage::offline::{Checked, OfflineDir};
use crate::storage::open::{OpenError, corrupt, failed, list, read_only};
use crate::storage::{archive_memory, log_end, settings_file};
use space::Space;
pub use space::{Shortage, exclusive_bytes, shared_bytes};

/// How often the copy of a shard is tried. A try fails if the server removes a segment or a chunk
/// before it is copied.
const TRIES: u32 = 5;

/// Why there is no copy.
#[derive(Debug)]
pub enum CopyError {
    NoSpace(Shortage),
    Failed(OpenError),
}

impl From<Shortage> for CopyError {
    fn from(shortage: Shortage) -> CopyError {
        CopyError::NoSpace(shortage)
    }
}

impl From<OpenError> for CopyError {
    fn from(error: OpenError) -> CopyError {
        CopyError::Failed(error)
    }
}

/// Copies a data directory to one that does not exist yet, or is empty, and marks it as a copy. The
/// manifest is written last; without it the copy is not recognized as a data directory. Returns
/// what a check of the copy has found.
///
/// # Errors
/// If there is no data directory, if `to` is not empty, if the copy does not fit, or if files
/// cannot be read, decoded or written.
pub fn copy(from: &Path, to: &Path) -> Result<Checked, CopyError> {
    let manifest = data_dir::read_manifest(from)?.ok_or_else(|| data_dir::no_manifest(from))?;
    let is_new = !to.exists();
    make_empty(to)?;

    let outcome = copy_files(from, to, &manifest);
    if outcome.is_err() {
        // The caller needs the cause of the failure, so errors of the removal are dropped.
        for shard in (0..manifest.placement.shards()).map(ShardId) {
            let target = ShardDir::new(to, shard);
            let _ = fs::remove_dir_all(target.path());
            let _ = fs::remove_file(target.log_end());
        }
        if is_new {
            let _ = fs::remove_dir(to);
        }
    }
    outcome
}

fn copy_files(from: &Path, to: &Path, manifest: &Manifest) -> Result<Checked, CopyError> {
    let space = Space::of(to);
    space.check_sealed_files(from)?;

    let copy = OfflineDir::unlocked(to, manifest.clone());
    let mut all = Checked::default();
    for shard in (0..manifest.placement.shards()).map(ShardId) {
        let (source, target) = (ShardDir::new(from, shard), ShardDir::new(to, shard));
        for tries in 1.. {
            let done = match copy_shard(&source, &target, manifest.identity(shard), &space) {
                Ok(was_overtaken) => Ok(was_overtaken),
                Err(CopyError::Failed(error)) => Err(error),
                Err(CopyError::NoSpace(shortage)) => return Err(shortage.into()),
            };
            match done.map(|was_overtaken| (copy.shard(shard).check(), was_overtaken)) {
                // A listing can miss a file that is renamed meanwhile, so damage must show twice.
                Ok((Ok(checked), was_overtaken))
                    if checked.damage.is_empty() || (!was_overtaken && 1 < tries) =>
                {
                    all.add(checked);
                    break;
                }
                // The server may have freed those blocks, which is no damage of its files.
                Ok((Ok(_), _)) if tries == TRIES => {
                    let source = source.path().display();
                    let text = format!("{source} changes too fast for a copy; stop the server");
                    return Err(OpenError::new(Fatal::Failed, text).into());
                }
                Ok((Err(error), false)) if tries == TRIES && error.fatal == Fatal::Corruption => {
                    all.damage.insert(error.text);
                    break;
                }
                Err(error) | Ok((Err(error), _)) if tries == TRIES => return Err(error.into()),
                Ok(_) | Err(_) => {}
            }
            fs::remove_dir_all(target.path()).map_err(|error| failed(target.path(), &error))?;
        }
    }
    provenance::mark(to, manifest.incarnation)
        .and_then(|()| archive_memory::copy(from, to))
        .and_then(|()| settings_file::back_up(from, to))
        .and_then(|()| layout::sync_dir(to))
        .and_then(|()| data_dir::write_manifest(to, manifest))
        .map_err(|error| failed(to, &error))?;
    Ok(all)
}

/// Whether a copy shows that no other node can have acknowledged events.
pub fn is_of_single_node(copy: &Path) -> bool {
    let Ok(Some(manifest)) = data_dir::read_manifest(copy) else { return false };
    let is_alone =
        |shard| read_only(copy, &manifest, shard).is_ok_and(|it| !it.opening.names_others());
    manifest.founding.as_ref().is_some_and(|founding| founding.members == [manifest.member()])
        && (0..manifest.placement.shards()).map(ShardId).all(is_alone)
}

fn make_empty(to: &Path) -> Result<(), OpenError> {
    data_dir::make_dirs(to).map_err(|error| failed(to, &error))?;
    for entry in fs::read_dir(to).map_err(|error| failed(to, &error))? {
        let entry = entry.map_err(|error| failed(to, &error))?;
        if entry.file_name() != LOST_AND_FOUND {
            let text = format!(
                "{} is not empty: it holds {}; name a directory that does not exist",
                to.display(),
                entry.file_name().display()
            );
            return Err(OpenError::new(Fatal::Failed, text));
        }
    }
    Ok(())
}

/// Returns whether the server has published a later checkpoint meanwhile.
fn copy_shard(
    from: &ShardDir,
    to: &ShardDir,
    identity: LogIdentity,
    space: &Space<'_>,
) -> Result<bool, CopyError> {
    to.create().map_err(|error| failed(to.path(), &error))?;
    log_end::copy(from, to).map_err(|error| failed(from.log_end(), &error))?;
    let link = |name: FileName| link_or_copy(&from.file(name), &to.file(name), space);
    let (mut files, _) = list(from.path(), layout::parse_file)?;
    // A slow copy stays ahead of merges in this order. They remove the newest tables first, and
    // the oldest chunks.
    files.sort_unstable_by_key(|name| match name {
        FileName::Table(number) => (0, !number),
        _ => (1, name.number()),
    });
    let checkpoint = newest_checkpoint(&files);
    checkpoint.map(link).transpose()?;
    let head = checkpoint.map(|name| read_head(&to.file(name), identity)).transpose()?;
    let is_kept = |name: &FileName| !matches!(name, FileName::Checkpoint(_));
    files.iter().copied().filter(is_kept).try_for_each(link)?;
    copy_log(from, to, identity, head.as_ref().map(|head| head.floor), space)?;
    // Snapshots that the log may refer to by now.
    let (later, _) = list(from.path(), layout::parse_file)?;
    let is_new = |name: &FileName| {
        matches!(name, FileName::Snapshot(_) | FileName::Chunk(_)) && !files.contains(name)
    };
    later.iter().copied().filter(is_new).try_for_each(link)?;
    let newer = newest_checkpoint(&later).filter(|name| Some(*name) != checkpoint);
    if let Some(name) = newer
        && may_have_lost_sessions(head.as_ref(), &read_head(&from.file(name), identity)?)
    {
        let text = format!("groups keep leaving {}; try again later", from.path().display());
        return Err(OpenError::new(Fatal::Failed, text).into());
    }
    layout::sync_dir(to.log()).map_err(|error| failed(to.log(), &error))?;
    layout::sync_dir(to.path()).map_err(|error| failed(to.path(), &error))?;
    Ok(newer.is_some())
}

fn read_head(path: &Path, identity: LogIdentity) -> Result<Head, OpenError> {
    let bytes = fs::read(path).map_err(|error| failed(path, &error))?;
    Ok(Reader::open(&bytes, identity).map_err(|what| corrupt(path, &what))?.0)
}

/// Whether sessions may have left the node between two checkpoints. The server may then have erased
/// their events before they were copied.
fn may_have_lost_sessions(before: Option<&Head>, after: &Head) -> bool {
    let marks = before.map_or(&[][..], |head| &head.groups);
    after.groups.iter().any(|mark| {
        let earlier = marks.binary_search_by_key(&mark.group, |it| it.group).map(|at| &marks[at]);
        let was = earlier.map_or((false, 0), |it| (it.is_dropped, it.lineage.len()));
        was != (mark.is_dropped, mark.lineage.len())
    })
}

/// Copies the log from the checkpoint's floor to the last batch that exists when it is read.
fn copy_log(
    from: &ShardDir,
    to: &ShardDir,
    identity: LogIdentity,
    stored: Option<LogFloor>,
    space: &Space<'_>,
) -> Result<(), CopyError> {
    let stored_end = log_end::read(to).map_err(|error| failed(to.log_end(), &error))?;
    let last = end::decode(&stored_end, identity).unwrap_or(SegmentNumber(0));
    // This read precedes the copy, so only damage can end the chain before these batches.
    let newest = inspect::headers(&read_segment(&from.segment(last)).unwrap_or_default(), 0)
        .filter(|(offset, header)| header.check_place(identity, last, *offset).is_ok())
        .map(|(_, header)| header.durable)
        .max();
    let (segment, batch) = copy_chain(from, to, identity, stored, space)?;
    if last < segment && newest < Some(batch) {
        return Ok(());
    }
    // Without the later batches, the copy would look like an intact but shorter log.
    let first = stored.unwrap_or_else(LogFloor::first).segment.0.max(segment.0 - 1);
    for number in (first..=last.0).map(SegmentNumber) {
        let (path, target) = (from.segment(number), to.segment(number));
        let image = match read_segment(&path) {
            Err(error) if error.kind() == ErrorKind::NotFound => continue,
            read => read.map_err(|error| failed(&path, &error))?,
        };
        space.check(image.len() as u64)?;
        write_segment(&target, &image).map_err(|error| failed(&target, &error))?;
    }
    Ok(())
}

/// Copies consecutive intact batches. Returns the first segment and batch that the copy lacks.
fn copy_chain(
    from: &ShardDir,
    to: &ShardDir,
    identity: LogIdentity,
    stored: Option<LogFloor>,
    space: &Space<'_>,
) -> Result<(SegmentNumber, BatchNumber), CopyError> {
    let floor = stored.unwrap_or_else(LogFloor::first);
    let (mut number, mut next) = (floor.segment, (floor.batch, floor.chain));
    loop {
        let path = from.segment(number);
        let image = match read_segment(&path) {
            Ok(image) => image,
            Err(error) if error.kind() == ErrorKind::NotFound => {
                let (segments, _) = list(from.log(), layout::parse_segment)?;
                let is_behind = floor.segment < number;
                // A log that was never written to has no segment at all.
                let is_unused = stored.is_none() && segments.is_empty();
                return if is_behind || is_unused {
                    Ok((number, next.0))
                } else {
                    Err(failed(&path, &error).into())
                };
            }
            Err(error) => return Err(failed(&path, &error).into()),
        };
        let mut end = 0;
        for batch in inspect::batches(identity, number, &image) {
            let Ok((offset, batch)) = batch else { break };
            if (batch.header.batch, batch.header.previous) != next {
                break;
            }
            next = (BatchNumber(batch.header.batch.0 + 1), batch.chain);
            end = offset + batch.bytes;
        }
        if end == 0 {
            return Ok((number, next.0));
        }
        let target = to.segment(number);
        space.check(end as u64)?;
        write_segment(&target, &image[..end]).map_err(|error| failed(&target, &error))?;
        number.0 += 1;
    }
}

/// Reads a segment that keeps its name during the read. The server renames an old segment before it
/// overwrites it, and unlinks one before it truncates it.
fn read_segment(path: &Path) -> io::Result<Vec<u8>> {
    let file = File::open(path)?;
    // The server writes with direct IO, so the page cache may hold older data.
    fadvise(&file, 0, None, Advice::DontNeed)?;
    let mut image = vec![0; usize::try_from(file.metadata()?.len()).expect("a segment")];
    let read = file.read_exact_at(&mut image, 0);
    fs::metadata(path)?;
    read.map(|()| image)
}

fn write_segment(path: &Path, batches: &[u8]) -> io::Result<()> {
    let file = layout::create(path)?;
    file.write_all_at(batches, 0)?;
    file.set_len(SEGMENT_BYTES)?;
    file.sync_all()
}

fn link_or_copy(from: &Path, to: &Path, space: &Space<'_>) -> Result<(), CopyError> {
    match fs::hard_link(from, to) {
        Ok(()) => return Ok(()),
        Err(error) if error.kind() == ErrorKind::NotFound => {
            return Err(failed(from, &error).into());
        }
        Err(_) => {}
    }

    let mut source = File::open(from).map_err(|error| failed(from, &error))?;
    space.check(source.metadata().map_err(|error| failed(from, &error))?.len())?;

    // Never overwrites a file: it could be the source under another name.
    let mut copy = layout::create_new(to).map_err(|error| failed(to, &error))?;
    io::copy(&mut source, &mut copy)
        .and_then(|_| copy.sync_all())
        .map_err(|error| failed(if no_space(&error) { to } else { from }, &error).into())
}
