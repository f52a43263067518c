//! A follower with a full disk carries out deletions and marks that its log cannot take.

use histories::dice::noise;
use histories::stored_text;
use model::api::Reply;
use model::archived::{MarkPacked, PackedMark, Point};
use model::cluster::NameTag;
use model::command::{Command, Create};
use model::ids::{ArchiveId, Duration, GroupId, Seq};
use model::limits::CLEANUP_INTERVAL;
use raft::{Body, Content, Entry, EntryId, Message, NodeId};

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::effect::{EvictionOrder, Input};
use crate::shard::{GroupSlot, Shard};
use crate::tests::cluster::operators::targets;
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::state::ending::delete;
use crate::tests::state::forks::fork_of;
use crate::tests::world::{FakeDisk, SEGMENT_BYTES, blank, create, creation, id};

const EVENT_BYTES: usize = 2_000;

fn give_complete_targets(net: &mut Net) {
    let write = (1..=3).map(|name| NameTag(name).into()).collect();
    let (number, seq, complete) = (2, 2, true);
    let targets = OperatorTargets { number, seq, complete, write, ..Default::default() };
    for own in net.alive().collect::<Vec<_>>() {
        net.give(own, Input::Targets(targets.clone()));
    }
}

/// A cluster with a full follower that is too far behind to get another entry.
fn with_full_follower() -> (Net, NodeId) {
    let mut net = Net::new(1, 1 << 20);
    net.pass(2_000);
    give_complete_targets(&mut net);
    for name in ["deleted", "kept", "busy"] {
        net.call(&create(name));
        net.append(name, &format!("<of {name}>{}", noise(0, 3 * EVENT_BYTES)));
    }
    let full = leave_full_follower_behind(&mut net);
    (net, full)
}

fn leave_full_follower_behind(net: &mut Net) -> NodeId {
    net.nodes.values_mut().filter_map(|node| node.shard.as_mut()).for_each(Shard::flush_now);
    net.pass(500);
    let full = net.follower();
    net.disk(full).full = true;
    for number in 0..6 * SEGMENT_BYTES / EVENT_BYTES as u64 {
        net.append("busy", &noise(number, EVENT_BYTES));
    }
    full
}

fn has_text(net: &Net, at: NodeId, text: &str) -> bool {
    net.nodes[&at].disk.files.values().any(|bytes| stored_text::find(bytes, text).is_some())
}

/// Deletes an id, uses it again, and waits until the full follower has erased its first life.
fn delete_and_reuse(net: &mut Net, full: NodeId) {
    assert!(has_text(net, full, "<of deleted>"));
    net.call(&delete("deleted"));
    net.call(&create("deleted"));
    net.append("deleted", "<second life>");
    net.pass(12_000);
    assert!(!has_text(net, full, "<of deleted>") && has_text(net, full, "<of kept>"));
}

fn check_that_it_catches_up(net: &mut Net, full: NodeId) {
    net.pass(20_000);
    assert!(net.shard(full).is_ready());
    let leader = net.leaders()[&0];
    for name in ["deleted", "kept", "busy"] {
        assert_eq!(net.events(full, name), net.events(leader, name), "{name}");
    }
    assert_eq!(net.events(full, "deleted").len(), 1);
}

#[test]
fn a_full_follower_erases_a_deleted_session_and_then_takes_a_snapshot() {
    let (mut net, full) = with_full_follower();
    delete_and_reuse(&mut net, full);
    net.disk(full).full = false;
    check_that_it_catches_up(&mut net, full);
    assert!(0 < net.shard(full).facts().snapshots_installed);
}

const TREE: [&str; 4] = ["chat", "fork", "leaf", "sibling"];

