//! Which fault happens when: at random, as a planned sequence, or triggered by a message. `world`
//! carries the faults out.

pub(crate) mod ailment;
pub(crate) mod disk_damage;
pub(crate) mod nemesis;
pub(crate) mod scenario;
pub(crate) mod triggered_faults;
