//! A node replaces the damaged parts of its tables without an operator.

use histories::dice::noise;
use histories::stored_text;
use model::api::{List, Reply};
use model::doubling::Doublings;
use model::ids::{Duration, GroupId, Micros};
use model::life::Life;
use model::request::Query;
use raft::NodeId;

use crate::cluster::operator_targets::OperatorTargets;
use crate::cluster::peer::{PeerMessage, SnapshotStep};
use crate::effect::{FileName, Input};
use crate::start::recovery::{read, verify_pages, visit_stored};
use crate::tests::cluster::operators::targets;
use crate::tests::cluster::{Net, founders, node, options};
use crate::tests::state::ending::delete;
use crate::tests::state::forks::fork_of;
use crate::tests::world::{FakeDisk, create, id};

const CHATS: usize = 30;
const GROUPS: u32 = 4;

fn chat(number: usize) -> String {
    format!("chat-{number:02}")
}

/// A cluster whose chats are in tables of small pages, and one of its nodes, which is down.
fn with_tables() -> (Net, NodeId) {
    let mut net = Net::new(GROUPS, 1 << 20);
    let own = founders()[0];
    net.kill(own);
    let options = &mut net.nodes.get_mut(&own).unwrap().options;
    (options.session_cache_bytes, options.scrub_interval) = (Some(16_000), None);
    net.restart(own);
    net.pass(1_500);
    for name in (0..CHATS).map(chat) {
        net.call(&create(&name));
        net.append(&name, &format!("<text of {name}>"));
    }
    net.pass(200);
    net.nodes.get_mut(&own).unwrap().shard.as_mut().unwrap().flush_now();
    net.pass(500);
    net.kill(own);
    (net, own)
}

impl Net {
    fn tables_of(&mut self, own: NodeId) -> Vec<FileName> {
        self.disk(own).files.keys().copied().filter(|it| matches!(it, FileName::Table(_))).collect()
    }

    /// Flips a bit in each stored version of a record. Only there does the id follow its length.
    fn damage_record(&mut self, own: NodeId, name: &str) {
        for file in self.tables_of(own) {
            let bytes = self.disk(own).files.get_mut(&file).unwrap();
            let found = (0..bytes.len()).filter(|at| bytes[*at..].starts_with(name.as_bytes()));
            let found: Vec<usize> = found.collect();
            let is_value = |at: &&usize| bytes[**at - 4..**at] == [7, 0, 0, 0];
            for at in found.iter().filter(is_value).collect::<Vec<_>>() {
                bytes[*at] ^= 1;
            }
        }
    }

    /// Whether all pages and records of a node's newest checkpoint can be read.
    fn has_intact_tables(&self, own: NodeId) -> bool {
        let (disk, options) = (&self.nodes[&own].disk, &self.nodes[&own].options);
        let newest = disk.files.iter().rfind(|(name, _)| matches!(name, FileName::Checkpoint(_)));
        let head = crate::checkpoint::Reader::open(newest.unwrap().1, options.identity());
        let stored = head.unwrap().0.stored.unwrap();
        let shard = (options.identity(), options.placement);
        stored.superseded.is_empty()
            && verify_pages(disk, shard.0, &stored).is_ok()
            && visit_stored(disk, shard, &stored, None, |_, _| {}).is_ok()
    }

    /// Checks that a node has the state of the others, also after a restart, and lists it.
    fn check_healed(&mut self, own: NodeId, chats: usize) {
        for _ in 0..2 {
            assert_eq!(self.shard(own).damaged_table(), None);
            assert!(self.has_intact_tables(own));
            assert!(self.shard(own).is_ready());
            assert_eq!(self.gauges(own).sessions, chats as u64);
            for group in (0..GROUPS).map(GroupId) {
                let digest = |at| self.shard(at).digest(group, &self.nodes[&at].disk).unwrap();
                assert_eq!(digest(own), digest(founders()[1]));
            }
            self.kill(own);
            self.restart(own);
            self.pass(4_000);
        }
        let rows = |own| match self.ask(own, Query::List(List::default())) {
            Some(Reply::Sessions { rows, .. }) => rows.len(),
            other => panic!("{other:?}"),
        };
        assert_eq!(founders().into_iter().map(rows).sum::<usize>(), chats);
    }
}

