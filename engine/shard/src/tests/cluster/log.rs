//! The log of a member that is cut off or deposed.

use histories::dice::noise;
use model::command::Command;
use model::ids::GroupId;
use model::limits::{BLOCK_BYTES, SEGMENTS_MAX};
use raft::{Body, Content, EntryId, Index, Message, NodeId, Term};

use crate::cluster::peer::PeerMessage;
use crate::effect::Input;
use crate::tests::cluster::{Net, founders};
use crate::tests::world::{SEGMENT_BYTES, append, create};

const GROUP: GroupId = GroupId(0);

fn with_session() -> Net {
    let mut net = Net::new(1, 1 << 20);
    net.pass(1_500);
    net.call(&create("s"));
    net
}

/// Has a node vote for another one in the next term.
fn request_vote(net: &mut Net, to: NodeId) {
    let from = founders().into_iter().find(|id| *id != to).unwrap();
    let term = net.shard(to).status(GROUP).term;
    let body = Body::VoteRequest { last: EntryId { term, index: Index(1_000) }, transferred: true };
    let message = Message { from, to, term: Term(term.0 + 1), body };
    net.give(to, Input::Peer { from, message: PeerMessage::Raft { group: GROUP, message } });
    net.settle();
    assert!(term < net.shard(to).status(GROUP).term);
}

#[test]
fn a_log_full_of_votes_accepts_more_and_shrinks_despite_an_uncommitted_entry() {
    let segments_max = SEGMENTS_MAX as u64;
    for has_entry in [false, true] {
        let mut net = with_session();
        let own = net.leaders()[&0];
        net.cut.insert(own);
        if has_entry {
            assert_eq!(net.ask(own, Command::Append(append("s", None, "uncommitted"))), None);
        }
        net.disk(own).full_for_files = true;
        for _ in 0..(segments_max + 2) * SEGMENT_BYTES / BLOCK_BYTES as u64 {
            request_vote(&mut net, own);
        }
        assert!(segments_max < net.gauges(own).log_segments);
        net.disk(own).full_for_files = false;
        net.pass(5_000);
        assert!(net.gauges(own).log_segments < segments_max, "{has_entry}");
        let before = net.shard(own).status(GROUP);
        assert_eq!(before.committed < before.last, has_entry);
        net.kill(own);
        net.restart(own);
        let after = net.shard(own).status(GROUP);
        assert_eq!((after.term, after.last), (before.term, before.last));
    }
}

#[test]
fn an_append_that_waits_for_the_disk_is_sent_only_in_its_term() {
    for is_deposed in [false, true] {
        let mut net = with_session();
        net.kill(net.follower());
        (0..20).for_each(|number| _ = net.append("s", &noise(number, 3_600)));
        founders().into_iter().for_each(|own| net.kill(own));
        for own in founders() {
            // With so little memory, a start leaves most entries on the disk.
            net.nodes.get_mut(&own).unwrap().options.hot_bytes_max = 32 * 1024;
            net.disk(own).hold_reads = true;
            net.restart(own);
        }
        net.pass(2_000);
        let leader = net.leaders()[&0];
        net.holds = |message| {
            let PeerMessage::Raft { message, .. } = message else { return false };
            let Body::Append { entries, .. } = &message.body else { return false };
            entries.iter().any(|entry| matches!(entry.content, Content::Command(_)))
        };
        if is_deposed {
            request_vote(&mut net, leader);
        }
        net.disk(leader).hold_reads = false;
        net.disk(leader).release();
        net.settle();
        assert_eq!(net.held.is_empty(), is_deposed);
    }
}

#[test]
fn a_follower_that_diverges_before_the_leaders_oldest_entry_gets_a_snapshot() {
    let mut net = with_session();
    let deposed = net.leaders()[&0];
    net.cut.insert(deposed);
    for _ in 0..50 {
        assert_eq!(net.ask(deposed, Command::Append(append("s", None, "uncommitted"))), None);
    }
    net.pass(2_000);
    (0..40).for_each(|number| _ = net.append("s", &noise(number, 3_600)));
    net.cut.clear();
    net.pass(3_000);
    assert_eq!(net.shard(deposed).facts().snapshots_installed, 1);
    assert_eq!(net.events(deposed, "s").len(), 40);
}

#[test]
fn a_restarted_follower_keeps_its_reserve_until_a_leader_commits_its_log() {
    let mut net = with_session();
    (0..20).for_each(|number| _ = net.append("s", &noise(number, 3_600)));
    net.pass(500);
    let follower = net.follower();
    assert!(SEGMENT_BYTES < net.disk(follower).reserved);
    net.kill(follower);
    net.cut.insert(follower);
    net.restart(follower);
    net.pass(2_000);
    assert!(SEGMENT_BYTES < net.disk(follower).reserved);

    net.cut.clear();
    net.pass(5_000);
    net.nodes.get_mut(&follower).unwrap().shard.as_mut().unwrap().flush_now();
    net.pass(500);
    assert!(net.disk(follower).reserved < SEGMENT_BYTES);
}
