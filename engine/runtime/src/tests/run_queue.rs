//! The run queue of a core: no runnable task is left waiting, whatever the other tasks do.

use std::cell::{Cell, RefCell};
use std::future::{pending, poll_fn};
use std::rc::Rc;
use std::sync::atomic::{AtomicU32, Ordering};
use std::sync::mpsc::{RecvTimeoutError, channel};
use std::sync::{Arc, Mutex};
use std::task::{Poll, Waker};
use std::thread;
use std::time::{Duration, Instant};

use super::run;
use crate::rt::{self, ExecutorHandle, ExecutorSettings};

fn settings() -> ExecutorSettings {
    services::watch_test();
    ExecutorSettings { name: "test".to_owned(), cpu: None }
}

/// Shows why glommio must not interrupt its queue. If this test fails, glommio has fixed the bug.
#[test]
fn a_queue_that_the_runtime_interrupts_sleeps_beside_its_tasks() {
    let (began, begins) = channel();
    let main = move || async move { began.send(()).unwrap() };
    let nanosecond = Duration::from_nanos(1);
    let asleep = ExecutorHandle::start_interrupted(&settings(), nanosecond, main).unwrap();
    assert_eq!(begins.recv_timeout(Duration::from_millis(500)), Err(RecvTimeoutError::Timeout));
    // Nothing can wake it.
    drop(asleep);
    let (began, begins) = channel();
    let main = move || async move { began.send(()).unwrap() };
    let awake = ExecutorHandle::start(&settings(), main).unwrap();
    assert_eq!(begins.recv_timeout(Duration::from_secs(10)), Ok(()));
    awake.join().unwrap();
}

#[test]
fn a_plain_thread_runs_tasks_and_refuses_a_missing_cpu() {
    let main = || async {
        rt::sleep(Duration::from_millis(1)).await;
        thread::current().name().map(str::to_owned)
    };
    let name = ExecutorHandle::start_plain(&settings(), main).unwrap().join();
    assert_eq!(name, Ok(Some("test".to_owned())));
    let missing = ExecutorSettings { cpu: Some(1 << 20), ..settings() };
    let ended = ExecutorHandle::start_plain(&missing, main).unwrap().join();
    assert_eq!(ended, Err(rt::ExecutorError::NoSuchCpu(1 << 20)));
}

#[test]
fn timers_and_bells_are_heard_beside_tasks_that_never_rest() {
    run(|| async {
        for _ in 0..3 {
            rt::spawn_local(async {
                loop {
                    rt::yield_now().await;
                }
            });
        }
        let began = Instant::now();
        for _ in 0..20 {
            rt::sleep(Duration::from_millis(1)).await;
        }
        let took = began.elapsed();
        assert!(took < Duration::from_secs(5), "20 naps of a millisecond took {took:?}");
    })
    .unwrap();
}

#[test]
fn another_thread_wakes_a_task_of_a_busy_and_of_an_idle_core() {
    for busy in [true, false] {
        run(move || async move {
            if busy {
                rt::spawn_local(async {
                    loop {
                        rt::yield_now().await;
                    }
                });
            }
            for number in 0..200 {
                let place: Arc<Mutex<(u32, Option<Waker>)>> = Arc::default();
                let theirs = Arc::clone(&place);
                let sender = thread::spawn(move || {
                    let waker = {
                        let mut place = theirs.lock().unwrap();
                        place.0 = number + 1;
                        place.1.take()
                    };
                    waker.map(Waker::wake)
                });
                let got = poll_fn(|cx| {
                    let mut place = place.lock().unwrap();
                    place.1 = Some(cx.waker().clone());
                    if place.0 == 0 { Poll::Pending } else { Poll::Ready(place.0) }
                });
                assert_eq!(got.await, number + 1);
                sender.join().unwrap();
            }
        })
        .unwrap();
    }
}

#[test]
fn tasks_run_in_the_order_of_their_wake_ups() {
    let order = run(|| async {
        let order = Rc::new(RefCell::new(Vec::new()));
        for number in 0..3 {
            let order = Rc::clone(&order);
            rt::spawn_local(async move {
                for _ in 0..2 {
                    order.borrow_mut().push(number);
                    rt::yield_now().await;
                }
            });
        }
        for _ in 0..3 {
            rt::yield_now().await;
        }
        order.take()
    });
    assert_eq!(order.unwrap(), [0, 1, 2, 0, 1, 2]);
}

