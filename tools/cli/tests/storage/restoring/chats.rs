//! Importing chats in the plain form, one a line.

use std::fs;

use serde_json::{Value, json};

use super::{Archive, Ended, exported, import, import_command, seen};
use crate::harness::http::Request;
use crate::harness::issuer::{Issuer, now};
use crate::harness::server::Server;
use crate::harness::session::loose;
use crate::harness::tokens::{event, start, with};

fn message(text: &str, at: &Value) -> Value {
    json!({"type": "message", "payload": {"text": text}, "inserted_at": at})
}

fn chat(id: &str, seconds: u64) -> Value {
    json!({"id": id, "events": [message(id, &json!(seconds))]})
}

fn lines(chats: &[Value]) -> String {
    chats.iter().map(|chat| format!("{chat}\n")).collect()
}

fn recent(server: &Server) -> Vec<Value> {
    let page = server.api().get("/v1/sessions?order=recent").expect(200);
    page["sessions"].as_array().expect("a list").iter().map(|row| row["id"].clone()).collect()
}

#[test]
#[ignore = "slow"]
fn chats_keep_their_own_times_and_can_be_continued() {
    let archive = Archive::local("packed");
    let server = archive.start(&[]);
    let api = server.api();
    let events = [
        message("seconds", &json!(1_700_000_000.000_001)),
        message("offset", &json!("2023-11-15T00:13:21.5+02:00")),
        json!({"type": "t", "payload": {}, "actor": "agent:a", "source": "s", "refs": {"step": 1}}),
        message("string", &json!("1700000500")),
        message("earlier", &json!(1_700_000_400)),
    ];
    let full = json!({
        "id": "full", "title": "T", "metadata": {"folder": "work"}, "created_at": 1_600_000_000,
        "owner": {"type": "user", "id": "ann"}, "events": events,
    });
    let empty = json!({"id": "empty", "created_at": "2022-01-01T00:00:00Z", "events": []});
    let hidden = json!({"id": "hidden", "archived": true, "created_at": 0, "events": []});
    let file =
        lines(&[chat("new", 1_710_000_000), empty, full, hidden, chat("old", 1_610_000_000)]);
    import(&server, &[&file]).says(0, "imported=5 already_there=0 differing=0");

    assert_eq!(recent(&server), ["new", "full", "empty", "old"]);
    assert_eq!(api.row("old")["created_at"], "2021-01-07T06:13:20.000000Z");
    let (row, events) = seen(&server, "full");
    assert_eq!((&row["title"], &row["metadata"]), (&json!("T"), &json!({"folder": "work"})));
    assert_eq!(row["created_at"], "2020-09-13T12:26:40.000000Z");
    assert_eq!(row["last_event_at"], "2023-11-14T22:21:40.000000Z");
    let times = ["13:20.000001", "13:21.500000", "13:21.500000", "21:40.000000", "20:00.000000"];
    let stored: Vec<Value> = events.iter().map(|event| event["inserted_at"].clone()).collect();
    assert_eq!(stored, times.map(|time| format!("2023-11-14T22:{time}Z")));
    assert_eq!((&events[0]["actor"], &events[2]["actor"]), (&json!("user:ann"), &json!("agent:a")));
    assert_eq!((&events[2]["source"], &events[2]["refs"]), (&json!("s"), &json!({"step": 1})));

    archive.await_records(&server, &["full"]);
    let (restored, copy) = (Server::start(), Server::start());
    archive.restore_some(&restored, &["full"]).says(0, "imported=1");
    import(&copy, &[&exported(&server, "backup")]).says(0, "imported=5");
    for other in [&restored, &copy] {
        assert_eq!(seen(other, "full"), (row.clone(), events.clone()));
    }

    assert_eq!(api.append("old", &loose("today")).expect(201)["seq"], 2);
    assert_eq!(recent(&server), ["old", "new", "full", "empty"]);
}

