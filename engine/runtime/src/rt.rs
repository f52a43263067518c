//! The interface for tasks, timers and sockets. glommio gives each core its executor: a thread with
//! a name, a CPU and memory of its own. A maintained fork can replace glommio by a change of the
//! manifest alone. glommio needs io_uring, so on the plain path an executor is a plain thread.
//!
//! Absences: an executor has only one glommio task, which runs all others (see `run_queue`). No
//! file is opened through glommio (see `node::storage::disk`).

use std::future::{Future, poll_fn};
use std::io::{self, Read};
use std::os::unix::net::UnixStream;
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant};

use glommio::{
    BuilderErrorKind, ExecutorJoinHandle, GlommioError, LocalExecutorBuilder, Placement,
    PoolPlacement, ReactorErrorKind,
};

pub use crate::run_queue::Priority;
pub use crate::sockets::{
    SendQueue, TcpListener, TcpStream, listen_blocking, send_to_many, sends_in_batches, try_bind,
};

use crate::io_path::{self, IoPath};
use crate::reactor::{Reactor, Registration};
use crate::{locked_memory, pinning, run_queue};

/// After this time glommio interrupts its queue. It should never happen, since glommio may then
/// fall asleep (see `run_queue`).
const PREEMPT: Duration = Duration::from_hours(1);
/// Memory that glommio tries to lock for reads and writes of its own, three times: there are none,
/// and this is the least it takes.
const IO_MEMORY_BYTES: usize = 64 * 1024;
/// The entries of each of glommio's rings, which stay idle. Each queue then fits in one page.
const RING_DEPTH: usize = 32;

/// Spawns a task on this core, which runs to its end.
pub fn spawn_local<F>(future: F)
where
    F: Future<Output = ()> + 'static,
{
    run_queue::spawn(future);
}

/// Says what the calling task works on from now on. The log names that if the task stalls its core.
pub fn name_work(work: &'static str) {
    run_queue::name_work(work);
}

/// Sleeps for at least this long; some tens of microseconds longer in practice.
pub async fn sleep(time: Duration) {
    if !time.is_zero() {
        run_queue::sleep_until(Instant::now() + time).await;
    }
}

/// Lets every runnable task of this core run before the caller goes on, except low-priority ones
/// (see [`give_way`]). Does not check sockets.
pub async fn yield_now() {
    futures_lite::future::yield_now().await;
}

/// Whether the calling task has woken itself during its present poll. The wake-up is then spent:
/// the caller must poll its futures again, which spares a trip through the run queue.
pub fn take_own_wake() -> bool {
    run_queue::take_own_wake()
}

/// Lets low-priority tasks run too, unless the caller's turn among them comes first.
pub async fn yield_to_all() {
    give_way();
    futures_lite::future::yield_now().await;
}

/// Gives the next poll of the calling task low priority: it waits until no other task can run, or a
/// while has passed. Tasks that carry events to readers call this in each poll. There may be
/// thousands of them, and appends must not wait for them.
pub fn give_way() {
    set_priority(Priority::Low);
}

/// Sets the priority of the calling task's next poll.
pub fn set_priority(priority: Priority) {
    run_queue::set_priority(priority);
}

/// When the present poll of the calling task began; on a busy core, up to three polls earlier.
/// Cheaper than a look at the clock.
pub fn poll_began() -> Instant {
    run_queue::poll_began()
}

/// Lets the present poll begin now. A task that blocked while it was alone has stalled no other.
pub fn restart_poll_clock() {
    run_queue::restart_poll_clock();
}

/// Number of other tasks of this core that can run now.
pub fn runnable() -> usize {
    run_queue::runnable()
}

/// Runs a future with a timeout. Returns `None` if it was not done by then; the future is dropped.
pub async fn timeout<T>(time: Duration, future: impl Future<Output = T>) -> Option<T> {
    let done = async { Some(future.await) };
    let late = async {
        sleep(time).await;
        None
    };
    futures_lite::future::or(done, late).await
}

/// Runs a future, and whatever it spawns, on an executor with a thread of its own, and waits for
/// its end. The thread is pinned if a CPU is named. For programs and tests that need no node.
///
/// # Errors
/// What the machine refused, as text.
pub fn run<G, F, T>(cpu: Option<usize>, main: G) -> Result<T, String>
where
    G: FnOnce() -> F + Send + 'static,
    F: Future<Output = T> + 'static,
    T: Send + 'static,
{
    let name = "run".to_owned();
    let settings = ExecutorSettings { name, cpu };
    let started = ExecutorHandle::start(&settings, main);
    started.and_then(ExecutorHandle::join).map_err(|error| format!("{error:?}"))
}

/// The reading end of a socket pair, with which a thread outside the cores wakes a task.
#[derive(Debug)]
pub struct WakeSocket {
    registration: Registration,
    listening: UnixStream,
}

impl WakeSocket {
    /// Takes over one end of a pair. Must be called on a core.
    ///
    /// # Errors
    /// If epoll refuses the socket.
    pub fn new(listening: UnixStream) -> io::Result<WakeSocket> {
        listening.set_nonblocking(true)?;
        let registration = Reactor::here().watch(&listening)?;
        Ok(WakeSocket { listening, registration })
    }

