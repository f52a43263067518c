//! Tests a real node with real shards. The test plays the other node, over blocking sockets.

use std::io::ErrorKind;
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::mpsc::sync_channel;
use std::sync::{Arc, Mutex};
use std::time::{Duration, Instant};

use model::cluster::{MemberId, PEER_PROTOCOLS};
use model::config::{ClusterConfig, Secret, TlsFiles};
use model::ids::{GroupId, Placement, ShardId};
use model::intent::Intent;
use model::limits::PEER_FRAME_BYTES_MAX;
use node::storage::layout::ShardDir;
use node::{Cores, Founding, Gateway, ListenerTask, Settings, Stopper};
use raft::{Body, EntryId, Index, Life, Message, NodeId, Term};
use runtime::SyncStrategy;
use services::TempDir;
use shard::cluster::Cluster;
use shard::opening::Opening;
use shard::peer::{PeerMessage, Pulse};
use shard::shard::Options;
use shard::timing::Timing;
use shard::wal::Recovery;

use super::cluster;
use crate::bootstrap::rules::BootstrapState;
use crate::channel::Broken;
use crate::credentials::Names;
use crate::frame::{Decoder, Kind, Label, Lane, put};
use crate::handshake::{Acceptor, Dialer, Failure, Identity, LocalNode, PeerSession, Refusal};
use crate::keys::Key;
use crate::stream::Blocking;
use crate::{Credentials, Links, PeerConfig, wire};

pub(super) const GROUPS: u32 = 4;
const CLUSTER: u64 = 77;
/// No step takes this long; a test that waits for one fails.
const TIMEOUT: Duration = Duration::from_secs(60);

/// Node a, which runs; the test plays node b.
pub(super) struct Node {
    config: ClusterConfig,
    founding: Founding,
    /// The certificate that the test presents as b.
    pub(super) credentials: Option<Credentials>,
    /// Where the test listens as b.
    listener: TcpListener,
    stopper: Stopper,
    cores: Option<Cores>,
    _directory: TempDir,
}

fn member(config: &ClusterConfig, incarnation: u32) -> MemberId {
    MemberId::new(config.own.tag(), incarnation)
}

impl Node {
    pub(super) fn start() -> Node {
        Node::with(|_| {})
    }

    /// Runs a task on the node's core once its listeners are open.
    pub(super) fn with(task: impl FnOnce(Gateway) + Send + 'static) -> Node {
        Node::new(None, task)
    }

    /// A node with TLS: the node uses the first files, and the test the second ones.
    pub(super) fn secured(files: [TlsFiles; 2]) -> Node {
        Node::new(Some(files), |_| {})
    }

    fn new(files: Option<[TlsFiles; 2]>, task: impl FnOnce(Gateway) + Send + 'static) -> Node {
        services::watch_test();
        let directory = TempDir::new();
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let ports = [services::free_port(), listener.local_addr().unwrap().port()];
        let [tls, of_test] = files.map_or([None, None], |files| files.map(Some));
        let config = ClusterConfig { tls, ..cluster("a", &ports, 2) };
        let other = ClusterConfig { tls: of_test, ..cluster("b", &ports, 2) };
        let mut members = vec![member(&config, 1), member(&other, 1)];
        members.sort_unstable();
        let founding =
            Founding { cluster: CLUSTER, groups: GROUPS, factor: 2, members, names: Vec::new() };
        let settings = Settings {
            data_dir: directory.path().to_owned(),
            cores: Some(1),
            placement: Placement::new(GROUPS, 1),
            sync: SyncStrategy::Link,
            segment_bytes: 1024 * 1024,
            cluster: of_shards(&config, &founding),
            intent: Default::default(),
            archive: None,
        };
        let shard = open(&settings, &config, &founding);
        let (cluster, begun) = (config.clone(), founding.clone());
        let links = Links::new(PeerConfig {
            member: member(&config, 1),
            cluster,
            founding: begun,
            made_at: 1,
            started_at: 2,
            credentials: Credentials::load(&config).unwrap(),
            asks_for_tokens: false,
        });
        let links = links.expect("there are two nodes");
        let (tell, started) = sync_channel(1);
        let once = Mutex::new(Some((tell, task)));
        let task: ListenerTask = Arc::new(move |gateway| {
            let (tell, task) = once.lock().unwrap().take().expect("one core opens its listeners");
            let links = links.clone();
            Box::pin(async move {
                links.open().map_err(|error| error.to_string())?.start(gateway.clone());
                tell.send(gateway.stopper()).unwrap();
                task(gateway.clone());
                gateway.stopped().await;
                Ok(())
            })
        });
        let cores = Cores::start(&settings, vec![(ShardId(0), shard)], task).unwrap();
        let stopper = started.recv_timeout(TIMEOUT).expect("the listeners open");
        let credentials = Credentials::load(&other).unwrap();
        Node {
            config,
            founding,
            credentials,
            listener,
            stopper,
            cores: Some(cores),
            _directory: directory,
        }
    }

