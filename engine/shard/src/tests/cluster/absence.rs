//! What a member's absence costs, and what its leader keeps and reports meanwhile.

use histories::dice::noise;
use model::api::Reply;
use model::cluster::MemberId;
use model::ending::Holder;
use model::ids::{Duration, GroupId, Placement, Seq};
use model::limits::{ERASURE_LAG_WAIT, LOG_KEPT_CHECKS};
use model::redaction::Redact;
use model::request::Query;
use raft::NodeId;

use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::effect::Input;
use crate::shard::{GroupSlot, Options};
use crate::tests::cluster::{Net, founders, options};
use crate::tests::state::ending::delete;
use crate::tests::world::{FakeDisk, create, id};

const PAUSE_MS: u64 = 20_000;
const KEPT_BYTES: usize = 256 * 1024;
const SECRET: &str = "<secret>";

/// A cluster with one chat in each group, and the roles in its first group.
struct Trio {
    net: Net,
    chats: Vec<String>,
    leader: NodeId,
    follower: NodeId,
    absent: NodeId,
}

impl Trio {
    fn new(groups: u32) -> Trio {
        Trio::with_pause(groups, PAUSE_MS)
    }

    fn with_pause(groups: u32, pause_ms: u64) -> Trio {
        let mut net = Net::new(groups, 1 << 30);
        for own in founders() {
            let options = Options {
                erase_pause: Duration::from_millis(pause_ms),
                log_kept_bytes: KEPT_BYTES,
                ..options(own, groups, 1 << 30)
            };
            net.add(options, FakeDisk::default());
        }
        net.pass(10_000);

        let placement = Placement::new(groups, 1);
        let chats: Vec<_> = (0..groups).map(|group| chat_in(placement, 0, group)).collect();
        for chat in &chats {
            net.call(&create(chat));
        }
        net.append(&chats[0], SECRET);

        let leader = net.leaders()[&0];
        let others: Vec<_> = founders().into_iter().filter(|it| *it != leader).collect();
        Trio { net, chats, leader, follower: others[0], absent: others[1] }
    }

    fn stop(&mut self) {
        self.net.kill(self.absent);
        self.net.pass(2_000);
    }

    fn delete(&mut self, group: usize) {
        self.net.call(&delete(&self.chats[group]));
        self.net.pass(2_000);
    }

    /// Restarts the absent member. Returns how many snapshots it needs.
    fn restart(&mut self) -> u64 {
        self.net.restart(self.absent);
        self.net.pass(5_000);
        assert!(self.net.shard(self.absent).is_ready());
        self.net.shard(self.absent).facts().snapshots_installed
    }

    #[track_caller]
    fn check_receipt(&mut self, group: usize, holders: &[NodeId]) {
        let reply = self.net.call(&Query::Deletion(id(&self.chats[group]), None));
        let Reply::Deletion(receipt) = reply else { panic!("{reply:?}") };
        let nodes = founders().into_iter().filter(|it| holders.contains(it));
        let expected: Vec<_> = nodes.map(|it| Holder::Node(MemberId(it.0))).collect();
        assert_eq!(receipt.waiting_for, expected);
        assert_eq!(receipt.erased_at.is_some(), holders.is_empty());
    }

    #[track_caller]
    fn check_erased(&mut self) {
        for node in founders() {
            assert!(!self.net.disk(node).has_text(SECRET));
            assert_eq!(self.net.gauges(node).deletions_pending, 0);
        }
    }

    /// Another group of the same leader.
    fn other_group(&self) -> usize {
        self.net.leaders().values().rposition(|it| *it == self.leader).filter(|it| 0 < *it).unwrap()
    }

