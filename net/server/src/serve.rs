//! Starts a server: settings, data directory, shards, cores, listeners.

use std::path::Path;
use std::sync::Arc;
use std::sync::atomic::Ordering;
use std::thread;
use std::time::Duration;

use archive::tasks::{Pace, Schedule};
use archive::{Archiver, Threads};
use model::config::{self, Adapter, AuthMode, Secret, ServeConfig};
use model::doubling::groups_default;
use model::health::Cause;
use model::intent::Intent;
use model::limits::SEGMENT_BYTES;
use model::metric::Metric;
use net::{
    ArchiveLookup, Auth, Bounds, Exposition, Operator, OperatorConfig, ServerTls, StartingNode,
    StartupListener, Webhooks,
};
use node::storage::data_dir::provenance::Provenance;
use node::storage::starts::StartMark;
use node::{Archive, Cores, DataDir, Settings, SettingsFile, StartProgress, Wanted, kept_intent};

use crate::archiving::access::ArchiveAccess;
use crate::archiving::reconciling::{self, Reconciling};
use crate::archiving::{Archiving, directory};
use crate::backlog::Backlog;
use crate::disk_budget::DiskBudget;
use crate::disk_watch::DiskWatch;
use crate::failure::Failure;
use crate::listeners::{self, Services};
use crate::notify::Notifier;
use crate::setting_warnings::{Process, in_memory, missing_cores};
use crate::shards::{Opener, replacement_notices};
use crate::signals::Guard;
use crate::{backup_watch, certificates, cluster, logging, machine, ops_files, ports, preflight};

/// Whether this build has the speed of production. `build.rs` decides that.
pub const IS_OPTIMIZED: bool = cfg!(optimized);

/// The clients whose requests are accepted.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Audience {
    /// All clients that reach the port.
    Everyone,
    /// Programs and pages of this machine. Requests of other web pages in a local browser are
    /// refused.
    ThisMachine,
}

/// What the program found in the settings, before the log had started.
#[derive(Debug)]
pub struct Remarks {
    pub warnings: Vec<String>,
    /// Settings that have no effect and need none.
    pub harmless: Vec<String>,
}

/// Runs a server until a signal stops it. When it accepts requests, `when_up` is called with its
/// settings and its operator's token. The operator's commands will read `settings_file`.
///
/// # Errors
/// Why the server could not start or continue.
pub fn run(
    config: ServeConfig,
    settings_file: Option<&Path>,
    remarks: Remarks,
    audience: Audience,
    when_up: impl FnOnce(&ServeConfig, &Secret) -> Result<(), Failure>,
) -> Result<(), Failure> {
    logging::start(config.log_format, config.log_level, config.audit)?;
    for warning in remarks.warnings {
        tracing::warn!("{warning}");
    }
    for line in remarks.harmless {
        tracing::debug!("{line}");
    }
    let outcome = serve(config, settings_file, audience, when_up).map_err(Failure::log);
    logging::finish();
    outcome
}

