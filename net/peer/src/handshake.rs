//! Mutual authentication of two nodes, before anything else is read. Each proves that it knows the
//! cluster's secret, says which node it is, and checks that both belong to the same cluster. One
//! state machine for each side, without IO.
//!
//! ```text
//!  dialing                                         accepting
//!     | -- Hello: versions, core, nonce ------------> |
//!     | <------------------ Challenge: nonce -------- |
//!     | -- Introduction: identity, proof -----------> |   the proof covers all three messages
//!     | <- Welcome: identity, yes or no, proof ------ |   the proof covers all four
//! ```
//!
//! The dialing side proves itself first: an unauthenticated client that connects receives only a
//! random number. A proof covers everything sent so far, so it is useless on another connection or
//! in the other direction. Numbers are little-endian; texts follow their length as a u16. This
//! layout is the same in all versions of the peer protocol.

use std::fmt;

use model::cluster::{MemberId, NodeName};
use model::config::NUM_GROUPS;
use shard::Take;

use super::frame::Lane;
use super::keys::{Key, Nonce, PROOF_BYTES, Seal, Side};

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Identity {
    /// The cluster's number; 0 while the node belongs to none.
    pub(crate) cluster: u64,
    pub(crate) groups: u32,
    pub(crate) name: NodeName,
    /// The member id, which belongs to the data directory.
    pub(crate) member: MemberId,
    /// When the data directory was made, in wall-clock microseconds. Distinguishes a node that came
    /// back with an empty disk from the one it replaces.
    pub(crate) made_at: u64,
    /// When its process began, in wall-clock microseconds.
    pub(crate) started_at: u64,
}

impl Identity {
    /// Whether this is the same node in a later life than `other`: with a newer data directory or
    /// process.
    pub(crate) fn is_after(&self, other: &Identity) -> bool {
        (other.made_at, other.member, other.started_at)
            < (self.made_at, self.member, self.started_at)
    }

    fn put(&self, out: &mut Vec<u8>) {
        out.extend_from_slice(&self.cluster.to_le_bytes());
        out.extend_from_slice(&self.groups.to_le_bytes());
        out.extend_from_slice(&self.member.0.to_le_bytes());
        out.extend_from_slice(&self.made_at.to_le_bytes());
        out.extend_from_slice(&self.started_at.to_le_bytes());
        let name = self.name.as_str().as_bytes();
        let length =
            u16::try_from(name.len()).expect("names are bounded where they are configured");
        out.extend_from_slice(&length.to_le_bytes());
        out.extend_from_slice(name);
    }

    fn take(bytes: &mut Take<'_>) -> Option<Identity> {
        let (cluster, groups) = (bytes.u64()?, bytes.u32()?);
        let (member, made_at, started_at) = (MemberId(bytes.u64()?), bytes.u64()?, bytes.u64()?);
        let length = usize::from(bytes.u16()?);
        let name = NodeName::new(std::str::from_utf8(bytes.take(length)?).ok()?)?;
        Some(Identity { cluster, groups, name, member, made_at, started_at })
    }
}

