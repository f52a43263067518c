use std::time::{Duration, Instant};

use crate::tick_clock::{ACTIVE_TURNS, BEAT_ACTIVE, TICK_CLUSTER, TICK_IDLE, TickClock};

/// A tick's turn begins this long after its heartbeat.
const TURN_DELAY: Duration = Duration::from_micros(200);

/// A shard that has just ticked, and has no timers running.
fn resting(idle: Duration) -> (TickClock, Instant) {
    let start = Instant::now();
    let clock = TickClock::new(idle, start);
    assert!(clock.take_tick(start));
    clock.note_turn(false, None);
    (clock, start)
}

/// Runs the heartbeat for 400 ms. Returns its wake-ups, and the milliseconds of the ticks.
fn run(clock: &TickClock, start: Instant) -> (usize, Vec<u128>) {
    let (mut now, mut beats, mut ticks) = (start, 0, Vec::new());
    while now < start + Duration::from_millis(400) {
        let pause = clock.beat(now, false);
        if clock.take_tick(now + TURN_DELAY) {
            clock.note_turn(false, None);
            ticks.push((now - start).as_millis());
        }
        beats += 1;
        now += pause;
    }
    (beats, ticks)
}

#[test]
fn an_idle_core_wakes_twice_for_each_tick() {
    let (clock, start) = resting(TICK_IDLE);
    let (beats, ticks) = run(&clock, start);
    assert_eq!((beats, ticks), (8, vec![100, 200, 300]));
}

#[test]
fn an_idle_core_of_a_cluster_wakes_only_for_its_ticks() {
    let (clock, start) = resting(TICK_CLUSTER);
    let (beats, ticks) = run(&clock, start);
    assert_eq!(beats, 1 + ticks.len());
    assert_eq!(ticks[..3], [25, 50, 75]);
}

#[test]
fn the_mark_of_a_log_gets_a_tick_on_time() {
    let (clock, start) = resting(TICK_IDLE);
    clock.note_turn(false, Some(70_000));
    assert_eq!(run(&clock, start).1[..2], [70, 100]);
}

#[test]
fn idle_ticks_keep_their_times_after_a_busy_one() {
    let (clock, start) = resting(TICK_CLUSTER);
    let at = start + Duration::from_millis(12);
    clock.note_turn(true, None);
    assert!(clock.take_tick(at));
    clock.note_turn(false, None);
    assert_eq!(at + clock.beat(at, false), start + TICK_CLUSTER);
}

#[test]
fn only_timers_many_turns_or_a_stop_shorten_the_heartbeat() {
    let pause = |turns: u32, is_busy: bool, stopping: bool| {
        let (clock, start) = resting(TICK_IDLE);
        (1..turns).for_each(|_| clock.note_turn(is_busy, None));
        clock.beat(start, stopping)
    };
    assert!(BEAT_ACTIVE < pause(ACTIVE_TURNS - 1, false, false));
    assert_eq!(pause(ACTIVE_TURNS, false, false), BEAT_ACTIVE);
    assert_eq!(pause(2, true, false), BEAT_ACTIVE);
    assert_eq!(pause(2, false, true), BEAT_ACTIVE);
}
