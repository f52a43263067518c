//! A table of values in slots that never move.

/// Identifies a session within its shard, as long as it has the slot.
#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) struct Slot(u32);

impl Slot {
    pub(crate) fn at(index: usize) -> Slot {
        Slot(u32::try_from(index).expect("four thousand million sessions in a shard"))
    }

    /// Its place among all slots, from 0.
    pub(crate) fn index(self) -> usize {
        self.0 as usize
    }
}

/// Values in one page. Growth allocates a page and moves nothing; a single vector would copy
/// everything while appends wait.
const PAGE: usize = 1024;

/// Values in slots. A slot that was freed is used again.
#[derive(Debug)]
pub(crate) struct Slab<T> {
    pages: Vec<Vec<Option<T>>>,
    free: Vec<Slot>,
}

impl<T> Default for Slab<T> {
    fn default() -> Slab<T> {
        Slab { pages: Vec::new(), free: Vec::new() }
    }
}

impl<T> Slab<T> {
    pub(crate) fn push(&mut self, value: T) -> Slot {
        if let Some(slot) = self.free.pop() {
            let before = self.place(slot).replace(value);
            assert!(before.is_none(), "a free slot is empty");
            return slot;
        }
        if self.pages.last().is_none_or(|page| page.len() == PAGE) {
            self.pages.push(Vec::with_capacity(PAGE));
        }
        let before = (self.pages.len() - 1) * PAGE;
        let page = self.pages.last_mut().expect("there is a page with room");
        page.push(Some(value));
        Slot::at(before + page.len() - 1)
    }

    /// The number of slots, including the free ones.
    pub(crate) fn slots(&self) -> usize {
        self.pages.last().map_or(0, |last| (self.pages.len() - 1) * PAGE + last.len())
    }

    /// Frees a slot.
    pub(crate) fn remove(&mut self, slot: Slot) -> T {
        let value = self.place(slot).take().expect("a slot is freed once");
        self.free.push(slot);
        value
    }

    pub(crate) fn get(&self, slot: Slot) -> &T {
        self.get_if(slot).expect("the slot is in use")
    }

    /// The value of a slot that may have been freed.
    pub(crate) fn get_if(&self, slot: Slot) -> Option<&T> {
        self.pages[slot.index() / PAGE][slot.index() % PAGE].as_ref()
    }

    pub(crate) fn get_mut(&mut self, slot: Slot) -> &mut T {
        self.place(slot).as_mut().expect("the slot is in use")
    }

    /// The value of a slot that may have been freed.
    pub(crate) fn get_mut_if(&mut self, slot: Slot) -> Option<&mut T> {
        self.place(slot).as_mut()
    }

    fn place(&mut self, slot: Slot) -> &mut Option<T> {
        &mut self.pages[slot.index() / PAGE][slot.index() % PAGE]
    }
}
