//! The sessions whose news a copier has put in packs and not yet in their own objects, and the
//! packs that wait for them. The packs themselves are the durable form of this list: after a
//! restart they become [orphans](crate::packed::orphans).

use std::collections::BTreeMap;
use std::collections::btree_map::Entry;
use std::time::Duration;

use model::ending::NumberedLife;
use model::limits::{ARCHIVE_PART_BYTES, ARCHIVE_WAITING_SESSIONS_MAX};

/// Attempts for a session that holds no pack. The cluster may not have the session at all.
const ATTEMPTS_WITHOUT_PACKS: u32 = 4;

#[derive(Debug, Default)]
pub(super) struct Waiting {
    /// By the time of their oldest news. A core takes batch after batch from a long list, and
    /// appends would wait for a search of all.
    sessions: BTreeMap<(Duration, NumberedLife), News>,
    oldest: BTreeMap<NumberedLife, Duration>,
    /// How many sessions wait in each range of packs. A pack that is being recorded counts as one.
    held: BTreeMap<(u64, u64), usize>,
    /// The copier's packs by their numbers, with the times of their puts.
    packs: BTreeMap<u64, (String, Duration)>,
    newest_pack: u64,
}

/// What a session's own objects lack.
#[derive(Debug, Clone, Copy)]
pub(super) struct News {
    oldest: Duration,
    newest: Duration,
    /// Bytes of the events' JSON.
    bytes: usize,
    /// The first and the last pack with a part of them.
    packs: Option<(u64, u64)>,
    pub(super) is_urgent: bool,
    /// Whether they are too many for a pack.
    is_large: bool,
    /// After a failure, the time of the next attempt.
    retry_at: Duration,
    failures: u32,
}

/// When a session gets its own object.
#[derive(Debug, Clone, Copy)]
pub(super) struct Due {
    pub(super) now: Duration,
    pub(super) idle: Duration,
    pub(super) age: Duration,
}

impl News {
    fn at(now: Duration) -> News {
        let retry_at = Duration::ZERO;
        News {
            oldest: now,
            newest: now,
            bytes: 0,
            packs: None,
            is_urgent: false,
            is_large: false,
            failures: 0,
            retry_at,
        }
    }

    /// Whether a pack waits for it. Otherwise its object may have been written meanwhile.
    pub(super) fn is_in_packs(&self) -> bool {
        self.packs.is_some()
    }

    fn is_due(&self, due: Due) -> bool {
        let is_ripe = self.newest + due.idle <= due.now || self.oldest + due.age <= due.now;
        self.retry_at <= due.now && (self.is_urgent || ARCHIVE_PART_BYTES <= self.bytes || is_ripe)
    }

    fn join(&mut self, other: News) {
        self.oldest = self.oldest.min(other.oldest);
        self.newest = self.newest.max(other.newest);
        self.bytes += other.bytes;
        let ranges = self.packs.into_iter().chain(other.packs);
        self.packs = ranges.reduce(|one, other| (one.0.min(other.0), one.1.max(other.1)));
        self.is_urgent |= other.is_urgent;
        self.is_large |= other.is_large;
        self.retry_at = self.retry_at.max(other.retry_at);
    }
}

impl Waiting {
    /// Records a pack, and returns its number. It counts as uncovered until [`Waiting::end_pack`].
    pub(super) fn begin_pack(&mut self, key: Option<String>, now: Duration) -> u64 {
        self.newest_pack += 1;
        let pack = self.newest_pack;
        self.packs.extend(key.map(|key| (pack, (key, now))));
        self.held.insert((pack, pack), 1);
        pack
    }

    /// Records the bytes of JSON that a pack has of an incarnation. If the list is full, the pack
    /// is left to become an orphan.
    pub(super) fn add_part(
        &mut self,
        pack: u64,
        incarnation: NumberedLife,
        bytes: usize,
        now: Duration,
        is_urgent: bool,
    ) {
        if !self
            .add(incarnation, News { bytes, packs: Some((pack, pack)), is_urgent, ..News::at(now) })
        {
            self.packs.remove(&pack);
        }
    }

