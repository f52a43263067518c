//! The check of a reply's kind.

use crate::api::{Reply, UnarchivedRow};
use crate::call::{Events, FromReply, Receipts};
use crate::context::{ContextReply, Record};
use crate::error::{Code, Refusal};
use crate::ids::Seq;

fn code<R: FromReply>(reply: Reply) -> Option<Code> {
    reply.into_result::<R>().err().map(|refusal| refusal.code)
}

#[test]
fn a_reply_of_another_kind_is_an_internal_error() {
    let events = || Reply::Events { events: Vec::new(), last_seq: Seq(3) };
    let compacted = || Reply::Context(Box::new(ContextReply::Compacted(7)));
    assert_eq!(events().into_result::<Events>().unwrap().last_seq, Seq(3));
    assert_eq!(compacted().into_result::<u64>(), Ok(7));
    let codes = [
        code::<Receipts>(events()),
        code::<Record>(compacted()),
        code::<Receipts>(Reply::AppendedButStop(Vec::new())),
        code::<UnarchivedRow>(Reply::Unarchived(Box::default())),
    ];
    assert_eq!(codes, [Some(Code::InternalError); 4]);
}

#[test]
fn a_refusal_keeps_its_details() {
    let refusal = Refusal::expected_version(1, 2);
    assert_eq!(Reply::from(refusal.clone()).into_result::<u64>(), Err(refusal));
    assert_eq!(code::<Events>(Reply::NotLeader { leader: None }), Some(Code::RaftUnavailable));
}
