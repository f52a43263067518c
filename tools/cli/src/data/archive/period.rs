//! `archive cat --since`: prints the events of all sessions from a period, for analytics.

use std::sync::atomic::{AtomicU64, Ordering};

use archive::{Attachment, Browser, Members};
use clap::Args;
use clap::builder::NonEmptyStringValueParser;
use model::api::SessionRow;
use model::ids::{Micros, Seq};
use model::intent::is_private;
use model::json::Json;
use model::json::surrogates::replace_unpaired;
use serde_json::json;

use super::read;
use crate::base::failure::Failure;
use crate::base::output::{self, Lines};
use crate::base::parallel;
use crate::base::progress::Progress;
use crate::data::export_format::{ArchivedSession, Recorded};

/// Each thread prints its lines once it has this many bytes.
const BUFFER_BYTES: usize = 256 * 1024;

#[derive(Debug, Args)]
pub(crate) struct Period {
    /// Print the events of all sessions from this time on, such as `2026-01-31T00:00:00Z`. Each
    /// line also has `session`, `session_created_at` and `owner`.
    #[arg(long, value_name = "TIME", conflicts_with = "session")]
    since: Option<Micros>,
    /// Print only events before this time.
    #[arg(long, value_name = "TIME", conflicts_with = "session")]
    until: Option<Micros>,
    /// Print only events of these types, such as `message,tool.*`; `*` matches any suffix.
    #[arg(long, value_name = "TYPES", conflicts_with = "session", value_delimiter = ',')]
    #[arg(value_parser = NonEmptyStringValueParser::new())]
    types: Vec<String>,
}

struct Scan<'a> {
    period: &'a Period,
    since: Micros,
    browser: &'a Browser,
    progress: Progress,
    printed_count: AtomicU64,
}

/// The lines of one session that are not printed yet.
struct Buffer<'a> {
    scan: &'a Scan<'a>,
    row: &'a SessionRow,
    /// What each line begins with.
    prefix: String,
    lines: Vec<String>,
    bytes: usize,
}

impl Period {
    /// Continues after damage, and fails at the end.
    pub(super) fn run(&self, browser: &Browser) -> Result<(), Failure> {
        let since = self.since.expect("the parser requires a session or a time");
        if let Some(until) = self.until.filter(|until| *until <= since) {
            let why = format!("{until} is not later than --since, {since}");
            return Err(Failure::configuration(why).of_option("until"));
        }
        let (progress, printed_count) = (Progress::new("cat"), AtomicU64::new(0));
        let scan = Scan { period: self, since, browser, progress, printed_count };

        let (mut after, mut session_count, mut fault_count) = (None, 0, 0);
        let mut report = |fault: &str| {
            fault_count += 1;
            output::note(fault);
        };
        loop {
            let mut page = browser.attachments(after.as_deref()).map_err(Failure::failed)?;
            page.damaged.iter().for_each(|fault| report(fault));
            page.sessions.retain(|session| !is_private(session.row.id.as_str()));
            session_count += page.sessions.len();
            let outcomes = parallel::map(&page.sessions, |session| scan.print(session));
            for (session, faults) in page.sessions.iter().zip(outcomes) {
                faults?.iter().for_each(|it| report(&format!("session {}: {it}", session.row.id)));
            }
            after = page.next;
            if after.is_none() {
                break;
            }
        }
        browser.refused().map_err(Failure::failed)?.iter().for_each(|it| report(&it.to_string()));

        let printed_count = scan.printed_count.into_inner();
        output::note(&format!("cat: printed {printed_count} events of {session_count} sessions"));
        if fault_count > 0 {
            return Err(Failure::failed(format!(
                "{fault_count} faults leave the output incomplete"
            )));
        }
        Ok(())
    }

    fn wants_type(&self, event: &str) -> bool {
        if self.types.is_empty() {
            return true;
        }
        let kind = Json::parse(event).unwrap_or_default().member("type").as_str();
        let kind = kind.unwrap_or_default();
        self.types.iter().any(|name| match name.strip_suffix('*') {
            Some(prefix) => kind.starts_with(prefix),
            None => kind == *name,
        })
    }
}

