//! What the leader has the archives do about a deleted session.

use model::api::Reply;
use model::command::Command;
use model::ending::{Holder, LifeMark, mark_archived};
use model::error::Code;
use model::history::RestoreStep;
use model::ids::{ArchiveId, Duration};
use model::limits::ERASURES_IN_ARCHIVE;
use model::request::Query;

use crate::effect::EraseStep;
use crate::tests::state::ending::delete;
use crate::tests::state::records::{ARCHIVE, attachment, restore};
use crate::tests::state::restore::part;
use crate::tests::world::{World, append, id};

const SECOND: u64 = 1_000_000;
const LATER: ArchiveId = ArchiveId(8);

/// A node whose archiver has found an archive.
fn world() -> World {
    let mut world = World::new(1, 1 << 20);
    (world.options.has_archive, world.options.erase_pause) = (true, Duration::from_secs(5));
    let mut world = world.restart();
    world.backlog(ARCHIVE);
    world
}

fn switch(world: World, archive: ArchiveId) -> World {
    let mut world = world.restart_from_checkpoint();
    world.backlog(archive);
    world
}

/// The archives that the receipt names after some passes; `None` once it is complete.
fn awaited(world: &mut World, name: &str) -> Option<Vec<Holder>> {
    for _ in 0..15 {
        world.pass(SECOND);
    }
    let Reply::Deletion(receipt) = world.answer(Query::Deletion(id(name), None)) else {
        panic!("{name} has no receipt")
    };
    receipt.erased_at.is_none().then_some(receipt.waiting_for)
}

/// The steps for an id that change an archive, without repetitions, and whether each writes a mark.
fn steps(world: &World, name: &str) -> Vec<(&'static str, bool)> {
    let asked = world.disk.forgets.iter().filter(|(life, _)| *life.session() == id(name));
    let steps = asked.filter_map(|(_, what)| match what {
        EraseStep::Writes | EraseStep::Text { .. } => None,
        EraseStep::Mark { .. } => Some(("mark", true)),
        EraseStep::Objects { .. } => Some(("objects", true)),
        EraseStep::All { deleted_at, .. } => Some(("all", deleted_at.is_some())),
    });
    let mut steps: Vec<_> = steps.collect();
    steps.dedup();
    steps
}

/// The layout `v1` and PostgreSQL can hold only one incarnation of an id at a time.
#[test]
fn the_next_life_is_archived_once_the_objects_are_removed() {
    let mut world = world();
    world.create("s");
    world.disk.archive_is_away = true;
    world.disk.in_packs.insert(id("s"));
    world.answer(delete("s"));
    assert_eq!(steps(&world, "s"), [("objects", true)], "at once");
    world.create("s");
    assert_eq!(world.backlog(ARCHIVE), []);
    world.disk.archive_is_away = false;
    assert_eq!(awaited(&mut world, "s"), Some(vec![Holder::Archive(ARCHIVE)]));
    assert_eq!(world.backlog(ARCHIVE).len(), 1);
    let last = world.disk.forgets.last().unwrap().1.clone();
    assert!(matches!(last, EraseStep::All { waited_micros, .. } if 5 * SECOND < waited_micros));
    world.disk.in_packs.clear();
    assert_eq!(awaited(&mut world, "s"), None);
    assert_eq!(steps(&world, "s"), [("objects", true), ("all", true)]);
}

#[test]
fn nothing_is_marked_for_a_session_that_an_earlier_release_imported_again() {
    let mut world = world();
    let Command::Restore(restore) = part(5, 1..3, true) else { unreachable!() };
    let RestoreStep::Part(restored) = restore.step else { unreachable!() };
    world.answer(Command::Import(Box::new(restored.part.clone())));
    world.ask(delete("s"));
    // That release wrote no mark in between, and gave the part no new generation.
    let slot = world.shard.home("s");
    world.shard.propose_own(slot, Command::Import(Box::new(restored.part)), world.now);
    world.pass(SECOND / 10);
    assert_eq!(world.backlog(ARCHIVE), []);
    assert_eq!(awaited(&mut world, "s"), None);
    assert_eq!(steps(&world, "s"), [("all", false)]);
    assert_eq!(world.backlog(ARCHIVE)[0].generation, 0);
}

