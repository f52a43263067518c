//! Sets of seqs.

use rkyv::{Archive, Deserialize, Serialize};

use super::redact;
use crate::api::Event;
use crate::ids::Seq;

/// A set of seqs, as inclusive ranges that ascend and do not touch.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Default, PartialEq, Eq)]
pub struct Ranges(Vec<(Seq, Seq)>);

impl Ranges {
    pub const EMPTY: Ranges = Ranges(Vec::new());

    /// The seqs `from` to `to`; empty if `to` is before `from`.
    pub fn of(from: Seq, to: Seq) -> Ranges {
        Ranges::from_iter([(from, to)])
    }

    /// The first and the last seq of each range.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (Seq, Seq)> {
        self.0.iter().copied()
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// The number of ranges.
    pub fn len(&self) -> usize {
        self.0.len()
    }

    /// The number of seqs.
    pub fn events(&self) -> u64 {
        self.iter().map(|(from, to)| to.0 - from.0 + 1).sum()
    }

    /// The highest seq; 0 if there is none.
    pub fn last(&self) -> Seq {
        self.0.last().map_or(Seq(0), |(_, to)| *to)
    }

    pub fn bytes(&self) -> usize {
        size_of_val(&self.0[..])
    }

    /// Whether ranges from another node have the order that all methods rely on.
    pub fn is_sound(&self) -> bool {
        self.iter().all(|(from, to)| Seq(0) < from && from <= to)
            && self.0.windows(2).all(|pair| pair[0].1.0 < pair[1].0.0 - 1)
    }

    pub fn contains(&self, seq: Seq) -> bool {
        self.overlaps(seq, seq)
    }

    /// Whether it has any of the seqs `from` to `to`.
    pub fn overlaps(&self, from: Seq, to: Seq) -> bool {
        self.parts(from, to).next().is_some()
    }

    /// Adds the seqs `from` to `to`.
    pub fn add(&mut self, from: Seq, to: Seq) {
        if to < from {
            return;
        }
        let begin = self.0.partition_point(|(_, last)| last.0.saturating_add(1) < from.0);
        let end = self.0.partition_point(|(first, _)| first.0 <= to.0.saturating_add(1));
        let touched = &self.0[begin..end];
        let from = touched.first().map_or(from, |(first, _)| from.min(*first));
        let to = touched.last().map_or(to, |(_, last)| to.max(*last));
        self.0.splice(begin..end, [(from, to)]);
    }

    /// Its seqs from `from` to `to`.
    #[must_use]
    pub fn within(&self, from: Seq, to: Seq) -> Ranges {
        Ranges(self.parts(from, to).collect())
    }

    /// Its seqs that `other` lacks.
    #[must_use]
    pub fn without(&self, other: &Ranges) -> Ranges {
        let mut rest = Vec::new();
        for (from, to) in self.iter() {
            let mut next = Some(from);
            for (first, last) in other.parts(from, to) {
                rest.extend(next.filter(|next| *next < first).map(|it| (it, Seq(first.0 - 1))));
                next = (last < to).then(|| last.next());
            }
            rest.extend(next.map(|next| (next, to)));
        }
        Ranges(rest)
    }

    /// Replaces the events that it has by their redacted form.
    pub fn mask(&self, events: &mut [Event]) {
        if self.is_empty() {
            return;
        }
        for event in events.iter_mut().filter(|event| self.contains(event.seq)) {
            *event = Event::new(event.seq, redact(event.seq, &event.to_json()).into());
        }
    }

    fn parts(&self, from: Seq, to: Seq) -> impl Iterator<Item = (Seq, Seq)> {
        let later = &self.0[self.0.partition_point(|(_, last)| *last < from)..];
        let parts = later.iter().map(move |(first, last)| (from.max(*first), to.min(*last)));
        parts.take_while(|(first, last)| first <= last)
    }
}

impl Extend<(Seq, Seq)> for Ranges {
    fn extend<I: IntoIterator<Item = (Seq, Seq)>>(&mut self, ranges: I) {
        ranges.into_iter().for_each(|(from, to)| self.add(from, to));
    }
}

impl FromIterator<(Seq, Seq)> for Ranges {
    fn from_iter<I: IntoIterator<Item = (Seq, Seq)>>(ranges: I) -> Ranges {
        let mut all = Ranges::default();
        all.extend(ranges);
        all
    }
}
