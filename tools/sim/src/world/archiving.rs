//! The archive in the world: the tasks of the nodes' archivers, the object store and its faults,
//! and the final check that the archive holds every event that it should.

use std::pin::pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use histories::history::{Stored, stored};
use histories::verdict::Kind;
use model::api::{Reply, Unarchived};
use model::config::ArchiveLayout;
use model::health::Cause;
use model::ids::{ArchiveId, Seq, SessionId};
use model::limits::ARCHIVE_OBJECT_EVENTS;
use model::request::Query;
use objects::Objects;
use objects::archiver::reconcile::Peer;
use objects::formats::{chunk, keys};
use objects::ownership::Holder;
use objects::packed::catalog::{Catalog, Tombstones};
use objects::store::{ArchiveError, Layout, Store};
use shard::effect::{DiskOp, Input, Ticket, ToShard};

use crate::base::count::{Fault, Reached};
use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND};
use crate::faults::nemesis::ArchiveFault;
use crate::machines::archiver::{Archiver, Setup, Way};
use crate::machines::node::Caller;
use crate::machines::tasks::{TaskReply, TaskRequest, Tasks, Word};
use crate::options::Archiving;
use crate::world::World;
use crate::world::event::{Event, FaultEnd};

/// The client number of all archivers.
pub(crate) const ARCHIVER: usize = usize::MAX - 1;
/// Microseconds that the archivers may take, after all faults have ended, to copy the rest.
pub(super) const TIMEOUT: u64 = 60 * SECOND;

impl World {
    /// Starts the archiver of a process.
    pub(crate) fn begin_archiving(&mut self, node: usize) {
        let Some(archiving) = self.options.archive.clone() else { return };
        let randoms = Dice::new(self.archive_store.bits(), Concern::Archive);
        // Some starts follow a reboot, after which the node must claim its seat.
        let this = &self.nodes[node];
        let directory = (u64::from(this.incarnation) << 32) + u64::from(this.life / 3) + 1;
        let holder = Holder { node: this.tag.0, directory };
        if let Some(drill) = self.drill.as_ref().filter(|_| node == 0) {
            drill.contest.original.set(Some(holder));
        }
        let setup = Setup {
            holder,
            reconciled: Rc::clone(&self.nodes[node].reconciled),
            is_alone: self.nodes.len() == 1,
            placement: self.placement(node),
            doublings: self.options.doublings,
            interval: archiving.interval,
            is_packed: self.options.is_packed,
            is_switch_due: self.is_switch_due(),
            contest: self.drill.as_ref().map(|drill| Rc::clone(&drill.contest)),
        };
        let Some(process) = &mut self.nodes[node].process else { return };
        if setup.reconciled.memory.get().is_copy {
            process.shards.iter_mut().for_each(|running| running.shard.hold_back());
        }
        let way = Way::new(process.tasks.desk().clone(), randoms);
        process.archiver = Some(Archiver::start(&mut process.tasks, way, setup));
        self.go_on(node);
    }

    /// Starts a shard's archive operation. Any other operation is returned, for the disk.
    pub(crate) fn ask_archive(&mut self, node: usize, shard: u32, op: DiskOp) -> Option<DiskOp> {
        let Some(process) = &mut self.nodes[node].process else { return Some(op) };
        let Some(archiver) = process.archiver.clone() else { return Some(op) };
        match op {
            DiskOp::ArchiveRead(request) => {
                self.counters.reach(Reached::ArchiveRead);
                process.tasks.begin(archiver.read(shard, request));
            }
            DiskOp::ArchiveCompare(request) => {
                process.tasks.begin(archiver.compare(shard, request))
            }
            DiskOp::ArchiveErase(request) => process.tasks.begin(archiver.erase(shard, request)),
            op => return Some(op),
        }
        self.go_on(node);
        None
    }

    /// Delivers the answer to a task's request, if its process still lives.
    pub(crate) fn task(&mut self, (node, life): (usize, u32), number: u64, answer: TaskReply) {
        let (now, until) = (self.now(), self.nodes[node].paused_until);
        if self.nodes[node].life != life {
            return;
        }
        if now < until {
            return self.queue.plan(until, Event::Task { node, life, number, answer });
        }
        let Some(process) = &mut self.nodes[node].process else { return };
        process.tasks.answer(number, answer);
        self.go_on(node);
    }

