//! Deleted items, compared with a plain list.

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::random;
use crate::harness::server::Server;
use crate::harness::session::{Api, unique};

/// A new conversation: the paths of its items and of its session.
fn conversation(api: &Api) -> (String, String) {
    let id = unique("items");
    api.post("/v1/sessions", &json!({"id": id})).expect(201);
    (format!("/openai/v1/conversations/{id}/items"), format!("/v1/sessions/{id}"))
}

fn data(page: &Value) -> Vec<Value> {
    page["data"].as_array().expect("a list").clone()
}

/// All items, page by page.
fn all(api: &Api, items: &str, order: &str, limit: u64) -> Vec<Value> {
    let (mut found, mut after) = (Vec::new(), String::new());
    loop {
        let page =
            api.get(&format!("{items}?order={order}&limit={limit}&after={after}")).expect(200);
        found.extend(data(&page));
        if page["has_more"] == false {
            return found;
        }
        page["last_id"].as_str().expect("a page with more has an end").clone_into(&mut after);
    }
}

fn delete(api: &Api, items: &str, item: &Value) -> u16 {
    let id = item["id"].as_str().expect("an id");
    api.call(&Request::new("DELETE", &format!("{items}/{id}?forks=false"))).status
}

#[test]
fn a_deletion_hides_the_newest_item_with_its_id() {
    let server = Server::shared();
    let api = server.api();
    let (items, session) = conversation(&api);
    let mut dice = random::announced("deleted items");
    let (mut expected, mut ever): (Vec<Value>, Vec<Value>) = (Vec::new(), Vec::new());
    for n in 0..300 {
        let mut one_of = |list: &[Value]| {
            let place = dice.below(list.len().max(1) as u64);
            list.get(usize::try_from(place).expect("it is below a length")).cloned()
        };
        let earlier = one_of(&ever);
        match (dice.below(8), earlier) {
            (0..3, Some(item)) => {
                let newest = expected.iter().rposition(|other| other["id"] == item["id"]);
                assert_eq!(delete(&api, &items, &item), if newest.is_some() { 200 } else { 404 });
                if let Some(place) = newest {
                    expected.remove(place);
                }
            }
            (3, _) => {
                let others = vec![json!({"type": "t", "payload": {}}); 1 + n % 150];
                api.post(&format!("{session}/append"), &json!({"events": others})).expect(201);
            }
            (kind, earlier) => {
                // An id of the server, a repeated one of the client, or one that a list has shown.
                let item = match (kind, earlier) {
                    (4, Some(item)) => json!({"id": item["id"], "n": n}),
                    (5, _) => json!({"id": format!("rs_{}", n % 3), "n": n}),
                    _ => json!({"n": n}),
                };
                let added = data(&api.post(&items, &json!({"items": [item]})).expect(200));
                ever.extend(added.clone());
                expected.extend(added);
            }
        }
        if n % 30 == 29 {
            // No core has an index of a new fork.
            let id = session.rsplit('/').next().expect("a path has an end");
            let fork = api.post("/v1/sessions", &json!({"fork": {"session": id}})).expect(201);
            let forked = items.replace(id, fork["id"].as_str().expect("an id"));
            for items in [&forked, &items] {
                let mut newest_first = all(&api, items, "desc", dice.between(1, 29));
                newest_first.reverse();
                assert_eq!(newest_first, expected);
                assert_eq!(all(&api, items, "asc", dice.between(1, 29)), expected);
            }
        }
    }
}

#[test]
#[ignore = "slow"]
fn a_list_works_after_any_number_of_deletions() {
    const ITEMS: u64 = 52_000;
    let server = Server::start_with(&[]);
    let api = server.api();
    let (items, session) = conversation(&api);
    let append = |kind: &str, seqs: std::ops::Range<u64>| {
        for first in seqs.clone().step_by(1_000) {
            let event = |seq: u64| json!({"type": kind, "payload": {"seq": seq}});
            let events: Value = (first..seqs.end.min(first + 1_000)).map(event).collect();
            api.post(&format!("{session}/append"), &json!({"events": events})).expect(201);
        }
    };
    append("item", 1..ITEMS + 1);
    append("item.deleted", 121..ITEMS + 1);
    for seq in (1..=120).rev() {
        let page = api.get(&format!("{items}?limit=1")).expect(200);
        assert_eq!((&page["data"][0]["seq"], &page["has_more"]), (&json!(seq), &json!(1 < seq)));
        assert_eq!(delete(&api, &items, &page["data"][0]), 200);
    }
    assert_eq!(all(&api, &items, "asc", 1), [Value::Null; 0]);
}

#[test]
fn a_reused_id_has_none_of_the_earlier_deletions() {
    let server = Server::shared();
    let api = server.api();
    let (items, session) = conversation(&api);
    let add =
        |count| api.post(&items, &json!({"items": vec![json!({"id": "a"}); count]})).expect(200);
    assert_eq!(delete(&api, &items, &add(1)["data"][0]), 200);
    assert_eq!(all(&api, &items, "desc", 20).len(), 0);
    api.call(&Request::new("DELETE", &session)).expect(200);
    api.post("/v1/sessions", &json!({"id": session.rsplit('/').next()})).expect(201);
    add(3);
    assert_eq!(all(&api, &items, "desc", 20).len(), 3);
}

#[test]
fn large_items_come_in_several_pages() {
    let server = Server::start_with(&[]);
    let api = server.api();
    let (items, _) = conversation(&api);
    for n in 0..12 {
        api.post(&items, &json!({"items": [{"n": n, "text": "x".repeat(900_000)}]})).expect(200);
    }
    assert_eq!(api.get(&items).expect(200)["has_more"], true);
    let numbers =
        |order| all(&api, &items, order, 20).iter().map(|it| it["n"].clone()).collect::<Value>();
    assert_eq!(numbers("asc"), (0..12).collect::<Value>());
    assert_eq!(numbers("desc"), (0..12).rev().collect::<Value>());
}

#[test]
fn an_item_with_half_a_surrogate_pair_is_listed_and_deleted() {
    let server = Server::shared();
    let api = server.api();
    let (items, _) = conversation(&api);
    let body = r#"{"items":[{"id":"a","role":"user","content":"\ud83d","\udc00":1}]}"#;
    assert_eq!(api.call(&Request::post(&items).json_text(body)).status, 200);
    let listed = api.get(&items).text();
    assert!(listed.contains(r#""content":[{"text":"\ud83d","type":"input_text"}]"#), "{listed}");
    assert_eq!(delete(&api, &items, &json!({"id": "a"})), 200);
    assert_eq!(all(&api, &items, "desc", 20).len(), 0);
}
