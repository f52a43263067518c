//! A shard over a disk of vectors: every effect is carried out, every completion comes back, and a
//! crash keeps only what was durable.

use std::borrow::Cow;
use std::collections::{BTreeMap, BTreeSet, VecDeque};
use std::ops::Range;

use model::aligned::AlignedBuffer;
use model::api::{Appended, Event, Reply, TailMessage, TailOpen};
use model::command::{Append, Command, Create, Dedupe, Principal, Producer};
use model::creation::CreateSession;
use model::ending::NumberedLife;
use model::error::Code;
use model::ids::{Duration, GroupId, Instant, Micros, Now, Placement, Seq, SessionId, ShardId};
use model::packed::Pack;
use model::request::Request;
use raft::NodeId;

use crate::cluster::Cluster;
use crate::effect::{
    ArchiveCompare, ArchiveRead, Clients, Compared, Completion, Disk, DiskOp, Effect, EraseError,
    EraseStep, Erased, FileName, FromShard, Input, NoPeers, NoSpace, ReadSource, SegmentNumber,
    TailId, Ticket, ToShard, perform,
};
use crate::files::chunk::erase_blocks;
use crate::shard::{Options, Shard};
use crate::start::recovery::{self, Files};
use crate::wal::end;

pub(super) const SEGMENT_BYTES: u64 = 64 * 1024;
/// A server's default.
pub(super) const SCRUB_INTERVAL: Duration = Duration::from_secs(7 * 24 * 3_600);
/// Requests that wait for the archiver. It refuses more.
const ARCHIVER_QUEUE: usize = 300;
const SECTOR_BYTES: usize = 512;

/// What survives a crash, and what is on its way.
#[derive(Debug, Default)]
pub(super) struct FakeDisk {
    pub(super) segments: BTreeMap<SegmentNumber, Vec<u8>>,
    pub(super) files: BTreeMap<FileName, Vec<u8>>,
    /// The copies that the page cache has of some files, which may differ from them.
    pub(super) page_cache: BTreeMap<FileName, Vec<u8>>,
    pub(super) temporary: BTreeMap<FileName, Vec<u8>>,
    pub(super) log_end: Vec<u8>,
    pub(super) segment_bytes: Option<u64>,
    done: VecDeque<Completion>,
    /// Whether new files and segments find room.
    pub(super) full: bool,
    /// Whether only segments find none, and whether the next one is sparse instead.
    pub(super) full_for_segments: bool,
    pub(super) is_next_sparse: bool,
    /// Whether the reserve cannot grow, and its size.
    pub(super) full_for_reserve: bool,
    pub(super) reserved: u64,
    /// The bytes that files and the reserve can take together. Holes and the log take none.
    pub(super) capacity: Option<u64>,
    /// How many of the next log writes find no room.
    pub(super) log_writes_refused: u64,
    /// Whether only chunks and checkpoints find none.
    pub(super) full_for_files: bool,
    /// Whether only checkpoints find none, and how often one was tried.
    pub(super) full_for_checkpoints: bool,
    pub(super) checkpoints_tried: u64,
    /// Whether reads of chunks and of the log fail, and whether those of tables do.
    pub(super) unreadable: bool,
    pub(super) unreadable_tables: bool,
    /// Log writes are held back while set.
    pub(super) hold_log: bool,
    /// The same for the erasure of blocks, the publication of files, reads, and removals.
    pub(super) hold_erasures: bool,
    pub(super) hold_files: bool,
    pub(super) hold_reads: bool,
    pub(super) hold_removals: bool,
    pub(super) hold_compression: bool,
    held: Vec<Completion>,
    /// Packs that were compressed outside the core.
    pub(super) packs_compressed: usize,
    pub(super) log_writes: u64,
    pub(super) reads: u64,
    /// The chunks whose directories erasures have read.
    pub(super) chunks_searched: usize,
    /// The archive that is configured, if it can be reached.
    pub(super) archive: Option<FakeArchive>,
    pub(super) archive_is_away: bool,
    /// What the archiver was asked to forget.
    pub(super) forgets: Vec<(NumberedLife, EraseStep)>,
    /// Sessions that the archive still has in packs.
    pub(super) in_packs: BTreeSet<SessionId>,
}