    /// Handles a request that arrives at the store, even if the process that sent it has ended.
    pub(crate) fn visit_store(
        &mut self,
        (node, life): (usize, u32),
        number: u64,
        asked: crate::machines::archive_store::Asked,
    ) {
        let reply = if self.archive_store.refused_node == Some(node) {
            Err(ArchiveError::Permanent("the archive refuses the node's keys".to_owned()))
        } else {
            self.archive_store.take(asked, &mut self.counters)
        };
        let at = self.now() + self.archive_store.way();
        self.queue.plan(at, Event::Task { node, life, number, answer: TaskReply::Store(reply) });
    }

    /// Runs the tasks of a node as far as they can go, and starts what they request.
    fn go_on(&mut self, node: usize) {
        self.update_contest();
        let clocks = self.nodes[node].clock.now(self.now());
        let Some(process) = &mut self.nodes[node].process else { return };
        let range = process.shards[0].shard.clock_range();
        process.tasks.desk().set_doubts_clock(!range.contains(clocks));
        let (requests, words) = Tasks::go_on(&mut process.tasks, clocks);
        let (now, life) = (self.now(), self.nodes[node].life);
        for (shard, word) in words {
            let input = match word {
                Word::Done(completion) => Input::Disk(completion),
                Word::Evict(order) => Input::Evict(order),
                Word::ArchiveFailing(is_failing) => Input::ArchiveFailing(is_failing),
            };
            self.input(node, shard, input);
        }
        for (number, request) in requests {
            match request {
                TaskRequest::Sleep(micros) => {
                    let at = now + self.nodes[node].clock.lasts(micros);
                    let answer = TaskReply::Slept;
                    self.queue.plan(at, Event::Task { node, life, number, answer });
                }
                TaskRequest::Store(asked) => {
                    let at = now + self.archive_store.way();
                    self.queue.plan(at, Event::Store { node, life, number, asked });
                }
                TaskRequest::Excess => {
                    let answer = TaskReply::Excess(self.excess(node));
                    self.queue.plan(now + 1, Event::Task { node, life, number, answer });
                }
                TaskRequest::Peers => {
                    self.confirm_first_archive(node);
                    let answer = TaskReply::Peers(self.peers_of(node));
                    self.queue.plan(now + MILLI, Event::Task { node, life, number, answer });
                }
                TaskRequest::Shard(shard, request) => {
                    self.next_name += 1;
                    let ticket = Ticket(self.next_name);
                    let caller = Caller { client: ARCHIVER, number };
                    if let Some(process) = &mut self.nodes[node].process {
                        process.tickets.insert(ticket, caller);
                    }
                    self.input(node, shard, Input::Client(ToShard::Request { ticket, request }));
                }
            }
        }
    }

    fn peers_of(&self, node: usize) -> Vec<Peer> {
        let others = self.nodes.iter().enumerate().filter(|(other, _)| *other != node);
        let archivers = others.map(|(_, it)| it.process.as_ref()?.archiver.as_ref());
        archivers.map(|it| it.map(|it| it.as_peer()).unwrap_or_default()).collect()
    }

    /// The operator confirms only the first store. A cluster may have met another one before it.
    fn confirm_first_archive(&self, node: usize) {
        let reconciled = &self.nodes[node].reconciled;
        let is_needed = self.archive_store.is_first() && !self.archive_store.was_trusted;
        if is_needed && reconciled.problem(Cause::ArchiveChanged).is_some() {
            reconciled.confirmed.set(Some(self.first_archive()));
        }
    }

    /// Bytes by which a node's disks exceed their limit. No cluster can know that its very first
    /// archive is the wrong one, so the disks have no limit while such a store is in place.
    fn excess(&mut self, node: usize) -> u64 {
        let bytes: u64 =
            self.nodes[node].disks.iter().map(crate::machines::disk::Disk::file_bytes).sum();
        let most = self.options.archive.as_ref().map_or(u64::MAX, |it| it.disk_bytes_max);
        // As a server does, a full node evicts even below its bound.
        let full = self.shards_of(node).filter(|shard| shard.no_space()).count() as u64;
        let excess = bytes.saturating_sub(most).max(full * self.options.segment_bytes);
        if 0 < excess && !self.archive_store.is_first() {
            if !self.archive_store.was_trusted {
                return 0;
            }
            self.counters.reach(Reached::WrongArchiveAtBound);
        }
        excess
    }

