//! Checks which archive is at the configured place, and whether this cluster owns it.

use std::cell::Cell;
use std::time::Duration;

use model::ending::NumberedLife;
use model::ids::ArchiveId;
use model::redaction::Ranges;

use super::Worker;
use crate::archiver::backend::Backend;
use crate::archiver::clock::{Clock, backoff};
use crate::archiver::status::ArchiveOperation;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::OwnerNote;
use crate::ownership::{self, Claim, Claimant, Ownership};
use crate::store::evidence::Remains;
use crate::store::{Capabilities, Identity};

/// The time between two checks while a claim is open.
const CLAIM_PAUSE: Duration = Duration::from_millis(250);
const NO_CONDITIONS: &str = "the layout is v1 and the store lacks conditional writes, so up to 255 \
    events of each session stay only on the nodes; restart the nodes with \
    STARCITE_ARCHIVE_LAYOUT=packed, then run `starcite archive repack`";

/// The known identity of the archive.
#[derive(Debug, Default)]
pub(super) struct Known {
    identity: Option<Identity>,
    pub(super) looked: Option<Duration>,
    /// The last check failed: the error, the number of failures in a row, and when to check again.
    failed: Option<(ArchiveError, u32, Duration)>,
}

/// What the last check found of the owner of an archive, and when it began.
pub(super) type KnownOwner = Option<(ArchiveId, Claim, Duration)>;

impl<S: Backend, C: Clock> Worker<S, C> {
    /// Checks the archive at once and then periodically, so that the status is current even without
    /// work, and so that this cluster rejects the claims of others.
    pub(super) async fn watch(&self) {
        loop {
            // The attempts themselves log failures.
            let _ = self.attempts(ArchiveOperation::Identify, async |_| Ok(())).await;
            let ownership = self.ownership(self.settings.check_pause.min(CLAIM_PAUSE) / 2).await;
            if ownership == Ok(Ownership::Owner) {
                let _ = self.switch_layout().await;
            }
            self.advise();
            let is_claiming = matches!(ownership, Ok(Ownership::Claiming { .. }));
            let pause = if is_claiming { CLAIM_PAUSE } else { self.settings.check_pause };
            self.clock.sleep(pause).await;
        }
    }

    fn advise(&self) {
        let Some(identity) = self.known.lock().identity else { return };
        let leaves_events =
            identity.capabilities.takes_only_complete_objects() && !self.settings.wants_packed;
        let defect =
            if leaves_events { Some(NO_CONDITIONS.to_owned()) } else { self.store.defect() };
        self.board.set_defect(defect);
        self.board.advise(self.store.advice());
    }

    async fn switch_layout(&self) -> ArchiveResult<()> {
        let is_due = self.settings.wants_packed && self.can(|it| !it.takes_parts());
        if !is_due || self.store.parts().is_none() {
            return Ok(());
        }
        let switch = async |_| self.store.switch_to_parts().await;
        self.attempts(ArchiveOperation::Write, switch).await?;
        self.identity_since(self.clock.now()).await.map(drop)
    }

    /// Like [`Status::can`](crate::archiver::Status::can), without a copy of the status.
    pub(super) fn can(&self, has_capability: impl FnOnce(Capabilities) -> bool) -> bool {
        self.known.lock().identity.is_some_and(|identity| has_capability(identity.capabilities))
    }

    /// Fails unless this cluster may change the archive. A node that has hung checks again first.
    pub(super) async fn must_own(&self) -> ArchiveResult<()> {
        match self.ownership(2 * self.settings.check_pause).await? {
            Ownership::Owner => Ok(()),
            Ownership::Unknown => unreachable!("each check decides the ownership"),
            Ownership::Claiming { owner }
            | Ownership::Rejected { owner }
            | Ownership::RejectedCopy { owner } => Err(ArchiveError::NotOwner(owner)),
        }
    }

    /// The ownership, from a check that began at most `age` ago.
    pub(crate) async fn ownership(&self, age: Duration) -> ArchiveResult<Ownership> {
        let asked = self.clock.now();
        let mut known = self.owner.lock().await;
        let archive = self.known.lock().identity.map(|identity| identity.id);
        if let Some((_, claim, _)) = known.filter(|it| Some(it.0) == archive && asked <= it.2 + age)
        {
            return Ok(claim.ownership());
        }
        let began = self.clock.now();
        let check_ms =
            u64::try_from(self.settings.check_pause.as_millis()).expect("it is some seconds");
        let cluster = self.board.cluster();
        let first_attempt = Cell::new(*known);
        *known = known.map(|(archive, claim, at)| (archive, claim.interrupted(), at));
        let check = async |archive| {
            let random = self.clock.random().max(1);
            let own = Claimant { cluster, check_ms, random, directory: &self.board.directory };
            let known = first_attempt.take().or(*known);
            let claim = known.filter(|known| known.0 == archive).map(|known| known.1);
            let claim = claim.unwrap_or_else(|| Claim::new(own, archive));
            Ok((archive, claim.check((&*self.store, archive), own, || self.clock.now()).await?))
        };
        let (archive, claim) = Box::pin(self.attempts(ArchiveOperation::Owner, check)).await?;
        *known = Some((archive, claim, began));
        self.board.set_ownership(&claim);
        Ok(claim.ownership())
    }

