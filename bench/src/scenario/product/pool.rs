//! The idle connections to one server.

use std::cell::RefCell;
use std::collections::VecDeque;
use std::time::{Duration, Instant};

use crate::scenario::product::store::Result;

/// The servers' idle timeout. Connections must outlast the rounds of the other sides.
pub(super) const KEEP_ALIVE: Duration = Duration::from_hours(1);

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
                Some((connection, since)) if since.elapsed() < KEEP_ALIVE / 2 => {
                    return Ok(connection);
                }
                Some(_) => {}
                None => return connect.await,
            }
        }
    }

    pub(super) fn put(&self, connection: C) {
        self.0.borrow_mut().push_back((connection, Instant::now()));
    }
}
