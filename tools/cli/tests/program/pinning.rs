//! Where the threads of a server run.

use std::fs;

use rustix::thread::{CpuSet, sched_getaffinity, sched_setaffinity};

use crate::harness::confined;
use crate::harness::operator::{metric, run};
use crate::harness::server::Server;
use crate::harness::wait::until;

/// Restricts this thread and its servers to its last two CPUs.
fn keep_two_cpus() -> [usize; 2] {
    let all = sched_getaffinity(None).unwrap();
    let cpus: Vec<usize> = (0..CpuSet::MAX_CPU).filter(|cpu| all.is_set(*cpu)).collect();
    let two = cpus.last_chunk().expect("this test needs two CPUs");
    keep(two);
    *two
}

fn keep(cpus: &[usize]) {
    let mut mask = CpuSet::new();
    cpus.iter().for_each(|cpu| mask.set(*cpu));
    sched_setaffinity(None, &mask).unwrap();
}

/// The threads that may run on one CPU only, as the start of their name and that CPU.
fn pinned(server: &Server) -> Vec<String> {
    let threads = fs::read_dir(format!("/proc/{}/task", server.pid())).unwrap();
    let describe = |thread: fs::DirEntry| {
        let status = fs::read_to_string(thread.path().join("status")).ok()?;
        let field = |name| status.lines().find_map(|line| line.strip_prefix(name));
        let cpu: usize = field("Cpus_allowed_list:\t")?.parse().ok()?;
        let name = field("Name:\t")?;
        // Of two CPUs, an IO worker has the one that its core does not use.
        if let Some(core) = name.strip_prefix("iou-wrk-") {
            let core = fs::read_to_string(format!("/proc/{core}/status")).ok()?;
            if !core.contains(&format!("Cpus_allowed_list:\t{cpu}\n")) {
                return None;
            }
        }
        Some(format!("{name:.6} {cpu}"))
    };
    let mut pinned: Vec<String> = threads.flatten().filter_map(describe).collect();
    pinned.sort();
    pinned
}

fn says(server: &Server, text: &str) {
    let status = run(server, &["status"]).1;
    assert!(status.contains(&format!("cores: {text}")), "{status}");
    until("the placement is logged", || server.log().contains(&format!("cores are {text}")));
}

fn check(settings: &[(&str, &str)], cpus: &[usize], text: &str) {
    let server = Server::start_with(settings);
    server.api().append_numbered(&server.api().session("pinned"), "p", 1, 3);
    let cores: Vec<_> = (0..).zip(cpus).map(|(core, cpu)| format!("core-{core} {cpu}")).collect();
    until("the cores are pinned, and no other thread", || pinned(&server) == cores);
    says(&server, text);
}

#[test]
fn cores_are_pinned_as_configured_and_helpers_are_not() {
    confined::on_own_thread(|| {
        let [first, second] = keep_two_cpus();
        for io in ["auto", "plain"] {
            let settings = [("STARCITE_IO", io), ("STARCITE_CORES", "2")];
            check(&settings, &[first, second], &format!("pinned to CPUs {first}, {second}"));
        }
        let (one, on) = (("STARCITE_CORES", "1"), ("STARCITE_PIN", "on"));
        check(&[("STARCITE_PIN", "off")], &[], "not pinned, because STARCITE_PIN is off");
        check(&[one], &[], "not pinned, because the server uses one core");
        check(&[one, on], &[first], &format!("pinned to CPU {first}"));
        keep(&[second]);
        says(&Server::start_with(&[one, on]), &format!("pinned to CPU {second}"));
    });
}

#[test]
fn more_cores_than_cpus_need_pinning_off() {
    confined::on_own_thread(|| {
        keep_two_cpus();
        let mut server = Server::unstarted();
        for pin in ["auto", "on"] {
            server.set_environment(&[("STARCITE_CORES", "16"), ("STARCITE_PIN", pin)]);
            assert_eq!(server.run_to_end().code(), Some(64), "{pin}");
            assert!(server.log().contains("or more with STARCITE_PIN=off"), "{}", server.log());
        }

        server.set_environment(&[("STARCITE_CORES", "16"), ("STARCITE_PIN", "off")]);
        server.run();
        let warning = "STARCITE_CORES is 16, but the process may only run on";
        until("the server warns", || server.log().contains(warning));
        assert_eq!(metric(&server.api(), "starcite_cores"), 16.0);

        // The kernel spreads new connections over the cores.
        let id = server.api().session("shared");
        for n in 1..=32 {
            server.api().append_numbered(&id, "p", n, n);
            assert_eq!(server.api().events(&id).len() as u64, n);
        }
    });
}

#[test]
fn refused_pinning_stops_only_a_server_that_requires_it() {
    confined::on_own_thread(|| {
        keep_two_cpus();
        confined::refuse_on_this_thread(&[libc::SYS_sched_setaffinity]);
        let text = "not pinned, because pinning failed: Operation not permitted";
        check(&[("STARCITE_CORES", "2")], &[], text);
        let mut server = Server::unstarted();
        server.set_environment(&[("STARCITE_PIN", "on")]);
        assert_eq!(server.run_to_end().code(), Some(69));
        assert!(server.log().contains("STARCITE_PIN is on, but"), "{}", server.log());
    });
}
