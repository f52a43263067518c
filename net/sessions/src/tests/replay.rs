//! A replay of short events shows the same as a replay of their JSON.

use http::params;
use model::api::Event;
use model::ids::{Micros, Seq};
use model::packed::{Block, Packing, Rendering, Stamps};
use model::run::RunId;
use proptest::prelude::*;
use proptest::sample::select;

use super::stored_events;
use crate::view::{Replay, Runs, View};

const QUERIES: [&str; 3] = ["view=payload", "view=payload&types=delta", "view=payload&join=text"];

fn replayed(view: &View, events: Vec<Event>) -> (Vec<Event>, u64) {
    let mut replay = Replay::new(events);
    std::iter::repeat_with(|| replay.step(view)).flatten().next().unwrap()
}

proptest! {
    #![proptest_config(ProptestConfig::with_cases(128))]

    #[test]
    fn short_events_give_the_replay_of_their_json(
        blocks in stored_events::blocks(),
        query in select(&QUERIES[..]),
        runs in select(&[None, None, Some(Runs::All), Some(Runs::One(RunId(8)))][..]),
        (skipped, count) in (0..5_u64, 1..200_u64),
        room in prop_oneof![0..20_000_usize, Just(usize::MAX)],
    ) {
        let mut view = View::read(&params::decode(query).unwrap()).ok().unwrap();
        if let Some(runs) = runs {
            view = view.of_runs(runs);
        }

        for block in blocks {
            let first = block.first().0 + skipped;
            let seqs = Seq(first)..=Seq(first + count);
            let whole = block.events(seqs.clone(), room);
            let short = block.render(seqs, room, Rendering::Short).unwrap();

            prop_assert_eq!(short.len(), whole.len());
            for (short, mut whole) in short.iter().zip(whole.clone()) {
                prop_assert_eq!(short.to_json(), &whole.json);
                prop_assert_eq!(short.json_bytes(), whole.json.len());
                if short.known_payload().is_some() {
                    whole.find_outline();
                    prop_assert!(whole.known_payload().is_some());
                    prop_assert_eq!(short.known_type(), whole.known_type());
                    prop_assert_eq!(short.known_run(), whole.known_run());
                }
            }

            let shown = if view.parses(&short) { replayed(&view, short) } else { view.shown(short) };
            prop_assert_eq!(shown, replayed(&view, whole));
        }
    }
}

#[test]
fn a_replay_of_usual_events_needs_no_parsing() {
    let event = |seq: u64| {
        let fragment = stored_events::ENVELOPE
            .replace("PAYLOAD", &format!(r#"{{"text":"{}"}}"#, seq * seq))
            .replace("SEQ", &seq.to_string());
        Stamps::default().event((Seq(seq), Micros(seq)), fragment.as_str().into())
    };
    let blocks = Packing::repack([&Block::Plain((1..=50).map(event).collect())]);
    let view = View::default().of_runs(Runs::All);

    let events = |rendering| blocks[0].render(Seq(1)..=Seq(50), usize::MAX, rendering).unwrap();
    assert!(!view.parses(&events(Rendering::Short)));
    assert!(view.parses(&events(Rendering::Json)));
}
