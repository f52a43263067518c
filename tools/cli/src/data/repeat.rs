//! `repeat`: applies saved lists of redactions and deletions to a restored server, as its operator.

use clap::{ArgGroup, Args};
use model::error::Fatal;
use model::ids::{Micros, SessionId};
use model::life::Life;
use net::PositionQuery;
use serde::Deserialize;
use serde::de::{DeserializeOwned, IgnoredAny};
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::progress::Progress;
use crate::base::text::escaped;
use crate::client::delete::read;
use crate::client::redact::{Range, Receipt};
use crate::data::import::Target;
use crate::operate::ops::LocalServer;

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
#[derive(Deserialize)]
struct Deletion {
    id: String,
    created_at: Option<String>,
    deleted_at: Option<String>,
    /// Only a redaction has it.
    ranges: Option<IgnoredAny>,
}

impl Repeat {
    /// Prints how many lines of the lists had each outcome.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let refuse = |why: &str| Err(Failure::new(Fatal::Configuration, why));
        if self.deletions == self.redactions {
            return refuse("--deletions and --redactions need different files");
        }
        let deletions: Vec<Deletion> = list(self.deletions, "a JSON object with an id")?;
        let redactions: Vec<Receipt> = list(self.redactions, "a receipt of redactions")?;
        if deletions.iter().any(|line| line.ranges.is_some()) {
            return refuse("the file of --deletions has redactions; nothing was changed");
        }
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

fn list<T: DeserializeOwned>(file: Option<String>, what: &str) -> Result<Vec<T>, Failure> {
    file.map_or(Ok(Vec::new()), |file| read(&file, what))
}

/// Returns false if the server has none of the events.
fn redact(target: &Target, receipt: &Receipt) -> Result<bool, Failure> {
    let life = Life { session: session(&receipt.id)?, created_at: time(&receipt.created_at)? };
    let Some(found) = target.find(&life.session, life.created_at)? else { return Ok(false) };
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
fn delete(target: &Target, line: &Deletion) -> Result<bool, Failure> {
    let session = session(&line.id)?;
    let created_at = match (&line.created_at, &line.deleted_at) {
        (Some(created_at), _) => Some(time(created_at)?),
        // The response to a deletion has only this time.
        (None, Some(deleted_at)) => {
            let deleted_at = time(deleted_at)?;
            let query = PositionQuery { session: line.id.clone(), created_at: None };
            let found = target.positions(&[query])?.pop().and_then(|position| position.found);
            found.map(|found| Micros(found.created_at)).filter(|at| *at < deleted_at)
        }
        (None, None) => return Err(Failure::failed("the line needs `created_at` or `deleted_at`")),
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
