//! The way of a request: a request that may have been carried out is not repeated.

use model::api::{Appended, Reply};
use model::cluster::{MemberId, NameTag};
use model::error::{Code, Refusal};
use model::ids::{Instant, Seq};
use model::request::RetrySafety;

use crate::cluster::route::{
    Route, Step, StepOutcome, TIMEOUT_WITH_QUORUM, TIMEOUT_WITHOUT_QUORUM,
};

fn nodes() -> Vec<NameTag> {
    (1..=3).map(NameTag).collect()
}

fn route(own: u32, safety: RetrySafety) -> Route {
    Route::new(NameTag(own), nodes(), None, safety, Instant::ZERO)
}

fn at(micros: u64) -> Instant {
    Instant::from_micros(micros)
}

fn leads(node: u32) -> StepOutcome {
    StepOutcome::Elsewhere(Some(MemberId::new(NameTag(node), 9)))
}

#[test]
fn a_replica_asks_itself_first_and_then_the_leader() {
    let mut route = route(2, RetrySafety::Unsafe);
    assert_eq!(route.first(), Step::Here);
    assert_eq!(route.next(leads(3), at(1)), Step::There(NameTag(3)));
    assert_eq!(route.next(leads(1), at(2)), Step::There(NameTag(1)));
    // They do not agree: an election is under way.
    assert!(matches!(route.next(leads(3), at(3)), Step::Wait(_)));
    assert_eq!(route.next(StepOutcome::Waited, at(20_000)), Step::There(NameTag(3)));
}

#[test]
fn a_router_asks_whom_it_remembers() {
    let mut route =
        Route::new(NameTag(9), nodes(), Some(NameTag(2)), RetrySafety::Unsafe, Instant::ZERO);
    assert_eq!(route.first(), Step::There(NameTag(2)));
    assert_eq!(route.next(StepOutcome::Unreached, at(1)), Step::There(NameTag(1)));
    assert_eq!(route.next(leads(3), at(2)), Step::There(NameTag(3)));
}

#[test]
fn without_a_leader_everybody_is_asked_and_then_time_is_given() {
    let mut route = route(1, RetrySafety::Unsafe);
    assert_eq!(route.first(), Step::Here);
    assert_eq!(route.next(StepOutcome::Elsewhere(None), at(1)), Step::There(NameTag(2)));
    assert_eq!(route.next(StepOutcome::Unreached, at(2)), Step::There(NameTag(3)));
    assert_eq!(route.next(StepOutcome::Elsewhere(None), at(3)), Step::Anyone(0));
    assert!(matches!(route.next(StepOutcome::Unreached, at(4)), Step::Wait(_)));
    assert_eq!(route.next(StepOutcome::Waited, at(20_000)), Step::Here);
    let late = route.next(StepOutcome::Elsewhere(None), Instant::ZERO + TIMEOUT_WITHOUT_QUORUM);
    assert_eq!(late, Step::End(Code::RaftUnavailable));
}

#[test]
fn what_may_have_been_done_is_not_asked_again() {
    let mut command = route(1, RetrySafety::Unsafe);
    command.first();
    assert_eq!(command.next(StepOutcome::Unknown, at(1)), Step::End(Code::RaftTimeout));
    let mut read = route(1, RetrySafety::ReadOnly);
    read.first();
    assert_eq!(read.next(StepOutcome::Unknown, at(1)), Step::There(NameTag(2)));
}

#[test]
fn what_sessions_recognize_is_asked_of_others_and_no_refusal_is_believed_then() {
    let mut append = route(1, RetrySafety::Idempotent);
    append.first();
    let refused = || Reply::from(Refusal::from(Code::ProducerSeqConflict));
    assert_eq!(append.answer(refused()), refused());
    let lead = |node| MemberId::new(NameTag(node), 9);
    assert_eq!(append.next(leads(3), at(1)), Step::There(NameTag(3)));
    assert_eq!(append.next(StepOutcome::Replaced(lead(2)), at(2)), Step::There(NameTag(2)));
    let unknown = Reply::from(Refusal::from(Code::RaftTimeout));
    assert_eq!(append.answer(refused()), unknown, "the first time may have been done");
    let (seq, archived_seq) = (Seq(1), Seq(0));
    let done = || Reply::Appended(Appended { seq, last_seq: seq, deduped: true, archived_seq });
    assert_eq!(append.answer(done()), done());
    // Two that each take the other for the leader are given time.
    assert!(matches!(append.next(StepOutcome::Replaced(lead(3)), at(3)), Step::Wait(_)));
    assert_eq!(append.next(StepOutcome::Waited, at(4)), Step::There(NameTag(3)));
    let late = append.next(StepOutcome::Unreached, Instant::ZERO + TIMEOUT_WITHOUT_QUORUM);
    assert_eq!(late, Step::End(Code::RaftTimeout), "it may have been done all the same");
}

