//! The server where io_uring, locked memory or direct IO is refused.

use std::process::Command;
use std::{env, fs};

use serde_json::json;

use crate::harness::confined::{self, Confinement};
use crate::harness::demo::Demo;
use crate::harness::operator::run;
use crate::harness::server::{Server, serve, starcite};
use crate::harness::session::Api;
use crate::harness::wait::until;
use crate::storage::drill;

/// The exit status if the machine lacks something.
const MACHINE: i32 = 69;
/// Without this, only root can list a server's open files.
const INSPECTABLE: (&str, &str) = ("STARCITE_CORE_DUMPS", "true");

/// The tests of this file that adapt to a confinement.
const ADAPTING: [&str; 2] = ["storage::io_paths::the_server_says_", "storage::io_paths::the_demo_"];

/// Runs other tests of this program in a confined process.
fn pass_confined(confinement: &str, tests: &[&str]) {
    pass_with(confined::VARIABLE, confinement, tests);
}

fn pass_with(variable: &str, value: &str, tests: &[&str]) {
    let mut command = Command::new(env::current_exe().expect("a process knows its binary"));
    command.args(ADAPTING).args(tests).args(["--include-ignored", "--test-threads", "2"]);
    // All paths share the recovery, which the whole drill tests. One kill for each size of the
    // store covers this path's writes of the log, of chunks and of checkpoints.
    command.env(drill::KILLS_VARIABLE, drill::STORES.len().to_string());
    // Two filters for one call would hide each other's error.
    command.env_remove(confined::IO_VARIABLE);
    let output = command.env(variable, value).output().expect("it runs");
    let text = String::from_utf8_lossy(&output.stdout);
    assert!(output.status.success(), "{text}{}", String::from_utf8_lossy(&output.stderr));
    for name in ADAPTING.iter().chain(tests) {
        assert!(text.contains(&format!("test {name}")), "no test is named {name}:\n{text}");
    }
}

#[test]
#[ignore = "slow"]
fn black_box_tests_pass_where_io_uring_is_not_permitted() {
    pass_confined(
        "eperm",
        &[
            "storage::drill::killed_at_random",
            "api::rest::sessions::",
            "api::runs::",
            "api::tail::a_replay_",
        ],
    );
}

#[test]
#[ignore = "slow"]
fn black_box_tests_pass_where_io_uring_does_not_exist() {
    // The server takes the same path as without the permission, so the kill drill is not repeated.
    pass_confined("enosys", &["cluster::nodes::what_was_acknowledged"]);
}

#[test]
#[ignore = "slow"]
fn black_box_tests_pass_where_direct_io_is_refused() {
    pass_confined(
        "buffered",
        &[
            "storage::drill::killed_at_random",
            "storage::memory::a_store_takes_many_times",
            "storage::disk::a_torn_tail",
        ],
    );
}

#[test]
fn a_server_starts_with_little_locked_memory() {
    pass_confined("memlock", &[]);
}

#[test]
#[ignore = "needs root"]
fn idle_rings_do_not_take_the_locked_memory_that_the_others_need() {
    let only_log = "io: io_uring for the log and epoll for sockets, because io_uring needs \
        1504 KiB of locked memory, and the user's processes share 1024 KiB;";
    // The limit does not bind root, and all processes of a user share it.
    let unused_users = 40_000 + std::process::id() % 10_000 * 2..;
    let cases = [("32", 8192, "io: io_uring;"), ("16", 1024, only_log)];
    for ((cores, limit_kib, expected), user) in cases.into_iter().zip(unused_users) {
        let mut server = Server::unstarted();
        server.set_environment(&[
            ("STARCITE_CORES", cores),
            ("STARCITE_SHARDS", "2"),
            ("STARCITE_PIN", "off"),
        ]);
        std::os::unix::fs::chown(server.directory(), Some(user), None).expect("root may");
        let mut limited = Command::new("prlimit");
        limited.arg(format!("--memlock={}", limit_kib * 1024));
        limited.args(["setpriv", "--reuid", &user.to_string()]);
        // The user may have no right to the directories above the binary.
        limited.args(["--inh-caps=+dac_override", "--ambient-caps=+dac_override"]);
        server.spawn_within(limited);
        server.await_ready();

        server.api().append_numbered(&server.api().session("rings"), "p", 1, 3);
        let status = run(&server, &["status"]).1;
        assert!(status.contains(expected), "{status}");
    }
}

#[test]
#[ignore = "slow"]
fn black_box_tests_pass_where_only_the_log_has_a_ring() {
    let tests = [
        "storage::io_paths::sockets_use_",
        "storage::drill::killed_at_random",
        "api::tail::a_replay_",
    ];
    pass_with(confined::IO_VARIABLE, "epoll", &tests);
}

#[test]
fn sockets_use_the_ring_unless_the_status_says_otherwise() {
    let server = Server::start_with(&[INSPECTABLE]);
    let status = run(&server, &["status"]).1;
    if env::var(confined::IO_VARIABLE).is_ok_and(|io| io == "epoll") && has_ring(&server) {
        let words = "io_uring for the log and epoll for sockets, because a ring for sockets needs";
        assert!(status.contains(words), "{status}");
    }
    // Only a core that sleeps in epoll registers sockets for reading, writing and their end.
    let files = fs::read_dir(format!("/proc/{}/fdinfo", server.pid())).expect("the server runs");
    let mut infos = files.filter_map(|file| fs::read_to_string(file.ok()?.path()).ok());
    let uses_epoll = infos.any(|info| info.contains("events: 8000201d"));
    assert_eq!(uses_epoll, !status.contains("io: io_uring;"), "{status}");
}

