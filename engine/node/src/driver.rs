//! Runs a shard in turns: gather, step, settle, perform. Each shard has one driver; a core can run
//! several beside its connections.

use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::task::Poll;
use std::time::{Duration, Instant, SystemTime};

use model::ids::{self, Micros, Now, ShardId};
use model::limits::QUEUE_SLOTS_KEPT;
use runtime::fatal::ending;
use runtime::{reactor, rt};
use shard::Condition;
use shard::effect::{Clients, Effect, FromShard, Input, perform};
use shard::shard::Shard;

use crate::inbox::Inbox;
use crate::routing::hub::Hub;
use crate::routing::peers::PeerQueues;
use crate::status::condition_log::{ConditionLog, log_move};
use crate::status::meters::{Levels, ShardMeters};
use crate::status::node_status::ShardStatus;
use crate::status::session_refusals::SessionRefusals;
use crate::status::stop::Stopper;
use crate::storage::disk::ShardDisk;
use crate::tick_clock::{TICK_BUSY, TickClock};

/// Interval between updates of a ready shard's gauges. Each update visits every group that the node
/// holds.
const SHOW: Duration = Duration::from_millis(500);
/// The same before the shard is ready and when it is to stop, since callers then wait for the
/// result.
const SHOW_WATCHED: Duration = Duration::from_millis(25);
/// If at most this many tasks are runnable, they run before a log write begins.
const FEW_TASKS: usize = 3;
/// How long an idle log waits while the core reads further requests: about one quick sync.
const GATHER_MAX: Duration = Duration::from_micros(100);
/// How long a stopping core waits for requests in flight, once no new ones can come.
pub const DRAIN: Duration = Duration::from_secs(10);

/// The shards' clock: microseconds since the process began to serve, the same on every core.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Clock {
    pub(crate) start: Instant,
}

impl Clock {
    pub(crate) fn start() -> Clock {
        Clock { start: Instant::now() }
    }

    pub(crate) fn now(&self, at: Instant) -> Now {
        let monotonic = ids::Instant::from_micros(micros(at.saturating_duration_since(self.start)));
        // A clock that shows a time before 1970 is read as 1970.
        let wall = SystemTime::now().duration_since(SystemTime::UNIX_EPOCH).unwrap_or_default();
        Now { monotonic, wall: Micros(micros(wall)) }
    }
}

fn micros(time: Duration) -> u64 {
    u64::try_from(time.as_micros()).expect("five hundred thousand years")
}

/// Runs one shard.
#[derive(Debug)]
pub(crate) struct Driver {
    pub(crate) id: ShardId,
    pub(crate) shard: Shard,
    pub(crate) hub: Rc<Hub>,
    pub(crate) inbox: Rc<Inbox>,
    pub(crate) disk: ShardDisk,
    pub(crate) peers: PeerQueues,
    pub(crate) tick_clock: Rc<TickClock>,
    pub(crate) stopper: Stopper,
    pub(crate) clock: Clock,
}

impl Driver {
    /// Takes turns until the node stops: no listener can bring another request, and those in flight
    /// are answered. Then waits for the disk.
    pub(crate) async fn run(mut self) {
        rt::spawn_local(bring_credit(Rc::clone(&self.inbox)));
        let meters = ShardMeters::new(self.id);
        let mut inputs = Vec::new();
        let mut effects = Vec::new();
        let mut shown: Option<(Instant, bool)> = None;
        let mut drain_until: Option<Instant> = None;
        let mut reported = Reported::default();
        loop {
            self.gather(&mut inputs).await;
            if ending() {
                return pending().await;
            }
            let at = Instant::now();
            self.turn(at, &mut inputs, &mut effects);
            self.begin_log_write().await;
            let is_ready = self.shard.is_ready();
            let is_watched = !is_ready || self.stopper.status().leaving();
            let pause = if is_watched { SHOW_WATCHED } else { SHOW };
            let is_due = |(last, was): (Instant, bool)| {
                let pause = if was == is_ready { pause } else { TICK_BUSY };
                last + pause <= at
            };
            if shown.is_none_or(is_due) {
                shown = Some((at, is_ready));
                self.show(&meters, &mut reported);
                self.tell_free_space(at);
                if let Some(number) = self.stopper.status().verification() {
                    self.shard.step(Input::Verify(number), self.clock.now(at));
                }
            }
            if self.stopper.listeners_closed() {
                self.inbox.finish();
                let until = *drain_until.get_or_insert(at + DRAIN);
                if self.is_done(until <= at) {
                    break;
                }
            }
        }
        self.show(&meters, &mut reported);
        self.hub.summaries.publish(self.id, None);
        // The inbox is closed first: other nodes continue to send, and the log would never become
        // idle.
        self.inbox.close();
        self.await_disk(&mut inputs).await;
        self.tick_clock.end();
    }

