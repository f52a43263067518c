//! Shortens one fragment. The server writes the same members around every payload, and the
//! principal three times. The short form has each variable part once, and omits the usual values.
//!
//! ```text
//!  present varint | (length varint, bytes) for each bit of `present`, the lowest first
//! ```
//!
//! A fragment that has another layout is kept whole. The parser cuts at fixed phrases and checks
//! every byte that it drops, so a phrase inside a user's text costs space, but never changes bytes.

use std::ops::Range;

use memchr::{memchr_iter, memmem, memrchr_iter};

use super::varint::{Input, number_bytes, put_bytes, put_number};
use crate::api::Outline;
use crate::run::RunId;

/// The parts, by their bits. The most frequent ones fit into one byte of `present`.
pub(super) const TYPE: usize = 0;
pub(super) const PAYLOAD: usize = 1;
pub(super) const PRODUCER_ID: usize = 2;
pub(super) const PRODUCER_SEQ: usize = 3;
pub(super) const KEY: usize = 4;
pub(super) const RUN: usize = 5;
/// The whole fragment. No other part is present with it.
const WHOLE: usize = 6;
const TENANT: usize = 7;
const KIND: usize = 8;
const ID: usize = 9;
/// The actor with its closing quote, if it is not `KIND:ID`.
const ACTOR: usize = 10;
/// The member `source`, with its name.
const SOURCE: usize = 11;
/// The client's members of the metadata, with their last comma.
const METADATA: usize = 12;
const REFS: usize = 13;

/// The parts that a fragment has more than once.
const REPEATED: u16 = 1 << TENANT | 1 << KIND | 1 << ID;

type Parts<'a> = [&'a [u8]; 14];

/// The values of absent parts.
const USUAL: Parts<'static> = {
    let mut usual: Parts<'static> = [b""; 14];
    (usual[TENANT], usual[KIND], usual[ID]) = (b"service", b"service", b"service");
    (usual[REFS], usual[KEY]) = (b"{}", b"null");
    usual
};

pub(super) const BEFORE_TYPE: &[u8] = br#""type":""#;
const BEFORE_PAYLOAD: &[u8] = br#"","payload":"#;
const BEFORE_ACTOR: &[u8] = br#","actor":""#;
const BEFORE_PRODUCER_ID: &[u8] = br#","producer_id":"#;
const BEFORE_PRODUCER_SEQ: &[u8] = br#","producer_seq":"#;
const BEFORE_TENANT: &[u8] = br#","tenant_id":""#;
const BEFORE_METADATA: &[u8] = br#","metadata":{"#;
const BEFORE_STAMP: &[u8] = br#""starcite_principal":{"tenant_id":""#;
const BEFORE_STAMPED_ACTOR: &[u8] = br#"","actor":""#;
const BEFORE_KIND: &[u8] = br#"","principal_type":""#;
const BEFORE_ID: &[u8] = br#"","principal_id":""#;
const AFTER_STAMP: &[u8] = br#""}"#;
const BEFORE_RUN: &[u8] = br#","starcite_run":"#;
const BEFORE_REFS: &[u8] = br#"},"refs":"#;
const BEFORE_KEY: &[u8] = br#","idempotency_key":"#;

/// The fields of an event as the server writes them. Strings are JSON, with their quotes.
#[derive(Debug, Clone, Copy)]
pub struct Envelope<'a> {
    pub kind: &'a str,
    pub payload: &'a str,
    /// `None` if the actor is the principal.
    pub actor: Option<&'a str>,
    /// The producer's id, and the digits of its seq.
    pub producer: Option<(&'a str, &'a str)>,
    /// The member `source` with its comma and name, or nothing.
    pub source: &'a str,
    /// Tenant, type and id.
    pub principal: [&'a str; 3],
    /// The client's members of the metadata, with their last comma.
    pub metadata: &'a str,
    /// The digits of the run, or nothing.
    pub run: &'a str,
    pub refs: &'a str,
    /// The idempotency key, or `null`.
    pub key: &'a str,
}

/// A fragment as its parts.
#[derive(Debug)]
pub(super) struct Split<'a> {
    present: u16,
    parts: Parts<'a>,
}

/// The numbers of the bits that are set, ascending.
#[inline]
pub(super) fn numbers(mut present: u16) -> impl Iterator<Item = usize> {
    std::iter::from_fn(move || {
        let part = (present != 0).then(|| present.trailing_zeros() as usize)?;
        present &= present - 1;
        Some(part)
    })
}

/// Appends the short form of a fragment.
pub(super) fn shorten(fragment: &[u8], out: &mut Vec<u8>) {
    Split::of_text(fragment).write_short(out);
}

