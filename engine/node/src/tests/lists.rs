//! Pages of a list from the parts of shards and nodes.

use std::time::{Duration, Instant};

use model::api::{List, ListOrder, RecentPlace, Reply, SessionRow};
use model::command::{Create, Principal};
use model::doubling::{HashRange, RangeSet};
use model::ids::{GroupId, Micros, Placement, SessionId, ShardId};
use model::limits::PAGE_BYTES_MAX;
use model::request::{Query, Request};
use runtime::rt;

use super::TempDir;
use super::node::{create, run, settings};
use crate::routing::gateway::Gateway;
use crate::routing::lists::parts::Parts;
use crate::routing::lists::summaries::{Share, share_of};

const SESSIONS: usize = 40;

fn placement() -> Placement {
    Placement::new(2, 1)
}

fn row(id: &str) -> SessionRow {
    SessionRow::new(SessionId::new(id).unwrap(), Principal::service(), Micros(1))
}

fn ids() -> impl Iterator<Item = String> {
    (0..SESSIONS).map(|number| format!("s{number:02}"))
}

/// Adds the answer of a node that leads a group after some doublings.
fn add(parts: &mut Parts, group: u32, doublings: u8) {
    let range = HashRange { group: GroupId(group), doublings };
    let ids = ids().filter(|id| placement().group_after(id, doublings) == range.group);
    let source = group << 8 | u32::from(doublings);
    parts.put(source, ids.map(|id| row(&id)).collect(), false, [range].into_iter().collect());
}

#[test]
fn each_session_is_listed_once_in_any_order_of_parts() {
    let orders: [&[(u32, u8)]; 3] = [
        &[(2, 1), (0, 1), (1, 0)],
        &[(2, 1), (0, 0), (7, 2), (1, 1), (3, 2), (0, 1), (2, 1)],
        &[(3, 1), (1, 1), (1, 0), (0, 0), (1, 0)],
    ];
    for order in orders {
        let mut parts = Parts::new(placement(), &List::default());
        for (group, doublings) in order {
            assert!(parts.missing().next().is_some(), "{order:?} before {group}");
            add(&mut parts, *group, *doublings);
        }
        assert_eq!(parts.missing().next(), None, "{order:?}");
        let Reply::Sessions { rows, .. } = parts.into_page() else { panic!("{order:?}") };
        assert!(rows.iter().map(|row| row.id.to_string()).eq(ids()), "{order:?}");
    }
}

#[test]
fn a_group_that_has_split_does_not_answer_for_its_child() {
    let mut parts = Parts::new(placement(), &List::default());
    add(&mut parts, 0, 0);
    add(&mut parts, 1, 1);
    assert_eq!(parts.missing().collect::<Vec<_>>(), [GroupId(3)]);
}

fn groups(ids: impl IntoIterator<Item = u32>) -> RangeSet {
    ids.into_iter().map(|id| HashRange::from(GroupId(id))).collect()
}

#[test]
fn a_nodes_later_part_replaces_its_earlier_one() {
    let mut parts = Parts::new(Placement::new(200, 1), &List::default());
    parts.put(1, Vec::new(), false, groups(0..130));
    parts.put(2, Vec::new(), false, groups(131..199));
    assert!(parts.missing().eq([130, 199].map(GroupId)));
    parts.put(1, Vec::new(), false, groups(1..131));
    assert!(parts.missing().eq([0, 199].map(GroupId)));
}

#[test]
fn a_page_without_a_row_to_continue_from_is_not_complete() {
    let mut parts = Parts::new(placement(), &List::default());
    parts.put(1, Vec::new(), true, groups([0, 1]));
    assert_eq!(parts.missing().count(), 2);
}

#[test]
fn a_deposed_leader_hides_no_session_of_its_successor() {
    let id = ids().find(|id| placement().founding_group(id) == GroupId(0)).unwrap();
    let mut parts = Parts::new(placement(), &List::default());
    parts.put(1, Vec::new(), false, groups([0]));
    parts.put(2, vec![row(&id)], false, groups([0, 1]));
    assert_eq!(parts.missing().count(), 2);
    // Only the successor responds again.
    parts.put(2, vec![row(&id)], false, groups([0, 1]));
    let page = Reply::Sessions { rows: vec![row(&id)], more: false, groups: groups([0, 1]) };
    assert_eq!(parts.into_page(), page);
}

#[test]
fn ten_shards_return_at_most_two_pages_and_one_shard_a_whole_page() {
    for limit in [100, 1_000] {
        assert!((limit..=2 * limit).contains(&(10 * share_of(limit, 1, 10))), "{limit}");
        assert_eq!(share_of(limit, 1, 1), limit);
    }
    assert_eq!(share_of(1, 1, 64), 1);
}

