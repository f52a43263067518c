//! Doubling the groups of a running cluster.
//!
//! A cluster is founded with some number of groups, N. After `d` doublings it has N * 2^d, and a
//! session belongs to the group that is the remainder of its hash. So each doubling *splits* each
//! group g: a session stays in g, or goes to the *child* g + N * 2^d. Both have the shard of their
//! founding group.
//!
//! ```text
//!  doublings    0        1        2          N = 3
//!               1 --+--- 1 --+--- 1
//!                   |        +--- 7
//!                   +--- 4 --+--- 4
//!                            +--- 10
//! ```
//!
//! Groups split one by one, and each replica at its own moment. Whatever names the sessions of a
//! group must therefore say after how many doublings: a [`HashRange`].

mod range_set;

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{GroupId, Placement};
use crate::limits::{GROUPS_DEFAULT, GROUPS_DEFAULT_MAX, GROUPS_MAX, GROUPS_PER_FOUNDER};

pub use range_set::RangeSet;

/// Splits the group in whose log it stands.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Split {
    /// The doubling that it belongs to, from 1.
    pub doubling: u8,
}

/// The sessions of one group after some doublings.
#[derive(
    Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord, Hash,
)]
pub struct HashRange {
    pub group: GroupId,
    pub doublings: u8,
}

impl From<GroupId> for HashRange {
    /// The sessions of a group that has never split.
    fn from(group: GroupId) -> HashRange {
        HashRange { group, doublings: 0 }
    }
}

/// How often operators have doubled the groups.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub struct Doublings {
    pub ordered: u8,
    /// Of those, the doublings in which all groups have split: all of them, or all but the last.
    pub complete: u8,
}

impl Doublings {
    /// Whether groups are splitting.
    pub fn is_running(self) -> bool {
        self.complete < self.ordered
    }
}

impl Placement {
    /// How often the groups can be doubled.
    pub fn doublings_max(&self) -> u8 {
        doublings_between(self.groups(), GROUPS_MAX)
    }

    pub fn groups_after(&self, doublings: u8) -> u32 {
        self.groups() << doublings
    }

    /// The group that has a hash slot after some doublings.
    pub fn group_of_slot(&self, hash_slot: u32, doublings: u8) -> GroupId {
        GroupId(hash_slot % self.groups_after(doublings))
    }

    /// The group that has a session after some doublings.
    pub fn group_after(&self, session: &str, doublings: u8) -> GroupId {
        self.group_of_slot(self.hash_slot(session), doublings)
    }

    /// The group that had a group's sessions after some doublings; the group itself if it existed
    /// by then.
    pub fn ancestor(&self, group: GroupId, doublings: u8) -> GroupId {
        self.group_of_slot(group.0, doublings)
    }

    /// The doubling that makes a group; 0 for a founding group.
    pub fn made_by(&self, group: GroupId) -> u8 {
        if group.0 < self.groups() { 0 } else { doublings_between(self.groups(), group.0) + 1 }
    }

    /// The group whose split makes this one.
    pub fn parent(&self, group: GroupId) -> Option<GroupId> {
        self.made_by(group).checked_sub(1).map(|before| self.ancestor(group, before))
    }

    /// The group that a doubling splits from this one.
    pub fn child(&self, group: GroupId, doubling: u8) -> GroupId {
        GroupId(group.0 + self.groups_after(doubling - 1))
    }

    /// Whether a cluster with this placement can ever have the group.
    pub fn can_have(&self, group: GroupId) -> bool {
        group.0 < self.groups_after(self.doublings_max())
    }

    /// Whether a cluster with this placement can ever have the range.
    pub fn can_have_range(&self, range: HashRange) -> bool {
        range.doublings <= self.doublings_max()
            && range.group.0 < self.groups_after(range.doublings)
    }

    pub fn contains(&self, range: HashRange, hash_slot: u32) -> bool {
        self.group_of_slot(hash_slot, range.doublings) == range.group
    }

    /// The groups that have the sessions of a range after at least as many doublings, ascending.
    pub fn parts(&self, range: HashRange, doublings: u8) -> impl Iterator<Item = GroupId> + use<> {
        assert!(range.doublings <= doublings, "ranges only become smaller");
        let step = self.groups_after(range.doublings) as usize;
        (range.group.0..self.groups_after(doublings)).step_by(step).map(GroupId)
    }
}

/// The groups that a cluster of so many data nodes begins with, if no number is configured.
pub fn groups_default(nodes: usize) -> u32 {
    let groups = u32::try_from(nodes).unwrap_or(u32::MAX).saturating_mul(GROUPS_PER_FOUNDER);
    groups.clamp(GROUPS_DEFAULT, GROUPS_DEFAULT_MAX).next_power_of_two()
}

/// Whether a node may belong to a cluster that began with `founding` groups. Its configuration may
/// name no number, that one, or one that doublings lead to.
pub fn fits(configured: Option<u32>, founding: u32) -> bool {
    configured.is_none_or(|groups| {
        groups.is_multiple_of(founding) && (groups / founding).is_power_of_two()
    })
}

/// How often `few` can be doubled without exceeding `many`.
fn doublings_between(few: u32, many: u32) -> u8 {
    u8::try_from((many / few).max(1).ilog2()).expect("a number has 32 bits")
}