#[test]
fn each_import_over_a_deletion_gets_another_generation() {
    let mut world = world();
    let Command::Restore(whole) = part(5, 1..3, true) else { unreachable!() };
    let RestoreStep::Part(restored) = whole.step.clone() else { unreachable!() };
    world.answer(part(5, 1..3, true));
    let first = world.archiver_row("s");
    let tail = world.tail("s", 0);
    let events = world.drain(tail);
    let mut generations = vec![first.generation];
    for import in [
        Command::Restore(whole),
        Command::Import(Box::new(restored.part)),
        restore(&first.row, attachment(&first, None, &events)),
    ] {
        world.answer(delete("s"));
        world = switch(world, ARCHIVE);
        let in_place = world.answer(restore(&first.row, attachment(&first, Some(2), &[])));
        assert_eq!(in_place, Reply::Refused(Box::new(Code::SessionNotFound.into())));
        assert!(matches!(world.answer(import), Reply::Session(row) if !row.importing));
        world = switch(world, ARCHIVE);
        let generation = world.archiver_row("s").generation;
        assert!(!generations.contains(&generation), "{generation} is in {generations:?}");
        generations.push(generation);
    }
    assert_eq!(awaited(&mut world, "s"), None);
    let mut forgotten: Vec<u64> = world.disk.forgets.iter().map(|it| it.0.generation).collect();
    forgotten.retain(|generation| !generations[..3].contains(generation));
    assert_eq!(forgotten, [0; 0], "the living generation is left alone");
}

#[test]
fn a_session_that_waits_for_its_keeper_is_marked_first() {
    let mut world = World::new(1, 16 * 1024);
    world.options.has_archive = true;
    let mut world = switch(world, ARCHIVE);
    world.create("s");
    world.append(append("s", None, "shared")).unwrap();
    world.fork("s", "fork", 1);
    let mut world = switch(world, ARCHIVE);
    world.disk.unreadable = true;
    world.answer(delete("s"));
    world.pass(2 * SECOND);
    assert_eq!(steps(&world, "s"), [("mark", true)]);
    world.disk.unreadable = false;
    world.pass(SECOND);
    assert_eq!(steps(&world, "s")[..2], [("mark", true), ("objects", true)]);
}

#[test]
fn deletions_that_wait_for_packs_delay_no_other() {
    let mut world = world();
    let waiting: Vec<String> = (0..3 * ERASURES_IN_ARCHIVE).map(|n| format!("s{n}")).collect();
    world.disk.in_packs = waiting.iter().map(|name| id(name)).collect();
    for name in waiting.iter().map(String::as_str).chain(["last"]) {
        world.create(name);
        world.answer(delete(name));
    }
    assert_eq!(awaited(&mut world, "last"), None);
    assert_eq!(world.shard.gauges().deletions_pending, waiting.len() as u64);
}

/// A deleted session that was marked in `ARCHIVE`, and whose row `LATER` got after that.
fn deleted_in_two_archives(is_marked_in_later: bool) -> World {
    let mut world = world();
    world.create("s");
    world.append(append("s", None, "one")).unwrap();
    let life = world.archiver_row("s").life;
    let mark = |archive| mark_archived(archive, vec![LifeMark { session: id("s"), life, seq: 1 }]);
    world.answer(mark(ARCHIVE));
    let mut world = switch(world, LATER);
    if is_marked_in_later {
        world.answer(mark(LATER));
    }
    let mut world = world.restart_from_checkpoint();
    world.answer(delete("s"));
    world
}

#[test]
fn a_deletion_reaches_each_archive_when_that_is_configured() {
    for (is_marked, first, second) in
        [(true, LATER, ARCHIVE), (true, ARCHIVE, LATER), (false, ARCHIVE, LATER)]
    {
        let mut world = switch(deleted_in_two_archives(is_marked), first);
        assert_eq!(awaited(&mut world, "s"), Some(vec![Holder::Archive(second)]));
        assert!(world.shard.erasure_obstacle().unwrap().contains(&second.to_string()));
        let mut world = switch(world, second);
        assert_eq!(awaited(&mut world, "s"), None);
        assert_eq!(world.shard.erasure_obstacle(), None);
        for archive in [first, second] {
            let is_it = |what| matches!(what, EraseStep::All { archive: it, .. } if it == archive);
            assert!(world.disk.forgets.iter().any(|(_, what)| is_it(what.clone())));
        }
    }
}

#[test]
fn a_receipt_does_not_wait_for_a_lost_archive() {
    let mut world = deleted_in_two_archives(true);
    world.options.lost_archives = vec![ARCHIVE, LATER];
    let mut world = switch(world, LATER);
    assert_eq!(awaited(&mut world, "s"), None);
    assert_eq!(steps(&world, "s"), [("objects", true), ("all", true)], "this one is configured");
}
