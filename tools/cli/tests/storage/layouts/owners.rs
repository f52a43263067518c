//! Two clusters with one archive, as in a drill: only its owner writes, evicts and erases.

use std::fs;

use super::{Archive, append, create, evicted, in_both_layouts, read};
use crate::harness::archive::{CRAMPED, prolong_next_claim};
use crate::harness::deletion::AT_ONCE;
use crate::harness::operator::{await_healthy, export, metric, run};
use crate::harness::wait::until;

in_both_layouts! {
    a_second_cluster_neither_writes_nor_erases
    a_new_cluster_takes_an_abandoned_archive_over
}

fn a_second_cluster_neither_writes_nor_erases(layout: &str) {
    let archive = Archive::local(layout);
    let mut owner = archive.start(&[]);
    create(&owner.api(), "both");
    append(&owner.api(), "both", 3, "in both clusters");
    let both = owner.api().events("both");
    archive.await_events("both", &both);
    assert!(owner.terminate().success());
    let file = owner.directory().join("export.ndjson");
    fs::write(&file, export(owner.data()).join("\n") + "\n").unwrap();
    owner.run();
    prolong_next_claim(&owner, &archive.with(&[]));

    let second = archive.start_opened(&[&CRAMPED[..], &[AT_ONCE]].concat());
    until("the second cluster says why it is not healthy", || {
        let (status, said) = run(&second, &["status"]);
        status != 0 && said.contains("owns the archive")
    });
    let (status, said) = run(&second, &["import", file.to_str().unwrap()]);
    assert_eq!(status, 0, "{said}");
    let api = second.api();
    api.delete("both");
    create(&api, "second");
    append(&api, "second", 700, "of the second cluster");

    // The owner's rounds measure the time that the second cluster has had.
    for _ in 0..10 {
        append(&owner.api(), "both", 1, "later");
        archive.await_events("both", &owner.api().events("both"));
    }
    assert!(!archive.has_text("of the second cluster"));
    assert_eq!(metric(&api, "starcite_archive_evicted_bytes_total"), 0.0);
    assert_eq!(api.events("second").len(), 700);
    await_healthy(&owner);
}

fn a_new_cluster_takes_an_abandoned_archive_over(layout: &str) {
    let archive = Archive::local(layout);
    let (mut former, events) = evicted(&archive, &[AT_ONCE]);
    former.kill();
    let new = archive.start_opened(&[]);
    create(&new.api(), "new");
    append(&new.api(), "new", 1, "of the new cluster");
    archive.await_events("new", &new.api().events("new"));

    prolong_next_claim(&new, &archive.with(&[]));
    former.run();
    until("the former owner says why it is not healthy", || {
        let (status, said) = run(&former, &["status"]);
        status != 0 && said.contains("owns the archive")
    });
    assert!(read(&former.api(), "cold") == events, "it still reads");
    append(&former.api(), "cold", 1, "of the former owner");
    former.api().delete("cold");
    for _ in 0..10 {
        append(&new.api(), "new", 1, "later");
        archive.await_events("new", &new.api().events("new"));
    }
    assert!(archive.events("cold") == events);
    assert!(former.api().receipt("cold").get("erased_at").is_none());
}
