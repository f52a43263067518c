use std::num::{NonZeroU32, NonZeroUsize};
use std::path::{Path, PathBuf};

use crate::live::library::Library;
use crate::options::{
    Answers, Append, ArchiveCost, Callers, Careless, ChatReads, ClusterAppends, Common, Footprint,
    IdleChats, Layout, Libraries, ObjectStore, Operation, Producer, Store, Way, Where, Writes,
};
use crate::report::Report;
use crate::scenario::{
    Under, answers, append, archive_cost, callers, chats, footprint, idle_chats, libraries, smoke,
};
use crate::tests::fake_server::{FakeServer, Fault};

/// The folder of the test's binary: on a device, and deleted with the build.
pub(super) fn folder() -> PathBuf {
    std::env::current_exe().unwrap().parent().unwrap().to_owned()
}

pub(super) fn common(server: Option<PathBuf>) -> Common {
    let runs = NonZeroU32::MIN;
    Common { smoke: true, runs, hog: None, json: false, dir: folder(), server }
}

/// The server's binary, which a test build of the whole workspace creates.
pub(super) fn server() -> PathBuf {
    let binary = std::env::current_exe().unwrap();
    let path = services::profile_directory(&binary).unwrap().join("starcite");
    assert!(path.is_file(), "{} is missing: run `cargo test --no-run`", path.display());
    path
}

fn has(report: &Report, case: &str, figures: &[&str]) {
    assert!(report.sound(), "{}", report.table());
    for figure in figures {
        assert!(report.median(case, figure).is_some(), "no {figure} in\n{}", report.table());
    }
}

#[test]
#[ignore = "slow"]
fn a_quiet_tenant_is_measured_beside_a_careless_caller() {
    let server = server();
    let options = Callers { seconds: 0.0, only: vec![Careless::Connections] };
    let report = callers::run(&options, &common(Some(server))).unwrap();
    has(&report, "quiet, beside connections", &["append p99", "append p99, alone"]);
}

#[test]
fn the_device_is_probed() {
    let report = smoke::device(&common(None)).unwrap();
    has(&report, "quiet", &["writes", "max"]);
}

#[test]
fn the_log_is_measured_beside_the_device() {
    let report = smoke::logs(&common(None)).unwrap();
    has(&report, "quiet, device", &["writes"]);
    for writers in ["1 writers", "16 writers"] {
        has(&report, &format!("quiet, {writers}"), &["appends"]);
    }
}

#[test]
#[ignore = "slow"]
fn the_server_scenarios_run_against_a_fake_server() {
    let fake_server = FakeServer::start(Fault::None);
    let (common, url) = (common(None), || Some(fake_server.url()));
    let closed = smoke::appends(&common, url(), None).unwrap();
    has(&closed, "quiet", &["appends", "p50", "device p50", "generator cpu/append", "refused"]);
    let open = smoke::appends(&common, url(), NonZeroU32::new(500)).unwrap();
    has(&open, "quiet", &["appends", "p50", "sent late p50", "unanswered"]);
    let tails = smoke::tails(&common, url()).unwrap();
    has(&tails, "quiet", &["delivery p50", "append p50", "replay events", "missing"]);
    assert_eq!(tails.median("quiet", "missing"), Some(0.0));
}

#[test]
#[ignore = "slow"]
fn everything_runs_against_the_server() {
    let server = server();
    let mut scenarios = Vec::new();
    let sound = smoke::all(&common(Some(server)), &mut |report, _| {
        scenarios.push(report.json()["scenario"].as_str().unwrap().to_owned());
    });
    assert!(sound.unwrap());
    let before = ["product", "answers", "disk", "log", "append", "append", "bulk"];
    let after = ["tail", "topics", "chats", "footprint", "archive"];
    assert_eq!(scenarios, [&before[..], &after[..]].concat());
}

#[test]
#[ignore = "slow"]
fn every_token_arrives_once_and_in_order_through_the_death_of_a_leader() {
    check_outage(Answers { kill_leader: true, ..smoke::answers_options() });
}

#[test]
#[ignore = "slow"]
fn every_token_arrives_once_and_in_order_through_the_silence_of_a_leader() {
    check_outage(Answers { silence_leader: true, ..smoke::answers_options() });
}

fn check_outage(options: Answers) {
    let server = server();
    let options = Answers { nodes: 3, way: vec![Way::Pipe], ..options };
    let report = answers::run(&options, &common(Some(server))).unwrap();
    let case = "quiet, 6 answers, Starcite";
    has(&report, case, &["p99", "longest gap", "server cpu/token", "server memory peak"]);
    assert_eq!(report.median(case, "tokens"), Some(120.0));
    assert!(Some(1.0) <= report.median(case, "reconnections"), "{}", report.table());
}