#[test]
#[ignore = "slow"]
fn a_repeated_import_doubles_nothing_and_undoes_nothing() {
    let server = Server::start();
    let api = server.api();
    let numbered = |n: u64| message(&n.to_string(), &json!(1_700_000_000 + n));
    let long = |count| json!({"id": "long", "events": (0..count).map(numbered).collect::<Value>()});
    let file = lines(&[long(1_500), chat("continued", 1), chat("deleted", 2)]);
    import(&server, &[&file]).says(0, "imported=3");
    api.append("continued", &loose("today")).expect(201);
    api.patch("/v1/sessions/long", &json!({"title": "Renamed"})).expect(200);
    api.call(&Request::new("DELETE", "/v1/sessions/deleted")).expect(200);
    let before = [seen(&server, "long"), seen(&server, "continued")];
    let sum = "imported=0 already_there=2 differing=0 deleted_or_expired=1";
    import(&server, &[&file]).says(0, sum);
    assert!([seen(&server, "long"), seen(&server, "continued")] == before);

    import(&server, &[&lines(&[long(2_500)])]).says(0, "imported=1");
    let (row, events) = seen(&server, "long");
    assert_eq!((&row["title"], &row["version"]), (&json!("Renamed"), &json!(2)));
    let texts = events.iter().map(|event| event["payload"]["text"].clone());
    assert!(texts.eq((0..2_500).map(|n| json!(n.to_string()))));

    let other = json!({"id": "continued", "events": [message("other", &json!(1))]});
    let ended = import(&server, &[&lines(&[other, chat("next", 3)])]);
    ended.says(1, "session continued was not imported").says(1, "imported=1 already_there=0");
    assert_eq!(seen(&server, "continued"), before[1]);
}

