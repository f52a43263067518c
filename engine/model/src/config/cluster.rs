//! Settings of the cluster: its nodes, which of them hold data, and which one this node is.
//!
//! A node's name is the part of its entry before the `@`, if no two nodes have the same one.
//! Otherwise it is the whole entry without its port. Nodes that are found by DNS have no configured
//! names: there a name is a base name, `@` and the node's address.

use std::collections::BTreeSet;
use std::fmt;
use std::net::{IpAddr, Ipv6Addr, SocketAddr};

use super::tls::TlsFiles;
use super::variables::*;
use super::{Environment, Problem, Reader, parse};
use crate::cluster::NodeName;

/// The peer port of an entry without a port.
const PEER_PORT_DEFAULT: u16 = 4100;
const FACTOR_DEFAULT: u32 = 3;
const DNS_POLL_MS_DEFAULT: u64 = 5_000;
/// A day. A longer interval is a mistake in the unit.
const DNS_POLL_MS_MAX: u64 = 86_400_000;
const DNS_BASENAME_DEFAULT: &str = "starcite";
/// The name of a single node if none is configured.
const NAME_ALONE: &str = "starcite";
/// Least bytes of the cluster's secret, so that it cannot be guessed.
const SECRET_BYTES_MIN: usize = 16;
/// Most bytes of a node's name, and of a host.
const WORD_BYTES_MAX: usize = 255;
const NAME_RULE: &str = "letters, digits and - _ .";
const NODE_RULE: &str = "name or name@host, of letters, digits and - _ .";
/// Most nodes of one cluster.
pub const NODES_MAX: usize = 128;

/// The cluster that a node belongs to. It has one node unless the configuration names others.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ClusterConfig {
    /// The name of this node.
    pub own: NodeName,
    /// Where this node stands, if that is configured.
    pub zone: Option<Box<str>>,
    /// The configured nodes, this one included, in the order of their names. `discovery` may find
    /// others.
    pub nodes: Vec<NodeEntry>,
    /// The nodes that hold data, in the order of their names; never empty. If this node is not
    /// among them, it is a router.
    pub write: Vec<NodeName>,
    /// The replication factor: the number of nodes that hold a group, in `[1, write.len()]`.
    pub factor: u32,
    /// The address for connections from other nodes; `None` for a single node.
    pub peer_listen: Option<SocketAddr>,
    /// How nodes that are not configured are found.
    pub discovery: Option<Discovery>,
    /// The secret that all nodes of the cluster share. It is set unless the node is alone.
    pub secret: Option<Secret>,
    /// The certificates for TLS between nodes; `None` for connections without TLS.
    pub tls: Option<TlsFiles>,
}

/// A node and its address for connections from other nodes.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct NodeEntry {
    pub name: NodeName,
    pub host: Host,
    pub port: u16,
}

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord)]
pub enum Host {
    Address(IpAddr),
    /// A DNS name, in lower case. It may have several addresses.
    Name(Box<str>),
}

/// How nodes that are not configured are found by DNS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Discovery {
    /// The DNS name that has the addresses of all nodes.
    pub query: Box<str>,
    /// The first part of their names.
    pub basename: Box<str>,
    /// Milliseconds between two queries.
    pub poll_ms: u64,
    pub port: u16,
    /// Whether the cluster is founded by the nodes that are found, since none are configured to
    /// hold data.
    pub founds: bool,
}

/// A secret, such as the one that all nodes of a cluster share. It is neither shown nor logged.
#[derive(Clone, PartialEq, Eq)]
pub struct Secret(Box<[u8]>);

impl Secret {
    pub fn new(bytes: impl Into<Box<[u8]>>) -> Secret {
        Secret(bytes.into())
    }

    /// The secret, only for deriving keys.
    pub fn expose(&self) -> &[u8] {
        &self.0
    }
}

impl fmt::Debug for Secret {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Secret(..)")
    }
}

impl fmt::Display for Host {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        match self {
            Host::Address(IpAddr::V6(address)) => write!(f, "[{address}]"),
            Host::Address(IpAddr::V4(address)) => address.fmt(f),
            Host::Name(name) => f.write_str(name),
        }
    }
}

