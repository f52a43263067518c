//! Which waits for the archive count as a stall.

use std::time::Duration;

use model::ending::NumberedLife;
use model::ids::{Micros, Seq, SessionId};

use crate::archiver::Threads;
use crate::archiver::progress::{ObjectStep, Progress, Scope, Stall};
use crate::archiver::round::Round;
use crate::store::{ArchiveError, Conflict};

const PATIENCE: Duration = Duration::from_secs(40);
const CORE: Scope = Scope::Core(0);
const NODE: Scope = Scope::Thread { number: 0, of: Threads::ONE };

fn incarnation(id: &str) -> NumberedLife {
    NumberedLife::new(SessionId::new(id).unwrap(), Micros(1), 0)
}

fn denied() -> ArchiveError {
    ArchiveError::Permanent("access denied".to_owned())
}

/// Runs `step` and a count every two seconds for 20 minutes. `step` returns the backlog. Returns
/// each stall with its second.
fn stalls(step: impl Fn(&mut Progress, Duration) -> Option<u64>) -> Vec<(u64, Stall)> {
    let mut progress = Progress::default();
    let judge = |second| {
        let now = Duration::from_secs(second);
        let events = step(&mut progress, now);
        progress.count(0, events, PATIENCE, now);
        Some((second, progress.stall(PATIENCE, now)?))
    };
    (0..=1_200).step_by(2).filter_map(judge).collect()
}

/// The first and the last second of a stall without a gap.
fn span(stalls: &[(u64, Stall)]) -> Option<(u64, u64)> {
    let (first, _) = stalls.first()?;
    let (last, _) = stalls.last()?;
    assert_eq!(stalls.len() as u64, (last - first) / 2 + 1, "the stall has a gap");
    Some((*first, *last))
}

#[test]
fn an_idle_node_never_stalls() {
    assert_eq!(stalls(|_, _| None), []);
}

#[test]
fn events_that_the_layout_keeps_waiting_are_no_stall() {
    let found = stalls(|progress, now| {
        progress.complete_round(CORE, now);
        Some(now.as_secs())
    });
    assert_eq!(found, []);
}

#[test]
fn a_write_that_hangs_stalls_although_deletions_shrink_the_backlog() {
    let found = stalls(|progress, now| {
        progress.complete_round(Scope::Core(1), now);
        progress.pass_turn(Scope::Core(1), &incarnation("of another core"), now);
        Some(10_000 - now.as_secs())
    });
    assert_eq!(span(&found), Some((40, 1_200)));
    let stall = Stall { waited: PATIENCE, session: None, error: None, takes_writes: false };
    assert_eq!(found[0], (40, stall));
}

#[test]
fn a_backlog_stalls_only_while_it_grows() {
    let found = stalls(|progress, now| {
        progress.pass_turn(NODE, &incarnation("busy"), now);
        Some(10_000 - now.as_secs().abs_diff(100))
    });
    assert_eq!(span(&found), Some((40, 118)));
    assert!(found.iter().all(|(_, stall)| stall.takes_writes));
}

/// A wave of events arrives every 16 seconds, and the archive takes 80 in that time.
fn waves(events: u64) -> Vec<(u64, Stall)> {
    stalls(|progress, now| {
        progress.pass_turn(CORE, &incarnation("busy"), now);
        progress.add_archived(CORE, 10);
        Some(events * (now.as_secs() / 16 + 1) - 5 * now.as_secs())
    })
}

#[test]
fn a_backlog_that_grows_in_waves_stalls_although_it_shrinks_between_them() {
    let found = waves(400);
    assert_eq!(span(&found), Some((40, 1_200)));
    assert_eq!(found.last().unwrap().1.waited, Duration::from_secs(1_200));
}

#[test]
fn a_long_round_does_not_end_the_wait_of_events_that_arrived_during_it() {
    let found = stalls(|progress, now| {
        progress.pass_turn(CORE, &incarnation("busy"), now);
        if now.as_secs() > 0 && now.as_secs().is_multiple_of(60) {
            progress.complete_round(CORE, now - Duration::from_secs(60));
        }
        Some(now.as_secs() + 1)
    });
    assert_eq!(span(&found), Some((40, 1_200)));
}

#[test]
fn waves_that_the_archive_takes_in_time_need_no_whole_round() {
    assert_eq!(waves(80), []);
}

#[test]
fn a_large_backlog_that_arrives_at_once_and_shrinks_is_no_stall() {
    let found = stalls(|progress, now| {
        progress.pass_turn(CORE, &incarnation("busy"), now);
        (now.as_secs() > 100).then(|| 1_000_000 - now.as_secs())
    });
    assert_eq!(found, []);
}

