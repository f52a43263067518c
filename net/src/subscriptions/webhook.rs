//! Calls webhooks. Clients choose the URLs, so each address is checked before it is connected to: a
//! name may lead to any machine, and to another one each time. A redirect is not followed, and no
//! proxy is used.

use std::cell::Cell;
use std::io::ErrorKind;
use std::net::{IpAddr, SocketAddr, UdpSocket};
use std::sync::{Arc, OnceLock};
use std::time::Duration;

use futures_lite::future::block_on;
use model::config::{WEBHOOK_ALLOW, WebhookAllow};
use model::json::Json;
use model::limits::WEBHOOK_ANSWER_BYTES_MAX;
use runtime::channel;
use tls::https;
use ureq::Agent;
use ureq::config::Config;
use ureq::http::{StatusCode, Uri};
use ureq::unversioned::resolver::{DefaultResolver, ResolvedSocketAddrs, Resolver};
use ureq::unversioned::transport::{DefaultConnector, NextTimeout};

use super::address::is_public;

/// A server that refuses a larger body may close the connection before its response can be read.
const RESET_BODY_BYTES_MIN: usize = 64 * 1024;

/// Which webhooks may be called.
#[derive(Debug, Clone, Default)]
pub(super) struct Guard(pub(super) Arc<WebhookAllow>);

impl Guard {
    /// Checks the URL of a webhook, as far as that is possible without a look at what its name
    /// leads to.
    ///
    /// # Errors
    /// Why it must not be called.
    pub(super) fn check(&self, url: &str) -> Result<(), String> {
        let uri: Uri = url.parse().map_err(|_| "it is no URL".to_owned())?;
        let authority = uri.authority().filter(|authority| !authority.host().is_empty());
        let authority = authority.ok_or("it names no host")?;
        if authority.as_str().contains('@') {
            return Err("a name and a password cannot stand in it".to_owned());
        }
        let is_plain = match uri.scheme_str() {
            Some("https") => false,
            Some("http") => true,
            _ => return Err("it must begin with https://".to_owned()),
        };
        let host = bare(authority.host());
        let setting = WEBHOOK_ALLOW.name;
        match host.parse::<IpAddr>() {
            _ if self.0.has_host(host) => Ok(()),
            Ok(address) if self.0.has_address(address) => Ok(()),
            Ok(address) if !is_public(address) => {
                Err(format!("{host} is no public address, and {setting} does not name it"))
            }
            // What that leads to is checked when it is called.
            Err(_) if host == "localhost" && self.allows_loopback() => Ok(()),
            Err(_) if host == "localhost" => {
                Err(format!("it is this machine, and {setting} does not name it"))
            }
            // Systems read `127.1` and `0x7f000001` as addresses.
            Err(_) if host.rsplit('.').next().is_some_and(is_numeric) => {
                Err(format!("{host} is neither an address nor a name"))
            }
            _ if is_plain => {
                Err(format!("it must begin with https://, or {setting} name its host"))
            }
            _ => Ok(()),
        }
    }

    fn allows_loopback(&self) -> bool {
        [IpAddr::from([127, 0, 0, 1]), IpAddr::from([0, 0, 0, 0, 0, 0, 0, 1])]
            .iter()
            .any(|address| self.0.has_address(*address))
    }

    /// Whether a webhook may be called at an address that its host has.
    fn admits(&self, uri: &Uri, address: SocketAddr) -> bool {
        self.0.has_host(bare(uri.host().unwrap_or_default()))
            || self.0.has_address(address.ip())
            || (uri.scheme_str() == Some("https") && is_public(address.ip()) && !is_own(address))
    }
}

/// An address without the brackets that IPv6 has in URLs.
fn bare(host: &str) -> &str {
    host.trim_start_matches('[').trim_end_matches(']')
}

fn is_numeric(part: &str) -> bool {
    let digits = part.strip_prefix("0x").or_else(|| part.strip_prefix("0X"));
    part.bytes().all(|byte| byte.is_ascii_digit())
        || digits.is_some_and(|digits| digits.bytes().all(|byte| byte.is_ascii_hexdigit()))
}

/// Whether an address is one of this machine's own. Nothing is sent: the system only chooses a way
/// there.
fn is_own(address: SocketAddr) -> bool {
    let any: IpAddr = if address.is_ipv4() { [0; 4].into() } else { [0_u8; 16].into() };
    let way = UdpSocket::bind((any, 0)).and_then(|socket| {
        socket.connect(address)?;
        socket.local_addr()
    });
    way.is_ok_and(|own| own.ip() == address.ip())
}

