//! The `upgrade` scenario: a cluster of an earlier release with many chats is upgraded under load.
//! Afterwards each node must have the same chats as before, and each acknowledged append once.

pub(crate) mod contents;
mod writers;

use std::path::Path;
use std::process::Stdio;
use std::thread;
use std::time::{Duration, Instant};

use model::config;
use model::metric::Metric;

use self::contents::Contents;
use self::writers::Writers;
use crate::options::{Common, Upgrade};
use crate::report::{Figure, Report};
use crate::scenario::stored::{METRICS_DELAY, file_bytes};
use crate::scenario::{mebibytes, millis, short_chats, target, until};
use crate::scratch::Scratch;
use crate::server::{self, Member, Server, command};

const NODES: usize = 3;
/// The session budget for each chat, in KB. The earlier release keeps all chats in memory. They
/// take more than a sixth of this budget, so the conversion begins at once.
const KILOBYTES_PER_CHAT: usize = 4;
/// How long the appends are measured before and after the upgrade.
const ALONE: Duration = Duration::from_secs(5);
/// How often a node is backed up until it has caught up, and the pause before each attempt.
const BACKUP_ATTEMPTS: u32 = 30;
const BACKUP_PAUSE: Duration = Duration::from_secs(1);
/// The timeout of the commands that wait for the cluster, in milliseconds.
const WAIT: &str = "300000";
/// The timeout of the conversion, and of repacking.
const BACKGROUND_TIMEOUT: Duration = Duration::from_secs(3600);

struct Cluster {
    servers: Vec<Server>,
    members: Vec<Member>,
}

/// Runs the scenario. The fill takes long, so a later failure only adds a note to the figures until
/// then.
///
/// # Errors
/// If the cluster cannot be started or filled.
pub(crate) fn run(options: &Upgrade, common: &Common) -> Result<Report, String> {
    let old = server::program(Some(&options.from))?;
    let new = server::program(common.server.as_deref())?;
    let (mut report, chats) = (Report::new("upgrade"), options.chats.get() as usize);
    report.set("chats", chats);
    let scratch = Scratch::new(&common.dir)?;
    let mut cluster = Cluster::start(&old, scratch.path(), chats)?;
    let target = target(cluster.members[0].address.into(), None, 0);
    short_chats::fill(&target, 0..chats)?;
    let before = cluster.await_backup(0, (&old, &new), scratch.path(), |backup| {
        let (sessions, events) = (backup.sessions(), backup.events);
        if sessions != chats || events != chats * short_chats::EVENTS {
            return Err(format!("it has {sessions} of {chats} chats, with {events} events"));
        }
        Ok(())
    })?;
    let addresses = cluster.members.iter().map(|member| member.address.into()).collect();
    let mut writers = Writers::new(target, addresses, chats);
    let alone = if common.smoke { ALONE / 10 } else { ALONE };
    let upgraded = upgrade(&mut cluster, (&old, &new), options, alone, &mut writers, &mut report);
    let compared = upgraded.and_then(|()| {
        for node in 0..NODES {
            let check = |backup: &Contents| backup.check(&before, writers.acknowledged());
            cluster.await_backup(node, (&new, &new), scratch.path(), check)?;
        }
        cluster.servers.iter_mut().for_each(|server| server.process.kill());
        let mut first = None;
        for member in &cluster.members {
            let data = member.dir.join("data");
            let after = Contents::export(&new, &data)?;
            let same = after.check(&before, writers.acknowledged());
            same.map_err(|difference| format!("{}: {difference}", data.display()))?;
            if *first.get_or_insert(after.digest) != after.digest {
                return Err(format!("{} differs from the first node", data.display()));
            }
            let sessions = Figure::count("chats as expected", after.sessions() as u64);
            report.add("the export of a node", vec![sessions]);
        }
        Ok(())
    });
    if let Err(reason) = compared {
        report.doubt(format!("the upgrade has failed: {reason}"));
    }
    drop(cluster);
    Ok(report.conclude())
}

fn upgrade(
    cluster: &mut Cluster,
    (old, new): (&Path, &Path),
    options: &Upgrade,
    alone: Duration,
    writers: &mut Writers,
    report: &mut Report,
) -> Result<(), String> {
    let mut phase = |name, work: &dyn Fn(&mut Cluster) -> Result<Vec<Figure>, String>| {
        let began = Instant::now();
        let mut figures = writers.beside(|| work(cluster))?;
        figures.push(millis("time", began.elapsed()));
        figures.extend(cluster.memory()?);
        report.add(name, figures);
        Ok::<_, String>(())
    };
    let pause = |_: &mut Cluster| {
        thread::sleep(alone);
        Ok(Vec::new())
    };
    phase("before", &pause)?;
    phase("rolling restart", &|cluster| {
        (0..NODES).try_for_each(|node| cluster.replace(node, old, new))?;
        Ok(Vec::new())
    })?;
    phase("conversion", &|cluster| {
        let killed = options.kill.then(|| cluster.kill_converting(new)).transpose()?;
        let tables = cluster.await_all(Metric::TableBytes, |bytes| 0.0 < bytes);
        let bytes = tables.and_then(|()| cluster.table_bytes(0))?;
        Ok(killed.into_iter().chain([mebibytes("tables of a node", bytes)]).collect())
    })?;
    phase("repacking", &|cluster| {
        cluster.await_all(Metric::ChunksToRepack, |chunks| chunks == 0.0).map(|()| Vec::new())
    })?;
    phase("after", &pause)
}