/// `fork` and `sibling` are forks of `chat`, and `leaf` is one of `fork`. Each stores one event.
/// The follower has applied the deletions of `deleted`, and so has their keepers.
fn with_forks_at_full_follower(deleted: &[&str]) -> (Net, NodeId) {
    let mut net = Net::new(1, 1 << 20);
    net.pass(2_000);
    give_complete_targets(&mut net);
    net.call(&create("busy"));
    let chat = net.call(&create("chat"));
    let write = |net: &mut Net, name| {
        net.append(name, &format!("<of {name}>{}", noise(0, 3 * EVENT_BYTES)));
    };
    write(&mut net, "chat");
    let fork = net.call(&fork_of(chat.clone(), "fork", 1));
    write(&mut net, "fork");
    net.call(&fork_of(fork, "leaf", 2));
    write(&mut net, "leaf");
    net.call(&fork_of(chat, "sibling", 1));
    write(&mut net, "sibling");
    for name in deleted {
        net.call(&delete(name));
        net.pass(1_000);
    }
    let full = leave_full_follower_behind(&mut net);
    (net, full)
}

/// Completes each deletion before the next, and gives the follower time to erase.
fn delete_in_order(net: &mut Net, names: &[&str]) {
    for name in names {
        net.call(&delete(name));
        net.pass(12_000);
    }
}

/// The sessions of the tree whose event is on a node's disk.
fn stored(net: &Net, at: NodeId) -> Vec<&'static str> {
    TREE.into_iter().filter(|name| has_text(net, at, &format!("<of {name}>"))).collect()
}

#[test]
fn a_full_follower_erases_a_deleted_base_with_its_last_fork() {
    let (mut net, full) = with_forks_at_full_follower(&[]);
    let steps: [(_, &[_]); 4] =
        [("chat", &TREE), ("fork", &TREE), ("leaf", &["chat", "sibling"]), ("sibling", &[])];
    for (name, left) in steps {
        delete_in_order(&mut net, &[name]);
        assert_eq!(stored(&net, full), left, "after the deletion of {name}");
    }
    net.disk(full).full = false;
    net.pass(20_000);
    let digest = |at| net.shard(at).digest(GroupId(0), &net.nodes[&at].disk).unwrap();
    assert_eq!(digest(full), digest(net.leaders()[&0]));
}

#[test]
fn a_full_follower_keeps_a_living_base_of_deleted_forks() {
    let (mut net, full) = with_forks_at_full_follower(&[]);
    delete_in_order(&mut net, &TREE[1..]);
    assert_eq!(stored(&net, full), ["chat"]);
    assert!(net.shard(full).machine.sessions.find("chat").is_some());
}

#[test]
fn a_full_follower_erases_keepers_with_their_last_fork() {
    let (mut net, full) = with_forks_at_full_follower(&["chat", "fork"]);
    delete_in_order(&mut net, &["sibling"]);
    assert_eq!(stored(&net, full), ["chat", "fork", "leaf"]);
    delete_in_order(&mut net, &["leaf"]);
    assert_eq!(stored(&net, full), [""; 0]);
}

#[test]
fn a_full_follower_finds_a_deleted_base_in_its_tables_after_a_restart() {
    let (mut net, full) = with_forks_at_full_follower(&[]);
    delete_in_order(&mut net, &["chat"]);
    restart_behind_the_log(&mut net, full);
    net.disk(full).full_for_files = true;
    assert!(net.shard(full).machine.sessions.resident("chat").is_none());
    delete_in_order(&mut net, &TREE[1..]);
    assert_eq!(stored(&net, full), [""; 0]);
}

#[test]
fn a_late_list_of_deletions_leaves_no_deleted_base_behind() {
    let (mut net, full) = with_forks_at_full_follower(&[]);
    delete_in_order(&mut net, &["chat"]);
    net.holds =
        |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::Deletions { .. }, .. });
    delete_in_order(&mut net, &TREE[1..]);
    let (from, _, message) = net.held.pop().unwrap();
    // The follower forgets how far it has come, and the late list skips the base.
    net.cut.insert(full);
    net.pass(5_000);
    net.cut.clear();
    net.pass(8_000);
    net.give(full, Input::Peer { from, message });
    net.holds = |_| false;
    net.pass(12_000);
    assert_eq!(stored(&net, full), [""; 0]);
}

#[test]
fn a_follower_with_a_full_log_collects_few_entries_that_would_take_the_freed_room() {
    check_that_few_entries_wait(true);
}

