//! Judges the archive by the events that wait for it. Errors cannot do that: a request may hang,
//! and the next request that succeeds ends the error of another one.
//!
//! * A core stalls if it has not begun and completed a round within the patience. It is excused if
//!   its writes kept the backlog from growing over that time, or took as many events as waited.
//! * A session stalls if all its turns fail, whatever happens to the others.
//! * In the layout `packed`, events that are too large for a pack wait for the loop that writes
//!   sessions' own objects. They stall if a step of that loop does not end, whatever packs do.
//!
//! Events that the settings or the layout keep waiting pass their turns, and so stall nothing.

use std::collections::{BTreeMap, VecDeque};
use std::ops::RangeInclusive;
use std::time::Duration;

use model::ending::NumberedLife;
use model::ids::SessionId;
use model::limits::ARCHIVE_CONFLICTS_SHOWN_MAX;

use super::round::Round;
use super::threads::Threads;
use crate::bucket::UPLOAD_BYTES_PER_SECOND_MIN;
use crate::error::ArchiveError;

/// An archive that throttles all writes for this long counts as unavailable. Some stores allow five
/// writes of one object in five minutes.
pub(super) const THROTTLED_MAX: Duration = Duration::from_secs(10 * 60);
/// The counts of the backlog show the effect of a write within this time.
const RECENT: Duration = Duration::from_secs(10);
/// The patience includes an upload of this length. A longer one extends it.
const UPLOAD_COVERED: Duration = Duration::from_secs(30);

/// The sessions that a round covers.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scope {
    Core(usize),
    /// The layout `packed` has one round for all cores of a thread.
    Thread {
        number: usize,
        of: Threads,
    },
}

/// A step of the loop that writes sessions' own objects. The next batch waits for each of them.
#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum ObjectStep {
    /// The first thread adopts packs, so it may write a session together with the session's own.
    Turn { incarnation: NumberedLife, thread: usize },
    /// The watermarks, removals and adoptions that follow a thread's batch.
    Cleanup { thread: usize },
}

/// Events that have waited too long.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Stall {
    pub waited: Duration,
    /// One of the sessions whose turns fail, if there are any.
    pub session: Option<SessionId>,
    /// The last error during the wait, if there was one.
    pub error: Option<String>,
    /// Whether the archive has taken other writes lately.
    pub takes_writes: bool,
}

#[derive(Debug, Default)]
pub struct Progress {
    cores: BTreeMap<usize, Core>,
    failing: BTreeMap<NumberedLife, Failing>,
    running: BTreeMap<ObjectStep, RunningStep>,
    /// Since when each round of packs has left events to sessions' own objects, by thread.
    left_since: BTreeMap<usize, Duration>,
    /// The last extension of a step that has ended, and the time of that end.
    last_extension: Option<(Duration, Duration)>,
    /// The last error of any operation that copying needs, and its time.
    error: Option<(String, Duration)>,
}

#[derive(Debug, Default)]
struct Core {
    /// The last time at which its backlog was in order.
    sound_at: Duration,
    /// The last time at which a session passed its turn.
    passed_at: Option<Duration>,
    /// The events that it has archived so far, or left to wait by design. The cores of a packed
    /// round share their events.
    archived: u64,
    /// Its counts, back to the last one before the patience.
    counts: VecDeque<Count>,
    /// Whether the last count has excused it from a whole round.
    is_keeping_up: bool,
}

#[derive(Debug, Clone, Copy)]
struct Count {
    at: Duration,
    waiting: u64,
    archived: u64,
}

#[derive(Debug)]
struct Failing {
    core: usize,
    first_at: Duration,
    last_at: Duration,
    /// The time between the last two failures. A request that hangs fails seldom.
    interval: Duration,
    error: ArchiveError,
}

#[derive(Debug)]
struct RunningStep {
    thread: usize,
    began_at: Duration,
    /// The time that its upload may take beyond the patience.
    extension: Duration,
}

impl Scope {
    fn covers(self, core: usize) -> bool {
        match self {
            Scope::Core(own) => own == core,
            Scope::Thread { number, of } => of.of_core(core) == number,
        }
    }
}

