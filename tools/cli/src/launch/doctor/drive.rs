//! Checks of the drives below a data directory, as the kernel describes them: write caches,
//! scheduler, interrupts, NUMA.

use std::collections::BTreeSet;
use std::fs;
use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};

use rustix::fs::{major, minor};

use super::{Finding, kernel_text};

/// The most levels of stacked devices, such as a RAID of encrypted drives.
const DEPTH_MAX: usize = 8;

/// All checks of the drives that hold a directory.
pub(super) fn findings(place: &Path) -> Vec<Finding> {
    let Ok(device) = fs::metadata(place).map(|found| found.dev()) else { return Vec::new() };
    let block = format!("/sys/dev/block/{}:{}", major(device), minor(device));
    let Ok(block) = fs::canonicalize(block) else {
        return vec![Finding::good("drive", "unknown to the kernel")];
    };
    let drives = drives(whole(&block), DEPTH_MAX);
    drives.iter().flat_map(|drive| Drive::read(drive).findings()).collect()
}

/// The drive of a partition, or the drive itself.
fn whole(block: &Path) -> PathBuf {
    match block.parent() {
        Some(drive) if block.join("partition").exists() => drive.to_owned(),
        Some(_) | None => block.to_owned(),
    }
}

/// The drives that a stacked device consists of, or the drive itself.
fn drives(block: PathBuf, depth: usize) -> Vec<PathBuf> {
    let below = fs::read_dir(block.join("slaves")).into_iter().flatten().flatten();
    let below = below.filter_map(|entry| fs::canonicalize(entry.path()).ok());
    let below: Vec<PathBuf> = below.map(|block| whole(&block)).collect();
    match depth.checked_sub(1) {
        Some(depth) if !below.is_empty() => {
            let each = below.into_iter().flat_map(|block| drives(block, depth));
            each.collect::<BTreeSet<PathBuf>>().into_iter().collect()
        }
        Some(_) | None => vec![block],
    }
}

/// The kernel's description of one drive.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Drive {
    /// Its name in `/sys/block`.
    pub(crate) name: String,
    /// `write back` if the kernel flushes the drive's cache at each sync.
    pub(crate) cache: String,
    /// The same, as reported by the drive itself; empty if unknown.
    pub(crate) own_cache: String,
    /// Whether a write can bypass the cache.
    pub(crate) has_fua: bool,
    /// The available schedulers, with the active one in brackets.
    pub(crate) scheduler: String,
    /// For each queue of the drive, the processors that handle its interrupts.
    pub(crate) interrupts: Vec<String>,
    /// The processors near the drive; empty if all are.
    pub(crate) near: String,
    /// The processors that a server may run on.
    pub(crate) allowed: String,
}

impl Drive {
    fn read(block: &Path) -> Drive {
        let text = |path: &str| kernel_text(block.join(path));
        let scsi =
            fs::read_dir(block.join("device/scsi_disk")).into_iter().flatten().flatten().next();
        let own_cache =
            scsi.and_then(|disk| fs::read_to_string(disk.path().join("cache_type")).ok());
        let own_cache = own_cache.map_or_else(|| text("cache_type"), |text| text.trim().to_owned());
        let name = block.file_name().unwrap_or_default().to_string_lossy().into_owned();
        let status = kernel_text("/proc/self/status");
        let allowed = status.lines().find_map(|line| line.strip_prefix("Cpus_allowed_list:"));
        Drive {
            cache: text("queue/write_cache"),
            own_cache,
            has_fua: text("queue/fua") == "1",
            scheduler: text("queue/scheduler"),
            interrupts: interrupts(&queues(block, &name)),
            near: near(block),
            allowed: allowed.unwrap_or_default().trim().to_owned(),
            name,
        }
    }

    pub(crate) fn findings(&self) -> Vec<Finding> {
        [Some(self.write_cache()), self.chosen_scheduler(), self.spread(), self.distance()]
            .into_iter()
            .flatten()
            .collect()
    }

    fn write_cache(&self) -> Finding {
        const WHAT: &str = "write cache";
        let Drive { name, cache, own_cache, .. } = self;
        let fua = if self.has_fua { "forced unit access" } else { "no forced unit access" };
        // NVMe has no `cache_type`, but Linux enables FUA only for a drive with a volatile cache.
        let is_volatile = own_cache == "write back" || (name.starts_with("nvme") && self.has_fua);
        if cache == "write through" && is_volatile {
            let found = format!(
                "the kernel never flushes the cache of {name}: a power failure loses events"
            );
            return Finding::bad(
                WHAT,
                found,
                format!("echo 'write back' > /sys/block/{name}/queue/write_cache"),
            );
        }
        match &**cache {
            "write through" => Finding::good(WHAT, format!("{name} has no volatile cache; {fua}")),
            "write back" => Finding::good(
                WHAT,
                format!(
                    "{name} is flushed at each sync, which is quick with power-loss protection; {fua}"
                ),
            ),
            _ => Finding::good(WHAT, format!("unknown for {name}")),
        }
    }

