//! `export`: prints all sessions of a stopped node, or of a copy of its directory, as JSON lines.
//! With an archive it also prints the events that have left the directory, and later ones.

mod directory;
mod later;
mod restrictions;

use std::collections::BTreeSet;
use std::path::PathBuf;

use archive::Redactions;
use clap::Args;
use model::fork::BRIDGE_PREFIX;
use model::ids::{Micros, Seq};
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
use crate::data::shortfall::Shortfall;
use directory::{Directory, Unreadable, evicted_seq, find, life_of, one_line};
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

/// Takes the lines of an export.
pub(crate) type Sink<'a> = dyn FnMut(&str) -> Result<(), Failure> + 'a;

/// What an export has, and what it lacks.
#[derive(Debug, Default)]
pub(crate) struct Exported {
    sum: End,
    /// Sessions whose evicted events are not at hand.
    left_out: u64,
    /// Sessions whose evicted events were removed with their deletion.
    deleted: u64,
    /// Sessions that are marked as possibly incomplete.
    incomplete: u64,
    /// The named sessions that the directory lacks.
    missing: BTreeSet<String>,
    pub(crate) losses: Losses,
    pub(crate) shortfalls: Vec<Shortfall>,
}

impl Export {
    /// Prints each session and its events.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let dir = OfflineDir::open(&self.dir)?;
        let archive = configured_archive(self.archive);
        let is_all = self.sessions.is_empty();
        let (mut lines, progress) = (Lines::new(), Progress::new("export"));
        let print = &mut |line: &str| lines.line(line.as_bytes());
        let exported = write(&dir, archive.as_ref(), self.sessions, Some(&progress), print)?;
        lines.finish()?;

        let Exported { sum, left_out, deleted, incomplete, missing, losses, .. } = exported;
        output::note(&format!("exported {} sessions with {} events", sum.sessions, sum.events));
        if 0 < incomplete {
            output::note(&format!("{incomplete} of them are marked `possibly_incomplete`"));
        }
        losses.finish()?;
        if !missing.is_empty() {
            let ids = Vec::from_iter(missing).join(", ");
            return Err(Failure::failed(format!("the directory has no session {ids}")));
        }
        // A session that was deleted since the backup is missed only if it was named.
        match left_out + if is_all { 0 } else { deleted } {
            0 => Ok(()),
            count => Err(Failure::failed(format!(
                "{count} sessions were not exported: some of their events are only in an archive"
            ))),
        }
    }
}

/// Writes the export of the `named` sessions, or of all if none is named. It names each session
/// that it cannot write whole, and goes on.
///
/// # Errors
/// If `sink` fails, or the directory cannot be read for another reason than damage.
pub(crate) fn write<'a>(
    dir: &OfflineDir,
    archive: Option<&GivenArchive>,
    named: Vec<String>,
    progress: Option<&'a Progress>,
    sink: &'a mut Sink<'a>,
) -> Result<Exported, Failure> {
    let redacted = Redactions::by_incarnation(archive.map_or_else(Vec::new, |given| {
        given.browser.all_redactions().unwrap_or_else(|why| {
            output::note(&format!("cannot read the archive's redaction marks: {why}"));
            Vec::new()
        })
    }));
    let is_all = named.is_empty();
    let mut missing: BTreeSet<String> = named.into_iter().collect();
    let mut losses = Losses::default();
    let mut out = Printer { sink, progress, exported: Exported::default() };
    // The export of one chat may go to its user, who must not learn of other callers.
    let restrictions = is_all.then(|| restrictions::collect(dir, archive));
    let restrictions =
        restrictions.filter(|it| !it.is_empty()).map(|it| JsonBuf::of(&it.to_json()));
    out.line(&Line::Export(Begin { format: FORMAT, restrictions }))?;
    losses.read(dir, |losses, shard, sessions| {
        // An erasure reaches the forks of a deleted fork only through its bridge.
        let mut is_wanted = |id: &str| match is_private(id) {
            true => is_all && id.starts_with(BRIDGE_PREFIX),
            false => is_all || missing.remove(id),
        };
        losses.note_sessions(shard, sessions, &mut is_wanted);
        let mut from = Directory { shard, sessions, archive, redacted: &redacted };
        let wanted = sessions.iter().filter(|session| is_wanted(session.id.as_str()));
        for some in wanted.collect::<Vec<_>>().chunks(SESSIONS_AHEAD) {
            for (session, archived) in some.iter().zip(look_up(archive, some)) {
                out.session(&mut from, session, archived, losses)?;
            }
        }
        Ok(())
    })?;
    if is_all || !missing.is_empty() || 0 < losses.count + out.exported.incomplete {
        losses.note_unassigned();
    }
    out.line(&Line::End(End { damaged: losses.count, ..out.exported.sum }))?;
    Ok(Exported { missing, losses, ..out.exported })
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

struct Printer<'a> {
    sink: &'a mut Sink<'a>,
    progress: Option<&'a Progress>,
    exported: Exported,
}

