//! Runs in the state machine: begin, renew, stop and end them. Every change that others should see
//! is an event of the session.

use model::error::Code;
use model::ids::{Duration, Instant, Micros, Seq, SessionId};
use model::json;
use model::run::{
    ChangeRun, EndRun, RunAuthor, RunChange, RunId, RunRecord, RunReply, RunStatus, StartRun,
    StopRun,
};

use crate::base::allocation::allocated;
use crate::state::machine::{Applied, Machine, later};
use crate::state::session::{DedupeTable, Session};
use crate::state::sessions::Slot;

/// The runs that a session remembers.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Runs {
    pub(crate) active: Option<Box<Run>>,
    /// The last one that ended.
    pub(crate) ended: Option<Box<Run>>,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Run {
    pub(crate) id: RunId,
    /// Texts as in [`StartRun`].
    pub(crate) worker: Option<Box<str>>,
    pub(crate) key: Option<Box<str>>,
    pub(crate) on_lost: Option<Box<str>>,
    pub(crate) ttl_seconds: u32,
    /// The event about its beginning.
    pub(crate) first: Seq,
    pub(crate) started_at: Micros,
    pub(crate) renewed_at: Micros,
    pub(crate) renewals: u64,
    /// Whether its worker was asked to stop.
    pub(crate) stops: bool,
    /// How it ended.
    pub(crate) status: Option<RunStatus>,
    /// The latest append and the latest batch of each of its producers. Appends outside the run
    /// have other counters.
    pub(crate) producers: DedupeTable,
    pub(crate) batches: DedupeTable,
    /// When this process saw the last renewal. Not replicated.
    pub(crate) seen_at: Instant,
}

impl Runs {
    /// The active run, then the ended one.
    pub(crate) fn iter(&self) -> impl Iterator<Item = &Run> {
        [&self.active, &self.ended].into_iter().filter_map(Option::as_deref)
    }

    pub(crate) fn held_bytes(&self) -> usize {
        allocated(size_of::<Runs>()) + self.iter().map(Run::held_bytes).sum::<usize>()
    }
}

/// How a run ends, and why.
struct End<'a> {
    status: RunStatus,
    /// A JSON string.
    reason: Option<&'a str>,
    by: Option<&'a RunAuthor>,
}

impl Run {
    pub(crate) fn new(id: RunId, first: Seq, at: Micros) -> Run {
        Run {
            id,
            worker: None,
            key: None,
            on_lost: None,
            ttl_seconds: 0,
            first,
            started_at: at,
            renewed_at: at,
            renewals: 0,
            stops: false,
            status: None,
            producers: DedupeTable::default(),
            batches: DedupeTable::default(),
            seen_at: Instant::ZERO,
        }
    }

    /// The silence after which it is lost.
    pub(crate) fn ttl(&self) -> Duration {
        Duration::from_secs(self.ttl_seconds.into())
    }

    pub(crate) fn record(&self) -> RunRecord {
        RunRecord {
            run: self.id,
            worker: self.worker.clone(),
            first: self.first,
            started_at: self.started_at,
            expires_at: self.renewed_at.saturating_add(self.ttl()),
            stops: self.stops,
        }
    }

    fn held_bytes(&self) -> usize {
        let texts = [&self.worker, &self.key, &self.on_lost];
        let texts: usize = texts.into_iter().flatten().map(|text| allocated(text.len())).sum();
        let tables = self.producers.held_bytes() + self.batches.held_bytes();
        allocated(size_of::<Run>()) + texts + tables
    }

    pub(super) fn renew(&mut self, at: u64, clock: Instant) {
        self.renewed_at = later(self.renewed_at, at);
        self.renewals += 1;
        self.seen_at = clock;
    }
}

impl Session {
    pub(crate) fn active_run(&self) -> Option<&Run> {
        self.extras.as_ref()?.runs.as_ref()?.active.as_deref()
    }

    /// A run that the session remembers.
    pub(crate) fn run(&self, id: RunId) -> Option<&Run> {
        let runs = self.extras.as_ref()?.runs.as_ref()?;
        runs.iter().find(|run| run.id == id)
    }

    /// The run that a request with this number or key has begun.
    fn begun(&self, start: &StartRun) -> Option<&Run> {
        let runs = self.extras.as_ref()?.runs.as_ref()?;
        let has_key = |run: &Run| start.key.is_some() && start.key == run.key;
        runs.iter().find(|run| run.id == start.run || has_key(run))
    }

    fn runs_mut(&mut self) -> &mut Runs {
        self.extras_mut().runs.get_or_insert_default()
    }

