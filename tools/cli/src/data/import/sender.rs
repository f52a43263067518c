//! Sends the parts of sessions to the server, and counts what became of the sessions.

use std::fmt;

use archive::Redactions;
use model::archived::Attach;
use model::history::{CutRun, RestoredPart};
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use model::limits::RUN_TTL_SECONDS_MAX;
use net::MarkedLife;

use super::{CutRuns, Expired, Lineage, Marks, Outcome, Part, Refused, Target};
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::progress::Progress;
use crate::base::text::escaped;
use crate::data::export_format::now;
use crate::data::shortfall::Shortfall;
use crate::operate::ops::Imported;

/// Sends parts of sessions in order.
#[derive(Debug)]
pub(crate) struct Sender<'a> {
    target: &'a Target,
    marks: &'a Marks<'a>,
    progress: &'a Progress,
    /// `imported` or `restored`.
    verb: &'static str,
    /// The session of the last part.
    current: Current,
    pub(crate) sent: Sent,
}

/// What became of the sessions of one or more senders.
#[derive(Debug, Default)]
pub(crate) struct Sent {
    pub(crate) sum: Sum,
    pub(crate) cut_runs: CutRuns,
    pub(crate) shortfalls: Vec<Shortfall>,
    pub(crate) lineage: Lineage,
}

/// A session whose parts are being sent.
#[derive(Debug, Default)]
struct Current {
    is_left_out: bool,
    /// Whether it has got anything new.
    is_new: bool,
    generation: u64,
    /// Parts that end before this event are not sent: the server has their seqs. Histories that
    /// have parted never meet again, so the comparison of this event covers the earlier ones.
    known_seq: Seq,
    /// Those that archives have marks of. The source may be older.
    redactions: Redactions,
}

/// A part on its way to the server, without its events.
#[derive(Debug)]
struct Transfer {
    session: SessionId,
    created_at: Micros,
    /// The source's last event, if it is known.
    last_seq: Option<Seq>,
    current: Current,
    is_last: bool,
    record: Option<Box<[u8]>>,
    cut_run: Option<CutRun>,
}

#[derive(Debug, Default, Clone, Copy)]
pub(crate) struct Sum {
    imported: u64,
    /// Those of `imported` whose events stay in the archive.
    attached: u64,
    known: u64,
    differing: u64,
    /// Sessions that the server cannot take for another reason than their ids.
    refused: u64,
    /// Deleted sessions, and those that have expired.
    over: u64,
    /// Lines of chats that cannot be read.
    pub(super) invalid: u64,
}

