//! The dialing side: keeps one connection from one core to one node on one lane, and reconnects
//! when it breaks.

use std::convert::Infallible;
use std::net::SocketAddr;
use std::time::{Duration, Instant};

use futures_lite::future::or;
use model::cluster::NodeName;
use model::limits::{
    PEER_BACKOFF_MS_MAX, PEER_BACKOFF_MS_MIN, PEER_BATCH_BYTES, PEER_BEAT_MS, PEER_CONNECT_MS,
    PEER_FRAME_BYTES_MAX, PEER_HANDSHAKE_SECONDS, PEER_SILENCE_MS,
};
use node::Receiver;
use runtime::rt::{self, TcpStream};

use super::bootstrap::random_nonce;
use super::channel::{Broken, Incoming, Outgoing, within};
use super::frame::{Kind, Label, Lane};
use super::handshake::{Dialer, Failure, PeerSession, judge};
use super::keys::Seal;
use super::links::Core;
use super::meters::Direction;
use super::queue::{Batched, shards_lane};
use super::relay::relay;
use super::sharing::{EncodedBatch, Offer, dialing_core};
use super::stream::Stream;

/// A connection that was open this long worked: the next attempt follows soon.
const GOOD: Duration = Duration::from_millis(PEER_SILENCE_MS);
/// How long a node may be unreachable before that is logged. Nodes that start together cannot reach
/// each other for a moment.
const AWAY: Duration = Duration::from_secs(2);

/// Connects to a node whenever there is no connection, as long as the node is known. In a large
/// cluster another core may do that for this one.
pub(crate) async fn keep_connected(core: &Core, name: &NodeName, lane: Lane) {
    let mut backoff_ms = PEER_BACKOFF_MS_MIN;
    let mut away_since = Instant::now();
    while let Some(addresses) = core.common.book.addresses(name) {
        let (own, cores) = (core.gateway.core(), core.gateway.cores());
        let dialer = dialing_core(own, cores, name.tag(), core.common.book.others());
        if dialer != own {
            relay(core, name, lane, dialer).await;
            away_since = Instant::now();
            continue;
        }
        if AWAY <= away_since.elapsed() && core.has_left(name) {
            core.pause(name, Duration::from_millis(PEER_BACKOFF_MS_MAX)).await;
            continue;
        }
        for address in addresses {
            let (stood, broken) = connect(core, name, lane, address).await;
            if let Some(since) = stood {
                away_since = Instant::now();
                let good = GOOD <= since.elapsed();
                backoff_ms = if good { PEER_BACKOFF_MS_MIN } else { backoff_ms };
            }
            if AWAY <= away_since.elapsed() && !core.has_left(name) {
                core.log_broken(name, address, &broken);
            }
        }
        backoff_ms = match core.pause(name, jittered(backoff_ms)).await {
            Pause::Over => (2 * backoff_ms).min(PEER_BACKOFF_MS_MAX),
            Pause::Heard => PEER_BACKOFF_MS_MIN,
        };
    }
}

/// How a pause between two attempts ended.
enum Pause {
    Over,
    /// The other node connected to this one meanwhile, so it can be reached now.
    Heard,
}

impl Core {
    /// Whether a node was removed and is silent. Its address may belong to a stranger by now. Two
    /// removed nodes still dial each other, or both would wait for good.
    fn has_left(&self, name: &NodeName) -> bool {
        let intent = self.gateway.stopper().status().intent();
        intent.is_removed(name)
            && !intent.is_removed(&self.common.local.own.name)
            && self.common.standing.life(name).is_none()
    }

    /// Waits before the next attempt, but only until the other node connects to this one. So after
    /// a partition, the first connection in either direction brings back all others.
    async fn pause(&self, name: &NodeName, time: Duration) -> Pause {
        let is_heard = || self.common.standing.life(name).is_some();
        let (was_heard, until) = (is_heard(), Instant::now() + time);
        loop {
            let left = until.saturating_duration_since(Instant::now());
            if left.is_zero() {
                return Pause::Over;
            }
            rt::sleep(left.min(Duration::from_millis(PEER_BACKOFF_MS_MIN))).await;
            if !was_heard && is_heard() {
                return Pause::Heard;
            }
        }
    }