fn serve(
    mut config: ServeConfig,
    settings_file: Option<&Path>,
    audience: Audience,
    when_up: impl FnOnce(&ServeConfig, &Secret) -> Result<(), Failure>,
) -> Result<(), Failure> {
    if !config.allows_core_dumps {
        machine::forbid_core_dumps()?;
    }
    machine::take_small_pages();
    runtime::allocator::shorten_purge_delay();
    let is_open = config.auth == AuthMode::None && config.contexts.api_key.is_none();
    if is_open && !config.listen.ip().is_loopback() {
        tracing::warn!(listen = %config.listen, "authentication is off: anyone who can reach this address has full access");
    }
    if let Some(warning) = in_memory(&config) {
        tracing::warn!("{warning}");
    }
    preflight::usable(&config)?;
    // Before the first metric is recorded: earlier values are lost.
    let exposition = if config.telemetry { Exposition::install() } else { Ok(Exposition::off()) };
    let exposition = exposition.map_err(Failure::failed)?;
    let timeout = Duration::from_millis(config.shutdown_timeout_ms);
    let notifier = Notifier::start();
    let guard = Guard::start(timeout, notifier.clone())?;
    let cores = config.cores.unwrap_or_else(cores_default);
    let mut data_dir =
        DataDir::open(&config.data_dir, &config.cluster.own, wanted(&config, cores))?;
    let shard_count = data_dir.manifest().placement.shards();
    config.connections_max = machine::connections_max(config.connections_max, cores, shard_count)?;
    machine::prepare(&config, data_dir.path(), cores, shard_count)?;
    machine::report_io();
    machine::report_pinning();
    if let Some(warning) = missing_cores(&config, Process::own()) {
        tracing::warn!("{warning}");
    }
    ports::of(&config).try_for_each(|(address, settings)| ports::await_free(address, settings))?;
    // The following steps may take long, since they depend on other nodes and on the size of the
    // log.
    let token = ops_files::write_token(data_dir.path())?;
    ops_files::write_settings_path(data_dir.path(), settings_file)?;
    let tls = server_tls(&config, data_dir.path())?;
    let progress = StartProgress::default();
    let intent = wanted_last(&data_dir);
    let groups = groups_now(&data_dir, &intent);
    let startup_listener =
        startup_listener(&config, tls.clone(), token.clone(), progress.clone(), groups)?;
    let (address, is_tls) = match config.ops_listen {
        Some(address) => (address, false),
        None => (config.listen, tls.is_some()),
    };
    ops_files::write_address(data_dir.path(), address, is_tls)?;
    notifier.ready();
    notifier.follow(progress.clone());
    let is_copy = data_dir.provenance() != Provenance::Original;
    let memory = reconciling::recall(&data_dir, &config);
    let mut membership = cluster::join(&mut data_dir, &mut config, &progress)?;
    record_constants(&config, cores);
    let groups = groups_now(&data_dir, &intent);
    if let Some(configured) = config.groups.filter(|configured| groups < *configured) {
        tracing::warn!(
            "{} is {configured}, but this node knows of {groups} groups; only `starcite ops groups double` adds groups to a cluster",
            config::NUM_GROUPS.name
        );
    }
    let core_count = Some(usize::try_from(cores).expect("a number of 32 bits"));
    let threads = Cores::threads(core_count)?;
    let mark = ClearedOnDrop(StartMark::set(data_dir.path()));
    guard.clear_at_signal(mark.0.clone());
    let crashes = mark.0.crashes();
    let opener = Opener {
        threads: &threads,
        config: &config,
        intent: &intent,
        progress: &progress,
        crashes,
    };
    let mut shards = opener.open_or_replace(&mut data_dir, &mut membership)?;
    let cluster = membership.for_shards(&config, &intent);
    let place = (membership.cluster(), cluster.is_alone());
    let reconciling = Reconciling::prepare(&config, &data_dir, place, memory, &mut shards);
    let archiving = start_archiver(&config, cores, membership.cluster(), is_copy, &reconciling)?;
    let archive = archiving.as_ref().map(|archiving| archiving.archiver.clone());
    let access = archive.clone().map(|archiver| Arc::new(ArchiveAccess(archiver)));
    let settings = Settings {
        data_dir: data_dir.path().to_owned(),
        cores: core_count,
        placement: data_dir.manifest().placement,
        sync: machine::sync_strategy(&config),
        segment_bytes: SEGMENT_BYTES,
        cluster,
        intent,
        archive: access.clone().map(|it| it as Arc<dyn Archive>),
    };
    let (startup, provenance) = (membership.startup(), membership.provenance());
    let links = membership.links(&config);
    let operator = Operator::new(OperatorConfig {
        cluster: config.cluster.clone(),
        groups: settings.placement.groups(),
        data_dir: config.data_dir.clone(),
        token: token.clone(),
        startup,
        links: links.clone(),
        keeper: Some(SettingsFile::start(data_dir.path()).map_err(Failure::failed)?),
    });
    let notices = certificates::watch(&config, tls.clone(), membership.credentials());
    let notices = notices.map_err(Failure::failed)?;
    let (own_tokens, rate) = (config.own_tokens.as_ref(), config.rates);
    let auth = Auth::start(&config.auth, own_tokens, rate, data_dir.path());
    let auth = auth.map_err(Failure::failed)?;
    auth.callers.set_awaits_archive(reconciling.start.memory.is_copy);
    let webhooks = Webhooks::new(config.webhook_allow.clone());
    let disk_watch = disk_watch(&config, data_dir.path(), archiving.as_ref())?;
    let disk_notices = disk_watch.as_ref().map(|watch| watch.notices.clone()).unwrap_or_default();
    let stall_notices = archiving.as_ref().map(|it| it.backlog.stall_notices.clone());
    let defect_notices = archiving.as_ref().map(|it| it.backlog.defect_notices.clone());
    let operator = operator
        .with_cluster(membership.cluster())
        .with_archive(archiving.as_ref().map(|it| it.backlog.watch()))
        .with_archive_lookup(access.map(|it| it as Arc<dyn ArchiveLookup>))
        .with_reconciliation(reconciling.operator)
        .with_bounds(Bounds {
            session_store_bytes: config.session_store_bytes,
            fills_disk: archiving.is_some() && config.archive.disk_max_bytes.is_none(),
        })
        .with_backup_bytes(backup_watch::start(data_dir.path()).map_err(Failure::failed)?)
        .with_notices(Cause::ArchiveStalled, stall_notices.unwrap_or_default())
        .with_notices(Cause::ArchiveUnsuitable, defect_notices.unwrap_or_default())
        .with_notices(Cause::CertificateExpires, notices)
        .with_notices(Cause::DataReplaced, replacement_notices(&data_dir))
        .with_notices(Cause::DiskOverBound, disk_notices)
        .with_notices(Cause::IssuerKeys, auth.notices())
        .with_notices(Cause::ClientsRefused, auth.callers.notices())
        .with_notices(Cause::FeedStuck, webhooks.stuck_feeds())
        .with_notices(Cause::FeedLagging, webhooks.lagging_feeds())
        .with_notices(Cause::Subscriptions, webhooks.notices());
    let services =
        Services { tls, auth, exposition, operator, links, archiving, disk_watch, webhooks };
    let (task, opened, serving) = listeners::of(&config, audience, cores, services);
    let node = Cores::start_on(threads, &settings, shards, task)?;
    node.stopper().status().set_provenance(provenance);
    guard.watch(node.stopper());
    notifier.watch(node.stopper());
    progress.follow(node.stopper());
    mark.0.forget_crashes_later();
    if (0..cores).all(|_| opened.recv() == Ok(true)) {
        startup_listener.close();
        serving.store(true, Ordering::Release);
        notifier.status("Serving");
        log_started(&config, &settings, cores);
        when_up(&config, &token)?;
    }
    let stopper = node.stopper();
    node.join()?;
    if let Some(archiver) = archive {
        reconciling::record_stop(&config, stopper.status(), &archiver);
    }
    if let Err(error) = data_dir.forget_replacement() {
        tracing::warn!("{error}; the status keeps its warning about replaced data");
    }
    tracing::info!("stopped");
    drop(mark);
    drop(data_dir);
    Ok(())
}

