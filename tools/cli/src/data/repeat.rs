//! `repeat`: applies saved lists of redactions and deletions to a restored server, as its operator.

use clap::{ArgGroup, Args};
use model::ids::{Micros, SessionId};
use model::life::Life;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::progress::Progress;
use crate::base::text::escaped;
use crate::client::delete::read;
use crate::client::redact::{Range, Receipt};
use crate::data::import::Target;
use crate::operate::ops::LocalServer;

const NO_TIME: &str = "the line needs `created_at` or `deleted_at`";

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("lists").required(true).multiple(true)))]
pub(crate) struct Repeat {
    /// The output of `delete` or `deletions`, or a receipt on each line; `-` for standard input.
    #[arg(long, value_name = "FILE", group = "lists")]
    deletions: Option<String>,
    /// The output of `redact` or `redactions`, or a receipt on each line; `-` for standard input.
    #[arg(long, value_name = "FILE", group = "lists")]
    redactions: Option<String>,
    #[command(flatten)]
    server: LocalServer,
}

/// A line of a list of deletions.
#[derive(Debug, Serialize, Deserialize)]
pub(super) struct Deletion {
    pub(super) id: String,
    created_at: Option<String>,
    deleted_at: Option<String>,
    /// Only a redaction has it.
    #[serde(skip_serializing)]
    ranges: Option<IgnoredAny>,
}

impl Deletion {
    pub(super) fn of(deletion: &model::ending::Deletion) -> Deletion {
        Deletion {
            id: deletion.session.as_str().to_owned(),
            created_at: Some(deletion.created_at.to_string()),
            deleted_at: Some(deletion.deleted_at.to_string()),
            ranges: None,
        }
    }

    pub(super) fn created_at(&self) -> Option<Micros> {
        time(self.created_at.as_ref()?).ok()
    }

    pub(super) fn deleted_at(&self) -> Option<Micros> {
        time(self.deleted_at.as_ref()?).ok()
    }

    /// Whether it is about the session with its id that was created at this time.
    pub(super) fn names(&self, created_at: Micros) -> bool {
        match self.created_at() {
            Some(own) => own.names(created_at),
            None => self.deleted_at().is_some_and(|deleted_at| created_at < deleted_at),
        }
    }

    fn check(&self) -> Result<(), Failure> {
        session(&self.id)?;
        let mut times = [&self.created_at, &self.deleted_at].into_iter().flatten().peekable();
        times.peek().ok_or_else(|| Failure::failed(NO_TIME))?;
        times.try_for_each(|text| time(text).map(drop))
    }
}

impl Repeat {
    /// Prints how many lines of the lists had each outcome.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let (deletions, redactions) =
            read_lists(self.deletions.as_slice(), self.redactions.as_slice())?;
        let (target, progress) =
            (Target::new(self.server.console()?, false), Progress::new("repeat"));
        let (mut redacted, mut deleted, mut missing, mut failed) = (0, 0, 0, 0);
        let mut count = |done: &mut u64, id: &str, outcome: Result<bool, Failure>| {
            match outcome {
                Ok(true) => *done += 1,
                Ok(false) => missing += 1,
                Err(failure) if target.failure().is_some() => return Err(failure),
                Err(failure) => {
                    failed += 1;
                    output::note(&escaped(&format!("{id}: {failure}")));
                }
            }
            progress.add(1, 0);
            Ok(())
        };
        // A redaction reaches the forks of a session only while the session exists.
        redactions.iter().try_for_each(|it| count(&mut redacted, &it.id, redact(&target, it)))?;
        deletions.iter().try_for_each(|it| count(&mut deleted, &it.id, delete(&target, it)))?;
        output::line(&format!("redacted={redacted} deleted={deleted} missing={missing}"))?;
        if failed == 0 { Ok(()) } else { Err(Failure::failed(format!("{failed} lines failed"))) }
    }
}

