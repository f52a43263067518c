use std::fs;
use std::num::NonZeroU32;
use std::path::Path;
use std::time::{Duration, UNIX_EPOCH};

use serde_json::{Value, json};

use crate::client::blocking::Client;
use crate::live::protocol::{Kind, Protocol};
use crate::live::timetable::Timetable;
use crate::live::{Generator, Load};
use crate::options::{Scenario, Survey};
use crate::report::{Figure, Latencies, Spread, histogram_log};
use crate::scenario::{LIMITED, is_limit, target};
use crate::scratch::Scratch;
use crate::server::Server;
use crate::server::credentials::Credentials;
use crate::survey::results::{Results, Round, Sample, Section};
use crate::survey::running::Running;
use crate::survey::subject::Subject::{self, Nats, Redis, Starcite, Valkey};
use crate::survey::{self, page, plan};
use crate::tests::options::parse;
use crate::tests::smoke::{common, folder, server};

fn options(words: &str) -> Survey {
    let scenario = parse(format!("bench report {words}").trim()).unwrap().scenario;
    let Some(Scenario::Report(options)) = scenario else { panic!("it is a report") };
    options
}

fn latencies(millis: u64, count: usize) -> Latencies {
    let mut latencies = Latencies::default();
    (0..count).for_each(|_| latencies.record(Duration::from_millis(millis)));
    latencies
}

fn round(run: u32, load: u32, subject: Subject, millis: u64) -> Round {
    let sample = Sample::new(latencies(millis, 100), Duration::ZERO);
    Round { run, start: Duration::ZERO, subject, load: NonZeroU32::new(load).unwrap(), sample }
}

fn section(turns: Vec<Vec<Round>>) -> Section {
    Section { part: plan::parts(&options("")).remove(0), turns }
}

/// Runs a short report without peers, and returns its JSON.
fn report(words: &str, out: &Path) -> Result<Value, String> {
    let options = options(&format!("--clients 4 --seconds 0.1 --warmup 0 {words}"));
    let options = Survey { out: Some(out.to_owned()), ..options };
    assert!(survey::run(&options, &common(Some(server())), out.as_os_str())?);
    Ok(serde_json::from_slice(&fs::read(out.join("report.json")).unwrap()).unwrap())
}

#[test]
fn every_peer_runs_next_to_starcite_and_on_both_sides() {
    let all = [Starcite, Valkey, Redis, Nats];
    assert_eq!(plan::turns(&all, 1), [vec![Valkey, Starcite, Redis], vec![Nats, Starcite]]);
    assert_eq!(plan::turns(&all, 2), [vec![Redis, Starcite, Valkey], vec![Starcite, Nats]]);
    assert_eq!(plan::turns(&[Valkey, Redis], 1), [[Valkey], [Redis]]);
}

#[test]
fn a_running_cluster_gets_no_load_above_the_maximum_and_no_failover() {
    let parts = plan::parts(&options("--url 127.0.0.1:1 --max-rate 7020"));
    let loads = Value::from_iter(parts.iter().map(|part| (part.id, json!(part.loads))));
    assert_eq!(loads, json!({"answers": [100, 140], "appends": [1000, 5000, 7020]}));
}

#[test]
fn ratios_come_from_adjacent_and_complete_rounds() {
    let turn = |(ours, theirs)| vec![round(1, 9, Valkey, theirs), round(1, 9, Starcite, ours)];
    let mut section = section([(1, 2), (8, 4), (4, 16), (1, 64)].map(turn).into());
    section.turns[3][1].sample.shortfall = Some("refused".to_owned());
    let ratio = section.cases()[1].ratio("p99").unwrap();
    // The ratio of the medians would be 1.
    let percents = [ratio.min, ratio.median, ratio.max].map(|it| (100.0 * it).round());
    assert_eq!(percents, [25.0, 50.0, 200.0]);
    section.turns.remove(0);
    assert_eq!(section.cases()[1].ratio("p99").unwrap().median, ratio.max);
}

#[test]
fn one_good_run_or_a_second_attempt_does_not_raise_the_capacity() {
    let rounds = [(1, 10, 1), (1, 20, 1), (2, 10, 1), (2, 20, 101), (2, 20, 1), (3, 10, 101)];
    let turns = rounds.map(|(run, load, millis)| vec![round(run, load, Starcite, millis)]);
    let capacity = section(turns.into()).capacity(Starcite);
    assert_eq!(capacity, Some(Spread { min: 0.0, median: 10.0, max: 20.0 }));
}

#[test]
fn the_page_marks_each_round_that_the_generator_limited() {
    let limited = |(share, lag)| {
        let mut round = round(1, 1000, Starcite, 1);
        let is_limit = is_limit(share, Some(lag), Some(1000.0));
        round.sample.figures.push(Figure::count(LIMITED, is_limit.into()));
        vec![round]
    };
    let html = page::html(&Results {
        started: UNIX_EPOCH,
        facts: Vec::new(),
        product: None,
        bulk: None,
        sections: vec![section([(0.9, 1.0), (0.8, 499.0), (0.1, 500.0)].map(limited).into())],
        notes: Vec::new(),
        failures: vec!["502 <html>".to_owned()],
        runs: 1,
    });
    assert_eq!(html.matches("<mark>generator was the limit</mark>").count(), 2);
    for part in ["1,000 live answers with", "<mark>in 2<", "not valid", "502 &lt;html>"] {
        assert!(html.contains(part), "no {part} in\n{html}");
    }
}