#[test]
fn the_scrub_leads_to_the_repair_of_any_page() {
    let (mut net, own) = with_tables();
    let places: Vec<(FileName, usize)> = (net.tables_of(own).into_iter())
        .flat_map(|file| (0..net.disk(own).files[&file].len()).map(move |at| (file, at)))
        .step_by(709)
        .collect();
    let (mut snapshots, mut rebuilds) = (0, 0);
    for (file, at) in places {
        let (mut net, own) = with_tables();
        let machine = net.nodes.get_mut(&own).unwrap();
        machine.disk.files.get_mut(&file).unwrap()[at] ^= 0x10;
        machine.options.scrub_interval = Some(Duration::from_secs(1));
        if net.has_intact_tables(own) {
            continue;
        }
        net.restart(own);
        net.pass(20_000);
        let has_snapshots = 0 < net.shard(own).facts().snapshots_installed;
        *(if has_snapshots { &mut snapshots } else { &mut rebuilds }) += 1;
        net.check_healed(own, CHATS);
        for name in (0..CHATS).map(chat) {
            assert_eq!(net.events(own, &name).len(), 1, "{file:?} at {at}");
        }
    }
    assert!(0 < snapshots && 0 < rebuilds, "{snapshots} {rebuilds}");
}

#[test]
fn a_stalled_group_heals_while_its_node_counts_for_the_quorum() {
    let (mut net, own) = with_tables();
    net.damage_record(own, &chat(7));
    net.restart(own);
    net.pass(1_500);
    net.append(&chat(7), "this node cannot apply it");
    net.pass(1_500);
    assert!(net.shard(own).damaged_table().is_some());
    let group = net.nodes[&own].options.placement.founding_group(&chat(7));
    let leader = net.leaders()[&group.0];
    let third = founders().into_iter().find(|it| ![own, leader].contains(it)).unwrap();
    let raft::Status { term, applied, committed, .. } = net.shard(own).status(group);
    assert!(applied < committed);
    net.kill(third);
    for _ in 0..60 {
        net.append(&chat(7), "it acknowledges all the while");
        net.pass(100);
    }
    assert_eq!(net.shard(own).status(group).term, term);
    assert_eq!(net.shard(own).facts().snapshots_installed, 1);
    net.restart(third);
    net.pass(4_000);
    assert_eq!(net.events(own, &chat(7)).len(), 62);
    net.check_healed(own, CHATS);
}

#[test]
fn a_crash_during_the_healing_loses_nothing() {
    // The second node is so far behind that the snapshot also replaces its log.
    for appends in [1, 80] {
        for is_saved in [false, true] {
            let (mut net, own) = with_tables();
            net.damage_record(own, &chat(7));
            (0..appends).for_each(|_| _ = net.append(&chat(7), &noise(1, 900)));
            net.restart(own);
            net.disk(own).full_for_checkpoints = true;
            assert!((0..1_000).any(|_| {
                net.pass(10);
                0 < net.shard(own).facts().snapshots_installed
            }));
            if is_saved {
                // The checkpoint finds room, and the rebuild does not.
                net.give(own, Input::FreeSpace(3 * net.nodes[&own].options.segment_bytes));
                net.disk(own).full_for_checkpoints = false;
                net.pass(1_000);
                let residency = &net.shard(own).machine.residency;
                assert!(!residency.is_superseding && !residency.tables.superseded.is_empty());
            }
            net.kill(own);
            net.disk(own).full_for_checkpoints = false;
            net.restart(own);
            net.pass(10_000);
            assert_eq!(net.events(own, &chat(7)).len(), 1 + appends);
            net.check_healed(own, CHATS);
        }
    }
}

#[test]
fn a_damaged_chat_that_is_deleted_is_erased_and_never_returns() {
    let (mut net, own) = with_tables();
    net.damage_record(own, &chat(7));
    net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_secs(1);
    net.restart(own);
    net.pass(1_500);
    net.call(&delete(&chat(7)));
    net.pass(12_000);
    assert!(!net.disk(own).has_text("<text of chat-07>"));
    net.check_healed(own, CHATS - 1);
    assert!(matches!(net.ask(own, Query::Session(id(&chat(7)))), Some(Reply::Refused(_))));
}

