//! Event objects: events are merged by seq, existing ones stay, and conflicts are detected.

use bytes::Bytes;
use model::ids::Seq;

use crate::formats::Line;
use crate::formats::chunk::{body, fitting, merge, parse};
use crate::store::{ArchiveError, Conflict};

fn line(seq: u64, payload: &str) -> Line {
    let json = format!(
        r#"{{"seq":{seq},"type":"t","payload":{payload},"inserted_at":"2026-01-01T00:00:00Z"}}"#
    );
    Line { seq: Seq(seq), json: Bytes::from(json) }
}

fn lines(seqs: &[u64]) -> Vec<Line> {
    seqs.iter().map(|seq| line(*seq, "{}")).collect()
}

#[test]
fn written_lines_are_read_back() {
    let written = lines(&[1, 2, 5]);
    let object = Bytes::from(body(&written));
    assert!(!object.ends_with(b"\n"));
    assert_eq!(parse("k", &object), Ok(written));
    assert_eq!(parse("k", &Bytes::new()), Ok(Vec::new()));
}

#[test]
fn damage_is_named() {
    for (damaged, words) in [
        (lines(&[2, 1]), "object k is damaged: line 2 has seq 1"),
        (lines(&[1, 1]), "line 2"),
        (
            vec![line(1, "{}"), Line { seq: Seq(2), json: Bytes::from("{\"se") }],
            "line 2 is no event",
        ),
    ] {
        match parse("k", &Bytes::from(body(&damaged))) {
            Err(ArchiveError::BadData(text)) => assert!(text.contains(words), "{text}"),
            other => panic!("{other:?}"),
        }
    }
}

#[test]
fn merging() {
    assert_eq!(merge(lines(&[1, 2]), &lines(&[2, 3])), Ok(lines(&[1, 2, 3])));
    assert_eq!(merge(lines(&[4, 9]), &lines(&[5, 6])), Ok(lines(&[4, 5, 6, 9])));
    assert_eq!(merge(lines(&[]), &lines(&[5])), Ok(lines(&[5])));
    assert_eq!(
        merge(lines(&[1, 2, 3]), &[line(2, "{\"a\":1}")]),
        Err(ArchiveError::Conflict(Conflict::Event(Seq(2))))
    );
}

#[test]
fn all_writers_split_objects_at_the_same_event() {
    let large = format!("{{\"a\":\"{}\"}}", "x".repeat(15 * 1024 * 1024));
    let all: Vec<Line> = (1..=5).map(|seq| line(seq, &large)).collect();
    assert_eq!(fitting(&all), 2);
    assert_eq!(fitting(&all[..1]), 1);
    assert_eq!(fitting(&lines(&[1, 2, 3])), 3);
}
