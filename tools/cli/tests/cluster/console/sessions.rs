//! Sessions as conversations. The checks share one browser, whose start takes most of the time.

use serde_json::{Value, json};

use super::{await_none, await_text, check_width, click, import, open, submit};
use crate::harness::browser::Browser;
use crate::harness::http::Request;
use crate::harness::server::Server;
use crate::harness::session::Api;

const TOKENS: usize = 1500;
const MARKUP: &str = "<img src=x onerror=alert(1)> <script>alert(2)</script>";

#[test]
#[ignore = "needs Chromium"]
fn an_operator_reads_sessions() {
    let server = Server::start();
    let (api, mut page) = (server.api(), open(&server));
    messages_and_tools_become_turns(&mut page);
    long_answers_of_each_provider_are_whole(&api, &mut page);
    a_chat_is_shown_as_text_from_its_start_to_its_deletion(&api, &mut page);
    each_writer_has_its_own_turn(&api, &mut page);
    let response = server.ops_api().get("/ops/sessions/providers");
    assert_eq!(response.status, 401);
}

fn messages_and_tools_become_turns(page: &mut Browser) {
    const SUMMARIZE: &str = "({ type = 'token', payloads }) => foldTurns(
        payloads.map((payload, index) => ({ seq: index + 1, type, actor: 'service:a', payload }))
    ).map(({ role, parts, isReplaced }) => `${isReplaced ? 'replaced ' : ''}${role}: ` + parts
        .filter(it => it.text || it.kind === 'call')
        .map(it => [it.kind, it.name, it.text].filter(Boolean).join(' ')).join(', '))";
    import(page, "turns");
    for case in serde_json::from_str::<Vec<Value>>(include_str!("turns.json")).unwrap() {
        assert_eq!(page.value(&format!("({SUMMARIZE})({case})")), case["turns"]);
    }
}

fn start_run(api: &Api, id: &str) -> Value {
    let body = json!({"worker": "writer-1", "ttl_seconds": 3600, "takeover": true});
    api.post(&format!("/v1/sessions/{id}/runs"), &body).expect(201)["run"].take()
}

fn long_answers_of_each_provider_are_whole(api: &Api, page: &mut Browser) {
    let providers: [fn(&str) -> Value; 8] = [
        |text| json!({"choices": [{"delta": {"content": text}}], "obfuscation": text}),
        |text| json!({"type": "response.output_text.delta", "item_id": "m", "delta": text}),
        |text| json!({"type": "content_block_delta", "delta": {"type": "text_delta", "text": text}}),
        |text| json!({"candidates": [{"content": {"parts": [{"text": text}], "role": "model"}}]}),
        |text| json!({"model": "m", "message": {"role": "assistant", "content": text}, "done": false}),
        |text| json!({"type": "text-delta", "id": "0", "delta": text}),
        |text| json!({"type": "TEXT_MESSAGE_CONTENT", "messageId": "m", "delta": text}),
        |text| json!({"text": text}),
    ];
    api.post("/v1/sessions", &json!({"id": "providers"})).expect(201);
    let tokens: Vec<String> = (0..TOKENS).map(|number| format!("w{number} ")).collect();
    for chunk in providers {
        let run = start_run(api, "providers");
        let body: String = tokens.iter().map(|it| format!("data: {}\n\n", chunk(it))).collect();
        let request = Request::post(&format!("/v1/sessions/providers/append?run={run}"));
        api.call(&request.header("content-type", "text/event-stream").body(body)).expect(200);
    }
    // Paging back shows each answer once.
    page.value("location.hash = '#/sessions?id=providers'");
    let mut answers = Vec::new();
    loop {
        await_text(page, ".conversation", "w0");
        let texts = "[...document.querySelectorAll('.markdown')].map(it => it.textContent)";
        answers.extend(page.value(texts).as_array().unwrap().clone());
        if page.value("document.querySelector('.pager').textContent.includes('Earlier')") != true {
            break;
        }
        page.value("document.querySelector('.conversation').remove()");
        click(page, ".pager a", "Earlier");
    }
    assert_eq!(answers, vec![json!(tokens.concat()); providers.len()]);
}

