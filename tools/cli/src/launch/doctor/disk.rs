//! Checks of the data directory's file system and device.

use std::fs::{self, File};
use std::io::{self, ErrorKind};
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::sync::Arc;
use std::time::{Duration, Instant};

use model::aligned::AlignedBuffer;
use model::limits::{BLOCK_BYTES, SEGMENT_BYTES, SEGMENTS_MAX};
use node::Resources;
use node::storage::data_dir;
use runtime::{LogIo, SyncStrategy, direct};
use rustix::fs::{major, minor, statfs, statvfs};
use rustix::process::geteuid;
use server::machine::{RAMFS, TMPFS};

use super::{Finding, drive};
use crate::base::failure::Failure;

/// The size of the test file. Each write goes to another block.
const PROBE_BYTES: u64 = 16 * 1024 * 1024;
/// The number of writes before measuring, and the most that are measured.
const WARM_UP: usize = 50;
const WRITES_MAX: usize = 2_000;
/// The longest time spent on writing.
const WRITE_TIME: Duration = Duration::from_secs(3);
/// If the median sync is slower than this, every append is slow.
const SYNC_SLOW: Duration = Duration::from_millis(5);
const FREE_SPACE: &str = "free some space, or use a larger disk";

/// All checks of the data directory.
///
/// # Errors
/// Those of `show`.
pub(super) fn findings(
    data_dir: &Path,
    show: &mut impl FnMut(Finding) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let (place, finding) = place(data_dir);
    show(finding)?;
    let Some(place) = place else { return Ok(()) };
    show(file_system(&place))?;
    show(space(&place, data_dir))?;
    mount(&place).map_or(Ok(()), &mut *show)?;
    drive::findings(&place).into_iter().try_for_each(&mut *show)?;
    if let Err(error) = writable(&place) {
        return show(no_write(&place, &error));
    }
    let Resources { disk_bytes, disk_free_bytes, .. } = Resources::look(&place);
    if disk_bytes > 0 && disk_free_bytes < 2 * PROBE_BYTES {
        return show(Finding::poor("commit latency", "not measured: the disk is full", FREE_SPACE));
    }
    direct::probe(&place);
    let local = "use a local file system that allows direct IO, such as ext4 or xfs";
    show(if direct::is_buffered() {
        Finding::poor("direct IO", "refused by the file system: a server buffers its writes", local)
    } else {
        Finding::good("direct IO", "available")
    })?;
    match probe(&place) {
        Ok(latencies) => show(latency(&latencies)),
        Err(why) => show(Finding::bad("commit latency", why, local)),
    }
}

/// The data directory, or its nearest existing parent.
fn place(data_dir: &Path) -> (Option<PathBuf>, Finding) {
    const WHAT: &str = "data directory";
    let shown = data_dir.display();
    match data_dir::read_manifest(data_dir) {
        Ok(Some(manifest)) => {
            let (groups, shards) = (manifest.placement.groups(), manifest.placement.shards());
            let found = format!("{shown} with {groups} groups and {shards} shards");
            return (Some(data_dir.to_owned()), Finding::good(WHAT, found));
        }
        Ok(None) => {}
        Err(error) => {
            let fix = "restore the manifest, or name another directory";
            return (None, Finding::bad(WHAT, error.to_string(), fix));
        }
    }
    let whole = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let above = whole.ancestors().find(|dir| dir.is_dir()).map(Path::to_owned);
    let found = match &above {
        Some(above) if *above != whole => {
            format!("{shown} does not exist yet; checking {}", above.display())
        }
        Some(_) | None => format!("{shown} is not in use yet"),
    };
    (above, Finding::good(WHAT, found))
}

fn file_system(place: &Path) -> Finding {
    const WHAT: &str = "file system";
    match statfs(place) {
        Ok(stat) => file_system_type(u64::try_from(stat.f_type).unwrap_or(0)),
        Err(error) => Finding::poor(WHAT, format!("unknown: {error}"), "name a local directory"),
    }
}

