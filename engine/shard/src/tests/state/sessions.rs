//! What commands do to sessions: the contract's order of decisions.

use std::cmp::Reverse;
use std::collections::BTreeMap;

use histories::dice::{Dice, Salt};
use model::api::{Event, List, ListOrder, RecentPlace, Reply, SessionRow, Visibility};
use model::command::{Append, Command, Create, Dedupe, Patch, Principal, SetHidden, TitleChange};
use model::error::Code;
use model::fence::Creators;
use model::ids::Seq;
use model::request::Query;

use crate::effect::{Effect, FromShard};
use crate::shard::Options;
use crate::state::index::list_keys::ListFilter;
use crate::state::session::{DedupeEntry, DedupeTable};
use crate::tests::state::ending::delete;
use crate::tests::world::{World, append, blank, create, id, options};

fn world() -> World {
    let mut world = World::new(4, 1 << 30);
    assert!(matches!(world.create("s"), Reply::Session(_)));
    world
}

fn code(reply: Reply) -> Code {
    match reply {
        Reply::Refused(refusal) => refusal.code,
        other => panic!("not refused: {other:?}"),
    }
}

fn row(reply: Reply) -> SessionRow {
    match reply {
        Reply::Session(row) => *row,
        other => panic!("not a session: {other:?}"),
    }
}

#[test]
fn a_session_is_made_once() {
    let mut world = world();
    assert_eq!(code(world.create("s")), Code::SessionExists);
    let made = row(world.create("t"));
    assert_eq!((made.last_seq, made.version, made.hidden), (Seq(0), 1, false));
    assert_eq!(made.created_at, made.updated_at);
    assert_eq!(row(world.answer(Query::Session(id("t")))), made);
    assert_eq!(code(world.answer(Query::Session(id("u")))), Code::SessionNotFound);
}

#[test]
fn concurrent_creates_of_one_id_have_one_winner() {
    let mut world = world();
    let tickets: Vec<_> = (0..8).map(|_| world.ask(create("x"))).collect();
    world.run();
    let made =
        tickets.iter().filter(|t| matches!(world.clients.replies[t], Reply::Session(_))).count();
    assert_eq!(made, 1);
}

