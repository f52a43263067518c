//! `inspect wal`: shows the log of each shard.

use clap::Args;
use model::command::{
    ArchivedAppend, ArchivedAppendBatch, ArchivedCommand, ArchivedDedupe, decode,
};
use model::context::{ArchivedAction, ArchivedChange, ArchivedKind};
use model::run::ArchivedAppends;
use shard::wal::format::Batch;
use shard::wal::{Record, RecordKind, inspect};

use super::DataDirFlag;
use super::files::{Files, ShardFiles};
use crate::failure::Failure;
use crate::output;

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
            let outcome = self.show(&shard);
            if verdict.is_err() {
                // The first failure is returned; the others are printed here.
                if let Err(failure) = outcome {
                    failure.exit_code();
                }
            } else {
                verdict = outcome;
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
                decode(payload).map_or_else(|error| format!("unreadable: {error}"), command)
            };
            format!("group {group} entry term {term} index {index} bytes {} {what}", payload.len())
        }
        RecordKind::Membership { term, index, payload }
        | RecordKind::MembershipAgain { term, index, payload } => {
            format!("group {group} members term {term} index {index} bytes {}", payload.len())
        }
        RecordKind::Snapshot { term, index, payload } => {
            format!("group {group} snapshot term {term} index {index} bytes {}", payload.len())
        }
    }
}

fn command(command: &ArchivedCommand) -> String {
    match command {
        ArchivedCommand::Create(c) => format!("create {}", c.session.as_str()),
        ArchivedCommand::Append(append) => describe_append(append),
        ArchivedCommand::Patch(c) => format!("patch {}", c.session.as_str()),
        ArchivedCommand::AppendBatch(batch) => describe_batch(batch),
        ArchivedCommand::MarkArchived(c) => format!("mark {} sessions archived", c.marks.len()),
        ArchivedCommand::Import(c) => format!("import {}", c.session.as_str()),
        ArchivedCommand::MoveTenant(c) => {
            format!("move {} to tenant {}", c.session.as_str(), c.tenant_id)
        }
        ArchivedCommand::SetHidden(c) => {
            let what = if c.hidden { "archive" } else { "unarchive" };
            format!("{what} {}", c.session.as_str())
        }
        ArchivedCommand::Context(change) => describe_change(change),
        ArchivedCommand::NumberedContext(numbered) => describe_change(&numbered.change),
        ArchivedCommand::Close(c) => format!("close {}", c.session.as_str()),
        ArchivedCommand::AppendWith(with) => {
            let mut what = match &with.events {
                ArchivedAppends::One(append) => describe_append(append),
                ArchivedAppends::Batch(batch) => describe_batch(batch),
                ArchivedAppends::Stream(append) => {
                    let (messages, session) = (append.messages.len(), append.session.as_str());
                    format!("append {messages} messages to {session}")
                }
                ArchivedAppends::Lines(lines) => {
                    format!("append {} lines to {}", lines.lines.len(), lines.session.as_str())
                }
            };
            if let Some(run) = with.run.as_ref() {
                what += &format!(" run {}", run.0);
            }
            if with.closes { what + ", then close it" } else { what }
        }
        ArchivedCommand::Delete(c) => format!("delete {} life {}", c.session.as_str(), c.life),
        ArchivedCommand::MarkErased(c) => format!("mark {} sessions erased", c.sessions.len()),
        ArchivedCommand::MarkLives(c) => format!("mark {} sessions archived", c.marks.len()),
        ArchivedCommand::ChangeRun(c) => format!("change run of {}", c.session.as_str()),
        ArchivedCommand::CreateExpiring(c) => format!("create {}", c.create.session.as_str()),
        ArchivedCommand::PatchExpiry(c) => format!("patch {}", c.patch.session.as_str()),
        ArchivedCommand::Expire(c) => format!("expire {}", c.session.as_str()),
        ArchivedCommand::Fork(c) => {
            format!("fork {} from {}", c.create.session.as_str(), c.origin.session.as_str())
        }
        ArchivedCommand::KeepShared(c) => {
            format!("keep {} events of {:?} for forks", c.events.len(), c.session.as_str())
        }
        ArchivedCommand::Divide(c) => format!("divide the group for doubling {}", c.doubling),
        ArchivedCommand::Restore(c) => format!("restore {}", c.session()),
        ArchivedCommand::ImportWith(c) => {
            let origin = c.extras.forked_from.as_ref().map(|origin| origin.session.as_str());
            let origin = origin.map_or_else(String::new, |origin| format!(" from {origin}"));
            format!("import {}{origin}", c.part.session.as_str())
        }
    }
}

fn describe_append(append: &ArchivedAppend) -> String {
    let dedupe = match &append.dedupe {
        ArchivedDedupe::Producer(p) => format!(" producer {} seq {}", p.id, p.seq),
        ArchivedDedupe::Key(key) => format!(" key {key}"),
        ArchivedDedupe::Nothing => String::new(),
    };
    format!("append {}{dedupe}", append.session.as_str())
}

fn describe_batch(batch: &ArchivedAppendBatch) -> String {
    format!("append {} events to {}", batch.events.len(), batch.session.as_str())
}

fn describe_change(change: &ArchivedChange) -> String {
    let kind = match change.kind {
        ArchivedKind::Context => "context",
        ArchivedKind::Conversation => "conversation",
    };
    let what = match change.action {
        ArchivedAction::Put(_) => "put",
        ArchivedAction::SetMetadata(_) => "set metadata of",
        ArchivedAction::Tombstone => "tombstone",
        ArchivedAction::Append(_) => "append to",
        ArchivedAction::Compact(_) => "compact",
    };
    format!("{what} {kind} {}", change.session.as_str())
}
