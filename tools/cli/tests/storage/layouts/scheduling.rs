//! The backlog of one session does not delay the others.

use services::{MemoryStore, Rules};

use super::{Archive, append, create, read};
use crate::harness::server::Server;
use crate::harness::wait::until;

#[test]
fn a_new_session_overtakes_a_long_backlog() {
    let store = MemoryStore::start(Rules::PLAIN);
    let (archive, mut server) = (Archive::bucket(&store, "v1"), Server::start_with(&[]));
    create(&server.api(), "long");
    (0..8).for_each(|_| append(&server.api(), "long", 400, "backlog"));
    server.kill();
    // `long` and `new` in base64.
    let (long, new) = ("/events/v1/bG9uZw/", "/events/v1/bmV3/");
    store.hold_targets(long);
    // Each write takes longer than a turn.
    server.set_environment(&archive.with(&[("STARCITE_ARCHIVE_FLUSH_INTERVAL_MS", "2")]));
    server.run();
    until("the backlog's first turn has begun", || 0 < store.held());
    create(&server.api(), "new");
    append(&server.api(), "new", 1, "news");
    store.release();
    until("the backlog is written", || store.keys(long).len() == 13);
    archive.await_events("new", &read(&server.api(), "new"));
    let requests = store.take_all_requests();
    let last_put = |key| requests.iter().rposition(|it| it.starts_with("PUT") && it.contains(key));
    assert!(last_put(new).unwrap() < last_put(long).unwrap(), "{requests:#?}");
}