impl Host {
    /// Parses a host as it is displayed; `None` if it is invalid.
    pub fn parse(text: &str) -> Option<Host> {
        if let Some(inner) = text.strip_prefix('[') {
            let address: Ipv6Addr = inner.strip_suffix(']')?.parse().ok()?;
            return Some(Host::Address(address.into()));
        }
        if let Ok(address) = text.parse::<IpAddr>() {
            return address.is_ipv4().then_some(Host::Address(address));
        }
        is_name(text).then(|| Host::Name(text.to_ascii_lowercase().into()))
    }
}

impl Discovery {
    /// The node at one of the addresses that the query returns.
    pub fn entry(&self, address: IpAddr) -> NodeEntry {
        let host = Host::Address(address);
        let name = NodeName::new(format!("{}@{host}", self.basename));
        let name = name.expect("a name with an address is not empty");
        NodeEntry { name, host, port: self.port }
    }
}

impl ClusterConfig {
    /// A cluster of one node.
    pub fn alone(own: NodeName) -> ClusterConfig {
        ClusterConfig {
            zone: None,
            nodes: Vec::new(),
            write: vec![own.clone()],
            factor: 1,
            peer_listen: None,
            discovery: None,
            secret: None,
            tls: None,
            own,
        }
    }

    /// Whether there are no other nodes.
    pub fn is_alone(&self) -> bool {
        self.peer_listen.is_none()
    }

    /// Whether this node holds no data and forwards all requests.
    pub fn is_router(&self) -> bool {
        !self.write.contains(&self.own)
    }

    /// Whether a node with this name may belong to the cluster: it is configured, or may be found.
    pub fn knows(&self, name: &NodeName) -> bool {
        let found = |discovery: &Discovery| {
            let rest = name.as_str().strip_prefix(&*discovery.basename);
            rest.is_some_and(|rest| rest.starts_with('@'))
        };
        self.nodes.iter().any(|node| node.name == *name)
            || self.discovery.as_ref().is_some_and(found)
    }

    /// The host of a node with this name: from its entry, or from its name if it may be found.
    pub fn host_of(&self, name: &NodeName) -> Option<Host> {
        if let Some(node) = self.nodes.iter().find(|node| node.name == *name) {
            return Some(node.host.clone());
        }
        let basename = &*self.discovery.as_ref()?.basename;
        let place = name.as_str().strip_prefix(basename)?.strip_prefix('@')?;
        Host::parse(place).filter(|host| matches!(host, Host::Address(_)))
    }

    /// The same cluster, if it was founded by nodes that were found: these hold data unless
    /// operators change that, whatever other nodes are found later.
    pub fn begun_with(self, founders: &[NodeName]) -> ClusterConfig {
        let Some(discovery) = self.discovery.clone().filter(|discovery| discovery.founds) else {
            return self;
        };
        let entry = |name: &NodeName| {
            let host = self.host_of(name)?;
            Some(NodeEntry { name: name.clone(), host, port: discovery.port })
        };
        let mut nodes: Vec<NodeEntry> = founders.iter().filter_map(entry).collect();
        nodes.extend(self.nodes.iter().filter(|node| !founders.contains(&node.name)).cloned());
        nodes.sort_by(|a, b| a.name.cmp(&b.name));
        let mut write = founders.to_vec();
        write.sort_unstable();
        ClusterConfig { nodes, write, ..self }
    }

    /// The node that an operator names as `name@host[:port]`, with a name in the form that this
    /// cluster uses. A configured node can be named by its name alone.
    pub fn new_member(&self, text: &str) -> Option<NodeEntry> {
        let configured = |name: &str| self.nodes.iter().find(|node| node.name.as_str() == name);
        if let Some(node) = configured(text) {
            return Some(node.clone());
        }
        let ParsedNode { name, host, port } = parse_entry(text)?;
        let whole = format!("{name}@{host}");
        let port =
            port.unwrap_or_else(|| self.discovery.as_ref().map_or(PEER_PORT_DEFAULT, |d| d.port));
        let called = match &self.discovery {
            Some(discovery) => {
                found(discovery, &Reference { name, host: Some(host.clone()) })?.name
            }
            None if self.nodes.iter().any(|node| node.name.as_str().contains('@')) => {
                NodeName::new(whole)?
            }
            None => NodeName::new(name)?,
        };
        Some(NodeEntry { name: called, host, port })
    }
}

/// A node without a configured name, whose cluster is found by DNS.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Unnamed {
    /// The DNS name that has the addresses of all nodes.
    pub query: String,
    /// The first part of the node's name.
    pub basename: String,
    /// The address for connections from other nodes, if one is configured.
    pub listen: Option<IpAddr>,
}

