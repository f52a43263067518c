//! A scan of packed blocks shows the same as a selection of their events, one by one.

use bytes::Bytes;
use futures_lite::future::block_on;
use http::params;
use model::api::Event;
use model::ids::{Micros, Seq};
use model::packed::{Block, Packing, Stamps};
use model::run::RunId;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::select;

use super::stored_events;
use crate::view::{End, Runs, Scan, Selection, View, Wanted};

const QUERIES: [&str; 9] = [
    "exclude_types=tool.*",
    "join=text&join_across=true&types=delta",
    "join=text&join_across=true&exclude_types=message",
    "types=message",
    "types=delta,tool.*",
    "join=text",
    "join=text&types=delta",
    "join=text&join_ignore=id",
    "join=id&view=payload",
];
const TEXTS: [&str; 7] = [" a", " a", "", "\u{e9}", r#"\""#, r"\ud83d", r"\ude00"];

/// Similar events: their type, actor, number and length, and which of their members change.
type Burst = (&'static str, u8, usize, usize, u8, Vec<&'static str>);

fn burst() -> impl Strategy<Value = Burst> {
    let kind = select(&["delta", "delta", "delta", "message", "tool.call"][..]);
    let count = prop_oneof![3 => 1..6_usize, 1 => 30..300_usize];
    // Long texts reach the bound of a joined event.
    let padding = prop_oneof![2 => Just(0_usize), 1 => 200..700_usize];
    (kind, 0..2_u8, count, padding, 0..8_u8, vec(select(&TEXTS[..]), 1..5))
}

fn events(bursts: &[Burst]) -> Vec<Event> {
    let mut events = Vec::new();
    for (kind, actor, count, padding, changing, texts) in bursts {
        for (place, text) in texts.iter().cycle().take(*count).enumerate() {
            let seq = events.len() as u64 + 1;
            let id = if *changing == 0 { place / 2 } else { 0 };
            let noise = if changing % 2 == 1 { seq % 5 } else { 0 };
            let padding = if text.starts_with(r"\ud83d") { 0 } else { *padding };
            let fragment = format!(
                r#""type":"{kind}","payload":{{"id":"{id}","text":"{text}{:padding$}","obfuscation":"{noise}"}},"actor":"a{actor}","producer_id":"p","producer_seq":{seq}"#,
                ""
            );
            events.push(Stamps::default().event((Seq(seq), Micros(seq)), fragment.as_str().into()));
        }
    }
    events
}

fn scan(view: &View, end: End, events: usize) -> Scan<'_, impl AsyncFn()> {
    Scan::new(view, end, Wanted { events, bytes: usize::MAX }, async || {})
}

fn page(mut selection: Selection<'_>, wanted: usize, end: End) -> Vec<Event> {
    selection.truncate(wanted, end);
    selection.into_events()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(64))]

    #[test]
    fn packed_blocks_give_the_pages_of_plain_events(
        bursts in vec(burst(), 1..8),
        query in select(&QUERIES[..]),
        (block_events, skipped) in (40..600_usize, 0..3_u64),
        wanted in prop_oneof![1..6_usize, Just(10_000)],
    ) {
        let params = params::decode(query).unwrap();
        let view = View::read(&params).ok().unwrap();
        let events = events(&bursts);
        let seqs = Seq(1 + skipped)..=Seq((events.len() as u64).saturating_sub(skipped));
        let packs = events.chunks(block_events).map(|some| Block::Plain(some.to_vec()));
        let packs = packs.flat_map(|plain| Packing::repack([&plain]));
        let blocks: Vec<Block> = packs.filter_map(|block| block.within(seqs.clone())).collect();
        for end in [End::Front, End::Back] {
            let mut scan = scan(&view, end, wanted);
            let mut plain = Selection::new(&view);
            for block in end.in_order(blocks.clone()) {
                if !scan.is_over() {
                    block_on(scan.add(block)).unwrap();
                }
            }
            for event in end.in_order(events.clone()) {
                if seqs.contains(&event.seq) {
                    plain.push(event, end);
                }
            }
            prop_assert!(page(scan.selection, wanted, end) == page(plain, wanted, end), "{end:?}");
        }
    }
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn lanes_of_any_layout_are_joined_like_parsed_events(
        blocks in stored_events::blocks(),
        query in select(&["join=text", "join=text&types=delta", "join=text&view=payload"][..]),
        runs in select(&[None, None, Some(Runs::All), Some(Runs::One(RunId(8)))][..]),
    ) {
        let mut view = View::read(&params::decode(query).unwrap()).ok().unwrap();
        if let Some(runs) = runs {
            view = view.of_runs(runs);
        }

        for end in [End::Front, End::Back] {
            let mut scan = scan(&view, end, usize::MAX);
            let mut parsed = Selection::new(&view);
            for block in end.in_order(blocks.clone()) {
                end.in_order(block.to_events()).into_iter().for_each(|it| parsed.push(it, end));
                block_on(scan.add(block)).unwrap();
            }
            prop_assert_eq!(scan.selection.into_events(), parsed.into_events());
        }
    }
}

