//! Checkpoints that hold all sessions: a shard opens them, and its first flush writes tables.

use model::api::{ListOrder, Reply};
use model::request::Query;

use super::chat;
use crate::effect::FileName;
use crate::files::checkpoint::Reader;
use crate::tests::cluster::{node, options};
use crate::tests::frozen::{self, CHATS, CHECKPOINT_FORMATS};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, id, open};

/// Where the head frame has its format.
const FORMAT_AT: usize = 16;

fn checkpoint(world: &World) -> FileName {
    *world.disk.files.keys().find(|name| matches!(name, FileName::Checkpoint(_))).unwrap()
}

fn format_of(world: &World, file: FileName) -> u16 {
    u16::from_le_bytes(*world.disk.files[&file][FORMAT_AT..].first_chunk().unwrap())
}

/// Compares a shard with the description of [`frozen::with_checkpoint`]. Returns its list.
fn check(world: &mut World, format: u16) -> Reply {
    for name in (0..CHATS).map(chat) {
        let text = format!("<of {name}>");
        let Reply::Session(row) = world.answer(Query::Session(id(&name))) else { panic!("{name}") };
        assert_eq!(row.title.as_deref(), Some(text.as_str()));
        let Reply::Events { events, .. } = world.page(&name) else { panic!("{name}") };
        assert_eq!(events.len(), if format >= 3 && name == chat(2) { 3 } else { 1 });
        assert!(String::from_utf8_lossy(&events[0].json).contains(&text));
        assert!(world.append(append(&name, Some(("p", 1)), &text)).unwrap().deduped);
    }
    let receipt = world.answer(Query::Deletion(id("deleted"), None));
    assert_eq!(matches!(receipt, Reply::Deletion(it) if it.erased_at.is_some()), format >= 4);
    assert_eq!(world.shard.machine.splits.most(), u8::from(format == 5));

    let list = world.list(ListOrder::ById);
    assert!(matches!(&list, Reply::Sessions { rows, .. } if rows.len() == CHATS), "{list:?}");
    list
}

#[test]
fn each_old_checkpoint_opens_whole_and_the_first_flush_converts_it() {
    for format in CHECKPOINT_FORMATS {
        let mut world = frozen::with_checkpoint(format);
        assert_eq!(format_of(&world, checkpoint(&world)), format);
        let list = check(&mut world, format);

        world.rest();
        assert_eq!(format_of(&world, checkpoint(&world)), 6);
        let mut world = world.reopen();
        assert_eq!(world.shard.gauges().sessions_resident, 0);
        world.run();
        assert_eq!(check(&mut world, format), list);
    }
}

#[test]
fn without_room_for_tables_a_shard_reads_and_overwrites_deleted_events() {
    for format in CHECKPOINT_FORMATS {
        let mut world = frozen::with_checkpoint(format);
        world.disk.full_for_files = true;
        world.rest();
        check(&mut world, format);

        world.answer(delete(&chat(0)));
        world.finish_erasure();
        assert!(world.tables().is_empty() && world.shard.facts().erased_bytes > 0);

        let mut world = world.restart();
        world.disk.full_for_files = false;
        world.finish_erasure();
        assert!(!world.has_text_of(&chat(0)) && world.has_text_of(&chat(1)));
        assert!(!world.tables().is_empty() && !world.shard.no_space());
    }
}

#[test]
fn a_damaged_byte_of_an_old_checkpoint_prevents_the_start() {
    for format in CHECKPOINT_FORMATS {
        let mut world = frozen::with_checkpoint(format);
        let file = checkpoint(&world);
        let used = world.disk.files[&file].iter().rposition(|byte| *byte != 0).unwrap();
        for at in (0..=used).step_by(3) {
            world.disk.files.get_mut(&file).unwrap()[at] ^= 1;
            assert!(open(world.options.clone(), &mut world.disk).is_err(), "{format}: byte {at}");
            world.disk.files.get_mut(&file).unwrap()[at] ^= 1;
        }
        check(&mut world.restart(), format);
    }
}

#[test]
fn a_snapshot_file_of_an_earlier_release_opens_whole() {
    let world = World::on(frozen::disk_with_snapshot(), options(node(3, 2), 1, 1 << 20));
    let file = *world.disk.files.keys().find(|it| matches!(it, FileName::Snapshot(_))).unwrap();
    let (head, _) = Reader::open(&world.disk.files[&file], world.options.identity()).unwrap();
    assert_eq!((format_of(&world, file), head.groups.len()), (5, 1));

    let machine = &world.shard.machine;
    let last_seq =
        |name: String| machine.sessions.get(machine.sessions.find(&name).unwrap()).last_seq.0;
    assert_eq!([0, 1].map(chat).map(last_seq), [1, 31]);
    assert_eq!(machine.receipts(&id("deleted")).count(), 1);

    let digest = world.digest();
    let world = world.restart_from_checkpoint();
    assert!(!world.disk.files.contains_key(&file) && !world.tables().is_empty());
    assert_eq!(world.digest(), digest);
}
