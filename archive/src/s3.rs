//! A bucket of an S3 store.
//!
//! Rusoto signs requests and parses lists. It is no longer maintained, so its use is limited: it
//! opens no connections, since `wire` does that with current crates, and it only gets the
//! configured credentials. It does not build without one of its old TLS libraries, which is never
//! called.

mod answer;
#[cfg(test)]
mod tests;
mod wire;

use std::convert::Infallible;
use std::time::Duration;

use answer::{BUSY, S3Response};
use bytes::Bytes;
use model::config::S3Settings;
use model::metric::Metric;
use objects::store::Trouble;
use rusoto_core::request::HttpResponse;
use rusoto_core::signature::SignedRequest;
use rusoto_core::{Client, Region, RusotoError};
use rusoto_credential::StaticProvider;
use rusoto_s3::{ListObjectsV2Output, ListObjectsV2Request, S3, S3Client};
use wire::Wire;

use crate::bucket::{Bucket, Listing, Object, Only, Place, Put, Tag};
use crate::{keys, retry};

/// Attempts of a request that is answered with 503: every store does that now and then.
const TRIES: u32 = 3;

/// A bucket, and the common prefix of all its object names.
pub(crate) struct S3Bucket {
    client: Client,
    lists: S3Client,
    region: Region,
    /// The bucket's name, if it is part of the path.
    in_path: String,
    prefix: String,
    place: Place,
}

impl std::fmt::Debug for S3Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3Bucket").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

impl S3Bucket {
    /// # Errors
    /// If the endpoint needs TLS and the system has no CA certificates, or a secret is not text.
    pub(crate) fn new(settings: &S3Settings) -> Result<S3Bucket, String> {
        let amazon = || {
            let china = if settings.region.starts_with("cn-") { ".cn" } else { "" };
            format!("https://s3.{}.amazonaws.com{china}", settings.region)
        };
        let endpoint = settings.endpoint.as_deref().map_or_else(amazon, str::to_owned);
        let (scheme, host) = endpoint.split_once("://").ok_or("the endpoint has no scheme")?;
        let (host, in_path) = if settings.path_style {
            (host.to_owned(), settings.bucket.to_string())
        } else {
            (format!("{}.{host}", settings.bucket), String::new())
        };
        let text =
            |secret: &[u8]| String::from_utf8(secret.to_vec()).map_err(|_| "a key is no text");
        let credentials = StaticProvider::new(
            settings.access_key_id.to_string(),
            text(settings.secret_access_key.expose())?,
            settings.session_token.as_ref().map(|token| text(token.expose())).transpose()?,
            None,
        );
        let region = Region::Custom {
            name: settings.region.to_string(),
            endpoint: format!("{scheme}://{host}"),
        };
        let client = Client::new_with(credentials, Wire::new(scheme == "https", &host)?);
        let lists = S3Client::new_with_client(client.clone(), region.clone());
        let place = Place {
            endpoint: endpoint.clone(),
            bucket: settings.bucket.to_string(),
            prefix: settings.prefix.to_string(),
        };
        let prefix = match &*settings.prefix {
            "" => String::new(),
            prefix => format!("{prefix}/"),
        };
        Ok(S3Bucket { client, lists, region, in_path, prefix, place })
    }

    fn request(&self, method: &str, key: &str) -> SignedRequest {
        let bucket = if self.in_path.is_empty() { "" } else { &format!("/{}", self.in_path) };
        let path = format!("{bucket}/{}{key}", self.prefix);
        SignedRequest::new(method, "s3", &self.region, &path)
    }

    async fn send(
        &self,
        operation: &'static str,
        request: impl Fn() -> SignedRequest,
    ) -> Result<S3Response, Trouble> {
        let mut failed = 0;
        loop {
            let answer: Result<HttpResponse, _> = self.client.sign_and_dispatch(request()).await;
            let answer = match answer {
                Ok(response) => S3Response::read(response).await,
                Err(error) => {
                    let error = RusotoError::<Infallible>::from(error);
                    Err(Trouble::Passing(format!("S3 cannot be reached: {error}")))
                }
            };
            count(operation, answer.as_ref().ok().map(|answer| answer.status));
            failed += 1;
            if failed == TRIES || !answer.as_ref().is_ok_and(S3Response::is_busy) {
                return answer;
            }
            retry::pause(failed).await;
        }
    }

    async fn send_list(
        &self,
        request: &ListObjectsV2Request,
    ) -> Result<ListObjectsV2Output, Trouble> {
        let mut failed = 0;
        let found = loop {
            let found = self.lists.list_objects_v2(request.clone()).await;
            let status = match &found {
                Ok(_) => Some(200),
                Err(RusotoError::Unknown(response)) => Some(response.status.as_u16()),
                Err(_) => None,
            };
            count("list", status);
            failed += 1;
            if failed == TRIES || status != Some(BUSY) {
                break found;
            }
            retry::pause(failed).await;
        };
        found.map_err(|error| match error {
            RusotoError::Unknown(response) => {
                S3Response::new(response.status.as_u16(), None, response.body).trouble()
            }
            other => Trouble::Passing(format!("S3 cannot list objects: {other}")),
        })
    }

