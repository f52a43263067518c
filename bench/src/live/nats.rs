//! NATS JetStream: its servers, and a subject with a consumer for each answer.

use std::fs;
use std::io::{self, BufRead, BufReader, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::Duration;

use serde_json::{Value, json};

use crate::process::Process;
use crate::scenario::until;

pub(crate) const PROGRAM: &str = "nats-server";
/// The first line of every connection.
pub(crate) const CONNECT: &str = "CONNECT {\"verbose\":false,\"headers\":true}\r\n";
/// A cluster without a leader ignores requests, so a request is retried after this time.
const REQUEST_TIMEOUT: Duration = Duration::from_secs(1);

/// Starts the installed server on so many nodes, with their data below `dir`.
///
/// # Errors
/// If it is not installed, or does not start.
pub(crate) fn start(dir: &Path, nodes: usize) -> Result<Vec<(SocketAddr, Process)>, String> {
    let addresses: Vec<_> = (0..2 * nodes).map(|_| services::free_address()).collect();
    let (clients, peers) = addresses.split_at(nodes);
    let routes: Vec<String> = peers.iter().map(|peer| format!("nats://{peer}")).collect();
    let start = |node: usize| {
        let (name, address) = (format!("n{node}"), clients[node]);
        let (data, file) = (dir.join(&name), dir.join(format!("{name}.conf")));
        let mut config = json!({
            "listen": address.to_string(),
            "server_name": name,
            // The generator does not respond to pings.
            "ping_max": 1_000_000,
            "jetstream": {
                "store_dir": data.to_string_lossy(),
                "sync_interval": "always",
                // A stream drops the messages that exceed its queue.
                "max_buffered_msgs": 10_000_000,
            },
        });
        if 1 < nodes {
            let listen = peers[node].to_string();
            config["cluster"] = json!({ "name": "bench", "listen": listen, "routes": routes });
        }
        fs::write(&file, format!("{config:#}")).map_err(|error| error.to_string())?;
        let mut process = Process::start(Command::new(PROGRAM).arg("-c").arg(file), &data)?;
        process.wait_until(|| TcpStream::connect(address).is_ok())?;
        Ok((address, process))
    };
    (0..nodes).map(start).collect()
}

/// Creates the streams, and a consumer for each answer. Returns the answers' subjects.
///
/// A consumer is as cheap as JetStream allows: it is in the memory of one node, and pushes messages
/// without acknowledgements.
///
/// # Errors
/// If the server keeps refusing a request.
pub(crate) fn create(
    nodes: &[SocketAddr],
    streams: usize,
    answers: usize,
) -> Result<Vec<String>, String> {
    let mut api = Api::connect(nodes[0]).map_err(|error| format!("{}: {error}", nodes[0]))?;
    for stream in 0..streams {
        let config = json!({
            "name": format!("s{stream}"),
            "subjects": [format!("s{stream}.*")],
            "storage": "file",
            "num_replicas": nodes.len(),
        });
        api.retry(&format!("STREAM.CREATE.s{stream}"), &config)?;
    }
    let consumer = |answer: usize| {
        let stream = format!("s{}", answer % streams);
        let subject = format!("{stream}.{answer}");
        let config = json!({
            "name": format!("c{answer}"),
            "filter_subject": subject,
            "deliver_subject": format!("to.{subject}"),
            "ack_policy": "none",
            "mem_storage": true,
            "num_replicas": 1,
            "inactive_threshold": 3_600_000_000_000_u64,
        });
        let request = json!({ "stream_name": stream, "config": config });
        api.retry(&format!("CONSUMER.CREATE.{stream}.c{answer}"), &request)?;
        Ok(subject)
    };
    (0..answers).map(consumer).collect()
}

/// The node that leads the first stream.
///
/// # Errors
/// If the stream gets no leader.
pub(crate) fn leader(nodes: &[SocketAddr]) -> Result<SocketAddr, String> {
    let mut api = Api::connect(nodes[0]).map_err(|error| format!("{}: {error}", nodes[0]))?;
    let mut leader = None;
    until("the stream has a leader", || {
        let info = api.request("STREAM.INFO.s0", "{}").unwrap_or_default();
        leader = (0..nodes.len()).find(|node| info.contains(&format!("\"leader\":\"n{node}\"")));
        Ok(leader.is_some())
    })?;
    Ok(nodes[leader.expect("it was awaited")])
}

/// A connection to JetStream's API.
struct Api {
    stream: BufReader<TcpStream>,
    requests: u64,
}

impl Api {
    fn connect(address: SocketAddr) -> io::Result<Api> {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(REQUEST_TIMEOUT))?;
        stream.write_all(format!("{CONNECT}SUB api.* 1\r\n").as_bytes())?;
        Ok(Api { stream: BufReader::new(stream), requests: 0 })
    }

    /// Repeats a request until it succeeds, because a new cluster first has to elect leaders.
    fn retry(&mut self, subject: &str, body: &Value) -> Result<(), String> {
        let mut last = String::new();
        let done = until(&format!("JetStream accepts {subject}"), || {
            last = match self.request(subject, &body.to_string()) {
                Ok(response) if !response.contains("\"error\"") => return Ok(true),
                Ok(response) => response,
                Err(error) if error.kind() == io::ErrorKind::WouldBlock => error.to_string(),
                Err(error) => return Err(error.to_string()),
            };
            Ok(false)
        });
        done.map_err(|error| format!("nats-server: {error}: {last}"))
    }

    fn request(&mut self, subject: &str, body: &str) -> io::Result<String> {
        self.requests += 1;
        let inbox = format!("api.{}", self.requests);
        let request = format!("PUB $JS.API.{subject} {inbox} {}\r\n{body}\r\n", body.len());
        self.stream.get_mut().write_all(request.as_bytes())?;
        let (mut lines, head) = ((&mut self.stream).lines(), format!("MSG {inbox} "));
        let mut next = || lines.next().unwrap_or(Err(io::ErrorKind::UnexpectedEof.into()));
        while !next()?.starts_with(&head) {}
        next()
    }
}