impl Unnamed {
    /// Reads the settings of such a node from the environment; `None` if the environment names the
    /// node, or has no DNS name.
    pub fn read(environment: &Environment) -> Option<Unnamed> {
        let reader = Reader(environment);
        let is_named = [NODE_NAME, RELEASE_NODE].iter().any(|name| reader.get(name).is_some());
        let query = reader.get(&DNS_CLUSTER_QUERY).filter(|_| !is_named)?.trim().to_owned();
        let basename = reader.get(&DNS_CLUSTER_NODE_BASENAME).unwrap_or(DNS_BASENAME_DEFAULT);
        let address = |variable: &Variable| reader.get(variable)?.trim().parse::<IpAddr>().ok();
        let listen = address(&PEER_BIND).or_else(|| address(&BIND));
        let listen = listen.filter(|address| !address.is_unspecified());
        Some(Unnamed { query, basename: basename.trim().to_owned(), listen })
    }

    /// The node's name if it has this address.
    pub fn name(&self, address: IpAddr) -> String {
        format!("{}@{}", self.basename, Host::Address(address))
    }
}

/// A parsed `name@host[:port]`.
#[derive(Debug, Clone, PartialEq, Eq)]
struct ParsedNode {
    name: Box<str>,
    host: Host,
    port: Option<u16>,
}

/// A node in a list that may omit the host.
#[derive(Debug, Clone, PartialEq, Eq)]
struct Reference {
    name: Box<str>,
    host: Option<Host>,
}

