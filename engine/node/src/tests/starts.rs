//! The count of a node's crashes.

use std::fs;
use std::os::unix::fs::symlink;

use rustix::fs::{CWD, Mode, mkfifoat};

use super::TempDir;
use crate::storage::starts::StartMark;

#[test]
fn starts_count_until_a_stop_or_a_long_life() {
    let dir = TempDir::new();
    let start = || StartMark::set(dir.path());
    assert_eq!([(); 4].map(|()| start().crashes().0), [0, 1, 2, 3]);
    assert_eq!(fs::read_to_string(dir.path().join("starts")).unwrap(), "0000000004\n");

    let mark = start();
    mark.record_uptime(mark.crashes().forgotten_after());
    let mark = start();
    assert_eq!(mark.crashes().0, 1);

    mark.clear();
    mark.record_uptime(mark.crashes().forgotten_after());
    assert_eq!(start().crashes().0, 0);
}

#[test]
fn garbage_counts_as_no_crash_and_is_replaced() {
    let dir = TempDir::new();
    let long = [b'7'; 100_000];
    for garbage in [&b""[..], b"7\n", b"9999999999\n", b"0000000007\nx", &[0xff; 11], &long] {
        fs::write(dir.path().join("starts"), garbage).unwrap();
        assert_eq!([(); 2].map(|()| StartMark::set(dir.path()).crashes().0), [0, 1]);
    }
}

#[test]
fn a_directory_a_pipe_or_a_link_in_its_place_stops_no_start() {
    let dir = TempDir::new();
    let (path, other) = (dir.path().join("starts"), dir.path().join("other"));
    let check = || assert_eq!(StartMark::set(dir.path()).crashes().0, 0);
    fs::create_dir(&path).unwrap();
    check();

    fs::remove_dir(&path).unwrap();
    mkfifoat(CWD, &path, Mode::RWXU).unwrap();
    check();

    fs::remove_file(&path).unwrap();
    fs::write(&other, "0000000007\n").unwrap();
    symlink(&other, &path).unwrap();
    check();
    assert_eq!(fs::read_to_string(&other).unwrap(), "0000000007\n");
}
