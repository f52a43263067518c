//! `starcite demo`: a chat in a browser, with nothing but the server.

use rustix::process::Signal;
use serde_json::json;

use crate::harness::browser::Browser;
use crate::harness::demo::Demo;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// What the page shows of the last message.
const LAST: &str = "[...document.querySelectorAll('#messages > li')].at(-1)?.textContent ?? ''";
const OLD_CHATS: usize = 60;

fn write(page: &mut Browser, text: &str) {
    // The script may still load.
    page.await_true("typeof document.querySelector('#write')?.onsubmit === 'function'");
    page.await_true("document.querySelector('#stop').hidden");
    page.value(&format!("document.querySelector('#text').value = {}", json!(text)));
    page.value("document.querySelector('#write button').click()");
}

/// Clicks a button, and agrees to its question.
fn confirm(page: &mut Browser, button: &str) {
    page.value("void (window.confirm = () => true)");
    page.value(&format!("document.querySelector('{button}').click()"));
}

#[test]
#[ignore = "needs Chromium"]
fn a_newcomer_chats_reloads_stops_edits_and_deletes() {
    let demo = Demo::start("demo");
    let port = demo.port;
    let url = format!("http://127.0.0.1:{port}/demo/");
    let api = Api::new(([127, 0, 0, 1], port).into());
    let mut page = Browser::open(&url);
    page.await_true("document.querySelector('#welcome')?.checkVisibility()");
    page.value("document.querySelector('#welcome button').click()");
    page.await_true(&format!("({LAST}).startsWith('You wrote \u{201c}What if I reload')"));
    assert_eq!(page.value("document.querySelector('#welcome').checkVisibility()"), false);
    page.picture("demo");
    // The answer goes on after a reload, and in a second page.
    let address = page.value("location.href");
    page.reload();
    let mut second = Browser::open(address.as_str().expect("a text"));
    for page in [&mut page, &mut second] {
        page.await_true(&format!("({LAST}).trim().endsWith('survives its servers.')"));
        assert_eq!(page.value("document.querySelectorAll('#messages > li').length"), 2);
    }
    drop(second);
    // The panel has each event once. The reload has joined the first tokens into one row.
    page.await_true("events.lastChild.dataset.type === 'run.ended'");
    let types = page.value("[...new Set([...events.children].map(row => row.dataset.type))]");
    assert_eq!(types, json!(["message", "run.started", "token", "run.ended"]));
    let follows = "row => row.firstSeq === (row.previousSibling?.seq ?? 0) + 1";
    assert_eq!(page.value(&format!("[...events.children].every({follows})")), true);
    assert_eq!(page.value("document.documentElement.scrollWidth <= innerWidth"), true);

    // The answer repeats the question. That makes it last 12 s, so a late click still stops it.
    let more = format!("More{}", " .".repeat(98));
    write(&mut page, &more);
    page.await_true(&format!("({LAST}).startsWith('You wrote \u{201c}More')"));
    page.value("document.querySelector('#stop').click()");
    page.await_true(&format!("({LAST}).endsWith('(stopped)')"));

    // An edited message begins another chat with what was said before.
    page.value("[...document.querySelectorAll('[aria-label^=Edit]')].at(-1).click()");
    write(&mut page, "Other");
    page.await_true(&format!("({LAST}).includes('Other\u{201d}. I am')"));
    assert_eq!(page.value("document.querySelectorAll('#messages > li').length"), 4);
    page.await_true("document.querySelectorAll('#chats li').length === 2");
    assert_eq!(page.value("document.querySelector('#chats a').textContent"), "Other");
    page.picture("demo-edited");

    // The arrows under the edited message switch between its versions.
    for (shown, arrow) in [("Other", "Previous"), (more.as_str(), "Next")] {
        let question = "document.querySelector('.user:has(.branches)')";
        page.await_true(&format!("{question}?.firstChild.textContent === '{shown}'"));
        assert_eq!(page.value("document.querySelectorAll('.branches').length"), 1);
        page.value(&format!("document.querySelector('[aria-label^={arrow}]').click()"));
    }
    page.await_true("document.querySelector('.branches')?.textContent.includes('2 / 2')");
    page.await_true("document.querySelector('#chats [aria-current]')?.textContent === 'Other'");

    confirm(&mut page, "#chats [aria-current] + button");
    page.await_true("document.querySelectorAll('#chats li').length === 1");
    page.await_true("document.querySelectorAll('#messages > li').length === 0");
    until("one chat is left", || {
        let left = api.get("/v1/sessions").expect(200);
        left["sessions"].as_array().map(Vec::len) == Some(1)
    });
}