    /// The identity and key of the test as b.
    pub(super) fn local(&self) -> LocalNode {
        let config = ClusterConfig { own: super::name("b"), ..self.config.clone() };
        let own = Identity {
            cluster: CLUSTER,
            groups: GROUPS,
            name: config.own.clone(),
            member: member(&config, 1),
            made_at: 1,
            started_at: 2,
        };
        let key = Key::new(config.secret.as_ref().unwrap());
        LocalNode { key, own, versions: PEER_PROTOCOLS }
    }

    /// A connection to the node on which nothing was sent yet.
    pub(super) fn socket(&self) -> TcpStream {
        TcpStream::connect(self.config.peer_listen.unwrap()).unwrap()
    }

    fn dial(&self) -> Wire {
        let names = Names::of(&self.config.own, self.config.host_of(&self.config.own));
        Wire::new(self.socket(), self.credentials.as_ref(), Some(names)).unwrap()
    }

    /// Connects as b, and performs the handshake.
    pub(super) fn connect(
        &self,
        local: LocalNode,
        lane: Lane,
    ) -> Result<(Wire, PeerSession), Failure> {
        let mut wire = self.dial();
        let (mut dialer, hello) = Dialer::begin(local, lane, 0, [3; 32]);
        wire.send(lane, Kind::Hello, &hello);
        let challenge = wire.receive().ok_or(Failure::Malformed)?.1;
        wire.send(lane, Kind::Introduction, &dialer.challenged(&challenge)?);
        let (label, welcome) = wire.receive().ok_or(Failure::Secret)?;
        assert_eq!(label, Label { lane, kind: Kind::Welcome });
        Ok((wire, dialer.welcomed(&welcome)?))
    }

    /// Accepts a connection from a on a lane, as b.
    pub(super) fn accept(&self, lane: Lane) -> (Wire, PeerSession) {
        loop {
            let (stream, _) = self.listener.accept().unwrap();
            let wire = Wire::new(stream, self.credentials.as_ref(), None);
            let Ok(mut wire) = wire else { continue };
            let Some((label, hello)) = wire.receive() else { continue };
            if label != (Label { lane, kind: Kind::Hello }) {
                continue;
            }
            let (mut acceptor, challenge) = Acceptor::hello(self.local(), &hello, [4; 32]).unwrap();
            wire.send(lane, Kind::Challenge, &challenge);
            let remote = acceptor.introduced(&wire.receive().unwrap().1).unwrap();
            assert_eq!(remote.identity.member, member(&self.config, 1));
            let (welcome, session) = acceptor.welcome(remote, Ok(()));
            wire.send(lane, Kind::Welcome, &welcome);
            return (wire, session.unwrap());
        }
    }
}

impl Drop for Node {
    fn drop(&mut self) {
        self.stopper.begin();
        if let Some(cores) = self.cores.take() {
            let ended = cores.join();
            assert!(std::thread::panicking() || ended.is_ok(), "{ended:?}");
        }
    }
}

fn of_shards(config: &ClusterConfig, founding: &Founding) -> Cluster {
    Cluster {
        own: NodeId(member(config, 1).0),
        founders: founding.members.iter().map(|member| NodeId(member.0)).collect(),
        founding_factor: 2,
        write: Intent::default().data_nodes(&config.write),
        factor: 2,
        timing: Timing::default(),
        is_copy: false,
    }
}

