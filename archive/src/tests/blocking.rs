use std::collections::HashSet;
use std::rc::Rc;
use std::sync::atomic::{AtomicUsize, Ordering};
use std::sync::{Arc, OnceLock};
use std::thread;
use std::time::Duration;

use futures_util::FutureExt;
use futures_util::future::join_all;
use objects::archiver::Clock;
use tokio::time::timeout;

use crate::blocking::{FILE_CALLS_MAX, THREADS_MAX, call_file_system};
use crate::calls;
use crate::clock::SystemClock;

const LONG: Duration = Duration::from_secs(60);

fn on_archive_thread(test: impl AsyncFnOnce() + Send + 'static) {
    let queue = calls::serve("test", || Rc::new(())).unwrap();
    let (call, done) = calls::new(async move |_: &()| timeout(LONG, test()).await);
    assert!(queue.send(call).is_ok());
    done.blocking_recv().unwrap().unwrap();
}

#[test]
fn a_burst_of_calls_shares_a_few_threads() {
    on_archive_thread(async || {
        let work = || {
            thread::sleep(Duration::from_millis(50));
            thread::current().id()
        };
        let threads = join_all((0..4 * THREADS_MAX).map(|_| SystemClock.compute(work))).await;
        assert!(threads.into_iter().collect::<HashSet<_>>().len() <= THREADS_MAX);
    });
}

#[test]
fn calls_that_hang_are_named_and_leave_threads_for_other_work() {
    on_archive_thread(async || {
        let (mount, started) = (Arc::new(OnceLock::<()>::new()), Arc::new(AtomicUsize::new(0)));
        // Each caller gives up, as a read does after its timeout.
        for _ in 0..2 * THREADS_MAX {
            let (mount, started) = (Arc::clone(&mount), Arc::clone(&started));
            let hang = move || {
                started.fetch_add(1, Ordering::Relaxed);
                mount.wait();
                Ok(())
            };
            assert!(call_file_system(LONG, hang).now_or_never().is_none());
        }

        let probe = call_file_system(Duration::from_millis(10), || Ok(())).await;
        let error = probe.unwrap_err().to_string();
        assert!(error.contains("the file system hangs"), "{error}");
        assert_eq!(SystemClock.compute(|| 1).await, 1);

        mount.set(()).unwrap();
        call_file_system(LONG, || Ok(())).await.unwrap();
        assert!(started.load(Ordering::Relaxed) <= FILE_CALLS_MAX);
    });
}