#[test]
#[ignore = "slow"]
fn two_binaries_are_compared_in_the_production_set_up() {
    let server = server();
    let (way, versus) = (vec![Way::Production], Some(server.clone()));
    let (options, common) =
        (Answers { way, versus, ..smoke::answers_options() }, common(Some(server)));
    let report = answers::run(&options, &common).unwrap();
    let cases =
        ["Starcite", "versus starcite"].map(|it| format!("quiet, 6 answers, {it}, production"));
    has(&report, &cases[0], &["server cpu/token"]);
    let both = |figure| cases.each_ref().map(|case| report.median(case, figure).unwrap());
    assert_eq!(both("tokens"), [120.0; 2]);
    let [ours, theirs] = both("p50");
    assert_eq!(report.median(&cases[0], "p50 / versus starcite, production"), Some(ours / theirs));
    let error = answers::run(&Answers { nodes: 3, ..options }, &common).unwrap_err();
    assert!(error.contains("omit --nodes"), "{error}");
}

#[test]
#[ignore = "slow"]
fn the_appends_of_two_binaries_are_compared() {
    let server = server();
    let run = |versus: &Path| {
        let versus = Some(versus.display().to_string());
        let producer = vec![Producer::Without, Producer::With];
        let options = Append { versus, producer, ..smoke::append_options(None, None) };
        append::run(&options, &common(Some(server.clone())))
    };
    let report = run(&server).unwrap();
    has(&report, "quiet", &["appends / versus appends"]);
    has(&report, "quiet, with a producer", &["appends / versus appends"]);
    has(&report, "quiet, versus", &["appends", "server cpu/append"]);
    let error = run(Path::new("no-such-server")).unwrap_err();
    assert!(error.contains("no-such-server does not exist"), "{error}");
}

#[test]
#[ignore = "slow"]
fn appends_are_measured_with_tls_and_a_token() {
    for nodes in [1, 3] {
        let open_loop = smoke::append_options(None, NonZeroU32::new(200));
        let options = Append { production: Some(nodes), against_disk: true, ..open_loop };
        let report = append::run(&options, &common(Some(server()))).unwrap();
        has(&report, "quiet", &["p50 / device p50", "server cpu/append"]);
        assert_eq!(report.median("quiet", "refused"), Some(0.0));
    }
}

#[test]
#[ignore = "slow"]
fn appends_are_spread_over_three_nodes() {
    let clients = vec![NonZeroU32::new(6).unwrap()];
    let producer = vec![Producer::Without, Producer::With];
    let options =
        ClusterAppends { clients, producer, seconds: 0.2, warmup: 0.0, peer: false, versus: None };
    let report = append::cluster::run(&options, &common(Some(server()))).unwrap();
    has(&report, "quiet, 6 clients, Starcite", &["appends", "server cpu/append"]);
    has(&report, "quiet, 6 clients, with a producer, Starcite", &["appends"]);
}

#[test]
#[ignore = "needs PostgreSQL"]
fn both_stores_return_complete_pages_and_sidebars() {
    let programs = "select setting from pg_config where name = 'BINDIR'";
    let path = services::Postgres::start().query("postgres", programs);
    // PostgreSQL's user may have no access to the build directory.
    let common = Common { dir: "/var/tmp".into(), ..common(Some(server())) };
    let options = ChatReads { users: NonZeroUsize::MIN, seconds: 0.0 };
    let report = chats::reads::run(&options, &common, path.as_ref()).unwrap();
    assert_eq!(report.case_names().count(), 11);
    has(&report, "quiet, sidebar on three nodes", &["PostgreSQL cpu/read", "with gzip cpu/read"]);
}

#[test]
#[ignore = "needs Node.js"]
fn every_token_of_the_typescript_client_arrives_once_and_in_order() {
    let server = server();
    let sources = super::library::sources();
    let options = Answers { way: vec![Way::Typescript], sources, ..smoke::answers_options() };
    let report = answers::run(&options, &common(Some(server))).unwrap();
    let case = "quiet, 6 answers, Starcite, TypeScript";
    has(&report, case, &["p99", "server cpu/token", "client cpu/token", "client lag p99"]);
    assert_eq!(report.median(case, "tokens"), Some(120.0));
}

#[test]
#[ignore = "needs Node.js"]
fn a_library_reports_the_cost_of_its_appends() {
    let under = Under::new(&Where { url: None, token: None }, &common(Some(server()))).unwrap();
    let measure = |sources| {
        let options = Libraries { appends: NonZeroU32::new(20).unwrap(), sources };
        libraries::measure(&options, Library::Typescript, &[], &under.servers[0])
    };
    let figures = measure(super::library::sources()).unwrap();
    assert!(figures.iter().any(|it| it.name == "client cpu/append" && 0.0 < it.value));
    let error = measure(folder()).unwrap_err();
    assert!(error.contains("append.mjs"), "{error}");
}