fn open(settings: &Settings, config: &ClusterConfig, founding: &Founding) -> shard::shard::Shard {
    let shard = ShardId(0);
    ShardDir::new(&settings.data_dir, shard).create().unwrap();
    let cluster = of_shards(config, founding);
    let options = Options {
        segment_bytes: settings.segment_bytes,
        log_kept_bytes: 1024 * 1024,
        ..Options::new(settings.placement, shard, 7, 1, 64 * 1024 * 1024, cluster)
    };
    let opening = Opening::new(options.clone());
    let recovery = Recovery::new(options.identity(), options.segment_bytes, opening.floor());
    opening.finish(recovery.finish().unwrap(), Vec::new())
}

/// One end of a connection.
pub(super) struct Wire {
    stream: Blocking,
    decoder: Decoder,
}

impl Wire {
    fn new(
        socket: TcpStream,
        credentials: Option<&Credentials>,
        dialed: Option<Names>,
    ) -> Result<Wire, Broken> {
        socket.set_nodelay(true).unwrap();
        let stream = Blocking::new(socket, credentials, dialed, Instant::now() + TIMEOUT)?;
        Ok(Wire { stream, decoder: Decoder::new(PEER_FRAME_BYTES_MAX) })
    }

    pub(super) fn send(&mut self, lane: Lane, kind: Kind, body: &[u8]) {
        let mut frame = Vec::new();
        put(&mut frame, Label { lane, kind }, |out, _| out.extend_from_slice(body));
        // The other side may have closed it, which the test then notices when it reads.
        let _ = self.stream.write_all(&frame);
    }

    pub(super) fn send_sealed(&mut self, session: &mut PeerSession, label: Label, content: &[u8]) {
        let mark = session.sending.mark(label, content);
        self.send(label.lane, label.kind, &[content, &mark].concat());
    }

    pub(super) fn say(&mut self, session: &mut PeerSession, messages: &[PeerMessage]) {
        let mut archive = Vec::new();
        wire::turn::encode(messages, &mut archive);
        self.send_sealed(session, Label { lane: Lane::Log, kind: Kind::Turn }, &archive);
    }

    /// The next frame; `None` if the connection is closed.
    pub(super) fn receive(&mut self) -> Option<(Label, Vec<u8>)> {
        loop {
            if let Some(frame) = self.decoder.next().unwrap() {
                return Some((frame.label, frame.body.to_vec()));
            }
            self.stream.wait_until(Instant::now() + TIMEOUT).unwrap();
            match self.stream.read(self.decoder.room()) {
                Ok(bytes) => self.decoder.filled(bytes),
                Err(Broken::Closed) => return None,
                Err(Broken::Socket(error)) if error.kind() == ErrorKind::ConnectionReset => {
                    return None;
                }
                Err(Broken::Socket(error)) if error.kind() == ErrorKind::Interrupted => {}
                Err(broken) => panic!("nothing came: {broken}"),
            }
        }
    }

    /// Reads heartbeats until the connection is closed.
    pub(super) fn await_end(&mut self) {
        let began = Instant::now();
        while let Some((label, _)) = self.receive() {
            assert!(began.elapsed() < TIMEOUT, "the connection stays open");
            assert_eq!(label.kind, Kind::Beat);
        }
    }

    /// The next messages.
    pub(super) fn receive_messages(
        &mut self,
        session: &mut PeerSession,
        own: MemberId,
    ) -> Vec<PeerMessage> {
        let began = Instant::now();
        loop {
            assert!(began.elapsed() < TIMEOUT, "only heartbeats arrive");
            let (label, body) = self.receive().expect("the connection stands");
            let content = session.receiving.open(label, &body).expect("its seal fits");
            if label.kind == Kind::Turn {
                let mut messages = Vec::new();
                let taken = wire::turn::decode(content, session.other.member, own, |message| {
                    messages.push(message);
                    Ok(())
                });
                assert_eq!(taken, Ok(()));
                return messages;
            }
        }
    }
}

