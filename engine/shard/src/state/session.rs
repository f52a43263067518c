//! One session: its state, the order of checks on an append, and where its events are stored.
//!
//! ```text
//!  seq      1 ............................ hot_first ............. last_seq
//!           |-- in an archive or in chunks -|------ in memory -----|
//!              `extents`, one per range          `hot`
//! ```

use model::api::{Appended, Gap, GapReason, SessionRow};
use model::command::Principal;
use model::command::view::{DedupeRef, EventView, With};
use model::context::Kind;
use model::error::{Code, Refusal};
use model::fence::{Creators, Fence};
use model::fork::ForkOrigin;
use model::ids::{ArchiveId, GroupId, Micros, Seq, SessionId};
use model::limits::shares::Holder;
use model::limits::{
    IDEMPOTENCY_KEYS_PER_SESSION, PRODUCERS_PER_SESSION, RECORD_BYTES_MAX,
    REMEMBERED_BYTES_PER_SESSION,
};
use model::packed::FragmentRef;
use model::redaction::ANY_CONTENT;
use model::run::RunId;

use crate::base::allocation::{allocated_for, reserve_one};
use crate::base::codec::COUNTER_MAX;
use crate::effect::TailId;
use crate::state::context::Context;
use crate::state::extras::Extras;
use crate::state::hot::Hot;

/// No block is longer, so a damaged length causes no larger read.
pub(crate) const BLOCK_FRAME_BYTES_MAX: usize = 2 * RECORD_BYTES_MAX;

/// A session of this shard.
#[derive(Debug)]
pub struct Session {
    /// The Raft group that holds it.
    pub group: GroupId,
    pub title: Option<Box<str>>,
    /// A JSON object as text; empty for `{}`, which is what most sessions have.
    pub(crate) metadata: Box<str>,
    /// The principal that created it; `None` for [`Principal::service`].
    pub(crate) creator: Option<Box<Principal>>,
    /// When it was created.
    pub created_at: Micros,
    /// When title, metadata or visibility last changed.
    pub updated_at: Micros,
    /// The newest event's time. The next event's time is not earlier.
    pub last_at: Micros,
    /// Counts changes of title and metadata, from 1.
    pub version: u64,
    /// Whether lists hide it.
    pub hidden: bool,
    /// Whether it takes no more events.
    pub closed: bool,
    /// The number of this life of its id; see [`model::ending`]. 0 for the first one, if it began
    /// before the group numbered them.
    pub life: u64,
    /// The `seq` of the newest event.
    pub last_seq: Seq,
    /// The archive has all events up to this `seq`.
    pub archived_seq: Seq,
    /// The latest append of each producer.
    pub producers: DedupeTable,
    /// Idempotency keys of appends without a producer.
    pub keys: DedupeTable,
    /// Events in memory, `[hot_first, last_seq]`.
    pub(crate) hot: Option<Box<Hot>>,
    /// Where the earlier events are, in seq order.
    pub extents: Vec<Extent>,
    /// Tails that follow the session on this node.
    pub(crate) tails: Vec<TailId>,
    /// Whether one of them wants more than payloads. They then share the JSON of each new event.
    pub(crate) has_json_tail: bool,
    /// It is dirty at least until so many flushes of records have begun. Spares a change a search.
    /// Nothing else keeps a new session in memory until its flush.
    pub(crate) dirty_until: u64,
    /// Whether a request has used it since the search for idle sessions last came by.
    pub(crate) is_used: bool,
    /// Set on the first session of a tree of forks, if some of them may be only on disk.
    pub(crate) lacks_forks: bool,
    /// Whether the tables name it as one that the archive may lack.
    pub(crate) is_filed_unarchived: bool,
    /// Tells it apart from all other sessions that this process has had in memory. It rises with
    /// their order.
    pub(crate) born: u64,
    /// Bytes counted for it in the budget for sessions, without its fixed part.
    pub(crate) counted_bytes: u64,
    /// To whom its bytes are charged.
    pub(crate) holder: Holder,
    /// Fields that few sessions need.
    pub(crate) extras: Option<Box<Extras>>,
}

