//! The metrics of the process, compared with what the kernel says of it.

use std::fs;
use std::time::{SystemTime, UNIX_EPOCH};

use crate::harness::operator::metric;
use crate::harness::server::Server;
use crate::harness::wait::until;

fn now_seconds() -> f64 {
    SystemTime::now().duration_since(UNIX_EPOCH).unwrap().as_secs_f64()
}

/// The CPU time of the threads that a process has now.
fn cpu_seconds(pid: u32) -> f64 {
    let threads = fs::read_dir(format!("/proc/{pid}/task")).unwrap().flatten();
    let texts = threads.filter_map(|it| fs::read_to_string(it.path().join("schedstat")).ok());
    texts.map(|text| text.split(' ').next().unwrap().parse::<f64>().unwrap() / 1e9).sum()
}

#[test]
fn a_scrape_has_the_start_time_cpu_time_and_memory_of_the_process() {
    let before = now_seconds();
    let server = Server::start_with(&[]);
    let api = server.ops_api();

    let started = metric(&api, "process_start_time_seconds");
    // The kernel rounds the boot time down to a second.
    assert!((before - 2.0..now_seconds()).contains(&started), "{started} is not {before}");

    until("the CPU time is counted", || metric(&api, "process_cpu_seconds_total") >= 1.0);
    let counted = metric(&api, "process_cpu_seconds_total");
    assert!(counted < cpu_seconds(server.pid()) + 1.0, "{counted}");

    let resident = metric(&api, "process_resident_memory_bytes");
    assert!((1e6..1e10).contains(&resident), "{resident}");
    assert_eq!(metric(&api, "process_start_time_seconds").to_bits(), started.to_bits());
}
