//! Appends by clients of the Durable Streams protocol. Such a client numbers its requests, not its
//! events, and each of its processes has an epoch of its own.
//!
//! A repeated request that is not its producer's latest one reopens the receipt of the session's
//! redactions, even if none of its messages is redacted. Constant retries keep it incomplete.

use model::command::view::{AppendView, Common, DedupeRef, StreamHead};
use model::ids::Seq;
use model::packed::FragmentRef;
use model::stream::{JSON, StreamOutcome, StreamReply, StreamSettings, Turn};

use crate::state::machine::{Applied, Machine, later};
use crate::state::session::{Attempt, DedupeEntry, Session};
use crate::state::sessions::Slot;

/// What a session has for these clients.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct StreamState {
    /// `None` if the session was not made as a stream.
    pub(crate) settings: Option<StreamSettings>,
    /// The `Stream-Seq` of the last append with one.
    pub(crate) stream_seq: Option<Box<str>>,
    /// The producer's turn that closed it.
    pub(crate) closed_by: Option<Turn>,
}

impl StreamState {
    pub(crate) fn held_bytes(&self) -> usize {
        let settings = self.settings.as_ref().map_or(0, StreamSettings::bytes);
        let stream_seq = self.stream_seq.as_ref().map_or(0, |seq| seq.len());
        let turn = self.closed_by.as_ref().map_or(0, |turn| turn.id.len());
        size_of::<StreamState>() + settings + stream_seq + turn
    }
}

impl Session {
    /// What it has as a stream, if it was made as one.
    pub(crate) fn stream_settings(&self) -> Option<&StreamSettings> {
        self.stream()?.settings.as_ref()
    }

    fn stream(&self) -> Option<&StreamState> {
        self.extras.as_ref()?.stream.as_deref()
    }

    fn stream_mut(&mut self) -> &mut StreamState {
        self.extras_mut().stream.get_or_insert_default()
    }

    /// The newest epoch of a producer.
    pub(crate) fn epoch_of(&self, producer: &str) -> u64 {
        let epochs = self.extras.as_ref().map(|extras| &extras.epochs);
        epochs.and_then(|epochs| epochs.get(producer)).map_or(0, |known| known.counter)
    }

    /// Remembers the epoch of a producer that has just appended. Most producers have none.
    pub(crate) fn note_epoch(&mut self, producer: &str, epoch: u64) {
        if epoch != 0 {
            let entry = DedupeEntry { counter: epoch, seq: self.last_seq, fingerprint: [0; 16] };
            self.extras_mut().epochs.set(producer, entry);
        }
    }

    /// Decides about a producer's turn.
    fn decide_turn(&self, turn: &Turn) -> StreamOutcome {
        let epoch = self.epoch_of(&turn.id);
        if turn.epoch < epoch {
            return StreamOutcome::Fenced;
        }
        // The table has the number that comes next.
        let Some(known) = self.producers.get(&turn.id) else {
            return if turn.number == 0 { StreamOutcome::Taken } else { StreamOutcome::Gap };
        };
        if epoch < turn.epoch {
            if turn.number == 0 { StreamOutcome::Taken } else { StreamOutcome::NotFirst }
        } else if turn.number < known.counter {
            StreamOutcome::Repeated
        } else if turn.number == known.counter {
            StreamOutcome::Taken
        } else {
            StreamOutcome::Gap
        }
    }

    /// Decides about an append: first whether the stream is closed, then its content type, the
    /// producer's turn, and `Stream-Seq`.
    fn decide_stream(
        &self,
        append: &AppendView<'_>,
        stream: &StreamHead<'_>,
        closes: bool,
    ) -> StreamOutcome {
        let turn = stream.producer.as_ref();
        if self.closed {
            let closed_by = self.stream().and_then(|stream| stream.closed_by.as_ref());
            let is_repeated = match turn {
                Some(_) => turn == closed_by,
                None => append.events.is_empty(),
            };
            return match closes && is_repeated {
                true => StreamOutcome::Repeated,
                false => StreamOutcome::Closed,
            };
        }
        let own = self.stream_settings().map_or(JSON, |settings| &settings.content_type);
        if stream.content_type.is_some_and(|given| !is_same_type(own, given)) {
            return StreamOutcome::OtherType;
        }
        match turn.map(|turn| self.decide_turn(turn)) {
            None | Some(StreamOutcome::Taken) => {}
            Some(other) => return other,
        }
        let last = self.stream().and_then(|stream| stream.stream_seq.as_deref());
        let is_behind = stream.stream_seq.is_some_and(|seq| last.is_some_and(|it| seq <= it));
        if is_behind { StreamOutcome::OutOfOrder } else { StreamOutcome::Taken }
    }

