//! Nodes that answer, but keep crashing, cannot write to the archive, or decline entries.

use histories::dice::noise;
use model::api::EventsPage;
use model::command::Create;
use model::command::legacy::CreateExpiring;
use model::expiry::Expiry;
use model::ids::{Duration, GroupId, Seq};
use model::limits::FULL_NODE_BYTES_PER_SECOND;
use model::request::Query;
use raft::NodeId;

use crate::cluster::crashes::Crashes;
use crate::cluster::peer::PeerMessage;
use crate::cluster::sickness::Sickness;
use crate::cluster::tag;
use crate::effect::Input;
use crate::shard::Options;
use crate::tests::cluster::sickness::balanced;
use crate::tests::cluster::{Net, founders, has_entries, options};
use crate::tests::world::{FakeDisk, blank, create, creation, id};
use crate::{Condition, LeadershipMove, MoveReason};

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

    fn restart_after_crashes(&mut self, node: NodeId, crashes: u32) {
        self.kill(node);
        self.nodes.get_mut(&node).unwrap().options.crashes = Crashes(crashes);
        self.restart(node);
    }

    fn take_moves(&mut self, node: NodeId) -> Vec<LeadershipMove> {
        self.nodes.get_mut(&node).unwrap().shard.as_mut().unwrap().take_leadership_moves()
    }
}

#[test]
fn each_crash_doubles_the_probation_until_a_long_life_ends_the_count() {
    let seconds = [0, 2, 3, 4, 6, u32::MAX].map(|it| Crashes(it).probation().as_millis() / 1_000);
    assert_eq!(seconds, [0, 0, 40, 80, 320, 320]);

    let after = |count, seconds| Crashes(count).after_crash(Duration::from_secs(seconds)).0;
    assert_eq!([after(0, 0), after(2, 119), after(2, 120)], [1, 3, 1]);
    assert_eq!([after(3, 159), after(3, 160), after(u32::MAX, 0)], [4, 1, u32::MAX]);
}

#[test]
fn a_node_that_keeps_crashing_says_so_and_leads_only_where_it_must() {
    let (mut net, [a, b, c], share) = balanced();
    net.restart_after_crashes(c, 2);
    net.pass(6_000);
    assert_eq!((net.gauges(c).groups_led, net.shard(c).conditions(net.now)), (share, vec![]));

    net.restart_after_crashes(c, 3);
    assert_eq!(net.shard(c).conditions(net.now), [Condition::Crashing(Crashes(3))]);
    net.pass(20_000);
    assert_eq!(net.gauges(c).groups_led, 0);
    assert_eq!([a, b].map(|node| net.shard(node).conditions(net.now)), [vec![], vec![]]);

    net.drain(&[a, b]);
    net.pass(10_000);
    assert_eq!(net.gauges(a).groups_led + net.gauges(b).groups_led, 0, "a drain does not wait");
    net.drain(&[]);
    net.pass(16_000);
    assert_eq!((net.gauges(c).groups_led, net.shard(c).conditions(net.now)), (share, vec![]));
}

#[test]
fn crashing_nodes_leave_one_node_that_accepts_leaderships() {
    let [a, b, c] = founders().try_into().unwrap();
    for (crashing, left) in [(&[a, b][..], c), (&[b, c], a), (&[a, b, c], c)] {
        let (mut net, ..) = balanced();
        crashing.iter().for_each(|node| net.restart_after_crashes(*node, 9));
        net.pass(10_000);
        assert_eq!(net.gauges(left).groups_led, net.leaders().len() as u64, "{crashing:?}");
        let seen = net.shard(b).neighbours();
        assert!(seen.iter().any(|it| it.node == left && it.ready && !it.draining), "{seen:?}");

        let transfers = net.transfers();
        net.pass(5_000);
        assert_eq!(net.transfers(), transfers);
    }
}

#[test]
fn a_node_without_its_archive_resigns_beside_a_slow_one_whatever_their_names() {
    let [a, b, c] = founders().try_into().unwrap();
    for (slow, refused) in [(a, c), (c, a)] {
        let (mut net, ..) = balanced();
        net.delays.insert(slow, 130_000);
        net.give(refused, Input::ArchiveFailing(true));
        net.pass(15_000);
        assert_eq!(net.gauges(b).groups_led, net.leaders().len() as u64);
    }
}