impl Reader<'_> {
    /// Reads the cluster. `bind` is the address of the other ports, and `ports` are those ports.
    pub(super) fn cluster(&self, bind: IpAddr, ports: &[u16]) -> Result<ClusterConfig, Problem> {
        let own = self.own_reference()?;
        let (discovery, nodes) = match self.get(&DNS_CLUSTER_QUERY) {
            Some(query) => {
                let discovery = self.discovery(query)?;
                let nodes = self.found_nodes(&discovery, own.as_ref())?;
                (Some(discovery), nodes)
            }
            None => (None, self.named_nodes()?),
        };
        let name = self.own_name(own.as_ref(), &nodes)?;
        let write = self.write_nodes(&name, &nodes)?;
        let founds = discovery.as_ref().is_some_and(|discovery| discovery.founds);
        // The number of nodes is not known yet.
        let factor = self.factor(if founds { usize::MAX } else { write.len() })?;
        if founds && factor == 1 {
            return Err(Problem(format!(
                "{} is 1, with which {} cannot tell one cluster from several; name the nodes that hold \
                 data in {}",
                WRITE_REPLICATION_FACTOR.name, DNS_CLUSTER_QUERY.name, WRITE_NODE_IDS.name
            )));
        }
        let alone = discovery.is_none() && nodes.len() <= 1;
        distinct_tags(&nodes)?;
        Ok(ClusterConfig {
            peer_listen: if alone { None } else { Some(self.peer_listen(&name, &nodes, bind)?) }
                .map(|listen| differs(listen, ports))
                .transpose()?,
            secret: if alone { None } else { Some(self.secret()?) },
            tls: self.tls()?.filter(|_| !alone),
            zone: self.name(&ZONE)?.map(Box::from),
            own: name,
            nodes,
            write,
            factor,
            discovery,
        })
    }

    /// The nodes in `CLUSTER_NODES`.
    fn named_nodes(&self) -> Result<Vec<NodeEntry>, Problem> {
        let entries: Result<Vec<ParsedNode>, Problem> =
            self.list(&CLUSTER_NODES).map(|text| entry(&CLUSTER_NODES, text)).collect();
        let (entries, port) = (entries?, self.entry_port()?);
        let distinct: BTreeSet<&str> = entries.iter().map(|entry| &*entry.name).collect();
        let short = distinct.len() == entries.len();
        let mut nodes = Vec::new();
        for entry in entries {
            let name = if short {
                entry.name.to_string()
            } else {
                format!("{}@{}", entry.name, entry.host)
            };
            let name = NodeName::new(name).expect("an entry's name is not empty");
            nodes.push(NodeEntry { name, host: entry.host, port: entry.port.unwrap_or(port) });
        }
        in_order(&CLUSTER_NODES, nodes)
    }

    /// The nodes that are known before the first DNS query: those that hold data, and this one.
    fn found_nodes(
        &self,
        discovery: &Discovery,
        own: Option<&Reference>,
    ) -> Result<Vec<NodeEntry>, Problem> {
        let query = DNS_CLUSTER_QUERY.name;
        let mut nodes = Vec::new();
        for text in self.list(&WRITE_NODE_IDS) {
            let node = reference(&WRITE_NODE_IDS, text)?;
            nodes.push(found(discovery, &node).ok_or_else(|| {
                let (name, base) = (WRITE_NODE_IDS.name, &discovery.basename);
                Problem(format!(
                    "{name} names {text:?}; with {query} a node is called {base}@address"
                ))
            })?);
        }
        let nodes = in_order(&WRITE_NODE_IDS, nodes)?;
        let own = own.and_then(|own| found(discovery, own)).ok_or_else(|| {
            let (ours, theirs, base) = (NODE_NAME.name, RELEASE_NODE.name, &discovery.basename);
            Problem(format!("{ours} or {theirs} must be {base}@address with {query}"))
        })?;
        let known = nodes.iter().any(|node| node.name == own.name);
        in_order(&WRITE_NODE_IDS, if known { nodes } else { [nodes, vec![own]].concat() })
    }

    fn discovery(&self, query: &str) -> Result<Discovery, Problem> {
        let query = query.trim();
        let basename = self.name(&DNS_CLUSTER_NODE_BASENAME)?.unwrap_or(DNS_BASENAME_DEFAULT);
        Ok(Discovery {
            query: Host::parse(query).map(|_| query.into()).ok_or_else(|| {
                parse::invalid("name", &DNS_CLUSTER_QUERY, query).permitting(NAME_RULE)
            })?,
            basename: basename.into(),
            poll_ms: self
                .bounded(&DNS_POLL_INTERVAL_MS, 1, DNS_POLL_MS_MAX)?
                .unwrap_or(DNS_POLL_MS_DEFAULT),
            port: self.entry_port()?,
            founds: self.list(&WRITE_NODE_IDS).next().is_none(),
        })
    }

    /// This node, as its own settings name it.
    fn own_reference(&self) -> Result<Option<Reference>, Problem> {
        for variable in [NODE_NAME, RELEASE_NODE] {
            if let Some(text) = self.get(&variable) {
                return reference(&variable, text.trim()).map(Some);
            }
        }
        Ok(None)
    }

    fn name(&self, variable: &Variable) -> Result<Option<&str>, Problem> {
        let Some(name) = self.get(variable).map(str::trim) else { return Ok(None) };
        if !is_name(name) {
            return Err(parse::invalid("name", variable, name).permitting(NAME_RULE));
        }
        Ok(Some(name))
    }

    fn own_name(&self, own: Option<&Reference>, nodes: &[NodeEntry]) -> Result<NodeName, Problem> {
        let variable = if self.get(&NODE_NAME).is_some() { NODE_NAME } else { RELEASE_NODE };
        match (own, nodes) {
            (None, []) => Ok(NodeName::new(NAME_ALONE).expect("a name")),
            (None, [node]) => Ok(node.name.clone()),
            (None, _) => Err(Problem(format!(
                "{} names {} nodes; {} or {} must say which of them this is",
                CLUSTER_NODES.name,
                nodes.len(),
                NODE_NAME.name,
                RELEASE_NODE.name
            ))),
            (Some(own), []) => Ok(NodeName::new(own.name.clone()).expect("a name is not empty")),
            (Some(own), _) => choose(own, nodes).map(|node| node.name.clone()).ok_or_else(|| {
                let given = self.get(&variable).unwrap_or_default().trim();
                let text = format!("{} is {given:?}, which is none of", variable.name);
                Problem(format!("{text} {}", names(nodes.iter().map(|node| &node.name))))
            }),
        }
    }

    fn write_nodes(&self, own: &NodeName, nodes: &[NodeEntry]) -> Result<Vec<NodeName>, Problem> {
        let mut write = Vec::new();
        for text in self.list(&WRITE_NODE_IDS) {
            let node = reference(&WRITE_NODE_IDS, text)?;
            let name = match nodes {
                [] if *node.name == *own.as_str() => Some(own.clone()),
                [] => None,
                _ => choose(&node, nodes).map(|node| node.name.clone()),
            };
            let name = name.ok_or_else(|| {
                let known = names(nodes.iter().map(|node| &node.name));
                let known = if known.is_empty() { own.as_str() } else { &known };
                let text = format!("{} names {text:?}, which is none of", WRITE_NODE_IDS.name);
                Problem(format!("{text} {known}"))
            })?;
            if write.contains(&name) {
                let text = format!("{} names {name} twice", WRITE_NODE_IDS.name);
                return Err(Problem(text));
            }
            write.push(name);
        }
        if write.is_empty() {
            write = nodes.iter().map(|node| node.name.clone()).collect();
        }
        if write.is_empty() {
            write.push(own.clone());
        }
        write.sort_unstable();
        Ok(write)
    }

    fn factor(&self, write: usize) -> Result<u32, Problem> {
        let read = |variable: &Variable| self.bounded(variable, 1, u32::MAX);
        let (ours, newer) = (WRITE_REPLICATION_FACTOR, ROUTING_REPLICATION_FACTOR);
        let given = match (read(&ours)?, read(&newer)?) {
            (Some(a), Some(b)) if a != b => {
                let text = format!("{} is {a}, but {} is {b}", ours.name, newer.name);
                return Err(Problem(format!("{text}; set one of them")));
            }
            (given, other) => given.or(other),
        };
        let factor = match given {
            None if write == 1 => 1,
            None => FACTOR_DEFAULT,
            Some(factor) => factor,
        };
        if write < usize::try_from(factor).expect("a number of 32 bits") {
            let name = if read(&ours)?.is_none() && given.is_some() { newer } else { ours }.name;
            let nodes = if write == 1 { "is one node" } else { "are not that many nodes" };
            let unless = if given.is_some() { "" } else { " unless it is set" };
            return Err(Problem(format!(
                "{name} is {factor}{unless}, but there {nodes} to hold data ({write})"
            )));
        }
        Ok(factor)
    }

    /// The port of entries without a port: the one that this node listens on, since the nodes of a
    /// cluster mostly have the same settings.
    fn entry_port(&self) -> Result<u16, Problem> {
        Ok(self.bounded(&PEER_PORT, 1, u16::MAX)?.unwrap_or(PEER_PORT_DEFAULT))
    }

    fn peer_listen(
        &self,
        own: &NodeName,
        nodes: &[NodeEntry],
        bind: IpAddr,
    ) -> Result<SocketAddr, Problem> {
        let own = nodes.iter().find(|node| node.name == *own).expect("this node is one of them");
        let port = self.bounded(&PEER_PORT, 1, u16::MAX)?.unwrap_or(own.port);
        let address = match (self.get(&PEER_BIND), &own.host) {
            (Some(value), _) => parse::address(&PEER_BIND, value)?,
            (None, Host::Address(address)) => *address,
            (None, Host::Name(_)) => bind,
        };
        Ok(SocketAddr::new(address, port))
    }

    fn secret(&self) -> Result<Secret, Problem> {
        let name = SECRET_KEY_BASE.name;
        let secret = self.get(&SECRET_KEY_BASE).unwrap_or_default().trim();
        if secret.is_empty() {
            return Err(Problem(format!(
                "{name} is required and must be the same on every node; generate one with \
                 `openssl rand -hex 32`"
            )));
        }
        if secret.len() < SECRET_BYTES_MIN {
            let text = format!("{name} is too short for a secret; {SECRET_BYTES_MIN} bytes");
            return Err(Problem(format!("{text} are the minimum")));
        }
        Ok(Secret::new(secret.as_bytes()))
    }

    /// The parts of a list that are not empty.
    pub(super) fn list(&self, variable: &Variable) -> impl Iterator<Item = &str> {
        let parts = self.get(variable).unwrap_or_default().split(',');
        parts.map(str::trim).filter(|part| !part.is_empty())
    }
}

