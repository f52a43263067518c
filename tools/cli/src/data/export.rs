//! `export`: prints all sessions of a stopped node, or of a copy of its directory, as JSON lines.
//! With an archive it also prints the events that have left the directory, and later ones.

mod directory;
mod later;
mod restrictions;

use std::collections::BTreeSet;
use std::path::PathBuf;

use archive::Redactions;
use clap::Args;
use model::ids::Seq;
use model::intent::is_private;
use model::json::JsonBuf;
use node::storage::offline::OfflineDir;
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
use later::masked;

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
        let redacted =
            Redactions::by_incarnation(archive.as_ref().map_or_else(Vec::new, |given| {
                given.browser.all_redactions().unwrap_or_else(|why| {
                    output::note(&format!("cannot read the archive's redaction marks: {why}"));
                    Vec::new()
                })
            }));
        let is_all = self.sessions.is_empty();
        let mut missing: BTreeSet<String> = self.sessions.into_iter().collect();
        let mut losses = Losses::default();
        let mut out = Printer {
            lines: Lines::new(),
            progress: Progress::new("export"),
            sum: End::default(),
            left_out: 0,
            deleted: 0,
            incomplete: 0,
        };
        // The export of one chat may go to its user, who must not learn of other callers.
        let restrictions = is_all.then(|| restrictions::collect(&dir, archive.as_ref()));
        let restrictions =
            restrictions.filter(|it| !it.is_empty()).map(|it| JsonBuf::of(&it.to_json()));
        out.line(&Line::Export(Begin { format: FORMAT, restrictions }))?;
        losses.read(&dir, |losses, shard, sessions| {
            let mut is_wanted = |id: &str| !is_private(id) && (is_all || missing.remove(id));
            losses.note_sessions(shard, sessions, &mut is_wanted);
            let (archive, redacted) = (archive.as_ref(), &redacted);
            let mut from = Directory { shard, sessions, archive, redacted };
            let wanted = sessions.iter().filter(|session| is_wanted(session.id.as_str()));
            for some in wanted.collect::<Vec<_>>().chunks(SESSIONS_AHEAD) {
                for (session, archived) in some.iter().zip(look_up(archive, some)) {
                    out.session(&mut from, session, archived, losses)?;
                }
            }
            Ok(())
        })?;
        if is_all || !missing.is_empty() || 0 < losses.count + out.incomplete {
            losses.note_unassigned();
        }
        let End { sessions, events, .. } = out.sum;
        out.line(&Line::End(End { damaged: losses.count, ..out.sum }))?;
        out.lines.finish()?;
        output::note(&format!("exported {sessions} sessions with {events} events"));
        if 0 < out.incomplete {
            output::note(&format!("{} of them are marked `possibly_incomplete`", out.incomplete));
        }
        losses.finish()?;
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
    /// Sessions that are marked as possibly incomplete.
    incomplete: u64,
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
        losses: &mut Losses,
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
        let archived_last = archived.as_ref().map_or(Seq(0), |it| it.last);
        let (mut pieces, mut shared, mut own_last) = (Pieces::default(), None, Seq(0));
        let read = from.events(session, session.last_seq(), archived.as_ref(), &mut |seq, json| {
            pieces.add(json);
            own_last = seq;
            if seq <= archived_last {
                json.clone_into(shared.get_or_insert_with(String::new));
            }
            Ok(())
        });
        let mut damage = None;
        match read {
            Ok(()) => {}
            Err(Unreadable::Failed(failure)) => return Err(failure),
            Err(Unreadable::Damaged(why)) => {
                own.truncate(own_last);
                damage = Some(why);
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
            let (shared, redacted) = (shared.as_deref(), session.redacted());
            later::with_later(&own, &pieces, shared, archived, redacted).map_err(alone).ok()?
        });
        let (state, pieces) = later.unwrap_or((own, pieces));
        let last = state.last_seq();
        if let Some(why) = damage {
            let id = session.id;
            if last == Seq(0) {
                losses.note(&format!("session {id} was not exported: {why}"));
                return Ok(());
            }
            losses.note(&format!("session {id} has a damaged block after event {own_last}: {why}"));
        }
        let line = SessionLine::new(state, pieces);
        let mut line = line.map_err(|error| damaged(session, &error))?;
        if last < session.last_seq() || from.sessions.may_be_incomplete(session) {
            note(&format!("is possibly incomplete: it is exported with {last} events"));
            line.possibly_incomplete = true;
            self.incomplete += 1;
        }
        self.line(&Line::Session(Box::new(line)))?;
        let lost =
            |why: String| Failure::failed(escaped(&format!("session {}: {why}", session.id)));
        match from.events(session, own_last, archived.as_ref(), &mut |_, json| {
            self.lines.line(json.as_bytes())
        }) {
            Ok(()) => {}
            Err(Unreadable::Failed(failure)) => return Err(failure),
            Err(Unreadable::Evicted(why) | Unreadable::Damaged(why)) => return Err(lost(why)),
            Err(Unreadable::Deleted(_)) => return Err(lost("it was deleted meanwhile".to_owned())),
        }
        for event in archived.iter().flat_map(|archived| archived.events(own_last.next(), last)) {
            let (seq, json) = event.map_err(lost)?;
            self.lines.line(one_line(&masked(session.redacted(), seq, json)).as_bytes())?;
        }
        self.sum.sessions += 1;
        self.sum.events += last.0;
        self.progress.add(1, last.0);
        Ok(())
    }
}
