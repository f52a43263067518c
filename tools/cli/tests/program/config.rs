//! Valid settings, and how the start fails with invalid ones.

use std::fs;
use std::os::unix::process::ExitStatusExt;
use std::process::Command;
use std::sync::Arc;

use rustix::process::{Pid, Resource, Rlimit, Signal, getrlimit, prlimit};
use serde_json::json;

use crate::harness::confined::on_two_cpus;
use crate::harness::directory::Directory;
use crate::harness::server::{Server, starcite};
use crate::harness::wait::until;

/// The exit status for an invalid configuration.
const CONFIGURATION: i32 = 64;

fn stopped() -> Server {
    let directory = Arc::new(Directory::new());
    let data = directory.path().join("data");
    Server::stopped(directory, data)
}

/// Starts a server with invalid settings, and returns its only error line.
fn refused(environment: &[(&str, &str)]) -> String {
    refused_with(CONFIGURATION, environment)
}

fn refused_with(expected: i32, environment: &[(&str, &str)]) -> String {
    let mut server = stopped();
    server.set_environment(environment);
    let status = server.run_to_end();
    let log = server.log();
    assert_eq!(status.code(), Some(expected), "{environment:?}:\n{log}");
    let lines: Vec<&str> = log.lines().collect();
    assert_eq!(lines.len(), 1, "{environment:?}: one line was due:\n{log}");
    assert!(!server.data().join("shard-0000").exists(), "no files were created");
    lines[0].to_owned()
}

const BAD: &[(&str, &[&str])] = &[
    ("PORT", &["abc", "0x10", "65536", "-1", "4000 4001", "4000.0"]),
    ("STARCITE_AUTH_MODE", &["jwtt", "off", "nonee"]),
    ("STARCITE_ARCHIVE_ADAPTER", &["disk", "s4"]),
    (
        "STARCITE_EVENT_STORE_MAX_SIZE",
        &["0", "abc", "-1", "1.5GB", "12XB", "MB", "1 0", "99999999999999999999TB", "1G1"],
    ),
    ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", &["0", "abc", "-5", "1.5", "5s"]),
    ("STARCITE_ARCHIVE_READ_CACHE_RECLAIM_FRACTION", &["0", "1", "1.5", "abc", "0.009", "-0.5"]),
    ("STARCITE_ENABLE_TELEMETRY", &["maybe", "2", "truee"]),
    ("STARCITE_NUM_GROUPS", &["0", "abc", "-1"]),
    ("STARCITE_OPS_PORT", &["abc", "65536", "-1"]),
];

#[test]
fn a_bad_value_stops_the_start_with_one_clear_line() {
    for (name, values) in BAD {
        for value in *values {
            let line = refused(&[(name, value)]);
            println!("{name}={value:?}: {line}");
            assert!(line.contains(name), "{line} does not name {name}");
        }
    }
}

