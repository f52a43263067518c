//! A data directory is locked by one process, created once, and never created anew beside data.

use std::fs;
use std::path::{Path, PathBuf};

use model::cluster::NodeName;
use model::error::Fatal;
use model::ids::{Placement, ShardId};

use super::TempDir;
use crate::storage::backup::CopyError;
use crate::storage::data_dir::provenance::Provenance;
use crate::storage::data_dir::{DataDir, Wanted, read_manifest};
use crate::storage::layout::ShardDir;
use crate::storage::manifest::{Founding, Manifest};
use crate::storage::open::OpenError;

/// A path two levels deep where nothing exists yet.
fn data(temporary: &TempDir) -> PathBuf {
    temporary.path().join("a/b")
}

fn open(path: &Path, wanted: Wanted) -> Result<DataDir, OpenError> {
    DataDir::open(path, &node("a"), wanted)
}

fn node(name: &str) -> NodeName {
    NodeName::new(name).unwrap()
}

const ANY: Wanted =
    Wanted { groups: Some(8), groups_default: 256, shards: None, shards_default: 3 };

/// Expects that the directory is refused, with this exit status and a message that contains these
/// words.
#[track_caller]
fn refuses(path: &Path, wanted: Wanted, end: Fatal, words: &str) {
    let error = open(path, wanted).expect_err("it is refused");
    assert_eq!(error.fatal, end, "{error}");
    assert!(error.to_string().contains(words), "{error} lacks {words:?}");
    assert!(!error.to_string().contains('\n'), "one line");
}

#[test]
fn makes_a_directory_once_and_finds_it_again() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    let made = open(&path, ANY).unwrap().manifest().clone();
    assert_eq!(made.placement, Placement::new(8, 3));
    assert_eq!(made.logs.len(), 3);
    assert!(made.logs.iter().all(|log| *log != 0) && made.incarnation != 0);
    assert_eq!((made.node.as_str(), &made.founding), ("a", &None));
    assert_eq!(made.member().tag(), made.node.tag());
    let again = open(&path, ANY).unwrap();
    assert_eq!(*again.manifest(), made, "nothing is made anew");
    assert_eq!(read_manifest(&path), Ok(Some(made.clone())), "also while it is held");
    drop(again);
    // Another default for the shards changes nothing, and the actual number may be given
    // explicitly.
    for wanted in [Wanted { shards_default: 7, ..ANY }, Wanted { shards: Some(3), ..ANY }] {
        assert_eq!(*open(&path, wanted).unwrap().manifest(), made);
    }
}

#[test]
fn no_shard_is_without_a_group() {
    let temporary = TempDir::new();
    let wanted = Wanted { groups: Some(2), shards_default: 64, ..ANY };
    let made = open(&data(&temporary), wanted).unwrap();
    assert_eq!(made.manifest().placement, Placement::new(2, 2));
}

#[test]
fn is_held_by_one_at_a_time() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    let held = open(&path, ANY).unwrap();
    let holder = format!("in use by process {}", std::process::id());
    refuses(&path, ANY, Fatal::DataDirectoryInUse, &holder);
    drop(held);
    open(&path, ANY).unwrap();
}

#[test]
fn counts_cannot_change_once_a_cluster_is_joined() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    open(&path, Wanted { groups: Some(5), ..ANY }).unwrap();
    let mut dir = open(&path, Wanted { groups: Some(7), ..ANY }).unwrap();
    assert_eq!(dir.manifest().placement.groups(), 7, "it has joined no cluster");
    let members = vec![dir.manifest().member()];
    let founding = Founding { cluster: 5, groups: 8, factor: 1, members, names: Vec::new() };
    let small = dir.join(Founding { groups: 2, ..founding.clone() }).unwrap_err();
    assert!(
        small.to_string().contains("3 shards, but the cluster began with 2 groups"),
        "{small:?}"
    );
    dir.join(founding).unwrap();
    drop(dir);
    for groups in [None, Some(16)] {
        let dir = open(&path, Wanted { groups, ..ANY }).unwrap();
        assert_eq!(dir.manifest().placement.groups(), 8, "{groups:?}");
    }
    let groups = Wanted { groups: Some(24), ..ANY };
    refuses(&path, groups, Fatal::Configuration, "made with 8 groups, not 24");
    let shards = Wanted { shards: Some(2), ..ANY };
    refuses(&path, shards, Fatal::Configuration, "made with 3 shards, not 2");
}

