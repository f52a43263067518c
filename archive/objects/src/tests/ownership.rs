//! Two clusters, or two copies of a data directory, and one archive.

use std::time::Duration;

use model::ids::ArchiveId;

use super::memory::{Memory, done};
use crate::Objects;
use crate::formats::OwnerNote;
use crate::ownership::Ownership::{self, Claiming, Owner, Rejected, RejectedCopy};
use crate::ownership::{Claim, Claimant, Holder, NodeDirectory, amend, give_to};
use crate::store::{Store, WriteOutcome};

type Archive = Objects<Memory>;

struct Server {
    cluster: u64,
    directory: NodeDirectory,
    claim: Option<Claim>,
}

impl Server {
    fn of(cluster: u64, node: u32, directory: u64) -> Server {
        let directory = NodeDirectory::in_memory(Holder { node, directory });
        Server { cluster, directory, claim: None }
    }

    fn restart(&mut self) -> &mut Server {
        self.claim = None;
        self
    }

    /// Checks at each of these seconds. A claim must stay for 11 seconds.
    fn check(&mut self, archive: &Archive, seconds: &[u64]) -> Ownership {
        let own = Claimant {
            cluster: self.cluster,
            check_ms: 5_000,
            random: 1,
            directory: &self.directory,
        };
        let mut claim = self.claim.unwrap_or_else(|| Claim::new(own, ArchiveId(1)));
        for second in seconds {
            let (own, clock) =
                (Claimant { random: 100 + second, ..own }, || Duration::from_secs(*second));
            claim = done(claim.check((archive, ArchiveId(1)), own, clock)).unwrap();
        }
        self.claim.insert(claim).ownership()
    }
}

fn owned() -> (Server, Archive) {
    let (mut owner, archive) = (Server::of(1, 1, 1), Memory::default().node());
    assert_eq!(owner.check(&archive, &[0]), Owner);
    (owner, archive)
}

pub(super) fn claim_of_owner() -> Claim {
    owned().0.claim.unwrap()
}

fn note(archive: &Archive) -> OwnerNote {
    done(archive.owner()).unwrap().unwrap()
}

#[test]
fn a_running_owner_rejects_a_claim_until_an_operator_decides() {
    let ((mut owner, archive), mut drill) = (owned(), Server::of(2, 1, 2));
    let untouched = note(&archive);
    assert_eq!(drill.check(&archive, &[1]), Claiming { owner: 1 });
    assert_eq!(owner.check(&archive, &[5]), Owner);
    assert_eq!(drill.check(&archive, &[6, 60, 600]), Rejected { owner: 1 });
    assert_eq!(note(&archive), untouched);
    assert_eq!(done(give_to(&archive, 2, drill.directory.holder)), Ok(WriteOutcome::Written));
    assert_eq!(drill.check(&archive, &[601]), Owner);
    assert_eq!(owner.check(&archive, &[602]), Rejected { owner: 2 });
}

#[test]
fn a_stopped_owner_loses_the_archive_after_two_of_its_checks() {
    let ((mut owner, archive), mut nodes) = (owned(), [1, 2].map(|node| Server::of(2, node, 2)));
    let mut check = |seconds: &[u64]| nodes.each_mut().map(|node| node.check(&archive, seconds));
    assert_eq!(check(&[1, 2, 11]), [Claiming { owner: 1 }; 2]);
    assert_eq!(note(&archive).cluster, 1);
    assert_eq!(check(&[13, 13]), [Owner; 2]);
    assert!(note(&archive).inherited);
    // It had only hung.
    assert_eq!(owner.check(&archive, &[14]), Rejected { owner: 2 });
    assert_eq!(check(&[15]), [Owner; 2]);
}

#[test]
fn a_rejected_copy_waits_for_an_operator_also_after_a_restart() {
    let ((mut owner, archive), mut copy) = (owned(), Server::of(1, 1, 2));
    assert_eq!(copy.check(&archive, &[1]), Claiming { owner: 1 });
    assert_eq!(owner.restart().check(&archive, &[2]), Owner);
    assert_eq!(copy.check(&archive, &[3]), RejectedCopy { owner: 1 });
    let untouched = note(&archive);
    assert_eq!(copy.restart().check(&archive, &[4, 5, 60, 61]), RejectedCopy { owner: 1 });
    assert_eq!(note(&archive), untouched);
    assert_eq!(done(give_to(&archive, 1, copy.directory.holder)), Ok(WriteOutcome::Written));
    assert_eq!(copy.check(&archive, &[62]), Owner);
    assert!(!copy.directory.rejections.contains(ArchiveId(1)));
}

#[test]
fn an_original_that_a_copy_has_replaced_needs_only_a_restart() {
    let ((mut owner, archive), mut copy) = (owned(), Server::of(1, 1, 2));
    assert_eq!(copy.check(&archive, &[1, 2, 12, 12]), Claiming { owner: 1 });
    assert_eq!(copy.check(&archive, &[13, 13]), Owner);
    assert_eq!(owner.check(&archive, &[14]), Claiming { owner: 1 });
    assert_eq!(copy.check(&archive, &[15]), Owner);
    assert_eq!(owner.check(&archive, &[16, 17, 60, 61]), Rejected { owner: 1 });
    assert_eq!(owner.restart().check(&archive, &[62, 63, 74, 74]), Owner);
}

#[test]
fn neither_a_peer_nor_a_lost_write_rejects_a_moved_node() {
    let ((_, archive), mut peer, mut moved) = (owned(), Server::of(1, 2, 2), Server::of(1, 1, 3));
    let before = note(&archive);
    let go_back = || done(amend(&archive, |note| note.clone_from(&before))).unwrap();
    moved.check(&archive, &[1, 2]);
    for start in [10, 30] {
        go_back();
        assert_eq!(moved.check(&archive, &[start, start]), Claiming { owner: 1 });
        assert_eq!(peer.check(&archive, &[start]), Owner);
        assert_eq!(moved.check(&archive, &[start + 11, start + 11]), Owner);
    }
}

#[test]
fn a_stored_note_without_seats_gives_the_seat_to_the_first_server() {
    let archive = Memory::default().node();
    let stored = OwnerNote::parse(br#"{"cluster":"0000000000000001","check_ms":5000}"#).unwrap();
    done(archive.replace_owner(None, stored)).unwrap();

    let [mut owner, mut copy] = [1, 2].map(|directory| Server::of(1, 1, directory));
    assert_eq!(owner.check(&archive, &[1]), Owner);
    assert_eq!(note(&archive).seat(1).unwrap().holder, owner.directory.holder);
    assert_eq!(copy.check(&archive, &[2]), Claiming { owner: 1 });
    assert_eq!(owner.check(&archive, &[3]), Owner);
    assert_eq!(copy.check(&archive, &[4]), RejectedCopy { owner: 1 });
}

#[test]
fn a_node_that_has_missed_a_switch_of_the_layout_sees_the_new_owner() {
    let bucket = Memory::default();
    let (late, other) = (bucket.node(), bucket.node());
    assert_eq!(
        done(give_to(&late, 1, Holder { node: 1, directory: 1 })),
        Ok(WriteOutcome::Written)
    );
    done(other.switch_to_packed()).unwrap();
    assert_eq!(
        done(give_to(&other, 2, Holder { node: 1, directory: 2 })),
        Ok(WriteOutcome::Written)
    );
    assert_eq!(note(&late).cluster, 2);
}
