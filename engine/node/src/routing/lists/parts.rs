//! Merges a page of sessions from parts: each shard or node returns the rows of the groups that it
//! leads.

use model::api::{List, ListOrder, Reply, SessionRow};
use model::doubling::RangeSet;
use model::ids::{GroupId, Placement};
use model::limits::PAGE_BYTES_MAX;

/// The parts of one page. No two of them cover the same session.
#[derive(Debug)]
pub(crate) struct Parts {
    placement: Placement,
    limit: usize,
    order: ListOrder,
    parts: Vec<Part>,
    /// The groups of all parts.
    covered: RangeSet,
}

#[derive(Debug)]
struct Part {
    source: u32,
    rows: Vec<SessionRow>,
    more: bool,
    groups: RangeSet,
}

impl Parts {
    pub(crate) fn new(placement: Placement, list: &List) -> Parts {
        Parts {
            placement,
            limit: list.limit as usize,
            order: list.order.clone(),
            parts: Vec::new(),
            covered: RangeSet::default(),
        }
    }

    /// Takes the part of a shard or node, in place of an earlier part from the same source.
    /// All its rows lie in its groups.
    pub(crate) fn put(&mut self, source: u32, rows: Vec<SessionRow>, more: bool, groups: RangeSet) {
        let placement = self.placement;
        self.withdraw(source);
        // A source that has just lost groups may have more rows, and none to continue from.
        if (more && rows.is_empty()) || groups.is_empty() || !groups.fits(placement) {
            return;
        }
        // One of two nodes that claim a group is deposed, and may lack acknowledged writes.
        if self.covered.overlaps(&groups, placement) {
            return self.remove(|part| part.groups.overlaps(&groups, placement));
        }
        self.covered = self.covered.union(&groups);
        self.parts.push(Part { source, rows, more, groups });
    }

    /// Removes the part of a source, if there is one.
    pub(crate) fn withdraw(&mut self, source: u32) {
        self.remove(|part| part.source == source);
    }

    /// The sources whose further rows could be on the page.
    pub(crate) fn short_sources(&self) -> Vec<u32> {
        if self.parts.iter().all(|part| !part.more || self.limit <= part.rows.len()) {
            return Vec::new();
        }

        let mut rows: Vec<&SessionRow> = self.parts.iter().flat_map(|part| &part.rows).collect();
        // This sort profits from the order within each part.
        rows.sort_by(|a, b| self.order.compare(a, b));
        let mut bytes = 0;
        let end = rows.into_iter().zip(1..).find_map(|(row, count)| {
            bytes += row.bytes();
            (self.limit <= count || PAGE_BYTES_MAX < bytes).then_some(row)
        });

        let is_before_end =
            |last: &SessionRow| end.is_none_or(|end| self.order.compare(last, end).is_lt());
        let is_short = |part: &&Part| part.more && part.rows.last().is_some_and(is_before_end);
        self.parts.iter().filter(is_short).map(|part| part.source).collect()
    }

    /// Groups of which no leader has responded.
    pub(crate) fn missing(&self) -> impl Iterator<Item = GroupId> {
        self.covered.missing(self.placement)
    }

    /// Merges the parts.
    pub(crate) fn into_page(self) -> Reply {
        let Parts { limit, order, parts, covered: groups, .. } = self;
        // A part that has more says nothing of the sessions after its last row.
        let ends = parts.iter().filter(|part| part.more).filter_map(|part| part.rows.last());
        let known = ends.min_by(|a, b| order.compare(a, b)).map(|end| {
            let rows = parts.iter().flat_map(|part| &part.rows);
            rows.filter(|row| order.compare(row, end).is_le()).count()
        });
        let all: usize = parts.iter().map(|part| part.rows.len()).sum();
        let mut parts = parts.into_iter().map(|part| part.rows);
        let mut rows = parts.next().unwrap_or_default();
        rows.reserve_exact(all - rows.len());
        parts.for_each(|part| rows.extend(part));
        rows.sort_unstable_by(|a, b| order.compare(a, b));
        rows.truncate(known.unwrap_or(all));
        let mut bytes = 0;
        let fits = |row: &&SessionRow| {
            bytes += row.bytes();
            bytes <= PAGE_BYTES_MAX
        };
        // The page ends early if it would exceed the size of one answer, but has at least one row.
        let count = rows.iter().take(limit).take_while(fits).count();
        let count = count.max(rows.len().min(1));
        let more = known.is_some() || count < rows.len();
        rows.truncate(count);
        Reply::Sessions { rows, more, groups }
    }

    fn remove(&mut self, is_outdated: impl Fn(&Part) -> bool) {
        if 0 < self.parts.extract_if(.., |part| is_outdated(part)).count() {
            let groups = self.parts.iter().map(|part| &part.groups);
            self.covered = groups.fold(RangeSet::default(), |all, groups| all.union(groups));
        }
    }
}