impl<'a> Split<'a> {
    #[inline(always)]
    fn new(parts: Parts<'a>) -> Split<'a> {
        let mut present = 0;
        for part in 0..parts.len() {
            present |= u16::from(parts[part] != USUAL[part]) << part;
        }
        Split { present, parts }
    }

    pub(super) fn of_text(fragment: &'a [u8]) -> Split<'a> {
        cut(fragment).map(Split::new).unwrap_or_else(|| {
            let mut parts = USUAL;
            parts[WHOLE] = fragment;
            Split { present: 1 << WHOLE, parts }
        })
    }

    /// The same parts as [`Split::of_text`] finds in the envelope's fragment. `None` if a client's
    /// object has a phrase at which that would cut.
    #[inline(always)]
    pub(super) fn of_envelope(envelope: &Envelope<'a>) -> Option<Split<'a>> {
        let has = |text: &str, phrase: &[u8]| {
            phrase.len() <= text.len() && memmem::find(text.as_bytes(), phrase).is_some()
        };
        if has(envelope.metadata, BEFORE_METADATA) || has(envelope.refs, BEFORE_REFS) {
            return None;
        }
        let unquoted = |string: &'a str| &string.as_bytes()[1..string.len() - 1];
        let mut parts = USUAL;
        (parts[TYPE], parts[PAYLOAD]) = (unquoted(envelope.kind), envelope.payload.as_bytes());
        if let Some((id, seq)) = envelope.producer {
            (parts[PRODUCER_ID], parts[PRODUCER_SEQ]) = (id.as_bytes(), seq.as_bytes());
        }
        if let Some(actor) = envelope.actor {
            parts[ACTOR] = &actor.as_bytes()[1..];
        }
        let [tenant, kind, id] = envelope.principal;
        (parts[TENANT], parts[KIND], parts[ID]) = (unquoted(tenant), unquoted(kind), unquoted(id));
        (parts[SOURCE], parts[METADATA]) =
            (envelope.source.as_bytes(), envelope.metadata.as_bytes());
        (parts[RUN], parts[REFS]) = (envelope.run.as_bytes(), envelope.refs.as_bytes());
        parts[KEY] = envelope.key.as_bytes();
        Some(Split::new(parts))
    }

    #[inline]
    pub(super) fn short_bytes(&self) -> usize {
        let lengths = numbers(self.present).map(|part| self.parts[part].len());
        number_bytes(self.present.into()) + lengths.map(|it| number_bytes(it) + it).sum::<usize>()
    }

    #[inline]
    pub(super) fn write_short(&self, out: &mut Vec<u8>) {
        put_number(out, self.present.into());
        numbers(self.present).for_each(|part| put_bytes(out, self.parts[part]));
    }

    #[inline(always)]
    pub(super) fn text_bytes(&self) -> usize {
        let mut bytes = Length(0);
        self.write_text(&mut bytes);
        bytes.0
    }

    /// Which parts the fragment has that was split, and where each one lies in it. The flag tells
    /// whether the fragment repeats the part elsewhere.
    pub(super) fn places(
        self,
        fragment: &[u8],
    ) -> (u16, impl Iterator<Item = (Range<usize>, bool)>) {
        let Split { present, parts } = self;
        let place = move |part: usize| {
            let start = parts[part].as_ptr().addr() - fragment.as_ptr().addr();
            (start..start + parts[part].len(), REPEATED & 1 << part != 0)
        };
        (present, numbers(present).map(place))
    }

    /// Reads a short form in place, which spares copies of all parts.
    #[inline(always)]
    fn read(&mut self, input: &mut Input<'a>) -> Option<()> {
        self.present = u16::try_from(input.number()?).ok().filter(|it| it >> USUAL.len() == 0)?;
        for part in numbers(self.present) {
            self.parts[part] = input.bytes()?;
        }
        Some(())
    }

    #[inline(always)]
    pub(super) fn write_text(&self, out: &mut impl Sink) {
        // A loop over the texts would hide the phrases' lengths from the compiler.
        macro_rules! put {
            ($($text:expr),*) => {{ $(out.put($text);)* }};
        }
        let parts = &self.parts;
        if self.present & 1 << WHOLE != 0 {
            return put!(parts[WHOLE]);
        }
        let (tenant, kind, id) = (parts[TENANT], parts[KIND], parts[ID]);
        put!(BEFORE_TYPE, parts[TYPE], BEFORE_PAYLOAD, parts[PAYLOAD], BEFORE_ACTOR);
        match parts[ACTOR] {
            [] => put!(kind, b":", id, b"\""),
            actor => put!(actor),
        }
        if let seq @ [_, ..] = parts[PRODUCER_SEQ] {
            put!(BEFORE_PRODUCER_ID, parts[PRODUCER_ID], BEFORE_PRODUCER_SEQ, seq);
        }
        put!(BEFORE_TENANT, tenant, b"\"", parts[SOURCE], BEFORE_METADATA, parts[METADATA]);
        put!(BEFORE_STAMP, tenant, BEFORE_STAMPED_ACTOR, kind, b":", id);
        put!(BEFORE_KIND, kind, BEFORE_ID, id, AFTER_STAMP);
        if let run @ [_, ..] = parts[RUN] {
            put!(BEFORE_RUN, run);
        }
        put!(BEFORE_REFS, parts[REFS], BEFORE_KEY, parts[KEY]);
    }

    /// Whether the parts surely are the members of an [`Envelope`]. A client's object may imitate
    /// the envelope, and a cut inside it leaves a brace or a quote in one of these parts. A
    /// stream's message may have the string `encoding` after its payload.
    #[inline]
    fn is_exact(&self) -> bool {
        let parts = &self.parts;
        let is_usual = |part: usize| self.present & 1 << part == 0;
        is_usual(WHOLE)
            && !parts[PAYLOAD].ends_with(b"\"")
            && (is_usual(TENANT) || !parts[TENANT].contains(&b'"'))
            && (is_usual(METADATA) || !parts[METADATA].contains(&b'}'))
            && (is_usual(REFS)
                || matches!(parts[REFS], [b'{', inner @ .., b'}'] if !inner.contains(&b'}')))
    }

    /// The outline of an event whose fragment begins at `start`, if the parts are exact.
    #[inline]
    pub(super) fn outline(&self, start: usize) -> Option<Outline> {
        let kind = start + BEFORE_TYPE.len();
        self.outline_at(kind, kind + self.parts[TYPE].len() + BEFORE_PAYLOAD.len())
    }

    /// The same for a stored event, which an import may have given another layout. A cut inside
    /// one of its objects leaves a brace in a later part.
    pub(super) fn stored_outline(&self, start: usize) -> Option<Outline> {
        let mut others = numbers(self.present & !(1 << PAYLOAD | 1 << REFS));
        let is_flat = others.all(|part| !self.parts[part].contains(&b'}'));
        self.outline(start).filter(|_| is_flat && is_literal(self.parts[TYPE]))
    }

    /// The same within the bytes of [`Split::write_short`].
    #[inline]
    pub(super) fn short_outline(&self) -> Option<Outline> {
        let [kind_bytes, payload_bytes] = [self.parts[TYPE].len(), self.parts[PAYLOAD].len()];
        (kind_bytes != 0 && payload_bytes != 0).then_some(())?;
        let kind = number_bytes(self.present.into()) + number_bytes(kind_bytes);
        self.outline_at(kind, kind + kind_bytes + number_bytes(payload_bytes))
    }

    #[inline]
    fn outline_at(&self, kind: usize, payload: usize) -> Option<Outline> {
        let parts = self.is_exact().then_some(&self.parts)?;
        let run = super::form::counter(parts[RUN]).map(RunId);
        Outline::new(kind..kind + parts[TYPE].len(), payload..payload + parts[PAYLOAD].len(), run)
    }
}

/// Where a fragment's text goes.
pub(super) trait Sink {
    fn put(&mut self, text: &[u8]);
}

impl Sink for Vec<u8> {
    #[inline(always)]
    fn put(&mut self, text: &[u8]) {
        if !text.is_empty() {
            self.extend_from_slice(text);
        }
    }
}

struct Length(usize);

impl Sink for Length {
    #[inline(always)]
    fn put(&mut self, text: &[u8]) {
        self.0 = self.0.wrapping_add(text.len());
    }
}

/// The type with which a fragment begins, if it has no escape. No event has a second type.
#[inline]
pub(super) fn leading_type(fragment: &[u8]) -> Option<&[u8]> {
    let rest = fragment.strip_prefix(BEFORE_TYPE)?;
    let end = rest.iter().position(|byte| matches!(byte, b'"' | b'\\'))?;
    (rest[end] == b'"').then(|| &rest[..end])
}

fn is_literal(text: &[u8]) -> bool {
    !text.iter().any(|byte| matches!(byte, b'"' | b'\\'))
}

/// Cuts from the end, so that the payload is never searched.
fn cut(fragment: &[u8]) -> Option<Parts<'_>> {
    let (mut parts, mut rest) = (USUAL, Rest(fragment));
    parts[KEY] = rest.after(BEFORE_KEY, USUAL[KEY])?;
    parts[REFS] = rest.after(BEFORE_REFS, USUAL[REFS])?;
    if rest.ends_with_digit() {
        parts[RUN] = rest.search(BEFORE_RUN).filter(|run| !run.is_empty())?;
    }
    rest.strip(&[AFTER_STAMP])?;
    let id = rest.after(BEFORE_ID, USUAL[ID])?;
    let kind = rest.after(BEFORE_KIND, USUAL[KIND])?;
    rest.strip(&[BEFORE_STAMPED_ACTOR, kind, b":", id])?;
    let tenant = rest.after(BEFORE_STAMP, USUAL[TENANT])?;
    (parts[TENANT], parts[KIND], parts[ID]) = (tenant, kind, id);
    parts[METADATA] = rest.after(BEFORE_METADATA, b"")?;
    if rest.strip(&[BEFORE_TENANT, tenant, b"\""]).is_none() {
        parts[SOURCE] = rest.search(BEFORE_TENANT)?.strip_prefix(tenant)?.strip_prefix(b"\"")?;
    }
    if rest.ends_with_digit() {
        parts[PRODUCER_SEQ] = rest.search(BEFORE_PRODUCER_SEQ).filter(|seq| !seq.is_empty())?;
        parts[PRODUCER_ID] = rest.search(BEFORE_PRODUCER_ID)?;
    }
    if rest.strip(&[BEFORE_ACTOR, kind, b":", id, b"\""]).is_none() {
        parts[ACTOR] = rest.search(BEFORE_ACTOR).filter(|actor| !actor.is_empty())?;
    }
    let front = rest.0.strip_prefix(BEFORE_TYPE)?;
    let end = memchr_iter(b'"', front).find(|at| front[*at..].starts_with(BEFORE_PAYLOAD))?;
    (parts[TYPE], parts[PAYLOAD]) = (&front[..end], &front[end + BEFORE_PAYLOAD.len()..]);
    Some(parts)
}

/// The beginning of a fragment, whose end was cut off.
struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn ends_with_digit(&self) -> bool {
        self.0.last().is_some_and(u8::is_ascii_digit)
    }

    /// Cuts off these texts, if it ends with all of them.
    #[inline]
    fn strip(&mut self, texts: &[&[u8]]) -> Option<()> {
        self.0 = texts.iter().rev().try_fold(self.0, |rest, text| rest.strip_suffix(*text))?;
        Some(())
    }

    /// Cuts at the last occurrence of a phrase, and returns the text after it.
    fn search(&mut self, phrase: &[u8]) -> Option<&'a [u8]> {
        let text = self.0;
        let at = memrchr_iter(phrase[0], text).find(|at| text[*at..].starts_with(phrase))?;
        self.0 = &text[..at];
        Some(&text[at + phrase.len()..])
    }

