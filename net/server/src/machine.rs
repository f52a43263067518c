//! What a server needs of the machine: cores, open files, and a way to write its log. A start and
//! `serve --check` both ask here, so they agree.

use std::path::Path;

use model::config::{CORE_DUMPS, CORES, IO, LogSync, PIN, PinSetting, ServeConfig};
use model::error::Fatal;
use model::limits::shares::Bound;
use model::metric::Metric;
use node::cores::{check_sync, cpu_count};
use node::storage::cached_files;
use runtime::io_path;
use runtime::pinning::{self, Pinning};
use runtime::{SyncStrategy, direct};
use rustix::fs::statfs;
use rustix::process::{
    DumpableBehavior, Resource, Rlimit, getrlimit, set_dumpable_behavior, setrlimit,
};

use crate::failure::Failure;

/// The fewest files that a server keeps free of client connections.
pub const FILES_RESERVED: u64 = 512;
/// Files of the process: locks, logs, and connections to archives, issuers and webhooks.
const FILES_PER_PROCESS: u64 = 256;
/// 64 connections of operators, 64 that are being refused, 48 of peers, and 16 for rings, listeners
/// and file threads.
const FILES_PER_CORE: u64 = 192;
/// The log's ring, segments and end, and the files that jobs write.
const FILES_PER_SHARD: u64 = 16;

/// A file system in memory.
pub const TMPFS: u64 = 0x0102_1994;
pub const RAMFS: u64 = 0x8584_58f6;

/// Checks the cores and the device, and chooses how this process does IO. `dir` is the data
/// directory, or its nearest existing parent.
///
/// # Errors
/// If the machine cannot provide what a setting requires.
pub(crate) fn prepare(
    config: &ServeConfig,
    dir: &Path,
    cores: u32,
    shards: u32,
) -> Result<(), Failure> {
    let count = usize::try_from(cores).expect("a number of 32 bits");
    check_cpus(count, config.pin)?;
    pinning::choose(config.pin, count).map_err(|error| {
        let text =
            format!("{} is on, but pinning failed: {error}; set it to auto or off", PIN.name);
        Failure::new(Fatal::Machine, text)
    })?;
    check_sync(sync_strategy(config), dir)?;
    io_path::choose(config.io, cores, shards).map_err(|obstacle| {
        let name = IO.name;
        let fix = "set it to auto or plain, or run `starcite doctor`";
        Failure::new(Fatal::Machine, format!("{name} is uring, but {obstacle}; {fix}"))
    })?;
    direct::probe(dir);
    Ok(())
}

/// Cores that share CPUs delay each other, so only an operator who turns pinning off gets them.
fn check_cpus(cores: usize, pin: PinSetting) -> Result<(), Failure> {
    let cpus = cpu_count()?;
    if cores <= cpus || pin == PinSetting::Off {
        return Ok(());
    }

    let text = format!(
        "{cores} cores of {cpus} cannot be used: {} may be 1 to {cpus}, or more with {}=off",
        CORES.name, PIN.name
    );
    Err(Failure::new(Fatal::Configuration, text))
}

pub(crate) fn sync_strategy(config: &ServeConfig) -> SyncStrategy {
    match config.log_sync {
        LogSync::Link => SyncStrategy::Link,
        LogSync::Dsync => SyncStrategy::Dsync,
    }
}

/// Logs how this process does IO, and records it as a metric.
pub(crate) fn report_io() {
    let chosen = io_path::current();
    let (path, reason) = (chosen.name(), chosen.reason());
    let writes = if direct::is_buffered() { "buffered" } else { "direct" };
    tracing::info!(path, reason, writes, "IO path chosen: {}", io_path::summary());
    let name = Metric::IoInfo.name();
    metrics::gauge!(name, "path" => path, "reason" => reason, "writes" => writes).set(1.0);
}

/// Logs where the cores run.
pub(crate) fn report_pinning() {
    match pinning::current() {
        failed @ Pinning::Failed(_) => tracing::warn!("cores are {failed}"),
        chosen => tracing::info!("cores are {chosen}"),
    }
}

/// Raises the limit of open files as far as possible, and keeps connections below it.
///
/// # Errors
/// If the limit leaves no room for a connection.
pub(crate) fn connections_max(wanted: u32, cores: u32, shards: u32) -> Result<u32, Failure> {
    let limit = getrlimit(Resource::Nofile);
    let raised = Rlimit { current: limit.maximum, maximum: limit.maximum };
    let files = match setrlimit(Resource::Nofile, raised) {
        Ok(()) => limit.maximum,
        Err(_) => limit.current,
    };
    let room = files.map_or(u64::MAX, |files| connections_within(files, cores, shards));
    let fits =
        u32::try_from(room.min(u64::from(wanted))).expect("no more than a number of 32 bits");
    if fits == 0 {
        let files = files.unwrap_or(0);
        let text = format!("the limit of {files} open files leaves no room for connections");
        return Err(Failure::new(Fatal::Machine, text));
    }
    if fits < wanted {
        tracing::info!(
            wanted,
            connections_max = fits,
            "max connections lowered to fit the open-file limit"
        );
    }
    Ok(fits)
}

/// The connections that a limit of open files allows, without the reserve for light callers.
pub fn connections_within(files: u64, cores: u32, shards: u32) -> u64 {
    let per_shard = FILES_PER_SHARD + cached_files::files_per_shard(files, shards);
    let needed =
        FILES_PER_PROCESS + FILES_PER_CORE * u64::from(cores) + per_shard * u64::from(shards);
    // All bounds are seldom reached together, so a large machine still starts with a low limit.
    let reserved = needed.min(files / 4 * 3).max(FILES_RESERVED);
    Bound::within(files.saturating_sub(reserved)).common
}

/// Keeps a crash from writing the process's memory anywhere. It holds secrets, and sessions that
/// erasure could not reach there. The kernel ignores the limit if `core_pattern` names a program or
/// a socket, but never dumps a process that is not dumpable.
///
/// # Errors
/// If a seccomp filter refuses one of the calls.
pub(crate) fn forbid_core_dumps() -> Result<(), Failure> {
    setrlimit(Resource::Core, Rlimit { current: Some(0), ..getrlimit(Resource::Core) })
        .and_then(|()| set_dumpable_behavior(DumpableBehavior::NotDumpable))
        .map_err(|error| {
            let name = CORE_DUMPS.name;
            Failure::failed(format!("cannot forbid core files: {error}; {name}=true allows them"))
        })
}

/// Disables huge pages for this process. Clearing one takes up to milliseconds, during which the
/// thread that touches it first, and so a client's request, has to wait.
pub(crate) fn take_small_pages() {
    if let Err(error) = rustix::thread::disable_transparent_huge_pages(true) {
        tracing::debug!(%error, "cannot disable huge pages: requests may be delayed while one is cleared");
    }
}

/// Whether a data directory, or the location of a new one, is in memory.
pub(crate) fn is_in_memory(data_dir: &Path) -> bool {
    let whole = std::path::absolute(data_dir).unwrap_or_else(|_| data_dir.to_owned());
    let stat = whole.ancestors().find_map(|dir| statfs(dir).ok());
    let number = stat.and_then(|stat| u64::try_from(stat.f_type).ok());
    number.is_some_and(|number| [TMPFS, RAMFS].contains(&number))
}
