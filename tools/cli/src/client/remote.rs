//! Clients of a running server: creating sessions, appending events.

mod append;
mod connection;
mod proxy;
mod token;

use std::convert::Infallible;
use std::time::{Duration, Instant};
use std::{env, io, thread};

use clap::Args;
use model::config::URL;
use model::error::{Code, Fatal};
use model::ids::Micros;
use model::json::too_deep;
use model::json::{Json, JsonBuf};
use model::limits::JSON_DEPTH_MAX;
use model::request::ReplyMemory;
use net::ClientTls;
use percent_encoding::{NON_ALPHANUMERIC, utf8_percent_encode};
use serde::Serialize;
use ureq::http::header::{ACCEPT, AUTHORIZATION, CONTENT_TYPE};
use ureq::http::uri::Authority;
use ureq::http::{HeaderValue, Response};
use ureq::{Agent, Body, Proxy, ProxyProtocol, RequestBuilder};

use crate::base::failure::Failure;
use crate::base::{output, tls};

pub(crate) use append::Append;
pub(crate) use connection::{into_io, reach_server, read_response, send_head};
pub(crate) use token::{authorization, bearer};

pub(crate) const TIMEOUT: Duration = Duration::from_secs(30);
/// The server sends a ping every half minute; after twice that and a bit it is gone.
pub(crate) const SILENCE: Duration = Duration::from_secs(70);

/// The pause before a request is repeated for which the server had no memory.
const MEMORY_PAUSE: Duration = Duration::from_secs(1);

const URL_DEFAULT: &str = "http://127.0.0.1:4000";

#[derive(Debug, Clone, Args)]
pub(crate) struct Server {
    /// The server's address, `http://` or `https://`. Each request has the present token of the
    /// file `STARCITE_TOKEN_FILE`, or else `STARCITE_TOKEN`. The server's certificate must be
    /// signed by an authority that the system trusts, or one in `STARCITE_CA_FILE`. Remote servers
    /// are reached through the proxy in `http_proxy`, `https_proxy` or `all_proxy`, except for
    /// those in `no_proxy`.
    #[arg(long, env = URL.name, hide_env_values = true, default_value = URL_DEFAULT, value_name = "URL", value_parser = url)]
    url: String,
}

/// An empty variable counts as absent, as it does for a server.
fn url(text: &str) -> Result<String, Infallible> {
    Ok(if text.is_empty() { URL_DEFAULT } else { text }.to_owned())
}

impl Server {
    pub(crate) fn at(url: String) -> Server {
        Server { url }
    }

    /// The URL of a path below `/v1`; its parts are escaped.
    ///
    /// # Errors
    /// If the address is not supported.
    pub(crate) fn v1(&self, parts: &[&str]) -> Result<String, Failure> {
        self.authority()?;
        let path: String = parts.iter().map(|part| format!("/{}", escape(part))).collect();
        Ok(format!("{}/v1{path}", self.url.trim_end_matches('/')))
    }

    /// Host and port.
    ///
    /// # Errors
    /// If the address is not supported.
    pub(crate) fn authority(&self) -> Result<&str, Failure> {
        let rest = self.url.strip_prefix("http://").or_else(|| self.url.strip_prefix("https://"));
        let Some(rest) = rest else {
            return Err(self.unusable("it must begin with http:// or https://"));
        };
        let authority = rest.trim_end_matches('/');
        if authority.contains('/') {
            return Err(self.unusable("it must not have a path"));
        }
        match authority.parse::<Authority>() {
            Ok(_) => Ok(authority),
            Err(error) => Err(self.unusable(&error.to_string())),
        }
    }

    /// The TLS configuration; `None` for an `http://` address.
    ///
    /// # Errors
    /// If the system has no trusted authorities.
    pub(crate) fn tls(&self) -> Result<Option<ClientTls>, Failure> {
        let is_tls = self.url.starts_with("https://");
        let tls = is_tls.then(ClientTls::with_authorities).transpose();
        tls.map_err(|why| self.unusable(&why))
    }

