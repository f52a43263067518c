//! `redact --actor`: erases one actor from a session and its forks.
//!
//! The command reads all events and compares their actors itself. A node that ignored a filter
//! would return everybody's events, and all of them would be redacted.
//!
//! A repeated command finds what an interrupted one has left: forks lose their events before their
//! sources, and each session loses its newest events first, so copies go before their originals.

use std::collections::HashSet;
use std::{mem, thread};

use model::error::Code;
use model::ids::{Micros, Seq};
use model::json::Json;
use model::limits::{LIST_LIMIT_MAX, PAGE_LIMIT_MAX, REDACTED_RANGES_MAX};
use model::redaction::{EVENTS_REDACTED, Ranges};
use serde::Deserialize;
use serde::de::DeserializeOwned;

use super::selection::Selection;
use super::{Range, Receipt, Redact, is_archive, print_receipt};
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::progress::Progress;
use crate::client::list;
use crate::client::pipe::Retries;
use crate::client::remote::{Client, ServerReply, escape, unclear};

/// How often a session may get new events of the actor while the command redacts it.
const ROUNDS_MAX: usize = 8;

pub(super) struct Erasure<'a> {
    command: &'a Redact,
    client: &'a Client,
    actor: &'a str,
    progress: Progress,
}

/// The named session, or one of its forks.
struct Member<'a> {
    row: Row,
    selection: Selection<'a>,
}

#[derive(Deserialize)]
struct Row {
    id: String,
    created_at: String,
    run: Option<Position>,
    forked_from: Option<Position>,
}

#[derive(Deserialize)]
struct Position {
    seq: u64,
}

#[derive(Deserialize)]
struct Page<'a> {
    #[serde(borrow)]
    events: Vec<Json<'a>>,
    next_cursor: Option<u64>,
}

