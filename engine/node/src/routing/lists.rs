//! Merges a list of sessions from parts: each shard returns the rows of the groups that it leads.

use std::cmp::Ordering;
use std::collections::BTreeSet;

use model::api::{ListOrder, Reply, SessionRow};
use model::doubling::HashRange;
use model::ids::{GroupId, Placement};
use model::limits::PAGE_BYTES_MAX;

/// The parts of one page. Each session counts once, however many nodes claim to lead its group,
/// before or after a division.
#[derive(Debug)]
pub(crate) struct Parts {
    placement: Placement,
    limit: usize,
    order: ListOrder,
    rows: Vec<SessionRow>,
    /// The groups that are covered, after as many doublings as any part has named.
    covered: BTreeSet<GroupId>,
    doublings: u8,
    /// The last session that every part has spoken of, in the order of the list. A part that has
    /// more says nothing of those behind its last row.
    known_to: Option<SessionRow>,
}

impl Parts {
    /// A page of at most so many rows.
    pub(crate) fn new(placement: Placement, limit: u32, order: ListOrder) -> Parts {
        Parts {
            placement,
            limit: limit as usize,
            order,
            rows: Vec::new(),
            covered: BTreeSet::new(),
            doublings: 0,
            known_to: None,
        }
    }

    /// Adds the rows that one shard or node has of its groups.
    pub(crate) fn add(&mut self, rows: Vec<SessionRow>, more: bool, mut ranges: Vec<HashRange>) {
        if more && let Some(last) = rows.last() {
            let is_first = |end: &SessionRow| self.order.compare(last, end) == Ordering::Less;
            if self.known_to.as_ref().is_none_or(is_first) {
                self.known_to = Some(last.clone());
            }
        }
        let placement = self.placement;
        ranges.retain(|range| placement.can_have_range(*range));
        let doublings = ranges.iter().map(|range| range.doublings).fold(self.doublings, u8::max);
        let parts = |range| placement.parts(range, doublings);
        if self.doublings < doublings {
            self.covered = self.ranges().flat_map(parts).collect();
            self.doublings = doublings;
        }
        let groups = ranges.into_iter().flat_map(parts);
        let news: BTreeSet<GroupId> = groups.filter(|it| !self.covered.contains(it)).collect();
        let is_new =
            |row: &SessionRow| news.contains(&placement.group_after(row.id.as_str(), doublings));
        self.rows.extend(rows.into_iter().filter(is_new));
        self.covered.extend(news);
    }

    fn ranges(&self) -> impl Iterator<Item = HashRange> {
        self.covered.iter().map(|group| HashRange { group: *group, doublings: self.doublings })
    }

    /// Whether a leader of every group has answered.
    pub(crate) fn is_complete(&self) -> bool {
        self.covered.len() == self.placement.groups_after(self.doublings) as usize
    }

    /// Groups of which no leader has answered.
    pub(crate) fn missing(&self) -> impl Iterator<Item = GroupId> {
        let groups = 0..self.placement.groups_after(self.doublings);
        groups.map(GroupId).filter(|group| !self.covered.contains(group))
    }

    pub(crate) fn page(mut self) -> Reply {
        let order = &self.order;
        self.rows.sort_unstable_by(|a, b| order.compare(a, b));
        if let Some(end) = &self.known_to {
            self.rows.retain(|row| order.compare(row, end) != Ordering::Greater);
        }
        let mut bytes = 0;
        let fits = |row: &&SessionRow| {
            bytes += row.bytes();
            bytes <= PAGE_BYTES_MAX
        };
        // The page ends early if it would exceed the size of one answer, but has at least one row.
        let count = self.rows.iter().take(self.limit).take_while(fits).count();
        let count = count.max(self.rows.len().min(1));
        let more = self.known_to.is_some() || count < self.rows.len();
        self.rows.truncate(count);
        Reply::Sessions { groups: self.ranges().collect(), rows: self.rows, more }
    }
}
