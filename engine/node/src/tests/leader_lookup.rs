//! A node of a cluster of three sends a request to a silent node. The test plays the two others.

use std::time::Duration;

use model::api::{Appended, GroupRow, List, Reply};
use model::cluster::MemberId;
use model::command::{Append, AppendBatch, BatchEvent, Command, Dedupe, Producer};
use model::context::{Action, Change, ContextReply, Kind};
use model::error::{Code, Refusal};
use model::ids::{Seq, SessionId};
use model::limits::{ANSWER_SECONDS, FORWARD_SECONDS};
use model::request::{AttemptState, LeaderTerm, Query, Request, What};
use runtime::rt;
use shard::NodeId;
use shard::cluster::Cluster;
use shard::effect::{Ticket, ToShard};
use shard::timing::Timing;

use super::TempDir;
use super::forward::{OTHER, OWN, TIMEOUT, replied, serve};
use super::node::{append, create, settings};
use crate::routing::forward::{ClientMessage, ClientQueue};
use crate::routing::gateway::{Gateway, timeout_for};
use crate::settings::Settings;

/// The third node, which the test plays too.
const THIRD: MemberId = MemberId(3 << 32 | 1);

fn one_of_three(temp: &TempDir) -> Settings {
    let all = [OWN, OTHER, THIRD];
    let cluster = Cluster {
        own: NodeId(OWN.0),
        founders: all.iter().map(|member| NodeId(member.0)).collect(),
        founding_factor: 3,
        write: all.iter().map(|member| member.tag().into()).collect(),
        factor: 3,
        timing: Timing::default(),
        is_copy: false,
    };
    Settings { cluster, ..settings(temp.path(), 1, Some(1)) }
}

/// Runs such a node until `work` is done. `work` gets its gateway and its connections to the node
/// that it asks first and to the third one.
fn between<F: Future<Output = ()> + 'static>(
    work: impl Fn(Gateway, Peer, Peer) -> F + Send + Sync + 'static,
) {
    let temp = TempDir::new();
    serve(&one_of_three(&temp), move |gateway: Gateway| {
        let peer = |member| Peer { member, connection: gateway.clients().open(member) };
        let (other, third) = (peer(OTHER), peer(THIRD));
        let group = gateway.hub().placement.founding_group("s");
        let order = gateway.hub().replicas(group);
        let place = |of: MemberId| order.iter().position(|name| *name == of.tag());
        let swaps = place(THIRD) < place(OTHER);
        let (first, last) = if swaps { (third, other) } else { (other, third) };
        work(gateway, first, last)
    });
}

/// A node that the test plays.
struct Peer {
    member: MemberId,
    connection: ClientQueue,
}

impl Peer {
    /// The next request it gets.
    async fn asked(&self) -> (Ticket, Request) {
        let asked = rt::timeout(TIMEOUT, self.connection.waiting()).await;
        asked.expect("it is asked something");
        let mut batch = Vec::new();
        self.connection.take(1, &mut batch);
        match batch.pop() {
            Some(ClientMessage::ToShard(ToShard::Request { ticket, request })) => (ticket, request),
            other => panic!("{other:?}"),
        }
    }

    fn say(&self, gateway: &Gateway, ticket: Ticket, reply: Reply) {
        gateway.receive_client(self.member, replied(ticket, reply));
    }

    /// Answers a lookup: `leader` leads the group.
    async fn claim(&self, gateway: &Gateway, leader: MemberId) {
        let (ticket, request) = self.asked().await;
        let What::See(Query::Groups(page)) = request.what else { panic!("{request:?}") };
        let row = GroupRow {
            group: page.first,
            leader,
            term: 7,
            last: 1,
            voters: vec![OWN, OTHER, THIRD],
            outgoing: Vec::new(),
            learners: Vec::new(),
            matched: Vec::new(),
        };
        let rows = if leader == self.member { vec![row] } else { Vec::new() };
        self.say(gateway, ticket, Reply::Groups(rows));
    }
}

