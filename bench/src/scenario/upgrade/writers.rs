//! The clients during an upgrade. They append to idle chats and to new ones, and retry at the next
//! node until a request is acknowledged.

use std::sync::atomic::{AtomicBool, AtomicU64, Ordering};
use std::thread;
use std::time::{Duration, Instant};

use serde_json::Value;

use super::contents::{Appended, LATER};
use crate::address::Address;
use crate::client::blocking::Client;
use crate::load::Verdict;
use crate::report::{Figure, Latencies};
use crate::request::Target;

const CLIENTS: usize = 8;
/// The pause after each attempt.
const PAUSE: Duration = Duration::from_millis(10);
/// The timeout of a request with all its retries.
const TIMEOUT: Duration = Duration::from_secs(120);
/// One in so many appends goes to a new chat.
const NEW_EVERY: usize = 10;
/// A prime, which spreads consecutive appends over the old chats.
const STRIDE: usize = 7_919;

pub(super) struct Writers {
    target: Target,
    nodes: Vec<Address>,
    chats: usize,
    acknowledged: Vec<Appended>,
}

struct Writer<'a> {
    all: &'a Writers,
    node: usize,
    connection: Option<Client>,
    latencies: Latencies,
    retries: u64,
    acknowledged: Vec<Appended>,
}

impl Writers {
    pub(super) fn new(target: Target, nodes: Vec<Address>, chats: usize) -> Writers {
        Writers { target, nodes, chats, acknowledged: Vec::new() }
    }

    pub(super) fn acknowledged(&self) -> &[Appended] {
        &self.acknowledged
    }

    /// Runs some work while the clients append. A latency includes the retries of its append.
    pub(super) fn beside(
        &mut self,
        work: impl FnOnce() -> Result<Vec<Figure>, String>,
    ) -> Result<Vec<Figure>, String> {
        let (is_over, next) =
            (AtomicBool::new(false), AtomicU64::new(self.acknowledged.len() as u64));
        let write = |node| {
            let mut writer = Writer::new(self, node);
            while !is_over.load(Ordering::Relaxed) {
                writer.append(next.fetch_add(1, Ordering::Relaxed))?;
                thread::sleep(PAUSE);
            }
            Ok::<_, String>((writer.latencies, writer.retries, writer.acknowledged))
        };
        let (figures, results) = thread::scope(|scope| {
            let writers: Vec<_> = (0..CLIENTS).map(|it| scope.spawn(move || write(it))).collect();
            let figures = work();
            is_over.store(true, Ordering::Relaxed);
            (figures, writers.into_iter().map(|writer| writer.join()).collect::<Vec<_>>())
        });
        let (mut figures, mut latencies, mut retries) = (figures?, Latencies::default(), 0);
        for result in results {
            let result = result.map_err(|_| "an appending client has failed")??;
            latencies.merge(&result.0);
            retries += result.1;
            self.acknowledged.extend(result.2);
        }
        figures.push(Figure::count("appends", latencies.count()));
        figures.push(Figure::count("retries", retries));
        figures.extend(latencies.figures("append "));
        Ok(figures)
    }
}

impl Writer<'_> {
    fn new(all: &Writers, node: usize) -> Writer<'_> {
        let (latencies, acknowledged) = (Latencies::default(), Vec::new());
        Writer { all, node, connection: None, latencies, retries: 0, acknowledged }
    }

    fn append(&mut self, number: u64) -> Result<(), String> {
        let Writers { target, chats, .. } = self.all;
        let place = usize::try_from(number).expect("each append is kept in memory");
        let chat = if place % NEW_EVERY == 0 { chats + place } else { place * STRIDE % chats };
        let session = target.session(chat);
        if *chats <= chat {
            // A conflict means that an earlier attempt has created the chat.
            self.send(&target.create_chat(chat), &[201, 409])?;
        }
        let body = format!(
            r#"{{"type":"{LATER}","payload":{{"number":{number}}},"producer_id":"{LATER}-{number}","producer_seq":1}}"#
        );
        let request = target.request(&format!("POST /v1/sessions/{session}/append"), &body);
        let began = Instant::now();
        let response = self.send(&request, &[201])?;
        self.latencies.record(began.elapsed());
        let response: Value = serde_json::from_slice(&response).map_err(|it| it.to_string())?;
        let seq = response["seq"].as_u64().ok_or_else(|| format!("{response} has no seq"))?;
        self.acknowledged.push(Appended { session, seq, number });
        Ok(())
    }

    fn send(&mut self, request: &[u8], expected: &[u16]) -> Result<Vec<u8>, String> {
        let began = Instant::now();
        loop {
            let address = self.all.nodes[self.node % self.all.nodes.len()];
            let connection = self.connection.take().map_or_else(|| Client::connect(address), Ok);
            let (reason, may_retry) =
                match connection.and_then(|mut it| Ok((it.exchange(request)?, it))) {
                    Ok(((status, body), connection)) if expected.contains(&status) => {
                        self.connection = Some(connection);
                        return Ok(body);
                    }
                    Ok(((status, body), _)) => {
                        let reason = format!("{status} {}", String::from_utf8_lossy(&body));
                        (reason, Verdict::of(status) == Verdict::Refused)
                    }
                    Err(reason) => (reason, true),
                };
            if !may_retry || TIMEOUT < began.elapsed() {
                let request = String::from_utf8_lossy(request);
                return Err(format!("{}: {reason}", request.lines().next().unwrap_or_default()));
            }
            self.node += 1;
            self.retries += 1;
            thread::sleep(PAUSE);
        }
    }
}