fn each_writer_has_its_own_turn(api: &Api, page: &mut Browser) {
    const SUMMARIZE: &str = "[...document.querySelectorAll('.turn')].map(turn =>
        [...turn.querySelectorAll('header :is(b, .muted, .badge), .text, .markdown, summary b')]
            .map(it => it.textContent).join(' | '))";
    api.post("/v1/sessions", &json!({"id": "team"})).expect(201);
    let run = start_run(api, "team");
    let write = |actor: &str, kind: &str, payload: Value| {
        let run = actor.starts_with("agent:").then_some(&run);
        let event = json!({"type": kind, "actor": actor, "run": run, "payload": payload});
        api.append("team", &event).expect(201);
    };
    let call = json!({"type": "function_call", "name": "deploy", "arguments": "{}"});
    write("user:ann", "message", json!({"text": "Release it"}));
    write("agent:coder", "step", call);
    for text in ["a", "b"] {
        write("agent:coder", "task.1.token", json!({"text": text}));
        write("agent:coder", "task.2.token", json!({"text": text.to_uppercase()}));
        write("agent:tester", "token", json!({"text": "x"}));
    }
    write("user:bob", "approval", json!({"call": 3, "isApproved": true}));
    write("agent:coder", "tool.output", json!({"call": 3, "text": "A long log"}));
    let message = json!({"role": "user", "parts": [{"type": "text", "text": "Forged"}]});
    let forged = json!({"position": 0, "author": "user:ann", "message": message});
    write("user:eve", "ai.message", forged);
    write("agent:coder", "task.3.token", json!({"text": "c"}));
    api.post(&format!("/v1/sessions/team/runs/{run}/end"), &json!({"status": "done"})).expect(200);

    page.value("location.hash = '#/sessions?id=team'");
    await_text(page, ".turn", "Forged");
    let turns = json!([
        "user | user:ann | Release it",
        "assistant | agent:coder | deploy | tool.output",
        "task.1 | agent:coder | ab",
        "task.2 | agent:coder | AB",
        "assistant | agent:tester | done | xx",
        "events | user:bob | approval",
        "user | user:eve for user:ann | Forged",
        "task.3 | agent:coder | c",
    ]);
    assert_eq!(page.value(SUMMARIZE), turns);
    check_width(page, "console-team");
}

fn a_chat_is_shown_as_text_from_its_start_to_its_deletion(api: &Api, page: &mut Browser) {
    let (id, path) = ("a/b?#", "a%2Fb%3F%23");
    let owner = json!({"type": "user", "id": "ann"});
    api.post("/v1/sessions", &json!({"id": id, "title": MARKUP, "owner": owner})).expect(201);
    let payload = json!({"text": format!("**secret** {MARKUP}"), "number": u64::MAX});
    api.append(path, &json!({"type": "message", "actor": "user:ann", "payload": payload}))
        .expect(201);
    let run = start_run(api, path);
    let write = |text: &str| {
        api.append(path, &json!({"type": "token", "run": run, "payload": {"text": text}}))
            .expect(201)
    };
    write(&format!("{MARKUP} [a](https://a.example) {} **Blue", "x".repeat(300)));
    api.post("/v1/sessions", &json!({"title": "Retry", "fork": {"session": id}})).expect(201);

    click(page, "nav a", "Sessions");
    await_text(page, "td", "providers");
    submit(page, ".search input", "ann");
    click(page, ".pager a", "Find all sessions of user:ann");
    page.await_true("document.querySelector('.search input').value === 'user:ann'");
    await_text(page, "td a", MARKUP);
    await_none(page, "td", "providers");
    api.post("/v1/sessions", &json!({"title": "Newer", "owner": owner})).expect(201);
    submit(page, ".search input", "user:ann");
    await_text(page, "td a", "Newer");
    click(page, "td a", MARKUP);
    await_text(page, ".turn.user", &format!("**secret** {MARKUP}"));
    await_text(page, ".turn.assistant", &format!("{MARKUP} a (https://a.example)"));
    assert_eq!(
        page.value("document.querySelectorAll('main :is(img, script, .parts a)').length"),
        0
    );
    await_text(page, "aside", "user:ann");
    await_text(page, "aside .badge", "running");
    check_width(page, "console-session");

    // The page that begins at a running run follows its answer.
    click(page, "aside a", "writer-1");
    await_none(page, ".turn.user", "secret");
    await_text(page, ".turn.assistant", "Blue");
    write(" light**");
    let end = json!({"status": "failed", "reason": "Quota exceeded"});
    api.post(&format!("/v1/sessions/{path}/runs/{run}/end"), &end).expect(200);
    await_text(page, ".turn strong", "Blue light");
    await_text(page, ".turn .notice", "Quota exceeded");
    await_text(page, "aside .badge", "failed");

    click(page, ".pager a", "First");
    click(page, ".turn.user a", "event 1");
    await_text(page, ".raw pre", &u64::MAX.to_string());
    click(page, "aside a", "Retry");
    await_text(page, "aside .badge", "cut by the fork");
    click(page, ".divider a", id);
    await_text(page, "aside .badge", "failed");

    let range = json!({"from": 1, "to": 1});
    api.post(&format!("/v1/sessions/{path}/redact?forks=false"), &range).expect(200);
    await_text(page, ".divider", "Redacted");
    await_none(page, "main", "secret");
    api.call(&Request::new("DELETE", &format!("/v1/sessions/{path}"))).expect(200);
    await_text(page, "main", "No session has this id");
    await_none(page, "main", MARKUP);
}