macro_rules! refusals {
    ($($(#[doc = $meaning:literal])+ $refusal:ident = $number:literal, $text:literal;)*) => {
        /// Why an authenticated node is not accepted. The numbers are sent over the wire.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub(crate) enum Refusal {
            $($(#[doc = $meaning])+ $refusal = $number,)*
        }

        impl Refusal {
            const ALL: &[Refusal] = &[$(Refusal::$refusal),*];

            /// The reason, as the refusing node logs it.
            pub(crate) fn text(self) -> &'static str {
                match self {
                    $(Refusal::$refusal => $text,)*
                }
            }
        }
    };
}

refusals! {
    /// The two nodes have no version of the peer protocol in common.
    Version = 1, "the two releases cannot serve together: upgrade through each release in turn, or stop all nodes and start them with the newest; \
                  \"Upgrade\" in docs/operating/cluster.md has the steps";
    /// It belongs to another cluster.
    Cluster = 2, "it belongs to another cluster";
    /// Its cluster has another number of groups.
    Groups = 3, "its cluster has another number of groups";
    /// Its name is not configured.
    UnknownNode = 4, "unknown node; add it with `starcite ops members add`";
    /// It has the same name as this node.
    OwnName = 5, "it has the name of the node it speaks to";
    /// Its member id does not match its name.
    Member = 6, "its member id does not belong to its name";
    /// It is not the node that was dialed.
    OtherNode = 7, "another node answers at its address";
    /// A later life of the same node is known.
    Older = 8, "a later start or a later data directory of that node is connected";
    /// It belongs to no cluster yet.
    Unfounded = 9, "it does not belong to a cluster yet";
    /// Its certificate is for another name.
    Certificate = 10, "its certificate holds neither its name nor its host";
    /// Its clients are authenticated in another way, so this node cannot accept their requests from
    /// it.
    AuthMode = 11, "its STARCITE_AUTH_MODE is another: no requests of clients go between the two";
}

impl Refusal {
    fn from_number(number: u8) -> Option<Refusal> {
        Refusal::ALL.iter().copied().find(|refusal| *refusal as u8 == number)
    }

    /// Encodes the body of a `Refusal` frame.
    pub(crate) fn encode(self) -> [u8; 1] {
        [self as u8]
    }

    pub(crate) fn decode(body: &[u8]) -> Option<Refusal> {
        match body {
            [number] => Refusal::from_number(*number),
            _ => None,
        }
    }
}

/// Why a handshake failed.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Failure {
    /// A message of the handshake is invalid.
    Malformed,
    /// The other node does not know the secret.
    Secret,
    /// The other node does not accept this one.
    Refused(Refusal),
    /// The same for a node without a cluster, since the other's cluster began with this other
    /// number of groups.
    FoundedWith(u32),
    /// This node does not accept the other one, which knows the secret.
    Refuses(Refusal),
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Failure::Malformed => f.write_str("what it sent is no handshake"),
            Failure::Secret => f.write_str("it does not know this cluster's secret"),
            Failure::Refused(refusal) => {
                write!(f, "it refuses this node and says of it: {}", refusal.text())
            }
            Failure::FoundedWith(groups) => {
                write!(
                    f,
                    "its cluster began with {groups} groups; set {}={groups}",
                    NUM_GROUPS.name
                )
            }
            Failure::Refuses(refusal) => f.write_str(refusal.text()),
        }
    }
}

/// What a node needs for every handshake.
#[derive(Debug, Clone)]
pub(crate) struct LocalNode {
    /// The key derived from the cluster's secret.
    pub(crate) key: Key,
    pub(crate) own: Identity,
    /// The versions it supports, the first and the last.
    pub(crate) versions: (u16, u16),
}

/// A connection on which both nodes are authenticated.
#[derive(Debug)]
pub(crate) struct PeerSession {
    pub(crate) other: Identity,
    /// Seals the frames that this side sends.
    pub(crate) sending: Seal,
    /// Verifies the frames that the other side sends.
    pub(crate) receiving: Seal,
}

/// An authenticated node, as the accepting side sees it.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct RemoteNode {
    pub(crate) identity: Identity,
    /// The core of the other node that dials.
    pub(crate) core: u32,
}

/// The dialing side.
#[derive(Debug)]
pub(crate) struct Dialer {
    local: LocalNode,
    hello: Vec<u8>,
    challenge: Vec<u8>,
    introduction: Vec<u8>,
}

impl Dialer {
    /// Begins a handshake, and returns the body of the Hello.
    pub(crate) fn begin(
        local: LocalNode,
        lane: Lane,
        core: u32,
        nonce: Nonce,
    ) -> (Dialer, Vec<u8>) {
        let mut hello = vec![lane.number()];
        hello.extend_from_slice(&local.versions.0.to_le_bytes());
        hello.extend_from_slice(&local.versions.1.to_le_bytes());
        hello.extend_from_slice(&core.to_le_bytes());
        hello.extend_from_slice(&nonce);
        let body = hello.clone();
        (Dialer { local, hello, challenge: Vec::new(), introduction: Vec::new() }, body)
    }

