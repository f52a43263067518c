//! Format 5: a command that appends events, with the events packed. Packing changes only the bytes
//! of an entry. Replicas apply it in place, as the same command in its own format.
//!
//! ```text
//!  body:    kind | the kind's fields | fragments
//!  kind:    0 `Append`, 1 `AppendBatch`, or `AppendWith` with 2 + (0 one, 1 batch, 2 lines, 3 stream)
//!           and then: run | closes | epoch
//!  fragments:  count | shortened fragment x count, or: 0 | pack
//! ```
//!
//! Numbers and lengths are varints. An optional value follows a flag.

use bytes::Bytes;
use rkyv::{Archive, Serialize};

use super::view::{
    AppendView, BatchHead, Common, DedupeRef, EventView, Events, Kind, LinesHead, StreamHead, With,
};
use super::written::Written;
use super::{Append, AppendBatch, Command, Dedupe, Producer};
use crate::ids::Micros;
use crate::limits::{PACK_EVENTS_MAX, PACK_TEXT_BYTES_MAX, PACKED_EVENT_BYTES_MAX};
use crate::packed::varint::{Input, put_bytes, put_number};
use crate::packed::{Decompressor, FragmentRef, OpenPack, Pack, Packer, Shortened};
use crate::run::{AppendWith, Appends, Lines, RunId};
use crate::stream::{StreamAppend, Turn};

/// Fewer fragments are shortened one by one: finding their form would take longer.
const PACKED_FRAGMENTS_MIN: usize = 8;
/// Fragments that differ in so many bytes are no tokens.
const DISTINCT_BYTES_MIN: usize = 160;
/// Nor are fragments of this mean length.
const TOKEN_BYTES_MAX: usize = 1024;

const APPEND: u64 = 0;
const APPEND_BATCH: u64 = 1;
const WITH_ONE: u64 = 2;
const WITH_BATCH: u64 = 3;
const WITH_LINES: u64 = 4;
const WITH_STREAM: u64 = 5;

#[derive(Debug, Archive, Serialize)]
pub(super) struct PackedCommand {
    session: Written<str>,
    at: u64,
    body: Written<[u8]>,
}

/// Appends a command's session and body to an entry, and returns the archive's root. `None` if the
/// command has no events, or more than a pack may.
pub(super) fn pack(command: &Command, entry: &mut Vec<u8>) -> Option<PackedCommand> {
    if !matches!(command, Command::Append(_) | Command::AppendBatch(_) | Command::AppendWith(_)) {
        return None;
    }
    let session_at = entry.len();
    entry.extend_from_slice(command.session().as_str().as_bytes());

    let body_at = entry.len();
    let mut out = Writer(entry);
    let at = match command {
        Command::Append(append) => out.number(APPEND).one(append)?,
        Command::AppendBatch(batch) => out.number(APPEND_BATCH).batch(batch)?,
        Command::AppendWith(with) => match &with.events {
            Appends::One(append) => out.with(WITH_ONE, with).one(append)?,
            Appends::Batch(batch) => out.with(WITH_BATCH, with).batch(batch)?,
            Appends::Lines(lines) => out.with(WITH_LINES, with).lines(lines)?,
            Appends::Stream(append) => out.with(WITH_STREAM, with).stream(append)?,
        },
        _ => unreachable!("it has events"),
    };
    Some(PackedCommand {
        session: Written::at(session_at..body_at),
        at,
        body: Written::at(body_at..entry.len()),
    })
}

/// `None` if the body is malformed. The fragments are not checked to be text.
#[inline]
pub(super) fn view<'a>(
    packed: &'a ArchivedPackedCommand,
    texts: &'a mut Texts,
) -> Option<AppendView<'a>> {
    let session = Some(&*packed.session).filter(|session| !session.is_empty())?;
    let mut input = Reader(Input(&packed.body));
    let kind = input.0.number()?;
    let with = if WITH_ONE <= kind { Some(input.with()?) } else { None };
    let (kind, events) = match kind {
        APPEND | WITH_ONE => input.one(texts)?,
        APPEND_BATCH | WITH_BATCH => input.batch(texts)?,
        WITH_LINES => input.lines(texts)?,
        WITH_STREAM => input.stream(texts)?,
        _ => return None,
    };
    Some(AppendView { session, at: packed.at.to_native(), with, kind, events })
}

