use std::thread;

use rustix::process::setpriority_process;
use rustix::thread::gettid;

use crate::time_slice::{SLICE_NANOS, attributes, shorten};

const NICEST: i32 = 19;

#[test]
fn a_thread_gets_the_short_slice_and_keeps_its_niceness() {
    let test = || {
        setpriority_process(Some(gettid()), NICEST).unwrap();
        // Kernels before 6.12 report no slice.
        let has_slices = attributes().unwrap().sched_runtime != 0;
        shorten();
        let after = attributes().unwrap();
        assert_eq!(after.sched_runtime, if has_slices { SLICE_NANOS } else { 0 });
        assert_eq!(after.sched_nice, NICEST);
    };
    thread::spawn(test).join().unwrap();
}
