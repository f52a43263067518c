//! Connecting to the database that the connection string names.

use std::fmt;
use std::time::Duration;

use model::config::{
    ChannelBinding, Database, DatabaseServer, PostgresSettings, TlsMode, WantedServer,
};
use objects::store::{ArchiveError, ArchiveResult};
use rustls::Error as TlsError;
use tokio::task::JoinHandle;
use tokio::time::timeout;
use tokio_postgres::config::{self, LoadBalanceHosts, SslMode, SslNegotiation};
use tokio_postgres::error::SqlState;
use tokio_postgres::{Client, Config, Error};

use super::error::classify;
use super::tls::Connector;
use crate::error::SetupError;
use crate::retry::random;

/// The timeout of a statement, and of closing an abandoned connection.
pub(super) const STATEMENT_TIMEOUT: Duration = Duration::from_secs(60);
/// The timeout for connecting to a server.
const CONNECT: Duration = Duration::from_secs(10);

/// A connection.
#[derive(Debug)]
pub(super) struct Link {
    pub(super) client: Client,
    /// Completes when the connection is closed.
    pub(super) ended: JoinHandle<()>,
}

/// A database, with its credentials.
pub(super) struct Target {
    database: Database,
    config: Config,
    tls: Connector,
}

impl fmt::Debug for Target {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str("Target(..)")
    }
}

impl Target {
    /// # Errors
    /// If a file that the connection string names cannot be used.
    pub(super) fn new(settings: &PostgresSettings) -> Result<Target, SetupError> {
        let database = settings.database.clone();
        let tls = Connector::new(&database.tls);
        let tls = tls.map_err(|why| SetupError(format!("{}: {why}", settings.url_variable)))?;
        Ok(Target { config: common(&database), database, tls })
    }

    /// # Errors
    /// If no server accepts the connection.
    pub(super) async fn connect(&self) -> ArchiveResult<Link> {
        let mut servers: Vec<&DatabaseServer> = self.database.servers.iter().collect();
        if self.database.balances {
            servers.sort_by_cached_key(|_| random());
        }
        let rounds: &[WantedServer] = match self.database.wanted {
            WantedServer::PreferStandby => &[WantedServer::Standby, WantedServer::Any],
            _ => &[self.database.wanted],
        };
        // The time is shared, so that a server that does not answer leaves enough for the others.
        let tries = u32::try_from(rounds.len() * servers.len()).unwrap_or(u32::MAX);
        let share = self.database.connect_seconds.map_or(STATEMENT_TIMEOUT, Duration::from_secs);
        let share = share.min(STATEMENT_TIMEOUT / tries);
        let mut errors = Vec::new();
        for wanted in rounds {
            for server in &servers {
                let linked = timeout(share, self.connect_to(server, *wanted)).await;
                let linked = linked.unwrap_or_else(|_| {
                    let seconds = share.as_secs();
                    Err(ArchiveError::Transient(format!(
                        "PostgreSQL cannot be used: no answer within {seconds} s"
                    )))
                });
                match linked {
                    Ok(link) => return Ok(link),
                    Err(error) if tries == 1 => return Err(error),
                    Err(error) => {
                        errors.push(format!("{}:{}: {error}", server.host, server.port));
                    }
                }
            }
        }
        Err(ArchiveError::Transient(errors.join("; ")))
    }

    async fn connect_to(
        &self,
        server: &DatabaseServer,
        wanted: WantedServer,
    ) -> ArchiveResult<Link> {
        let mut config = self.config.clone();
        config.host(&*server.host).port(server.port);
        if let Some(address) = server.address {
            config.hostaddr(address);
        }
        let modes: &[SslMode] = match self.database.tls.mode {
            // TLS is not used over a Unix socket.
            _ if server.host.starts_with('/') => &[SslMode::Disable],
            TlsMode::Disable => &[SslMode::Disable],
            TlsMode::Allow => &[SslMode::Disable, SslMode::Require],
            TlsMode::Prefer => &[SslMode::Prefer, SslMode::Disable],
            TlsMode::Require | TlsMode::VerifyCa | TlsMode::VerifyFull => &[SslMode::Require],
        };
        let mut link = self.connect_with(config.ssl_mode(modes[0])).await;
        if let (Err(error), Some(mode)) = (&link, modes.get(1))
            && is_about_tls(error)
        {
            let other = self.connect_with(config.ssl_mode(*mode)).await;
            // If the second error is not about the user, the first one is more useful.
            if other.as_ref().map_or_else(|error| !is_about_tls(error), |_| true) {
                link = other;
            }
        }
        let link = link.map_err(|error| classify(&error))?;
        check(&link.client, wanted).await?;
        Ok(link)
    }

