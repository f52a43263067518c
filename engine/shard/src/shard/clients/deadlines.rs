//! Ends what its time has come for: runs whose workers are silent, and sessions that expire. The
//! group's leader decides, and every replica applies the same command.
//!
//! No single clock decides an expiry: each step needs the [`Verdict`] of the group's members.

use model::command::Command;
use model::expiry::{Expire, ExpiryStep};
use model::ids::{Duration, Instant, Micros, Now};
use model::limits::TIMES_PER_TICK;
use model::run::{Appends, ChangeRun, RunChange};
use raft::NodeId;

use crate::shard::Shard;
use crate::shard::groups::group::Group;
use crate::shard::peers::neighbours::Neighbours;
use crate::state::sessions::Slot;

/// The time after which a session is looked at again whose command was proposed, or must be
/// proposed by another node.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The time after its expiry from which on requests do not wait for a session's mark. An append
/// that was in flight at the expiry has renewed the session by then.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// The expired sessions that this node has put off, as far as it may have to look at them sooner.
#[derive(Debug, Default)]
pub(crate) struct DeferredExpiries {
    /// The latest `seen_at` among those whose deletion is due, and is left to another leader.
    seen_until: Option<Instant>,
    pub(crate) has_won_election: bool,
    /// The latest expiry among all. Only a clock that was wrong can lie before it.
    marked_until: Micros,
}

/// What the clocks of a group's members say about a time.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Verdict {
    /// It has passed for this node, and for a majority.
    Past,
    /// It lies ahead for this node, and for a majority.
    Future,
    /// It has passed for all known clocks. They are enough for a quorum, but learners are missing.
    /// That permits a mark, which can be taken back.
    Unconfirmed,
    Undecided,
}

/// The wall clocks of this node and of the others.
#[derive(Debug)]
pub(super) struct Clocks<'a> {
    pub(super) own: NodeId,
    pub(super) neighbours: &'a Neighbours,
    pub(super) now: Now,
}

impl Clocks<'_> {
    /// Whether an expiry is overdue, so that the leader marks it.
    pub(super) fn is_overdue(&self, group: &Group, expires_at: Micros) -> bool {
        let overdue_at = expires_at.saturating_add(OVERDUE_AFTER);
        self.now.wall > overdue_at
            && match self.verdict(group, overdue_at) {
                Verdict::Past => true,
                Verdict::Unconfirmed => group.is_serving(),
                Verdict::Future | Verdict::Undecided => false,
            }
    }

    /// This node's clock must be among the majority: the others' may have been set since they were
    /// sent, and a slow link makes them look behind.
    fn verdict(&self, group: &Group, time: Micros) -> Verdict {
        let (members, is_past) = (group.node.membership(), self.now.wall >= time);
        let clock = |member| match member {
            member if member == self.own => Some(self.now.wall),
            member => self.neighbours.clock(member, self.now.monotonic),
        };
        let clocks = || members.members().filter_map(clock);
        let agreeing = clocks().filter(|clock| (*clock >= time) == is_past).count();
        if 2 * agreeing > members.members().count() {
            if is_past { Verdict::Past } else { Verdict::Future }
        } else if is_past && agreeing == clocks().count() && 2 * agreeing > members.voters.len() {
            Verdict::Unconfirmed
        } else {
            Verdict::Undecided
        }
    }
}

impl Shard {
    pub(crate) fn look_at_times(&mut self, now: Now) {
        for turn in 0..TIMES_PER_TICK {
            let (times, expiries) = (&mut self.machine.times, &mut self.machine.expiries);
            // Each has a share, however many are due.
            let due = if turn % 2 == 0 {
                times.take_due(now.monotonic).or_else(|| expiries.take_due(now.wall))
            } else {
                expiries.take_due(now.wall).or_else(|| times.take_due(now.monotonic))
            };
            let Some(slot) = due else { return };
            if self.machine.sessions.is_gone(slot) {
                continue;
            }
            // The archive may have the run's later events, or a later expiry.
            if self.is_behind_archive(self.machine.sessions.id(slot)) {
                self.machine.times.set(slot, now.monotonic + RECHECK_INTERVAL);
                continue;
            }
            let next = [self.look_at_run(slot, now), self.look_at_expiry(slot, now)];
            if let Some(next) = next.into_iter().flatten().min() {
                self.machine.times.set(slot, next);
            }
        }
    }

    /// Looks at the deferred sessions again after an election. A node that restarts often never
    /// sees their retention end, so the others must delete them whenever they lead. Also looks at
    /// those whose marks the clocks now contradict.
    pub(crate) fn resume_expiries(&mut self, now: Now) {
        if std::mem::take(&mut self.deferred_expiries.has_won_election)
            && let Some(seen_until) = self.deferred_expiries.seen_until.take()
        {
            self.machine.hurry_expired(|seen_at, _| seen_at <= seen_until, now.monotonic);
        }

        let latest = self.deferred_expiries.marked_until;
        let contradicts = |group: &Group| {
            group.is_serving() && self.clocks(now).verdict(group, latest) == Verdict::Future
        };
        if now.wall < latest && self.involved().any(contradicts) {
            self.deferred_expiries.marked_until = now.wall;
            self.machine.hurry_expired(|_, expires_at| expires_at > now.wall, now.monotonic);
        }
    }

