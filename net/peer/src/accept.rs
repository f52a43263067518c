//! The accepting side of connections between nodes: authenticates the node that connects, and
//! passes its messages to the shards and to the requests of clients.

use std::cell::Cell;
use std::rc::Rc;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::limits::{
    PEER_BEAT_MS, PEER_FRAME_BYTES_MAX, PEER_HANDSHAKE_BYTES_MAX, PEER_HANDSHAKE_SECONDS,
    PEER_HANDSHAKES_MAX,
};
use node::Affiliation;
use runtime::rt::{self, TcpListener, TcpStream};

use super::arrivals::Accepted;
use super::bootstrap::random_nonce;
use super::callers::Caller;
use super::channel::{Broken, Incoming, Outgoing, within};
use super::connections::{News, OpenConnection};
use super::frame::{Kind, Label, Lane};
use super::handshake::{
    Acceptor, Failure, Identity, PeerSession, Refusal, RemoteNode, judge, judge_name,
};
use super::keys::Seal;
use super::links::Core;
use super::meters::Direction;
use super::stream::Stream;
use crate::bootstrap::replacement;
use crate::bootstrap::rules::BootstrapState;
use crate::wire::{requests, turn};

/// The pause after `accept` failed.
const PAUSE: Duration = Duration::from_millis(50);

/// Accepts connections as long as the core runs.
pub(crate) async fn accept(core: Rc<Core>, listener: TcpListener) {
    let pending_handshakes = Rc::new(Cell::new(0_usize));
    loop {
        match listener.accept().await {
            Ok(stream) if pending_handshakes.get() < PEER_HANDSHAKES_MAX => {
                let (core, pending) =
                    (Rc::clone(&core), PendingHandshake::new(&pending_handshakes));
                rt::spawn_local(async move { receive(&core, stream, pending).await });
            }
            // A node whose connection is closed here retries.
            Ok(_) => {}
            Err(error) => {
                if core.common.log_throttle.is_new("accept", Instant::now()) {
                    tracing::warn!(%error, "connections of other nodes cannot be accepted");
                }
                rt::sleep(PAUSE).await;
            }
        }
    }
}

/// Receives on the connections that other cores pass to this one, as long as the core runs.
pub(crate) async fn take_over(core: Rc<Core>) {
    loop {
        let (stream, accepted) = core.common.arrivals.next(core.gateway.core()).await;
        let core = Rc::clone(&core);
        rt::spawn_local(async move {
            log_end(&match stream.take_over() {
                Ok(stream) => receive_all(&core, stream, accepted).await,
                Err(error) => Broken::Socket(error),
            });
        });
    }
}

/// Counts a connection that is not authenticated yet.
#[derive(Debug)]
struct PendingHandshake(Rc<Cell<usize>>);

impl PendingHandshake {
    fn new(count: &Rc<Cell<usize>>) -> PendingHandshake {
        count.set(count.get() + 1);
        PendingHandshake(Rc::clone(count))
    }
}

impl Drop for PendingHandshake {
    fn drop(&mut self) {
        self.0.set(self.0.get() - 1);
    }
}

