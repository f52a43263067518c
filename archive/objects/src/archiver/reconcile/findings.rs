//! What the comparisons have found, and what follows from that for clients and operators.

use std::collections::VecDeque;

use model::config::LOST_ARCHIVES;
use model::ending::NumberedLife;
use model::health::Cause;
use model::ids::{ArchiveId, Micros};
use model::reconcile::{Hold, Order, Reliance, Tip};
use model::redaction::Ranges;

use super::memory::{Doubt, Memory};
use crate::store::evidence::Counted;

/// Sessions that a text names.
const NAMED_MAX: usize = 5;
const SKIP: &str = "`starcite ops archive skip-comparison`";

#[derive(Debug, Default)]
pub(super) struct Findings {
    pub(super) memory: Memory,
    /// The archive whose counter this process has read.
    pub(super) counted_in: Option<ArchiveId>,
    /// The archive whose counter this process has raised, or cannot raise for lack of one.
    pub(super) raised_in: Option<ArchiveId>,
    /// The present archive, if it waits for an operator's confirmation.
    pub(super) unconfirmed: Option<ArchiveId>,
    /// An archive that most nodes have, while no node is known to have another one.
    pub(super) common: Option<ArchiveId>,
    /// The last result of [`Host::has_caught_up`](super::Host::has_caught_up).
    pub(super) has_caught_up: bool,
    /// Whether a copy still waits for its first comparison.
    pub(super) is_uncompared: bool,
    pub(super) catch_up: Pass,
    pub(super) behind: Behind,
    pub(super) audit: Pass,
    pub(super) losses: Losses,
}

/// A comparison of all sessions in one direction.
#[derive(Debug, Default)]
pub(super) struct Pass {
    /// Counts its causes. A pass settles only those from before its beginning.
    pub(super) requested: u64,
    pub(super) settled: u64,
    pub(super) failure: Option<String>,
}

/// What the archive has and the node lacks.
#[derive(Debug, Default)]
pub(super) struct Behind {
    /// Sorted by id.
    pub(super) tips: Vec<Tip>,
    /// Sessions that the node serves although they have a deletion tombstone.
    pub(super) undeleted: Vec<NumberedLife>,
    pub(super) has_more: bool,
}

/// Evicted events that the archive lacks.
#[derive(Debug, Default)]
pub(super) struct Losses {
    pub(super) sessions: VecDeque<(Reliance, Ranges)>,
    /// Further sessions, which only the log names.
    pub(super) more: usize,
}

impl Pass {
    pub(super) fn is_due(&self) -> bool {
        self.settled < self.requested
    }

    fn obstacle(&self) -> String {
        self.failure.as_ref().map(|why| format!(" (last error: {why})")).unwrap_or_default()
    }
}

impl Findings {
    pub(super) fn new(memory: Memory) -> Findings {
        let mut findings =
            Findings { memory, is_uncompared: memory.is_copy, ..Findings::default() };
        findings.catch_up.requested = u64::from(memory.is_copy || memory.may_be_behind);
        findings.audit.requested = u64::from(memory.doubt != Doubt::None);
        findings
    }

    /// Compares the archive's counter with the memory, and continues from the archive's.
    pub(super) fn note_count(&mut self, archive: ArchiveId, found: Counted, is_alone: bool) {
        let known = self.memory;
        let is_same = known.archive == archive.0;
        if known.archive != 0 && !is_same {
            let before = ArchiveId(known.archive);
            tracing::warn!(%archive, %before, "this node has used another archive before");
        }
        if known.archive != 0 && (!is_same || found.count < known.confirmed) {
            self.memory.loss_accepted_at = 0;
            self.doubt_archive(Doubt::Certain);
        } else if is_same && found.store_run != known.store_run {
            // A failover may lose the writes since the last count.
            self.doubt_archive(Doubt::Possible);
        }
        if (if is_same { known.attempted } else { 0 }) < found.count {
            self.doubt_archive(Doubt::Possible);
            // A new directory in a cluster has replaced a node, and the other nodes have the data.
            if is_alone || known.archive != 0 {
                self.memory.may_be_behind = true;
                self.catch_up.requested += 1;
            }
        }
        let memory = &mut self.memory;
        (memory.archive, memory.store_run) = (archive.0, found.store_run);
        (memory.confirmed, memory.attempted) = (found.count, known.attempted.max(found.count));
        self.counted_in = Some(archive);
    }

    pub(super) fn doubt_archive(&mut self, doubt: Doubt) {
        self.memory.doubt = self.memory.doubt.max(doubt);
        self.audit.requested += 1;
    }

    pub(super) fn obey(&mut self, order: Order, present: Option<ArchiveId>, now: Micros) {
        match order {
            Order::AcceptLoss => {
                if self.unconfirmed.take_if(|it| Some(*it) == present).is_some() {
                    self.memory.trust(present);
                }
                // A confirmation alone must not hide later losses.
                if self.losses.sessions.is_empty() && self.losses.more == 0 {
                    return;
                }
                let created = self.losses.sessions.iter().map(|(it, _)| it.life.created_at);
                self.memory.loss_accepted_at = created.fold(now, Micros::max).0 + 1;
                self.losses = Losses::default();
            }
            Order::SkipComparison => self.skip_comparison(),
        }
    }