/// Rates the type number of a file system.
pub(crate) fn file_system_type(number: u64) -> Finding {
    const WHAT: &str = "file system";
    let local = "use ext4 or xfs on a local disk";
    match number {
        0xef53 => Finding::good(WHAT, "ext4"),
        0x5846_5342 => Finding::good(WHAT, "xfs"),
        0xf2f5_2010 => Finding::good(WHAT, "f2fs"),
        0x9123_683e => Finding::poor(WHAT, "btrfs copies on write, which makes syncs slow", local),
        0x2fc1_2fc1 => Finding::poor(WHAT, "zfs copies on write, which makes syncs slow", local),
        TMPFS | RAMFS => {
            let found = "it is in memory (tmpfs): a reboot loses all acknowledged events";
            Finding::bad(WHAT, found, local)
        }
        0x794c_7630 => Finding::poor(
            WHAT,
            "overlay, the writable layer of a container",
            "mount a volume at this path",
        ),
        0x6969 => Finding::poor(WHAT, "nfs: durability depends on another machine", local),
        other => Finding::poor(WHAT, format!("type {other:#x}, untested"), local),
    }
}

fn space(place: &Path, data_dir: &Path) -> Finding {
    const WHAT: &str = "free space";
    let free = match statvfs(place) {
        Ok(stat) => stat.f_bavail.saturating_mul(stat.f_frsize),
        Err(error) => {
            return Finding::poor(WHAT, format!("unknown: {error}"), "name a local directory");
        }
    };
    let shards = match data_dir::read_manifest(data_dir) {
        Ok(Some(_)) => return space_left(free, 0),
        _ => std::thread::available_parallelism().map_or(1, |cores| cores.get() as u64),
    };
    space_left(free, shards)
}

/// Rates the free space for the logs of new shards. An existing directory has none.
pub(crate) fn space_left(free: u64, shards: u64) -> Finding {
    const WHAT: &str = "free space";
    let gib = |bytes: u64| format!("{}.{:01} GiB", bytes >> 30, ((bytes % (1 << 30)) * 10) >> 30);
    let needed = 2 * SEGMENT_BYTES * shards.max(1);
    let full = SEGMENT_BYTES * SEGMENTS_MAX as u64 * shards;
    if free < needed {
        return Finding::bad(
            WHAT,
            format!("{}; {} are needed", gib(free), gib(needed)),
            FREE_SPACE,
        );
    }
    if free < full {
        let found = format!("{}; the logs of {shards} shards may take {}", gib(free), gib(full));
        return Finding::poor(WHAT, found, FREE_SPACE);
    }
    Finding::good(WHAT, gib(free))
}

/// The mount options of the file system.
fn mount(place: &Path) -> Option<Finding> {
    let device = fs::metadata(place).ok()?.dev();
    let table = fs::read_to_string("/proc/self/mountinfo").ok()?;
    let whole = std::path::absolute(place).ok()?;
    mount_options(&table, &format!("{}:{}", major(device), minor(device)), &whole)
}

/// Rates the options of the innermost mount that contains a path; `None` if there is none.
pub(crate) fn mount_options(table: &str, device: &str, place: &Path) -> Option<Finding> {
    const WHAT: &str = "mount options";
    let of_device = table.lines().filter_map(|line| {
        let (front, back) = line.split_once(" - ")?;
        let front: Vec<&str> = front.split(' ').collect();
        let (number, point, options) = (front.get(2)?, front.get(4)?, front.get(5)?);
        let more = back.split(' ').next_back()?;
        let holds = *number == device && place.starts_with(point);
        holds.then(|| (point.len(), format!("{options},{more}")))
    });
    let (_, options) = of_device.max_by_key(|(length, _): &(usize, String)| *length)?;
    let has = |wanted: &str| options.split(',').any(|option| option == wanted);
    let fix = |option: &str| format!("remove {option} from /etc/fstab and remount");
    for option in ["nobarrier", "barrier=0"] {
        if has(option) {
            let found = format!("{option}: a power failure loses acknowledged events");
            return Some(Finding::bad(WHAT, found, fix(option)));
        }
    }
    for (option, why) in [
        ("discard", "every deleted file delays other writes; use fstrim.timer instead"),
        ("sync", "every write waits for the drive"),
        ("data=journal", "all data is written twice"),
    ] {
        if has(option) {
            return Some(Finding::poor(WHAT, format!("{option}: {why}"), fix(option)));
        }
    }
    Some(Finding::good(WHAT, options))
}

