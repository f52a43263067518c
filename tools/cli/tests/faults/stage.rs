//! The test environment: a cluster under load, with phases of faults and a final check.

use std::fs::File;
use std::path::Path;
use std::sync::Arc;
use std::thread::JoinHandle;
use std::time::Duration;

use histories::history::Stored;
use histories::time::Time;
use histories::verdict::Findings;

use crate::client::balancer::Balancer;
use crate::figures::{Phase, print_phases, print_recoveries};
use crate::fleet::Fleet;
use crate::ground::alone;
use crate::harness::TIMEOUT;
use crate::harness::wait::{holds_within, quarantine_max};
use crate::record::{Record, SESSIONS};
use crate::switch::{CLIENTS, NODES, Switch};
use crate::{judge, load};

/// How long the load continues while a drill waits for leaderships to move: twice a node's first
/// quarantine.
const BALANCE_UNDER_LOAD: Duration = Duration::from_secs(20);

/// A cluster under load.
#[derive(Debug)]
pub(crate) struct Stage {
    pub(crate) record: Arc<Record>,
    name: &'static str,
    clients: Vec<JoinHandle<()>>,
    tails: Vec<JoinHandle<()>>,
    balancer: Balancer,
    pub(crate) fleet: Fleet,
    phases: Vec<Phase>,
    /// The faults and their times.
    hits: Vec<(&'static str, Time)>,
    _alone: File,
}

impl Stage {
    /// Starts the environment, with this thread in the clients' network.
    pub(crate) fn up(name: &'static str) -> Stage {
        Stage::prepared(name, |_| {})
    }

    /// The same with nodes that `prepare` configures before their first start.
    pub(crate) fn prepared(name: &'static str, prepare: impl FnOnce(&mut Fleet)) -> Stage {
        Stage::under(name, None, prepare, load::clients)
    }

    /// The same with nodes that run another binary.
    pub(crate) fn of_binary(name: &'static str, binary: &Path) -> Stage {
        Stage::prepared(name, |fleet| (0..NODES).for_each(|node| fleet.install(node, Some(binary))))
    }

    /// The same with only those clients that measure interruptions. None of them connects to the
    /// node `avoided`.
    pub(crate) fn steady(name: &'static str, avoided: Option<usize>) -> Stage {
        Stage::under(name, None, |_| {}, |record| load::steady(record, avoided))
    }

    /// The same clients with so many nodes on each host, and each host a zone.
    pub(crate) fn in_zones(name: &'static str, per_zone: usize) -> Stage {
        Stage::under(name, Some(per_zone), |_| {}, |record| load::steady(record, None))
    }

    fn under(
        name: &'static str,
        per_zone: Option<usize>,
        prepare: impl FnOnce(&mut Fleet),
        load: impl FnOnce(&Arc<Record>) -> Vec<JoinHandle<()>>,
    ) -> Stage {
        let alone = alone();
        let switch = Switch::new().expect("the machine allows network namespaces");
        switch.host(CLIENTS).enter().expect("a network can be entered");
        let mut fleet = Fleet::new(switch, per_zone);
        prepare(&mut fleet);
        fleet.start();
        let record = Arc::new(Record::new());
        load::create(&record);
        let balancer = Balancer::start();
        let (clients, tails) = (load(&record), load::tails(&record));
        let stage = Stage {
            record,
            name,
            clients,
            tails,
            balancer,
            fleet,
            phases: Vec::new(),
            hits: Vec::new(),
            _alone: alone,
        };
        stage.record.await_progress(stage.record.now());
        stage
    }

    /// Runs a phase with a fault, then repairs the network. Afterwards every session must accept
    /// appends.
    pub(crate) fn phase(&mut self, name: impl Into<String>, work: impl FnOnce(&mut Stage)) {
        let from = self.record.now();
        work(self);
        let to = self.record.now();
        self.fleet.switch.heal();
        self.record.await_progress(self.record.now());
        self.phases.push(Phase { name: name.into(), from, to });
    }

