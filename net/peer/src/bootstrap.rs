//! How nodes that belong to no cluster find each other: a listener and one caller per other node,
//! on plain threads, before any core runs.

pub(crate) mod exchange;
pub(crate) mod replacement;
pub(crate) mod rules;

use std::collections::{BTreeMap, BTreeSet};
use std::io::{self, ErrorKind};
use std::net::{SocketAddr, TcpListener, TcpStream, ToSocketAddrs};
use std::sync::atomic::{AtomicBool, AtomicUsize, Ordering};
use std::sync::{Mutex, OnceLock};
use std::thread;
use std::time::{Duration, Instant};

use model::cluster::{MemberId, NodeName, PEER_PROTOCOLS, closed_cluster_id};
use model::config::{ClusterConfig, Discovery, Host, NodeEntry};
use model::doubling::fits;
use model::limits::GROUPS_MAX;
use node::{Founding, StartProgress};
use runtime::rt::listen_blocking;

use super::book::listed;
use super::frame::{Kind, Lane};
use super::handshake::{Acceptor, Failure, Identity, LocalNode, Refusal, judge_name};
use super::keys::{Key, Nonce};
use super::listing::Listing;
use super::log_throttle::LogThrottle;
use crate::bootstrap::exchange::{TIMEOUT, Wire};
use crate::bootstrap::rules::{BootstrapState, Heard, Step, decide, find_cluster, plan};
use crate::credentials::{Credentials, Names};

/// The pause between two calls to the same node.
const PAUSE: Duration = Duration::from_millis(300);
/// Polling interval.
const POLL_INTERVAL: Duration = Duration::from_millis(20);
/// How long the last state that a node reported counts.
const FRESH: Duration = Duration::from_secs(3);
/// The least time between two log lines that say which nodes this one waits for.
const TELL: Duration = Duration::from_secs(5);
/// The most nodes that are called during one bootstrap, including those that DNS does not list any
/// more.
const CALLED_MAX: usize = 256;
/// The most exchanges that other nodes may have open with this one.
const EXCHANGES_MAX: usize = 16;

/// A node that belongs to no cluster.
#[derive(Debug, Clone)]
pub struct NewNode {
    /// The cluster it is configured for.
    pub cluster: ClusterConfig,
    /// The number of groups that its directory was made with, and the one that is configured.
    pub groups: u32,
    pub configured_groups: Option<u32>,
    /// With an archive, a cluster that this node founds begins closed.
    pub has_archive: bool,
    /// The id of its data directory.
    pub member: MemberId,
    /// When the data directory was made, in wall-clock microseconds.
    pub made_at: u64,
    /// When this process began, in wall-clock microseconds.
    pub started_at: u64,
    /// The TLS certificates for other nodes, if TLS is configured.
    pub credentials: Option<Credentials>,
    /// Where the start reports which nodes it waits for.
    pub progress: StartProgress,
}

/// Waits until it is decided to which cluster a new node belongs: one that other nodes belong to,
/// or one that it founds itself once all nodes that are to hold data are reachable. The caller
/// makes the result durable before it goes on. A single node waits for no other. A cluster that
/// exists decides the number of groups, unless the configuration contradicts it.
///
/// # Errors
/// If the peer port cannot be listened on, or the operating system has no random numbers.
pub fn meet(new_node: &NewNode) -> io::Result<Founding> {
    let NewNode { cluster, groups, member, .. } = new_node;
    let found = |members: Vec<MemberId>, names: Vec<NodeName>| {
        let (groups, factor) = (*groups, cluster.factor);
        let random = node::random_id()?;
        let id = if new_node.has_archive { closed_cluster_id(random) } else { random };
        Ok(Founding { cluster: id, groups, factor, members, names })
    };
    if cluster.is_alone() {
        return found(vec![*member], Vec::new());
    }
    let plan = new_node.plan(plan(cluster, *groups));
    let step = new_node.gather(&plan, |heard, founded_with| {
        let is_possible = |groups: &u32| (1..=GROUPS_MAX).contains(groups);
        let may_take = |groups: &u32| fits(new_node.configured_groups, *groups);
        if let Some(groups) = founded_with.filter(is_possible).filter(may_take) {
            return Ok(Err(groups));
        }
        let step = match &plan {
            Plan::Configured(plan) => decide(cluster, *member, *plan, heard),
            Plan::Listed(_, listing) => {
                listing.lock().expect("no thread panics with the lock").decide(*member, heard)
            }
        };
        if let Step::Wait(why) = step { Err(why) } else { Ok(Ok(step)) }
    });
    match step? {
        Err(groups) => meet(&NewNode { groups, ..new_node.clone() }),
        Ok(Step::Join(founding)) => Ok(founding),
        Ok(Step::Found(members)) => {
            let names = plan.names(&members);
            found(members, names)
        }
        Ok(Step::Wait(_)) => unreachable!("a meeting ends with a decision"),
    }
}

