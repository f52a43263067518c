//! Input at the limits of what is accepted. Each of these has ended a server or damaged a session.

use model::command::{Command, Principal};
use model::context::{Config, Kind, PartTypes, Policy};
use model::expiry::Expiry;
use model::history::{
    Import, ImportWith, ImportedContext, ImportedDedupe, ImportedSession, ImportedWindow, Restore,
    RestoreStep, RestoredPart, WindowEntry,
};
use model::ids::{Micros, Seq, SessionId};
use model::limits::{NAME_BYTES_MAX, TITLE_BYTES_MAX};
use model::stream::{StreamFork, StreamSettings};
use serde_json::{Value, json};

use crate::harness::TIMEOUT;
use crate::harness::deletion::AT_ONCE;
use crate::harness::http::{Connection, Request, Response};
use crate::harness::operator::left;
use crate::harness::server::{Server, raise_priority};
use crate::harness::session::Api;
use crate::harness::ws::Tail;

const ROOMY: [(&str, &str); 2] =
    [("STARCITE_EVENT_STORE_MAX_SIZE", "512MB"), ("STARCITE_SESSION_STORE_MAX_SIZE", "512MB")];
const TIME: &str = "2026-01-01T00:00:00.000000Z";

fn put_context(api: &Api, id: &str, settings: &Value) {
    api.call(&Request::new("PUT", &format!("/v1/contexts/{id}")).json(settings)).expect(200);
}