impl<'a> Sender<'a> {
    pub(crate) fn new(
        target: &'a Target,
        marks: &'a Marks<'a>,
        progress: &'a Progress,
        verb: &'static str,
    ) -> Sender<'a> {
        let (current, sent) = Default::default();
        Sender { target, marks, progress, verb, current, sent }
    }

    /// Sends the next part. Returns false if its session is left out.
    ///
    /// # Errors
    /// If the server cannot take it.
    pub(crate) fn send(&mut self, part: Part) -> Result<bool, Failure> {
        self.send_batch(vec![part])?;
        Ok(!self.current.is_left_out)
    }

    /// Sends the next parts, which belong to different sessions, and then their records.
    ///
    /// # Errors
    /// If the server cannot take one.
    pub(super) fn send_batch(&mut self, parts: Vec<Part>) -> Result<(), Failure> {
        let (mut transfers, mut sent, mut commands) = (Vec::new(), Vec::new(), Vec::new());
        for (index, part) in parts.into_iter().enumerate() {
            let (transfer, restored) = self.prepare(part)?;
            if let Some(restored) = restored {
                sent.push(index);
                commands.push((transfer.created_at, restored));
            }
            transfers.push(transfer);
        }
        for (index, outcome) in sent.into_iter().zip(self.target.send_parts(commands)?) {
            self.record_outcome(&mut transfers[index], outcome);
        }

        let with_record = transfers.iter_mut().filter_map(|it| Some((it.take_record()?, it)));
        let (commands, sent): (Vec<_>, Vec<_>) = with_record.unzip();
        for (transfer, outcome) in sent.into_iter().zip(self.target.send_records(commands)?) {
            self.record_outcome(transfer, outcome);
        }

        for Transfer { created_at, current, is_last, cut_run, .. } in transfers {
            if is_last && !current.is_left_out {
                self.count_whole(current.is_new, created_at, cut_run);
            }
            self.current = current;
        }
        Ok(())
    }

    /// Counts a session that the server has whole.
    pub(crate) fn count_whole(&mut self, is_new: bool, created_at: Micros, cut: Option<CutRun>) {
        self.sent.sum.imported += u64::from(is_new);
        self.sent.sum.known += u64::from(!is_new);
        self.progress.add(1, 0);
        if let Some(cut) = cut {
            self.sent.cut_runs.add(created_at, cut);
        }
    }

    /// Counts a new session with this many events, of which some or all stay in the archive.
    pub(crate) fn count_attached(&mut self, events: u64) {
        self.sent.sum.imported += 1;
        self.sent.sum.attached += 1;
        self.progress.add(1, events);
    }

    /// Counts a session that stays deleted or expired.
    pub(crate) fn count_over(&mut self) {
        self.sent.sum.over += 1;
        self.progress.add(1, 0);
    }

    /// Reports and counts a session if it has expired. Returns whether it has.
    pub(crate) fn skips_expired(
        &mut self,
        session: &SessionId,
        expires_at: Option<Micros>,
    ) -> bool {
        let Some(time) = expires_at.filter(|time| *time <= now()) else { return false };
        self.note(session, &format!("it expired at {time}"));
        self.count_over();
        true
    }

    /// Also returns what the server must get of the part, if anything.
    fn prepare(&mut self, mut part: Part) -> Result<(Transfer, Option<RestoredPart>), Failure> {
        let current =
            if part.is_first { self.begin(&part)? } else { std::mem::take(&mut self.current) };
        part.mask(&current.redactions);
        let Part { created_at, mut restored, record, cut_run, unchanged_seq, .. } = part;
        let (session, is_last) = (restored.part.session.clone(), restored.part.is_last);
        self.sent.lineage.add_fork(&session, created_at, restored.extras.forked_from.as_ref());
        if !current.is_left_out {
            self.progress.add(0, restored.part.events.len() as u64);
        }

        let is_known = !is_last && restored.part.next() <= current.known_seq.0;
        let is_sent = !current.is_left_out && !is_known;
        // The record completes the session.
        restored.part.is_last &= record.is_none();
        restored.extras.generation = current.generation;
        let record = record.filter(|_| is_sent);
        let last_seq = Some(unchanged_seq).filter(|seq| *seq > Seq(0));
        let transfer =
            Transfer { session, created_at, last_seq, current, is_last, record, cut_run };
        Ok((transfer, is_sent.then_some(restored)))
    }

    fn begin(&mut self, part: &Part) -> Result<Current, Failure> {
        let (session, created_at) = (part.session(), part.created_at);
        let generation = part.restored.extras.generation;
        let mut current = Current { generation, is_left_out: true, ..Current::default() };
        if self.skips_expired(session, part.expires_at) {
            self.sent.lineage.expired.push(Expired {
                life: (session.as_str().to_owned(), created_at),
                updated_at: part.restored.updated_at,
                last_seq: part.unchanged_seq,
            });
            return Ok(current);
        }
        let life = Life { session: session.clone(), created_at };
        let marked = MarkedLife {
            session: session.as_str().to_owned(),
            created_at: created_at.0,
            generation,
        };
        if self.marks.has(self.target, &marked)? {
            if !self.target.takes_deleted {
                self.count_over();
                return Ok(current);
            }
            current.generation = self.marks.next_generation(&life)?;
        }
        if !self.marks.admits(&life, generation)? {
            self.count_over();
            return Ok(current);
        }
        current.is_left_out = false;
        current.redactions = self.marks.redactions(self.target, &life)?;
        if part.restored.part.next() <= part.unchanged_seq.0 {
            let found = self.target.find(session, created_at)?;
            current.known_seq = part.unchanged_seq.min(Seq(found.map_or(0, |it| it.last_seq)));
        }
        Ok(current)
    }

    fn record_outcome(&mut self, transfer: &mut Transfer, outcome: Outcome) {
        match outcome {
            Ok(Imported::New) => transfer.current.is_new = true,
            Ok(Imported::Known) => {}
            Ok(Imported::Deleted) => {
                transfer.current.is_left_out = true;
                self.count_over();
            }
            Err(Refused { why, is_taken }) => {
                let Transfer { session, created_at, last_seq, .. } = &*transfer;
                self.note(session, &why);
                // Another history may be just as long.
                let last_seq = last_seq.filter(|_| !is_taken);
                self.sent.shortfalls.push(Shortfall::new(session, *created_at, last_seq, &why));
                transfer.current.is_left_out = true;
                self.sent.sum.differing += u64::from(is_taken);
                self.sent.sum.refused += u64::from(!is_taken);
                self.progress.add(1, 0);
            }
        }
    }

    fn note(&self, session: &SessionId, why: &str) {
        output::note(&escaped(&format!("session {session} was not {}: {why}", self.verb)));
    }
}

impl Transfer {
    /// The command for the session's record, unless the session is left out.
    fn take_record(&mut self) -> Option<(Micros, Attach)> {
        let attach = Attach {
            record: self.record.take().filter(|_| !self.current.is_left_out)?,
            session: self.session.clone(),
            generation: self.current.generation,
            stored: None,
            first: 1,
            events: Vec::new(),
            // `CutRuns` ends the run, unless later events continue it.
            run_wait_seconds: RUN_TTL_SECONDS_MAX,
        };
        Some((self.created_at, attach))
    }
}

impl Sent {
    pub(crate) fn add(&mut self, other: Sent) {
        self.sum.add(other.sum);
        self.cut_runs.append(other.cut_runs);
        self.shortfalls.extend(other.shortfalls);
        self.lineage.add(other.lineage);
    }
}

impl Sum {
    fn add(&mut self, other: Sum) {
        self.imported += other.imported;
        self.attached += other.attached;
        self.known += other.known;
        self.differing += other.differing;
        self.refused += other.refused;
        self.over += other.over;
        self.invalid += other.invalid;
    }

    /// # Errors
    /// If some sessions were not imported.
    pub(crate) fn complete(self) -> Result<(), Failure> {
        let causes = [
            (self.differing, "sessions were not imported: other sessions have their ids"),
            (self.refused, "sessions were not imported: the server refused them"),
            (self.invalid, "lines were not imported: they are invalid"),
        ];
        let causes = causes.into_iter().filter(|(count, _)| 0 < *count);
        let causes: Vec<String> = causes.map(|(count, text)| format!("{count} {text}")).collect();
        if causes.is_empty() { Ok(()) } else { Err(Failure::failed(causes.join("; "))) }
    }
}

impl fmt::Display for Sum {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        let Sum { imported, attached, known, differing, refused, over, invalid } = self;
        write!(f, "imported={imported} already_there={known} differing={differing}")?;
        let rare = [
            ("deleted_or_expired", over),
            ("attached", attached),
            ("refused", refused),
            ("invalid", invalid),
        ];
        let mut rare = rare.into_iter().filter(|(_, count)| 0 < **count);
        rare.try_for_each(|(name, count)| write!(f, " {name}={count}"))
    }
}
