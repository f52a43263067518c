//! WebSockets of the two older APIs: topics of contexts and conversations, and the stream of a
//! context.

use std::net::{SocketAddr, TcpStream};
use std::thread;

use serde_json::{Value, json};

use crate::harness::cluster::Cluster;
use crate::harness::http::Request;
use crate::harness::phoenix::Phoenix;
use crate::harness::server::Server;
use crate::harness::session::{Api, is_timestamp, unique};
use crate::harness::wait::until;
use crate::harness::ws::Tail;

const SOCKET: &str = "/socket/websocket?vsn=2.0.0";

fn ok() -> Value {
    json!({"status": "ok", "response": {}})
}

fn put(api: &Api, target: &str, settings: &Value) {
    api.call(&Request::new("PUT", target).json(settings)).expect(200);
}

fn say(api: &Api, target: &str, text: &str, tokens: u64) -> Value {
    let parts = json!([{"type": "text", "text": text}]);
    let message =
        json!({"role": "user", "parts": parts, "token_count": tokens, "metadata": {"a": 1}});
    api.post(&format!("{target}/messages"), &json!({"message": message})).expect(201)
}

/// The stream of a context.
fn stream(address: SocketAddr, target: &str, query: &str) -> Tail {
    let connection = TcpStream::connect(address).expect("the server listens");
    Tail::at(connection, &format!("{target}/stream?{query}")).expect("the stream opens")
}

#[test]
fn a_context_is_followed_from_before_it_is_created() {
    let server = Server::shared();
    let api = server.api();
    let id = unique("early");
    let (topic, target) = (format!("context:{id}"), format!("/v1/contexts/{id}"));
    let mut socket = Phoenix::at(api.address(), SOCKET);
    assert_eq!(socket.join("1", &topic, &json!({"cursor": "ignored"})), ok());
    let policy = json!({"strategy": "last_n", "config": {"limit": 2}});
    put(&api, &target, &json!({"token_budget": 10, "trigger_ratio": 0.5, "policy": policy}));
    let reply = say(&api, &target, "one", 3);
    let push = socket.hear();
    assert_eq!(push[3], "message");
    let message = &push[4];
    assert!(is_timestamp(&message["inserted_at"]), "{message}");
    let expected = json!({"seq": reply["seq"], "role": "user", "version": reply["version"],
        "parts": [{"type": "text", "text": "one"}], "metadata": {"a": 1}, "token_count": 3,
        "inserted_at": message["inserted_at"]});
    assert_eq!(*message, expected);
    say(&api, &target, "two", 3);
    let names = [socket.hear()[3].clone(), socket.hear()[3].clone()];
    assert_eq!(names, [json!("message"), json!("compaction")], "the policy has run");
    let window = json!({"replacement": [{"role": "system", "parts": [], "token_count": 1}]});
    let version = api.post(&format!("{target}/compact"), &window).expect(200)["version"].clone();
    let compaction = json!({"version": version, "token_count": 1});
    assert_eq!(socket.hear(), json!(["1", null, topic, "compaction", compaction]));
    socket.say(&json!(["1", "3", topic, "typing", {}]));
    let unsupported = json!({"status": "error", "response": {"reason": "unsupported event"}});
    assert_eq!(socket.reply("1", "3", &topic), unsupported, "and it stays joined");
    socket.say(&json!(["1", "2", topic, "phx_leave", {}]));
    assert_eq!(socket.reply("1", "2", &topic), ok());
    assert_eq!(socket.hear(), json!(["1", "1", topic, "phx_close", {}]));
    say(&api, &target, "three", 1);
    assert!(socket.is_quiet());
}

#[test]
fn a_conversation_is_followed_to_its_end() {
    let server = Server::shared();
    let api = server.api();
    let id = unique("talk");
    let (topic, target) = (format!("conversation:{id}"), format!("/v1/conversations/{id}"));
    put(&api, &target, &json!({}));
    say(&api, &target, "before", 1);
    let mut socket = Phoenix::at(api.address(), SOCKET);
    assert_eq!(socket.join("1", &topic, &json!({})), ok());
    say(&api, &target, "hello", 2);
    let message = json!({"role": "user", "parts": [{"type": "text", "text": "hello"}],
        "metadata": {"a": 1}, "token_count": 2});
    let expected = json!({"type": "message", "seq": 2, "version": 2, "message": message});
    assert_eq!(socket.hear(), json!(["1", null, topic, "message", expected]));
    // Clients of the other API do not receive it.
    assert_eq!(socket.join("2", &format!("context:{id}"), &json!({})), ok());
    assert_eq!(api.call(&Request::new("DELETE", &target)).status, 204);
    assert_eq!(socket.hear(), json!(["1", null, topic, "tombstone", {"type": "tombstone"}]));
    assert!(socket.is_quiet());
}