#[test]
fn only_a_source_whose_next_row_could_be_on_the_page_is_short() {
    let short = |limit, title_bytes: usize| {
        let titled = |id| SessionRow { title: Some("x".repeat(title_bytes).into()), ..row(id) };
        let mut parts = Parts::new(Placement::new(3, 3), &List { limit, ..List::default() });
        parts.put(0, ["a", "b"].map(titled).into(), true, groups([0]));
        parts.put(1, ["c", "e"].map(titled).into(), true, groups([1]));
        parts.put(2, ["d"].map(titled).into(), false, groups([2]));
        parts.short_sources()
    };

    assert_eq!(short(2, 0), [0; 0]);
    assert_eq!(short(3, 0), [0]);
    assert_eq!(short(5, 0), [0]);
    assert_eq!(short(6, 0), [0, 1]);
    // The second row does not fit, so no later one is on the page.
    assert_eq!(short(6, PAGE_BYTES_MAX / 2), [0; 0]);
}

/// The rows of all pages. Each page but the last must be full.
async fn all_rows(gateway: &Gateway, mut list: List) -> Vec<SessionRow> {
    let mut all = Vec::new();
    loop {
        let reply = gateway.call(Query::List(list.clone())).await;
        let Reply::Sessions { rows, more, .. } = reply else { panic!("{reply:?}") };
        assert!(!more || rows.len() == list.limit as usize, "{} rows: {list:?}", rows.len());
        let last = rows.last().expect("no page is empty").clone();
        all.extend(rows);
        if !more {
            return all;
        }

        let session = last.id.as_str().into();
        match &mut list.order {
            ListOrder::ById => list.cursor = Some(session),
            ListOrder::Recent(place) => {
                *place = Some(Box::new(RecentPlace { active_at: last.active_at(), session }));
            }
        }
    }
}

#[test]
fn pages_are_full_and_in_order_even_if_one_shard_has_most_sessions() {
    let temp = TempDir::new();
    run(&settings(temp.path(), 4, None), |gateway| async move {
        let placement = gateway.hub().placement;
        let names = |prefix: &'static str| (0..).map(move |number| format!("{prefix}{number:04}"));
        let crowded = names("a").filter(|name| placement.shard_of(name) == ShardId(1)).take(60);
        let mut created = Vec::new();
        for name in crowded.chain(names("b").take(40)) {
            let Reply::Session(row) = gateway.call(create(&name)).await else { panic!("{name}") };
            created.push(*row);
        }

        for order in [ListOrder::ById, ListOrder::Recent(None)] {
            created.sort_by(|a, b| order.compare(a, b));
            for limit in [1, 25, 50, 99, 100, 1_000] {
                let list = List { order: order.clone(), limit, ..List::default() };
                let rows = all_rows(&gateway, list).await;
                let ids = |rows: &[SessionRow]| Vec::from_iter(rows.iter().map(|it| it.id.clone()));
                assert_eq!(ids(&rows), ids(&created), "{order:?} by {limit}");
            }
        }
    });
}

fn of_user(user: &str) -> List {
    List { metadata: vec![("user".into(), user.into())], ..List::default() }
}

#[test]
fn a_list_asks_only_the_shards_with_its_rows_and_those_that_do_not_tick() {
    const SHARDS: u32 = 8;
    let temp = TempDir::new();
    run(&settings(temp.path(), SHARDS, None), |gateway| async move {
        let hub = gateway.hub();
        for user in ids().take(20) {
            // Under load a tick can be late. A plan for an earlier time finds no summary expired.
            let began = Instant::now();
            let plan = || hub.summaries.plan(&of_user(&user), began);
            while !plan().shares.is_empty() {
                assert!(began.elapsed() < Duration::from_secs(60), "{:?}", plan());
                rt::sleep(Duration::from_millis(5)).await;
            }
            assert_eq!(plan().skipped_groups, groups(0..hub.placement.groups()));

            let create = Create {
                session: SessionId::new(user.as_str()).unwrap(),
                title: None,
                metadata: format!(r#"{{"user":"{user}"}}"#).into(),
                creator: Principal::service(),
                at: 0,
            };
            let Reply::Session(row) = gateway.call(Request::from(create)).await else { panic!() };
            assert_eq!(all_rows(&gateway, of_user(&user)).await, [*row]);
            let whole_page = Share { shard: hub.placement.shard_of(&user), limit: 100 };
            assert_eq!(plan().shares, [whole_page]);
        }

        let asked = |list: &List, at| hub.summaries.plan(list, at).shares.len();
        assert_eq!(asked(&List::default(), Instant::now()), SHARDS as usize);
        let much_later = Instant::now() + Duration::from_secs(60);
        assert_eq!(asked(&of_user("nobody"), much_later), SHARDS as usize);
    });
}