/// Events as an archive has them.
#[derive(Debug, Clone, Default)]
pub(super) struct FakeArchive {
    pub(super) id: u64,
    pub(super) events: BTreeMap<SessionId, BTreeMap<Seq, Event>>,
}

impl FakeArchive {
    fn read(&self, request: &ArchiveRead) -> Result<Vec<Event>, String> {
        let known = self.events.get(request.life.session()).ok_or("it has no such session")?;
        // No more than an object at a time.
        let last = request.last.0.min((request.first.0 - 1) / 256 * 256 + 256);
        let events: Vec<Event> =
            (request.first.0..=last).map_while(|seq| known.get(&Seq(seq)).cloned()).collect();
        if events.is_empty() { Err("it lacks the event".to_owned()) } else { Ok(events) }
    }

    fn compare(&self, request: &ArchiveCompare) -> Compared {
        let known = self.events.get(request.life.session());
        let has = |event: &Event| known.and_then(|known| known.get(&event.seq)) == Some(event);
        if request.events.iter().all(has) { Compared::Same } else { Compared::Different }
    }
}

impl FakeDisk {
    /// Completes the operations that were held back.
    pub(super) fn release(&mut self) {
        self.done.extend(self.held.drain(..));
    }

    /// Completions that the shard has not got yet.
    pub(super) fn take_done(&mut self) -> Vec<Completion> {
        self.done.drain(..).collect()
    }

    /// Whether any file has a text, packed or not.
    pub(super) fn has_text(&self, text: &str) -> bool {
        let mut files =
            self.files.values().chain(self.segments.values()).chain(self.temporary.values());
        files.any(|file| histories::stored_text::find(file, text).is_some())
    }

    pub(super) fn used_bytes(&self) -> u64 {
        let files = self.files.values().chain(self.temporary.values());
        let sectors = files.flat_map(|file| file.chunks(SECTOR_BYTES));
        let written = sectors.filter(|sector| **sector != [0; SECTOR_BYTES]).count();
        self.reserved + (written * SECTOR_BYTES) as u64
    }

    /// Takes the bytes beyond the capacity from the reserve. Returns whether that had enough.
    fn make_room(&mut self) -> bool {
        let excess = self.capacity.map_or(0, |capacity| self.used_bytes().saturating_sub(capacity));
        let has_enough = excess <= self.reserved;
        self.reserved = self.reserved.saturating_sub(excess);
        has_enough
    }

    /// What a published file holds.
    fn content(&self, file: FileName) -> Result<&[u8], String> {
        let bytes = match file {
            FileName::Segment(number) => self.segments.get(&number),
            _ => self.files.get(&file),
        };
        bytes.map(|bytes| &bytes[..]).ok_or_else(|| format!("{file:?} is missing"))
    }

    /// The process is gone.
    pub(super) fn crash(&mut self) {
        self.temporary.clear();
        self.done.clear();
        self.held.clear();
    }
}

impl Files for FakeDisk {
    type Error = String;

    fn names(&self) -> Result<Vec<FileName>, String> {
        let segments = self.segments.keys().copied().map(FileName::Segment);
        Ok(self.files.keys().copied().chain(segments).collect())
    }

    fn length(&self, file: FileName) -> Result<u64, String> {
        Ok(self.content(file)?.len() as u64)
    }

