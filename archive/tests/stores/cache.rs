//! Events that were read are cached, and only missing ones are requested.

use crate::place::{TestArchive, check, events, read, row};

crate::everywhere! {
    cached_events_are_not_requested_again
}

fn cached_events_are_not_requested_again(place: &TestArchive) {
    let (client, row, written) = (place.open(), row("ses_cached"), events(1, 600));
    client.write(&row, 1, &written);
    check(&client.read(&row, 1, 512), 1, &written[..512]);
    place.remove_events();
    check(&client.read(&row, 1, 512), 1, &written[..512]);
    check(&client.read(&row, 255, 258), 255, &written[254..258]);
    // The other events were never read, and another client has its own cache.
    for (client, first) in [(&client, 513), (&place.open(), 1)] {
        let outcome = client.perform_read(&read(&row, first, 600));
        let Err(why) = outcome else { panic!("{first}: {outcome:?}") };
        assert!(
            why.to_string().contains(&format!("lacks event {first} of session ses_cached")),
            "{why}"
        );
        assert_eq!(client.status().error, None, "the archive itself works");
    }
}
