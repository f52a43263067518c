//! HTTP connections to a store, kept open between requests.

use std::collections::HashMap;
use std::error::Error;
use std::future::Future;
use std::io;
use std::sync::{Arc, Mutex};
use std::thread::{self, ThreadId};
use std::time::Duration;

use bytes::{Bytes, BytesMut};
use http_body_util::{BodyExt, Full};
use hyper::body::{Body, Incoming};
use hyper::client::conn::http1::{SendRequest, handshake};
use hyper::{Request, Response};
use hyper_util::rt::TokioIo;
use objects::bucket::UPLOAD_BYTES_PER_SECOND_MIN;
use objects::store::{ArchiveError, ArchiveResult};
use rusoto_core::request::{DispatchSignedRequestFuture, HttpResponse};
use rusoto_core::signature::{SignedRequest, SignedRequestPayload};
use rusoto_core::{ByteStream, DispatchSignedRequest, HttpDispatchError};
use rustls::pki_types::ServerName;
use tokio::io::{AsyncRead, AsyncWrite};
use tokio::net::TcpStream;
use tokio::time::timeout;
use tokio_rustls::TlsConnector;

use crate::error::SetupError;
use crate::tls;

/// The timeout for connecting, and for each part of a response.
const TIMEOUT: Duration = Duration::from_secs(30);
/// The largest response. Other versions store 256 events of any size in one object.
const ANSWER_BYTES_MAX: usize = 1024 * 1024 * 1024;
/// The most idle connections that a thread keeps. A restore has 128 requests in flight, and all
/// their connections are idle between two pages.
const IDLE_MAX: usize = 256;

type Sender = SendRequest<Full<Bytes>>;

/// Sends requests to one host.
#[derive(Clone)]
pub(super) struct Wire(Arc<Inner>);

struct Inner {
    host: String,
    port: u16,
    tls: Option<(TlsConnector, ServerName<'static>)>,
    /// By the thread that runs them. Another thread would wait for that one, and could see a
    /// request's error before the connection's end.
    idle: Mutex<HashMap<ThreadId, Vec<Sender>>>,
}

impl Wire {
    /// # Errors
    /// If the host is malformed, or TLS is unavailable.
    pub(super) fn new(secure: bool, address: &str) -> Result<Wire, SetupError> {
        let (host, port, name) = Wire::parse(secure, address)?;
        let tls = name.map(|name| tls::connector().map(|tls| (tls, name))).transpose()?;
        Ok(Wire(Arc::new(Inner { host, port, tls, idle: Mutex::default() })))
    }

    /// The host and the port of an address, and its name for TLS.
    pub(super) fn parse(
        secure: bool,
        address: &str,
    ) -> Result<(String, u16, Option<ServerName<'static>>), SetupError> {
        let bad = || SetupError(format!("{address:?} is not a host name"));
        let (host, port) = match address.rsplit_once(':') {
            Some((host, port)) if !port.ends_with(']') => (host, port.parse().map_err(|_| bad())?),
            Some(_) | None => (address, if secure { 443 } else { 80 }),
        };
        let host = host.trim_start_matches('[').trim_end_matches(']').to_owned();
        let name = secure.then(|| ServerName::try_from(host.clone()).map_err(|_| bad()));
        Ok((host, port, name.transpose()?))
    }

    /// Sends a request as it is, and reads a response of at most this size.
    ///
    /// # Errors
    /// If no complete response arrives.
    pub(super) async fn send(
        &self,
        request: Request<Full<Bytes>>,
        bytes_max: usize,
    ) -> ArchiveResult<Response<Bytes>> {
        self.0
            .send(request, bytes_max)
            .await
            .map_err(|error| ArchiveError::Transient(describe(&*error)))
    }
}

impl DispatchSignedRequest for Wire {
    fn dispatch(
        &self,
        request: SignedRequest,
        _timeout: Option<Duration>,
    ) -> DispatchSignedRequestFuture {
        let inner = Arc::clone(&self.0);
        Box::pin(async move {
            let response = async {
                let is_list = request.params.contains_key("list-type");
                let response = inner.send(translate(request)?, ANSWER_BYTES_MAX).await?;
                // Rusoto would take an empty body, or any other document, for an empty list.
                let is_whole = response.body().trim_ascii_end().ends_with(b"ListBucketResult>");
                if is_list && response.status().is_success() && !is_whole {
                    return Err("the response is not a complete list".into());
                }
                translate_response(response)
            };
            response.await.map_err(|error| HttpDispatchError::new(describe(&*error)))
        })
    }
}

type Failure = Box<dyn Error + Send + Sync>;

impl Inner {
    async fn send(
        &self,
        request: Request<Full<Bytes>>,
        bytes_max: usize,
    ) -> Result<Response<Bytes>, Failure> {
        let sent = request.body().size_hint().exact().unwrap_or(0);
        let limit = TIMEOUT + Duration::from_secs(sent / UPLOAD_BYTES_PER_SECOND_MIN);
        let (mut sender, response) = loop {
            let idle = self.with_idle(Vec::pop);
            let was_idle = idle.is_some();
            let mut sender = match idle {
                Some(sender) if sender.is_closed() => continue,
                Some(sender) => sender,
                None => in_time(TIMEOUT, self.connect()).await?,
            };
            let answer = sender.send_request(request.clone());
            match in_time(limit, async { answer.await.map_err(Failure::from) }).await {
                Ok(response) => break (sender, response),
                // The store had closed the idle connection. Every request is idempotent, so it is
                // sent again.
                Err(_) if was_idle && sender.is_closed() => {}
                Err(error) => return Err(error),
            }
        };
        let (head, body) = response.into_parts();
        let body = read(body, bytes_max).await?;
        if sender.ready().await.is_ok() {
            self.with_idle(|idle| idle.extend((idle.len() < IDLE_MAX).then_some(sender)));
        }
        Ok(Response::from_parts(head, body))
    }