impl<'a> Erasure<'a> {
    pub(super) fn new(command: &'a Redact, client: &'a Client, actor: &'a str) -> Erasure<'a> {
        Erasure { command, client, actor, progress: Progress::new("redact") }
    }

    /// Prints the receipts of the forks, and then that of the session.
    pub(super) fn run(&self, id: &str) -> Result<(), Failure> {
        let actor = self.actor;
        let row = parse(self.get(&["sessions", id], "")?)?;
        let root = self.plan(row, Selection::new(actor))?;
        let mut family = vec![root.ok_or_else(|| ended(id))?];
        if self.command.has_forks() {
            self.add_listed_forks(&mut family, 0)?;
            let listed_count = family.len();
            self.add_keepers(&mut family)?;
            self.add_listed_forks(&mut family, listed_count)?;
        }

        if family.iter().all(|member| member.selection.ranges.is_empty()) {
            output::note(&format!("{id} has no event of {actor}"));
        }
        let mut root = family.remove(0);
        // A fork is younger than its source.
        family.sort_by(|one, other| other.row.created_at.cmp(&one.row.created_at));
        for fork in family.iter_mut().filter(|fork| !fork.selection.ranges.is_empty()) {
            self.redact_member(fork)?;
        }
        if !self.redact_member(&mut root)? {
            return Err(ended(id));
        }

        // An earlier receipt would name the fork's source as a keeper of the text.
        family.iter().try_for_each(|fork| self.report_fork(fork))?;
        print_receipt(id, &self.receipt(&root.row)?.success()?)?;
        output::note(&format!(
            "other writers' quotations of {actor} remain, as do the title and metadata of {id}"
        ));
        Ok(())
    }

    /// A fork that needed no change has a receipt too: an interrupted command may have changed it.
    fn report_fork(&self, Member { row, selection }: &Member<'_>) -> Result<(), Failure> {
        let reply = self.receipt(row)?;
        if has_ended(&reply) {
            return Ok(());
        }
        let (fork, count, actor) = (&row.id, selection.kept_count, self.actor);
        print_receipt(fork, &reply.success()?)?;
        if count > 0 {
            output::note(&format!(
                "the fork {fork} keeps {count} events that {actor} wrote there; \
                 `starcite redact {fork} --actor {actor}` erases them"
            ));
        }
        Ok(())
    }

    /// Reads a session, and checks that it can lose the events. `None` if it has ended.
    fn plan(&self, row: Row, selection: Selection<'a>) -> Result<Option<Member<'a>>, Failure> {
        let mut member = Member { row, selection };
        if !self.read(&mut member, None)? {
            return Ok(None);
        }
        self.progress.add(1, 0);
        let (Member { row, selection }, actor) = (&member, self.actor);
        if selection.ranges.is_empty() {
            return Ok(Some(member));
        }

        if row.run.as_ref().is_some_and(|run| selection.is_written_by(Seq(run.seq))) {
            let id = &row.id;
            let why =
                format!("a run of {actor} is active in {id}; stop it, and repeat the command");
            return Err(Failure::failed(why));
        }
        let receipt: Receipt = parse(self.receipt(row)?)?;
        if !fits(&receipt, selection) {
            let (id, count) = (&row.id, selection.ranges.len());
            return Err(Failure::failed(format!(
                "the {count} ranges of {actor} would take {id} beyond its limit of \
                 {REDACTED_RANGES_MAX} redacted ranges; redact a wider range, or delete the session"
            )));
        }
        Ok(Some(member))
    }

    /// Adds the forks of the members from `first` on, and their forks.
    fn add_listed_forks(&self, family: &mut Vec<Member<'a>>, first: usize) -> Result<(), Failure> {
        let mut known: HashSet<String> = family.iter().map(|it| it.row.id.clone()).collect();
        let mut index = first;
        while let Some(source) = family.get(index) {
            let mut forks = Vec::new();
            for row in self.list_forks(&source.row.id)? {
                if known.insert(row.id.clone()) {
                    forks.extend(self.plan_fork(source, row)?);
                }
            }
            family.append(&mut forks);
            index += 1;
        }
        Ok(())
    }

    /// Adds the forks that no list leads to, because their source was deleted or the token cannot
    /// list. Only a receipt names them, and only while they show a redacted event.
    fn add_keepers(&self, family: &mut Vec<Member<'a>>) -> Result<(), Failure> {
        let root = &family[0];
        // A repeated command could not find these without the probed message.
        for range in newest_first(&root.selection.probe_dependents) {
            self.redact(&root.row, range, "false")?.success()?;
        }
        let receipt: Receipt = parse(match root.selection.probe {
            Some(seq) => self.redact(&root.row, (seq, seq), "false")?,
            None => self.receipt(&root.row)?,
        })?;
        let known: HashSet<&str> = family.iter().map(|it| it.row.id.as_str()).collect();

        let mut forks = Vec::new();
        for id in receipt.kept_by.iter().filter(|id| !is_archive(id) && !known.contains(&***id)) {
            let reply = self.get(&["sessions", id], "")?;
            // The server refuses to redact the source of a fork that the token does not reach.
            if reply.status != 403 && !has_ended(&reply) {
                forks.extend(self.plan_fork(root, parse(reply)?)?);
            }
        }
        family.append(&mut forks);
        Ok(())
    }

    /// `None` also for an older session. A receipt names the sources of a fork too, and a list the
    /// forks of an earlier session with the same id.
    fn plan_fork(&self, source: &Member<'a>, row: Row) -> Result<Option<Member<'a>>, Failure> {
        let created_at = |row: &Row| row.created_at.parse::<Micros>().map_err(Failure::failed);
        let is_younger = created_at(&row)? > created_at(&source.row)?;
        match row.forked_from.as_ref().filter(|_| is_younger).map(|origin| Seq(origin.seq)) {
            Some(seq) => self.plan(row, source.selection.of_fork(seq)),
            None => Ok(None),
        }
    }

    fn list_forks(&self, id: &str) -> Result<Vec<Row>, Failure> {
        let query = format!("?forked_from={}&archived=all&limit={LIST_LIMIT_MAX}", escape(id));
        let (mut rows, mut cursor) = (Vec::new(), String::new());
        loop {
            let reply = self.get(&["sessions"], &format!("{query}{cursor}"))?;
            if reply.status == 403 {
                return Ok(rows);
            }
            let page: list::Page<Row> = parse(reply)?;
            rows.extend(page.sessions);
            let Some(next) = page.next_cursor else { return Ok(rows) };
            cursor = format!("&cursor={}", escape(&next));
        }
    }

    /// Redacts the selected events, and those that arrive meanwhile. Returns false if the session
    /// has ended.
    fn redact_member(&self, member: &mut Member<'_>) -> Result<bool, Failure> {
        let forks = self.command.has_forks().to_string();
        for _ in 0..ROUNDS_MAX {
            let ranges = mem::take(&mut member.selection.ranges);
            for range in newest_first(&ranges) {
                let reply = self.redact(&member.row, range, &forks)?;
                if has_ended(&reply) {
                    return Ok(false);
                }
                reply.success()?;
                self.progress.add(0, 0);
            }
            // These notices name the command's own token, which may be that of the actor.
            if !self.read(member, Some(EVENTS_REDACTED))? {
                return Ok(false);
            }
            if member.selection.ranges.is_empty() {
                return Ok(true);
            }
        }
        let (actor, id) = (self.actor, &member.row.id);
        Err(Failure::failed(format!("{actor} keeps writing to {id}; repeat the command later")))
    }

    /// Passes the unread events to the selection. Returns false if the session has ended.
    fn read(&self, member: &mut Member<'_>, skipped_type: Option<&str>) -> Result<bool, Failure> {
        let Member { row, selection } = member;
        let query = format!("?created_at={}&limit={PAGE_LIMIT_MAX}", escape(&row.created_at));
        let mut next_cursor = Some(selection.cursor.0);
        while let Some(cursor) = next_cursor {
            let path = ["sessions", &row.id, "events"];
            let reply = self.get(&path, &format!("{query}&cursor={cursor}"))?;
            if has_ended(&reply) {
                return Ok(false);
            }
            let text = reply.success()?;
            let page: Page<'_> = serde_json::from_str(&text).map_err(unclear)?;
            for event in &page.events {
                let event = event.as_object().unwrap_or_default();
                let seq = event.get("seq").and_then(|seq| seq.as_u64());
                let seq = seq.ok_or_else(|| unclear("an event has no seq"))?;
                let kind = event.get("type").copied().unwrap_or_default();
                if !skipped_type.is_some_and(|skipped| kind.is_str(skipped)) {
                    selection.add(Seq(seq), &event);
                }
            }
            self.progress.add(0, page.events.len() as u64);
            next_cursor = page.next_cursor;
        }
        Ok(true)
    }

    fn redact(&self, row: &Row, range: (Seq, Seq), forks: &str) -> Result<ServerReply, Failure> {
        let query = format!("forks={forks}&created_at={}", escape(&row.created_at));
        let range = Range { from: range.0.0, to: range.1.0 };
        retry(|| self.command.redact(self.client, &row.id, &query, range))
    }

    fn receipt(&self, row: &Row) -> Result<ServerReply, Failure> {
        self.get(&["redactions", &row.id], "")
    }

    fn get(&self, path: &[&str], query: &str) -> Result<ServerReply, Failure> {
        let url = self.command.server.v1(path)? + query;
        retry(|| self.client.get(&url))
    }
}

/// Whether the server will accept each range, in the order in which the command sends them.
fn fits(receipt: &Receipt, selection: &Selection<'_>) -> bool {
    let mut all: Ranges = receipt.ranges.iter().map(|it| (Seq(it.from), Seq(it.to))).collect();
    let probe = selection.probe.map(|seq| (seq, seq));
    let probed = newest_first(&selection.probe_dependents).chain(probe);
    probed.chain(newest_first(&selection.ranges)).all(|(from, to)| {
        all.add(from, to);
        all.len() <= REDACTED_RANGES_MAX
    })
}

fn newest_first(ranges: &Ranges) -> impl Iterator<Item = (Seq, Seq)> {
    Vec::from_iter(ranges.iter()).into_iter().rev()
}

/// The command sends up to thousands of requests, so a rate limit or an election must not end it.
fn retry(send: impl Fn() -> Result<ServerReply, Failure>) -> Result<ServerReply, Failure> {
    let mut retries = Retries::default();
    loop {
        let reply = send()?;
        match retries.next_pause().filter(|_| reply.is_transient()) {
            Some(pause) => thread::sleep(pause),
            None => return Ok(reply),
        }
    }
}

/// Whether the session is deleted, or is an unfinished copy. A redaction of its source deletes one.
fn has_ended(reply: &ServerReply) -> bool {
    let codes = [Code::SessionNotFound, Code::ResumeInvalidated, Code::SessionImporting];
    codes.into_iter().any(|code| reply.is(code))
}

fn ended(id: &str) -> Failure {
    Failure::failed(format!("{id} has been deleted, or is still being imported"))
}

fn parse<T: DeserializeOwned>(reply: ServerReply) -> Result<T, Failure> {
    serde_json::from_str(&reply.success()?).map_err(unclear)
}
