//! The `idle-chats` scenario: what chats that are no longer used cost a node in memory, in writes,
//! at its start and in lists.

mod comparison;
mod costs;
mod jobs;
mod kept;
mod operations;

use std::path::PathBuf;
use std::thread;
use std::time::{Duration, Instant};

use clap::ValueEnum;
use model::config;
use model::metric::Metric;

use self::kept::Kept;
use crate::options::{Common, IdleChats, Operation};
use crate::report::{Figure, Report, Unit};
use crate::request::Target;
use crate::scenario::stored::{METRICS_DELAY, flush};
use crate::scenario::{mebibytes, quotient, short_chats, target};
use crate::scratch::Scratch;
use crate::server::{self, Server};

/// The timeout of the jobs that visit all chats.
const JOB_TIMEOUT: Duration = Duration::from_secs(3_600);

/// The measured node.
struct Node {
    program: PathBuf,
    /// It has the directories of all nodes, once there are more.
    parent: PathBuf,
    environment: Vec<(&'static str, String)>,
    server: Server,
    target: Target,
    chats: usize,
}

/// Runs the scenario. The node is filled to each size, and then killed and started in each round.
/// The fill takes long, so a later failure only adds a note to the figures until then.
///
/// # Errors
/// If the node cannot be started.
pub(crate) fn run(options: &IdleChats, common: &Common) -> Result<Report, String> {
    if !options.chats.is_sorted_by(|one, next| one < next) {
        return Err("the numbers of --chats must ascend".to_owned());
    }
    if options.versus.is_some() && options.chats.len() != 1 {
        return Err("--versus needs --chats with one number".to_owned());
    }
    let mut report = Report::new("idle-chats");
    report.set("session_memory", options.session_memory.clone());
    let scratch = Scratch::new(&common.dir)?;
    let outcome = if options.versus.is_some() {
        comparison::measure(scratch.path(), options, common, &mut report)
    } else {
        let (program, memory) =
            (server::program(common.server.as_deref())?, &options.session_memory);
        let kept = options.keep.as_deref().map(|dir| Kept::open(dir, options)).transpose()?;
        let empty = Node::start(program.clone(), scratch.path().join("empty"), memory)?;
        let empty = costs::Empty::of(empty)?;
        let node = match &kept {
            Some(kept) => kept.start(program, memory)?,
            None => Node::start(program, scratch.path().to_owned(), memory)?,
        };
        measure((node, kept), empty, options, common, &mut report)
    };
    if let Err(reason) = outcome {
        report.doubt(format!("the scenario is incomplete: {reason}"));
    }
    Ok(report.conclude())
}

fn measure(
    (mut node, kept): (Node, Option<Kept>),
    empty: costs::Empty,
    options: &IdleChats,
    common: &Common,
    report: &mut Report,
) -> Result<(), String> {
    for chats in options.chats.iter().map(|chats| chats.get() as usize) {
        if node.chats < chats {
            kept.iter().try_for_each(Kept::forget)?;
            report.add(&format!("{chats} chats, filled"), node.fill(chats, empty, common)?);
            kept.iter().try_for_each(|kept| kept.record(&node))?;
        }
        for round in 0..common.runs.get() as usize {
            node.restart()?;
            report.add(&format!("{chats} chats, started"), costs::started(&node, empty, round)?);
        }
    }
    if options.operations.is_none() {
        return node.server.process.stop();
    }
    let case = format!("{} chats", node.chats);
    let reading = [Operation::List, Operation::Backup, Operation::Export, Operation::Scrub];
    let mut changing = Operation::value_variants().iter().filter(|it| !reading.contains(it));
    let consumed = kept.filter(|_| changing.any(|it| options.measures(*it)));
    consumed.iter().try_for_each(Kept::forget)?;
    operations::measure(node, options, &case, report)?;
    consumed.map_or(Ok(()), Kept::remove)
}

impl Node {
    fn start(program: PathBuf, parent: PathBuf, session_memory: &str) -> Result<Node, String> {
        let environment = [
            // One deletion flushes only its own shard.
            (config::SHARDS.name, "1"),
            (config::CORES.name, "1"),
            (config::ERASE_WITHIN.name, "24s"),
            (config::EVENT_STORE_MAX_SIZE.name, "1GB"),
            (config::SESSION_STORE_MAX_SIZE.name, session_memory),
            (config::NODE_NAME.name, server::FIRST_NODE),
        ];
        let environment = environment.map(|(name, value)| (name, value.to_owned())).to_vec();
        let server = Server::start_with(&program, &parent.join(server::FIRST_NODE), &environment)?;
        let target = target(server.address().into(), None, 0);
        Ok(Node { program, parent, environment, server, target, chats: 0 })
    }

    /// Adds chats, and measures what they cost on the disk.
    fn fill(
        &mut self,
        chats: usize,
        empty: costs::Empty,
        common: &Common,
    ) -> Result<Vec<Figure>, String> {
        let (began, added) = (Instant::now(), chats - self.chats);
        short_chats::fill(&self.target, self.chats..chats)?;
        self.chats = chats;
        let rate = quotient(added as u128 * 1_000_000, began.elapsed().as_micros());
        let mut figures = vec![Figure::new("chats", Unit::PerSecond, rate)];
        self.rest()?;
        figures.extend(costs::stored(self)?);
        figures.extend(costs::writes(self, empty, common)?);
        figures.push(mebibytes("peak memory", self.server.process.memory_peak()?));
        Ok(figures)
    }

    fn dir(&self) -> PathBuf {
        self.parent.join(server::FIRST_NODE)
    }

    /// Flushes, and waits for the jobs that are due. Their reads and writes would otherwise count
    /// towards the next figure.
    fn rest(&self) -> Result<(), String> {
        await_constant(|| self.server.metric(Metric::TableReads))?;
        self.await_writes()?;
        flush(&self.target)?;
        self.await_writes()
    }

    fn await_writes(&self) -> Result<(), String> {
        await_constant(|| self.server.process.written())
    }

    /// Starts again with a further setting, until the next start.
    fn restart_with(&mut self, name: &'static str, value: &str) -> Result<(), String> {
        self.environment.push((name, value.to_owned()));
        self.restart()?;
        self.environment.pop();
        Ok(())
    }

    fn restart(&mut self) -> Result<(), String> {
        self.server.process.kill();
        self.server = Server::start_with(&self.program, &self.dir(), &self.environment)?;
        self.target.address = self.server.address().into();
        Ok(())
    }
}

fn await_constant<T: PartialEq>(counter: impl Fn() -> Result<T, String>) -> Result<(), String> {
    let began = Instant::now();
    while began.elapsed() < JOB_TIMEOUT {
        let before = counter()?;
        thread::sleep(METRICS_DELAY);
        if counter()? == before {
            return Ok(());
        }
    }
    Err("the node's background jobs take more than an hour".to_owned())
}
