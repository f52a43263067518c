use std::collections::BTreeSet;

use crate::history::is_same_event;
use crate::ids::Seq;
use crate::redaction::{Ranges, is_redacted, redact};

const TIME: &str = r#""inserted_at":"2026-01-31T12:00:00.000000Z""#;
const REST: &str = r#""refs":{},"idempotency_key":"secret""#;
const PLAIN: &str = r#""type":"redacted","payload":{}"#;

#[test]
fn only_seq_time_and_structure_stay() {
    let cases = [
        (r#""type":"secret","payload":{"inserted_at":"secret"},"actor":"secret""#, PLAIN),
        (r#""type":"redacted","payload":{},"metadata":{"starcite_redacted":true}"#, PLAIN),
        (
            r#""type":"run.ended","payload":{"run":7,"worker":"secret","status":"done",
                "first_seq":2},"metadata":{"secret":1,"starcite_run":7}"#,
            r#""type":"run.ended","payload":{"run":7,"status":"done","first_seq":2},
                "metadata":{"starcite_run":7,"starcite_redacted":true}"#,
        ),
        (
            r#""type":"run.ended","payload":{"status":"secret"},"metadata":{"starcite_run":7}"#,
            r#""type":"run.ended","payload":{"run":7},
                "metadata":{"starcite_run":7,"starcite_redacted":true}"#,
        ),
        (r#""type":"run.started","metadata":{"starcite_run":7,"starcite_client":true}"#, PLAIN),
        (r#""type":"run.started","payload":{},"metadata":{"starcite_run":"secret"}"#, PLAIN),
        (
            r#""type":"item.deleted","payload":{"id":"secret","seq":3}"#,
            r#""type":"item.deleted","payload":{"seq":3},"metadata":{"starcite_redacted":true}"#,
        ),
        (r#""type":"item.deleted","payload":{"seq":"secret"}"#, PLAIN),
        (
            r#""type":"events.redacted","payload":{"from":1,"to":2,"why":"secret"}"#,
            r#""type":"events.redacted","payload":{"from":1,"to":2},
                "metadata":{"starcite_redacted":true}"#,
        ),
    ];
    for (members, kept) in cases {
        let event = format!(r#"{{"seq":9,{members},{REST},{TIME}}}"#);
        let kept: String = kept.split_whitespace().collect();
        let form = redact(Seq(9), event.as_bytes());
        assert_eq!(String::from_utf8_lossy(&form), format!(r#"{{"seq":9,{kept},{TIME}}}"#));
        assert_eq!(redact(Seq(9), &form), form);
        assert!(is_redacted(&form) && !is_redacted(event.as_bytes()), "{event}");
        let form = String::from_utf8(form).unwrap();
        assert!(is_same_event(&event, &form) && is_same_event(&form, &event));
        assert!(!is_same_event(&event.replace("2026", "2027"), &form));
    }
}

#[test]
fn a_text_that_is_no_event_is_redacted_too() {
    assert_eq!(redact(Seq(1), b"{\"secret\xff"), format!(r#"{{"seq":1,{PLAIN}}}"#).as_bytes());
}

/// All sets of the seqs 1 to 6, against all others.
#[test]
fn ranges_are_sets() {
    let seqs = |bits: u64| (1..=6).filter(|seq| bits >> (seq - 1) & 1 == 1).map(Seq).collect();
    let sets: Vec<BTreeSet<Seq>> = (0..64).map(seqs).collect();
    let ranges = |seqs: &BTreeSet<Seq>| seqs.iter().rev().map(|seq| (*seq, *seq)).collect();
    for (set, other) in sets.iter().flat_map(|set| sets.iter().map(move |other| (set, other))) {
        let (mut own, others): (Ranges, Ranges) = (ranges(set), ranges(other));
        assert!(own.is_sound() && own.events() == set.len() as u64);
        assert_eq!(own.without(&others), ranges(&(set - other)));
        if let Some((from, to)) = others.iter().next() {
            let within = set.range(from..=to).copied().collect();
            assert_eq!(own.within(from, to), ranges(&within));
            assert_eq!(own.overlaps(from, to), !within.is_empty());
        }
        own.extend(others.iter());
        assert_eq!(own, ranges(&(set | other)));
    }
}
