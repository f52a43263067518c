//! Bounds the answers that a core still has to send to other nodes. Each node has its own limit, so
//! a node that sends many requests and reads few answers delays only itself.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::rc::Rc;

use model::api::Reply;
use model::cluster::MemberId;
use model::error::Code;
use model::limits::{CLIENT_ANSWER_BYTES, CLIENT_ANSWERS_MAX};

/// The answers that one core still has to send. Cheap to clone; never leaves its core.
#[derive(Debug, Clone, Default)]
pub(crate) struct ReplyQuota(Rc<RefCell<BTreeMap<MemberId, Owed>>>);

/// The answers for one node; at least one.
#[derive(Debug, Default)]
struct Owed {
    answers: usize,
    /// Bytes of the answers that are ready and wait for room on the connection.
    bytes: usize,
}

impl ReplyQuota {
    /// Reserves an answer to a node until the returned value is dropped; `None` if the node has too
    /// many.
    pub(crate) fn owe(&self, to: MemberId) -> Option<OwedReply> {
        let mut debts = self.0.borrow_mut();
        let debt = debts.entry(to).or_default();
        if CLIENT_ANSWERS_MAX <= debt.answers {
            return None;
        }
        debt.answers += 1;
        Some(OwedReply { quota: self.clone(), to, bytes: 0 })
    }

    /// Number of answers for a node, and bytes of those that are ready.
    #[cfg(test)]
    pub(crate) fn owed(&self, to: MemberId) -> (usize, usize) {
        self.0.borrow().get(&to).map_or((0, 0), |debt| (debt.answers, debt.bytes))
    }
}

/// An answer that is still to be sent.
#[derive(Debug)]
pub(crate) struct OwedReply {
    quota: ReplyQuota,
    to: MemberId,
    bytes: usize,
}

impl OwedReply {
    /// Counts the bytes of a reply until it is sent.
    ///
    /// # Errors
    /// The code to send instead if too many bytes wait already. A read can be retried; for any
    /// other request it is then unknown whether it was carried out.
    pub(crate) fn settle(&mut self, found: Reply, is_read: bool) -> Result<Reply, Code> {
        let code = if is_read { Code::EventStoreBackpressure } else { Code::RaftTimeout };
        if self.count(found.bytes()) { Ok(found) } else { Err(code) }
    }

    /// The same for any answer; `false` if too many bytes wait already.
    pub(crate) fn count(&mut self, bytes: usize) -> bool {
        assert!(self.bytes == 0, "an answer is found once");
        let mut debts = self.quota.0.borrow_mut();
        let debt = debts.get_mut(&self.to).expect("it is owed until this is dropped");
        // A single answer is sent whatever its size: it fits a frame.
        if 0 < debt.bytes && CLIENT_ANSWER_BYTES < debt.bytes + bytes {
            return false;
        }
        debt.bytes += bytes;
        self.bytes = bytes;
        true
    }
}

impl Drop for OwedReply {
    fn drop(&mut self) {
        let mut debts = self.quota.0.borrow_mut();
        let debt = debts.get_mut(&self.to).expect("it is owed until this is dropped");
        debt.answers -= 1;
        debt.bytes -= self.bytes;
        if debt.answers == 0 {
            assert!(debt.bytes == 0, "bytes belong to answers");
            debts.remove(&self.to);
        }
    }
}
