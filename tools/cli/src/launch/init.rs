//! `starcite init`: writes a directory for each node of a new cluster, and the CA beside them. The
//! settings pass the server's own parser before any file is written. `site` changes that
//! directory later.

mod authority;
mod files;
mod folder;
mod site;

use std::path::{Path, PathBuf};

use clap::{ArgGroup, Args, value_parser};
use model::config::{self, Adapter, Environment, Host, NodeEntry, ServeConfig, Variable};
use model::doubling::groups_default;
use model::limits::{GROUPS_DEFAULT_MAX, GROUPS_PER_CORE};
use server::{cores_default, secret};

use crate::base::failure::Failure;
use crate::base::output;
use crate::settings::env_file;
use authority::{Authority, NODE_DAYS, Role, bare};
use files::{Files, quoted};
use site::Site;

/// Where the systemd unit reads its settings.
const INSTALL_DIR: &str = "/etc/starcite";
const OPS_PORT: &str = "4001";
/// The options that change an existing directory.
const CHANGES: [&str; 5] = ["add", "replace", "remove", "renew", "new_secret"];

#[derive(Debug, Args)]
#[command(group(ArgGroup::new("task").required(true).arg("nodes").args(CHANGES)))]
#[command(group(ArgGroup::new("founding").multiple(true).conflicts_with_all(CHANGES)
    .args(["cores", "archive", "env_file", "install_dir"])))]
pub(crate) struct Init {
    /// The directory of the cluster's files. For `--nodes` it must be new or empty.
    directory: PathBuf,
    /// One node, or three or more, separated by commas. Nodes and clients reach a node at its host.
    #[arg(long, value_delimiter = ',', value_name = "NAME@HOST", value_parser = node)]
    nodes: Vec<String>,
    /// Add folders for these nodes, with the settings of the first node.
    #[arg(long, value_delimiter = ',', value_name = "NAME@HOST", value_parser = node)]
    add: Vec<String>,
    /// Give a node a new address and new keys.
    #[arg(long, value_name = "NAME@HOST", value_parser = node)]
    replace: Option<String>,
    /// Take a node out of the other nodes' settings.
    #[arg(long, value_name = "NAME", conflicts_with = "public_hosts")]
    remove: Option<String>,
    /// Renew the certificates of the cluster's CA. Keys and public certificates stay.
    #[arg(long)]
    renew: bool,
    /// Give all nodes a new secret, which invalidates all tokens that the cluster has signed.
    #[arg(long, conflicts_with = "public_hosts")]
    new_secret: bool,
    /// Further hosts under which clients reach the nodes, such as that of a load balancer.
    #[arg(long, value_delimiter = ',', value_name = "HOST", value_parser = host)]
    public_hosts: Vec<Host>,
    /// The cores of each node, which decide the number of groups; by default this machine's.
    #[arg(long, value_name = "NUMBER", value_parser = value_parser!(u32).range(1..=1024))]
    cores: Option<u32>,
    /// An archive: `s3://BUCKET[/PREFIX]`, or the absolute path of a shared directory.
    #[arg(long, value_parser = archive)]
    archive: Option<Environment>,
    /// A file with further settings for all nodes, such as a bucket's credentials or an issuer.
    #[arg(long, value_name = "FILE")]
    env_file: Option<PathBuf>,
    /// The directory in which each node will have its files.
    #[arg(long, default_value = INSTALL_DIR, value_name = "DIRECTORY", value_parser = absolute)]
    install_dir: String,
}