#[test]
fn a_follower_with_a_full_log_collects_few_entries_while_it_does_not_hear_the_other_voter() {
    check_that_few_entries_wait(false);
}

fn check_that_few_entries_wait(hears_other: bool) {
    let mut net = Net::new(1, 1 << 20);
    net.pass(15_000);
    give_complete_targets(&mut net);
    net.call(&create("busy"));
    let (leader, full) = (net.leaders()[&0], net.follower());
    let other = founders().into_iter().find(|it| ![leader, full].contains(it)).unwrap();
    if !hears_other {
        net.broken.insert((other, full));
        net.pass(1_500);
    }
    assert_eq!(net.shard(full).is_alive(other, GroupSlot(0)), hears_other);
    net.disk(full).full_for_reserve = true;
    net.disk(full).log_writes_refused = u64::MAX;
    for number in 0..30 {
        net.append("busy", &noise(number, EVENT_BYTES));
    }
    let status = net.shard(full).status(GroupId(0));
    assert_eq!(status.leader, Some(leader), "{status:?}");
    let waiting = (status.last.0 - status.durable.0) * EVENT_BYTES as u64;
    let step = net.shard(full).files.space.reserve().room_to_rewrite();
    // It needs no entry after the refused one while the others have a quorum.
    let expected = if hears_other { 1..step / 2 } else { step / 2..2 * step };
    assert!(expected.contains(&waiting), "{waiting} bytes wait");

    net.disk(full).full_for_reserve = false;
    net.disk(full).log_writes_refused = 0;
    net.broken.clear();
    net.pass(20_000);
    assert_eq!(net.events(full, "busy").len(), 30);
}

/// A follower that restarts with a sparse log and a short reserve, and has missed one entry. It
/// does not hear the other follower yet, which is returned last.
fn with_sparse_follower() -> (Net, NodeId, NodeId) {
    let mut net = Net::new(1, 1 << 20);
    net.pass(15_000);
    give_complete_targets(&mut net);
    net.call(&create("busy"));
    net.append("busy", "stored");
    net.pass(500);
    let (leader, full) = (net.leaders()[&0], net.follower());
    let other = founders().into_iter().find(|it| ![leader, full].contains(it)).unwrap();
    net.kill(full);
    net.append("busy", "missed");
    let disk = net.disk(full);
    (disk.is_next_sparse, disk.full_for_segments) = (true, true);
    (disk.full_for_reserve, disk.reserved) = (true, 0);
    net.broken.insert((other, full));
    net.restart(full);
    give_complete_targets(&mut net);
    (net, full, other)
}

#[test]
fn a_follower_with_a_sparse_log_takes_entries_only_once_its_group_needs_it() {
    let (mut net, full, other) = with_sparse_follower();
    let last = |net: &Net, at| net.shard(at).status(GroupId(0)).last;
    let is_behind = |net: &Net| last(net, full) < last(net, net.leaders()[&0]);
    net.pass(1_000);
    assert!(is_behind(&net), "the other voter may be about to connect");
    net.broken.clear();
    net.pass(5_000);
    assert!(is_behind(&net), "the other voters have a quorum");
    net.kill(other);
    net.pass(1_000);
    assert!(!is_behind(&net));
}

#[test]
fn a_follower_that_declines_entries_applies_those_that_it_has() {
    let (mut net, full, _) = with_sparse_follower();
    let status = net.shard(full).status(GroupId(0));
    assert!(status.committed < status.last, "a start does not know the commit index");
    net.broken.clear();
    net.pass(5_000);
    let status = net.shard(full).status(GroupId(0));
    assert!(status.last < net.shard(net.leaders()[&0]).status(GroupId(0)).last);
    assert_eq!(status.applied, status.last);
}

