//! `export`: prints all sessions of a stopped node, or of a copy of its directory, as JSON lines.
//! With an archive it also prints the events that have left the directory, and later ones.

mod directory;
mod later;

use std::collections::BTreeSet;
use std::path::PathBuf;

use archive::Redactions;
use clap::Args;
use model::ids::{Seq, ShardId};
use model::intent::is_private;
use node::storage::offline::OfflineDir;
use shard::Loss;
use shard::offline::StoredSession;

use crate::base::failure::Failure;
use crate::base::output::{self, Lines};
use crate::base::parallel;
use crate::base::progress::Progress;
use crate::base::text::escaped;
use crate::data::archive::ArchiveFlags;
use crate::data::export_format::{
    ArchivedSession, End, Export as Begin, FORMAT, GivenArchive, Line, Pieces, SessionLine,
    SessionState, configured_archive,
};
use crate::data::losses::Losses;
use directory::{Directory, Unreadable, damaged, evicted_seq, find, life_of, one_line};

/// Sessions that are looked up in the archive before the first of them is printed.
const SESSIONS_AHEAD: usize = 128;

#[derive(Debug, Args)]
pub(crate) struct Export {
    /// The data directory of a stopped node, or a backup.
    #[arg(value_name = "DIRECTORY")]
    dir: PathBuf,
    /// Export only this session. Repeat the flag for further ones.
    #[arg(long = "session", value_name = "ID")]
    sessions: Vec<String>,
    #[command(flatten)]
    archive: ArchiveFlags,
}

impl Export {
    /// Prints each session and its events.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let dir = OfflineDir::open(&self.dir)?;
        let archive = configured_archive(self.archive);
        let redacted = Redactions::by_life(archive.as_ref().map_or_else(Vec::new, |given| {
            given.browser.all_redactions().unwrap_or_else(|why| {
                output::note(&format!("cannot read the archive's redaction marks: {why}"));
                Vec::new()
            })
        }));
        let is_all = self.sessions.is_empty();
        let mut missing: BTreeSet<String> = self.sessions.into_iter().collect();
        let mut damaged_pages = BTreeSet::new();
        let mut out = Printer {
            lines: Lines::new(),
            progress: Progress::new("export"),
            sum: End::default(),
            left_out: 0,
            deleted: 0,
            losses: Losses::default(),
        };
        out.line(&Line::Export(Begin { format: FORMAT }))?;
        for number in 0..dir.manifest().placement.shards() {
            let mut shard = dir.shard(ShardId(number));
            for groups in shard.parts()? {
                let sessions = &shard.sessions(groups)?;
                let is_missed = |loss: &Loss| match &loss.session {
                    Some(id) => !is_private(id.as_str()) && (is_all || missing.remove(id.as_str())),
                    None => is_all,
                };
                out.losses.note_records(&shard, sessions.losses().filter(is_missed));
                let pages = sessions.losses().filter(|loss| loss.session.is_none());
                damaged_pages.extend(pages.map(|loss| shard.describe(&loss)));
                let (shard, archive, redacted) = (&mut shard, archive.as_ref(), &redacted);
                let mut from = Directory { shard, sessions, archive, redacted };
                let wanted = sessions.iter().filter(|session| {
                    let id = session.id.as_str();
                    !is_private(id) && (is_all || missing.remove(id))
                });
                for some in wanted.collect::<Vec<_>>().chunks(SESSIONS_AHEAD) {
                    for (session, archived) in some.iter().zip(look_up(archive, some)) {
                        out.session(&mut from, session, archived)?;
                    }
                }
            }
        }
        if !missing.is_empty() {
            damaged_pages.iter().for_each(|page| out.losses.note(page));
        }
        let End { sessions, events, .. } = out.sum;
        out.line(&Line::End(End { damaged: out.losses.count, ..out.sum }))?;
        out.lines.finish()?;
        output::note(&format!("exported {sessions} sessions with {events} events"));
        out.losses.finish()?;
        if !missing.is_empty() {
            let ids = Vec::from_iter(missing).join(", ");
            return Err(Failure::failed(format!("the directory has no session {ids}")));
        }
        // A session that was deleted since the backup is missed only if it was named.
        match out.left_out + if is_all { 0 } else { out.deleted } {
            0 => Ok(()),
            count => Err(Failure::failed(format!(
                "{count} sessions were not exported: some of their events are only in an archive"
            ))),
        }
    }
}