    /// Appends so many bytes of text. No node may exceed its bound.
    fn write(&mut self, group: usize, bytes: usize) {
        let text = noise(1, 2_000);
        for _ in 0..bytes / text.len() {
            self.net.append(&self.chats[group], &text);
            for node in self.net.alive() {
                let kept: usize = self.net.shard(node).groups.iter().map(|it| it.kept_bytes).sum();
                assert!(kept <= KEPT_BYTES + KEPT_BYTES / LOG_KEPT_CHECKS, "{kept}");
            }
        }
    }

    fn kept_bytes(&self, node: NodeId, group: usize) -> usize {
        self.net.shard(node).groups[GroupSlot(group)].kept_bytes
    }
}

fn chat_in(placement: Placement, doublings: u8, group: u32) -> String {
    let mut names = (0..).map(|number| format!("s{number}"));
    names.find(|name| placement.group_after(name, doublings).0 == group).unwrap()
}

fn bytes_received_after_a_missed_deletion(chats: usize) -> usize {
    let mut trio = Trio::new(1);
    for number in 0..chats {
        trio.net.call(&create(&format!("chat-{number}")));
    }
    trio.stop();
    trio.delete(0);

    let mut bytes = 0;
    trio.net.holds = |it| matches!(it, PeerMessage::Raft { .. } | PeerMessage::Snapshot { .. });
    trio.net.restart(trio.absent);
    for _ in 0..500 {
        trio.net.pass(10);
        for (from, to, message) in std::mem::take(&mut trio.net.held) {
            bytes += if to == trio.absent { message.bytes() } else { 0 };
            trio.net.give(to, Input::Peer { from, message });
        }
    }
    assert_eq!(trio.net.gauges(trio.absent).sessions, chats as u64);
    trio.check_erased();
    bytes
}

#[test]
fn a_missed_deletion_costs_the_same_among_ten_times_the_chats() {
    let [few, many] = [100, 1_000].map(bytes_received_after_a_missed_deletion);
    assert!(many < few + few / 4, "{few} and {many} bytes");
}

#[test]
fn the_receipt_names_the_leader_until_the_member_returns() {
    let mut trio = Trio::new(1);
    trio.stop();
    trio.delete(0);
    trio.check_receipt(0, &[trio.leader, trio.absent]);
    assert!(trio.net.disk(trio.leader).has_text(SECRET));
    assert!(!trio.net.disk(trio.follower).has_text(SECRET));

    assert_eq!(trio.restart(), 0);
    trio.check_erased();
}

#[test]
fn each_short_absence_is_cheap_also_with_a_redaction() {
    let mut trio = Trio::new(1);
    for seq in [Seq(1), Seq(2)] {
        trio.stop();
        let session = id(&trio.chats[0]);
        trio.net.call(&Redact { session, from: seq, to: seq, notice: None, at: 0 });
        trio.net.pass(2_000);
        assert_eq!(trio.restart(), 0);
        trio.net.pass(PAUSE_MS);
        trio.check_erased();

        trio.net.append(&trio.chats[0], SECRET);
        trio.net.pass(PAUSE_MS);
    }
}

#[test]
fn a_member_that_stays_down_delays_one_pass() {
    let mut trio = Trio::new(1);
    trio.stop();
    trio.delete(0);
    trio.net.pass(PAUSE_MS - 2_000);
    trio.check_receipt(0, &[trio.absent]);
    assert!(!trio.net.disk(trio.leader).has_text(SECRET));
    assert_eq!(trio.kept_bytes(trio.leader, 0), 0);

    assert_eq!(trio.restart(), 1);
    trio.check_erased();
}

#[test]
fn a_member_that_has_long_been_down_delays_nothing() {
    let mut trio = Trio::new(1);
    trio.stop();
    trio.net.pass(PAUSE_MS);
    trio.delete(0);
    trio.check_receipt(0, &[trio.absent]);
}

#[test]
fn a_member_that_keeps_crashing_delays_one_pass() {
    let mut trio = Trio::new(1);
    trio.stop();
    trio.delete(0);
    trio.net.without_entries = Some(trio.absent);
    for _ in 0..PAUSE_MS / 2_000 {
        trio.net.restart(trio.absent);
        trio.net.pass(20);
        trio.stop();
    }
    trio.check_receipt(0, &[trio.absent]);
}

