use std::collections::BTreeSet;
use std::fs::{self, File};
use std::path::Path;
use std::thread;

use objects::bucket::{Bucket, Only};
use services::TempDir;
use tokio::runtime::{Builder, Runtime};

use crate::directory::Directory;

fn runtime() -> Runtime {
    Builder::new_current_thread().enable_time().build().unwrap()
}

#[test]
fn what_a_killed_writer_left_is_removed() {
    let folder = TempDir::in_memory();
    let unfinished = folder.path().join("unfinished");
    fs::create_dir(&unfinished).unwrap();
    let (left, written) = (unfinished.join("left"), unfinished.join("written"));
    File::create(&left).unwrap();
    let writer = File::create(&written).unwrap();
    writer.lock().unwrap();
    let directory = Directory::new(folder.path());
    runtime().block_on(directory.put("key", "body".into(), &Only::Always)).unwrap();
    assert!(!left.exists() && written.exists());
    assert_eq!(fs::read(folder.path().join("key")).unwrap(), b"body");
}

#[test]
fn a_leftover_that_cannot_be_removed_fails_an_erasure_but_no_write() {
    let folder = TempDir::in_memory();
    fs::create_dir_all(folder.path().join("unfinished/stuck")).unwrap();
    let directory = Directory::new(folder.path());
    runtime().block_on(directory.put("key", "body".into(), &Only::Always)).unwrap();
    let error = runtime().block_on(directory.remove_unfinished()).unwrap_err().to_string();
    assert!(error.contains("unfinished: cannot remove stuck"), "{error}");
}

fn create(root: &Path, key: &str) {
    let path = root.join(key);
    fs::create_dir_all(path.parent().unwrap()).unwrap();
    File::create(path).unwrap();
}

/// The keys of all pages after a key.
fn list(directory: &Directory, prefix: &str, after: Option<&str>) -> Vec<String> {
    let (runtime, mut keys) = (runtime(), Vec::new());
    loop {
        let after = keys.last().map(String::as_str).or(after);
        let page = runtime.block_on(directory.list(prefix, after)).unwrap();
        keys.extend(page.keys);
        if !page.more {
            return keys;
        }
    }
}

#[test]
fn pages_of_nested_folders_are_in_byte_order() {
    let folder = TempDir::in_memory();
    // `-` and `.` sort before `/`, and `0` after it.
    let forms = ["a/#/1", "a/#/b/1", "a/#-", "a/#.json", "a/#0x", "a/7/many/#", "a-#", "b/#"];
    let keys = (0..350).flat_map(|number| forms.map(|form| form.replace('#', &number.to_string())));
    let keys: BTreeSet<String> = keys.collect();
    for key in &keys {
        create(folder.path(), key);
    }
    fs::create_dir_all(folder.path().join("a/empty/too")).unwrap();
    let directory = Directory::new(folder.path());
    for prefix in ["", "a", "a/", "a/7", "a/7/", "a/7/many/1", "c/"] {
        for after in [None, Some("a"), Some("a/1/"), Some("a/7/b"), Some("a/7/many/2"), Some("c")] {
            let is_wanted = |key: &&String| key.starts_with(prefix) && after < Some(key.as_str());
            let wanted: Vec<String> = keys.iter().filter(is_wanted).cloned().collect();
            assert!(list(&directory, prefix, after) == wanted, "{prefix} after {after:?}");
        }
    }
}

#[test]
fn a_folder_is_read_for_the_first_and_the_last_page_only() {
    let folder = TempDir::in_memory();
    for number in 0..3_500 {
        create(folder.path(), &format!("a/{number:04}"));
    }
    let directory = Directory::new(folder.path());
    let first = runtime().block_on(directory.list("a/", None)).unwrap();
    create(folder.path(), "a/1500-new");
    create(folder.path(), "a/9999");
    fs::remove_file(folder.path().join("a/1600")).unwrap();
    let has = |keys: &[String]| {
        ["a/1500-new", "a/1600", "a/9999"].map(|key| keys.iter().any(|listed| listed == key))
    };
    let rest = list(&directory, "a/", first.keys.last().map(String::as_str));
    assert_eq!((rest.len(), has(&rest)), (2_500, [false, false, true]));
    assert_eq!(has(&list(&directory, "a/", None)), [true, false, true]);
}

#[test]
fn a_deletion_that_removes_a_folder_fails_no_writer() {
    let folder = TempDir::in_memory();
    thread::scope(|scope| {
        for writer in 0..4 {
            let directory = Directory::new(folder.path());
            scope.spawn(move || {
                let (runtime, key) = (runtime(), format!("a/b/{writer}"));
                for _ in 0..50 {
                    runtime.block_on(directory.put(&key, "body".into(), &Only::IfAbsent)).unwrap();
                    assert_eq!(
                        runtime.block_on(directory.get(&key)).unwrap().unwrap().body,
                        "body"
                    );
                    runtime.block_on(directory.delete(&key)).unwrap();
                }
            });
        }
    });
    assert!(!folder.path().join("a/b").exists());
}