/// The methods for whole commands return the command's time.
struct Writer<'a>(&'a mut Vec<u8>);

impl Writer<'_> {
    fn with(&mut self, kind: u64, with: &AppendWith) -> &mut Self {
        self.number(kind).optional(with.run, |out, run| out.number(run.0));
        self.number(with.closes.into()).number(with.epoch)
    }

    fn one(&mut self, append: &Append) -> Option<u64> {
        self.optional(append.expected_seq, Writer::number);
        self.digest(append.fingerprint).dedupe(&append.dedupe, &Dedupe::Nothing);
        self.fragments(std::iter::once((&append.fragment).into())).map(|()| append.at)
    }

    fn batch(&mut self, batch: &AppendBatch) -> Option<u64> {
        let named = batch.events.iter().map(|event| event.dedupe.bytes()).sum::<usize>();
        (named <= PACK_TEXT_BYTES_MAX).then_some(())?;
        self.optional(batch.expected_seq, Writer::number);
        self.digest(batch.fingerprint).number(batch.events.len() as u64);
        let mut previous = &Dedupe::Nothing;
        for event in &batch.events {
            self.digest(event.fingerprint).dedupe(&event.dedupe, previous);
            previous = &event.dedupe;
        }
        self.fragments(batch.events.iter().map(|event| (&event.fragment).into())).map(|()| batch.at)
    }

    fn lines(&mut self, lines: &Lines) -> Option<u64> {
        self.optional(lines.producer.as_deref(), Writer::text);
        self.number(lines.first).digest(lines.number).number(lines.lines.len() as u64);
        for line in &lines.lines {
            self.digest(line.fingerprint);
        }
        self.fragments(lines.lines.iter().map(|line| (&line.fragment).into())).map(|()| lines.at)
    }

    /// Each message is packed as its event's fragment, which ends with the common members.
    fn stream(&mut self, append: &StreamAppend) -> Option<u64> {
        let StreamAppend { messages, common, .. } = append;
        fits(messages.iter().map(|message| message.len() + 1 + common.len())).then_some(())?;
        self.optional(append.content_type.as_deref(), Writer::text);
        self.optional(append.producer.as_ref(), |out, turn| {
            out.text(&turn.id).number(turn.epoch).number(turn.number)
        });
        self.optional(append.stream_seq.as_deref(), Writer::text);
        self.digest(append.number).number(common.len() as u64);
        let fragments: Vec<String> = messages.iter().map(|it| [it, ",", common].concat()).collect();
        self.fragments(fragments.iter().map(|it| it.as_str().into())).map(|()| append.at)
    }

    fn fragments<'f>(
        &mut self,
        fragments: impl ExactSizeIterator<Item = FragmentRef<'f>> + Clone,
    ) -> Option<()> {
        fits(fragments.clone().map(FragmentRef::text_bytes)).then_some(())?;
        if fragments.len() < PACKED_FRAGMENTS_MIN || are_distinct(fragments.clone()) {
            self.number(fragments.len() as u64);
            fragments.for_each(|fragment| fragment.write_short(self.0));
        } else {
            self.number(0);
            let mut packer = Packer::default();
            fragments.for_each(|fragment| packer.push(fragment, Micros(0)));
            self.0.extend_from_slice(packer.pack().as_bytes());
        }
        Some(())
    }

    fn dedupe(&mut self, dedupe: &Dedupe, previous: &Dedupe) -> &mut Self {
        match dedupe {
            Dedupe::Nothing => self.number(0),
            Dedupe::Key(key) => self.number(1).text(key),
            Dedupe::Producer(Producer { id, seq }) => match previous {
                Dedupe::Producer(it) if it.id == *id && it.seq.checked_add(1) == Some(*seq) => {
                    self.number(3)
                }
                _ => self.number(2).text(id).number(*seq),
            },
        }
    }

    /// Most events that no retry can find have a digest of zeros.
    fn digest(&mut self, digest: [u8; 16]) -> &mut Self {
        self.optional(Some(digest).filter(|digest| *digest != [0; 16]), |out, digest| {
            out.0.extend_from_slice(&digest);
            out
        })
    }

    fn optional<T>(
        &mut self,
        value: Option<T>,
        put: impl FnOnce(&mut Self, T) -> &mut Self,
    ) -> &mut Self {
        self.number(value.is_some().into());
        match value {
            Some(value) => put(self, value),
            None => self,
        }
    }

    fn text(&mut self, text: &str) -> &mut Self {
        put_bytes(self.0, text.as_bytes());
        self
    }

    fn number(&mut self, number: u64) -> &mut Self {
        put_number(self.0, number);
        self
    }
}

