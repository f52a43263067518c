//! Archived events leave the disk, and readers notice nothing.

use histories::dice::noise;
use model::api::{Event, EventsPage, Reply, TailEnd, TailMessage, Unarchived};
use model::command::Command;
use model::command::legacy::{ArchivedMark, MarkArchived};
use model::error::Code;
use model::ids::{ArchiveId, Duration, Seq};
use model::intent::INTENT_SESSION;
use model::packed::{Block, Packing, Rendering};
use model::redaction::{Ranges, Redact};
use model::request::Query;
use raft::NodeId;

use crate::effect::{EvictionOrder, FileName, Input, TailId};
use crate::files::kept_blocks::{KeptBlocks, Retention};
use crate::readers::pages::MASKED_PER_SLICE;
use crate::shard::Shard;
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::state::ending::delete;
use crate::tests::world::{FakeArchive, FakeDisk, World, append, create, id};

const ARCHIVE: u64 = 7;

/// A world with `count` events of "s" and a few of another session, most of them on disk.
fn filled(count: u64) -> World {
    let mut world = World::new(2, 60_000);
    world.create("s");
    world.create("short");
    for number in 1..=count {
        world.append(append("s", Some(("p", number)), &format!("{number:0200}"))).unwrap();
        if number <= 40 {
            world.append(append("short", None, &format!("{number:0200}"))).unwrap();
        }
    }
    assert!(1 < world.shard.facts().checkpoints);
    world
}

pub(super) fn all(world: &mut World, name: &str) -> Vec<Event> {
    let tail = world.tail(name, 0);
    world.drain(tail)
}

fn mark(name: &str, seq: u64) -> Command {
    let marks = vec![ArchivedMark { session: id(name), seq }];
    Command::MarkArchived(Box::new(MarkArchived { archive: ARCHIVE, marks }))
}

/// Copies all events to an archive and marks them.
fn archive(world: &mut World) {
    let mut archive = FakeArchive { id: ARCHIVE, ..FakeArchive::default() };
    for name in ["s", "short"] {
        let events = all(world, name);
        let last = events.last().unwrap().seq.0;
        archive.events.insert(id(name), events.into_iter().map(|it| (it.seq, it)).collect());
        assert!(matches!(world.answer(mark(name, last)), Reply::Session(_)));
    }
    world.disk.archive = Some(archive);
}

fn evict(world: &mut World) {
    let order = EvictionOrder { archive: ArchiveId(ARCHIVE), bytes: 1 << 40, has_tails: false };
    world.shard.step(Input::Evict(order), world.now);
    world.run();
    world.pass(1_000_000);
}

fn chunk_bytes(disk: &FakeDisk) -> usize {
    let chunks = disk.files.iter().filter(|(name, _)| matches!(name, FileName::Chunk(_)));
    chunks.map(|(_, bytes)| bytes.len()).sum()
}

/// The last event that only the archive has.
pub(super) fn evicted(shard: &Shard, name: &str) -> u64 {
    let session = shard.machine.sessions.get(shard.machine.sessions.find(name).unwrap());
    let last = session.extents.iter().rposition(|extent| extent.archive().is_some());
    last.map_or(0, |place| session.end_of(place).0 - 1)
}

#[test]
fn archived_events_leave_the_disk_and_replay_without_a_seam() {
    let mut world = filled(900);
    let (whole, short) = (all(&mut world, "s"), all(&mut world, "short"));
    archive(&mut world);
    let before = chunk_bytes(&world.disk);
    evict(&mut world);
    assert_eq!(evicted(&world.shard, "s"), 768, "of complete objects, all");
    let json_bytes = whole[..768].iter().map(|event| event.json.len() as u64).sum::<u64>();
    assert_eq!(world.shard.facts().evicted_bytes, json_bytes, "not the bytes of their packs");
    assert_eq!(evicted(&world.shard, "short"), 0, "its object is not complete");
    assert!(chunk_bytes(&world.disk) < before / 2, "{} of {before}", chunk_bytes(&world.disk));
    assert!(all(&mut world, "s") == whole && all(&mut world, "short") == short);
    assert!(0 < world.shard.facts().archive_reads);
    for cursor in [0, 255, 256, 700, 767, 768, 899] {
        let page = EventsPage { session: id("s"), cursor: Seq(cursor), limit: 100 };
        let Reply::Events { events, .. } = world.answer(Query::Events(page)) else { panic!() };
        let first = usize::try_from(cursor).unwrap();
        assert!(events == whole[first..whole.len().min(first + 100)], "from {cursor}");
    }
    // A restart finds the places, and a retry of what has left is recognized.
    let mut world = world.restart();
    assert!(all(&mut world, "s") == whole && all(&mut world, "short") == short);
    let retry = world.append(append("s", Some(("p", 900)), &format!("{:0200}", 900))).unwrap();
    assert!(retry.deduped);
}

