use model::command::Principal;
use model::history::{Import, ImportedSession, OptionalFields};
use model::ids::SessionId;
use serde_json::Value;

use crate::data::export_format::{End, Export, FORMAT, Line, Pieces, SessionLine, SessionState};
use crate::data::import::read;

/// Texts and numbers of different lengths.
const PAYLOAD: &str =
    "{\"z\":\"\\ud83d\\ude00 \\\"\u{e4}\\\"\",\"a\":[1.50,12345678901234567890,-0.0,1e3],\"b\":{}}";

fn event(seq: u64) -> String {
    format!(
        "{{\"seq\":{seq},\"type\":\"t\",\"payload\":{PAYLOAD},\"actor\":\"a:b\",\"tenant_id\":\"\",\"metadata\":{{}},\
         \"refs\":{{}},\"idempotency_key\":null,\"inserted_at\":\"2026-12-21T04:00:00.500000Z\"}}"
    )
}

/// The export of a session with this many events.
fn export(events: u64) -> String {
    export_of(events, event)
}

fn export_of(events: u64, event: fn(u64) -> String) -> String {
    let creator = Principal { tenant_id: "".into(), id: "a".into(), kind: "b".into() };
    let made = ImportedSession {
        title: Some("\u{e4}".into()),
        metadata: r#"{"n":98765432109876543210,"a":1.0}"#.into(),
        creator,
        created_at: 1,
        updated_at: 2,
        version: 1,
        hidden: false,
        context: None,
    };
    let state = Import {
        session: SessionId::new("s").expect("an id"),
        kind: None,
        made: Some(Box::new(made)),
        first: events + 1,
        events: Vec::new(),
        last_at: 3,
        producers: Vec::new(),
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last: true,
    };
    let mut pieces = Pieces::default();
    (1..=events).for_each(|seq| pieces.add(&event(seq)));
    let state = SessionState::new(state, OptionalFields::default(), None);
    let session = SessionLine::new(state, pieces).expect("it can be written");
    let line = |line: &Line| serde_json::to_string(line).expect("it can be written");
    let mut lines = vec![line(&Line::Export(Export { format: FORMAT, restrictions: None }))];
    lines.push(line(&Line::Session(Box::new(session))));
    lines.extend((1..=events).map(event));
    lines.push(line(&Line::End(End { sessions: 1, events, damaged: 0 })));
    lines.join("\n")
}

/// The events that would be sent, and the first error.
fn taken(text: &str) -> (Vec<String>, Option<String>) {
    taken_from(text.as_bytes())
}

fn taken_from(input: &[u8]) -> (Vec<String>, Option<String>) {
    let (mut events, mut damage) = (Vec::new(), None);
    let mut skip = |_, why| _ = damage.get_or_insert(why);
    let ended = read("f", input, &mut skip, &|_| Ok(()), &mut |part| {
        events.extend(part.restored.part.events.into_iter().map(String::from));
        Ok(())
    });
    (events, damage.or(ended.err().map(|failure| failure.to_string())))
}

/// Each line as written by a program that sorts members.
fn sorted(text: &str, write: fn(&Value) -> serde_json::Result<String>) -> String {
    let line = |line| write(&serde_json::from_str(line).expect("it is JSON")).expect("so is this");
    text.lines().map(line).collect::<Vec<String>>().join("\n")
}

#[test]
fn an_export_that_was_written_again_says_the_same() {
    let text = export(3);
    let (events, error) = taken(&text);
    assert_eq!((&events, error), (&vec![event(1), event(2), event(3)], None));
    let in_ascii = text.replace('\u{e4}', "\\u00e4");
    for again in [
        format!("\u{feff}{}\r\n", text.replace('\n', "\r\n")),
        sorted(&text, serde_json::to_string),
        sorted(&text, serde_json::to_string_pretty),
        in_ascii.replace("\":", "\": ").replace(",\"", ", \""),
        text.replace(".000001Z", ".000001000Z").replace(":00.500000Z", ":00.5Z"),
        text.replace("1.50", "1.5").replace("-0.0", "-0").replace("1e3]", "1000.0]"),
    ] {
        let (found, error) = taken(&again);
        assert_eq!(error, None, "{again}");
        assert_eq!(found.len(), 3);
        for (seq, found) in (1..).zip(&found) {
            let start = format!("{{\"seq\":{seq},\"type\":\"t\",\"payload\":{{");
            assert!(found.starts_with(&start) && found.contains("\"idempotency_key\":"), "{found}");
        }
    }
}

