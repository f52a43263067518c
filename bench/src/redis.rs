//! The load for streams of Redis and Valkey, with each append synced to disk before its response.

use std::io::{Read, Write};
use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::Command;
use std::time::{Duration, Instant};

use crate::client::{Malformed, REPLY_BYTES_MAX, Reply};
use crate::load::{Verdict, Workload};
use crate::process::Process;
use crate::request::prose::Prose;

pub(crate) const REDIS: &str = "redis-server";
pub(crate) const VALKEY: &str = "valkey-server";
/// The timeout of an answer.
const ANSWER_TIMEOUT: Duration = Duration::from_secs(10);
/// The statuses that stand for a success and an error.
const DONE: u16 = 201;
const REFUSED: u16 = 500;

/// Starts the installed server with its data in a directory, and waits until it responds.
///
/// # Errors
/// If it is not installed, or does not respond.
pub(crate) fn start(program: &str, address: SocketAddr, data: &Path) -> Result<Process, String> {
    let mut command = Command::new(program);
    command.args(["--bind", &address.ip().to_string(), "--port", &address.port().to_string()]);
    command.args(["--appendonly", "yes", "--appendfsync", "always", "--save", ""]);
    // A rewrite of its file would disturb a measurement.
    command.args(["--auto-aof-rewrite-percentage", "0"]).arg("--dir").arg(data);
    let mut process = Process::start(&mut command, data)?;
    process.wait_until(|| responds(address))?;
    Ok(process)
}

/// A command in the protocol's format.
pub(crate) fn command(words: &[&str]) -> String {
    let text: String = words.iter().map(|word| format!("${}\r\n{word}\r\n", word.len())).collect();
    format!("*{}\r\n{text}", words.len())
}

fn responds(address: SocketAddr) -> bool {
    let ask = || {
        let mut stream = TcpStream::connect(address)?;
        stream.set_read_timeout(Some(ANSWER_TIMEOUT))?;
        stream.write_all(b"PING\r\n")?;
        let mut answer = [0; 7];
        stream.read_exact(&mut answer)?;
        std::io::Result::Ok(answer == *b"+PONG\r\n")
    };
    ask().unwrap_or(false)
}

/// Entries that each client appends to a separate stream, one after the other; a batch is a
/// transaction.
#[derive(Debug)]
pub(crate) struct Entries {
    requests: Vec<(Vec<u8>, Prose)>,
    /// The number of responses to a request.
    responses: usize,
    /// Requests that are not started yet.
    left: u64,
}

impl Entries {
    /// Entries with `payload` as their only field, for streams with this name prefix.
    pub(crate) fn new(
        prefix: &str,
        clients: impl Iterator<Item = usize>,
        payload: &str,
        batch: usize,
    ) -> Entries {
        let request = |client: usize| {
            let entry = command(&["XADD", &format!("{prefix}-{client}"), "*", "event", payload]);
            let request = match batch {
                1 => entry,
                _ => [command(&["MULTI"]), entry.repeat(batch), command(&["EXEC"])].concat(),
            };
            (request.into_bytes(), Prose::of_writer(client))
        };
        Entries { requests: clients.map(request).collect(), responses: 1, left: u64::MAX }
    }

    /// Sends so many requests at once, without a transaction around them.
    pub(crate) fn pipelined(mut self, count: usize) -> Entries {
        self.requests.iter_mut().for_each(|(request, _)| *request = request.repeat(count));
        Entries { responses: count, ..self }
    }

    pub(crate) fn limited(self, requests: u64) -> Entries {
        Entries { left: requests, ..self }
    }
}

impl Workload for Entries {
    fn next(&mut self, client: usize, _at: Instant, request: &mut Vec<u8>) -> bool {
        let Some(left) = self.left.checked_sub(1) else { return false };
        self.left = left;
        let (template, prose) = &mut self.requests[client];
        if request.is_empty() {
            request.clone_from(template);
        }
        prose.renew(request);
        true
    }

    fn answered(&mut self, _client: usize, status: u16, _body: &[u8]) -> Verdict {
        Verdict::of(status)
    }

    fn scan(&self, received: &[u8]) -> Result<Option<Reply>, Malformed> {
        let mut all = Reply { status: DONE, head_bytes: 0, bytes: 0, last: false };
        for _ in 0..self.responses {
            let Some(next) = scan(&received[all.bytes..])? else { return Ok(None) };
            all.status = all.status.max(next.status);
            all.bytes += next.bytes;
        }
        Ok(Some(all))
    }
}

/// Looks for a complete response at the start of `received`: `$15` and the entry's id on the next
/// line, or a line that begins with `-` and contains an error. The response to a transaction has a
/// line for each of its commands, then `*2` and that many entries.
pub(crate) fn scan(received: &[u8]) -> Result<Option<Reply>, Malformed> {
    if REPLY_BYTES_MAX <= received.len() {
        return Err(Malformed::TooLong);
    }
    let mut lines = received.split_inclusive(|byte| *byte == b'\n');
    let (mut bytes, mut left, mut status) = (0, 1, DONE);
    let mut is_transaction = received.first() == Some(&b'+');
    while 0 < left {
        let Some(line) = lines.next().filter(|line| line.ends_with(b"\n")) else {
            return Ok(None);
        };
        bytes += line.len();
        left -= 1;
        match line[0] {
            b'$' => left += 1,
            // Each line of a transaction is followed by another, until the response to `EXEC`.
            b'+' => left += 1,
            b'-' => {
                status = REFUSED;
                left += usize::from(is_transaction && !line.starts_with(b"-EXECABORT"));
            }
            b'*' => {
                is_transaction = false;
                left += entries(line).ok_or(Malformed::Length)?;
            }
            b'0'..=b'9' => {}
            _ => return Err(Malformed::StatusLine),
        }
    }
    Ok(Some(Reply { status, head_bytes: 0, bytes, last: false }))
}

/// How many entries follow the line `*2`.
pub(crate) fn entries(line: &[u8]) -> Option<usize> {
    std::str::from_utf8(&line[1..]).ok()?.trim_end().parse().ok()
}
