//! Real processes that form a cluster from their configuration.

use std::net::{Ipv4Addr, SocketAddr};
use std::thread;
use std::time::{Duration, Instant};

use model::cluster::{name_tag, replicas};
use model::ids::GroupId;
use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::http::{Request, Response};
use crate::harness::server::{Server, free_port};
use crate::harness::session::{Api, numbered, unique};
use crate::harness::wait::until;

pub(crate) const NAMES: [&str; 4] = ["a", "b", "c", "d"];

/// The number of Raft groups.
pub(crate) const GROUPS: u32 = 16;
pub(crate) const SECRET: &str = "what only these nodes know";

/// A cluster, some of whose nodes may be down.
#[derive(Debug)]
pub(crate) struct Cluster {
    /// The nodes' peer ports.
    pub(crate) ports: Vec<u16>,
    pub(crate) nodes: Vec<Server>,
    /// Which nodes should be running.
    pub(crate) up: Vec<bool>,
}

impl Cluster {
    /// Starts all nodes and waits until all are ready.
    pub(crate) fn start() -> Cluster {
        Cluster::stopped(3).started()
    }

    pub(crate) fn started(mut self) -> Cluster {
        self.nodes.iter_mut().for_each(Server::spawn);
        self.up.fill(true);
        self.await_ready();
        self
    }

    /// A stopped cluster of `count` nodes, the first three of which hold data.
    pub(crate) fn stopped(count: usize) -> Cluster {
        let node = |name: &&str| ((*name).to_owned(), local(free_port()), Server::unstarted());
        let mut cluster = Cluster::of(NAMES[..count].iter().map(node).collect());
        for node in &mut cluster.nodes {
            node.add_environment(&[("STARCITE_WRITE_NODE_IDS", "a,b,c")]);
        }
        cluster
    }

    /// A cluster of stopped servers, each with its name and its address for peers.
    pub(crate) fn of(members: Vec<(String, SocketAddr, Server)>) -> Cluster {
        let list: Vec<String> = members.iter().map(|(name, peer, _)| entry(name, *peer)).collect();
        let ports = members.iter().map(|(_, peer, _)| peer.port()).collect();
        let nodes = members.into_iter().map(|(name, _, server)| member(server, &name, &list));
        Cluster { ports, nodes: nodes.collect(), up: vec![false; list.len()] }
    }

    /// Adds a stopped node. It knows all others, but is not in their configuration. Returns its
    /// index, its name, and its entry for operators.
    pub(crate) fn new_node(&mut self) -> (usize, &'static str, String) {
        let place = self.nodes.len();
        let name = NAMES[place];
        self.ports.push(free_port());
        let peers = NAMES.iter().zip(&self.ports);
        let list: Vec<String> = peers.map(|(name, port)| entry(name, local(*port))).collect();
        self.nodes.push(member(Server::unstarted(), name, &list));
        self.up.push(false);
        (place, name, list[place].clone())
    }

    /// A stopped server with a node's name and with ports of its own, as on another machine.
    pub(crate) fn namesake(&self, node: usize) -> Server {
        let mut ports = self.ports.clone();
        ports[node] = free_port();
        let list = NAMES.iter().zip(ports).map(|(name, port)| entry(name, local(port)));
        member(Server::unstarted(), NAMES[node], &Vec::from_iter(list))
    }

    /// Waits until every running node is ready.
    pub(crate) fn await_ready(&self) {
        self.running().for_each(Server::await_ready);
    }

    fn running(&self) -> impl Iterator<Item = &Server> {
        self.nodes.iter().zip(&self.up).filter(|(_, up)| **up).map(|(node, _)| node)
    }

    /// A metric of a node, summed over its shards.
    pub(crate) fn sum(&self, node: usize, name: &str) -> u64 {
        let mut answer = None;
        until("a node serves its metrics", || {
            let api = Api::new(self.nodes[node].address());
            answer = api.try_call(&Request::get("/metrics")).ok().filter(|it| it.status == 200);
            answer.is_some()
        });
        let metrics = answer.expect("the node has responded").text();
        let series = metrics.lines().filter(|line| line.starts_with(&format!("{name}{{")));
        series.filter_map(|line| line.rsplit(' ').next()?.parse::<u64>().ok()).sum()
    }

    pub(crate) fn kill(&mut self, node: usize) {
        self.nodes[node].kill();
        self.up[node] = false;
    }

    /// Stops a node and waits until it has ended.
    pub(crate) fn stop(&mut self, node: usize) {
        assert_eq!(self.nodes[node].terminate().code(), Some(0), "it stops in order");
        self.up[node] = false;
    }

