//! The epoll instance of a core.
//!
//! The waits bypass rustix. It chooses their system call by a Cargo feature, so the precision of
//! timers would depend on which other crates are in the build.

use std::cell::{Cell, RefCell};
use std::io::{self, ErrorKind};
use std::os::fd::{AsFd, AsRawFd, OwnedFd, RawFd};
use std::ptr;
use std::time::Duration;

use rustix::event::Timespec;
use rustix::event::epoll::{self, CreateFlags, EventData, EventFlags};

use crate::reactor::source::Sources;

/// Events taken by one call.
const EVENTS: u16 = 256;

type Events = [libc::epoll_event; EVENTS as usize];

pub(super) struct Epoll {
    epoll: OwnedFd,
    events: RefCell<Events>,
    /// Whether `epoll_pwait2` works. Older seccomp profiles refuse it.
    is_precise: Cell<bool>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Interest {
    Read,
    Write,
    Both,
}

impl Epoll {
    pub(super) fn new() -> io::Result<Epoll> {
        Ok(Epoll {
            epoll: epoll::create(CreateFlags::CLOEXEC)?,
            events: RefCell::new([libc::epoll_event { events: 0, u64: 0 }; EVENTS as usize]),
            is_precise: Cell::new(true),
        })
    }

    /// Watches a socket, edge-triggered.
    pub(super) fn add(&self, socket: impl AsFd, key: u32, interest: Interest) -> io::Result<()> {
        let flags = match interest {
            Interest::Read => EventFlags::IN,
            Interest::Write => EventFlags::OUT,
            Interest::Both => EventFlags::IN | EventFlags::OUT | EventFlags::RDHUP,
        };
        Ok(epoll::add(&self.epoll, socket, EventData::new_u64(key.into()), flags | EventFlags::ET)?)
    }

    pub(super) fn delete(&self, socket: impl AsFd) -> io::Result<()> {
        Ok(epoll::delete(&self.epoll, socket)?)
    }

    /// Waits for events, a signal or the timeout, and wakes the tasks whose sockets are ready.
    pub(super) fn wait(&self, timeout: Option<Duration>, sources: &Sources) -> io::Result<()> {
        let mut events = self.events.borrow_mut();
        let count = match self.fill(&mut events, timeout) {
            Err(error) if error.kind() == ErrorKind::Interrupted => 0,
            count => count?,
        };
        for event in &events[..count] {
            let Some(source) = sources.get(event.u64) else { continue };
            let flags = EventFlags::from_bits_retain(event.events);
            let is_broken = flags.intersects(EventFlags::ERR | EventFlags::HUP);
            let has_ended = is_broken || flags.contains(EventFlags::RDHUP);
            if has_ended {
                source.read.has_ended.set(true);
            }
            if has_ended || flags.contains(EventFlags::IN) {
                source.read.wake();
            }
            if is_broken || flags.contains(EventFlags::OUT) {
                source.write.wake();
            }
        }
        Ok(())
    }

    #[expect(unsafe_code, reason = "no safe interface lets the caller choose the system call")]
    fn fill(&self, events: &mut Events, timeout: Option<Duration>) -> io::Result<usize> {
        let (epoll, events, room) = (self.as_raw_fd(), events.as_mut_ptr(), i32::from(EVENTS));
        let mask = ptr::null::<libc::sigset_t>();
        if self.is_precise.get()
            && let Some(Ok(time)) = timeout.filter(|time| !time.is_zero()).map(Timespec::try_from)
        {
            let (call, time) = (libc::SYS_epoll_pwait2, &raw const time);
            // SAFETY: there is room for so many events, and `Timespec` has the kernel's layout.
            match count(unsafe { libc::syscall(call, epoll, events, room, time, mask, 0_usize) }) {
                // A filter can return any error. One with another cause recurs below.
                Err(error) if error.kind() != ErrorKind::Interrupted => {
                    tracing::info!(%error, "epoll_pwait2 is refused: timers use milliseconds");
                    self.is_precise.set(false);
                }
                outcome => return outcome,
            }
        }
        // Rounded up, or the core would spin during the last millisecond.
        let rounded = |time: Duration| time.as_nanos().div_ceil(1_000_000).try_into();
        let milliseconds = timeout.map_or(-1, |time| rounded(time).unwrap_or(i32::MAX));
        // SAFETY: there is room for so many events.
        count(unsafe { libc::epoll_pwait(epoll, events, room, milliseconds, mask) }.into())
    }
}

impl AsRawFd for Epoll {
    fn as_raw_fd(&self) -> RawFd {
        self.epoll.as_raw_fd()
    }
}

fn count(result: libc::c_long) -> io::Result<usize> {
    usize::try_from(result).map_err(|_| io::Error::last_os_error())
}