    /// Counts the evictions of a process that ends.
    pub(crate) fn count_evictions(&mut self, node: usize) {
        let Some(process) = &self.nodes[node].process else { return };
        let races = process.archiver.as_ref().map_or(0, |archiver| archiver.races());
        self.counters.reach_times(Reached::DeletedDuringWrite, races);
        for running in &process.shards {
            let facts = running.shard.facts();
            self.counters.reach_times(Reached::EvictedBytes, facts.evicted_bytes);
            self.counters.reach_times(Reached::ErasedBytes, facts.erased_bytes);
            self.counters.reach_times(Reached::ErasurePostponed, facts.erasures_postponed);
            self.counters.reach_times(Reached::EvictionRefused, facts.evictions_refused);
        }
    }

    /// Starts a fault of the store, for a while.
    pub(crate) fn inject_archive_fault(&mut self, fault: ArchiveFault, lasts: u64) {
        let Some(Archiving { keeps_conditions, .. }) = self.options.archive else { return };
        // A store without conditional writes lets late requests overwrite anything, even the
        // archive's id, so it is never exchanged. Nor is a packed archive: its writers check the id
        // once for many puts, and miss a store that leaves and returns between two checks. A drill
        // is about one archive.
        let must_stay = !keeps_conditions || self.options.is_packed || self.options.drill;
        if fault == ArchiveFault::Exchanged && must_stay {
            return;
        }
        match fault {
            ArchiveFault::Unavailable => self.archive_store.is_unavailable = true,
            ArchiveFault::Losses(permille) => self.archive_store.losses = permille,
            ArchiveFault::Slow(micros) => self.archive_store.micros_max = micros,
            ArchiveFault::Exchanged => {
                self.counters.count(Fault::ArchiveExchanged);
                let first = Some(self.first_archive());
                self.archive_store.was_trusted =
                    self.nodes.iter().all(|it| it.reconciled.memory.get().trusted() == first);
                self.archive_store.exchange();
            }
        }
        let end = match fault {
            ArchiveFault::Exchanged => FaultEnd::ArchiveBack,
            _ => FaultEnd::Archive,
        };
        self.queue.plan(self.now() + lasts, Event::FaultEnd(end));
    }

    /// Checks the archive when all faults have ended and no client appends: it must receive the
    /// missing events, and hold each event as clients see it.
    pub(crate) fn audit_archive(&mut self, logs: &[Option<Vec<Stored>>]) {
        let Some(Archiving { keeps_conditions, .. }) = self.options.archive else { return };
        let bound = self.now() + TIMEOUT;
        let mut lacks = Vec::new();
        loop {
            lacks.clear();
            for (session, log) in logs.iter().enumerate() {
                let Some(log) = log else { continue };
                let last = log.len() as u64;
                // Without conditional writes, the last object is only written when it is complete.
                let whole = last / ARCHIVE_OBJECT_EVENTS * ARCHIVE_OBJECT_EVENTS;
                let is_packed = self.first_layout() != Layout::V1;
                let owed = if keeps_conditions || is_packed { last } else { whole };
                let restored = self.restored(session);
                if let Some(seq) = self.diverged_at(session) {
                    if !self.names_both_histories((seq, last), &restored) {
                        lacks.push((session, seq, last));
                    }
                    continue;
                }
                match restored {
                    Ok(events) => {
                        let same = events.iter().zip(log).take_while(|(one, other)| one == other);
                        let same = same.count() as u64;
                        if same < events.len() as u64 {
                            let text = format!(
                                "session {session}: the archive has another event {}",
                                same + 1
                            );
                            return self.findings.add(Kind::ReplicasDiffer, text);
                        }
                        if same < owed {
                            lacks.push((session, same, owed));
                        }
                    }
                    Err(what) => {
                        let text = what + &self.describe_objects(session);
                        return self.findings.add(Kind::ReplicasDiffer, text);
                    }
                }
            }
            if lacks.is_empty() {
                return;
            }
            if bound < self.now() {
                break;
            }
            self.run_until(self.now() + 100 * MILLI);
        }
        let pending = self.describe_pending() + &self.describe_objects(lacks[0].0);
        let text = format!("the archive lacks events (session, has, owed): {lacks:?}{pending}");
        self.findings.add(Kind::NotCaughtUp, text);
    }