impl NewNode {
    /// Whether another node belongs to a cluster. Asked by a node that was the only one in its
    /// cluster when its directory was copied. Waits until one node says so, or all others have
    /// answered.
    ///
    /// # Errors
    /// If the peer port cannot be listened on.
    pub fn is_known(&self, founded: u64) -> io::Result<bool> {
        let NewNode { cluster, groups, .. } = self;
        if cluster.is_alone() {
            return Ok(false);
        }
        // No other node has this number, so no node without a cluster founds one together with this
        // node.
        let plan = self.plan(!plan(cluster, *groups));
        self.gather(&plan, |heard, _| {
            let configured = cluster.nodes.iter().map(|node| node.name.clone());
            let mut others: BTreeSet<NodeName> =
                configured.filter(|name| *name != cluster.own).collect();
            if let Plan::Listed(_, listing) = &plan {
                let listing = listing.lock().expect("no thread panics with the lock");
                if !listing.is_answered() {
                    return Err("DNS lists no node yet".to_owned());
                }
                others.extend(listing.others());
            }
            find_cluster(founded, &others, heard)
        })
    }

    fn identity(&self) -> Identity {
        Identity {
            cluster: 0,
            groups: self.groups,
            name: self.cluster.own.clone(),
            member: self.member,
            made_at: self.made_at,
            started_at: self.started_at,
        }
    }

    /// The plan of the cluster; `number` identifies it if its nodes are configured.
    fn plan(&self, number: u64) -> Plan<'_> {
        match &self.cluster.discovery {
            Some(discovery) if discovery.founds => {
                let listing = Listing::new(&self.cluster, self.groups).since(self.started_at);
                Plan::Listed(discovery, Mutex::new(listing))
            }
            Some(_) | None => Plan::Configured(number),
        }
    }

    /// Exchanges states with the other nodes until `decide` returns a decision. Until then,
    /// `decide` returns what is missing. It also gets the number of groups of a cluster that has
    /// refused this node for having another.
    fn gather<T>(
        &self,
        plan: &Plan<'_>,
        decide: impl Fn(&BTreeMap<NodeName, Heard>, Option<u32>) -> Result<T, String>,
    ) -> io::Result<T> {
        let cluster = &self.cluster;
        let address = cluster.peer_listen.expect("a node that is not alone listens for others");
        let secret = cluster.secret.as_ref().expect("a node that is not alone has a secret");
        let listener = listen_blocking(address).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on {address}: {error}"))
        })?;
        listener.set_nonblocking(true)?;
        let meeting = Meeting {
            cluster,
            local: LocalNode {
                key: Key::new(secret),
                own: self.identity(),
                versions: PEER_PROTOCOLS,
            },
            plan,
            credentials: self.credentials.as_ref(),
            heard: Mutex::default(),
            founded_with: OnceLock::new(),
            exchanges: AtomicUsize::new(0),
            over: AtomicBool::new(false),
            log_throttle: LogThrottle::default(),
            progress: &self.progress,
        };
        Ok(thread::scope(|scope| {
            scope.spawn(|| meeting.receive(scope, &listener));
            for node in cluster.nodes.iter().filter(|node| node.name != cluster.own) {
                scope.spawn(|| meeting.call_until_over(node));
            }
            if let Plan::Listed(discovery, listing) = plan {
                scope.spawn(|| meeting.look_until_over(scope, discovery, listing));
            }
            let decided = meeting.wait(|heard| decide(heard, meeting.founded_with.get().copied()));
            meeting.over.store(true, Ordering::Release);
            decided
        }))
    }
}

/// The nodes that a new cluster begins with.
enum Plan<'a> {
    /// Configured nodes, identified by this number.
    Configured(u64),
    /// Nodes that DNS lists.
    Listed(&'a Discovery, Mutex<Listing>),
}

impl Plan<'_> {
    /// The number that other nodes compare with their own.
    fn number(&self) -> u64 {
        match self {
            Plan::Configured(number) => *number,
            Plan::Listed(_, listing) => {
                listing.lock().expect("no thread panics with the lock").plan()
            }
        }
    }

    /// The members' names, if the configuration does not contain them.
    fn names(&self, members: &[MemberId]) -> Vec<NodeName> {
        match self {
            Plan::Configured(_) => Vec::new(),
            Plan::Listed(_, listing) => {
                listing.lock().expect("no thread panics with the lock").names(members)
            }
        }
    }
}