#[test]
fn declined_entries_commit_nothing_beyond_the_leaders_commit_index() {
    let (mut net, full, _) = with_sparse_follower();
    net.cut.insert(full);
    net.pass(100);
    let (from, status) = (net.leaders()[&0], net.shard(full).status(GroupId(0)));
    let (term, previous) = (status.term, EntryId { term: status.term, index: status.last });
    let entry = Entry { term, index: status.last.next(), content: Content::NoOp };
    let mut committed_after = |entries, committed| {
        let body = Body::Append { previous, entries, committed, round: 0 };
        let message = Message { from, to: full, term, body };
        let message = PeerMessage::Raft { group: GroupId(0), message };
        net.give(full, Input::Peer { from, message });
        net.shard(full).status(GroupId(0)).committed
    };
    assert_eq!(committed_after(Vec::new(), status.committed), status.committed);
    assert_eq!(committed_after(vec![entry.clone()], status.committed), status.committed);
    assert_eq!(committed_after(vec![entry], status.last.next()), status.last);
}

#[test]
fn after_an_early_deletion_the_entries_of_other_groups_wait_for_the_checkpoint() {
    check_that_other_groups_wait(true);
}

#[test]
fn the_entries_of_other_groups_wait_also_with_a_whole_reserve_if_the_log_is_sparse() {
    check_that_other_groups_wait(false);
}

fn check_that_other_groups_wait(is_reserve_short: bool) {
    let mut net = Net::new(2, 1 << 20);
    net.pass(15_000);
    give_complete_targets(&mut net);
    let leaders = net.leaders();
    let full = founders().into_iter().find(|own| !leaders.values().any(|it| it == own)).unwrap();
    let [deleted, other] = [0, 1].map(|group| {
        let placement = net.shard(full).options.placement;
        let mut names = (0..).map(|number| format!("chat-{number}"));
        names.find(|name| placement.founding_group(name) == GroupId(group)).unwrap()
    });
    net.call(&create(&deleted));
    net.call(&create(&other));
    net.disk(full).full = true;
    for number in 0..6 * SEGMENT_BYTES / EVENT_BYTES as u64 {
        net.append(&deleted, &noise(number, EVENT_BYTES));
    }
    net.call(&delete(&deleted));
    net.pass(12_000);
    assert!(net.shard(full).groups[GroupSlot(0)].replica.has_early_changes());

    let disk = net.disk(full);
    (disk.full, disk.full_for_files) = (false, true);
    (disk.full_for_reserve, disk.reserved) = (is_reserve_short, 0);
    (disk.is_next_sparse, disk.full_for_segments) = (!is_reserve_short, !is_reserve_short);
    net.pass(3_000);
    assert_eq!(net.shard(full).files.space.reserve().is_short(), is_reserve_short);
    let status = net.shard(full).status(GroupId(0));
    assert_eq!(status.durable, status.last, "the log has room again");
    let last = |net: &Net| net.shard(full).status(GroupId(1)).last;
    let before = last(&net);
    net.append(&other, "text");
    net.pass(1_000);
    assert_eq!(last(&net), before);

    let disk = net.disk(full);
    (disk.full_for_files, disk.full_for_segments) = (false, false);
    net.pass(5_000);
    assert!(before < last(&net));
}

#[test]
fn a_follower_that_restarts_before_a_checkpoint_catches_up() {
    let (mut net, full) = with_full_follower();
    delete_and_reuse(&mut net, full);
    net.kill(full);
    net.disk(full).full = false;
    net.restart(full);
    give_complete_targets(&mut net);
    check_that_it_catches_up(&mut net, full);
}

#[test]
fn no_entry_follows_an_early_deletion_after_a_restart() {
    let (mut net, full) = with_full_follower();
    delete_and_reuse(&mut net, full);
    net.holds = |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::Offer { .. }, .. });
    net.disk(full).full = false;
    net.pass(3_000);
    let applied = |net: &Net| net.shard(full).groups[GroupSlot(0)].applied();
    let before = applied(&net);
    net.kill(full);
    net.restart(full);
    give_complete_targets(&mut net);
    net.pass(3_000);
    assert!(
        net.shard(full).groups[GroupSlot(0)].replica.has_early_changes() && applied(&net) == before
    );
    net.holds = |_| false;
    check_that_it_catches_up(&mut net, full);
}

