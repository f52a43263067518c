//! Sends events to other replicas, which need them for a snapshot or in place of a block that they
//! cannot read. Every replica that has applied them can send them, whatever they are for. The
//! receiver removes redacted text.
//!
//! All blocks for an answer are read at once. The answer is sent when the last read is complete.

use std::collections::BTreeMap;
use std::ops::RangeInclusive;

use model::ids::{GroupId, Seq, SessionId};
use model::limits::{
    EVENT_REQUESTS_PER_SHARD, SNAPSHOT_BLOCKS_MAX, SNAPSHOT_JSON_BYTES, SNAPSHOT_PART_BYTES,
};
use model::packed::Block;
use raft::NodeId;

use crate::cluster::peer::{PeerMessage, Run, SnapshotStep, Want};
use crate::files::block_reads::{PendingRead, Purpose};
use crate::files::chunk::Damage;
use crate::files::read_ahead::Region;
use crate::shard::Shard;
use crate::state::residency::loading::Reach;
use crate::state::session::Session;
use crate::tables::Unread;

/// An answer ends after this many events. As tokens they come near [`SNAPSHOT_JSON_BYTES`].
const EVENTS_MAX: u64 = 4_096;

/// Answers in progress.
#[derive(Debug, Default)]
pub(crate) struct EventServer {
    running: BTreeMap<u64, EventRequest>,
    newest: u64,
    /// Requests whose sessions are being loaded, by their senders and numbers.
    loading: BTreeMap<(NodeId, u64), (GroupId, Vec<Want>)>,
}

#[derive(Debug)]
struct EventRequest {
    to: NodeId,
    group: GroupId,
    /// The requester's number for it.
    number: u64,
    /// In the order of the request.
    pieces: Vec<Piece>,
}

#[derive(Debug)]
enum Piece {
    Here(Run),
    /// Events of a session, up to this one, are being read.
    Read(SessionId, Seq),
    /// They cannot be read.
    Lost,
}

impl Piece {
    fn of(session: SessionId, block: Block, seqs: RangeInclusive<Seq>) -> Piece {
        let run = |block: Block| Run { session, first: block.first(), block: Some(block) };
        block.within(seqs).map(run).map_or(Piece::Lost, Piece::Here)
    }
}

/// An answer before its blocks are read.
struct Plan {
    id: u64,
    pieces: Vec<Piece>,
    reads: Vec<PendingRead>,
    /// Bytes that still fit into the answer.
    bytes: usize,
    blocks: usize,
    /// Events that it has. Those of blocks on disk are of unknown length as JSON.
    events: u64,
}

impl Plan {
    /// Adds the requested events of one session, as many as exist and fit.
    fn add(&mut self, want: &Want, session: &Session) {
        let last = want.last.min(session.last_seq);
        let mut have = want.after;
        while have < last && 0 < self.bytes && 0 < self.blocks && self.events < EVENTS_MAX {
            let next = have.next();
            self.blocks -= 1;
            if session.hot_first() <= next {
                let block = session.hot_block(next);
                have = last.min(block.last());
                self.bytes = self.bytes.saturating_sub(block.held_bytes());
                self.events += have.0 + 1 - next.0;
                self.pieces.push(Piece::of(want.session.clone(), block, next..=have));
                continue;
            }
            let Some((extent, end)) = session.block_of(next) else {
                return self.pieces.push(Piece::Lost);
            };
            let purpose = Purpose::EventRequest(self.id, self.pieces.len());
            let cursor = have;
            have = last.min(end);
            self.events += have.0 - cursor.0;
            self.reads.push(PendingRead {
                purpose,
                life: session.numbered_life(want.session.clone()),
                stored: extent.archive().and_then(|archive| session.stored_in(archive)),
                extent,
                cursor,
                last: have,
                nearby: None,
            });
            self.pieces.push(Piece::Read(want.session.clone(), have));
            self.bytes = match extent.archive() {
                // The size of a block's events is not known before it is read, so a block ends the
                // answer.
                Some(_) => 0,
                None => self.bytes.saturating_sub(extent.bytes as usize),
            };
        }
    }
}

