//! Events are read as they were written.

use std::thread;

use model::ids::Seq;

use crate::place::{CLUSTER, Client, TestArchive, check, event, events, read, row, write};

crate::everywhere! {
    events_are_read_back_unchanged
    writing_again_changes_nothing
    objects_grow_event_by_event
    a_writer_without_a_cache_extends_an_object
    ids_of_every_kind
    very_large_events
    two_writers_of_one_session
    many_sessions_at_once
    missing_events_end_a_read
}

fn events_are_read_back_unchanged(place: &TestArchive) {
    let (client, row) = (place.open(), row("ses_demo"));
    let mut written = events(1, 600);
    for (seq, payload) in [
        (2, r#"{"a":"\u0000","b":"\ud83d\ude00 \u00e9","\u0000":1}"#),
        (3, r#"{"a":18446744073709551616000000000000,"b":1.0,"c":1e400,"d":-0}"#),
        (4, "{\r\n  \"a\": [1,\n2],\t\"a\": \"twice\"\n}"),
        (256, "{\"text\":\"\u{65e5}\u{672c}\u{8a9e} \u{1f600}\"}"),
        (257, "{}"),
    ] {
        written[seq - 1] = event(seq as u64, payload);
    }
    // More digits after the decimal point than a database supports.
    written[4] = event(5, &format!(r#"{{"a":1.{}e-9999}}"#, "9".repeat(9_900)));
    let mut first = 1;
    for batch in written.chunks(250) {
        first += batch.len() as u64;
        assert_eq!(client.write(&row, first - batch.len() as u64, batch).1, first - 1);
    }
    for client in [client, place.open()] {
        check(&client.read(&row, 1, 600), 1, &written);
        check(&client.read(&row, 255, 258), 255, &written[254..258]);
        check(&client.read(&row, 600, 600), 600, &written[599..]);
    }
}

fn writing_again_changes_nothing(place: &TestArchive) {
    let (client, row, written) = (place.open(), row("ses_again"), events(1, 260));
    let archive = client.write(&row, 1, &written);
    assert_eq!(archive.1, 260);
    assert_eq!(client.write(&row, 1, &written), archive);
    let other = place.open();
    assert_eq!(other.write(&row, 1, &written), archive);
    assert_eq!(
        other.write(&row, 1, &written[..5]),
        (archive.0, 5),
        "others were compared with nothing"
    );
    assert_eq!(other.write(&row, 250, &written[249..]), archive);
    check(&other.read(&row, 1, 260), 1, &written);
}

fn objects_grow_event_by_event(place: &TestArchive) {
    let (client, row, written) = (place.open(), row("ses_grows"), events(1, 20));
    for end in 1..=20 {
        // From the object's first event, as the engine does it.
        assert_eq!(client.write(&row, 1, &written[..end]).1, end as u64);
        check(&client.read(&row, 1, end as u64), 1, &written[..end]);
    }
}

fn a_writer_without_a_cache_extends_an_object(place: &TestArchive) {
    let (row, written) = (row("ses_heir"), events(1, 300));
    assert_eq!(place.open().write(&row, 1, &written[..100]).1, 100);
    assert_eq!(place.open().write(&row, 101, &written[100..200]).1, 200);
    assert_eq!(place.open().write(&row, 1, &written).1, 300);
    check(&place.open().read(&row, 1, 300), 1, &written);
}

fn ids_of_every_kind(place: &TestArchive) {
    let long = "x".repeat(5_000);
    let longer = "\u{1f600}".repeat(1_250);
    let ids = ["..", "a/b?c=d&e f", "\u{65e5}\u{672c}", "'; drop table events; --", &long, &longer];
    let client = place.open();
    for (number, id) in ids.iter().enumerate() {
        let written = [event(1, &format!("{{\"n\":{number}}}"))];
        client.write(&row(id), 1, &written);
    }
    for (number, id) in ids.iter().enumerate() {
        check(&client.read(&row(id), 1, 1), 1, &[event(1, &format!("{{\"n\":{number}}}"))]);
    }
}

fn very_large_events(place: &TestArchive) {
    let (client, row) = (place.open(), row("ses_large"));
    let large = |seq: u64| {
        let text = char::from(b'a' + u8::try_from(seq).unwrap()).to_string().repeat(7_900_000);
        event(seq, &format!(r#"{{"text":"{text}"}}"#))
    };
    let written: Vec<_> = (1..=5).map(large).collect();
    assert_eq!(client.write(&row, 1, &written[..3]).1, 3);
    // An unfinished object of this size is written again only after a while, a finished one at
    // once.
    let last = client.write(&row, 1, &written).1;
    assert!((3..=5).contains(&last), "{last}");
    // The cache unpacks a whole object for each read. Unoptimized and at the archiver's low
    // priority, that takes longer than a read may.
    let mut settings = place.settings();
    settings.read_cache.compressed = false;
    let reader = Client::start(&settings, CLUSTER);
    check(&reader.read(&row, 1, last), 1, &written[..usize::try_from(last).unwrap()]);
}

/// Archived events only grow: a writer that is behind removes none of the other one's.
fn two_writers_of_one_session(place: &TestArchive) {
    let (row, written) = (row("ses_two"), events(1, 400));
    let writers: Vec<_> = [7, 11].map(|step| (place.open(), step)).into();
    thread::scope(|scope| {
        for (client, step) in &writers {
            let (row, written) = (&row, &written);
            scope.spawn(move || {
                for end in (*step..written.len()).step_by(step * 5).chain([written.len()]) {
                    // A write that always conflicts reports it, and is retried.
                    while let Err(why) = client.perform(write(row, 1, &written[..end])) {
                        assert!(why.to_string().contains("other writers"), "{why}");
                    }
                }
            });
        }
    });
    check(&writers[0].0.read(&row, 1, 400), 1, &written);
}

fn many_sessions_at_once(place: &TestArchive) {
    let client = place.open();
    let writes = (0..200).map(|it| write(&row(&format!("ses_{it}")), 1, &events(1, 1 + it % 7)));
    for (number, written) in (0..).zip(client.perform_together(writes)) {
        assert_eq!(written.unwrap().1, Seq(1 + number % 7));
    }
}

fn missing_events_end_a_read(place: &TestArchive) {
    let (client, row) = (place.open(), row("ses_hole"));
    client.write(&row, 1, &events(1, 5));
    client.write(&row, 8, &events(8, 9));
    assert_eq!(client.perform_read(&read(&row, 1, 9)), client.perform_read(&read(&row, 1, 5)));
    for first in [6, 10, 300] {
        let Err(why) = client.perform_read(&read(&row, first, 400)) else { panic!() };
        assert!(
            why.to_string().contains(&format!("lacks event {first} of session ses_hole")),
            "{why}"
        );
    }
    assert_eq!(client.status().error, None, "the archive itself works");
}