#[test]
fn a_node_starts_and_heals_without_a_whole_table() {
    let (mut net, own) = with_tables();
    for file in net.tables_of(own) {
        let (mut net, own) = with_tables();
        net.disk(own).files.get_mut(&file).unwrap().fill(0);
        net.restart(own);
        net.pass(30_000);
        net.check_healed(own, CHATS);
    }
}

/// Like `with_tables`, and the node's tables have the pending deletion of chat 7.
fn with_pending_deletion() -> (Net, NodeId) {
    let (mut net, own) = with_tables();
    net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_secs(600);
    net.restart(own);
    // The first pass of erasure begins at once, and the second one waits.
    for number in [6, 7] {
        net.pass(3_000);
        net.call(&delete(&chat(number)));
    }
    net.pass(200);
    net.nodes.get_mut(&own).unwrap().shard.as_mut().unwrap().flush_now();
    net.pass(500);
    net.kill(own);
    net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_secs(1);
    assert!(net.disk(own).has_text("<text of chat-07>"));
    (net, own)
}

#[test]
fn a_node_reports_no_erasure_while_it_cannot_read_a_pending_deletion() {
    let (mut net, own) = with_pending_deletion();
    net.damage_record(own, &chat(7));
    // A check of the directory does not know the cluster's settings.
    let mut unconfigured = net.nodes[&own].options.clone();
    unconfigured.cluster = crate::cluster::Cluster::alone(own);
    assert!(read(unconfigured, net.disk(own), |_| true, |_| {}).is_ok());
    net.holds = is_request;
    net.restart(own);
    net.pass(2_000);
    let placement = net.nodes[&own].options.placement;
    let group = placement.founding_group(&chat(7));
    let later = (8..CHATS).map(chat).find(|it| placement.founding_group(it) == group).unwrap();
    net.call(&delete(&later));
    net.pass(8_000);
    assert_eq!(net.shard(own).machine.unerased.erased_up_to(group), None);
    assert!(net.shard(own).erasure_obstacle().unwrap().contains("table-"));
    assert_eq!(net.gauges(own).groups_led, 0);
    net.holds = |_| false;
    net.pass(15_000);
    for name in [chat(7), later] {
        assert!(!net.disk(own).has_text(&format!("<text of {name}>")));
    }
    net.check_healed(own, CHATS - 3);
}

#[test]
fn a_full_node_that_cannot_read_a_pending_deletion_frees_the_room_of_others() {
    let (mut net, own) = with_pending_deletion();
    net.damage_record(own, &chat(7));
    net.restart(own);
    net.pass(1_500);
    net.disk(own).full = true;
    (8..CHATS).for_each(|number| _ = net.call(&delete(&chat(number))));
    net.pass(30_000);
    assert!(net.shard(own).machine.lacks_pinned());
    let in_chunks = |number| {
        let mut files = net.nodes[&own].disk.files.values();
        files.any(|it| stored_text::find(it, &format!("<text of {}>", chat(number))).is_some())
    };
    assert_eq!(Vec::from_iter((0..CHATS).filter(|it| in_chunks(*it))), [0, 1, 2, 3, 4, 5, 7]);
    net.disk(own).full = false;
    net.pass(30_000);
    assert!(!net.disk(own).has_text("<text of chat-07>"));
    net.check_healed(own, 6);
}

#[test]
fn erasure_spares_the_session_of_an_unerased_id_whose_record_is_damaged() {
    let (mut net, own) = with_tables();
    net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_secs(600);
    net.restart(own);
    net.pass(3_000);
    net.call(&delete(&chat(6)));
    net.pass(3_000);
    net.append(&chat(7), "later");
    net.pass(200);
    let shard = net.nodes.get_mut(&own).unwrap().shard.as_mut().unwrap();
    shard.machine.unerased.add(id(&chat(7)));
    shard.flush_now();
    net.pass(500);
    net.kill(own);
    net.damage_record(own, &chat(7));
    net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_secs(1);
    net.holds = is_request;
    net.restart(own);
    net.pass(8_000);
    assert!(net.shard(own).machine.lacks_pinned());
    assert!(net.disk(own).has_text("<text of chat-07>"));
    net.holds = |_| false;
    net.pass(15_000);
    assert_eq!(net.events(own, &chat(7)).len(), 2);
    assert!(net.shard(own).machine.unerased.is_empty());
}