impl Printer<'_> {
    fn lack(&mut self, session: &StoredSession<'_>, why: &str) {
        let (created_at, last) = (session.life().created_at, Some(session.last_seq()));
        let shortfall = Shortfall::new(session.id, created_at, last, why);
        let last_at = (session.last_seq() > Seq(0)).then(|| Micros(session.state().last_at));
        self.exported.shortfalls.push(Shortfall { last_at, ..shortfall });
    }

    fn line(&mut self, line: &Line) -> Result<(), Failure> {
        let text = serde_json::to_string(line);
        let text = text.map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
        (self.sink)(&one_line(&text))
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
            redacted: session.redacted_events(),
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
                self.exported.left_out += 1;
                self.lack(session, &why);
                return Ok(());
            }
            Err(Unreadable::Deleted(at)) => {
                note(&format!(
                    "was not exported: it was deleted at {at}, with the events that only the \
                     archive had"
                ));
                self.exported.deleted += 1;
                return Ok(());
            }
        }
        let later = archived.as_ref().and_then(|archived| {
            let (shared, redacted) = (shared.as_deref(), session.redacted());
            later::with_later(&own, &pieces, shared, archived, redacted).map_err(alone).ok()?
        });
        let (state, pieces) = later.unwrap_or((own, pieces));
        let last = state.last_seq();
        let id = session.id;
        if let Some(why) = damage {
            // The archive may have supplied the rest.
            if last < session.last_seq() {
                self.lack(session, &why);
            }
            if last == Seq(0) {
                losses.note_known(&format!("session {id} was not exported: {why}"));
                return Ok(());
            }
            let place = format!("session {id} has a damaged block after event {own_last}: {why}");
            losses.note_known(&place);
        }
        let mut line = match SessionLine::new(state, pieces) {
            Ok(line) => line,
            Err(why) => {
                losses.note_known(&format!("session {id} was not exported: {why}"));
                self.lack(session, &why);
                return Ok(());
            }
        };
        if last < session.last_seq() || from.sessions.may_be_incomplete(session) {
            note(&format!("is possibly incomplete: it is exported with {last} events"));
            line.possibly_incomplete = true;
            self.exported.incomplete += 1;
        }
        self.line(&Line::Session(Box::new(line)))?;
        let why = match self.events(from, session, archived.as_ref(), (own_last, last)) {
            Ok(()) => {
                self.exported.sum.sessions += 1;
                self.exported.sum.events += last.0;
                if let Some(progress) = self.progress {
                    progress.add(1, last.0);
                }
                return Ok(());
            }
            Err(Unreadable::Failed(failure)) => return Err(failure),
            Err(Unreadable::Evicted(why) | Unreadable::Damaged(why)) => why,
            Err(Unreadable::Deleted(_)) => "it was deleted meanwhile".to_owned(),
        };
        // An import skips a session whose events end early.
        losses.note_known(&format!("session {id} is truncated: {why}"));
        self.lack(session, &why);
        Ok(())
    }

    /// Writes the directory's events up to `own_last`, and then the archive's up to `last`.
    fn events(
        &mut self,
        from: &mut Directory<'_>,
        session: &StoredSession<'_>,
        archived: Option<&ArchivedSession<'_>>,
        (own_last, last): (Seq, Seq),
    ) -> Result<(), Unreadable> {
        from.events(session, own_last, archived, &mut |_, json| (self.sink)(json))?;
        for event in archived.iter().flat_map(|archived| archived.events(own_last.next(), last)) {
            let (seq, json) = event.map_err(Unreadable::Evicted)?;
            (self.sink)(&one_line(&masked(session.redacted(), seq, json)))?;
        }
        Ok(())
    }
}
