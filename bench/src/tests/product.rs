use std::time::{Duration, Instant};
use std::{env, fs, vec};

use futures_util::FutureExt;

use crate::options::{Common, Product};
use crate::scenario::product::ledger::{Ledger, State};
use crate::scenario::product::schedule::{Schedule, TOKEN_GAP};
use crate::scenario::product::slow_tokens::SlowTokens;
use crate::scenario::product::store::{Chat, Reader, Result};
use crate::scenario::product::timeline::{Operation, Timeline};
use crate::scenario::product::traffic::read_answer;
use crate::scenario::product::{self, peer};
use crate::scenario::smoke;
use crate::scratch::Scratch;
use crate::tests::smoke::{common, folder, server};

const SECOND: Duration = Duration::from_secs(1);

fn words(text: &str) -> Vec<String> {
    text.split_whitespace().map(str::to_owned).collect()
}

impl Reader for vec::IntoIter<String> {
    async fn token(&mut self) -> Result<Option<String>> {
        Ok(self.next())
    }
}

#[test]
fn a_lost_doubled_reordered_or_changed_token_is_detected() {
    let check =
        |read| read_answer(words(read).into_iter(), &words("a b c"), drop).now_or_never().unwrap();
    check("a b c").unwrap();
    for read in ["", "a c", "a b b c", "a b c c", "b a c", "a x c"] {
        assert!(check(read).is_err(), "{read}");
    }
    let error = check("a b").unwrap_err().to_string();
    assert_eq!(error, "after 2 tokens, the reader got the end, not c");
}

#[test]
fn a_wrong_page_is_detected() {
    let (mut ledger, start) = (Ledger::new(1), Instant::now());
    let chat = ledger.add(0);
    for (second, text) in (0..).step_by(2).zip(["why", "because", "how", "slowly"]) {
        ledger.send(chat, text);
        ledger.acknowledge(chat, start + SECOND * second);
    }
    ledger.set(chat, State::Deleted(start + SECOND * 8));
    let cases = [
        (5, None, "why because how", true),
        (5, None, "why because how slo", true),
        (5, Some(2), "how slo", true),
        (5, None, "why because", false),
        (5, None, "why bec how", false),
        (5, None, "why how because", false),
        (5, None, "because how", false),
        (5, None, "why because how fast", false),
        (5, None, "why because how slo wly", false),
        (5, Some(2), "why because", false),
        (7, Some(2), "how slowly", true),
        (7, Some(2), "how slo", false),
        (7, None, "", false),
        (9, None, "", true),
        (9, None, "why because how slowly", false),
    ];
    for (second, last, page, is_right) in cases {
        let result = ledger.check_messages(chat, last, start + SECOND * second, &words(page));
        assert_eq!(result.is_ok(), is_right, "{second}: {page}");
    }
}

#[test]
fn a_wrong_sidebar_is_detected() {
    let (mut ledger, start) = (Ledger::new(2), Instant::now());
    for age in 0..22 {
        let (chat, used) = (ledger.add(0), start + SECOND * (50 - 2 * age));
        ledger.set(chat, State::Idle { began: used, ended: used });
    }
    ledger.set(Chat { user: 0, number: 0 }, State::Deleted(start));
    let check = |user, numbers: Vec<usize>| {
        let ids = Vec::from_iter(numbers.into_iter().map(|it| format!("chat-{user}-{it}")));
        ledger.check_sidebar(0, start + SECOND * 60, &ids)
    };
    check(0, (1..21).collect()).unwrap();
    let cases = [
        (0, (1..20).collect(), "has 19 chats"),
        (0, (0..20).collect(), "has chat-0-0,"),
        (1, (1..21).collect(), "has chat-1-1,"),
        (0, (1..20).chain([19]).collect(), "has chat-0-19,"),
        (0, (2..22).collect(), "lacks chat-0-1 before chat-0-2"),
        (0, (1..19).chain([20, 19]).collect(), "lacks chat-0-19 before chat-0-20"),
    ];
    for (user, numbers, part) in cases {
        let error = check(user, numbers).unwrap_err();
        assert!(error.contains(part), "{error}");
    }
}

#[test]
fn a_percentile_gets_the_shortest_intervals_with_enough_samples() {
    let mut timeline = Timeline::new(SECOND..SECOND * 25);
    for step in 0..3_000 {
        let millis = if (2_000..2_010).contains(&step) { 50 } else { 1 };
        timeline.record(Operation::Open, SECOND * step / 100, Duration::from_millis(millis));
    }
    assert_eq!(timeline.total(Operation::Open).count(), 2_400);
    let millis = |name| {
        Vec::from_iter(timeline.steps(Operation::Open, name).iter().map(|it| (it / 1e3).round()))
    };
    assert_eq!(millis("p50"), [1.0; 24]);
    assert_eq!(millis("p99")[18..21], [1.0, 50.0, 1.0]);
    assert_eq!(millis("p99.9"), [1.0, 50.0]);
    assert!(timeline.steps(Operation::Delete, "p50").is_empty());
}