    /// Waits until the other end has written something. Several writes may count as one.
    ///
    /// # Errors
    /// Those of reading a socket; the end of the stream counts as one.
    pub async fn ring(&self) -> io::Result<()> {
        let mut strikes = [0; 64];
        let mut read = || (&self.listening).read(&mut strikes);
        match poll_fn(|cx| self.registration.poll_read(cx, &mut read)).await? {
            0 => Err(io::ErrorKind::UnexpectedEof.into()),
            count => {
                if count < strikes.len() {
                    self.registration.source().read.exhausted();
                }
                Ok(())
            }
        }
    }
}

/// Where and how an executor runs.
#[derive(Debug, Clone)]
pub struct ExecutorSettings {
    pub name: String,
    /// The CPU it is pinned to; `None` lets the kernel choose.
    pub cpu: Option<usize>,
}

impl ExecutorSettings {
    fn builder(&self) -> io::Result<LocalExecutorBuilder> {
        let builder = match self.cpu {
            None => LocalExecutorBuilder::new(Placement::Unbound),
            Some(cpu) => {
                let helper = PoolPlacement::Fenced(1, pinning::allowed()?);
                LocalExecutorBuilder::new(Placement::Fixed(cpu))
                    .blocking_thread_pool_placement(helper)
            }
        };
        let builder = builder.io_memory(IO_MEMORY_BYTES).ring_depth(RING_DEPTH);
        Ok(builder.name(&self.name).spin_before_park(Duration::ZERO))
    }
}

/// The locked memory without which an executor of glommio cannot start. It has three rings, and
/// probes the kernel with a fourth. Each has two queues.
pub(crate) fn locked_bytes() -> usize {
    4 * locked_memory::of_queues(&[4096, 4096])
}

/// Why an executor could not start or run to its end.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum ExecutorError {
    /// The limit on locked memory is too low.
    LockedMemory {
        /// The limit, in bytes.
        limit: u64,
        /// What is needed.
        needed: u64,
    },
    /// The CPU to run on does not exist.
    NoSuchCpu(usize),
    /// The operating system refused.
    Os(String),
}

/// An executor on its own thread.
#[derive(Debug)]
pub struct ExecutorHandle<T: Send + 'static>(Thread<T>);

#[derive(Debug)]
enum Thread<T: Send + 'static> {
    Glommio(ExecutorJoinHandle<io::Result<T>>),
    Plain(JoinHandle<Result<T, ExecutorError>>),
}

impl<T: Send + 'static> ExecutorHandle<T> {
    /// Starts an executor that runs `main` and whatever it spawns until `main` is done.
    pub fn start<G, F>(
        settings: &ExecutorSettings,
        main: G,
    ) -> Result<ExecutorHandle<T>, ExecutorError>
    where
        G: FnOnce() -> F + Send + 'static,
        F: Future<Output = T> + 'static,
    {
        match io_path::current() {
            IoPath::Uring => ExecutorHandle::start_interrupted(settings, PREEMPT, main),
            IoPath::Plain(_) => ExecutorHandle::start_plain(settings, main),
        }
    }

    pub(crate) fn start_plain<G, F>(
        settings: &ExecutorSettings,
        main: G,
    ) -> Result<ExecutorHandle<T>, ExecutorError>
    where
        G: FnOnce() -> F + Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let cpu = settings.cpu;
        let thread = thread::Builder::new().name(settings.name.clone()).spawn(move || {
            if let Some(cpu) = cpu {
                pinning::pin(cpu).map_err(|_| ExecutorError::NoSuchCpu(cpu))?;
            }
            Ok(run_queue::run(None, main)?)
        });
        Ok(ExecutorHandle(Thread::Plain(thread?)))
    }

    /// Starts an executor of glommio, which interrupts its queue after `preempt`.
    pub(crate) fn start_interrupted<G, F>(
        settings: &ExecutorSettings,
        preempt: Duration,
        main: G,
    ) -> Result<ExecutorHandle<T>, ExecutorError>
    where
        G: FnOnce() -> F + Send + 'static,
        F: Future<Output = T> + 'static,
    {
        let builder = settings.builder()?.preempt_timer(preempt);
        locked_memory::release(locked_bytes());
        let thread =
            builder.spawn(move || async { run_queue::run(io_path::socket_ring(), main) })?;
        Ok(ExecutorHandle(Thread::Glommio(thread)))
    }

    /// Waits for the end of `main`.
    pub fn join(self) -> Result<T, ExecutorError> {
        match self.0 {
            Thread::Glommio(thread) => Ok(thread.join()??),
            Thread::Plain(thread) => {
                thread.join().map_err(|_| ExecutorError::Os("its thread panicked".to_owned()))?
            }
        }
    }
}

impl From<io::Error> for ExecutorError {
    fn from(error: io::Error) -> ExecutorError {
        ExecutorError::Os(error.to_string())
    }
}

impl From<GlommioError<()>> for ExecutorError {
    fn from(error: GlommioError<()>) -> ExecutorError {
        match error {
            GlommioError::ReactorError(ReactorErrorKind::MemLockLimit(limit, needed)) => {
                ExecutorError::LockedMemory { limit, needed }
            }
            GlommioError::BuilderError(BuilderErrorKind::NonExistentCpus { cpu }) => {
                ExecutorError::NoSuchCpu(cpu)
            }
            other => ExecutorError::Os(other.to_string()),
        }
    }
}