/// The events that stay must not take the room of the flush that frees the rest.
#[test]
fn an_eviction_that_has_taken_the_reserve_gives_it_back() {
    let mut world = World::new(2, 1 << 20);
    for (name, count) in [("s", 400), ("short", 1)] {
        world.create(name);
        for number in 0..count {
            world.append(append(name, None, &noise(number, 300))).unwrap();
        }
    }
    world.shard.flush_now();
    archive(&mut world);
    let before = chunk_bytes(&world.disk);
    (world.disk.reserved, world.disk.full_for_reserve) = (0, true);
    evict(&mut world);
    assert_eq!((evicted(&world.shard, "s"), chunk_bytes(&world.disk)), (0, before));
    world.disk.full_for_reserve = false;
    world.pass(60_000_000);
    evict(&mut world);
    assert_eq!(evicted(&world.shard, "s"), 256);
}

#[test]
fn a_block_that_was_evicted_during_its_read_is_not_cached() {
    let mut world = filled(900);
    let block = Packing::repack([&Block::Plain(all(&mut world, "s"))]).remove(0);
    archive(&mut world);
    evict(&mut world);
    let sessions = &world.shard.machine.sessions;
    let session = sessions.get(sessions.find("s").unwrap());
    let mut cache = KeptBlocks::default();
    let wanted = (usize::MAX, Rendering::Json);
    let events = cache.take(session, &block, Seq(1)..=Seq(2), wanted, Retention::UntilPassed);
    assert_eq!(events.len(), 2);
    assert!(cache.block(session, Seq(1)).is_none());
}

#[test]
fn a_live_tail_is_sent_what_was_evicted_before_it_took_it() {
    let mut world = World::new(2, 60_000);
    world.create("s");
    world.create("short");
    let tail = world.tail("s", 0);
    for number in 1..=900 {
        world.append(append("s", None, &format!("{number:0200}"))).unwrap();
    }
    world.append(append("short", None, "one")).unwrap();
    archive(&mut world);
    evict(&mut world);
    assert_eq!(evicted(&world.shard, "s"), 768);
    let seqs = world.drain(tail).into_iter().map(|event| event.seq.0);
    assert!(seqs.eq(1..=900), "each once, in order");
}

#[test]
fn newest_events_stay_as_many_as_are_wanted() {
    for (kept, most) in [(1, 768), (132, 768), (133, 767), (500, 400), (5_000, 0)] {
        let mut world = filled(900);
        world.shard.options.kept_events = kept;
        let whole = all(&mut world, "s");
        archive(&mut world);
        evict(&mut world);
        // A chunk of which little could leave stays as it is.
        let evicted = evicted(&world.shard, "s");
        assert!(evicted <= most && most < evicted + 64, "{kept} are kept: {evicted}");
        assert!(all(&mut world, "s") == whole);
    }
}

#[test]
fn a_crash_at_any_step_of_an_eviction_loses_nothing() {
    let mut steps = 0;
    loop {
        let mut world = filled(600);
        let (whole, short) = (all(&mut world, "s"), all(&mut world, "short"));
        archive(&mut world);
        let order = EvictionOrder { archive: ArchiveId(ARCHIVE), bytes: 1 << 40, has_tails: false };
        world.shard.step(Input::Evict(order), world.now);
        let is_done = world.run_some(steps);
        let mut world = world.restart();
        assert!(all(&mut world, "s") == whole && all(&mut world, "short") == short, "{steps}");
        // What the crash left is no burden: another eviction comes to the same end.
        evict(&mut world);
        assert_eq!(evicted(&world.shard, "s"), 500, "after {steps} steps");
        assert!(all(&mut world, "s") == whole && all(&mut world, "short") == short, "{steps}");
        if is_done {
            break;
        }
        steps += 1;
    }
    assert!(10 < steps, "{steps}");
}

