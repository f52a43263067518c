//! Which cluster owns an archive. Two clusters with the same sessions, as in a drill, would erase
//! each other's only copy of evicted events, so only the owner writes, evicts and erases.
//!
//! A server that finds another owner posts a claim. A running owner removes the claim at its next
//! check, which rejects the server. A claim that stays proves that the owner has stopped. An idle
//! archive thus gets no writes, and the clocks of two clusters are never compared.
//!
//! Copies of a data directory share their cluster's id. So each node also has a [`Seat`] that names
//! its directory, and a server on another directory claims the seat in the same way. Each node
//! guards only its own seat. So a copy of a whole cluster gets the seat of a node that is down, and
//! a clone of a running machine's memory shares the original's seat.
//!
//! A displaced owner can write until its next checks. If the archive loses the owner's note, the
//! first server that checks takes the archive, unless it was rejected before.

use std::fmt;
use std::sync::Arc;
use std::sync::atomic::{AtomicU64, Ordering};
use std::time::Duration;

pub use model::archived::Ownership;
use model::ids::{ArchiveId, Micros};

use crate::error::{ArchiveError, ArchiveResult};
pub use crate::formats::Holder;
use crate::formats::{CHECK_MAX, OwnerNote, Seat};
use crate::store::{Store, WriteOutcome};

/// The data directory of a node.
#[derive(Debug, Clone)]
pub struct NodeDirectory {
    pub holder: Holder,
    /// Whether the directory is known to be a backup or a copy. A volume snapshot is not.
    pub is_copy: bool,
    /// Whether a server may have archived from the directory, or from its original.
    pub has_archived: bool,
    /// The archives in which the directory was rejected as a copy.
    pub rejections: Arc<dyn ArchiveSet>,
    /// The archives in which the node has found no session that its cluster lacks. A directory
    /// without this record searches only after a takeover.
    pub searched: Option<Arc<dyn ArchiveSet>>,
    /// When a known copy's original was created. Reconciliation names the later sessions.
    pub original_created_at: Option<Micros>,
}

/// A durable record of archives, in a node's directory.
pub trait ArchiveSet: fmt::Debug + Send + Sync {
    fn contains(&self, archive: ArchiveId) -> bool;

    fn set(&self, archive: ArchiveId, is_member: bool);
}

/// The last archive that has rejected a directory, or 0.
#[derive(Debug, Default)]
struct LastRejection(AtomicU64);

impl ArchiveSet for LastRejection {
    fn contains(&self, archive: ArchiveId) -> bool {
        self.0.load(Ordering::Relaxed) == archive.0
    }

    fn set(&self, archive: ArchiveId, is_rejected: bool) {
        self.0.store(if is_rejected { archive.0 } else { 0 }, Ordering::Relaxed);
    }
}

impl NodeDirectory {
    /// A directory without files, for a benchmark or a simulated node. Like a volume snapshot, it
    /// does not know whether it is a copy.
    pub fn in_memory(holder: Holder) -> NodeDirectory {
        let rejections = Arc::new(LastRejection::default());
        NodeDirectory {
            holder,
            is_copy: false,
            has_archived: false,
            rejections,
            searched: None,
            original_created_at: None,
        }
    }
}

/// The server that checks.
#[derive(Debug, Clone, Copy)]
pub struct Claimant<'a> {
    pub cluster: u64,
    pub check_ms: u64,
    /// Fresh for each check, and not 0.
    pub random: u64,
    pub directory: &'a NodeDirectory,
}

/// What a server knows of one archive's owner.
#[derive(Debug, Clone, Copy, Default)]
pub struct Claim {
    ownership: Ownership,
    /// The open claim, and when the server first read it.
    open: Option<(u64, Option<Duration>)>,
    is_inherited: bool,
}

impl Claim {
    /// The state of a server that has just found an archive.
    pub fn new(own: Claimant<'_>, archive: ArchiveId) -> Claim {
        let mut claim = Claim::default();
        if own.directory.rejections.contains(archive) {
            claim.ownership = Ownership::RejectedCopy { owner: own.cluster };
        }
        claim
    }