    pub(super) fn restored(&self, session: usize) -> Result<Vec<Stored>, String> {
        self.restored_events(&self.ground.names[session])
    }

    /// The events that a restore finds of a session, in whichever layout has more.
    pub(super) fn restored_events(&self, id: &SessionId) -> Result<Vec<Stored>, String> {
        let (bucket, catalog) = (self.archive_store.frozen(), Catalog::default());
        let mut events = Vec::new();
        let read = async {
            catalog.refresh(&bucket).await?;
            let marked = Tombstones::read(&bucket, Some(id)).await?;
            let Some(history) = catalog.session(&bucket, &marked, id).await? else { return Ok(()) };
            while (events.len() as u64) < history.last().0 {
                let next = Seq(events.len() as u64 + 1);
                let lines = history.events(&bucket, next).await?;
                if !lines.iter().any(|line| line.seq == next) {
                    return Err(ArchiveError::BadData(format!("event {next} is missing")));
                }
                let new = lines.iter().filter(|line| next <= line.seq);
                events.extend(new.map(|line| stored(line.seq.0, &line.json)));
            }
            Ok(())
        };
        at_once(read).map_err(|error| format!("session {id}: {error}"))?;
        let in_v1 = self.archived(id)?;
        Ok(if events.len() < in_v1.len() { in_v1 } else { events })
    }

    /// The events of a session in the layout `v1`, from the first one without a gap.
    fn archived(&self, id: &SessionId) -> Result<Vec<Stored>, String> {
        let mut events: Vec<Stored> = Vec::new();
        loop {
            let start = keys::object_start(Seq(events.len() as u64 + 1));
            let key = keys::events(id, start);
            let Some(body) = self.archive_store.first(&key) else { return Ok(events) };
            let lines = chunk::parse(&key, body).map_err(|error| error.to_string())?;
            for line in lines {
                if line.seq.0 != events.len() as u64 + 1 {
                    return Err(format!("object {key} has a hole before event {}", line.seq));
                }
                events.push(stored(line.seq.0, &line.json));
            }
            if !(events.len() as u64).is_multiple_of(ARCHIVE_OBJECT_EVENTS) || events.is_empty() {
                return Ok(events);
            }
        }
    }

    fn describe_objects(&self, session: usize) -> String {
        let folder = keys::packed_folder(&self.ground.names[session]);
        self.archive_store.names_in(&folder).iter().flat_map(|name| ["\n    ", name]).collect()
    }

    /// What the archive lacks according to the shards, for a report.
    fn describe_pending(&mut self) -> String {
        let mut text = String::new();
        for node in 0..self.nodes.len() {
            for _ in 0..self.nodes[node].shards {
                let request = Unarchived { archive: self.first_archive(), limit: 10 };
                let reply = self.ask_one(node, Query::Unarchived(request));
                if let Some(Reply::Unarchived(page)) = reply {
                    let rows = page.rows.iter().map(|row| {
                        (row.row.id.as_str().to_owned(), row.archived_seq, row.elsewhere)
                    });
                    text += &format!("\n    node {node}: {:?}", rows.collect::<Vec<_>>());
                }
            }
        }
        text
    }

    pub(super) fn first_archive(&self) -> ArchiveId {
        let id = at_once(Objects::new(self.archive_store.frozen(), 1).id());
        id.ok().flatten().unwrap_or(ArchiveId(0))
    }

    pub(super) fn first_layout(&self) -> Layout {
        let objects = Objects::new(self.archive_store.frozen(), 1);
        at_once(objects.with_new_layout(ArchiveLayout::V1).layout()).unwrap_or(Layout::V1)
    }
}

/// The result of work that never waits.
pub(super) fn at_once<T>(work: impl Future<Output = T>) -> T {
    match pin!(work).poll(&mut Context::from_waker(Waker::noop())) {
        Poll::Ready(result) => result,
        Poll::Pending => unreachable!("a frozen store answers at once"),
    }
}