#[test]
fn a_node_that_may_lack_a_keeper_neither_lists_forks_nor_deletes_their_base() {
    let (mut net, own) = with_pending_deletion();
    net.damage_record(own, &chat(7));
    net.holds = is_request;
    net.restart(own);
    net.pass(2_000);
    let placement = net.nodes[&own].options.placement;
    let [base, fork] = ["base", "fork"].map(|prefix| placement.id_beside(&chat(7), prefix));
    net.call(&create(base.as_str()));
    net.append(base.as_str(), "shared");
    let row = net.call(&Query::Session(base.clone()));
    net.call(&fork_of(row, fork.as_str(), 1));
    let sharers = Query::Sharers(Life { session: base.clone(), created_at: Micros(0) });
    assert!(matches!(net.ask(own, sharers), Some(Reply::NotLeader { leader: Some(_) })));
    net.call(&delete(base.as_str()));
    net.pass(3_000);
    assert!(net.shard(own).groups.iter().any(|group| group.is_loading()));
    net.holds = |_| false;
    net.pass(15_000);
    assert_eq!(net.events(own, fork.as_str()).len(), 1);
    assert!(net.has_intact_tables(own) && !net.shard(own).has_table_damage());
}

#[test]
fn no_damage_in_a_table_with_pinned_keys_prevents_a_start_or_an_erasure() {
    let (mut net, own) = with_pending_deletion();
    let file = *net.tables_of(own).last().unwrap();
    let length = net.disk(own).files[&file].iter().rposition(|byte| *byte != 0).unwrap();
    for at in (0..length).step_by(length / 12) {
        let (mut net, own) = with_pending_deletion();
        net.disk(own).files.get_mut(&file).unwrap()[at] ^= 0x10;
        net.nodes.get_mut(&own).unwrap().options.scrub_interval = Some(Duration::from_secs(1));
        net.restart(own);
        net.pass(30_000);
        assert!(!net.disk(own).has_text("<text of chat-07>"), "at {at}");
        net.check_healed(own, CHATS - 2);
    }
}

#[test]
fn one_sweep_salvages_the_damaged_blocks_of_many_idle_sessions() {
    let (mut net, own) = with_tables();
    net.restart(own);
    net.pass(1_500);
    for name in (CHATS..10 * CHATS).map(chat) {
        net.call(&create(&name));
        net.append(&name, &format!("<text of {name}>"));
    }
    net.pass(3_000);
    // Only the first pass after a start searches all chunks, and so finds all the damage.
    net.kill(own);
    net.restart(own);
    net.pass(1_500);
    let chunks = net.disk(own).files.iter_mut().filter(|it| matches!(it.0, FileName::Chunk(_)));
    let damaged: Vec<FileName> = chunks
        .map(|(file, bytes)| {
            bytes.fill(0xa5);
            *file
        })
        .collect();
    net.call(&delete(&chat(7)));
    net.pass(15_000);
    assert!(!damaged.iter().any(|file| net.disk(own).files.contains_key(file)));
    founders()[1..].iter().for_each(|other| net.disk(*other).unreadable = true);
    assert!((8..10 * CHATS).all(|number| net.events(own, &chat(number)).len() == 1));
}

#[test]
fn a_damaged_node_far_behind_first_applies_the_split_in_its_log() {
    let (mut net, own) = with_tables();
    net.restart(own);
    net.pass(1_500);
    // An entry of a child would prove to the next start that the split is committed.
    net.holds = |it| matches!(it, PeerMessage::Raft { group, .. } if GROUPS <= group.0);
    net.double();
    net.kill(own);
    net.holds = |_| false;
    net.held.clear();
    net.damage_record(own, &chat(7));
    net.pass(3_000);
    for name in (0..10 * CHATS).map(|number| chat(number % CHATS)) {
        net.append(&name, &noise(1, 900));
    }
    net.restart(own);
    net.pass(40_000);
    assert!(net.has_intact_tables(own));
    assert!((0..CHATS).all(|number| net.events(own, &chat(number)).len() == 11));
}

fn is_request(message: &PeerMessage) -> bool {
    matches!(message, PeerMessage::Snapshot { step: SnapshotStep::Request, .. })
}

