//! Tails: each has a cursor and a window. Replay and live are one operation: whenever the session
//! has an event after the cursor and the window has room, the next events are sent, from memory or
//! from a sealed block. A slow reader holds at most one block, and gets the other events later.
//!
//! Live events reach a tail in the turn that applies their batch. A replay comes in slices, and
//! waits until its connection has written the previous one.

use std::collections::{BTreeMap, BTreeSet};

use model::api::{Event, TailEnd, TailMessage, TailOpen};
use model::cluster::MemberId;
use model::error::Code;
use model::ids::{Duration, GroupId, Instant, Seq};
use model::intent::INTENT_SESSION;
use model::limits::{
    QUEUE_SLOTS_KEPT, READ_SLICE_EVENTS, TAIL_BLOCKS_BYTES_MAX, TAIL_CREDIT_BYTES,
    TAIL_STALL_SECONDS, TAIL_WINDOW_BYTES, TAILS_PER_SHARD,
};
use model::packed::{Block, Rendering};

use crate::base::slot_set::SlotSet;
use crate::effect::TailId;
use crate::files::block_reads::{Purpose, Reads};
use crate::files::chunk::Damage;
use crate::files::kept_blocks::Retention::UntilPassed;
use crate::readers::activity::RecentReports;
use crate::readers::pages::MASKED_PER_SLICE;
use crate::readers::watches::Watches;
use crate::state::forks::Source;
use crate::state::machine::Machine;
use crate::state::session::Session;
use crate::state::sessions::Slot;

#[derive(Debug)]
struct Tail {
    slot: Slot,
    /// The last event sent to the connection.
    cursor: Seq,
    /// Bytes sent to the connection that it has not yet written to its client.
    owed: u64,
    /// Whether it had all events at the last check. If so, new events are live.
    caught_up: bool,
    wants_payloads: bool,
    /// The `born` of the session whose block is being read.
    fetching: Option<u64>,
    /// The block of JSON that the cursor is in. The block cache takes only packs.
    plain: Option<Box<Block>>,
    /// Since when its window is full while events wait.
    stalled_since: Option<Instant>,
}

#[derive(Debug, Default)]
pub(crate) struct Tails {
    tails: BTreeMap<TailId, Tail>,
    /// Sessions with new events in this turn, as a set and in their order.
    changed: SlotSet,
    changed_order: Vec<Slot>,
    /// Other tails that may have something to send.
    awake: BTreeSet<TailId>,
    /// Tails that have had this turn's slice, and continue in the next turn.
    paused: Vec<TailId>,
    stalled: BTreeSet<TailId>,
    /// Tails that wait until their session's `last_seq` is known.
    opening: BTreeSet<TailId>,
    /// The bytes of the tails' blocks that exceed a window. Some may be dropped by now.
    large_blocks: BTreeMap<TailId, usize>,
    pub(crate) watches: Watches,
    pub(crate) reports: RecentReports,
    /// Messages for connections, sent at the end of the turn.
    pub(crate) messages: Vec<(TailId, TailMessage)>,
    /// Events sent since the shard was opened.
    pub(crate) events_sent: u64,
    /// Tails closed as too slow since the shard was opened.
    pub(crate) too_slow: u64,
}

impl Tails {
    pub(crate) fn len(&self) -> usize {
        self.tails.len()
    }

    /// Omits the tails with which nodes follow the operators' commands.
    pub(crate) fn count_of_clients(&self, machine: &Machine) -> usize {
        let commands = machine.sessions.resident(INTENT_SESSION);
        self.tails.len() - commands.map_or(0, |slot| machine.sessions.get(slot).tails.len())
    }

    /// Registers a tail. It opens once its session's `last_seq` is known.
    pub(crate) fn begin(&mut self, id: TailId) {
        self.opening.insert(id);
    }

    /// Ends a tail that cannot be opened on this node.
    pub(crate) fn redirect(&mut self, id: TailId, leader: Option<MemberId>) {
        if self.opened(id) {
            self.messages.push((id, TailMessage::Elsewhere { leader }));
        }
    }

    /// Marks a tail as no longer waiting for a heartbeat round; `false` if its connection is gone.
    pub(crate) fn opened(&mut self, id: TailId) -> bool {
        self.opening.remove(&id)
    }

