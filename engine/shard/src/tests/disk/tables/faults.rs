//! Crashes, deletions and full disks at each step of the work on tables, and damaged tables.

use model::api::{List, ListOrder, Reply};
use model::command::legacy::CreateExpiring;
use model::command::{Command, Principal};
use model::error::Code;
use model::expiry::Expiry;
use model::ids::{Duration, GroupId};
use model::request::Query;

use super::{SECOND, chat, titled, with_chats};
use crate::effect::FileName;
use crate::start::offline;
use crate::tests::frozen::{self, CHATS, CHECKPOINT_FORMATS};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, creation, open};

/// A shard whose next flush starts a merge. Each table has a version of each chat.
fn before_merge() -> World {
    let mut world = World::new(4, 1 << 20);
    world.add_chats(0..CHATS);
    for _ in 0..3 {
        world.rest();
        (0..CHATS)
            .for_each(|number| _ = world.append(append(&chat(number), None, "later")).unwrap());
    }
    assert_eq!(world.tables().len(), 3);
    world
}

fn contents(world: &mut World, first: usize) -> Vec<Reply> {
    (first..CHATS).map(|number| world.page(&chat(number))).collect()
}

/// Interrupts a flush, and what follows from it, after each number of steps.
fn at_each_step(interrupt: impl Fn(World) -> World, first_kept: usize) {
    for old_format in CHECKPOINT_FORMATS.map(Some).into_iter().chain([None]) {
        let begin = || old_format.map_or_else(before_merge, frozen::with_checkpoint);
        let merges = u64::from(old_format.is_none());
        let expected = contents(&mut begin(), first_kept);
        for steps in 0.. {
            let mut world = begin();
            world.shard.flush_now();
            let is_over = world.run_some(steps);
            assert!(!is_over || world.shard.facts().table_merges == merges);
            let mut world = interrupt(world);
            assert!(contents(&mut world, first_kept) == expected, "after {steps} steps");
            world.rest();
            let mut world = world.restart();
            assert!(contents(&mut world, first_kept) == expected, "after {steps} steps");
            for order in [ListOrder::ById, ListOrder::Recent(None)] {
                let Reply::Sessions { rows, .. } = world.list(order) else { panic!("{steps}") };
                assert_eq!(rows.len(), CHATS - first_kept, "after {steps} steps");
            }
            assert_eq!(world.shard.gauges().sessions, (CHATS - first_kept) as u64);
            if is_over {
                assert!(5 < steps, "{steps}");
                break;
            }
        }
    }
}

#[test]
fn a_crash_at_any_step_of_a_conversion_a_flush_or_a_merge_loses_nothing() {
    at_each_step(World::restart, 0);
}

#[test]
fn a_deletion_at_any_step_leaves_no_text() {
    let delete = |mut world: World| {
        world.answer(delete(&chat(0)));
        world.finish_erasure();
        assert!(!world.has_text_of(&chat(0)) && world.has_text_of(&chat(1)));
        world
    };
    at_each_step(delete, 1);
}

#[test]
fn a_full_disk_at_any_step_loses_nothing_and_leaves_no_file() {
    let fill = |mut world: World| {
        world.disk.full_for_files = true;
        world.rest();
        world.disk.full_for_files = false;
        world.finish_erasure();
        let named = world.shard.machine.residency.tables.files.len();
        assert!(world.disk.temporary.is_empty() && world.tables().len() == named);
        world
    };
    at_each_step(fill, 0);
}

#[test]
fn a_crash_at_any_step_of_an_erasure_leaves_no_text() {
    let expected = contents(&mut before_merge(), 1);
    for steps in 0.. {
        let mut world = before_merge();
        world.ask(delete(&chat(0)));
        let is_over = world.run_some(steps);
        let mut world = world.restart();
        world.answer(delete(&chat(0)));
        world.finish_erasure();
        assert!(!world.has_text_of(&chat(0)), "after {steps} steps");
        assert!(contents(&mut world, 1) == expected, "after {steps} steps");
        if is_over {
            return assert!(10 < steps, "{steps}");
        }
    }
}