    /// Waits for an input. Then lets the runnable tasks add their requests, except tasks that yield
    /// to all others, and takes one turn's worth.
    async fn gather(&self, inputs: &mut Vec<Input>) {
        if !self.shard.has_work() {
            poll_fn(|cx| {
                if self.tick_clock.due() { Poll::Ready(()) } else { self.inbox.poll_waiting(cx) }
            })
            .await;
        }
        // A finished log write unblocks the requests that wait for it, so the turn starts at once.
        if !self.inbox.has_urgent_completion() {
            reactor::look();
            rt::yield_now().await;
            self.gather_arrived().await;
        }
        self.inbox.take_turn(inputs);
    }

    /// Lets requests that have already arrived share the log write that this turn may begin. They
    /// would otherwise wait for its sync, and then for their own. The core never waits for more.
    async fn gather_arrived(&self) {
        let until = rt::poll_began() + GATHER_MAX;
        while !self.disk.is_writing() && rt::poll_began() < until {
            // The run queue admits uploads behind this task, so they need a second yield.
            if 0 < rt::runnable() {
                rt::yield_now().await;
            }
            if !reactor::has_input() {
                return;
            }
            reactor::look();
            rt::yield_now().await;
        }
    }

    fn turn(&mut self, at: Instant, inputs: &mut Vec<Input>, effects: &mut Vec<Effect>) {
        let now = self.clock.now(at);
        for input in inputs.drain(..) {
            self.shard.step(input, now);
        }
        if self.tick_clock.take_tick(at) {
            self.shard.step(Input::Tick, now);
        }
        self.shard.settle(now, effects);
        if self.shard.has_news() {
            self.publish();
        }
        let mut clients = ShardClients { hub: &self.hub, inbox: &self.inbox };
        perform(effects, &mut self.disk, &mut clients, &mut self.peers);
        effects.shrink_to(QUEUE_SLOTS_KEPT);
        self.disk.prioritize_flush(self.shard.is_room_short());
        let mark_due_at = self.shard.mark_due_at().map(ids::Instant::as_micros);
        self.tick_clock.note_turn(self.shard.busy(), mark_due_at);
    }

    /// Tells all cores what they use without asking the shard.
    #[inline(never)]
    fn publish(&mut self) {
        self.shard.take_leader_changes(|leader, term| self.hub.followed.set(leader, term));
        self.hub.summaries.publish(self.id, self.shard.list_summary());
    }

    /// Starts the log write of this turn. If only a few tasks are runnable, they run first and send
    /// the turn's replies, so that this core can then write the log itself.
    async fn begin_log_write(&self) {
        if !self.disk.has_next() {
            return;
        }
        if rt::runnable() <= FEW_TASKS {
            rt::yield_now().await;
            if 0 < rt::runnable() {
                rt::yield_to_all().await;
            }
        }
        let is_idle = rt::runnable() == 0 && !self.inbox.waiting();
        self.disk.begin(is_idle && !self.shard.has_urgent_work());
    }

