//! Runs one core: its shards' drivers, the clients of the file threads, the queues to other cores,
//! its listeners, and the heartbeat that drives all their clocks.

use std::cell::{Cell, RefCell};
use std::rc::Rc;
use std::sync::Arc;
use std::sync::mpsc::SyncSender;
use std::time::{Duration, Instant};

use metrics::{Histogram, histogram};
use model::ids::ShardId;
use model::metric::Metric;
use runtime::watchdog::Heartbeat;
use runtime::{LogWriter, reactor, rt};
use shard::shard::Shard;

use crate::driver::{Clock, Driver};
use crate::inbox::Inbox;
use crate::routing::gateway::Gateway;
use crate::routing::hub::{Homes, Hub};
use crate::routing::mesh::{self, Ends};
use crate::routing::peers::Heard;
use crate::settings::{ListenerTask, Settings};
use crate::status::stop::Stopper;
use crate::storage::archive::NoArchive;
use crate::storage::disk::{FileClient, ShardDisk};
use crate::storage::files::FileThreads;
use crate::storage::layout::ShardDir;
use crate::tick_clock::{BEAT_ACTIVE, BEAT_IDLE, TICK_CLUSTER, TICK_IDLE, TickClock};

/// What one core needs to run.
pub(crate) struct Plan {
    pub(crate) core: usize,
    pub(crate) homes: Homes,
    pub(crate) shards: Vec<(ShardId, Shard)>,
    pub(crate) ends: Ends,
    pub(crate) files: FileThreads,
    pub(crate) listeners: ListenerTask,
    pub(crate) settings: Settings,
    pub(crate) stopper: Stopper,
    pub(crate) heard: Heard,
    pub(crate) clock: Clock,
    /// Checked by the watchdog; dropped when the core ends.
    pub(crate) heartbeat: Arc<Heartbeat>,
    /// Receives a message once the core runs. Dropped without one if the core cannot start.
    pub(crate) started: SyncSender<()>,
}

/// The parts of a shard that the heartbeat checks.
struct WatchedShard {
    tick_clock: Rc<TickClock>,
    inbox: Rc<Inbox>,
    disk: ShardDisk,
}

impl Plan {
    /// Runs the core until the node stops.
    ///
    /// # Errors
    /// The kernel's reason to refuse a log's writer, or the listeners' error.
    pub(crate) async fn run(self) -> Result<(), String> {
        let Plan {
            core, homes, shards, ends, files, listeners, settings, heard, heartbeat, ..
        } = self;
        let (stopper, clock, started) = (self.stopper, self.clock, self.started);
        let hub = Rc::new(Hub::new(core, &homes, stopper.clone(), heard));
        // Operators may have changed what is configured, so the shards get the operators' targets
        // before they start.
        hub.send_targets();
        let weak = Rc::downgrade(&hub);
        hub.clients.on_loss(move |member| {
            if let Some(hub) = weak.upgrade() {
                hub.lost_node(member);
            }
        });
        let disks: Rc<RefCell<Vec<(ShardId, ShardDisk)>>> = Rc::default();
        let homecoming = Rc::clone(&disks);
        let files = FileClient::start(files, move |done| {
            let disks = homecoming.borrow();
            let home = disks.iter().find(|(id, _)| *id == done.shard);
            home.expect("jobs come from the disks of this core").1.job_done(done);
        });
        let files = files.map_err(|error| format!("file threads cannot be heard: {error}"))?;
        let archive = settings.archive.clone().unwrap_or_else(|| Arc::new(NoArchive));
        let tick_idle = if settings.cluster.is_alone() { TICK_IDLE } else { TICK_CLUSTER };
        let mut watched = Vec::new();
        for (id, shard) in shards {
            let inbox = hub.inbox(id);
            let tick_clock = Rc::new(TickClock::new(tick_idle, clock.start));
            let log = LogWriter::new(settings.sync)
                .map_err(|error| format!("cannot start the writer of a log: {error}"))?;
            let disk = ShardDisk::new(
                id,
                ShardDir::new(&settings.data_dir, id),
                &settings,
                log,
                Rc::clone(&inbox),
                Rc::clone(&files),
                Arc::clone(&archive),
            );
            disks.borrow_mut().push((id, disk.clone()));
            watched.push(WatchedShard {
                tick_clock: Rc::clone(&tick_clock),
                inbox: Rc::clone(&inbox),
                disk: disk.clone(),
            });
            let peers = hub.peers.clone();
            let (hub, stopper) = (Rc::clone(&hub), stopper.clone());
            let driver = Driver { id, shard, hub, inbox, disk, peers, tick_clock, stopper, clock };
            rt::spawn_local(driver.run());
        }
        let deliver = Rc::clone(&hub);
        mesh::start(ends, hub.outboxes(), Rc::new(move |mail| deliver.deliver(mail)));
        let clocks: Vec<Rc<TickClock>> = watched.iter().map(|p| Rc::clone(&p.tick_clock)).collect();
        let watch = Watch {
            core,
            watched,
            files: Rc::clone(&files),
            hub: Rc::clone(&hub),
            stopper: stopper.clone(),
            stalls: histogram!(Metric::TurnStall.name(), "core" => core.to_string()),
            revision: Cell::new(0),
        };
        rt::spawn_local(watch.run(heartbeat));
        // If another core failed to start, the receiver is gone. The node then stops this core too.
        let _ = started.send(());
        let outcome = listeners(Gateway::new(hub)).await;
        if outcome.is_err() {
            stopper.begin();
        }
        stopper.listener_closed();
        while !stopper.listeners_closed() || !clocks.iter().all(|tick_clock| tick_clock.ended()) {
            rt::sleep(BEAT_ACTIVE).await;
        }
        files.close();
        outcome
    }
}

/// The heartbeat task of a core: it drives the clocks of the core's shards.
struct Watch {
    core: usize,
    watched: Vec<WatchedShard>,
    files: Rc<FileClient>,
    hub: Rc<Hub>,
    stopper: Stopper,
    /// The delays of heartbeats, caused by a long task or another program.
    stalls: Histogram,
    /// Revision of the operators' targets that the shards got last.
    revision: Cell<u64>,
}

impl Watch {
    async fn run(self, heartbeat: Arc<Heartbeat>) {
        let mut period = BEAT_ACTIVE;
        loop {
            heartbeat.beat();
            let before = Instant::now();
            rt::sleep(period).await;
            period = self.beat(before.elapsed().saturating_sub(period));
        }
    }

    /// One heartbeat. It also checks everything that is due or waiting, in case a wake-up was lost
    /// anywhere. Returns the time until the next beat.
    fn beat(&self, late: Duration) -> Duration {
        self.stalls.record(late);
        self.stopper.note_heartbeat(self.core);
        let now = Instant::now();
        let stopping = self.stopper.stopping();
        let mut pause = if stopping { BEAT_ACTIVE } else { BEAT_IDLE };
        let revision = self.stopper.status().revision();
        if self.revision.replace(revision) != revision {
            self.hub.send_targets();
        }
        for WatchedShard { tick_clock, inbox, disk } in &self.watched {
            pause = pause.min(tick_clock.beat(now, stopping));
            disk.look();
            if tick_clock.due() || inbox.waiting() {
                inbox.nudge();
            }
        }
        self.files.flush();
        reactor::look();
        if stopping {
            self.hub.wake_stopped();
        }
        pause
    }
}
