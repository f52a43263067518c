//! The web pages, which load nothing from other servers, and the client for JavaScript. They
//! contain no data; their scripts request that.

use std::sync::LazyLock;

use base64::Engine;
use base64::prelude::BASE64_STANDARD;
use bytes::Bytes;
use http::{Reply, reply};
use hyper::StatusCode;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderValue, LOCATION, REFERRER_POLICY,
};
use ring::digest::{SHA256, digest};

const CLIENT: &str = include_str!("../../../tools/clients/typescript/starcite.js");
/// Allows a page its own scripts, and connections to this server alone.
const CHAT_POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);
/// The server's address in the chat's script, which is that of the tutorial. Here the page comes
/// from the server itself.
const SERVER: &str = "http://127.0.0.1:4000";

/// The operators' page, which needs their token.
pub(crate) static OPERATORS: LazyLock<Page> =
    LazyLock::new(|| Page::new(include_str!("pages/overview.html")));

pub(crate) struct Page {
    text: &'static str,
    policy: HeaderValue,
}

impl Page {
    /// Allows only the page's own script, and connections to this server only.
    fn new(text: &'static str) -> Page {
        let script = text.split_once("<script>").and_then(|(_, rest)| rest.split_once("</script>"));
        let (script, _) = script.expect("the page has a script");
        let hash = BASE64_STANDARD.encode(digest(&SHA256, script.as_bytes()));
        let policy = format!(
            "default-src 'none'; script-src 'sha256-{hash}'; style-src 'unsafe-inline'; \
             connect-src 'self'; base-uri 'none'; form-action 'none'; frame-ancestors 'none'"
        );
        Page { text, policy: HeaderValue::from_str(&policy).expect("it is ASCII") }
    }

    /// The response. Its connection is closed after it: it counts towards the same limit as those
    /// of health checks.
    pub(crate) fn reply(&self) -> Reply {
        let mut reply = html(self.text, self.policy.clone());
        reply::end_connection(&mut reply);
        reply
    }
}

fn html(text: &'static str, policy: HeaderValue) -> Reply {
    let mut reply = reply::html(StatusCode::OK, Bytes::from_static(text.as_bytes()));
    let headers = reply.headers_mut();
    headers.insert(CONTENT_SECURITY_POLICY, policy);
    headers.insert(REFERRER_POLICY, HeaderValue::from_static("no-referrer"));
    headers.insert(CACHE_CONTROL, HeaderValue::from_static("no-store"));
    reply
}

/// The client for JavaScript, as a module.
pub(crate) fn client() -> Reply {
    reply::script(Bytes::from_static(CLIENT.as_bytes()))
}

/// A chat to try, the result of the tutorial: its page, or one of the page's files.
pub(crate) fn chat(path: &str) -> Option<Reply> {
    static SCRIPT: LazyLock<Bytes> =
        LazyLock::new(|| Bytes::from(include_str!("pages/chat/chat.js").replace(SERVER, "")));
    match path {
        // The page names its files as they lie beside it.
        "/demo" => {
            let mut reply = reply::empty(StatusCode::TEMPORARY_REDIRECT);
            reply.headers_mut().insert(LOCATION, HeaderValue::from_static("/demo/"));
            Some(reply)
        }
        "/demo/" => Some(html(include_str!("pages/chat/index.html"), CHAT_POLICY)),
        "/demo/chat.js" => Some(reply::script(SCRIPT.clone())),
        "/demo/markdown.js" => {
            Some(reply::script(Bytes::from_static(include_bytes!("pages/chat/markdown.js"))))
        }
        "/demo/chat.css" => {
            Some(reply::style(Bytes::from_static(include_bytes!("pages/chat/chat.css"))))
        }
        _ => None,
    }
}
