//! Sessions that were deleted lately. Rounds of the archiver that began before may still bring
//! their events.

use std::collections::{BTreeSet, VecDeque};
use std::time::Duration;

use model::ending::NumberedLife;

/// For how long they are remembered. A round of the archiver takes minutes at most.
const MEMORY: Duration = Duration::from_secs(60 * 60);

/// No budget counts this memory, and an id can have thousands of bytes.
type Fingerprint = [u8; 16];

#[derive(Debug, Default)]
pub(crate) struct DeletedSessions {
    known: BTreeSet<Fingerprint>,
    /// The same sessions, the oldest deletion first.
    order: VecDeque<(Duration, Fingerprint)>,
}

impl DeletedSessions {
    /// Returns whether the session is new here.
    pub(crate) fn add(&mut self, incarnation: &NumberedLife, now: Duration) -> bool {
        let is_old = |(at, _): &mut (Duration, Fingerprint)| *at + MEMORY <= now;
        while let Some((_, old)) = self.order.pop_front_if(is_old) {
            self.known.remove(&old);
        }
        let new = fingerprint(incarnation);
        let is_new = self.known.insert(new);
        if is_new {
            self.order.push_back((now, new));
        }
        is_new
    }

    pub(crate) fn has(&self, incarnation: &NumberedLife) -> bool {
        self.known.contains(&fingerprint(incarnation))
    }
}

fn fingerprint(incarnation: &NumberedLife) -> Fingerprint {
    let NumberedLife { life, number, generation } = incarnation;
    let mut hasher = blake3::Hasher::new();
    for part in [life.created_at.0, *number, *generation] {
        hasher.update(&part.to_le_bytes());
    }
    hasher.update(life.session.as_str().as_bytes());
    *hasher.finalize().as_bytes().first_chunk().expect("a hash has 32 bytes")
}