#[test]
fn a_server_waits_without_epoll_pwait2_and_ends_if_it_cannot_wait() {
    confined::on_own_thread(|| {
        confined::refuse_on_this_thread(&[libc::SYS_epoll_pwait2]);
        let mut server = Server::start_with(&[("STARCITE_IO", "plain")]);
        server.api().append_numbered(&server.api().session("timers"), "p", 1, 3);
        assert!(server.terminate().success());
        assert!(server.log().contains("timers use milliseconds"), "{}", server.log());
        confined::refuse_on_this_thread(&[libc::SYS_epoll_pwait]);
        assert_eq!(server.run_to_end().code(), Some(MACHINE));
        assert!(server.log().contains("a core cannot wait in epoll"), "{}", server.log());
    });
}

fn output(command: &mut Command) -> (Option<i32>, String) {
    let output = command.output().expect("the binary runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code(), String::from_utf8_lossy(&text).into_owned())
}

#[test]
fn the_server_says_which_io_it_uses_and_why() {
    let confinement = confined::current();
    let (setting, reason, words) = match confinement {
        None => ("plain", "setting", "STARCITE_IO is plain"),
        Some(Confinement::Eperm | Confinement::Buffered) => {
            ("auto", "refused", "refuses io_uring: Operation not permitted")
        }
        Some(Confinement::Enosys) => ("auto", "refused", "io_uring: Function not implemented"),
        Some(Confinement::Memlock) => ("auto", "locked_memory", "processes share 64 KiB"),
    };
    let writes = if confinement == Some(Confinement::Buffered) { "buffered" } else { "direct" };
    let mut server = Server::start_with(&[("STARCITE_IO", setting), INSPECTABLE]);
    let api = server.api();
    api.append_numbered(&api.session("plain"), "p", 1, 3);
    let metrics = api.get("/metrics").text();
    let labels = format!(r#"path="plain",reason="{reason}",writes="{writes}""#);
    assert!(metrics.contains(&format!("starcite_io_info{{{labels}}} 1")), "{metrics}");
    if !confined::changes_user() {
        assert!(!has_ring(&server), "the plain path opens no ring");
    }
    let status = run(&server, &["status"]).1;
    server.terminate();
    let check = || {
        let mut command = serve(server.data(), server.address().port());
        command.arg("--check");
        command
    };
    let (code, checked) = output(check().env("STARCITE_IO", setting));
    assert_eq!(code, Some(0), "{checked}");
    for text in [server.log(), status, checked] {
        assert!(text.contains(words) && text.contains(&format!("{writes} writes")), "{text}");
    }
    let mut doctor = starcite();
    doctor.args(["doctor", "--data-dir"]).arg(server.data()).env("STARCITE_IO", setting);
    let found = output(&mut doctor).1;
    assert!(found.contains(words) && found.contains("each written and synced"), "{found}");
    if confined::changes_user() {
        let lock = server.data().join("lock");
        std::os::unix::fs::chown(&lock, Some(0), Some(0)).expect("root may");
        let mut as_root = Command::new(env!("CARGO_BIN_EXE_starcite"));
        as_root.envs(check().get_envs().filter_map(|(name, value)| Some((name, value?))));
        let (code, checked) = output(as_root.args(["serve", "--check"]));
        assert!(code == Some(MACHINE) && checked.contains("may not write"), "{checked}");
        confined::hand_over(&lock);
    }
    if confinement.is_some() {
        let (code, checked) = output(check().env("STARCITE_IO", "uring"));
        assert!(code == Some(MACHINE) && checked.contains(words), "{checked}");
        server.set_environment(&[("STARCITE_IO", "uring")]);
        assert_eq!(server.run_to_end().code(), Some(MACHINE));
        assert!(server.log().contains("STARCITE_IO is uring, but"), "{}", server.log());
    }
}

fn has_ring(server: &Server) -> bool {
    let files = fs::read_dir(format!("/proc/{}/fd", server.pid())).expect("the server runs");
    let mut names = files.filter_map(|file| fs::read_link(file.ok()?.path()).ok());
    names.any(|name| name.to_string_lossy().contains("io_uring"))
}

#[test]
fn the_demo_answers_a_message() {
    let demo = Demo::start("demo");
    let api = Api::new(([127, 0, 0, 1], demo.port).into());
    assert_eq!(api.get("/demo/").status, 200);
    api.post("/v1/sessions", &json!({"id": "chat", "metadata": {"app": "chat"}})).expect(201);
    api.append("chat", &json!({"type": "message", "payload": {"text": "Hello"}})).expect(201);
    until("a token is stored", || api.events("chat").iter().any(|it| it["type"] == "token"));
}

#[test]
fn a_data_directory_moves_between_the_paths() {
    let mut server = Server::start();
    let id = server.api().session("moved");
    for (round, setting) in (0..).zip(["plain", "auto", "plain"]) {
        server.api().append_numbered(&id, "p", 10 * round + 1, 10 * round + 10);
        server.kill();
        server.set_environment(&[("STARCITE_IO", setting)]);
        server.run();
        assert_eq!(server.api().events(&id).len() as u64, 10 * round + 10);
    }
}
