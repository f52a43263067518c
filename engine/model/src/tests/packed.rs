//! Events and commands come back from their packs byte for byte, and other bytes do no harm.

mod released_command;
mod released_envelope;

use expect_test::expect;
use proptest::collection::vec;
use proptest::prelude::*;
use proptest::sample::{Index, select};

use crate::api::Event;
use crate::command::{
    Append, AppendBatch, BatchEvent, Command, Decoded, Decoder, Dedupe, Encoder, Producer,
    decode_owned, unpack,
};
use crate::ids::{Micros, Seq, SessionId};
use crate::limits::{PACK_BYTES_MAX, PACK_EVENTS_MAX, PACK_TEXT_BYTES_MAX, PACKED_EVENT_BYTES_MAX};
use crate::packed::varint::put_number;
use crate::packed::{
    Block, Compressor, Decompressor, Fragment, FragmentRef, Pack, Packing, Stamps,
};
use crate::run::{AppendWith, Appends, Line, Lines, RunId};
use crate::stream::{StreamAppend, Turn};

/// Parts of JSON and of the envelope.
const PHRASES: [&str; 18] = [
    "\"",
    "\\",
    "\\\"",
    "\u{e9}",
    " a",
    "1",
    "-0.5e3",
    ":",
    "}",
    "null",
    "service",
    r#"","payload":"#,
    r#","actor":""#,
    r#","producer_seq":"#,
    r#","metadata":{"#,
    r#","starcite_run":"#,
    r#"},"refs":"#,
    r#","idempotency_key":"#,
];
const NOON: u64 = 1_700_000_000_000_000;

fn fragment(kind: &str, payload: &str, (producer, seq): (&str, u64), user: &str) -> String {
    format!(
        r#""type":"{kind}","payload":{payload},"actor":"user:{user}","producer_id":"{producer}","producer_seq":{seq},"tenant_id":"acme","metadata":{{"starcite_principal":{{"tenant_id":"acme","actor":"user:{user}","principal_type":"user","principal_id":"{user}"}},"starcite_run":3}},"refs":{{}},"idempotency_key":null"#
    )
}

fn odd_text() -> impl Strategy<Value = String> {
    vec(select(&PHRASES[..]), 0..4).prop_map(|parts| parts.concat())
}

/// Neighbours that are mostly alike, with counters that count or jump, and some edits.
fn fragments(count: usize) -> impl Strategy<Value = Vec<String>> {
    let jump =
        prop_oneof![12 => Just(1), 1 => Just(0), 1 => Just(10_u64.pow(18) - 3), 1 => any::<u64>()];
    let kind = prop_oneof![6 => Just(0), 1 => 0..90_u8];
    let text = prop_oneof![4 => "[ab]{0,2}", 1 => odd_text()];
    let edit = proptest::option::weighted(0.1, (any::<Index>(), 0..9_usize, odd_text()));
    vec((kind, text, jump, 0..8_u8, edit), 1..count).prop_map(|all| {
        let mut seq = 0_u64;
        let write = |(kind, text, jump, writer, edit): (u8, String, u64, u8, _)| {
            seq = seq.wrapping_add(jump);
            let payload = format!(r#"{{"text":"{text}","n":{}}}"#, seq / 2);
            let producer = if writer == 0 { "q" } else { "p" };
            let mut bytes =
                fragment(&format!("t{kind}"), &payload, (producer, seq), "u").into_bytes();
            if let Some::<(Index, usize, String)>((at, removed, added)) = edit {
                let at = at.index(bytes.len());
                bytes.splice(at..bytes.len().min(at + removed), added.bytes());
            }
            String::from_utf8_lossy(&bytes).into_owned()
        };
        all.into_iter().map(write).collect()
    })
}

/// Events with any times. Some have another seq, and some are arbitrary bytes.
fn events() -> impl Strategy<Value = Vec<Event>> {
    let at = prop_oneof![9 => NOON..NOON + 2_000_000, 1 => any::<u64>()];
    let stamps = vec((at, 0..30_u8, vec(any::<u8>(), 0..6)), 1..40);
    (fragments(200), stamps).prop_map(|(fragments, stamps)| {
        let event =
            |((seq, fragment), (at, layout, bytes)): ((u64, String), &(u64, u8, Vec<u8>))| {
                let written = |seq| {
                    Stamps::default().event((Seq(seq), Micros(*at)), fragment.as_str().into())
                };
                let json = match layout {
                    0 => bytes.clone().into(),
                    1 => written(seq + 1).json,
                    2 => {
                        Stamps::default()
                            .event((Seq(seq), Micros(*at)), FragmentRef::Other(bytes))
                            .json
                    }
                    _ => written(seq).json,
                };
                Event::new(Seq(seq), json)
            };
        (5..).zip(fragments).zip(stamps.iter().cycle()).map(event).collect()
    })
}

fn stamped(fragments: impl IntoIterator<Item = String>) -> Vec<Event> {
    let event = |(seq, it): (u64, String)| {
        Stamps::default().event((Seq(seq), Micros(NOON + seq)), it.as_str().into())
    };
    (1..).zip(fragments).map(event).collect()
}

fn compressed(pack: &Pack) -> Vec<u8> {
    let mut bytes = Vec::new();
    pack.put_compressed(&mut Compressor::default(), &mut bytes);
    bytes
}

fn read(bytes: Vec<u8>) -> Result<Pack, &'static str> {
    Pack::read(bytes.into())?.checked(&mut Decompressor::default())
}