/// Where a range of a session's events is stored. It goes from `first` to the next extent, or to
/// the events in memory. It is a block of a sealed chunk, or an archive if the events have left the
/// disk.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Extent {
    /// The first event's seq.
    pub first: Seq,
    /// The chunk; 0 for an archive.
    pub chunk: u64,
    /// Offset of the block in the chunk's file; for an archive, the archive's id.
    pub offset: u64,
    /// The block's length; 0 for an archive.
    pub bytes: u32,
}

impl Extent {
    /// An extent of events that only an archive holds.
    pub fn in_archive(first: Seq, archive: ArchiveId) -> Extent {
        Extent { first, chunk: 0, offset: archive.0, bytes: 0 }
    }

    /// The archive, if only that holds the events.
    pub fn archive(&self) -> Option<ArchiveId> {
        (self.chunk == 0).then_some(ArchiveId(self.offset))
    }

    /// Whether a reader can compute the end of the block, and allocate its length.
    pub(crate) fn is_possible(&self) -> bool {
        (1..=COUNTER_MAX).contains(&self.first.0)
            && self.bytes as usize <= BLOCK_FRAME_BYTES_MAX
            && (self.archive().is_some() || self.offset <= COUNTER_MAX)
    }

    /// In a snapshot's list of archived ranges, marks where events that the nodes hold begin. No
    /// archive has the id 0.
    fn on_nodes(first: Seq) -> Extent {
        Extent::in_archive(first, ArchiveId(0))
    }

    /// Appends an extent. Adjacent ranges in one archive become one.
    pub(crate) fn push_to(self, extents: &mut Vec<Extent>) {
        let before = extents.last().and_then(Extent::archive);
        if before.is_none() || before != self.archive() {
            reserve_one(extents);
            extents.push(self);
        }
    }
}

/// The outcome of an append.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Decision {
    /// A new event with this seq.
    Append(Seq),
    /// A duplicate: the event exists already, at this seq.
    Deduped(Seq),
}

/// An append as the session checks it.
#[derive(Debug, Clone, Copy)]
pub struct Attempt<'a> {
    /// The `last_seq` that the client requires.
    pub expected_seq: Option<u64>,
    /// How a retry is recognized.
    pub dedupe: DedupeRef<'a>,
    /// The epoch of the producer; 0 if it has none.
    pub epoch: u64,
    /// Digest of the content.
    pub fingerprint: [u8; 16],
    /// The run that it belongs to.
    pub run: Option<RunId>,
}

impl<'a> Attempt<'a> {
    pub(crate) fn of(event: &EventView<'a>, expected_seq: Option<u64>, with: With) -> Attempt<'a> {
        let (dedupe, fingerprint) = (event.dedupe, event.fingerprint);
        Attempt { expected_seq, dedupe, epoch: with.epoch, fingerprint, run: with.run }
    }
}

impl Session {
    /// A session without events.
    pub fn new(group: GroupId, created_at: Micros) -> Session {
        Session {
            group,
            title: None,
            metadata: "".into(),
            creator: None,
            created_at,
            updated_at: created_at,
            last_at: created_at,
            version: 1,
            hidden: false,
            closed: false,
            life: 0,
            last_seq: Seq(0),
            archived_seq: Seq(0),
            producers: DedupeTable::new(PRODUCERS_PER_SESSION),
            keys: DedupeTable::new(IDEMPOTENCY_KEYS_PER_SESSION),
            hot: None,
            extents: Vec::new(),
            tails: Vec::new(),
            has_json_tail: false,
            dirty_until: 0,
            is_used: false,
            lacks_forks: false,
            is_filed_unarchived: false,
            born: 0,
            counted_bytes: 0,
            holder: Holder::default(),
            extras: None,
        }
    }

    /// The fields that few sessions need, to change them.
    pub(crate) fn extras_mut(&mut self) -> &mut Extras {
        self.extras.get_or_insert_default()
    }

