//! What a round measures, and which peers are installed.

use std::env;
use std::ffi::OsStr;
use std::path::Path;

use crate::live::nats;
use crate::options::{Broker, Peer};
use crate::process::version;
use crate::scenario::product;
use crate::scenario::product::peer::Programs;
use crate::{peer, redis};

const PEERS: [(Subject, &str); 4] = [
    (Subject::Valkey, redis::VALKEY),
    (Subject::Redis, redis::REDIS),
    (Subject::Nats, nats::PROGRAM),
    (Subject::DurableStreams, peer::DURABLE_STREAMS),
];

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Subject {
    Starcite,
    Valkey,
    Redis,
    Nats,
    DurableStreams,
    Device,
    /// Starcite, for appends that it deduplicates, which no peer does.
    WithProducer,
}

impl Subject {
    pub(super) fn name(self) -> &'static str {
        match self {
            Subject::Starcite => "Starcite",
            Subject::Valkey => "Valkey",
            Subject::Redis => "Redis",
            Subject::Nats => "NATS",
            Subject::DurableStreams => "Durable Streams",
            Subject::Device => "Device",
            Subject::WithProducer => "Starcite with a producer",
        }
    }

    pub(super) fn for_appends(self) -> Option<Peer> {
        match self {
            Subject::Valkey => Some(Peer::Valkey),
            Subject::Redis => Some(Peer::Redis),
            Subject::DurableStreams => Some(Peer::DurableStreams),
            Subject::Starcite | Subject::Nats | Subject::Device | Subject::WithProducer => None,
        }
    }

    pub(super) fn for_answers(self) -> Option<Broker> {
        match self {
            Subject::Valkey => Some(Broker::Valkey),
            Subject::Redis => Some(Broker::Redis),
            Subject::Nats => Some(Broker::Nats),
            Subject::Starcite
            | Subject::DurableStreams
            | Subject::Device
            | Subject::WithProducer => None,
        }
    }
}

#[derive(Debug, Default)]
pub(super) struct Peers {
    /// Each with its build and its settings.
    pub(super) installed: Vec<(Subject, String)>,
    pub(super) of_product: Option<Programs>,
    /// A sentence for each of the others.
    pub(super) missing: Vec<String>,
}

impl Peers {
    pub(super) fn find(path: &OsStr) -> Peers {
        let mut peers = Peers::default();
        for (peer, program) in PEERS {
            let file = env::split_paths(path).map(|dir| dir.join(program)).find(|it| it.is_file());
            let file = file.ok_or_else(|| format!("{program} is not in PATH"));
            match file.and_then(|file| describe(peer, &file)) {
                Ok(text) => peers.installed.push((peer, text)),
                Err(why) => peers.missing.push(format!("{} is not measured: {why}.", peer.name())),
            }
        }
        let name = product::peer::NAME;
        match Programs::find(path) {
            Ok(programs) => peers.of_product = Some(programs),
            Err(why) => peers.missing.push(format!("{name} is not measured: {why}.")),
        }
        peers
    }
}

fn describe(peer: Subject, program: &Path) -> Result<String, String> {
    if peer == Subject::DurableStreams {
        return Ok(format!("{}, with its default settings", program.display()));
    }
    let version = version(program)?;
    // Packages of Valkey also install it under the name of Redis.
    if peer == Subject::Redis && version.starts_with(Subject::Valkey.name()) {
        return Err(format!("{} is Valkey", program.display()));
    }
    let sync = if peer == Subject::Nats { "sync_interval" } else { "appendfsync" };
    Ok(format!("{version}, with {sync} always"))
}