#[test]
fn what_the_archive_has_otherwise_stays() {
    let mut world = filled(600);
    let whole = all(&mut world, "s");
    archive(&mut world);
    let known = world.disk.archive.as_mut().unwrap().events.get_mut(&id("s")).unwrap();
    known.remove(&Seq(100));
    evict(&mut world);
    assert!(0 < world.shard.facts().evictions_refused);
    world.disk.archive_is_away = true;
    let page = EventsPage { session: id("s"), cursor: Seq(90), limit: 20 };
    let Reply::Events { events, .. } = world.answer(Query::Events(page)) else { panic!() };
    assert!(events == whole[90..110], "they are still here");
}

#[test]
fn nothing_leaves_for_an_archive_that_is_away_or_another_one() {
    for is_away in [true, false] {
        let mut world = filled(600);
        archive(&mut world);
        world.disk.archive_is_away = is_away;
        if !is_away {
            world.disk.archive.as_mut().unwrap().id = ARCHIVE + 1;
        }
        let before = chunk_bytes(&world.disk);
        evict(&mut world);
        assert_eq!((evicted(&world.shard, "s"), chunk_bytes(&world.disk)), (0, before));
        // A mark speaks of one archive: another one that is found has nothing.
        let order =
            EvictionOrder { archive: ArchiveId(ARCHIVE + 1), bytes: 1 << 40, has_tails: false };
        world.shard.step(Input::Evict(order), world.now);
        world.run();
        assert_eq!(evicted(&world.shard, "s"), 0);
    }
}

#[test]
fn an_archive_that_cannot_be_read_is_said_and_the_rest_goes_on() {
    let mut world = filled(900);
    archive(&mut world);
    evict(&mut world);
    world.disk.archive_is_away = true;
    let page =
        |cursor| Query::Events(EventsPage { session: id("s"), cursor: Seq(cursor), limit: 1_000 });
    match world.answer(page(100)) {
        Reply::Refused(refusal) => assert_eq!(refusal.code, Code::ArchiveReadUnavailable),
        other => panic!("{other:?}"),
    }
    let tail = world.tail("s", 100);
    let closed = TailMessage::Closed(TailEnd::Unreadable);
    assert_eq!(world.clients.tails[&tail], [TailMessage::Opened, closed]);
    let Reply::Events { events, .. } = world.answer(page(768)) else { panic!("it is here") };
    assert_eq!(events.len(), 132);
    assert_eq!(world.append(append("s", None, "on")).unwrap().seq, Seq(901));
}

#[test]
fn a_block_that_rots_is_read_from_the_archive() {
    let mut world = filled(600);
    let whole = all(&mut world, "s");
    archive(&mut world);
    world.disk.unreadable = true;
    assert!(all(&mut world, "s") == whole);
}

/// A cluster whose session "s" lies in an archive, which all its nodes have.
fn archived_cluster(events: usize) -> (Net, FakeArchive) {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    net.call(&create("s"));
    for number in 0..events {
        net.append("s", &format!("{number:0300}"));
    }
    net.pass(500);
    let texts = net.events(founders()[0], "s");
    let event = |(seq, json): (u64, String)| (Seq(seq), Event::new(Seq(seq), json.into()));
    let mut archive = FakeArchive { id: ARCHIVE, ..FakeArchive::default() };
    archive.events.insert(id("s"), (1..).zip(texts).map(event).collect());
    assert!(matches!(net.call(&mark("s", events as u64)), Reply::Session(_)));
    net.pass(100);
    for machine in net.nodes.values_mut() {
        machine.disk.archive = Some(archive.clone());
    }
    (net, archive)
}

fn evict_at(net: &mut Net, at: NodeId) {
    let order = EvictionOrder { archive: ArchiveId(ARCHIVE), bytes: 1 << 40, has_tails: false };
    net.give(at, Input::Evict(order));
    net.pass(500);
    assert!(0 < evicted(net.nodes[&at].shard.as_ref().unwrap(), "s"));
}