#[test]
fn a_member_that_answers_but_stays_behind_delays_only_the_report() {
    let mut trio = Trio::new(1);
    trio.chats.push("later".to_owned());
    trio.net.without_entries = Some(trio.absent);
    trio.delete(0);
    assert!(!trio.net.disk(trio.leader).has_text(SECRET));
    trio.check_receipt(0, &[trio.leader, trio.absent]);

    trio.net.call(&create("later"));
    trio.net.append("later", SECRET);
    trio.delete(1);
    trio.net.pass(PAUSE_MS - 3_000);
    assert!(!trio.net.disk(trio.leader).has_text(SECRET), "the next pass has not waited");
    trio.net.pass(ERASURE_LAG_WAIT.as_millis() + 1_000);
    assert_eq!(trio.net.shard(trio.absent).facts().snapshots_installed, 1);
    assert!(trio.net.shard(trio.leader).erased_up_to(GroupId(0)).is_some());
}

#[test]
fn a_slow_snapshot_holds_entries_but_no_file_and_completes() {
    let mut trio = Trio::with_pause(1, 200);
    trio.chats.push("later".to_owned());
    trio.net.call(&create("later"));
    trio.net.append("later", "<later>");
    trio.net.call(&create("kept"));
    trio.stop();
    trio.net.append("kept", "the receiver must fetch this");
    trio.delete(0);

    // Each part takes three seconds.
    let deliver_part = |trio: &mut Trio| {
        trio.net.pass(3_000);
        for (from, to, message) in std::mem::take(&mut trio.net.held) {
            trio.net.give(to, Input::Peer { from, message });
        }
    };
    trio.net.holds = |it| {
        let PeerMessage::Snapshot { step, .. } = it else { return false };
        use SnapshotStep::{Events, Frames, FramesEnd};
        matches!(step, Frames { .. } | FramesEnd { .. } | Events { .. })
    };
    trio.net.restart(trio.absent);
    trio.net.pass(1_000);
    trio.net.call(&delete("later"));
    (0..2).for_each(|_| deliver_part(&mut trio));
    assert!(!trio.net.disk(trio.leader).has_text("<later>"));
    trio.check_receipt(1, &[trio.leader, trio.absent]);

    (0..3).for_each(|_| deliver_part(&mut trio));
    assert_eq!(trio.net.shard(trio.absent).facts().snapshots_installed, 1);
    trio.check_erased();
}

#[test]
fn a_full_disk_ends_the_wait() {
    let mut trio = Trio::new(1);
    trio.net.nodes.get_mut(&trio.leader).unwrap().shard.as_mut().unwrap().flush_now();
    trio.stop();
    trio.delete(0);
    assert_eq!(trio.net.shard(trio.leader).facts().erased_bytes, 0);

    trio.net.disk(trio.leader).full_for_files = true;
    trio.net.nodes.get_mut(&trio.leader).unwrap().shard.as_mut().unwrap().flush_now();
    trio.net.pass(50);
    assert_eq!(trio.net.leaders()[&0], trio.leader);
    assert!(0 < trio.net.shard(trio.leader).facts().erased_bytes);
}

#[test]
fn other_groups_do_not_wait() {
    let mut trio = Trio::new(8);
    trio.stop();
    trio.delete(0);
    let followed = trio.net.leaders().values().position(|it| *it == trio.follower).unwrap();
    trio.delete(followed);
    trio.check_receipt(followed, &[trio.follower, trio.absent]);
    trio.check_receipt(0, &[trio.leader, trio.absent]);

    trio.net.pass(PAUSE_MS);
    trio.check_receipt(0, &[trio.absent]);
}

