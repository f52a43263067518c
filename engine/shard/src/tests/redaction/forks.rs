//! A text stays exactly as long as one session of a tree shows it.

use model::api::Reply;
use model::error::Code;
use model::request::Query;

use super::{command, masked, on_disk, with_chat};
use crate::tests::state::ending::delete;
use crate::tests::state::records::ARCHIVE;
use crate::tests::world::{World, id};

const RANGE: [(u64, u64); 1] = [(95, 105)];

fn redact(world: &mut World, name: &str, from: u64, to: u64) {
    world.receipt(command(name, from, to)).unwrap();
    assert!(world.erases_text(name), "{name}");
}

#[test]
fn an_earlier_fork_keeps_the_text_and_a_later_one_lacks_it() {
    let (mut world, chat) = with_chat();
    world.fork("s", "earlier", 100);
    redact(&mut world, "s", 95, 105);
    world.fork("s", "later", 200);
    for _ in 0..2 {
        assert!(world.read_all("s") == masked(&chat, &RANGE));
        assert!(world.read_all("earlier") == chat[..100]);
        assert!(world.read_all("later") == masked(&chat[..200], &RANGE));
        world = world.restart();
    }
    assert_eq!(on_disk(&world.disk, &[95, 100, 101, 105, 106]), [95, 100, 106]);
    redact(&mut world, "earlier", 95, 99);
    assert_eq!(on_disk(&world.disk, &[94, 95, 99, 100]), [94, 100]);
}

#[test]
fn a_fork_redacts_inherited_events_for_itself_alone() {
    let (mut world, chat) = with_chat();
    world.fork("s", "fork", 200);
    redact(&mut world, "fork", 95, 105);
    assert!(world.read_all("fork") == masked(&chat[..200], &RANGE));
    assert!(world.read_all("s") == chat);
    redact(&mut world, "s", 95, 105);
    assert_eq!(on_disk(&world.disk, &[94, 95, 105]), [94]);
    assert_eq!(world.shard.gauges().sessions, 2, "no keeper was needed");
}

#[test]
fn the_text_goes_with_the_last_session_that_shows_it() {
    for order in [["s", "twig"], ["twig", "s"]] {
        let (mut world, chat) = with_chat();
        world.fork("s", "fork", 200);
        // With the event 201 it reads through the fork.
        world.append(crate::tests::world::append("fork", None, "own")).unwrap();
        world.fork("fork", "twig", 201);
        redact(&mut world, "fork", 95, 105);
        world.erase(order[0]);
        assert!(world.read_all(order[1])[..200] == chat[..200]);
        world.erase(order[1]);
        assert_eq!(on_disk(&world.disk, &[94, 95, 105, 106]), [94, 106], "{order:?}");
        assert!(world.read_all("fork")[..200] == masked(&chat[..200], &RANGE));
    }
}

#[test]
fn a_crash_at_any_step_leaves_the_fork_its_text() {
    for steps in (1..).step_by(3) {
        let (mut world, chat) = with_chat();
        world.fork("s", "fork", 100);
        world.ask(command("s", 95, 105));
        let is_over = world.run_some(steps);
        let mut world = world.restart();
        redact(&mut world, "s", 95, 105);
        assert!(world.read_all("fork") == chat[..100], "{steps}");
        assert_eq!(world.shard.gauges().sessions, 3, "one keeper");
        if is_over {
            return;
        }
    }
}

#[test]
fn the_archiver_waits_until_a_keeper_has_the_text() {
    let (mut world, chat) = with_chat();
    world.fork("s", "fork", 100);
    world.disk.unreadable = true;
    world.receipt(command("s", 95, 105)).unwrap();
    assert!(world.backlog(ARCHIVE).iter().all(|row| row.row.id != id("s")));
    let record = world.answer(Query::Record(ARCHIVE, id("s")));
    assert!(matches!(record, Reply::Refused(it) if it.code == Code::EventStoreBackpressure));
    assert!(!world.erases_text("s") && world.disk.forgets.is_empty());
    world.disk.unreadable = false;
    assert!(world.erases_text("s"));
    assert!(world.backlog(ARCHIVE).iter().any(|row| row.row.id == id("s")));
    assert!(world.read_all("fork") == chat[..100]);
}

#[test]
fn sessions_that_are_deleted_during_the_copy_leave_no_keeper() {
    for steps in 1..30 {
        let (mut world, _) = with_chat();
        world.fork("s", "fork", 250);
        world.ask(command("s", 95, 105));
        world.run_some(steps);
        world.ask(delete("fork"));
        world.erase("s");
        world.erase("fork");
        let gauges = world.shard.gauges();
        assert_eq!((gauges.sessions, world.shard.machine.session_bytes), (0, 0), "{steps}");
    }
}

#[test]
fn the_receipt_waits_for_a_keeper_whose_fork_is_deleted_during_the_copy() {
    for steps in 1..30 {
        let (mut world, _) = with_chat();
        world.fork("s", "fork", 250);
        world.ask(command("s", 5, 6));
        world.run_some(steps);
        world.answer(delete("fork"));
        assert!(world.erases_text("s"), "{steps}");
        // After the hand-over, the fork's own receipt speaks of the keeper.
        let Reply::Deletion(fork) = world.answer(Query::Deletion(id("fork"), None)) else {
            panic!("the fork has a receipt")
        };
        assert!(fork.erased_at.is_none() || on_disk(&world.disk, &[5]).is_empty(), "{steps}");
    }
}