    /// The proxy for this server, if there is one.
    ///
    /// # Errors
    /// If the proxy settings are invalid.
    pub(crate) fn proxy(&self) -> Result<Option<Proxy>, Failure> {
        self.authority()?;
        let proxy = ::tls::proxy::select(&self.url, |name| env::var(name).ok());
        let proxy = proxy.map_err(|why| self.unusable(&why))?;
        // `pass_on` speaks no TLS to a proxy.
        if proxy.as_ref().is_some_and(|proxy| proxy.protocol() != ProxyProtocol::Http) {
            return Err(self.unusable(
                "its proxy must have the form http://HOST:PORT, or the server must be in no_proxy",
            ));
        }
        Ok(proxy)
    }

    fn unusable(&self, why: &str) -> Failure {
        Failure::new(Fatal::Configuration, format!("cannot use {}: {why}", self.url))
            .of_option("url")
    }
}

/// Escapes a part of a path or a query value.
pub(crate) fn escape(text: &str) -> String {
    utf8_percent_encode(text, NON_ALPHANUMERIC).to_string()
}

pub(crate) fn unclear(error: impl std::fmt::Display) -> Failure {
    Failure::failed(format!("cannot read what the server sent: {error}"))
}

#[derive(Debug)]
pub(crate) struct ServerReply {
    pub(crate) status: u16,
    /// The body, JSON from Starcite servers.
    pub(crate) text: String,
}

impl ServerReply {
    fn is_success(&self) -> bool {
        (200..300).contains(&self.status)
    }

    /// The body of a successful response.
    ///
    /// # Errors
    /// If the server refused the request.
    pub(crate) fn success(self) -> Result<String, Failure> {
        if self.is_success() {
            return Ok(self.text);
        }
        Err(Failure::failed(self.refusal()))
    }

    /// When the session in the body was created.
    pub(crate) fn created_at(&self) -> Option<Micros> {
        Json::parse(&self.text).ok()?.get("created_at")?.as_str()?.parse().ok()
    }

    /// Whether the server asks the worker of a run to stop.
    pub(crate) fn says_stop(&self) -> bool {
        self.json().member("stop").as_bool() == Some(true)
    }

    /// Whether the server refused the request with this error code.
    pub(crate) fn is(&self, code: Code) -> bool {
        self.json().member("error").is_str(code.name())
    }

    /// Whether a retry may succeed a little later, or at another server. A proxy responds with 408
    /// or 499 when it ends a long request. The server's own 408 has a code, and is final.
    pub(crate) fn is_transient(&self) -> bool {
        match self.status {
            408 => !self.is(Code::RequestTimeout),
            status => matches!(status, 429 | 499..),
        }
    }

    /// The body; `null` if it is not JSON.
    pub(crate) fn json(&self) -> Json<'_> {
        Json::parse(&self.text).unwrap_or_default()
    }

    pub(crate) fn refusal(&self) -> String {
        let body = self.json();
        let text = |name| body.member(name).as_str();
        let code = text("error").unwrap_or("no reason given".into());
        let message = text("message").map(|message| format!(": {message}")).unwrap_or_default();
        let advice = match self.status {
            401 => format!("; {}", token::advice()),
            _ => String::new(),
        };
        format!("the server refused with status {}, {code}{message}{advice}", self.status)
    }
}

/// Repeats a request for a while if the server's budget for responses is used up. Such a request
/// was not carried out.
fn retry_while_memory_is_short(
    send: impl Fn() -> Result<ServerReply, Failure>,
) -> Result<ServerReply, Failure> {
    let (start, message) = (Instant::now(), ReplyMemory::refusal().message);
    loop {
        let reply = send()?;
        let lacks_memory = reply.status == 429 && reply.json().member("message").is_str(&message);
        if !lacks_memory || start.elapsed() >= TIMEOUT {
            return Ok(reply);
        }
        thread::sleep(MEMORY_PAUSE);
    }
}

/// A request fails only if there is no response. The server may then have executed it.
#[derive(Debug)]
pub(crate) struct Client {
    url: String,
    agent: Agent,
    /// The header that replaces the token.
    authorization: Option<HeaderValue>,
}

