use std::time::{Duration, Instant};

use crate::shared::list_turns::ListTurns;

const MS: Duration = Duration::from_millis(1);

#[test]
fn lists_rest_while_clients_write() {
    let now = Instant::now();
    let turns = ListTurns::new(now);
    turns.ended(MS);
    assert_eq!([turns.wait(now), turns.wait(now)], [Duration::ZERO; 2], "no client writes");
    let write = turns.write();
    let later = now + 10 * MS;
    assert_eq!(turns.wait(later), Duration::ZERO, "one that comes alone waits for nothing");
    assert_eq!([turns.wait(later), turns.wait(later)], [4 * MS, 8 * MS]);
    for _ in 0..1_000 {
        turns.wait(later);
    }
    assert_eq!(turns.wait(later), 500 * MS, "none waits for ever");
    drop(write);
    assert_eq!(turns.wait(later), Duration::ZERO);
}