#[test]
fn large_sessions_whose_turns_end_are_no_stall() {
    let found = stalls(|progress, now| {
        let turn = |number: u64| ObjectStep::Turn {
            incarnation: incarnation(&number.to_string()),
            thread: 0,
        };
        progress.set_events_left(0, true, now);
        progress.pass_turn(NODE, &incarnation("busy"), now);
        progress.begin_step(turn(now.as_secs() + 30), now);
        progress.end_step(&turn(now.as_secs()), now);
        Some(10_000 - now.as_secs())
    });
    assert_eq!(found, []);
}

#[test]
fn the_packs_of_one_thread_do_not_hide_the_backlog_of_another() {
    let stall_beside = |number| {
        span(&stalls(|progress, now| {
            progress.complete_round(Scope::Thread { number, of: Threads::for_cores(16) }, now);
            Some(1)
        }))
    };
    assert_eq!(stall_beside(0), None);
    assert_eq!(stall_beside(1), Some((40, 1_200)));
}

#[test]
fn a_step_that_hangs_stalls_only_the_large_events_of_its_thread() {
    let stall_with_events_of = |waiting| {
        span(&stalls(|progress, now| {
            (0..2).for_each(|thread| progress.set_events_left(thread, thread == waiting, now));
            if now.is_zero() {
                progress.begin_step(ObjectStep::Cleanup { thread: 0 }, now);
            }
            progress.begin_step(ObjectStep::Cleanup { thread: 1 }, now);
            progress.end_step(&ObjectStep::Cleanup { thread: 1 }, now);
            None
        }))
    };
    assert_eq!(stall_with_events_of(0), Some((40, 1_200)));
    assert_eq!(stall_with_events_of(1), None);
}

#[test]
fn a_stall_names_no_error_from_before_it() {
    let found = stalls(|progress, now| {
        if [10, 100].contains(&now.as_secs()) {
            progress.note_error(now.as_secs().to_string(), now);
        }
        (20 < now.as_secs()).then_some(1)
    });
    let errors = [found.first(), found.last()].map(|it| it.unwrap().1.error.as_deref());
    assert_eq!(errors, [None, Some("100")]);
}

/// One session fails up to a second, while another passes all its turns.
fn one_fails(error: &ArchiveError, last_second: u64) -> Vec<(u64, Stall)> {
    stalls(|progress, now| {
        if now.as_secs() <= last_second {
            progress.fail_turn(0, &incarnation("stuck"), error, now);
        }
        progress.pass_turn(CORE, &incarnation("busy"), now);
        progress.complete_round(CORE, now);
        Some(1)
    })
}

#[test]
fn other_sessions_do_not_hide_one_that_fails() {
    let found = one_fails(&denied(), 1_200);
    assert_eq!(span(&found), Some((40, 1_200)));
    let (_, Stall { session, error, .. }) = &found[0];
    assert_eq!(session.as_ref(), Some(incarnation("stuck").session()));
    assert_eq!(error.as_deref(), Some("access denied"));
}

#[test]
fn a_session_whose_writes_hang_stays_stalled_between_its_failures() {
    let found = stalls(|progress, now| {
        if now.as_secs().is_multiple_of(150) {
            progress.fail_turn(0, &incarnation("stuck"), &denied(), now);
        }
        progress.pass_turn(NODE, &incarnation("busy"), now);
        Some(1)
    });
    assert_eq!(span(&found), Some((150, 1_200)));
}

#[test]
fn a_session_that_waits_for_its_next_turn_is_no_stall() {
    assert_eq!(span(&one_fails(&denied(), 0)), None);
    assert_eq!(span(&one_fails(&denied(), 100)), Some((40, 138)));
}

#[test]
fn a_throttled_object_has_ten_minutes_and_a_conflict_has_its_own_report() {
    let throttled = ArchiveError::Throttled("slow down".to_owned());
    assert_eq!(span(&one_fails(&throttled, 1_200)), Some((600, 1_200)));
    assert_eq!(span(&one_fails(&ArchiveError::Conflict(Conflict::Event(Seq(1))), 1_200)), None);
}

#[test]
fn a_stall_ends_when_its_session_passes_or_no_longer_waits() {
    let after = |end: &dyn Fn(&mut Progress)| {
        let mut progress = Progress::default();
        progress.fail_turn(0, &incarnation("stuck"), &denied(), Duration::ZERO);
        progress.fail_turn(0, &incarnation("stuck"), &denied(), PATIENCE);
        end(&mut progress);
        progress.stall(PATIENCE, PATIENCE).is_some()
    };
    assert!(!after(&|it| it.pass_turn(CORE, &incarnation("stuck"), PATIENCE)));
    assert!(!after(&|it| it.forget_unlisted(CORE, &Round::default())));
    assert!(!after(&|it| it.forget_unlisted(NODE, &Round::default())));
    assert!(after(&|it| it.forget_unlisted(Scope::Core(1), &Round::default())));
}