    /// The active run, if it is this one, to change it.
    pub(crate) fn run_mut(&mut self, id: RunId) -> Option<&mut Run> {
        let active = self.extras.as_mut()?.runs.as_mut()?.active.as_deref_mut()?;
        (active.id == id).then_some(active)
    }
}

impl Machine {
    pub(crate) fn change_run(&mut self, command: &ChangeRun) -> Applied {
        let ChangeRun { session: id, change, by, at } = command;
        let Some(slot) = self.find(id.as_str(), None) else {
            return Code::SessionNotFound.into();
        };
        let session = self.sessions.get(slot);
        if session.is_importing() {
            return Code::SessionImporting.into();
        }
        let before = session.last_seq;
        let reply = match change {
            RunChange::Start(start) => self.start_run((id, slot), start, by.as_ref(), *at),
            RunChange::Renew(run) => Ok(self.renew_run((id, slot), *run, *at)),
            RunChange::Stop(stop) => Ok(self.stop_run((id, slot), stop, by.as_ref(), *at)),
            RunChange::End(EndRun { run, status, reason }) => {
                let end = End { status: *status, reason: reason.as_deref(), by: by.as_ref() };
                Ok(self.end_run((id, slot), *run, &end, *at))
            }
            RunChange::Lose(run, renewals) => {
                let is_silent = session
                    .active_run()
                    .is_some_and(|active| (active.id, active.renewals) == (*run, *renewals));
                if !is_silent {
                    return Applied::Noted;
                }
                let end = End { status: RunStatus::Lost, reason: None, by: None };
                Ok(self.end_run((id, slot), *run, &end, *at))
            }
        };
        match reply {
            Ok(reply) => {
                let is_seen = before < self.sessions.get(slot).last_seq;
                Applied::Run { slot, is_seen, reply: Box::new(reply) }
            }
            Err(code) => code.into(),
        }
    }

    fn start_run(
        &mut self,
        (id, slot): (&SessionId, Slot),
        start: &StartRun,
        by: Option<&RunAuthor>,
        at: u64,
    ) -> Result<RunReply, Code> {
        let session = self.sessions.get(slot);
        if let Some(run) = session.begun(start) {
            let (record, is_it) = (run.record(), run.id == start.run);
            return Ok(if is_it { RunReply::Started(record) } else { RunReply::Known(record) });
        }
        if session.closed {
            return Err(Code::SessionClosed);
        }
        if let Some(active) = session.active_run() {
            if !start.takes_over && !active.is_restored() {
                return Ok(RunReply::Busy(active.record()));
            }
            let (active, by) = (active.id, None);
            let end = End { status: RunStatus::Lost, reason: Some("\"takeover\""), by };
            self.end_run((id, slot), active, &end, at);
        }
        let session = self.sessions.get(slot);
        let StartRun { run, worker, ttl_seconds, key, on_lost, takes_over: _ } = start.clone();
        let new = Run::new(run, session.last_seq.next(), later(session.last_at, at));
        let run = Run { worker, key, on_lost, ttl_seconds, seen_at: self.clock, ..new };
        self.append_event((id, slot), run.id, "run.started", &members(&run, None, None), by, at);
        self.times.set(slot, self.clock + run.ttl());
        let record = run.record();
        self.change(id.as_str(), slot).runs_mut().active = Some(Box::new(run));
        Ok(RunReply::Started(record))
    }

    fn renew_run(&mut self, (id, slot): (&SessionId, Slot), run: RunId, at: u64) -> RunReply {
        let clock = self.clock;
        match self.change(id.as_str(), slot).run_mut(run) {
            Some(run) => {
                run.renew(at, clock);
                RunReply::Renewed(run.record())
            }
            None => RunReply::Over,
        }
    }

    fn stop_run(
        &mut self,
        (id, slot): (&SessionId, Slot),
        stop: &StopRun,
        by: Option<&RunAuthor>,
        at: u64,
    ) -> RunReply {
        let is_it = |active: &&Run| stop.run.is_none_or(|run| run == active.id);
        let Some(active) = self.sessions.get(slot).active_run().filter(is_it) else {
            return RunReply::Over;
        };
        let (run, stops) = (active.id, active.stops);
        if !stops {
            let payload = members(active, None, stop.reason.as_deref());
            self.append_event((id, slot), run, "run.stop_requested", &payload, by, at);
            let active = self.change(id.as_str(), slot).run_mut(run);
            active.expect("it is active").stops = true;
        }
        RunReply::Stopping(run)
    }