    /// The seqs among which the `count` messages of a repeated request are. The session knows them
    /// exactly for a producer's latest request.
    fn repeated_seqs(&self, turn: Option<&Turn>, count: u64) -> (Seq, Seq) {
        match turn.and_then(|turn| Some((turn.number, self.producers.get(&turn.id)?))) {
            Some((number, last)) if last.counter.checked_sub(1) == Some(number) => {
                (Seq(last.seq.0.saturating_sub(count) + 1), last.seq)
            }
            Some((_, last)) => (Seq(1), last.seq),
            None => (Seq(1), self.last_seq),
        }
    }

    fn stream_reply(&self, turn: Option<&Turn>, outcome: StreamOutcome) -> StreamReply {
        let closed_by = self.stream().and_then(|stream| stream.closed_by.as_ref());
        let known =
            turn.and_then(|turn| match closed_by.filter(|closed_by| closed_by.id == turn.id) {
                Some(last) => Some((last.epoch, last.number)),
                None => {
                    let next = self.producers.get(&turn.id)?.counter;
                    Some((self.epoch_of(&turn.id), next.checked_sub(1)?))
                }
            });
        StreamReply {
            outcome,
            created_at: Some(self.created_at),
            last_seq: self.last_seq,
            closed: self.closed,
            epoch: known.map_or(0, |(epoch, _)| epoch),
            number: known.map(|(_, number)| number),
        }
    }
}

/// Whether two content types are the same but for their parameters.
fn is_same_type(one: &str, other: &str) -> bool {
    let bare = |text: &str| text.split(';').next().unwrap_or_default().trim().to_ascii_lowercase();
    one == other || bare(one) == bare(other)
}

impl Machine {
    /// Appends messages to a stream, closes it, or puts off its expiry.
    pub(crate) fn append_stream(
        &mut self,
        slot: Slot,
        append: &AppendView<'_>,
        stream: &StreamHead<'_>,
        closes: bool,
    ) -> Applied {
        let (id, turn, session) = (append.session, &stream.producer, self.sessions.get(slot));
        let is_touch = append.events.is_empty() && !closes;
        let outcome = match is_touch {
            true => StreamOutcome::Taken,
            false => session.decide_stream(append, stream, closes),
        };
        let is_taken = outcome == StreamOutcome::Taken;
        if outcome == StreamOutcome::Repeated && !append.events.is_empty() {
            let (from, to) = session.repeated_seqs(turn.as_ref(), append.events.len() as u64);
            self.note_retry(slot, from, to);
        }
        if is_taken {
            self.take_messages(slot, append, stream);
            if append.events.is_empty() {
                self.renew_expiry(id, slot, append.at);
            }
        }
        if is_taken && closes {
            self.change(id, slot).stream_mut().closed_by.clone_from(turn);
            self.close_slot(id, slot, None, append.at);
        }
        let reply = self.sessions.get(slot).stream_reply(turn.as_ref(), outcome);
        Applied::Stream { slot, is_new: is_taken && !is_touch, reply }
    }

    fn take_messages(&mut self, slot: Slot, append: &AppendView<'_>, stream: &StreamHead<'_>) {
        if append.events.is_empty() {
            return;
        }
        let (id, turn) = (append.session, stream.producer.as_ref());
        let session = self.sessions.get(slot);
        let (at, first) = (later(session.last_at, append.at), session.last_seq.next());
        let session = self.change(id, slot);
        for message in append.events.iter() {
            let dedupe = match turn {
                Some(turn) => DedupeRef::Producer(&turn.id, turn.number + 1),
                None => DedupeRef::Nothing,
            };
            let epoch = turn.map_or(0, |turn| turn.epoch);
            let fingerprint = [0; 16];
            let attempt = Attempt { expected_seq: None, dedupe, epoch, fingerprint, run: None };
            match stream.common {
                Common::Within(_) => session.push(&attempt, at, message.fragment),
                Common::Apart(common) => {
                    let text = [&message.fragment.text()[..], b",", common.as_bytes()].concat();
                    session.push(&attempt, at, FragmentRef::Other(&text));
                }
            }
        }
        if let Some(seq) = stream.stream_seq {
            session.stream_mut().stream_seq = Some(seq.into());
        }
        let group = session.group;
        if turn.is_none() {
            self.note_appended(group, stream.number, first);
        }
        self.note_events(id, slot);
    }
}