    /// Whether its history is still being imported.
    pub fn is_importing(&self) -> bool {
        self.extras.as_ref().is_some_and(|extras| extras.importing)
    }

    /// See [`model::fork::is_unfinished_copy`].
    pub(crate) fn is_unfinished_copy(&self) -> bool {
        self.is_importing() && {
            let expiry = self.expiry().map(|expiry| expiry.rule);
            let (origin, stream) = (self.forked_from(), self.stream_settings());
            model::fork::is_unfinished_copy(self.last_seq, expiry, origin, stream)
        }
    }

    /// The metadata as a JSON object.
    pub fn metadata(&self) -> &str {
        if self.metadata.is_empty() { "{}" } else { &self.metadata }
    }

    /// Replaces the metadata.
    pub fn set_metadata(&mut self, object: &str) {
        self.metadata = if object == "{}" { "".into() } else { object.into() };
    }

    /// The state beside its log if it is a context or a conversation.
    pub(crate) fn context(&self) -> Option<&Context> {
        self.extras.as_ref()?.context.as_deref()
    }

    /// The same, to change it.
    pub(crate) fn context_mut(&mut self) -> Option<&mut Context> {
        self.extras.as_mut()?.context.as_deref_mut()
    }

    pub(crate) fn set_context(&mut self, context: Context) {
        self.extras_mut().context = Some(Box::new(context));
    }

    /// The older API that it belongs to, if any.
    pub(crate) fn kind(&self) -> Option<Kind> {
        self.context().map(|context| context.kind)
    }

    /// Bytes of title and metadata, which make up most of a large row.
    pub fn text_bytes(&self) -> usize {
        self.metadata.len() + self.title.as_ref().map_or(0, |title| title.len())
    }

    /// The principal that created it.
    pub fn creator(&self) -> Principal {
        self.creator.as_deref().cloned().unwrap_or_else(Principal::service)
    }

    /// Whether it belongs to a tenant.
    pub(crate) fn is_of(&self, tenant: &str) -> bool {
        match &self.creator {
            Some(creator) => *creator.tenant_id == *tenant,
            None => tenant == Principal::SERVICE,
        }
    }

    /// Checks that a client's fence includes the session.
    ///
    /// # Errors
    /// `ForbiddenTenant` or `ForbiddenSession`.
    pub fn admits(&self, fence: &Fence) -> Result<(), Code> {
        match self.creator.as_deref() {
            Some(creator) => fence.admits(creator),
            None => fence.admits(&Principal::service()),
        }
    }

    /// Sets the principal that created it.
    pub fn set_creator(&mut self, creator: Principal) {
        self.creator = (!creator.is_default()).then(|| Box::new(creator));
    }

    /// Whether one of these principals made it.
    pub(crate) fn is_made_by(&self, creators: &Creators) -> bool {
        match self.creator.as_deref() {
            Some(creator) => creators.has(creator),
            None => creators.has(&Principal::service()),
        }
    }

    /// The row clients see.
    pub fn row(&self, id: &str) -> SessionRow {
        SessionRow {
            id: SessionId::new(id).expect("a stored id is not empty"),
            title: self.title.clone(),
            metadata: self.metadata().into(),
            creator: self.creator(),
            last_seq: self.last_seq,
            created_at: self.created_at,
            updated_at: self.updated_at,
            version: self.version,
            hidden: self.hidden,
            last_event_at: (Seq(0) < self.last_seq).then_some(self.last_at),
            closed: self.closed,
            importing: self.is_importing(),
            expires_at: self.expires_at(),
            ttl_seconds: self.ttl_seconds(),
            run: self.active_run().map(|run| Box::new(run.record())),
            forked_from: self.forked_from().cloned().map(Box::new),
            stream: self.stream_settings().cloned().map(Box::new),
            redacted: self.redacted().clone(),
            is_damaged: false,
        }
    }

    /// Where it begins, if it is a fork.
    pub(crate) fn forked_from(&self) -> Option<&ForkOrigin> {
        self.extras.as_ref()?.forked_from.as_ref()
    }