impl Scan<'_> {
    /// Prints the events of a session, and returns its faults. Fails only if it cannot print.
    fn print(&self, session: &Attachment) -> Result<Vec<String>, Failure> {
        self.progress.add(1, 0);
        let archived = match ArchivedSession::open(self.browser, session.clone()) {
            Ok(archived) => archived,
            Err(fault) => return Ok(vec![fault]),
        };
        // The record only saves work. `verify` reports a damaged one.
        let recorded = archived.recorded().unwrap_or_default();
        // Imported times can be out of order, so no single event shows that all are older.
        let is_idle = recorded.as_ref().is_some_and(|Recorded { state, .. }| {
            state.last_seq() >= archived.last && state.rest.last_at < self.since.0
        });
        let first = inherited_seq(&archived.row, recorded.as_ref()).next();
        if is_idle || first > archived.last {
            return Ok(Vec::new());
        }

        let (mut buffer, mut faults) = (Buffer::new(self, &archived.row), Vec::new());
        let gaps = read(self.browser, &archived.row.id, first, archived.last, |json| {
            self.progress.add(0, 1);
            match self.select(json) {
                Ok(Some(event)) => buffer.push(event),
                Ok(None) => {}
                // One description is enough for a session.
                Err(fault) if faults.is_empty() => faults.push(format!("an event {fault}")),
                Err(_) => {}
            }
            if buffer.bytes >= BUFFER_BYTES { buffer.flush(&mut faults) } else { Ok(()) }
        })?;
        buffer.flush(&mut faults)?;

        faults.extend(gaps);
        // A running cluster may have deleted the session, which is no damage.
        if !faults.is_empty() && self.is_present(&archived.row) == Ok(false) {
            faults.clear();
        }
        Ok(faults)
    }

    /// The event, if it is wanted.
    fn select<'a>(&self, json: &'a [u8]) -> Result<Option<&'a str>, String> {
        let event = str::from_utf8(json).map_err(|error| format!("is not UTF-8: {error}"))?;
        let members = Members::read(json).map_err(|error| error.to_string())?;
        let at = members.at().map_err(|error| format!("has no valid time: {error}"))?;
        let is_within = at >= self.since && self.period.until.is_none_or(|until| at < until);
        Ok((is_within && self.period.wants_type(event)).then_some(event))
    }

    /// Whether the id still belongs to this incarnation, as all events that were read then do.
    fn is_present(&self, row: &SessionRow) -> Result<bool, String> {
        let present = self.browser.session(&row.id).map_err(|error| error.to_string())?;
        Ok(present.is_some_and(|present| present.created_at == row.created_at))
    }
}

impl<'a> Buffer<'a> {
    fn new(scan: &'a Scan<'a>, row: &'a SessionRow) -> Buffer<'a> {
        let (session, created_at) = (json!(row.id.as_str()), row.created_at);
        let owner = super::owner(row);
        let prefix = format!(
            r#"{{"session":{session},"session_created_at":"{created_at}","owner":{owner},"#
        );
        Buffer { scan, row, prefix, lines: Vec::new(), bytes: 0 }
    }

    fn push(&mut self, event: &str) {
        // DuckDB rejects a whole file for one unpaired surrogate.
        let line = [self.prefix.as_str(), &replace_unpaired(event.trim_prefix('{'))].concat();
        self.bytes += line.len();
        self.lines.push(line);
    }

    fn flush(&mut self, faults: &mut Vec<String>) -> Result<(), Failure> {
        let lines = std::mem::take(&mut self.lines);
        self.bytes = 0;
        if lines.is_empty() {
            return Ok(());
        }
        match self.scan.is_present(self.row) {
            Ok(true) => {}
            Ok(false) => return Ok(()),
            Err(fault) => {
                faults.push(fault);
                return Ok(());
            }
        }

        let mut out = Lines::new();
        lines.iter().try_for_each(|line| out.line(line.as_bytes()))?;
        self.scan.printed_count.fetch_add(lines.len() as u64, Ordering::Relaxed);
        out.finish()
    }
}

/// The last event that a fork has from its source. Only the record has the origin of a stream.
fn inherited_seq(row: &SessionRow, recorded: Option<&Recorded>) -> Seq {
    let stream_fork = recorded.and_then(|it| it.state.extras.stream.as_ref()?.fork.as_ref());
    let seq = row.forked_from.as_ref().map(|origin| origin.seq);
    seq.or(stream_fork.map(|fork| fork.seq)).unwrap_or(Seq(0))
}