fn index_of(world: &World, file: FileName) -> std::ops::Range<usize> {
    let mut tables = world.shard.machine.residency.tables.files.iter();
    let index = &tables.find(|table| table.file() == file).unwrap().mark.index;
    usize::try_from(index.start).unwrap()..usize::try_from(index.end).unwrap()
}

#[test]
fn a_single_node_replaces_a_damaged_index_or_filter() {
    let mut intact = with_chats(CHATS).restart_from_checkpoint();
    let (expected, list) = (contents(&mut intact, 0), intact.list(ListOrder::ById));
    let file = *intact.tables().last().unwrap();
    for place in index_of(&intact, file).step_by(37) {
        let mut world = with_chats(CHATS).restart_from_checkpoint();
        world.disk.files.get_mut(&file).unwrap()[place] ^= 0x10;
        let stored =
            offline::read(world.options.clone(), &world.disk, [GroupId(0)].into()).unwrap();
        assert_eq!((stored.losses().count(), stored.damaged_pages(&world.disk).len()), (0, 1));
        world = world.restart();
        assert!(contents(&mut world, 0) == expected && world.list(ListOrder::ById) == list);
        world.rest();
        assert!(world.shard.damaged_table().is_none() && !world.tables().contains(&file));
        assert!(contents(&mut world.restart(), 0) == expected, "at {place}");
    }
}

#[test]
fn a_single_node_refuses_a_table_that_is_lost_truncated_or_foreign() {
    let mut world = with_chats(CHATS).restart_from_checkpoint();
    let file = *world.tables().last().unwrap();
    let (bytes, index) = (world.disk.files[&file].clone(), index_of(&world, file));
    let mut foreign = bytes[..index.start].to_vec();
    crate::base::codec::put_frame(&mut foreign, |out| out.extend([9; 20]));
    foreign.resize(bytes.len(), 0);
    // Settings for a cluster do not yet give it another replica.
    world.options.cluster.factor = 3;
    let mut error_with = |bytes| {
        world.disk.files.insert(file, bytes);
        open(world.options.clone(), &mut world.disk).err()
    };
    assert!(error_with(vec![0; bytes.len()]).unwrap().contains("and so is one of its pages"));
    assert!(error_with(foreign).unwrap().contains("another shard or node"));
    assert!(error_with(bytes[..index.end - 1].to_vec()).unwrap().contains("truncated"));
}

#[test]
fn damage_names_the_file_and_never_looks_like_a_missing_session() {
    let mut world = with_chats(CHATS).restart_from_checkpoint();
    let (expected, list) = (contents(&mut world, 0), world.list(ListOrder::ById));
    let mut refusals = 0;
    for file in world.tables() {
        let FileName::Table(number) = file else { unreachable!() };
        for place in (0..index_of(&world, file).start).step_by(37) {
            let flip = |world: &mut World| world.disk.files.get_mut(&file).unwrap()[place] ^= 0x10;
            flip(&mut world);
            world = world.restart();
            let replies = contents(&mut world, 0).into_iter().chain([world.list(ListOrder::ById)]);
            for (reply, expected) in replies.zip(expected.iter().chain([&list])) {
                let Reply::Refused(refusal) = &reply else {
                    assert!(reply == *expected, "{file:?} at {place}");
                    continue;
                };
                assert_eq!(refusal.code, Code::ArchiveReadUnavailable);
                assert!(format!("{refusal:?}").contains(&format!("table-{number:016x}")));
                assert_eq!(world.shard.damaged_table().unwrap().file, file);
                refusals += 1;
            }
            flip(&mut world);
        }
    }
    assert!(0 < refusals);
}

