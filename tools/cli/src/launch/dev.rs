//! `dev`: a development server without authentication, by default on the loopback address.

use std::env;
use std::net::{IpAddr, Ipv4Addr, SocketAddr};
use std::path::{Path, PathBuf};

use clap::Args;
use model::config::{self, Environment, Secret, ServeConfig};
use node::storage::data_dir::read_manifest;
use server::{Audience, cores_default};

use crate::base::failure::Failure;
use crate::base::output;
use crate::launch::serve;
use crate::settings::{DEV_DATA_DIR, ServeFlags};

/// Each core of a new directory gets a shard, whose log takes disk space and open files.
const NEW_CORES_MAX: u32 = 2;

#[derive(Debug, Args)]
pub(crate) struct Dev {
    /// The port to serve at [env: PORT] [default: 4000]
    #[arg(long, value_parser = clap::value_parser!(u16).range(1..))]
    port: Option<u16>,
    /// The address to listen at. A container needs 0.0.0.0, which gives full access to every client
    /// that reaches the port. Clients must call it `localhost`, so other containers need `serve`.
    #[arg(long, default_value = "127.0.0.1", value_name = "ADDRESS", value_parser = address)]
    bind: IpAddr,
    /// The data directory.
    #[arg(long, default_value = DEV_DATA_DIR, value_name = "DIRECTORY")]
    data_dir: PathBuf,
    /// The lowest level that is logged: error, warn, info, debug or trace.
    #[arg(long, default_value = "info")]
    log_level: String,
}

impl Dev {
    /// Runs the server until it is stopped.
    pub(crate) fn run(&self) -> Result<(), Failure> {
        self.serve(|config, token| output::line(&welcome(config, token)))
    }

    /// Runs the server. `when_up` is called once it accepts requests.
    pub(crate) fn serve(
        &self,
        when_up: impl FnOnce(&ServeConfig, &Secret) -> Result<(), Failure>,
    ) -> Result<(), Failure> {
        let data_dir = self.data_dir.to_str();
        let data_dir =
            data_dir.ok_or_else(|| Failure::configuration("the data directory is not UTF-8"))?;
        let port = self.port.map(|port| port.to_string());
        // The only variables that are used: the shell of a developer may hold the settings of
        // another server.
        let port = port.or_else(|| env::var(config::PORT.name).ok());
        let io = env::var(config::IO.name).ok();
        let bind = self.bind.to_string();
        // The start reports a manifest that cannot be read.
        let manifest = read_manifest(&self.data_dir).ok().flatten();
        let cores = cores(cores_default(), manifest.map(|it| it.placement.shards())).to_string();
        let mut environment: Environment = [
            (config::BIND, bind.as_str()),
            (config::CORES, cores.as_str()),
            (config::DATA_DIR, data_dir),
            (config::AUTH_MODE, "none"),
            (config::AUDIT, "off"),
            (config::LOG_FORMAT, "text"),
            (config::LOG_LEVEL, self.log_level.as_str()),
        ]
        .map(|(variable, value)| (variable.name.to_owned(), value.to_owned()))
        .into();
        environment.extend(port.map(|port| (config::PORT.name.to_owned(), port)));
        environment.extend(io.map(|io| (config::IO.name.to_owned(), io)));
        let flags = ServeFlags([(config::LOG_LEVEL.name.into(), self.log_level.clone())].into());
        serve::run(environment, None, Audience::ThisMachine, when_up)
            .map_err(|it| flags.explain(it))
    }

    /// The server's URL for programs on this machine.
    pub(crate) fn url(config: &ServeConfig) -> String {
        let ip = config.listen.ip();
        let ip = if ip.is_unspecified() { Ipv4Addr::LOCALHOST.into() } else { ip };
        format!("http://{}", SocketAddr::new(ip, config.listen.port()))
    }
}

/// The cores for a directory with so many shards, or for a new one.
fn cores(available: u32, shards: Option<u32>) -> u32 {
    available.min(shards.unwrap_or(NEW_CORES_MAX))
}

/// Parses `--bind`. The server refuses requests for any host but this machine, so no client could
/// use another address.
fn address(text: &str) -> Result<IpAddr, &'static str> {
    let address = text.parse().ok().filter(|ip: &IpAddr| ip.is_loopback() || ip.is_unspecified());
    address.ok_or("use 127.0.0.1 or 0.0.0.0; `starcite serve` listens at other addresses")
}

/// The first commands to try.
fn welcome(config: &ServeConfig, token: &Secret) -> String {
    let server = Dev::url(config);
    let sessions = format!("{server}/v1/sessions");
    let token = String::from_utf8_lossy(token.expose());
    let data_dir = match &*config.data_dir {
        usual if usual == Path::new(DEV_DATA_DIR) => String::new(),
        other => format!(" --data-dir {}", other.display()),
    };
    format!(
        "
Every user of this machine has full access. Try:

  curl -s -X POST {sessions} -H 'content-type: application/json' -d '{{\"id\":\"ses_try\",\"title\":\"Draft\"}}'

  curl -s -X POST {sessions}/ses_try/append -H 'content-type: application/json' \\
    -d '{{\"type\":\"content\",\"payload\":{{\"text\":\"hello\"}},\"actor\":\"agent:drafter\",\"producer_id\":\"writer-1\",\"producer_seq\":1}}'

  curl -s '{sessions}/ses_try/events?cursor=0'

  starcite tail ses_try --url {server}

For the server's state, run `starcite status{data_dir}` in this directory, or open

  {server}/#{token}
"
    )
}

#[cfg(test)]
mod tests;