impl Progress {
    /// Takes a core's periodic count of its unarchived events; `None` if no session waits.
    pub fn count(&mut self, core: usize, events: Option<u64>, patience: Duration, now: Duration) {
        let core =
            self.cores.entry(core).or_insert_with(|| Core { sound_at: now, ..Core::default() });
        let count = Count { at: now, waiting: events.unwrap_or(0), archived: core.archived };
        core.counts.push_back(count);
        while core.counts.get(1).is_some_and(|count| count.at + patience <= now) {
            core.counts.pop_front();
        }
        if events.is_none() {
            core.sound_at = now;
        }

        // A backlog that has arrived at once is compared with its full size.
        let earlier = core.counts.iter().find(|count| count.at > core.sound_at).unwrap_or(&count);
        let has_grown = count.waiting > earlier.waiting;
        // A busy session never lets a round of packs complete, although its events wait briefly.
        let has_turned_over = count.archived - earlier.archived >= earlier.waiting;
        let takes_writes = core.passed_at.is_some_and(|at| now < at + patience);
        core.is_keeping_up = takes_writes && (!has_grown || has_turned_over);
        if core.is_keeping_up {
            core.sound_at = core.sound_at.max(now.saturating_sub(patience));
        }
    }

    /// The longest wait beyond `patience`. A failing session comes first, since it has an error.
    pub fn stall(&self, patience: Duration, now: Duration) -> Option<Stall> {
        let is_recent = |at: Duration| now < at + RECENT;
        let takes_writes = self.cores.values().any(|core| core.passed_at.is_some_and(is_recent));

        let stalled = self.failing.iter().filter(|(_, it)| it.is_stalled(patience, now));
        if let Some((incarnation, failing)) = stalled.min_by_key(|(_, it)| it.first_at) {
            return Some(Stall {
                waited: now - failing.first_at,
                session: Some(incarnation.session().clone()),
                error: Some(failing.error.to_string()),
                takes_writes,
            });
        }

        let overdue = self.running.iter().filter_map(|(step, running)| {
            let since = self.holds_events_since(running)?;
            (since + patience + running.extension <= now).then_some((since, step))
        });
        if let Some((since, step)) = overdue.min() {
            let error = Some(step.cause());
            return Some(Stall { waited: now - since, session: None, error, takes_writes });
        }

        // The counts show the effect of a long upload only after its end.
        let ended = self.last_extension.filter(|(_, at)| is_recent(*at));
        let extensions = self.running.values().map(|running| running.extension);
        let extension = extensions.chain(ended.map(|(extension, _)| extension)).max();
        let patience = patience + extension.unwrap_or_default();
        let behind = self.cores.values().filter(|core| !core.is_keeping_up);
        let sound_at = behind.map(|core| core.sound_at).min()?;
        let error = self.error.as_ref().filter(|(_, at)| sound_at <= *at);
        (sound_at + patience <= now).then(|| Stall {
            waited: now - sound_at,
            session: None,
            error: error.map(|(text, _)| text.clone()),
            takes_writes,
        })
    }

    /// The archive has taken what it should of a session.
    pub(crate) fn pass_turn(&mut self, scope: Scope, incarnation: &NumberedLife, now: Duration) {
        self.failing.remove(incarnation);
        for core in self.cores_of(scope) {
            core.passed_at = Some(now);
        }
    }

    pub(crate) fn add_archived(&mut self, scope: Scope, events: u64) {
        for core in self.cores_of(scope) {
            core.archived += events;
        }
    }

    /// The archive has taken nothing of a session.
    pub(crate) fn fail_turn(
        &mut self,
        core: usize,
        incarnation: &NumberedLife,
        error: &ArchiveError,
        now: Duration,
    ) {
        // A conflict has its own report, and a full queue means that other sessions are written.
        if matches!(error, ArchiveError::Conflict(_) | ArchiveError::QueueFull) {
            return;
        }
        self.note_error(error.to_string(), now);

        let known = self.failing.get(incarnation);
        if known.is_some() || self.failing.len() < ARCHIVE_CONFLICTS_SHOWN_MAX {
            // A turn that has hung must not end its stall by failing.
            let turns = self.running.range(ObjectStep::turns_of(incarnation));
            let since = turns
                .filter_map(|(_, turn)| self.holds_events_since(turn))
                .fold(now, Duration::min);
            let first_at = known.map_or(since, |known| known.first_at);
            let interval = now.saturating_sub(known.map_or(since, |known| known.last_at));
            let failing = Failing { core, first_at, last_at: now, interval, error: error.clone() };
            self.failing.insert(incarnation.clone(), failing);
        }
    }

