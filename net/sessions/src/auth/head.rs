//! Where a request's token stands: in its `Authorization` header, or where browsers can put it if
//! they cannot set one.

use std::borrow::Cow;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use http::{Challenge, DirectRequest, Params, headers, params};
use hyper::header::{ACCEPT, AUTHORIZATION, HeaderValue, SEC_WEBSOCKET_PROTOCOL, UPGRADE};
use hyper::{HeaderMap, Request, Uri};
use serde_json::Value;

/// What the client of Phoenix channels puts before a token in base64, as one of the protocols it
/// offers.
const OFFERED_TOKEN: &str = "base64url.bearer.phx.";

/// Where a token may stand besides its header.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum InQuery {
    Nowhere,
    /// In `access_token`: the request is to last, or a page sends it while it is being closed.
    AccessToken,
    /// In `token` or among the protocols offered, and only there: what the channels' clients send.
    Token,
}

/// What a gate looks at.
#[derive(Debug, Clone, Copy)]
pub struct Head<'a>(Source<'a>);

#[derive(Debug, Clone, Copy)]
enum Source<'a> {
    Parts(Parts<'a>),
    /// The one `Authorization` header, if any, of a request that has no other place for a token.
    Header(Option<&'a [u8]>),
}

#[derive(Debug, Clone, Copy)]
struct Parts<'a> {
    headers: &'a HeaderMap,
    uri: &'a Uri,
}

impl<'a> Head<'a> {
    pub fn of<B>(request: &'a Request<B>) -> Head<'a> {
        Head(Source::Parts(Parts { headers: request.headers(), uri: request.uri() }))
    }

    /// A direct request has no query, and opens no WebSocket.
    pub fn of_direct(request: &'a DirectRequest) -> Head<'a> {
        Head(Source::Header(request.authorization()))
    }

    /// The one `Authorization` header, if [`Head::token`] depends on nothing else.
    #[inline]
    pub(super) fn authorization(&self) -> Option<&'a [u8]> {
        match self.0 {
            Source::Parts(parts) => parts.authorization(),
            Source::Header(value) => value,
        }
    }

    /// The first `Authorization` header.
    pub(super) fn first_authorization(&self) -> Option<&'a [u8]> {
        match self.0 {
            Source::Parts(parts) => parts.headers.get(AUTHORIZATION).map(HeaderValue::as_bytes),
            Source::Header(value) => value,
        }
    }

    /// The query string, if the request asks for an upgrade.
    pub(super) fn query_of_upgrade(&self) -> Option<&'a str> {
        match self.0 {
            Source::Parts(parts) if parts.headers.contains_key(UPGRADE) => parts.uri.query(),
            Source::Parts(_) | Source::Header(_) => None,
        }
    }

    /// The token, if there is one.
    ///
    /// # Errors
    /// `Malformed` if there are two, or what stands there is none.
    pub(super) fn token(&self) -> Result<Option<Cow<'a, str>>, Challenge> {
        match self.0 {
            Source::Parts(parts) => parts.token(),
            Source::Header(value) => Ok(value.map(bearer_token).transpose()?.map(Cow::Borrowed)),
        }
    }
}

