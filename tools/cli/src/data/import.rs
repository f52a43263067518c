//! `import`: sends the sessions of an export, or chats in the plain form, to a running server or
//! cluster. Events that a session already has are compared, so an interrupted import can be
//! repeated.

mod chats;
mod cut_runs;
mod marks;
mod other_forms;
mod parts;
mod queue;
mod sender;
mod server_archive;
mod split;
mod target;
mod values;

use std::collections::hash_map::DefaultHasher;
use std::fs::File;
use std::hash::{Hash, Hasher};
use std::io::{self, BufRead, BufReader};
use std::path::PathBuf;
use std::thread;

use clap::Args;
use model::intent::Restrictions;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::parallel::join;
use crate::base::progress::Progress;
use crate::base::text::utf_8;
use crate::data::archive::ArchiveFlags;
use crate::data::export_format::configured_archive;
use crate::operate::ops::LocalServer;
use chats::Form;
pub(crate) use cut_runs::CutRuns;
pub(crate) use marks::Marks;
use parts::Parts;
use queue::{Batches, Queue};
pub(crate) use sender::{Sender, Sum};
pub(crate) use server_archive::{Ownership, ServerArchive};
pub(crate) use split::{Part, Splitter};
pub(crate) use target::Target;
use target::{Outcome, REQUESTS_MAX};
use values::Values;

/// Restores the suspensions and revocations of an export, before any of its sessions.
type Restrict<'a> = dyn Fn(Restrictions) -> Result<(), Failure> + 'a;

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
        let mut sum = Sum::default();
        let restrict = |mut restrictions: Restrictions| {
            if let Some(archive) = &archive {
                restrictions.merge(archive.restrictions().0.orders());
            }
            target.restrict(&restrictions)
        };
        let (read, senders) = thread::scope(|scope| {
            let (queues, senders): (Vec<Queue>, Vec<_>) = (0..REQUESTS_MAX)
                .map(|_| {
                    let (queue, batches) = Queue::new();
                    let sender = Sender::new(target, marks, progress, "imported");
                    (queue, scope.spawn(move || send_all(sender, batches)))
                })
                .unzip();
            let read = read_all(&self.files, target, &queues, &mut sum.invalid, &restrict);
            drop(queues);
            (read, senders.into_iter().map(join).collect::<Result<Vec<_>, Failure>>())
        });
        let mut cut_runs = CutRuns::default();
        // The failure of a sender is the cause if reading stopped early.
        for sender in senders? {
            sum.add(sender.sum);
            cut_runs.append(sender.cut_runs);
        }
        output::line(&sum.to_string())?;
        // What was not read may continue the runs. The repeated import ends them.
        read?;
        match cut_runs.end(target, archive.as_ref().map(|given| &given.browser), 0)? {
            0 => {}
            count => output::note(&format!("{count} runs were cut off, and ended as lost")),
        }
        sum.complete()
    }
}

fn send_all(mut sender: Sender<'_>, batches: Batches) -> Result<Sender<'_>, Failure> {
    for parts in batches {
        sender.send_batch(parts)?;
    }
    Ok(sender)
}

/// Distributes the parts of all files to the senders, and counts the invalid lines of chats.
fn read_all(
    files: &[PathBuf],
    target: &Target,
    queues: &[Queue],
    invalid: &mut u64,
    restrict: &Restrict<'_>,
) -> Result<(), Failure> {
    let mut give = |part: Part| {
        let mut hasher = DefaultHasher::new();
        part.session().as_str().hash(&mut hasher);
        // One sender gets all parts of a session, since they must be sent in order.
        let queue = hasher.finish() % queues.len() as u64;
        queues[usize::try_from(queue).expect("there are few")].push(part)
    };
    if files.is_empty() {
        let input = io::stdin().lock();
        return read_any("standard input", input, target, invalid, restrict, &mut give);
    }
    // A later export may have what a damaged one lacks.
    let mut last_failure: Option<Failure> = None;
    for path in files {
        let name = path.display().to_string();
        let outcome = File::open(path)
            .map_err(|error| Failure::failed(format!("cannot read {name}: {error}")))
            .and_then(|file| {
                read_any(&name, BufReader::new(file), target, invalid, restrict, &mut give)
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
    invalid: &mut u64,
    restrict: &Restrict<'_>,
    give: &mut impl FnMut(Part) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let detected = utf_8(input).and_then(chats::detect);
    match detected.map_err(|error| Failure::failed(format!("{name}: {error}")))? {
        (Form::Export, input) => read(name, input, restrict, give),
        (Form::Chats, input) => chats::read(name, input, target, invalid, give),
    }
}

/// Reads one export to its end.
///
/// # Errors
/// If the export is malformed, with the position.
pub(crate) fn read(
    name: &str,
    input: impl BufRead,
    restrict: &Restrict<'_>,
    give: &mut impl FnMut(Part) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let input = utf_8(input).map_err(|error| Failure::failed(format!("{name}: {error}")))?;
    let (mut values, mut parts) = (Values::new(name, input), Parts::default());
    while let Some(text) = values.next()? {
        let taken = parts.line(text);
        taken.map_err(|what| values.wrong(what))?;
        if let Some(restrictions) = parts.restrictions.take() {
            restrict(restrictions)?;
        }
        while let Some(part) = parts.take() {
            give(part)?;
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
