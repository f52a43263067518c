//! Situations in which the simulator must not blame a correct cluster.

use std::sync::Arc;

use model::limits::IDEMPOTENCY_KEYS_PER_SESSION;
use raft::{EntryId, Index, Membership, Term};

use crate::base::count::Reached;
use crate::base::queue::{MILLI, SECOND, Time};
use crate::checkers::invariants::{Seen, UNKNOWN};
use crate::clients::key_window::KeyWindow;
use crate::faults::nemesis::Operation;
use crate::machines::network::Weather;
use crate::machines::node::Caller;
use crate::options::Options;
use crate::world::run::found;
use crate::world::{HARNESS, World};

/// Three nodes with one group, and no clients.
fn world() -> World {
    let (shards, weather) = (vec![1], Weather::calm());
    let mut options = Options { shards, weather, groups: 1, clients: 0, ..Options::plain(0) };
    options.resize(3);
    found(options)
}

#[test]
fn the_audit_waits_for_a_command_that_its_client_has_abandoned() {
    let mut world = world();
    world.start_nodes();
    world.run_until(Time(5 * SECOND));
    for node in 0..3 {
        world.operation(&Operation::Stuck { node, lasts: 300 * MILLI });
        let create = world.ground.create(0, world.now());
        world.arrive(Caller { client: HARNESS, number: 0 }, node, create.into());
    }
    world.run_until(world.now() + 10 * MILLI);
    assert!(!world.all_is_committed());
    world.quiesce();
    assert!(world.all_is_committed());
}

#[test]
fn only_a_damaged_disk_may_lose_every_trace_of_a_group() {
    for is_damaged in [false, true] {
        let mut world = world();
        world.checker.hard_state(0, world.nodes[0].id(), (Term(9), None));
        world.nodes[0].scarred = is_damaged;
        world.start_nodes();
        world.run_until(Time(3 * SECOND));
        assert!(world.unled().is_empty());
        assert_eq!(world.checker.findings.is_empty(), is_damaged);
    }
}

#[test]
fn a_learner_may_lag_only_while_its_disk_is_busy() {
    let mut world = world();
    let (leader, learner) = (world.nodes[0].id(), world.nodes[1].id());
    let (term, index) = (Term(1), Index(1));
    let members = Arc::new(Membership::new(vec![leader], vec![learner]));
    world.checker.membership(0, (index, term), &members);
    let entries = [Seen { term, index, digest: UNKNOWN }];
    world.checker.append(0, (term, leader), EntryId::default(), (&entries, index));
    world.nodes[1].disks[0].log_micros = SECOND;
    assert!(world.learners_never_wait(SECOND));
    assert!(!world.learners_never_wait(2 * SECOND));
}

#[test]
fn writers_retry_within_the_keys_that_a_session_remembers() {
    let mut keys = KeyWindow::default();
    keys.take(0);
    for place in 1..IDEMPOTENCY_KEYS_PER_SESSION {
        assert!(keys.has_room());
        keys.take(place);
        keys.release(place);
    }
    assert!(!keys.has_room());
    keys.release(0);
    assert!(keys.has_room());
}

#[test]
fn a_node_with_a_damaged_log_waits_for_the_others_and_replaces_its_files() {
    let options = "features=none nodes=3 load=light faults=kill,lost-write,misdirect calm=200";
    super::reaches(options, &[Reached::ReplacementDelayed, Reached::DamagedFilesReplaced]);
}
