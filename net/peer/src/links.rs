//! The connections between nodes. Each core has one connection per other node and lane, which it
//! shares with other cores in a large cluster. It sends over it the messages of its shards and the
//! requests of its clients; only heartbeats come back on it. Each core also receives from the
//! other nodes' cores of its own number, and passes the messages on to their recipients.

use std::cell::RefCell;
use std::collections::BTreeSet;
use std::io;
use std::net::SocketAddr;
use std::rc::Rc;
use std::sync::Arc;
use std::time::Duration;

use model::cluster::{MemberId, NodeName, PEER_PROTOCOLS};
use model::config::ClusterConfig;
use node::{Founding, Gateway};
use runtime::rt::{self, TcpListener};

use super::arrivals::Arrivals;
use super::book::Book;
use super::callers::Callers;
use super::connections::Connections;
use super::frame::Lane;
use super::handshake::{Identity, LocalNode};
use super::keys::Key;
use super::log_throttle::LogThrottle;
use super::meters::PeerMeters;
use super::other_modes::OtherModes;
use super::queue::lanes_of;
use super::sharing::Dialed;
use super::{accept, dial};
use crate::credentials::{Credentials, Names};

/// How often the list of known nodes is checked for changes.
const CHECK_INTERVAL: Duration = Duration::from_secs(1);

/// A node's own identity and settings, for its connections with other nodes.
#[derive(Debug, Clone)]
pub struct PeerConfig {
    /// The cluster it is configured for.
    pub cluster: ClusterConfig,
    /// How the cluster was founded.
    pub founding: Founding,
    /// The id of its data directory.
    pub member: MemberId,
    /// When the data directory was made, in wall-clock microseconds.
    pub made_at: u64,
    /// When this process began, in wall-clock microseconds.
    pub started_at: u64,
    /// The TLS certificates for other nodes, if TLS is configured.
    pub credentials: Option<Credentials>,
    /// Whether clients need tokens.
    pub asks_for_tokens: bool,
}

/// A node's connections with other nodes, on all cores. Cheap to clone.
#[derive(Debug, Clone)]
pub struct Links(pub(crate) Arc<Common>);

/// The state that all cores share.
#[derive(Debug)]
pub(crate) struct Common {
    pub(crate) founding: Founding,
    pub(crate) local: LocalNode,
    pub(crate) book: Arc<Book>,
    pub(crate) standing: Connections,
    pub(crate) dialed: Dialed,
    pub(crate) arrivals: Arrivals,
    pub(crate) log_throttle: LogThrottle,
    pub(crate) credentials: Option<Credentials>,
    /// The lane for client requests.
    pub(crate) of_clients: Lane,
    pub(crate) other_modes: OtherModes,
    listen: SocketAddr,
}

impl Common {
    /// The names of which a node's certificate must hold one.
    pub(crate) fn names_of(&self, name: &NodeName) -> Names {
        Names::of(name, self.book.hosts_of(name))
    }
}

impl Links {
    /// The connections of a node in a cluster; `None` for a single node.
    pub fn new(config: PeerConfig) -> Option<Links> {
        let PeerConfig { cluster, founding, member, made_at, started_at, credentials, .. } = config;
        let of_clients = if config.asks_for_tokens { Lane::ProvenClient } else { Lane::Client };
        let (listen, secret) = (cluster.peer_listen?, cluster.secret.as_ref()?);
        let own = Identity {
            cluster: founding.cluster,
            groups: founding.groups,
            name: cluster.own.clone(),
            member,
            made_at,
            started_at,
        };
        let local = LocalNode { key: Key::new(secret), own, versions: PEER_PROTOCOLS };
        let book = Book::start(&cluster);
        let (standing, log_throttle) = (Connections::default(), LogThrottle::default());
        let common = Common {
            founding,
            local,
            book,
            standing,
            dialed: Dialed::default(),
            arrivals: Arrivals::default(),
            log_throttle,
            credentials,
            of_clients,
            other_modes: OtherModes::default(),
            listen,
        };
        Some(Links(Arc::new(common)))
    }

    /// The other known nodes: configured, added by operators, or found by DNS.
    pub fn names(&self) -> Vec<NodeName> {
        self.0.book.names()
    }

    /// Nodes that authenticate clients in another way than this node.
    pub fn other_modes(&self) -> Vec<NodeName> {
        self.0.other_modes.all()
    }

    /// Listens on this core; connections wait until [`CoreLinks::start`]. Must be called on an
    /// executor.
    ///
    /// # Errors
    /// If the address cannot be listened on.
    pub fn open(&self) -> io::Result<CoreLinks> {
        let listen = self.0.listen;
        let listener = TcpListener::bind(listen).map_err(|error| {
            io::Error::new(error.kind(), format!("cannot listen on {listen}: {error}"))
        })?;
        Ok(CoreLinks { common: Arc::clone(&self.0), listener })
    }
}

/// One core's connections with other nodes.
#[derive(Debug)]
pub struct CoreLinks {
    common: Arc<Common>,
    listener: TcpListener,
}

/// The state that the tasks of one core share.
#[derive(Debug)]
pub(crate) struct Core {
    pub(crate) common: Arc<Common>,
    pub(crate) gateway: Gateway,
    pub(crate) meters: PeerMeters,
    pub(crate) callers: Callers,
}

impl CoreLinks {
    /// Dials and accepts connections from now on, as long as the core runs.
    pub fn start(self, gateway: Gateway) {
        let meters = PeerMeters::new(gateway.core());
        let callers = Callers::default();
        let core = Rc::new(Core { common: self.common, gateway, meters, callers });
        rt::spawn_local(accept::accept(Rc::clone(&core), self.listener));
        rt::spawn_local(accept::take_over(Rc::clone(&core)));
        rt::spawn_local(dial_all(core));
    }
}

/// Keeps one dialing task per node and lane.
async fn dial_all(core: Rc<Core>) {
    let dialed: Rc<RefCell<BTreeSet<(NodeName, Lane)>>> = Rc::default();
    let (stopper, mut known) = (core.gateway.stopper(), None);
    loop {
        // All cores share the book; one of them updates it.
        let revision = Some(stopper.status().revision());
        if core.gateway.core() == 0 && known != revision {
            known = revision;
            core.common.book.learn(stopper.status().intent().places());
        }
        for name in core.common.book.names() {
            for lane in lanes_of(core.common.of_clients) {
                let key = (name.clone(), lane);
                if !dialed.borrow_mut().insert(key.clone()) {
                    continue;
                }
                let (core, dialed) = (Rc::clone(&core), Rc::clone(&dialed));
                rt::spawn_local(async move {
                    dial::keep_connected(&core, &key.0, key.1).await;
                    dialed.borrow_mut().remove(&key);
                });
            }
        }
        rt::sleep(CHECK_INTERVAL).await;
    }
}