    /// Decides about an append without changing anything: first `expected_seq`, then the entry of
    /// the producer or key, then whether the session is closed, then whether its run is active,
    /// then the next seq.
    ///
    /// # Errors
    /// The conflict, as the public API defines it.
    pub fn decide(&self, attempt: &Attempt<'_>) -> Result<Decision, Refusal> {
        let decision = self.decide_open(attempt)?;
        if matches!(decision, Decision::Append(_)) {
            self.takes_events(attempt.run)?;
        }
        Ok(decision)
    }

    /// Checks whether new events may be appended, in a run if one is named.
    ///
    /// # Errors
    /// `SessionClosed` or `RunEnded`.
    pub(crate) fn takes_events(&self, run: Option<RunId>) -> Result<(), Code> {
        let is_over =
            |run| self.active_run().is_none_or(|active| active.id != run || active.is_restored());
        match run {
            _ if self.closed => Err(Code::SessionClosed),
            Some(run) if is_over(run) => Err(Code::RunEnded),
            _ => Ok(()),
        }
    }

    /// The same for a session and a run that take events.
    fn decide_open(&self, attempt: &Attempt<'_>) -> Result<Decision, Refusal> {
        if let Some(expected) = attempt.expected_seq
            && expected != self.last_seq.0
        {
            return Err(Refusal::expected_seq(expected, self.last_seq.0));
        }
        match attempt.dedupe {
            DedupeRef::Producer(id, seq) => {
                let known = self.producers_of(attempt.run).and_then(|producers| producers.get(id));
                // The runs of a session fence off their workers by themselves.
                let epoch = if attempt.run.is_none() { self.epoch_of(id) } else { attempt.epoch };
                if attempt.epoch < epoch {
                    return Err(Refusal::producer_fenced(id, epoch));
                }
                let known = known.filter(|_| attempt.epoch == epoch);
                self.decide_producer((id, known), seq, attempt.fingerprint)
            }
            DedupeRef::Key(key) => match self.keys.get(key) {
                Some(known) if known.admits(attempt.fingerprint) => {
                    Ok(Decision::Deduped(known.seq))
                }
                Some(_) => Err(Code::IdempotencyConflict.into()),
                None => Ok(Decision::Append(self.last_seq.next())),
            },
            DedupeRef::Nothing => Ok(Decision::Append(self.last_seq.next())),
        }
    }

    /// The latest append of each producer, outside runs or in one. `None` for a run that the
    /// session does not remember.
    pub(crate) fn producers_of(&self, run: Option<RunId>) -> Option<&DedupeTable> {
        match run {
            None => Some(&self.producers),
            Some(run) => self.run(run).map(|run| &run.producers),
        }
    }

    /// The same for their latest batches.
    pub(crate) fn batches_of(&self, run: Option<RunId>) -> Option<&DedupeTable> {
        match run {
            None => self.extras.as_ref().map(|extras| &extras.batches),
            Some(run) => self.run(run).map(|run| &run.batches),
        }
    }

    /// Remembers a producer's latest batch.
    pub(crate) fn note_batch(&mut self, run: Option<RunId>, producer: &str, entry: DedupeEntry) {
        let batches = match run {
            None => &mut self.extras_mut().batches,
            Some(run) => &mut self.run_mut(run).expect("it took the batch").batches,
        };
        batches.set(producer, entry);
    }

    fn decide_producer(
        &self,
        (id, known): (&str, Option<DedupeEntry>),
        seq: u64,
        fingerprint: [u8; 16],
    ) -> Result<Decision, Refusal> {
        assert!(1 <= seq, "a producer seq of 0 is refused");
        let Some(known) = known else {
            return Ok(Decision::Append(self.last_seq.next()));
        };
        if seq == known.counter {
            return if known.admits(fingerprint) {
                Ok(Decision::Deduped(known.seq))
            } else {
                Err(Code::ProducerReplayConflict.into())
            };
        }
        let expected = known.counter.saturating_add(1);
        if seq == expected {
            Ok(Decision::Append(self.last_seq.next()))
        } else {
            Err(Refusal::producer_seq(id, expected, seq))
        }
    }

