//! Lets a node resend a forwarded command that must not take effect twice.
//!
//! The node binds each attempt to one term of one group. The leader proposes the command only in
//! that term, and writes the attempt's number into the entry. Once an entry of a later term is
//! committed, no further entry of the bound term can be. If the log then lacks the number, the
//! attempt is lost for good, even if its node leads again.

use rkyv::{Archive, Deserialize, Serialize};

use crate::ids::GroupId;

/// Bytes of the format number with which an encoded command begins.
const FORMAT_BYTES: usize = size_of::<u16>();

/// The term of a group's leader.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct LeaderTerm {
    pub group: GroupId,
    pub term: u64,
    /// A committed index. The entries of later requests follow it.
    pub committed: u64,
}

/// One attempt to forward a command.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub struct Attempt {
    pub bound_to: LeaderTerm,
    /// Random. A collision can only keep a lost attempt from being resent.
    pub number: u64,
}

/// What a member's log says about an attempt.
#[derive(Archive, Serialize, Deserialize, Debug, Clone, Copy, PartialEq, Eq)]
pub enum AttemptState {
    /// It is not committed, but its term may not be over.
    Open,
    /// Its entry is committed. The session may have refused the command.
    Committed,
    /// It is not committed, and never will be. Only this state permits another attempt.
    Lost,
    /// The member no longer has the entries that would decide.
    Forgotten,
}

impl Attempt {
    /// An encoded command with the attempt's number before its archive. An archive is read from its
    /// end, so every release decodes the same command.
    pub fn mark(&self, command: &[u8]) -> Vec<u8> {
        let (format, archive) = command.split_at(FORMAT_BYTES);
        [format, &self.number.to_le_bytes(), archive].concat()
    }

    /// Whether an encoded command has that number.
    pub fn has_marked(&self, command: &[u8]) -> bool {
        command.get(FORMAT_BYTES..).is_some_and(|rest| rest.starts_with(&self.number.to_le_bytes()))
    }
}