#[test]
fn rows_are_not_joined_across_a_member_whose_sample_has_an_escape() {
    let params = params::decode("join=text").unwrap();
    let view = View::read(&params).ok().unwrap();
    let event = |(seq, id): (u64, &str)| {
        let fragment = format!(r#""type":"d","payload":{{"id":"{id}","text":"a"}}"#);
        Stamps::default().event((Seq(seq), Micros(seq)), fragment.as_str().into())
    };
    let events: Vec<Event> = (1..).zip(["0", r"\u0031", "2", "3", "4"]).map(event).collect();
    let mut scan = scan(&view, End::Back, 10);
    Packing::repack([&Block::Plain(events.clone())])
        .into_iter()
        .for_each(|it| block_on(scan.add(it)).unwrap());
    assert_eq!(block_on(scan.into_events()), events);
}

#[test]
fn shown_and_hidden_events_have_separate_bounds() {
    // Each letter is the type of an event of a little less than 1 MiB.
    let hidden = |count: usize| "h".repeat(count);
    for (types, query, wanted, expected) in [
        // The results are the events shown, the events passed, and whether a join is open.
        ("s".repeat(20), "types=s", 99, (8, 8, false)),
        ("s".repeat(20), "join=text", 99, (8, 8, false)),
        ("hhhs".repeat(20), "types=s", 99, (8, 35, false)),
        (hidden(100) + "s", "exclude_types=h", 99, (1, 101, false)),
        (hidden(200), "exclude_types=h", 99, (0, 129, false)),
        // A complete page does not search far for the next event.
        (format!("s{}", hidden(50)), "types=s", 1, (1, 9, false)),
        (format!("s{}", hidden(50)), "types=s&join=text", 1, (1, 9, false)),
        (format!("s{}", hidden(200)), "types=s&join=text&join_across=true", 1, (1, 130, true)),
    ] {
        let view = View::read(&params::decode(query).unwrap()).ok().unwrap();
        let text = "x".repeat(1024 * 1024 - 1_000);
        let json = |kind| format!(r#"{{"seq":1,"type":"{kind}","payload":{{"text":"{text}"}}}}"#);
        let [shown, hidden] = ['s', 'h'].map(|kind| Bytes::from(json(kind)));
        for end in [End::Front, End::Back] {
            let seqs = end.in_order((1..=types.len() as u64).map(Seq).collect());
            let mut scan = scan(&view, end, wanted);
            for (seq, kind) in seqs.iter().zip(types.chars()) {
                let event = Event::new(*seq, if kind == 's' { &shown } else { &hidden }.clone());
                block_on(scan.add(Block::Plain(vec![event]))).unwrap();
            }
            let passed = 1 + seqs.iter().position(|seq| Some(*seq) == scan.reached).unwrap();
            let found = (scan.selection.len(), passed, scan.is_in_join());
            assert_eq!(found, expected, "{query} {end:?}");
        }
    }
}

#[test]
fn a_scan_pauses_within_a_block_in_proportion_to_its_work() {
    let (plain, obfuscated) = (2, 1);
    for (query, changing, expected) in [
        ("types=message", plain, 0..1),
        ("types=delta&join=text", plain, 0..1),
        ("types=delta&join=text", obfuscated, 1..4),
        ("types=*", plain, 15..30),
    ] {
        let tokens = ("delta", 0, 2_000, 0, changing, vec![" a", " b"]);
        let bursts = [tokens, ("message", 0, 30, 0, plain, vec!["c"])];
        let blocks = Packing::repack([&Block::Plain(events(&bursts))]);
        let params = params::decode(query).unwrap();
        let view = View::read(&params).ok().unwrap();
        let pauses = std::cell::Cell::new(0_u32);
        let wanted = Wanted { events: usize::MAX, bytes: usize::MAX };
        let mut scan = Scan::new(&view, End::Front, wanted, async || pauses.set(pauses.get() + 1));
        block_on(scan.add(blocks[0].clone())).unwrap();
        assert!(expected.contains(&pauses.get()), "{query}: {pauses:?}");
    }
}
