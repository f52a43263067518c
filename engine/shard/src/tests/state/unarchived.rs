//! What a session is beside its events is given to the archiver until a mark says that the archive
//! has it.

use std::collections::BTreeSet;

use model::api::{Reply, Unarchived, UnarchivedPage, UnarchivedRow};
use model::command::legacy::{ArchivedMark, CreateExpiring, MarkArchived};
use model::command::{Command, Create, Decoder, Principal, SetHidden};
use model::context::{Action, Change, Config, Kind, Policy, Put};
use model::ending::{LifeMark, mark_archived};
use model::expiry::Expiry;
use model::ids::{ArchiveId, Duration, GroupId, Micros};
use model::request::Query;
use model::run::{AppendWith, Appends};
use raft::{Index, NodeId};
use rkyv::util::AlignedVec;

use crate::state::machine::Place;
use crate::tests::cluster::{Net, founders, options};
use crate::tests::state::ending::delete;
use crate::tests::world::{FakeDisk, World, append, blank, create, creation, id};

const ARCHIVE: ArchiveId = ArchiveId(7);
const SECOND: u64 = 1_000_000;
const HOUR: u64 = 3_600 * SECOND;

fn look(world: &mut World, limit: u32) -> UnarchivedPage {
    match world.answer(Query::Unarchived(Unarchived { archive: ARCHIVE, limit })) {
        Reply::Unarchived(page) => *page,
        other => panic!("{other:?}"),
    }
}

fn lacking(world: &mut World) -> Vec<UnarchivedRow> {
    look(world, 10).rows
}

/// The sessions that are given, with their last event and whether their rows are too.
fn names(rows: &[UnarchivedRow]) -> Vec<(&str, u64, bool)> {
    rows.iter().map(|it| (it.row.id.as_str(), it.row.last_seq.0, it.row_changed)).collect()
}

fn mark(world: &mut World, name: &str, seq: u64) {
    let marks = vec![ArchivedMark { session: id(name), seq }];
    let marks = MarkArchived { archive: ARCHIVE.0, marks };
    assert!(matches!(world.answer(Command::MarkArchived(Box::new(marks))), Reply::Session(_)));
}

fn change(world: &mut World, action: Action) {
    let change = Change { kind: Kind::Context, session: id("c"), at: 0, action };
    let reply = world.answer(Command::Context(Box::new(change)));
    assert!(matches!(reply, Reply::Context(_)), "{reply:?}");
}

fn put() -> Action {
    let config = Config {
        token_budget: 9,
        trigger_ratio: "1".into(),
        trigger: 9,
        policy: Policy::Manual,
        policy_json: "{}".into(),
    };
    Action::Put(Put { config: Some(config), metadata: "{}".into(), tombstoned: false })
}

#[test]
fn a_row_is_given_until_it_is_marked() {
    let mut world = World::new(1, 1 << 20);
    assert_eq!(names(&lacking(&mut world)), []);
    world.create("s");
    world.append(append("s", None, "one")).unwrap();
    for _ in 0..2 {
        // The archive did not take it, or the node ended before.
        assert_eq!(names(&lacking(&mut world)), [("s", 1, true)]);
    }
    mark(&mut world, "s", 1);
    assert_eq!(names(&lacking(&mut world)), []);
    world.append(append("s", None, "two")).unwrap();
    assert_eq!(names(&lacking(&mut world)), [("s", 2, false)]);

    // A change between the look and its mark is given once more.
    change(&mut world, put());
    assert_eq!(names(&lacking(&mut world)), [("s", 2, false), ("c", 0, true)]);
    change(&mut world, Action::Tombstone);
    mark(&mut world, "c", 0);
    mark(&mut world, "s", 2);
    let rows = lacking(&mut world);
    assert_eq!(names(&rows), [("c", 0, true)]);
    assert!(rows[0].context.as_ref().unwrap().context.tombstoned);
    mark(&mut world, "c", 0);
    assert_eq!(names(&lacking(&mut world)), []);
}

#[test]
fn a_start_gives_what_may_be_missing() {
    let mut world = World::new(1, 1 << 20);
    world.create("empty");
    world.create("old");
    lacking(&mut world);
    mark(&mut world, "old", 0);
    world.pass(3_600_000_000);
    change(&mut world, put());
    lacking(&mut world);
    mark(&mut world, "c", 0);
    assert_eq!(names(&lacking(&mut world)), [("empty", 0, true)]);
    // Contexts are looked at each time: what an earlier version wrote of them lacks their settings.
    let mut world = world.restart();
    assert_eq!(names(&lacking(&mut world)), [("empty", 0, true), ("c", 0, true)]);
}

/// How many sessions and events there are, and which sessions are on the page.
fn counted(page: &UnarchivedPage) -> (u64, u64, Vec<&str>) {
    let names = page.rows.iter().map(|row| row.row.id.as_str()).collect();
    (page.sessions, page.events, names)
}