    fn end_run(
        &mut self,
        (id, slot): (&SessionId, Slot),
        run: RunId,
        end: &End<'_>,
        at: u64,
    ) -> RunReply {
        let session = self.sessions.get(slot);
        let Some(active) = session.active_run().filter(|active| active.id == run) else {
            // The same request again, or one that comes too late.
            return match session.run(run).and_then(|run| run.status) {
                Some(status) => RunReply::Ended(run, status),
                None => RunReply::Over,
            };
        };
        // The end of a restored run must not renew the session's ttl.
        let at = if active.is_restored() { 0 } else { at };
        let payload = members(active, Some(end.status), end.reason);
        let on_lost = active.on_lost.clone().filter(|_| end.status == RunStatus::Lost);
        if let Some(event) = on_lost {
            self.append_own((id, slot), &mark(run), &event, None, at);
        }
        self.append_event((id, slot), run, "run.ended", &payload, end.by, at);
        let runs = self.change(id.as_str(), slot).runs_mut();
        let mut ended = runs.active.take().expect("it is active");
        (ended.status, ended.on_lost) = (Some(end.status), None);
        runs.ended = Some(ended);
        RunReply::Ended(run, end.status)
    }

    /// Ends the active run of a session that is being closed. `last` is the run whose events closed
    /// it.
    pub(crate) fn end_run_of_closed(&mut self, id: &str, slot: Slot, last: Option<RunId>, at: u64) {
        let Some(active) = self.sessions.get(slot).active_run().map(|run| run.id) else { return };
        let end = if last == Some(active) {
            End { status: RunStatus::Done, reason: None, by: None }
        } else {
            End { status: RunStatus::Stopped, reason: Some("\"session_closed\""), by: None }
        };
        let id = SessionId::new(id).expect("a stored id is not empty");
        self.end_run((&id, slot), active, &end, at);
    }

    /// Appends an event about a run.
    fn append_event(
        &mut self,
        whose: (&SessionId, Slot),
        run: RunId,
        kind: &str,
        payload: &str,
        by: Option<&RunAuthor>,
        at: u64,
    ) {
        let event = format!("\"type\":\"{kind}\",\"payload\":{payload}");
        self.append_own(whose, &mark(run), &event, by, at);
    }

    /// Appends an event of the server. `mark` is how its metadata ends.
    pub(crate) fn append_own(
        &mut self,
        (id, slot): (&SessionId, Slot),
        mark: &str,
        event: &str,
        by: Option<&RunAuthor>,
        at: u64,
    ) {
        let session = self.sessions.get(slot);
        let own = || RunAuthor {
            actor: "\"service:service\"".into(),
            tenant: json::quoted(&session.creator().tenant_id).into(),
            metadata: "{}".into(),
        };
        let RunAuthor { actor, tenant, metadata } = by.cloned().unwrap_or_else(own);
        let metadata = match metadata.strip_suffix('}') {
            Some(own) if 1 < own.len() => format!("{own},"),
            Some(_) | None => "{".to_owned(),
        };
        let fragment = format!(
            "{event},\"actor\":{actor},\"tenant_id\":{tenant},\
             \"metadata\":{metadata}{mark},\"refs\":{{}},\"idempotency_key\":null"
        );
        let at = later(session.last_at, at);
        self.change(id.as_str(), slot).push_unnamed(at, &fragment);
        self.note_events(id.as_str(), slot);
    }

    /// Notes when a session must be looked at that came from a file or from another node.
    pub(crate) fn note_times(&mut self, slot: Slot) {
        let clock = self.clock;
        let Some(extras) = &mut self.sessions.get_mut(slot).extras else { return };
        if let Some(run) = extras.runs.as_mut().and_then(|runs| runs.active.as_mut()) {
            run.seen_at = clock;
            self.times.set(slot, clock + run.ttl());
        }
        if let Some(expiry) = &mut extras.expiry {
            expiry.seen_at = clock;
            self.note_expiry(slot);
        }
    }
}

/// How the metadata of an event about a run ends.
fn mark(run: RunId) -> String {
    format!("\"starcite_run\":{run}}}")
}

/// The payload of an event about a run.
fn members(run: &Run, status: Option<RunStatus>, reason: Option<&str>) -> String {
    let mut payload = format!("{{\"run\":{}", run.id);
    if let Some(worker) = &run.worker {
        payload += &format!(",\"worker\":{worker}");
    }
    if let Some(status) = status {
        payload += &format!(",\"status\":\"{}\"", status.name());
    }
    if let Some(reason) = reason {
        payload += &format!(",\"reason\":{reason}");
    }
    if status.is_some() {
        payload += &format!(",\"first_seq\":{}", run.first);
    }
    payload.push('}');
    payload
}