#[test]
fn a_contexts_stream_resumes_after_a_version() {
    let server = Server::shared();
    let api = server.api();
    let target = format!("/v1/contexts/{}", unique("stream"));
    let upgrade = |target: &str| api.call(&Request::get(&format!("{target}/stream")).upgrade());
    assert_eq!(upgrade(&target).expect(404)["error"], "context_not_found");
    put(&api, &target, &json!({"token_budget": 100}));
    assert_eq!(
        api.get(&format!("{target}/stream")).expect(400)["error"],
        "invalid_websocket_upgrade"
    );
    for text in ["one", "two", "three"] {
        say(&api, &target, text, 1);
    }
    let mut all = stream(api.address(), &target, "cursor=1");
    for (seq, text) in [(2, "two"), (3, "three")] {
        let mut message = all.json();
        assert!(is_timestamp(&message["message"]["inserted_at"].take()));
        let said = json!({"role": "user", "parts": [{"type": "text", "text": text}],
            "inserted_at": null});
        assert_eq!(
            message,
            json!({"type": "message", "version": seq, "seq": seq, "message": said})
        );
        let window = json!({"type": "context", "version": seq, "needs_compaction": false,
            "used_tokens": seq});
        assert_eq!(all.json(), window);
    }
    let mut windows = stream(api.address(), &target, "cursor=3&include_messages=false");
    api.post(&format!("{target}/compact"), &json!({"replacement": []})).expect(200);
    for stream in [&mut all, &mut windows] {
        let range = json!({"from_seq": 1, "to_seq": 3});
        assert_eq!(stream.json(), json!({"type": "compaction", "version": 4, "range": range}));
        assert_eq!(stream.json()["used_tokens"], 0);
    }
    say(&api, &target, "four", 5);
    assert_eq!(
        windows.json(),
        json!({"type": "context", "version": 5, "needs_compaction": false,
        "used_tokens": 5})
    );
    assert_eq!(api.call(&Request::new("DELETE", &target)).status, 204);
    assert_eq!(windows.json(), json!({"type": "tombstoned", "version": 5}));
    assert_eq!(windows.closed(), (1000, "tombstoned".to_owned()));
    let mut ahead = stream(api.address(), &target, "cursor=99");
    assert_eq!(ahead.json(), json!({"type": "reset", "version": 5}));
    assert_eq!(ahead.json()["type"], "tombstoned");
}