#[test]
fn sessions_are_counted_and_take_turns() {
    let mut world = World::new(4, 1 << 30);
    assert_eq!(look(&mut world, 0), UnarchivedPage::default());
    for name in ["a", "b", "c"] {
        world.create(name);
        world.append(append(name, None, "x")).unwrap();
        world.append(append(name, None, "y")).unwrap();
    }
    let pages = [(); 3].map(|()| look(&mut world, 2));
    assert!(pages.iter().all(|page| (page.sessions, page.events) == (3, 6)));
    let turns: Vec<&str> = pages.iter().flat_map(|page| counted(page).2).collect();
    assert_eq!(turns[..3], turns[3..]);
    assert!(["a", "b", "c"].iter().all(|name| turns.contains(name)), "{turns:?}");
    mark(&mut world, "a", 2);
    mark(&mut world, "b", 1);
    let mut page = look(&mut world, 9);
    page.rows.sort_by_key(|row| row.row.id.clone());
    assert_eq!(counted(&page), (2, 3, vec!["b", "c"]));
}

#[test]
fn a_page_of_large_rows_ends_early() {
    let mut world = World::new(1, 1 << 30);
    look(&mut world, 0);
    for name in ["a", "b", "c", "d"] {
        // The row and the record both have it.
        let metadata = format!(r#"{{"a":"{}"}}"#, "x".repeat(1_500_000)).into();
        let creator = Principal::service();
        let create = Create { session: id(name), title: None, metadata, creator, at: 0 };
        let mut bytes = AlignedVec::new();
        creation(create).encode(&mut bytes);
        let at =
            Place { group: GroupId(0), term: raft::Term(1), index: Index(0), numbers_lives: false };
        world.shard.machine.apply(at, &Decoder::default().decode(&bytes).unwrap());
    }
    assert_eq!(counted(&look(&mut world, 9)), (4, 0, vec!["a", "b"]));
    assert_eq!(counted(&look(&mut world, 9)), (4, 0, vec!["c", "d"]));
}

#[test]
fn a_long_page_takes_many_turns_and_loses_no_change() {
    let mut world = World::new(1, 1 << 20);
    for number in 0..1_500 {
        world.create(&format!("s{number}"));
    }
    look(&mut world, 0);
    let ticket = world.ask(Query::Unarchived(Unarchived { archive: ARCHIVE, limit: 4_096 }));
    world.run_some(3);
    assert!(!world.clients.replies.contains_key(&ticket), "others have their turns meanwhile");
    // The page has the first sessions already, and has yet to reach the last.
    world.ask(delete("s1499"));
    world.append(append("s1", None, "one")).unwrap();
    let Some(Reply::Unarchived(page)) = world.clients.replies.remove(&ticket) else { panic!() };
    let given = names(&page.rows);
    let ids: BTreeSet<&str> = given.iter().map(|row| row.0).collect();
    assert_eq!((given.len(), ids.len(), given[1]), (1_499, 1_499, ("s1", 0, true)));
    assert_eq!(page.sessions, 1_499, "the archiver needs no second page");
    given.iter().for_each(|row| mark(&mut world, row.0, row.1));
    let later = lacking(&mut world);
    assert!(matches!(names(&later)[..], [("s1", 1, _)]), "{later:?}");
}

#[test]
fn the_first_look_at_many_sessions_takes_many_turns() {
    let mut world = World::new(1, 1 << 20);
    for number in 0..1_500 {
        world.create(&format!("s{number}"));
    }
    let request = Query::Unarchived(Unarchived { archive: ARCHIVE, limit: 1_000 });
    let ticket = world.ask(request);
    world.run_some(3);
    assert!(!world.clients.replies.contains_key(&ticket), "others have their turns meanwhile");
    // What changes while it looks is not missed, wherever the session lies.
    world.append(append("s0", None, "one")).unwrap();
    world.append(append("s999", None, "one")).unwrap();
    let Some(Reply::Unarchived(page)) = world.clients.replies.remove(&ticket) else { panic!() };
    assert_eq!((page.sessions, page.rows.len()), (1_500, 1_000));
    let page = look(&mut world, 0);
    assert_eq!((page.sessions, page.events), (1_500, 2));
}

#[test]
fn an_expired_session_is_no_backlog_until_its_expiry_is_taken_back() {
    for restarts in [false, true] {
        let mut world = World::new(1, 1 << 20);
        look(&mut world, 0);
        let (right, create) = (world.now.wall, blank("s"));
        let expiry = Expiry::At(Micros(right.0 + 10 * HOUR));
        world.answer(creation(CreateExpiring { create, expiry }));
        world.append(append("s", None, "one")).unwrap();
        assert_eq!(counted(&look(&mut world, 9)), (1, 1, vec!["s"]));
        world.now.wall.0 += 100 * HOUR;
        world.pass(SECOND);
        if restarts {
            world = world.restart();
        }
        assert_eq!(look(&mut world, 9), UnarchivedPage::default());
        world.now.wall = right;
        world.now.monotonic = world.now.monotonic + Duration::from_micros(HOUR);
        world.pass(2 * SECOND);
        assert_eq!(names(&lacking(&mut world)), [("s", 1, true)]);
        assert_eq!(look(&mut world, 0).events, 1);
    }
}

fn hide(name: &str) -> Command {
    Command::SetHidden(SetHidden { session: id(name), hidden: true, at: 0 })
}

#[test]
fn a_start_gives_changes_that_have_waited_as_long_as_events() {
    let mut world = World::new(1, 1 << 20);
    for name in ["hidden", "early", "late"] {
        world.create(name);
        mark(&mut world, name, 0);
    }
    world.answer(hide("hidden"));
    world.append(append("early", None, "one")).unwrap();
    world.pass(HOUR);
    world.append(append("late", None, "one")).unwrap();
    let mut world = world.restart();
    let expected = [("early", 1, false), ("late", 1, false), ("hidden", 0, true)];
    assert_eq!(names(&lacking(&mut world)), expected);
}

#[test]
fn changes_that_came_by_a_snapshot_are_given() {
    let mut net = Net::new(1, 64 * 1024);
    net.pass(1_500);
    let mark = |name, seq| {
        let marks = vec![ArchivedMark { session: id(name), seq }];
        Command::MarkArchived(Box::new(MarkArchived { archive: ARCHIVE.0, marks }))
    };
    for name in ["hidden", "busy"] {
        net.call(&create(name));
        net.call(&mark(name, 0));
    }
    net.call(&create("empty"));
    net.call(&hide("hidden"));
    for number in 0..700 {
        net.append("busy", &format!("{number:0300}"));
    }
    net.call(&mark("busy", 700));
    let lost = founders().into_iter().find(|own| *own != net.leaders()[&0]).unwrap();
    net.kill(lost);
    net.nodes.remove(&lost);
    let new = NodeId(lost.0 + 1);
    net.add(options(new, 1, 64 * 1024), FakeDisk::default());
    let request = Unarchived { archive: ARCHIVE, limit: 9 };
    assert!(net.ask(new, Query::Unarchived(request)).is_some(), "the archiver asks from the start");
    net.pass_until_counted(10_000, new);
    let shard = net.nodes.get_mut(&new).unwrap().shard.as_mut().unwrap();
    assert!(0 < shard.facts().snapshots_installed);
    let mut draft = shard.machine.begin_page(request, &[GroupId(0)]);
    assert!(shard.machine.fill_page(&mut draft, &[GroupId(0)], 64));
    let mut names = names(&draft.page.rows);
    names.sort_unstable();
    assert_eq!(names, [("empty", 0, true), ("hidden", 0, true)]);
}

fn mark_life(world: &mut World, row: &UnarchivedRow) {
    let mark = LifeMark { session: row.row.id.clone(), life: row.life, seq: 0 };
    assert!(!matches!(world.answer(mark_archived(ARCHIVE, vec![mark])), Reply::Refused(_)));
}

/// A session that expires after ten seconds without an event, and that the archive has.
fn archived_with_ttl() -> World {
    let mut world = World::new(1, 1 << 20);
    look(&mut world, 0);
    let (expiry, create) = (Expiry::After(10), blank("s"));
    world.answer(creation(CreateExpiring { create, expiry }));
    let rows = lacking(&mut world);
    assert_eq!(names(&rows), [("s", 0, true)]);
    mark_life(&mut world, &rows[0]);
    assert_eq!(lacking(&mut world), []);
    world
}

#[test]
fn a_read_that_renews_a_stream_is_archived() {
    let mut world = archived_with_ttl();
    let events = Appends::Stream(super::durable_streams::messages(None, 0));
    world.answer(AppendWith { events, run: None, closes: false, epoch: 0 });
    assert_eq!(names(&lacking(&mut world)), [("s", 0, true)]);
}

#[test]
fn the_last_change_of_an_expired_session_is_archived() {
    let mut world = archived_with_ttl();
    world.answer(SetHidden { session: id("s"), hidden: true, at: 0 });
    world.now.wall.0 += HOUR;
    world.pass(SECOND);
    assert!(matches!(world.answer(Query::Session(id("s"))), Reply::Refused(_)));
    let rows = lacking(&mut world);
    assert_eq!(names(&rows), [("s", 0, true)]);
    mark_life(&mut world, &rows[0]);
    assert_eq!(look(&mut world, 9), UnarchivedPage::default());
}
