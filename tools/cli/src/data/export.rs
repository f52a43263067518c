//! `export`: prints all sessions of a stopped node, or of a copy of its directory, as JSON lines.
//! With an archive it also prints the events that have left the directory, and later ones.

mod directory;
mod later;

use std::path::PathBuf;

use clap::Args;
use model::ids::{Seq, ShardId};
use model::intent::is_private;
use node::storage::offline::OfflineDir;
use shard::offline::StoredSession;

use crate::base::failure::Failure;
use crate::base::output::{self, Lines};
use crate::base::text::escaped;
use crate::data::archive::ArchiveFlags;
use crate::data::export_format::{
    ArchivedSession, End, Export as Begin, FORMAT, Line, Pieces, SessionLine, SessionState,
    configured_archive,
};
use directory::{Directory, GivenArchive, Unreadable, damaged, one_line};

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// The data directory of a stopped node, or a backup.
    #[arg(value_name = "DIRECTORY")]
    dir: PathBuf,
    #[command(flatten)]
    archive: ArchiveFlags,
}

impl Export {
    /// Prints each session and its events.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let dir = OfflineDir::open(&self.dir)?;
        let archive = configured_archive(self.archive);
        let archive = archive.map(|(browser, id)| GivenArchive { browser, id });
        let mut out = Printer { lines: Lines::new(), sum: End::default(), left_out: 0 };
        out.line(&Line::Export(Begin { format: FORMAT }))?;
        for number in 0..dir.manifest().placement.shards() {
            let mut shard = dir.shard(ShardId(number));
            for groups in shard.parts()? {
                let sessions = &shard.sessions(groups)?;
                let mut from = Directory { shard: &mut shard, sessions, archive: archive.as_ref() };
                for session in sessions.iter().filter(|session| !is_private(session.id.as_str())) {
                    out.session(&mut from, &session)?;
                }
            }
        }
        let End { sessions, events } = out.sum;
        out.line(&Line::End(out.sum))?;
        out.lines.finish()?;
        output::note(&format!("exported {sessions} sessions with {events} events"));
        match out.left_out {
            0 => Ok(()),
            count => Err(Failure::failed(format!(
                "{count} sessions were not exported: some of their events are only in an archive"
            ))),
        }
    }
}

struct Printer {
    lines: Lines,
    sum: End,
    /// Sessions whose evicted events are not at hand.
    left_out: u64,
}

impl Printer {
    fn line(&mut self, line: &Line) -> Result<(), Failure> {
        let text = serde_json::to_string(line);
        let text = text.map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
        self.lines.line(one_line(&text).as_bytes())
    }

    /// Reads the events twice, since their digests come first.
    fn session(
        &mut self,
        from: &mut Directory<'_>,
        session: &StoredSession<'_>,
    ) -> Result<(), Failure> {
        let note = |text: &str| output::note(&escaped(&format!("session {} {text}", session.id)));
        let alone =
            |why: String| note(&format!("is exported without the archive's later changes: {why}"));
        let own = SessionState {
            rest: session.state(),
            extras: session.extras(),
            ttl_from: session.ttl_from(),
            on_lost: session.on_lost(),
        };
        let archived = from.archive.and_then(|given| {
            ArchivedSession::find(&given.browser, &session.life()).map_err(alone).ok()?
        });
        let own_last = session.last_seq();
        let shared_seq = archived.as_ref().map_or(Seq(0), |it| it.last.min(own_last));
        let (mut pieces, mut shared) = (Pieces::default(), None);
        let read = from.events(session, &mut |seq, json| {
            pieces.add(json);
            if seq == shared_seq {
                shared = Some(json.to_owned());
            }
            Ok(())
        });
        match read {
            Ok(()) => {}
            Err(Unreadable::Failed(failure)) => return Err(failure),
            Err(Unreadable::Evicted(why)) => {
                note(&format!("was not exported: {why}"));
                self.left_out += 1;
                return Ok(());
            }
        }
        let later = archived.as_ref().and_then(|archived| {
            later::with_later(&own, &pieces, shared.as_deref(), archived).map_err(alone).ok()?
        });
        let (state, pieces) = later.unwrap_or((own, pieces));
        let last = state.last_seq();
        let line = SessionLine::new(state, pieces);
        let line = line.map_err(|error| damaged(session, &error.to_string()))?;
        self.line(&Line::Session(Box::new(line)))?;
        let lost =
            |why: String| Failure::failed(escaped(&format!("session {}: {why}", session.id)));
        match from.events(session, &mut |_, json| self.lines.line(json.as_bytes())) {
            Ok(()) => {}
            Err(Unreadable::Failed(failure)) => return Err(failure),
            Err(Unreadable::Evicted(why)) => return Err(lost(why)),
        }
        for event in archived.iter().flat_map(|archived| archived.events(own_last.next(), last)) {
            self.lines.line(one_line(&event.map_err(lost)?.1).as_bytes())?;
        }
        self.sum.sessions += 1;
        self.sum.events += last.0;
        Ok(())
    }
}
