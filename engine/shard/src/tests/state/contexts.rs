//! Contexts and conversations: versions, windows and policies by the contract's examples, what
//! survives a restart, and that the three APIs do not see each other's logs.

use model::api::{EventsPage, Reply, Unarchived};
use model::context::{
    Action, Change, Compact, Compacted, Config, ContextReply, Kind, Message, MessagePlace,
    NewestPage, PartTypes, Policy, Put, Record, Replacement, SkipParts, ViewEntry, WindowView,
};
use model::error::Code;
use model::ids::{ArchiveId, Seq};
use model::limits::{BODY_BYTES_MAX, WINDOW_ENTRIES_MAX};
use model::request::{ContextQuery, Query, Request};

use crate::effect::FileName;
use crate::state::context::Window;
use crate::tests::world::{World, append, id};

fn world() -> World {
    World::new(4, 1 << 30)
}

fn skip_tools(limit: u32) -> Policy {
    Policy::SkipParts(SkipParts { limit, prefixes: vec!["tool".into()] })
}

pub(crate) fn config(token_budget: u64, trigger: u64, policy: Policy) -> Config {
    let policy_json = r#"{"strategy":"as-sent"}"#.into();
    Config { token_budget, trigger_ratio: "0.7".into(), trigger, policy, policy_json }
}

