//! The web pages, which load nothing from other servers, and the client for JavaScript. They
//! contain no data; their scripts request that.

use std::sync::LazyLock;

use bytes::Bytes;
use http::{Reply, reply};
use hyper::StatusCode;
use hyper::header::{
    CACHE_CONTROL, CONTENT_SECURITY_POLICY, HeaderValue, LOCATION, REFERRER_POLICY,
};

const CLIENT: &str = include_str!("../../../tools/clients/typescript/starcite.js");
/// Allows a page its own scripts, and connections to this server alone.
const CHAT_POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'",
);
/// The server's address in the chat's script, which is that of the tutorial. Here the page comes
/// from the server itself.
const SERVER: &str = "http://127.0.0.1:4000";

/// The console holds the operator's token and shows users' text. So the browser also refuses every
/// call that would parse a string as markup.
const CONSOLE_POLICY: HeaderValue = HeaderValue::from_static(
    "default-src 'none'; script-src 'self'; style-src 'self'; connect-src 'self'; img-src data:; \
     base-uri 'none'; form-action 'none'; frame-ancestors 'none'; \
     require-trusted-types-for 'script'",
);

macro_rules! files {
    ($($folder:literal: $($name:literal)*;)*) => {
        &[$($(($name, include_str!(concat!("pages/", $folder, "/", $name)))),*),*]
    };
}

/// The files below `/console/`, by name.
const CONSOLE_FILES: &[(&str, &str)] = files! {
    "console": "console.css" "main.js" "api.js" "dom.js" "format.js" "overview.js" "problems.js"
        "charts.js" "nodes.js" "callers.js" "feeds.js" "sessions.js" "session.js" "excerpt.js"
        "history.js" "conversation.js" "turns.js" "chunks.js" "messages.js" "parts.js";
    "chat": "markdown.js";
    "uplot": "uPlot.iife.min.js" "uPlot.min.css" "LICENSE";
};

/// The console's page. The connection ends with each of the console's responses, because it counts
/// towards the same limit as those of health checks.
pub(crate) fn console() -> Reply {
    let mut reply = html(include_str!("pages/console/index.html"), CONSOLE_POLICY);
    reply::end_connection(&mut reply);
    reply
}

pub(crate) fn console_file(path: &str) -> Option<Reply> {
    let name = path.strip_prefix("/console/")?;
    let (_, text) = CONSOLE_FILES.iter().find(|(known, _)| *known == name)?;
    let body = Bytes::from_static(text.as_bytes());
    let mut reply = match name.rsplit_once('.') {
        Some((_, "js")) => reply::script(body),
        Some((_, "css")) => reply::style(body),
        _ => reply::text(StatusCode::OK, body),
    };
    reply::end_connection(&mut reply);
    Some(reply)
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
        "/demo/erase.js" => {
            Some(reply::script(Bytes::from_static(include_bytes!("pages/chat/erase.js"))))
        }
        "/demo/log.js" => {
            Some(reply::script(Bytes::from_static(include_bytes!("pages/chat/log.js"))))
        }
        "/demo/markdown.js" => {
            Some(reply::script(Bytes::from_static(include_bytes!("pages/chat/markdown.js"))))
        }
        "/demo/chat.css" => {
            Some(reply::style(Bytes::from_static(include_bytes!("pages/chat/chat.css"))))
        }
        _ => None,
    }
}