impl<'a> Parts<'a> {
    fn authorization(&self) -> Option<&'a [u8]> {
        let mut values = self.headers.get_all(AUTHORIZATION).iter();
        let (Some(value), None) = (values.next(), values.next()) else { return None };
        let has_other_place = match self.uri.query() {
            None => self.uri.path().trim_end_matches('/').ends_with("/websocket"),
            Some(_) => self.in_query() != InQuery::Nowhere,
        };
        (!has_other_place).then_some(value.as_bytes())
    }

    fn in_query(&self) -> InQuery {
        let Parts { headers, uri } = self;
        let streams = |value: &HeaderValue| {
            let value = value.as_bytes().to_ascii_lowercase();
            value.windows(17).any(|part| part == b"text/event-stream")
        };
        let path: Vec<&str> =
            uri.path().split('/').filter(|part| !part.is_empty()).take(7).collect();
        // A page that is being closed can send a request, but no header with it.
        let stops_run = matches!(path[..], ["v1", "sessions", _, "runs", _, "stop"]);
        if path == ["v1", "socket", "websocket"] {
            InQuery::Token
        } else if stops_run
            // Official clients read the URL they are given, and set no header.
            || matches!(path[..], ["v1", "stream", ..] | ["streams", _, ..])
            || headers.contains_key(UPGRADE)
            || headers.get_all(ACCEPT).iter().any(streams)
        {
            InQuery::AccessToken
        } else {
            InQuery::Nowhere
        }
    }

    fn token(&self) -> Result<Option<Cow<'a, str>>, Challenge> {
        let header = self.header()?;
        match self.in_query() {
            InQuery::Nowhere => Ok(header.map(Cow::Borrowed)),
            InQuery::AccessToken => match (header, parameter(&mut self.params()?, "access_token")?)
            {
                (header, None) => Ok(header.map(Cow::Borrowed)),
                (None, token) => Ok(token.map(Cow::Owned)),
                (Some(_), Some(_)) => Err(Challenge::Malformed),
            },
            InQuery::Token => {
                let mut params = self.params()?;
                if params.contains_key("access_token") {
                    return Err(Challenge::Malformed);
                }
                match (header, parameter(&mut params, "token")?, self.offered()?) {
                    (None, Some(token), Some(offered)) if token != offered => {
                        Err(Challenge::Malformed)
                    }
                    (Some(_), Some(_), _) | (Some(_), _, Some(_)) => Err(Challenge::Malformed),
                    (_, token, offered) => Ok(token.or(offered).map(Cow::Owned)),
                }
            }
        }
    }

    fn params(&self) -> Result<Params, Challenge> {
        params::decode(self.uri.query().unwrap_or_default()).map_err(|_| Challenge::Malformed)
    }

    /// The token among the protocols that a WebSocket's client offers. It encodes with either
    /// alphabet.
    fn offered(&self) -> Result<Option<String>, Challenge> {
        let offers = self.headers.get_all(SEC_WEBSOCKET_PROTOCOL).iter();
        let offers = offers.filter_map(|value| value.to_str().ok());
        let offers = offers.flat_map(|value| value.split(','));
        let mut tokens = offers.filter_map(|offer| offer.trim().strip_prefix(OFFERED_TOKEN));
        let Some(token) = tokens.next() else { return Ok(None) };
        let token = token.trim_end_matches('=').replace('+', "-").replace('/', "_");
        let token = URL_SAFE_NO_PAD.decode(token).ok().map(String::from_utf8);
        match (token, tokens.next()) {
            (Some(Ok(token)), None) if is_token(&token) => Ok(Some(token)),
            _ => Err(Challenge::Malformed),
        }
    }

    /// The token of the one `Authorization` header.
    fn header(&self) -> Result<Option<&'a str>, Challenge> {
        let mut headers = self.headers.get_all(AUTHORIZATION).iter();
        let Some(header) = headers.next() else { return Ok(None) };
        if headers.next().is_some() {
            return Err(Challenge::Malformed);
        }
        bearer_token(header.as_bytes()).map(Some)
    }
}

/// The token in the value of an `Authorization` header.
fn bearer_token(value: &[u8]) -> Result<&str, Challenge> {
    let parts = headers::text(value).and_then(|text| text.split_once(' '));
    let (scheme, token) = parts.ok_or(Challenge::Malformed)?;
    let token = token.trim_matches(' ');
    if scheme.eq_ignore_ascii_case("bearer") && is_token(token) {
        Ok(token)
    } else {
        Err(Challenge::Malformed)
    }
}

/// The token that a parameter holds, if there is one.
fn parameter(params: &mut Params, name: &str) -> Result<Option<String>, Challenge> {
    match params.remove(name) {
        None => Ok(None),
        Some(Value::String(token)) if is_token(&token) => Ok(Some(token)),
        Some(_) => Err(Challenge::Malformed),
    }
}

fn is_token(text: &str) -> bool {
    // Without an early exit, the compiler checks many bytes at once.
    text.bytes().fold(!text.is_empty(), |all, byte| all & byte.is_ascii_graphic() & (byte != b','))
}