    /// Has a session marked before a command for it, if readers already take it for gone. They do
    /// so at once for a stream.
    pub(crate) fn expire_before(&mut self, slot: Slot, command: &Command, now: Now) {
        let session = self.machine.sessions.get(slot);
        let is_stream = matches!(command, Command::AppendWith(with) if matches!(with.events, Appends::Stream(_)));
        let is_over = session.expires_at().is_some_and(|at| at <= now.wall);
        if is_over && !session.has_ended() && (is_stream || self.is_overdue(slot, now)) {
            self.propose_expiry_step(slot, now);
        }
    }

    /// Whether a session counts as expired although it may lack its mark: when many expire
    /// together, the marks take long.
    pub(crate) fn is_overdue(&self, slot: Slot, now: Now) -> bool {
        let session = self.machine.sessions.get(slot);
        session.expires_at().is_some_and(|at| {
            self.clocks(now).is_overdue(&self.groups[self.slot_of(session.group)], at)
                && !self.is_behind_archive(self.machine.sessions.id(slot))
        })
    }

    /// Ends a run whose worker is silent. Returns when to look at it again.
    fn look_at_run(&mut self, slot: Slot, now: Now) -> Option<Instant> {
        let session = self.machine.sessions.get(slot);
        let run = session.active_run().filter(|_| !session.has_ended())?;
        let group = self.slot_of(session.group);
        if !self.groups[group].is_serving() {
            // The next leader of the group counts anew.
            return Some(now.monotonic + run.ttl());
        }
        let heard = run.seen_at.max(self.groups[group].led_since);
        if now.monotonic < heard + run.ttl() {
            return Some(heard + run.ttl());
        }
        let session = self.machine.sessions.id(slot).clone();
        let change = RunChange::Lose(run.id, run.renewals);
        let lose = ChangeRun { session, change, by: None, at: 0 };
        self.propose_own(group, Command::ChangeRun(Box::new(lose)), now);
        Some(now.monotonic + RECHECK_INTERVAL)
    }

    /// Marks a session whose time is over, and later deletes it. Returns when to look at it again.
    fn look_at_expiry(&mut self, slot: Slot, now: Now) -> Option<Instant> {
        let session = self.machine.sessions.get(slot);
        let (expiry, expires_at) = (session.expiry()?, session.expires_at()?);
        let group = self.slot_of(session.group);
        if expiry.marked_at.is_none() && now.wall < expires_at {
            self.machine.expiries.set(slot, expires_at);
            return None;
        }
        let is_contradicted =
            now.wall < expires_at && self.judge_expiry(slot, now) == Some(Verdict::Future);
        if expiry.marked_at.is_some() && !is_contradicted {
            let deferred = &mut self.deferred_expiries;
            deferred.marked_until = deferred.marked_until.max(expires_at);
            let end = expiry.seen_at.saturating_add(self.options.expired_retention);
            if now.monotonic < end {
                return Some(end);
            }
            if !self.groups[group].node.status().role.leads() {
                // The session can leave memory until this node wins an election.
                deferred.seen_until = Some(expiry.seen_at).max(deferred.seen_until);
                return Some(now.monotonic + self.options.expired_retention.max(RECHECK_INTERVAL));
            }
        }
        self.propose_expiry_step(slot, now);
        Some(now.monotonic + RECHECK_INTERVAL)
    }

    /// Marks a session, deletes it or takes its mark back, if the clocks permit one of these.
    pub(super) fn propose_expiry_step(&mut self, slot: Slot, now: Now) {
        let session = self.machine.sessions.get(slot);
        let Some((expires_at, verdict)) = session.expires_at().zip(self.judge_expiry(slot, now))
        else {
            return;
        };
        let step = match (session.is_expired(), verdict) {
            (false, Verdict::Past | Verdict::Unconfirmed) => ExpiryStep::Mark,
            (true, Verdict::Past) => ExpiryStep::Delete,
            (true, Verdict::Future) => ExpiryStep::TakeBack,
            (false, Verdict::Future) | (true, Verdict::Unconfirmed) | (_, Verdict::Undecided) => {
                return;
            }
        };
        let expire = Expire {
            session: self.machine.sessions.id(slot).clone(),
            life: session.life,
            expires_at,
            last_seq: session.last_seq.0,
            step,
            at: 0,
        };
        self.propose_own(self.slot_of(session.group), Command::Expire(Box::new(expire)), now);
    }

    /// The verdict on a session's expiry, if it has one and this node leads its group.
    pub(super) fn judge_expiry(&self, slot: Slot, now: Now) -> Option<Verdict> {
        let session = self.machine.sessions.get(slot);
        let group = &self.groups[self.slot_of(session.group)];
        let expires_at = session.expires_at().filter(|_| group.is_serving())?;
        Some(self.clocks(now).verdict(group, expires_at))
    }

    fn clocks(&self, now: Now) -> Clocks<'_> {
        Clocks { own: self.options.cluster.own, neighbours: &self.neighbours, now }
    }
}
