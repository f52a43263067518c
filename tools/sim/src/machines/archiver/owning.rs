//! An archiver changes the archive only while its cluster owns the archive.

use std::cell::Cell;
use std::rc::Rc;
use std::time::Duration;

use model::ids::ArchiveId;
use objects::bucket::Bucket;
use objects::ownership::{Claim, Ownership};
use objects::store::Trouble;

use super::{Archiver, RECHECK};
use crate::base::queue::MILLI;
use crate::machines::rival::{CLUSTER, Contest, LEASE, note};

#[derive(Debug)]
pub(crate) struct Owning {
    contest: Rc<Contest>,
    /// The result of the last check, and when the check began.
    known: Cell<Option<(Claim, Duration)>>,
    is_checking: Cell<bool>,
}

impl Owning {
    pub(crate) fn new(contest: Rc<Contest>) -> Owning {
        Owning { contest, known: Cell::new(None), is_checking: Cell::new(false) }
    }
}

impl Archiver {
    /// Runs an operation that changes the archive.
    pub(super) async fn change<T>(
        &self,
        work: impl AsyncFn(ArchiveId) -> Result<T, Trouble>,
    ) -> Result<T, Trouble> {
        self.must_own().await?;
        self.attempts(work).await
    }

    pub(super) async fn must_own(&self) -> Result<(), Trouble> {
        let Some(Owning { contest, .. }) = &self.owning else { return Ok(()) };
        let requested = contest.now.get();
        match self.ownership(LEASE).await? {
            Ownership::Unknown => Ok(()),
            Ownership::Owner => {
                assert!(!contest.has_rival_owned_since(requested), "two clusters own the archive");
                Ok(())
            }
            Ownership::Claiming { .. } | Ownership::Rejected { .. } => {
                Err(Trouble::Lasting("the archive belongs to another cluster".to_owned()))
            }
        }
    }

    /// The ownership, from a check that began at most `age` microseconds ago.
    pub(super) async fn ownership(&self, age: u64) -> Result<Ownership, Trouble> {
        let Some(owning) = self.owning.as_ref().filter(|_| self.is_upgraded.get()) else {
            return Ok(Ownership::Unknown);
        };
        let clock = || self.desk.now().0;
        let oldest = clock().saturating_sub(Duration::from_micros(age));
        loop {
            if let Some((claim, _)) = owning.known.get().filter(|known| oldest <= known.1) {
                return Ok(claim.ownership());
            }
            if !owning.is_checking.replace(true) {
                break;
            }
            self.desk.rest(10 * MILLI).await;
        }
        let (began, claim) = (clock(), owning.known.get().unwrap_or_default().0);
        let own = note(CLUSTER, RECHECK, self.objects.bucket().random());
        let checked = self.attempts(async |_| claim.check(&self.objects, own, clock).await).await;
        owning.is_checking.set(false);
        let claim = checked?;
        owning.known.set(Some((claim, began)));
        Ok(claim.ownership())
    }
}
