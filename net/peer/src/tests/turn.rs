use std::sync::Arc;

use expect_test::expect;
use model::config::Secret;
use model::ids::GroupId;
use proptest::prelude::*;
use raft::{Body, Content, Entry, EntryId, Index, Message, NodeId, Term};
use shard::peer::PeerMessage;

use super::wire::{FROM, TO, samples};
use crate::frame::{Kind, Label, Lane};
use crate::keys::{Key, Side};
use crate::wire::turn::{ENTRIES_MAX, decode, encode};

fn raft(group: u32, term: u64, body: Body) -> PeerMessage {
    let message = Message { from: NodeId(FROM.0), to: NodeId(TO.0), term: Term(term), body };
    PeerMessage::Raft { group: GroupId(group), message }
}

/// An append of term 5 with commands, each given by its term and index.
fn append(previous: u64, places: impl IntoIterator<Item = (u64, u64)>) -> PeerMessage {
    let entry = |(term, index)| Entry {
        term: Term(term),
        index: Index(index),
        content: Content::Command(Arc::from(&b"ab"[..])),
    };
    let (previous, entries) = (
        EntryId { term: Term(4), index: Index(previous) },
        places.into_iter().map(entry).collect(),
    );
    raft(200, 5, Body::Append { previous, entries, committed: Index(16), round: 3 })
}

fn turn() -> Vec<PeerMessage> {
    let accepted = raft(1, 5, Body::AppendAccepted { matched: Index(300), round: 3 });
    vec![append(17, [(5, 18), (5, 19)]), append(19, []), accepted]
}

fn encoded(messages: &[PeerMessage]) -> Vec<u8> {
    let mut out = vec![0xee];
    encode(messages, &mut out);
    out.split_off(1)
}

fn decoded(items: &[u8]) -> Result<Vec<PeerMessage>, &'static str> {
    let mut messages = Vec::new();
    decode(items, FROM, TO, |message| {
        messages.push(message);
        Ok(())
    })?;
    Ok(messages)
}

fn hex(bytes: &[u8]) -> String {
    bytes.iter().map(|byte| format!("{byte:02x}")).collect()
}

/// Nodes of neighbouring versions depend on it.
#[test]
fn the_layout_does_not_change() {
    expect!["01c80105041110030202616202616201c801050413100300020105ac0203"]
        .assert_eq(&hex(&encoded(&turn())));
}

/// The expected values come from another implementation of AES-256-GCM and BLAKE3.
#[test]
fn the_seal_does_not_change() {
    let mut seal = Key::new(&Secret::new(*b"sixteen letters.")).seal(Side::Dialing, &[b"talk"]);
    let mut mark = |kind| hex(&seal.mark(Label { lane: Lane::Log, kind }, b"content"));
    expect!["a5809a077dfa09dabb7b8d830e5e5946"].assert_eq(&mark(Kind::Turn));
    expect!["d6944bb0c0b2d86ba22a2d9c4ba31bc8"].assert_eq(&mark(Kind::State));
    expect!["24d6f1286bf1472ff500702c4dad88c4"].assert_eq(&mark(Kind::Turn));
}

#[test]
fn an_append_that_is_not_compact_comes_back_as_it_was() {
    let long = |count: usize| append(0, (1..=count as u64).map(|index| (5, index)));
    let of_older_term = append(17, [(4, 18), (5, 19)]);
    let with_gap = append(17, [(5, 19)]);
    let past_the_end = append(u64::MAX, [(5, 0)]);
    for message in [of_older_term, with_gap, past_the_end, long(ENTRIES_MAX + 1)] {
        let one = [message];
        assert_eq!(encoded(&one)[0], 0, "it is archived");
        assert_eq!(decoded(&encoded(&one)).as_deref(), Ok(&one[..]));
    }
    assert_eq!(decoded(&encoded(&[long(ENTRIES_MAX)])), Ok(vec![long(ENTRIES_MAX)]));
}

#[test]
fn a_damaged_item_is_refused() {
    let whole = encoded(&turn()[..1]);
    for length in 1..whole.len() {
        assert!(decoded(&whole[..length]).is_err(), "{length} bytes");
    }
    assert!(decoded(&[3, 1, 1, 1, 1]).is_err(), "an unknown item");
    let too_many = [&[1, 0, 1, 0, 0, 0, 0, 0x81, 0x20][..], &[0; ENTRIES_MAX + 1]].concat();
    assert!(decoded(&too_many).is_err());
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(1_000))]

    #[test]
    fn messages_come_back_in_their_order(
        sent in prop::collection::vec(prop::sample::select([samples(), turn()].concat()), 0..12),
    ) {
        prop_assert_eq!(decoded(&encoded(&sent)), Ok(sent));
    }

    /// An authenticated node that runs another program might send any bytes.
    #[test]
    fn bent_items_do_no_harm(
        bends in prop::collection::vec((any::<prop::sample::Index>(), any::<u8>()), 1..8),
    ) {
        let mut bytes = encoded(&[turn(), samples()[..2].to_vec(), turn()].concat());
        for (at, to) in bends {
            let at = at.index(bytes.len());
            bytes[at] = to;
        }
        if let Ok(messages) = decoded(&bytes) {
            prop_assert_eq!(decoded(&encoded(&messages)), Ok(messages));
        }
    }
}