    /// A phase after which every node must become ready again.
    pub(crate) fn phase_and_ready(&mut self, name: String, work: impl FnOnce(&mut Stage)) {
        self.phase(name, work);
        self.fleet.await_ready();
    }

    /// Waits until leaderships have moved by themselves. On a slow machine the load keeps nodes
    /// short of CPU, and such nodes do not balance. The clients then pause.
    #[track_caller]
    pub(crate) fn await_leaders(&self, what: &str, is_so: impl Fn(&Fleet) -> bool) {
        let fleet = &self.fleet;
        if holds_within(BALANCE_UNDER_LOAD, || is_so(fleet)) {
            return;
        }

        println!("{what}: not yet, so the clients pause\n{}", fleet.describe_leaders());
        self.record.set_paused(true);
        let have_moved = holds_within(quarantine_max() + TIMEOUT, || is_so(fleet));
        assert!(have_moved, "{what}: not in time\n{}", fleet.describe_leaders());
        self.record.set_paused(false);
    }

    /// Waits until each node leads its share of the groups.
    #[track_caller]
    pub(crate) fn await_balance(&self) {
        self.await_leaders("each leads what it should", Fleet::is_balanced);
    }

    /// Kills several nodes at once.
    pub(crate) fn kill(&mut self, what: &'static str, nodes: &[usize]) {
        let at = self.record.now();
        for node in nodes {
            self.fleet.kill(*node);
        }
        self.hit(what, at);
    }

    /// Records a fault; the report contains the time to recovery.
    pub(crate) fn hit(&mut self, what: &'static str, at: Time) {
        self.hits.push((what, at));
    }

    /// Stops the load and checks all responses.
    ///
    /// # Panics
    /// If they are inconsistent.
    pub(crate) fn finish(self) {
        self.finish_with(|_, _| {});
    }

    /// The same, and then a further check of the sessions' logs while the nodes still run.
    pub(crate) fn finish_with(mut self, check: impl FnOnce(&Stage, &[Vec<Stored>])) {
        self.record.stop();
        for client in self.clients.drain(..) {
            client.join().expect("a client gets its answers");
        }
        self.fleet.await_ready();
        let mut findings = Findings::default();
        let logs = judge::logs(&self.record, &mut findings);
        for tail in self.tails.drain(..) {
            tail.join().expect("a tail sees all");
        }
        judge::judge(&self.record, &logs, &mut findings);
        self.report(logs.iter().map(Vec::len).sum());
        for violation in findings.iter() {
            println!("{violation}");
        }
        assert!(findings.is_empty(), "responses are inconsistent");
        judge::would_notice(&self.record, &logs);
        check(&self, &logs);
    }

    fn report(&self, events: usize) {
        let each = 0..SESSIONS;
        let operations: u64 = each.clone().map(|s| self.record.history(s).operations()).sum();
        let streams: usize = each.map(|session| self.record.history(session).streams.len()).sum();
        println!(
            "{}: {events} events, {operations} operations judged, {streams} tails, {} requests \
             sent again by the balancer, {} packets lost",
            self.name,
            self.balancer.repeated(),
            self.fleet.switch.lost(),
        );
        let mut names: Vec<&str> = Vec::new();
        for phase in &self.phases {
            if !names.contains(&&*phase.name) {
                names.push(&phase.name);
            }
        }
        for name in names {
            let phases = self.phases.iter().filter(|phase| phase.name == name);
            print_phases(&self.record, name, &phases.collect::<Vec<_>>());
        }
        let mut kinds: Vec<&str> = self.hits.iter().map(|(what, _)| *what).collect();
        kinds.sort_unstable();
        kinds.dedup();
        for kind in kinds {
            let hits = self.hits.iter().filter(|(what, _)| *what == kind);
            let times: Vec<Time> = hits.map(|(_, at)| *at).collect();
            print_recoveries(&self.record, kind, &times);
        }
    }
}

impl Drop for Stage {
    fn drop(&mut self) {
        // After `finish` this has no effect.
        self.record.fail();
        for thread in self.clients.drain(..).chain(self.tails.drain(..)) {
            let _ = thread.join();
        }
    }
}