/// Finds the addresses of a host, and leaves out those that must not be called. The client connects
/// to what is left.
#[derive(Debug)]
struct GuardedResolver(Guard);

impl Resolver for GuardedResolver {
    fn resolve(
        &self,
        uri: &Uri,
        config: &Config,
        timeout: NextTimeout,
    ) -> Result<ResolvedSocketAddrs, ureq::Error> {
        let found = DefaultResolver::default().resolve(uri, config, timeout)?;
        let mut admitted = self.empty();
        for address in found.iter().filter(|address| self.0.admits(uri, **address)) {
            admitted.push(*address);
        }
        if admitted.is_empty() {
            // Clients read this. What the name of an internal machine leads to is none of their
            // business.
            let (host, setting) = (uri.host().unwrap_or_default(), WEBHOOK_ALLOW.name);
            let why = format!("{host} has no public address, and {setting} does not name it");
            tracing::debug!(host, ?found, "a webhook is not called");
            return Err(ureq::Error::Other(why.into()));
        }
        Ok(admitted)
    }
}

#[derive(Debug, Clone)]
pub(super) struct Call {
    pub(super) url: Box<str>,
    pub(super) body: String,
    pub(super) signature: String,
    pub(super) timeout: Duration,
}

/// Why a call has failed.
#[derive(Debug)]
pub(super) struct CallError {
    pub(super) why: String,
    /// Whether a smaller body may succeed.
    pub(super) is_too_large: bool,
}

impl From<String> for CallError {
    fn from(why: String) -> CallError {
        CallError { why, is_too_large: false }
    }
}

/// Calls webhooks, each on a thread of its own.
#[derive(Debug, Clone)]
pub(super) struct WebhookClient {
    guard: Guard,
    /// Made with the first call, since that reads the authorities of this machine.
    agents: Arc<OnceLock<Vec<Agent>>>,
}

impl WebhookClient {
    pub(super) fn new(guard: Guard) -> WebhookClient {
        WebhookClient { guard, agents: Arc::default() }
    }

    /// Calls a webhook, and returns whether it says that it is done.
    ///
    /// # Errors
    /// Why the call has failed.
    pub(super) async fn call(&self, call: Call) -> Result<bool, CallError> {
        let (sender, receiver) = channel::bounded(1);
        let client = self.clone();
        let thread = std::thread::Builder::new().name("webhook".to_owned());
        let work = move || {
            runtime::pinning::unpin();
            // The caller may no longer wait.
            let _ = block_on(sender.send(client.call_blocking(&call)));
        };
        thread.spawn(work).map_err(|error| format!("no thread can be started: {error}"))?;
        receiver.receive().await.unwrap_or_else(|| Err("its thread has ended".to_owned().into()))
    }

    fn call_blocking(&self, call: &Call) -> Result<bool, CallError> {
        let agents = self.agents.get_or_init(|| {
            https::agents(|tls| {
                let config = Agent::config_builder()
                    .tls_config(tls)
                    .proxy(None)
                    .max_redirects(0)
                    .max_idle_connections(0)
                    .http_status_as_error(false);
                let resolver = GuardedResolver(self.guard.clone());
                Agent::with_parts(config.build(), DefaultConnector::default(), resolver)
            })
        });
        let is_reset = Cell::new(false);
        let answer = https::call(agents, |agent| {
            let request =
                agent.post(&*call.url).config().timeout_global(Some(call.timeout)).build();
            let request = request.header("content-type", "application/json");
            let sent = request.header("webhook-signature", &call.signature).send(&call.body);
            if let Err(ureq::Error::Io(error)) = &sent {
                is_reset.set(matches!(
                    error.kind(),
                    ErrorKind::BrokenPipe | ErrorKind::ConnectionReset
                ));
            }
            sent
        });
        let is_too_large = is_reset.get() && RESET_BODY_BYTES_MIN < call.body.len();
        let mut answer = answer.map_err(|why| CallError { why, is_too_large })?;
        let status = answer.status();
        if !status.is_success() {
            let is_too_large = status == StatusCode::PAYLOAD_TOO_LARGE;
            return Err(CallError { why: format!("it answers {status}"), is_too_large });
        }
        // An answer that is not read says nothing: the worker reports later.
        let body = answer.body_mut().with_config().limit(WEBHOOK_ANSWER_BYTES_MAX).read_to_vec();
        let body = body.unwrap_or_default();
        Ok(Json::parse(&body).unwrap_or_default().member("done").as_bool() == Some(true))
    }
}

#[cfg(test)]
mod tests;
