//! Measures the device with the access pattern of the log: one block written with direct IO into a
//! file of written zeros, with a linked sync, one at a time. The difference to a server's latency
//! is the server's own.

use std::num::{NonZeroU32, NonZeroU64};
use std::os::unix::fs::FileExt;
use std::path::Path;
use std::sync::Arc;
use std::time::{Duration, Instant};
use std::{io, thread};

use model::aligned::AlignedBuffer;
use model::limits::BLOCK_BYTES;
use runtime::{LogIo, SyncStrategy, direct};

use crate::hog::Hogs;
use crate::options::{Common, Disk};
use crate::pace::Schedule;
use crate::report::{Figure, Latencies, Report, Unit};
use crate::request::prose::Prose;
use crate::scenario::{rounds, seconds};
use crate::scratch::Scratch;

/// The size of the test file in blocks, which are written in a cycle.
const FILE_BLOCKS: u64 = 16 * 1024;
const TRANSFER_BYTES: usize = 4 * 1024 * 1024;
/// Writes before the measurement.
const WARMUP_WRITES: usize = 32;

/// A test file and the writer of a log.
#[derive(Debug)]
pub(crate) struct Probe {
    log: LogIo,
    file: Arc<std::fs::File>,
    buffer: Option<AlignedBuffer>,
    next_block: u64,
    /// The directory of the file.
    _scratch: Scratch,
}

impl Probe {
    /// Creates the file in a new directory below `parent`, and fills it with zeros.
    ///
    /// # Errors
    /// If the file cannot be written.
    pub(crate) fn new(parent: &Path) -> Result<Probe, String> {
        let scratch = Scratch::new(parent)?;
        let open = || -> io::Result<(LogIo, std::fs::File)> {
            let path = scratch.path().join("probe");
            let file = direct::create(&path)?;
            direct::fill_with_zeros(&file, FILE_BLOCKS * BLOCK_BYTES as u64)?;
            file.sync_all()?;
            Ok((LogIo::new(SyncStrategy::Link)?, direct::open_for_write(&path)?))
        };
        let (log, file) =
            open().map_err(|error| format!("{} cannot be probed: {error}", parent.display()))?;
        let mut buffer = AlignedBuffer::with_capacity(BLOCK_BYTES);
        buffer.extend_from_slice(&[0xa5; BLOCK_BYTES]);
        let (file, buffer) = (Arc::new(file), Some(buffer));
        let mut probe = Probe { log, file, buffer, next_block: 0, _scratch: scratch };
        for _ in 0..WARMUP_WRITES {
            probe.write()?;
        }
        Ok(probe)
    }

    /// Writes one block durably; returns how long that took.
    ///
    /// # Errors
    /// If it fails. The probe cannot be used afterwards.
    pub(crate) fn write(&mut self) -> Result<Duration, String> {
        let buffer = self.buffer.take().ok_or("an earlier write failed")?;
        let offset = self.next_block * BLOCK_BYTES as u64;
        self.next_block = (self.next_block + 1) % FILE_BLOCKS;
        let start = Instant::now();
        let submitted = self.log.submit(Arc::clone(&self.file), offset, buffer);
        let done = submitted.and_then(|()| self.log.wait());
        let took = start.elapsed();
        self.buffer = Some(done.map_err(|error| error.to_string())?);
        Ok(took)
    }

    /// Writes for at least `time`, and records the latencies.
    ///
    /// # Errors
    /// Those of [`Probe::write`].
    pub(crate) fn measure(
        &mut self,
        time: Duration,
        latencies: &mut Latencies,
    ) -> Result<(), String> {
        let start = Instant::now();
        while start.elapsed() < time {
            latencies.record(self.write()?);
        }
        Ok(())
    }
}

