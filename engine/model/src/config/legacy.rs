//! Translates the names that settings had in earlier versions. They keep their meaning. A setting
//! that cannot be supported any more stops the start if ignoring it could lose data.

use super::variables::*;
use super::{DATA_DIR_DEFAULT, Environment, Problem};

const OLD_DATA_DIRS: [&str; 2] = ["FASTPACA_RAFT_DATA_DIR", "FLEETLM_RAFT_DATA_DIR"];
const OLD_NAME: &str = "FASTPACA_NODE_NAME";
const OLD_SEED: &str = "FASTPACA_CLUSTER_SEED";

/// An older name, and the present names for the same setting. It is used for the first of them
/// unless one of them is set.
const RENAMED: &[(&str, &[Variable])] = &[
    (OLD_NAME, &[NODE_NAME, RELEASE_NODE]),
    ("FASTPACA_ARCHIVER_BATCH_SIZE", &[ARCHIVE_DB_WRITE_BATCH_SIZE]),
    ("FLEETLM_ARCHIVER_ENABLED", &[FASTPACA_ARCHIVER_ENABLED, ARCHIVER_ENABLED]),
    ("FLEETLM_POSTGRES_URL", &[DATABASE_URL, POSTGRES_URL, FASTPACA_POSTGRES_URL]),
    (
        "FLEETLM_ARCHIVE_FLUSH_INTERVAL_MS",
        &[ARCHIVE_FLUSH_INTERVAL_MS, FASTPACA_ARCHIVE_FLUSH_INTERVAL_MS],
    ),
];

/// Replaces older names by the present ones. Returns notices for the operator. `has_data` returns
/// whether a directory has a server's data: version 0.1.0 ignored the older names, and its data in
/// the default directory, under the default name, must be found again.
///
/// # Errors
/// A setting that cannot be supported: a seed without a node.
pub fn translate(
    environment: &mut Environment,
    has_data: impl Fn(&str) -> bool,
) -> Result<Vec<String>, Problem> {
    let is_set = |environment: &Environment, variables: &[Variable]| {
        let value = |variable: &Variable| environment.get(variable.name);
        variables.iter().filter_map(value).any(|value| !value.trim().is_empty())
    };
    let take = |environment: &mut Environment, old: &str| {
        environment.remove(old).filter(|value| !value.trim().is_empty())
    };
    let mut notices = Vec::new();
    let seed = take(environment, OLD_SEED);
    if let Some(seed) = seed.filter(|_| !is_set(environment, &[CLUSTER_NODES, DNS_CLUSTER_QUERY])) {
        let (variable, nodes) = seeded(&seed)?;
        notices.push(format!("{OLD_SEED} is called {} now, and means {nodes}", variable.name));
        environment.insert(variable.name.to_owned(), nodes);
        if variable == DNS_CLUSTER_QUERY && take(environment, OLD_NAME).is_some() {
            notices.push(format!(
                "{OLD_NAME} is ignored: nodes found by one name are named by their addresses"
            ));
        }
    }
    let places_data = is_set(environment, &[DATA_DIR, RAFT_DATA_DIR]);
    let dirs = OLD_DATA_DIRS.map(|old| take(environment, old).map(|dir| (old, dir)));
    let dir = dirs.into_iter().flatten().next().filter(|_| !places_data);
    let left = dir.as_ref().is_some_and(|(_, dir)| has_data(DATA_DIR_DEFAULT) && !has_data(dir));
    if let Some((old, dir)) = dir {
        if left {
            notices.push(format!(
                "{old} is ignored: version 0.1.0 left this server's data in {DATA_DIR_DEFAULT}; set {} \
                 to that",
                DATA_DIR.name
            ));
        } else {
            notices.push(format!("{old} is called {} now", DATA_DIR.name));
            environment.insert(DATA_DIR.name.to_owned(), dir);
        }
    }
    for (old, names) in RENAMED {
        let Some(value) = take(environment, old).filter(|_| !is_set(environment, names)) else {
            continue;
        };
        // The data of version 0.1.0 has the node name that it was created with.
        if !(left && names[0] == NODE_NAME) {
            notices.push(format!("{old} is called {} now", names[0].name));
            environment.insert(names[0].name.to_owned(), value);
        }
    }
    Ok(notices)
}

/// The present setting for a list of `host:port`. A single name has the addresses of all nodes; of
/// several names, each is one node. The ports are ignored, since they were those for clients.
fn seeded(seed: &str) -> Result<(Variable, String), Problem> {
    let without_port = |entry: &str| match entry.rsplit_once(':') {
        Some((host, port)) if port.bytes().all(|byte| byte.is_ascii_digit()) => host.to_owned(),
        _ => entry.to_owned(),
    };
    let entries = seed.split(',').map(str::trim).filter(|entry| !entry.is_empty());
    let hosts: Vec<String> = entries.map(without_port).collect();
    match &hosts[..] {
        [] => Err(Problem(format!("{OLD_SEED} is {seed:?}, which names no node"))),
        [host] => Ok((DNS_CLUSTER_QUERY, host.clone())),
        hosts => {
            let nodes: Vec<String> = hosts.iter().map(|host| format!("{host}@{host}")).collect();
            Ok((CLUSTER_NODES, nodes.join(",")))
        }
    }
}
