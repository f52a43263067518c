//! The reads of the `footprint` scenario: the newest messages and a full replay of a chat with long
//! answers, first from memory and then from disk.

use std::io::{Read, Write};
use std::path::PathBuf;
use std::time::{Duration, Instant};

use memchr::memmem;
use model::metric::Metric;
use serde_json::{Value, json};

use crate::client::blocking::Client;
use crate::hog::Hogs;
use crate::options::{Common, Footprint, Form};
use crate::report::{Figure, Report, Spread, Unit};
use crate::scenario::model_output::Answer;
use crate::scenario::stored::{Stored, flush};
use crate::scenario::{quotient, rounds};

const ANSWER_TOKENS: usize = 1_500;
/// The events of a turn beside its tokens: two messages, and the start and end of the run.
const OTHER_EVENTS: usize = 4;
const NEWEST: usize = 40;
/// How often a round reads the newest events. Its figure is the median.
const REPEATS: usize = 9;

/// Adds the times of reads to the report. The binaries take turns.
pub(super) fn measure(
    options: &Footprint,
    common: &Common,
    binaries: &[(String, PathBuf)],
    report: &mut Report,
) -> Result<(), String> {
    let mut chats = Vec::new();
    for (name, program) in binaries {
        let stored = Stored::start(program, &common.dir, 1)?;
        write(&stored, options.turns)?;
        chats.push((name, stored));
    }
    for (place, is_on_disk) in [("memory", false), ("disk", true)] {
        if is_on_disk {
            chats.iter().try_for_each(|(_, stored)| flush(&stored.target))?;
        }
        rounds(common, |_, background| {
            let _hogs = Hogs::start(background.hogs);
            for (name, stored) in &chats {
                let case = format!("{}, chat from {place}, {name}", background.name);
                report.add(&case, read(stored, options.turns)?);
            }
            Ok(())
        })?;
        for (name, stored) in &chats {
            let [blocks] = stored.metrics([Metric::ChunkReads])?;
            if is_on_disk != (0.0 < blocks) {
                report.note(format!("{name} read {blocks} blocks for the chat from {place}"));
            }
        }
    }
    Ok(())
}

/// Writes turns of a question, a run with the answer's tokens, and the whole answer.
fn write(stored: &Stored, turns: usize) -> Result<(), String> {
    let mut client = stored.client()?;
    let line = format!("POST /v1/sessions/{}/append", stored.target.session(0));
    let mut message = |role: &str, text: &str| {
        let event = json!({ "type": "message", "payload": { "role": role, "text": text } });
        client.send(&stored.target.request(&line, &event.to_string()))
    };
    for turn in 0..turns {
        let answer = Answer::new(Form::AiSdk, turn, ANSWER_TOKENS);
        message("user", "Could you explain that in more detail?")?;
        stored.pipe(0, Form::AiSdk, &answer)?;
        message("assistant", &answer.text)?;
    }
    Ok(())
}

fn read(stored: &Stored, turns: usize) -> Result<Vec<Figure>, String> {
    let mut pages = Pages { client: stored.client()?, stored, time: Duration::ZERO, requests: 0 };
    let mut figures = Vec::new();
    for (query, each_turn) in [("join=delta", OTHER_EVENTS + 1), ("types=message", 2)] {
        let mut times = Vec::new();
        for _ in 0..REPEATS {
            pages.newest(query, NEWEST.min(turns * each_turn))?;
            times.push(millis(pages.time));
        }
        let (name, times) = (format!("last={NEWEST}&{query}"), Spread::of(&times));
        figures.extend(times.map(|times| Figure::new(&name, Unit::Millis, times.median)));
        figures.push(Figure::count(format!("{name}, requests"), pages.requests));
    }
    let events = turns * (ANSWER_TOKENS + OTHER_EVENTS);
    pages.replay(events)?;
    figures.push(Figure::new("replay as pages", Unit::Millis, millis(pages.time)));
    figures.push(Figure::new("replay as a tail", Unit::Millis, millis(tail(stored, events)?)));
    Ok(figures)
}

/// Reads pages of the chat. Only the requests are timed, not the checks of their responses.
struct Pages<'a> {
    client: Client,
    stored: &'a Stored,
    /// The time and the requests of the latest read.
    time: Duration,
    requests: u64,
}

impl Pages<'_> {
    /// Reads the newest events, with further requests after a page that is short.
    fn newest(&mut self, query: &str, count: usize) -> Result<(), String> {
        (self.time, self.requests) = (Duration::ZERO, 0);
        let (mut missing, mut range) = (count, format!("last={NEWEST}"));
        loop {
            let page = self.page(&format!("{range}&{query}"))?;
            let page: Value = serde_json::from_slice(&page).map_err(|error| error.to_string())?;
            missing = missing.saturating_sub(page["events"].as_array().map_or(0, Vec::len));
            range = match page["previous_cursor"].as_u64() {
                _ if missing == 0 => return Ok(()),
                Some(before) => format!("before={before}&limit={missing}"),
                None => return Err(format!("{query}: {missing} of {count} events are missing")),
            };
        }
    }

    fn replay(&mut self, events: usize) -> Result<(), String> {
        (self.time, self.requests) = (Duration::ZERO, 0);
        let mut cursor = 0;
        while cursor < events {
            let page = self.page(&format!("cursor={cursor}&limit=1000"))?;
            match memmem::find_iter(&page, "\"seq\":").count() {
                0 => return Err(format!("a replay ended after {cursor} of {events} events")),
                count => cursor += count,
            }
        }
        Ok(())
    }

    fn page(&mut self, query: &str) -> Result<Vec<u8>, String> {
        let target = &self.stored.target;
        let line = format!("GET /v1/sessions/{}/events?{query}", target.session(0));
        let (request, began) = (target.request(&line, ""), Instant::now());
        let page = self.client.send(&request)?;
        self.time += began.elapsed();
        self.requests += 1;
        Ok(page)
    }
}

/// The time until a stream of server-sent events reaches the chat's last event.
fn tail(stored: &Stored, events: usize) -> Result<Duration, String> {
    let failed = |error| format!("the replay as a tail: {error}");
    let request = format!(
        "GET /v1/sessions/{}/tail?cursor=0 HTTP/1.1\r\nhost: bench\r\nconnection: close\r\n\
         accept: text/event-stream\r\n\r\n",
        stored.target.session(0)
    );
    let last = format!("id: {events}\n");
    let mut stream = stored.target.address.connect().map_err(failed)?;
    let (mut buffer, began) = (vec![0; 256 * 1024], Instant::now());
    stream.write_all(request.as_bytes()).map_err(failed)?;
    loop {
        let end = last.len() + stream.read(&mut buffer[last.len()..]).map_err(failed)?;
        if end == last.len() {
            return Err("the replay as a tail ended before the last event".to_owned());
        }
        if memmem::find(&buffer[..end], last.as_bytes()).is_some() {
            return Ok(began.elapsed());
        }
        // The line may be divided between two reads.
        buffer.copy_within(end - last.len()..end, 0);
    }
}

fn millis(time: Duration) -> f64 {
    quotient(time.as_nanos(), 1_000_000)
}
