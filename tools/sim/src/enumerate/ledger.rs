//! Records what a node has written, batch by batch, and the state that its groups must recover from
//! that. The script keeps this record; the node has no access to it.

use std::collections::BTreeMap;

use shard::effect::LogWrite;
use shard::wal::{LogIdentity, Record, RecordKind};

use crate::base::dice::Digest;
use crate::checkers::observe::for_each_record;

/// A log record, without its payload.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Rec {
    pub(crate) group: u32,
    pub(crate) says: Says,
}

/// The content of a record.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Says {
    /// An entry: term, index, digest of its content, and whether it was written again.
    Entry {
        term: u64,
        index: u64,
        digest: u64,
        again: bool,
    },
    Hard {
        term: u64,
        vote: Option<u64>,
    },
    /// A snapshot up to this entry was installed.
    Restart {
        term: u64,
        index: u64,
    },
    Commit {
        term: u64,
        index: u64,
    },
}

impl Rec {
    /// Reduces a record of the log.
    pub(crate) fn of(record: &Record<'_>) -> Rec {
        let entry = |(term, index): (u64, u64), payload: &[u8], (members, again): (bool, bool)| {
            // Makes the digests of memberships and commands different.
            let digest = Digest::of(payload) ^ u64::from(members);
            Says::Entry { term, index, digest, again }
        };
        let says = match record.kind {
            RecordKind::Entry { term, index, payload } => {
                entry((term, index), payload, (false, false))
            }
            RecordKind::EntryAgain { term, index, payload } => {
                entry((term, index), payload, (false, true))
            }
            RecordKind::Membership { term, index, payload } => {
                entry((term, index), payload, (true, false))
            }
            RecordKind::MembershipAgain { term, index, payload } => {
                entry((term, index), payload, (true, true))
            }
            RecordKind::HardState { term, vote } => Says::Hard { term, vote },
            RecordKind::Commit { term, index } => Says::Commit { term, index },
            RecordKind::Snapshot { term, index, .. } => Says::Restart { term, index },
        };
        Rec { group: record.group.0, says }
    }
}

/// Everything that one group has written.
#[derive(Debug, Clone, Default)]
pub(crate) struct Fold {
    /// Term and vote.
    pub(crate) hard: (u64, Option<u64>),
    /// The last entry of an installed snapshot: term and index.
    pub(crate) base: (u64, u64),
    /// Term and digest by index, including entries that a checkpoint has covered since.
    pub(crate) entries: BTreeMap<u64, (u64, u64)>,
    /// Number of replaced entries, rewritten entries and installed snapshots.
    pub(crate) replaced: u64,
    pub(crate) again: u64,
    pub(crate) taken: u64,
}

impl Fold {
    fn take(&mut self, says: Says) {
        match says {
            Says::Entry { again: true, .. } => self.again += 1,
            Says::Entry { term, index, digest, again: false } => {
                self.replaced += self.entries.split_off(&index).len() as u64;
                self.entries.insert(index, (term, digest));
            }
            Says::Hard { term, vote } => {
                assert!(self.hard.0 <= term, "terms never go back");
                self.hard = (term, vote);
            }
            Says::Commit { .. } => {}
            Says::Restart { term, index } => {
                self.taken += 1;
                let continues = self.entries.get(&index).is_some_and(|(own, _)| *own == term);
                if !continues {
                    let behind = self.entries.split_off(&(index + 1));
                    self.replaced += behind.len() as u64;
                }
                self.base = (term, index);
            }
        }
    }

    /// The last index of the log if a checkpoint covers everything up to `floor`: the end of the
    /// entries that continue it without a gap or an older term.
    pub(crate) fn last_behind(&self, floor: (u64, u64)) -> u64 {
        let mut last = floor;
        for (index, (term, _)) in self.entries.range(floor.1 + 1..) {
            if *index != last.1 + 1 || *term < last.0 {
                break;
            }
            last = (*term, *index);
        }
        last.1
    }

    /// The last index that was written.
    pub(crate) fn last(&self) -> u64 {
        let entries = self.entries.last_key_value().map_or(0, |(index, _)| *index);
        entries.max(self.base.1)
    }
}

/// Everything that a node has written.
#[derive(Debug, Clone, Default)]
pub(crate) struct Ledger {
    /// The records of each durable batch.
    batches: BTreeMap<u64, Vec<Rec>>,
    /// The state of each group after the newest durable batch.
    pub(crate) folds: BTreeMap<u32, Fold>,
    /// The batch in flight.
    pub(crate) flying: Option<(u64, Vec<Rec>)>,
}

impl Ledger {
    /// Records a batch that was submitted.
    pub(crate) fn submitted(&mut self, identity: LogIdentity, write: &LogWrite) {
        assert!(self.flying.is_none(), "one batch is in flight");
        assert_eq!(self.durable() + 1, write.batch.0, "batches have no hole");
        let mut records = Vec::new();
        for_each_record(identity, write, |record| records.push(Rec::of(record)));
        self.flying = Some((write.batch.0, records));
    }

    /// Records that the batch in flight is durable.
    pub(crate) fn landed(&mut self) {
        let (number, records) = self.flying.take().expect("a batch was in flight");
        for rec in &records {
            self.folds.entry(rec.group).or_default().take(rec.says);
        }
        self.batches.insert(number, records);
    }

    /// The newest durable batch.
    pub(crate) fn durable(&self) -> u64 {
        self.batches.last_key_value().map_or(0, |(number, _)| *number)
    }

    /// Records that a process has started, and found the batches before `next`.
    ///
    /// # Errors
    /// If these are not the batches that were written.
    pub(crate) fn reopened(&mut self, next: u64) -> Result<(), String> {
        let durable = self.durable();
        match (&self.flying, next.checked_sub(durable + 1)) {
            (_, Some(0)) => self.flying = None,
            (Some(_), Some(1)) => self.landed(),
            _ => return Err(format!("the log ends before batch {next}; {durable} was durable")),
        }
        Ok(())
    }

    /// Whether these are the records of batches `[first, next)`.
    pub(crate) fn agrees(&self, first: u64, next: u64, records: &[Rec]) -> bool {
        let mut left = records;
        let none = Vec::new();
        for number in first..next {
            let flying = self.flying.as_ref().filter(|(flying, _)| *flying == number);
            let flying = flying.map(|(_, records)| records);
            let known = self.batches.get(&number).or(flying).unwrap_or(&none);
            match left.split_at_checked(known.len()) {
                Some((found, rest)) if found == known => left = rest,
                _ => return false,
            }
        }
        left.is_empty()
    }

    /// The state that a group must recover, with or without the batch in flight.
    pub(crate) fn fold(&self, group: u32, flying: bool) -> Fold {
        let mut fold = self.folds.get(&group).cloned().unwrap_or_default();
        if let (true, Some((_, records))) = (flying, &self.flying) {
            for rec in records.iter().filter(|rec| rec.group == group) {
                fold.take(rec.says);
            }
        }
        fold
    }
}