impl Init {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let site = || Site::open(&self.directory, self.public_hosts.iter().map(bare).collect());
        let next_steps = match &self {
            Init { add, .. } if !add.is_empty() => site()?.add(add),
            Init { replace: Some(entry), .. } => site()?.replace(entry),
            Init { remove: Some(name), .. } => site()?.remove(name),
            Init { renew: true, .. } => site()?.renew(),
            Init { new_secret: true, .. } => site()?.change_secret(),
            _ => self.create(),
        };
        next_steps?.lines().try_for_each(output::line)
    }

    fn create(&self) -> Result<String, Failure> {
        let settings = self.settings()?;
        let (config, mut warnings) = ServeConfig::read(&settings, None).map_err(|problem| {
            let why = format!("{problem}; a file in --env-file can add settings");
            Failure::configuration(why)
        })?;
        files::write(&self.directory, &self.files(settings, &config.cluster.nodes)?)?;
        warnings.extend(site::shared_address(&config.cluster.nodes));
        warnings.iter().for_each(|warning| output::note(warning));
        Ok(self.next_steps(&config))
    }

    /// The settings of the first node. The other nodes differ only in their names.
    fn settings(&self) -> Result<Environment, Failure> {
        let nodes = self.nodes.join(",");
        let path = |name: &str| format!("{}/{name}", self.install_dir);
        let mut settings = environment(&[
            (config::SECRET_KEY_BASE, &secret::generate()?),
            (config::AUTH_MODE, "jwt"),
            (config::AUTH_BACKEND_TOKENS, "true"),
            // Only an IPv6 host has brackets.
            (config::BIND, if nodes.contains('[') { "::" } else { "0.0.0.0" }),
            (config::OPS_BIND, "127.0.0.1"),
            (config::OPS_PORT, OPS_PORT),
            (config::NUM_GROUPS, &self.groups().to_string()),
            (config::TLS_CERT, &path("server.pem")),
            (config::TLS_KEY, &path("server.key")),
            (config::PEER_TLS_CA, &path("ca.pem")),
            (config::PEER_TLS_CERT, &path("peer.pem")),
            (config::PEER_TLS_KEY, &path("peer.key")),
        ]);
        let mut given = environment(&[
            (config::CLUSTER_NODES, &nodes),
            (config::NODE_NAME, self.first_name()?),
        ]);
        settings.extend(given.clone());
        // So far, only the nodes can be invalid.
        ServeConfig::read(&settings, None).map_err(|why| Failure::from(why).of_option("nodes"))?;
        given.extend(self.archive.clone().unwrap_or_default());
        let further = self.env_file.as_deref().map(env_file::read).transpose()?;
        for (name, value) in further.into_iter().flatten() {
            if given.contains_key(&name) || name == config::DNS_CLUSTER_QUERY.name {
                let why = format!("{name} conflicts with --nodes or --archive");
                return Err(Failure::configuration(why).of_option("env-file"));
            }
            settings.insert(name, value);
        }
        settings.extend(given);
        Ok(settings)
    }

    /// Checks the number and the names of the nodes, and returns the first name.
    fn first_name(&self) -> Result<&str, Failure> {
        let mut names: Vec<&str> =
            self.nodes.iter().filter_map(|it| it.split('@').next()).collect();
        names.sort_unstable();
        let why = match names.windows(2).find(|pair| pair[0] == pair[1]) {
            Some(pair) => format!("two nodes have the name {}; each needs its own", pair[0]),
            None if names.len() == 2 => "name one node, or three or more".to_owned(),
            None => return Ok(names[0]),
        };
        Err(Failure::configuration(why).of_option("nodes"))
    }

    fn groups(&self) -> u32 {
        let nodes = u32::try_from(self.nodes.len()).unwrap_or(u32::MAX);
        let wanted =
            nodes.saturating_mul(self.cores.unwrap_or_else(cores_default) * GROUPS_PER_CORE);
        wanted.clamp(groups_default(self.nodes.len()), GROUPS_DEFAULT_MAX).next_power_of_two()
    }

    fn files(&self, mut settings: Environment, nodes: &[NodeEntry]) -> Result<Files, Failure> {
        let authority = Authority::new()?;
        let public_hosts: Vec<String> = self.public_hosts.iter().map(bare).collect();
        let mut files = Files::new();
        for node in nodes {
            let folder = Path::new(node.name.as_str());
            settings.insert(config::NODE_NAME.name.to_owned(), node.name.to_string());
            files.push((folder.join(files::SETTINGS), files::settings(&settings)));
            files.push((folder.join("ca.pem"), authority.pem.clone()));
            for role in [Role::Peer, Role::Server] {
                files.extend(authority.issue(node, role, &public_hosts)?);
            }
        }
        files.push(("ca.key".into(), authority.key()));
        files.push(("ca.pem".into(), authority.pem));
        Ok(files)
    }

    fn next_steps(&self, config: &ServeConfig) -> String {
        let (directory, place) = (self.directory.display(), quoted(&self.install_dir));
        let (first, port) = (&config.cluster.own, config.listen.port());
        let copy = |node: &NodeEntry| {
            let from = self.directory.join(node.name.as_str());
            let to = quoted(&format!("root@{}:", node.host));
            format!("  scp -rp {} {to}\n", quoted(&from.to_string_lossy()))
        };
        let copies: String = config.cluster.nodes.iter().map(copy).collect();
        let (options, start) = match self.install_dir.as_str() {
            INSTALL_DIR => ("-g starcite -m 640", "systemctl enable --now starcite".to_owned()),
            _ => ("-D -m 600", format!("starcite serve --env-file {place}/starcite.env &")),
        };
        // Elsewhere, `token` may not find the operator's token yet, or not at all.
        let is_usual = self.install_dir == INSTALL_DIR
            && config.data_dir == Path::new(config::DATA_DIR_DEFAULT);
        let signer =
            if is_usual { String::new() } else { format!(" --env-file {place}/starcite.env") };
        let archive = match &config.archive.adapter {
            Adapter::Local { dir } => format!(
                "All nodes must share {0}, and their user must own it.\n\
                 Under systemd, add ReadWritePaths={0} with `systemctl edit starcite`.\n",
                dir.display()
            ),
            Adapter::None | Adapter::S3(_) | Adapter::Postgres(_) => String::new(),
        };
        format!(
            "\
Wrote {directory}. Clients need ca.pem. Keep this directory safe, and ca.key off the nodes:
`init --renew` needs both before the certificates expire in {NODE_DAYS} days.
{archive}
Copy each node's directory to that node:
{copies}
On each node, with its own name in place of `{first}`:
  install -b {options} -t {place} {first}/*
  {start}

Then, on any node:
  export STARCITE_URL=https://localhost:{port} STARCITE_CA_FILE={place}/ca.pem \\
    STARCITE_TOKEN=$(starcite token --tenant acme --name backend{signer})
  starcite run first -- echo Hello"
        )
    }
}

fn environment(settings: &[(Variable, &str)]) -> Environment {
    settings.iter().map(|(variable, value)| (variable.name.into(), (*value).into())).collect()
}

/// A name becomes a directory beside `ca.pem`, so it has no dot. The server checks the host.
fn node(text: &str) -> Result<String, &'static str> {
    let name = text.trim().split_once('@').map_or("", |(name, _)| name);
    let is_name = name.starts_with(|it: char| it.is_ascii_alphanumeric())
        && name.chars().all(|it| it.is_ascii_alphanumeric() || matches!(it, '-' | '_'));
    let rule = "it must be NAME@HOST[:PEER_PORT], with a name of letters, digits, - and _";
    is_name.then(|| text.trim().to_owned()).ok_or(rule)
}

fn host(text: &str) -> Result<Host, &'static str> {
    Host::parse(text)
        .ok_or("it must be a DNS name, an IPv4 address, or an IPv6 address in brackets")
}

fn absolute(text: &str) -> Result<String, &'static str> {
    let path = text.trim_end_matches('/');
    path.starts_with('/').then(|| path.to_owned()).ok_or("it must be an absolute path below /")
}

fn archive(text: &str) -> Result<Environment, &'static str> {
    if text.starts_with('/') {
        return Ok(environment(&[(config::ARCHIVE_ADAPTER, "local"), (config::ARCHIVE_DIR, text)]));
    }
    let place = text.strip_prefix("s3://").unwrap_or_default();
    let (bucket, prefix) = place.split_once('/').unwrap_or((place, ""));
    if bucket.is_empty() {
        return Err("it must be s3://BUCKET[/PREFIX] or an absolute path");
    }
    let mut settings = vec![(config::ARCHIVE_ADAPTER, "s3"), (config::S3_BUCKET, bucket)];
    settings.extend((!prefix.is_empty()).then_some((config::S3_PREFIX, prefix)));
    Ok(environment(&settings))
}