    /// Lends the idle connections of the calling thread.
    fn with_idle<T>(&self, work: impl FnOnce(&mut Vec<Sender>) -> T) -> T {
        let mut idle = self.idle.lock().expect("a panic would have ended the process");
        work(idle.entry(thread::current().id()).or_default())
    }

    async fn connect(&self) -> Result<Sender, Failure> {
        let stream = TcpStream::connect((&*self.host, self.port)).await?;
        stream.set_nodelay(true)?;
        match &self.tls {
            Some((tls, name)) => speak(tls.connect(name.clone(), stream).await?).await,
            None => speak(stream).await,
        }
    }
}

async fn speak(
    stream: impl AsyncRead + AsyncWrite + Send + Unpin + 'static,
) -> Result<Sender, Failure> {
    let (sender, connection) = handshake(TokioIo::new(stream)).await?;
    // Errors are reported to the pending request.
    tokio::spawn(async move { drop(connection.await) });
    Ok(sender)
}

async fn in_time<T>(
    limit: Duration,
    work: impl Future<Output = Result<T, Failure>>,
) -> Result<T, Failure> {
    match timeout(limit, work).await {
        Ok(done) => done,
        Err(_) => Err(format!("no answer within {} s", limit.as_secs()).into()),
    }
}

/// Reads a response, with a timeout for each part.
async fn read(mut body: Incoming, bytes_max: usize) -> Result<Bytes, Failure> {
    let mut all = BytesMut::new();
    while let Some(frame) = in_time(TIMEOUT, async { Ok(body.frame().await) }).await? {
        let Ok(data) = frame?.into_data() else { continue };
        if bytes_max < all.len() + data.len() {
            return Err(format!("a response has more than {bytes_max} bytes").into());
        }
        all.extend_from_slice(&data);
    }
    Ok(all.freeze())
}

/// A response in the types of the old crates.
fn translate_response(response: Response<Bytes>) -> Result<HttpResponse, Failure> {
    let (status, headers) = (response.status().as_u16(), headers(&response));
    let body = futures_util::stream::iter([Ok::<Bytes, io::Error>(response.into_body())]);
    Ok(HttpResponse {
        status: status.try_into()?,
        headers: (&headers).try_into()?,
        body: ByteStream::new(body),
    })
}

/// The headers that are needed.
fn headers(response: &Response<Bytes>) -> HashMap<String, String> {
    let names = ["etag", "content-type"].into_iter().chain(super::response::VERSION_HEADERS);
    let value = |name: &str| response.headers().get(name)?.to_str().ok().map(str::to_owned);
    names.filter_map(|name| Some((name.to_owned(), value(name)?))).collect()
}

fn translate(request: SignedRequest) -> Result<Request<Full<Bytes>>, Failure> {
    let mut uri = request.canonical_path();
    if !request.canonical_query_string().is_empty() {
        uri = format!("{uri}?{}", request.canonical_query_string());
    }
    let mut translated = Request::builder().method(request.method()).uri(uri);
    for (name, values) in request.headers() {
        for value in values {
            translated = translated.header(name.as_str(), value.as_slice());
        }
    }
    let body = match request.payload {
        Some(SignedRequestPayload::Buffer(body)) => body,
        Some(SignedRequestPayload::Stream(_)) => return Err("a request has a stream".into()),
        None => Bytes::new(),
    };
    Ok(translated.body(Full::new(body))?)
}

/// An error with its causes.
fn describe(error: &(dyn Error + 'static)) -> String {
    let mut texts = vec![error.to_string()];
    let mut cause = error.source();
    while let Some(error) = cause {
        texts.push(error.to_string());
        cause = error.source();
    }
    texts.dedup();
    texts.join(": ")
}