#[test]
fn a_pass_reports_no_group_whose_member_goes_down_meanwhile() {
    let mut trio = Trio::new(8);
    let other = trio.other_group();
    // The pass for this deletion delays the next one, which then covers both groups.
    trio.net.call(&create("earlier"));
    trio.net.call(&delete("earlier"));
    trio.delete(other);
    trio.net.pass(PAUSE_MS - 2_100);

    // The leader has yet to notice the cut when that pass begins.
    trio.net.cut.insert(trio.absent);
    trio.delete(0);
    assert!(!trio.net.disk(trio.leader).has_text(SECRET));
    trio.check_receipt(0, &[trio.leader, trio.absent]);
    trio.check_receipt(other, &[trio.absent]);

    trio.net.cut.clear();
    trio.net.pass(PAUSE_MS + 2_000);
    assert_eq!(trio.net.shard(trio.absent).facts().snapshots_installed, 0);
    trio.check_erased();
}

#[test]
fn a_new_leader_waits_for_the_former_one() {
    let mut trio = Trio::new(1);
    trio.absent = trio.leader;
    trio.stop();
    trio.delete(0);
    assert_eq!(trio.restart(), 0);
    trio.check_erased();
}

#[test]
fn a_leader_that_restarts_erases_what_it_has_postponed() {
    let mut trio = Trio::new(1);
    trio.stop();
    trio.delete(0);
    trio.net.kill(trio.leader);
    trio.net.restart(trio.leader);
    trio.net.pass(5_000);
    trio.check_receipt(0, &[trio.absent]);

    assert_eq!(trio.restart(), 1);
    trio.check_erased();
}

#[test]
fn a_postponed_deletion_follows_its_session_through_a_doubling() {
    let mut trio = Trio::new(1);
    trio.chats.push(chat_in(Placement::new(1, 1), 1, 1));
    trio.net.call(&create(&trio.chats[1]));
    trio.net.append(&trio.chats[1], "<moved>");
    trio.stop();
    trio.delete(1);
    let deletion = trio.net.shard(trio.leader).status(GroupId(0)).last;
    trio.net.double();
    assert_eq!(trio.net.shard(trio.leader).erased_up_to(GroupId(1)), None);
    assert!(trio.net.disk(trio.leader).has_text("<moved>"));

    trio.net.pass(PAUSE_MS + 2_000);
    trio.check_receipt(1, &[trio.absent]);
    assert!(deletion < trio.net.shard(trio.leader).status(GroupId(0)).first);
    assert!(!trio.net.disk(trio.leader).has_text("<moved>"));
}

#[test]
fn a_group_takes_the_room_that_others_do_not_need() {
    let mut trio = Trio::new(16);
    let share = KEPT_BYTES / 16;
    (0..16).for_each(|group| trio.write(group, 2 * share));
    assert!(trio.kept_bytes(trio.leader, 0) <= share);

    trio.stop();
    trio.net.append(&trio.chats[0], &noise(2, 2 * share));
    trio.write(0, 6 * share);
    assert!(6 * share < trio.kept_bytes(trio.leader, 0));
    assert!(trio.kept_bytes(trio.follower, 0) <= share);
    assert!((0..16).all(|group| 0 < trio.kept_bytes(trio.leader, group)));

    assert_eq!(trio.restart(), 0);
    trio.net.append(&trio.chats[0], "text");
    assert!(trio.kept_bytes(trio.leader, 0) <= share);
}

#[test]
fn beyond_the_budget_only_the_largest_group_needs_a_snapshot() {
    let mut trio = Trio::new(16);
    let other = trio.other_group();
    trio.stop();
    trio.write(other, KEPT_BYTES / 4);
    trio.write(0, 2 * KEPT_BYTES);
    assert!(trio.kept_bytes(trio.leader, 0) <= KEPT_BYTES / 16);

    // Waiting would save the member nothing.
    trio.delete(0);
    trio.check_receipt(0, &[trio.absent]);
    assert_eq!(trio.restart(), 1);
}