    fn chosen_scheduler(&self) -> Option<Finding> {
        const WHAT: &str = "scheduler";
        let Drive { name, scheduler, .. } = self;
        let chosen = scheduler.split(['[', ']']).nth(1)?;
        let found = format!("{chosen} for {name}");
        // Other drives benefit from sorted requests.
        if chosen == "none" || !name.starts_with("nvme") {
            return Some(Finding::good(WHAT, found));
        }
        Some(Finding::poor(WHAT, found, format!("echo none > /sys/block/{name}/queue/scheduler")))
    }

    fn spread(&self) -> Option<Finding> {
        const WHAT: &str = "interrupts";
        let Drive { name, interrupts, .. } = self;
        let places: BTreeSet<&String> = interrupts.iter().collect();
        let first = places.first()?;
        let queues = interrupts.len();
        if 1 < queues && places.len() == 1 && first.parse::<u32>().is_ok() {
            let found = format!(
                "processor {first} handles the interrupts of all {queues} queues of {name}"
            );
            let fix = "start irqbalance, or set /proc/irq/*/smp_affinity_list";
            return Some(Finding::poor(WHAT, found, fix));
        }
        let places: Vec<&str> = places.into_iter().map(String::as_str).collect();
        Some(Finding::good(WHAT, format!("{name} uses processors {}", places.join(", "))))
    }

    fn distance(&self) -> Option<Finding> {
        const WHAT: &str = "NUMA";
        let Drive { name, near, allowed, .. } = self;
        let (close, own) = (processors(near), processors(allowed));
        if close.is_empty() || own.is_empty() {
            return None;
        }
        if own.is_subset(&close) {
            return Some(Finding::good(WHAT, format!("{name} is near processors {allowed}")));
        }
        let found = format!("{name} is near processors {near}; a server may run on {allowed}");
        Some(Finding::poor(WHAT, found, format!("CPUAffinity={near} in the unit")))
    }
}

/// The prefix of a drive's names in `/proc/interrupts`.
fn queues(block: &Path, name: &str) -> String {
    if let Some((controller, _)) = name.strip_prefix("nvme").and_then(|rest| rest.split_once('n')) {
        return format!("nvme{controller}q");
    }
    let device = fs::canonicalize(block.join("device")).unwrap_or_default();
    let device = device.file_name().unwrap_or_default().to_string_lossy().into_owned();
    format!("{device}-req")
}

/// The processors that handle interrupts with this name prefix. An NVMe drive's first queue is its
/// admin queue.
fn interrupts(queues: &str) -> Vec<String> {
    let table = kernel_text("/proc/interrupts");
    let number = |line: &str| {
        let name = line.split_whitespace().next_back()?;
        let queue = name.strip_prefix(queues)?;
        let is_administration = queues.starts_with("nvme") && queue == "0";
        let number = line.trim().split_once(':')?.0.to_owned();
        (!is_administration).then_some(number)
    };
    let place = |number: String| {
        let list = |name: &str| fs::read_to_string(format!("/proc/irq/{number}/{name}")).ok();
        let list = list("effective_affinity_list").or_else(|| list("smp_affinity_list"))?;
        Some(list.trim().to_owned())
    };
    table.lines().filter_map(number).filter_map(place).collect()
}

/// The processors of the drive's NUMA node, if there are several nodes.
fn near(block: &Path) -> String {
    let nodes = kernel_text("/sys/devices/system/node/online");
    let node = block.ancestors().find_map(|dir| fs::read_to_string(dir.join("numa_node")).ok());
    match node {
        Some(node) if processors(&nodes).len() > 1 && !node.starts_with('-') => {
            let list = format!("/sys/devices/system/node/node{}/cpulist", node.trim());
            kernel_text(list)
        }
        Some(_) | None => String::new(),
    }
}

/// The numbers of a list such as `0-3,8`; none if it is malformed.
pub(crate) fn processors(list: &str) -> BTreeSet<u32> {
    let range = |part: &str| {
        let (first, last) = part.split_once('-').unwrap_or((part, part));
        Some(first.trim().parse().ok()?..=last.trim().parse().ok()?)
    };
    list.split(',').filter_map(range).flatten().collect()
}
