//! The expiry of sessions: each may end by itself, some time after its last event or at a fixed
//! time.
//!
//! At that time its group's leader marks the session as expired: requests no longer find it, and
//! its id can be reused. An hour later it is deleted, unless most members' clocks disagree with the
//! leader's.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::{Micros, SessionId};

/// When a session expires.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum Expiry {
    /// So many seconds after its last event, or after this was set if that is later.
    After(u32),
    /// At a time.
    At(Micros),
}

/// Marks a session as expired, or ends that state. Does nothing if the session has changed since
/// its leader looked.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, PartialEq, Eq)]
pub struct Expire {
    pub session: SessionId,
    /// The life of its id; see [`crate::ending`].
    pub life: u64,
    /// When it expires, as the leader knows it.
    pub expires_at: Micros,
    /// Its last event, as the leader knows it.
    pub last_seq: u64,
    /// What happens to it.
    pub step: ExpiryStep,
    /// The time, in wall-clock microseconds.
    pub at: u64,
}

/// What happens to a session whose time is over.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum ExpiryStep {
    /// The session expires: requests no longer find it.
    Mark,
    /// It is there again: the leader's clock was wrong.
    TakeBack,
    /// It is deleted.
    Delete,
}
