//! The IO of a log on both paths, on real files and on files that fail.

use std::fs::{self, File, OpenOptions};
use std::io::PipeWriter;
use std::os::fd::OwnedFd;
use std::path::Path;
use std::rc::Rc;
use std::sync::Arc;

use model::aligned::AlignedBuffer;

use super::{TempDir, run};
use crate::io_path::{self, IoPath};
use crate::log_io::{LogError, LogIo, SyncStrategy};
use crate::log_writer::LogWriter;
use crate::{direct, rt};

const BLOCK: usize = 4096;
const ENOSPC: i32 = 28;
const EBADF: i32 = 9;
const EINVAL: i32 = 22;

fn filled(byte: u8, blocks: usize) -> AlignedBuffer {
    let mut buffer = AlignedBuffer::zeroed(blocks * BLOCK);
    buffer.as_mut_slice().fill(byte);
    buffer
}

fn zeros(path: &Path, blocks: usize) {
    let file = direct::create(path).unwrap();
    direct::fill_with_zeros(&file, (blocks * BLOCK) as u64).unwrap();
    file.sync_all().unwrap();
}

/// The plain path, and the path that the machine allows.
fn paths() -> [&'static IoPath; 2] {
    services::watch_test();
    [&IoPath::Plain(None), io_path::current()]
}

#[test]
fn batches_of_either_strategy_are_on_the_platter() {
    for io in paths() {
        let dir = TempDir::new();
        for strategy in [SyncStrategy::Link, SyncStrategy::Dsync] {
            let path = dir.path().join(format!("{strategy:?}"));
            zeros(&path, 8);
            let file = Arc::new(direct::open_for_write(&path).unwrap());
            let mut log = LogIo::on(io, strategy).unwrap();
            let mut expected = vec![0; 8 * BLOCK];
            for (place, blocks) in [(0, 1), (1, 4), (5, 2), (1, 1)] {
                let byte = u8::try_from(place * 10 + blocks).unwrap();
                expected[place * BLOCK..(place + blocks) * BLOCK].fill(byte);
                log.submit(Arc::clone(&file), (place * BLOCK) as u64, filled(byte, blocks))
                    .unwrap();
                assert!(log.busy());
                let back = log.wait().unwrap();
                assert_eq!(
                    back.as_slice(),
                    filled(byte, blocks).as_slice(),
                    "the buffer comes back"
                );
                assert!(!log.busy());
                assert!(log.reap().is_none());
                let (byte, place) = (byte + 100, 7 - place);
                expected[place * BLOCK..(place + 1) * BLOCK].fill(byte);
                log.write_here(&file, (place * BLOCK) as u64, &filled(byte, 1)).unwrap();
            }
            assert!(fs::read(&path).unwrap() == expected);
        }
    }
}

/// Files whose writes or syncs fail, each with the error to expect.
fn faulty(pipe: PipeWriter) -> Vec<(&'static str, File, AlignedBuffer, LogError)> {
    let open = |path: &str| OpenOptions::new().write(true).open(path).unwrap();
    let pipe = OwnedFd::from(pipe);
    rustix::io::ioctl_fionbio(&pipe, true).unwrap();
    let pipe_bytes = 64 * 1024;
    let short = LogError::ShortWrite { wanted: 2 * pipe_bytes, written: pipe_bytes };
    vec![
        ("read only", File::open("/dev/null").unwrap(), filled(1, 1), LogError::Write(EBADF)),
        ("no sync", open("/dev/null"), filled(1, 1), LogError::Sync(EINVAL)),
        ("short write", File::from(pipe), filled(1, 2 * pipe_bytes / BLOCK), short),
    ]
}

#[test]
fn an_error_is_returned_and_latched() {
    for io in paths() {
        let dir = TempDir::new();
        let path = dir.path().join("good");
        zeros(&path, 1);
        let (_reader, pipe) = std::io::pipe().unwrap();
        // A pipe accepts no plain write at an offset.
        let can_fail = |name: &str| *io == IoPath::Uring || name != "short write";
        for (name, file, buffer, error) in faulty(pipe).into_iter().filter(|it| can_fail(it.0)) {
            let mut log = LogIo::on(io, SyncStrategy::Link).unwrap();
            log.submit(Arc::new(file), 0, buffer).unwrap();
            assert_eq!(log.wait().unwrap_err(), error, "{name}");
            let good = Arc::new(direct::open_for_write(&path).unwrap());
            let after = log.submit(good, 0, filled(9, 1));
            assert_eq!(after, Err(LogError::Latched), "{name}: nothing is written after an error");
        }
        let (_reader, pipe) = std::io::pipe().unwrap();
        for (name, file, buffer, error) in
            faulty(pipe).into_iter().filter(|it| it.0 != "short write")
        {
            let mut log = LogIo::on(io, SyncStrategy::Link).unwrap();
            assert_eq!(log.write_here(&file, 0, &buffer), Err(error), "{name}");
            let good = direct::open_for_write(&path).unwrap();
            let after = log.write_here(&good, 0, &filled(9, 1));
            assert_eq!(after, Err(LogError::Latched), "{name}: nothing is written after an error");
        }
        assert!(fs::read(&path).unwrap().iter().all(|byte| *byte == 0));
    }
}