    fn read(&self, file: FileName, part: Range<u64>) -> Result<Cow<'_, [u8]>, String> {
        let place = |offset| usize::try_from(offset).unwrap_or(usize::MAX);
        let bytes = self.content(file)?.get(place(part.start)..place(part.end));
        bytes.map(Cow::Borrowed).ok_or_else(|| format!("{file:?} is cut short"))
    }

    fn log_end(&self) -> Result<Vec<u8>, String> {
        Ok(self.log_end.clone())
    }

    fn sync_log(&self) -> Result<(), String> {
        Ok(())
    }

    fn remove(&mut self, segments: &[SegmentNumber], others: &[FileName]) -> Result<(), String> {
        self.segments.retain(|number, _| !segments.contains(number));
        self.files.retain(|name, _| !others.contains(name));
        Ok(())
    }

    fn reserve_bytes(&self) -> Result<u64, String> {
        Ok(self.reserved)
    }

    fn damaged(&self, _: FileName, what: &str) -> String {
        what.to_owned()
    }
}

impl Disk for FakeDisk {
    fn submit(&mut self, op: DiskOp) {
        let segment_bytes = self.segment_bytes.unwrap_or(SEGMENT_BYTES);
        let completion = match op {
            DiskOp::LogWrite(write) if 0 < self.log_writes_refused => {
                self.log_writes_refused -= 1;
                Completion::LogRefused(write)
            }
            DiskOp::LogWrite(write) => {
                self.log_writes += 1;
                let segment = self.segments.get_mut(&write.segment).expect("prepared");
                put(segment, write.offset, write.buffer.as_slice());
                assert!(segment.len() as u64 <= segment_bytes, "a segment does not grow");
                if let Some(end) = end::after(&write) {
                    self.log_end = end.as_slice().to_vec();
                }
                let done = Completion::LogDurable { batch: write.batch, buffer: write.buffer };
                if self.hold_log {
                    return self.held.push(done);
                }
                done
            }
            DiskOp::SegmentPrepare { number, recycle, .. } => {
                let old = recycle.map(|old| self.segments.remove(&old).expect("it is there"));
                let is_sparse = std::mem::take(&mut self.is_next_sparse);
                if (self.full || self.full_for_segments) && old.is_none() && !is_sparse {
                    Completion::NoSpace { what: NoSpace::Segment(number) }
                } else {
                    let fresh = || vec![0; usize::try_from(segment_bytes).unwrap()];
                    self.segments.insert(number, old.unwrap_or_else(fresh));
                    Completion::SegmentReady { number, is_sparse }
                }
            }
            DiskOp::Reserve { bytes } => {
                let room = if self.full_for_reserve { self.reserved } else { u64::MAX };
                self.reserved = bytes.min(room);
                self.make_room();
                Completion::Reserved { bytes: self.reserved }
            }
            DiskOp::SegmentRemove { number } => {
                self.segments.remove(&number).expect("it is there");
                return;
            }
            DiskOp::FileWrite { file, offset, buffer } => {
                let is_checkpoint = matches!(file, FileName::Checkpoint(_));
                self.checkpoints_tried += u64::from(is_checkpoint && offset == 0);
                put(self.temporary.entry(file).or_default(), offset, buffer.as_slice());
                if self.full
                    || self.full_for_files
                    || is_checkpoint && self.full_for_checkpoints
                    || !self.make_room()
                {
                    self.temporary.remove(&file);
                    Completion::NoSpace { what: NoSpace::File(file) }
                } else {
                    Completion::FileWritten { file, buffer }
                }
            }
            DiskOp::FilePublish { file } => {
                let bytes = self.temporary.remove(&file).expect("it was written");
                self.files.insert(file, bytes);
                if self.hold_files {
                    return self.held.push(Completion::FilePublished { file });
                }
                Completion::FilePublished { file }
            }
            DiskOp::FileRead { read, file, offset, bytes, source } => {
                self.reads += 1;
                let begin = usize::try_from(offset).unwrap();
                let mut buffer = AlignedBuffer::with_capacity(bytes);
                let content = match file {
                    FileName::Segment(number) => self.segments.get(&number),
                    _ => self.files.get(&file),
                };
                let cached = self.page_cache.get(&file).filter(|_| source == ReadSource::Cache);
                let content = cached.or(content).and_then(|all| all.get(begin..begin + bytes));
                buffer.extend_from_slice(content.unwrap_or_default());
                let is_table = matches!(file, FileName::Table(_));
                let fails = if is_table { self.unreadable_tables } else { self.unreadable };
                let is_lost = fails || content.is_none();
                let result = if is_lost { Err("EIO".to_owned()) } else { Ok(buffer) };
                if self.hold_reads && !is_table {
                    return self.held.push(Completion::FileRead { read, result });
                }
                Completion::FileRead { read, result }
            }
            DiskOp::ArchiveRead(request) => {
                let archive = self.archive.as_ref().filter(|it| it.id == request.archive.0);
                let archive = archive.filter(|_| !self.archive_is_away);
                let result = archive.ok_or("away".to_owned()).and_then(|it| it.read(&request));
                Completion::ArchiveRead { read: request.read, result }
            }
            DiskOp::ArchiveCompare(request) => {
                let archive = self.archive.as_ref().filter(|it| it.id == request.archive.0);
                let archive = archive.filter(|_| !self.archive_is_away);
                let outcome = archive.map_or(Compared::Unavailable, |it| it.compare(&request));
                Completion::ArchiveCompared { number: request.number, outcome }
            }
            DiskOp::Compress(packs) => {
                self.packs_compressed += packs.len();
                let completion = Completion::Compressed(Pack::compress_all(&packs));
                if self.hold_compression {
                    return self.held.push(completion);
                }
                completion
            }
            DiskOp::AwaitRemovals if self.hold_removals => {
                return self.held.push(Completion::RemovalsDone);
            }
            DiskOp::AwaitRemovals => Completion::RemovalsDone,
            DiskOp::EraseBlocks(blocks) => {
                self.chunks_searched += usize::from(matches!(blocks.file, FileName::Chunk(_)));
                let chunk = self.files.get_mut(&blocks.file);
                let erased =
                    chunk.map_or(Ok(Erased::default()), |chunk| erase_blocks(chunk, &blocks));
                let erased = erased.map_err(EraseError::damaged);
                let done = Completion::BlocksErased { file: blocks.file, erased };
                if self.hold_erasures {
                    return self.held.push(done);
                }
                done
            }
            DiskOp::ArchiveErase(request) => {
                let is_request = |it: &&Completion| matches!(it, Completion::ArchiveErased { .. });
                let waiting = self.done.iter().filter(is_request).count();
                let waits = matches!(request.what, EraseStep::All { .. })
                    && self.in_packs.contains(request.life.session());
                let is_done = waiting < ARCHIVER_QUEUE && !self.archive_is_away && !waits;
                self.forgets.push((request.life, request.what));
                Completion::ArchiveErased { number: request.number, is_done }
            }
            DiskOp::FileRemove { file } => {
                self.files.remove(&file);
                self.temporary.remove(&file);
                return;
            }
        };
        self.done.push_back(completion);
    }
}