/// Whether a pack would save little, by the mean length or by two neighbours in the middle. Every
/// replica would have to unpack it before it packs the events for their session.
fn are_distinct<'f>(fragments: impl ExactSizeIterator<Item = FragmentRef<'f>> + Clone) -> bool {
    let total: usize = fragments.clone().map(|fragment| fragment.as_bytes().len()).sum();
    if fragments.len() * TOKEN_BYTES_MAX <= total {
        return true;
    }

    let middle = fragments.len() / 2;
    let mut samples = fragments.skip(middle).map(FragmentRef::as_bytes);
    let (Some(one), Some(other)) = (samples.next(), samples.next()) else { return false };
    let bytes = one.len().min(other.len()).min(TOKEN_BYTES_MAX);

    // A value of another length shifts the bytes after it, so they are compared from both ends.
    let from_start = one.iter().zip(other).take(bytes).filter(|(a, b)| a == b).count();
    let from_end =
        one.iter().rev().zip(other.iter().rev()).take(bytes).filter(|(a, b)| a == b).count();
    let shared = if one.len() == other.len() { from_start } else { from_start + from_end };
    shared + DISTINCT_BYTES_MIN.max(shared) <= bytes
}

/// Whether fragments of these lengths make one pack.
fn fits(lengths: impl ExactSizeIterator<Item = usize> + Clone) -> bool {
    (1..=PACK_EVENTS_MAX).contains(&lengths.len())
        && lengths.clone().all(|bytes| bytes <= PACKED_EVENT_BYTES_MAX)
        && lengths.sum::<usize>() <= PACK_TEXT_BYTES_MAX
}

/// What the fragments of a command with a pack are borrowed from.
#[derive(Debug, Default)]
pub(super) struct Texts {
    /// Boxed, since the shard moves its decoder for each group.
    pack: Option<Box<OpenPack>>,
    rows: Vec<u8>,
}

impl Texts {
    fn open(
        &mut self,
        pack: &[u8],
    ) -> Option<impl ExactSizeIterator<Item = FragmentRef<'_>> + use<'_>> {
        let pack = Pack::read(Bytes::copy_from_slice(pack)).ok()?;
        let pack = pack.open(&mut Decompressor::default(), |_| true).ok()?;
        self.pack.insert(Box::new(pack)).fragments(&mut self.rows)
    }
}

struct Reader<'a>(Input<'a>);

impl<'a> Reader<'a> {
    #[inline(always)]
    fn with(&mut self) -> Option<With> {
        let run = self.optional(|input| input.0.number().map(RunId))?;
        Some(With { run, closes: self.flag()?, epoch: self.0.number()? })
    }

    #[inline(always)]
    fn one(&mut self, texts: &'a mut Texts) -> Option<(Kind<'a>, Events<'a>)> {
        let expected_seq = self.optional(|input| input.0.number())?;
        let (fingerprint, dedupe) = (self.digest()?, self.dedupe(DedupeRef::Nothing)?);
        let mut events = Events::One([EventView { dedupe, fingerprint, ..EventView::EMPTY }]);
        self.fill(&mut events, texts)?;
        Some((Kind::One { expected_seq }, events))
    }