/// One connection, from its beginning until it ends or moves to another core.
async fn receive(core: &Core, socket: TcpStream, pending: PendingHandshake) {
    let from =
        socket.peer_addr().map_or("an unknown address".to_owned(), |from| from.ip().to_string());
    let seconds = Duration::from_secs(PEER_HANDSHAKE_SECONDS);
    let until = Instant::now() + seconds;
    let secured = within(seconds, secure(core, socket)).await;
    let refused = |who: Option<Identity>, broken: Broken| {
        core.meters.handshake_failed(Direction::In, broken.reason());
        core.log_refused(&from, who.as_ref(), &broken);
    };
    let stream = match secured.unwrap_or(Err(Broken::Silent)) {
        Ok(stream) => stream,
        Err(broken) => return refused(None, broken),
    };
    let mut incoming = Incoming::new(&stream);
    let left = until.saturating_duration_since(Instant::now());
    let met = rt::timeout(left, meet(core, &stream, &mut incoming)).await;
    let (lane, remote, session) = match met.unwrap_or(Err((None, Broken::Silent))) {
        Ok(met) => met,
        Err((who, broken)) => return refused(who, broken),
    };
    drop(pending);
    if lane == Lane::Founding {
        let answered = answer_state(core, &stream, &mut incoming, session).await;
        return answered.unwrap_or_else(|broken| log_end(&broken));
    }
    let home = core.home_of(&remote);
    let accepted = Accepted { lane, remote, session, received: incoming.pause() };
    if home == core.gateway.core() {
        return log_end(&receive_all(core, stream, accepted).await);
    }
    match stream.release() {
        Ok(stream) => core.common.arrivals.push(home, stream, accepted),
        Err(error) => log_end(&Broken::Socket(error)),
    }
}

fn log_end(broken: &Broken) {
    tracing::debug!(%broken, "another node's connection ended");
}

/// Performs the TLS handshake, if TLS is configured.
async fn secure(core: &Core, socket: TcpStream) -> Result<Stream, Broken> {
    socket.set_nodelay(true).map_err(Broken::Socket)?;
    Stream::accepted(socket, core.common.credentials.as_ref()).await
}

/// The node with which the handshake failed, if it is known, and why it failed.
type Unmet = (Option<Identity>, Broken);

async fn meet(
    core: &Core,
    stream: &Stream,
    incoming: &mut Incoming<'_>,
) -> Result<(Lane, RemoteNode, PeerSession), Unmet> {
    let unknown = |broken: Broken| (None, broken);
    let (lane, hello) = incoming.expect(None, Kind::Hello).await.map_err(unknown)?;
    let nonce = random_nonce().map_err(Broken::NoRandom).map_err(unknown)?;
    let local = core.common.local.clone();
    let (mut acceptor, challenge) =
        Acceptor::hello(local, &hello, nonce).map_err(|failure| unknown(failure.into()))?;
    if acceptor.lane() != lane {
        return Err(unknown(Failure::Malformed.into()));
    }
    let mut outgoing = Outgoing::new(stream, lane);
    outgoing.send(Kind::Challenge, &challenge).await.map_err(unknown)?;
    let introduction = incoming.expect(Some(lane), Kind::Introduction).await.map_err(unknown)?.1;
    let remote = acceptor.introduced(&introduction).map_err(|failure| unknown(failure.into()))?;
    let named = |broken: Broken| (Some(remote.identity.clone()), broken);
    core.note_affiliation(lane, &remote.identity);
    let verdict = core.judge(lane, &remote.identity).and_then(|()| {
        let names = core.common.names_of(&remote.identity.name);
        if stream.may_be(&names) { Ok(()) } else { Err(Refusal::Certificate) }
    });
    let (welcome, session) = acceptor.welcome(remote.clone(), verdict);
    outgoing.send(Kind::Welcome, &welcome).await.map_err(named)?;
    let session = session.map_err(|failure| named(failure.into()))?;
    Ok((lane, remote, session))
}

impl Core {
    /// The core that receives from another node's core. Routers can be many and small, so their
    /// connections stay spread over all cores.
    fn home_of(&self, remote: &RemoteNode) -> usize {
        if self.gateway.stopper().status().holds_data(remote.identity.name.tag()) {
            return remote.core as usize % self.gateway.cores();
        }
        self.gateway.core()
    }

    fn judge(&self, lane: Lane, other: &Identity) -> Result<(), Refusal> {
        let (own, known) = (&self.common.local.own, self.common.book.knows(&other.name));
        match lane {
            Lane::Founding if other.groups != own.groups => Err(Refusal::Groups),
            Lane::Founding => judge_name(own, other, None, known),
            Lane::Log | Lane::Bulk | Lane::Client | Lane::ProvenClient => {
                let life = self.common.standing.life(&other.name);
                judge(own, other, None, known, life.as_ref())?;
                if lane.is_of_clients() {
                    let is_other = lane != self.common.of_clients;
                    self.common.other_modes.note(&other.name, is_other);
                    if is_other {
                        return Err(Refusal::AuthMode);
                    }
                }
                Ok(())
            }
        }
    }