/// An append that a session would recognize.
pub(super) fn recognized() -> Command {
    let What::Do(Command::Append(append)) = append("s", 1).what else { panic!("an append") };
    let dedupe = Dedupe::Producer(Producer { id: "p".into(), seq: 1 });
    Command::Append(Append { dedupe, ..append })
}

fn appended() -> Reply {
    let (seq, archived_seq) = (Seq(1), Seq(0));
    Reply::Appended(Appended { seq, last_seq: seq, deduped: true, archived_seq })
}

#[test]
fn a_recognizable_append_goes_to_the_next_leader() {
    between(|gateway, silent, next| async move {
        let serve = async {
            let asked = silent.asked().await;
            // At the first lookup there is no new leader, at the next one there is.
            next.claim(&gateway, silent.member).await;
            next.claim(&gateway, next.member).await;
            let again = next.asked().await;
            assert_eq!(Request { is_retry: true, ..asked.1 }, again.1);
            next.say(&gateway, again.0, appended());
            // The late answer is dropped.
            silent.say(&gateway, asked.0, Refusal::from(Code::RaftTimeout).into());
        };
        let (reply, ()) = futures_lite::future::zip(gateway.call(recognized()), serve).await;
        assert_eq!((reply, gateway.leader("s")), (appended(), Some(next.member.tag())));
    });
}

#[test]
fn a_command_goes_straight_to_the_followed_leader() {
    between(|gateway, _, leader| async move {
        let group = gateway.hub().placement.founding_group("s");
        let term = LeaderTerm { group, term: 1, committed: 0 };
        gateway.hub().followed.set(Some(leader.member.tag()), term);
        let serve = async {
            let (ticket, _) = leader.asked().await;
            leader.say(&gateway, ticket, appended());
        };
        let (reply, ()) = futures_lite::future::zip(gateway.call(append("s", 1)), serve).await;
        assert_eq!(reply, appended());
    });
}

#[test]
fn a_node_that_is_slow_to_answer_is_believed() {
    between(|gateway, slow, other| async move {
        let serve = async {
            let (ticket, _) = slow.asked().await;
            other.claim(&gateway, slow.member).await;
            slow.say(&gateway, ticket, appended());
        };
        let (reply, ()) = futures_lite::future::zip(gateway.call(recognized()), serve).await;
        assert_eq!(reply, appended());
    });
}

#[test]
fn a_refusal_by_the_heir_says_nothing_of_what_the_silent_node_did() {
    between(|gateway, silent, next| async move {
        let serve = async {
            silent.asked().await;
            next.claim(&gateway, next.member).await;
            let (ticket, _) = next.asked().await;
            next.say(&gateway, ticket, Refusal::producer_seq("p", 3, 1).into());
        };
        let (reply, ()) = futures_lite::future::zip(gateway.call(recognized()), serve).await;
        assert_eq!(reply, Refusal::from(Code::RaftTimeout).into());
    });
}

#[test]
fn what_a_deposed_leader_cannot_tell_is_asked_of_the_next_one() {
    between(|gateway, deposed, next| async move {
        let serve = async {
            let (ticket, _) = deposed.asked().await;
            deposed.say(&gateway, ticket, Refusal::from(Code::RaftTimeout).into());
            let (ticket, _) = next.asked().await;
            next.say(&gateway, ticket, appended());
        };
        let (reply, ()) = futures_lite::future::zip(gateway.call(recognized()), serve).await;
        assert_eq!(reply, appended());
    });
}

#[test]
fn where_nothing_else_can_be_done_a_node_has_as_long_as_the_client_waits() {
    assert_eq!(timeout_for(&create("s")), Duration::from_secs(ANSWER_SECONDS));
    assert_eq!(timeout_for(&recognized().into()), Duration::from_secs(ANSWER_SECONDS));
    assert_eq!(timeout_for(&append("s", 1)), Duration::from_secs(FORWARD_SECONDS));
}

