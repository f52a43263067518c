//! Appends and changes whose answers were lost with their leader.

use model::api::{Reply, SentAppend};
use model::command::{Append, AppendBatch, BatchEvent, Command, Dedupe};
use model::context::{
    Action, Appended, Change, ContextReply, Kind, Message, NumberedChange, PartTypes, Put,
};
use model::error::Code;
use model::ids::Seq;
use model::request::Query;

use crate::tests::cluster::Net;
use crate::tests::world::{append, create, id};

fn ask(append: &Append) -> Query {
    let (session, dedupe) = (append.session.clone(), append.dedupe.clone());
    Query::AppendOutcome(Box::new(SentAppend { session, dedupe, fingerprint: append.fingerprint }))
}

#[test]
fn the_next_leader_knows_what_became_of_an_append() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(2_000);
    net.call(&create("s"));
    let first = Append { fingerprint: [1; 16], ..append("s", None, "same") };
    let second = Append { fingerprint: [2; 16], ..first.clone() };
    let third = Append { expected_seq: Some(2), ..append("s", Some(("p", 7)), "third") };
    for sent in [&first, &second, &third] {
        assert!(matches!(net.call(&Command::Append(sent.clone())), Reply::Appended(_)));
    }
    let leader = net.leaders()[&0];
    net.kill(leader);
    net.pass(2_000);
    for (sent, seq) in [(&first, 1), (&second, 2), (&third, 3)] {
        let Reply::Appended(found) = net.call(&ask(sent)) else { panic!("it is there") };
        assert_eq!((found.seq.0, found.deduped), (seq, false));
    }
    let lost = Append { fingerprint: [4; 16], ..first };
    let reply = net.call(&ask(&lost));
    assert!(matches!(reply, Reply::Refused(refusal) if refusal.code == Code::RaftTimeout));
}

#[test]
fn the_next_leader_knows_what_became_of_a_batch() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(2_000);
    net.call(&create("s"));
    let event = |producer: Option<(&'static str, u64)>| {
        let Append { fragment, dedupe, fingerprint, .. } = append("s", producer, "one of two");
        BatchEvent { fragment, dedupe, fingerprint }
    };
    let batch = |producers: [Option<(&'static str, u64)>; 2], number| AppendBatch {
        session: id("s"),
        events: producers.map(event).into(),
        expected_seq: None,
        fingerprint: [number; 16],
        at: 0,
    };
    let sent = [
        batch([Some(("p", 1)), None], 1),
        batch([None, Some(("p", 2))], 2),
        batch([None, None], 3),
    ];
    for batch in &sent {
        let reply = net.call(&Command::AppendBatch(Box::new(batch.clone())));
        assert!(matches!(reply, Reply::AppendedBatch(_)), "{reply:?}");
    }
    let leader = net.leaders()[&0];
    net.kill(leader);
    net.pass(2_000);
    for (batch, first) in sent.iter().zip([1, 3, 5]) {
        let dedupe = batch.events[1].dedupe.clone();
        let sent = SentAppend { session: id("s"), dedupe, fingerprint: batch.fingerprint };
        let Reply::Appended(found) = net.call(&Query::AppendOutcome(Box::new(sent))) else {
            panic!("it is there")
        };
        assert_eq!(found.seq, Seq(first));
    }
}

#[test]
fn the_next_leader_knows_what_became_of_a_message() {
    let mut net = Net::new(1, 1 << 30);
    net.pass(2_000);
    let put = Action::Put(Put { config: None, metadata: "{}".into(), tombstoned: false });
    let message = Action::Append(Message {
        payload: r#""role":"user""#.into(),
        metadata: "{}".into(),
        tokens: 1,
        part_types: PartTypes::Text,
        expected_version: None,
    });
    for (number, action) in [(1, put), (2, message.clone()), (3, message)] {
        let change = Change { kind: Kind::Conversation, session: id("talk"), at: 0, action };
        let change = NumberedChange { number: [number; 16], change };
        let reply = net.call(&Command::NumberedContext(Box::new(change)));
        assert!(matches!(reply, Reply::Context(_)), "{reply:?}");
    }
    let leader = net.leaders()[&0];
    net.kill(leader);
    net.pass(2_000);
    let mut ask = |number| {
        let sent =
            SentAppend { session: id("talk"), dedupe: Dedupe::Nothing, fingerprint: [number; 16] };
        net.call(&Query::AppendOutcome(Box::new(sent)))
    };
    assert!(matches!(ask(1), Reply::Context(answer) if matches!(*answer, ContextReply::Record(_))));
    for (number, seq) in [(2, 1), (3, 2)] {
        let appended = Appended { seq: Seq(seq), version: seq };
        assert_eq!(ask(number), Reply::Context(Box::new(ContextReply::Appended(appended))));
    }
    assert!(matches!(ask(4), Reply::Refused(refusal) if refusal.code == Code::RaftTimeout));
}