fn put(file: &mut Vec<u8>, offset: u64, bytes: &[u8]) {
    let begin = usize::try_from(offset).unwrap();
    let end = begin + bytes.len();
    if file.len() < end {
        file.resize(end, 0);
    }
    file[begin..end].copy_from_slice(bytes);
}

/// What clients received.
#[derive(Debug, Default)]
pub(super) struct FakeClients {
    pub(super) replies: BTreeMap<Ticket, Reply>,
    pub(super) tails: BTreeMap<TailId, Vec<TailMessage>>,
}

impl Clients for FakeClients {
    fn answer(&mut self, answer: FromShard) {
        match answer {
            FromShard::Reply { ticket, reply } => {
                let before = self.replies.insert(ticket, reply);
                assert!(before.is_none(), "one reply for each request");
            }
            FromShard::Tail { tail, message } => {
                self.tails.entry(tail).or_default().push(message);
            }
        }
    }
}

#[derive(Debug)]
pub(super) struct World {
    pub(super) shard: Shard,
    pub(super) disk: FakeDisk,
    pub(super) clients: FakeClients,
    pub(super) now: Now,
    pub(super) options: Options,
    /// The most bytes of events that were in memory at the end of a turn.
    pub(super) hot_bytes_peak: u64,
    next: u64,
}

