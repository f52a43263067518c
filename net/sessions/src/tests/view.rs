//! Tests what readers get that request only some types, joined texts or payloads.

use expect_test::{Expect, expect};
use http::params;
use model::api::Event;
use model::error::Code;
use model::ids::Seq;

use crate::view::{End, Replay, Selection, View};

fn read(query: &str) -> Result<View, Code> {
    let params = params::decode(query).unwrap();
    View::read(&params).map_err(|problem| problem.code())
}

/// Events from seq 1 on, with these fields after `seq`.
fn events(members: &[&str]) -> Vec<Event> {
    let json = |(seq, members): (u64, &&str)| format!(r#"{{"seq":{seq},{members}}}"#).into();
    (1..).zip(members).map(|(seq, it)| Event::new(Seq(seq), json((seq, it)))).collect()
}

fn lines(events: &[Event]) -> String {
    let line = |event: &Event| format!("{}: {}", event.seq, String::from_utf8_lossy(&event.json));
    events.iter().map(line).collect::<Vec<_>>().join("\n")
}

fn check(query: &str, members: &[&str], expected: &Expect) {
    let view = read(query).unwrap();
    let mut forward = Selection::new(&view);
    events(members).into_iter().for_each(|event| forward.push(event, End::Back));
    let mut backward = Selection::new(&view);
    events(members).into_iter().rev().for_each(|event| backward.push(event, End::Front));
    let shown = forward.into_events();
    expected.assert_eq(&lines(&shown));
    assert_eq!(backward.into_events(), shown, "whichever end a page is read from");
}

#[test]
fn types_are_chosen_by_name_or_beginning() {
    let members = [
        r#""type":"message","payload":1"#,
        r#""type":"tool.call","payload":2"#,
        r#""type":"tool","payload":3"#,
        r#""type":"tool.result","payload":4"#,
    ];
    check(
        "types=message,tool.*",
        &members,
        &expect![[r#"
        1: {"seq":1,"type":"message","payload":1}
        2: {"seq":2,"type":"tool.call","payload":2}
        4: {"seq":4,"type":"tool.result","payload":4}"#]],
    );
    check("types=tool&view=payload", &members, &expect!["3: 3"]);
}

#[test]
fn excluded_types_are_hidden_even_if_they_are_wanted() {
    let members = [
        r#""type":"message","payload":1"#,
        r#""type":"tool.result","payload":2"#,
        r#""type":"tool.output","payload":3"#,
        r#""type":"tool\u002eoutput","payload":4"#,
    ];
    check("exclude_types=tool.*&view=payload", &members, &expect!["1: 1"]);
    check("types=tool.*&exclude_types=other,tool.output&view=payload", &members, &expect!["2: 2"]);
    check("exclude_types=*", &members, &expect![""]);
}

#[test]
fn a_join_crosses_hidden_events_only_on_request_and_never_shown_ones() {
    let members = [
        r#""type":"a","payload":{"text":"1"}"#,
        r#""type":"b","payload":{"text":"x"}"#,
        r#""type":"a","payload":{"text":"2"}"#,
        r#""type":"message","payload":0"#,
        r#""type":"a","payload":{"text":"3"}"#,
    ];
    check(
        "exclude_types=b&join=text&join_across=true",
        &members,
        &expect![[r#"
        3: {"first_seq":1,"seq":3,"type":"a","payload":{"text":"12"}}
        4: {"seq":4,"type":"message","payload":0}
        5: {"seq":5,"type":"a","payload":{"text":"3"}}"#]],
    );
    check(
        "types=a&join=text&join_across=false&view=payload",
        &members,
        &expect![[r#"
        1: {"text":"1"}
        3: {"text":"2"}
        5: {"text":"3"}"#]],
    );
}

#[test]
fn neighbours_that_differ_in_one_text_are_joined() {
    let members = [
        r#""type":"d","payload":{"i":1,"text":"a\n"},"actor":"x","producer_id":"p","producer_seq":1"#,
        r#""type":"d","payload":{"i":1,"text":""},"actor":"x","producer_id":"p","producer_seq":2"#,
        r#""type":"d","payload":{"i":1,"text":"\"b"},"actor":"x","producer_id":"p","producer_seq":3"#,
        r#""type":"d","payload":{"i":2,"text":"c"},"actor":"x","producer_id":"p","producer_seq":4"#,
        r#""type":"d","payload":{"i":2,"text":"d"},"actor":"y","producer_id":"p","producer_seq":5"#,
        r#""type":"d","payload":{"i":2,"text":7},"actor":"y","producer_id":"p","producer_seq":6"#,
        r#""type":"e","payload":{"i":2,"text":"e"},"actor":"y","producer_id":"p","producer_seq":7"#,
    ];
    check(
        "join=text",
        &members,
        &expect![[r#"
        3: {"first_seq":1,"seq":3,"type":"d","payload":{"i":1,"text":"a\n\"b"},"actor":"x","producer_id":"p","producer_seq":3}
        4: {"seq":4,"type":"d","payload":{"i":2,"text":"c"},"actor":"x","producer_id":"p","producer_seq":4}
        5: {"seq":5,"type":"d","payload":{"i":2,"text":"d"},"actor":"y","producer_id":"p","producer_seq":5}
        6: {"seq":6,"type":"d","payload":{"i":2,"text":7},"actor":"y","producer_id":"p","producer_seq":6}
        7: {"seq":7,"type":"e","payload":{"i":2,"text":"e"},"actor":"y","producer_id":"p","producer_seq":7}"#]],
    );
    let deep = [
        r#""type":"c","payload":{"choices":[{"delta":{"content":"Hel"}}]}"#,
        r#""type":"other","payload":0"#,
        r#""type":"c","payload":{"choices":[{"delta":{"content":"lo"}}]}"#,
        r#""type":"c","payload":{"choices":[{"delta":{"content":"!"}}]}"#,
    ];
    check(
        "join=choices.0.delta.content&view=payload",
        &deep,
        &expect![[r#"
        1: {"choices":[{"delta":{"content":"Hel"}}]}
        2: 0
        4: {"choices":[{"delta":{"content":"lo!"}}]}"#]],
    );
}

#[test]
fn a_token_that_resembles_its_neighbour_keeps_its_own_writer_and_rest() {
    let members = [
        r#""type":"d","payload":{"text":"a","i":1},"actor":"x","tenant_id":"t""#,
        r#""type":"d","payload":{"text":"\\","i":1},"actor":"x","tenant_id":"t""#,
        r#""type":"d","payload":{"text":"c","i":1},"actor":"x","producer_id":"p","producer_seq":1"#,
        r#""type":"d","payload":{"text":"d","i":1},"actor":"x","producer_id":"q","producer_seq":2"#,
        r#""type":"d","payload":{"text":"e","i":2},"actor":"x","producer_id":"q","producer_seq":3"#,
    ];
    check(
        "join=text&view=payload",
        &members,
        &expect![[r#"
        2: {"text":"a\\","i":1}
        3: {"text":"c","i":1}
        4: {"text":"d","i":1}
        5: {"text":"e","i":2}"#]],
    );
}

#[test]
fn a_joined_event_stays_small_and_live_ones_stay_alone() {
    let view = read("join=text").unwrap();
    let text = "x".repeat(20_000);
    let member = format!(r#""type":"d","payload":{{"text":"{text}"}}"#);
    let all = events(&[member.as_str(); 7]);
    let bytes: u64 = all.iter().map(|event| event.json.len() as u64).sum();
    let (shown, hidden) = Replay::new(all.clone()).step(&view).unwrap();
    assert_eq!(shown.iter().map(|event| event.seq.0).collect::<Vec<_>>(), [3, 6, 7]);
    assert_eq!(shown.iter().map(|event| event.json.len() as u64).sum::<u64>() + hidden, bytes);
    assert_eq!(view.shown(all.clone()), (all, 0));
}

#[test]
fn a_replay_joins_across_its_steps() {
    let view = read("join=text&view=payload").unwrap();
    let mut replay = Replay::new(events(&[r#""type":"d","payload":{"text":"a"}"#; 120]));
    let steps = [(); 3].map(|()| replay.step(&view).map(|(shown, _)| shown));
    let joined = Event::new(Seq(120), format!(r#"{{"text":"{}"}}"#, "a".repeat(120)).into());
    assert_eq!(steps, [None, None, Some(vec![joined])]);
}

#[test]
fn ignored_members_spaces_and_order_do_not_count() {
    let members = [
        r#""type":"d","payload":{"obfuscation":"x","a":[{"n":1,"text":"a"}],"k":1}"#,
        r#""type":"d","payload":{"k":1 , "a":[ {"text":"b","n":2} ]  }"#,
        r#""type":"d","payload":{"a":[{"text":"c"}],"k":1,"usage":{"total":3}}"#,
        r#""type":"d","payload":{"a":[{"text":"d","usage":1}],"k":1}"#,
        r#""type":"d","payload":{"a":[{"text":"e","usage":1}],"k":2}"#,
    ];
    check(
        "join=a.0.text&join_ignore=a.0.n,a,other&view=payload",
        &members,
        &expect![[r#"
        3: {"a":[{"text":"abc"}],"k":1,"usage":{"total":3}}
        4: {"a":[{"text":"d","usage":1}],"k":1}
        5: {"a":[{"text":"e","usage":1}],"k":2}"#]],
    );
}

#[test]
fn a_member_p_is_padding_only_in_the_chunks_of_providers() {
    let members = [
        r#""type":"d","payload":{"p":"/title","delta":"a"}"#,
        r#""type":"d","payload":{"p":"/body","delta":"b"}"#,
    ];
    check(
        "join=delta&view=payload",
        &members,
        &expect![[r#"
        1: {"p":"/title","delta":"a"}
        2: {"p":"/body","delta":"b"}"#]],
    );
}

#[test]
fn the_bound_of_a_joined_event_does_not_part_a_pair() {
    let text = "x".repeat(40_000);
    let first = format!(r#""type":"d","payload":{{"text":"{text}\ud83d"}}"#);
    let second = format!(r#""type":"d","payload":{{"text":"\ude00{text}"}}"#);
    let view = read("join=text&view=payload").unwrap();
    let (shown, _) = Replay::new(events(&[&first, &second])).step(&view).unwrap();
    let payload: serde_json::Value = serde_json::from_slice(&shown[0].json).unwrap();
    assert_eq!(payload["text"], format!("{text}\u{1f600}{text}"));
}

#[test]
fn what_cannot_be_read_is_refused() {
    for query in ["join_ignore=a", "join=t&join_ignore=", "join=t&join_ignore=a..b"] {
        assert_eq!(read(query), Err(Code::InvalidParameter), "{query}");
    }
    for query in
        ["types=", "types=a,", "types[]=a", "join=", "join=a..b", "join[a]=b", "view=", "view=all"]
    {
        assert_eq!(read(query), Err(Code::InvalidParameter), "{query}");
    }
    for query in ["exclude_types=", "exclude_types=a,", "join_across=true", "join=t&join_across=1"]
    {
        assert_eq!(read(query), Err(Code::InvalidParameter), "{query}");
    }
    assert_eq!(read("type=a&other=b"), Ok(View::default()));
}