/// Creates a file and deletes it.
fn writable(place: &Path) -> io::Result<()> {
    let path = place.join(format!("doctor-{}.tmp", std::process::id()));
    File::create_new(&path)?;
    fs::remove_file(&path)
}

/// Explains why this user cannot write to a directory.
pub(crate) fn no_write(place: &Path, error: &io::Error) -> Finding {
    let (shown, user) = (place.display(), geteuid().as_raw());
    let found = format!("user {user} cannot write to {shown}: {error}");
    let fix = match error.kind() {
        ErrorKind::PermissionDenied => {
            format!("chown -R {user} {shown}, or run this as the server's user")
        }
        ErrorKind::StorageFull | ErrorKind::QuotaExceeded => return full(place, error),
        _ => "choose a writable directory".to_owned(),
    };
    Finding::bad("rights", found, fix)
}

/// Explains why a disk has no room for an empty file.
fn full(place: &Path, error: &io::Error) -> Finding {
    let found = format!("the disk of {} is full", place.display());
    if Resources::look(place).disk_free_inodes == Some(0) {
        let fix = "remove the files of other programs or old backups, or use a larger disk";
        return Finding::bad("free inodes", format!("{found}: it has no free inodes"), fix);
    }
    Finding::bad("free space", format!("{found}: {error}"), FREE_SPACE)
}

/// Writes blocks as the log does, and returns how long each took to become durable.
fn probe(place: &Path) -> Result<Vec<Duration>, String> {
    let path = place.join(format!("doctor-{}.tmp", std::process::id()));
    let refused = |step: &str, why: &dyn std::fmt::Display| {
        format!("cannot {step} {}: {why}", path.display())
    };
    let file = direct::create(&path).map_err(|error| refused("create", &error))?;
    // The unlinked file disappears however this ends.
    fs::remove_file(&path).map_err(|error| refused("remove", &error))?;
    direct::fill_with_zeros(&file, PROBE_BYTES).map_err(|error| refused("fill", &error))?;
    file.sync_all().map_err(|error| refused("sync", &error))?;
    let file = Arc::new(file);
    let mut log =
        LogIo::new(SyncStrategy::Link).map_err(|error| refused("start a writer for", &error))?;
    let mut buffer = AlignedBuffer::zeroed(BLOCK_BYTES);
    let mut latencies = Vec::new();
    let start = Instant::now();
    for count in 0..WARM_UP + WRITES_MAX {
        buffer.as_mut_slice().fill(0x5a);
        let offset = (count * BLOCK_BYTES) as u64 % PROBE_BYTES;
        let before = Instant::now();
        log.submit(Arc::clone(&file), offset, buffer)
            .map_err(|error| refused("write to", &error))?;
        buffer = log.wait().map_err(|error| refused("write to", &error))?;
        if WARM_UP <= count {
            latencies.push(before.elapsed());
        }
        if WRITE_TIME < start.elapsed() && !latencies.is_empty() {
            break;
        }
    }
    latencies.sort_unstable();
    Ok(latencies)
}

/// Rates the write latencies, which are ascending.
pub(crate) fn latency(latencies: &[Duration]) -> Finding {
    const WHAT: &str = "commit latency";
    let at = |part: usize| latencies[(latencies.len() * part / 100).min(latencies.len() - 1)];
    let (half, most) = (at(50), at(99));
    let found = format!(
        "p50 {} us, p99 {} us over {} writes of {BLOCK_BYTES} bytes, each written and synced",
        half.as_micros(),
        most.as_micros(),
        latencies.len()
    );
    if SYNC_SLOW < half {
        let fix = "use a faster device; drives with power-loss protection sync in microseconds";
        return Finding::poor(WHAT, found, fix);
    }
    Finding::good(WHAT, found)
}