pub(super) fn options(groups: u32, hot_bytes_max: u64) -> Options {
    let cluster = Cluster::alone(NodeId(1 << 32));
    Options {
        segment_bytes: SEGMENT_BYTES,
        log_kept_bytes: 1 << 20,
        scrub_interval: Some(SCRUB_INTERVAL),
        ..Options::new(Placement::new(groups, 1), ShardId(0), 7, 1, hot_bytes_max, cluster)
    }
}

impl World {
    /// A new shard that serves.
    pub(super) fn new(groups: u32, hot_bytes_max: u64) -> World {
        World::of(options(groups, hot_bytes_max))
    }

    pub(super) fn of(options: Options) -> World {
        let disk = FakeDisk { segment_bytes: Some(options.segment_bytes), ..FakeDisk::default() };
        let mut world = World::on(disk, options);
        world.run();
        world
    }

    /// A shard on a disk, before its first turn.
    pub(super) fn on(mut disk: FakeDisk, options: Options) -> World {
        let shard = open(options.clone(), &mut disk).expect("the disk is intact");
        let now =
            Now { monotonic: Instant::from_micros(1_000_000), wall: Micros(1_700_000_000_000_000) };
        let clients = FakeClients::default();
        World { shard, disk, clients, now, options, hot_bytes_peak: 0, next: 1 }
    }

    /// What a new process finds after this one is gone, once it has come to rest.
    pub(super) fn restart(self) -> World {
        let mut world = self.reopen();
        world.run();
        world
    }

    /// The same before its first turn.
    pub(super) fn reopen(self) -> World {
        let World { mut disk, options, .. } = self;
        disk.crash();
        World::on(disk, options)
    }

    /// The digest of the first group.
    pub(super) fn digest(&self) -> u64 {
        self.shard.digest(GroupId(0), &self.disk).unwrap().1
    }

    /// A restart from a checkpoint that has all sessions.
    pub(super) fn restart_from_checkpoint(mut self) -> World {
        self.shard.flush_now();
        self.run();
        self.restart()
    }

    /// Turns until nothing is left to do.
    pub(super) fn run(&mut self) {
        let mut effects = Vec::new();
        for turn in 0.. {
            assert!(turn < 20_000, "a shard comes to rest: {:?}", self.shard.gauges());
            self.shard.settle(self.now, &mut effects);
            self.hot_bytes_peak = self.hot_bytes_peak.max(self.shard.machine.hot_bytes.held);
            let quiet = effects.is_empty();
            for effect in &effects {
                if let Effect::Disk(DiskOp::LogWrite(_)) = effect {
                    let is_batch = |it: &Completion| matches!(it, Completion::LogDurable { .. });
                    assert!(!self.disk.held.iter().any(is_batch), "one batch in flight");
                }
            }
            perform(&mut effects, &mut self.disk, &mut self.clients, &mut NoPeers);
            if quiet && self.disk.done.is_empty() && !self.shard.has_work() {
                return;
            }
            while let Some(done) = self.disk.done.pop_front() {
                self.shard.step(Input::Disk(done), self.now);
            }
        }
    }

    /// Takes so many turns, each with what one operation of the disk came to. Whether nothing is
    /// left to do.
    pub(super) fn run_some(&mut self, steps: usize) -> bool {
        let mut effects = Vec::new();
        for _ in 0..steps {
            self.shard.settle(self.now, &mut effects);
            let quiet = effects.is_empty();
            perform(&mut effects, &mut self.disk, &mut self.clients, &mut NoPeers);
            match self.disk.done.pop_front() {
                Some(done) => self.shard.step(Input::Disk(done), self.now),
                None if quiet && !self.shard.has_work() => return true,
                None => {}
            }
        }
        false
    }