#[test]
fn many_low_priority_tasks_delay_no_other_and_get_their_turns() {
    let polls = run(|| async {
        let (others, low_priority) = (Rc::new(Cell::new(0)), Rc::new(Cell::new(0)));
        for _ in 0..100 {
            let polls = Rc::clone(&low_priority);
            rt::spawn_local(async move {
                loop {
                    polls.set(polls.get() + 1);
                    rt::yield_to_all().await;
                }
            });
        }
        let polls = Rc::clone(&others);
        rt::spawn_local(async move {
            loop {
                polls.set(polls.get() + 1);
                rt::yield_now().await;
            }
        });
        while others.get() < 1_000 {
            rt::yield_now().await;
        }
        low_priority.get()
    });
    let polls = polls.unwrap();
    assert!((900..1_300).contains(&polls), "{polls} polls beside 2,000 of others");
}

/// Counts drops, and spawns another task when it is dropped.
struct Dropped(Arc<AtomicU32>, bool);

impl Drop for Dropped {
    fn drop(&mut self) {
        self.0.fetch_add(1, Ordering::Relaxed);
        if self.1 {
            let last = Dropped(Arc::clone(&self.0), false);
            rt::spawn_local(async move {
                let _last = last;
                pending().await
            });
        }
    }
}

/// Wakes a task that has finished, after another task has taken its place.
#[test]
fn a_stale_waker_wakes_no_task() {
    let polls = run(|| async {
        let stale = Rc::new(RefCell::new(None));
        let kept = Rc::clone(&stale);
        rt::spawn_local(poll_fn(move |cx| {
            *kept.borrow_mut() = Some(cx.waker().clone());
            Poll::Ready(())
        }));
        rt::yield_now().await;
        let polls = Rc::new(Cell::new(0));
        let count = Rc::clone(&polls);
        rt::spawn_local(poll_fn(move |_| {
            count.set(count.get() + 1);
            Poll::Pending
        }));
        rt::yield_now().await;
        let stale: Waker = stale.take().unwrap();
        stale.wake();
        rt::yield_now().await;
        polls.get()
    });
    assert_eq!(polls.unwrap(), 1);
}

#[test]
fn what_still_waits_is_dropped_at_the_end() {
    let dropped = Arc::new(AtomicU32::new(0));
    let count = Arc::clone(&dropped);
    run(move || async move {
        for _ in 0..3 {
            let waits = Dropped(Arc::clone(&count), true);
            rt::spawn_local(async move {
                let _waits = waits;
                pending().await
            });
        }
        rt::yield_now().await;
    })
    .unwrap();
    assert_eq!(dropped.load(Ordering::Relaxed), 6);
}

#[test]
fn intake_waits_for_the_work_that_earlier_intake_has_brought() {
    const UPLOADS: usize = 200;
    let order = run(|| async {
        let order = Rc::new(RefCell::new(Vec::new()));
        for upload in 0..UPLOADS {
            let order = Rc::clone(&order);
            rt::spawn_local(async move {
                rt::set_priority(rt::Priority::Intake);
                rt::yield_now().await;
                order.borrow_mut().push(("taken", upload));
                rt::yield_to_all().await;
                order.borrow_mut().push(("delivered", upload));
            });
        }
        while order.borrow().len() < 2 * UPLOADS {
            rt::sleep(Duration::from_millis(20)).await;
        }
        order.take()
    })
    .unwrap();
    let taken = order.iter().filter(|(step, _)| *step == "taken").map(|(_, upload)| *upload);
    assert!(taken.eq(0..UPLOADS), "intake is admitted in its order");
    let place = |step| order.iter().position(|it| *it == step).unwrap();
    assert!(place(("delivered", 0)) < place(("taken", UPLOADS - 1)));
}

#[test]
fn intake_runs_beside_tasks_that_never_rest() {
    run(|| async {
        rt::spawn_local(async {
            loop {
                rt::yield_now().await;
            }
        });
        let began = Instant::now();
        for _ in 0..20 {
            rt::set_priority(rt::Priority::Intake);
            rt::yield_now().await;
        }
        assert!(began.elapsed() < Duration::from_secs(30), "it took {:?}", began.elapsed());
    })
    .unwrap();
}

#[test]
fn a_task_that_takes_its_own_wake_is_polled_only_for_later_ones() {
    let polls = run(|| async {
        let polls = Rc::new(Cell::new(0));
        let counted = Rc::clone(&polls);
        rt::spawn_local(poll_fn(move |cx| {
            counted.set(counted.get() + 1);
            assert!(!rt::take_own_wake());
            cx.waker().wake_by_ref();
            assert!(rt::take_own_wake() && !rt::take_own_wake());
            if counted.get() == 1 {
                cx.waker().wake_by_ref();
            }
            Poll::Pending
        }));
        for _ in 0..10 {
            rt::yield_now().await;
        }
        polls.get()
    });
    assert_eq!(polls.unwrap(), 2);
}
