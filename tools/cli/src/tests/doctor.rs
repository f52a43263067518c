use std::time::Duration;

use runtime::io_path::{IoPath, Obstacle};

use crate::launch::doctor::disk::{file_system_type, latency, mount_options, no_write, space_left};
use crate::launch::doctor::drive::{Drive, processors};
use crate::launch::doctor::machine::{filtered, io_uring, kernel, open_files};
use crate::launch::doctor::memory::judge;
use crate::launch::doctor::{Finding, Verdict};

#[derive(Debug, PartialEq, Eq)]
enum Is {
    Good,
    Poor,
    Bad,
}

/// Checks the verdict and parts of the output. Each problem has a fix, on a line of its own.
#[track_caller]
fn check(finding: &Finding, is: Is, words: &str) {
    let verdict = match &finding.verdict {
        Verdict::Good => Is::Good,
        Verdict::Poor(_) => Is::Poor,
        Verdict::Bad(_) => Is::Bad,
    };
    assert_eq!(verdict, is, "{finding:?}");
    let lines = finding.lines();
    assert_eq!(lines.len(), if is == Is::Good { 1 } else { 2 });
    let text = lines.join("\n");
    assert!(text.contains(words), "{text} lacks {words:?}");
}

#[test]
fn kernels() {
    for release in ["5.11.0", "5.15.0-91-generic", "6.18.0-rc1", "7.0", "10.0.1"] {
        check(&kernel(release), Is::Good, release);
    }
    for release in ["5.10.0-30-amd64", "4.19.0", "2.6.32"] {
        check(&kernel(release), Is::Bad, "Linux 5.11 or newer");
    }
    for release in ["", "six"] {
        check(&kernel(release), Is::Poor, "unknown version");
    }
}

#[test]
fn rings() {
    let obstacle = || Obstacle::Refused("Operation not permitted".to_owned());
    let refused = || Ok(IoPath::Plain(Some(obstacle())));
    check(&io_uring(Ok(IoPath::Uring), "2", true), Is::Good, "available");
    check(&io_uring(Ok(IoPath::Plain(None)), "2", true), Is::Good, "STARCITE_IO is plain");
    check(&io_uring(refused(), "2", true), Is::Poor, "kernel.io_uring_disabled=0");
    check(&io_uring(refused(), "1", false), Is::Poor, "kernel.io_uring_disabled=0");
    check(&io_uring(refused(), "0", true), Is::Poor, "seccomp profile");
    check(&io_uring(refused(), "", false), Is::Poor, "Operation not permitted");
    check(&io_uring(Err(obstacle()), "0", true), Is::Bad, "STARCITE_IO=auto");
    let short = Obstacle::LockedMemory { limit_bytes: 65_536, needed_bytes: 524_288 };
    check(&io_uring(Ok(IoPath::Plain(Some(short))), "0", true), Is::Poor, "LimitMEMLOCK");
    assert!(filtered("Name:\ta\nSeccomp:\t2\nSeccomp_filters:\t1\n"));
    assert!(!filtered("Name:\ta\nSeccomp:\t0\nSeccomp_filters:\t2\n"));
}

#[test]
fn files() {
    check(&open_files(None, 1), Is::Good, "no limit");
    check(&open_files(Some(1_048_576), 1), Is::Good, "1048576");
    check(&open_files(Some(4_096), 1), Is::Poor, "room for 3154 connections");
    check(&open_files(Some(4_096), 8), Is::Poor, "room for 1844 connections");
    check(&open_files(Some(1_024), 64), Is::Poor, "room for 231 connections");
    check(&open_files(Some(512), 1), Is::Bad, "LimitNOFILE");
}

#[test]
fn memory() {
    const GIB: u64 = 1 << 30;
    check(
        &judge(Some(16 * GIB), None),
        Is::Good,
        "16384 MiB in this machine; events use up to 2048 MiB",
    );
    check(
        &judge(Some(16 * GIB), Some(GIB)),
        Is::Good,
        "1024 MiB for this control group; events use up to 256 MiB",
    );
    check(&judge(Some(GIB / 2), None), Is::Poor, "provide at least 1 GiB");
    check(&judge(None, None), Is::Poor, "unknown");
}

#[test]
fn missing_rights() {
    let denied = std::io::ErrorKind::PermissionDenied.into();
    check(&no_write(std::path::Path::new("/data"), &denied), Is::Bad, "fix: chown -R ");
}

#[test]
fn a_full_disk_is_no_matter_of_rights() {
    let full = no_write(std::path::Path::new("/data"), &std::io::ErrorKind::StorageFull.into());
    check(&full, Is::Bad, "the disk of /data is full");
}

#[test]
fn file_systems() {
    check(&file_system_type(0xef53), Is::Good, "ext4");
    check(&file_system_type(0x5846_5342), Is::Good, "xfs");
    check(&file_system_type(0x0102_1994), Is::Bad, "tmpfs");
    check(&file_system_type(0x6969), Is::Poor, "nfs");
    check(&file_system_type(0xabcd), Is::Poor, "0xabcd");
}