    pub fn ownership(&self) -> Ownership {
        self.ownership
    }

    /// Whether the server owns an archive whose note says [`OwnerNote::inherited`].
    pub fn is_inherited(&self) -> bool {
        self.is_inherited && self.ownership == Ownership::Owner
    }

    /// The state after a failed check. The store may have failed for the owner too, so the wait for
    /// its rejection begins again.
    #[must_use]
    pub fn interrupted(self) -> Claim {
        Claim { open: self.open.map(|(claim, _)| (claim, None)), ..self }
    }

    /// Reads the note, and writes what the note requires.
    ///
    /// # Errors
    /// Also while this server cannot remove a claim: the claimant may take the archive over, so
    /// such a check must not renew the right to write.
    pub async fn check(
        mut self,
        (store, archive): (&impl Store, ArchiveId),
        own: Claimant<'_>,
        clock: impl Fn() -> Duration,
    ) -> ArchiveResult<Claim> {
        let found = store.owner().await?;
        let note = self.step(own, found.clone(), clock());
        let is_copy = matches!(self.ownership, Ownership::RejectedCopy { .. });
        if own.directory.rejections.contains(archive) != is_copy {
            own.directory.rejections.set(archive, is_copy);
        }
        let Some(note) = note.filter(|note| Some(note) != found.as_ref()) else { return Ok(self) };
        let written = store.replace_owner(found, note).await;
        if self.ownership != Ownership::Owner {
            return written.map(|()| self);
        }
        // The owner's other nodes write the same note, and some stores throttle that.
        match store.owner().await? {
            Some(now) if own.is_unchallenged(&now) => Ok(self),
            None => written.map(|()| self),
            Some(_) => Err(ArchiveError::Transient("another server claims the archive".to_owned())),
        }
    }

    /// Takes the result of a read that ended at `now`, and returns the note to store.
    fn step(
        &mut self,
        own: Claimant<'_>,
        found: Option<OwnerNote>,
        now: Duration,
    ) -> Option<OwnerNote> {
        let is_missing = found.is_none();
        let note = found.unwrap_or(OwnerNote { cluster: own.cluster, ..OwnerNote::default() });
        let (is_own, seat) = (note.cluster == own.cluster, own.seat(&note));
        let is_seated = seat.is_some_and(|seat| seat.holder == own.holder());
        self.is_inherited = note.inherited;
        // An operator, or another node of the cluster, has taken the archive from `former`.
        let is_taken =
            |former: u64| former != own.cluster && is_own && !is_missing && seat.is_none();
        match (&mut self.ownership, seat) {
            _ if is_seated => Some(self.keep(own, note)),
            (Ownership::Rejected { owner }, _) if is_taken(*owner) => Some(self.keep(own, note)),
            (Ownership::Rejected { owner } | Ownership::RejectedCopy { owner }, _) => {
                if !is_missing {
                    *owner = note.cluster;
                }
                None
            }
            (_, Some(seat)) => self.claim_seat(own, note, seat, now),
            _ if !is_own => self.claim_archive(own, note, now),
            _ => Some(self.keep(own, note)),
        }
    }

    /// Takes the node's seat if it is vacant, and rejects all claims.
    fn keep(&mut self, own: Claimant<'_>, note: OwnerNote) -> OwnerNote {
        (self.ownership, self.open) = (Ownership::Owner, None);
        let is_quiet = own.is_unchallenged(&note);
        let check_ms = if is_quiet { own.check_ms.max(note.check_ms) } else { own.check_ms };
        let mut note = note.given_to(own.cluster, own.holder());
        if let Some(seat) = own.seat(&note).filter(|seat| seat.claim != 0) {
            note.set_seat(Seat { claim: 0, rejected: seat.claim, ..seat });
        }
        OwnerNote { check_ms, claim: 0, ..note }
    }

