//! `export`: prints all sessions of a stopped node, or of a copy of its directory, as JSON lines.

use std::borrow::Cow;
use std::fmt::Display;
use std::path::PathBuf;

use clap::Args;
use model::error::Fatal;
use model::ids::{Seq, ShardId};
use model::intent::is_private;
use node::storage::offline::{OfflineDir, OfflineShard};
use shard::offline::{StoredSession, StoredSessions};

use crate::failure::Failure;
use crate::history::{End, Export as Begin, FORMAT, Line, Pieces, SessionLine};
use crate::output::{self, Lines};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// The data directory of a stopped node, or a backup.
    #[arg(value_name = "DIRECTORY")]
    dir: PathBuf,
}

impl Export {
    /// Prints each session and its events.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let dir = OfflineDir::open(&self.dir)?;
        let mut out = Printer { lines: Lines::new(), sum: End::default() };
        out.line(&Line::Export(Begin { format: FORMAT }))?;
        for number in 0..dir.manifest().placement.shards() {
            let mut shard = dir.shard(ShardId(number));
            for groups in shard.parts()? {
                let sessions = shard.sessions(groups)?;
                for session in sessions.iter().filter(|session| !is_private(session.id.as_str())) {
                    out.session(&mut shard, &sessions, &session)?;
                }
            }
        }
        let End { sessions, events } = out.sum;
        out.line(&Line::End(out.sum))?;
        out.lines.finish()?;
        output::note(&format!("exported {sessions} sessions with {events} events"));
        Ok(())
    }
}

struct Printer {
    lines: Lines,
    sum: End,
}

impl Printer {
    fn line(&mut self, line: &Line) -> Result<(), Failure> {
        let text = serde_json::to_vec(line);
        let text = text.map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
        self.lines.line(&text)
    }

    fn session(
        &mut self,
        shard: &mut OfflineShard,
        sessions: &StoredSessions,
        session: &StoredSession<'_>,
    ) -> Result<(), Failure> {
        let unreadable = |what: &dyn Display| unreadable(session, what);
        let mut pieces = Pieces::default();
        events(shard, sessions, session, &mut |json| {
            pieces.add(std::str::from_utf8(json).map_err(|error| unreadable(&error))?);
            Ok(())
        })?;
        let line = SessionLine::new(session.state(), session.extras(), pieces);
        let line = line.map_err(|error| unreadable(&error))?;
        self.line(&Line::Session(Box::new(line)))?;
        events(shard, sessions, session, &mut |json| self.lines.line(json))?;
        self.sum.sessions += 1;
        self.sum.events += session.last_seq().0;
        Ok(())
    }
}

/// Reads a session's events.
fn events(
    shard: &mut OfflineShard,
    sessions: &StoredSessions,
    session: &StoredSession<'_>,
    each: &mut dyn FnMut(&[u8]) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let missing =
        |seq| unreadable(session, &format_args!("event {seq} is missing in this directory"));
    let mut next = Seq(1);
    while next <= session.last_seq() {
        let (source, last) = sessions.source(session.id, next).ok_or_else(|| missing(next))?;
        let (recent, events) = source.recent();
        let extents = source.extents();
        let ends = extents.iter().skip(1).map(|next| next.first).chain([recent]);
        for (extent, end) in extents.iter().zip(ends).filter(|(extent, _)| extent.first <= last) {
            if let Some(archive) = extent.archive() {
                let what = format!("events from {} are only in archive {archive}", extent.first);
                let what = format!("{what}; use `starcite archive restore`");
                return Err(unreadable(session, &what));
            }
            for event in shard.block(source.id.as_str(), *extent)? {
                if event.seq == next && next < end && next <= last {
                    each(&one_line(&event.json))?;
                    next = next.next();
                }
            }
        }
        if next != recent.min(last.next()) {
            return Err(missing(next));
        }
        (next.0..=last.0).zip(events).try_for_each(|(_, json)| each(&one_line(json)))?;
        next = last.next();
    }
    Ok(())
}

/// An event without line breaks, which some payloads have between tokens.
fn one_line(json: &[u8]) -> Cow<'_, [u8]> {
    let is_break = |byte: &u8| matches!(byte, b'\n' | b'\r');
    if !json.iter().any(is_break) {
        return Cow::Borrowed(json);
    }
    json.iter().map(|byte| if is_break(byte) { b' ' } else { *byte }).collect()
}

fn unreadable(session: &StoredSession<'_>, what: &dyn Display) -> Failure {
    Failure::new(Fatal::Corruption, format!("session {}: {what}", session.id))
}