#[test]
fn a_lost_manifest_is_not_made_anew() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    open(&path, ANY).unwrap();
    fs::remove_file(path.join("manifest")).unwrap();
    // There is no data yet: a start that is interrupted before the manifest leaves this.
    open(&path, ANY).unwrap();
    for file in
        ["log/0000000000000001.log", "chunk-0000000000000001", "checkpoint-0000000000000001"]
    {
        let _ = fs::remove_file(path.join("manifest"));
        let file = ShardDir::new(&path, ShardId(1)).path().join(file);
        fs::write(&file, b"data").unwrap();
        refuses(&path, ANY, Fatal::Corruption, "shard-0001 holds data");
        assert!(!path.join("manifest").exists());
        fs::remove_file(&file).unwrap();
    }
}

#[test]
fn a_damaged_manifest_is_not_made_anew() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    open(&path, ANY).unwrap();
    let file = path.join("manifest");
    let text = fs::read_to_string(&file).unwrap();
    for damaged in [text.replace("groups 8", "groups 9"), String::new(), text[..40].to_owned()] {
        fs::write(&file, &damaged).unwrap();
        refuses(&path, ANY, Fatal::Corruption, "manifest cannot be used");
        assert_eq!(fs::read_to_string(&file).unwrap(), damaged, "it stays as it is");
    }
    fs::write(&file, [0xff; 64]).unwrap();
    refuses(&path, ANY, Fatal::Corruption, "manifest cannot be used");
    fs::write(&file, text.replace("directory 2", "directory 9")).unwrap();
    refuses(&path, ANY, Fatal::Configuration, "version 9");
    fs::write(&file, text.replace("directory 2", "directory 1")).unwrap();
    refuses(&path, ANY, Fatal::Configuration, "never released");
    fs::write(&file, text).unwrap();
    open(&path, ANY).unwrap();
}

#[test]
fn a_lost_shard_is_not_made_anew() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    open(&path, ANY).unwrap();
    fs::remove_dir_all(ShardDir::new(&path, ShardId(2)).path()).unwrap();
    refuses(&path, ANY, Fatal::Corruption, "is missing");
}

#[test]
fn foreign_directories_are_left_alone() {
    let temporary = TempDir::new();
    fs::create_dir(temporary.path().join("lost+found")).unwrap();
    fs::write(temporary.path().join("letter"), b"dear").unwrap();
    refuses(temporary.path(), ANY, Fatal::Configuration, "it holds letter");
    fs::remove_file(temporary.path().join("letter")).unwrap();
    fs::write(temporary.path().join("manifest.tmp"), b"half").unwrap();
    open(temporary.path(), ANY).unwrap();
}

#[test]
fn says_what_the_operating_system_refuses() {
    let temporary = TempDir::new();
    let file = temporary.path().join("file");
    fs::write(&file, b"").unwrap();
    refuses(&file.join("data"), ANY, Fatal::Failed, "cannot make");
    refuses(&file, ANY, Fatal::Failed, "cannot open");
    assert_eq!(read_manifest(temporary.path()), Ok(None));
}

#[test]
fn becomes_part_of_a_cluster_once() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    let mut made = open(&path, ANY).unwrap();
    let members = vec![made.manifest().member()];
    let founding = Founding { cluster: 5, groups: 8, factor: 1, members, names: Vec::new() };
    made.join(founding.clone()).unwrap();
    let joined = made.manifest().clone();
    assert_eq!(joined.founding, Some(founding));
    drop(made);
    assert_eq!(*open(&path, ANY).unwrap().manifest(), joined, "it lasts");
}

#[test]
fn stays_with_its_node() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    let made = open(&path, ANY).unwrap().manifest().clone();
    let error = DataDir::open(&path, &node("b"), ANY).expect_err("another node's");
    assert_eq!(error.fatal, Fatal::Configuration);
    let words = "belongs to node a, not b; set NODE_NAME=a";
    assert!(error.to_string().ends_with(words), "{error}");
    assert_eq!(*open(&path, ANY).unwrap().manifest(), made);
    let other = data(&TempDir::new());
    assert_ne!(open(&other, ANY).unwrap().manifest().member(), made.member(), "another life");
}

