//! A start whose log holds more than one turn applies, and the index for lists that is built behind
//! it.

use std::collections::BTreeMap;
use std::fmt::Write as _;

use histories::dice::{Dice, Salt};
use model::api::{List, Reply, Visibility};
use model::command::Create;
use model::ids::{GroupId, Micros, SessionId};
use model::limits::LIST_TEXTS_PER_SESSION;
use model::request::Query;

use crate::state::index::list_keys::{Keys, ListFilter};
use crate::state::session::Session;
use crate::state::sessions::Sessions;
use crate::tests::world::{World, blank, id};

const SESSIONS: u64 = 400;

/// An object with so many texts; the first names a user.
fn texts(user: u64, count: usize) -> String {
    let mut object = format!(r#"{{"user":"u{user}""#);
    for number in 1..count {
        write!(object, r#","t{number}":"v{}""#, user % 7).expect("a string takes all");
    }
    object + "}"
}

fn by_user(user: &str) -> List {
    let metadata = vec![("user".into(), user.into())];
    List { cursor: None, limit: 10, visibility: Visibility::All, metadata, ..List::default() }
}

#[test]
fn a_long_log_is_applied_in_turns_that_leave_room_for_others() {
    let mut world = World::new(4, 1 << 30);
    for number in 0..SESSIONS {
        world.ask(Create { metadata: texts(number, 32).into(), ..blank(&format!("s{number:03}")) });
    }
    world.run();
    // Where there is little memory a turn applies little.
    world.options.hot_bytes_max = 64 * 1024;
    let mut world = world.reopen();
    let gauges = world.shard.gauges();
    assert!(SESSIONS <= gauges.start_entries, "no checkpoint has them: {gauges:?}");
    assert_eq!(gauges.start_entries_left, gauges.start_entries);
    let read = world.ask(Query::Session(id("s399")));
    let list = world.ask(Query::List(by_user("u399")));
    let (mut left, mut turns) = (gauges.start_entries_left, 0);
    while 0 < left {
        world.run_some(1);
        let now = world.shard.gauges().start_entries_left;
        assert!(left - now <= 16, "{} entries were applied in one turn", left - now);
        assert!(now == 0 || !world.shard.is_ready(), "it is ready when all is applied");
        (left, turns) = (now, turns + 1);
        assert!(turns < 10_000, "the log comes to its end");
    }
    assert!(50 < turns, "{turns} turns");
    world.run();
    assert!(world.shard.is_ready() && world.shard.machine.sessions.are_indexed());
    match &world.clients.replies[&read] {
        Reply::Session(row) => assert_eq!(*row.metadata, *texts(399, 32)),
        other => panic!("nothing is read before it is applied: {other:?}"),
    }
    // A list shows the groups that serve when it comes: these did not yet.
    assert!(matches!(&world.clients.replies[&list], Reply::Sessions { .. }));
    match world.answer(Query::List(by_user("u399"))) {
        Reply::Sessions { rows, .. } => assert_eq!(rows.len(), 1),
        other => panic!("{other:?}"),
    }
}

/// The sessions that a list by a user finds, and how many it passes.
fn found(sessions: &Sessions, user: &str) -> (Vec<String>, usize) {
    let list = by_user(user);
    let query = ListFilter::by(&list);
    let all: Vec<_> = sessions.candidates(&query, None).collect();
    let found = all.iter().filter(|candidate| candidate.may_be);
    (found.map(|candidate| candidate.id.to_string()).collect(), all.len())
}

fn insert(sessions: &mut Sessions, name: &str, metadata: &str) {
    let session = session(metadata);
    let keys = Keys::of(&session);
    sessions.insert(SessionId::new(name).unwrap(), session, keys);
}

fn session(metadata: &str) -> Session {
    let mut session = Session::new(GroupId(0), Micros(1));
    session.set_metadata(metadata);
    session
}

#[test]
fn lists_are_right_while_the_index_is_built() {
    let mut dice = Dice::new(3, Salt(0));
    let mut draw = |end| dice.below(end);
    let mut sessions = Sessions::default();
    sessions.index_later();
    let mut known: BTreeMap<String, u64> = BTreeMap::new();
    let mut steps = 0;
    loop {
        for _ in 0..if known.is_empty() { 3_000 } else { 40 } {
            let (name, user) = (format!("s{}", draw(5_000)), draw(5));
            let metadata = texts(user, 3);
            if known.insert(name.clone(), user).is_none() {
                insert(&mut sessions, &name, &metadata);
            } else {
                let slot = sessions.find(&name).unwrap();
                sessions.get_mut(slot).set_metadata(&metadata);
                sessions.mark(&name);
            }
        }
        for user in 0..6 {
            let of_user = known.iter().filter(|(_, known)| **known == user);
            let expected: Vec<String> = of_user.map(|(name, _)| name.clone()).collect();
            let (found, passed) = found(&sessions, &format!("u{user}"));
            assert_eq!(found, expected, "step {steps}, user {user}");
            let all = if sessions.are_indexed() { expected.len() } else { known.len() };
            assert_eq!(passed, all, "step {steps}, user {user}");
        }
        if sessions.are_indexed() {
            break;
        }
        sessions.index_some(500);
        steps += 1;
    }
    assert!(10 < steps, "{steps} steps");
}

#[test]
fn many_texts_of_a_session_do_not_make_lists_look_at_all() {
    let mut sessions = Sessions::default();
    for user in 0..200 {
        let count = if user < 100 { LIST_TEXTS_PER_SESSION } else { LIST_TEXTS_PER_SESSION + 1 };
        insert(&mut sessions, &format!("s{user:03}"), &texts(user, count));
    }
    // Those whose texts the index lacks are passed, and only the one that has the text is looked
    // at.
    assert_eq!(found(&sessions, "u7"), (vec!["s007".to_owned()], 101));
    assert_eq!(found(&sessions, "u107"), (vec!["s107".to_owned()], 100));
    assert_eq!(found(&sessions, "nobody"), (vec![], 100));
}
