//! An index of a conversation's items. The event that deletes an item can stand anywhere after it,
//! and other events lie between items. So a core remembers where the remaining items are, and reads
//! each event once for that, however many requests follow.
//!
//! An index covers a range of seqs that ends with the newest event. It grows towards the beginning
//! of the session only as far as requests need it.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::hash::{DefaultHasher, Hash, Hasher};
use std::ops::Range;
use std::rc::Rc;

use model::api::{Event, SessionRow};
use model::ids::Seq;
use model::life::Life;
use model::redaction::Ranges;

use super::item::Meaning;

/// The most memory that the indexes of a core keep between requests.
const KEPT_BYTES_MAX: usize = 32 * 1024 * 1024;

/// An index, and the bytes that are counted for it.
type Kept = (Rc<RefCell<Index>>, usize);

/// The indexes of the conversations that a core has served.
#[derive(Debug, Default)]
pub(crate) struct ItemIndexes {
    /// Each index, and the bytes that were counted for it.
    kept: RefCell<BTreeMap<Life, Kept>>,
    bytes: Cell<usize>,
}

impl ItemIndexes {
    /// The index of a conversation. Concurrent requests share it.
    pub(super) fn of(&self, row: &SessionRow) -> Rc<RefCell<Index>> {
        let kept = self.kept.borrow().get(&row.life()).map(|(index, _)| Rc::clone(index));
        // A session that was restored can be shorter than it was.
        let kept = kept.filter(|index| index.borrow().covered.end <= row.last_seq.next());
        let index = kept.unwrap_or_else(|| Rc::new(RefCell::new(Index::after(row.last_seq))));
        index.borrow_mut().remove_redacted(&row.redacted);
        index
    }

    /// Keeps an index for later requests. If there is no room, the others are dropped.
    pub(super) fn keep(&self, life: &Life, index: &Rc<RefCell<Index>>) {
        let mut kept = self.kept.borrow_mut();
        let bytes = size_of::<Life>() + life.session.as_str().len() + index.borrow().bytes();
        let replaced = kept.remove(life).map_or(0, |(_, bytes)| bytes);
        self.bytes.set(self.bytes.get() - replaced);
        if KEPT_BYTES_MAX < bytes {
            return;
        }
        if KEPT_BYTES_MAX < self.bytes.get() + bytes {
            kept.clear();
            self.bytes.set(0);
        }
        kept.insert(life.clone(), (Rc::clone(index), bytes));
        self.bytes.set(self.bytes.get() + bytes);
    }
}

/// What the events in a range of seqs say about items.
#[derive(Debug)]
pub(super) struct Index {
    covered: Range<Seq>,
    /// The covered items that are not deleted.
    remaining: BTreeSet<Seq>,
    /// Deleted items that lie before the covered range.
    deleted_earlier: BTreeSet<Seq>,
    /// The covered items that have an id of the client's, deleted or not, by the hash of that id.
    /// Deletions are among them, since only they have the id of a redacted item.
    by_id: BTreeSet<(u64, Seq)>,
    /// How many events of the session were redacted when the index last removed them.
    redacted_events: u64,
}

impl Index {
    fn after(last: Seq) -> Index {
        Index {
            covered: last.next()..last.next(),
            remaining: BTreeSet::new(),
            deleted_earlier: BTreeSet::new(),
            by_id: BTreeSet::new(),
            redacted_events: 0,
        }
    }

    /// A redacted event is no item. Later reads show that themselves.
    fn remove_redacted(&mut self, redacted: &Ranges) {
        if self.redacted_events != redacted.events() {
            self.redacted_events = redacted.events();
            self.remaining.retain(|seq| !redacted.contains(*seq));
            self.by_id.retain(|(_, seq)| !redacted.contains(*seq));
        }
    }

    pub(super) fn covered(&self) -> Range<Seq> {
        self.covered.clone()
    }

    pub(super) fn remaining(&self) -> &BTreeSet<Seq> {
        &self.remaining
    }

    /// The covered events that may have this id of the client's, the oldest first.
    pub(super) fn with_id(&self, id: &str) -> impl DoubleEndedIterator<Item = Seq> + use<'_> {
        let hash = hash(id);
        self.by_id.range((hash, Seq(0))..=(hash, Seq(u64::MAX))).map(|(_, seq)| *seq)
    }

    /// Adds the event just before or just after the covered range. Any other event is one that a
    /// concurrent request has added.
    pub(super) fn add(&mut self, event: &Event) {
        if event.seq == self.covered.end {
            self.covered.end = event.seq.next();
        } else if event.seq.next() == self.covered.start {
            self.covered.start = event.seq;
        } else {
            return;
        }
        let is_deleted = self.deleted_earlier.remove(&event.seq);
        match Meaning::of(event) {
            Meaning::Item { own_id } => {
                self.remaining.extend((!is_deleted).then_some(event.seq));
                self.by_id.extend(own_id.map(|id| (hash(&id), event.seq)));
            }
            Meaning::Deletion(item, id) if item < event.seq => {
                if item < self.covered.start {
                    self.deleted_earlier.insert(item);
                } else {
                    self.remaining.remove(&item);
                }
                self.by_id.extend(id.map(|id| (hash(&id), event.seq)));
            }
            Meaning::Deletion(..) | Meaning::Other => {}
        }
    }

    /// About how much memory it uses. The nodes of a tree can be half empty.
    fn bytes(&self) -> usize {
        const FIXED_BYTES: usize = 512;
        let seqs = (self.remaining.len() + self.deleted_earlier.len()) * size_of::<Seq>();
        FIXED_BYTES + 2 * (seqs + self.by_id.len() * size_of::<(u64, Seq)>())
    }
}

fn hash(id: &str) -> u64 {
    let mut hasher = DefaultHasher::new();
    id.hash(&mut hasher);
    hasher.finish()
}
