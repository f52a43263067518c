use crate::scenario::upgrade::contents::{Appended, Contents};

const A: &str = r#"{"session":{"id":"a","title":"Oslo"}}"#;
const B: &str = r#"{"session":{"id":"b","last_seq":0}}"#;
const B_AFTER: &str = r#"{"session":{"id":"b","last_seq":1}}"#;
const FIRST: &str = r#"{"seq":1,"type":"message"}"#;
const SECOND: &str = r#"{"seq":2,"type":"message"}"#;
const LATER: &str = r#"{"seq":1,"type":"later","payload":{"number":7}}"#;
const DOUBLED: &str = r#"{"seq":2,"type":"later","payload":{"number":7}}"#;

fn check(after: &[&str]) -> Result<(), String> {
    let read = |lines: &[&str]| Contents::read(lines.join("\n").as_bytes());
    let acknowledged = [Appended { session: "b".to_owned(), seq: 1, number: 7 }];
    read(after)?.check(&read(&[A, FIRST, SECOND, B])?, &acknowledged)
}

#[test]
fn an_upgrade_may_add_only_the_acknowledged_appends() {
    assert_eq!(check(&[B_AFTER, LATER, A, FIRST, SECOND]), Ok(()));
    let renamed = A.replace("Oslo", "Bergen");
    let cases: [(&[&str], &str); 7] = [
        (&[A, FIRST, SECOND, B], "event 1 of b is lost"),
        (&[A, FIRST, SECOND, B_AFTER, LATER, DOUBLED], "event 2 of b was not acknowledged"),
        (&[A, FIRST, SECOND, B_AFTER, LATER, LATER], "the export repeats"),
        (&[B_AFTER, LATER], "the session a is lost"),
        (&[A, FIRST, B_AFTER, LATER], "the earlier events of a have changed"),
        (&[A, SECOND, FIRST, B_AFTER, LATER], "the earlier events of a have changed"),
        (&[&renamed, FIRST, SECOND, B_AFTER, LATER], "the session a has changed"),
    ];
    for (after, expected) in cases {
        let error = check(after).unwrap_err();
        assert!(error.starts_with(expected), "{error}");
    }
}