impl Shard {
    pub(crate) fn serve_events(&mut self, to: NodeId, group: GroupId, number: u64, wants: &[Want]) {
        let running = &self.event_server.running;
        let is_known = |request: &EventRequest| request.to == to && request.number == number;
        if EVENT_REQUESTS_PER_SHARD <= running.len() || running.values().any(is_known) {
            return;
        }
        // An answer has no more sessions than blocks.
        let is_on_disk = !self.machine.residency.tables.files.is_empty();
        let wants = if is_on_disk { &wants[..wants.len().min(SNAPSHOT_BLOCKS_MAX)] } else { wants };
        let ids = wants.iter().map(|want| want.session.as_str());
        match self.machine.load_all(&mut self.pages, ids, Reach::Bases) {
            Ok(()) => {}
            Err(Unread::Pending) if self.event_server.loading.len() < EVENT_REQUESTS_PER_SHARD => {
                self.event_server.loading.insert((to, number), (group, wants.to_vec()));
                return;
            }
            // The sender asks another member.
            Err(_) => return,
        }
        let id = self.event_server.newest + 1;
        let (bytes, blocks) = (SNAPSHOT_PART_BYTES, SNAPSHOT_BLOCKS_MAX);
        let mut plan = Plan { id, pieces: Vec::new(), reads: Vec::new(), bytes, blocks, events: 0 };
        for want in wants {
            let found = self.machine.sessions.find(want.session.as_str());
            let session = found.map(|slot| self.machine.sessions.get(slot));
            match session {
                Some(session) if session.life == want.life => plan.add(want, session),
                _ if self.is_deleted(want) => plan.pieces.push(Piece::Here(Run {
                    session: want.session.clone(),
                    first: want.after.next(),
                    block: None,
                })),
                _ => break,
            }
        }
        let Plan { pieces, reads, .. } = plan;
        let request = EventRequest { to, group, number, pieces };
        if reads.is_empty() {
            return self.send_events(request);
        }
        self.event_server.newest = id;
        self.event_server.running.insert(id, request);
        for read in reads {
            let spans = self.machine.spans(number, group);
            let Some(part) = spans.and_then(|spans| spans.region(read.extent)) else {
                self.reads.request(read);
                continue;
            };
            let (purpose, region) = (read.purpose, Region::new(read.extent.chunk, part));
            if let Some(block) = self.reads.request_within(self.options.shard.0, read, region) {
                self.fetched(purpose, Ok(block));
            }
        }
    }

    pub(crate) fn resume_event_requests(&mut self) {
        for ((to, number), (group, wants)) in std::mem::take(&mut self.event_server.loading) {
            self.serve_events(to, group, number, &wants);
        }
    }

    /// Whether this node knows that a session was deleted.
    fn is_deleted(&self, want: &Want) -> bool {
        // The node that asks may be before or behind a split.
        let group = self.machine.splits.home(want.session.as_str());
        let key = (group, want.session.clone(), want.life);
        self.machine.deletions.get(&key).is_some()
    }

    /// Adds a block to its answer, or notes that it cannot be read.
    pub(crate) fn served_block_fetched(
        &mut self,
        id: u64,
        place: usize,
        block: Result<Block, Damage>,
    ) {
        let request = self.event_server.running.get_mut(&id).expect("it waits for its blocks");
        let before = std::mem::replace(&mut request.pieces[place], Piece::Lost);
        let Piece::Read(session, last) = before else { unreachable!("each block comes once") };
        if let Ok(block) = block {
            request.pieces[place] = Piece::of(session, block, Seq(1)..=last);
        }
        if !request.pieces.iter().any(|piece| matches!(piece, Piece::Read(..)))
            && let Some(request) = self.event_server.running.remove(&id)
        {
            self.send_events(request);
        }
    }

    fn send_events(&mut self, request: EventRequest) {
        let EventRequest { to, group, number, pieces, .. } = request;
        let here = pieces.into_iter().map_while(|piece| match piece {
            Piece::Here(run) => Some(run),
            Piece::Read(..) | Piece::Lost => None,
        });
        let (mut runs, mut bytes) = (Vec::new(), 0);
        for run in here {
            bytes += run.block.as_ref().map_or(0, Block::json_bytes);
            if SNAPSHOT_JSON_BYTES < bytes && !runs.is_empty() {
                break;
            }
            runs.push(run);
        }
        let step = SnapshotStep::Events { number, runs };
        self.turn.sends.push((to, PeerMessage::Snapshot { group, step }));
    }
}
