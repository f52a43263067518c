//! Reports the activity of sessions to watches: at most once a second for each session. What
//! happened within that second is reported at its end, so the last report of a session always names
//! its newest event.

use std::collections::{BTreeMap, VecDeque};

use model::api::{Activity, SessionChange, TailMessage};
use model::ids::{Duration, Instant, Seq, SessionId};
use model::intent::is_reserved;

use crate::readers::tails::Tails;
use crate::readers::watches::Subject;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;

/// The time between two reports of a session.
const PAUSE: Duration = Duration::from_secs(1);

/// Sessions that were reported within the last second.
#[derive(Debug, Default)]
pub(crate) struct RecentReports {
    /// The newest event that was reported of each.
    reported: BTreeMap<Slot, Seq>,
    /// The same sessions with the time of the report, the oldest first.
    order: VecDeque<(Instant, Slot)>,
}

impl RecentReports {
    pub(crate) fn has(&self, slot: Slot) -> bool {
        self.reported.contains_key(&slot)
    }
}

impl Tails {
    /// Reports a session with new events, unless that was done within the last second.
    pub(crate) fn report_activity(&mut self, slot: Slot, monotonic: Instant, machine: &Machine) {
        if !self.reports.reported.contains_key(&slot) {
            self.report(slot, monotonic, machine);
        }
    }

    /// Reports sessions that had more events since their last report, once that is a second old.
    pub(crate) fn report_again(&mut self, monotonic: Instant, machine: &Machine) {
        let is_over = |(at, _): &mut (Instant, Slot)| PAUSE <= monotonic.since(*at);
        while let Some((_, slot)) = self.reports.order.pop_front_if(is_over) {
            let Some(reported) = self.reports.reported.remove(&slot) else { continue };
            if reported < machine.sessions.get(slot).last_seq && !machine.sessions.is_gone(slot) {
                self.report(slot, monotonic, machine);
            }
        }
    }

    /// Tells watches of activity how a session ended.
    pub(crate) fn announce_activity(
        &mut self,
        slot: Slot,
        change: fn(Activity) -> SessionChange,
        machine: &Machine,
    ) {
        let (id, session) = (machine.sessions.id(slot), machine.sessions.get(slot));
        let watch = Subject::Activity(session.group);
        if session.kind().is_none() && self.is_open(&watch) {
            let change = change(activity(id, session));
            self.notify(&watch, &TailMessage::Change(Box::new(change)));
        }
    }

    pub(crate) fn forget_reports(&mut self, slot: Slot) {
        self.reports.reported.remove(&slot);
    }

    fn report(&mut self, slot: Slot, monotonic: Instant, machine: &Machine) {
        let (id, session) = (machine.sessions.id(slot), machine.sessions.get(slot));
        let watch = Subject::Activity(session.group);
        if session.kind().is_some() || is_reserved(id.as_str()) || !self.is_open(&watch) {
            return;
        }
        let change = SessionChange::Active(activity(id, session));
        self.notify(&watch, &TailMessage::Change(Box::new(change)));
        self.reports.reported.insert(slot, session.last_seq);
        self.reports.order.push_back((monotonic, slot));
    }
}

fn activity(id: &SessionId, session: &Session) -> Activity {
    Activity {
        session: id.clone(),
        creator: session.creator(),
        last_seq: session.last_seq,
        last_event_at: session.last_at,
    }
}
