//! After all other audits, the archive or a single node returns to a moment in the middle of the
//! run. That loses events, which the other audits must never excuse.

use histories::history::Stored;
use histories::verdict::Kind;
use model::api::Reply;
use model::command::{Append, Dedupe};
use model::error::Code;
use model::health::Cause;
use model::ids::SessionId;
use model::redaction::Ranges;
use model::request::Query;
use objects::Objects;
use objects::formats::keys;
use objects::store::{Layout, Store};

use crate::base::count::{Fault, Reached};
use crate::base::marks::MARK;
use crate::base::queue::{MILLI, SECOND, Time};
use crate::machines::archive_store::Snapshot;
use crate::machines::disk::End;
use crate::machines::node::NodeCopy;
use crate::world::World;
use crate::world::archiving::{TIMEOUT, at_once};

pub(in crate::world) enum Past {
    Archive(Snapshot, Layout),
    Node(NodeCopy),
}

impl World {
    /// Runs until some time before `end`, and keeps what will return.
    pub(in crate::world) fn keep_past(&mut self, end: u64) -> Option<Past> {
        self.options.archive.as_ref().filter(|_| self.options.rollback)?;
        let permille = 300 + self.archive_store.bits() % 700;
        self.run_until(Time(end * permille / 1_000).max(self.now()));
        if self.nodes.len() == 1 {
            self.copy_disk(0, true);
            return self.nodes[0].copy.take().map(Past::Node);
        }
        Some(Past::Archive(self.archive_store.snapshot(), self.first_layout()))
    }

    pub(in crate::world) fn audit_rollback(&mut self, past: Option<Past>) {
        let has_one_history =
            self.counters.faults(Fault::ArchiveExchanged) == 0 && self.drill.is_none();
        match past.filter(|_| has_one_history && self.findings.is_empty()) {
            Some(Past::Archive(snapshot, layout))
                if layout == self.first_layout() && snapshot.contains_key(keys::ARCHIVE) =>
            {
                self.audit_older_archive(snapshot);
            }
            Some(Past::Node(copy)) => self.audit_older_node(copy),
            Some(Past::Archive(..)) | None => {}
        }
    }

    /// Each node whose counter went back must report that. When no node reports it any more, the
    /// archive has no erased text, and lacks only evicted events, whose loss is reported.
    fn audit_older_archive(&mut self, snapshot: Snapshot) {
        // The counters come to cover the last writes.
        self.run_until(self.now() + 2 * SECOND);
        let before = self.archived_logs();
        let was_erased = self.archive_store.objects_with(MARK).is_empty();
        let mut unaware: Vec<usize> = (0..self.nodes.len()).collect();
        unaware.retain(|node| {
            let key = format!("{}{}.json", keys::COUNTERS, self.nodes[*node].tag.0);
            self.nodes[*node].is_up()
                && self.archive_store.first(&key) != snapshot.get(&key).map(|it| &it.0)
        });
        // Otherwise some sessions may have to wait for a sample.
        let do_all_notice = unaware.len() == self.nodes.len();
        self.counters.count(Fault::ArchiveRolledBack);
        self.archive_store.roll_back(snapshot);
        let processes = self.nodes.iter().filter_map(|node| node.process.as_ref());
        processes.filter_map(|it| it.archiver.as_ref()).for_each(|it| it.forget_promises());
        let bound = self.now() + TIMEOUT;
        while !unaware.is_empty() && self.now() < bound {
            self.run_until(self.now() + 50 * MILLI);
            unaware.retain(|it| {
                self.nodes[*it].reconciled.problem(Cause::ArchiveIncomplete).is_none()
            });
        }
        // The counter is up to date again, so only the node's memory keeps the repair going.
        if !self.nodes[0].scarred {
            self.end(0, End::PowerCut, Some(100 * MILLI));
        }
        while self.problem(Cause::ArchiveIncomplete).is_some() && self.now() < bound {
            self.run_until(self.now() + 100 * MILLI);
        }
        if bound <= self.now() {
            let text =
                format!("unaware: {unaware:?}; {:?}", self.problem(Cause::ArchiveIncomplete));
            return self.findings.add(Kind::NotCaughtUp, format!("after a rollback: {text}"));
        }
        while let Some((kind, text)) = self.unreported_fault(&before, was_erased) {
            if do_all_notice || bound < self.now() {
                return self.findings.add(kind, format!("after a rollback: {text}"));
            }
            self.run_until(self.now() + SECOND);
        }
        if self.problem(Cause::ArchiveEventsLost).is_some() {
            self.counters.reach(Reached::ArchiveLossReported);
        }
    }