    /// Processes the body of the Challenge, and returns that of the Introduction.
    ///
    /// # Errors
    /// [`Failure::Malformed`].
    pub(crate) fn challenged(&mut self, body: &[u8]) -> Result<Vec<u8>, Failure> {
        assert!(self.challenge.is_empty(), "a challenge comes once");
        if body.len() != size_of::<Nonce>() {
            return Err(Failure::Malformed);
        }
        self.challenge = body.to_vec();
        self.local.own.put(&mut self.introduction);
        let said: [&[u8]; 3] = [&self.hello, &self.challenge, &self.introduction];
        let proof = self.local.key.proof(Side::Dialing, &said);
        self.introduction.extend_from_slice(&proof);
        Ok(self.introduction.clone())
    }

    /// Processes the body of the Welcome. If the caller then refuses the session after all, it
    /// sends a `Refusal` frame.
    ///
    /// # Errors
    /// Any [`Failure`].
    pub(crate) fn welcomed(self, body: &[u8]) -> Result<PeerSession, Failure> {
        assert!(!self.introduction.is_empty(), "a welcome follows an introduction");
        let (welcome, proof) = body.split_last_chunk::<PROOF_BYTES>().ok_or(Failure::Malformed)?;
        let said: [&[u8]; 4] = [&self.hello, &self.challenge, &self.introduction, welcome];
        let key = &self.local.key;
        if !key.proves(Side::Accepting, &said, proof) {
            return Err(Failure::Secret);
        }
        let mut rest = Take(welcome);
        let (verdict, version) = (rest.take(1), rest.u16());
        let (Some([verdict]), Some(version)) = (verdict, version) else {
            return Err(Failure::Malformed);
        };
        let other = Identity::take(&mut rest).ok_or(Failure::Malformed)?;
        match (verdict, Refusal::from_number(*verdict)) {
            (0, _) if rest.0.is_empty() => {}
            (_, Some(Refusal::Groups)) if self.local.own.cluster == 0 && other.cluster != 0 => {
                return Err(Failure::FoundedWith(other.groups));
            }
            (_, Some(refusal)) if rest.0.is_empty() => return Err(Failure::Refused(refusal)),
            _ => return Err(Failure::Malformed),
        }
        let (first, last) = self.local.versions;
        if !(first..=last).contains(&version) {
            return Err(Failure::Malformed);
        }
        Ok(PeerSession {
            other,
            sending: key.seal(Side::Dialing, &said),
            receiving: key.seal(Side::Accepting, &said),
        })
    }
}

/// The accepting side.
#[derive(Debug)]
pub(crate) struct Acceptor {
    local: LocalNode,
    lane: Lane,
    /// The version that both support, if there is one.
    version: Option<u16>,
    core: u32,
    hello: Vec<u8>,
    challenge: Vec<u8>,
    introduction: Vec<u8>,
}

impl Acceptor {
    /// Processes the body of the Hello, and returns that of the Challenge.
    ///
    /// # Errors
    /// [`Failure::Malformed`].
    pub(crate) fn hello(
        local: LocalNode,
        body: &[u8],
        nonce: Nonce,
    ) -> Result<(Acceptor, Vec<u8>), Failure> {
        let mut rest = Take(body);
        let lane = rest.take(1).and_then(|lane| Lane::from_number(lane[0]));
        let (first, last, core) = (rest.u16(), rest.u16(), rest.u32());
        let (Some(lane), Some(first), Some(last), Some(core)) = (lane, first, last, core) else {
            return Err(Failure::Malformed);
        };
        if rest.0.len() != size_of::<Nonce>() {
            return Err(Failure::Malformed);
        }
        let newest = last.min(local.versions.1);
        let common = first.max(local.versions.0) <= newest;
        let acceptor = Acceptor {
            local,
            lane,
            version: common.then_some(newest),
            core,
            hello: body.to_vec(),
            challenge: nonce.to_vec(),
            introduction: Vec::new(),
        };
        Ok((acceptor, nonce.to_vec()))
    }

