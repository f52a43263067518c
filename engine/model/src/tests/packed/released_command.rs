//! Command format 5 as 0.3.0 writes and reads it. It is a reference, so it never changes.

use bytes::Bytes;
use rkyv::rancor::Error;
use rkyv::{Archive, Serialize};

use super::released_envelope::{Shortened, shorten};
use crate::command::{Append, AppendBatch, BatchEvent, Command, Dedupe, Producer};
use crate::ids::{Micros, SessionId};
use crate::limits::{PACK_EVENTS_MAX, PACK_TEXT_BYTES_MAX, PACKED_EVENT_BYTES_MAX};
use crate::packed::varint::{Input, put_bytes, put_number};
use crate::packed::{Decompressor, Fragment, Pack, Packer};
use crate::run::{AppendWith, Appends, Line, Lines, RunId};
use crate::stream::{StreamAppend, Turn};

const PACKED_FRAGMENTS_MIN: usize = 8;

const APPEND: u64 = 0;
const APPEND_BATCH: u64 = 1;
const WITH_ONE: u64 = 2;
const WITH_BATCH: u64 = 3;
const WITH_LINES: u64 = 4;
const WITH_STREAM: u64 = 5;

#[derive(Debug, Archive, Serialize)]
struct PackedCommand<'a> {
    #[rkyv(with = rkyv::with::InlineAsBox)]
    session: &'a str,
    at: u64,
    #[rkyv(with = rkyv::with::InlineAsBox)]
    body: &'a [u8],
}

pub(super) fn encode(command: &Command) -> Option<Vec<u8>> {
    let archive = rkyv::to_bytes::<Error>(&pack(command, &mut Vec::new())?).unwrap();
    Some([&[5, 0], &archive[..]].concat())
}

pub(super) fn decode(bytes: &[u8]) -> Option<Command> {
    unpack(rkyv::access::<_, Error>(bytes.strip_prefix(&[5, 0])?).ok()?)
}

fn pack<'a>(command: &'a Command, body: &'a mut Vec<u8>) -> Option<PackedCommand<'a>> {
    body.clear();
    let mut out = Writer(body);
    let at = match command {
        Command::Append(append) => out.number(APPEND).one(append)?,
        Command::AppendBatch(batch) => out.number(APPEND_BATCH).batch(batch)?,
        Command::AppendWith(with) => match &with.events {
            Appends::One(append) => out.with(WITH_ONE, with).one(append)?,
            Appends::Batch(batch) => out.with(WITH_BATCH, with).batch(batch)?,
            Appends::Lines(lines) => out.with(WITH_LINES, with).lines(lines)?,
            Appends::Stream(append) => out.with(WITH_STREAM, with).stream(append)?,
        },
        _ => return None,
    };
    Some(PackedCommand { session: command.session().as_str(), at, body })
}

fn unpack(packed: &ArchivedPackedCommand<'_>) -> Option<Command> {
    let (session, at) = (SessionId::new(&*packed.session)?, packed.at.to_native());
    let mut input = Reader(Input(&packed.body));
    let kind = input.0.number()?;
    match kind {
        APPEND => return input.one(session, at).map(Command::Append),
        APPEND_BATCH => return Some(Command::AppendBatch(Box::new(input.batch(session, at)?))),
        _ => {}
    }
    let run = input.optional(|input| input.0.number().map(RunId))?;
    let (closes, epoch) = (input.flag()?, input.0.number()?);
    let events = match kind {
        WITH_ONE => Appends::One(input.one(session, at)?),
        WITH_BATCH => Appends::Batch(input.batch(session, at)?),
        WITH_LINES => Appends::Lines(input.lines(session, at)?),
        WITH_STREAM => Appends::Stream(input.stream(session, at)?),
        _ => return None,
    };
    Some(Command::AppendWith(Box::new(AppendWith { events, run, closes, epoch })))
}

struct Writer<'a>(&'a mut Vec<u8>);

