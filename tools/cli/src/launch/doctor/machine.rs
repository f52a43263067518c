//! Checks of the kernel and its limits.

use std::thread::available_parallelism;

use model::config::{IO, IoSetting};
use model::limits::CONNECTIONS_DEFAULT;
use runtime::io_path::{self, IoPath, Obstacle};
use rustix::process::{Resource, getrlimit};
use server::machine::{FILES_RESERVED, connections_within};

use super::{Finding, kernel_text, memory};

/// The oldest supported kernel.
const KERNEL_MIN: (u32, u32) = (5, 11);

/// All checks of the machine.
pub(super) fn findings(setting: IoSetting) -> Vec<Finding> {
    let cores = available_parallelism().map_or(1, |cores| cores.get());
    let cores = u32::try_from(cores).expect("no machine has that many");
    let status = kernel_text("/proc/self/status");
    let disabled = kernel_text("/proc/sys/kernel/io_uring_disabled");
    let chosen = io_path::choose(setting, cores, cores).cloned();
    let locked = getrlimit(Resource::Memlock).maximum;
    let locked = locked.map_or("no limit".to_owned(), |bytes| format!("{bytes} bytes at most"));
    vec![
        kernel(&kernel_text("/proc/sys/kernel/osrelease")),
        io_uring(chosen, &disabled, filtered(&status)),
        memory::finding(),
        Finding::good("locked memory", locked),
        open_files(getrlimit(Resource::Nofile).maximum, cores),
        Finding::good("cores", format!("{cores} available")),
    ]
}

/// Whether a line of `/proc/self/status` shows a seccomp filter.
pub(crate) fn filtered(status: &str) -> bool {
    status.lines().any(|line| line.strip_prefix("Seccomp:").is_some_and(|mode| mode.trim() == "2"))
}

pub(crate) fn kernel(release: &str) -> Finding {
    let mut parts = release.split(['.', '-']).map(str::parse::<u32>);
    let version = match (parts.next(), parts.next()) {
        (Some(Ok(major)), Some(Ok(minor))) => (major, minor),
        _ => {
            let fix = "mount /proc";
            return Finding::poor("kernel", format!("unknown version {release:?}"), fix);
        }
    };
    if version < KERNEL_MIN {
        let (major, minor) = KERNEL_MIN;
        return Finding::bad("kernel", release, format!("use Linux {major}.{minor} or newer"));
    }
    Finding::good("kernel", release)
}

/// Rates the path that a server would choose. `disabled` is `kernel.io_uring_disabled`.
pub(crate) fn io_uring(chosen: Result<IoPath, Obstacle>, disabled: &str, seccomp: bool) -> Finding {
    const WHAT: &str = "io_uring";
    let fix = |obstacle: &Obstacle| match (obstacle, disabled) {
        (Obstacle::LockedMemory { .. }, _) => {
            "LimitMEMLOCK=infinity in the unit, or ulimit -l unlimited"
        }
        (Obstacle::Refused(_), "1" | "2") => "sysctl -w kernel.io_uring_disabled=0",
        (Obstacle::Refused(_), _) if seccomp => {
            "let the container's seccomp profile allow io_uring_setup, io_uring_enter and \
             io_uring_register"
        }
        (Obstacle::Refused(_), _) => {
            "use a kernel with io_uring, and check whether a security module forbids it"
        }
    };
    match chosen {
        Ok(IoPath::Uring) => match io_path::sockets_obstacle() {
            None => Finding::good(WHAT, "available"),
            Some(why) => Finding::good(WHAT, format!("available for the log only, because {why}")),
        },
        Ok(path) => {
            let found = format!("not used: a server uses {path}");
            let IoPath::Plain(Some(obstacle)) = &path else { return Finding::good(WHAT, found) };
            let fix = format!("none is needed; for the highest rate, {}", fix(obstacle));
            Finding::poor(WHAT, found, fix)
        }
        Err(obstacle) => {
            let name = IO.name;
            let fix = format!("set {name}=auto, or {}", fix(&obstacle));
            Finding::bad(WHAT, format!("{name} is uring, but {obstacle}"), fix)
        }
    }
}

pub(crate) fn open_files(hard: Option<u64>, cores: u32) -> Finding {
    const WHAT: &str = "open files";
    const FIX: &str = "LimitNOFILE=1048576 in the unit, or ulimit -Hn 1048576";
    match hard {
        Some(hard) if hard <= FILES_RESERVED => {
            Finding::bad(WHAT, format!("{hard} at most: no room for connections"), FIX)
        }
        Some(hard) if connections_within(hard, cores, cores) < CONNECTIONS_DEFAULT.into() => {
            let connections = connections_within(hard, cores, cores);
            let found = format!("{hard} at most: room for {connections} connections");
            Finding::poor(WHAT, found, FIX)
        }
        Some(hard) => Finding::good(WHAT, format!("{hard} at most")),
        None => Finding::good(WHAT, "no limit"),
    }
}