#[test]
fn a_bad_integer_is_refused_with_its_name_and_value() {
    let line = refused(&[("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "12x")]);
    let plain = line.replace('\\', "");
    let words = "invalid integer for STARCITE_ARCHIVE_FLUSH_INTERVAL_MS: \"12x\"";
    assert!(plain.contains(words), "{line}");
}

#[test]
fn unsupported_settings_are_refused_and_not_ignored() {
    let line = refused(&[("STARCITE_AUTH_MODE", "jwt")]);
    assert!(line.contains("STARCITE_AUTH_MODE"), "{line}");
    let line = refused(&[("STARCITE_AUTH_MODE", "")]);
    assert!(line.contains("STARCITE_AUTH_MODE"), "an empty value is the default, jwt: {line}");
    for adapter in ["s3", "postgres"] {
        let line = refused(&[("STARCITE_ARCHIVE_ADAPTER", adapter)]);
        assert!(line.contains("STARCITE_ARCHIVE_ADAPTER"), "{line}");
    }
}

#[test]
fn a_setting_that_would_have_no_effect_stops_the_start_and_the_check() {
    for (name, remedy) in [
        ("CLUSTER_NODE", "rename it to CLUSTER_NODES"),
        ("STARCITE_TLS_CERT_FILE", "rename it to STARCITE_TLS_CERT"),
        ("FASTPACA_APIKEY", "rename it to FASTPACA_API_KEY"),
        ("STARCITE_REPLICAS", "unset it"),
        ("STARCITE_AUTH_JWT_ISSUER", "set STARCITE_AUTH_MODE=jwt"),
    ] {
        let settings = [(name, "hunter2")];
        let (status, check) = checked(&stopped(), &settings);
        assert_eq!(status, CONFIGURATION, "{check}");
        for text in [refused(&settings), check] {
            assert!(text.contains(name) && text.contains(remedy), "{text}");
            assert!(!text.contains("hunter2"), "{text}");
        }
    }
}

#[test]
fn a_crash_leaves_no_core_file() {
    let mut server = stopped();
    let mut shell = Command::new("sh");
    shell.args(["-c", r#"ulimit -Sc "$(ulimit -Hc)" && exec "$0" "$@""#]);
    shell.current_dir(server.directory());
    server.spawn_within(shell);
    server.await_ready();

    // The kernel ignores the limit if it pipes core files to a program. This has the same effect.
    let pid = Pid::from_raw(server.pid().try_into().expect("a pid fits"));
    let maximum = getrlimit(Resource::Core).maximum;
    let before = prlimit(pid, Resource::Core, Rlimit { current: maximum, maximum });
    assert_eq!(before.expect("it is a child").current, Some(0));
    server.signal(Signal::ABORT);
    assert!(!server.wait().core_dumped());
}

#[test]
fn authentication_is_not_off_by_default() {
    let directory = Directory::new();
    let mut command = starcite();
    command.arg("serve").env("STARCITE_DATA_DIR", directory.path().join("data"));
    command.env("PORT", crate::harness::server::free_port().to_string());
    let output = command.output().expect("the binary runs");
    assert_eq!(output.status.code(), Some(CONFIGURATION));
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(words.contains("STARCITE_AUTH_MODE"), "{words}");
}

#[test]
fn values_in_every_allowed_spelling_start() {
    let sizes = ["64", "64MB", "64mb", "65536K", "65536KiB", "67108864B", "1g", "1GiB", "1T"];
    let flags = ["1", "true", "YES", "on", "0", "False", "no", "OFF"];
    let fractions = ["0.01", "0.25", "0.99", "0.5"];
    for round in 0..sizes.len() {
        let mut server = Server::unstarted();
        server.set_environment(&[
            ("STARCITE_AUTH_MODE", [" none ", "NONE", "None"][round % 3]),
            ("STARCITE_EVENT_STORE_MAX_SIZE", sizes[round]),
            ("STARCITE_ENABLE_TELEMETRY", flags[round % flags.len()]),
            ("STARCITE_ARCHIVE_READ_CACHE_RECLAIM_FRACTION", fractions[round % fractions.len()]),
            ("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", [" 5000 ", "1"][round % 2]),
            ("STARCITE_ARCHIVE_ADAPTER", ["none", " None "][round % 2]),
            ("CLUSTER_NODES", ["", " ", ",", " , ,"][round % 4]),
        ]);
        server.run();
        server.api().post("/v1/sessions", &json!({})).expect(201);
        assert_eq!(server.terminate().code(), Some(0));
    }
}

#[test]
fn an_implausible_size_is_reported_as_it_was_parsed() {
    let mut server = stopped();
    server.set_environment(&[("STARCITE_EVENT_STORE_MAX_SIZE", "2147483648")]);
    server.run();
    until("the log has the size", || {
        let log = server.log();
        log.contains("STARCITE_EVENT_STORE_MAX_SIZE") && log.contains("means 2 PiB")
    });
}

#[test]
fn obsolete_variables_do_not_stop_a_start() {
    let mut server = stopped();
    server.set_environment(&[
        ("PHX_SERVER", "true"),
        ("PHX_HOST", "example.com"),
        ("SECRET_KEY_BASE", "x"),
        ("MIGRATE_ON_BOOT", "true"),
        ("STARCITE_ARCHIVE_READ_CACHE_TTL_MS", "600000"),
        ("STARCITE_ARCHIVE_READ_CACHE_CLEANUP_INTERVAL_MS", "60000"),
        ("STARCITE_SESSION_STORE_TTL_MS", "21600000"),
        ("STARCITE_EVENT_STORE_CAPACITY_CHECK_INTERVAL", "4"),
        ("SLOT_LOG_DIR", "/nonexistent"),
        ("NODE_NAME", "n1"),
    ]);
    server.run();
    server.api().post("/v1/sessions", &json!({})).expect(201);
}

#[test]
fn the_raft_directory_holds_all_data() {
    let directory = Arc::new(Directory::new());
    let data = directory.path().join("raft");
    let elsewhere = directory.path().join("elsewhere");
    let mut server = Server::stopped(Arc::clone(&directory), elsewhere.clone());
    let path = data.to_str().expect("a path in ASCII").to_owned();
    // Only the earliest name of the setting.
    server.set_environment(&[("STARCITE_RAFT_DATA_DIR", &path)]);
    server.unset("STARCITE_DATA_DIR");
    server.run();
    let id = server.api().session("pinned");
    server.api().append_numbered(&id, "p", 1, 3);
    server.kill();
    assert!(!elsewhere.exists());
    let names: Vec<_> = fs::read_dir(directory.path()).expect("readable").collect();
    assert_eq!(names.len(), 1, "no other files exist: {names:?}");
    assert!(fs::read_dir(&data).expect("it was made").count() > 0);
    server.run();
    assert_eq!(server.api().events(&id).len(), 3);
}

#[test]
fn telemetry_is_on_by_default_and_can_be_switched_off() {
    let server = Server::start();
    server.api().session("on");
    assert!(server.api().get("/metrics").text().contains("starcite_"));
    drop(server);
    let server = Server::start_with(&[("STARCITE_ENABLE_TELEMETRY", "false")]);
    let api = server.api();
    let id = api.session("off");
    api.append_numbered(&id, "p", 1, 1);
    let response = api.get("/metrics");
    assert!(!response.text().contains("starcite_events_append_total{"), "{}", response.text());
}

#[test]
fn a_data_directory_has_one_owner() {
    let first = Server::start();
    let mut second = stopped();
    let path = first.data().to_str().expect("a path in ASCII").to_owned();
    second.set_environment(&[("STARCITE_DATA_DIR", &path)]);
    let status = second.run_to_end();
    assert_eq!(status.code(), Some(75), "{}", second.log());
    let id = first.api().session("undisturbed");
    first.api().append_numbered(&id, "p", 1, 2);
    assert_eq!(first.api().events(&id).len(), 2);
}

#[test]
fn a_taken_port_is_named() {
    let directory = Directory::new();
    let taken = std::net::TcpListener::bind("127.0.0.1:0").expect("a port");
    let port = taken.local_addr().expect("an address").port();
    let mut command = crate::harness::server::serve(&directory.path().join("data"), port);
    let output = command.output().expect("the binary runs");
    assert!(!output.status.success());
    let words = String::from_utf8_lossy(&output.stderr).into_owned();
    assert!(words.contains(&port.to_string()), "{words}");
}

#[test]
fn an_unknown_command_is_refused() {
    for arguments in [&["no-such-command"] as &[&str], &["serve", "--no-such-flag"]] {
        let output = starcite().args(arguments).output().expect("the binary runs");
        assert!(!output.status.success(), "{arguments:?}");
        assert!(!output.stderr.is_empty());
    }
}

/// The output of `serve --check` in this environment, and its exit status. No files are created.
fn checked(server: &Server, environment: &[(&str, &str)]) -> (i32, String) {
    let mut command = crate::harness::server::serve(server.data(), 4321);
    command.arg("--check").envs(environment.iter().copied());
    let output = command.output().expect("the binary runs");
    let text = [output.stdout, output.stderr].concat();
    (output.status.code().expect("it ends by itself"), String::from_utf8(text).expect("text"))
}

#[test]
fn a_check_explains_the_settings_and_starts_nothing() {
    let server = stopped();
    let secret = ("SECRET_KEY_BASE", "a secret that is never printed");
    let more = [secret, ("STARCITE_EVENT_STORE_MAX_SIZE", "512"), ("DB_POOL_SIZE", "4")];
    let (status, text) = checked(&server, &more);
    assert_eq!(status, 0, "{text}");
    for words in ["127.0.0.1:4321", "512 MiB", "warning: DB_POOL_SIZE", "would start"] {
        assert!(text.contains(words), "{text} lacks {words}");
    }
    assert!(!text.contains(secret.1), "{text}");
    assert!(!server.data().exists(), "a check creates no files");
}

#[test]
fn a_check_fails_where_a_start_would() {
    let server = stopped();
    for (name, value) in [("PORT", "abc"), ("STARCITE_AUTH_MODE", "jwt")] {
        let (status, text) = checked(&server, &[(name, value)]);
        assert_eq!(status, CONFIGURATION, "{text}");
        assert!(text.contains(name) && !text.contains("would start"), "{text}");
    }
    let (status, text) = checked(&server, &[("STARCITE_DATA_DIR", "/dev/null/starcite")]);
    assert_eq!(status, 1, "{text}");
}

#[test]
fn a_start_and_its_check_refuse_the_same_machines_and_directories() {
    let mut server = Server::start();
    let id = server.api().session("kept");
    server.api().append_numbered(&id, "p", 1, 3);
    server.kill();
    let agree = |server: &mut Server, settings: &[(&str, &str)], words: &str| {
        let mut check = crate::harness::server::serve(server.data(), server.address().port());
        let check = check.arg("--check").envs(settings.iter().copied()).output().expect("it runs");
        server.set_environment(settings);
        assert_eq!(check.status.code(), server.run_to_end().code(), "{words}");
        for text in [String::from_utf8_lossy(&check.stderr).into_owned(), server.log()] {
            assert!(text.contains(words), "{text} lacks {words}");
        }
    };
    on_two_cpus(|| agree(&mut server, &[("STARCITE_CORES", "200")], "STARCITE_CORES may be 1 to"));
    // An address for documentation, which no machine has.
    agree(&mut server, &[("STARCITE_BIND", "192.0.2.1")], "cannot listen on 192.0.2.1");
    let listener = std::net::TcpListener::bind(server.address()).expect("the port is free");
    agree(&mut server, &[], "the port is in use by another program");
    services::stop_listening(listener);
    for shard in ["shard-0000", "shard-0001"] {
        for segment in fs::read_dir(server.data().join(shard).join("log")).expect("a log") {
            fs::remove_file(segment.expect("a segment").path()).expect("it can be removed");
        }
    }
    agree(&mut server, &[], "would forget acknowledged events");
}

#[test]
fn a_start_and_its_check_refuse_the_same_files_and_addresses() {
    let postgres = ("STARCITE_ARCHIVE_ADAPTER", "postgres");
    let missing = "postgres://u:hunter2@127.0.0.1/d?sslmode=verify-full&sslrootcert=/absent.pem";
    let tls = [("STARCITE_TLS_CERT", "/absent.pem"), ("STARCITE_TLS_KEY", "/absent.key")];
    for (settings, words, expected) in [
        ([postgres, ("DATABASE_URL", "mysql://u:hunter2@127.0.0.1/d")], "DATABASE_URL", 64),
        ([postgres, ("DATABASE_URL", missing)], "/absent.pem", 1),
        (tls, "/absent.pem", 1),
    ] {
        let line = refused_with(expected, &settings);
        assert!(line.contains(words) && !line.contains("hunter2"), "{line}");
        let (status, text) = checked(&stopped(), &settings);
        assert_eq!(status, expected, "{text}");
        assert!(text.contains(words) && !text.contains("would start"), "{text}");
        assert!(!text.contains("hunter2"), "{text}");
    }
}

#[test]
fn a_malformed_endpoint_is_an_invalid_setting() {
    let line = refused(&[
        ("STARCITE_ARCHIVE_ADAPTER", "s3"),
        ("STARCITE_S3_BUCKET", "events"),
        ("STARCITE_S3_ENDPOINT", "http://127.0.0.1:port"),
        ("AWS_SHARED_CREDENTIALS_FILE", "/absent"),
    ]);
    assert!(line.contains("is not a host name"), "{line}");
}

#[test]
fn a_check_names_the_lines_that_systemd_drops() {
    let server = stopped();
    let file = server.directory().join("starcite.env");
    fs::write(&file, "\u{feff}STARCITE_BIND=127.0.0.1\n# one \\\nSTARCITE_CORES=1\n").unwrap();
    let mut command = crate::harness::server::serve(server.data(), server.address().port());
    let output = command.args(["--check", "--env-file"]).arg(file).output().unwrap();
    let text = String::from_utf8_lossy(&output.stderr);
    for line in ["line 1: STARCITE_BIND", "line 3: STARCITE_CORES"] {
        assert!(text.contains(&format!("{line} is used here, but systemd ignores")), "{text}");
    }
}

#[test]
fn settings_in_a_file_are_read_as_systemd_reads_them() {
    let server = stopped();
    let directory = Directory::new();
    let file = directory.path().join("starcite.env");
    let url = "https://id.example/keys?policy=a&version=2";
    let text =
        format!("# Mine\nSTARCITE_S3_ENDPOINT={url}\nPORT='4322'\nSTARCITE_LOG_LEVEL=debug\n");
    fs::write(&file, text).expect("it can be written");
    let mut command = crate::harness::server::serve(server.data(), 4321);
    command.args(["--archive-adapter", "none"]);
    command.args(["--check", "--log-level", "warn", "--env-file"]).arg(&file);
    let output = command.output().expect("the binary runs");
    let text = String::from_utf8_lossy(&output.stdout).into_owned();
    assert_eq!(output.status.code(), Some(0), "{text}");
    let has = |name: &str, value: &str| {
        text.lines().any(|line| line.starts_with(name) && line.contains(&format!(" {value} ")))
    };
    assert!(has("STARCITE_S3_ENDPOINT", url) && has("PORT", "4322"), "{text}");
    assert!(has("STARCITE_LOG_LEVEL", "warn"), "a flag counts more: {text}");
}

#[test]
fn quotes_that_docker_passes_on_are_no_part_of_a_value() {
    let mut server = stopped();
    let data = server.data().join("data").display().to_string();
    server.set_environment(&[
        ("STARCITE_DATA_DIR", &format!("\"{data}\"")),
        ("STARCITE_AUTH_MODE", "'none'"),
        ("STARCITE_NUM_GROUPS", "\"4\""),
    ]);
    server.run();
    assert!(fs::exists(format!("{data}/manifest")).expect("it can be looked for"));
    assert!(!fs::exists("\"").expect("it can be looked for"));
}

#[test]
fn a_check_runs_beside_the_server_that_holds_the_directory() {
    let server = Server::start();
    let (status, text) = checked(&server, &[]);
    assert_eq!(status, 0, "{text}");
    assert!(text.contains("continues with the existing data"), "{text}");
    let (status, text) = checked(&server, &[("STARCITE_NUM_GROUPS", "7")]);
    assert_eq!(status, CONFIGURATION, "{text}");
    assert!(text.contains("STARCITE_NUM_GROUPS=256"), "{text}");
}