    pub(crate) async fn amend_note(&self, change: impl Fn(&mut OwnerNote)) -> ArchiveResult<()> {
        self.must_own().await?;
        let amend = async |_| ownership::amend(&*self.store, &change).await;
        self.attempts(ArchiveOperation::Owner, amend).await?;
        self.ownership(Duration::ZERO).await.map(drop)
    }

    /// Events that were evicted to one archive are in no other.
    pub(super) async fn check_archive(&self, archive: Option<ArchiveId>) -> ArchiveResult<()> {
        let Some(archive) = archive else { return Ok(()) };
        let found = self.identity().await?.id;
        if found == archive { Ok(()) } else { Err(ArchiveError::WrongArchive(archive, found)) }
    }

    /// The archive's identity, checked again if the last check is too old.
    pub(super) async fn identity(&self) -> ArchiveResult<Identity> {
        self.identity_since(self.clock.now().saturating_sub(self.settings.identity_age_max)).await
    }

    /// The archive's identity, from a check that began at `since` or later.
    async fn identity_since(&self, since: Duration) -> ArchiveResult<Identity> {
        if let Some(identity) = self.identity_known(since) {
            return identity;
        }
        let _one = self.identifying.lock().await;
        if let Some(identity) = self.identity_known(since) {
            return identity;
        }
        let (before, began) = (self.known.lock().identity, self.clock.now());
        let found = Box::pin(self.identify(before)).await;
        self.board.set_lacks_identity(matches!(found, Err(ArchiveError::Vanished(_))));
        let mut known = self.known.lock();
        known.looked = Some(began);
        match &found {
            Ok(identity) => {
                known.failed = None;
                if known.identity.replace(*identity) != Some(*identity) {
                    self.caches.iter().for_each(|cache| cache.lock().clear_for(identity.id));
                    self.board.is(*identity);
                    drop(known);
                    self.advise();
                }
            }
            Err(error) => {
                let times = known.failed.as_ref().map_or(0, |(_, times, _)| *times) + 1;
                let until = self.clock.now() + backoff(times, self.clock.random());
                known.failed = Some((error.clone(), times, until));
            }
        }
        found
    }

    /// A rejected server leaves a lost identity to the owner. A node whose sessions may be there
    /// leaves it to [`Worker::restore_identity`].
    async fn identify(&self, known: Option<Identity>) -> ArchiveResult<Identity> {
        if known.is_some() {
            match self.store.identify(known).await {
                Err(ArchiveError::Vanished(_)) => {}
                found => return found,
            }
        }
        let is_rejected = self.board.is_rejected();
        let has_archived = self.board.directory.has_archived || known.is_some();
        if (is_rejected || has_archived)
            && self.store.id().await?.is_none()
            && (is_rejected || self.store.remains().await? != Remains::NoSession)
        {
            return Err(ArchiveError::Vanished("the archive's identity".to_owned()));
        }
        self.store.identify(None).await
    }

    /// Writes a lost identity again, if a counter or evicted events prove it. Without a proof, the
    /// last attempt gives the archive a new id.
    pub(crate) async fn restore_identity(
        &self,
        evicted: &[(ArchiveId, NumberedLife, Ranges)],
        is_last_attempt: bool,
    ) -> ArchiveResult<()> {
        if self.store.id().await?.is_none() {
            let needs_proof = self.store.remains().await? == Remains::Sessions;
            let proven = if needs_proof { self.proven_id(evicted).await? } else { None };
            if needs_proof && proven.is_none() && !is_last_attempt {
                return Ok(());
            }
            self.store.create_identity(proven).await?;
        }
        self.known.lock().failed = None;
        self.identity_since(self.clock.now()).await?;
        // The note about the owner may be lost too, and the first server to notice that writes it.
        self.ownership(Duration::ZERO).await.map(drop)
    }

    /// Newer events prove nothing: the node may have written them after the place was emptied.
    async fn proven_id(
        &self,
        evicted: &[(ArchiveId, NumberedLife, Ranges)],
    ) -> ArchiveResult<Option<ArchiveId>> {
        for (archive, incarnation, events) in evicted {
            match self.store.holding(incarnation).await {
                Ok(holding) if events.without(&holding.events).is_empty() => {
                    tracing::warn!(%archive, "the archive's identity is missing, and is written again");
                    return Ok(Some(*archive));
                }
                Ok(_) | Err(ArchiveError::BadData(_) | ArchiveError::Vanished(_)) => {}
                Err(error) => return Err(error),
            }
        }
        Ok(None)
    }

    fn identity_known(&self, since: Duration) -> Option<ArchiveResult<Identity>> {
        let known = self.known.lock();
        if let Some((error, _, until)) = &known.failed {
            return (self.clock.now() < *until).then(|| Err(error.clone()));
        }
        let is_fresh = known.looked.is_some_and(|looked| since <= looked);
        known.identity.filter(|_| is_fresh).map(Ok)
    }

    /// Confirms that the data was read from this archive, which may have been replaced since the
    /// last check.
    pub(crate) async fn confirm_archive(&self, archive: ArchiveId) -> ArchiveResult<()> {
        let found = self.identity_since(self.clock.now()).await?.id;
        if found == archive { Ok(()) } else { Err(ArchiveError::Replaced) }
    }
}