    fn log_broken(&self, name: &NodeName, address: SocketAddr, broken: &Broken) {
        // All cores and lanes would log the same about a node.
        let text = format!("node {name}: {broken}");
        if self.common.log_throttle.is_new(&text, Instant::now()) {
            tracing::warn!(node = %name, %address, "no connection to another node: {broken}");
        }
    }
}

/// A random time between half and all of `most_ms`, so that nodes that fail together do not retry
/// together.
fn jittered(most_ms: u64) -> Duration {
    let random = getrandom::u64().unwrap_or(0);
    Duration::from_millis(most_ms / 2 + random % (most_ms / 2 + 1))
}

/// One connection, from its beginning to its end. Also returns since when it was open, if it was.
async fn connect(
    core: &Core,
    name: &NodeName,
    lane: Lane,
    address: SocketAddr,
) -> (Option<Instant>, Broken) {
    let timeout = Duration::from_secs(PEER_HANDSHAKE_SECONDS);
    let failed = |broken: Broken| {
        core.meters.handshake_failed(Direction::Out, broken.reason());
        (None, broken)
    };
    let connecting = TcpStream::connect(address);
    let socket = match rt::timeout(Duration::from_millis(PEER_CONNECT_MS), connecting).await {
        Some(Ok(socket)) => socket,
        Some(Err(error)) => return failed(Broken::Unreachable(error)),
        None => return failed(Broken::Silent),
    };
    // With Nagle's algorithm, small frames would wait for acknowledgements of earlier ones.
    if let Err(error) = socket.set_nodelay(true) {
        return failed(Broken::Socket(error));
    }
    let until = Instant::now() + timeout;
    let names = core.common.names_of(name);
    let securing = Stream::dialed(socket, core.common.credentials.as_ref(), names);
    let mut stream = match within(timeout, securing).await.unwrap_or(Err(Broken::Silent)) {
        Ok(stream) => stream,
        Err(broken) => return failed(broken),
    };
    stream.read_ahead();
    let mut incoming = Incoming::new(&stream);
    let mut outgoing = Outgoing::new(&stream, lane);
    let meeting = meet(core, name, lane, &mut incoming, &mut outgoing);
    let left = until.saturating_duration_since(Instant::now());
    let session = match rt::timeout(left, meeting).await {
        Some(Ok(session)) => session,
        Some(Err(Broken::Closed | Broken::Socket(_))) => return failed(Broken::Dismissed),
        Some(Err(broken)) => return failed(broken),
        None => return failed(Broken::Silent),
    };
    let PeerSession { other, sending, mut receiving } = session;
    let _open = core.meters.opened(lane, Direction::Out);
    tracing::debug!(node = %name, member = %other.member, lane = lane.name(), "connected");
    let listen = listen(lane, &mut receiving, &mut incoming);
    let since = Instant::now();
    let (gateway, member) = (&core.gateway, other.member);
    let offer = core.common.dialed.offer((name.clone(), lane, gateway.core()), member);
    let talker = Talker { core, lane, seal: sending, outgoing };
    let talk = async {
        let Err(broken) = match shards_lane(lane) {
            Some(lane) => talker.talk(gateway.peers().open(member, lane), &offer).await,
            None => talker.talk(gateway.clients().open(member), &offer).await,
        };
        broken
    };
    let broken = or(talk, listen).await;
    (Some(since), broken)
}