/// The node that a reference names.
fn choose<'a>(reference: &Reference, nodes: &'a [NodeEntry]) -> Option<&'a NodeEntry> {
    let whole = reference.host.as_ref().map(|host| format!("{}@{host}", reference.name));
    let named = |name: &str| nodes.iter().find(|node| node.name.as_str() == name);
    whole.and_then(|whole| named(&whole)).or_else(|| named(&reference.name))
}

/// The node that a reference with an address names, if nodes are found by DNS.
fn found(discovery: &Discovery, node: &Reference) -> Option<NodeEntry> {
    match node.host {
        Some(Host::Address(address)) if node.name == discovery.basename => {
            Some(discovery.entry(address))
        }
        Some(_) | None => None,
    }
}

/// Sorts nodes by name and checks that each name occurs once.
fn in_order(variable: &Variable, mut nodes: Vec<NodeEntry>) -> Result<Vec<NodeEntry>, Problem> {
    nodes.sort_by(|a, b| a.name.cmp(&b.name));
    if let Some(twins) = nodes.windows(2).find(|pair| pair[0].name == pair[1].name) {
        let text = format!("{} names {} twice", variable.name, twins[0].name);
        return Err(Problem(text));
    }
    if NODES_MAX < nodes.len() {
        let text = format!("{} names {} nodes", variable.name, nodes.len());
        return Err(Problem(format!("{text}; at most {NODES_MAX} form a cluster")));
    }
    Ok(nodes)
}