#[test]
#[ignore = "slow"]
fn an_invalid_line_is_named_and_the_others_are_imported() {
    let server = Server::start();
    let with_event =
        |event: Value| json!({"id": "bad", "events": [message("a", &json!(1)), event]});
    let at = |at: Value| with_event(message("b", &at));
    let values = [
        (json!([]), "it is not a JSON object: it is an array"),
        (json!({"events": []}), "`id` is missing"),
        (json!({"id": "..", "events": []}), "cannot stand in a URL"),
        (json!({"id": "bad", "created_at": 1}), "`events` is missing"),
        (json!({"id": "bad", "events": []}), "`created_at` is missing"),
        (json!({"id": "bad", "messages": []}), "the field \"messages\" is unknown"),
        (json!({"id": "bad", "owner": "ann"}), "`owner` is \"ann\""),
        (
            json!({"id": "bad", "owner": {"type": "user", "id": "ann", "tenant": "acme"}}),
            "in `owner`, the field \"tenant\" is unknown",
        ),
        (json!({"id": "bad", "metadata": []}), "`metadata` is []"),
        (json!({"id": "bad", "archived": 1}), "`archived` is 1"),
        (json!({"id": "bad", "events": [loose("a")]}), "`inserted_at` is missing"),
        (with_event(json!("b")), "`events[1]` is \"b\""),
        (with_event(json!({"type": "t"})), "in `events[1]`, `payload` is missing"),
        (with_event(json!({"at": 1})), "in `events[1]`, the field \"at\" is unknown"),
        (with_event(loose(&"x".repeat(8_000_000))), "the limit is 8000000"),
        (at(json!("2024-01-31 12:00")), "it must be an RFC 3339 time"),
        (at(json!(-1)), "it must be an RFC 3339 time"),
        (at(json!("NaN")), "it must be an RFC 3339 time"),
        (at(json!(1_700_000_000_000_u64)), "a number must count seconds"),
        (at(json!(now() + 86_400)), "it must be in the past"),
    ];
    let mut cases = vec![
        (b"{\"id\": \"bad\", \"events\": [".to_vec(), "it is cut off"),
        (b"{\"id\": \"\xe4\"}".to_vec(), "byte 0xe4 at column 9 is not UTF-8"),
        (br#"{"id": "\ud83d"}"#.to_vec(), "half of a surrogate pair"),
        (vec![b'x'; (64 << 20) + 100], "it is longer than 67108864 bytes"),
    ];
    cases.extend(values.map(|(line, cause)| (line.to_string().into_bytes(), cause)));
    let mut file = b"\xef\xbb\xbf".to_vec();
    for (n, (line, _)) in cases.iter().enumerate() {
        file.extend(line);
        file.extend(format!("\n{}\r\n\n", chat(&format!("good-{n}"), 1)).bytes());
    }
    let path = server.directory().join("chats.jsonl");
    fs::write(&path, file).expect("it can be written");

    let count = cases.len();
    let ended = Ended::of(import_command(&server, &[]).arg(path))
        .says(1, &format!("imported={count} already_there=0 differing=0 invalid={count}"))
        .says(1, &format!("{count} lines were not imported"));
    for (n, (_, cause)) in cases.iter().enumerate() {
        let place = format!("chats.jsonl, line {}: ", 3 * n + 1);
        let note = ended.errors.lines().find(|line| line.contains(&place));
        assert!(note.is_some_and(|note| note.contains(cause)), "{place}{cause}\n{}", ended.errors);
    }
    server.api().get("/v1/sessions/bad").refused(404, "session_not_found");
}

#[test]
#[ignore = "slow"]
fn a_file_of_another_form_gets_one_message() {
    let server = Server::start();
    let chats: Vec<Value> = (0..50).map(|n| chat(&format!("chat-{n}"), 1)).collect();
    let compact: Vec<String> = chats.iter().map(Value::to_string).collect();
    let (list, spread) = ("it is one JSON list", "its JSON is spread over several lines");
    let cases = [
        (format!("{:#}", json!(chats)), list),
        (json!(chats).to_string(), list),
        (format!("[\n{}\n]", compact.join(",\n")), list),
        (format!("{:#}", json!([{"session": "a"}])), list),
        (format!("{:#}\n{:#}", chats[0], chats[1]), spread),
        (compact[0].replace(',', ",\n"), spread),
        ("id,text\n1,Hello\n2,Bye\n".to_owned(), "it has no chat (line 1: it is not a JSON object"),
        ("{\"messages\": []}\n".repeat(2_000), "(line 1: the field \"messages\" is unknown"),
        ("{\"session\": \"a\"}\n".repeat(2), "line 1: it is not a line of an export"),
        ("PK\x03\x04\n".to_owned(), "it is compressed"),
    ];
    for (file, cause) in cases {
        let ended = import(&server, &[&file]).says(1, cause).says(1, "chatgpt_to_chats.py");
        assert!(ended.output.starts_with("imported=0 "), "{ended:?}");
        assert_eq!(ended.errors.lines().count(), 1, "{ended:?}");
        assert!(!ended.errors.contains("cut off") && !ended.errors.contains("truncated"));
    }

    for file in ["", " \n\n"] {
        import(&server, &[file]).says(1, "it is empty, so nothing was imported");
    }
    import(&server, &[&compact[0][..20]]).says(1, "it is cut off");
    let late = format!("{}{}", "x\n".repeat(1_005), compact[0]);
    import(&server, &[&late])
        .says(1, "line 1000: it is not a JSON object")
        .says(1, "the 5 lines after line 1000 are invalid too")
        .says(1, "imported=1 already_there=0 differing=0 invalid=1005");
}

#[test]
#[ignore = "slow"]
fn an_imported_chat_belongs_to_its_owner() {
    let issuer = Issuer::start();
    let server = start(&issuer, &[("STARCITE_AUTH_JWT_REACH", "own")]);
    let mut owned = chat("chat", 1_700_000_000);
    owned["owner"] = json!({"tenant_id": "acme", "type": "user", "id": "ann"});
    import(&server, &[&lines(&[owned])]).says(0, "imported=1");
    let call = |user: &str, request| {
        server.api().call(&with(&issuer.token("acme", &json!({"sub": user})), request))
    };
    let list = call("user:ann", Request::get("/v1/sessions")).expect(200);
    assert_eq!(list["sessions"][0]["id"], "chat");
    let append = Request::post("/v1/sessions/chat/append").json(&event(1));
    call("user:bob", append.clone()).refused(403, "forbidden_session");
    assert_eq!(call("user:ann", append).expect(201)["seq"], 2);
}
