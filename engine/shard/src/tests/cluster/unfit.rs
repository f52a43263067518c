//! Nodes that answer, but keep restarting, cannot write to the archive, or decline entries.

use histories::dice::noise;
use model::command::Create;
use model::command::legacy::CreateExpiring;
use model::expiry::Expiry;
use model::ids::{Duration, GroupId};
use model::limits::FULL_NODE_BYTES_PER_SECOND;
use raft::NodeId;

use crate::cluster::peer::PeerMessage;
use crate::cluster::sickness::Sickness;
use crate::cluster::tag;
use crate::effect::Input;
use crate::shard::Options;
use crate::tests::cluster::sickness::balanced;
use crate::tests::cluster::{Net, founders, has_entries, options};
use crate::tests::world::{FakeDisk, blank, create, creation};

/// Three founders with one group and other settings.
fn cluster_with(change: impl Fn(Options) -> Options) -> Net {
    let mut net = Net::new(1, 1 << 30);
    for own in founders() {
        net.add(change(options(own, 1, 1 << 30)), FakeDisk::default());
    }
    net.pass(6_000);
    net
}

impl Net {
    /// Returns how many groups the node leads at the end of its new life.
    fn crash_and_run(&mut self, node: NodeId, millis: u64) -> u64 {
        self.kill(node);
        self.pass(1_000);
        self.restart(node);
        self.pass(millis);
        self.gauges(node).groups_led
    }
}

#[test]
fn a_node_that_keeps_crashing_leads_again_only_after_a_longer_life() {
    let (mut net, [a, b, c], share) = balanced();
    let led: Vec<u64> = (0..5).map(|_| net.crash_and_run(c, 6_000)).collect();
    assert_eq!(led, [share, share, 0, 0, 0]);
    assert_eq!(net.shard(a).restarting_nodes(), [tag(c)]);

    net.pass(9_000);
    assert_eq!(net.gauges(c).groups_led, share);
    assert_eq!(net.shard(a).restarting_nodes(), []);

    assert_eq!(net.crash_and_run(c, 3_000), 0);
    net.drain(&[a, b]);
    net.pass(10_000);
    assert_eq!(net.gauges(a).groups_led + net.gauges(b).groups_led, 0, "a drain does not wait");
}

#[test]
fn restarts_after_a_drain_delay_nothing() {
    let (mut net, [.., c], share) = balanced();
    for _ in 0..5 {
        net.drain(&[c]);
        net.pass(500);
        net.crash_and_run(c, 100);
        net.drain(&[]);
        net.pass(5_000);
        assert_eq!(net.gauges(c).groups_led, share);
    }
}

#[test]
fn an_exit_after_a_drain_does_not_hide_a_crash_loop() {
    let (mut net, [.., c], share) = balanced();
    for _ in 0..3 {
        net.crash_and_run(c, 6_000);
    }
    net.drain(&[c]);
    net.pass(500);
    net.crash_and_run(c, 100);
    net.drain(&[]);
    net.pass(6_000);
    assert_eq!(net.gauges(c).groups_led, share);
    assert_eq!(net.crash_and_run(c, 6_000), 0);
}

#[test]
fn an_expired_chat_is_deleted_although_its_usual_leader_keeps_restarting() {
    const RETENTION_MS: u64 = 200_000;
    let expired_retention = Duration::from_millis(RETENTION_MS);
    let mut net = cluster_with(|options| Options { expired_retention, ..options });
    let (leader, follower) = (net.leaders()[&0], net.follower());
    let create = blank("brief");
    let create = Create { title: Some("<secret>".into()), ..create };
    let create = CreateExpiring { create, expiry: Expiry::After(1) };
    net.call(&creation(create));

    // Its lives are too long for a back-off, and too short for the retention.
    net.pass(RETENTION_MS * 3 / 4);
    assert_eq!(net.crash_and_run(leader, RETENTION_MS * 3 / 4), 1);
    assert!(net.disk(follower).has_text("<secret>"));
    net.crash_and_run(leader, 10_000);
    assert!(!net.disk(follower).has_text("<secret>"));
}

#[test]
fn a_node_without_its_archive_leads_nothing_until_it_can_write() {
    for node in founders() {
        let (mut net, ..) = balanced();
        let share = net.gauges(node).groups_led;
        net.give(node, Input::ArchiveFailing(true));
        net.pass(8_000);
        assert_eq!(net.gauges(node).groups_led, 0);
        assert_eq!(net.shard(node).sickness(), Some(Sickness::FailingArchive));

        net.give(node, Input::ArchiveFailing(false));
        net.pass(5_000);
        assert_eq!(net.gauges(node).groups_led, share);
    }
}

#[test]
fn an_outage_of_the_whole_archive_moves_few_leaders_and_hinders_no_drain() {
    for gap_ms in [0, 5_000] {
        let (mut net, ..) = balanced();
        let [a, b, c] = founders().try_into().unwrap();
        let before = net.transfers();
        for node in [c, b, a] {
            net.give(node, Input::ArchiveFailing(true));
            net.pass(gap_ms);
        }
        net.pass(10_000);
        let (transfers, groups) = (net.transfers(), net.leaders().len() as u64);
        assert!(transfers - before <= 3 * groups, "{transfers}");
        net.pass(30_000);
        assert_eq!(net.transfers(), transfers);
        assert_eq!(
            [a, b, c].map(|node| net.shard(node).sickness().is_some()),
            [true, false, false]
        );

        net.broken.extend([(b, c), (c, b)]);
        net.pass(10_000);
        assert_eq!(net.gauges(a).groups_led, groups, "only it reaches both");
        net.broken.clear();
        for node in [a, b, c] {
            net.drain(&[node]);
            net.pass(10_000);
            assert_eq!(net.gauges(node).groups_led, 0);
        }
    }
}

#[test]
fn a_member_gets_few_entries_while_it_says_that_it_is_full() {
    let mut net = cluster_with(|options| Options { log_kept_bytes: 1 << 20, ..options });
    let (leader, full) = (net.leaders()[&0], net.follower());
    net.call(&create("chat"));
    net.without_entries = Some(full);
    for number in 0..50 {
        net.append("chat", &noise(number, 4_000));
    }
    net.pass(2_000);

    (net.without_entries, net.holds) = (None, has_entries);
    let mut bytes = 0;
    for _ in 0..500 {
        let message = PeerMessage::NoRoom { group: GroupId(0) };
        net.give(leader, Input::Peer { from: full, message });
        net.pass(10);
        bytes += net.held.drain(..).map(|(.., message)| message.bytes() as u64).sum::<u64>();
    }
    assert!((1..6 * FULL_NODE_BYTES_PER_SECOND).contains(&bytes), "{bytes} bytes in 5 s");
    assert_eq!(net.shard(full).status(GroupId(0)).leader, Some(leader), "heartbeats stay");

    net.holds = |_| false;
    net.pass(1_500);
    assert!(net.shard(full).is_ready());
}
