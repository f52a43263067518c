//! An archive keeps the newest record of a session.

use archive::RecordDocument;
use model::api::SessionRow;
use model::ids::Seq;

use crate::place::{TestArchive, end_turn, events, incarnation, row};

crate::everywhere! {
    the_newest_record_stays
}

fn the_newest_record_stays(place: &TestArchive) {
    let (leader, former, row) = (place.open(), place.open(), row("chat"));
    leader.write(&row, 1, &events(1, 5));
    assert_eq!(place.browse().record(&row.id), Ok(None));
    for (client, last, bytes, kept) in [
        (&former, 3, b"\0first", (3, b"\0first")),
        (&leader, 5, b"\xffnewer", (5, b"\xffnewer")),
        (&former, 4, b"behind", (5, b"\xffnewer")),
        (&leader, 5, b"change", (5, b"change")),
    ] {
        let state = SessionRow { last_seq: Seq(last), ..row.clone() };
        let record = RecordDocument::new(incarnation(&row), &state, bytes[..].into());
        let outcome = client.perform(end_turn(incarnation(&row), record));
        assert_eq!(outcome, Ok(()));
        assert_eq!(place.browse().record(&row.id), Ok(Some((Seq(kept.0), kept.1[..].into()))));
    }
}