/// Packs and compresses events, and checks that they come back.
fn check(events: &[Event]) -> Vec<Block> {
    let blocks = Packing::repack([&Block::Plain(events.to_vec())]);
    for pack in blocks.iter().filter_map(Block::whole_pack) {
        assert_eq!(read(compressed(pack)).as_ref(), Ok(pack));
    }
    assert!(blocks.iter().flat_map(Block::to_events).eq(events.iter().cloned()));
    blocks
}

/// One command of each kind that appends these fragments.
fn commands(fragments: &[String], number: u64) -> Vec<Command> {
    let (session, at) = (SessionId::new("s").unwrap(), number);
    let digest = |seed: u64| [(number.wrapping_add(seed) % 3).to_le_bytes()[0]; 16];
    let dedupe = |place: u64| match number.wrapping_add(place / 3) % 4 {
        0 => Dedupe::Nothing,
        1 => Dedupe::Key(place.to_string().into()),
        _ => Dedupe::Producer(Producer { id: "p".into(), seq: number.wrapping_add(place) }),
    };
    let optional = Some(number).filter(|number| number % 2 == 1);
    let text = optional.map(|number| Box::<str>::from(number.to_string()));
    let all = || (0..).zip(fragments.iter().map(|it| it.as_str().into()));
    let one = Append {
        session: session.clone(),
        fragment: fragments[0].as_str().into(),
        dedupe: dedupe(0),
        expected_seq: optional,
        fingerprint: digest(0),
        at,
    };
    let event = |(place, fragment)| BatchEvent {
        fragment,
        dedupe: dedupe(place),
        fingerprint: digest(place),
    };
    let batch = AppendBatch {
        session: session.clone(),
        events: all().map(event).collect(),
        expected_seq: optional,
        fingerprint: digest(1),
        at,
    };
    let lines = Lines {
        session: session.clone(),
        producer: text.clone(),
        first: number,
        lines: all()
            .map(|(place, fragment)| Line { fragment, fingerprint: digest(place) })
            .collect(),
        number: digest(2),
        at,
    };
    let stream = StreamAppend {
        session,
        content_type: text.clone(),
        messages: fragments.iter().map(|it| it.as_str().into()).collect(),
        common: fragments[0].as_str().into(),
        producer: optional.map(|epoch| Turn { id: "t".into(), epoch, number: number / 2 }),
        stream_seq: text,
        number: digest(0),
        at,
    };
    let with = |events| {
        let (run, closes) = (optional.map(RunId), number.is_multiple_of(3));
        Command::AppendWith(Box::new(AppendWith { events, run, closes, epoch: number / 3 }))
    };
    vec![
        with(Appends::One(one.clone())),
        with(Appends::Batch(batch.clone())),
        with(Appends::Lines(lines)),
        with(Appends::Stream(stream)),
        Command::Append(one),
        Command::AppendBatch(Box::new(batch)),
    ]
}