pub(crate) fn put(config: Option<Config>) -> Action {
    Action::Put(Put { config, metadata: r#"{"a":1}"#.into(), tombstoned: false })
}

pub(crate) fn message(tokens: u32, kinds: &[&str], expected_version: Option<u64>) -> Action {
    let part_types = match kinds {
        ["text"] => PartTypes::Text,
        kinds => PartTypes::Listed(kinds.iter().map(|kind| (*kind).into()).collect()),
    };
    let payload = format!(r#""token_count":{tokens}"#).into();
    let metadata = "{}".into();
    Action::Append(Message { payload, metadata, tokens, part_types, expected_version })
}

pub(crate) fn compact(tokens: &[u32], expected_version: Option<u64>) -> Action {
    let replacement = |tokens: &u32| Replacement {
        seq: None,
        fragment: format!(r#""seq":null,"token_count":{tokens}"#).into(),
        is_dated: false,
        tokens: *tokens,
        part_types: PartTypes::Text,
    };
    let replacements = tokens.iter().map(replacement).collect();
    Action::Compact(Compact { replacements, expected_version })
}

/// Replaces a window with one text.
fn large(bytes: usize) -> Action {
    let fragment = format!(r#""seq":null,"text":"{}""#, "x".repeat(bytes)).into();
    let (part_types, is_dated) = (PartTypes::Text, true);
    let replacement = Replacement { seq: None, fragment, is_dated, tokens: 1, part_types };
    Action::Compact(Compact { replacements: vec![replacement], expected_version: None })
}

struct Api<'a>(&'a mut World, Kind);

impl Api<'_> {
    fn ask(&mut self, request: impl Into<Request>) -> Result<ContextReply, Code> {
        match self.0.answer(request) {
            Reply::Context(answer) => Ok(*answer),
            Reply::Refused(refusal) => Err(refusal.code),
            other => panic!("another kind of answer: {other:?}"),
        }
    }

    fn change(&mut self, name: &str, action: Action) -> Result<ContextReply, Code> {
        self.ask(Change { kind: self.1, session: id(name), at: 0, action })
    }

    /// Seq and version.
    fn append(&mut self, name: &str, action: Action) -> Result<(u64, u64), Code> {
        match self.change(name, action)? {
            ContextReply::Appended(appended) => Ok((appended.seq.0, appended.version)),
            other => panic!("not appended: {other:?}"),
        }
    }

    fn record(&mut self, name: &str) -> Result<Record, Code> {
        match self.ask(ContextQuery::Record(self.1, id(name)))? {
            ContextReply::Record(record) => Ok(record),
            other => panic!("not a record: {other:?}"),
        }
    }

    fn window(&mut self, name: &str) -> WindowView {
        match self.ask(ContextQuery::Window(id(name))) {
            Ok(ContextReply::Window(view)) => view,
            other => panic!("not a window: {other:?}"),
        }
    }
}

fn places(view: &WindowView) -> Vec<u64> {
    let place = |entry: &ViewEntry| match &entry.place {
        MessagePlace::Logged(seq) => seq.0,
        MessagePlace::Replaced(_) => 0,
    };
    view.entries.iter().map(place).collect()
}

#[test]
fn versions_count_appends_and_manual_compactions() {
    let mut world = world();
    let mut api = Api(&mut world, Kind::Context);
    let last_n = || Some(config(1000, 700, Policy::LastN(10)));
    assert_eq!(api.append("c", message(5, &["text"], None)), Err(Code::ContextNotFound));
    api.change("c", put(last_n())).expect("made");
    assert_eq!(api.record("c").map(|record| (record.version, record.last_seq)), Ok((0, Seq(0))));
    assert_eq!(api.append("c", message(5, &["text"], Some(0))), Ok((1, 1)));
    assert_eq!(api.append("c", message(7, &["text"], Some(0))), Err(Code::Conflict));
    assert_eq!(api.append("c", message(7, &["text"], None)), Ok((2, 2)));
    assert_eq!(api.change("c", compact(&[3], Some(1))), Err(Code::Conflict));
    assert_eq!(api.change("c", compact(&[3], Some(2))), Ok(ContextReply::Compacted(3)));
    let view = api.window("c");
    assert_eq!((view.version, view.tokens, places(&view)), (3, 3, vec![0]));
    assert_eq!(api.append("c", message(4, &["text"], Some(3))), Ok((3, 4)));
    assert_eq!(places(&api.window("c")), [0, 3]);
    api.change("c", put(last_n())).expect("changed");
    api.change("c", Action::SetMetadata("{}".into())).expect("changed");
    api.change("c", Action::Tombstone).expect("tombstoned");
    let record = api.record("c").expect("it is still there");
    assert_eq!((record.version, record.last_seq, record.tombstoned), (4, Seq(3), true));
    assert_eq!(api.append("c", message(5, &["text"], None)), Err(Code::ContextTombstoned));
    assert_eq!(api.change("c", compact(&[], None)), Ok(ContextReply::Compacted(5)));
    api.change("c", put(last_n())).expect("revived");
    assert_eq!(api.append("c", message(5, &["text"], None)), Ok((4, 6)));
}

/// Appends by tokens and types of parts, and the window they leave behind.
#[test]
fn policies_follow_the_contract() {
    type Case = (
        (u64, Policy),
        &'static [(u32, &'static [&'static str])],
        (&'static [u64], u64, Option<Compacted>),
    );
    let last_n = Policy::LastN;
    let by = |limit, skipped| Some(Compacted { limit, skipped });
    let skip = || skip_tools(10);
    const TEXT: &[&str] = &["text"];
    let cases: &[Case] = &[
        ((70, last_n(2)), &[(30, TEXT), (30, TEXT), (30, TEXT)], (&[2, 3], 60, by(2, None))),
        ((10, last_n(2)), &[(5, TEXT), (7, TEXT), (9, TEXT)], (&[2, 3], 16, by(2, None))),
        ((70, last_n(2)), &[(70, TEXT)], (&[1], 70, None)),
        ((70, last_n(2)), &[(71, TEXT)], (&[1], 71, by(2, None))),
        (
            (25, skip()),
            &[(5, TEXT), (6, &["tool_call"]), (7, &["a", "tool_result"]), (8, TEXT)],
            (&[1, 4], 13, by(10, Some(2))),
        ),
        ((1, skip()), &[(5, &["a_tool"]), (6, &[])], (&[1, 2], 11, by(10, Some(0)))),
        ((1, Policy::Manual), &[(20, TEXT), (20, TEXT)], (&[1, 2], 40, None)),
    ];
    let mut world = world();
    let mut api = Api(&mut world, Kind::Context);
    for (number, ((trigger, policy), messages, wanted)) in cases.iter().enumerate() {
        let name = format!("case {number}");
        api.change(&name, put(Some(config(100, *trigger, policy.clone())))).expect("made");
        for (tokens, kinds) in *messages {
            api.append(&name, message(*tokens, kinds, None)).expect("appended");
        }
        let view = api.window(&name);
        assert_eq!((&places(&view)[..], view.tokens, view.compacted), *wanted, "{name}");
        let record = api.record(&name).expect("there");
        assert_eq!(record.last_seq.0, messages.len() as u64, "the log of {name} is whole");
    }
}

#[test]
fn a_window_is_bounded_whatever_its_policy_says() {
    let config = config(10, 7, Policy::Manual);
    let mut window = Window::default();
    for seq in 1..=WINDOW_ENTRIES_MAX as u64 {
        let Action::Append(message) = message(1, &["text"], None) else { unreachable!() };
        window.push(seq, &message);
        assert!(!window.compact_if_due(&config));
    }
    let Action::Append(mut large) = message(5, &["text"], None) else { unreachable!() };
    window.push(1 << 20, &large);
    assert!(window.compact_if_due(&config));
    assert_eq!(
        (window.len(), window.tokens()),
        (WINDOW_ENTRIES_MAX, WINDOW_ENTRIES_MAX as u64 + 4)
    );
    large.payload = "x".repeat(4 * BODY_BYTES_MAX).into();
    window.push(1 << 21, &large);
    assert!(window.compact_if_due(&config));
    assert_eq!((window.len(), window.tokens()), (1, 5), "the newest one always stays");
}

#[test]
fn the_three_apis_do_not_see_each_others_logs() {
    let mut world = world();
    assert!(matches!(world.create("session"), Reply::Session(_)));
    let context = || put(Some(config(10, 7, Policy::Manual)));
    let mut contexts = Api(&mut world, Kind::Context);
    contexts.change("context", context()).expect("made");
    assert_eq!(contexts.change("session", context()), Err(Code::IdInUse));
    assert_eq!(contexts.record("session"), Err(Code::ContextNotFound));
    let mut conversations = Api(&mut world, Kind::Conversation);
    assert_eq!(conversations.change("context", put(None)), Err(Code::IdInUse));
    assert_eq!(conversations.record("context"), Err(Code::ConversationNotFound));
    let appended = conversations.append("context", message(1, &["text"], None));
    assert_eq!(appended, Err(Code::ConversationNotFound));
    conversations.change("conversation", put(None)).expect("made");
    assert_eq!(conversations.append("conversation", message(1, &["text"], None)), Ok((1, 1)));
    conversations.change("conversation", Action::Tombstone).expect("tombstoned");
    let appended = conversations.append("conversation", message(1, &["text"], None));
    assert_eq!(appended, Err(Code::ConversationTombstoned));
    for name in ["context", "conversation"] {
        let refused = |reply: Reply| match reply {
            Reply::Refused(refusal) => refusal.code,
            other => panic!("not refused: {other:?}"),
        };
        assert_eq!(refused(world.create(name)), Code::IdInUse);
        assert_eq!(refused(world.answer(Query::Session(id(name)))), Code::SessionNotFound);
        let page = EventsPage { session: id(name), cursor: Seq(0), limit: 1 };
        assert_eq!(refused(world.answer(Query::Events(page))), Code::SessionNotFound);
    }
}

#[test]
fn pages_count_from_the_newest_end() {
    let mut world = world();
    let mut api = Api(&mut world, Kind::Conversation);
    api.change("c", put(None)).expect("made");
    for _ in 0..10 {
        api.append("c", message(1, &["text"], None)).expect("appended");
    }
    let cases: &[(u64, &[u64])] =
        &[(0, &[8, 9, 10]), (3, &[5, 6, 7]), (6, &[2, 3, 4]), (9, &[1]), (12, &[])];
    for (offset, wanted) in cases {
        let page = NewestPage { session: id("c"), offset: *offset, limit: 3 };
        let request = ContextQuery::Newest(Kind::Conversation, page);
        let Reply::Events { events, last_seq } = world.answer(request) else {
            panic!("not a page");
        };
        assert_eq!(last_seq, Seq(10));
        assert_eq!(events.iter().map(|event| event.seq.0).collect::<Vec<_>>(), *wanted);
    }
}

/// Small memory makes the shard flush all the time, so that most of it comes from a checkpoint.
#[test]
fn a_restart_finds_contexts_as_they_were() {
    let mut world = World::new(4, 64 * 1024);
    let mut api = Api(&mut world, Kind::Context);
    api.change("c", put(Some(config(100, 70, skip_tools(4))))).expect("made");
    api.change("gone", put(Some(config(100, 70, Policy::Manual)))).expect("made");
    api.change("gone", compact(&[7, 8], None)).expect("compacted");
    api.change("gone", Action::Tombstone).expect("tombstoned");
    for number in 0..600 {
        let kinds: &[&str] = if number % 3 == 0 { &["tool_call", "text"] } else { &["text"] };
        api.append("c", message(9, kinds, None)).expect("appended");
    }
    Api(&mut world, Kind::Conversation).change("talk", put(None)).expect("made");
    let look = |world: &mut World| {
        let mut api = Api(world, Kind::Context);
        let windows = (api.window("c"), api.window("gone"));
        let records = (api.record("c"), api.record("gone"));
        (windows, records, Api(world, Kind::Conversation).record("talk"))
    };
    let before = look(&mut world);
    assert!(world.disk.files.keys().any(|file| matches!(file, FileName::Checkpoint(_))));
    let mut world = world.restart();
    assert_eq!(look(&mut world), before);
    let mut api = Api(&mut world, Kind::Context);
    assert_eq!(api.append("c", message(9, &["text"], Some(600))), Ok((601, 601)));
    assert_eq!(api.append("gone", message(9, &["text"], None)), Err(Code::ContextTombstoned));
}

#[test]
fn windows_grow_by_no_replacement_beyond_their_memory() {
    let mut world = World::new(4, 1 << 18);
    // A complete flush would let windows leave memory.
    world.disk.hold_files = true;
    let mut api = Api(&mut world, Kind::Context);
    let manual = || put(Some(config(1000, 700, Policy::Manual)));
    for name in ["a", "b", "c", "d", "e", "f", "g", "h"] {
        api.change(name, manual()).expect("made");
    }
    let grown = ["a", "b", "c", "d", "e", "f", "g", "h"]
        .iter()
        .filter(|name| api.change(name, large(25_000)).is_ok());
    assert_eq!(grown.count(), 3, "a quarter of the memory, and one more");
    assert_eq!(api.change("h", large(25_000)), Err(Code::EventStoreBackpressure));
    assert!(api.change("a", large(10)).is_ok(), "what makes a window smaller is always taken");
    assert!(api.change("h", large(25_000)).is_ok(), "then there is room again");
}

#[test]
fn changed_windows_are_flushed_to_make_room_for_others() {
    let mut world = World::new(4, 1 << 20);
    let names: Vec<String> = (0..40).map(|number| format!("context-{number}")).collect();
    for name in &names {
        let mut api = Api(&mut world, Kind::Context);
        api.change(name, put(Some(config(1000, 700, Policy::Manual)))).expect("there is room");
        api.change(name, large(25_000)).expect("there is room");
        world.pass(200_000);
    }
    let mut world = world.restart_from_checkpoint();
    for name in &names {
        let appended = Api(&mut world, Kind::Context).append(name, message(1, &["text"], None));
        assert!(appended.is_ok(), "{name}: {appended:?}");
        world.pass(200_000);
    }
}

#[test]
fn windows_that_wait_for_the_archive_cause_few_flushes() {
    let mut world = World::new(4, 1 << 20);
    world.answer(Query::Unarchived(Unarchived { archive: ArchiveId(7), limit: 0 }));
    world.create("chat");
    for name in (0..9).map(|number| format!("context-{number}")) {
        let mut api = Api(&mut world, Kind::Context);
        api.change(&name, put(Some(config(1000, 700, Policy::Manual)))).expect("there is room");
        api.change(&name, large(25_000)).expect("there is room");
    }
    for _ in 0..200 {
        world.append(append("chat", None, "token")).unwrap();
        world.pass(100_000);
    }
    assert!(world.shard.options.are_contexts_crowded(world.shard.machine.context_bytes));
    assert!(world.shard.facts().checkpoints < 20, "{:?}", world.shard.facts());
}