    /// Lets a held batch become durable.
    pub(super) fn release_log(&mut self) {
        self.disk.release();
    }

    pub(super) fn pass(&mut self, micros: u64) {
        self.now.monotonic = self.now.monotonic + Duration::from_micros(micros);
        self.now.wall.0 += micros;
        self.shard.step(Input::Tick, self.now);
        self.run();
    }

    /// Asks without waiting.
    pub(super) fn ask(&mut self, request: impl Into<Request>) -> Ticket {
        let request = request.into();
        let ticket = Ticket(self.next);
        self.next += 1;
        self.shard.step(Input::Client(ToShard::Request { ticket, request }), self.now);
        ticket
    }

    pub(super) fn answer(&mut self, request: impl Into<Request>) -> Reply {
        let ticket = self.ask(request);
        self.run();
        self.clients.replies.remove(&ticket).expect("every request is answered")
    }

    pub(super) fn create(&mut self, name: &str) -> Reply {
        self.answer(create(name))
    }

    pub(super) fn append(&mut self, append: Append) -> Result<Appended, Code> {
        match self.answer(Command::Append(append)) {
            Reply::Appended(appended) => Ok(appended),
            Reply::Refused(refusal) => Err(refusal.code),
            other => panic!("{other:?}"),
        }
    }

    pub(super) fn tail(&mut self, name: &str, cursor: u64) -> TailId {
        self.tail_with(name, cursor, false)
    }

    pub(super) fn tail_with(&mut self, name: &str, cursor: u64, wants_payloads: bool) -> TailId {
        let tail = TailId(self.next);
        self.next += 1;
        let open = TailOpen { session: id(name), cursor: Seq(cursor), wants_payloads };
        self.shard.step(Input::Client(ToShard::Open { tail, what: open.into() }), self.now);
        self.run();
        tail
    }

    /// What a tail received since it was asked last, credited at once until nothing follows.
    pub(super) fn drain(&mut self, tail: TailId) -> Vec<Event> {
        let mut all = Vec::new();
        loop {
            let messages = self.clients.tails.remove(&tail).unwrap_or_default();
            let mut bytes = 0;
            for message in messages {
                if let TailMessage::Events { events, .. } = message {
                    bytes += events.iter().map(|event| event.json_bytes() as u64).sum::<u64>();
                    all.extend(events);
                }
            }
            if bytes == 0 {
                return all;
            }
            self.shard.step(Input::Client(ToShard::Credit { tail, bytes }), self.now);
            self.run();
        }
    }
}

/// Rebuilds a shard from what is durable, as a program does.
pub(super) fn open(options: Options, disk: &mut FakeDisk) -> Result<Shard, String> {
    Ok(recovery::open(options, disk, |_| {})?.0)
}

pub(super) fn id(name: &str) -> SessionId {
    SessionId::new(name).unwrap()
}

/// A session of the service, without title and metadata.
pub(super) fn blank(name: &str) -> Create {
    let (session, creator) = (id(name), Principal::service());
    Create { session, title: None, metadata: "{}".into(), creator, at: 0 }
}

pub(super) fn creation(session: impl Into<CreateSession>) -> Command {
    Command::CreateSession(Box::new(session.into()))
}

pub(super) fn create(name: &str) -> Command {
    creation(blank(name))
}

/// An append whose content is `text`.
pub(super) fn append(name: &str, producer: Option<(&str, u64)>, text: &str) -> Append {
    let mut fingerprint = [0; 16];
    fingerprint[..4].copy_from_slice(&crc32fast::hash(text.as_bytes()).to_le_bytes());
    Append {
        session: id(name),
        fragment: format!(r#""type":"t","payload":{{"text":"{text}"}}"#).into(),
        dedupe: match producer {
            Some((id, seq)) => Dedupe::Producer(Producer { id: id.into(), seq }),
            None => Dedupe::Nothing,
        },
        expected_seq: None,
        fingerprint,
        at: 0,
    }
}