impl Client {
    /// Creates a client; the server need not run yet.
    ///
    /// # Errors
    /// If the token is invalid, or TLS is needed and the system has no trusted authorities.
    pub(crate) fn new(server: &Server) -> Result<Client, Failure> {
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(TIMEOUT))
            .proxy(server.proxy()?)
            .build();
        let agent = tls::agent(config, server.tls()?);
        // A command must fail for this before it takes the error for a lost response.
        authorization()?;
        Ok(Client { url: server.url.clone(), agent, authorization: None })
    }

    /// Sends this `authorization` header instead of the token.
    pub(crate) fn with_authorization(self, value: HeaderValue) -> Client {
        Client { authorization: Some(value), ..self }
    }

    pub(crate) fn get(&self, url: &str) -> Result<ServerReply, Failure> {
        retry_while_memory_is_short(|| self.reply(self.signed(self.agent.get(url))?.call()))
    }

    /// Sends a JSON body.
    pub(crate) fn post(&self, url: &str, body: &str) -> Result<ServerReply, Failure> {
        retry_while_memory_is_short(|| {
            let request = self.agent.post(url).header(CONTENT_TYPE, "application/json");
            self.reply(self.signed(request)?.send(body))
        })
    }

    pub(crate) fn delete(&self, url: &str) -> Result<ServerReply, Failure> {
        retry_while_memory_is_short(|| self.reply(self.signed(self.agent.delete(url))?.call()))
    }

    /// Requests a stream of server-sent events, after the event with the id `last`. It may last for
    /// as long as the server is not silent.
    pub(crate) fn follow(&self, url: &str, last: Option<u64>) -> io::Result<Response<Body>> {
        let config = self.agent.get(url).config().timeout_global(None);
        let config = config.timeout_connect(Some(TIMEOUT)).timeout_recv_response(Some(TIMEOUT));
        let config = config.timeout_per_write(Some(TIMEOUT)).timeout_per_read(Some(SILENCE));
        let mut request = config.build().header(ACCEPT, "text/event-stream");
        if let Some(id) = last {
            request = request.header("last-event-id", id);
        }
        self.signed(request).map_err(into_io)?.call().map_err(ureq::Error::into_io)
    }

    fn reply(&self, sent: Result<Response<Body>, ureq::Error>) -> Result<ServerReply, Failure> {
        let failure = |error| Failure::failed(format!("no response from {}: {error}", self.url));
        let mut response = sent.map_err(failure)?;
        let text = response.body_mut().read_to_string().map_err(failure)?;
        Ok(ServerReply { status: response.status().as_u16(), text })
    }

    fn signed<B>(&self, request: RequestBuilder<B>) -> Result<RequestBuilder<B>, Failure> {
        let value = self.authorization.clone().map_or_else(authorization, |it| Ok(Some(it)))?;
        Ok(match value {
            Some(value) => request.header(AUTHORIZATION, value),
            None => request,
        })
    }
}

#[derive(Debug, Args, Serialize)]
pub(crate) struct Create {
    /// The session's id; generated by the server if omitted.
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    /// The session's title.
    #[arg(long)]
    #[serde(skip_serializing_if = "Option::is_none")]
    title: Option<String>,
    /// The session's metadata, a JSON object.
    #[arg(long, value_name = "JSON", default_value = "{}", value_parser = object)]
    metadata: JsonBuf,
    #[command(flatten)]
    #[serde(skip)]
    server: Server,
}

impl Create {
    /// Prints the created session.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let body = serde_json::to_string(&self);
        let body = body.map_err(|error| Failure::failed(format!("cannot write JSON: {error}")))?;
        let url = self.server.v1(&["sessions"])?;
        output::line(&Client::new(&self.server)?.post(&url, &body)?.success()?)
    }
}

/// Parses a JSON object, whose text is sent unchanged.
///
/// # Errors
/// If a server would refuse it.
fn object(text: &str) -> Result<JsonBuf, String> {
    let value = JsonBuf::parse(text).map_err(|error| format!("it is not JSON: {error}"))?;
    if !value.as_json().is_object() {
        return Err("it must be a JSON object".to_owned());
    }
    if too_deep(text.as_bytes()) {
        return Err(format!("it nests deeper than {JSON_DEPTH_MAX} levels"));
    }
    Ok(value)
}
