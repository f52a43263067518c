//! Measures the operations that visit all chats: their time, their memory, and how they delay the
//! appends of one client.

use std::sync::atomic::{AtomicBool, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use model::config;
use model::metric::Metric;

use super::{Node, jobs};
use crate::client::blocking::Client;
use crate::options::{IdleChats, Operation};
use crate::report::{Figure, Latencies, Report, Unit};
use crate::scenario::stored::METRICS_DELAY;
use crate::scenario::{mebibytes, millis};
use crate::scratch::Scratch;
use crate::server::{Server, command};
use crate::workload::delete_sessions;

/// The pause between two appends.
const PAUSE: Duration = Duration::from_millis(2);
/// How long the appends are measured by themselves.
const ALONE: Duration = Duration::from_secs(5);
/// The least time for which lists are repeated. A quick list would meet too few appends.
const LISTING: Duration = Duration::from_secs(10);
const FIRST_MINUTES: Duration = Duration::from_secs(180);
/// The timeout of the commands that wait for the cluster, in milliseconds.
const WAIT: &str = "86400000";

type Work<'a> = &'a dyn Fn() -> Result<Vec<Figure>, String>;
type Add<'a> = &'a mut dyn FnMut(&str, &Node, Work<'_>) -> Result<(), String>;

pub(super) fn measure(
    mut node: Node,
    options: &IdleChats,
    case: &str,
    report: &mut Report,
) -> Result<(), String> {
    let mut add = |name: &str, node: &Node, work: Work<'_>| {
        add_operation(report, &format!("{case}, {name}"), node, work)
    };
    add("no operation", &node, &|| {
        thread::sleep(ALONE);
        Ok(Vec::new())
    })?;
    if options.measures(Operation::List) {
        add("a list of all", &node, &|| lists(&node))?;
    }
    if options.measures(Operation::Backup) || options.measures(Operation::Export) {
        let scratch = Scratch::new(&node.parent)?;
        let copy = scratch.path().join("backup").to_string_lossy().into_owned();
        add("a backup", &node, &|| command(&node, &["backup", &copy]))?;
        if options.measures(Operation::Export) {
            add("its export", &node, &|| command(&node, &["export", &copy]))?;
        }
    }
    measure_jobs(&mut node, options, &mut add)?;
    if options.measures(Operation::Deletion) {
        add("a tenth deleted", &node, &|| {
            delete_sessions(&node.target, node.chats / 10)?;
            jobs::erasure(&node)
        })?;
    }
    if options.measures(Operation::Doubling) {
        add("a doubling", &node, &|| command(&node, &["ops", "groups", "double", WAIT]))?;
    }
    node.server.process.stop()?;
    if !options.measures(Operation::Nodes) {
        return Ok(());
    }
    let mut nodes = Server::spawn_cluster(&node.program, &node.parent, 3, &node.environment)?;
    node.server = nodes.remove(0).when_ready()?;
    node.target.address = node.server.address().into();
    add("two new nodes", &node, &|| {
        command(&node, &["ops", "members", "wait", WAIT])?;
        let peaks = nodes.iter().map(|it| it.process.memory_peak());
        let peak = peaks.collect::<Result<Vec<_>, _>>()?.into_iter().max();
        thread::sleep(METRICS_DELAY);
        let reads =
            node.server.metric(Metric::ChunkReads)? / node.server.metric(Metric::Sessions)?;
        Ok(vec![
            mebibytes("peak memory of a new node", peak.unwrap_or_default()),
            Figure::new("reads of chunks/chat", Unit::Ratio, reads),
        ])
    })
}

/// The first minutes get a case of their own, which also exists for a version that never finishes.
fn add_long_job(
    add: Add<'_>,
    name: &str,
    node: &Node,
    is_done: &dyn Fn() -> Result<bool, String>,
) -> Result<(), String> {
    let began = Instant::now();
    let is_over = || Ok(FIRST_MINUTES < began.elapsed() || is_done()?);
    add(name, node, &|| jobs::await_job(node, is_over))?;
    if began.elapsed() <= FIRST_MINUTES {
        return Ok(());
    }
    add(&format!("the rest of the {name}"), node, &|| jobs::await_job(node, is_done))
}

#[expect(clippy::print_stderr, reason = "a run can take an hour, so it shows its progress")]
fn add_operation(
    report: &mut Report,
    name: &str,
    node: &Node,
    work: Work<'_>,
) -> Result<(), String> {
    eprintln!("Measuring {name}");
    let figures = beside_appends(node, work).map_err(|reason| format!("{name}: {reason}"))?;
    report.add(name, figures);
    Ok(())
}

fn measure_jobs(node: &mut Node, options: &IdleChats, add: Add<'_>) -> Result<(), String> {
    if options.measures(Operation::Flushes) {
        add("flushes and merges", node, &|| jobs::flushes(node))?;
    }
    if options.measures(Operation::Redaction) {
        add("redactions", node, &|| jobs::redactions(node))?;
    }
    if options.measures(Operation::Scrub) {
        node.restart_with(config::SCRUB_INTERVAL.name, "1h")?;
        node.await_writes()?;
        add("the scrub", node, &|| jobs::scrub(node))?;
        node.restart()?;
    }
    if options.measures(Operation::Archive) {
        jobs::lengthen(node)?;
        node.environment.extend([
            (config::ARCHIVE_ADAPTER.name, "local".to_owned()),
            (config::ARCHIVE_LAYOUT.name, "packed".to_owned()),
            (config::ARCHIVE_DIR.name, node.parent.join("archive").to_string_lossy().into_owned()),
        ]);
        node.restart()?;
        add_long_job(add, "archiving", node, &|| jobs::is_archived(node))?;
        // A start reads the sessions that were archived last, which is no part of an eviction.
        node.rest()?;
        node.restart()?;
        node.rest()?;
        node.restart_with(config::DISK_MAX_SIZE.name, "1MB")?;
        add("an eviction", node, &|| jobs::eviction(node))?;
        node.restart()?;
    }
    Ok(())
}

/// Runs some work while one client appends. The node's peak memory is that since its start.
fn beside_appends(node: &Node, work: Work<'_>) -> Result<Vec<Figure>, String> {
    let (target, is_over) = (&node.target, AtomicBool::new(false));
    let line = format!("POST /v1/sessions/{}/append", target.session(node.chats - 1));
    let request = target.request(&line, r#"{"type":"message","payload":{"text":"hello"}}"#);
    let mut client = Client::connect(target.address)?;
    let began = Instant::now();
    let (figures, appends) = thread::scope(|scope| {
        let appends = scope.spawn(|| {
            let (mut latencies, mut failed) = (Latencies::default(), 0);
            while latencies.count() == 0 || !is_over.load(Ordering::Relaxed) {
                let sent = Instant::now();
                failed += u64::from(client.send(&request).is_err());
                latencies.record(sent.elapsed());
                thread::sleep(PAUSE);
            }
            (latencies, failed)
        });
        let figures = work();
        is_over.store(true, Ordering::Relaxed);
        (figures, appends.join())
    });
    let (latencies, failed) = appends.map_err(|_| "the appending client has failed")?;
    let mut figures = figures?;
    figures.push(millis("time", began.elapsed()));
    figures.push(mebibytes("peak memory", node.server.process.memory_peak()?));
    figures.extend(latencies.figures("append "));
    figures.push(Figure::count("failed appends", failed));
    Ok(figures)
}

fn lists(node: &Node) -> Result<Vec<Figure>, String> {
    let (began, mut lists) = (Instant::now(), 0);
    while lists == 0 || began.elapsed() < LISTING {
        list_all(node)?;
        lists += 1;
    }
    Ok(vec![millis("time of one list", began.elapsed() / lists)])
}

fn list_all(node: &Node) -> Result<(), String> {
    let mut client = Client::connect(node.target.address)?;
    let (mut query, mut listed) = (Some(String::new()), 0);
    while let Some(cursor) = query {
        let line = format!("GET /v1/sessions?limit=1000{cursor}");
        let page = client.json(&node.target.request(&line, ""))?;
        listed += page["sessions"].as_array().map_or(0, Vec::len);
        query = page["next_cursor"].as_str().map(|cursor| format!("&cursor={cursor}"));
    }
    if listed == node.chats { Ok(()) } else { Err(format!("the list has {listed} chats")) }
}

/// Runs a command of the server's program on the node's data, and discards its output.
fn command(node: &Node, words: &[&str]) -> Result<Vec<Figure>, String> {
    let peak = command::run(&node.program, &node.dir(), words)?;
    Ok(vec![mebibytes("peak memory of the command", peak)])
}