/// Appends a message to a new context, and counts the messages of its window.
fn shown(api: &Api, id: &str, message: &str) -> usize {
    put_context(api, id, &json!({"token_budget": 1_000}));
    let append = Request::post(&format!("/v1/contexts/{id}/messages"));
    api.call(&append.json_text(format!(r#"{{"message":{message}}}"#))).expect(201);

    let window = api.get(&format!("/v1/contexts/{id}/context")).expect(200);
    window["messages"].as_array().expect("a list").len()
}

#[test]
#[ignore = "slow"]
fn a_window_with_many_tool_calls_is_read() {
    // An unoptimized core needs seconds for one window, and its watchdog counts wall time.
    raise_priority();
    let server = Server::start();
    let api = server.api();
    let ids = |count| (0..count).map(|at| format!(r#""call_{at}_id":"{at}""#)).collect::<Vec<_>>();
    let objects = |count| vec!["{}"; count].join(",");

    let call = format!(r#"{{"type":"tool_call",{}}}"#, ids(150_000).join(","));
    let message = format!(r#"{{"role":"assistant","token_count":1,"parts":[{call}]}}"#);
    assert_eq!(shown(&api, "ids", &message), 1);

    let (parts, metadata) = (objects(200_000), ids(10_000).join(","));
    let message =
        format!(r#"{{"role":"tool","token_count":1,"parts":[{parts}],"metadata":{{{metadata}}}}}"#);
    assert_eq!(shown(&api, "metadata", &message), 0);

    let call = format!(r#"{{"call{}":[{}]}}"#, "_a".repeat(100_000), objects(100_000));
    let message = format!(r#"{{"role":"assistant","token_count":1,"parts":[{call}]}}"#);
    assert_eq!(shown(&api, "name", &message), 1);
}

/// Each part is short, and slow to encode.
#[test]
#[ignore = "slow"]
fn the_tokens_of_many_parts_are_counted() {
    let server = Server::start();
    put_context(&server.api(), "c", &json!({"token_budget": 1_000}));
    let part = json!({"type": "text", "text": (" ".repeat(255) + &"!".repeat(255)).repeat(7)});
    let message = json!({"message": {"role": "user", "parts": vec![part; 2_200]}});

    let mut client = Connection::open(server.address()).expect("it listens");
    client.set_timeout(5 * TIMEOUT);
    let response = client.call(&Request::post("/v1/contexts/c/messages").json(&message));
    response.expect("it responds").expect(201);
}

/// The appends arrive together, so they are committed together.
#[test]
#[ignore = "slow"]
fn appends_that_each_search_a_full_window_take_turns() {
    raise_priority();
    let server = Server::start_with(&ROOMY);
    let api = server.api();
    let kinds = |start: char| (0..32).map(move |at| format!("{start}{at}"));
    let config = json!({"limit": 20_000, "skip_kinds": kinds('z').collect::<Vec<_>>()});
    let policy = json!({"strategy": "skip_parts", "config": config});
    put_context(&api, "c", &json!({"token_budget": 1, "policy": policy}));

    let parts: Vec<Value> = kinds('a').map(|kind| json!({"type": kind})).collect();
    let message = json!({"role": "user", "token_count": 1, "parts": parts});
    api.post("/v1/contexts/c/compact", &json!({"replacement": vec![message; 15_000]})).expect(200);

    let message = json!({"message": {"role": "user", "token_count": 1, "parts": []}});
    let append = Request::post("/v1/contexts/c/messages").json(&message).bytes();
    let open = |_| Connection::open(server.address()).expect("it listens");
    let mut clients: Vec<Connection> = (0..200).map(open).collect();
    for client in &mut clients {
        client.send(&append).expect("it reads");
    }
    // On a slow machine, the response may be a timeout.
    for client in &mut clients {
        client.receive("POST").expect("it responds");
    }
    assert!(!server.has_ended(), "{}", server.log());
}

#[test]
#[ignore = "slow"]
fn a_session_whose_texts_each_fill_a_request_is_read_from_the_disk() {
    let mut server = Server::unstarted();
    server.add_environment(&ROOMY);
    server.add_environment(&[AT_ONCE, ("STARCITE_CORES", "1"), ("STARCITE_SHARDS", "1")]);
    server.run();
    let api = server.api();
    let long = "a".repeat(7_900_000);

    // Releases up to 0.7.0 accepted such titles and names in requests.
    for table in 0..4 {
        let mut with = imported(None, &[1]);
        let name = long.as_str().into();
        let known = ImportedDedupe { name, counter: 1, seq: 1, fingerprint: [0; 16] };
        let ImportWith { part, extras, .. } = &mut with;
        [&mut part.producers, &mut part.keys, &mut part.batches, &mut extras.epochs][table]
            .push(known);
        part.made.as_mut().expect("it is the first").title = Some(long.as_str().into());
        part.is_last = table == 3;
        import(&server, command(with)).expect(200);
    }
    api.patch("/v1/sessions/s", &json!({"metadata": {"a": long}})).expect(200);
    api.flush();

    server.kill();
    server.run();
    assert_eq!(server.api().get("/v1/sessions/s").expect(200)["last_seq"], 1);
}

#[test]
fn a_request_sets_no_title_or_name_above_its_limit() {
    let server = Server::shared();
    let api = server.api();
    let id = api.session("limits");
    let (title, name) = ("t".repeat(TITLE_BYTES_MAX + 1), "n".repeat(NAME_BYTES_MAX + 1));
    let create = |body: Value| api.post("/v1/sessions", &body);
    let principal = |id: &str, tenant: &str| json!({"type": "user", "id": id, "tenant_id": tenant});
    let produced = json!({"type": "t", "payload": {}, "producer_id": name, "producer_seq": 1});
    let keyed = json!({"type": "t", "payload": {}, "idempotency_key": name});

    for (response, field) in [
        (create(json!({"title": title})), "title"),
        (api.patch(&format!("/v1/sessions/{id}"), &json!({"title": title})), "title"),
        (create(json!({"owner": principal(&name, "t")})), "owner.id"),
        (create(json!({"owner": principal("u", &name)})), "owner.tenant_id"),
        (create(json!({"creator_principal": principal(&name, "t")})), "creator_principal.id"),
        (
            create(json!({"creator_principal": principal("u", &name)})),
            "creator_principal.tenant_id",
        ),
        (api.append(&id, &produced), "producer_id"),
        (api.append(&id, &json!({"events": [keyed]})), "idempotency_key"),
    ] {
        let message = response.expect(400)["message"].to_string();
        assert!(
            message.contains(&format!("`{field}` has ")) && message.contains("limit"),
            "{message}"
        );
    }
}

/// A session or a context, with a message of each version.
fn imported(kind: Option<Kind>, versions: &[u64]) -> ImportWith {
    let event = |(seq, version): (u64, &u64)| {
        let payload = json!({"role": "user", "parts": [], "token_count": 1, "version": version});
        let members = format!(r#""type":"message","payload":{payload},"metadata":{{}}"#);
        format!(r#"{{"seq":{seq},{members},"inserted_at":"{TIME}"}}"#).into()
    };
    let config = Config {
        token_budget: 100,
        trigger_ratio: "1".into(),
        trigger: 100,
        policy: Policy::Manual,
        policy_json: "{}".into(),
    };
    let context =
        ImportedContext { tombstoned: false, version: 9, config: Some(config), compacted: None };
    let made = ImportedSession {
        title: None,
        metadata: "{}".into(),
        creator: Principal::service(),
        created_at: 1,
        updated_at: 1,
        version: 1,
        hidden: false,
        context: kind.and(Some(context)),
    };

    ImportWith::from(Import {
        session: SessionId::new("s").expect("it is not empty"),
        kind,
        made: Some(Box::new(made)),
        first: 1,
        events: (1..).zip(versions).map(event).collect(),
        last_at: 1,
        producers: Vec::new(),
        keys: Vec::new(),
        batches: Vec::new(),
        window: None,
        is_last: true,
    })
}

fn command(with: ImportWith) -> Vec<u8> {
    let ImportWith { part, extras, .. } = with;
    let made = part.made.as_ref().expect("it is the first");
    let (created_at, updated_at) = (Micros(made.created_at), Micros(made.updated_at));
    let tenant_id = made.creator.tenant_id.clone();

    let part = RestoredPart { part, extras, tenant_id, updated_at, ttl_from: Micros(1) };
    let step = RestoreStep::Part(Box::new(part));
    Command::Restore(Box::new(Restore { created_at, step, at: 0 })).to_bytes()
}

fn import(server: &Server, command: Vec<u8>) -> Response {
    let request = Request::post("/ops/import").body(command);
    server.api().call(&request.header("x-starcite-ops-token", &left(server, "ops-token")))
}

fn forked_stream(parent: &str, seq: u64) -> ImportWith {
    let ancestors = vec![SessionId::new(parent).expect("it is not empty")];
    let fork = Some(StreamFork { ancestors, seq: Seq(seq), part: 1 });
    let mut with = imported(None, &[1]);
    with.extras.stream = Some(StreamSettings { content_type: "text/plain".into(), fork });
    with
}

#[test]
fn imports_that_leave_no_room_to_count_are_refused() {
    let server = Server::start();
    let changes: [fn(&mut ImportWith); 4] = [
        |with| with.part.last_at = u64::MAX,
        |with| with.part.made.as_mut().expect("it is the first").created_at = u64::MAX,
        |with| with.part.made.as_mut().expect("it is the first").updated_at = u64::MAX,
        |with| *with = forked_stream("parent", u64::MAX),
    ];

    for change in changes {
        let mut with = imported(None, &[1]);
        with.extras.expiry = Some(Expiry::After(u32::MAX));
        change(&mut with);
        import(&server, command(with)).refused(400, "invalid_parameter");
    }
    import(&server, command(forked_stream("parent", 1))).expect(200);
}

#[test]
fn an_imported_fork_of_a_stream_without_an_id_is_refused() {
    const LENGTH: u16 = 0x0123;
    let server = Server::start();

    // No `SessionId` is empty, so its length is changed in the command.
    let mut command = command(forked_stream(&"a".repeat(LENGTH.into()), 1));
    let at = command.windows(2).position(|bytes| bytes == LENGTH.to_le_bytes());
    command[at.expect("it has the length")..][..2].fill(0);

    let refusal = import(&server, command).refused(400, "invalid_parameter");
    assert!(refusal["message"].to_string().contains("its origin has no id"), "{refusal}");
}

#[test]
fn a_shorter_history_does_not_complete_the_import_of_a_context() {
    let server = Server::start();
    let send = |versions: &[u64], is_last| {
        let mut with = imported(Some(Kind::Context), versions);
        with.part.is_last = is_last;
        import(&server, command(with))
    };

    send(&[1, 2], false).expect(200);
    assert_eq!(send(&[1], false).expect(200)["imported"], false);
    send(&[1], true).refused(409, "session_importing");

    assert_eq!(send(&[1, 2, 3], true).expect(200)["imported"], true);
    assert_eq!(send(&[1], true).expect(200)["imported"], false);
}

#[test]
fn an_imported_window_may_have_any_order() {
    let server = Server::start();
    let part_types = PartTypes::Text;
    let entry = WindowEntry { tokens: 1, bytes: 1, seq: 0, part_types, replaced: None };
    let entries = [2, 1, 1, 3].map(|seq| WindowEntry { seq, ..entry.clone() }).into();
    let mut with = imported(Some(Kind::Context), &[1, 2, 3]);
    with.part.window = Some(ImportedWindow { place: 0, entries });
    import(&server, command(with)).expect(200);

    let window = server.api().get("/v1/contexts/s/context").expect(200);
    let messages = window["messages"].as_array().expect("a list");
    assert_eq!(messages.iter().map(|message| &message["seq"]).collect::<Vec<_>>(), [2, 1, 1, 3]);
}

#[test]
fn an_imported_message_may_have_any_version() {
    let server = Server::start();
    import(&server, command(imported(Some(Kind::Context), &[1, u64::MAX, 3]))).expect(200);

    let connection = Connection::open(server.address()).expect("it listens").into_stream();
    let mut stream = Tail::at(connection, "/v1/contexts/s/stream?cursor=0").expect("it opens");
    while stream.json()["version"] != u64::MAX {}
    server.api().get("/v1/contexts/s").expect(200);
}