    /// Notes that all parts of a pack are recorded.
    pub(super) fn end_pack(&mut self, pack: u64) {
        self.release(Some((pack, pack)));
    }

    /// Makes a session due at once. One that `is_large` stays out of packs until its turn.
    pub(super) fn hurry(&mut self, incarnation: NumberedLife, now: Duration, is_large: bool) {
        self.add(incarnation, News { is_urgent: true, is_large, ..News::at(now) });
    }

    pub(super) fn is_large(&self, incarnation: &NumberedLife) -> bool {
        self.oldest
            .get(incarnation)
            .is_some_and(|at| self.sessions[&(*at, incarnation.clone())].is_large)
    }

    /// Returns false if the list is full.
    fn add(&mut self, incarnation: NumberedLife, mut news: News) -> bool {
        if let Some(mut known) = self.remove(&incarnation) {
            known.join(news);
            news = known;
        } else if ARCHIVE_WAITING_SESSIONS_MAX <= self.sessions.len() {
            return false;
        }
        if let Some(packs) = news.packs {
            *self.held.entry(packs).or_default() += 1;
        }
        self.oldest.insert(incarnation.clone(), news.oldest);
        self.sessions.insert((news.oldest, incarnation), news);
        true
    }

    fn remove(&mut self, incarnation: &NumberedLife) -> Option<News> {
        let (incarnation, oldest) = self.oldest.remove_entry(incarnation)?;
        let news =
            self.sessions.remove(&(oldest, incarnation)).expect("both maps have the session");
        self.release(news.packs);
        Some(news)
    }

    fn release(&mut self, packs: Option<(u64, u64)>) {
        if let Some(Entry::Occupied(mut held)) = packs.map(|packs| self.held.entry(packs)) {
            *held.get_mut() -= 1;
            if *held.get() == 0 {
                held.remove();
            }
        }
    }

    /// Takes some sessions that are due, those with the oldest news first. A list that is half full
    /// makes all of them due.
    pub(super) fn take(&mut self, due: Due, most: usize) -> Vec<(NumberedLife, News)> {
        let is_crowded = ARCHIVE_WAITING_SESSIONS_MAX / 2 < self.sessions.len();
        let due = if is_crowded { Due { idle: Duration::ZERO, ..due } } else { due };
        let found = self.sessions.iter().filter(|(_, it)| it.is_due(due)).take(most);
        let taken: Vec<_> =
            found.map(|((_, incarnation), news)| (incarnation.clone(), *news)).collect();
        for (incarnation, _) in &taken {
            self.remove(incarnation);
        }
        taken
    }

    /// Returns a session whose object could not be written. It is dropped once its packs have
    /// become orphans: the archiver's backlog or an adoption brings it back.
    pub(super) fn retry(&mut self, incarnation: NumberedLife, news: News, at: Duration) {
        let news = News { retry_at: at, is_large: false, failures: news.failures + 1, ..news };
        let Some((first, last)) = news.packs else {
            if news.failures < ATTEMPTS_WITHOUT_PACKS {
                self.add(incarnation, news);
            }
            return;
        };
        if self.packs.range(first..=last).next().is_some() && !self.add(incarnation, news) {
            self.packs.retain(|number, _| !(first..=last).contains(number));
        }
    }

    /// Takes the keys of the packs for which no session waits. No session may be taken meanwhile.
    /// Packs that were written before `abandoned` are left to become orphans.
    pub(super) fn take_covered(&mut self, abandoned: Duration) -> Vec<String> {
        let mut ranges = self.held.keys().copied().peekable();
        let (mut held_to, mut covered) = (0, Vec::new());
        self.packs.retain(|number, (key, at)| {
            while let Some((_, last)) = ranges.next_if(|(first, _)| first <= number) {
                held_to = last.max(held_to);
            }
            if held_to < *number {
                covered.push(std::mem::take(key));
            }
            *number <= held_to && abandoned <= *at
        });
        covered
    }
}
