//! Unpinned nodes with TLS and access tokens, and their metrics.

use std::path::Path;
use std::process::Command;
use std::thread;
use std::time::{Duration, Instant};

use model::config;
use model::metric::Metric;
use net::ClientTls;

use super::callgrind;
use super::options::Size;
use crate::address::Address;
use crate::client::blocking::Client;
use crate::scenario::stored::METRICS_DELAY;
use crate::scratch::Scratch;
use crate::server::Server;
use crate::server::credentials::{Credentials, HOST};

pub(super) struct Cluster {
    /// Declared before the directory, so that they end before their data is deleted.
    nodes: Vec<Server>,
    pub(super) addresses: Vec<Address>,
    pub(super) size: Size,
    pub(super) credentials: Credentials,
    pub(super) counts_instructions: bool,
    scratch: Scratch,
}

/// The text of `/metrics`, of one node or several.
pub(super) struct Metrics(String);

impl Cluster {
    pub(super) fn start(
        program: &Path,
        size: Size,
        counts_instructions: bool,
        dir: &Path,
    ) -> Result<Cluster, String> {
        let scratch = Scratch::new(dir)?;
        let credentials = Credentials::generate();
        let settings = [
            (config::CORES.name, size.cores.to_string()),
            (config::PIN.name, "off".to_owned()),
            (config::AUTH_JWT_REACH.name, "own".to_owned()),
            // Its rounds would count toward whichever operation runs at the time.
            (config::ARCHIVE_ADAPTER.name, "none".to_owned()),
        ];
        let command = || match counts_instructions {
            true => callgrind::command(program, scratch.path()),
            false => Command::new(program),
        };
        let nodes =
            credentials.start_nodes(command, scratch.path(), size.nodes.into(), &settings)?;

        let trusted = || ClientTls::with_certificate(scratch.path().join("server.pem"));
        let addresses =
            nodes.iter().map(|it| Address::secured(it.address(), trusted(), HOST)).collect();
        Ok(Cluster { nodes, addresses, size, credentials, counts_instructions, scratch })
    }

    /// Waits until leaders no longer move, or for the timeout.
    pub(super) fn await_leaders(&self, timeout: Duration) -> Result<(), String> {
        let began = Instant::now();
        let mut known = None;
        while began.elapsed() < timeout {
            let elections = self.metrics()?.sum(Metric::ElectionsWon.name());
            if known.replace(elections) == Some(elections) {
                break;
            }
            thread::sleep(METRICS_DELAY);
        }
        Ok(())
    }

    /// The nodes take turns.
    pub(super) fn address(&self, turn: usize) -> Address {
        self.addresses[turn % self.addresses.len()]
    }

    pub(super) fn io_path(&self) -> Result<String, String> {
        let metrics = Metrics::of(self.address(0))?;
        let label = |name: &str| {
            let series = metrics.series(Metric::IoInfo.name()).next()?;
            series.split_once(&format!("{name}=\""))?.1.split('"').next()
        };
        let (path, writes) =
            label("path").zip(label("writes")).ok_or("the server names no IO path")?;
        Ok(format!("{path} with {writes} writes"))
    }

    pub(super) fn metrics(&self) -> Result<Metrics, String> {
        let pages = self.addresses.iter().map(|node| Metrics::of(*node).map(|page| page.0));
        pages.collect::<Result<_, _>>().map(Metrics)
    }

    /// The instructions of all nodes so far, or else their CPU time in microseconds.
    pub(super) fn work(&self) -> Result<f64, String> {
        let work = |node: &Server| match self.counts_instructions {
            true => callgrind::instructions(&node.process, self.scratch.path()),
            false => node.process.cpu_of_threads().map(|time| time.as_secs_f64() * 1e6),
        };
        self.nodes.iter().map(work).sum()
    }
}

impl Metrics {
    pub(super) fn of(node: Address) -> Result<Metrics, String> {
        let request = format!("GET /metrics HTTP/1.1\r\nhost: {HOST}\r\n\r\n");
        let page = Client::connect(node)?.send(request.as_bytes())?;
        Ok(Metrics(String::from_utf8_lossy(&page).into_owned()))
    }

    pub(super) fn sum(&self, name: &str) -> f64 {
        self.values(name).sum()
    }

    pub(super) fn values(&self, name: &str) -> impl Iterator<Item = f64> {
        self.series(name).filter_map(|series| series.rsplit(' ').next()?.parse().ok())
    }

    /// The labels and the value of each series.
    fn series(&self, name: &str) -> impl Iterator<Item = &str> {
        let named = self.0.lines().filter_map(move |line| line.strip_prefix(name));
        named.filter(|rest| rest.starts_with(['{', ' ']))
    }
}