#[test]
fn a_read_without_an_answer_was_not_carried_out() {
    let mut read = route(1, RetrySafety::ReadOnly);
    read.first();
    assert_eq!(read.next(StepOutcome::Unknown, at(1)), Step::There(NameTag(2)));
    assert_eq!(
        read.next(StepOutcome::Unknown, Instant::ZERO + TIMEOUT_WITHOUT_QUORUM),
        Step::End(Code::RaftUnavailable)
    );
}

#[test]
fn a_node_that_leads_but_cannot_serve_yet_is_given_time() {
    let mut route = route(1, RetrySafety::Unsafe);
    assert_eq!(route.first(), Step::Here);
    assert!(matches!(route.next(leads(1), at(1)), Step::Wait(_)));
    assert_eq!(route.next(StepOutcome::Waited, at(20_000)), Step::Here);
}

#[test]
fn a_new_leader_is_asked_again_soon_and_then_less_often() {
    let mut route = route(1, RetrySafety::Unsafe);
    assert_eq!(route.first(), Step::Here);
    let mut pauses = Vec::new();
    for _ in 0..6 {
        let Step::Wait(pause) = route.next(leads(1), at(1)) else { panic!("it cannot serve yet") };
        pauses.push(pause.as_micros());
        assert_eq!(route.next(StepOutcome::Waited, at(2)), Step::Here);
    }
    assert_eq!(pauses, [2_000, 4_000, 8_000, 16_000, 16_000, 16_000]);
}

#[test]
fn a_group_on_the_move_is_found_where_it_still_is() {
    // This node should hold it, and does not yet; those that do should not.
    let mut route =
        Route::new(NameTag(1), vec![NameTag(1)], None, RetrySafety::Unsafe, Instant::ZERO);
    assert_eq!(route.first(), Step::Here);
    for round in 0..4 {
        assert_eq!(route.next(StepOutcome::Elsewhere(None), at(1)), Step::Anyone(round));
        assert!(
            matches!(route.next(StepOutcome::Elsewhere(None), at(2)), Step::Wait(_)),
            "one at a time"
        );
        assert_eq!(route.next(StepOutcome::Waited, at(3)), Step::Here);
    }
    assert_eq!(route.next(StepOutcome::Elsewhere(None), at(4)), Step::Anyone(4));
    assert_eq!(route.next(leads(7), at(5)), Step::There(NameTag(7)));
}

#[test]
fn while_a_leader_can_be_elected_it_is_looked_for_as_long_as_the_client_waits() {
    let mut route = route(1, RetrySafety::Unsafe);
    assert_eq!(route.first(), Step::Here);
    route.note_quorum(true);
    let Step::Wait(pause) = route.next(leads(1), Instant::ZERO + TIMEOUT_WITHOUT_QUORUM) else {
        panic!("it is busy")
    };
    let pause = pause.as_micros();
    assert!((16_000..100_000).contains(&pause), "many that wait do not ask all the time: {pause}");
    assert_eq!(
        route.next(StepOutcome::Waited, at(TIMEOUT_WITH_QUORUM.as_micros() - 1)),
        Step::Here
    );
    let mut late = route.clone();
    let end = Step::End(Code::RaftUnavailable);
    assert_eq!(late.next(leads(1), Instant::ZERO + TIMEOUT_WITH_QUORUM), end);
    route.note_quorum(false);
    assert_eq!(
        route.next(leads(1), Instant::ZERO + TIMEOUT_WITHOUT_QUORUM),
        end,
        "the others are gone"
    );
}