    pub(crate) fn open(&mut self, id: TailId, open: TailOpen, machine: &mut Machine) {
        if !self.opened(id) {
            return;
        }
        let slot = match machine.find(open.session.as_str(), None) {
            Some(slot) if self.tails.len() + self.watches.len() < TAILS_PER_SHARD => slot,
            Some(_) => return self.refuse(id, Code::EventStoreBackpressure),
            None => return self.refuse(id, Code::SessionNotFound),
        };
        let session = machine.sessions.get_mut(slot);
        let gap = session.gap(open.cursor);
        // Its `last_seq` is not known before the whole history is imported.
        if gap.is_some() && session.is_importing() {
            return self.refuse(id, Code::SessionImporting);
        }
        if session.closed && gap.is_none() && open.cursor == session.last_seq {
            return self.refuse(id, Code::SessionClosed);
        }
        session.tails.push(id);
        session.has_json_tail |= !open.wants_payloads;
        let tail = Tail {
            slot,
            cursor: gap.map_or(open.cursor, |gap| gap.next),
            owed: 0,
            caught_up: false,
            wants_payloads: open.wants_payloads,
            fetching: None,
            plain: None,
            stalled_since: None,
        };
        let before = self.tails.insert(id, tail);
        assert!(before.is_none(), "a tail's name is used once");
        self.messages.push((id, TailMessage::Opened));
        self.messages.extend(gap.map(|gap| (id, TailMessage::Gap(Box::new(gap)))));
        self.awake.insert(id);
    }

    pub(crate) fn refuse(&mut self, id: TailId, code: Code) {
        self.messages.push((id, TailMessage::Refused(Box::new(code.into()))));
    }

    /// Removes a tail: its connection is gone, or was sent the tail's end.
    pub(crate) fn close(&mut self, id: TailId, machine: &mut Machine) {
        self.opening.remove(&id);
        self.watches.close(id);
        let Some(tail) = self.tails.remove(&id) else { return };
        self.awake.remove(&id);
        self.stalled.remove(&id);
        let Session { tails, has_json_tail, .. } = machine.sessions.get_mut(tail.slot);
        let place = tails.iter().position(|other| *other == id).expect("the session knows it");
        tails.swap_remove(place);
        if !tail.wants_payloads {
            *has_json_tail = tails.iter().any(|other| !self.tails[other].wants_payloads);
        }
    }

    /// Closes the tails of groups that have left this node or have no leader. Their clients resume
    /// on another node.
    pub(crate) fn close_groups(&mut self, groups: &BTreeSet<GroupId>, machine: &mut Machine) {
        let is_there =
            |(_, tail): &(&TailId, &Tail)| groups.contains(&machine.sessions.get(tail.slot).group);
        let ids: Vec<TailId> = self.tails.iter().filter(is_there).map(|(id, _)| *id).collect();
        for id in ids {
            self.end(id, TailEnd::Lost, machine);
        }
        groups.iter().for_each(|group| self.end_watches_of_contexts(*group));
    }

    /// Closes the tails of a session that was deleted, or that now belongs to another tenant: their
    /// clients must be authorized again.
    pub(crate) fn close_session(&mut self, slot: Slot, end: TailEnd, machine: &mut Machine) {
        for id in machine.sessions.get(slot).tails.clone() {
            self.end(id, end, machine);
        }
    }

    /// Closes the tails of a fork that have not passed its shared events. Their clients resume.
    pub(crate) fn close_in_shared(&mut self, slot: Slot, machine: &mut Machine) {
        let session = machine.sessions.get(slot);
        let is_before = |id: &&TailId| self.tails[*id].cursor < session.shared_seq();
        let ids: Vec<TailId> = session.tails.iter().filter(is_before).copied().collect();
        ids.into_iter().for_each(|id| self.end(id, TailEnd::Lost, machine));
    }

    /// Forgets a session whose slot is freed. It may have had events in this very turn.
    pub(crate) fn forget(&mut self, slot: Slot) {
        self.changed.put(slot.index(), false);
        self.forget_reports(slot);
    }

    fn end(&mut self, id: TailId, end: TailEnd, machine: &mut Machine) {
        self.messages.push((id, TailMessage::Closed(end)));
        self.close(id, machine);
    }

    /// A connection has written so many bytes to its client.
    pub(crate) fn credit(&mut self, id: TailId, bytes: u64) {
        self.watches.credit(id, bytes);
        let Some(tail) = self.tails.get_mut(&id) else { return };
        assert!(bytes <= tail.owed, "a connection writes what it was given");
        tail.owed -= bytes;
        tail.stalled_since = None;
        self.stalled.remove(&id);
        self.awake.insert(id);
    }

