//! Decides what a repair writes of one session. Nothing here reads the node or the archive.

use std::collections::BTreeSet;

use model::api::UnarchivedRow;
use model::archived::whole_objects;
use model::ids::Seq;
use model::redaction::Ranges;

use crate::formats::keys;
use crate::store::evidence::{Holding, Link};
use crate::store::{Capabilities, WriteUnit};

/// What the node and the archive have of one session.
#[derive(Debug, Clone)]
pub(crate) struct Comparison {
    pub(crate) capabilities: Capabilities,
    pub(crate) watermark: Watermark,
    /// The session's last event.
    pub(crate) last: Seq,
    /// The events up to this one have left the node for another archive.
    pub(crate) elsewhere: Seq,
    /// The events that the archive has outside packs.
    pub(crate) held: Ranges,
    pub(crate) links: Vec<Link>,
    /// The events that the archive lacks and the node cannot read.
    pub(crate) lost: Ranges,
    /// Whether the archive needs the node's state of the session, even if it lacks no event.
    pub(crate) is_outdated: bool,
}

/// Up to which event the cluster relies on the archive.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Watermark {
    /// The session was written under its id, so no digest is known.
    Events(Seq),
    /// The end of the session's own objects, whose digest is known.
    Parts(Seq),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan {
    pub(crate) reason: Reason,
    pub(crate) writes: Writes,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Reason {
    /// The archive lacks events below the watermark, or an object that links them.
    Gap,
    /// The archive only has an older state of the session.
    Outdated,
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) enum Writes {
    /// The session's state, these events, and its record.
    Events(Ranges),
    Parts {
        /// Objects from after this event to the watermark, from which the leader continues.
        relink_after: Option<Seq>,
        /// Objects from the watermark to the session's last event, so that no lost pack matters.
        /// They hold the session's state, even if they have no event.
        has_tail: bool,
    },
}

/// `None` if the archive needs nothing that the node can write.
pub(crate) fn plan_repair(comparison: &Comparison) -> Option<Plan> {
    let Comparison { capabilities, watermark, lost, .. } = comparison;
    let unwritable = match (capabilities.write_unit, watermark) {
        (WriteUnit::Event, _) => lost.clone(),
        // An object with a hole would get a checksum, and then count as complete.
        (WriteUnit::Object, _) => lost
            .iter()
            .map(|(first, last)| (keys::object_start(first), whole_objects(last)))
            .collect(),
        // A part needs the digest of the earlier events, which only a later watermark gives.
        (WriteUnit::Part, Watermark::Events(_)) if !lost.is_empty() => return None,
        (WriteUnit::Part, _) => Ranges::of(Seq(1), lost.last()),
    };
    let missing = comparison.missing().without(&unwritable);
    assert!(missing.without(lost) == missing, "a repair writes only events that the node has");

    let is_unlinked =
        comparison.has_parts() && lost.is_empty() && comparison.linked() < comparison.stored();
    let reason = if !missing.is_empty() || is_unlinked {
        Reason::Gap
    } else if comparison.is_outdated {
        Reason::Outdated
    } else {
        return None;
    };

    let writes = match capabilities.write_unit {
        WriteUnit::Event | WriteUnit::Object => Writes::Events(missing),
        WriteUnit::Part => plan_parts(comparison, reason),
    };
    Some(Plan { reason, writes })
}

fn plan_parts(comparison: &Comparison, reason: Reason) -> Writes {
    let stored = comparison.stored();
    let lost_until = comparison.lost.last();
    let after = comparison.linked().max(lost_until);
    let relink_after = (reason == Reason::Gap && after < stored).then_some(after);
    let ends_with_relink = relink_after.is_some() && stored == comparison.last;
    Writes::Parts { relink_after, has_tail: !ends_with_relink && lost_until <= stored }
}

impl Comparison {
    /// The events up to the watermark that a repair may read. Those among them that the node cannot
    /// read must be added to `lost` before the repair is planned.
    pub(crate) fn events_to_read(&self) -> Ranges {
        let mut events = self.missing();
        let may_write = self.has_parts() || !events.is_empty() || self.is_outdated;
        // New parts also take the events that the archive has only under the session's id.
        if self.capabilities.takes_parts() && may_write && self.linked() < self.claimed() {
            events.add(self.linked().next(), self.claimed());
        }
        events
    }

    /// The events that the watermark claims and the archive lacks.
    fn missing(&self) -> Ranges {
        let begins_anywhere = self.has_parts() || self.capabilities.write_unit == WriteUnit::Event;
        let after = if begins_anywhere { self.elsewhere } else { whole_objects(self.elsewhere) };
        Ranges::of(after.next(), self.claimed()).without(&self.held)
    }

    fn claimed(&self) -> Seq {
        match self.watermark {
            // Such a store takes only complete objects, whatever an earlier store has taken.
            Watermark::Events(seq) if !self.capabilities.has_conditional_writes => {
                Seq(keys::object_start(seq.next()).0 - 1)
            }
            Watermark::Events(seq) | Watermark::Parts(seq) => seq,
        }
    }

    fn has_parts(&self) -> bool {
        matches!(self.watermark, Watermark::Parts(_))
    }

    /// The event after which the leader writes the session's next object.
    fn stored(&self) -> Seq {
        match self.watermark {
            Watermark::Events(_) => self.elsewhere,
            Watermark::Parts(seq) => seq.max(self.elsewhere),
        }
    }

    /// The last event up to [`Comparison::stored`] that an unbroken chain of objects reaches.
    fn linked(&self) -> Seq {
        let mut digests = BTreeSet::from([0]);
        let mut last = self.elsewhere;
        for link in self.links.iter().filter(|link| link.end.seq <= self.stored()) {
            if digests.contains(&link.base) {
                digests.insert(link.end.digest);
                last = last.max(link.end.seq);
            }
        }
        last
    }
}

impl Watermark {
    pub(super) fn of(session: &UnarchivedRow) -> Watermark {
        match session.progress {
            Some(progress) => Watermark::Parts(progress.stored.seq),
            None => Watermark::Events(session.archived_seq),
        }
    }
}

/// Whether the node has a later state of a session than the archive.
pub(super) fn is_newer(session: &UnarchivedRow, holding: &Holding) -> bool {
    let (own, Some(there)) = (&session.row, &holding.row) else { return true };
    if own.last_seq < holding.events.last() || own.updated_at < there.updated_at {
        return false;
    }
    // Sessions that only 0.2.0 has archived have no record.
    let needs_record =
        holding.record.is_some() || session.progress.is_some() || !session.redacted.is_empty();
    (there.updated_at, there.version) < (own.updated_at, own.version)
        || holding.events.last() < session.archived_seq
        || (needs_record && holding.record != session.record)
}
