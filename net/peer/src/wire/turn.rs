//! The compact format of a turn's messages. Nearly all messages append entries or acknowledge them,
//! and each of those takes a few bytes beside its commands. Other messages keep their archive.
//!
//! ```text
//!  append    1 | group | term | previous term | previous index | committed | round
//!            | count | count x (length | command)
//!  accepted  2 | group | term | matched | round
//!  others    0 | length u32 | archive
//! ```
//!
//! Numbers are LEB128. An append's entries are commands of its term that follow the previous index.
//! Without entries it is a heartbeat or a commit notice. Items keep the order of their messages.

use std::sync::Arc;

use model::cluster::MemberId;
use model::ids::GroupId;
use model::packed::varint::{Input, put_bytes, put_number};
use raft::{Body, Content, Entry, EntryId, Index, Message, NodeId, Term};
use shard::peer::PeerMessage;

use crate::wire::{self, DAMAGED};

const OTHERS: u8 = 0;
const APPEND: u8 = 1;
const ACCEPTED: u8 = 2;
/// An entry takes more memory than bytes here, so longer appends use the archive.
pub(crate) const ENTRIES_MAX: usize = 4_096;

/// Appends messages to a vector.
pub(crate) fn encode(messages: &[PeerMessage], out: &mut Vec<u8>) {
    let mut rest = messages;
    while let Some(first) = rest.first() {
        let others = rest.iter().take_while(|message| !is_compact(message)).count();
        match others {
            0 => put_compact(first, out),
            _ => put_others(&rest[..others], out),
        }
        rest = &rest[others.max(1)..];
    }
}

fn is_compact(message: &PeerMessage) -> bool {
    let PeerMessage::Raft { message: Message { term, body, .. }, .. } = message else {
        return false;
    };
    let Body::Append { previous, entries, .. } = body else {
        return matches!(body, Body::AppendAccepted { .. });
    };
    let follows = |(entry, distance): (&Entry, u64)| {
        matches!(entry.content, Content::Command(_))
            && entry.term == *term
            && previous.index.0.checked_add(distance) == Some(entry.index.0)
    };
    entries.len() <= ENTRIES_MAX && entries.iter().zip(1..).all(follows)
}

fn put_compact(message: &PeerMessage, out: &mut Vec<u8>) {
    let PeerMessage::Raft { group, message: Message { term, body, .. } } = message else {
        unreachable!("only Raft's messages are compact")
    };
    let mut put = |tag: u8, numbers: &[u64]| {
        out.push(tag);
        put_number(out, group.0.into());
        put_number(out, term.0);
        numbers.iter().for_each(|number| put_number(out, *number));
    };
    match body {
        Body::AppendAccepted { matched, round } => put(ACCEPTED, &[matched.0, *round]),
        Body::Append { previous, entries, committed, round } => {
            put(
                APPEND,
                &[previous.term.0, previous.index.0, committed.0, *round, entries.len() as u64],
            );
            for entry in entries {
                let Content::Command(command) = &entry.content else {
                    unreachable!("a compact append has only commands")
                };
                put_bytes(out, command);
            }
        }
        _ => unreachable!("only appends and their acknowledgements are compact"),
    }
}

fn put_others(messages: &[PeerMessage], out: &mut Vec<u8>) {
    out.extend_from_slice(&[OTHERS, 0, 0, 0, 0]);
    let start = out.len();
    wire::encode(messages, out);
    let length = u32::try_from(out.len() - start).expect("a batch is far below 4 GiB");
    out[start - size_of::<u32>()..start].copy_from_slice(&length.to_le_bytes());
}

/// Reads the messages from node `from` to node `to`, and passes them on one by one.
///
/// # Errors
/// What is wrong with them: the sender runs another program, or violates the protocol.
pub(crate) fn decode(
    items: &[u8],
    from: MemberId,
    to: MemberId,
    mut each: impl FnMut(PeerMessage) -> Result<(), &'static str>,
) -> Result<(), &'static str> {
    let mut input = Input(items);
    while let Some(&[tag]) = input.take(1) {
        if tag == OTHERS {
            wire::decode(take_others(&mut input).ok_or(DAMAGED)?, from, to, &mut each)?;
        } else {
            let (group, term, body) = take_compact(tag, &mut input).ok_or(DAMAGED)?;
            let message = Message { from: NodeId(from.0), to: NodeId(to.0), term, body };
            each(PeerMessage::Raft { group, message })?;
        }
    }
    Ok(())
}

fn take_others<'a>(input: &mut Input<'a>) -> Option<&'a [u8]> {
    let length = u32::from_le_bytes(input.take(size_of::<u32>())?.try_into().ok()?);
    input.take(usize::try_from(length).ok()?)
}

fn take_compact(tag: u8, input: &mut Input<'_>) -> Option<(GroupId, Term, Body)> {
    let (group, term) = (GroupId(u32::try_from(input.number()?).ok()?), Term(input.number()?));
    let body = match tag {
        ACCEPTED => {
            Body::AppendAccepted { matched: Index(input.number()?), round: input.number()? }
        }
        APPEND => {
            let previous = EntryId { term: Term(input.number()?), index: Index(input.number()?) };
            let (committed, round) = (Index(input.number()?), input.number()?);
            let count = input.length().filter(|count| *count <= ENTRIES_MAX)?;
            let mut entries = Vec::with_capacity(count);
            for distance in 1..=count as u64 {
                let index = Index(previous.index.0.checked_add(distance)?);
                let content = Content::Command(Arc::from(input.bytes()?));
                entries.push(Entry { term, index, content });
            }
            Body::Append { previous, entries, committed, round }
        }
        _ => return None,
    };
    Some((group, term, body))
}