    pub(super) fn skip_comparison(&mut self) {
        (self.memory.is_copy, self.memory.may_be_behind) = (false, false);
        (self.is_uncompared, self.behind) = (false, Behind::default());
        (self.catch_up.settled, self.catch_up.failure) = (self.catch_up.requested, None);
    }

    pub(super) fn copies_to(&self, archive: ArchiveId) -> bool {
        [self.memory.trusted(), self.common].contains(&Some(archive))
    }

    pub(super) fn is_accepted(&self, session: &Reliance) -> bool {
        session.life.created_at.0 < self.memory.loss_accepted_at
    }

    pub(super) fn hold(&self) -> Hold {
        if self.is_uncompared {
            Hold::All
        } else if self.behind.has_more && self.memory.is_copy {
            Hold::Writes
        } else {
            Hold::Sessions(self.behind.tips.clone())
        }
    }

    pub(super) fn problems(&self) -> Vec<(Cause, String)> {
        let texts = [
            (Cause::BehindArchive, self.uncompared()),
            (Cause::BehindArchive, self.lagging()),
            (Cause::BehindArchive, self.undeleted()),
            (Cause::ArchiveChanged, self.changed()),
            (Cause::ArchiveIncomplete, self.incomplete()),
            (Cause::ArchiveEventsLost, self.lost()),
        ];
        texts.into_iter().filter_map(|(cause, text)| Some((cause, text?))).collect()
    }

    fn uncompared(&self) -> Option<String> {
        let state = if self.is_uncompared {
            "started on a backup or copy, and serves no session until it has compared it with"
        } else if self.catch_up.is_due()
            && (self.catch_up.failure.is_some() || self.behind.has_more)
        {
            "may have gone back in time, and has yet to compare some sessions with"
        } else {
            return None;
        };
        let obstacle = self.catch_up.obstacle();
        Some(format!("{state} its archive{obstacle}; wait, or waive that with {SKIP}"))
    }

    fn lagging(&self) -> Option<String> {
        let Behind { tips, has_more, .. } = &self.behind;
        let named = named(tips.iter().map(|tip| tip.session.to_string()), 0)?;
        let more = if *has_more { "more than " } else { "" };
        Some(format!(
            "is older than its archive, and refuses writes to {more}{named}; run `starcite archive \
             restore --all`, or give up the newer events with {SKIP}"
        ))
    }

    fn undeleted(&self) -> Option<String> {
        let named = named(self.behind.undeleted.iter().map(|it| it.session().to_string()), 0)?;
        Some(format!(
            "is older than its archive, which has recorded the deletion of {named}; repeat that \
             with `starcite delete`, or keep the data with {SKIP}"
        ))
    }

    fn changed(&self) -> Option<String> {
        let present = self.unconfirmed?;
        let withheld = if self.copies_to(present) { "evicts" } else { "archives and evicts" };
        let (why, setting) = match self.memory.trusted() {
            Some(former) if self.memory.is_found_again => {
                (format!("its cluster has used archive {former}"), String::new())
            }
            Some(former) => (
                format!("its cluster has used archive {former}"),
                format!(" or with {}={former}", LOST_ARCHIVES.name),
            ),
            None => ("that may not be its cluster's".to_owned(), String::new()),
        };
        Some(format!(
            "{withheld} nothing to archive {present}, because {why}; check the mount and the \
             settings, or confirm the change with `starcite ops archive accept-loss` on this \
             node{setting}"
        ))
    }

    fn incomplete(&self) -> Option<String> {
        let copies = self.unconfirmed.is_none_or(|it| self.copies_to(it));
        (copies && self.audit.is_due() && self.memory.doubt == Doubt::Certain).then(|| {
            format!(
                "has an archive that was replaced or went back in time, and may lack committed \
                 events; keep the node running while it copies and erases again{}",
                self.audit.obstacle()
            )
        })
    }

    fn lost(&self) -> Option<String> {
        let each = self.losses.sessions.iter().map(|(it, lost)| describe(it, lost));
        Some(format!(
            "cannot read evicted events of {}; configure the right archive or put its objects \
             back, or run `starcite ops archive accept-loss` on this node",
            named(each, self.losses.more)?
        ))
    }
}

/// A session with its lost events.
pub(super) fn describe(session: &Reliance, lost: &Ranges) -> String {
    let ranges = lost.iter().map(|(from, to)| format!("seq {from} to {to}"));
    let absent = session.absent.map(|archive| format!("in archive {archive}"));
    let parts: Vec<String> = absent.into_iter().chain(ranges).collect();
    format!("{} ({})", session.life.session, parts.join(", "))
}

/// The number of some sessions, and the first of them; `None` if there is none.
fn named(sessions: impl ExactSizeIterator<Item = String>, more: usize) -> Option<String> {
    let count = sessions.len() + more;
    let first = sessions.take(NAMED_MAX).collect::<Vec<_>>().join(", ");
    match count {
        0 => None,
        1 => Some(format!("1 session: {first}")),
        2..=NAMED_MAX => Some(format!("{count} sessions: {first}")),
        _ => Some(format!("{count} sessions: {first}, ...")),
    }
}