    pub(crate) fn lane(&self) -> Lane {
        self.lane
    }

    /// Processes the body of the Introduction, and returns the identity of the other node, which
    /// has proven that it knows the secret.
    ///
    /// # Errors
    /// [`Failure::Malformed`] or [`Failure::Secret`]: nothing more is sent to the other node then.
    pub(crate) fn introduced(&mut self, body: &[u8]) -> Result<RemoteNode, Failure> {
        assert!(self.introduction.is_empty(), "an introduction comes once");
        let (said, proof) = body.split_last_chunk::<PROOF_BYTES>().ok_or(Failure::Malformed)?;
        let conversation: [&[u8]; 3] = [&self.hello, &self.challenge, said];
        if !self.local.key.proves(Side::Dialing, &conversation, proof) {
            return Err(Failure::Secret);
        }
        let mut rest = Take(said);
        let identity = Identity::take(&mut rest).filter(|_| rest.0.is_empty());
        let identity = identity.ok_or(Failure::Malformed)?;
        self.introduction = body.to_vec();
        Ok(RemoteNode { identity, core: self.core })
    }

    /// Accepts the other node or refuses it. Returns the body of the Welcome, and the session if
    /// there is one.
    ///
    /// # Errors
    /// The refusal, for the log; the returned Welcome tells the other node.
    pub(crate) fn welcome(
        self,
        remote: RemoteNode,
        verdict: Result<(), Refusal>,
    ) -> (Vec<u8>, Result<PeerSession, Failure>) {
        assert!(!self.introduction.is_empty(), "a welcome follows an introduction");
        let verdict = if self.version.is_none() { Err(Refusal::Version) } else { verdict };
        let mut welcome = vec![verdict.err().map_or(0, |refusal| refusal as u8)];
        welcome.extend_from_slice(&self.version.unwrap_or(0).to_le_bytes());
        self.local.own.put(&mut welcome);
        let said: [&[u8]; 4] = [&self.hello, &self.challenge, &self.introduction, &welcome];
        let key = &self.local.key;
        let proof = key.proof(Side::Accepting, &said);
        let session = verdict.map_err(Failure::Refuses).map(|()| PeerSession {
            other: remote.identity,
            sending: key.seal(Side::Accepting, &said),
            receiving: key.seal(Side::Dialing, &said),
        });
        welcome.extend_from_slice(&proof);
        (welcome, session)
    }
}

/// Whether a node accepts another on a long-lived lane, judging by the identities of both. `dialed`
/// is the name under which the other was dialed, `is_known` recognizes configured names,
/// `node_status` is the life of the other node that is connected now.
///
/// # Errors
/// Why the other node is refused.
pub(crate) fn judge(
    own: &Identity,
    other: &Identity,
    dialed: Option<&NodeName>,
    is_known: bool,
    standing: Option<&Identity>,
) -> Result<(), Refusal> {
    if other.cluster == 0 {
        return Err(Refusal::Unfounded);
    }
    if other.cluster != own.cluster {
        return Err(Refusal::Cluster);
    }
    if other.groups != own.groups {
        return Err(Refusal::Groups);
    }
    judge_name(own, other, dialed, is_known)?;
    match standing {
        Some(standing) if standing.is_after(other) => Err(Refusal::Older),
        Some(_) | None => Ok(()),
    }
}

/// The checks that also apply before there is a cluster.
///
/// # Errors
/// Why the other node is refused.
pub(crate) fn judge_name(
    own: &Identity,
    other: &Identity,
    dialed: Option<&NodeName>,
    is_known: bool,
) -> Result<(), Refusal> {
    if other.name == own.name {
        return Err(Refusal::OwnName);
    }
    if !is_known {
        return Err(Refusal::UnknownNode);
    }
    if other.member.tag() != other.name.tag() {
        return Err(Refusal::Member);
    }
    match dialed {
        Some(dialed) if *dialed != other.name => Err(Refusal::OtherNode),
        Some(_) | None => Ok(()),
    }
}
