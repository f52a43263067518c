//! The watchdog interrupts a core that sleeps, ends the process if a core is dead, and ignores
//! healthy ones.

use std::sync::Arc;
use std::sync::mpsc::channel;
use std::thread;
use std::time::Duration;

use runtime::watchdog::{self, Heartbeat, Limits, waits_for_disk};
use rustix::event::poll;
use rustix::io::Errno;

use super::node::{ENDS, ends};

const INTERVAL: Duration = Duration::from_millis(30);

#[test]
fn a_core_that_sleeps_is_interrupted() {
    let heartbeat = Arc::new(Heartbeat::default());
    watchdog::start(
        &[Arc::clone(&heartbeat)],
        Limits { interval: INTERVAL, checks_max: 1000 },
        |_| {},
    )
    .unwrap();
    let (woke, wakes) = channel();
    thread::spawn(move || {
        heartbeat.beat();
        // Only a signal can end this call.
        woke.send(poll(&mut [], None)).unwrap();
    });
    assert_eq!(wakes.recv_timeout(Duration::from_secs(10)), Ok(Err(Errno::INTR)));
}

#[test]
fn a_dead_core_ends_the_process_with_its_own_status() {
    if std::env::var_os(ENDS).is_some() {
        let heartbeats = [Arc::new(Heartbeat::default()), Arc::new(Heartbeat::default())];
        heartbeats[0].beat();
        watchdog::start(&heartbeats, Limits { interval: INTERVAL, checks_max: 5 }, |_| {}).unwrap();
        loop {
            std::hint::spin_loop();
        }
    }
    let test = "tests::watchdog::a_dead_core_ends_the_process_with_its_own_status";
    assert_eq!(ends(test), Some(71));
}

#[test]
fn a_core_that_beats_has_not_begun_or_has_ended_is_left_alone() {
    let heartbeats = [Arc::new(Heartbeat::default()), Arc::new(Heartbeat::default())];
    watchdog::start(&heartbeats, Limits { interval: INTERVAL, checks_max: 20 }, |_| {}).unwrap();
    let [beats, _not_begun] = heartbeats;
    for _ in 0..30 {
        beats.beat();
        thread::sleep(INTERVAL);
    }
    drop(beats);
    thread::sleep(30 * INTERVAL);
}

#[test]
fn who_waits_for_a_disk_is_known_from_the_kernels_line() {
    for (stat, waits) in [
        ("17 (core-0) D 1 17 17 0", true),
        ("17 (core-0) t 1 17 17 0", true),
        ("17 (core-0) S 1 17 17 0", false),
        ("17 (core-0) R 1 17 17 0", false),
        ("17 (odd) D (name) S 1 17", false),
        ("", false),
    ] {
        assert_eq!(waits_for_disk(stat), waits, "{stat}");
    }
}