#[test]
fn a_drained_node_keeps_and_takes_the_groups_that_a_wrong_clock_cannot_serve() {
    for has_led in [false, true] {
        let (mut net, [a, b, c], _) = balanced();
        let groups = net.leaders().len() as u64;
        net.drain(&if has_led { vec![a, b] } else { vec![] });
        net.pass(5_000);
        net.clock_errors.insert(c, 7_200);
        net.pass(5_000);
        net.kill(b);
        net.pass(5_000);
        net.drain(&[a]);
        net.pass(1_000);
        let transfers = net.transfers();
        net.pass(10_000);
        assert_eq!((net.gauges(a).groups_led, net.transfers()), (groups, transfers));
        assert_eq!(net.gauges(a).groups_to_give, 0);
    }
}

#[test]
fn each_move_of_a_leadership_has_its_reason() {
    let (mut net, [a, b, c], share) = balanced();
    let count = |moves: Vec<LeadershipMove>, reason| {
        assert!(moves.iter().all(|it| it.reason == reason), "{moves:?}");
        moves.iter().map(|it| it.groups).sum::<u64>()
    };
    for node in [a, b, c] {
        net.take_moves(node);
    }

    net.drain(&[c]);
    net.pass(5_000);
    assert_eq!(count(net.take_moves(c), MoveReason::Drained), share);
    net.drain(&[]);
    net.pass(5_000);
    let returned = [a, b].map(|node| count(net.take_moves(node), MoveReason::Balance));
    assert_eq!(returned.iter().sum::<u64>(), share);

    net.kill(c);
    let (reason, node) = (MoveReason::LeaderSilent, Some(tag(c)));
    assert_eq!(net.take_moves(a), [LeadershipMove { reason, node, groups: share }]);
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

#[test]
fn a_member_keeps_saying_that_it_is_full_while_that_stalls_its_log() {
    let mut net = cluster_with(|options| Options { log_kept_bytes: 1 << 20, ..options });
    let full = net.follower();
    net.call(&create("chat"));
    let disk = net.disk(full);
    (disk.full, disk.full_for_reserve, disk.log_writes_refused) = (true, true, u64::MAX);
    for number in 0..50 {
        net.append("chat", &noise(number, 4_000));
    }
    net.pass(3_000);
    assert!(!net.shard(net.leaders()[&0]).neighbours().iter().all(|it| it.alive), "no pulses");

    net.holds = has_entries;
    let mut bytes = 0;
    for _ in 0..500 {
        net.pass(10);
        for (from, to, message) in std::mem::take(&mut net.held) {
            bytes += message.bytes() as u64;
            net.give(to, Input::Peer { from, message });
        }
    }
    assert!((1..6 * FULL_NODE_BYTES_PER_SECOND).contains(&bytes), "{bytes} bytes in 5 s");
}

#[test]
fn an_idle_leader_whose_read_hangs_resigns_if_its_log_hangs_too() {
    for is_log_stuck in [false, true] {
        let mut net = cluster_with(|options| Options { hot_bytes_max: 64 * 1024, ..options });
        net.call(&create("chat"));
        for number in 0..50 {
            net.append("chat", &noise(number, 4_000));
            net.pass(20);
        }
        net.pass(3_000);
        let leader = net.leaders()[&0];
        let disk = net.disk(leader);
        (disk.hold_reads, disk.hold_log) = (true, is_log_stuck);
        let writes = disk.log_writes;
        net.pass(3_000);
        assert_eq!(net.disk(leader).log_writes, writes, "an idle disk is left alone");

        let page = EventsPage { session: id("chat"), cursor: Seq(0), limit: 1 };
        assert!(net.ask(leader, Query::Events(page)).is_none(), "the page waits for the disk");
        net.pass(3_000);
        assert_eq!(net.leaders()[&0] != leader, is_log_stuck);
        assert!((1..=6).contains(&(net.disk(leader).log_writes - writes)));
    }
}