fn mutated(mut bytes: Vec<u8>, changes: &[(Index, u8)]) -> Vec<u8> {
    changes.iter().for_each(|(at, byte)| *at.get_mut(&mut bytes) = *byte);
    bytes
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn any_events_come_back(events in events(), ranges in vec((0..210_u64, 0..99_u64), 4)) {
        let blocks = check(&events);
        for (first, count) in ranges {
            let seqs = Seq(first)..=Seq(first + count);
            let found = blocks.iter().flat_map(|block| block.events(seqs.clone(), usize::MAX));
            let wanted = events.iter().filter(|event| seqs.contains(&event.seq));
            prop_assert!(found.eq(wanted.cloned()));
        }
    }

    #[test]
    fn any_append_comes_back(fragments in fragments(60), number in any::<u64>()) {
        for command in commands(&fragments, number) {
            let unpacked = unpack(Encoder::default().packed(&command).unwrap());
            prop_assert_eq!(unpacked, Ok(Some(command)));
        }
    }

    #[test]
    fn commands_have_the_bytes_of_the_released_codec(
        fragments in prop_oneof![fragments(8), fragments(60)],
        number in any::<u64>(),
        changes in vec(vec((any::<Index>(), prop_oneof![0..6_u8, any::<u8>()]), 1..3), 8),
    ) {
        for command in commands(&fragments, number) {
            let bytes = Encoder::default().packed(&command).unwrap().to_vec();
            let read = released_command::decode(&bytes).unwrap();
            prop_assert_eq!(format!("{read:?}"), format!("{command:?}"));
            // The release put any eight fragments into a pack, however distinct they were.
            if fragments.len() < 8 {
                prop_assert_eq!(&released_command::encode(&command).unwrap(), &bytes);
            }
            for bytes in changes.iter().map(|changes| mutated(bytes.clone(), changes)) {
                // The same text has several short forms.
                let shown = |command: Option<Command>| format!("{command:?}");
                let released = released_command::decode(&bytes);
                if bytes.starts_with(&[5, 0]) {
                    prop_assert_eq!(Decoder::check(&bytes).is_ok(), released.is_some());
                }
                prop_assert_eq!(shown(unpack(&bytes).ok().flatten()), shown(released));
            }
            prop_assert_eq!(decode_owned(&command.to_bytes()), Ok(command));
        }
        let text = fragments[0].as_str();
        let new = rkyv::to_bytes::<rkyv::rancor::Error>(&Fragment::from(text)).unwrap();
        let old = rkyv::to_bytes::<rkyv::rancor::Error>(&Box::<str>::from(text)).unwrap();
        prop_assert_eq!(&new[..], &old[..]);
    }

    #[test]
    fn short_forms_make_the_same_pack_as_their_texts(
        fragments in fragments(120),
        users in vec(prop_oneof![9 => Just("u"), 1 => Just("v")], 1..20),
    ) {
        let (mut of_texts, mut of_shorts) = (Packing::new(Seq(1)), Packing::new(Seq(1)));
        for (text, user) in fragments.iter().zip(users.iter().cycle()) {
            let text = text.replace("u\"", &format!("{user}\""));
            let short = Fragment::from(text.as_str());
            of_texts.push(text.as_str().into(), Micros(NOON), &mut Stamps::default());
            of_shorts.push((&short).into(), Micros(NOON), &mut Stamps::default());
        }
        prop_assert_eq!(of_shorts.block_of(Seq(1)), of_texts.block_of(Seq(1)));
    }

    #[test]
    fn borrowed_fragments_make_the_same_pack_as_their_texts(
        fragments in prop_oneof![fragments(8), fragments(40)],
    ) {
        let (mut encoder, mut decoder) = (Encoder::default(), Decoder::default());
        for command in &commands(&fragments, 7)[2..4] {
            let Ok(Decoded::Append(view)) = decoder.decode(encoder.packed(command).unwrap()) else {
                panic!("it appends")
            };
            prop_assert!(matches!(view.events[0].fragment, FragmentRef::Short(_)));
            let (mut of_texts, mut borrowed) = (Packing::new(Seq(1)), Packing::new(Seq(1)));
            for event in view.events.iter() {
                let text = event.fragment.text();
                of_texts.push(FragmentRef::Other(&text), Micros(NOON), &mut Stamps::default());
                borrowed.push(event.fragment, Micros(NOON), &mut Stamps::default());
            }
            prop_assert_eq!(borrowed.block_of(Seq(1)), of_texts.block_of(Seq(1)));
            prop_assert_eq!(borrowed.held_bytes(), of_texts.held_bytes());
            let bytes = view.text_bytes();
            let plain = decoder.decode(encoder.plain(command));
            prop_assert!(matches!(plain, Ok(Decoded::Append(it)) if it.text_bytes() == bytes));
        }
    }

    #[test]
    fn a_short_event_shows_what_its_json_does(fragments in fragments(20), bits in 0..64_u32) {
        let place = (Seq(1 << bits), Micros(NOON));
        let payload = |event: &Event| event.known_payload().map(|at| event.json.slice(at));
        for text in fragments.into_iter().chain([token("t", &"a".repeat(200), 1)]) {
            let fragment = FragmentRef::Expanded(text.as_bytes());
            let Some(short) = Stamps::short_event(place, fragment) else { continue };
            let whole = Stamps::default().event(place, fragment);
            prop_assert_eq!(short.known_type(), whole.known_type());
            prop_assert_eq!(short.known_run(), whole.known_run());
            prop_assert_eq!(payload(&short), payload(&whole));
            prop_assert_eq!((short.json_bytes(), short.to_json()), (whole.json.len(), whole.json));
        }
    }

    #[test]
    fn changed_bytes_are_read_or_refused(
        fragments in fragments(60),
        changes in vec(vec((any::<Index>(), prop_oneof![0..6_u8, any::<u8>()]), 1..4), 40),
    ) {
        let blocks = check(&stamped(fragments.clone()));
        let pack = blocks[0].whole_pack().unwrap();
        let packed = |command| Encoder::default().packed(&command).unwrap().to_vec();
        let commands: Vec<_> = commands(&fragments, 7).into_iter().map(packed).collect();
        let forms = [pack.as_bytes().to_vec(), compressed(pack)];
        for (place, changes) in changes.iter().enumerate() {
            if let Ok(pack) = read(mutated(forms[place % 2].clone(), changes)) {
                let count = pack.events();
                prop_assert_eq!(Block::packed(Seq(1), pack).to_events().len(), count);
            }
            let _ = unpack(&mutated(commands[place % commands.len()].clone(), changes));
        }
    }
}

