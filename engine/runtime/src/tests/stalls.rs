//! The log lines about stalls.

use std::time::{Duration, Instant};

use crate::stalls::{StallLog, TaskName, describe};

#[test]
fn a_core_logs_one_stall_in_ten_seconds_and_counts_the_others() {
    let (log, start) = (StallLog::default(), Instant::now());
    let admitted = [0, 1, 9, 10, 30].map(|second| log.admit(start + Duration::from_secs(second)));
    assert_eq!(admitted, [Some(0), None, None, Some(2), Some(0)]);
}

#[test]
fn a_task_is_named_by_its_function_and_its_work() {
    let future = std::any::type_name_of_val(&crate::rt::yield_now());
    let [idle, busy] = ["", "session.update"].map(|work| TaskName { future, work });
    let expected = "runtime::rt::yield_now or runtime::rt::yield_now (session.update)";
    assert_eq!(describe(&[idle, idle, busy]), expected);
}

#[test]
fn a_restarted_poll_does_not_include_the_earlier_wait() {
    let times = crate::rt::run(None, || async {
        let waited_until = Instant::now();
        crate::rt::restart_poll_clock();
        (waited_until, crate::rt::poll_began())
    });
    let (waited_until, began) = times.unwrap();
    assert!(waited_until <= began);
}
