//! What an offline reader gets of a damaged log or chunk.

use std::collections::BTreeMap;

use model::command::Command;
use model::doubling::Doublings;
use model::expiry::{Expire, ExpiryStep};
use model::ids::{GroupId, Micros, Placement, Seq};
use model::limits::BLOCK_BYTES;
use model::redaction::{Ranges, Redact};

use crate::cluster::operator_targets::OperatorTargets;
use crate::effect::{FileName, Input, SegmentNumber};
use crate::offline::{self, StoredSessions};
use crate::shard::GroupSlot;
use crate::tests::frozen;
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, id};
use crate::wal::inspect;

const GROUPS: u32 = 2;

fn read(world: &World) -> StoredSessions {
    let groups = (0..world.options.placement.groups()).map(GroupId).collect();
    offline::read(world.options.clone(), &world.disk, groups).unwrap()
}

/// Each session's last seq, and whether it is marked.
fn summary(sessions: &StoredSessions) -> Vec<(&str, u64, bool)> {
    let all = sessions.iter();
    all.map(|it| (it.id.as_str(), it.last_seq().0, sessions.may_be_incomplete(&it))).collect()
}

fn name(group: u32, nth: usize) -> String {
    let names = (0..).map(|number| format!("s{number}"));
    names.filter(|it| Placement::new(GROUPS, 1).founding_group(it).0 == group).nth(nth).unwrap()
}

fn say(world: &mut World, name: &str, text: &str) {
    world.append(append(name, None, text)).unwrap();
}

fn damage(world: &mut World, text: &str) {
    let byte = world.disk.segments.values_mut().find_map(|bytes| {
        let place = bytes.windows(text.len()).position(|it| it == text.as_bytes())?;
        Some(&mut bytes[place])
    });
    *byte.unwrap() ^= 1;
}

/// A log with shared batches, a restart and a doubling, which ends with a mark.
fn with_varied_log() -> World {
    let mut world = World::new(GROUPS, 1 << 20);
    let mut names = Vec::new();
    for round in 0..4 {
        if round == 1 {
            world = world.restart();
        } else if round == 2 {
            let doublings = Doublings { ordered: 1, complete: 0 };
            let alone = OperatorTargets::of(&world.options.cluster);
            world.shard.step(Input::Targets(OperatorTargets { doublings, ..alone }), world.now);
            (0..2).for_each(|_| world.pass(world.options.cluster.timing.tick.as_micros()));
            assert_eq!(world.shard.machine.splits.most(), 1);
        }
        for group in 0..GROUPS {
            world.create(&name(group, round));
            names.push(name(group, round));
        }
        for name in &names {
            world.ask(append(name, None, &format!("{name} in round {round}")));
        }
        world.run();
    }
    (0..3).for_each(|_| world.pass(100_000));
    world
}

#[test]
fn any_damage_of_the_log_leaves_each_session_whole_or_a_marked_prefix() {
    let mut world = with_varied_log();
    let events = |sessions: &StoredSessions| -> BTreeMap<_, Vec<_>> {
        sessions.iter().map(|it| (it.id.clone(), it.recent().1.collect())).collect()
    };
    let (expected, intact) = (events(&read(&world)), world.disk.segments.clone());
    assert_eq!(expected.values().map(Vec::len).sum::<usize>(), 20, "only the log has the events");
    let identity = world.options.identity();
    // Returns the number of sessions that lack events.
    let mut check = |number: SegmentNumber, case: &str, change: &dyn Fn(&mut Vec<u8>)| {
        world.disk.segments.clone_from(&intact);
        change(world.disk.segments.get_mut(&number).unwrap());
        world.disk.segments.retain(|_, bytes| !bytes.is_empty());
        let sessions = read(&world);
        let found = events(&sessions);
        for session in sessions.iter() {
            let (found, all) = (&found[session.id], &expected[session.id]);
            assert!(all.starts_with(found), "{number:?}, {case}");
            assert!(found == all || sessions.may_be_incomplete(&session), "{number:?}, {case}");
        }
        let is_named = sessions.file_damage().iter().any(|it| it.loses_entries);
        assert!(found == expected || is_named, "{number:?}, {case}");
        expected.iter().filter(|(id, all)| found.get(*id) != Some(*all)).count()
    };
    let mut partial = 0;
    for (number, image) in &intact {
        check(*number, "missing", &Vec::clear);
        for (start, batch) in inspect::batches(identity, *number, image).flatten() {
            check(*number, &format!("truncated at {start}"), &|it| it.truncate(start + 100));
            check(*number, &format!("zeros at {start}"), &|it| it[start..][..512].fill(0));
            for at in [start, start + 40, start + BLOCK_BYTES - 1] {
                assert_eq!(check(*number, &format!("byte {at}"), &|it| it[at] ^= 1), 0, "{at}");
            }
            for at in (start + 80..).take(batch.header.body_bytes as usize).step_by(7) {
                let short = check(*number, &format!("byte {at}"), &|it| it[at] ^= 1);
                assert!(short <= expected.len() / 2, "byte {at} costs only one group");
                partial += short;
            }
        }
    }
    assert!(0 < partial);
}

