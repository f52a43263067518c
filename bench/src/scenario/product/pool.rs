//! The idle connections to one server.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use model::limits::KEEP_ALIVE_SECONDS;

use crate::scenario::product::store::Result;

const IDLE_MAX: Duration = Duration::from_secs(KEEP_ALIVE_SECONDS / 2);

pub(super) struct Pool<C>(RefCell<VecDeque<(C, Instant)>>);

impl<C> Pool<C> {
    pub(super) fn new() -> Pool<C> {
        Pool(RefCell::default())
    }

    /// Returns an idle connection or else a new one, so that no request waits for another.
    pub(super) async fn take(&self, connect: impl Future<Output = Result<C>>) -> Result<C> {
        loop {
            let oldest = self.0.borrow_mut().pop_front();
            match oldest {
                Some((connection, since)) if since.elapsed() < IDLE_MAX => return Ok(connection),
                Some(_) => {}
                None => return connect.await,
            }
        }
    }

    pub(super) fn put(&self, connection: C) {
        self.0.borrow_mut().push_back((connection, Instant::now()));
    }
}