    fn unreported_fault(&self, before: &[Vec<Stored>], was_erased: bool) -> Option<(Kind, String)> {
        let objects = self.archive_store.objects_with(MARK);
        if was_erased && !objects.is_empty() {
            return Some((Kind::NotErased, format!("the archive has {objects:?}")));
        }
        let is_reported = |id: &SessionId| {
            self.nodes.iter().map(|node| &node.reconciled).any(|it| {
                it.problem(Cause::ArchiveEventsLost).is_some() && it.evicted.borrow().contains(id)
            })
        };
        before.iter().zip(&self.ground.names).enumerate().find_map(|(session, (events, id))| {
            let now = self.restored(session);
            let is_whole = now.as_ref().is_ok_and(|now| now.starts_with(events));
            let text = format!("{id} has {:?} of {} events", now.map(|it| it.len()), events.len());
            (!is_whole && !is_reported(id)).then_some((Kind::Lost, text))
        })
    }

    fn problem(&self, cause: Cause) -> Option<String> {
        self.nodes.iter().filter(|it| it.is_up()).find_map(|it| it.reconciled.problem(cause))
    }

    /// The events that a restore finds of each ordinary session.
    fn archived_logs(&self) -> Vec<Vec<Stored>> {
        (0..self.ground.names.len()).map(|it| self.restored(it).unwrap_or_default()).collect()
    }

    /// From its first moment, the node gives no archived seq away and serves nothing erased.
    fn audit_older_node(&mut self, copy: NodeCopy) {
        let archived = self.archived_logs();
        // The node's log loses committed entries on purpose, and its tails are told so.
        let histories = self.ground.histories.clone();
        let of_raft = std::mem::take(&mut self.checker.findings);
        self.end(0, End::PowerCut, None);
        self.restore(0, copy);
        self.nodes[0].is_copy = false;
        self.nodes[0].reconciled.memory.update(|mut memory| {
            memory.is_copy = true;
            memory
        });
        self.start(0);
        let (bound, mut serves) = (self.now() + TIMEOUT, false);
        while !serves && self.now() < bound {
            serves = match self.ask_one(0, Query::Session(self.ground.names[0].clone())) {
                Some(Reply::Refused(refusal)) => refusal.code == Code::SessionNotFound,
                reply => matches!(reply, Some(Reply::Session(_))),
            };
            self.probe_erased();
            self.probe_seqs(&archived, serves);
            self.run_until(self.now() + 100 * MILLI);
        }
        if !serves {
            let text = format!("a restored node: {:?}", self.problem(Cause::BehindArchive));
            self.findings.add(Kind::NotCaughtUp, text);
        }
        (self.checker.findings, self.ground.histories) = (of_raft, histories);
    }

    fn probe_seqs(&mut self, archived: &[Vec<Stored>], serves: bool) {
        for (session, events) in self.ground.names.clone().into_iter().zip(archived) {
            let append = Append {
                session,
                fragment: r#""type":"probe","payload":{}"#.to_owned().into(),
                dedupe: Dedupe::Nothing,
                expected_seq: None,
                fingerprint: [0; 16],
                at: 0,
            };
            match self.ask_one(0, append) {
                Some(Reply::Appended(it)) if it.seq.0 <= events.len() as u64 => {
                    self.findings
                        .add(Kind::Changed, format!("a restored node reuses seq {}", it.seq));
                }
                Some(Reply::Refused(it)) if serves && it.code == Code::ArchiveReadUnavailable => {
                    self.counters.reach(Reached::HeldBehindArchive);
                }
                _ => {}
            }
        }
    }

    fn probe_erased(&mut self) {
        let (deleted, redacted) = {
            let store = Objects::new(self.archive_store.frozen(), 1);
            let deleted = at_once(store.all_deletions(None)).expect("no object rots").0;
            (deleted, at_once(store.all_redactions(None)).expect("no object rots").0)
        };
        let deleted = deleted.into_iter().map(|mark| (mark.incarnation, None));
        for (life, text) in
            deleted.chain(redacted.into_iter().map(|it| (it.incarnation, Some(it.redaction))))
        {
            let (id, archive) = (life.session().clone(), self.first_archive());
            let Some(Reply::Session(row)) =
                self.ask_one(0, life.life.ask(Query::Session(id.clone())))
            else {
                continue;
            };
            let Some(Reply::Unarchived(page)) = self.ask_one(0, Query::Record(archive, id)) else {
                continue;
            };
            let shown =
                text.map(|it| Ranges::of(it.from, it.to.min(row.last_seq)).without(&row.redacted));
            if page.rows[0].generation == life.generation && shown.is_none_or(|it| !it.is_empty()) {
                self.findings.add(Kind::NotErased, format!("a restored node serves {life:?}"));
            }
        }
    }
}