/// Serves an open loop for `time` like a server that does nothing but `write`. Each write covers
/// all requests that are due when it begins, and a latency counts from the time at which its
/// request was due.
///
/// Writes without a pause would not compare with a server's: a device is slower after a pause, and
/// a stall delays every request that falls due meanwhile.
///
/// # Errors
/// Those of `write`.
pub(crate) fn serve_open_loop(
    per_second: NonZeroU32,
    time: Duration,
    latencies: &mut Latencies,
    mut write: impl FnMut() -> Result<(), String>,
) -> Result<(), String> {
    // The kernel would otherwise end each sleep up to 50 microseconds late.
    rustix::thread::set_current_timer_slack(NonZeroU64::new(1))
        .map_err(|error| format!("cannot set the timer's slack: {error}"))?;
    let start = Instant::now();
    let schedule = Schedule { start, per_second, thread: 0, threads: NonZeroU64::MIN };
    let (mut served, requests) = (0, schedule.before(start + time));
    while served < requests {
        thread::sleep(schedule.intended(served).saturating_duration_since(Instant::now()));
        let due = schedule.before(Instant::now()).clamp(served + 1, requests);
        write()?;
        let durable_at = Instant::now();
        (served..due).for_each(|number| latencies.record(durable_at - schedule.intended(number)));
        served = due;
    }
    Ok(())
}

/// The device's bytes a second for large synced writes and for large reads, one at a time.
///
/// # Errors
/// If a file below `parent` cannot be written or read.
pub(crate) fn bandwidth(parent: &Path, time: Duration) -> Result<[f64; 2], String> {
    let scratch = Scratch::new(parent)?;
    let path = scratch.path().join("probe");
    let file_bytes = FILE_BLOCKS * BLOCK_BYTES as u64;
    let mut buffer = AlignedBuffer::with_capacity(TRANSFER_BYTES);
    buffer.extend_from_slice(Prose::of_writer(0).take(TRANSFER_BYTES).as_bytes());

    let rate = |transfer: &mut dyn FnMut(u64) -> io::Result<()>| {
        let start = Instant::now();
        let mut bytes = 0;
        while bytes == 0 || start.elapsed() < time {
            transfer(bytes % file_bytes)?;
            bytes += TRANSFER_BYTES as u64;
        }
        io::Result::Ok(bytes as f64 / start.elapsed().as_secs_f64())
    };
    let mut measure = || {
        let file = direct::create(&path)?;
        direct::fill_with_zeros(&file, file_bytes)?;
        file.sync_all()?;
        let writes = rate(&mut |offset| {
            file.write_all_at(buffer.as_slice(), offset)?;
            file.sync_data()
        })?;

        let file = direct::open_for_read(&path)?;
        let reads = rate(&mut |offset| file.read_exact_at(buffer.as_mut_slice(), offset))?;
        io::Result::Ok([writes, reads])
    };
    measure().map_err(|error| format!("{} cannot be probed: {error}", parent.display()))
}

/// Runs the scenario `disk`.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Disk, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("disk");
    report.set("dir", common.dir.display().to_string());
    report.set("seconds", options.seconds);
    let time = seconds(options.seconds)?;
    let mut probe = Probe::new(&common.dir)?;
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        report.add(&background.name, round(&mut probe, time)?);
        Ok(())
    })?;
    Ok(report.conclude())
}

/// One round of writes.
///
/// # Errors
/// Those of [`Probe::write`].
pub(crate) fn round(probe: &mut Probe, time: Duration) -> Result<Vec<Figure>, String> {
    let mut latencies = Latencies::default();
    let start = Instant::now();
    probe.measure(time, &mut latencies)?;
    let mut figures = vec![per_second("writes", latencies.count(), start.elapsed())];
    figures.extend(latencies.figures(""));
    Ok(figures)
}

/// A rate per second.
#[expect(clippy::cast_precision_loss, reason = "three digits are exact enough")]
pub(crate) fn per_second(name: &str, count: u64, time: Duration) -> Figure {
    Figure::new(name, Unit::PerSecond, count as f64 / time.as_secs_f64())
}

/// The ratios of two distributions at all percentiles that both have.
pub(crate) fn ratios(ours: &Latencies, theirs: &Latencies, name: &str) -> Vec<Figure> {
    let ratio = |percentile: &str| {
        let (ours, theirs) = (ours.percentile(percentile)?, theirs.percentile(percentile)?);
        Some(Figure::new(format!("{percentile} / {name} {percentile}"), Unit::Ratio, ours / theirs))
    };
    ["p50", "p99"].into_iter().filter_map(ratio).collect()
}
