//! The text leaves log, chunks, checkpoints and archives.

use model::api::Reply;
use model::command::Command;
use model::ending::Holder;
use model::ids::{ArchiveId, Seq};
use model::redaction::TextStep;
use model::request::Query;

use super::{EVENTS, SECOND, command, masked, on_disk, ranges, text, with_chat};
use crate::effect::EraseStep;
use crate::tests::state::ending::delete;
use crate::tests::state::records::{ARCHIVE, attachment, restore};
use crate::tests::world::{World, append, create, id};

const ALL: [(u64, u64); 2] = [(65, 75), (290, 300)];
/// The ends of those ranges, and their neighbours.
const PROBES: [u64; 7] = [64, 65, 75, 76, 289, 290, 300];
const NEIGHBOURS: [u64; 3] = [64, 76, 289];

#[test]
fn a_crash_at_any_step_leaves_the_other_events_whole() {
    for steps in (1..).step_by(2) {
        let (mut world, chat) = with_chat();
        for (from, to) in ALL {
            world.ask(command("s", from, to));
        }
        let is_over = world.run_some(steps);
        let mut world = world.restart();
        for (from, to) in ALL {
            world.receipt(command("s", from, to)).unwrap();
        }
        assert!(world.erases_text("s"), "{steps}");
        assert_eq!(on_disk(&world.disk, &PROBES), NEIGHBOURS, "{steps}");
        assert!(world.restart().read_all("s") == masked(&chat, &ALL), "{steps}");
        if is_over {
            return;
        }
    }
}

#[test]
fn a_retry_is_recognized_and_its_text_is_erased_again() {
    let (mut world, _) = with_chat();
    world.receipt(command("s", EVENTS, EVENTS)).unwrap();
    assert!(world.erases_text("s"));
    for text in ["a guess".to_owned(), text(EVENTS)] {
        let appended = world.append(append("s", Some(("p", EVENTS)), &text)).unwrap();
        assert_eq!((appended.seq, appended.deduped), (Seq(EVENTS), true));
    }
    assert_eq!(world.receipt(Query::Redactions(id("s"))).unwrap().erased_at, None);
    assert!(world.erases_text("s"));
    assert_eq!(on_disk(&world.disk, &[EVENTS]), [0; 0]);
}

#[test]
fn a_redaction_that_finds_no_room_lets_deletions_free_some() {
    let (mut world, chat) = with_chat();
    world.create("other");
    world.append(append("other", None, &text(1_000))).unwrap();
    world.shard.flush_now();
    world.run();
    world.disk.full_for_checkpoints = true;
    let erased = world.shard.facts().erased_bytes;
    world.ask(command("s", 65, 75));
    world.answer(delete("other"));
    assert!(!world.erases_text("s"));
    assert!(erased < world.shard.facts().erased_bytes);
    let mut world = world.restart();
    assert!(world.read_all("s") == masked(&chat, &[(65, 75)]));
    world.disk.full_for_checkpoints = false;
    assert!(world.erases_text("s"));
    assert_eq!(on_disk(&world.disk, &[64, 65, 1_000]), [64]);
}

#[test]
fn a_block_that_cannot_be_read_is_named_as_an_obstacle() {
    let (mut world, _) = with_chat();
    world.disk.unreadable = true;
    world.receipt(command("s", 65, 75)).unwrap();
    assert!(!world.erases_text("s"));
    assert!(world.shard.erasure_obstacle().is_some_and(|text| text.contains("redacted")));
    world.disk.unreadable = false;
    assert!(world.erases_text("s"));
    assert_eq!((on_disk(&world.disk, &[65]), world.shard.erasure_obstacle()), (vec![], None));
}

fn with_archive(mut world: World, archive: ArchiveId) -> World {
    world.options.has_archive = true;
    let mut world = world.restart_from_checkpoint();
    world.backlog(archive);
    world
}