    /// Records to which cluster another configured node belongs. Nodes of this cluster are recorded
    /// once their shards send messages.
    fn note_affiliation(&self, lane: Lane, other: &Identity) {
        let (own, known) = (&self.common.local.own, self.common.book.knows(&other.name));
        let affiliation = match other.cluster {
            cluster if cluster == own.cluster => return,
            0 => Affiliation::Nowhere,
            _ if lane == Lane::Founding => return,
            _ => Affiliation::Elsewhere,
        };
        if judge_name(own, other, None, known).is_err() {
            return;
        }
        let stopper = self.gateway.stopper();
        let status = stopper.status();
        let is_news = status.note_affiliation(other.name.tag(), affiliation);
        if is_news && affiliation == Affiliation::Elsewhere {
            tracing::warn!(
                node = %other.name,
                cluster = format!("{:016x}", other.cluster),
                own_cluster = format!("{:016x}", own.cluster),
                takes_writes = !status.is_divided(),
                "a configured node belongs to another cluster"
            );
        }
    }

    fn log_refused(&self, from: &str, who: Option<&Identity>, broken: &Broken) {
        let node = who.map_or("unproven", |who| who.name.as_str());
        let text = format!("{from} {node}: {broken}");
        if self.common.log_throttle.is_new(&text, Instant::now()) {
            tracing::warn!(from, node, "another node's connection is refused: {broken}");
        }
    }

    /// Reports to the shards, and in the log, which nodes are connected.
    fn log_news(&self, remote: &RemoteNode) -> impl FnMut(News) {
        let (gateway, name) = (self.gateway.clone(), remote.identity.name.clone());
        move |(member, up)| {
            gateway.link(member, up);
            let text = if up { "peer connected" } else { "peer disconnected" };
            tracing::info!(node = %name, %member, "{text}");
        }
    }
}

/// Answers a node that belongs to no cluster yet, or that cannot open its files.
async fn answer_state(
    core: &Core,
    stream: &Stream,
    incoming: &mut Incoming<'_>,
    mut session: PeerSession,
) -> Result<(), Broken> {
    let seconds = Duration::from_secs(PEER_HANDSHAKE_SECONDS);
    let asked = rt::timeout(seconds, incoming.expect(Some(Lane::Founding), Kind::State)).await;
    let (lane, body) = asked.ok_or(Broken::Silent)??;
    let label = Label { lane, kind: Kind::State };
    let said = session.receiving.open(label, &body);
    let state = if said == Some(&replacement::REQUEST) {
        let (requester, process) = (session.other.name.tag(), session.other.started_at);
        replacement::encode(core.gateway.stopper().status().consent(requester, process))
    } else {
        let said = said.and_then(BootstrapState::decode);
        said.ok_or(Broken::Protocol("it says nothing of its cluster"))?;
        BootstrapState::Founded(core.common.founding.clone()).encode()
    };
    let write = |out: &mut Vec<u8>| out.extend_from_slice(&state);
    let mut outgoing = Outgoing::new(stream, lane);
    let max = PEER_HANDSHAKE_BYTES_MAX;
    outgoing.send_sealed(&mut session.sending, Kind::State, max, write).await?;
    Ok(())
}

/// Receives frames until the connection ends.
async fn receive_all(core: &Core, mut stream: Stream, accepted: Accepted) -> Broken {
    let Accepted { lane, remote, session, received } = accepted;
    stream.read_ahead();
    let mut incoming = Incoming::resume(&stream, received);
    incoming.allow(PEER_FRAME_BYTES_MAX);
    let PeerSession { sending, mut receiving, .. } = session;
    let mut listening = Listening { core, lane, remote, place: None, caller: None };
    let reading = listening.receive(&mut incoming, &mut receiving);
    let broken = or(reading, beat(Outgoing::new(&stream, lane), sending)).await;
    if let Some(place) = &listening.place {
        core.common.standing.leave(place, core.log_news(&listening.remote));
    }
    if let Some(caller) = &listening.caller {
        core.callers.leave(caller, |member, up| core.gateway.client_link(member, up));
    }
    broken
}

