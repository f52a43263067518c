//! What `restore` must know of the sessions that were skipped because they have expired: an older
//! source may have them without the expiry, and their forks have their text.

use std::collections::{BTreeMap, BTreeSet};

use model::fork::{BRIDGE_PREFIX, ForkOrigin};
use model::ids::{Micros, Seq, SessionId};
use net::FoundSession;
use serde::{Deserialize, Serialize};

/// A session's id, and when it was created.
pub(crate) type Named = (String, Micros);

#[derive(Debug, Default)]
pub(crate) struct Lineage {
    pub(crate) expired: Vec<Expired>,
    pub(crate) forks: Vec<Fork>,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Expired {
    pub(crate) life: Named,
    pub(crate) updated_at: Micros,
    pub(crate) last_seq: Seq,
}

#[derive(Debug, Clone, Serialize, Deserialize)]
pub(crate) struct Fork {
    pub(crate) life: Named,
    origin: Named,
    /// The last event that it has from its origin. A bridge does not say that.
    seq: Option<Seq>,
}

/// A fork of a session, or of one of its forks.
#[derive(Debug)]
pub(crate) struct Descendant<'a> {
    pub(crate) fork: &'a Fork,
    /// The last event that it has from that session.
    pub(crate) shared: Seq,
    /// False if it may have fewer, because a deleted fork lies between.
    pub(crate) is_exact: bool,
}

/// Forks by their origins.
#[derive(Debug)]
pub(crate) struct ForkTree<'a>(BTreeMap<&'a Named, Vec<&'a Fork>>);

impl Lineage {
    pub(crate) fn add(&mut self, other: Lineage) {
        self.expired.extend(other.expired);
        self.forks.extend(other.forks);
    }

    /// Ignores a session without an origin. A bridge counts as the fork that it stands for.
    pub(crate) fn add_fork(&mut self, id: &SessionId, at: Micros, origin: Option<&ForkOrigin>) {
        let Some(origin) = origin else { return };
        let bridged = id.as_str().strip_prefix(BRIDGE_PREFIX).and_then(|rest| {
            let (created_at, id) = rest.split_once('/')?;
            Some((id.to_owned(), Micros(created_at.parse().ok()?)))
        });
        self.forks.push(Fork {
            seq: bridged.is_none().then_some(origin.seq),
            life: bridged.unwrap_or_else(|| (id.as_str().to_owned(), at)),
            origin: (origin.session.as_str().to_owned(), origin.created_at),
        });
    }
}

impl Expired {
    /// Whether the server has an earlier state of the session. A copy with the same `updated_at`
    /// has the same rule of expiry, and one with further events may have been renewed.
    pub(crate) fn outdates(&self, found: &FoundSession) -> bool {
        found.created_at == self.life.1.0
            && found.updated_at < self.updated_at.0
            && found.last_seq <= self.last_seq.0
    }
}

impl<'a> ForkTree<'a> {
    pub(crate) fn new(forks: impl Iterator<Item = &'a Fork>) -> ForkTree<'a> {
        let mut forks = Vec::from_iter(forks);
        // A fork says more than its bridge, and the first of them counts.
        forks.sort_by_key(|fork| fork.seq.is_none());
        let mut by_origin: BTreeMap<&Named, Vec<&Fork>> = BTreeMap::new();
        for fork in forks {
            by_origin.entry(&fork.origin).or_default().push(fork);
        }
        ForkTree(by_origin)
    }

    pub(crate) fn descendants(&self, root: &Named) -> Vec<Descendant<'a>> {
        let (mut all, mut seen) = (Vec::new(), BTreeSet::new());
        let mut open = vec![(root.clone(), Seq(u64::MAX), true)];
        while let Some((origin, shared, is_exact)) = open.pop() {
            for &fork in self.0.get(&origin).into_iter().flatten() {
                if seen.insert(&fork.life) {
                    let shared = fork.seq.map_or(shared, |seq| seq.min(shared));
                    let is_exact = is_exact && fork.seq.is_some();
                    open.push((fork.life.clone(), shared, is_exact));
                    all.push(Descendant { fork, shared, is_exact });
                }
            }
        }
        all
    }
}