    /// Starts a node without waiting.
    pub(crate) fn spawn(&mut self, node: usize) {
        self.nodes[node].spawn();
        self.up[node] = true;
    }

    pub(crate) fn restart(&mut self, node: usize) {
        self.spawn(node);
        self.await_ready();
    }

    /// Sends a request to the running nodes in turn until its outcome is known. Returns the node
    /// that has responded, its response, and whether an earlier attempt may have taken effect.
    fn anywhere(&self, request: &Request) -> (usize, Response, bool) {
        let (start, mut is_retry) = (Instant::now(), false);
        loop {
            for (place, node) in self.nodes.iter().enumerate().filter(|(n, _)| self.up[*n]) {
                match Api::new(node.address()).try_call(request) {
                    Ok(response) if response.status != 503 => return (place, response, is_retry),
                    // There is no leader, or the outcome is unknown.
                    Ok(_) | Err(_) => is_retry = true,
                }
            }
            assert!(start.elapsed() < TIMEOUT, "no node carries out {request:?}");
            thread::sleep(Duration::from_millis(5));
        }
    }

    /// Creates enough sessions for each node to lead some.
    pub(crate) fn sessions(&self, count: usize) -> Vec<String> {
        let make = |_| {
            let id = unique("cluster");
            let request = Request::post("/v1/sessions").json(&json!({"id": id}));
            let (_, response, is_retry) = self.anywhere(&request);
            if is_retry && response.status == 409 {
                response.refused(409, "session_exists");
            } else {
                response.expect(201);
            }
            id
        };
        (0..count).map(make).collect()
    }

    /// Appends one event to each session; returns the node that accepted the last one.
    pub(crate) fn append(&self, sessions: &[String], n: u64) -> usize {
        let mut last = 0;
        for session in sessions {
            let target = format!("/v1/sessions/{session}/append");
            let request = Request::post(&target).json(&numbered("writer", n));
            let (node, response, _) = self.anywhere(&request);
            let reply = response.expect(201);
            assert_eq!(reply["seq"], n, "{reply}");
            last = node;
        }
        last
    }

    /// Checks that every running node has every event once and in order.
    pub(crate) fn check(&self, sessions: &[String], events: u64) {
        for node in self.running() {
            for session in sessions {
                let seen = numbers(node, session);
                let place = format!("{session} at {}", node.address());
                for (n, seen) in (1..).zip(&seen) {
                    assert_eq!(*seen, (n, n), "the seq and the number of an event of {place}");
                }
                assert_eq!(seen.len() as u64, events, "the number of events of {place}");
            }
        }
    }
}

/// Which of the three data nodes leads a group by default.
pub(crate) fn default_leader(group: GroupId) -> usize {
    let names = Vec::from_iter(NAMES[..3].iter().map(|name| name_tag(name)));
    let first = replicas(group, &names, 1);
    names.iter().position(|name| first == [*name]).expect("it is one of them")
}

/// The seq and the number of each event of a session. A fast load fills more than one page.
fn numbers(node: &Server, session: &str) -> Vec<(u64, u64)> {
    let mut seen = Vec::new();
    loop {
        let target = format!("/v1/sessions/{session}/events?cursor={}&limit=1000", seen.len());
        let mut page = None;
        until("a node can be read", || {
            let response = Api::new(node.address()).try_call(&Request::get(&target));
            page = response.ok().filter(|it| it.status == 200);
            page.is_some()
        });
        let page = page.expect("it was read").expect(200);
        let events = page["events"].as_array().expect("a page of events");
        let number = |value: &Value| value.as_u64().unwrap_or(0);
        seen.extend(events.iter().map(|it| (number(&it["seq"]), number(&it["payload"]["n"]))));
        if events.is_empty() || page["last_seq"] == seen.len() {
            return seen;
        }
    }
}

/// Configures a server as the node `name` of the cluster that `list` describes.
fn member(mut server: Server, name: &str, list: &[String]) -> Server {
    server.add_environment(&[
        ("NODE_NAME", name),
        ("CLUSTER_NODES", &list.join(",")),
        ("SECRET_KEY_BASE", SECRET),
        ("STARCITE_NUM_GROUPS", &GROUPS.to_string()),
    ]);
    server
}

/// A node's entry in `CLUSTER_NODES`.
fn entry(name: &str, peer: SocketAddr) -> String {
    format!("{name}@{peer}")
}

fn local(port: u16) -> SocketAddr {
    SocketAddr::from((Ipv4Addr::LOCALHOST, port))
}