fn read_lists(
    deletions: &[String],
    redactions: &[String],
) -> Result<(Vec<Deletion>, Vec<Receipt>), Failure> {
    if deletions.iter().any(|file| redactions.contains(file)) {
        return Err(Failure::configuration("--deletions and --redactions need different files"));
    }
    let deletions: Vec<Deletion> = list(deletions, "a JSON object with an id")?;
    let redactions = list(redactions, "a receipt of redactions")?;
    if deletions.iter().any(|line| line.ranges.is_some()) {
        let why = "the file of --deletions has redactions; nothing was changed";
        return Err(Failure::configuration(why));
    }
    Ok((deletions, redactions))
}

/// Reads lists that are applied much later, so a line that would fail then is refused now.
pub(super) fn read_checked_lists(
    deletions: &[String],
    redactions: &[String],
) -> Result<(Vec<Deletion>, Vec<Receipt>), Failure> {
    let (deletions, redactions) = read_lists(deletions, redactions)?;
    let refuse = |list: &str, id: &str, why: Failure| {
        Failure::configuration(format!("session {id:?}: {why}; nothing was changed"))
            .of_option(list)
    };
    for line in &deletions {
        line.check().map_err(|why| refuse("deletions", &line.id, why))?;
    }
    for line in &redactions {
        let checked = session(&line.id).and_then(|_| time(&line.created_at));
        checked.map_err(|why| refuse("redactions", &line.id, why))?;
    }
    Ok((deletions, redactions))
}

fn list<T: DeserializeOwned>(files: &[String], what: &str) -> Result<Vec<T>, Failure> {
    let mut lines = Vec::new();
    for file in files {
        lines.extend(read::<T>(file, what)?);
    }
    Ok(lines)
}

/// Returns false if the server has none of the events.
pub(super) fn redact(target: &Target, receipt: &Receipt) -> Result<bool, Failure> {
    let life = Life { session: session(&receipt.id)?, created_at: time(&receipt.created_at)? };
    let found = target.find_all(&[receipt.id.as_str()])?.pop().flatten();
    let Some(found) = found.filter(|it| life.created_at.names(Micros(it.created_at))) else {
        return Ok(false);
    };
    if found.is_importing {
        return Err(Failure::failed("its import is incomplete; repeat the import first"));
    }
    let response = receipt.repeat(found.last_seq, |Range { from, to }, has_forks| {
        target.erase("redact", &life, &format!("&from={from}&to={to}&forks={has_forks}"))
    })?;
    let kept_by = response.as_ref().map(|response| &response["kept_by"]);
    if let Some(kept_by) = kept_by.filter(|kept_by| **kept_by != json!([])) {
        output::note(&escaped(&format!("redacted text of {} is kept by: {kept_by}", receipt.id)));
    }
    Ok(response.is_some())
}

/// Returns false if the server does not have the session. A later session with its id stays.
pub(super) fn delete(target: &Target, line: &Deletion) -> Result<bool, Failure> {
    let session = session(&line.id)?;
    let created_at = match (&line.created_at, &line.deleted_at) {
        (Some(created_at), _) => Some(time(created_at)?),
        // The response to a deletion has only this time.
        (None, Some(deleted_at)) => {
            let deleted_at = time(deleted_at)?;
            let found = target.find_all(&[line.id.as_str()])?.pop().flatten();
            found.map(|found| Micros(found.created_at)).filter(|at| *at < deleted_at)
        }
        (None, None) => return Err(Failure::failed(NO_TIME)),
    };
    let Some(created_at) = created_at else { return Ok(false) };
    Ok(target.erase("delete", &Life { session, created_at }, "")?.is_some())
}

fn session(id: &str) -> Result<SessionId, Failure> {
    SessionId::new(id).ok_or_else(|| Failure::failed("the id is empty"))
}

fn time(text: &str) -> Result<Micros, Failure> {
    text.parse().map_err(|why| Failure::failed(format!("cannot read the time {text:?}: {why}")))
}