type Lookup<'a> = Result<Option<ArchivedSession<'a>>, String>;

/// Finds sessions in the archive concurrently, with the first of their evicted events.
fn look_up<'a>(
    archive: Option<&'a GivenArchive>,
    sessions: &[StoredSession<'_>],
) -> Vec<Lookup<'a>> {
    let Some(given) = archive else { return sessions.iter().map(|_| Ok(None)).collect() };
    let wanted: Vec<_> = sessions.iter().map(|it| (life_of(it), evicted_seq(it))).collect();
    parallel::map(&wanted, |(life, evicted)| {
        let mut found = find(given, life)?;
        found.iter_mut().for_each(|archived| archived.read_ahead(*evicted));
        Ok(found)
    })
}

struct Printer {
    lines: Lines,
    progress: Progress,
    sum: End,
    /// Sessions whose evicted events are not at hand.
    left_out: u64,
    /// Sessions whose evicted events were removed with their deletion.
    deleted: u64,
    losses: Losses,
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
        archived: Lookup<'_>,
    ) -> Result<(), Failure> {
        let note = |text: &str| output::note(&escaped(&format!("session {} {text}", session.id)));
        let alone =
            |why: String| note(&format!("is exported without the archive's later changes: {why}"));
        let mut own = SessionState {
            rest: session.state(),
            extras: session.extras(),
            ttl_from: session.ttl_from(),
            on_lost: session.on_lost(),
            record: session.record(),
        };
        if let Some(redactions) = from.redacted.get(&session.life()) {
            own.mask(redactions);
        }
        let archived = archived.map_err(alone).ok().flatten();
        let own_last = session.last_seq();
        let shared_seq = archived.as_ref().map_or(Seq(0), |it| it.last.min(own_last));
        let (mut pieces, mut shared) = (Pieces::default(), None);
        let read = from.events(session, archived.as_ref(), &mut |seq, json| {
            pieces.add(json);
            if seq == shared_seq {
                shared = Some(json.to_owned());
            }
            Ok(())
        });
        match read {
            Ok(()) => {}
            Err(Unreadable::Failed(failure)) => return Err(failure),
            Err(Unreadable::Damaged(why)) => {
                self.losses.note(&format!("session {} was not exported: {why}", session.id));
                return Ok(());
            }
            Err(Unreadable::Evicted(why)) => {
                note(&format!("was not exported: {why}"));
                self.left_out += 1;
                return Ok(());
            }
            Err(Unreadable::Deleted(at)) => {
                note(&format!(
                    "was not exported: it was deleted at {at}, with the events that only the \
                     archive had"
                ));
                self.deleted += 1;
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
        match from
            .events(session, archived.as_ref(), &mut |_, json| self.lines.line(json.as_bytes()))
        {
            Ok(()) => {}
            Err(Unreadable::Failed(failure)) => return Err(failure),
            Err(Unreadable::Evicted(why) | Unreadable::Damaged(why)) => return Err(lost(why)),
            Err(Unreadable::Deleted(_)) => return Err(lost("it was deleted meanwhile".to_owned())),
        }
        for event in archived.iter().flat_map(|archived| archived.events(own_last.next(), last)) {
            self.lines.line(one_line(&event.map_err(lost)?.1).as_bytes())?;
        }
        self.sum.sessions += 1;
        self.sum.events += last.0;
        self.progress.add(1, last.0);
        Ok(())
    }
}