#[test]
fn what_became_of_a_batch_and_of_a_message_is_asked_where_the_answer_was_lost() {
    between(|gateway, lost, _| async move {
        let group = gateway.hub().placement.founding_group("s");
        let term = LeaderTerm { group, term: 1, committed: 0 };
        gateway.hub().followed.set(Some(lost.member.tag()), term);
        let What::Do(Command::Append(Append { session, fragment, dedupe, fingerprint, .. })) =
            append("s", 1).what
        else {
            panic!("an append")
        };
        let event = BatchEvent { fragment, dedupe, fingerprint };
        let events = vec![event.clone(), event];
        let batch = AppendBatch { session, events, expected_seq: None, fingerprint, at: 0 };
        let (session, at) = (batch.session.clone(), 0);
        let change = Change { kind: Kind::Conversation, session, at, action: Action::Tombstone };
        let first =
            Appended { seq: Seq(5), last_seq: Seq(9), deduped: false, archived_seq: Seq(0) };
        // Events 7 to 9 came later, so the lost answer did not name them.
        let both = [5, 6].map(|seq| Appended { seq: Seq(seq), last_seq: Seq(6), ..first }).to_vec();
        let done = || Reply::Context(Box::new(ContextReply::Compacted(7)));
        let cases = [
            (
                Command::AppendBatch(Box::new(batch)),
                Reply::Appended(first),
                Reply::AppendedBatch(both),
            ),
            (Command::Context(Box::new(change)), done(), done()),
        ];
        for (request, found, answer) in cases {
            let serve = async {
                lost.asked().await;
                gateway.clients().lost(lost.member);
                let (ticket, request) = lost.asked().await;
                assert!(matches!(request.what, What::See(Query::Attempt(..))), "{request:?}");
                lost.say(&gateway, ticket, Reply::Attempt(AttemptState::Committed));
                let (ticket, request) = lost.asked().await;
                let outcome = matches!(request.what, What::See(Query::AppendOutcome(_)));
                assert!(outcome, "{request:?}");
                lost.say(&gateway, ticket, found);
            };
            let (reply, ()) = futures_lite::future::zip(gateway.call(request), serve).await;
            assert_eq!(reply, answer);
        }
    });
}

#[test]
fn a_list_asks_all_nodes_at_once_and_waits_for_none_that_leads_nothing() {
    between(|gateway, silent, next| async move {
        let page = |skipped| {
            let groups = gateway.all_ranges().skip(skipped).collect();
            Reply::Sessions { rows: Vec::new(), more: false, groups }
        };
        let serve = async {
            silent.asked().await;
            // The other node has won the last group when it is asked again.
            for skipped in [1, 0] {
                let (ticket, _) = next.asked().await;
                next.say(&gateway, ticket, page(skipped));
            }
        };
        let call = gateway.call(Query::List(List::default()));
        assert_eq!(futures_lite::future::zip(call, serve).await.0, page(0));
        let mut sent = Vec::new();
        silent.connection.take(usize::MAX, &mut sent);
        assert!(matches!(sent[..], [ClientMessage::ToShard(ToShard::Cancel { .. })]), "{sent:?}");
    });
}

#[test]
fn a_read_leaves_a_follower_only_once_that_is_silent() {
    between(|gateway, follower, leader| async move {
        let not_found = || Reply::from(Refusal::from(Code::SessionNotFound));
        let serve = async {
            let (_, read) = follower.asked().await;
            leader.claim(&gateway, leader.member).await;
            follower.claim(&gateway, leader.member).await;
            // The second probe gets no response.
            follower.asked().await;
            let (ticket, again) = leader.asked().await;
            assert_eq!(again.what, read.what);
            leader.say(&gateway, ticket, not_found());
        };
        let call = gateway.call(Query::Session(SessionId::new("s").unwrap()));
        assert_eq!(futures_lite::future::zip(call, serve).await.0, not_found());
    });
}