/// A start that is refused with its cause is no crash, and neither is a stop.
struct ClearedOnDrop(StartMark);

impl Drop for ClearedOnDrop {
    fn drop(&mut self) {
        if !thread::panicking() {
            self.0.clear();
        }
    }
}

/// The number of groups, as far as the directory knows.
fn groups_now(data_dir: &DataDir, intent: &Intent) -> u32 {
    data_dir.manifest().placement.groups_after(intent.doublings().complete)
}

/// The expected layout of the data directory.
pub(crate) fn wanted(config: &ServeConfig, cores: u32) -> Wanted {
    Wanted {
        groups: config.groups,
        groups_default: groups_default(config.cluster.write.len()),
        shards: config.shards,
        shards_default: cores,
    }
}

/// TLS for clients, if it is configured. The certificate is also written to the data directory for
/// the operator's commands.
fn server_tls(config: &ServeConfig, data_dir: &Path) -> Result<Option<ServerTls>, Failure> {
    let Some(files) = &config.tls else { return Ok(None) };
    let data_dir = data_dir.to_owned();
    let announce = move |certificate: &str| {
        if let Err(why) = ops_files::write_certificate(&data_dir, certificate) {
            tracing::warn!("{why}; `starcite ops` cannot connect to this server");
        }
    };
    let tls = ServerTls::load(files, Box::new(announce));
    tls.map(Some).map_err(Failure::failed)
}

/// Answers health checks at all client addresses during the start.
fn startup_listener(
    config: &ServeConfig,
    tls: Option<ServerTls>,
    token: Secret,
    progress: StartProgress,
    groups: u32,
) -> Result<StartupListener, Failure> {
    let addresses = [Some((config.listen, tls)), config.ops_listen.map(|address| (address, None))];
    let node = StartingNode {
        name: config.cluster.own.to_string(),
        is_router: config.cluster.is_router(),
        groups,
        token,
        progress,
    };
    StartupListener::open(addresses.into_iter().flatten(), node)
        .map_err(|error| Failure::failed(format!("cannot listen on {}: {error}", config.listen)))
}