impl Writer<'_> {
    fn with(&mut self, kind: u64, with: &AppendWith) -> &mut Self {
        self.number(kind).optional(with.run, |out, run| out.number(run.0));
        self.number(with.closes.into()).number(with.epoch)
    }

    fn one(&mut self, append: &Append) -> Option<u64> {
        self.optional(append.expected_seq, Writer::number);
        self.digest(append.fingerprint).dedupe(&append.dedupe, &Dedupe::Nothing);
        self.fragments([append.fragment.to_string()].into_iter()).map(|()| append.at)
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
        self.fragments(batch.events.iter().map(|event| event.fragment.to_string()))
            .map(|()| batch.at)
    }

    fn lines(&mut self, lines: &Lines) -> Option<u64> {
        self.optional(lines.producer.as_deref(), Writer::text);
        self.number(lines.first).digest(lines.number).number(lines.lines.len() as u64);
        for line in &lines.lines {
            self.digest(line.fingerprint);
        }
        self.fragments(lines.lines.iter().map(|line| line.fragment.to_string())).map(|()| lines.at)
    }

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
        self.fragments(fragments.into_iter()).map(|()| append.at)
    }

    fn fragments(
        &mut self,
        fragments: impl ExactSizeIterator<Item = String> + Clone,
    ) -> Option<()> {
        fits(fragments.clone().map(|it| it.len())).then_some(())?;
        if fragments.len() < PACKED_FRAGMENTS_MIN {
            self.number(fragments.len() as u64);
            fragments.for_each(|fragment| shorten(fragment.as_bytes(), self.0));
        } else {
            self.number(0);
            let mut packer = Packer::default();
            fragments.for_each(|fragment| packer.push(fragment.as_str().into(), Micros(0)));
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

fn fits(lengths: impl ExactSizeIterator<Item = usize> + Clone) -> bool {
    (1..=PACK_EVENTS_MAX).contains(&lengths.len())
        && lengths.clone().all(|bytes| bytes <= PACKED_EVENT_BYTES_MAX)
        && lengths.sum::<usize>() <= PACK_TEXT_BYTES_MAX
}

struct Reader<'a>(Input<'a>);

impl Reader<'_> {
    fn one(&mut self, session: SessionId, at: u64) -> Option<Append> {
        let expected_seq = self.optional(|input| input.0.number())?;
        let (fingerprint, dedupe) = (self.digest()?, self.dedupe(None)?);
        let mut fragment = Fragment::from("");
        self.fill([&mut fragment].into_iter())?;
        Some(Append { session, fragment, dedupe, expected_seq, fingerprint, at })
    }

    fn batch(&mut self, session: SessionId, at: u64) -> Option<AppendBatch> {
        let expected_seq = self.optional(|input| input.0.number())?;
        let (fingerprint, count) = (self.digest()?, self.count()?);
        let (mut events, mut named) = (Vec::<BatchEvent>::with_capacity(count), 0);
        for _ in 0..count {
            let fingerprint = self.digest()?;
            let dedupe = self.dedupe(events.last().map(|event| &event.dedupe))?;
            // Each fragment has its producer's id too, so the same bound holds.
            named = Some(named + dedupe.bytes()).filter(|named| *named <= PACK_TEXT_BYTES_MAX)?;
            events.push(BatchEvent { fragment: Fragment::from(""), dedupe, fingerprint });
        }
        self.fill(events.iter_mut().map(|event| &mut event.fragment))?;
        Some(AppendBatch { session, events, expected_seq, fingerprint, at })
    }

    fn lines(&mut self, session: SessionId, at: u64) -> Option<Lines> {
        let producer = self.optional(Reader::text)?;
        let (first, number, count) = (self.0.number()?, self.digest()?, self.count()?);
        let line = |_| Some(Line { fragment: Fragment::from(""), fingerprint: self.digest()? });
        let mut lines = (0..count).map(line).collect::<Option<Vec<Line>>>()?;
        self.fill(lines.iter_mut().map(|line| &mut line.fragment))?;
        Some(Lines { session, producer, first, lines, number, at })
    }

    fn stream(&mut self, session: SessionId, at: u64) -> Option<StreamAppend> {
        let content_type = self.optional(Reader::text)?;
        let producer = self.optional(|input| {
            Some(Turn { id: input.text()?, epoch: input.0.number()?, number: input.0.number()? })
        })?;
        let stream_seq = self.optional(Reader::text)?;
        let (number, common_bytes) = (self.digest()?, self.0.length()?);
        let (mut messages, mut common) = (Vec::new(), None);
        self.fragments(|fragment| {
            let end = fragment.len().checked_sub(common_bytes)?;
            let (message, rest) = fragment.split_at_checked(end)?;
            messages.push(message.strip_suffix(',')?.into());
            (**common.get_or_insert_with(|| Box::<str>::from(rest)) == *rest).then_some(())
        })?;
        let common = common?;
        Some(StreamAppend {
            session,
            content_type,
            messages,
            common,
            producer,
            stream_seq,
            number,
            at,
        })
    }

    fn fill<'f>(&mut self, mut places: impl Iterator<Item = &'f mut Fragment>) -> Option<()> {
        self.fragments(|fragment| places.next().map(|place| *place = fragment.into()))?;
        places.next().is_none().then_some(())
    }

    fn fragments(&mut self, mut each: impl FnMut(&str) -> Option<()>) -> Option<()> {
        let mut visit = |fragment: &[u8]| each(std::str::from_utf8(fragment).ok()?);
        if let count @ 1.. = self.count()? {
            let mut fragment = Vec::new();
            return (0..count).try_for_each(|_| {
                fragment.clear();
                Shortened::take(&mut self.0)?.write(&mut fragment);
                visit(&fragment)
            });
        }
        let pack = Pack::read(Bytes::copy_from_slice(self.0.0)).ok()?;
        let pack = pack.open(&mut Decompressor::default(), |_| true).ok()?;
        pack.fragments(&mut Vec::new())?.try_for_each(|fragment| visit(&fragment.text()))
    }

    fn dedupe(&mut self, previous: Option<&Dedupe>) -> Option<Dedupe> {
        Some(match (self.0.number()?, previous) {
            (0, _) => Dedupe::Nothing,
            (1, _) => Dedupe::Key(self.text()?),
            (2, _) => Dedupe::Producer(Producer { id: self.text()?, seq: self.0.number()? }),
            (3, Some(Dedupe::Producer(Producer { id, seq }))) => {
                Dedupe::Producer(Producer { id: id.clone(), seq: seq.checked_add(1)? })
            }
            _ => return None,
        })
    }

    fn count(&mut self) -> Option<usize> {
        self.0.length().filter(|count| *count <= PACK_EVENTS_MAX)
    }

    fn digest(&mut self) -> Option<[u8; 16]> {
        Some(self.optional(|input| input.0.take(16)?.try_into().ok())?.unwrap_or([0; 16]))
    }

    fn optional<T>(&mut self, take: impl FnOnce(&mut Self) -> Option<T>) -> Option<Option<T>> {
        if self.flag()? { take(self).map(Some) } else { Some(None) }
    }

    fn text(&mut self) -> Option<Box<str>> {
        std::str::from_utf8(self.0.bytes()?).ok().map(Box::from)
    }

    fn flag(&mut self) -> Option<bool> {
        self.0.number().filter(|flag| *flag <= 1).map(|flag| flag == 1)
    }
}
