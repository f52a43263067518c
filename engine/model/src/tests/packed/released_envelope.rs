//! The short form as 0.3.0 writes and reads it. It is a reference, so it never changes.

use memchr::{memchr_iter, memrchr_iter};

use crate::packed::varint::{Input, put_bytes, put_number};

const TYPE: usize = 0;
const PAYLOAD: usize = 1;
const PRODUCER_ID: usize = 2;
const PRODUCER_SEQ: usize = 3;
const KEY: usize = 4;
const RUN: usize = 5;
const WHOLE: usize = 6;
const TENANT: usize = 7;
const KIND: usize = 8;
const ID: usize = 9;
const ACTOR: usize = 10;
const SOURCE: usize = 11;
const METADATA: usize = 12;
const REFS: usize = 13;

type Parts<'a> = [&'a [u8]; 14];

const USUAL: Parts<'static> = {
    let mut usual: Parts<'static> = [b""; 14];
    (usual[TENANT], usual[KIND], usual[ID]) = (b"service", b"service", b"service");
    (usual[REFS], usual[KEY]) = (b"{}", b"null");
    usual
};

const BEFORE_TYPE: &[u8] = br#""type":""#;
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

pub(super) fn shorten(fragment: &[u8], out: &mut Vec<u8>) {
    let Some(parts) = cut(fragment) else {
        put_number(out, 1 << WHOLE);
        return put_bytes(out, fragment);
    };
    let is_present = |part: &usize| parts[*part] != USUAL[*part];
    let present = (0..parts.len()).filter(is_present).fold(0, |bits, part| bits | 1 << part);
    put_number(out, present);
    for part in (0..parts.len()).filter(|part| present & 1 << part != 0) {
        put_bytes(out, parts[part]);
    }
}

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

struct Rest<'a>(&'a [u8]);

impl<'a> Rest<'a> {
    fn ends_with_digit(&self) -> bool {
        self.0.last().is_some_and(u8::is_ascii_digit)
    }

    fn strip(&mut self, texts: &[&[u8]]) -> Option<()> {
        self.0 = texts.iter().rev().try_fold(self.0, |rest, text| rest.strip_suffix(*text))?;
        Some(())
    }

    fn search(&mut self, phrase: &[u8]) -> Option<&'a [u8]> {
        let text = self.0;
        let at = memrchr_iter(phrase[0], text).find(|at| text[*at..].starts_with(phrase))?;
        self.0 = &text[..at];
        Some(&text[at + phrase.len()..])
    }

    fn after(&mut self, phrase: &[u8], usual: &'static [u8]) -> Option<&'a [u8]> {
        self.strip(&[phrase, usual]).map(|()| usual).or_else(|| self.search(phrase))
    }
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Shortened<'a> {
    present: u64,
    parts: Input<'a>,
}

impl<'a> Shortened<'a> {
    const SAVED_BYTES: usize = 320;

    pub(super) fn take(input: &mut Input<'a>) -> Option<Shortened<'a>> {
        let present = input.number().filter(|present| present >> USUAL.len() == 0)?;
        let parts = input.0;
        (0..present.count_ones()).try_for_each(|_| input.bytes().map(drop))?;
        Some(Shortened { present, parts: Input(&parts[..parts.len() - input.0.len()]) })
    }

    pub(super) fn write(mut self, out: &mut Vec<u8>) {
        out.reserve(self.parts.0.len() + Shortened::SAVED_BYTES);
        let mut parts = USUAL;
        for part in (0..USUAL.len()).filter(|part| self.present & 1 << part != 0) {
            parts[part] = self.parts.bytes().expect("each part was there when it was taken");
        }
        if self.present & 1 << WHOLE != 0 {
            return out.extend_from_slice(parts[WHOLE]);
        }
        let (tenant, kind, id) = (parts[TENANT], parts[KIND], parts[ID]);
        put(out, [BEFORE_TYPE, parts[TYPE], BEFORE_PAYLOAD, parts[PAYLOAD], BEFORE_ACTOR]);
        match parts[ACTOR] {
            [] => put(out, [kind, b":", id, b"\""]),
            actor => put(out, [actor]),
        }
        if let seq @ [_, ..] = parts[PRODUCER_SEQ] {
            put(out, [BEFORE_PRODUCER_ID, parts[PRODUCER_ID], BEFORE_PRODUCER_SEQ, seq]);
        }
        put(out, [BEFORE_TENANT, tenant, b"\"", parts[SOURCE], BEFORE_METADATA, parts[METADATA]]);
        put(out, [BEFORE_STAMP, tenant, BEFORE_STAMPED_ACTOR, kind, b":", id]);
        put(out, [BEFORE_KIND, kind, BEFORE_ID, id, AFTER_STAMP]);
        if let run @ [_, ..] = parts[RUN] {
            put(out, [BEFORE_RUN, run]);
        }
        put(out, [BEFORE_REFS, parts[REFS], BEFORE_KEY, parts[KEY]]);
    }
}

fn put<const N: usize>(out: &mut Vec<u8>, texts: [&[u8]; N]) {
    texts.into_iter().for_each(|text| out.extend_from_slice(text));
}
