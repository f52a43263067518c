//! What background jobs hold, and so keep each other from. A job keeps the [`Token`] of each lock
//! that it holds, and never asks which job holds another one.

use model::ids::GroupId;
use raft::EntryId;

/// Work that excludes other work.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Lock {
    /// A checkpoint is being written or installed. It needs the former state of sessions, and has
    /// copies of their extents.
    Checkpoint,
    /// Chunks are being examined or rewritten.
    Chunks,
    /// Held from the beginning of a merge of tables until a durable checkpoint names its output.
    /// That output may have copies of any value.
    Merge,
    /// The same for a rebuild of all tables.
    Rebuild,
    /// Values in tables are being overwritten. The holder first lets a running rewrite end.
    Values,
    /// The extents of a group's sessions are being copied into a snapshot file.
    Copying,
    /// Some of the sessions are replaced from that file and others are not.
    Replacing,
    /// The same, but a checkpoint may begin that names the file in place of the group's state.
    Paused,
    /// Some sessions of a group are gone and others are not.
    Dropping,
    /// A block gets another place. That takes one call, so no job holds this lock.
    Extents,
    /// Records are superseded, also in one call. It counts as held while they wait for that.
    Supersede,
}

/// The locks for work on all sessions of a group.
const GROUP: u16 = bits(&[Lock::Copying, Lock::Replacing, Lock::Paused, Lock::Dropping]);
const REWRITE: u16 = bits(&[Lock::Merge, Lock::Rebuild]);

/// The table of conflicts: the locks that must be free before a job acquires `lock`.
#[inline]
const fn conflicts(lock: Lock) -> u16 {
    use Lock::*;
    match lock {
        Checkpoint => bits(&[Checkpoint, Replacing, Dropping]),
        Chunks => bits(&[Chunks]),
        Merge | Rebuild => REWRITE | bits(&[Values, Supersede]),
        Values => bits(&[Values]),
        Copying => GROUP,
        Replacing | Paused | Dropping => GROUP | bits(&[Checkpoint]),
        Extents => bits(&[Checkpoint, Copying, Replacing, Paused]),
        Supersede => REWRITE | bits(&[Checkpoint]),
    }
}

#[inline]
const fn bits(mut locks: &[Lock]) -> u16 {
    let mut bits = 0;
    while let [lock, rest @ ..] = locks {
        bits |= 1 << *lock as u16;
        locks = rest;
    }
    bits
}

/// The proof that a job holds a lock, and the only means to release it.
#[derive(Debug)]
#[must_use]
pub(crate) struct Token(Lock);

/// A snapshot file that has the state of a group, as of an entry.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Unreplaced {
    pub(crate) group: GroupId,
    pub(crate) file: u64,
    pub(crate) last: EntryId,
}

#[derive(Debug, Default)]
pub(crate) struct Locks {
    held: u16,
    last_paused: Option<Unreplaced>,
}

impl Locks {
    #[inline]
    pub(crate) fn is_held(&self, lock: Lock) -> bool {
        self.held & bits(&[lock]) != 0
    }

    #[inline]
    pub(crate) fn is_available(&self, lock: Lock) -> bool {
        self.held & conflicts(lock) == 0
    }

    pub(crate) fn acquire(&mut self, lock: Lock) -> Token {
        assert!(self.is_available(lock), "{lock:?} conflicts with the locks {:#b}", self.held);
        self.held |= bits(&[lock]);
        Token(lock)
    }

    pub(crate) fn release(&mut self, Token(lock): Token) {
        self.held &= !bits(&[lock]);
    }

    /// Acquires or releases a lock, unless `token` is already as wanted.
    pub(crate) fn set(&mut self, token: &mut Option<Token>, lock: Lock, is_wanted: bool) {
        if is_wanted {
            token.get_or_insert_with(|| self.acquire(lock));
        } else if let Some(token) = token.take() {
            self.release(token);
        }
    }

    pub(crate) fn exchange(&mut self, token: &mut Token, lock: Lock) {
        self.release(Token(token.0));
        *token = self.acquire(lock);
    }

    pub(crate) fn pause(&mut self, token: &mut Token, unreplaced: Unreplaced) {
        self.exchange(token, Lock::Paused);
        self.last_paused = Some(unreplaced);
    }

    /// The file that a checkpoint must name in place of a group's state.
    pub(crate) fn unreplaced(&self) -> Option<Unreplaced> {
        self.last_paused.filter(|_| self.is_held(Lock::Paused))
    }

    /// Whether a block may get another place. A copy of its extent would bring the old one back.
    pub(crate) fn may_change_extents(&self) -> bool {
        self.is_available(Lock::Extents)
    }

    /// Whether the sessions of a group are not all of the same moment.
    pub(crate) fn are_sessions_mixed(&self) -> bool {
        self.is_held(Lock::Replacing) || self.is_held(Lock::Paused)
    }

    pub(crate) fn is_group_locked(&self) -> bool {
        self.held & GROUP != 0
    }

    pub(crate) fn is_rewriting_tables(&self) -> bool {
        self.held & REWRITE != 0
    }

    /// Whether records can be superseded now. If not, no rewrite of tables begins for a while.
    pub(crate) fn try_supersede(&mut self) -> bool {
        self.cancel_supersede();
        let is_available = self.is_available(Lock::Supersede);
        if !is_available {
            self.held |= bits(&[Lock::Supersede]);
        }
        is_available
    }

    /// Lets rewrites of tables begin again.
    pub(crate) fn cancel_supersede(&mut self) {
        self.release(Token(Lock::Supersede));
    }
}