fn token(kind: &str, text: &str, seq: u64) -> String {
    fragment(kind, &format!(r#"{{"delta":"{text}"}}"#), ("p", seq), "u")
}

#[test]
fn events_come_back_at_the_bounds_of_a_pack() {
    let forms = (0..600).map(|seq| token(&format!("t{}", seq / 3), &seq.to_string(), seq));
    check(&stamped(forms));
    let many = (0..=PACK_EVENTS_MAX as u64).map(|seq| token("t", "a", seq));
    assert_eq!(check(&stamped(many)).len(), 2);
    let equal = (0..300).map(|seq| token("t", &"a".repeat(7_500), seq));
    assert_eq!(check(&stamped(equal)).len(), 2, "a pack's text is bounded too");
    let around = PACKED_EVENT_BYTES_MAX - Stamps::BYTES_MAX..PACKED_EVENT_BYTES_MAX + 2;
    let large = around.step_by(4).flat_map(|bytes| ["a".repeat(60_000), "b".repeat(bytes)]);
    let blocks = check(&stamped(large));
    assert!(blocks[0].whole_pack().is_some() && blocks.last().unwrap().whole_pack().is_none());
}

#[test]
fn a_pack_that_would_unpack_beyond_its_bounds_is_refused() {
    let pack = |numbers: &[usize], rest: &[u8]| {
        let mut bytes = Vec::new();
        numbers.iter().for_each(|number| put_number(&mut bytes, *number as u64));
        read([&bytes, rest].concat())
    };
    let too_large = Err("packed events would unpack beyond their bound");
    let frame = zstd::bulk::compress(&vec![0; PACK_BYTES_MAX + 1], 1).unwrap();
    assert_eq!(pack(&[PACK_EVENTS_MAX + 1, 0], &[]), too_large);
    assert_eq!(pack(&[1, PACK_TEXT_BYTES_MAX + 1], &[]), too_large);
    assert_eq!(pack(&[1, 0, 2 * frame.len() + 1, PACK_BYTES_MAX + 1], &frame), too_large);
    assert!(pack(&[1, 0, 2 * frame.len() + 1, 4], &frame).is_err(), "it declares fewer bytes");
}

/// Files and other nodes hold these bytes. A packer that changes must still read them.
#[test]
fn the_layouts_do_not_change() {
    let hex = |bytes: &[u8]| bytes.iter().map(|byte| format!("{byte:02x}")).collect::<String>();
    let fragments = [("a", 1), ("b", 2), ("c", 3)].map(|(text, seq)| token("t", text, seq));
    let blocks = check(&stamped(fragments.clone()));
    expect!["03aa06d6018180f9c0c1c4820301af0701740d7b2264656c7461223a2262227d03227022013201330461636d6504757365720175021f013501000202020201630100af0701740d7b2264656c7461223a2261227d03227022013101330461636d65047573657201750200000102010201"].assert_eq(&hex(blocks[0].whole_pack().unwrap().as_bytes()));
    let mut digest = blake3::Hasher::new();
    for command in commands(&fragments, 7) {
        digest.update(Encoder::default().packed(&command).unwrap());
    }
    expect!["ac87123c0d96b12a"].assert_eq(&digest.finalize().to_hex()[..16]);
}

/// English words in the order of real sentences, enough for twelve passages of 4,000 bytes. The
/// sizes that the tests expect depend on this text.
const PROSE: &str = include_str!("packed/prose.txt");

/// An answer in English whose tokens each have a time of their own. Returns the bytes of a token in
/// memory and in a chunk.
fn bytes_of_a_token(tokens: usize, payload: fn(&str, &str) -> String) -> (usize, usize) {
    /// A block's frame and its entry in the directory, with a session id of 36 bytes.
    const FRAMING_BYTES: usize = 72 + 64;
    let words = PROSE.split_whitespace();
    let (mut packing, mut at) = (Packing::new(Seq(1)), NOON);
    for (seq, word) in (1_u64..).zip(words.take(tokens)) {
        let random = blake3::hash(&seq.to_le_bytes());
        let random = random.as_bytes();
        at += 15_000 + 40 * u64::from(random[0]) + u64::from(random[1]);
        let padding = random[3..].iter().map(|byte| char::from(b'a' + byte % 26 - byte / 128 * 32));
        let padding: String = padding.take(usize::from(random[2] % 16)).collect();
        let fragment = fragment("chunk", &payload(word, &padding), ("worker", seq), "someone");
        packing.push(fragment.as_str().into(), Micros(at), &mut Stamps::default());
    }
    let block = packing.block_of(Seq(1));
    assert_eq!(block.last(), Seq(tokens as u64));
    let stored = compressed(block.whole_pack().unwrap()).len() + FRAMING_BYTES;
    println!("{tokens} tokens: {} bytes in memory, {stored} in a chunk", packing.held_bytes());
    (packing.held_bytes().div_ceil(tokens), stored.div_ceil(tokens))
}

#[test]
fn a_token_takes_few_bytes() {
    let ai_sdk =
        |word: &str, _: &str| format!(r#"{{"type":"text-delta","id":"0","delta":" {word}"}}"#);
    let openai = |word: &str, padding: &str| {
        format!(
            r#"{{"id":"chatcmpl-C9xQ2mT7aLk0RbV4nE8sYd1uWfHz3","object":"chat.completion.chunk","created":1700000000,"model":"gpt-4o-2024-08-06","service_tier":"default","system_fingerprint":"fp_f33640a400","choices":[{{"index":0,"delta":{{"content":" {word}"}},"logprobs":null,"finish_reason":null}}],"obfuscation":"{padding}"}}"#
        )
    };
    let sizes = [100, 1_500].map(|it| [bytes_of_a_token(it, ai_sdk), bytes_of_a_token(it, openai)]);
    for [ai_sdk, openai] in sizes {
        assert!(ai_sdk.0 <= 40 && ai_sdk.1 <= 12 && openai.0 <= 120 && openai.1 <= 25, "{sizes:?}");
    }
}

#[test]
fn a_command_adds_few_bytes_to_its_payloads() {
    let payload = |seq: u64| format!(r#"{{"type":"text-delta","id":"0","delta":" {seq:04}"}}"#);
    let line = |seq| fragment("chunk", &payload(seq), ("worker", seq), "someone");
    let all = commands(&(1..=100).map(line).collect::<Vec<_>>(), 7);
    let bytes = |command: &Command| Encoder::default().packed(command).unwrap().len();
    let Command::AppendWith(mut with) = all[2].clone() else { panic!("it has lines") };
    let Appends::Lines(lines) = &mut with.events else { panic!("it has lines") };
    lines.lines.iter_mut().for_each(|line| line.fingerprint = [1; 16]);
    let of_line = bytes(&Command::AppendWith(with)) / 100;
    let of_lone = bytes(&all[4]) - "s".len();
    println!("a line: {of_line} bytes, a lone append: {of_lone}, payload: {}", payload(1).len());
    assert!(of_line <= payload(1).len() + 20 && of_lone <= payload(1).len() + 130);
}

/// Fragments with consecutive passages of English.
fn passages(bytes: usize) -> Vec<String> {
    let prose = PROSE.split_whitespace().collect::<Vec<_>>().join(" ");
    let passage = |(seq, text)| {
        let payload = format!(r#"{{"text":"{}"}}"#, String::from_utf8_lossy(text));
        fragment("output", &payload, ("worker", seq), "someone")
    };
    (1..).zip(prose.as_bytes().chunks(bytes)).map(passage).collect()
}

#[test]
fn only_similar_events_of_a_command_make_a_pack() {
    for (bytes, is_pack) in [(5, true), (100, true), (245, false), (4_000, false)] {
        let command = commands(&passages(bytes)[..12], 7).swap_remove(2);
        let entry = Encoder::default().packed(&command).unwrap().to_vec();
        assert_eq!(released_command::encode(&command).unwrap() == entry, is_pack, "{bytes}");
        assert_eq!(released_command::decode(&entry), Some(command));
    }
}

#[test]
fn short_calls_between_long_outputs_make_no_pack() {
    let pairs = passages(20).into_iter().zip(passages(4_000)).take(6);
    let fragments: Vec<String> = pairs.flat_map(<[String; 2]>::from).collect();
    let command = commands(&fragments, 7).swap_remove(2);
    let entry = Encoder::default().packed(&command).unwrap().to_vec();
    assert_ne!(released_command::encode(&command).unwrap(), entry);
    assert_eq!(released_command::decode(&entry), Some(command));
}

#[test]
fn the_quicker_compression_of_bulk_adds_less_than_a_tenth() {
    for bytes in [245, 4_000] {
        let blocks = check(&stamped(passages(bytes)));
        let pack = blocks[0].whole_pack().unwrap();
        let usual = zstd::bulk::compress(pack.as_bytes(), 1).unwrap().len();
        let stored = compressed(pack);
        println!("events of {bytes} bytes: {} bytes, and {usual} at level 1", stored.len());
        assert!(stored.len() < usual + usual / 10);
        assert_eq!(Pack::compress_all(std::slice::from_ref(pack))[0].as_bytes(), stored);
    }
}
