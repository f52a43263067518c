//! Encodes a context or conversation in the frame of its session, for checkpoints and for snapshots
//! to other nodes.
//!
//! ```text
//!  kind u16 | tombstoned u16 | version u64 | has config u16 | [config]
//!  has compacted u16 | [limit u32 | has skipped u16 | skipped u64] | entries u32 | entry ...
//!
//!  entry:  tokens u32 | bytes u32 | seq u64 | flags u16 | [types u32, text ...] | [place u64, json]
//! ```

use model::context::{Compacted, Config, Kind, PartTypes, Policy, Replaced, SkipParts};

use crate::base::codec::{Put, Take};
use crate::state::context::Context;
use crate::state::context::window::{More, Window, WindowMessage};
use crate::state::encoding::{put_optional, take_flag, take_optional};

/// Flags of an entry.
const HAS_TYPES: u16 = 1;
const IS_REPLACED: u16 = 2;
const HAS_PLACE: u16 = 4;

/// Numbers of the policies.
const LAST_N: u16 = 1;
const SKIP_PARTS: u16 = 2;
const MANUAL: u16 = 3;

pub(crate) fn put_context(out: &mut Vec<u8>, context: &Context) {
    out.put_u16(context.kind.number());
    out.put_u16(u16::from(context.tombstoned));
    out.put_u64(context.version);
    out.put_u16(u16::from(context.config.is_some()));
    if let Some(config) = &context.config {
        put_config(out, config);
    }
    let window = &context.window;
    out.put_u16(u16::from(window.compacted.is_some()));
    if let Some(Compacted { limit, skipped }) = window.compacted {
        out.put_u32(limit);
        put_optional(out, skipped);
    }
    out.put_u32(count(window.len()));
    window.entries().for_each(|entry| put_entry(out, entry));
}

fn count(length: usize) -> u32 {
    u32::try_from(length).expect("a window is bounded")
}

fn put_config(out: &mut Vec<u8>, config: &Config) {
    out.put_u64(config.token_budget);
    out.put_bytes(config.trigger_ratio.as_bytes());
    out.put_u64(config.trigger);
    out.put_bytes(config.policy_json.as_bytes());
    match &config.policy {
        Policy::LastN(limit) => {
            out.put_u16(LAST_N);
            out.put_u32(*limit);
        }
        Policy::SkipParts(skip) => {
            out.put_u16(SKIP_PARTS);
            out.put_u32(skip.limit);
            put_texts(out, &skip.prefixes);
        }
        Policy::Manual => out.put_u16(MANUAL),
    }
}

fn put_texts(out: &mut Vec<u8>, texts: &[Box<str>]) {
    out.put_u32(count(texts.len()));
    texts.iter().for_each(|text| out.put_bytes(text.as_bytes()));
}

fn put_entry(out: &mut Vec<u8>, entry: &WindowMessage) {
    let types = entry.more.as_ref().and_then(|more| match &more.part_types {
        PartTypes::Text => None,
        PartTypes::Listed(types) => Some(types),
    });
    let replaced = entry.more.as_ref().and_then(|more| more.replaced.as_ref());
    let place = replaced.and_then(|replaced| replaced.seq);
    let flag = |is_set: bool, flag: u16| if is_set { flag } else { 0 };
    out.put_u32(entry.tokens);
    out.put_u32(entry.bytes);
    out.put_u64(entry.seq);
    out.put_u16(
        flag(types.is_some(), HAS_TYPES)
            | flag(replaced.is_some(), IS_REPLACED)
            | flag(place.is_some(), HAS_PLACE),
    );
    if let Some(types) = types {
        put_texts(out, types);
    }
    if let Some(replaced) = replaced {
        out.put_u64(place.unwrap_or(0));
        out.put_bytes(replaced.json.as_bytes());
    }
}

/// Here and below, `None` means that the bytes are invalid.
pub(crate) fn take_context(take: &mut Take<'_>) -> Option<Context> {
    let kind = Kind::of(take.u16()?)?;
    let tombstoned = take_flag(take)?;
    let version = take.u64()?;
    let config = if take_flag(take)? { Some(take_config(take)?) } else { None };
    if config.is_some() != (kind == Kind::Context) {
        return None;
    }
    let mut window = Window::default();
    if take_flag(take)? {
        window.compacted = Some(Compacted { limit: take.u32()?, skipped: take_optional(take)? });
    }
    for _ in 0..take.u32()? {
        window.add(take_entry(take)?);
    }
    Some(Context { kind, tombstoned, version, config, window })
}

fn take_config(take: &mut Take<'_>) -> Option<Config> {
    Some(Config {
        token_budget: take.u64()?,
        trigger_ratio: take.str()?.into(),
        trigger: take.u64()?,
        policy_json: take.str()?.into(),
        policy: match take.u16()? {
            LAST_N => Policy::LastN(take.u32()?),
            SKIP_PARTS => {
                Policy::SkipParts(SkipParts { limit: take.u32()?, prefixes: take_texts(take)? })
            }
            MANUAL => Policy::Manual,
            _ => return None,
        },
    })
}

fn take_texts(take: &mut Take<'_>) -> Option<Vec<Box<str>>> {
    (0..take.u32()?).map(|_| take.str().map(Box::from)).collect()
}

fn take_entry(take: &mut Take<'_>) -> Option<WindowMessage> {
    let (tokens, bytes, seq, flags) = (take.u32()?, take.u32()?, take.u64()?, take.u16()?);
    let is_set = |flag: u16| flags & flag != 0;
    if flags & !(HAS_TYPES | IS_REPLACED | HAS_PLACE) != 0 {
        return None;
    }
    let part_types =
        if is_set(HAS_TYPES) { PartTypes::Listed(take_texts(take)?) } else { PartTypes::Text };
    let replaced = if is_set(IS_REPLACED) {
        let place = take.u64()?;
        let json = take.str()?.into();
        Some(Replaced { seq: is_set(HAS_PLACE).then_some(place), json })
    } else {
        None
    };
    if (seq == 0) != replaced.is_some() {
        return None;
    }
    let more =
        (is_set(HAS_TYPES) || replaced.is_some()).then(|| Box::new(More { part_types, replaced }));
    Some(WindowMessage { tokens, bytes, seq, more })
}