#[test]
fn space() {
    const GIB: u64 = 1 << 30;
    check(&space_left(100 * GIB, 8), Is::Good, "100.0 GiB");
    check(&space_left(3 * GIB / 2, 4), Is::Poor, "1.5 GiB");
    check(&space_left(GIB / 10, 2), Is::Bad, "are needed");
    check(&space_left(3 * GIB, 0), Is::Good, "3.0 GiB");
}

#[test]
fn latencies() {
    let micros = |values: &[u64]| -> Vec<Duration> {
        values.iter().map(|value| Duration::from_micros(*value)).collect()
    };
    check(&latency(&micros(&[90])), Is::Good, "p50 90 us, p99 90 us over 1 writes");
    let many: Vec<u64> = (1..=100).collect();
    check(&latency(&micros(&many)), Is::Good, "p50 51 us, p99 100 us");
    check(&latency(&micros(&[5_000, 6_000, 7_000])), Is::Poor, "p50 6000 us");
}

#[test]
fn mounts() {
    let table = "\
22 1 8:1 / / rw,relatime shared:1 - ext4 /dev/sda1 rw,errors=remount-ro
30 22 8:2 / /data rw,noatime - xfs /dev/sda2 rw,OPTION,noquota
31 22 8:2 / /elsewhere rw - xfs /dev/sda2 rw,nobarrier
40 30 8:2 / /data/deep rw - xfs /dev/sda2 rw,discard";
    let judge = |option: &str, place: &str| {
        let table = table.replace("OPTION", option);
        mount_options(&table, "8:2", std::path::Path::new(place)).expect("it is mounted")
    };
    check(&judge("attr2", "/data/starcite"), Is::Good, "rw,noatime,rw,attr2,noquota");
    check(&judge("nobarrier", "/data/starcite"), Is::Bad, "remove nobarrier from");
    check(&judge("barrier=0", "/data"), Is::Bad, "a power failure loses acknowledged events");
    check(&judge("sync", "/data"), Is::Poor, "every write");
    check(&judge("attr2", "/data/deep/er"), Is::Poor, "fstrim.timer");
    assert_eq!(mount_options(table, "8:3", std::path::Path::new("/data")), None);
}

/// The findings for a good drive after a change.
#[track_caller]
fn drive(change: impl FnOnce(&mut Drive), place: usize, is: Is, words: &str) {
    let mut drive = Drive {
        name: "nvme0n1".to_owned(),
        cache: "write through".to_owned(),
        own_cache: String::new(),
        has_fua: false,
        scheduler: "[none] mq-deadline kyber".to_owned(),
        interrupts: ["0", "1", "2-3"].map(str::to_owned).into(),
        near: "0-3".to_owned(),
        allowed: "1-3".to_owned(),
    };
    change(&mut drive);
    check(&drive.findings()[place], is, words);
}

#[test]
fn drives() {
    drive(|_| {}, 0, Is::Good, "no volatile cache; no forced unit access");
    let fua = |drive: &mut Drive| drive.has_fua = true;
    drive(fua, 0, Is::Bad, "never flushes the cache of nvme0n1");
    drive(|drive| (fua(drive), drive.cache = "write back".to_owned()).1, 0, Is::Good, "each sync");
    drive(|drive| (fua(drive), drive.name = "sda".to_owned()).1, 0, Is::Good, "no volatile cache");
    drive(|drive| drive.cache = "write back".to_owned(), 0, Is::Good, "at each sync");
    let ignored = |drive: &mut Drive| drive.own_cache = "write back".to_owned();
    drive(ignored, 0, Is::Bad, "echo 'write back' > /sys/block/nvme0n1/queue/write_cache");
    drive(|_| {}, 1, Is::Good, "none for nvme0n1");
    let sorts = |drive: &mut Drive| drive.scheduler = "none [mq-deadline]".to_owned();
    drive(sorts, 1, Is::Poor, "echo none > /sys/block/nvme0n1/queue/scheduler");
    drive(
        |drive| (sorts(drive), drive.name = "sda".to_owned()).1,
        1,
        Is::Good,
        "mq-deadline for sda",
    );
    drive(|_| {}, 2, Is::Good, "processors 0, 1, 2-3");
    let one_core = |drive: &mut Drive| drive.interrupts = vec!["2".to_owned(); 4];
    drive(one_core, 2, Is::Poor, "irqbalance");
    drive(|_| {}, 3, Is::Good, "near processors 1-3");
    drive(|drive| drive.allowed = "0-7".to_owned(), 3, Is::Poor, "CPUAffinity=0-3");
    let silent = Drive { name: "vda".to_owned(), ..Drive::default() };
    assert_eq!(silent.findings().len(), 1, "what the kernel does not say is not judged");
}

#[test]
fn lists_of_processors() {
    assert_eq!(processors("0-2,5, 7-7").into_iter().collect::<Vec<_>>(), [0, 1, 2, 5, 7]);
    assert!(processors("").is_empty() && processors("none").is_empty());
}
