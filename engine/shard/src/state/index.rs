//! An index of sessions for lists: pairs of a key and a session, ordered by key, then by the
//! session's id. They are stored in runs of a few hundred pairs, so a change moves few of them. The
//! index is built from the sessions and is never written to disk.

pub(crate) mod activity_times;
pub(crate) mod list_keys;

use std::iter::Peekable;
use std::ops::Range;

use model::ids::SessionId;

use crate::base::slab::{Slab, Slot};
use crate::state::index::list_keys::{Key, Keys};

/// Pairs in a full run. A full run is split.
const RUN: usize = 512;
/// Pairs in a run when the index is built.
const RUN_BUILT: usize = 384;

type Pair = (Key, Slot);

/// What the index needs of a session.
#[derive(Debug)]
pub(crate) struct Name {
    pub(crate) id: SessionId,
    pub(crate) keys: Keys,
}

/// The pairs of all sessions. No run is empty.
#[derive(Debug, Default)]
pub(crate) struct KeyIndex {
    runs: Vec<Vec<Pair>>,
    /// The first pair of each run. A search through the runs would miss the CPU's cache at each
    /// step.
    firsts: Vec<Pair>,
}

/// A position between two pairs: a run, and the number of pairs before the position in it.
#[derive(Debug, Clone, Copy)]
struct PairPosition {
    run: usize,
    at: usize,
}

impl KeyIndex {
    /// Adds the pairs of many sessions. The sessions come in the order of their ids, after all that
    /// are in the index, so no ids need to be compared.
    pub(crate) fn extend(&mut self, mut pairs: Vec<Pair>) {
        // Pairs with the same key keep their order.
        pairs.sort_by_key(|(key, _)| *key);
        let mut rest = &pairs[..];
        let before = std::mem::take(&mut self.runs);
        let mut runs = Vec::with_capacity(before.len() + pairs.len() / RUN_BUILT + 1);
        let mut before = before.into_iter().peekable();
        while let Some(run) = before.next() {
            let next = before.peek().map(|next| next[0].0);
            let count =
                next.map_or(rest.len(), |next| rest.partition_point(|(key, _)| *key < next));
            let (here, behind) = rest.split_at(count);
            rest = behind;
            if here.is_empty() {
                runs.push(run);
                continue;
            }
            // A stable sort merges the two, with the pairs of `run` first under each key.
            let mut merged = [&run[..], here].concat();
            merged.sort_by_key(|(key, _)| *key);
            if merged.len() < RUN {
                runs.push(merged);
            } else {
                runs.extend(merged.chunks(RUN_BUILT).map(<[Pair]>::to_vec));
            }
        }
        runs.extend(rest.chunks(RUN_BUILT).map(<[Pair]>::to_vec));
        self.firsts = runs.iter().map(|run| run[0]).collect();
        self.runs = runs;
    }

    /// Adds a new pair.
    pub(crate) fn insert(&mut self, (key, slot): Pair, names: &Slab<Name>) {
        let place = self.behind(key, names.get(slot).id.as_str(), names);
        let Some(run) = self.runs.get_mut(place.run) else {
            return self.insert_run(0, vec![(key, slot)]);
        };
        run.insert(place.at, (key, slot));
        if place.at == 0 {
            self.firsts[place.run] = (key, slot);
        }
        if run.len() == RUN {
            let rest = run.split_off(RUN / 2);
            self.insert_run(place.run + 1, rest);
        }
    }

    /// Removes an existing pair.
    pub(crate) fn remove(&mut self, (key, slot): Pair, names: &Slab<Name>) {
        let (run, places) = self.places_of(key, names.get(slot).id.as_str(), names);
        let at = self.runs[run][places.clone()].iter().position(|(_, other)| *other == slot);
        self.runs[run].remove(places.start + at.expect("the index has every key of every session"));
        let Some(first) = self.runs[run].first() else { return self.remove_run(run) };
        self.firsts[run] = *first;
        if let Some([run_left, next]) = self.runs.get_mut(run..run + 2)
            && run_left.len() + next.len() <= RUN / 2
        {
            run_left.append(next);
            self.remove_run(run + 1);
        }
    }