/// A new life of a node that loses its disk.
fn replace(net: &mut Net, lost: NodeId, disk: FakeDisk) -> NodeId {
    net.kill(lost);
    net.nodes.remove(&lost);
    let name = (1..=3).find(|name| node(*name, 1) == lost).unwrap();
    let new = node(name, 2);
    net.add(options(new, 1, 64 * 1024), disk);
    new
}

#[test]
fn a_new_replica_joins_while_the_archive_is_away() {
    let (mut net, archive) = archived_cluster(700);
    let whole = net.events(founders()[0], "s");
    let leader = net.leaders()[&0];
    // The others have different ranges.
    for own in founders() {
        evict_at(&mut net, own);
        if own != leader {
            for number in 0..50 {
                net.append("s", &format!("{number:0300}"));
            }
        }
    }
    for machine in net.nodes.values_mut() {
        machine.disk.archive_is_away = true;
    }
    let lost = founders().into_iter().find(|own| *own != leader).unwrap();
    let new = replace(&mut net, lost, FakeDisk::default());
    net.pass_until_counted(10_000, new);
    assert!(256 <= evicted(net.nodes[&new].shard.as_ref().unwrap(), "s"));
    for number in 0..250 {
        net.append("s", &format!("{number:0300}"));
    }
    assert!(0 < net.nodes[&new].shard.as_ref().unwrap().facts().checkpoints);
    // The archive comes back, and all is there; also after a restart.
    for machine in net.nodes.values_mut() {
        machine.disk.archive = Some(archive.clone());
        machine.disk.archive_is_away = false;
    }
    assert!(net.events(new, "s")[..whole.len()] == whole);
    assert_eq!(net.events(new, "s").len(), 1_050);
    net.kill(new);
    net.restart(new);
    net.pass(1_000);
    assert_eq!(net.events(new, "s").len(), 1_050);
}

#[test]
fn a_replica_that_lacks_what_others_evicted_takes_it_from_the_archive() {
    let (mut net, archive) = archived_cluster(700);
    let behind = founders().into_iter().find(|own| *own != net.leaders()[&0]).unwrap();
    net.kill(behind);
    for number in 0..600 {
        net.append("s", &format!("{number:0300}"));
    }
    let texts = net.events(net.leaders()[&0], "s");
    let event = |(seq, json): (u64, String)| (Seq(seq), Event::new(Seq(seq), json.into()));
    let mut grown = archive;
    grown.events.insert(id("s"), (1..).zip(texts.clone()).map(event).collect());
    assert!(matches!(net.call(&mark("s", 1_300)), Reply::Session(_)));
    for machine in net.nodes.values_mut() {
        machine.disk.archive = Some(grown.clone());
    }
    for own in net.alive().collect::<Vec<_>>() {
        evict_at(&mut net, own);
    }
    net.restart(behind);
    net.pass(3_000);
    assert!(0 < net.nodes[&behind].shard.as_ref().unwrap().facts().snapshots_installed);
    assert!(net.events(behind, "s") == texts);
}

#[test]
fn a_tail_that_waits_for_the_archive_delays_no_other() {
    let mut world = filled(900);
    archive(&mut world);
    evict(&mut world);
    let tails: Vec<TailId> = (0..100).map(|_| world.tail("s", 0)).collect();
    assert!(tails.into_iter().all(|tail| world.drain(tail).len() == 900));
}

#[test]
fn the_operators_hidden_session_is_neither_archived_nor_evicted() {
    let mut world = World::new(1, 60_000);
    let ask = || Query::Unarchived(Unarchived { archive: ArchiveId(ARCHIVE), limit: 10 });
    let lacking = |world: &mut World| match world.answer(ask()) {
        Reply::Unarchived(page) => page.rows.into_iter().map(|it| it.row.id).collect::<Vec<_>>(),
        other => panic!("{other:?}"),
    };
    assert_eq!(lacking(&mut world), []);
    for name in [INTENT_SESSION, "s"] {
        world.create(name);
        for number in 0..300 {
            world.append(append(name, None, &format!("{number:0300}"))).unwrap();
        }
    }
    assert_eq!(lacking(&mut world), [id("s")]);
    // Asked anew, it looks at all sessions.
    let mut world = world.restart();
    assert_eq!(lacking(&mut world), [id("s")]);
    evict(&mut world);
    world.answer(Query::Session(id(INTENT_SESSION)));
    assert_eq!(evicted(&world.shard, INTENT_SESSION), 0);
}

