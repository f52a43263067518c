//! Which cluster owns an archive. Two clusters with the same sessions, as in a drill, would erase
//! each other's only copy of evicted events, so only the owner writes, evicts and erases.
//!
//! A server that finds another owner posts a claim. A running owner removes the claim at its next
//! check, which rejects the server. A claim that stays proves that the owner has stopped. An idle
//! archive thus gets no writes, and the clocks of two clusters are never compared.

use std::time::Duration;

use serde::{Deserialize, Serialize};

use crate::digest::hex;
use crate::store::{Store, Trouble};

/// What an archive stores about its owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerNote {
    #[serde(with = "hex")]
    pub cluster: u64,
    /// Milliseconds between two checks of the owner's nodes.
    pub check_ms: u64,
    /// A random number while a claim is open, otherwise 0.
    #[serde(default, with = "hex", skip_serializing_if = "hex::is_zero")]
    pub claim: u64,
}

impl OwnerNote {
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("numbers can be written")
    }

    /// # Errors
    /// If the document is malformed.
    pub fn parse(json: &[u8]) -> Result<OwnerNote, String> {
        serde_json::from_slice(json).map_err(|error| error.to_string())
    }

    /// How long a running owner may take to reject a claim.
    fn patience(&self) -> Duration {
        2 * Duration::from_millis(self.check_ms).min(CHECK_MAX) + Duration::from_secs(1)
    }
}

/// The longest time between two checks of a node.
pub const CHECK_MAX: Duration = Duration::from_secs(10);

/// A server's relation to its archive.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
pub enum Ownership {
    /// The cluster may have nodes that know no owners, or the server has not checked yet.
    #[default]
    Unknown,
    Owner,
    /// The server waits for the cluster `owner` to reject its claim.
    Claiming {
        owner: u64,
    },
    /// The cluster `owner` runs, or has taken the archive over. The server claims again only after
    /// a restart: otherwise a drill would take the archive while the owner restarts.
    Rejected {
        owner: u64,
    },
}

/// What a server knows of one archive's owner.
#[derive(Debug, Clone, Copy, Default)]
pub struct Claim {
    ownership: Ownership,
    /// The open claim, and when the server first read it.
    open: Option<(u64, Duration)>,
}

impl Claim {
    pub fn ownership(&self) -> Ownership {
        self.ownership
    }

    /// Reads the note, and writes what the note requires. `own` has a fresh number in `claim`.
    ///
    /// # Errors
    /// Also while this cluster cannot remove a claim: the claimant may take the archive over, so
    /// such a check must not renew the right to write.
    pub async fn check(
        self,
        store: &impl Store,
        own: OwnerNote,
        clock: impl Fn() -> Duration,
    ) -> Result<Claim, Trouble> {
        let found = store.owner().await?;
        let (claim, note) = self.after(own, found, clock());
        let Some(note) = note else { return Ok(claim) };
        let written = store.replace_owner(found, note).await;
        if claim.ownership != Ownership::Owner {
            return written.map(|()| claim);
        }
        // The owner's other nodes write the same note, and some stores throttle that.
        match store.owner().await? {
            Some(now) if (now.cluster, now.claim) == (own.cluster, 0) => Ok(claim),
            None => written.map(|()| claim),
            Some(_) => Err(Trouble::Passing("another cluster claims the archive".to_owned())),
        }
    }

    /// The state after a read that ended at `now` and found a note, and the note to write.
    pub(crate) fn after(
        self,
        own: OwnerNote,
        found: Option<OwnerNote>,
        now: Duration,
    ) -> (Claim, Option<OwnerNote>) {
        let owning = OwnerNote { claim: 0, ..own };
        let state = |ownership, open| Claim { ownership, open };
        let Some(found) = found.filter(|found| found.cluster != own.cluster) else {
            let is_current = found.is_some_and(|it| it.claim == 0 && own.check_ms <= it.check_ms);
            return (state(Ownership::Owner, None), Some(owning).filter(|_| !is_current));
        };
        let owner = found.cluster;
        let claiming = Ownership::Claiming { owner };
        match (self.ownership, self.open) {
            (Ownership::Unknown, _) if found.claim == 0 => {
                (state(claiming, None), Some(OwnerNote { claim: own.claim, ..found }))
            }
            (Ownership::Claiming { .. }, Some((claim, since))) if claim == found.claim => {
                // The next check shows whether the takeover or a rejection was written last.
                let is_unanswered = since + found.patience() <= now;
                (state(claiming, self.open), Some(owning).filter(|_| is_unanswered))
            }
            (Ownership::Unknown | Ownership::Claiming { .. }, _) if found.claim != 0 => {
                (state(claiming, Some((found.claim, now))), None)
            }
            _ => (state(Ownership::Rejected { owner }, None), None),
        }
    }
}

/// Gives the archive to a cluster, whether its owner runs or not. Returns false if another write
/// came first.
///
/// # Errors
/// If the store is unavailable.
pub async fn give_to(store: &impl Store, cluster: u64) -> Result<bool, Trouble> {
    let check_ms = u64::try_from(CHECK_MAX.as_millis()).expect("it is some seconds");
    let found = store.owner().await.ok().flatten();
    match store.replace_owner(found, OwnerNote { cluster, check_ms, claim: 0 }).await {
        Ok(()) | Err(Trouble::Throttled(_)) => {}
        Err(trouble) => return Err(trouble),
    }
    Ok(store.owner().await?.is_none_or(|note| note.cluster == cluster))
}
