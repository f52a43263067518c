//! Comments on a stream of server-sent events that has nothing else to say: proxies keep it open, and the
//! server learns whether the client still reads.

use std::future::Future;
use std::pin::Pin;
use std::rc::Rc;
use std::task::Context;
use std::time::{Duration, Instant};

use model::limits::SSE_COMMENT_SECONDS;
use runtime::rt;

use crate::http::link::Link;

const COMMENT: Duration = Duration::from_secs(SSE_COMMENT_SECONDS);
// OkHttp ends a read after ten seconds, and a comment may be late.
const _: () = assert!(2 * SSE_COMMENT_SECONDS <= 10);
/// When a client that will send no more is written to, each time after the last, to learn whether it still reads:
/// if not, its system says so to the first comment, and a later one fails.
const PROBES_MS: [u64; 4] = [0, 10, 200, 1_000];

pub(crate) struct Silence {
    link: Rc<Link>,
    comment_at: Instant,
    /// Comments that were sent to learn whether the client still reads.
    probes: usize,
    next_probe: Option<Pin<Box<dyn Future<Output = ()>>>>,
}

impl Silence {
    pub(crate) fn new(link: &Rc<Link>) -> Silence {
        let comment_at = link.now() + COMMENT;
        Silence { link: Rc::clone(link), comment_at, probes: 0, next_probe: None }
    }

    /// When the next comment is due.
    pub(crate) fn comment_at(&self) -> Instant {
        self.comment_at
    }

    /// Something is being sent.
    pub(crate) fn end(&mut self) {
        self.comment_at = self.link.now() + COMMENT;
    }

    /// Whether a comment is due.
    pub(crate) fn is_long(&self) -> bool {
        self.comment_at <= self.link.now()
    }

    /// Whether it is time to learn if a client still reads that will send no more.
    pub(crate) fn must_probe(&mut self, cx: &mut Context<'_>) -> bool {
        let Some(pause) = PROBES_MS.get(self.probes) else { return false };
        if !self.link.has_finished() {
            return false;
        }
        let probe = self
            .next_probe
            .get_or_insert_with(|| Box::pin(rt::sleep(Duration::from_millis(*pause))));
        if probe.as_mut().poll(cx).is_pending() {
            return false;
        }
        self.next_probe = None;
        self.probes += 1;
        true
    }
}
