//! Redaction: what readers get, and that the text leaves every file.

mod content;
mod files;
mod forks;
mod replicas;

use histories::stored_text;
use model::api::{BlocksPage, Event, EventsPage, Place, Reply, TailMessage};
use model::ending::Close;
use model::error::Code;
use model::fence::Fence;
use model::ids::{Duration, Seq};
use model::limits::REDACTED_RANGES_MAX;
use model::redaction::{NOTICE_MARK, Ranges, Receipt, Redact, redact};
use model::request::{Query, Request};
use model::run::RunAuthor;

use crate::readers::pages::MASKED_PER_SLICE;
use crate::tests::world::{FakeDisk, World, append, id};

const SECOND: u64 = 1_000_000;
const EVENTS: u64 = 300;

/// A redaction without an event about it.
fn command(name: &str, from: u64, to: u64) -> Redact {
    Redact { session: id(name), from: Seq(from), to: Seq(to), notice: None, at: 0 }
}

fn announced(name: &str, from: u64, to: u64) -> Redact {
    let (actor, tenant) = (r#""user:u""#.into(), r#""t""#.into());
    let notice = Some(RunAuthor { actor, tenant, metadata: "{}".into() });
    Redact { notice, ..command(name, from, to) }
}

fn ranges(all: &[(u64, u64)]) -> Ranges {
    all.iter().map(|(from, to)| (Seq(*from), Seq(*to))).collect()
}

/// The events as readers get them after redactions.
fn masked(events: &[Event], all: &[(u64, u64)]) -> Vec<Event> {
    let is_in = |seq: Seq| all.iter().any(|(from, to)| (*from..=*to).contains(&seq.0));
    let form = |Event { seq, json, .. }: &Event| {
        Event::new(*seq, if is_in(*seq) { redact(*seq, json).into() } else { json.clone() })
    };
    events.iter().map(form).collect()
}

fn text(seq: u64) -> String {
    format!("<event {seq}>{:500}", "")
}

/// Those of some events whose text a file has.
fn on_disk(disk: &FakeDisk, seqs: &[u64]) -> Vec<u64> {
    let has = |seq: &u64| {
        let mut files =
            disk.files.values().chain(disk.segments.values()).chain(disk.temporary.values());
        files.any(|file| stored_text::find(file, &format!("<event {seq}>")).is_some())
    };
    seqs.iter().copied().filter(has).collect()
}

/// The session `s`, with most of its events in chunks and the newest ones in memory.
fn with_chat() -> (World, Vec<Event>) {
    let mut world = World::new(1, 64 * 1024);
    world.options.erase_pause = Duration::from_secs(1);
    let mut world = world.restart();
    world.create("s");
    for seq in 1..=EVENTS {
        world.append(append("s", Some(("p", seq)), &text(seq))).unwrap();
        if seq % 70 == 0 {
            world.shard.flush_now();
        }
    }
    let events = world.read_all("s");
    (world, events)
}

impl World {
    fn receipt(&mut self, request: impl Into<Request>) -> Result<Receipt, Code> {
        match self.answer(request) {
            Reply::Redactions(receipt) => Ok(*receipt),
            Reply::Refused(refusal) => Err(refusal.code),
            other => panic!("{other:?}"),
        }
    }

    /// A session's events, which a page and a tail must show alike.
    fn read_all(&mut self, name: &str) -> Vec<Event> {
        let page = EventsPage { session: id(name), cursor: Seq(0), limit: 1_000 };
        let Reply::Events { events, .. } = self.answer(Query::Events(page)) else {
            panic!("{name}")
        };
        let tail = self.tail(name, 0);
        assert!(self.drain(tail) == events, "the tail of {name}");
        events
    }

    /// Lets passes run until the receipt is complete. Returns whether it is.
    fn erases_text(&mut self, name: &str) -> bool {
        (0..12).any(|_| {
            self.pass(self.options.erase_pause.as_micros());
            self.receipt(Query::Redactions(id(name))).unwrap().erased_at.is_some()
        })
    }
}

#[test]
fn readers_get_the_redacted_form_at_once() {
    let (mut world, chat) = with_chat();
    // No block is rewritten meanwhile.
    world.disk.full_for_files = true;
    let all = [(65, 75), (299, 300)];
    for (from, to) in all {
        world.receipt(command("s", from, to)).unwrap();
    }
    for _ in 0..2 {
        assert!(world.read_all("s") == masked(&chat, &all));
        for (place, is_empty) in [(Place::After(Seq(64)), true), (Place::After(Seq(150)), false)] {
            let page = BlocksPage { session: id("s"), place, limit: 16 };
            let Reply::Blocks { blocks, .. } = world.answer(Query::Blocks(page)) else { panic!() };
            assert_eq!(blocks.is_empty(), is_empty);
            assert!(blocks.iter().all(|it| !ranges(&all).overlaps(it.first(), it.last())));
        }
        world = world.restart();
    }
    assert_eq!(on_disk(&world.disk, &[70, 300]), [70, 300]);
    let receipt = world.receipt(Query::Redactions(id("s"))).unwrap();
    assert_eq!((receipt.pending, receipt.erased_at), (ranges(&all), None));
    assert_eq!(receipt.waiting_for.len(), 1);
}

#[test]
fn a_tail_masks_few_events_at_a_time() {
    let (mut world, chat) = with_chat();
    world.disk.full_for_files = true;
    world.receipt(command("s", 1, EVENTS)).unwrap();
    let tail = world.tail("s", 0);
    let sizes = world.clients.tails[&tail].iter().filter_map(|message| match message {
        TailMessage::Events { events, .. } => Some(events.len()),
        _ => None,
    });
    assert_eq!(sizes.max(), Some(MASKED_PER_SLICE));
    assert!(world.drain(tail) == masked(&chat, &[(1, EVENTS)]));
}

#[test]
fn a_page_masks_long_ranges_across_its_slices() {
    let (mut world, chat) = with_chat();
    world.disk.full_for_files = true;
    let all = [(2, 17), (19, 150), (284, 300)];
    for (from, to) in all {
        world.receipt(command("s", from, to)).unwrap();
    }
    assert!(world.read_all("s") == masked(&chat, &all));
}

#[test]
fn live_readers_learn_of_each_new_redaction_until_the_session_is_closed() {
    let (mut world, _) = with_chat();
    let tail = world.tail("s", EVENTS);
    for (from, to) in [(3, 5), (3, 5), (4, 4)] {
        assert_eq!(world.receipt(announced("s", from, to)).unwrap().ranges, ranges(&[(3, 5)]));
    }
    let [notice] = &world.drain(tail)[..] else { panic!("one event") };
    let notice = String::from_utf8_lossy(&notice.json);
    assert!(notice.contains(r#""type":"events.redacted","payload":{"from":3,"to":5}"#), "{notice}");
    assert!(notice.contains(NOTICE_MARK), "{notice}");
    world.answer(Close { session: id("s"), at: 0 });
    assert_eq!(world.receipt(announced("s", 6, 7)).unwrap().ranges, ranges(&[(3, 7)]));
    let Reply::Session(row) = world.answer(Query::Session(id("s"))) else { panic!() };
    assert_eq!((row.last_seq.0, row.redacted), (EVENTS + 1, ranges(&[(3, 7)])));
}

#[test]
fn impossible_redactions_are_refused() {
    let (mut world, chat) = with_chat();
    for (from, to) in [(0, 1), (5, 4), (1, EVENTS + 1), (u64::MAX, u64::MAX)] {
        assert_eq!(world.receipt(command("s", from, to)), Err(Code::InvalidParameter));
    }
    assert_eq!(world.receipt(command("other", 1, 1)), Err(Code::SessionNotFound));
    let fence = Fence { tenant_id: "other".into(), creators: None };
    let fenced = Request::from(command("s", 1, 1)).within(fence);
    assert_eq!(world.receipt(fenced), Err(Code::ForbiddenTenant));
    assert!(world.read_all("s") == chat);
}

#[test]
fn the_number_of_ranges_is_bounded() {
    let (mut world, most) = (World::new(1, 1 << 24), REDACTED_RANGES_MAX as u64);
    world.create("s");
    for _ in 0..2 * most + 2 {
        world.ask(append("s", None, "x"));
    }
    world.run();
    let session = world.shard.machine.sessions.find("s").unwrap();
    let redactions = world.shard.machine.sessions.get_mut(session).extras_mut();
    redactions.redactions.get_or_insert_default().ranges =
        (1..most).map(|number| (Seq(2 * number), Seq(2 * number))).collect();
    assert_eq!(world.receipt(command("s", 2 * most, 2 * most)).unwrap().ranges.len() as u64, most);
    let apart = 2 * most + 2;
    assert_eq!(world.receipt(command("s", apart, apart)), Err(Code::InvalidParameter));
    assert_eq!(world.receipt(command("s", apart - 1, apart)).unwrap().ranges.len() as u64, most);
}