#[test]
fn a_follower_that_has_deleted_early_is_no_leader_and_still_counts_for_a_quorum() {
    let (mut net, full) = with_full_follower();
    delete_and_reuse(&mut net, full);
    let others: Vec<_> = founders().into_iter().filter(|own| *own != full).collect();
    others.iter().for_each(|own| net.kill(*own));
    net.disk(full).full = false;
    net.pass(3_000);
    net.restart(others[0]);
    give_complete_targets(&mut net);
    check_that_it_catches_up(&mut net, full);
}

#[test]
fn a_follower_with_early_changes_learns_of_its_removal() {
    let (mut net, full) = with_full_follower();
    delete_and_reuse(&mut net, full);
    net.add(options(node(4, 1), 1, 1 << 20), FakeDisk::default());
    let others: Vec<u32> = (1..=4).filter(|name| node(*name, 1) != full).collect();
    net.tell_all(&targets(3, &others));
    net.pass(20_000);
    assert!(!net.shard(node(4, 1)).groups[GroupSlot(0)].node.membership().is_member(full));
    net.disk(full).full = false;
    net.pass(3 * CLEANUP_INTERVAL.as_millis());
    assert_eq!(net.shard(full).dropped().count(), 1);
}

#[test]
fn a_full_follower_takes_only_the_marks_of_the_lives_and_events_that_it_has() {
    let (mut net, full) = with_full_follower();
    let archive = ArchiveId(7);
    net.holds =
        |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::Deletions { .. }, .. });
    net.call(&delete("deleted"));
    net.call(&create("deleted"));
    net.append("deleted", "<second life>");
    net.append("kept", "an event that the follower lacks");
    let session = |net: &Net, at, name: &str| {
        let sessions = &net.shard(at).machine.sessions;
        let session = sessions.get(sessions.find(name).unwrap());
        (session.life, session.evictable(archive, true))
    };
    let marks = [("deleted", 1), ("kept", 2)].map(|(name, seq)| PackedMark {
        session: id(name),
        life: session(&net, net.leaders()[&0], name).0,
        point: Point { seq: Seq(seq), digest: 1 },
        is_stored: true,
    });
    net.call(&Command::MarkPacked(Box::new(MarkPacked { archive, marks: marks.into() })));
    net.give(full, Input::Evict(EvictionOrder { archive, bytes: 1, has_tails: true }));
    net.pass(8_000);
    let evictable = ["deleted", "kept", "busy"].map(|name| session(&net, full, name).1);
    assert_eq!(evictable, [Seq(0), Seq(1), Seq(0)]);
    net.disk(full).full = false;
    check_that_it_catches_up(&mut net, full);
    let digest = |at| net.shard(at).digest(GroupId(0), &net.nodes[&at].disk).unwrap();
    assert_eq!(digest(full), digest(net.leaders()[&0]));
}

/// A cluster with a follower that has its whole reserve, but no room for its snapshot.
fn with_follower_without_snapshot_room() -> (Net, NodeId) {
    let (mut net, full) = with_full_follower();
    restart_behind_the_log(&mut net, full);
    net.disk(full).full_for_files = true;
    net.pass(3_000);
    (net, full)
}

/// The follower then has its whole reserve, and is about to be offered a snapshot.
fn restart_behind_the_log(net: &mut Net, full: NodeId) {
    net.holds = |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::Offer { .. }, .. });
    net.kill(full);
    net.pass(12_000);
    // This erasure ends the leader's log, since the follower has been down for over a pause.
    for shard in net.nodes.values_mut().filter_map(|node| node.shard.as_mut()) {
        shard.options.erase_pause = Duration::from_secs(10);
    }
    net.call(&create("brief"));
    net.call(&delete("brief"));
    net.pass(12_000);
    net.disk(full).full = false;
    net.restart(full);
    give_complete_targets(net);
    net.pass(3_000);
    assert!(!net.shard(full).no_space() && !net.shard(full).is_ready());
    net.holds = |_| false;
}

