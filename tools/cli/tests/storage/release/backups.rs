//! Backups of releases, each with that release's export of it, written by `write-chats`.

use std::fs;
use std::path::Path;

use super::{Answer, ONE_SHARD, check_features, repeat_chats, unpacked};
use crate::harness::operator::run;
use crate::harness::server::{Server, starcite};
use crate::storage::test_archive::Ended;

fn check_import(file: &Path, answers: &[Answer]) {
    let server = Server::start_with(&ONE_SHARD);
    let (status, text) = run(&server, &["import", file.to_str().unwrap()]);
    assert!(status == 0 && text.ends_with("already_there=0 differing=0"), "{text}");
    answers.iter().for_each(|answer| answer.check(&server));
    repeat_chats(&server);
}

fn both_are_complete_and_usable(version: &str, reads: usize) {
    let mut server = unpacked(&format!("{version}-backup"));
    let directory = server.directory().to_owned();
    let answers = Answer::all_in(&directory);
    check_import(&directory.join("answers/export"), &answers);

    let exported = Ended::of(starcite().arg("export").arg(directory.join("backup")));
    fs::write(directory.join("export"), exported.says(0, "exported").output).unwrap();
    check_import(&directory.join("export"), &answers);

    server.set_data(directory.join("backup"));
    server.add_environment(&ONE_SHARD);
    server.run();
    assert_eq!(check_features(&server), reads);
    repeat_chats(&server);
}

/// Only this export has no digests.
#[test]
fn a_backup_and_an_export_of_the_second_release_are_complete_and_usable() {
    both_are_complete_and_usable("0.1.0-second", 11);
}

#[test]
fn a_backup_and_an_export_of_the_third_release_are_complete_and_usable() {
    both_are_complete_and_usable("0.2.0", 37);
}

#[test]
fn a_backup_and_an_export_of_the_fourth_release_are_complete_and_usable() {
    both_are_complete_and_usable("0.3.0", 41);
}

#[test]
fn a_backup_and_an_export_of_the_fifth_release_are_complete_and_usable() {
    both_are_complete_and_usable("0.4.0", 41);
}

#[test]
fn a_backup_and_an_export_of_the_sixth_release_are_complete_and_usable() {
    both_are_complete_and_usable("0.5.0", 41);
}

#[test]
fn a_backup_and_an_export_of_the_seventh_release_are_complete_and_usable() {
    both_are_complete_and_usable("0.6.0", 41);
}

#[test]
fn a_backup_and_an_export_of_the_eighth_release_are_complete_and_usable() {
    both_are_complete_and_usable("0.7.0", 47);
}