    /// Marks a session that has new events.
    pub(crate) fn wake(&mut self, slot: Slot) {
        if !self.changed.contains(slot.index()) {
            self.changed.put(slot.index(), true);
            self.changed_order.push(slot);
        }
    }

    /// Sends what every tail has room for.
    pub(crate) fn pump(&mut self, monotonic: Instant, machine: &mut Machine, reads: &mut Reads) {
        let watches_activity = self.watches_activity();
        self.report_again(monotonic, machine);
        while let Some(id) = self.paused.pop() {
            self.awake.insert(id);
        }
        let (mut changed, mut ended) = (std::mem::take(&mut self.changed_order), Vec::new());
        for slot in changed.drain(..) {
            if !self.changed.contains(slot.index()) {
                continue;
            }
            self.changed.put(slot.index(), false);
            if watches_activity {
                self.report_activity(slot, monotonic, machine);
            }
            for &id in &machine.sessions.get(slot).tails {
                if let Some(end) = self.pump_one(id, monotonic, machine, reads) {
                    ended.push((id, end));
                }
            }
            machine.sessions.get_mut(slot).forget_rendered();
        }
        changed.shrink_to(QUEUE_SLOTS_KEPT);
        self.changed_order = changed;
        ended.into_iter().for_each(|(id, end)| self.end(id, end, machine));
        while let Some(id) = self.awake.pop_first() {
            if let Some(end) = self.pump_one(id, monotonic, machine, reads) {
                self.end(id, end, machine);
            }
        }
    }

    /// Returns why the tail ends, if it does: events after the cursor are missing, or there will be
    /// none.
    fn pump_one(
        &mut self,
        id: TailId,
        monotonic: Instant,
        machine: &Machine,
        reads: &mut Reads,
    ) -> Option<TailEnd> {
        let tail = self.tails.get_mut(&id)?;
        let session = machine.sessions.get(tail.slot);
        let mut slice = READ_SLICE_EVENTS;
        while tail.fetching.is_none() && tail.cursor < session.last_seq {
            let next = tail.cursor.next();
            let Some(source) = machine.source(tail.slot, next) else { return Some(TailEnd::Lost) };
            // A replay waits until its connection has written the previous slice, so neither the
            // shard nor the connection works on a whole window at once.
            let is_open = tail.room() != 0 && (tail.caught_up || tail.owed < TAIL_CREDIT_BYTES);
            if is_open && slice == 0 {
                self.paused.push(id);
                return None;
            }
            let events = is_open.then(|| {
                let live = || source.session.live_events(next..=source.last, tail.room());
                if let Some(mut live) = tail.caught_up.then(live).flatten() {
                    if !tail.wants_payloads {
                        live.iter_mut().for_each(Event::expand);
                    }
                    return Some(live);
                }
                let source =
                    Source { last: source.last.min(tail.slice_end(session, slice)), ..source };
                let wanted = (tail.room(), tail.rendering());
                let events = match &tail.plain {
                    Some(block) => block.events(next..=source.last, tail.room()),
                    None => reads.kept.at_hand(source, next, wanted, UntilPassed)?,
                };
                let masks = session.redacted().overlaps(next, source.last);
                slice = if masks { 0 } else { slice - events.len() };
                Some(events)
            });
            match events {
                Some(None) => {
                    let Some(read) = source.read(Purpose::Tail(id), tail.cursor) else {
                        return Some(TailEnd::Unreadable);
                    };
                    tail.fetching = Some(source.session.born);
                    tail.caught_up = false;
                    reads.request(read);
                }
                Some(Some(events)) if tail.takes(&events[0]) => {
                    self.events_sent += events.len() as u64;
                    tail.caught_up &= source.session.hot_first() <= next;
                    let message = tail.hand_out(events, session);
                    self.messages.push((id, message));
                }
                Some(Some(_)) | None => {
                    tail.stalled_since.get_or_insert(monotonic);
                    self.stalled.insert(id);
                    return None;
                }
            }
        }
        if session.last_seq <= tail.cursor {
            tail.caught_up = true;
            return session.closed.then_some(TailEnd::SessionClosed);
        }
        None
    }