impl Net {
    /// Replaces the first node by a fourth in all groups.
    fn replace_first(&mut self, doublings: u8) {
        let doublings = Doublings { ordered: doublings, complete: 0 };
        self.add(options(node(4, 1), GROUPS, 1 << 20), FakeDisk::default());
        self.tell_all(&OperatorTargets { doublings, ..targets(9, &[2, 3, 4]) });
        self.pass(60_000);
    }

    fn check_emptied(&mut self, own: NodeId) {
        assert_eq!((self.shard(own).damaged_table(), self.gauges(own).sessions), (None, 0));
        assert!(!self.disk(own).has_text("<text of"));
    }
}

#[test]
fn a_stalled_group_that_leaves_the_node_is_dropped() {
    for doublings in [0, 1] {
        let (mut net, own) = with_tables();
        net.damage_record(own, &chat(7));
        net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_secs(1);
        net.holds = is_request;
        net.restart(own);
        net.pass(2_000);
        net.append(&chat(7), "later");
        net.pass(500);
        (0..doublings).for_each(|_| net.double());
        assert!(net.shard(own).groups.iter().any(|group| group.is_loading()));
        net.replace_first(doublings);
        net.check_emptied(own);
    }
}

/// A node that has restarted with entries of a child in its log, and whose parent stalls before the
/// split. Its requests for snapshots are held.
fn with_parked_child() -> (Net, NodeId) {
    let (mut net, own) = with_tables();
    net.restart(own);
    net.pass(1_500);
    net.disk(own).full_for_checkpoints = true;
    net.append(&chat(7), "before the split");
    net.double();
    (0..CHATS).for_each(|number| _ = net.append(&chat(number), "<text of a child>"));
    net.pass(200);
    net.kill(own);
    net.disk(own).full_for_checkpoints = false;
    net.damage_record(own, &chat(7));
    net.nodes.get_mut(&own).unwrap().options.erase_pause = Duration::from_secs(1);
    net.holds = is_request;
    net.restart(own);
    net.pass(2_000);
    assert_eq!(net.shard(own).lineages().count(), 2 * (GROUPS as usize - 1));
    (net, own)
}

#[test]
fn a_child_heals_whose_entries_wait_for_a_stalled_split() {
    for restarts in [false, true] {
        let (mut net, own) = with_parked_child();
        net.holds = |it| {
            is_request(it) && matches!(it, PeerMessage::Snapshot { group, .. } if GROUPS <= group.0)
        };
        net.pass(10_000);
        assert_eq!(net.shard(own).lineages().count(), 2 * GROUPS as usize - 1);
        if restarts {
            net.kill(own);
            net.restart(own);
        }
        net.holds = |_| false;
        net.pass(20_000);
        for number in 0..CHATS {
            assert_eq!(net.events(own, &chat(number)).len(), 2 + usize::from(number == 7));
        }
        assert!(net.has_intact_tables(own) && net.shard(own).is_ready());
    }
}

#[test]
fn such_a_child_is_erased_after_it_has_left_the_node() {
    let (mut net, own) = with_parked_child();
    net.replace_first(1);
    net.holds = |_| false;
    net.pass(30_000);
    net.check_emptied(own);
}

#[test]
fn no_merge_hides_known_damage() {
    let (mut net, own) = with_tables();
    net.damage_record(own, &chat(7));
    net.holds = is_request;
    net.restart(own);
    net.pass(1_500);
    net.ask(own, Query::Session(id(&chat(7))));
    net.pass(1_500);
    let damage = net.shard(own).damaged_table().unwrap();
    for _ in 0..12 {
        (8..CHATS).for_each(|number| _ = net.append(&chat(number), "later"));
        net.nodes.get_mut(&own).unwrap().shard.as_mut().unwrap().flush_now();
        net.pass(100);
    }
    assert!(0 < net.shard(own).facts().table_merges);
    assert_eq!(net.shard(own).damaged_table(), Some(damage));
}

impl Net {
    /// Restarts all nodes with their chats in tables, and some records damaged.
    fn restart_with_damage(&mut self, damaged: &[(NodeId, String)]) {
        self.nodes.values_mut().for_each(|it| it.shard.as_mut().unwrap().flush_now());
        self.pass(500);
        founders().into_iter().for_each(|own| self.kill(own));
        damaged.iter().for_each(|(own, name)| self.damage_record(*own, name));
        founders().into_iter().for_each(|own| self.restart(own));
        self.pass(15_000);
    }

