//! Only the cluster that owns an archive changes it.

use archive::{ArchiveError, Ownership};
use model::archived::EraseStep;

use crate::place::{
    CLUSTER, DELETED_AT, TestArchive, check, events, incarnation, row, until, write,
};

crate::everywhere! {
    another_cluster_only_reads_until_it_is_given_the_archive
}

fn another_cluster_only_reads_until_it_is_given_the_archive(place: &TestArchive) {
    let (owner, row) = (place.start(CLUSTER), row("chat"));
    let archive = owner.write(&row, 1, &events(1, 3)).0;
    // A gift records the longest check interval, so the owner has 21 s to reject the claim.
    place.browse().give_to(CLUSTER, owner.status().holder).unwrap();
    let other = place.start(2);
    until("it is rejected", || other.status().ownership == Ownership::Rejected { owner: CLUSTER });
    let what = EraseStep::Objects { archive, deleted_at: DELETED_AT };
    let written = other.perform(write(&row, 4, &events(4, 6))).map(drop);
    for outcome in [written, other.forget(incarnation(&crate::place::row("deleted")), what)] {
        assert!(matches!(outcome, Err(ArchiveError::NotOwner(_))), "{outcome:?}");
    }
    check(&other.read(&row, 1, 3), 1, &events(1, 3));
    assert_eq!(place.browse().all_deletions(), Ok(Vec::new()));

    place.browse().give_to(2, other.status().holder).unwrap();
    until("the former owner stops", || {
        owner.status().ownership == Ownership::Rejected { owner: 2 }
    });
    until("the new owner begins", || other.status().ownership == Ownership::Owner);
    assert!(matches!(owner.perform(write(&row, 4, &events(4, 6))), Err(ArchiveError::NotOwner(_))));
    other.write(&row, 4, &events(4, 6));
}
