//! A node that cannot open its files asks the others for their [consent](Consent) to replace them.
//! It calls from plain threads and does not listen, so the others see it as down.

use std::net::{SocketAddr, TcpStream};
use std::thread;
use std::time::Instant;

use model::cluster::NodeName;
use model::config::CLUSTER_NODES;
use model::intent::Intent;
use shard::cluster::replacement::{Consent, Decision, Rounds};

use crate::bootstrap::exchange::{TIMEOUT, Wire};
use crate::handshake::{Failure, Refusal, judge_name};
use crate::links::{Common, Links};

/// The body of the request. It differs from each state of a bootstrap.
pub(crate) const REQUEST: [u8; 1] = [3];

const WAY_OUT: &str = "if that lasts, keep this node's files, which may have the last copy of some \
                       sessions, and follow \"When healing cannot finish\" in \
                       docs/operating/troubleshooting.md";

impl Links {
    /// Blocks for one round of requests. Returns the decision, with a reason for the operator.
    pub fn request_replacement(&self, intent: &Intent, rounds: &mut Rounds) -> (Decision, String) {
        let common = &*self.0;
        common.book.learn(intent.places());
        let names = common.book.names();
        let responses: Vec<_> = thread::scope(|scope| {
            let calls = names.iter().map(|name| scope.spawn(move || call(common, name)));
            let calls: Vec<_> = calls.collect();
            calls.into_iter().map(|it| it.join().expect("a call does not panic")).collect()
        });
        let decision = rounds.decide(&Vec::from_iter(responses.iter().flatten().copied()));
        if matches!(decision, Decision::Confirm | Decision::Discard) {
            return (decision, "they are confirming their consent".to_owned());
        }
        let obstacles = obstacles(&names, &responses);
        if common.log_throttle.is_new(&obstacles, Instant::now()) {
            tracing::warn!("the damaged files are kept for now: {obstacles}");
        }
        (decision, obstacles)
    }
}

fn obstacles(names: &[NodeName], responses: &[Result<Consent, String>]) -> String {
    let texts = names.iter().zip(responses).filter_map(|(name, response)| match response {
        Ok(Consent::Given { .. } | Consent::HoldsNoData) => None,
        Ok(Consent::HearsRequester) => Some(format!("{name} hears another process of this node")),
        Ok(Consent::NotReady) => Some(format!("{name} is not ready or full")),
        Ok(Consent::Damaged) => Some(format!("{name} has damaged files or archive losses")),
        Ok(Consent::Verifying) => Some(format!("{name} is verifying its files")),
        Err(why) => Some(format!("{name} is unavailable ({why})")),
    });
    let texts: Vec<String> = texts.collect();
    if texts.is_empty() {
        format!("this node knows too few of the data nodes; add them to {}", CLUSTER_NODES.name)
    } else if responses.iter().any(|it| matches!(it, Ok(Consent::Verifying))) {
        texts.join(", ")
    } else {
        format!("{}; {WAY_OUT}", texts.join(", "))
    }
}

fn call(common: &Common, name: &NodeName) -> Result<Consent, String> {
    let addresses = common.book.addresses(name).unwrap_or_default().into_iter();
    let mut response = Err("it has no address".to_owned());
    for address in addresses {
        response = response.or_else(|_| request(common, name, address));
    }
    response
}

fn request(common: &Common, name: &NodeName, address: SocketAddr) -> Result<Consent, String> {
    let socket = TcpStream::connect_timeout(&address, TIMEOUT).map_err(|it| it.to_string())?;
    let wire = Wire::new(socket, common.credentials.as_ref(), Some(common.names_of(name)));
    let mut wire = wire.map_err(|broken| broken.to_string())?;
    let own = &common.local.own;
    let mut session =
        wire.introduce(common.local.clone())?.map_err(|failure| failure.to_string())?;
    let refuses = |refusal| Failure::Refuses(refusal).to_string();
    judge_name(own, &session.other, Some(name), true).map_err(refuses)?;
    // Nodes that have founded a new cluster do not have this node's events.
    if session.other.cluster != own.cluster {
        return Err(refuses(Refusal::Cluster));
    }
    wire.send_sealed(&mut session, REQUEST.to_vec())?;
    wire.receive_sealed(&mut session, decode)
}

pub(crate) fn encode(consent: Consent) -> Vec<u8> {
    match consent {
        Consent::HoldsNoData => vec![4, 1],
        Consent::HearsRequester => vec![4, 2],
        Consent::NotReady => vec![4, 3],
        Consent::Damaged => vec![4, 4],
        Consent::Verifying => vec![4, 5],
        Consent::Given { needed } => [[4, 6], needed.to_le_bytes()].concat(),
    }
}

pub(crate) fn decode(body: &[u8]) -> Option<Consent> {
    match *body {
        [4, 1] => Some(Consent::HoldsNoData),
        [4, 2] => Some(Consent::HearsRequester),
        [4, 3] => Some(Consent::NotReady),
        [4, 4] => Some(Consent::Damaged),
        [4, 5] => Some(Consent::Verifying),
        [4, 6, low, high] => Some(Consent::Given { needed: u16::from_le_bytes([low, high]) }),
        _ => None,
    }
}