    fn claim_archive(
        &mut self,
        own: Claimant<'_>,
        note: OwnerNote,
        now: Duration,
    ) -> Option<OwnerNote> {
        let owner = note.cluster;
        let before = std::mem::replace(&mut self.ownership, Ownership::Claiming { owner });
        match (before, note.claim) {
            (Ownership::Owner, _) => self.ownership = Ownership::Rejected { owner },
            (Ownership::Unknown, 0) => return Some(OwnerNote { claim: own.random, ..note }),
            (_, 0) if own.directory.is_copy => self.ownership = Ownership::RejectedCopy { owner },
            (_, 0) => self.ownership = Ownership::Rejected { owner },
            (_, claim) if self.age_of(claim, now) < note.patience() => {}
            // The next check shows whether the takeover or a rejection was written last.
            _ => {
                let note = note.given_to(own.cluster, own.holder());
                return Some(OwnerNote { check_ms: own.check_ms, ..note });
            }
        }
        None
    }

    /// A holder that has lost its seat claims too, since the archive may have gone back in time.
    fn claim_seat(
        &mut self,
        own: Claimant<'_>,
        mut note: OwnerNote,
        seat: Seat,
        now: Duration,
    ) -> Option<OwnerNote> {
        let owner = own.cluster;
        if self.open.is_some_and(|(claim, _)| claim == seat.rejected) {
            let is_original = own.holder().directory == seat.former;
            self.ownership = if is_original {
                Ownership::Rejected { owner }
            } else {
                Ownership::RejectedCopy { owner }
            };
            return None;
        }
        self.ownership = Ownership::Claiming { owner };
        if seat.claim == 0 {
            self.open = Some((own.random, None));
            note.set_seat(Seat { claim: own.random, ..seat });
            return Some(note);
        }
        (note.patience() <= self.age_of(seat.claim, now))
            .then(|| note.given_to(owner, own.holder()))
    }

    /// For how long the server has seen a claim open.
    fn age_of(&mut self, claim: u64, now: Duration) -> Duration {
        let since = self.open.filter(|open| open.0 == claim).and_then(|open| open.1).unwrap_or(now);
        self.open = Some((claim, Some(since)));
        now - since
    }
}

impl Claimant<'_> {
    fn holder(&self) -> Holder {
        self.directory.holder
    }

    /// The seat of this server's node, whoever holds it.
    fn seat(&self, note: &OwnerNote) -> Option<Seat> {
        note.seat(self.holder().node).filter(|_| note.cluster == self.cluster)
    }

    fn is_unchallenged(&self, note: &OwnerNote) -> bool {
        let is_free = |seat: Seat| seat.holder == self.holder() && seat.claim == 0;
        (note.cluster, note.claim) == (self.cluster, 0) && self.seat(note).is_none_or(is_free)
    }
}

/// Gives the archive to a cluster and a seat to its holder, whether their owners run or not.
///
/// # Errors
/// If the store is unavailable.
pub async fn give_to(
    store: &impl Store,
    cluster: u64,
    holder: Holder,
) -> ArchiveResult<WriteOutcome> {
    let check_ms = u64::try_from(CHECK_MAX.as_millis()).expect("it is some seconds");
    let found = store.owner().await.ok().flatten();
    let note = found.clone().unwrap_or_default().given_to(cluster, holder);
    match store.replace_owner(found, OwnerNote { check_ms, claim: 0, ..note }).await {
        Ok(()) | Err(ArchiveError::Throttled(_)) => {}
        Err(error) => return Err(error),
    }
    let is_given =
        store.owner().await?.is_none_or(|note| note.clone().given_to(cluster, holder) == note);
    Ok(if is_given { WriteOutcome::Written } else { WriteOutcome::Refused })
}

/// Changes what the note says beside the owner. `change` must be idempotent.
///
/// # Errors
/// If the store is unavailable, or if other writes keep coming first.
pub async fn amend(store: &impl Store, change: impl Fn(&mut OwnerNote)) -> ArchiveResult<()> {
    const READS: usize = 8;
    for _ in 0..READS {
        let Some(found) = store.owner().await? else { return Ok(()) };
        let mut note = found.clone();
        change(&mut note);
        if note == found {
            return Ok(());
        }
        store.replace_owner(Some(found), note).await?;
    }
    Err(ArchiveError::Throttled("other writers keep changing the note about the owner".to_owned()))
}