#[test]
#[ignore = "needs PostgreSQL"]
fn single_appends_are_measured_beside_a_table() {
    let server = server();
    let (writes, beside) = (vec![Writes::Single], vec![Store::Postgres]);
    let options = Footprint { writes, beside, turns: 0, ..smoke::footprint_options() };
    let report = footprint::run(&options, &common(Some(server))).unwrap();
    let figures = [
        ("OpenAI, Starcite, single appends", "chunks/token"),
        ("OpenAI, PostgreSQL", "table/token"),
        ("OpenAI, PostgreSQL", "log (WAL)/token"),
    ];
    for (case, figure) in figures {
        assert!(Some(5.0) < report.median(case, figure), "{figure} in\n{}", report.table());
    }
}

#[test]
#[ignore = "slow"]
fn the_cost_of_an_archive_is_counted_in_both_layouts() {
    let server = server();
    let number = |value| NonZeroU32::new(value).unwrap();
    let options = ArchiveCost {
        chats: number(10),
        tokens: number(300),
        rate: number(1_000),
        seconds: 0.5,
        delay: 0,
        flush_interval: 200,
        erase_within: "24s".to_owned(),
        layout: vec![Layout::V1, Layout::Packed],
        store: vec![ObjectStore::Google],
    };
    let report = archive_cost::run(&options, &common(Some(server))).unwrap();
    let both = |figure| {
        ["v1", "packed"].map(|it| report.median(&format!("mock of Google, {it}"), figure).unwrap())
    };
    // Without conditional writes, `v1` stores only complete objects of 256 events.
    assert_eq!(both("lost events"), [460.0, 0.0], "{}", report.table());
    let [plain, packed] = both("kept/token");
    assert!(0.0 < packed && packed < plain / 4.0, "{}", report.table());
}

fn idle_chats_options(chats: u32) -> IdleChats {
    IdleChats {
        chats: vec![NonZeroU32::new(chats).unwrap()],
        session_memory: "1MB".to_owned(),
        operations: None,
        keep: None,
        versus: None,
    }
}

#[test]
#[ignore = "slow"]
fn more_idle_chats_than_the_memory_holds_are_measured() {
    let common = common(Some(server()));
    let keep = folder().join(format!("bench-keeps-{}", std::process::id()));
    let run = |chats| {
        let options = IdleChats { keep: Some(keep.clone()), ..idle_chats_options(chats) };
        idle_chats::run(&options, &common)
    };
    let report = run(2_000).unwrap();
    let error = run(1_000).unwrap_err();
    std::fs::remove_dir_all(&keep).unwrap();

    assert!(error.contains("has 2000 chats already"), "{error}");
    let figures = ["time until ready", "memory/chat", "newest of all, first"];
    has(&report, "2000 chats, started", &figures);
    let reads = report.median("2000 chats, started", "a chat's first read, disk reads").unwrap();
    assert!(1.0 <= reads, "{}", report.table());
    assert!(0.0 < report.median("2000 chats, filled", "the same with merges").unwrap());
}

#[test]
#[ignore = "slow"]
fn appends_are_measured_during_each_job() {
    let jobs = [Operation::Flushes, Operation::Redaction, Operation::Scrub, Operation::Archive];
    let options = IdleChats { operations: Some(jobs.to_vec()), ..idle_chats_options(100) };
    let report = idle_chats::run(&options, &common(Some(server()))).unwrap();
    // A short job on a busy machine meets too few appends for a percentile.
    for job in ["flushes and merges", "redactions", "the scrub", "archiving", "an eviction"] {
        has(&report, &format!("100 chats, {job}"), &["time", "append max"]);
    }
    let merges = report.median("100 chats, flushes and merges", "merges of tables");
    assert!(Some(0.0) < merges, "{}", report.table());
}

#[test]
#[ignore = "slow"]
fn an_operation_on_idle_chats_is_measured_with_two_binaries() {
    let (operations, versus) = (Some(vec![Operation::Backup]), Some(server()));
    let options = IdleChats { operations, versus, ..idle_chats_options(100) };
    let report = idle_chats::run(&options, &common(Some(server()))).unwrap();
    for binary in ["Starcite", "versus starcite"] {
        has(&report, &format!("100 chats, {binary}, a backup"), &["time", "append max"]);
    }
}

#[test]
fn nothing_of_a_run_is_left_behind() {
    let dir = folder().join("bench-leaves-nothing");
    std::fs::create_dir_all(&dir).unwrap();
    smoke::device(&Common { dir: dir.clone(), ..common(None) }).unwrap();
    assert_eq!(std::fs::read_dir(&dir).unwrap().count(), 0);
    std::fs::remove_dir(&dir).unwrap();
}

#[test]
fn memory_is_no_place_to_measure() {
    let memory = Path::new("/dev/shm");
    let common = Common { dir: memory.to_owned(), ..common(None) };
    let error = smoke::device(&common).unwrap_err();
    assert!(error.contains("in memory"), "{error}");
    assert!(
        !std::fs::read_dir(memory).unwrap().flatten().any(|entry| {
            let own = format!("starcite-bench-{}", std::process::id());
            entry.file_name().to_string_lossy().starts_with(&own)
        }),
        "what was made there is gone again"
    );
}
