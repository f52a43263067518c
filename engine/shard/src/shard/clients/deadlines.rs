//! Ends what its time has come for: runs whose workers are silent, and sessions that expire. The
//! group's leader decides, and every replica applies the same command.

use model::command::Command;
use model::expiry::{Expire, ExpiryStep};
use model::ids::{Duration, Instant, Micros, Now};
use model::limits::TIMES_PER_TICK;
use model::run::{Appends, ChangeRun, RunChange};
use raft::NodeId;

use crate::shard::groups::group::Group;
use crate::shard::peers::neighbours::Neighbours;
use crate::shard::{GroupSlot, Shard};
use crate::state::sessions::Slot;

/// The time after which a session is looked at again whose command was proposed, or must be
/// proposed by another node.
const RECHECK_INTERVAL: Duration = Duration::from_millis(500);
/// The time after its expiry from which on requests do not wait for a session's mark. An append
/// that was in flight at the expiry has renewed the session by then.
const OVERDUE_AFTER: Duration = Duration::from_secs(1);

/// Expired sessions whose deletion is due, but that this node has left to another leader.
#[derive(Debug, Default)]
pub(crate) struct DeferredExpiries {
    /// The latest `seen_at` among them.
    seen_until: Option<Instant>,
    pub(crate) has_won_election: bool,
}

/// The wall clocks of this node and of the others.
#[derive(Debug)]
pub(super) struct Clocks<'a> {
    pub(super) own: NodeId,
    pub(super) neighbours: &'a Neighbours,
    pub(super) now: Now,
}

impl Clocks<'_> {
    /// Whether an expiry is overdue by this node's clock and by those of most members. A leader
    /// that knows too few of them follows its own, as for marks.
    pub(super) fn is_overdue(&self, group: &Group, expires_at: Micros) -> bool {
        let is_over = |clock: &Micros| expires_at < clock.saturating_sub(OVERDUE_AFTER);
        if !is_over(&self.now.wall) {
            return false;
        }
        let (members, mut clocks) = self.of(group);
        clocks.sort_unstable_by(|one, other| other.cmp(one));
        clocks.get(members / 2).map_or(group.is_serving(), is_over)
    }

    /// The number of a group's members, and the clocks of those that are known.
    fn of(&self, group: &Group) -> (usize, Vec<Micros>) {
        let members = group.node.membership();
        let clock = |member| match member {
            member if member == self.own => Some(self.now.wall),
            member => self.neighbours.clock(member, self.now.monotonic),
        };
        (members.members().count(), members.members().filter_map(clock).collect())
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
    /// sees their retention end, so the others must delete them whenever they lead.
    pub(crate) fn resume_expiries(&mut self, now: Now) {
        if std::mem::take(&mut self.deferred_expiries.has_won_election)
            && let Some(seen_until) = self.deferred_expiries.seen_until.take()
        {
            self.machine.hurry_expired(seen_until, now.monotonic);
        }
    }

    /// Has a session marked before a command for it, if readers already take it for gone. They do
    /// so at once for a stream.
    pub(crate) fn expire_before(&mut self, command: &Command, now: Now) {
        let Some(slot) = self.machine.sessions.find(command.session().as_str()) else { return };
        let session = self.machine.sessions.get(slot);
        let is_stream = matches!(command, Command::AppendWith(with) if matches!(with.events, Appends::Stream(_)));
        let is_over = session.expires_at().is_some_and(|at| at <= now.wall);
        if !session.has_ended() && is_over && (is_stream || self.is_overdue(slot, now)) {
            self.look_at_expiry(slot, now);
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
        let end = expiry.seen_at.saturating_add(self.options.expired_retention);
        if expiry.marked_at.is_some() && now.monotonic < end {
            return Some(end);
        }
        if expiry.marked_at.is_some() && !self.groups[group].node.status().role.leads() {
            // The session can leave memory until this node wins an election.
            let deferred = &mut self.deferred_expiries.seen_until;
            *deferred = Some(expiry.seen_at).max(*deferred);
            return Some(now.monotonic + self.options.expired_retention.max(RECHECK_INTERVAL));
        }
        let again = Some(now.monotonic + RECHECK_INTERVAL);
        if !self.groups[group].is_serving() {
            return again;
        }
        let is_past = self.is_past(group, expires_at, now);
        let step = match (expiry.marked_at, is_past) {
            // This node's clock is ahead.
            (None, Some(false)) => return again,
            (None, _) => ExpiryStep::Mark,
            (Some(_), Some(true)) => ExpiryStep::Delete,
            (Some(_), Some(false)) => ExpiryStep::TakeBack,
            (Some(_), None) => return again,
        };
        let expire = Expire {
            session: self.machine.sessions.id(slot).clone(),
            life: session.life,
            expires_at,
            last_seq: session.last_seq.0,
            step,
            at: 0,
        };
        self.propose_own(group, Command::Expire(Box::new(expire)), now);
        again
    }

    fn clocks(&self, now: Now) -> Clocks<'_> {
        Clocks { own: self.options.cluster.own, neighbours: &self.neighbours, now }
    }

    /// Whether a time is over by the clocks of most members; `None` if too few are known.
    fn is_past(&self, group: GroupSlot, time: Micros, now: Now) -> Option<bool> {
        let (members, clocks) = self.clocks(now).of(&self.groups[group]);
        let past = clocks.iter().filter(|clock| time <= **clock).count();
        let is_most = |count: usize| members < 2 * count;
        match (is_most(past), is_most(clocks.len() - past)) {
            (true, _) => Some(true),
            (_, true) => Some(false),
            _ => None,
        }
    }
}