/// The state that the threads of a bootstrap share.
struct Meeting<'a> {
    cluster: &'a ClusterConfig,
    local: LocalNode,
    plan: &'a Plan<'a>,
    credentials: Option<&'a Credentials>,
    /// The last state that each node reported, and when.
    heard: Mutex<BTreeMap<NodeName, (Heard, Instant)>>,
    founded_with: OnceLock<u32>,
    exchanges: AtomicUsize,
    over: AtomicBool,
    log_throttle: LogThrottle,
    progress: &'a StartProgress,
}

impl Meeting<'_> {
    fn wait<T>(&self, decide: impl Fn(&BTreeMap<NodeName, Heard>) -> Result<T, String>) -> T {
        let mut logged_at: Option<Instant> = None;
        loop {
            let now = Instant::now();
            let heard: BTreeMap<NodeName, Heard> = {
                let heard = self.heard.lock().expect("no thread panics with the lock");
                let fresh = heard.iter().filter(|(_, (_, at))| now < *at + FRESH);
                fresh.map(|(name, (heard, _))| (name.clone(), heard.clone())).collect()
            };
            match decide(&heard) {
                Ok(decided) => return decided,
                Err(why) => {
                    self.progress.wait_for(format!("a cluster: {why}"));
                    // At the first check no node can have answered yet.
                    let since = *logged_at.get_or_insert(now);
                    if TELL <= now.saturating_duration_since(since) {
                        logged_at = Some(now);
                        tracing::info!("waiting for a cluster: {why}");
                    }
                }
            }
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Queries DNS again and again, and starts a caller for every node that it lists.
    fn look_until_over<'scope>(
        &'scope self,
        scope: &'scope thread::Scope<'scope, '_>,
        discovery: &Discovery,
        listing: &Mutex<Listing>,
    ) {
        let mut called = BTreeSet::new();
        let own = self.cluster.host_of(&self.cluster.own);
        // A node that is listed with an IPv4 and an IPv6 address is one node.
        let is_alike = |address: &SocketAddr| match own {
            Some(Host::Address(own)) => own.is_ipv4() == address.is_ipv4(),
            Some(Host::Name(_)) | None => true,
        };
        while !self.over() {
            match listed(discovery) {
                Ok(addresses) => {
                    let entries = addresses.iter().filter(|address| is_alike(address));
                    let entries = entries.map(|address| discovery.entry(address.ip()));
                    let answer: BTreeSet<NodeName> = entries.map(|entry| entry.name).collect();
                    listing.lock().expect("no thread panics with the lock").update(&answer);
                }
                Err(why) if self.log_throttle.is_new(&why, Instant::now()) => {
                    tracing::warn!("{why}")
                }
                Err(_) => {}
            }
            let others = listing.lock().expect("no thread panics with the lock").others();
            for name in others {
                let Some(host) = self.cluster.host_of(&name) else { continue };
                if called.len() < CALLED_MAX && called.insert(name.clone()) {
                    let node = NodeEntry { name, host, port: discovery.port };
                    scope.spawn(move || self.call_until_over(&node));
                }
            }
            self.pause(Duration::from_millis(discovery.poll_ms));
        }
    }

    /// Calls one node again and again.
    fn call_until_over(&self, node: &NodeEntry) {
        while !self.over() {
            let heard = self.call(node);
            self.note(&node.name, heard);
            self.pause(PAUSE);
        }
    }

    /// Sleeps, but not beyond the end of the bootstrap.
    fn pause(&self, time: Duration) {
        let next = Instant::now() + time;
        while !self.over() && Instant::now() < next {
            thread::sleep(POLL_INTERVAL);
        }
    }

    /// Requests the state of one node, at whichever of its addresses answers.
    fn call(&self, node: &NodeEntry) -> Heard {
        let addresses = resolve(&node.host, node.port)?;
        let mut heard = Err(format!("{} has no address", node.host));
        for address in addresses {
            heard = self.ask(node, address);
            if heard.is_ok() || self.over() {
                break;
            }
        }
        heard
    }

    fn ask(&self, node: &NodeEntry, address: SocketAddr) -> Heard {
        let stream = TcpStream::connect_timeout(&address, TIMEOUT)
            .map_err(|error| format!("{address}: {error}"))?;
        let wire = Wire::new(stream, self.credentials, Some(self.names_of(&node.name)));
        let mut wire = wire.map_err(|broken| format!("{address}: {broken}"))?;
        let talk = || -> Result<(MemberId, BootstrapState), String> {
            let session = wire.introduce(self.local.clone())?;
            if let Err(Failure::FoundedWith(groups)) = session {
                self.founded_with.get_or_init(|| groups);
            }
            let mut session = session.map_err(text)?;
            self.judge(&session.other, Some(&node.name)).map_err(Failure::Refuses).map_err(text)?;
            wire.send_sealed(&mut session, self.state())?;
            let state = wire.receive_sealed(&mut session, BootstrapState::decode)?;
            Ok((session.other.member, state))
        };
        let mut talk = talk;
        talk().map_err(|why| format!("{address}: {why}"))
    }

    /// Answers calls from other nodes.
    fn receive<'scope>(
        &'scope self,
        scope: &'scope thread::Scope<'scope, '_>,
        listener: &TcpListener,
    ) {
        while !self.over() {
            match listener.accept() {
                Ok((stream, from)) if self.exchanges.load(Ordering::Relaxed) < EXCHANGES_MAX => {
                    self.exchanges.fetch_add(1, Ordering::Relaxed);
                    scope.spawn(move || {
                        if let Err(why) = self.answer(stream) {
                            let text = format!("{}: {why}", from.ip());
                            if self.log_throttle.is_new(&text, Instant::now()) {
                                tracing::warn!(%from, "handshake failed: {why}");
                            }
                        }
                        self.exchanges.fetch_sub(1, Ordering::Relaxed);
                    });
                }
                // A node whose call is dropped retries.
                Ok(_) => {}
                Err(error) if error.kind() == ErrorKind::WouldBlock => thread::sleep(POLL_INTERVAL),
                Err(error) => {
                    tracing::warn!(%error, "cannot accept a peer connection");
                    thread::sleep(PAUSE);
                }
            }
        }
    }

    fn answer(&self, stream: TcpStream) -> Result<(), String> {
        stream.set_nonblocking(false).map_err(|error| error.to_string())?;
        let wire = Wire::new(stream, self.credentials, None);
        let mut wire = wire.map_err(|broken| broken.to_string())?;
        let (lane, hello) = wire.receive_any(Kind::Hello)?;
        wire.lane = lane;
        let (mut acceptor, challenge) =
            Acceptor::hello(self.local.clone(), &hello, random_nonce()?).map_err(text)?;
        wire.send(Kind::Challenge, &challenge)?;
        let introduction = wire.receive(Kind::Introduction)?;
        let remote = acceptor.introduced(&introduction).map_err(text)?;
        let name = remote.identity.name.clone();
        let verdict = self.judge(&remote.identity, None).and_then(|()| {
            let known = wire.stream.may_be(&self.names_of(&name));
            if known { Ok(()) } else { Err(Refusal::Certificate) }
        });
        let (welcome, session) = acceptor.welcome(remote, verdict);
        wire.send(Kind::Welcome, &welcome)?;
        let mut session = session.map_err(|failure| format!("{name}: {failure}"))?;
        if lane != Lane::Founding {
            // The caller learns from the welcome that this node has no cluster either, and retries.
            return Ok(());
        }
        let state = wire.receive_sealed(&mut session, BootstrapState::decode)?;
        wire.send_sealed(&mut session, self.state())?;
        self.note(&name, Ok((session.other.member, state)));
        Ok(())
    }

    fn state(&self) -> Vec<u8> {
        BootstrapState::Empty { plan: self.plan.number() }.encode()
    }

    fn judge(&self, other: &Identity, dialed: Option<&NodeName>) -> Result<(), Refusal> {
        judge_name(&self.local.own, other, dialed, self.cluster.knows(&other.name))?;
        if other.groups != self.local.own.groups {
            return Err(Refusal::Groups);
        }
        Ok(())
    }

    fn note(&self, name: &NodeName, heard: Heard) {
        let now = Instant::now();
        let mut all = self.heard.lock().expect("no thread panics with the lock");
        let before = all.get(name).filter(|(_, at)| now < *at + FRESH);
        // A node that calls is running, even if this node cannot connect to it.
        if heard.is_ok() || !matches!(before, Some((Ok(_), _))) {
            all.insert(name.clone(), (heard, now));
        }
    }

    fn names_of(&self, name: &NodeName) -> Names {
        Names::of(name, self.cluster.host_of(name))
    }

    fn over(&self) -> bool {
        self.over.load(Ordering::Acquire)
    }
}

/// Resolves a host to its addresses.
///
/// # Errors
/// Why there are none.
pub(crate) fn resolve(host: &Host, port: u16) -> Result<Vec<SocketAddr>, String> {
    match host {
        Host::Address(address) => Ok(vec![SocketAddr::new(*address, port)]),
        Host::Name(name) => (&**name, port)
            .to_socket_addrs()
            .map(Iterator::collect)
            .map_err(|error| format!("{name} cannot be resolved: {error}")),
    }
}

fn text(failure: Failure) -> String {
    failure.to_string()
}

/// A random number that cannot be guessed.
///
/// # Errors
/// If the operating system has no random numbers.
pub(crate) fn random_nonce() -> Result<Nonce, String> {
    let mut nonce = Nonce::default();
    getrandom::fill(&mut nonce).map_err(|error| format!("no random numbers: {error}"))?;
    Ok(nonce)
}