    /// The same, without a search if the usual text follows the phrase.
    #[inline]
    fn after(&mut self, phrase: &[u8], usual: &'static [u8]) -> Option<&'a [u8]> {
        self.strip(&[phrase, usual]).map(|()| usual).or_else(|| self.search(phrase))
    }
}

/// The short form of a fragment, in the bytes that hold it.
#[derive(Debug, Clone, Copy)]
pub struct Shortened<'a> {
    pub(crate) bytes: &'a [u8],
    pub(super) text_bytes: usize,
}

impl<'a> Shortened<'a> {
    #[inline]
    pub(crate) fn take(input: &mut Input<'a>) -> Option<Shortened<'a>> {
        let start = input.0;
        let mut split = Split { present: 0, parts: USUAL };
        split.read(input)?;
        let text_bytes = split.text_bytes();
        Some(Shortened { bytes: &start[..start.len() - input.0.len()], text_bytes })
    }

    #[inline(always)]
    pub(super) fn split(self) -> Split<'a> {
        let mut split = Split { present: 0, parts: USUAL };
        split.read(&mut Input(self.bytes)).expect("each part was there when it was taken");
        split
    }

    /// The fragment's [`leading_type`].
    #[inline]
    pub(super) fn known_type(self) -> Option<&'a [u8]> {
        let mut input = Input(self.bytes);
        let present = input.number()?;
        let first = input.bytes()?;
        if present == 1 << WHOLE {
            return leading_type(first);
        }
        (present & (1 << TYPE | 1 << WHOLE) == 1 << TYPE && is_literal(first)).then_some(first)
    }

    /// Whether the fragment is UTF-8. All text between its parts is ASCII.
    pub(super) fn is_text(self) -> bool {
        let Split { present, parts } = self.split();
        // The fragment need not have every part that the short form has.
        numbers(present).all(|part| std::str::from_utf8(parts[part]).is_ok())
            || String::from_utf8(self.to_fragment()).is_ok()
    }

    pub(crate) fn to_fragment(self) -> Vec<u8> {
        let mut fragment = Vec::new();
        self.write(&mut fragment);
        fragment
    }

    /// Appends the fragment.
    pub(crate) fn write(self, out: &mut Vec<u8>) {
        out.reserve(self.text_bytes);
        self.split().write_text(out);
    }
}
