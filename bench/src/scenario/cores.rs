//! The `cores` scenario: a shard on each of several threads, without sockets and disks. The threads
//! share what the cores of a server share for an append, the allocator and the metrics. If either
//! made them wait for each other, a thread would take fewer appends beside others than alone.

mod null_disk;

use std::sync::{Barrier, LazyLock};
use std::thread;
use std::time::{Duration, Instant};

use model::api::Reply;
use model::command::{Append, Command, Create, Dedupe, Principal};
use model::ids::{Micros, Now, Placement, SessionId, ShardId};
use model::limits::GROUPS_DEFAULT;
use net::{AppendMeters, Exposition};
use shard::NodeId;
use shard::cluster::Cluster;
use shard::effect::{Clients, Effect, FromShard, Input, NoPeers, Ticket, ToShard, perform};
use shard::recovery;
use shard::shard::{Options, Shard};

use crate::hog::Hogs;
use crate::options::{Common, Cores};
use crate::report::{Figure, Report, Unit};
use crate::request::prose::Prose;
use crate::scenario::cores::null_disk::NullDisk;
use crate::scenario::disk::per_second;
use crate::scenario::{quotient, rounds, seconds};

/// The sessions of a shard. Each gets an append in every turn, as if it had a client of its own.
const SESSIONS: usize = 64;
/// Small, so that a round has many flushes.
const HOT_BYTES: u64 = 16 * 1024 * 1024;

/// A process has one recorder of metrics.
static EXPOSITION: LazyLock<Result<Exposition, String>> = LazyLock::new(Exposition::install);

/// Runs the scenario.
///
/// # Errors
/// If it cannot be completed.
pub(crate) fn run(options: &Cores, common: &Common) -> Result<Report, String> {
    let mut report = Report::new("cores");
    report.set("payload_bytes", options.bytes);
    let exposition = EXPOSITION.as_ref().map_err(String::clone)?;
    let (time, cpus) = (seconds(options.seconds)?, thread::available_parallelism());
    let most = options.threads.or(cpus.ok()).map_or(1, usize::from);
    let counts =
        || std::iter::successors(Some(1), |count| (*count < most).then(|| most.min(2 * count)));
    rounds(common, |_, background| {
        let _hogs = Hogs::start(background.hogs);
        let mut alone = None;
        for threads in counts() {
            let appends = together(threads, time, options.bytes, exposition)?;
            let ideal = u128::from(*alone.get_or_insert(appends)) * threads as u128;
            let share =
                Figure::new("a thread / alone", Unit::Ratio, quotient(appends.into(), ideal));
            let case = format!("{}, {threads} threads", background.name);
            report.add(&case, vec![per_second("appends", appends, time), share]);
        }
        Ok(())
    })?;
    Ok(report.conclude())
}

/// The appends that so many threads take in the same time.
fn together(
    threads: usize,
    time: Duration,
    bytes: usize,
    exposition: &Exposition,
) -> Result<u64, String> {
    let start = Barrier::new(threads);
    let work = |core| {
        let opened = Core::open(AppendMeters::new(core, exposition));
        start.wait();
        opened?.append_for(time, bytes)
    };
    thread::scope(|scope| {
        let running: Vec<_> = (0..threads).map(|core| scope.spawn(move || work(core))).collect();
        running.into_iter().map(|it| it.join().map_err(|_| "a thread has panicked")?).sum()
    })
}

/// What one thread owns.
struct Core {
    shard: Shard,
    disk: NullDisk,
    effects: Vec<Effect>,
    replies: Replies,
    meters: AppendMeters,
    began: Instant,
}

#[derive(Default)]
struct Replies(Vec<Reply>);

impl Clients for Replies {
    fn answer(&mut self, answer: FromShard) {
        if let FromShard::Reply { reply, .. } = answer {
            self.0.push(reply);
        }
    }
}

impl Core {
    /// A shard that leads all its groups.
    fn open(meters: AppendMeters) -> Result<Core, String> {
        let (placement, cluster) =
            (Placement::new(GROUPS_DEFAULT, 1), Cluster::alone(NodeId(1 << 32)));
        let options = Options::new(placement, ShardId(0), 1, 1, HOT_BYTES, cluster);
        let mut disk = NullDisk::default();
        let (shard, _) = recovery::open(options, &mut disk, |_| {})?;
        let (effects, replies) = Default::default();
        let mut core = Core { shard, disk, effects, replies, meters, began: Instant::now() };
        core.carry_out(std::iter::empty());
        Ok(core)
    }

    fn append_for(mut self, time: Duration, bytes: usize) -> Result<u64, String> {
        let id = |number| SessionId::new(format!("bench-{number:08}")).expect("it is not empty");
        let sessions: Vec<SessionId> = (0..SESSIONS).map(id).collect();
        self.carry_out(sessions.iter().cloned().map(|session| {
            let (metadata, creator) = ("{}".into(), Principal::service());
            Command::Create(Create { session, title: None, metadata, creator, at: 0 })
        }));
        self.replies.0.clear();
        let mut prose = Prose::of_writer(0);
        let (end, mut appends) = (Instant::now() + time, 0);
        while Instant::now() < end {
            let asked = Instant::now();
            self.carry_out(sessions.iter().cloned().map(|session| {
                let text = prose.take(bytes);
                let fragment = format!(r#""type":"content","payload":{{"text":"{text}"}}"#);
                let (fragment, dedupe) = (fragment.as_str().into(), Dedupe::Nothing);
                let (expected_seq, fingerprint) = (None, [0; 16]);
                Command::Append(Append {
                    session,
                    fragment,
                    dedupe,
                    expected_seq,
                    fingerprint,
                    at: 0,
                })
            }));
            let took = asked.elapsed();
            for reply in self.replies.0.drain(..) {
                if !matches!(reply, Reply::Appended(_)) {
                    return Err(format!("an append got {reply:?}"));
                }
                self.meters.count(bytes, took);
                appends += 1;
            }
        }
        Ok(appends)
    }

    /// Gives commands to the shard, and takes turns until it has nothing more to do.
    fn carry_out(&mut self, commands: impl Iterator<Item = Command>) {
        let micros = u64::try_from(self.began.elapsed().as_micros()).expect("a round is short");
        let now = Now { monotonic: model::ids::Instant::from_micros(micros), wall: Micros(micros) };
        for (command, number) in commands.zip(0..) {
            let request = ToShard::Request { ticket: Ticket(number), request: command.into() };
            self.shard.step(Input::Client(request), now);
        }
        loop {
            self.shard.settle(now, &mut self.effects);
            perform(&mut self.effects, &mut self.disk, &mut self.replies, &mut NoPeers);
            if self.disk.0.is_empty() && !self.shard.has_work() {
                return;
            }
            self.disk.0.drain(..).for_each(|done| self.shard.step(Input::Disk(done), now));
        }
    }
}
