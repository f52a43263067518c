//! A server that reports ready at one place reports it everywhere.

use serde_json::Value;

use crate::harness::operator::run;
use crate::harness::server::Server;
use crate::harness::wait::until;

#[test]
fn status_agrees_with_wait_ready_at_once() {
    let mut server = Server::start();
    for _ in 0..5 {
        assert!(server.terminate().success());
        server.spawn();
        // The command needs the server's address, which the server writes during its start.
        until("the server is ready", || run(&server, &["ops", "wait-ready", "60000"]).0 == 0);
        let (_, text) = run(&server, &["status", "--json"]);
        let seen: Value = serde_json::from_str(&text).expect("it prints JSON");
        assert_eq!(seen["nodes"][0]["state"], "ready", "{seen}");
    }
}