#[test]
fn a_lost_entry_of_one_group_marks_no_session_of_another() {
    let (mut world, [hit, idle]) = (World::new(GROUPS, 1 << 20), [name(0, 0), name(1, 0)]);
    world.create(&hit);
    world.create(&idle);
    for text in ["first", "<lost>", "third"] {
        say(&mut world, &hit, text);
    }
    damage(&mut world, "<lost>");
    let sessions = read(&world);
    assert!(summary(&sessions).contains(&(hit.as_str(), 1, true)));
    assert!(summary(&sessions).contains(&(idle.as_str(), 0, false)));
}

#[test]
fn deletions_redactions_and_new_sessions_count_after_a_lost_entry() {
    let mut world = World::new(1, 1 << 20);
    // No checkpoint takes the place of the log.
    world.disk.hold_files = true;
    for name in ["chat", "deleted", "reused"] {
        world.create(name);
        say(&mut world, name, "first");
        say(&mut world, name, "second");
    }
    world.fork("deleted", "kept fork", 2);
    say(&mut world, "chat", "<lost>");
    say(&mut world, "chat", "fourth");
    world.fork("chat", "early fork", 1);
    world.fork("chat", "late fork", 4);
    say(&mut world, "early fork", "own");
    world.answer(Redact { session: id("chat"), from: Seq(2), to: Seq(4), notice: None, at: 0 });
    world.answer(delete("deleted"));
    world.answer(delete("reused"));
    world.create("reused");
    say(&mut world, "reused", "again");
    world.disk.files.clear();
    damage(&mut world, "<lost>");

    let sessions = read(&world);
    let expected = [("chat", 2), ("early fork", 2), ("kept fork", 2), ("reused", 1)];
    assert_eq!(summary(&sessions), expected.map(|(name, last)| (name, last, true)));
    assert_eq!(sessions.iter().next().unwrap().redacted(), &Ranges::of(Seq(2), Seq(4)));
    assert_eq!(Vec::from_iter(sessions.without_beginning()), [&id("late fork")]);
    assert_eq!(sessions.deletions().count(), 2);
}

#[test]
fn an_expiry_deletes_after_a_lost_entry_unless_it_was_taken_back() {
    for (before, left) in [(ExpiryStep::Mark, 0), (ExpiryStep::TakeBack, 1)] {
        let mut world = World::new(1, 1 << 20);
        world.create("chat");
        say(&mut world, "chat", "<lost>");
        for step in [before, ExpiryStep::Delete] {
            let (session, expires_at) = (id("chat"), Micros(1));
            let expire = Expire { session, life: 0, expires_at, last_seq: 1, step, at: 0 };
            world.shard.propose_own(GroupSlot(0), Command::Expire(Box::new(expire)), world.now);
            world.run();
        }
        damage(&mut world, "<lost>");
        assert_eq!(read(&world).iter().count(), left, "after {before:?}");
    }
}

#[test]
fn a_damaged_byte_of_a_chunk_costs_at_most_its_block() {
    let mut with_tables = World::new(1, 1 << 20);
    for name in ["a", "b", "c"] {
        with_tables.create(name);
        say(&mut with_tables, name, "text");
    }
    with_tables.shard.flush_now();
    with_tables.run();
    for mut world in [with_tables, frozen::with_checkpoint(3)] {
        let blocks = |world: &World| Vec::from_iter(read(world).blocks().map(|(_, it)| it));
        let expected = blocks(&world);
        let chunk = FileName::Chunk(expected[2].chunk);
        let flip =
            |world: &mut World, at: usize| world.disk.files.get_mut(&chunk).unwrap()[at] ^= 1;
        for at in (0..world.disk.files[&chunk].len()).step_by(5) {
            flip(&mut world, at);
            assert_eq!(blocks(&world), expected, "byte {at}");
            flip(&mut world, at);
        }
        flip(&mut world, 20);
        flip(&mut world, usize::try_from(expected[1].offset).unwrap());
        assert!(blocks(&world).contains(&expected[0]) && blocks(&world).contains(&expected[2]));
        assert!(read(&world).file_damage()[0].text.contains("chunk header"));
    }
}
