//! Decides once whether each core's thread is pinned, and to which CPU.
//!
//! The main thread is never pinned, so its affinity mask is that of the process. A new thread
//! inherits the mask of its creator, so each thread that a core starts calls [`unpin`] first.

use std::collections::BTreeMap;
use std::sync::OnceLock;
use std::{fmt, io, thread};

use io_uring::IoUring;
use model::config::{PIN, PinSetting};
use rustix::process::getpid;
use rustix::thread::{CpuSet, sched_getaffinity, sched_getcpu, sched_setaffinity};

static CHOSEN: OnceLock<Pinning> = OnceLock::new();

/// Where the threads of the cores run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Pinning {
    /// The CPU of each core.
    Pinned(Vec<usize>),
    Off,
    /// The server probably shares the machine. Servers that all pinned their threads would crowd
    /// the first CPUs.
    Shared {
        cores: usize,
        cpus: usize,
    },
    /// The machine refuses pinning, with this error.
    Failed(String),
}

/// Chooses the CPUs of this process's cores. Only the first choice counts.
///
/// # Errors
/// If the setting requires pinning, and the machine refuses it.
pub fn choose(setting: PinSetting, cores: usize) -> io::Result<&'static Pinning> {
    let pinning = match setting {
        PinSetting::Auto => automatic(cores).unwrap_or_else(|it| Pinning::Failed(it.to_string())),
        PinSetting::On => probe(cores)?,
        PinSetting::Off => Pinning::Off,
    };
    Ok(CHOSEN.get_or_init(|| pinning))
}

/// The choice of this process. A program that has not chosen pins nothing.
pub fn current() -> &'static Pinning {
    CHOSEN.get().unwrap_or(&Pinning::Off)
}

/// Gives the calling thread the mask of the process, so that it does not compete with the core that
/// started it.
pub fn unpin() {
    if let Pinning::Pinned(_) = current()
        && let Err(error) = process_mask().and_then(|mask| Ok(sched_setaffinity(None, &mask)?))
    {
        tracing::warn!(%error, "a helper thread stays on the CPU of a core");
    }
}

impl Pinning {
    pub fn cpu_of(&self, core: usize) -> Option<usize> {
        let Pinning::Pinned(cpus) = self else { return None };
        cpus.get(core).copied()
    }
}

impl fmt::Display for Pinning {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Pinning::Pinned(cpus) => {
                let many = if cpus.len() == 1 { "" } else { "s" };
                let cpus: Vec<String> = cpus.iter().map(usize::to_string).collect();
                write!(f, "pinned to CPU{many} {}", cpus.join(", "))
            }
            Pinning::Off => write!(f, "not pinned, because {} is off", PIN.name),
            Pinning::Shared { cores: 1, .. } => {
                f.write_str("not pinned, because the server uses one core")
            }
            Pinning::Shared { cores, cpus } => {
                write!(f, "not pinned, because the server uses only {cores} of {cpus} CPUs")
            }
            Pinning::Failed(error) => write!(f, "not pinned, because pinning failed: {error}"),
        }
    }
}

/// Gives the kernel's IO workers of the calling thread the mask of the process, without the
/// thread's own CPU. If a mask includes that CPU, the kernel narrows it to the inherited one.
#[expect(unsafe_code, reason = "the library takes the CPU set of libc")]
pub(crate) fn unpin_workers(ring: &IoUring) {
    let Pinning::Pinned(_) = current() else { return };
    let registered = process_mask().and_then(|mut mask| {
        if 1 < mask.count() {
            mask.unset(sched_getcpu());
        }
        // SAFETY: both types are the kernel's array of bits, and have the same size.
        let mask = unsafe { std::mem::transmute::<CpuSet, libc::cpu_set_t>(mask) };
        ring.submitter().register_iowq_aff(&mask)
    });
    // Kernels before 5.14 lack the call, and spread their workers over a NUMA node.
    if let Err(error) = registered {
        tracing::debug!(%error, "the kernel places its IO workers itself");
    }
}

/// Pins the calling thread.
pub(crate) fn pin(cpu: usize) -> io::Result<()> {
    let mut cpus = CpuSet::new();
    if cpu < CpuSet::MAX_CPU {
        cpus.set(cpu);
    }
    Ok(sched_setaffinity(None, &cpus)?)
}

/// The CPUs that the process may use, with their topology.
pub(crate) fn allowed() -> io::Result<glommio::CpuSet> {
    let mask = process_mask()?;
    let online = glommio::CpuSet::online()
        .map_err(|error| io::Error::other(format!("cannot read the CPUs in /sys: {error}")))?;
    Ok(online.filter(|it| it.cpu < CpuSet::MAX_CPU && mask.is_set(it.cpu)))
}

/// Whether so many cores suggest that the CPUs are reserved for the server.
pub(crate) fn fills(cores: usize, cpus: usize) -> bool {
    2 <= cores && cpus <= cores + 1
}

/// Orders CPUs so that each physical core is used before any second hyper-thread. The map has the
/// physical core of each CPU.
pub(crate) fn physical_first(cpus: &BTreeMap<usize, usize>) -> Vec<usize> {
    let mut order: Vec<usize> = cpus.keys().copied().collect();
    order.sort_by_cached_key(|cpu| cpus.range(..cpu).filter(|it| *it.1 == cpus[cpu]).count());
    order
}

fn process_mask() -> io::Result<CpuSet> {
    Ok(sched_getaffinity(Some(getpid()))?)
}

fn automatic(cores: usize) -> io::Result<Pinning> {
    let cpus = process_mask()?.count() as usize;
    if fills(cores, cpus) { probe(cores) } else { Ok(Pinning::Shared { cores, cpus }) }
}

/// Chooses a CPU for each core, and tries each on a thread of its own.
fn probe(cores: usize) -> io::Result<Pinning> {
    let order = physical_first(&allowed()?.iter().map(|it| (it.cpu, it.core)).collect());
    let too_few = || io::Error::other(format!("/sys lists only {} of the CPUs", order.len()));
    let cpus = order.get(..cores).ok_or_else(too_few)?.to_vec();
    let try_each = move || cpus.iter().copied().try_for_each(pin).map(|()| Pinning::Pinned(cpus));
    thread::Builder::new().spawn(try_each)?.join().expect("a panic would have ended the process")
}
