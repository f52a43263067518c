//! Values that include their quotes. `docker run --env-file` and lists in Compose files pass quotes
//! on as part of a value; systemd and shells remove them.

use std::path::Path;

use model::config::{
    self, ARCHIVE_DIR, AUTH_PRINCIPAL_TOKEN_SALT, DATA_DIR, Environment, FASTPACA_API_KEY,
    NODE_NAME, RAFT_DATA_DIR, RELEASE_NODE, S3_PREFIX, SECRET_KEY_BASE, variables,
};
use node::storage::data_dir::read_manifest;

/// Removes the quotes of all settings, except for values that are in use with their quotes; returns
/// a warning for each of those. `is_there` tells whether a path exists.
pub(crate) fn take_off(
    environment: &mut Environment,
    is_there: impl Fn(&Path) -> bool,
) -> Vec<String> {
    let is_ours = |name: &str| variables().any(|variable| variable.name == name);
    let quoted = environment.iter().filter(|(name, _)| is_ours(name));
    let quoted = quoted.filter_map(|(name, value)| Some((name.clone(), within(value)?.to_owned())));
    let quoted: Vec<(String, String)> = quoted.collect();
    let mut notices = Vec::new();
    for (name, bare) in quoted {
        if is_known_by(environment, &name, &is_there) {
            notices.push(format!(
                "{name} begins and ends with a quote, which counts as part of the value; remove the quotes if they are unintended"
            ));
        } else {
            environment.insert(name, bare);
        }
    }
    notices
}

/// The value between its quotes, if it has any.
fn within(value: &str) -> Option<&str> {
    let value = value.trim();
    ['"', '\''].iter().find_map(|quote| value.strip_prefix(*quote)?.strip_suffix(*quote))
}

/// Whether a value is in use with its quotes: a path that a server has created, a name known to
/// other nodes and clients, or a prefix of objects in a bucket.
fn is_known_by(environment: &Environment, name: &str, is_there: impl Fn(&Path) -> bool) -> bool {
    let value = environment.get(name).map(|value| value.trim()).unwrap_or_default();
    let is =
        |variables: &[config::Variable]| variables.iter().any(|variable| variable.name == name);
    if is(&[DATA_DIR, RAFT_DATA_DIR, ARCHIVE_DIR]) {
        return is_there(Path::new(value));
    }
    if is(&[NODE_NAME, RELEASE_NODE]) {
        let manifest = config::data_dir(environment).ok().and_then(|dir| read_manifest(&dir).ok());
        return manifest.flatten().is_some_and(|manifest| manifest.node.as_str() == value);
    }
    is(&[SECRET_KEY_BASE, AUTH_PRINCIPAL_TOKEN_SALT, FASTPACA_API_KEY, S3_PREFIX])
}
