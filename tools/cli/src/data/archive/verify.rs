//! `archive verify`: reads everything that an archive has of its sessions, and reports damage.

use archive::Browser;
use clap::Args;
use model::api::SessionRow;
use model::error::Fatal;
use model::fork::is_keeper;
use model::ids::Seq;
use percent_encoding::percent_decode_str;
use serde_json::json;
use shard::record::SessionRecord;

use super::parts::SessionParts;
use super::read;
use crate::base::failure::Failure;
use crate::base::progress::Progress;
use crate::base::{output, parallel};
use crate::client::remote::escape;
use crate::data::export_format::ArchivedSession;

#[derive(Debug, Args)]
pub(crate) struct Verify {
    /// Continue an interrupted check. Each line of progress ends with the cursor.
    #[arg(long, value_name = "CURSOR")]
    after: Option<String>,
}

impl Verify {
    /// Prints a line for each fault, and one with the totals.
    pub(super) fn run(self, browser: &Browser) -> Result<(), Failure> {
        let decode = |cursor: String| percent_decode_str(&cursor).decode_utf8().map(String::from);
        let mut after = self.after.map(decode).transpose().map_err(|error| {
            Failure::new(Fatal::Configuration, format!("`--after` is not a cursor: {error}"))
        })?;
        let progress = Progress::new("verify");
        let (mut sessions, mut events, mut faults) = (0_u64, 0_u64, 0_u64);
        loop {
            let page = browser.sessions(after.as_deref()).map_err(Failure::failed)?;
            for fault in &page.damaged {
                faults += 1;
                output::line(&json!({ "session": null, "fault": fault }).to_string())?;
            }
            let checked = parallel::map(&page.rows, |row| check(browser, row, &progress));
            for (row, (count, found)) in page.rows.iter().zip(checked) {
                if !is_keeper(row.id.as_str()) {
                    sessions += 1;
                    events += count;
                }
                for fault in found {
                    faults += 1;
                    let line = json!({ "session": row.id.as_str(), "fault": fault });
                    output::line(&line.to_string())?;
                }
            }
            after = page.next;
            let Some(cursor) = &after else { break };
            progress.set_hint(&format!("to continue later, pass `--after {}`", escape(cursor)));
        }
        for refused in browser.refused().map_err(Failure::failed)? {
            faults += 1;
            let (session, fault) = (refused.incarnation.session.as_str(), refused.to_string());
            output::line(&json!({ "session": session, "fault": fault }).to_string())?;
        }
        let totals = json!({ "sessions": sessions, "events": events, "faults": faults });
        output::line(&totals.to_string())?;
        if faults == 0 { Ok(()) } else { Err(Failure::failed(format!("found {faults} faults"))) }
    }
}

/// Returns the number of a session's events, and its faults.
fn check(browser: &Browser, row: &SessionRow, progress: &Progress) -> (u64, Vec<String>) {
    // A restore needs no keeper.
    let restored = (!is_keeper(row.id.as_str())).then(|| rehearse_restore(browser, row, progress));
    let (events, mut faults) = match restored {
        Some(Ok(events)) => (events, Vec::new()),
        Some(Err(_)) if matches!(ArchivedSession::find(browser, &row.life()), Ok(None)) => {
            // A running cluster has deleted it meanwhile.
            return (0, Vec::new());
        }
        Some(Err(refusal)) => {
            let (events, gaps) = find_gaps(browser, row);
            (events, if gaps.is_empty() { vec![refusal] } else { gaps })
        }
        None => find_gaps(browser, row),
    };
    let record = browser.record(&row.id).map_err(|error| error.to_string()).and_then(|record| {
        record.map_or(Ok(()), |(_, bytes)| SessionRecord::read_archived(&bytes).map(drop))
    });
    let others = browser.verify(&row.id).unwrap_or_else(|error| vec![error.to_string()]);
    for fault in record.err().into_iter().chain(others) {
        if !faults.contains(&fault) {
            faults.push(fault);
        }
    }
    progress.add(1, 0);
    (events, faults)
}

/// Returns the number of events that a restore would send, or its first reason to refuse.
fn rehearse_restore(
    browser: &Browser,
    row: &SessionRow,
    progress: &Progress,
) -> Result<u64, String> {
    let Some(archived) = ArchivedSession::find(browser, &row.life())? else { return Ok(0) };
    // A restore does without a damaged record, which has its own check.
    let parts = SessionParts::new(&archived, archived.recorded().unwrap_or_default())?;
    parts.each::<String>(Seq(0), |part| {
        progress.add(0, part.restored.part.events.len() as u64);
        Ok(true)
    })?;
    Ok(archived.last.0)
}

/// Returns the number of readable events, and all gaps up to the first damage.
fn find_gaps(browser: &Browser, row: &SessionRow) -> (u64, Vec<String>) {
    let mut events = 0;
    let faults = match browser.bounds(&row.id) {
        Ok(None) => Vec::new(),
        Ok(Some((first, last))) => {
            // Events missing before the first one count too. A keeper begins where its base ends.
            let first = if is_keeper(row.id.as_str()) { first } else { Seq(1) };
            let count = |_: &[u8]| {
                events += 1;
                Ok(())
            };
            read(browser, &row.id, first, last, count).unwrap_or_else(|it| vec![it.to_string()])
        }
        Err(error) => vec![error.to_string()],
    };
    (events, faults)
}