fn raft(node: &Node, session: &PeerSession, term: u64, body: Body) -> PeerMessage {
    let (from, to) = (NodeId(node.local().own.member.0), NodeId(session.other.member.0));
    PeerMessage::Raft { group: GroupId(1), message: Message { from, to, term: Term(term), body } }
}

/// The end of an empty log.
const NOTHING: EntryId = EntryId { term: Term(0), index: Index(0) };

pub(super) fn vote(node: &Node, session: &PeerSession, term: u64) -> PeerMessage {
    raft(node, session, term, Body::VoteRequest { last: NOTHING, transferred: true })
}

/// The reply that a node which has just started needs before it votes: that the other node knows of
/// no entries that it lacks.
pub(super) fn nothing_lacks(node: &Node, session: &PeerSession) -> PeerMessage {
    let (life, remembered) = (Life(1), Index(0));
    raft(
        node,
        session,
        0,
        Body::RejoinReply { life, remembered, last: NOTHING, voters: Vec::new() },
    )
}

#[test]
fn what_is_said_to_a_shard_is_answered_on_the_other_connection() {
    let node = Node::start();
    let own = node.local().own.member;
    let (mut theirs, mut hearing) = node.accept(Lane::Log);
    let (mut ours, mut saying) = node.connect(node.local(), Lane::Log).unwrap();
    assert_eq!(saying.other, hearing.other);
    // Groups of two whose members receive no heartbeats start elections; this node votes for a
    // later candidate.
    let messages = [nothing_lacks(&node, &saying), vote(&node, &saying, 1_000)];
    ours.say(&mut saying, &messages);
    let answered = |message: &PeerMessage| match message {
        PeerMessage::Raft { group, message } => {
            *group == GroupId(1)
                && message.term == Term(1_000)
                && message.body == Body::VoteReply { granted: true }
        }
        _ => false,
    };
    let mut pulses = 0;
    loop {
        let messages = theirs.receive_messages(&mut hearing, own);
        pulses += messages.iter().filter(|m| matches!(m, PeerMessage::Pulse(_))).count();
        if messages.iter().any(answered) {
            break;
        }
    }
    while pulses == 0 {
        let messages = theirs.receive_messages(&mut hearing, own);
        pulses += messages.iter().filter(|m| matches!(m, PeerMessage::Pulse(_))).count();
    }
}

#[test]
fn a_node_dials_again_when_a_connection_breaks() {
    let node = Node::start();
    for _ in 0..3 {
        let (mut theirs, mut hearing) = node.accept(Lane::Log);
        theirs.receive_messages(&mut hearing, node.local().own.member);
    }
    drop(node.accept(Lane::Bulk));
    drop(node.accept(Lane::Bulk));
}

#[test]
fn who_does_not_belong_here_is_refused() {
    let node = Node::start();
    let local = node.local();
    let with = |own: Identity| LocalNode { own, ..local.clone() };
    let own = &local.own;
    let refused = |own: Identity| node.connect(with(own), Lane::Log).map(drop);
    let refusal = |refusal| Err(Failure::Refused(refusal));
    assert_eq!(refused(Identity { cluster: 78, ..own.clone() }), refusal(Refusal::Cluster));
    assert_eq!(refused(Identity { cluster: 0, ..own.clone() }), refusal(Refusal::Unfounded));
    assert_eq!(refused(Identity { groups: 5, ..own.clone() }), refusal(Refusal::Groups));
    let stranger = super::name("x");
    assert_eq!(refused(Identity { name: stranger, ..own.clone() }), refusal(Refusal::UnknownNode));
    let twin = super::name("a");
    assert_eq!(refused(Identity { name: twin, ..own.clone() }), refusal(Refusal::OwnName));
    let member = MemberId(own.member.0 ^ 1 << 40);
    assert_eq!(refused(Identity { member, ..own.clone() }), refusal(Refusal::Member));
    let versions =
        LocalNode { versions: (PEER_PROTOCOLS.1 + 1, PEER_PROTOCOLS.1 + 2), ..local.clone() };
    assert_eq!(node.connect(versions, Lane::Log).map(drop), refusal(Refusal::Version));
    // A node that does not know the secret receives no answer at all.
    let key = Key::new(&Secret::new(*b"another secret.."));
    let guess = LocalNode { key, ..local.clone() };
    assert_eq!(node.connect(guess, Lane::Log).map(drop), Err(Failure::Secret));
    assert_eq!(refused(own.clone()), Ok(()));
}

