//! What the status says while packs succeed and sessions' own objects are late.

use std::time::Duration;

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use futures_util::FutureExt;

use super::{Node, assert_whole};
use crate::archiver::{Clock, Node as _, Stall};
use crate::tests::memory::{Delay, Memory, done};

/// That of a flush interval of five seconds.
const PATIENCE: Duration = Duration::from_secs(40);
/// The test node reads a thousand events at once, and an object ends after such a page.
const LARGE_EVENTS: u64 = 1_100;

/// Runs both loops of the copier for ten minutes, after `act` in each second. Returns each stall
/// with its second.
fn stalls(node: &Node, act: impl Fn(u64)) -> Vec<(u64, Stall)> {
    let mut objects = None;
    let mut found = Vec::new();
    for second in 0..600 {
        node.bucket.now.update(|now| now.max(Duration::from_secs(second)));
        act(second);

        if second.is_multiple_of(5) {
            // The worst case: the objects' loop has just missed the round of packs.
            objects.get_or_insert_with(|| Box::pin(node.copier.write_objects(node, false)));
        }
        objects.take_if(|work| work.now_or_never().is_some());
        if second.is_multiple_of(5) {
            done(node.copier.write_packs(node));
        }

        let sessions = node.sessions.borrow();
        let waiting = sessions.values().map(|session| {
            session.row.last_seq.0 - session.progress.unwrap_or_default().packed.seq.0
        });
        let events = Some(waiting.sum()).filter(|events| 0 < *events);
        let mut progress = node.board().progress();
        found.extend(progress.stall(PATIENCE, node.now()).map(|stall| (second, stall)));
        progress.count(0, events, PATIENCE, node.now());
    }
    found
}

fn append_large(node: &Node, id: &str) {
    node.append(id, LARGE_EVENTS, &"x".repeat(4_500));
}

#[test]
fn packs_of_other_sessions_do_not_hide_an_object_that_hangs() {
    let node = Node::on(&Memory::default());
    let found = stalls(&node, |second| {
        node.append("busy", 1, "token");
        if second == 20 {
            node.bucket.delay.set(Delay::HangingObjects);
            append_large(&node, "large");
        }
        if second == 500 {
            node.bucket.delay.set(Delay::None);
        }
    });

    let (first, at_first) = found.first().unwrap();
    let (last, _) = found.last().unwrap();
    assert_eq!(*first, 65);
    assert!((500..560).contains(last), "{last}");
    assert_eq!(found.len() as u64, last - first + 1, "the stall has a gap");
    let cause = "the write of an object of session large has not ended";
    assert_eq!(at_first.error.as_deref(), Some(cause));
    let has_store_error = |stall: &Stall| stall.error.as_deref() == Some("no answer within 30 s");
    assert!(found.iter().any(|(_, stall)| has_store_error(stall)));
}

#[test]
fn a_step_that_hangs_is_a_stall_only_while_events_wait_for_it() {
    let cases = [
        (Delay::HangingObjects, "the write of an object of session quiet has not ended"),
        (Delay::HangingDeletions, "the removal or adoption of packs has not ended"),
    ];
    for (delay, cause) in cases {
        let node = Node::on(&Memory::default());
        node.append("quiet", 1, "token");
        // The step begins after two minutes, when the session is idle.
        let found = stalls(&node, |second| {
            if second == 5 {
                node.bucket.delay.set(delay);
            }
            if 5 <= second {
                node.append("busy", 1, "token");
            }
            if second == 200 {
                append_large(&node, "large");
            }
        });

        let (first, stall) = &found[0];
        assert_eq!((*first, stall.error.as_deref()), (240, Some(cause)));
    }
}

#[test]
fn a_large_object_has_the_time_of_a_slow_upload() {
    let node = Node::on(&Memory::default());
    node.bucket.delay.set(Delay::SlowObjects);
    let mut noise = blake3::Hasher::new().finalize_xof();
    for _ in 0..LARGE_EVENTS {
        let mut bytes = [0; 8_000];
        noise.fill(&mut bytes);
        node.append("large", 1, &STANDARD.encode(bytes));
    }

    let found = stalls(&node, |second| {
        if second == 60 {
            assert_eq!(node.get("large").progress, None, "the upload outlasts the patience");
        }
    });
    assert_eq!(found, []);
    assert_whole(&node);
}

#[test]
fn a_session_that_is_always_too_busy_for_packs_is_no_stall() {
    let node = Node::on(&Memory::default());
    let found = stalls(&node, |second| {
        if second < 120 && second.is_multiple_of(5) {
            append_large(&node, "busy");
        }
    });
    assert_eq!(found, []);
}