    /// A copy without the tables that recognize retries.
    #[cfg(feature = "sabotage")]
    pub(crate) fn without_memory(&self) -> Session {
        let mut bare = Session::new(self.group, self.created_at);
        bare.copy_row(self);
        let Session { last_at, last_seq, archived_seq, closed, life, .. } = *self;
        Session { last_at, last_seq, archived_seq, closed, life, ..bare }
    }

    /// Appends the event that [`Self::decide`] accepted.
    pub fn push(&mut self, attempt: &Attempt<'_>, at: Micros, fragment: FragmentRef<'_>) {
        let seq = self.last_seq.next();
        assert!(self.last_at <= at, "time does not run backward within a session");
        self.last_at = at;
        self.push_fragment(fragment, at);
        let memory = |counter| DedupeEntry { counter, seq, fingerprint: attempt.fingerprint };
        match attempt.dedupe {
            DedupeRef::Producer(id, counter) => match attempt.run {
                None => {
                    self.producers.set(id, memory(counter));
                    self.note_epoch(id, attempt.epoch);
                }
                Some(run) => {
                    let run = self.run_mut(run).expect("it takes the event");
                    run.producers.set(id, memory(counter));
                }
            },
            DedupeRef::Key(key) => self.keys.set(key, memory(0)),
            DedupeRef::Nothing => {}
        }
    }

    /// Appends an event that no retry can repeat.
    pub(crate) fn push_unnamed(&mut self, at: Micros, fragment: &str) {
        let (dedupe, fingerprint) = (DedupeRef::Nothing, [0; 16]);
        let attempt = Attempt { expected_seq: None, dedupe, epoch: 0, fingerprint, run: None };
        self.push(&attempt, at, fragment.into());
    }

    /// The reply to an append that was accepted or deduplicated.
    pub fn appended(&self, seq: Seq, deduped: bool) -> Appended {
        assert!(seq <= self.last_seq);
        Appended { seq, last_seq: self.last_seq, deduped, archived_seq: self.archived_seq }
    }

    /// The gap that a reader must know of if events after its cursor are missing.
    pub fn gap(&self, cursor: Seq) -> Option<Gap> {
        let stored = self.extents.first().map_or(self.hot_first(), |extent| extent.first);
        let earliest = if stored == self.shared_seq().next() { Seq(1) } else { stored };
        let (reason, next) = if self.last_seq < cursor {
            (GapReason::ResumeInvalidated, self.last_seq)
        } else if cursor.next() < earliest {
            (GapReason::CursorExpired, Seq(earliest.0 - 1))
        } else {
            return None;
        };
        Some(Gap { reason, from: cursor, next, archived_seq: self.archived_seq, earliest })
    }

    /// Records where the events after the last extent are.
    pub(crate) fn push_extent(&mut self, extent: Extent) {
        reserve_one(&mut self.extents);
        self.extents.push(extent);
    }

    /// The last event that is held only by an archive other than this one.
    pub(crate) fn only_elsewhere(&self, archive: ArchiveId) -> Seq {
        let is_elsewhere = |extent: &Extent| extent.archive().is_some_and(|other| other != archive);
        let last = self.extents.iter().rposition(is_elsewhere);
        last.map_or(Seq(0), |place| Seq(self.end_of(place).0 - 1))
    }

    /// The seq after the last one of an extent.
    pub(crate) fn end_of(&self, place: usize) -> Seq {
        self.extents.get(place + 1).map_or(self.hot_first(), |next| next.first)
    }

    /// The ranges of its events that only archives hold, for a snapshot: where each range begins,
    /// and where events that the nodes hold continue.
    pub(crate) fn archived_places(&self) -> Vec<Extent> {
        let mut places: Vec<Extent> = Vec::new();
        if self.extents.iter().all(|extent| extent.archive().is_none()) {
            return places;
        }
        let ends = Extent::on_nodes(self.hot_first());
        for extent in self.extents.iter().chain([&ends]) {
            let place = match extent.archive() {
                Some(_) => *extent,
                None => Extent::on_nodes(extent.first),
            };
            place.push_to(&mut places);
        }
        places
    }