    fn insert_run(&mut self, at: usize, run: Vec<Pair>) {
        self.firsts.insert(at, run[0]);
        self.runs.insert(at, run);
    }

    fn remove_run(&mut self, at: usize) {
        self.firsts.remove(at);
        self.runs.remove(at);
    }

    /// About how many sessions have a key.
    pub(crate) fn count(&self, key: Key) -> usize {
        let rank = |place: PairPosition| place.run * RUN_BUILT + place.at;
        let first = rank(self.place(|(other, _)| *other < key));
        rank(self.place(|(other, _)| *other <= key)).saturating_sub(first)
    }

    /// Sessions with one of some keys, in byte order of their ids, those after `cursor` or all.
    pub(crate) fn with_any<'a>(
        &'a self,
        keys: &[Key],
        cursor: Option<&str>,
        names: &'a Slab<Name>,
    ) -> impl Iterator<Item = Slot> + use<'a> {
        let with = |key: &Key| self.with(*key, cursor.unwrap_or_default(), names).peekable();
        let mut heads: Vec<Peekable<_>> = keys.iter().map(with).collect();
        std::iter::from_fn(move || {
            let next = heads.iter_mut().filter_map(|head| head.peek().copied());
            let next = next.min_by_key(|slot| &names.get(*slot).id)?;
            // Two texts of one session can match two of the keys.
            for head in &mut heads {
                head.next_if_eq(&next);
            }
            Some(next)
        })
    }

    fn with<'a>(
        &'a self,
        key: Key,
        cursor: &str,
        names: &Slab<Name>,
    ) -> impl Iterator<Item = Slot> + use<'a> {
        let PairPosition { run, at } = self.behind(key, cursor, names);
        let rest = self.runs.get(run).map_or(&[][..], |run| &run[at..]);
        let later = self.runs.iter().skip(run + 1).flatten();
        let pairs = rest.iter().chain(later);
        pairs.take_while(move |(other, _)| *other == key).map(|(_, slot)| *slot)
    }

    /// The position after a key's sessions up to an id.
    fn behind(&self, key: Key, id: &str, names: &Slab<Name>) -> PairPosition {
        let (run, places) = self.places_of(key, id, names);
        let pairs = self.runs.get(run).map_or(&[][..], |run| &run[places.clone()]);
        let is_before = |(_, slot): &Pair| names.get(*slot).id.as_str() <= id;
        // Reading an id misses the CPU's cache twice, and ids that begin with a time ascend.
        if pairs.last().is_none_or(is_before) {
            return PairPosition { run, at: places.end };
        }
        PairPosition { run, at: places.start + pairs.partition_point(is_before) }
    }

    /// The run that has the place of a key with an id, and the places of the key's pairs in it.
    fn places_of(&self, key: Key, id: &str, names: &Slab<Name>) -> (usize, Range<usize>) {
        let run = self.run_of(|(other, slot)| {
            *other < key || (*other == key && names.get(*slot).id.as_str() <= id)
        });
        let pairs = self.runs.get(run).map_or(&[][..], Vec::as_slice);
        let first = pairs.partition_point(|(other, _)| *other < key);
        (run, first..pairs.partition_point(|(other, _)| *other <= key))
    }

    fn place(&self, is_before: impl Fn(&Pair) -> bool) -> PairPosition {
        let run = self.run_of(&is_before);
        let at = self.runs.get(run).map_or(0, |run| run.partition_point(is_before));
        PairPosition { run, at }
    }

    fn run_of(&self, is_before: impl Fn(&Pair) -> bool) -> usize {
        self.firsts.partition_point(is_before).saturating_sub(1)
    }
}