/// Appends in order, each with what it must come to: seq and whether it was a retry, or the code.
#[test]
fn decisions_follow_the_contract() {
    type Case = (Option<(&'static str, u64)>, Option<u64>, &'static str, Result<(u64, bool), Code>);
    let cases: &[Case] = &[
        (Some(("p", 1)), None, "a", Ok((1, false))),
        (Some(("p", 1)), None, "a", Ok((1, true))),
        (Some(("p", 1)), None, "b", Err(Code::ProducerReplayConflict)),
        (Some(("p", 3)), None, "c", Err(Code::ProducerSeqConflict)),
        (Some(("p", 2)), Some(0), "c", Err(Code::ExpectedSeqConflict)),
        (Some(("p", 1)), Some(0), "a", Ok((1, true))),
        (Some(("p", 1)), Some(0), "b", Err(Code::ExpectedSeqConflict)),
        (Some(("p", 1)), Some(1), "a", Ok((1, true))),
        (Some(("p", 2)), Some(1), "c", Ok((2, false))),
        (Some(("p", 1)), None, "a", Err(Code::ProducerSeqConflict)),
        (Some(("q", 42)), None, "d", Ok((3, false))),
        (Some(("q", 43)), None, "e", Ok((4, false))),
        (Some(("p", 2)), None, "c", Ok((2, true))),
        (None, None, "f", Ok((5, false))),
        (None, None, "f", Ok((6, false))),
        (None, Some(6), "f", Ok((7, false))),
        (None, Some(6), "f", Err(Code::ExpectedSeqConflict)),
        (Some(("r", u64::MAX)), None, "g", Ok((8, false))),
        (Some(("r", 1)), None, "g", Err(Code::ProducerSeqConflict)),
    ];
    let mut world = world();
    for (producer, expected_seq, text, wanted) in cases {
        let attempt = Append { expected_seq: *expected_seq, ..append("s", *producer, text) };
        let got = world.append(attempt).map(|done| (done.seq.0, done.deduped));
        assert_eq!(&got, wanted, "{producer:?} {expected_seq:?} {text}");
    }
    assert_eq!(world.append(append("none", None, "a")), Err(Code::SessionNotFound));
}

#[test]
fn an_idempotency_key_stands_for_one_event() {
    let mut world = world();
    let keyed =
        |key: &str, text| Append { dedupe: Dedupe::Key(key.into()), ..append("s", None, text) };
    assert_eq!(world.append(keyed("k", "a")).unwrap().seq, Seq(1));
    let again = world.append(keyed("k", "a")).unwrap();
    assert_eq!((again.seq, again.deduped), (Seq(1), true));
    assert_eq!(world.append(keyed("k", "b")), Err(Code::IdempotencyConflict));
    assert_eq!(world.append(keyed("l", "b")).unwrap().seq, Seq(2));
}

#[test]
fn the_oldest_producer_is_forgotten_first() {
    let mut remembered = DedupeTable::new(2);
    let memory = |seq| DedupeEntry { counter: 1, seq: Seq(seq), fingerprint: [0; 16] };
    remembered.set("a", memory(1));
    remembered.set("b", memory(2));
    remembered.set("a", memory(3));
    assert_eq!(remembered.iter().len(), 2, "a known producer replaces no other");
    remembered.set("c", memory(4));
    let names: Vec<_> = remembered.iter().map(|(name, _)| name).collect();
    assert_eq!(names, ["a", "c"]);
}

#[test]
fn ten_thousand_producers_are_remembered() {
    let mut world = world();
    for number in 0..10_001 {
        let name = format!("p{number}");
        world.ask(Command::Append(append("s", Some((&name, 1)), "x")));
    }
    world.run();
    let retry = world.append(append("s", Some(("p1", 1)), "x")).unwrap();
    assert_eq!((retry.seq, retry.deduped), (Seq(2), true));
    let forgotten = world.append(append("s", Some(("p0", 1)), "x")).unwrap();
    assert_eq!((forgotten.seq, forgotten.deduped), (Seq(10_002), false));
}

fn patch(title: TitleChange, metadata: Option<&str>, expected_version: Option<u64>) -> Command {
    let metadata = metadata.map(Into::into);
    Command::Patch(Patch { session: id("s"), title, metadata, expected_version, at: 0 })
}

#[test]
fn large_metadata_is_merged_in_several_turns_and_is_still_found() {
    let mut world = World::new(1, 1 << 26);
    let fields: Vec<String> = (0..40_000).rev().map(|n| format!(r#""k{n}":"v""#)).collect();
    let (mut old, new) = ("{}".to_owned(), r#"{"k7":"w"}"#);
    world.answer(create("s"));
    // Each part fits a segment of the test's log.
    for part in fields.chunks(4_000).map(|fields| format!("{{{}}}", fields.join(","))) {
        world.answer(patch(TitleChange::Keep, Some(&part), None));
        old = model::json::merge(&old, &part, &[]);
    }
    world.ask(patch(TitleChange::Keep, Some(r#"{"refused":1}"#), Some(9)));
    world.ask(patch(TitleChange::Keep, Some(new), None));
    let mut merging_turns = 0;
    for _ in 0..100 {
        world.run_some(1);
        merging_turns += world.shard.machine.merges.len();
    }
    assert!(4 < merging_turns && world.shard.machine.merges.is_empty(), "{merging_turns}");
    let merged = row(world.answer(Query::Session(id("s")))).metadata;
    assert!(*merged == *model::json::merge(&old, new, &[]));
    for (name, value, count) in [("k7", "w", 1), ("k9999", "v", 1), ("k9999", "w", 0)] {
        let list = List { metadata: vec![(name.into(), value.into())], ..List::default() };
        let Reply::Sessions { rows, .. } = world.answer(Query::List(list)) else { panic!() };
        assert_eq!(rows.len(), count, "{name}");
    }
    let digest = world.digest();
    assert_eq!(world.restart().digest(), digest);
}

#[test]
fn a_patch_merges_and_counts() {
    let mut world = world();
    let set = TitleChange::Set("A".into());
    let patched = row(world.answer(patch(set, Some(r#"{"a":1.0,"b":{"c":1}}"#), Some(1))));
    assert_eq!((patched.title.as_deref(), patched.version), (Some("A"), 2));
    let patched = row(world.answer(patch(TitleChange::Keep, Some(r#"{"b":2}"#), None)));
    assert_eq!(&*patched.metadata, r#"{"a":1.0,"b":2}"#);
    assert_eq!((patched.title.as_deref(), patched.version), (Some("A"), 3));
    match world.answer(patch(TitleChange::Clear, None, Some(1))) {
        Reply::Refused(refusal) => {
            assert_eq!(refusal.code, Code::ExpectedVersionConflict);
            assert_eq!(refusal.current_version, Some(3));
            assert_eq!(refusal.message, "Expected version 1, current version is 3");
        }
        other => panic!("{other:?}"),
    }
    assert_eq!(row(world.answer(patch(TitleChange::Clear, None, None))).title, None);
}

#[test]
fn archiving_hides_and_bumps_no_version() {
    let mut world = world();
    let set = |hidden| Command::SetHidden(SetHidden { session: id("s"), hidden, at: 0 });
    world.pass(5);
    let hidden = row(world.answer(set(true)));
    assert!(hidden.hidden && hidden.version == 1 && hidden.created_at < hidden.updated_at);
    world.pass(5);
    let again = row(world.answer(set(true)));
    assert_eq!(again.updated_at, hidden.updated_at, "nothing changed");
    assert_eq!(world.append(append("s", None, "still open")).unwrap().seq, Seq(1));
    assert!(!row(world.answer(set(false))).hidden);
}

fn list(
    world: &mut World,
    cursor: Option<&str>,
    limit: u32,
    visibility: Visibility,
) -> Vec<String> {
    let cursor = cursor.map(Into::into);
    let list = List { cursor, limit, visibility, metadata: Vec::new(), ..List::default() };
    match world.answer(Query::List(list)) {
        Reply::Sessions { rows, more, .. } => {
            let mut names: Vec<_> = rows.iter().map(|row| row.id.to_string()).collect();
            names.extend(more.then(|| "...".to_owned()));
            names
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn lists_page_in_byte_order() {
    let mut world = World::new(4, 1 << 30);
    for name in ["b", "a", "B", "\u{e9}", "c"] {
        world.create(name);
    }
    world.answer(Command::SetHidden(SetHidden { session: id("b"), hidden: true, at: 0 }));
    assert_eq!(list(&mut world, None, 10, Visibility::All), ["B", "a", "b", "c", "\u{e9}"]);
    assert_eq!(list(&mut world, None, 2, Visibility::Active), ["B", "a", "..."]);
    assert_eq!(list(&mut world, Some("a"), 2, Visibility::Active), ["c", "\u{e9}"]);
    assert_eq!(list(&mut world, None, 9, Visibility::Hidden), ["b"]);
}

/// A page by activity: the names, and where the next page begins.
fn recent(
    world: &mut World,
    list: List,
    place: Option<RecentPlace>,
) -> (String, Option<RecentPlace>) {
    match world.answer(Query::List(List { order: ListOrder::Recent(place.map(Box::new)), ..list }))
    {
        Reply::Sessions { rows, more, .. } => {
            let names: Vec<&str> = rows.iter().map(|row| row.id.as_str()).collect();
            let last = rows.last().filter(|_| more).map(|row| RecentPlace {
                active_at: row.active_at(),
                session: row.id.as_str().into(),
            });
            (names.join(" "), last)
        }
        other => panic!("{other:?}"),
    }
}

#[test]
fn lists_by_activity_begin_with_the_newest() {
    let mut world = World::new(4, 1 << 30);
    for name in ["a", "b", "c", "d", "e"] {
        let creator = Principal {
            tenant_id: "acme".into(),
            id: if name == "e" { "u2" } else { "u1" }.into(),
            kind: "user".into(),
        };
        let create = blank(name);
        world.answer(Create { creator, ..create });
        world.pass(1_000);
    }
    for name in ["d", "a"] {
        world.append(append(name, None, "x")).unwrap();
        world.pass(1_000);
    }
    let two = || List { limit: 2, ..List::default() };
    let (first, place) = recent(&mut world, two(), None);
    let (second, next) = recent(&mut world, two(), place.clone());
    let (third, end) = recent(&mut world, two(), next);
    assert_eq!([&*first, &second, &third], ["a d", "e c", "b"]);
    assert_eq!(end, None);
    // One that gets an event meanwhile has moved to the front.
    world.append(append("c", None, "x")).unwrap();
    assert_eq!(recent(&mut world, two(), place).0, "e b");
    let creators = Creators { kind: "user".into(), id: "u1".into(), others: Vec::new() };
    let own =
        List { tenant: Some("acme".into()), creators: Some(Box::new(creators)), ..List::default() };
    assert_eq!(recent(&mut world, own.clone(), None).0, "c a d b");
    let query = ListFilter::by(&own);
    let passed = world.shard.machine.sessions.candidates(&query, None).count();
    assert_eq!(passed, 4, "the sessions of others are not looked at");
}

/// Lists by one text of metadata: the names, and how many turns that takes.
fn find(world: &mut World, name: &str, value: &str) -> (Vec<String>, usize) {
    let metadata = vec![(name.into(), value.into())];
    let list =
        List { cursor: None, limit: 5, visibility: Visibility::All, metadata, ..List::default() };
    list_in_turns(world, Query::List(list))
}

fn list_in_turns(world: &mut World, list: Query) -> (Vec<String>, usize) {
    let ticket = world.ask(list);
    let mut turns = 0;
    let reply = loop {
        let mut effects = Vec::new();
        world.shard.settle(world.now, &mut effects);
        turns += 1;
        let replies = effects.into_iter().find_map(|effect| match effect {
            Effect::Client(FromShard::Reply { ticket: of, reply }) if of == ticket => Some(reply),
            _ => None,
        });
        if let Some(reply) = replies {
            break reply;
        }
        assert!(world.shard.has_work(), "the list goes on in the next turn");
    };
    let Reply::Sessions { rows, .. } = reply else { panic!("{reply:?}") };
    (rows.iter().map(|row| row.id.to_string()).collect(), turns)
}

/// 20,000 sessions: two of each user, ten teams, one of another tenant, one in a thousand hidden.
fn many_sessions() -> World {
    // Before the first flush, lists search only the index in memory.
    let mut world = World::of(Options { segment_bytes: 32 << 20, ..options(4, 1 << 30) });
    for number in 0..20_000 {
        let mut create = blank(&format!("s{number:05}"));
        let (user, team) = (number / 2, number % 10);
        if number == 12_345 {
            create.creator.tenant_id = "acme".into();
        }
        create.metadata = format!(r#"{{"user":"u{user}","team":"t{team}","n":{number}}}"#).into();
        world.ask(create);
        if number % 1_000 == 0 {
            world.run();
            let session = id(&format!("s{number:05}"));
            world.answer(Command::SetHidden(SetHidden { session, hidden: true, at: 0 }));
        }
    }
    world.run();
    world
}

#[test]
fn pages_by_activity_equal_the_sorted_sessions_and_check_few_of_them() {
    let mut world = many_sessions();
    for round in 0..3_000_u32 {
        let name = format!("s{:05}", round * 7_919 % 20_000);
        match round % 10 {
            0 => drop(world.ask(delete(&name))),
            // It takes the slot of a deleted session.
            1 => drop(world.ask(create(&format!("new{round}")))),
            _ => drop(world.ask(Command::Append(append(&name, None, "x")))),
        }
        // Three sessions share each time.
        if round % 3 == 0 {
            world.run();
            world.now.wall.0 += 1;
        }
    }
    world.run();
    let sessions = &world.shard.machine.sessions;
    let shown = sessions.after(None).filter(|(_, slot)| !sessions.get(*slot).hidden);
    let mut sorted: Vec<_> =
        shown.map(|(id, slot)| (Reverse(sessions.get(slot).last_at), id.to_string())).collect();
    sorted.sort_unstable();
    let (mut listed, mut place) = (Vec::new(), None);
    loop {
        let (names, next) = recent(&mut world, List { limit: 1_000, ..List::default() }, place);
        listed.extend(names.split(' ').map(str::to_owned));
        place = next;
        if place.is_none() {
            break;
        }
    }
    assert!(listed.iter().eq(sorted.iter().map(|(_, id)| id)));
    let newest = List { limit: 20, order: ListOrder::Recent(None), ..List::default() };
    let (names, turns) = list_in_turns(&mut world, Query::List(newest));
    assert_eq!(names, listed[..20]);
    assert!(turns <= 4, "{turns} turns");
}

/// How many sessions a list must pass for a page of five: at the start, and behind a cursor far
/// from it.
fn steps(world: &World, tenant: Option<&str>, visibility: Visibility, text: &[&str]) -> [usize; 2] {
    let metadata = text.chunks(2).map(|text| (text[0].into(), text[1].into())).collect();
    let list = List {
        cursor: None,
        limit: 5,
        visibility,
        metadata,
        tenant: tenant.map(Into::into),
        ..List::default()
    };
    let query = ListFilter::by(&list);
    [None, Some("s18000")].map(|cursor| {
        let (mut steps, mut found) = (0, 0);
        for candidate in world.shard.machine.sessions.candidates(&query, cursor) {
            steps += 1;
            found += usize::from(candidate.may_be);
            if found == 5 {
                break;
            }
        }
        steps
    })
}

#[test]
fn a_list_passes_only_sessions_with_the_rarest_thing_it_asks_for() {
    use Visibility::{Active, All, Hidden};
    let world = many_sessions();
    let check = |world: &World| {
        assert_eq!(steps(world, None, All, &["user", "nobody"]), [0, 0]);
        assert_eq!(steps(world, None, All, &["user", "u7777"]), [2, 0]);
        assert_eq!(steps(world, None, All, &["user", "u9999", "team", "t8"]), [2, 2]);
        assert_eq!(steps(world, None, All, &["team", "t3"]), [5, 5]);
        assert_eq!(steps(world, None, Hidden, &[]), [5, 1]);
        assert_eq!(steps(world, None, Hidden, &["team", "t3"]), [0, 0]);
        assert_eq!(steps(world, None, Active, &[]), [6, 5]);
        assert_eq!(steps(world, Some("acme"), Active, &[]), [1, 0]);
        assert_eq!(steps(world, Some("acme"), Active, &["team", "t3"]), [1, 0]);
        assert_eq!(steps(world, Some("acme"), Hidden, &[]), [0, 0]);
        assert_eq!(steps(world, Some("umbrella"), All, &["team", "t3"]), [0, 0]);
    };
    check(&world);
    let held = world.shard.gauges().session_bytes;
    let world = world.restart();
    check(&world);
    assert_eq!(world.shard.gauges().session_bytes, held, "the index takes as much as before");
}

#[test]
fn a_list_without_an_index_does_not_block_a_turn() {
    let mut world = many_sessions();
    let (found, turns) = find(&mut world, "user", "u7777");
    assert_eq!((found.len(), turns), (2, 1));
    let list = |tenant: &str| {
        let (visibility, tenant) = (Visibility::All, Some(tenant.into()));
        Query::List(List {
            cursor: None,
            limit: 2,
            visibility,
            metadata: vec![],
            tenant,
            ..List::default()
        })
    };
    assert_eq!(list_in_turns(&mut world, list("acme")), (vec!["s12345".to_owned()], 1));
    assert_eq!(list_in_turns(&mut world, list("service")).0, ["s00000", "s00001"]);
    for number in 0..20_000 {
        let session = id(&format!("s{number:05}"));
        world.ask(Command::SetHidden(SetHidden { session, hidden: true, at: 0 }));
        if number % 1_000 == 0 {
            world.run();
        }
    }
    world.run();
    let active = || {
        let list = List {
            cursor: None,
            limit: 2,
            visibility: Visibility::Active,
            metadata: vec![],
            ..List::default()
        };
        Query::List(list)
    };
    assert_eq!(list_in_turns(&mut world, active()), (vec![], 5));
    // What waits for the log waits less for each turn of a list after the first.
    world.ask(Command::Append(append("s00000", None, "x")));
    assert_eq!(list_in_turns(&mut world, active()), (vec![], 17));
}

/// The index finds what a look at every session finds, whatever happened to them.
#[test]
fn lists_agree_with_a_look_at_every_session() {
    let mut world = World::new(4, 1 << 30);
    let mut dice = Dice::new(7, Salt(0));
    let mut draw = |end| dice.below(end);
    let mut known: BTreeMap<String, (bool, BTreeMap<String, String>)> = BTreeMap::new();
    for round in 0..4 {
        for _ in 0..1_500 {
            let name = format!("s{}", draw(900));
            let texts = if draw(100) == 0 { 1_100 } else { draw(3) };
            let texts: BTreeMap<String, String> =
                (0..texts).map(|text| (format!("m{text}"), format!("v{}", draw(4)))).collect();
            let json = serde_json::to_string(&texts).unwrap();
            if let Some((hidden, metadata)) = known.get_mut(&name) {
                if draw(3) == 0 {
                    *hidden = !*hidden;
                    let set = SetHidden { session: id(&name), hidden: *hidden, at: 0 };
                    world.ask(Command::SetHidden(set));
                } else {
                    metadata.extend(texts);
                    world.ask(Command::Patch(Patch {
                        session: id(&name),
                        title: TitleChange::Keep,
                        metadata: Some(json.into()),
                        expected_version: None,
                        at: 0,
                    }));
                }
            } else {
                world.ask(Create { metadata: json.into(), ..blank(&name) });
                known.insert(name, (false, texts));
            }
            world.run();
        }
        for (visibility, shown) in [
            (Visibility::Active, [true, false]),
            (Visibility::Hidden, [false, true]),
            (Visibility::All, [true, true]),
        ] {
            for wanted in [vec![], vec![("m0", "v1")], vec![("m1", "v0"), ("m0", "v2")]] {
                let is_wanted = |(_, (hidden, metadata)): &(&String, &(bool, BTreeMap<_, _>))| {
                    let has = |(name, value): &(&str, &str)| {
                        metadata.get(*name).is_some_and(|found: &String| found == value)
                    };
                    shown[usize::from(*hidden)] && wanted.iter().all(has)
                };
                let expected: Vec<String> =
                    known.iter().filter(is_wanted).map(|(name, _)| name.clone()).collect();
                let texts = wanted.iter().map(|(name, value)| ((*name).into(), (*value).into()));
                let metadata: Vec<(Box<str>, Box<str>)> = texts.collect();
                let (mut found, mut cursor) = (Vec::new(), None);
                loop {
                    let list = List {
                        cursor,
                        limit: 100,
                        visibility,
                        metadata: metadata.clone(),
                        ..List::default()
                    };
                    let reply = world.answer(Query::List(list));
                    let Reply::Sessions { rows, more, .. } = reply else { panic!("{reply:?}") };
                    found.extend(rows.iter().map(|row| row.id.to_string()));
                    if !more {
                        break;
                    }
                    cursor = found.last().map(|last| last.as_str().into());
                }
                assert_eq!(found, expected, "round {round}: {visibility:?} {wanted:?}");
            }
        }
        world = world.restart();
    }
}

#[test]
fn lists_find_what_has_changed() {
    let mut world = world();
    let mut names = |name: &str, value: &str| find(&mut world, name, value).0;
    assert!(names("a", "1").is_empty());
    row(world.answer(patch(TitleChange::Keep, Some(r#"{"a":"1","b":"x"}"#), None)));
    let mut names = |name: &str, value: &str| find(&mut world, name, value).0;
    assert_eq!((names("a", "1"), names("b", "x")), (vec!["s".to_owned()], vec!["s".to_owned()]));
    row(world.answer(patch(TitleChange::Keep, Some(r#"{"a":"2"}"#), None)));
    let mut world = world.restart();
    let mut names = |name: &str, value: &str| find(&mut world, name, value).0;
    assert_eq!((names("a", "1"), names("a", "2")), (vec![], vec!["s".to_owned()]));
    assert_eq!(names("b", "x"), ["s"]);
}

#[test]
fn events_carry_place_and_time() {
    let mut world = world();
    let at = world.now.wall;
    world.append(append("s", None, "a")).unwrap();
    let tail = world.tail("s", 0);
    let json = format!(r#"{{"seq":1,"type":"t","payload":{{"text":"a"}},"inserted_at":"{at}"}}"#);
    assert_eq!(world.drain(tail), [Event::new(Seq(1), json.into())]);
}

#[test]
fn time_does_not_run_backward_in_a_session() {
    let mut world = world();
    world.append(append("s", None, "a")).unwrap();
    world.now.wall.0 -= 3_600_000_000;
    world.append(append("s", None, "b")).unwrap();
    let tail = world.tail("s", 0);
    let events = world.drain(tail);
    let time = |event: &Event| {
        let text = String::from_utf8(event.json.to_vec()).unwrap();
        text.split_once("inserted_at").unwrap().1.to_owned()
    };
    assert_eq!(time(&events[0]), time(&events[1]));
}

/// A parser that builds values reads these names as its own marks.
#[test]
fn metadata_may_use_any_name() {
    let mut world = world();
    let odd = r#"{"a":{"$serde_json::private::Number":"x"},"$serde_json::private::RawValue":"y"}"#;
    let patched = row(world.answer(patch(TitleChange::Keep, Some(odd), None)));
    assert!(patched.metadata.contains("private::Number") && patched.metadata.contains("RawValue"));
    let wanted = vec![("$serde_json::private::RawValue".into(), "y".into())];
    let list = List {
        cursor: None,
        limit: 5,
        visibility: Visibility::All,
        metadata: wanted,
        ..List::default()
    };
    match world.answer(Query::List(list)) {
        Reply::Sessions { rows, .. } => assert_eq!(rows, std::slice::from_ref(&patched)),
        other => panic!("{other:?}"),
    }
    let mut world = world.restart();
    assert_eq!(row(world.answer(Query::Session(id("s")))), patched);
}

#[test]
fn metadata_does_not_grow_without_end() {
    let mut world = World::new(1, 1 << 30);
    world.create("s");
    let huge = |name: &str| format!(r#"{{"{name}":"{}"}}"#, "x".repeat(12_000));
    for number in 0..20 {
        let metadata = huge(&format!("m{number}"));
        row(world.answer(patch(TitleChange::Keep, Some(&metadata), None)));
    }
    let kept = row(world.answer(Query::Session(id("s"))));
    assert!(240_000 < kept.metadata.len() && kept.metadata.len() < model::limits::BODY_BYTES_MAX);
}
