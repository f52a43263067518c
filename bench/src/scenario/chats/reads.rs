//! The `chat-reads` scenario: the CPU time of a chat product's warm reads, in [`starcite`] and in
//! [`postgres`]. Both have each [`chat`].

mod chat;
mod postgres;
mod starcite;

use std::ffi::OsStr;
use std::thread;
use std::time::{Duration, Instant};

use model::limits::GROUPS_DEFAULT;

use self::chat::{Chat, Read, SHOWN, Style};
use self::postgres::{Output, Postgres};
use self::starcite::Starcite;
use crate::hog::Hogs;
use crate::options::{ChatReads, Common};
use crate::report::{Figure, Report, Unit};
use crate::scenario::product::store::{Result, explain};
use crate::scenario::{in_turns, quotient, rounds, seconds};

const CONNECTIONS: usize = 8;
const CHATS_PER_USER: usize = 50;

/// Starcite without and with gzip, and PostgreSQL with each [`Output`].
#[derive(Debug, Clone, Copy)]
enum Side {
    Plain,
    Rows,
    Json,
    Gzip,
}

/// Runs the scenario. Looks for PostgreSQL in the directories of `path`.
///
/// # Errors
/// If a server cannot be started or filled, or a read is incomplete.
pub(crate) fn run(
    options: &ChatReads,
    common: &Common,
    path: &OsStr,
) -> std::result::Result<Report, String> {
    measure(options, common, path).map(Report::conclude).map_err(|failure| explain(&failure))
}

fn measure(options: &ChatReads, common: &Common, path: &OsStr) -> Result<Report> {
    let mut report = Report::new("chat-reads");
    report.set("users", options.users.get());
    report.set("seconds", options.seconds);
    let time = seconds(options.seconds)?;

    let users = options.users.get();
    let short = |number| Chat { user: number % users, number, style: Style::Messages, turns: 1 };
    let short: Vec<_> = (0..users * CHATS_PER_USER).map(short).collect();
    let chats = |user, count, style, turns| {
        Vec::from_iter((0..count).map(|number| Chat { user: users + user, number, style, turns }))
    };
    let [few, many, groups] = if common.smoke { [1, 12, 16] } else { [20, 200, 4_096] };
    let usual = chats(0, 4, Style::UseChat, few);
    let long = chats(1, 1, Style::UseChat, many);
    let joined = chats(2, 4, Style::Tokens, few);
    let long_joined = chats(3, 1, Style::Tokens, many);
    let with_runs = chats(4, SHOWN, Style::UseChat, 1);
    let streamed = chats(5, 1, Style::StreamedTokens, few);
    let all = [&short[..], &usual, &long, &joined, &long_joined, &with_runs, &streamed].concat();

    let postgres = Postgres::filled(common, path, &all)?;
    let [single, grouped, cluster] = thread::scope(|scope| {
        let default = GROUPS_DEFAULT as usize;
        let fill = |(nodes, groups, chats)| {
            scope.spawn(move || Starcite::filled(common, nodes, groups, chats))
        };
        let fills = [(1, default, &all[..]), (1, groups, &short), (3, default, &short)].map(fill);
        fills.map(|fill| fill.join().expect("a fill returns its errors"))
    });
    let [single, grouped, cluster] = [single?, grouped?, cluster?];

    let sidebars = &short[..users];
    let cases: [(&str, _, _, &[Chat]); 11] = [
        (&format!("last 20 messages of {few} turns"), &single, Read::Opening, &usual),
        (&format!("last 20 messages of {many} turns"), &single, Read::Opening, &long),
        (&format!("history of {many} turns"), &single, Read::History, &long),
        ("last 20 messages, joined from tokens", &single, Read::Opening, &joined),
        ("last 20 messages, joined from streamed tokens", &single, Read::Opening, &streamed),
        ("history, joined from tokens", &single, Read::History, &long_joined),
        ("sidebar", &single, Read::Sidebar, sidebars),
        ("sidebar with last_event", &single, Read::Previews, sidebars),
        ("sidebar with last_event, after runs", &single, Read::Previews, &with_runs[..1]),
        (&format!("sidebar with {groups} groups"), &grouped, Read::Sidebar, sidebars),
        ("sidebar on three nodes", &cluster, Read::Sidebar, sidebars),
    ];
    rounds(common, |run, background| {
        let _hogs = Hogs::start(background.hogs);
        for (name, starcite, read, chats) in cases {
            let sides = [Side::Plain, Side::Rows, Side::Json, Side::Gzip];
            let micros = in_turns(run, sides.into_iter(), |side| {
                let micros = match side {
                    Side::Plain => starcite.measure(read, chats, "identity", time),
                    Side::Rows => postgres.measure(read, chats, Output::Rows, time),
                    Side::Json => postgres.measure(read, chats, Output::Json, time),
                    Side::Gzip => starcite.measure(read, chats, "gzip", time),
                };
                micros.map_err(|failure| format!("{name}: {}", explain(&failure)))
            })?;
            let figures = figures(micros[0], micros[1], micros[2], micros[3]);
            report.add(&format!("{}, {name}", background.name), figures);
        }
        Ok(())
    })?;
    postgres.stop()?;
    Ok(report)
}

/// PostgreSQL does not compress, so gzip has no ratio.
fn figures(plain: f64, rows: f64, json: f64, compressed: f64) -> Vec<Figure> {
    let cpu = |name: &str, micros| Figure::new(format!("{name} cpu/read"), Unit::Micros, micros);
    let mut figures = vec![cpu("Starcite", plain)];
    for (name, micros) in [("PostgreSQL", rows), ("PostgreSQL with JSON", json)] {
        figures.push(cpu(name, micros));
        if micros > 0.0 {
            figures.push(Figure::new(format!("Starcite / {name}"), Unit::Ratio, plain / micros));
        }
    }
    figures.push(cpu("with gzip", compressed));
    figures
}

/// Repeats a read on all connections at once. Returns the microseconds of `cpu` for one read.
fn repeat(
    time: Duration,
    cpu: impl Fn() -> std::result::Result<Duration, String>,
    mut read_on_all: impl FnMut() -> Result<()>,
) -> Result<f64> {
    // The first read on a connection costs more.
    read_on_all()?;

    let before = cpu()?;
    let began = Instant::now();
    let mut reads = 0;
    while began.elapsed() < time {
        read_on_all()?;
        reads += CONNECTIONS as u128;
    }
    Ok(quotient(cpu()?.saturating_sub(before).as_micros(), reads))
}