#[test]
fn a_node_that_breaks_the_protocol_is_disconnected() {
    let node = Node::start();
    let batch = Label { lane: Lane::Log, kind: Kind::Turn };
    let connect = || node.connect(node.local(), Lane::Log).unwrap();
    let pulse = PeerMessage::Pulse(Pulse {
        shard: ShardId(0),
        shards: 1,
        intent: 0,
        ready: true,
        draining: false,
        rounds: 1,
        vitals: None,
    });
    let mut archive = Vec::new();
    wire::turn::encode(&[pulse], &mut archive);
    // Without a seal, with the seal of another frame, and the same frame twice.
    let (mut wire, _) = connect();
    wire.send(batch.lane, batch.kind, &archive);
    wire.await_end();
    let (mut wire, mut session) = connect();
    session.sending.mark(batch, b"");
    wire.send_sealed(&mut session, batch, &archive);
    wire.await_end();
    let (mut wire, mut session) = connect();
    let sealed = [&archive[..], &session.sending.mark(batch, &archive)].concat();
    wire.send(batch.lane, batch.kind, &sealed);
    wire.send(batch.lane, batch.kind, &sealed);
    wire.await_end();
    // Sealed, but with a kind or body that is not allowed here.
    for (label, content) in [
        (Label { lane: Lane::Bulk, ..batch }, &archive[..]),
        (Label { kind: Kind::Hello, ..batch }, &archive[..]),
        (batch, b"no archive"),
    ] {
        let (mut wire, mut session) = connect();
        wire.send_sealed(&mut session, label, content);
        wire.await_end();
    }
    let mut beyond = vote(&node, &connect().1, 5);
    if let PeerMessage::Raft { group, .. } = &mut beyond {
        *group = GroupId(GROUPS);
    }
    let (mut wire, mut session) = connect();
    wire.say(&mut session, &[beyond]);
    wire.await_end();
    // Bytes that are not frames.
    let mut wire = node.dial();
    wire.stream.write_all(b"GET / HTTP/1.1\r\n\r\n").unwrap();
    assert_eq!(wire.receive(), None);
}

#[test]
fn the_last_proven_connection_counts() {
    let node = Node::start();
    let (mut first, mut one) = node.connect(node.local(), Lane::Log).unwrap();
    let beat = Label { lane: Lane::Log, kind: Kind::Beat };
    first.send_sealed(&mut one, beat, b"");
    let (mut second, mut other) = node.connect(node.local(), Lane::Log).unwrap();
    second.send_sealed(&mut other, beat, b"");
    // A heartbeat comes back on it, so it is counted by now or will be before the next frame.
    assert_eq!(second.receive().unwrap().0, beat);
    assert_eq!(second.receive().unwrap().0, beat);
    first.send_sealed(&mut one, beat, b"");
    first.await_end();
    second.send_sealed(&mut other, beat, b"");
    assert_eq!(second.receive().unwrap().0, beat);
}

#[test]
fn a_new_node_learns_of_the_cluster() {
    let node = Node::start();
    let new = Identity { cluster: 0, ..node.local().own };
    let local = LocalNode { own: new, ..node.local() };
    let (mut wire, mut session) = node.connect(local, Lane::Founding).unwrap();
    let label = Label { lane: Lane::Founding, kind: Kind::State };
    wire.send_sealed(&mut session, label, &BootstrapState::Empty { plan: 1 }.encode());
    let (_, body) = wire.receive().unwrap();
    let state = session.receiving.open(label, &body).and_then(BootstrapState::decode);
    assert_eq!(state, Some(BootstrapState::Founded(node.founding.clone())));
    assert_eq!(wire.receive(), None);
}