    /// Delivers a block that a tail has waited for.
    pub(crate) fn fetched(
        &mut self,
        id: TailId,
        block: Result<Block, Damage>,
        machine: &mut Machine,
        reads: &mut Reads,
    ) {
        let Some(tail) = self.tails.get_mut(&id) else { return };
        let born = tail.fetching.take().expect("a block comes to those who wait for it");
        let source = machine.source(tail.slot, tail.cursor.next());
        let Some(source) = source.filter(|source| source.session.born == born) else {
            // A keeper has the events by now, and what was read may have been erased.
            self.awake.insert(id);
            return;
        };
        match block {
            Ok(block) => {
                let session = machine.sessions.get(tail.slot);
                let next = tail.cursor.next();
                let seqs = next..=source.last.min(tail.slice_end(session, READ_SLICE_EVENTS));
                let wanted = (tail.room(), tail.rendering());
                let events = reads.kept.take(source.session, &block, seqs, wanted, UntilPassed);
                if matches!(block, Block::Plain(_)) {
                    // A parent's later events are not its fork's.
                    tail.plain = block.within(next..=source.last).map(Box::new);
                }
                self.events_sent += events.len() as u64;
                let message = tail.hand_out(events, session);
                self.messages.push((id, message));
                self.awake.insert(id);
                self.bound_block(id);
            }
            Err(_) => self.end(id, TailEnd::Unreadable, machine),
        }
    }

    /// Drops a tail's new block if the tails keep too many bytes. Its rest is then read again.
    fn bound_block(&mut self, id: TailId) {
        let Tails { tails, large_blocks, .. } = self;
        large_blocks.remove(&id);
        let bytes = tails[&id].plain.as_ref().map_or(0, |block| block.held_bytes());
        if bytes as u64 <= TAIL_WINDOW_BYTES {
            return;
        }
        large_blocks.retain(|other, _| tails.get(other).is_some_and(|tail| tail.plain.is_some()));
        if large_blocks.values().sum::<usize>() < TAIL_BLOCKS_BYTES_MAX {
            large_blocks.insert(id, bytes);
        } else {
            tails.get_mut(&id).expect("it has the block").plain = None;
        }
    }

    /// Drops the tails' blocks, since some may have erased text.
    pub(crate) fn drop_blocks(&mut self) {
        self.tails.values_mut().for_each(|tail| tail.plain = None);
    }

    /// Closes tails whose connection has not written anything for too long.
    pub(crate) fn close_stalled(&mut self, monotonic: Instant, machine: &mut Machine) {
        let timeout = Duration::from_secs(TAIL_STALL_SECONDS);
        let is_over = |id: &&TailId| {
            let since = self.tails.get(*id).and_then(|tail| tail.stalled_since);
            since.is_some_and(|since| timeout <= monotonic.since(since))
        };
        let over: Vec<TailId> = self.stalled.iter().filter(is_over).copied().collect();
        for id in over {
            self.too_slow += 1;
            self.end(id, TailEnd::TooSlow, machine);
        }
    }

    pub(crate) fn has_paused(&self) -> bool {
        !self.paused.is_empty()
    }

    pub(crate) fn has_stalled(&self) -> bool {
        !self.stalled.is_empty()
    }
}

impl Tail {
    /// An event beyond the window's size goes to a connection that may have written everything.
    fn takes(&self, event: &Event) -> bool {
        self.owed < TAIL_CREDIT_BYTES || event.json_bytes() <= self.room()
    }

    /// The last event of a slice. Masking parses each event, so the slice has few redacted ones.
    fn slice_end(&self, session: &Session, events: usize) -> Seq {
        let last = Seq(self.cursor.0 + events as u64);
        let redacted = session.redacted().within(self.cursor.next(), last);
        let mut seqs = redacted.iter().flat_map(|(from, to)| from.0..=to.0);
        seqs.nth(MASKED_PER_SLICE - 1).map_or(last, Seq)
    }

    /// A replay of payloads needs no envelopes.
    fn rendering(&self) -> Rendering {
        if self.wants_payloads && !self.caught_up { Rendering::Short } else { Rendering::Json }
    }

    /// Bytes that the window has left.
    fn room(&self) -> usize {
        usize::try_from(TAIL_WINDOW_BYTES.saturating_sub(self.owed)).expect("the window is small")
    }

    fn hand_out(&mut self, mut events: Vec<Event>, session: &Session) -> TailMessage {
        session.redacted().mask(&mut events);
        let first = events.first().expect("something is handed out");
        assert_eq!(first.seq, self.cursor.next(), "a tail has no hole");
        self.cursor = events[events.len() - 1].seq;
        assert!(self.cursor <= session.last_seq, "a tail is never ahead of what is committed");
        self.plain.take_if(|block| block.last() <= self.cursor);
        self.owed += events.iter().map(|event| event.json_bytes() as u64).sum::<u64>();
        TailMessage::Events { events, replay: !self.caught_up }
    }
}
