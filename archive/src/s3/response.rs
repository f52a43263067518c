//! Responses of an S3 store, and how errors are classified.

use bytes::Bytes;
use futures_util::StreamExt;
use objects::bucket::Tag;
use objects::store::{ArchiveError, ArchiveResult};
use rusoto_core::request::HttpResponse;

/// The longest error message of a store that is repeated, in characters.
pub(super) const WORDS_MAX: usize = 300;

/// The status of an overloaded store.
const BUSY: u16 = 503;

pub(super) const VERSION_HEADERS: [&str; 2] = ["x-amz-version-id", "x-amz-delete-marker"];

#[derive(Debug)]
pub(super) struct S3Response {
    pub(super) status: u16,
    tag: Option<String>,
    pub(super) body: Bytes,
    /// Whether it names a version of its object, or a delete marker.
    pub(super) names_version: bool,
    /// The message of an error, without secrets.
    message: Option<String>,
}

impl S3Response {
    pub(super) fn new(status: u16, tag: Option<String>, body: Bytes) -> S3Response {
        S3Response { status, tag, body, names_version: false, message: None }
    }

    /// # Errors
    /// If the response is truncated.
    pub(super) async fn read(mut response: HttpResponse) -> ArchiveResult<S3Response> {
        let mut parts: Vec<Bytes> = Vec::new();
        while let Some(part) = response.body.next().await {
            let error = |error| {
                ArchiveError::Transient(format!("the response of S3 is incomplete: {error}"))
            };
            parts.push(part.map_err(error)?);
        }
        let body = if parts.len() == 1 { parts.remove(0) } else { parts.concat().into() };
        let tag = response.headers.get("etag").cloned();
        let names_version = VERSION_HEADERS.iter().any(|name| response.headers.contains_key(*name));
        Ok(S3Response { names_version, ..S3Response::new(response.status.as_u16(), tag, body) })
    }

    /// # Errors
    /// If the response has no ETag.
    pub(super) fn tag(&self) -> ArchiveResult<Tag> {
        let lacking =
            || ArchiveError::Transient("the S3 store sent no ETag for an object".to_owned());
        self.tag.as_deref().map(|tag| Tag(tag.into())).ok_or_else(lacking)
    }

    /// Whether the store itself says that the object is missing. A proxy without a route to the
    /// store responds with 404 too.
    pub(super) fn lacks_object(&self) -> bool {
        self.element("Code") == Some("NoSuchKey")
    }

    pub(super) fn is_server_error(&self) -> bool {
        matches!(self.status, 429 | 500..)
    }

    /// Whether the same request may succeed later.
    pub(super) fn is_transient(&self) -> bool {
        match self.status {
            400 => matches!(self.element("Code"), Some("RequestTimeout" | "IncompleteBody")),
            404 => !matches!(self.element("Code"), Some("NoSuchKey" | "NoSuchBucket")),
            408 => true,
            // A full store stays full for longer than a request retries.
            501 | 507 => false,
            _ => self.is_server_error(),
        }
    }

    /// Whether the store is overloaded. The request was not carried out.
    pub(super) fn is_busy(&self) -> bool {
        self.status == BUSY
    }

    /// Whether a policy forbids the request.
    pub(super) fn is_denied(&self) -> bool {
        self.status == 403 && self.element("Code") == Some("AccessDenied")
    }

    /// Whether other keys might be accepted. Stores name keys that have expired or were revoked in
    /// many ways, some just as `AccessDenied`.
    pub(super) fn refuses_keys(&self) -> bool {
        let is_about_token = || self.element("Code").is_some_and(|code| code.contains("Token"));
        matches!(self.status, 401 | 403) || self.status == 400 && is_about_token()
    }

    /// Reads the message of an error, which may repeat the session token of the request's keys.
    pub(super) fn with_message(self, token: Option<&str>) -> S3Response {
        let message = if self.status < 300 { None } else { self.element("Message") };
        S3Response { message: message.map(|message| redact(message, token.as_slice())), ..self }
    }

    pub(super) fn text(&self) -> String {
        let code = self.element("Code").unwrap_or("without a code");
        let message = self.message.as_deref().unwrap_or("");
        let message: String = message.chars().take(WORDS_MAX).collect();
        format!("S3 answered {} {code}: {message}", self.status)
    }

    /// Classifies an error.
    pub(super) fn to_error(&self) -> ArchiveError {
        let text = self.text();
        match self.status {
            _ if self.is_transient() => ArchiveError::Transient(text),
            300..400 => ArchiveError::Permanent(format!(
                "{text}; is the bucket in another region or at another endpoint?"
            )),
            _ => ArchiveError::Permanent(text),
        }
    }

    /// The text of an element of the error's XML.
    fn element(&self, name: &str) -> Option<&str> {
        element(std::str::from_utf8(&self.body).ok()?, name)
    }
}

/// The text of the first element with this name.
pub(super) fn element<'a>(xml: &'a str, name: &str) -> Option<&'a str> {
    let (_, rest) = xml.split_once(&format!("<{name}>"))?;
    rest.split('<').next()
}

/// Removes secrets from a text that a service sent.
pub(super) fn redact(text: &str, secrets: &[&str]) -> String {
    let secrets = secrets.iter().filter(|secret| !secret.is_empty());
    secrets.fold(text.to_owned(), |text, secret| text.replace(secret, "(not shown)"))
}
