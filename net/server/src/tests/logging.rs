use std::io::{BufRead, BufReader, Read, Write};
use std::os::unix::net::UnixStream;
use std::thread;
use std::time::{Duration, Instant};

use model::audit::AuditClass;
use model::limits::LOG_QUEUE_BYTES;

use crate::logging::{Class, Line, Queue, write};

#[test]
fn a_line_that_was_cut_is_ended_before_the_next() {
    let mut is_torn = false;
    let mut small = [0; 12];
    let dropped = write(&mut &mut small[..], b"first\nsecond\nthird\n", &mut is_torn);
    assert_eq!((dropped, is_torn, &small), (2, true, b"first\nsecond"));
    let dropped = write(&mut &mut [][..], b"lost\n", &mut is_torn);
    assert_eq!((dropped, is_torn), (1, true), "there is still no room");
    let mut rest = Vec::new();
    assert_eq!(write(&mut rest, b"fourth\n", &mut is_torn), 0);
    assert_eq!((is_torn, &rest[..]), (false, &b"\nfourth\n"[..]));
}

#[test]
fn a_flood_of_one_class_displaces_no_line_of_another() {
    static QUEUE: Queue = Queue::new();
    let log = |class, line: &[u8]| Line::new(&QUEUE, class, true).write_all(line).unwrap();
    let long = [&[b'x'; 4095][..], b"\n"].concat();
    for flooded in [AuditClass::Unauthenticated, AuditClass::Refusal, AuditClass::Read] {
        (0..1_000).for_each(|_| log(Class::Audit(flooded), &long));
    }
    log(Class::General, b"general\n");
    (0..1_000).for_each(|_| log(Class::General, &long));
    log(Class::Audit(AuditClass::Change), b"deletion\n");
    // The writer starts only now, like one whose reader has stalled.
    let (mut writes, reads) = UnixStream::pair().unwrap();
    thread::spawn(move || QUEUE.write_to(&mut writes));
    reads.set_read_timeout(Some(Duration::from_mins(1))).unwrap();
    let lines = BufReader::new(reads).lines().map(Result::unwrap);
    let before: Vec<String> = lines.take_while(|line| line != "deletion").collect();
    assert!(before.iter().any(|line| line == "general"));
    assert_eq!(before.len(), 4 * LOG_QUEUE_BYTES / long.len());
}

#[test]
fn logging_does_not_wait_for_a_stalled_reader() {
    static QUEUE: Queue = Queue::new();
    let (mut writes, mut reads) = UnixStream::pair().unwrap();
    thread::spawn(move || QUEUE.write_to(&mut writes));
    let line = [&[b'x'; 1023][..], b"\n"].concat();
    let lines = 4 * LOG_QUEUE_BYTES / line.len();
    let began = Instant::now();
    for _ in 0..lines {
        Line::new(&QUEUE, Class::General, false).write_all(&line).unwrap();
    }
    QUEUE.finish(Duration::from_millis(50));
    assert!(began.elapsed() < Duration::from_secs(30), "all came back");
    reads.set_read_timeout(Some(Duration::from_millis(50))).unwrap();
    let mut kept = Vec::new();
    thread::scope(|scope| {
        let finishing = scope.spawn(|| QUEUE.finish(Duration::from_mins(1)));
        // Silence alone may be a pause of the writer.
        let mut is_written = false;
        while !is_written {
            is_written = finishing.is_finished();
            assert!(reads.read_to_end(&mut kept).is_err(), "the writer goes on");
        }
    });
    assert_eq!(kept.len() % line.len(), 0, "lines are whole");
    let kept = kept.len() / line.len();
    assert!((LOG_QUEUE_BYTES / line.len()..lines).contains(&kept), "{kept} of {lines}");
}