async fn meet(
    core: &Core,
    name: &NodeName,
    lane: Lane,
    incoming: &mut Incoming<'_>,
    outgoing: &mut Outgoing<'_>,
) -> Result<PeerSession, Broken> {
    let local = core.common.local.clone();
    let own_core = u32::try_from(core.gateway.core()).expect("cores are few");
    let nonce = random_nonce().map_err(Broken::NoRandom)?;
    let (mut dialer, hello) = Dialer::begin(local, lane, own_core, nonce);
    outgoing.send(Kind::Hello, &hello).await?;
    let (_, challenge) = incoming.expect(Some(lane), Kind::Challenge).await?;
    outgoing.send(Kind::Introduction, &dialer.challenged(&challenge)?).await?;
    let (_, welcome) = incoming.expect(Some(lane), Kind::Welcome).await?;
    let mut session = dialer.welcomed(&welcome)?;
    let (own, other) = (&core.common.local.own, &session.other);
    let life = core.common.standing.life(&other.name);
    let known = core.common.book.knows(&other.name);
    if let Err(refusal) = judge(own, other, Some(name), known, life.as_ref()) {
        let encoded = refusal.encode();
        let write = |out: &mut Vec<u8>| out.extend_from_slice(&encoded);
        outgoing
            .send_sealed(&mut session.sending, Kind::Refusal, PEER_FRAME_BYTES_MAX, write)
            .await?;
        return Err(Failure::Refuses(refusal).into());
    }
    Ok(session)
}

/// The sending side of an open connection.
struct Talker<'a> {
    core: &'a Core,
    lane: Lane,
    seal: Seal,
    outgoing: Outgoing<'a>,
}

impl Talker<'_> {
    /// Sends queued messages in batches, those of other cores too, and heartbeats in between. The
    /// first heartbeat is sent at once: it tells the other side that it is accepted.
    async fn talk<M: Batched>(
        mut self,
        queue: Receiver<M>,
        offer: &Offer<'_>,
    ) -> Result<Infallible, Broken> {
        let mut batch = Vec::new();
        self.send(Kind::Beat, 0, |_| ()).await?;
        loop {
            let waiting = or(queue.waiting(), offer.waiting());
            if within(Duration::from_millis(PEER_BEAT_MS), waiting).await.is_none() {
                self.send(Kind::Beat, 0, |_| ()).await?;
            }
            queue.take(PEER_BATCH_BYTES, &mut batch);
            if !batch.is_empty() {
                self.send(Kind::Turn, batch.len(), |out| M::encode(&batch, out)).await?;
                batch.clear();
            }
            let relayed = offer.take();
            if !relayed.is_empty() {
                for EncodedBatch { messages, body, .. } in relayed {
                    self.send(Kind::Turn, messages, |out| out.extend_from_slice(&body)).await?;
                }
                // Other cores can keep this loop busy without a pause.
                rt::yield_now().await;
            }
        }
    }

    async fn send(
        &mut self,
        kind: Kind,
        messages: usize,
        write: impl FnOnce(&mut Vec<u8>),
    ) -> Result<(), Broken> {
        match self.outgoing.send_sealed(&mut self.seal, kind, PEER_FRAME_BYTES_MAX, write).await? {
            0 => {
                tracing::error!(lane = self.lane.name(), "a message is too large for a frame");
                self.core.meters.too_large(messages);
            }
            bytes => self.core.meters.frame(self.lane, Direction::Out, bytes),
        }
        Ok(())
    }
}

/// Receives the other side's heartbeats.
async fn listen(lane: Lane, seal: &mut Seal, incoming: &mut Incoming<'_>) -> Broken {
    let beat = Label { lane, kind: Kind::Beat };
    loop {
        match incoming.next() {
            Ok(Some(frame)) if frame.label == beat && seal.open(beat, frame.body).is_some() => {}
            Ok(Some(_)) => return Broken::Protocol("it sent something else than a sign of life"),
            Ok(None) => {
                if let Err(broken) = incoming.more().await {
                    return broken;
                }
            }
            Err(broken) => return broken,
        }
    }
}