impl Cluster {
    fn start(program: &Path, dir: &Path, chats: usize) -> Result<Cluster, String> {
        let environment = [
            (config::SHARDS.name, "1".to_owned()),
            (config::CORES.name, "1".to_owned()),
            (config::EVENT_STORE_MAX_SIZE.name, "1GB".to_owned()),
            (config::SESSION_STORE_MAX_SIZE.name, format!("{}KB", chats * KILOBYTES_PER_CHAT)),
        ];
        let members = Member::of_cluster(dir, NODES, &environment);
        let servers = members.iter().map(|it| it.spawn(program)).collect::<Result<Vec<_>, _>>()?;
        let servers = servers.into_iter().map(Server::when_ready).collect::<Result<_, _>>()?;
        Ok(Cluster { servers, members })
    }

    /// Backs a node up until its data passes a check, since an append is acknowledged before the
    /// slowest replica has it. The new program exports each backup, so all have the same fields.
    fn await_backup(
        &self,
        node: usize,
        (running, new): (&Path, &Path),
        dir: &Path,
        check: impl Fn(&Contents) -> Result<(), String>,
    ) -> Result<Contents, String> {
        let mut attempts = 0;
        loop {
            thread::sleep(BACKUP_PAUSE);
            attempts += 1;
            let scratch = Scratch::new(dir)?;
            let backup = scratch.path().join("backup");
            self.command(node, running, &["backup", &backup.to_string_lossy()])?;
            let contents = Contents::export(new, &backup)?;
            let Err(reason) = check(&contents) else { return Ok(contents) };
            if attempts == BACKUP_ATTEMPTS {
                return Err(format!("the backup of node {node}: {reason}"));
            }
        }
    }

    /// Follows the manual's steps of a rolling restart.
    fn replace(&mut self, node: usize, old: &Path, new: &Path) -> Result<(), String> {
        self.command(node, old, &["ops", "drain"])?;
        self.command(node, old, &["ops", "wait-drained", WAIT])?;
        self.servers.remove(node).process.stop()?;
        self.servers.insert(node, self.members[node].spawn(new)?);
        // The node accepts commands only after it has read its data.
        let undrain = || self.command(node, new, &["ops", "undrain"]);
        until("the node is undrained", || Ok(undrain().is_ok())).or_else(|_| undrain())?;
        self.command(node, new, &["ops", "wait-ready", WAIT])
    }

    /// Kills the last node once it has begun to write tables, and starts it again.
    fn kill_converting(&mut self, program: &Path) -> Result<Figure, String> {
        let node = NODES - 1;
        until("the conversion begins", || Ok(self.table_bytes(node).is_ok_and(|bytes| 0 < bytes)))?;
        drop(self.servers.remove(node));
        let written = mebibytes("tables of the killed node", self.table_bytes(node)?);
        self.servers.insert(node, self.members[node].spawn(program)?.when_ready()?);
        Ok(written)
    }

    fn await_all(&self, metric: Metric, is_reached: fn(f64) -> bool) -> Result<(), String> {
        let began = Instant::now();
        thread::sleep(METRICS_DELAY);
        for server in &self.servers {
            while !is_reached(server.metric(metric)?) {
                if BACKGROUND_TIMEOUT < began.elapsed() {
                    return Err(format!("{}: timeout at {}", server.address(), metric.name()));
                }
                thread::sleep(METRICS_DELAY);
            }
        }
        Ok(())
    }

    /// The memory of the largest node, now and at the peak since its start.
    fn memory(&self) -> Result<[Figure; 2], String> {
        let (mut now, mut peak) = (0, 0);
        for Server { process, .. } in &self.servers {
            (now, peak) = (now.max(process.memory()?), peak.max(process.memory_peak()?));
        }
        Ok([mebibytes("memory at the end", now), mebibytes("peak memory", peak)])
    }

    fn table_bytes(&self, node: usize) -> Result<u64, String> {
        let dir = &self.members[node].dir;
        file_bytes(dir, "table-").map_err(|error| format!("{}: {error}", dir.display()))
    }

    fn command(&self, node: usize, program: &Path, words: &[&str]) -> Result<(), String> {
        command::run(program, &self.members[node].dir, words, Stdio::null()).map(drop)
    }
}