/// Starts archiving, if an archive is configured.
fn start_archiver(
    config: &ServeConfig,
    cores: u32,
    cluster: u64,
    is_copy: bool,
    reconciling: &Reconciling,
) -> Result<Option<Archiving>, Failure> {
    let settings = &config.archive;
    tracing::info!(archive = %settings.adapter, reason = %settings.reason, "archive chosen");
    if settings.adapter == Adapter::None {
        return Ok(None);
    }
    let directory = directory::describe(config, is_copy, &reconciling.start);
    let threads = Threads::for_cores(cores as usize);
    let archiver =
        Archiver::start_on(threads, settings, cluster, directory).map_err(Failure::failed)?;
    reconciling.start.restrict(archiver.board());
    let schedule = Schedule {
        pace: Pace::new(Duration::from_millis(settings.flush_interval_ms), config.erase_within),
        linger: Duration::from_millis(settings.linger_ms),
        erase_within: config.erase_within,
    };
    let backlog = Backlog::new(&archiver, cores);
    let budget =
        DiskBudget::start(&config.data_dir, settings.disk_max_bytes).map_err(Failure::failed)?;
    Ok(Some(Archiving { archiver, backlog, schedule, budget, reconciling: reconciling.clone() }))
}

/// Watches the bound of the data directory. Without an archive there is none, unless it is set.
fn disk_watch(
    config: &ServeConfig,
    data_dir: &Path,
    archiving: Option<&Archiving>,
) -> Result<Option<DiskWatch>, Failure> {
    let budget = match (archiving, config.archive.disk_max_bytes) {
        (Some(archiving), _) => archiving.budget.clone(),
        (None, None) => return Ok(None),
        (None, max) => DiskBudget::start(data_dir, max).map_err(Failure::failed)?,
    };
    let archiver = archiving.map(|archiving| archiving.archiver.clone());
    Ok(Some(DiskWatch { budget, archiver, notices: net::Notices::default() }))
}

fn log_started(config: &ServeConfig, settings: &Settings, cores: u32) {
    if !IS_OPTIMIZED {
        tracing::info!("this build is not optimized; for production, use `cargo build --release`");
    }
    tracing::info!(
        listen = %config.listen,
        tls = config.tls.is_some(),
        ops_listen = config.ops_listen.map(tracing::field::display),
        peer_listen = config.cluster.peer_listen.map(tracing::field::display),
        data_dir = %config.data_dir.display(),
        groups = settings.placement.groups_after(settings.intent.doublings().complete),
        shards = settings.placement.shards(),
        cores,
        event_store_bytes = config.event_store_bytes,
        session_store_bytes = config.session_store_bytes,
        connections_max = config.connections_max,
        version = env!("CARGO_PKG_VERSION"),
        "server started"
    );
}

/// Records the metrics that do not change while the process runs.
fn record_constants(config: &ServeConfig, cores: u32) {
    // Exact up to 2^53 bytes.
    let bytes = config.event_store_bytes as f64;
    metrics::gauge!(Metric::EventStoreLimitBytes.name()).set(bytes);
    let bytes = config.session_store_bytes as f64;
    metrics::gauge!(Metric::SessionStoreLimitBytes.name()).set(bytes);
    logging::register_metrics();
    metrics::gauge!(Metric::Cores.name()).set(f64::from(cores));
    let version = env!("CARGO_PKG_VERSION");
    metrics::gauge!(Metric::BuildInfo.name(), "version" => version).set(1.0);
}

/// The number of cores this process may use, including a container's quota, minus one. The kernel's
/// writer threads and the disk's interrupts need CPU time too, and a delayed sync delays every
/// append.
pub fn cores_default() -> u32 {
    let cores = thread::available_parallelism().map_or(1, usize::from);
    u32::try_from(cores).expect("no machine has that many").saturating_sub(1).max(1)
}

/// The operators' last known orders. If they cannot be read, other nodes send them.
fn wanted_last(data_dir: &DataDir) -> Intent {
    kept_intent(data_dir.path()).unwrap_or_else(|why| {
        tracing::warn!("{why}; operator settings are read from other nodes");
        Intent::default()
    })
}
