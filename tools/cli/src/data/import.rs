//! `import`: sends the sessions of an export, or chats in the plain form, to a running server or
//! cluster. Events that a session already has are compared, so an interrupted import can be
//! repeated.

mod chats;
mod cut_runs;
mod lineage;
mod marks;
mod other_forms;
mod parts;
mod queue;
mod sender;
mod server_archive;
mod split;
mod target;
mod values;

use std::collections::BTreeSet;
use std::collections::hash_map::DefaultHasher;
use std::fs::File;
use std::hash::{Hash, Hasher};
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::thread;

use clap::Args;
use model::ids::SessionId;
use model::intent::Restrictions;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::parallel::join;
use crate::base::progress::Progress;
use crate::base::text::utf_8;
use crate::data::archive::ArchiveFlags;
use crate::data::export_format::{GivenArchive, configured_archive};
use crate::operate::ops::LocalServer;
use chats::Form;
pub(crate) use cut_runs::CutRuns;
pub(crate) use lineage::{Descendant, Expired, Fork, ForkTree, Lineage, Named};
pub(crate) use marks::{Admission, Marks};
pub(crate) use parts::{Damaged, Parts};
use queue::{Batches, Queue};
pub(crate) use sender::{Sender, Sent};
pub(crate) use server_archive::{Ownership, ServerArchive};
pub(crate) use split::{Part, Splitter};
pub(crate) use target::Target;
use target::{Outcome, REQUESTS_MAX, Refused};
use values::Values;

/// Restores the suspensions and revocations of an export, before any of its sessions.
pub(crate) type Restrict<'a> = dyn Fn(Restrictions) -> Result<(), Failure> + 'a;

/// Takes the parts of sessions, each session's in order.
pub(crate) type Give<'a> = dyn FnMut(Part) -> Result<(), Failure> + 'a;

/// What an import has skipped of its inputs.
#[derive(Debug, Default)]
struct Skipped {
    /// Lines of chats that cannot be read.
    invalid: u64,
    /// Damaged places in exports.
    damaged: u64,
    first_damage: Option<String>,
    ids: BTreeSet<SessionId>,
}

#[derive(Debug, Args)]
pub(crate) struct Import {
    /// The output of `export`, or one chat a line; standard input if no file is named.
    #[arg(value_name = "FILE")]
    files: Vec<PathBuf>,
    /// Import deleted sessions too. By default, sessions that were deleted in the last 30 days stay
    /// deleted, if the server remembers the deletion or the archive has a mark of it.
    #[arg(long)]
    deleted: bool,
    #[command(flatten)]
    server: LocalServer,
    #[command(flatten)]
    archive: ArchiveFlags,
}

impl Import {
    /// Sends all sessions, ends the runs that they cut through, and prints the result.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let target = &Target::new(self.server.console()?, self.deleted);
        let archive = configured_archive(self.archive);
        let (marks, progress) = (&Marks::of_import(archive.as_ref()), &Progress::new("import"));
        let restrict = |restrictions| restrict(target, archive.as_ref(), restrictions);
        let mut skipped = Skipped::default();
        let (Sent { mut sum, mut cut_runs, .. }, read) = send(target, marks, progress, |give| {
            read_all(&self.files, target, &mut skipped, &restrict, give)
        })?;
        sum.invalid = skipped.invalid;
        output::line(&sum.to_string())?;
        // What was not read may continue the runs. The repeated import ends them.
        read?;
        cut_runs.retain(|session| !skipped.ids.contains(session));
        match cut_runs.end(target, archive.as_ref().map(|given| &given.browser), 0)? {
            0 => {}
            count => output::note(&format!("{count} runs were cut off, and ended as lost")),
        }
        skipped.complete()?;
        sum.complete()
    }
}

impl Skipped {
    fn note(&mut self, session: Option<SessionId>, damage: String) {
        output::note(&format!("{damage}; the import goes on with the next session"));
        self.damaged += 1;
        self.first_damage.get_or_insert(damage);
        self.ids.extend(session);
    }

    /// # Errors
    /// If a session was damaged.
    fn complete(&self) -> Result<(), Failure> {
        let Some(first) = &self.first_damage else { return Ok(()) };
        let count = self.damaged;
        Err(Failure::failed(format!(
            "skipped the sessions of {count} damaged places; the first: {first}"
        )))
    }
}

/// Restores the suspensions and revocations of an export, and those of the archive.
pub(crate) fn restrict(
    target: &Target,
    archive: Option<&GivenArchive>,
    mut restrictions: Restrictions,
) -> Result<(), Failure> {
    if let Some(archive) = archive {
        restrictions.merge(archive.restrictions().0.orders());
    }
    target.restrict(&restrictions)
}