/// Sends heartbeats.
async fn beat(mut outgoing: Outgoing<'_>, mut seal: Seal) -> Broken {
    loop {
        let sent = outgoing.send_sealed(&mut seal, Kind::Beat, PEER_HANDSHAKE_BYTES_MAX, |_| ());
        if let Err(broken) = sent.await {
            return broken;
        }
        rt::sleep(Duration::from_millis(PEER_BEAT_MS)).await;
    }
}

/// The connection of an authenticated node.
struct Listening<'a> {
    core: &'a Core,
    lane: Lane,
    remote: RemoteNode,
    /// Its entry among the open connections, once the other side has accepted this node too.
    place: Option<OpenConnection>,
    /// The same on the lane of client requests, which each core counts for itself.
    caller: Option<Caller>,
}

impl Listening<'_> {
    async fn receive(&mut self, incoming: &mut Incoming<'_>, seal: &mut Seal) -> Broken {
        let _open = self.core.meters.opened(self.lane, Direction::In);
        loop {
            loop {
                match incoming.next() {
                    Ok(Some(frame)) => {
                        if let Err(broken) = self.take(frame.label, frame.body, seal) {
                            return broken;
                        }
                    }
                    Ok(None) => break,
                    Err(broken) => return broken,
                }
            }
            if let Err(broken) = incoming.more().await {
                return broken;
            }
        }
    }

    fn take(&mut self, label: Label, body: &[u8], seal: &mut Seal) -> Result<(), Broken> {
        if label.lane != self.lane {
            return Err(Broken::Protocol("it changed the lane"));
        }
        let content = seal.open(label, body).ok_or(Broken::Protocol("a seal is broken"))?;
        let bytes = super::frame::HEAD_BYTES + body.len();
        self.core.meters.frame(self.lane, Direction::In, bytes);
        if label.kind == Kind::Refusal {
            let refusal = Refusal::decode(content).ok_or(Failure::Malformed)?;
            let broken = Broken::from(Failure::Refused(refusal));
            tracing::warn!(node = %self.remote.identity.name, "{broken}");
            return Err(broken);
        }
        if self.place()?.is_over() {
            return Err(Broken::Superseded);
        }
        match label.kind {
            Kind::Beat => Ok(()),
            Kind::Turn => self.hand_on(content),
            Kind::Hello
            | Kind::Challenge
            | Kind::Introduction
            | Kind::Welcome
            | Kind::Refusal
            | Kind::State => Err(Broken::Protocol("it sent a frame that has no place here")),
        }
    }

    /// The connection's entry, which is made now if there is none.
    fn place(&mut self) -> Result<&OpenConnection, Broken> {
        let Listening { core, lane, remote, place, caller } = self;
        if place.is_none() {
            let entered = core.common.standing.enter(remote, *lane, core.log_news(remote));
            *place = Some(entered.map_err(Failure::Refuses)?);
            if lane.is_of_clients() {
                let tell = |member, up| core.gateway.client_link(member, up);
                *caller = Some(core.callers.enter(remote, tell));
            }
        }
        Ok(place.as_ref().expect("just entered"))
    }

    fn hand_on(&self, content: &[u8]) -> Result<(), Broken> {
        let (from, to) = (self.remote.identity.member, self.core.common.local.own.member);
        let gateway = &self.core.gateway;
        let heard = if self.lane.is_of_clients() {
            requests::decode(content, |message| gateway.receive_client(from, message))
        } else {
            turn::decode(content, from, to, |message| gateway.receive(from, message))
        };
        heard.map_err(Broken::Protocol)
    }
}