    /// Sends a write, and detects whether the store throttles this one object. Some stores answer
    /// that with the same status as a general overload. If other requests succeed, only this object
    /// is throttled.
    async fn send_put(&self, request: impl Fn() -> SignedRequest) -> Result<S3Response, Trouble> {
        let mut answer = self.send("put", &request).await?;
        if answer.is_busy() && self.get(keys::ARCHIVE).await.is_ok() {
            answer = self.send("put", &request).await?;
            if answer.is_busy() {
                return Err(Trouble::Throttled(answer.text()));
            }
        }
        if answer.status == 429 { Err(Trouble::Throttled(answer.text())) } else { Ok(answer) }
    }
}

fn count(operation: &'static str, status: Option<u16>) {
    let outcome = match status {
        Some(200..300 | 404) => "ok",
        Some(409 | 412) => "refused",
        Some(_) | None => "error",
    };
    let labels = [("operation", operation), ("outcome", outcome)];
    metrics::counter!(Metric::ArchiveRequests.name(), &labels).increment(1);
}

impl Bucket for S3Bucket {
    async fn get(&self, key: &str) -> Result<Option<Object>, Trouble> {
        let answer = self.send("get", || self.request("GET", key)).await?;
        match answer.status {
            200 => {
                let tag = answer.tag()?;
                Ok(Some(Object { body: answer.body, tag }))
            }
            404 if answer.lacks_object() => Ok(None),
            _ => Err(answer.trouble()),
        }
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> Result<Put, Trouble> {
        let request = || {
            let mut request = self.request("PUT", key);
            request.set_content_type(content_type(key).to_owned());
            request.set_payload(Some(body.clone()));
            // Buckets with Object Lock require a checksum for each write.
            request.maybe_set_content_md5_header();
            match only {
                Only::Always => {}
                Only::IfAbsent => request.add_header("If-None-Match", "*"),
                Only::IfUnchanged(Tag(tag)) => request.add_header("If-Match", tag),
            }
            request
        };
        let answer = self.send_put(request).await?;
        match (answer.status, only) {
            (200..300, _) => answer.tag().map(Put::Done),
            // Another write of the same object is in progress, or the object is gone.
            (409 | 412, Only::IfAbsent | Only::IfUnchanged(_)) => Ok(Put::Refused),
            (404, Only::IfUnchanged(_)) if answer.lacks_object() => Ok(Put::Refused),
            (501, Only::IfAbsent | Only::IfUnchanged(_)) => Ok(Put::Unsupported),
            _ => Err(answer.trouble()),
        }
    }

    async fn delete(&self, key: &str) -> Result<(), Trouble> {
        let answer = self.send("delete", || self.request("DELETE", key)).await?;
        match answer.status {
            200..300 => Ok(()),
            404 if answer.lacks_object() => Ok(()),
            _ => Err(answer.trouble()),
        }
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> Result<Listing, Trouble> {
        let mut request = ListObjectsV2Request {
            bucket: self.in_path.clone(),
            prefix: Some(format!("{}{prefix}", self.prefix)),
            start_after: after.map(|after| format!("{}{after}", self.prefix)),
            ..ListObjectsV2Request::default()
        };
        // A page may be empty although names follow, for example where many deleted ones come first.
        loop {
            let page = self.send_list(&request).await?;
            let keys = page.contents.into_iter().flatten().filter_map(|object| object.key);
            let keys: Vec<String> =
                keys.filter_map(|key| key.strip_prefix(&self.prefix).map(str::to_owned)).collect();
            let token = page.next_continuation_token.filter(|token| !token.is_empty());
            let more = page.is_truncated.unwrap_or(token.is_some());
            if !keys.is_empty() || !more {
                return Ok(Listing { keys, more });
            }
            if token.is_none() || token == request.continuation_token {
                return Err(Trouble::Passing(format!(
                    "S3 cut the list of {prefix} short, and sent no new continuation token"
                )));
            }
            request.continuation_token = token;
        }
    }

    fn place(&self) -> Option<&Place> {
        Some(&self.place)
    }

    async fn pause(&self, failed: u32) {
        retry::pause(failed).await;
    }

    fn clock(&self) -> Duration {
        retry::clock()
    }

    fn random(&self) -> u64 {
        retry::random()
    }
}

fn content_type(key: &str) -> &'static str {
    if key.ends_with(".ndjson") { "application/x-ndjson" } else { "application/json" }
}
