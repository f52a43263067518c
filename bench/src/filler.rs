//! Writes events to an archive as a server would, without a server. It shows how much CPU and disk
//! time the archive itself uses on the same machine.

use std::sync::atomic::{AtomicBool, Ordering};
use std::sync::{Arc, Mutex};
use std::thread::{self, JoinHandle};
use std::time::{Duration, Instant, SystemTime};

use ::archive::{Archiver, Holder, Line, NodeDirectory, Writer, object_start};
use model::api::SessionRow;
use model::command::Principal;
use model::config::{ArchiveLayout, ArchiveSettings, Environment};
use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};
use model::limits::ARCHIVE_JOBS_MAX;

use crate::request::prose::Prose;
use crate::scenario::until;

/// The id under which the filler owns the archive.
const CLUSTER: u64 = 1;
/// How often the stop flag is checked.
const POLL: Duration = Duration::from_millis(50);
const UNPOISONED: &str = "a panic would have ended the process";

/// The amount of data.
#[derive(Debug, Clone)]
pub(crate) struct Stream {
    pub(crate) sessions: usize,
    /// Events a second, of all sessions together.
    pub(crate) events: f64,
    /// The JSON of a payload, whose text differs in each event.
    pub(crate) payload: String,
}

/// Writes until it is stopped.
#[derive(Debug)]
pub(crate) struct Filler {
    is_over: Arc<AtomicBool>,
    tally: Arc<Mutex<Tally>>,
    thread: JoinHandle<Result<(), String>>,
}

/// The results of the writes.
#[derive(Debug, Default)]
struct Tally {
    under_way: usize,
    written: u64,
    /// The first error.
    failure: Option<String>,
}

impl Filler {
    /// Waits for the archive, then writes as often as a server with these settings.
    ///
    /// # Errors
    /// If the archive is unavailable.
    pub(crate) fn start(environment: &Environment, stream: Stream) -> Result<Filler, String> {
        let settings = ArchiveSettings::read(environment).map_err(|error| error.to_string())?;
        let interval = Duration::from_millis(settings.flush_interval_ms);
        // The filler writes only this layout.
        let settings = ArchiveSettings { layout: Some(ArchiveLayout::V1), ..settings };
        let directory = NodeDirectory::in_memory(Holder { node: 1, directory: 1 });
        let archiver =
            Archiver::start(&settings, CLUSTER, directory).map_err(|error| error.to_string())?;
        until("the filler owns the archive", || Ok(archiver.status().is_owner()))?;
        let (is_over, tally) = (Arc::<AtomicBool>::default(), Arc::<Mutex<Tally>>::default());
        let (ends, counted) = (Arc::clone(&is_over), Arc::clone(&tally));
        let thread = thread::spawn(move || fill(&archiver, interval, &stream, &ends, &counted));
        Ok(Filler { is_over, tally, thread })
    }

    /// Stops writing, and returns how many events the archive stored.
    ///
    /// # Errors
    /// If a write failed, or the archive was too slow.
    pub(crate) fn stop(self) -> Result<u64, String> {
        self.is_over.store(true, Ordering::Relaxed);
        self.thread.join().expect(UNPOISONED)?;
        let tally = || self.tally.lock().expect(UNPOISONED);
        until("the last writes are done", || Ok(tally().under_way == 0))?;
        let Tally { written, failure, .. } = &mut *tally();
        failure.take().map_or(Ok(*written), Err)
    }
}

/// Writes each session once in an interval, spread over half of it as a server does.
fn fill(
    archiver: &Archiver,
    interval: Duration,
    stream: &Stream,
    is_over: &AtomicBool,
    tally: &Arc<Mutex<Tally>>,
) -> Result<(), String> {
    let now = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
    // A configured archive may contain events of an earlier variant.
    let name = format!("filler-{:x}", now.as_millis());
    let sessions = u32::try_from(stream.sessions).unwrap_or(u32::MAX);
    let each = stream.events * interval.as_secs_f64() / f64::from(sessions);
    let began = Instant::now();
    let mut before = 0;
    for turn in 1_u32.. {
        #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "a count")]
        let last = (each * f64::from(turn)) as u64;
        for session in 0..sessions {
            let due = began + interval * turn + interval / 2 * session / sessions;
            while let Some(rest) = due.checked_duration_since(Instant::now()) {
                if is_over.load(Ordering::Relaxed) {
                    return Ok(());
                }
                thread::sleep(rest.min(POLL));
            }
            if last == before {
                continue;
            }
            let first = object_start(Seq(before + 1));
            let mut prose = Prose::of_writer(session as usize);
            let line = |seq| {
                let mut payload = stream.payload.clone().into_bytes();
                prose.renew(&mut payload);
                Line::of_event(Seq(seq), event(seq, &String::from_utf8_lossy(&payload)).into())
            };
            let lines: Vec<Line> = (first.0..=last).map(line).collect();
            let row = row(format!("{name}-{session}"));
            if tally.lock().expect(UNPOISONED).under_way == ARCHIVE_JOBS_MAX {
                return Err("the archive takes less than is appended".to_owned());
            }
            tally.lock().expect(UNPOISONED).under_way += 1;
            let tally = Arc::clone(tally);
            archiver.spawn(async move |worker| {
                let written = worker.write_events(&NumberedLife::of(&row, 0), &row, &lines).await;
                let mut tally = tally.lock().expect(UNPOISONED);
                tally.under_way -= 1;
                match written {
                    Ok((_, last)) => tally.written += last.0.saturating_sub(before),
                    Err(error) => _ = tally.failure.get_or_insert(format!("not archived: {error}")),
                }
            });
        }
        before = last;
    }
    Ok(())
}

fn row(id: String) -> SessionRow {
    SessionRow::new(SessionId::new(id).expect("a short id is one"), Principal::service(), Micros(1))
}

/// An event with the format and size of the load generator's.
fn event(seq: u64, payload: &str) -> String {
    format!(
        r#"{{"seq":{seq},"type":"content","payload":{payload},"actor":"service:service","producer_id":"bench-00000000","producer_seq":{seq},"tenant_id":"service","metadata":{{"starcite_principal":{{"tenant_id":"service","actor":"service:service","principal_type":"service","principal_id":"service"}}}},"refs":{{}},"idempotency_key":null,"inserted_at":"{}"}}"#,
        Micros(1)
    )
}