    fn batch(&mut self, texts: &'a mut Texts) -> Option<(Kind<'a>, Events<'a>)> {
        let expected_seq = self.optional(|input| input.0.number())?;
        let (fingerprint, mut events) = (self.digest()?, Events::empty(self.count()?));
        let (mut previous, mut named) = (DedupeRef::Nothing, 0);
        for event in events.iter_mut() {
            (event.fingerprint, event.dedupe) = (self.digest()?, self.dedupe(previous)?);
            previous = event.dedupe;
            if let DedupeRef::Producer(name, _) | DedupeRef::Key(name) = event.dedupe {
                // Each fragment has its producer's id too, so the same bound holds.
                named = Some(named + name.len()).filter(|named| *named <= PACK_TEXT_BYTES_MAX)?;
            }
        }
        self.fill(&mut events, texts)?;
        Some((Kind::Batch(BatchHead { expected_seq, fingerprint }), events))
    }

    #[inline(always)]
    fn lines(&mut self, texts: &'a mut Texts) -> Option<(Kind<'a>, Events<'a>)> {
        let producer = self.optional(Reader::text)?;
        let (first, number) = (self.0.number()?, self.digest()?);
        let mut events = Events::empty(self.count()?);
        for event in events.iter_mut() {
            event.fingerprint = self.digest()?;
        }
        self.fill(&mut events, texts)?;
        Some((Kind::Lines(LinesHead { producer, first, number }), events))
    }

    fn stream(&mut self, texts: &'a mut Texts) -> Option<(Kind<'a>, Events<'a>)> {
        let content_type = self.optional(Reader::text)?;
        let producer = self.optional(|input| {
            let id = input.text()?.into();
            Some(Turn { id, epoch: input.0.number()?, number: input.0.number()? })
        })?;
        let stream_seq = self.optional(Reader::text)?;
        let (number, common) = (self.digest()?, Common::Within(self.0.length()?));
        let events = match self.count()? {
            0 => texts.open(self.0.0)?.map(EventView::of_message).collect(),
            count => {
                let take = |_| Shortened::take(&mut self.0).map(FragmentRef::Short);
                (0..count)
                    .map(take)
                    .map(|it| it.map(EventView::of_message))
                    .collect::<Option<_>>()?
            }
        };
        let head = StreamHead { content_type, producer, stream_seq, number, common };
        Some((Kind::Stream(Box::new(head)), Events::Many(events)))
    }

    /// Sets the fragment of each event, if the command has just as many.
    fn fill(&mut self, events: &mut [EventView<'a>], texts: &'a mut Texts) -> Option<()> {
        if let count @ 1.. = self.count()? {
            for event in events.iter_mut() {
                event.fragment = FragmentRef::Short(Shortened::take(&mut self.0)?);
            }
            return (count == events.len()).then_some(());
        }
        let fragments = texts.open(self.0.0).filter(|all| all.len() == events.len())?;
        for (event, fragment) in events.iter_mut().zip(fragments) {
            event.fragment = fragment;
        }
        Some(())
    }

    #[inline(always)]
    fn dedupe(&mut self, previous: DedupeRef<'a>) -> Option<DedupeRef<'a>> {
        Some(match (self.0.number()?, previous) {
            (0, _) => DedupeRef::Nothing,
            (1, _) => DedupeRef::Key(self.text()?),
            (2, _) => DedupeRef::Producer(self.text()?, self.0.number()?),
            (3, DedupeRef::Producer(id, seq)) => DedupeRef::Producer(id, seq.checked_add(1)?),
            _ => return None,
        })
    }

    fn count(&mut self) -> Option<usize> {
        self.0.length().filter(|count| *count <= PACK_EVENTS_MAX)
    }

    #[inline(always)]
    fn digest(&mut self) -> Option<[u8; 16]> {
        Some(self.optional(|input| input.0.take(16)?.try_into().ok())?.unwrap_or([0; 16]))
    }

    fn optional<T>(&mut self, take: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.flag()? { take(self).map(Some) } else { Some(None) }
    }

    fn text(&mut self) -> Option<&'a str> {
        std::str::from_utf8(self.0.bytes()?).ok()
    }

    fn flag(&mut self) -> Option<bool> {
        self.0.number().filter(|flag| *flag <= 1).map(|flag| flag == 1)
    }
}
