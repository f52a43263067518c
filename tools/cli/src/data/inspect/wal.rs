//! `inspect wal`: shows the log of each shard.

use clap::Args;
use model::command::decode_owned;
use shard::wal::format::Batch;
use shard::wal::{Record, RecordKind, inspect};

use super::DataDirFlag;
use super::files::{Files, ShardFiles};
use crate::base::failure::Failure;
use crate::base::output;

#[derive(Debug, Args)]
pub(crate) struct Wal {
    #[command(flatten)]
    place: DataDirFlag,
    /// Show only this shard.
    #[arg(long, value_name = "NUMBER")]
    shard: Option<u32>,
    /// Show only this segment.
    #[arg(long, value_name = "NUMBER")]
    segment: Option<u64>,
    /// Show every batch.
    #[arg(long)]
    batches: bool,
    /// Show every batch and every record.
    #[arg(long)]
    records: bool,
}

/// The totals of a segment.
#[derive(Debug, Default)]
struct Sums {
    batches: u64,
    first: u64,
    last: u64,
    records: u64,
    bytes: usize,
}

impl Wal {
    /// Shows the logs, and fails if one is damaged.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let files = Files::open(&self.place)?;
        let mut verdict = Ok(());
        for shard in files.shards(self.shard)? {
            match self.show(&shard) {
                outcome if verdict.is_ok() => verdict = outcome,
                // The first failure is returned; the others are printed here.
                Err(failure) => output::report(&failure),
                Ok(()) => {}
            }
        }
        verdict
    }

    fn show(&self, shard: &ShardFiles) -> Result<(), Failure> {
        let identity = shard.identity;
        output::escaped_line(&format!("shard {} log {:016x}", identity.shard.0, identity.log_id))?;
        let images = shard.segments()?;
        for (number, image) in &images {
            if self.segment.is_some_and(|only| only != number.0) {
                continue;
            }
            let mut sums = Sums::default();
            let mut end = "full".to_owned();
            for item in inspect::batches(identity, *number, image) {
                match item {
                    Ok((offset, batch)) => {
                        sums.add(offset, &batch);
                        self.show_batch(number.0, offset, &batch)?;
                    }
                    Err(place) => end = format!("ends at byte {}: {}", place.offset, place.found),
                }
            }
            output::escaped_line(&format!("  segment {} {sums}, {end}", number.0))?;
        }
        let mut records = 0_u64;
        let recovered = shard.recover(&images, &mut |_| records += 1)?;
        let cut = recovered.cut.map_or_else(String::new, |cut| {
            let (segment, offset) = (cut.segment.0, cut.offset);
            format!("; segment {segment} will be truncated at byte {offset}, nothing after it was acknowledged")
        });
        output::escaped_line(&format!(
            "  intact: a start replays {records} records and continues with batch {} in segment {}{cut}",
            recovered.next.batch.0, recovered.next.segment.0
        ))
    }

    fn show_batch(&self, segment: u64, offset: usize, batch: &Batch<'_>) -> Result<(), Failure> {
        if !self.batches && !self.records {
            return Ok(());
        }
        let header = &batch.header;
        output::escaped_line(&format!(
            "    batch {} segment {segment} byte {offset} bytes {} records {} durable {} follows {:016x}",
            header.batch.0, batch.bytes, header.records, header.durable.0, header.previous
        ))?;
        if !self.records {
            return Ok(());
        }
        for record in batch.records() {
            match record {
                Ok(record) => output::escaped_line(&format!("      {}", describe(&record)))?,
                Err(damage) => output::escaped_line(&format!("      unreadable: {damage}"))?,
            }
        }
        Ok(())
    }
}

impl Sums {
    fn add(&mut self, offset: usize, batch: &Batch<'_>) {
        let number = batch.header.batch.0;
        if self.batches == 0 {
            self.first = number;
        }
        self.last = number;
        self.batches += 1;
        self.records += u64::from(batch.header.records);
        self.bytes = offset + batch.bytes;
    }
}

impl std::fmt::Display for Sums {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        if self.batches == 0 {
            return f.write_str("no batches");
        }
        let Sums { batches, first, last, records, bytes } = self;
        write!(f, "{batches} batches {first}..={last}, {records} records, {bytes} bytes")
    }
}

/// A record in one line.
pub(super) fn describe(record: &Record<'_>) -> String {
    let group = record.group.0;
    match record.kind {
        RecordKind::HardState { term, vote } => {
            let vote = vote.map_or_else(|| "none".to_owned(), |node| node.to_string());
            format!("group {group} hard state term {term} vote {vote}")
        }
        RecordKind::Entry { term, index, payload }
        | RecordKind::EntryAgain { term, index, payload } => {
            let what = if payload.is_empty() {
                "nothing (a new leader)".to_owned()
            } else {
                decode_owned(payload)
                    .map_or_else(|error| format!("unreadable: {error}"), |it| it.to_string())
            };
            format!("group {group} entry term {term} index {index} bytes {} {what}", payload.len())
        }
        RecordKind::Membership { term, index, payload }
        | RecordKind::MembershipAgain { term, index, payload } => {
            format!("group {group} members term {term} index {index} bytes {}", payload.len())
        }
        RecordKind::Commit { term, index } => {
            format!("group {group} commit term {term} index {index}")
        }
        RecordKind::Snapshot { term, index, payload } => {
            format!("group {group} snapshot term {term} index {index} bytes {}", payload.len())
        }
    }
}