#[test]
fn a_batch_without_room_comes_back_and_can_be_repeated() {
    for io in paths() {
        let dir = TempDir::new();
        let path = dir.path().join("good");
        zeros(&path, 1);
        let full = Arc::new(OpenOptions::new().write(true).open("/dev/full").unwrap());
        let refused = LogError::NoSpace(vec![7; BLOCK]);
        let mut log = LogIo::on(io, SyncStrategy::Link).unwrap();
        log.submit(Arc::clone(&full), 0, filled(7, 1)).unwrap();
        assert_eq!(log.wait().unwrap_err(), refused);
        assert_eq!(log.write_here(&full, 0, &filled(7, 1)), Err(refused));
        log.submit(Arc::new(direct::open_for_write(&path).unwrap()), 0, filled(7, 1)).unwrap();
        log.wait().unwrap();
        assert!(fs::read(&path).unwrap() == vec![7; BLOCK]);
    }
}

#[test]
fn with_dsync_a_lack_of_room_counts_as_a_failed_sync() {
    let (file, error) = (File::open("/dev/null").unwrap(), LogError::Write(ENOSPC));
    assert_eq!(error.clone().or_no_space(&file, &[7], SyncStrategy::Dsync), error);
}

#[test]
fn dropping_a_log_waits_for_its_batch() {
    for io in paths() {
        let dir = TempDir::new();
        let path = dir.path().join("log");
        zeros(&path, 64);
        for round in 1..=20 {
            let file = Arc::new(direct::open_for_write(&path).unwrap());
            let mut log = LogIo::on(io, SyncStrategy::Link).unwrap();
            log.submit(file, 0, filled(round, 64)).unwrap();
            drop(log);
            assert!(fs::read(&path).unwrap().iter().all(|byte| *byte == round), "round {round}");
        }
    }
}

#[test]
#[should_panic(expected = "one batch at a time")]
fn a_second_batch_waits_for_the_first() {
    let io = io_path::current();
    let dir = TempDir::new();
    let path = dir.path().join("log");
    zeros(&path, 2);
    let file = Arc::new(direct::open_for_write(&path).unwrap());
    let mut log = LogIo::on(io, SyncStrategy::Link).unwrap();
    log.submit(Arc::clone(&file), 0, filled(1, 1)).unwrap();
    let _ = log.submit(file, BLOCK as u64, filled(2, 1));
}

/// Writes blocks 0 to 63 one after the other.
async fn write_all(io: &IoPath, path: &Path) {
    let file = Arc::new(direct::open_for_write(path).unwrap());
    let writer = LogWriter::of(LogIo::on(io, SyncStrategy::Link).unwrap()).unwrap();
    let mut buffer = filled(0, 1);
    for place in 0..64_u8 {
        buffer.as_mut_slice().fill(place + 1);
        let offset = u64::from(place) * BLOCK as u64;
        buffer = writer.write(&file, offset, buffer).await.unwrap();
        assert!(!writer.busy());
    }
}

#[test]
fn the_writer_wakes_for_each_batch() {
    for io in paths() {
        let dir = TempDir::new();
        let path = dir.path().join("log");
        zeros(&path, 64);
        let file = path.clone();
        run(move || async move { write_all(io, &file).await }).unwrap();
        let bytes = fs::read(&path).unwrap();
        for (place, block) in bytes.chunks(BLOCK).enumerate() {
            assert!(block.iter().all(|byte| usize::from(*byte) == place + 1), "block {place}");
        }
    }
}

#[test]
fn a_looker_takes_the_result_from_a_waiter_and_the_next_batch_still_comes() {
    for io in paths() {
        let dir = TempDir::new();
        let path = dir.path().join("log");
        zeros(&path, 2);
        let outcome = run(move || async move {
            let file = Arc::new(direct::open_for_write(&path).unwrap());
            let writer =
                Rc::new(LogWriter::of(LogIo::on(io, SyncStrategy::Link).unwrap()).unwrap());
            for round in 0..50_u8 {
                writer.submit(&file, 0, filled(round, 1)).unwrap();
                let waiter = Rc::clone(&writer);
                let (sender, receiver) = std::sync::mpsc::channel();
                rt::spawn_local(async move {
                    sender.send(waiter.settled().await.is_some()).unwrap();
                });
                let mut looked = false;
                while writer.busy() {
                    looked |= writer.look().is_some();
                    rt::yield_now().await;
                }
                let waited = loop {
                    match receiver.try_recv() {
                        Ok(waited) => break waited,
                        Err(_) => rt::sleep(std::time::Duration::from_micros(50)).await,
                    }
                };
                assert!(looked != waited, "exactly one gets the result");
            }
        });
        outcome.unwrap();
    }
}

#[test]
fn a_failed_batch_reaches_the_waiter() {
    for io in paths() {
        let outcome = run(move || async move {
            let read_only = Arc::new(File::open("/dev/null").unwrap());
            let writer = LogWriter::of(LogIo::on(io, SyncStrategy::Link).unwrap()).unwrap();
            let first = writer.write(&read_only, 0, filled(1, 1)).await.map(|_| ());
            let second = writer.write(&read_only, 0, filled(1, 1)).await.map(|_| ());
            (first, second)
        });
        let failed = (Err(LogError::Write(EBADF)), Err(LogError::Latched));
        assert_eq!(outcome.unwrap(), failed);
    }
}

#[test]
fn a_device_without_a_volatile_cache_writes_through() {
    use crate::direct::writes_through;
    assert!(writes_through("write through\n", "0\n"));
    assert!(writes_through("write back\n", "1\n"));
    assert!(!writes_through("write back\n", "0\n"));
}