#[test]
fn a_curve_ends_where_the_samples_do() {
    let nines = |count| latencies(1, count).curve().last().map(|point| point.0);
    assert_eq!([1, 100, 9_999, 10_000].map(nines), [None, Some(2.0), Some(3.9), Some(4.0)]);
}

/// HdrHistogram's library for Python reads this line as 300 times 1 ms, and once 20 ms.
#[test]
fn a_histogram_has_the_format_of_an_interval_log() {
    let mut all = latencies(1, 300);
    all.merge(&latencies(20, 1));
    let line = histogram_log::line("a", Duration::from_secs(1), Duration::from_secs(2), &all);
    let histogram = "HISTFAAAACt4nJNpmSzMwMDAwQABzFCakYGBoXvTyQIG+w8QgYPrGG+wHHZhAgCRNghN";
    assert_eq!(line, format!("Tag=a,1.000,2.000,20.005,{histogram}\n"));
}

#[test]
#[ignore = "slow"]
fn a_machine_gets_every_section_and_the_names_of_missing_peers() {
    let out = Scratch::new(&folder()).unwrap();
    let json = report("--rates 200 --answers 4", out.path()).unwrap();
    let read = |name: &str| fs::read_to_string(out.path().join(name)).unwrap();
    let page = read("report.html");
    for id in ["answers", "appends", "answers-3-nodes", "appends-3-nodes", "failover", "device"] {
        assert!(page.contains(&format!("<h2 id={id}>")), "{id}");
        let rounds = if id == "appends" { 2 } else { 1 };
        assert_eq!(read(&format!("{id}.hlog")).matches("\nTag=").count(), rounds, "{id}");
    }
    assert_eq!(page.find("<h2"), page.find("<h2 id=product>"));
    assert!(Some(0.0) < json["product"]["sides"][0]["figures"]["sidebar p50"].as_f64());
    assert!(read("product.svg").contains(">sidebar<"));
    for part in ["<td>100 x 256 B, Starcite<", "<td>the device<", &read("product-chart.svg")] {
        assert!(page.contains(part), "{part}");
    }
    for id in ["failover", "silence"] {
        let failover = &json["sections"][id]["rounds"][0];
        assert_eq!(failover["samples"], 60);
        assert!(Some(1.0) <= failover["figures"]["reconnections"].as_f64(), "{failover}");
    }
    assert!(page.contains(&read("answers.svg")) && page.contains("valkey-server is not in PATH"));
    assert!(
        report("--rates 200 --answers 4", out.path())
            .unwrap_err()
            .contains("new or empty directory")
    );
}

#[test]
#[ignore = "slow"]
fn a_running_cluster_keeps_only_the_sessions_that_it_had() {
    let program = server();
    let scratch = Scratch::new(&folder()).unwrap();
    let server = Server::start(&program, scratch.path()).unwrap();
    let other = target(server.address().into(), None, 1);
    let send = |request: Vec<u8>| Client::connect(other.address).unwrap().json(&request).unwrap();
    send(other.create(0));
    let words = format!("--url {} --max-rate 200 --token t0ps3cret", server.address());
    let json = report(&words, &scratch.path().join("out")).unwrap();
    assert_eq!(json["sections"]["answers"]["rounds"][0]["samples"], 20);
    assert!(json["notes"][0].as_str().unwrap().contains("feeds and its archive"));
    assert!(!json.to_string().contains("t0ps3cret"));
    let running = Running::connect(other.clone(), 1_000).unwrap();
    assert_eq!(running.with_sessions::<()>(2, |_| Err("no".to_owned())).unwrap_err(), "no");
    let list = send(other.list(""));
    let ids =
        Value::from_iter(list["sessions"].as_array().unwrap().iter().map(|it| it["id"].clone()));
    assert_eq!(ids, json!([other.session(0)]));
}

#[test]
#[ignore = "slow"]
fn a_cluster_with_tls_is_measured_only_with_a_token_that_may_delete() {
    let program = server();
    let (scratch, credentials) = (Scratch::new(&folder()).unwrap(), Credentials::generate());
    let (_server, address) = credentials.start(&program, scratch.path()).unwrap();
    let connect = |jwt| Running::connect(target(address, Some(jwt), 0), 1_000);
    let error = connect(credentials.jwt("acme", "svc:bench")).unwrap_err();
    assert!(error.contains("creates no sessions") && error.contains("session:delete"), "{error}");
    let scope = "session:create session:read session:append session:delete";
    let running = connect(credentials.sign("acme", json!({"sub": "svc:bench", "scope": scope})));
    let arrived = running.unwrap().with_sessions(1, |target| {
        let protocol = Protocol::of_sessions(Kind::Pipe { has_producer: false }, target, 1);
        // So many tokens at once fill several records of TLS.
        let (rate, time) = (NonZeroU32::new(1_000_000).unwrap(), Duration::from_millis(1));
        let timetable = Timetable::new(NonZeroU32::MIN, rate, Duration::ZERO, time);
        let nodes = [address];
        let mut generator = Generator::open(&protocol, &nodes, timetable)?;
        generator.run_until(Duration::from_secs(60))?;
        Ok((generator.tally().delays.count(), generator.tally().fault.clone()))
    });
    assert_eq!(arrived, Ok((1_000, None)));
}
