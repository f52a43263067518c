//! Charges the steps of a client's read to its core's budget for responses.

use std::cell::RefCell;
use std::rc::Rc;

use http::Link;
use http::link::Hold;
use model::api::Reply;
use model::error::Refusal;
use model::request::ReplyMemory;

#[derive(Debug)]
pub(super) struct ReadMemory {
    /// The reply to the last step.
    reply: RefCell<Hold>,
    /// What the read keeps of earlier replies.
    kept: RefCell<Hold>,
}

impl ReadMemory {
    pub(super) fn new(link: &Rc<Link>) -> ReadMemory {
        ReadMemory { reply: Hold::new(link).into(), kept: Hold::new(link).into() }
    }

    pub(super) fn link(&self) -> Rc<Link> {
        Rc::clone(self.reply.borrow().link())
    }

    /// Releases the last reply, and returns what the next one may take.
    pub(super) fn begin_step(&self) -> Option<ReplyMemory> {
        let mut reply = self.reply.borrow_mut();
        reply.release_all();
        reply.link().reply_memory()
    }

    /// The reply, or a refusal if other replies have taken its memory meanwhile.
    pub(super) fn end_step(&self, reply: Reply) -> Reply {
        if matches!(&reply, Reply::Refused(refusal) if **refusal == ReplyMemory::refusal()) {
            self.link().count_refusal();
        }
        match self.hold_reply(reply.bytes()) {
            Ok(()) => reply,
            Err(refusal) => refusal.into(),
        }
    }

    pub(super) fn hold_reply(&self, bytes: usize) -> Result<(), Refusal> {
        self.reply.borrow_mut().try_add(bytes as u64)
    }

    pub(super) fn keep(&self, bytes: usize) -> Result<(), Refusal> {
        let mut kept = self.kept.borrow_mut();
        kept.release_all();
        kept.try_add(bytes as u64)
    }

    pub(super) fn keep_reply(&self, kept_bytes_max: usize) {
        let (mut reply, mut kept) = (self.reply.borrow_mut(), self.kept.borrow_mut());
        if kept.bytes() < kept_bytes_max as u64 {
            let bytes = reply.bytes();
            reply.release_all();
            kept.add(bytes);
        }
    }
}