/// Sends the parts that `read` gives, on several threads. Also returns the result of `read`.
///
/// # Errors
/// If the server takes no requests, which is then the reason why `read` has stopped.
pub(crate) fn send<T>(
    target: &Target,
    marks: &Marks<'_>,
    progress: &Progress,
    read: impl FnOnce(&mut Give<'_>) -> T,
) -> Result<(Sent, T), Failure> {
    thread::scope(|scope| {
        let (queues, senders): (Vec<Queue>, Vec<_>) = (0..REQUESTS_MAX)
            .map(|_| {
                let (queue, batches) = Queue::new();
                let sender = Sender::new(target, marks, progress, "imported");
                (queue, scope.spawn(move || send_all(sender, batches)))
            })
            .unzip();
        let read = read(&mut |part: Part| {
            let mut hasher = DefaultHasher::new();
            part.session().as_str().hash(&mut hasher);
            // One sender gets all parts of a session, since they must be sent in order.
            let queue = hasher.finish() % queues.len() as u64;
            queues[usize::try_from(queue).expect("there are few")].push(part)
        });
        drop(queues);

        let mut sent = Sent::default();
        for sender in senders {
            sent.add(join(sender)?);
        }
        Ok((sent, read))
    })
}

fn send_all(mut sender: Sender<'_>, batches: Batches) -> Result<Sent, Failure> {
    for parts in batches {
        sender.send_batch(parts)?;
    }
    Ok(sender.sent)
}

/// Reads all files, or else standard input.
fn read_all(
    files: &[PathBuf],
    target: &Target,
    skipped: &mut Skipped,
    restrict: &Restrict<'_>,
    mut give: &mut Give<'_>,
) -> Result<(), Failure> {
    if files.is_empty() {
        let input = io::stdin().lock();
        return read_any("standard input", input, target, skipped, restrict, &mut give);
    }
    // A later export may have what a damaged one lacks.
    let mut last_failure: Option<Failure> = None;
    for path in files {
        let name = path.display().to_string();
        let outcome = File::open(path)
            .map_err(|error| Failure::failed(format!("cannot read {name}: {error}")))
            .and_then(|file| {
                read_any(&name, BufReader::new(file), target, skipped, restrict, &mut give)
            });
        if let Err(failure) = outcome
            && let Some(earlier) = last_failure.replace(failure)
        {
            output::note(&earlier.to_string());
        }
    }
    last_failure.map_or(Ok(()), Err)
}

/// Reads an input of either form to its end.
fn read_any(
    name: &str,
    input: impl BufRead,
    target: &Target,
    skipped: &mut Skipped,
    restrict: &Restrict<'_>,
    give: &mut impl FnMut(Part) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let detected = utf_8(input).and_then(chats::detect);
    match detected.map_err(|error| Failure::failed(format!("{name}: {error}")))? {
        (Form::Export, input) => {
            read(name, input, &mut |id, damage| skipped.note(id, damage), restrict, give)
        }
        (Form::Chats, input) => chats::read(name, input, target, &mut skipped.invalid, give),
    }
}

/// Reads one export to its end. `skip` gets each damaged place, and its session if that is known.
///
/// # Errors
/// If the input is no export or not a whole one, with the position.
pub(crate) fn read(
    name: &str,
    input: impl BufRead,
    skip: &mut impl FnMut(Option<SessionId>, String),
    restrict: &Restrict<'_>,
    give: &mut impl FnMut(Part) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let input = utf_8(input).map_err(|error| Failure::failed(format!("{name}: {error}")))?;
    let (mut values, mut parts) = (Values::new(name, input), Parts::default());
    while let Some(value) = values.next()? {
        match value {
            Ok(text) => {
                let taken = parts.line(text);
                taken.map_err(|what| values.wrong(what))?;
                for Damaged { session, why } in parts.pass_on(restrict, give)? {
                    skip(session, values.wrong(why).to_string());
                }
            }
            Err(failure) if parts.is_within_export() => {
                parts.skip(failure.to_string());
                for Damaged { session, why } in parts.pass_on(restrict, give)? {
                    let whose = session.as_ref().map(|id| format!(", in session {id}"));
                    skip(session, why + &whose.unwrap_or_default());
                }
            }
            Err(failure) => return Err(failure),
        }
    }
    parts.end().map_err(|what| Failure::failed(format!("{name}: {what}")))?;
    if parts.is_unproven() {
        output::note(&format!(
            "{name} was rewritten by another program, and comes from a version whose exports have no digests: if that program rounded numbers, the rounded values were imported"
        ));
    }
    Ok(())
}