#[test]
fn an_eviction_that_is_cut_short_loses_nothing_and_the_next_one_ends_it() {
    let mut partial = 0;
    for steps in 1.. {
        let mut world = filled(2_100);
        let whole = all(&mut world, "s");
        archive(&mut world);
        let before = chunk_bytes(&world.disk);
        let order = EvictionOrder { archive: ArchiveId(ARCHIVE), bytes: 1 << 40, has_tails: false };
        world.shard.step(Input::Evict(order), world.now);
        let is_over = world.run_some(steps);
        world.shard.request_chunks();
        world.run();
        world.pass(1_000_000);
        partial += usize::from(evicted(&world.shard, "s") < 2_000);
        let mut world = world.restart();
        assert!(all(&mut world, "s") == whole, "{steps}");
        evict(&mut world);
        assert_eq!(evicted(&world.shard, "s"), 2_000, "{steps}");
        assert!(chunk_bytes(&world.disk) < before / 2, "{steps}");
        if is_over {
            break;
        }
    }
    assert!(0 < partial, "no eviction ended early");
}

#[test]
fn a_pass_of_erasure_cuts_a_slow_eviction_short() {
    let mut world = filled(2_100);
    archive(&mut world);
    let order = EvictionOrder { archive: ArchiveId(ARCHIVE), bytes: 1 << 40, has_tails: false };
    world.shard.step(Input::Evict(order), world.now);
    while !world.shard.files.has_open_before(u64::MAX) {
        assert!(!world.run_some(1), "the eviction begins its chunk");
    }
    world.disk.hold_reads = true;
    world.answer(delete("short"));
    for _ in 0..3 {
        world.pass(world.options.erase_pause.as_micros());
    }
    assert!(0 < world.shard.facts().erased_bytes, "the pass does not wait for the reads");
    world.disk.hold_reads = false;
    world.disk.release();
    world.pass(1_000_000);
    assert!(evicted(&world.shard, "s") < 2_000);
}

#[test]
fn a_tail_masks_archived_events_in_slices_and_reads_them_once() {
    let mut world = filled(900);
    archive(&mut world);
    evict(&mut world);
    let mut whole = all(&mut world, "s");
    let reads = world.shard.facts().archive_reads;
    // Erasure would read the archive too.
    world.disk.full_for_files = true;
    let mut redact = |world: &mut World, from, to| {
        let (from, to) = (Seq(from), Seq(to));
        world.answer(Redact { session: id("s"), from, to, notice: None, at: 0 });
        Ranges::of(from, to).mask(&mut whole);
    };
    redact(&mut world, 1, 240);
    let tail = world.tail("s", 0);
    let sizes = world.clients.tails[&tail].iter().filter_map(|message| match message {
        TailMessage::Events { events, .. } => Some(events.len()),
        _ => None,
    });
    assert_eq!(sizes.max(), Some(MASKED_PER_SLICE));
    // The tail has fetched the first of these, but has not sent them.
    redact(&mut world, 250, 300);
    assert!(world.drain(tail) == whole);
    assert_eq!(world.shard.facts().archive_reads, 2 * reads);
}

#[test]
fn an_erasure_drops_the_archived_events_that_a_tail_has_not_sent() {
    let mut world = filled(900);
    world.options.erase_pause = Duration::from_secs(1);
    let mut world = world.restart();
    archive(&mut world);
    evict(&mut world);
    world.answer(Redact { session: id("s"), from: Seq(1), to: Seq(240), notice: None, at: 0 });
    let whole = all(&mut world, "s");
    let reads = world.shard.facts().archive_reads;
    let tail = world.tail("s", 0);
    world.answer(Redact { session: id("short"), from: Seq(1), to: Seq(1), notice: None, at: 0 });
    (0..12).for_each(|_| world.pass(1_000_000));
    assert!(world.drain(tail) == whole);
    assert!(2 * reads < world.shard.facts().archive_reads);
}