    /// Updates the log, the metrics and the node's status.
    fn show(&mut self, meters: &ShardMeters, reported: &mut Reported) {
        let (at, facts, gauges) = (Instant::now(), self.shard.facts(), self.shard.gauges());
        let bytes = self.shard.is_crowded().then_some(gauges.session_bytes);
        reported.refusals.update(facts.session_backpressure, bytes, at);
        let mut conditions = self.shard.conditions(self.clock.now(at));
        if reported.refusals.are_current() && !conditions.contains(&Condition::SessionsFull) {
            conditions.push(Condition::SessionsFull);
        }

        let status = self.stopper.status();
        for change in reported.conditions.update(&conditions, at) {
            change.log(self.id, self.disk.dir(), status);
        }
        for moved in self.shard.take_leadership_moves() {
            log_move(moved, self.id, status);
        }
        if std::mem::replace(&mut reported.learner_waits, facts.learner_waits) < facts.learner_waits
        {
            tracing::warn!(shard = self.id.0, "throttling appends so that a replica can catch up");
        }

        let levels = Levels {
            shard: gauges,
            conditions,
            requests: self.inbox.outstanding(),
            request_bytes: self.inbox.outstanding_bytes(),
        };
        meters.count(&facts);
        meters.show(&levels);
        status.report(
            self.id,
            ShardStatus {
                gauges,
                conditions: levels.conditions,
                deletions_by_group: self.shard.deletions_by_group(),
                failing: self.shard.failing(),
                unreachable_group: self.shard.unreachable_group(),
                lost_groups: self.shard.lost_groups(),
                groups: self.shard.leaders().collect(),
                is_damaged: self.shard.is_damaged(),
                verified: self.shard.verified(),
                chunk_bytes: self.shard.chunk_bytes(),
            },
        );
        // Only the first shard gets the pulses of all other shards.
        if self.id == ShardId(0) {
            status.report_neighbours(self.shard.neighbours());
            status.report_clock(self.clock, self.shard.clock_range());
        }
    }

    /// All shards may rewrite chunks at the same time, so each may count on its share only.
    fn tell_free_space(&mut self, at: Instant) {
        let free = self.disk.free_bytes();
        if let Some(share) = free.map(|free| free / u64::from(self.hub.placement.shards())) {
            self.shard.step(Input::FreeSpace(share), self.clock.now(at));
        }
    }

    /// Whether all client requests are answered, or the time to answer them is over.
    fn is_done(&self, too_late: bool) -> bool {
        let unanswered = self.inbox.outstanding();
        if too_late && 0 < unanswered {
            tracing::warn!(shard = self.id.0, unanswered, "stopping with requests under way");
        }
        too_late || unanswered == 0
    }

    /// Waits until the disk has completed its writes. The completions are not given to the shard,
    /// since it would start new writes. Whatever the shard had accepted and not submitted was never
    /// acknowledged.
    async fn await_disk(&self, drained: &mut Vec<Input>) {
        self.disk.prioritize();
        while !self.disk.is_idle() {
            poll_fn(|cx| self.inbox.poll_waiting(cx)).await;
            self.inbox.take_turn(drained);
            drained.clear();
            if ending() {
                return pending().await;
            }
        }
    }
}

/// Wakes the driver for credit, but only after all other tasks have run. So thousands of tails of
/// one session cost the shard one turn together, not one turn each.
async fn bring_credit(inbox: Rc<Inbox>) {
    loop {
        poll_fn(|cx| inbox.poll_credit(cx)).await;
        rt::yield_to_all().await;
        inbox.nudge();
    }
}

/// What the driver remembers between two reports, so that it logs each change once.
#[derive(Debug, Default)]
struct Reported {
    conditions: ConditionLog,
    refusals: SessionRefusals,
    /// How often groups have begun to throttle appends for a learner.
    learner_waits: u64,
}

/// Delivers the replies and tail messages of one shard.
struct ShardClients<'a> {
    hub: &'a Hub,
    inbox: &'a Inbox,
}

impl Clients for ShardClients<'_> {
    fn answer(&mut self, answer: FromShard) {
        if let FromShard::Reply { ticket, .. } = &answer {
            self.inbox.replied(*ticket);
        }
        self.hub.answer(answer);
    }
}