#[test]
fn a_follower_without_room_for_a_snapshot_reports_that_and_frees_room() {
    let (mut net, full) = with_follower_without_snapshot_room();
    for _ in 0..100 {
        assert!(net.shard(full).gauges().no_space);
        net.pass(100);
    }
    delete_and_reuse(&mut net, full);
    net.disk(full).full_for_files = false;
    check_that_it_catches_up(&mut net, full);
    assert!(!net.shard(full).no_space());
}

/// A cluster with one session, whose metadata has so many bytes, and a follower.
fn with_record(bytes: usize) -> (Net, NodeId) {
    let mut net = Net::new(1, 1 << 20);
    net.pass(2_000);
    give_complete_targets(&mut net);
    let session = blank("kept");
    let metadata = format!(r#"{{"text":"{}"}}"#, noise(0, bytes)).into();
    net.call(&creation(Create { metadata, ..session }));
    net.pass(500);
    let follower = net.follower();
    (net, follower)
}

#[test]
fn the_room_for_a_snapshots_records_is_allocated_and_not_estimated() {
    // These records fit the idle reserve, but not with their keys in the tables.
    let (mut net, follower) = with_record(8_000);
    (0..30).for_each(|n| drop(net.call(&create(&format!("s{n}")))));
    net.pass(500);
    net.nodes.values_mut().filter_map(|node| node.shard.as_mut()).for_each(Shard::flush_now);
    net.pass(500);
    restart_behind_the_log(&mut net, follower);
    // Another shard has taken the space that was free.
    net.give(follower, Input::FreeSpace(u64::MAX));
    net.disk(follower).full_for_reserve = true;
    net.pass(10_000);
    assert_eq!(net.shard(follower).facts().snapshots_installed, 0);
    net.give(follower, Input::FreeSpace(0));
    net.disk(follower).full_for_reserve = false;
    net.pass(10_000);
    assert_eq!(net.shard(follower).facts().snapshots_installed, 1);
    assert_eq!(net.shard(follower).files.space.reserve().snapshot_bytes, 0);
}

#[test]
fn a_shard_flushes_to_make_room_for_a_snapshot() {
    let mut net = Net::new(2, 1 << 20);
    net.pass(2_000);
    give_complete_targets(&mut net);
    let follower = net.follower();
    restart_behind_the_log(&mut net, follower);
    net.holds = |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::Offer { .. }, .. });
    let home = |name: &str| net.shard(follower).home(name);
    let other = (0..99).map(|n| format!("s{n}")).find(|it| home(it) != home("brief")).unwrap();
    net.call(&create(&other));
    net.append(&other, &noise(0, 5_000));
    net.pass(500);
    assert!(5_000 < net.shard(follower).machine.hot_bytes.held);
    net.holds = |_| false;
    let disk = net.disk(follower);
    (disk.full_for_reserve, disk.reserved) = (true, 9_000);
    net.pass(10_000);
    assert_eq!(net.shard(follower).facts().snapshots_installed, 1);
}

#[test]
fn a_snapshot_that_has_taken_the_reserve_gives_it_back() {
    for (mut net, full) in [with_record(0), with_full_follower()] {
        restart_behind_the_log(&mut net, full);
        let disk = net.disk(full);
        (disk.full_for_reserve, disk.reserved) = (true, 0);
        net.pass(10_000);
        assert_eq!(net.shard(full).facts().snapshots_installed, 0);
        net.disk(full).full_for_reserve = false;
        net.pass(10_000);
        assert_eq!(net.shard(full).facts().snapshots_installed, 1);
    }
}

#[test]
fn a_leader_spares_a_full_follower_while_the_other_needs_a_snapshot() {
    let (mut net, behind) = with_follower_without_snapshot_room();
    let leader = net.leaders()[&0];
    let full = founders().into_iter().find(|it| ![leader, behind].contains(it)).unwrap();
    net.disk(full).full_for_reserve = true;
    let appended = (0..100).take_while(|number| {
        net.append("busy", &noise(*number, EVENT_BYTES));
        net.pass(20);
        !net.shard(leader).needs_full_member(GroupSlot(0))
    });
    assert!(appended.count() < 20);
    assert!(!matches!(net.call(&delete("busy")), Reply::Refused(_)));
}
