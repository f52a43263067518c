use std::cell::Cell;
use std::future::{pending, poll_fn};
use std::io::{BufRead, BufReader, Write};
use std::net::TcpListener;
use std::num::NonZeroU32;
use std::task::Poll;
use std::thread;
use std::time::{Duration, Instant};

use tokio::runtime::Builder;

use crate::client::patience::{SILENCE_MAX, while_progressing};
use crate::live::tally::Tally;
use crate::live::timetable::Timetable;
use crate::live::{Load, await_tokens};
use crate::options::Product;
use crate::scenario::product::web::Web;

/// One answer whose tokens arrive at given times.
struct Arrivals {
    tally: Tally,
    tokens: Vec<(u64, Duration)>,
}

impl Load for Arrivals {
    fn run_until(&mut self, end: Duration) -> Result<(), String> {
        for (token, time) in self.tokens.extract_if(.., |(_, time)| *time < end) {
            self.tally.arrive(0, token, time);
        }
        Ok(())
    }

    fn tally(&self) -> &Tally {
        &self.tally
    }

    fn finish(mut self: Box<Self>) -> Tally {
        self.tally.finish(Duration::from_hours(1));
        self.tally
    }
}

/// The tally of an answer of six tokens, of which these arrive, each 50 seconds after the last.
fn tally_of_late(tokens: &[u64]) -> Tally {
    let rate = NonZeroU32::new(5).unwrap();
    let timetable = Timetable::new(NonZeroU32::MIN, rate, Duration::ZERO, Duration::from_secs(1));
    let times = (0..).map(|number| Duration::from_secs(50 * number));
    let tokens = tokens.iter().copied().zip(times).collect();
    let mut load = Box::new(Arrivals { tally: Tally::new(timetable), tokens });

    await_tokens(load.as_mut(), timetable.end, SILENCE_MAX).unwrap();
    load.finish()
}

#[test]
fn tokens_may_be_minutes_late_but_not_lost() {
    let late = tally_of_late(&[0, 1, 2, 3, 4, 5]);
    assert_eq!((late.undelivered, late.fault), (0, None));
    assert_eq!(tally_of_late(&[0, 1, 2, 3, 4]).undelivered, 1);
    assert!(tally_of_late(&[0, 1, 3, 4, 5]).fault.is_some());
}

#[test]
fn work_is_awaited_while_the_store_makes_progress() {
    let runtime = Builder::new_current_thread().enable_time().build().unwrap();
    let silence = Duration::from_millis(2);
    let progress = Cell::new(0);
    let began = Instant::now();
    let slow = poll_fn(|_| {
        progress.update(|count| count + 1);
        if began.elapsed() > 10 * silence { Poll::Ready(()) } else { Poll::Pending }
    });

    assert_eq!(runtime.block_on(while_progressing(&progress, silence, slow)), Some(()));
    assert_eq!(runtime.block_on(while_progressing(&progress, silence, pending::<()>())), None);
}

#[test]
fn a_closed_connection_is_retried_but_a_crash_is_not() {
    let listener = TcpListener::bind("127.0.0.1:0").unwrap();
    let web = Web::new([listener.local_addr().unwrap()], None, &Product::default());
    let server = thread::spawn(move || {
        drop(listener.accept().unwrap());
        let (mut stream, _) = listener.accept().unwrap();
        BufReader::new(&stream).lines().find(|line| line.as_ref().unwrap().is_empty());
        stream.write_all(b"HTTP/1.1 200 OK\r\ncontent-length: 2\r\n\r\n{}").unwrap();
    });
    let runtime = Builder::new_current_thread().enable_all().build().unwrap();

    assert_eq!(runtime.block_on(web.browse(0, "GET /")).unwrap(), (200, "{}".to_owned()));
    server.join().unwrap();
    let failure = runtime.block_on(web.browse(0, "GET /")).unwrap_err();
    assert!(failure.to_string().contains("refused"), "{failure}");
}
