//! Erasure counts as overdue by its age, whatever delays it.

use model::command::Command;
use model::command::legacy::CreateExpiring;
use model::ending::Holder;
use model::expiry::Expiry;
use model::ids::{Duration, Seq};
use model::limits::ERASE_PASSES;
use model::reconcile::{Hold, Reconcile};
use model::redaction::Redact;
use model::request::Query;

use crate::effect::ErasureStage;
use crate::tests::state::ending::delete;
use crate::tests::state::records::ARCHIVE;
use crate::tests::world::{World, append, blank, creation, id};

const SECOND: u64 = 1_000_000;
/// The promise in seconds, with one pass each second.
const LIMIT: u64 = ERASE_PASSES;

/// A node with the session `s`, whose archive completes no erasure.
fn without_archive() -> World {
    let mut world = World::new(1, 1 << 20);
    world.options.has_archive = true;
    world.options.erase_pause = Duration::from_secs(1);
    let mut world = world.restart();
    world.backlog(ARCHIVE);
    world.create("s");
    world.append(append("s", None, "text")).unwrap();
    world.disk.archive_is_away = true;
    world
}

/// The age in seconds and the stage of overdue erasure, after some seconds.
fn after(world: &mut World, seconds: u64) -> Option<(u64, ErasureStage)> {
    (0..seconds).for_each(|_| world.pass(SECOND));
    let overdue = world.shard.overdue_erasure()?;
    Some((overdue.age.as_micros() / SECOND, overdue.stage))
}

fn waits_for_archive(stage: &ErasureStage) -> bool {
    matches!(stage, ErasureStage::Erasing(holders) if holders.contains(&Holder::Archive(ARCHIVE)))
}

#[test]
fn a_pending_receipt_is_overdue_at_every_check_until_it_is_complete() {
    let first = Seq(1);
    let redact = Redact { session: id("s"), from: first, to: first, notice: None, at: 0 };
    for command in [delete("s"), Command::Redact(Box::new(redact))] {
        let mut world = without_archive();
        world.answer(command);
        assert_eq!(after(&mut world, LIMIT - 1), None);
        assert!(after(&mut world, 3).is_some());
        for _ in 0..2 * LIMIT {
            let (_, stage) = after(&mut world, 1).unwrap();
            assert!(waits_for_archive(&stage), "{stage:?}");
        }
        world.disk.archive_is_away = false;
        assert_eq!(after(&mut world, LIMIT), None);
    }
}

#[test]
fn an_age_survives_a_restart_but_counts_only_after_a_grace_period() {
    let mut world = without_archive();
    world.answer(delete("s"));
    assert!(matches!(after(&mut world, 100), Some((100, _))));

    let wall = world.now.wall;
    let mut world = world.restart_from_checkpoint();
    world.now.wall = wall;
    world.backlog(ARCHIVE);
    assert_eq!(after(&mut world, LIMIT / 4 - 1), None);
    let (age, _) = after(&mut world, 3).unwrap();
    assert!(age > 100, "{age}");
}

#[test]
fn a_copy_for_forks_that_does_not_end_is_overdue() {
    let mut world = without_archive();
    world.disk.archive_is_away = false;
    world.fork("s", "fork", 1);
    let mut world = world.restart_from_checkpoint();
    world.backlog(ARCHIVE);
    world.disk.unreadable = true;
    world.answer(delete("s"));
    assert_eq!(after(&mut world, LIMIT - 1), None);
    assert_eq!(after(&mut world, 3), Some((LIMIT + 2, ErasureStage::Copying)));

    world.disk.unreadable = false;
    assert_eq!(after(&mut world, LIMIT), None);
}

#[test]
fn an_expired_session_is_overdue_after_twice_its_retention() {
    let mut world = World::new(1, 1 << 20);
    world.options.expired_retention = Duration::from_secs(20);
    let mut world = world.restart();
    let create = blank("s");
    let create = CreateExpiring { create, expiry: Expiry::After(1) };
    world.answer(creation(create));
    assert_eq!(after(&mut world, 3), None);

    // A shard that waits for a comparison with its archive deletes nothing.
    world.answer(Query::Reconcile(Box::new(Reconcile::Hold(Hold::All))));
    assert_eq!(after(&mut world, 35), None);
    assert!(matches!(after(&mut world, 10), Some((41.., ErasureStage::Expired))));

    world.answer(Query::Reconcile(Box::new(Reconcile::Hold(Hold::Sessions(Vec::new())))));
    assert_eq!(after(&mut world, 5), None);
}