#[test]
fn sockets_send_the_parts_of_a_message_as_they_were_written() {
    const PARTS: &str = r#"[{"type":"tool_call","args":{"z":1,"a":"\u00e9"}}]"#;
    let server = Server::shared();
    let api = server.api();
    let body = format!(r#"{{"message":{{"role":"user","parts":{PARTS}}}}}"#);

    for (kind, settings) in
        [("context", json!({"token_budget": 1000})), ("conversation", json!({}))]
    {
        let id = unique("verbatim");
        let target = format!("/v1/{kind}s/{id}");
        put(&api, &target, &settings);
        let mut socket = Phoenix::at(api.address(), SOCKET);
        assert_eq!(socket.join("1", &format!("{kind}:{id}"), &json!({})), ok());
        let append = Request::post(&format!("{target}/messages"));
        api.call(&append.json_text(body.as_str())).expect(201);

        let mut frames = vec![socket.hear_text()];
        if kind == "context" {
            frames.push(stream(api.address(), &target, "cursor=0").text());
        }
        assert!(frames.iter().all(|frame| frame.contains(PARTS)), "{frames:?}");
    }
}

#[test]
fn a_compaction_names_the_messages_that_have_left() {
    let server = Server::shared();
    let api = server.api();
    let target = format!("/v1/contexts/{}", unique("ranges"));
    let policy = json!({"strategy": "last_n", "config": {"limit": 2}});
    put(&api, &target, &json!({"token_budget": 10, "trigger_ratio": 0.5, "policy": policy}));
    let mut all = stream(api.address(), &target, "include_messages=false");
    let range = |stream: &mut Tail| {
        let frame = stream.json();
        assert_eq!(frame["type"], "compaction", "{frame}");
        assert_eq!(stream.json()["type"], "context");
        (frame["range"]["from_seq"].clone(), frame["range"]["to_seq"].clone())
    };
    say(&api, &target, "one", 3);
    assert_eq!(all.json()["type"], "context");
    // The policy runs, and removes messages above its limit.
    say(&api, &target, "two", 3);
    assert_eq!(range(&mut all), (json!(1), json!(0)));
    say(&api, &target, "three", 3);
    assert_eq!(range(&mut all), (json!(1), json!(1)));
    say(&api, &target, "four", 3);
    assert_eq!(range(&mut all), (json!(2), json!(2)));
    let mut late = stream(api.address(), &target, "cursor=4");
    let empty = json!({"replacement": []});
    api.post(&format!("{target}/compact"), &empty).expect(200);
    assert_eq!(range(&mut all), (json!(3), json!(4)));
    assert_eq!(range(&mut late), (json!(3), json!(4)));
    say(&api, &target, "five", 1);
    assert_eq!(all.json()["type"], "context");
    api.post(&format!("{target}/compact"), &empty).expect(200);
    assert_eq!(range(&mut all), (json!(5), json!(5)));
    // A client that was disconnected gets the same state, and no removal of a message it never
    // received.
    say(&api, &target, "six", 1);
    let mut back = stream(api.address(), &target, "cursor=4&include_messages=false");
    let frame = |kind: &str, version: u64| (json!(kind), json!(version), Value::Null);
    let left = |version: u64, from: u64, to: u64| {
        (json!("compaction"), json!(version), json!({"from_seq": from, "to_seq": to}))
    };
    let frames = [left(5, 3, 4), frame("context", 6), left(7, 5, 5), frame("context", 8)];
    for expected in frames {
        let mut frame = back.json();
        assert_eq!(
            (frame["type"].take(), frame["version"].take(), frame["range"].take()),
            expected
        );
    }
    api.post(&format!("{target}/compact"), &empty).expect(200);
    assert_eq!(range(&mut back), (json!(6), json!(6)));
    // A client with the version of another context gets a notice, and continues with this context.
    let mut ahead = stream(api.address(), &target, "cursor=99");
    assert_eq!(ahead.json(), json!({"type": "reset", "version": 9}));
    say(&api, &target, "seven", 1);
    assert_eq!(ahead.json()["seq"], 7);
}

#[test]
fn sockets_of_the_older_apis_are_counted_and_need_the_key() {
    let environment = [("FASTPACA_STREAM_MAX_CONNECTIONS", "2"), ("FASTPACA_API_KEY", "a key")];
    let server = Server::start_with(&environment);
    let api = server.api();
    let key = |request: Request| request.header("authorization", "Bearer a key");
    let body = json!({"token_budget": 100});
    api.call(&key(Request::new("PUT", "/v1/contexts/c").json(&body))).expect(200);
    for target in [SOCKET, "/v1/contexts/c/stream"] {
        assert_eq!(api.call(&Request::get(target).upgrade()).expect(401)["error"], "unauthorized");
    }
    let first = Phoenix::at(api.address(), &format!("{SOCKET}&api_key=a%20key"));
    let second = stream(api.address(), "/v1/contexts/c", "api_key=a%20key");
    for target in [SOCKET, "/v1/contexts/c/stream"] {
        let refused = api.call(&key(Request::get(target).upgrade()));
        assert_eq!(refused.header("retry-after"), Some("1"));
        assert_eq!(refused.expect(429)["error"], "too_many_connections");
    }
    let open = api.get("/metrics").text();
    assert!(open.lines().any(|line| line == "starcite_context_sockets 2"), "{open}");
    // The sockets for sessions are separate.
    assert_eq!(api.call(&key(Request::get("/v1/socket/websocket").upgrade())).status, 101);
    drop((first, second));
    until("their places are free", || api.call(&key(Request::get(SOCKET).upgrade())).status == 101);
}

#[test]
#[ignore = "slow"]
fn no_message_is_missed_when_a_node_dies() {
    let mut cluster = Cluster::stopped(4).started();
    let api = |cluster: &Cluster, node: usize| Api::new(cluster.nodes[node].address());
    let names: Vec<String> = (0..8).map(|_| unique("kept")).collect();
    let mut sockets: Vec<Phoenix> =
        [2, 3].map(|node: usize| Phoenix::at(cluster.nodes[node].address(), SOCKET)).into();
    for name in &names {
        put(&api(&cluster, 1), &format!("/v1/conversations/{name}"), &json!({}));
        for socket in &mut sockets {
            assert_eq!(socket.join(name, &format!("conversation:{name}"), &json!({})), ok());
        }
    }
    let say_all = |cluster: &Cluster, n: u64| {
        for name in &names {
            let message = json!({"role": "user", "parts": [{"type": "text", "text": "x"}]});
            let body = json!({"message": message, "if_version": n - 1});
            let target = format!("/v1/conversations/{name}/messages");
            // The conflict shows that an earlier attempt was carried out.
            until("it is said", || {
                let answer = api(cluster, 1).try_call(&Request::post(&target).json(&body));
                answer.is_ok_and(|answer| matches!(answer.status, 201 | 409))
            });
        }
    };
    say_all(&cluster, 1);
    cluster.kill(0);
    (2..=4).for_each(|n| say_all(&cluster, n));
    thread::scope(|scope| {
        for socket in &mut sockets {
            scope.spawn(|| {
                let mut seen = vec![0; names.len()];
                while seen.iter().any(|seq| *seq < 4) {
                    let push = socket.hear();
                    let place = names.iter().position(|name| push[0] == **name).expect("a name");
                    seen[place] += 1;
                    assert_eq!(push[4]["seq"], seen[place], "{push}");
                }
            });
        }
    });
}
