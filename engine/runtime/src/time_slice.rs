//! Asks the kernel to run a core's thread soon after it wakes.
//!
//! A woken thread otherwise waits until the running one has used up its time slice, which takes
//! milliseconds. Since Linux 6.12, a thread with a shorter slice may preempt it. That needs no
//! privilege, and leaves each thread's share of the CPU as it is. Older kernels ignore the request.

use std::io;

/// The shortest slice that the kernel grants.
pub(crate) const SLICE_NANOS: u64 = 100_000;
/// The thread that calls, for the kernel.
const OWN_THREAD: libc::c_long = 0;
const NO_FLAGS: libc::c_long = 0;

/// Shortens the slice of the calling thread, and of the IO workers and threads that it starts.
pub fn shorten() {
    if let Err(error) = try_shorten() {
        tracing::debug!(%error, "a core keeps the kernel's default time slice");
    }
}

#[expect(unsafe_code, reason = "no library of ours wraps the call")]
fn try_shorten() -> io::Result<()> {
    let present = attributes()?;
    // The operator has chosen another policy, in which the field has another meaning or none.
    if present.sched_policy != libc::SCHED_OTHER.cast_unsigned() {
        return Ok(());
    }

    let wanted = libc::sched_attr { sched_runtime: SLICE_NANOS, ..present };
    // SAFETY: the kernel only reads the structure, whose size it has filled in itself.
    match unsafe { libc::syscall(libc::SYS_sched_setattr, OWN_THREAD, &raw const wanted, NO_FLAGS) }
    {
        0 => Ok(()),
        _ => Err(io::Error::last_os_error()),
    }
}

/// The calling thread's policy, niceness and slice.
#[expect(unsafe_code, reason = "no library of ours wraps the call")]
pub(crate) fn attributes() -> io::Result<libc::sched_attr> {
    // SAFETY: all fields are integers.
    let mut own: libc::sched_attr = unsafe { std::mem::zeroed() };
    let size = size_of_val(&own);
    // SAFETY: the kernel writes `size` bytes at most.
    match unsafe {
        libc::syscall(libc::SYS_sched_getattr, OWN_THREAD, &raw mut own, size, NO_FLAGS)
    } {
        0 => Ok(own),
        _ => Err(io::Error::last_os_error()),
    }
}
