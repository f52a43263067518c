//! Fingerprints, runs and windows keep nothing of redacted events.

use model::api::Reply;
use model::command::{Append, Dedupe, Principal};
use model::context::{Action, Change, ContextReply, Kind, MessagePlace, Policy};
use model::error::Code;
use model::fence::Fence;
use model::ids::Seq;
use model::redaction::ANY_CONTENT;
use model::request::{ContextQuery, Request};
use model::run::{AppendWith, Appends, EndRun, Line, Lines, RunChange, RunId, RunStatus};

use super::{command, on_disk};
use crate::record::SessionRecord;
use crate::tests::state::{contexts, runs};
use crate::tests::world::{World, append, id};

fn world() -> World {
    let mut world = World::new(1, 1 << 20);
    world.create("s");
    world
}

#[test]
fn only_redacted_appends_match_any_content() {
    let keyed =
        |key: &str, text| Append { dedupe: Dedupe::Key(key.into()), ..append("s", None, text) };
    let mut world = world();
    world.append(keyed("redacted", "secret")).unwrap();
    world.append(keyed("kept", "plain")).unwrap();
    world.receipt(command("s", 1, 1)).unwrap();
    let mut world = world.restart_from_checkpoint();
    assert!(world.append(keyed("redacted", "guess")).unwrap().deduped);
    assert_eq!(world.append(keyed("kept", "guess")), Err(Code::IdempotencyConflict));
}

#[test]
fn a_piped_stream_continues_without_the_digest_of_a_redacted_line() {
    let send = |world: &mut World, count: u64, salt: u8| {
        let line = |_| Line { fragment: r#""type":"t""#.into(), fingerprint: [salt; 16] };
        let (producer, lines) = (Some("p".into()), (0..count).map(line).collect());
        let lines = Lines { session: id("s"), producer, first: 1, lines, number: [0; 16], at: 0 };
        let events = Appends::Lines(lines);
        world.answer(AppendWith { events, run: None, closes: false, epoch: 0 })
    };
    let mut world = world();
    send(&mut world, 3, 1);
    world.receipt(command("s", 1, 1)).unwrap();
    assert!(matches!(send(&mut world, 5, 2), Reply::Lines(reply) if reply.last == Seq(5)));
    let state = SessionRecord::read(&world.archiver_row("s").record.unwrap()).unwrap().state();
    let entries = state.producers.iter().chain(&state.batches);
    assert_eq!(entries.map(|it| it.fingerprint).collect::<Vec<_>>(), [ANY_CONTENT; 2]);
}

#[test]
fn a_run_continues_without_the_name_of_its_worker() {
    let mut world = world();
    world.answer(runs::change(RunChange::Start(runs::begin(1, None))));
    world.answer(runs::write(1, append("s", Some(("p", 1)), "secret"), false));
    world.receipt(command("s", 1, 2)).unwrap();
    let retry = world.answer(runs::write(1, append("s", Some(("p", 1)), "guess"), false));
    assert!(matches!(retry, Reply::Appended(it) if it.deduped));
    let end = EndRun { run: RunId(1), status: RunStatus::Done, reason: None };
    world.answer(runs::change(RunChange::End(end)));
    let (types, last) = runs::events(&mut world);
    assert_eq!(types, ["run.started", "redacted", "run.ended"]);
    assert!(!last.contains("worker"), "{last}");
}

#[test]
fn a_window_loses_messages_and_their_replacements() {
    let change = |action| Change { kind: Kind::Context, session: id("c"), at: 0, action };
    let mut world = world();
    let config = contexts::config(1_000, 700, Policy::Manual);
    world.answer(change(contexts::put(Some(config))));
    world.answer(change(contexts::message(1, &["text"], None)));
    let Action::Compact(mut compact) = contexts::compact(&[2], None) else { unreachable!() };
    compact.replacements[0].seq = Some(1);
    compact.replacements[0].fragment = r#""seq":1,"text":"<event 1>""#.into();
    world.answer(change(Action::Compact(compact)));
    for tokens in [4, 8] {
        world.answer(change(contexts::message(tokens, &["text"], None)));
    }
    let mut world = world.restart_from_checkpoint();
    let fence = Fence { tenant_id: Principal::service().tenant_id, creators: None };
    let fenced = Request::from(command("c", 1, 2)).within(fence);
    assert_eq!(world.receipt(fenced), Err(Code::SessionNotFound));
    world.receipt(super::announced("c", 1, 2)).unwrap();
    let Reply::Context(reply) = world.answer(ContextQuery::Window(id("c"))) else { panic!() };
    let ContextReply::Window(window) = *reply else { panic!() };
    assert_eq!((window.tokens, window.version, window.entries.len()), (8, 5, 1));
    assert_eq!(window.entries[0].place, MessagePlace::Logged(Seq(3)));
    assert!(world.erases_text("c"));
    assert_eq!(on_disk(&world.disk, &[1]), [0; 0]);

    let Action::Compact(mut stale) = contexts::compact(&[16], None) else { unreachable!() };
    stale.replacements[0].seq = Some(1);
    stale.replacements[0].fragment = r#""seq":1,"text":"<event 1>""#.into();
    let reply = world.answer(change(Action::Compact(stale)));
    assert!(matches!(reply, Reply::Refused(it) if it.code == Code::InvalidReplacementMessage));
    assert!(world.erases_text("c"));
    assert_eq!(on_disk(&world.disk, &[1]), [0; 0]);
}