#[test]
fn a_committed_entry_waits_until_its_session_can_be_read() {
    let mut world = with_chats(CHATS);
    world.options.session_cache_bytes = Some(1 << 20);
    let mut world = world.restart();
    world.append(append(&chat(0), None, "only in the log")).unwrap();
    world.disk.unreadable_tables = true;
    let mut world = world.restart();
    assert!(!world.shard.is_ready() && world.shard.damaged_table().is_some());
    world.disk.unreadable_tables = false;
    world.pass(3_000_000);
    assert!(matches!(world.page(&chat(0)), Reply::Events { events, .. } if events.len() == 2));
    assert!(world.shard.is_ready() && world.shard.damaged_table().is_none());
}

#[test]
fn a_merge_does_not_copy_what_one_read_has_corrupted() {
    let expected = contents(&mut before_merge(), 0);
    let mut world = before_merge();
    world.shard.flush_now();
    while world.tables().len() < 4 {
        world.run_some(1);
    }
    let (newest, title) = (world.tables()[3], b"<of chat-0003>");
    let place = world.disk.files[&newest].windows(title.len()).position(|it| it == title).unwrap();
    world.disk.files.get_mut(&newest).unwrap()[place] ^= 1;
    let reads = world.disk.reads;
    while world.disk.reads < reads + 4 {
        world.run_some(1);
    }
    world.disk.files.get_mut(&newest).unwrap()[place] ^= 1;
    world.rest();
    assert_eq!(world.tables().len(), 1);
    assert!(contents(&mut world.restart(), 0) == expected);
}

/// Flips a bit after the last place in the only table where some bytes are.
fn damage(world: &mut World, bytes: &[u8]) {
    let [file] = world.tables()[..] else { panic!("{:?}", world.tables()) };
    let table = world.disk.files.get_mut(&file).unwrap();
    let pages = usize::try_from(world.shard.machine.residency.tables.files[0].mark.index.start);
    let place = table[..pages.unwrap()].windows(bytes.len()).rposition(|it| it == bytes).unwrap();
    table[place] ^= 1;
}

/// A shard with one table, in which the chats from `first_expiring` on expire after an hour.
fn with_one_table(first_expiring: usize, chats: usize) -> World {
    let mut world = World::new(4, 1 << 20);
    // Few batches start no flush.
    for name in (0..first_expiring).map(chat) {
        world.ask(creation(titled(&name, "ada")));
    }
    world.run();
    for name in (0..first_expiring).map(chat) {
        world.ask(Command::Append(append(&name, None, "text")));
    }
    for name in (first_expiring..chats).map(chat) {
        let (create, expiry) = (titled(&name, "ada"), Expiry::After(3_600));
        world.ask(creation(CreateExpiring { create, expiry }));
    }
    world.run();
    world.rest();
    world
}

#[test]
fn the_scrub_finds_a_damaged_record_or_key_and_continues() {
    // The last id is in a page of keys for lists.
    for (bytes, is_record) in [("<of chat-0003>", true), ("chat-0", false)] {
        let mut world = with_one_table(400, 400);
        damage(&mut world, bytes.as_bytes());
        world.options.scrub_interval = Some(Duration::from_secs(10));
        let mut world = world.restart();
        assert!(world.shard.damaged_table().is_none());
        let reports = (0..200).filter(|_| {
            world.pass(SECOND / 4);
            world.shard.damaged_table().is_some()
        });
        assert!(0 < reports.count(), "{bytes}");
        // A single node derives keys from the records, and has no other copy of a record.
        assert_eq!(world.shard.damaged_table().is_some(), is_record, "{bytes}");
        let listed = world.list(ListOrder::Recent(None));
        assert_eq!(matches!(listed, Reply::Sessions { rows, .. } if rows.len() == 400), !is_record);
        let scrubbed = world.shard.facts().blocks_scrubbed;
        (0..200).for_each(|_| world.pass(SECOND / 4));
        let facts = world.shard.facts();
        assert!(scrubbed + 800 <= facts.blocks_scrubbed, "{bytes}: {scrubbed} {facts:?}");
    }
}

