//! Two clusters and one archive.

use std::time::Duration;

use super::memory::{Memory, done};
use crate::ownership::{Claim, OwnerNote, Ownership, give_to};
use crate::store::Store;

const CHECK_MS: u64 = 5_000;

#[derive(Clone, Copy)]
struct Server {
    cluster: u64,
    claim: Claim,
}

impl Server {
    fn of(cluster: u64) -> Server {
        Server { cluster, claim: Claim::default() }
    }

    fn check(&mut self, archive: &mut Option<OwnerNote>, second: u64) -> Ownership {
        let own = OwnerNote { cluster: self.cluster, check_ms: CHECK_MS, claim: 100 + second };
        let (claim, note) = self.claim.after(own, *archive, Duration::from_secs(second));
        (self.claim, *archive) = (claim, note.or(*archive));
        claim.ownership()
    }
}

fn owned() -> (Server, Option<OwnerNote>) {
    let (mut owner, mut archive) = (Server::of(1), None);
    assert_eq!(owner.check(&mut archive, 0), Ownership::Owner);
    (owner, archive)
}

#[test]
fn a_running_owner_rejects_a_claim_for_good() {
    let ((mut owner, mut archive), mut drill) = (owned(), Server::of(2));
    let untouched = archive;
    assert_eq!(drill.check(&mut archive, 1), Ownership::Claiming { owner: 1 });
    assert_eq!(owner.check(&mut archive, 5), Ownership::Owner);
    for second in [6, 60, 6_000] {
        assert_eq!(drill.check(&mut archive, second), Ownership::Rejected { owner: 1 });
    }
    assert_eq!(archive, untouched);
}

#[test]
fn a_stopped_owner_loses_the_archive_after_two_of_its_checks() {
    let ((mut owner, mut archive), mut nodes) = (owned(), [Server::of(2); 2]);
    for second in [1, 2] {
        let ownerships = nodes.each_mut().map(|node| node.check(&mut archive, second));
        assert_eq!(ownerships, [Ownership::Claiming { owner: 1 }; 2]);
    }
    assert_eq!(nodes[0].check(&mut archive, 12), Ownership::Claiming { owner: 1 });
    assert_eq!(archive.map(|note| note.cluster), Some(1));
    nodes[0].check(&mut archive, 13);
    assert_eq!(nodes.each_mut().map(|node| node.check(&mut archive, 13)), [Ownership::Owner; 2]);
    // It had only hung.
    assert_eq!(owner.check(&mut archive, 14), Ownership::Rejected { owner: 2 });
    assert_eq!(nodes[0].check(&mut archive, 15), Ownership::Owner);
}

#[test]
fn a_rejected_server_accepts_the_archive_from_an_operator() {
    let ((mut owner, mut archive), mut other) = (owned(), Server::of(2));
    other.check(&mut archive, 1);
    owner.check(&mut archive, 2);
    other.check(&mut archive, 3);
    archive = Some(OwnerNote { cluster: 2, check_ms: CHECK_MS, claim: 0 });
    assert_eq!(other.check(&mut archive, 4), Ownership::Owner);
    assert_eq!(owner.check(&mut archive, 5), Ownership::Rejected { owner: 2 });
}

#[test]
fn a_node_that_has_missed_a_switch_of_the_layout_sees_the_new_owner() {
    let bucket = Memory::default();
    let (late, other) = (bucket.node(), bucket.node());
    done(late.identify(None)).unwrap();
    assert_eq!(done(give_to(&late, 1)), Ok(true));
    done(other.switch_to_packed()).unwrap();
    assert_eq!(done(give_to(&other, 2)), Ok(true));
    assert_eq!(done(late.owner()).unwrap().map(|note| note.cluster), Some(2));
}