    /// The extent that holds `seq`, if the event has left memory, and the last seq in it.
    pub(crate) fn block_of(&self, seq: Seq) -> Option<(Extent, Seq)> {
        if self.hot_first() <= seq {
            return None;
        }
        let behind = self.extents.partition_point(|extent| extent.first <= seq);
        let place = behind.checked_sub(1)?;
        Some((self.extents[place], Seq(self.end_of(place).0 - 1)))
    }
}

/// The latest append of one producer or one key.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct DedupeEntry {
    /// The producer's counter; 0 for a key.
    pub counter: u64,
    /// The `seq` of its latest event.
    pub seq: Seq,
    /// That event's digest.
    pub fingerprint: [u8; 16],
}

impl DedupeEntry {
    /// Whether content with this digest counts as the same.
    pub(crate) fn admits(&self, fingerprint: [u8; 16]) -> bool {
        self.fingerprint == fingerprint || self.fingerprint == ANY_CONTENT
    }
}

/// A bounded table from name to [`DedupeEntry`]. When it is full, a new name replaces the one with
/// the oldest event.
///
/// It is a sorted vector: most sessions have one or two producers, and a single node of a tree
/// would cost more memory than all of them.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct DedupeTable {
    entries: Vec<(Box<str>, DedupeEntry)>,
    /// Bytes of the names.
    bytes: usize,
    limit: usize,
}

impl Default for DedupeTable {
    /// An empty table of producers.
    fn default() -> DedupeTable {
        DedupeTable::new(PRODUCERS_PER_SESSION)
    }
}

impl DedupeTable {
    /// An empty table of at most `limit` names.
    pub fn new(limit: usize) -> DedupeTable {
        assert!(1 <= limit);
        DedupeTable { entries: Vec::new(), bytes: 0, limit }
    }

    /// The entry of a name.
    pub fn get(&self, name: &str) -> Option<DedupeEntry> {
        let place = self.place(name).ok()?;
        Some(self.entries[place].1)
    }

    /// Sets the entry of a name.
    pub fn set(&mut self, name: &str, memory: DedupeEntry) {
        if let Ok(place) = self.place(name) {
            self.entries[place].1 = memory;
            return;
        }
        while self.entries.len() == self.limit
            || (!self.entries.is_empty() && REMEMBERED_BYTES_PER_SESSION < self.bytes + name.len())
        {
            let oldest = (0..self.entries.len())
                .min_by_key(|place| self.entries[*place].1.seq)
                .expect("the table is not empty");
            self.bytes -= self.entries.remove(oldest).0.len();
        }
        self.bytes += name.len();
        let place = self.place(name).expect_err("the name is new");
        reserve_one(&mut self.entries);
        self.entries.insert(place, (name.into(), memory));
        assert!(self.entries.len() <= self.limit);
    }

    /// Has some entries admit any content.
    pub(crate) fn admit_any(&mut self, is_redacted: impl Fn(&str, &DedupeEntry) -> bool) {
        for (_, entry) in self.entries.iter_mut().filter(|(name, entry)| is_redacted(name, entry)) {
            entry.fingerprint = ANY_CONTENT;
        }
    }

    /// All names in byte order.
    pub fn iter(&self) -> impl ExactSizeIterator<Item = (&str, DedupeEntry)> {
        self.entries.iter().map(|(name, memory)| (&**name, *memory))
    }

    pub(crate) fn held_bytes(&self) -> usize {
        // The allocator rounds a name up by this much on average.
        const ROUNDING: usize = 8;
        let names = self.bytes + self.entries.len() * ROUNDING;
        names + allocated_for::<(Box<str>, DedupeEntry)>(self.entries.len())
    }

    fn place(&self, name: &str) -> Result<usize, usize> {
        self.entries.binary_search_by(|(known, _)| (**known).cmp(name))
    }
}