/// Earlier versions stored the time of an imported event as it was given.
#[test]
fn an_exported_time_in_another_notation_matches_its_digest() {
    let text = export_of(2, |seq| event(seq).replace("04:00:00.500000Z", "06:00:00.5+02:00"));
    assert_eq!(taken(&text), (vec![event(1), event(2)], None));
}

#[test]
fn an_export_that_says_something_else_is_refused_before_it_is_sent() {
    let text = export(1_500);
    for (from, to, sent) in [
        // In the session's metadata, in its title, and in the second part of its events.
        ("98765432109876543210", "98765432109876540000", 0),
        ("\"title\":\"\u{e4}\"", "\"title\":\"?\"", 0),
        (
            "{\"seq\":1400,\"type\":\"t\",\"payload\":{\"z\":",
            "{\"seq\":1400,\"type\":\"t\",\"payload\":{\"y\":",
            1_000,
        ),
    ] {
        assert!(text.contains(from), "{from}");
        let (events, error) = taken(&text.replace(from, to));
        let error = error.expect("something changed");
        assert!(error.contains("changed after the export"), "{error}");
        assert!(events.len() <= sent, "{} events were sent before: {error}", events.len());
    }
    let rounded = text.replace("12345678901234567890", "12345678901234567000");
    let (events, error) = taken(&rounded);
    assert!(events.is_empty());
    assert!(
        error
            .is_some_and(|error| error.contains("line 1002") && error.contains("events 1 to 1000"))
    );
}

#[test]
fn an_incomplete_export_is_refused_with_its_position() {
    let text = export(3);
    for (broken, what) in [
        (text.replace("{\"seq\":2,", "{\"seq\":3,"), "f, line 4: expected event 2 of session s"),
        (
            text.replace("\"seq\":2,", "\"seq\":2,\"x\":1,"),
            "events 1 to 3 changed after the export",
        ),
        (text.replace("\"refs\":{},", "\"refs\":{,"), "f, line 3: "),
        (text[..text.len() - 40].to_owned(), "f, line 5: it is truncated"),
        (text.lines().take(3).collect::<Vec<_>>().join("\n"), "f: the export is truncated"),
    ] {
        let (_, error) = taken(&broken);
        assert!(error.as_ref().is_some_and(|error| error.contains(what)), "{what}: {error:?}");
    }
}

#[test]
fn no_damage_to_a_session_costs_another() {
    let text = export(2);
    let lines: Vec<&str> = text.lines().collect();
    let session = lines[1..4].join("\n") + "\n";
    let end = r#"{"end":{"sessions":3,"events":6}}"#;
    let (before, after) = (format!("{}\n{session}", lines[0]), format!("\n{session}{end}"));
    let session = session.trim_end().as_bytes();
    for place in (0..session.len()).step_by(3) {
        let replaced = |byte| [&session[..place], &[byte], &session[place + 1..]].concat();
        let (truncated, headless) = (session[..place].to_vec(), session[place..].to_vec());
        let changed = [b'{', b'"', b'\n', 0xff].map(replaced);
        for damaged in changed.into_iter().chain([truncated, headless]) {
            let (events, error) =
                taken_from(&[before.as_bytes(), &damaged, after.as_bytes()].concat());
            // Some changes keep the meaning, such as that of `1.50` to `1.5`.
            let count = if error.is_some() { 4 } else { 6 };
            let intact = [event(1), event(2)];
            let has_others = events.starts_with(&intact) && events.ends_with(&intact);
            let damaged = String::from_utf8_lossy(&damaged);
            assert_eq!((events.len(), has_others), (count, true), "{error:?}: {damaged}");
        }
    }
}