    /// A round has listed all sessions that wait. The others have ended, or have another leader.
    pub(crate) fn forget_unlisted(&mut self, scope: Scope, round: &Round) {
        self.failing.retain(|incarnation, it| {
            !scope.covers(it.core) || round.has_seen(incarnation.session())
        });
    }

    /// Each session has had its turn, and none has more events than a turn copies. Events that
    /// have arrived since the round began may still wait.
    pub(crate) fn complete_round(&mut self, scope: Scope, began_at: Duration) {
        for core in self.cores_of(scope) {
            core.sound_at = core.sound_at.max(began_at);
        }
    }

    /// Records whether a round of packs has left events to sessions' own objects.
    pub(crate) fn set_events_left(&mut self, thread: usize, are_left: bool, now: Duration) {
        if are_left {
            self.left_since.entry(thread).or_insert(now);
        } else {
            self.left_since.remove(&thread);
        }
    }

    pub(crate) fn begin_step(&mut self, step: ObjectStep, now: Duration) {
        let (ObjectStep::Turn { thread, .. } | ObjectStep::Cleanup { thread }) = step;
        self.running.insert(step, RunningStep { thread, began_at: now, extension: Duration::ZERO });
    }

    /// Gives a session's turn the time to upload an object at the lowest expected rate.
    pub(crate) fn allow_upload(&mut self, incarnation: &NumberedLife, bytes: usize) {
        for (_, turn) in self.running.range_mut(ObjectStep::turns_of(incarnation)) {
            let upload = Duration::from_secs(bytes as u64 / UPLOAD_BYTES_PER_SECOND_MIN);
            turn.extension = upload.saturating_sub(UPLOAD_COVERED);
        }
    }

    pub(crate) fn end_step(&mut self, step: &ObjectStep, now: Duration) {
        if let Some(ended) = self.running.remove(step).filter(|it| !it.extension.is_zero()) {
            self.last_extension = Some((ended.extension, now));
        }
    }

    pub(crate) fn note_error(&mut self, error: String, now: Duration) {
        self.error = Some((error, now));
    }

    /// `None` if packs have all events, so that none waits for the step.
    fn holds_events_since(&self, step: &RunningStep) -> Option<Duration> {
        self.left_since.get(&step.thread).map(|left_since| step.began_at.max(*left_since))
    }

    fn cores_of(&mut self, scope: Scope) -> impl Iterator<Item = &mut Core> {
        self.cores.iter_mut().filter(move |(core, _)| scope.covers(**core)).map(|(_, it)| it)
    }
}

impl ObjectStep {
    fn turns_of(incarnation: &NumberedLife) -> RangeInclusive<ObjectStep> {
        let turn = |thread| ObjectStep::Turn { incarnation: incarnation.clone(), thread };
        turn(0)..=turn(usize::MAX)
    }

    fn cause(&self) -> String {
        match self {
            ObjectStep::Turn { incarnation, .. } => {
                format!("the write of an object of session {} has not ended", incarnation.session())
            }
            ObjectStep::Cleanup { .. } => {
                "the removal or adoption of packs has not ended".to_owned()
            }
        }
    }
}

impl Failing {
    /// After a single failure, or one of long ago, the session only waits for its next turn.
    fn is_stalled(&self, patience: Duration, now: Duration) -> bool {
        let is_throttled = matches!(self.error, ArchiveError::Throttled(_));
        let allowed = if is_throttled { patience.max(THROTTLED_MAX) } else { patience };
        let next_failure_by = self.last_at + patience.max(2 * self.interval);
        let keeps_failing = self.first_at < self.last_at && now < next_failure_by;
        keeps_failing && self.first_at + allowed <= now
    }
}