#[test]
fn a_damaged_record_does_not_keep_other_sessions_from_expiring() {
    let mut world = with_one_table(2, CHATS);
    damage(&mut world, b"<of chat-0002>");
    let mut world = world.restart();
    (0..8).for_each(|_| world.pass(1_000 * SECOND));
    for number in 3..CHATS {
        let slot = world.shard.machine.sessions.resident(&chat(number));
        assert!(slot.is_none_or(|it| world.shard.machine.sessions.get(it).is_expired()));
    }
    assert_eq!(world.shard.machine.residency.unloaded, 3);
}

#[test]
fn a_list_names_a_damaged_session_or_fails() {
    let mut world = with_one_table(CHATS, CHATS);
    damage(&mut world, b"<of chat-0003>");
    let mut world = world.restart();
    for order in [ListOrder::ById, ListOrder::Recent(None)] {
        let all = List { order, passes_damage: true, ..List::default() };
        let Reply::Sessions { rows, .. } = world.answer(Query::List(all.clone())) else { panic!() };
        let damaged = rows.iter().filter(|row| row.is_damaged).map(|row| row.id.to_string());
        assert_eq!((rows.len(), damaged.collect()), (CHATS, vec![chat(3)]));
        let mut fails = |list| matches!(world.answer(Query::List(list)), Reply::Refused(_));
        assert!(fails(List { passes_damage: false, ..all.clone() }));
        assert!(!fails(List { passes_damage: false, limit: 3, ..all.clone() }));
        // No key tells whether the session belongs to the default tenant.
        assert!(fails(List { tenant: Some(Principal::SERVICE.into()), ..all.clone() }));
        let metadata = vec![("user".into(), "ada".into())];
        let of_other = List { tenant: Some("other".into()), metadata, ..all };
        let reply = world.answer(Query::List(of_other));
        assert!(matches!(reply, Reply::Sessions { rows, .. } if rows.is_empty()));
    }
}

#[test]
fn a_damaged_record_that_memory_has_is_written_again() {
    let mut world = with_one_table(CHATS, CHATS);
    let expected = contents(&mut world, 0);
    damage(&mut world, b"<of chat-0003>");
    let table = &world.shard.machine.residency.tables.files[0];
    world.shard.report_damage(table.damage(0));
    (0..24).for_each(|_| world.pass(SECOND / 4));
    assert_eq!(world.shard.damaged_table(), None);
    assert!(contents(&mut world.restart(), 0) == expected);
}

#[test]
fn an_offline_reader_gets_the_right_state_or_names_the_loss() {
    let mut world = with_chats(CHATS).restart_from_checkpoint();
    world.options.session_cache_bytes = Some(1 << 20);
    let mut world = world.restart();
    // Only the log has these.
    world.append(append(&chat(1), None, "later")).unwrap();
    world.answer(delete(&chat(2)));
    let read = |world: &World| {
        let sessions =
            offline::read(world.options.clone(), &world.disk, (0..4).map(GroupId).collect());
        sessions.map(|sessions| {
            let states = sessions.iter().map(|it| (it.id.to_string(), it.last_seq()));
            (states.collect::<Vec<_>>(), sessions.losses().collect::<Vec<_>>())
        })
    };
    let (expected, mut partial) = (read(&world).unwrap().0, 0);
    for file in world.tables() {
        for place in (0..world.disk.files[&file].len()).step_by(37) {
            let flip = |world: &mut World| world.disk.files.get_mut(&file).unwrap()[place] ^= 0x10;
            flip(&mut world);
            let (states, losses) = read(&world).unwrap();
            assert!(states.iter().all(|state| expected.contains(state)), "at {place}");
            assert!(expected.len() <= states.len() + 2, "at {place}");
            assert!(states == expected || !losses.is_empty(), "at {place}");
            partial += usize::from(states != expected);
            flip(&mut world);
        }
    }
    assert!(0 < partial);
}
