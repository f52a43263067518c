//! Limits the disk, the CPU or the memory of one process, with control groups of version 1.

use std::os::unix::fs::MetadataExt;
use std::path::{Path, PathBuf};
use std::{fs, io};

use rustix::fs::{major, minor};

/// The period of the CPU limit in microseconds: the kernel's default.
const PERIOD_MICROS: u32 = 100_000;

/// A limit on a process's writes, CPU time or memory. Dropping it removes the limit.
#[derive(Debug)]
pub(crate) struct Throttle {
    parent: PathBuf,
    group: PathBuf,
}

impl Throttle {
    /// Limits the writes a second of a process to the disk that holds `data`.
    ///
    /// # Errors
    /// If the machine does not allow or support it.
    pub(crate) fn disk(pid: u32, data: &Path, writes: u32) -> io::Result<Throttle> {
        let limit = format!("{} {writes}", disk(data)?);
        Throttle::new("blkio", pid, &[("blkio.throttle.write_iops_device", limit)])
    }

    /// Limits the CPU time of a process, in percent of one CPU.
    ///
    /// # Errors
    /// If the machine does not allow or support it.
    pub(crate) fn cpu(pid: u32, percent: u32) -> io::Result<Throttle> {
        let quota = PERIOD_MICROS * percent / 100;
        let period = ("cpu.cfs_period_us", PERIOD_MICROS.to_string());
        Throttle::new("cpu", pid, &[period, ("cpu.cfs_quota_us", quota.to_string())])
    }

    /// Limits the memory that a process takes from now on. The kernel kills it beyond that.
    ///
    /// # Errors
    /// If the machine does not allow or support it.
    pub(crate) fn memory(pid: u32, bytes: u64) -> io::Result<Throttle> {
        let limit = ("memory.limit_in_bytes", bytes.to_string());
        Throttle::new("memory", pid, &[limit, ("memory.swappiness", "0".to_owned())])
    }

    fn new(controller: &str, pid: u32, limits: &[(&str, String)]) -> io::Result<Throttle> {
        let own = fs::read_to_string("/proc/self/cgroup")?;
        let is_it = |names: &str| names.split(',').any(|name| name == controller);
        let path = own.lines().find_map(|line| {
            let (names, path) = line.split_once(':')?.1.split_once(':')?;
            is_it(names).then_some(path)
        });
        let missing = || io::Error::other(format!("there is no group `{controller}` of version 1"));
        let path = path.ok_or_else(missing)?;
        let parent =
            Path::new("/sys/fs/cgroup").join(controller).join(path.trim_start_matches('/'));
        let group = parent.join(format!("starcite-{}-{pid}", std::process::id()));
        fs::create_dir(&group)?;
        let throttle = Throttle { parent, group };
        for (file, limit) in limits {
            fs::write(throttle.group.join(file), limit)?;
        }
        fs::write(throttle.group.join("cgroup.procs"), pid.to_string())?;
        Ok(throttle)
    }
}

impl Drop for Throttle {
    fn drop(&mut self) {
        let members = fs::read_to_string(self.group.join("cgroup.procs")).unwrap_or_default();
        for pid in members.lines() {
            let _ = fs::write(self.parent.join("cgroup.procs"), pid);
        }
        // A process that has just ended stays in the group for a moment.
        for _ in 0..100 {
            if fs::remove_dir(&self.group).is_ok() {
                return;
            }
            crate::ground::rest(10);
        }
    }
}

/// The device number of the disk that holds a file.
fn disk(path: &Path) -> io::Result<String> {
    let device = fs::metadata(path)?.dev();
    let number = format!("{}:{}", major(device), minor(device));
    let entry = fs::canonicalize(format!("/sys/dev/block/{number}"))?;
    if !entry.join("partition").exists() {
        return Ok(number);
    }
    let whole = entry.parent().ok_or_else(|| io::Error::other("a partition of nothing"))?;
    Ok(fs::read_to_string(whole.join("dev"))?.trim().to_owned())
}
