//! The slots of each group, in the order in which their sessions entered memory. A full cache
//! removes a session for each one that it adds, so the lists are linked: neither step searches.

use std::collections::BTreeMap;
use std::iter::successors;

use model::ids::GroupId;

use crate::base::slab::Slot;

/// Links in one page. Growth allocates a page and moves nothing.
const PAGE: usize = 1024;

#[derive(Debug, Default)]
pub(crate) struct GroupLists {
    /// The groups that have a slot.
    lists: BTreeMap<GroupId, List>,
    pages: Vec<Vec<Links>>,
}

#[derive(Debug)]
struct List {
    first: Slot,
    last: Slot,
    len: usize,
}

/// At an end of its list, a slot links to itself.
#[derive(Debug, Clone, Copy)]
struct Links {
    previous: Slot,
    next: Slot,
}

impl GroupLists {
    pub(crate) fn len(&self, group: GroupId) -> usize {
        self.lists.get(&group).map_or(0, |list| list.len)
    }

    /// The first and the last slot of a group.
    pub(crate) fn ends(&self, group: GroupId) -> Option<(Slot, Slot)> {
        self.lists.get(&group).map(|list| (list.first, list.last))
    }

    /// The slots of a group after one of them, or from the first.
    pub(crate) fn after(&self, group: GroupId, cursor: Option<Slot>) -> impl Iterator<Item = Slot> {
        let first = cursor.map_or_else(|| Some(self.ends(group)?.0), |slot| self.next(slot));
        successors(first, |slot| self.next(*slot))
    }

    pub(crate) fn newest_first(&self, group: GroupId) -> impl Iterator<Item = Slot> {
        successors(self.ends(group).map(|(_, last)| last), |slot| self.previous(*slot))
    }

    pub(crate) fn next(&self, slot: Slot) -> Option<Slot> {
        Some(self.links(slot).next).filter(|next| *next != slot)
    }

    /// Adds a slot that is in no list.
    pub(crate) fn push(&mut self, group: GroupId, slot: Slot) {
        let list = self.lists.entry(group).or_insert(List { first: slot, last: slot, len: 0 });
        list.len += 1;
        let links = Links { previous: std::mem::replace(&mut list.last, slot), next: slot };
        while self.pages.len() <= slot.index() / PAGE {
            self.pages.push(vec![links; PAGE]);
        }
        *self.links_mut(slot) = links;
        self.links_mut(links.previous).next = slot;
    }

    pub(crate) fn remove(&mut self, group: GroupId, slot: Slot) {
        let (previous, next) = (self.previous(slot), self.next(slot));
        let list = self.lists.get_mut(&group).expect("a group has the slots of its sessions");
        assert_eq!((previous.is_none(), next.is_none()), (list.first == slot, list.last == slot));
        list.len -= 1;
        match (previous, next) {
            (None, None) => drop(self.lists.remove(&group)),
            (None, Some(next)) => list.first = next,
            (Some(previous), None) => list.last = previous,
            (Some(_), Some(_)) => {}
        }
        if let Some(previous) = previous {
            self.links_mut(previous).next = next.unwrap_or(previous);
        }
        if let Some(next) = next {
            self.links_mut(next).previous = previous.unwrap_or(next);
        }
    }

    fn previous(&self, slot: Slot) -> Option<Slot> {
        Some(self.links(slot).previous).filter(|previous| *previous != slot)
    }

    fn links(&self, slot: Slot) -> Links {
        self.pages[slot.index() / PAGE][slot.index() % PAGE]
    }

    fn links_mut(&mut self, slot: Slot) -> &mut Links {
        &mut self.pages[slot.index() / PAGE][slot.index() % PAGE]
    }
}