    fn group_of_chat(&self, name: &str) -> GroupId {
        self.nodes[&founders()[0]].options.placement.founding_group(name)
    }
}

/// A cluster in which each node leads several groups, and a chat that each node leads.
fn with_led_chats() -> (Net, Vec<(NodeId, String)>) {
    let mut net = Net::new(4 * GROUPS, 1 << 20);
    net.pass(15_000);
    for name in (0..CHATS).map(chat) {
        net.call(&create(&name));
        net.append(&name, "first");
    }
    let leaders = net.leaders();
    let led = |own| (0..CHATS).map(chat).find(|it| leaders[&net.group_of_chat(it).0] == own);
    let chats = founders().into_iter().map(|own| (own, led(own).unwrap())).collect();
    (net, chats)
}

#[test]
fn nodes_with_damage_in_different_groups_heal_each_other() {
    let (mut net, chats) = with_led_chats();
    net.restart_with_damage(&chats);
    let before = net.leaders();
    chats.iter().for_each(|(own, name)| _ = net.ask(*own, Query::Session(id(name))));
    assert!(chats.iter().all(|(own, _)| net.shard(*own).is_damaged()));
    net.pass(30_000);
    assert_eq!(net.leaders(), before);
    for (own, name) in chats {
        assert!(net.has_intact_tables(own) && !net.shard(own).is_damaged());
        assert_eq!(net.events(own, &name).len(), 1);
    }
}

#[test]
fn damage_costs_only_the_leadership_of_its_group() {
    let (mut net, chats) = with_led_chats();
    net.restart_with_damage(&chats[..1]);
    net.holds = |it| matches!(it, PeerMessage::Snapshot { step: SnapshotStep::Offer { .. }, .. });
    let ((own, name), mut expected) = (chats[0].clone(), net.leaders());
    let group = net.group_of_chat(&name).0;
    net.ask(own, Query::Session(id(&name)));
    net.pass(1_200);
    expected.insert(group, net.leaders()[&group]);
    assert!(expected[&group] != own && 0 < net.gauges(own).groups_led);
    for _ in 0..200 {
        net.pass(100);
        assert_eq!(net.leaders(), expected);
    }
    assert!(net.shard(own).is_damaged() && net.shard(own).unhealable_group().is_none());
    assert!(matches!(net.ask(own, Query::List(List::default())), Some(Reply::Sessions { .. })));
}

#[test]
fn two_damaged_replicas_fail_their_verification_and_wait_for_the_third() {
    let (mut net, chats) = with_led_chats();
    let [one, other, intact] = founders()[..] else { unreachable!("three nodes") };
    let (name, group) = (chats[0].1.clone(), net.group_of_chat(&chats[0].1));
    net.restart_with_damage(&[(one, name.clone()), (other, name)]);
    net.kill(intact);
    net.pass(2_000);
    assert!(!net.verifies(one, 1) && !net.verifies(other, 1));
    net.pass(5_000);
    let term = net.shard(one).status(group).term;
    net.pass(20_000);
    assert_eq!(net.shard(one).status(group).term, term, "the leadership stays where it is");
    assert_eq!([one, other].map(|it| net.shard(it).unhealable_group()), [Some(group); 2]);
    net.restart(intact);
    net.pass(20_000);
    assert!(net.verifies(one, 1) && net.verifies(other, 1));
}

#[test]
fn the_scrub_reads_an_index_and_a_record_that_memory_has() {
    for is_index in [false, true] {
        let (mut net, own) = with_tables();
        let options = &mut net.nodes.get_mut(&own).unwrap().options;
        (options.session_cache_bytes, options.scrub_interval) =
            (None, Some(Duration::from_secs(1)));
        net.restart(own);
        net.pass(3_000);
        net.events(own, &chat(7));
        if is_index {
            let table = &net.shard(own).machine.residency.tables.files[0];
            let (file, end) = (table.file(), usize::try_from(table.mark.index.end).unwrap());
            net.disk(own).files.get_mut(&file).unwrap()[end - 1] ^= 1;
        } else {
            net.damage_record(own, &chat(7));
        }
        assert!(!net.has_intact_tables(own));
        net.pass(10_000);
        net.check_healed(own, CHATS);
    }
}