/// Copies a directory as `cp -r` does.
fn copy(from: &Path, to: &Path) {
    fs::create_dir(to).unwrap();
    for entry in fs::read_dir(from).unwrap() {
        let entry = entry.unwrap();
        let target = to.join(entry.file_name());
        if entry.path().is_dir() {
            copy(&entry.path(), &target);
        } else {
            fs::copy(entry.path(), target).unwrap();
        }
    }
}

#[test]
fn a_copy_is_distinguished_from_the_original() {
    let temporary = TempDir::new();
    let (path, copied) = (data(&temporary), temporary.path().join("copied"));
    let made = open(&path, ANY).unwrap();
    let original = made.manifest().clone();
    assert_eq!(made.provenance(), Provenance::Original);
    copy(&path, &copied);
    let mut moved = open(&copied, ANY).unwrap();
    assert_eq!(moved.provenance(), Provenance::Moved);
    drop(moved);
    moved = open(&copied, ANY).unwrap();
    assert_eq!(moved.provenance(), Provenance::Moved, "until an operator says otherwise");
    moved.make_original().unwrap();
    drop(moved);
    assert_eq!(open(&copied, ANY).unwrap().provenance(), Provenance::Original);
    // A directory of an earlier version, or one whose operator declares that it is the newest.
    drop(made);
    let renamed = temporary.path().join("renamed");
    fs::rename(&path, &renamed).unwrap();
    assert_eq!(open(&renamed, ANY).unwrap().provenance(), Provenance::Original);
    fs::remove_file(copied.join("origin")).unwrap();
    let opened = open(&copied, ANY).unwrap();
    assert_eq!((opened.provenance(), opened.manifest()), (Provenance::Original, &original));
    assert!(copied.join("origin").exists());
}

#[test]
fn the_mark_of_a_backup_ends_with_its_member() {
    let temporary = TempDir::new();
    let (path, backup) = (data(&temporary), temporary.path().join("new/backup"));
    drop(open(&path, ANY).unwrap());
    crate::storage::backup::copy(&path, &backup).unwrap();
    let mut copied = open(&backup, ANY).unwrap();
    assert_eq!(copied.provenance(), Provenance::Backup);
    assert!(!copied.names_others().unwrap());
    let before = copied.manifest().clone();
    let successor = copied.draw_successor().unwrap();
    assert_eq!(
        Manifest { incarnation: 1, made_at: 1, ..successor.clone() },
        Manifest { incarnation: 1, made_at: 1, ..before.clone() }
    );
    assert!(before.made_at < successor.made_at && before.incarnation != successor.incarnation);
    let mark = fs::read(backup.join("backup")).unwrap();
    copied.succeed(successor.clone()).unwrap();
    drop(copied);
    // As if the process had ended before it removed the mark.
    fs::write(backup.join("backup"), mark).unwrap();
    let opened = open(&backup, ANY).unwrap();
    assert_eq!((opened.provenance(), opened.manifest()), (Provenance::Original, &successor));
    drop(opened);
    fs::write(backup.join("backup"), "damaged").unwrap();
    assert_eq!(open(&backup, ANY).unwrap().provenance(), Provenance::Backup);
}

#[test]
fn a_backup_goes_where_nothing_is() {
    let temporary = TempDir::new();
    let (path, disk) = (data(&temporary), temporary.path().join("disk"));
    drop(open(&path, ANY).unwrap());
    fs::create_dir_all(disk.join("lost+found")).unwrap();
    crate::storage::backup::copy(&path, &disk).unwrap();
    let Err(CopyError::Failed(error)) = crate::storage::backup::copy(&path, &disk) else {
        panic!("a second copy is refused");
    };
    assert!(error.text.contains("is not empty: it holds "), "{}", error.text);
}

#[test]
fn a_failed_backup_leaves_its_directory_as_it_was() {
    let temporary = TempDir::new();
    let path = data(&temporary);
    drop(open(&path, ANY).unwrap());
    fs::remove_dir_all(ShardDir::new(&path, ShardId(2)).path()).unwrap();
    let disk = temporary.path().join("disk");
    fs::create_dir_all(disk.join("lost+found")).unwrap();

    for target in [disk.clone(), disk.join("new")] {
        crate::storage::backup::copy(&path, &target).unwrap_err();
        let left: Vec<_> = fs::read_dir(&disk).unwrap().map(|it| it.unwrap().file_name()).collect();
        assert_eq!(left, ["lost+found"]);
    }
}