/// Checks that no two names have the same tag: it could not distinguish the nodes.
fn distinct_tags(nodes: &[NodeEntry]) -> Result<(), Problem> {
    for (place, node) in nodes.iter().enumerate() {
        let twin = nodes[..place].iter().find(|other| other.name.tag() == node.name.tag());
        if let Some(twin) = twin {
            let text = format!("the nodes {} and {} share a number", twin.name, node.name);
            return Err(Problem(format!("{text}; rename one of them")));
        }
    }
    Ok(())
}

fn differs(listen: SocketAddr, ports: &[u16]) -> Result<SocketAddr, Problem> {
    if ports.contains(&listen.port()) {
        let text = format!("the peer port is {}, which serves clients", listen.port());
        return Err(Problem(format!("{text}; set {} to another", PEER_PORT.name)));
    }
    Ok(listen)
}

fn entry(variable: &Variable, text: &str) -> Result<ParsedNode, Problem> {
    parse_entry(text).ok_or_else(|| {
        let form = "not name@host or name@host:port, an IPv6 host in brackets";
        Problem(format!("{} holds {text:?}, which is {form}", variable.name))
    })
}

fn parse_entry(text: &str) -> Option<ParsedNode> {
    let (name, place) = text.split_once('@')?;
    let (place, port) = split_port(place)?;
    Some(ParsedNode { name: is_name(name).then(|| name.into())?, host: Host::parse(place)?, port })
}

/// Parses `name` or `name@host`. A port after the host is ignored.
fn reference(variable: &Variable, text: &str) -> Result<Reference, Problem> {
    let (name, place) = match text.split_once('@') {
        Some((name, place)) => (name, Some(place)),
        None => (text, None),
    };
    // An IPv6 address without brackets is accepted here, since there is no port to separate from
    // it.
    let read = |place: &str| match place.parse::<IpAddr>() {
        Ok(address) => Some(Host::Address(address)),
        Err(_) => split_port(place).and_then(|(place, _)| Host::parse(place)),
    };
    let invalid = || parse::invalid("node", variable, text).permitting(NODE_RULE);
    let host = place.map(|place| read(place).ok_or_else(invalid)).transpose()?;
    if is_name(name) { Ok(Reference { name: name.into(), host }) } else { Err(invalid()) }
}

/// Splits the port from a host, if there is one. Brackets stay.
fn split_port(place: &str) -> Option<(&str, Option<u16>)> {
    let colon = match place.strip_prefix('[') {
        Some(_) => place.find(']')? + 1,
        None => place.find(':').unwrap_or(place.len()),
    };
    match place.split_at(colon) {
        (host, "") => Some((host, None)),
        (host, rest) => {
            let digits = rest.strip_prefix(':')?;
            let plain = !digits.is_empty() && digits.bytes().all(|byte| byte.is_ascii_digit());
            let port = if plain { digits.parse().ok()? } else { 0 };
            (0 < port).then_some((host, Some(port)))
        }
    }
}

/// Whether a text is valid as the name of a node or a host.
fn is_name(text: &str) -> bool {
    let plain = |byte: u8| byte.is_ascii_alphanumeric() || matches!(byte, b'-' | b'_' | b'.');
    (1..=WORD_BYTES_MAX).contains(&text.len()) && text.bytes().all(plain)
}

fn names<'a>(names: impl Iterator<Item = &'a NodeName>) -> String {
    names.map(NodeName::as_str).collect::<Vec<_>>().join(", ")
}