/// The checks share one browser, whose start takes most of the time.
#[test]
#[ignore = "needs Chromium"]
fn the_page_loses_no_chat_and_no_message() {
    let demo = Demo::start("demo");
    let api = Api::new(([127, 0, 0, 1], demo.port).into());
    for number in 0..OLD_CHATS {
        let chat = json!({"id": format!("old-{number}"), "metadata": {"app": "chat"}});
        api.post("/v1/sessions", &chat).expect(201);
    }
    let mut page = Browser::open(&format!("http://127.0.0.1:{}/demo/#missing", demo.port));
    page.await_true(&format!("document.querySelectorAll('#chats li').length === {OLD_CHATS}"));
    page.await_true("trouble.textContent !== '' && location.hash === ''");
    page.value("location.hash = 'old-0'");
    page.await_true("trouble.textContent === ''");

    messages_during_an_answer_get_the_next_one(&api, &mut page);
    messages_wait_visibly_during_an_outage(&demo, &mut page);
    five_windows_follow_and_write(&mut page);
}

/// An expression that sends a message at once, also during an answer.
fn send(window: &str, text: &str) -> String {
    let form = format!("{window}.document.forms.write");
    format!("{form}.elements.text.value = {}; {form}.requestSubmit();", json!(text))
}

fn messages_during_an_answer_get_the_next_one(api: &Api, page: &mut Browser) {
    let started = api.post("/v1/sessions/old-0/runs", &json!({"ttl_seconds": 600})).expect(201);
    let run = &started["run"];
    page.value(&(send("window", "my-key") + &send("window", "Other")));
    page.await_true(&format!("({LAST}).startsWith('Other')"));
    let token = json!({"type": "token", "payload": {"text": "Earlier answer"}, "run": run});
    api.append("old-0", &token).expect(201);
    api.post(&format!("/v1/sessions/old-0/runs/{run}/end"), &json!({"status": "done"})).expect(200);
    page.await_true(&format!("({LAST}).includes('my-key\u{201d} and \u{201c}Other\u{201d}')"));

    // The removal erases the answer that quotes the question, and nothing between the two.
    confirm(page, "[aria-label^=Remove]");
    let stored = || json!(api.events("old-0")).to_string();
    until("the question is erased", || !stored().contains("my-key"));
    assert!(stored().contains("Earlier answer") && stored().contains(r#""Other""#));
}

fn messages_wait_visibly_during_an_outage(demo: &Demo, page: &mut Browser) {
    let title = "x".repeat(59);
    let first = format!("{title}\u{1f600}");
    page.value("document.querySelector('#new').click()");
    demo.signal(Signal::STOP);
    page.value(&(send("window", &first) + &send("window", "Second")));
    page.await_true("offline.textContent.includes('does not respond')");
    let texts = |items: &str| {
        format!("[...document.querySelectorAll('{items}')].map(it => it.textContent)")
    };
    assert_eq!(page.value(&texts("#unsent li")), json!([first, "Second"]));
    page.picture("demo-outage");

    demo.signal(Signal::CONT);
    page.await_true(&format!("{}.length === 2", texts(".user p")));
    assert_eq!(page.value(&texts(".user p")), json!([first, "Second"]));
    page.await_true("offline.textContent === '' && unsent.children.length === 0");
    page.await_true(&format!("{}[0] === '{title}'", texts("#chats [aria-current]")));
    assert_eq!(page.value("chats.children.length"), OLD_CHATS + 1);
}

/// A browser's windows share six connections to a server.
fn five_windows_follow_and_write(page: &mut Browser) {
    page.value(
        "void (all = [window, ...[1, 2, 3, 4].map(() => open(location.href, '', 'popup'))])",
    );
    let all_show = |text: &str| {
        let shows = format!("!it.document.hidden && it.messages?.textContent.includes('{text}')");
        format!("all.every(it => {shows})")
    };
    page.await_true(&all_show("Second"));
    page.value(&send("all[4]", "Third"));
    page.await_true(&all_show("Third"));
}

#[test]
#[ignore = "needs Chromium"]
fn a_removed_question_leaves_every_tab_with_its_answer() {
    const SHOWN: &str = "[...document.querySelectorAll('#messages > li')].map(it => it.className)";
    let demo = Demo::start("demo");
    let api = Api::new(([127, 0, 0, 1], demo.port).into());
    let mut page = Browser::open(&format!("http://127.0.0.1:{}/demo/", demo.port));
    for text in ["my-key", "Other"] {
        write(&mut page, text);
        page.await_true(&format!("({LAST}).includes('{text}\u{201d}. I am')"));
        page.value("document.querySelector('#stop').click()");
    }
    let address = page.value("location.href");
    let mut second = Browser::open(address.as_str().expect("a text"));
    second.await_true(&format!("{SHOWN}.length === 4"));
    confirm(&mut page, "[aria-label^=Remove]");
    let is_removed = format!(
        "{SHOWN}.join() === 'removed,user,answer' && !document.body.textContent.includes('my-key')"
    );
    second.await_true(&is_removed);
    page.await_true(&is_removed);
    page.reload();
    page.await_true(&is_removed);
    page.picture("demo-removed");
    let chat = address.as_str().and_then(|it| it.split('#').nth(1)).expect("it names the chat");
    assert!(!json!(api.events(chat)).to_string().contains("my-key"));
}

#[test]
#[ignore = "needs Chromium"]
fn a_question_that_is_removed_in_a_fork_leaves_its_source() {
    let demo = Demo::start("demo");
    let api = Api::new(([127, 0, 0, 1], demo.port).into());
    let source = api.session("source");
    for text in ["my-key", "Stays"] {
        api.append(&source, &json!({"type": "message", "payload": {"text": text}})).expect(201);
    }
    let fork = json!({"id": "fork", "fork": {"session": source, "seq": 1}});
    api.post("/v1/sessions", &fork).expect(201);
    api.append("fork", &json!({"type": "token", "payload": {"text": "Answer"}})).expect(201);
    let mut page = Browser::open(&format!("http://127.0.0.1:{}/demo/#fork", demo.port));
    page.await_true(&format!("({LAST}) === 'Answer'"));
    confirm(&mut page, "[aria-label^=Remove]");
    let stored = |chat: &str| json!(api.events(chat)).to_string();
    until("the source is redacted", || !stored(&source).contains("my-key"));
    assert!(stored(&source).contains("Stays") && !stored("fork").contains("my-key"));
}

#[test]
#[ignore = "needs Chromium"]
fn only_the_server_and_a_fork_end_a_run_on_the_page() {
    const IS_OVER: &str = "document.querySelector('#stop').hidden";
    let demo = Demo::start("demo");
    let api = Api::new(([127, 0, 0, 1], demo.port).into());
    let chat = api.session("runs");
    let runs = format!("/v1/sessions/{chat}/runs");
    let run = api.post(&runs, &json!({"ttl_seconds": 600})).expect(201)["run"].clone();
    for event in [
        json!({"type": "token", "payload": {"text": "a"}, "run": run}),
        json!({"type": "run.ended", "payload": {"run": run, "status": "failed"}}),
        json!({"type": "run.started", "payload": {}, "run": run}),
        json!({"type": "token", "payload": {"text": "b"}, "run": run}),
    ] {
        api.append(&chat, &event).expect(201);
    }
    let mut page = Browser::open(&format!("http://127.0.0.1:{}/demo/#{chat}", demo.port));
    page.await_true(&format!("({LAST}) === 'ab'"));
    assert_eq!(page.value(IS_OVER), false);

    let fork = api.post("/v1/sessions", &json!({"fork": {"session": chat, "seq": 2}})).expect(201);
    page.value(&format!("location.hash = {}", fork["id"]));
    page.await_true(&format!("({LAST}) === 'a'"));
    assert_eq!(page.value(IS_OVER), true);
}

#[test]
#[ignore = "needs Chromium"]
fn answers_are_markdown_and_leave_a_reader_in_place() {
    const IS_AT_END: &str =
        "messages.scrollHeight - messages.scrollTop - messages.clientHeight < 4";
    let demo = Demo::start("demo");
    let api = Api::new(([127, 0, 0, 1], demo.port).into());
    let chat = api.session("markdown");
    let append = |text: &str| {
        api.append(&chat, &json!({"type": "token", "payload": {"text": text}})).expect(201);
    };
    append(&"**Line**\n\n".repeat(100));
    let mut page = Browser::open(&format!("http://127.0.0.1:{}/demo/#{chat}", demo.port));
    page.await_true("document.querySelectorAll('.answer strong').length === 100");
    page.await_true(&format!("messages.scrollTop > 0 && {IS_AT_END}"));

    // New text does not move a reader who has scrolled up. Neither does a return to the tab.
    page.value("messages.scrollTop = 50; document.dispatchEvent(new Event('visibilitychange'))");
    append("One\n\n");
    page.await_true(&format!("({LAST}).endsWith('LineOne') && !latest.hidden"));
    assert_eq!(page.value("messages.scrollTop"), 50);
    assert_eq!(page.value("document.querySelectorAll('.answer strong').length"), 100);
    page.value("latest.click()");
    append("Two\n\n");
    page.await_true(&format!("({LAST}).endsWith('Two') && {IS_AT_END} && latest.hidden"));

    page.value(include_str!("demo/markdown.js"));
    page.await_true("window.failures !== undefined");
    assert_eq!(page.value("window.failures"), json!([]));
}