#[test]
fn shortened_answers_leave_the_measured_time_its_whole_load() {
    let schedule = Schedule::new(&Product { seconds: 12.0, ..Product::default() }).unwrap();
    let measured = schedule.measured();
    assert_eq!(measured, SECOND * 2..SECOND * 14);

    let turns = schedule.turns(1).map(|it| it.planned..it.planned + TOKEN_GAP * it.tokens);
    let answers: Vec<_> = turns.collect();
    for tenth in 20..140 {
        let live = answers.iter().filter(|it| it.contains(&(SECOND * tenth / 10))).count();
        assert!(live.abs_diff(100) <= 2, "{live} answers at {tenth}");
    }
    assert_eq!(answers.iter().filter(|it| measured.contains(&it.start)).count(), 200);
    assert_eq!(answers.iter().filter(|it| measured.contains(&it.end)).count(), 200);
    assert!(answers.iter().all(|it| it.end <= measured.end + TOKEN_GAP));
}

#[test]
#[ignore = "needs PostgreSQL"]
fn three_nodes_and_the_peer_get_the_same_traffic() {
    let server = server();
    let programs = "select setting from pg_config where name = 'BINDIR'";
    let postgres = services::Postgres::start().query("postgres", programs);
    let valkey = services::conda_package("valkey-server", "9.1.0").join("bin");
    let system = env::var_os("PATH").unwrap();
    let directories = [postgres.into(), valkey].into_iter().chain(env::split_paths(&system));
    let path = env::join_paths(directories).unwrap();
    let out = Scratch::new(&folder()).unwrap();
    let plot = out.path().join("plot.svg");
    let chart = out.path().join("chart.svg");
    let options = Product {
        nodes: 3,
        peer: true,
        plot: Some(plot.clone()),
        chart: Some(chart.clone()),
        ..smoke::product_options()
    };
    // PostgreSQL's user may have no access to the build directory.
    let common = Common { dir: "/var/tmp".into(), ..common(Some(server)) };
    let error = product::run(&options, &common, out.path().as_os_str()).unwrap_err();
    assert_eq!(error, "valkey-server is not in PATH");

    let report = product::run(&options, &common, &path).unwrap();
    assert!(report.sound(), "{}", report.table());
    let [plot, chart] = [plot, chart].map(|file| fs::read_to_string(file).unwrap());
    for setup in ["complete", "bare"] {
        let cases = ["Starcite", peer::NAME].map(|it| format!("quiet, {it}, {setup}"));
        let both = |figure: &str| cases.each_ref().map(|it| report.median(it, figure).unwrap());
        for (operation, name) in Operation::ALL {
            let [ours, theirs] = both(&format!("{name} samples"));
            // A turn creates a chat if the planned one is still busy.
            assert!(ours == theirs || matches!(operation, Operation::Create), "{name}");
            assert!(0.0 < ours && plot.contains(&format!(">{name}<")), "{name}");
            assert!(chart.contains(&format!(">{name}<")) || matches!(operation, Operation::Lag));
        }
        let [ours, theirs] = both("server cpus");
        let ratio = report.median(&cases[0], &format!("server cpus / {}, {setup}", peer::NAME));
        assert_eq!(ratio, (0.0 < theirs).then_some(ours / theirs));
    }

    let complete = format!("quiet, {}, complete", peer::NAME);
    let cpus = |part| report.median(&complete, &format!("{part} cpus")).unwrap();
    let parts = cpus("PostgreSQL") + cpus("Valkey") + cpus("application server");
    assert!((cpus("server") - parts).abs() < 1e-9);
    assert!([plot, chart].iter().all(|svg| svg.contains(peer::NAME) && !svg.contains("NaN")));
}

#[test]
fn the_slowest_thousandth_of_tokens_is_listed() {
    let mut tokens = SlowTokens::default();
    for millis in [[7].as_slice(), &[1; 1_998], &[9]].concat() {
        tokens.record(Duration::from_millis(millis));
    }

    let delay = |line: &str| {
        let (due, arrival) = line.strip_suffix("\tside").unwrap().split_once('\t').unwrap();
        format!("{:.3}", arrival.parse::<f64>().unwrap() - due.parse::<f64>().unwrap())
    };
    assert_eq!(
        tokens.into_lines("side").lines().map(delay).collect::<Vec<_>>(),
        ["0.009", "0.007"]
    );
}
