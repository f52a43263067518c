//! What a store can do. Code outside a store decides by this, and never by its layout or kind.

/// | store | `write_unit` | `stores_by_id` |
/// | --- | --- | --- |
/// | PostgreSQL | `Event` | yes |
/// | the layout `v1` | `Object` | yes |
/// | the layout `packed`, with sessions of `v1` | `Part` | yes |
/// | the layout `packed` | `Part` | no |
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Capabilities {
    pub write_unit: WriteUnit,
    /// Of several writers that create one object, exactly one succeeds, and only a writer that has
    /// read an object replaces it.
    pub has_conditional_writes: bool,
    /// Whether a session may be stored under its id alone, where [`Browse`](super::Browse) finds
    /// it. The name of such data says neither which incarnation nor which history it belongs to.
    pub stores_by_id: bool,
}

/// What one write of a store adds to a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum WriteUnit {
    /// Any events.
    Event,
    /// An object for a fixed range of seqs. Each write repeats the object from its first event.
    Object,
    /// An immutable [part](crate::packed::part), which continues the digest of the earlier events.
    Part,
}

impl Capabilities {
    /// Whether a session's newest events may leave the disk, and whether a write may begin at any
    /// event. Otherwise the node needs those events to extend their object.
    pub fn has_tails(self) -> bool {
        self.write_unit != WriteUnit::Object
    }

    /// Whether sessions are written as parts, to packs and to their own objects.
    pub fn takes_parts(self) -> bool {
        self.write_unit == WriteUnit::Part
    }

    /// Whether one id may have both parts and data that is stored under the id.
    pub fn stores_both_ways(self) -> bool {
        self.takes_parts() && self.stores_by_id
    }

    /// Whether the last events of each session wait until they fill an object.
    pub fn takes_only_complete_objects(self) -> bool {
        self.write_unit == WriteUnit::Object && !self.has_conditional_writes
    }
}