/// The steps that the archiver was given, without repetitions.
fn steps(world: &mut World) -> Vec<&'static str> {
    let steps = world.disk.forgets.drain(..).map(|(_, what)| match what {
        EraseStep::Text { step: TextStep::Writes, .. } => "writes",
        EraseStep::Text { step: TextStep::Objects { .. }, .. } => "objects",
        EraseStep::Text { step: TextStep::All { .. }, .. } => "all",
        other => panic!("{other:?}"),
    });
    let mut steps: Vec<_> = steps.collect();
    steps.dedup();
    steps
}

#[test]
fn the_receipt_waits_for_each_archive() {
    const LATER: ArchiveId = ArchiveId(8);
    let waiting =
        |world: &mut World| world.receipt(Query::Redactions(id("s"))).unwrap().waiting_for;
    let mut world = with_archive(with_chat().0, ARCHIVE);
    world.mark_packed("s", EVENTS, false);
    world.disk.archive_is_away = true;
    world.receipt(command("s", 1, 2)).unwrap();
    let [row] = &world.backlog(ARCHIVE)[..] else { panic!("the row has changed") };
    assert_eq!((row.row_changed, &row.redacted), (true, &ranges(&[(1, 2)])));
    assert!(!world.erases_text("s"));
    world.disk.archive_is_away = false;

    let mut world = with_archive(world, LATER);
    assert!(!world.erases_text("s"));
    assert_eq!(waiting(&mut world), [Holder::Archive(ARCHIVE)]);
    assert!(world.shard.erasure_obstacle().is_some_and(|text| text.contains("not configured")));

    steps(&mut world);
    let mut world = with_archive(world, ARCHIVE);
    assert!(world.erases_text("s"));
    assert_eq!(steps(&mut world), ["writes", "objects", "all"]);
    assert_eq!(waiting(&mut world), []);
}

#[test]
fn a_record_redacts_the_events_that_a_restore_brings() {
    let (mut world, chat) = with_chat();
    world.receipt(command("s", 65, 75)).unwrap();
    let row = world.archiver_row("s");
    assert!(world.erases_text("s"));
    assert_eq!(world.archiver_row("s").record, row.record, "erasure is not part of a record");
    let mut restored = World::new(1, 1 << 20);
    for (count, part) in (1..).zip(chat.chunks(70)) {
        restored.answer(restore(&row.row, attachment(&row, None, part)));
        let shown = &chat[..chat.len().min(count * 70)];
        assert!(restored.read_all("s") == masked(shown, &[(65, 75)]));
    }
    restored.pass(SECOND);
    assert!(restored.erases_text("s"));
    assert_eq!(on_disk(&restored.disk, &[64, 65, 75]), [64]);
}

#[test]
fn one_step_in_the_archive_takes_all_ranges_that_are_due() {
    let mut world = with_archive(with_chat().0, ARCHIVE);
    for seq in (1..100).step_by(2) {
        world.ask(command("s", seq, seq));
    }
    assert!(world.erases_text("s"));
    assert_eq!(world.disk.forgets.len(), 3, "one request for each step");
}

/// The flush for the redacted text can bring the new life into a chunk that the pass erases.
#[test]
fn an_id_that_is_reused_during_a_pass_keeps_its_events() {
    for steps in 0..12 {
        let (mut world, _) = with_chat();
        world.create("other");
        world.shard.flush_now();
        world.run_some(1);
        world.ask(append_command("s", EVENTS + 1));
        world.ask(command("s", EVENTS + 1, EVENTS + 1));
        world.ask(delete("other"));
        world.run_some(steps);
        world.ask(create("other"));
        let ticket = world.ask(append_command("other", 1_000));
        world.run();
        let is_appended = matches!(world.clients.replies[&ticket], Reply::Appended(_));
        assert!(world.erases_text("s"), "{steps}");
        assert_eq!(on_disk(&world.disk, &[1_000]).len(), usize::from(is_appended), "{steps}");
    }
}

fn append_command(name: &str, number: u64) -> Command {
    Command::Append(append(name, None, &text(number)))
}