    async fn connect_with(&self, config: &Config) -> Result<Link, Error> {
        let (client, connection) = config.connect(self.tls.clone()).await?;
        // Errors are reported to the pending statement.
        let ended = tokio::spawn(async move { drop(connection.await) });
        Ok(Link { client, ended })
    }

    /// Asks the server to cancel a connection's current statement.
    pub(super) fn cancel(&self, client: &Client) -> impl Future<Output = ()> + Send + use<> {
        let (token, tls) = (client.cancel_token(), self.tls.clone());
        async move { drop(token.cancel_query(tls).await) }
    }
}

/// The options that all servers share.
fn common(database: &Database) -> Config {
    let mut config = Config::new();
    config.application_name(&*database.application_name);
    config.connect_timeout(database.connect_seconds.map_or(CONNECT, Duration::from_secs));
    if let Some(user) = &database.user {
        config.user(&**user);
    }
    if let Some(password) = &database.password {
        config.password(password.expose());
    }
    if let Some(name) = &database.name {
        config.dbname(&**name);
    }
    if let Some(options) = &database.options {
        config.options(&**options);
    }
    config.keepalives(database.keepalive.is_some());
    if let Some(keepalive) = database.keepalive {
        config.keepalives_idle(Duration::from_secs(keepalive.idle_seconds));
        config.keepalives_interval(Duration::from_secs(keepalive.interval_seconds));
        config.keepalives_retries(keepalive.probes);
    }
    // Shorter than the timeout of a statement, so that an unreachable server is noticed first.
    let receipt = database.receipt_ms.map_or(STATEMENT_TIMEOUT * 5 / 6, Duration::from_millis);
    config.tcp_user_timeout(receipt);
    if database.balances {
        config.load_balance_hosts(LoadBalanceHosts::Random);
    }
    if database.tls.is_direct {
        config.ssl_negotiation(SslNegotiation::Direct);
    }
    config.channel_binding(match database.channel_binding {
        ChannelBinding::Disable => config::ChannelBinding::Disable,
        ChannelBinding::Prefer => config::ChannelBinding::Prefer,
        ChannelBinding::Require => config::ChannelBinding::Require,
    });
    config
}

/// Whether a second attempt with or without TLS may succeed: the handshake failed, or the server
/// has no rule for such a connection.
fn is_about_tls(error: &Error) -> bool {
    if let Some(code) = error.code() {
        return *code == SqlState::INVALID_AUTHORIZATION_SPECIFICATION;
    }
    let cause = std::error::Error::source(error);
    let cause = cause.and_then(|cause| cause.downcast_ref::<std::io::Error>());
    cause.is_some_and(|cause| {
        cause.kind() == std::io::ErrorKind::UnexpectedEof
            || cause.get_ref().is_some_and(|cause| cause.is::<TlsError>())
    })
}

/// Checks that a server has the requested role (`target_session_attrs`).
async fn check(client: &Client, wanted: WantedServer) -> ArchiveResult<()> {
    if wanted == WantedServer::Any {
        return Ok(());
    }
    let select = "select pg_is_in_recovery(), current_setting('transaction_read_only') = 'on'";
    let state = client.query_typed_one(select, &[]).await.map_err(|error| classify(&error))?;
    let (is_standby, is_read_only): (bool, bool) = (state.get(0), state.get(1));
    let (is_wanted, name) = match wanted {
        WantedServer::Any | WantedServer::PreferStandby => (true, "any"),
        WantedServer::ReadWrite => (!is_read_only, "read-write"),
        WantedServer::ReadOnly => (is_read_only, "read-only"),
        WantedServer::Primary => (!is_standby, "primary"),
        WantedServer::Standby => (is_standby, "standby"),
    };
    if is_wanted {
        return Ok(());
    }
    Err(ArchiveError::Transient(format!(
        "PostgreSQL cannot be used: target_session_attrs is {name}, the server is not"
    )))
}
