//! `starcite token`: issues a backend token, with the operator's token or with the secret, and
//! revokes such tokens.

use std::path::{Path, PathBuf};

use clap::{Args, Subcommand};
use model::claims::Scope;
use model::config;
use model::ids::Micros;
use model::limits::BACKEND_TOKEN_SECONDS_MAX;
use net::{BackendRequest, BackendTokens};
use serde_json::Value;

use crate::base::failure::Failure;
use crate::base::output;
use crate::operate::ops::LocalServer;
use crate::settings::{self, ServeFlags, env_file};

#[derive(Debug, Args)]
#[command(args_conflicts_with_subcommands = true, subcommand_negates_reqs = true)]
pub(crate) struct Token {
    #[command(subcommand)]
    action: Option<Action>,
    /// The tenant whose sessions the token reaches.
    #[arg(long, required = true, value_parser = BackendTokens::name)]
    tenant: Option<String>,
    /// The backend's name. The token acts as `service:NAME`, and is revoked by that name.
    #[arg(long, required = true, value_parser = BackendTokens::name)]
    name: Option<String>,
    /// What the token allows, separated by commas; everything if omitted.
    #[arg(long, value_delimiter = ',', value_parser = Scope::ALL.map(Scope::name),
          default_values = default_scopes(), hide_default_value = true)]
    scopes: Vec<String>,
    /// The token's lifetime, such as `12h` or `1year`.
    #[arg(long, default_value = "90days", value_name = "DURATION", value_parser = seconds)]
    expires_in: u64,
    /// Sign with the secret in this file of a node's settings. No server needs to run, and none
    /// logs the token.
    #[arg(long, value_name = "FILE", conflicts_with = "data_dir")]
    env_file: Option<PathBuf>,
    #[command(flatten)]
    server: LocalServer,
}

#[derive(Debug, Subcommand)]
enum Action {
    /// Invalidate a backend's earlier tokens for good, with the users' tokens that they issued.
    Revoke(Revoke),
}

#[derive(Debug, Args)]
struct Revoke {
    /// The backend's tenant.
    #[arg(long, value_parser = BackendTokens::name)]
    tenant: String,
    /// The backend's name. Later tokens with this name are valid.
    #[arg(long, value_parser = BackendTokens::name)]
    name: String,
    /// Spare the tokens issued at this time or later, such as `2026-01-31T12:00:00Z`. Defaults to
    /// now.
    #[arg(long, value_name = "TIME")]
    before: Option<Micros>,
}

impl Revoke {
    fn run(self, server: LocalServer) -> Result<(), Failure> {
        let Revoke { tenant, name, before } = self;
        let revoked = server.console()?.revoke(&tenant, &name, before)?;
        if revoked["seen"] == false {
            output::note("this node remembers no request of that backend; check the spelling");
        }
        let before = revoked["at"].as_str().unwrap_or_default();
        output::line(&format!(
            "revoked: tokens of service:{name} of tenant {tenant} before {before}"
        ))
    }
}

impl Token {
    /// Prints the token alone on standard output.
    pub(crate) fn run(self) -> Result<(), Failure> {
        if let Some(Action::Revoke(revoke)) = self.action {
            return revoke.run(self.server);
        }
        let backend = self.tenant.as_deref().zip(self.name.as_deref());
        let (tenant, name) = backend.expect("the parser requires both");
        let scopes = &self.scopes.join(",");
        let request = BackendRequest { tenant, name, scopes, ttl_seconds: self.expires_in };
        let issued = match &self.env_file {
            Some(file) => sign(file, request)?,
            None => self.server.console()?.backend_token(request)?,
        };
        let parts = issued["token"].as_str().zip(issued["expires_at"].as_u64());
        let (token, end) = parts.ok_or_else(|| Failure::failed("the server sent no token"))?;
        let end = Micros(end.saturating_mul(1_000_000));
        output::note(&format!("the token of service:{name} in tenant {tenant} expires at {end}"));
        if let Some(at) = issued["issued_at"].as_str() {
            output::note(&format!("to revoke only older tokens, use `token revoke --before {at}`"));
        }
        output::line(token)
    }
}

/// Reads the settings as `serve --env-file` does, so that both derive the same key.
fn sign(file: &Path, request: BackendRequest<'_>) -> Result<Value, Failure> {
    let mut environment = ServeFlags::default().over_process()?;
    environment.extend(env_file::read(file)?);
    settings::translate(&mut environment)?;
    let (mode, settings) = config::tokens(&environment)?;
    let tokens = BackendTokens::new(&mode, settings.as_ref());
    let tokens = tokens.ok_or_else(|| format!("{}: {}", file.display(), BackendTokens::DISABLED));
    let issued = tokens.and_then(|tokens| tokens.issue(request, None));
    issued.map_err(Failure::configuration)
}

fn seconds(text: &str) -> Result<u64, &'static str> {
    let seconds = humantime::parse_duration(text).ok().map(|duration| duration.as_secs());
    let seconds = seconds.filter(|seconds| (1..=BACKEND_TOKEN_SECONDS_MAX).contains(seconds));
    seconds.ok_or("it must be a duration from 1s to 10years, such as 12h or 90days")
}

/// All scopes but `session:post`, which `session:append` implies and a node of 0.7.0 rejects.
fn default_scopes() -> impl Iterator<Item = &'static str> {
    Scope::ALL.into_iter().filter(|scope| *scope != Scope::Post).map(Scope::name)
}
