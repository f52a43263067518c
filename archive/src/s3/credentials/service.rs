//! Requests to a service that issues credentials. They use no proxy and follow no redirect, so a
//! token reaches only the configured host.

use std::fmt;
use std::time::{Duration, Instant};

use bytes::Bytes;
use http_body_util::Full;
use hyper::{Request, Response};
use model::config::ServiceUrl;
use model::json::Json;
use objects::store::{ArchiveError, ArchiveResult};

use crate::error::SetupError;
use crate::retry::{self, Retries, User};
use crate::s3::response::{WORDS_MAX, element, redact};
use crate::s3::wire::Wire;

/// The least attempts of a request whose failure may pass, however long each of them takes.
const TRIES_MIN: u32 = 3;
/// The time for one attempt.
const TIMEOUT: Duration = Duration::from_secs(10);
/// Credentials have some kilobytes.
const RESPONSE_BYTES_MAX: usize = 64 * 1024;

pub(super) struct Service {
    url: ServiceUrl,
    wire: Wire,
    retries: Retries,
}

/// A request to a service.
#[derive(Default)]
pub(super) struct Call<'a> {
    pub(super) method: &'a str,
    /// What follows the path of the service's URL.
    pub(super) path: &'a str,
    pub(super) header: Option<(&'a str, &'a str)>,
    pub(super) body: &'a str,
    /// What must not appear in an error, should the service repeat it.
    pub(super) secrets: &'a [&'a str],
}

impl Service {
    /// # Errors
    /// If the URL needs TLS and the system has no CA certificates.
    pub(super) fn new(url: &ServiceUrl, user: User) -> Result<Service, SetupError> {
        let wire = Wire::new(url.secure, &url.authority)?;
        Ok(Service { url: url.clone(), wire, retries: Retries::new(user) })
    }

    /// The body of a successful response.
    ///
    /// # Errors
    /// The cause, in one line without secrets.
    pub(super) async fn call(&self, call: Call<'_>) -> ArchiveResult<String> {
        let (began, mut attempts) = (Instant::now(), 0);
        let response = loop {
            let response = self.attempt(&call).await;
            let status = response.as_ref().map(|response| response.status().as_u16());
            if status.is_ok() {
                self.retries.note_reached();
            }
            attempts += 1;
            let is_transient = matches!(status, Ok(429 | 500..) | Err(_));
            let is_retried = (is_transient && attempts < TRIES_MIN)
                || self.retries.is_retried(is_transient, attempts, began);
            if !is_retried {
                break response.map_err(|error| {
                    ArchiveError::Transient(format!("{self} cannot be reached: {error}"))
                })?;
            }
            retry::pause(attempts).await;
        };
        let text = String::from_utf8_lossy(response.body());
        let status = response.status().as_u16();
        let (code, message) = error_of(&text);
        // An instance's service reports some errors with the status 200.
        if status == 200 && code.as_deref().is_none_or(|code| code == "Success") {
            return Ok(text.into_owned());
        }
        let cause: Vec<String> = code.into_iter().chain(message).collect();
        let path = Some(&*self.url.path).filter(|path| *path != "/");
        let cause = redact(&redact(&cause.join(": "), call.secrets), path.as_slice());
        let cause: String = cause.replace(char::is_control, " ").chars().take(WORDS_MAX).collect();
        let text = format!("{self} responded {status} {cause}");
        Err(ArchiveError::Transient(text.trim_end().to_owned()))
    }

    async fn attempt(&self, call: &Call<'_>) -> ArchiveResult<Response<Bytes>> {
        let mut request = Request::builder()
            .method(call.method)
            .uri(format!("{}{}", self.url.path, call.path))
            .header("host", &*self.url.authority)
            // The next request comes too late for an idle connection to survive.
            .header("connection", "close");
        if call.method != "GET" {
            request = request.header("content-length", call.body.len());
        }
        if let Some((name, value)) = call.header {
            request = request.header(name, value);
        }
        let body = Full::new(Bytes::copy_from_slice(call.body.as_bytes()));
        let request =
            request.body(body).map_err(|error| ArchiveError::Transient(error.to_string()))?;
        let response = tokio::time::timeout(TIMEOUT, self.wire.send(request, RESPONSE_BYTES_MAX));
        response.await.map_err(|_| {
            ArchiveError::Transient(format!("no response within {} s", TIMEOUT.as_secs()))
        })?
    }
}

impl fmt::Display for Service {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        fmt::Display::fmt(&self.url, f)
    }
}

/// The code and the message of an error in XML, JSON or plain text. Other fields may hold keys.
fn error_of(text: &str) -> (Option<String>, Option<String>) {
    let text = text.trim();
    if text.starts_with('<') {
        let field = |name| element(text, name).map(str::to_owned);
        return (field("Code"), field("Message"));
    }
    if text.starts_with('{') {
        let json = Json::parse(text).unwrap_or_default();
        let field = |names: [&str; 2]| names.iter().find_map(|name| json.member(name).as_str());
        let (code, message) = (field(["Code", "code"]), field(["Message", "message"]));
        return (code.map(String::from), message.map(String::from));
    }
    (None, text.lines().next().map(str::to_owned))
}
