//! A bucket of an S3 store.
//!
//! Rusoto signs requests and parses lists. It is no longer maintained, so its use is limited: it
//! opens no connections, since `wire` does that with current crates, and it looks for no keys,
//! since `credentials` does that.

mod credentials;
mod response;
#[cfg(test)]
mod tests;
mod versions;
mod wire;

use std::cell::Cell;
use std::convert::Infallible;
use std::time::Duration;

use bytes::Bytes;
pub(crate) use credentials::Credentials;
use model::config::{S3_ENCRYPTION, S3Credentials, S3Encryption, S3Settings};
use model::metric::Metric;
use objects::bucket::{Bucket, ConditionForms, Listing, Object, Only, Put, Tag};
use objects::formats::{BucketLocation, keys};
use objects::locked::Locked;
use objects::store::{ArchiveError, ArchiveResult};
use response::S3Response;
use rusoto_core::signature::SignedRequest;
use rusoto_core::{Client, Region, RusotoError};
use rusoto_s3::{ListObjectsV2Output, ListObjectsV2Request, S3, S3Client};
pub(crate) use versions::Versioning;
use wire::Wire;

use crate::error::SetupError;
use crate::retry::{self, Retries, User};

/// A bucket, and the common prefix of all its object names.
pub struct S3Bucket {
    wire: Wire,
    retries: Retries,
    credentials: Credentials,
    region: Region,
    /// The bucket's name, if it is part of the path.
    in_path: String,
    prefix: String,
    place: BucketLocation,
    encryption: Option<S3Encryption>,
    condition_forms: Locked<ConditionForms>,
    versioning: Versioning,
}

impl std::fmt::Debug for S3Bucket {
    fn fmt(&self, f: &mut std::fmt::Formatter<'_>) -> std::fmt::Result {
        f.debug_struct("S3Bucket").field("prefix", &self.prefix).finish_non_exhaustive()
    }
}

/// Checks the addresses of a bucket and of its source of keys. Reads no file.
///
/// # Errors
/// If one of them is malformed.
pub fn check_s3_addresses(settings: &S3Settings) -> Result<(), SetupError> {
    let (scheme, host) = scheme_and_host(settings)?;
    Wire::parse(scheme == "https", &host)?;
    let service = match &settings.credentials {
        S3Credentials::Keys(_) | S3Credentials::File(_) => return Ok(()),
        S3Credentials::WebIdentity(identity) => &identity.sts,
        S3Credentials::Container(container) => &container.url,
        S3Credentials::Instance(url) => url,
    };
    Wire::parse(service.secure, &service.authority).map(drop)
}

fn endpoint(settings: &S3Settings) -> String {
    let amazon = || {
        let china = if settings.region.starts_with("cn-") { ".cn" } else { "" };
        format!("https://s3.{}.amazonaws.com{china}", settings.region)
    };
    settings.endpoint.as_deref().map_or_else(amazon, str::to_owned)
}

fn scheme_and_host(settings: &S3Settings) -> Result<(String, String), SetupError> {
    let endpoint = endpoint(settings);
    let Some((scheme, host)) = endpoint.split_once("://") else {
        return Err(SetupError("the endpoint has no scheme".to_owned()));
    };
    let host =
        if settings.path_style { host.to_owned() } else { format!("{}.{host}", settings.bucket) };
    Ok((scheme.to_owned(), host))
}

impl S3Bucket {
    /// # Errors
    /// If the endpoint needs TLS and the system has no CA certificates, or a file with
    /// credentials cannot be used.
    pub(crate) fn new(settings: &S3Settings, user: User) -> Result<S3Bucket, SetupError> {
        let endpoint = endpoint(settings);
        let (scheme, host) = scheme_and_host(settings)?;
        let in_path = if settings.path_style { settings.bucket.to_string() } else { String::new() };
        let credentials = Credentials::new(&settings.credentials, user)?;
        let region = Region::Custom {
            name: settings.region.to_string(),
            endpoint: format!("{scheme}://{host}"),
        };
        let wire = Wire::new(scheme == "https", &host)?;
        let place = BucketLocation {
            endpoint,
            bucket: settings.bucket.to_string(),
            prefix: settings.prefix.to_string(),
        };
        let prefix = match &*settings.prefix {
            "" => String::new(),
            prefix => format!("{prefix}/"),
        };
        Ok(S3Bucket {
            wire,
            retries: Retries::new(user),
            credentials,
            region,
            in_path,
            prefix,
            place,
            encryption: settings.encryption.clone(),
            condition_forms: Locked::new(ConditionForms::STANDARD),
            versioning: Versioning::new(),
        })
    }

    pub(crate) fn credentials(&self) -> &Credentials {
        &self.credentials
    }

    pub(crate) fn versioning(&self) -> &Versioning {
        &self.versioning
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
    ) -> ArchiveResult<S3Response> {
        let attempt = async |client: Client| {
            let response = dispatch(client, request()).await?;
            // A gateway may send a page of its own with the status of a success.
            if response.status == 200 && (operation != "delete" || !response.body.is_empty()) {
                response.tag()?;
            }
            Ok(response)
        };
        let response = self.attempts(operation, attempt).await?;
        if response.names_version && self.versioning.on_version(retry::clock()) {
            Box::pin(self.read_versioning()).await;
        }
        Ok(response)
    }

    /// Makes one attempt, whose failure says nothing about the archive: the keys need no permission
    /// for this request.
    async fn read_versioning(&self) {
        let Ok(keys) = self.credentials.keys().await else { return };
        let mut request =
            SignedRequest::new("GET", "s3", &self.region, &format!("/{}", self.in_path));
        request.add_param("versioning", "");
        let client = Client::new_with(keys.provider(), self.wire.clone());
        if let Ok(response) = dispatch(client, request).await {
            self.versioning.on_configuration(&response, retry::clock());
        }
    }

    async fn send_list(
        &self,
        request: &ListObjectsV2Request,
    ) -> ArchiveResult<ListObjectsV2Output> {
        // Rusoto returns a successful response only as a parsed page.
        let page = Cell::new(None);
        let attempt = async |client: Client| {
            let lists = S3Client::new_with_client(client, self.region.clone());
            match lists.list_objects_v2(request.clone()).await {
                Ok(found) => {
                    page.set(Some(found));
                    Ok(S3Response::new(200, None, Bytes::new()))
                }
                Err(RusotoError::Unknown(response)) => {
                    Ok(S3Response::new(response.status.as_u16(), None, response.body))
                }
                Err(RusotoError::Service(no_bucket)) => {
                    Err(ArchiveError::Permanent(format!("S3 cannot list objects: {no_bucket}")))
                }
                Err(other) => {
                    Err(ArchiveError::Transient(format!("S3 cannot list objects: {other}")))
                }
            }
        };
        let response = self.attempts("list", attempt).await?;
        page.take().ok_or_else(|| response.to_error())
    }

    /// Sends a request again after a transient failure, or with other keys if the store refuses
    /// them. A conditional write may thus be refused because its own first attempt took effect.
    async fn attempts(
        &self,
        operation: &'static str,
        attempt: impl AsyncFn(Client) -> ArchiveResult<S3Response>,
    ) -> ArchiveResult<S3Response> {
        let mut keys = self.credentials.keys().await?;
        let mut are_keys_replaced = false;
        loop {
            let counted = async || {
                let response = attempt(Client::new_with(keys.provider(), self.wire.clone())).await;
                count(operation, response.as_ref().ok());
                if response.as_ref().is_ok_and(S3Response::is_server_error) {
                    self.retries.note_reached();
                }
                response
            };
            let is_transient = |response: &ArchiveResult<S3Response>| match response {
                Ok(response) => response.is_transient(),
                Err(error) => matches!(error, ArchiveError::Transient(_)),
            };
            let response =
                self.retries.run(counted, is_transient).await?.with_message(keys.token());
            if !response.refuses_keys() || are_keys_replaced {
                return Ok(response);
            }
            let Some(others) = self.credentials.replace(&keys).await else {
                return match self.credentials.failure() {
                    Some(why) => {
                        Err(ArchiveError::Transient(format!("{}; {why}", response.text())))
                    }
                    None => Ok(response),
                };
            };
            (keys, are_keys_replaced) = (others, true);
        }
    }

    /// Sends a write, and detects whether the store throttles this one object. Some stores answer
    /// that with the same status as a general overload. If other requests succeed, only this object
    /// is throttled.
    async fn send_put(&self, request: impl Fn() -> SignedRequest) -> ArchiveResult<S3Response> {
        let mut response = self.send("put", &request).await?;
        if response.is_busy() && self.get(keys::ARCHIVE).await.is_ok() {
            response = self.send("put", &request).await?;
            if response.is_busy() {
                return Err(ArchiveError::Throttled(response.text()));
            }
        }
        if response.status == 429 {
            Err(ArchiveError::Throttled(response.text()))
        } else {
            Ok(response)
        }
    }
}

async fn dispatch(client: Client, request: SignedRequest) -> ArchiveResult<S3Response> {
    match client.sign_and_dispatch(request).await {
        Ok(response) => S3Response::read(response).await,
        Err(error) => {
            let error = RusotoError::<Infallible>::from(error);
            Err(ArchiveError::Transient(format!("S3 cannot be reached: {error}")))
        }
    }
}

fn count(operation: &'static str, response: Option<&S3Response>) {
    let outcome = match response.map(|response| response.status) {
        Some(200..300) => "ok",
        Some(404) if response.is_some_and(S3Response::lacks_object) => "ok",
        Some(409 | 412) => "refused",
        Some(_) | None => "error",
    };
    let labels = [("operation", operation), ("outcome", outcome)];
    metrics::counter!(Metric::ArchiveRequests.name(), &labels).increment(1);
}

impl Bucket for S3Bucket {
    async fn get(&self, key: &str) -> ArchiveResult<Option<Object>> {
        let response = self.send("get", || self.request("GET", key)).await?;
        match response.status {
            200 => {
                let tag = response.tag()?;
                Ok(Some(Object { body: response.body, tag }))
            }
            404 if response.lacks_object() => Ok(None),
            _ => Err(response.to_error()),
        }
    }

    async fn put(&self, key: &str, body: Bytes, only: &Only) -> ArchiveResult<Put> {
        let request = || {
            let mut request = self.request("PUT", key);
            request.set_content_type(content_type(key).to_owned());
            request.set_payload(Some(body.clone()));
            // Buckets with Object Lock require a checksum for each write.
            request.maybe_set_content_md5_header();
            if let Some(S3Encryption { algorithm, kms_key_id }) = &self.encryption {
                request.add_header("x-amz-server-side-encryption", algorithm);
                if let Some(id) = kms_key_id {
                    request.add_header("x-amz-server-side-encryption-aws-kms-key-id", id);
                }
            }
            match only {
                Only::Always => {}
                Only::IfAbsent => request.add_header("If-None-Match", "*"),
                Only::IfUnchanged(Tag(tag)) => request.add_header("If-Match", tag),
            }
            request
        };
        let response = self.send_put(request).await?;
        match (response.status, only) {
            (200..300, _) => response.tag().map(Put::Done),
            // Another write of the same object is in progress, or the object is gone.
            (409 | 412, Only::IfAbsent | Only::IfUnchanged(_)) => Ok(Put::Refused),
            (404, Only::IfUnchanged(_)) if response.lacks_object() => Ok(Put::Refused),
            (501, Only::IfAbsent | Only::IfUnchanged(_)) => Ok(Put::Unsupported),
            // The response does not say which rule of a policy denies the write.
            _ if response.is_denied() && self.encryption.is_none() => {
                Err(ArchiveError::Permanent(format!(
                    "{}; if the bucket's policy demands encryption, set {}",
                    response.text(),
                    S3_ENCRYPTION.name
                )))
            }
            _ => Err(response.to_error()),
        }
    }

    async fn delete(&self, key: &str) -> ArchiveResult<()> {
        let response = self.send("delete", || self.request("DELETE", key)).await?;
        match response.status {
            200..300 => Ok(()),
            404 if response.lacks_object() => Ok(()),
            _ => Err(response.to_error()),
        }
    }

    async fn list(&self, prefix: &str, after: Option<&str>) -> ArchiveResult<Listing> {
        let mut request = ListObjectsV2Request {
            bucket: self.in_path.clone(),
            prefix: Some(format!("{}{prefix}", self.prefix)),
            start_after: after.map(|after| format!("{}{after}", self.prefix)),
            ..ListObjectsV2Request::default()
        };
        // A page may be empty although names follow, for example where many deleted ones come
        // first.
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
                return Err(ArchiveError::Transient(format!(
                    "S3 cut the list of {prefix} short, and sent no new continuation token"
                )));
            }
            request.continuation_token = token;
        }
    }

    fn place(&self) -> Option<&BucketLocation> {
        Some(&self.place)
    }

    fn condition_forms(&self) -> ConditionForms {
        self.condition_forms.get()
    }

    fn set_condition_forms(&self, forms: ConditionForms) {
        self.condition_forms.set(forms);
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
    match key.rsplit('.').next() {
        Some("ndjson") => "application/x-ndjson",
        Some("zst") => "application/zstd",
        Some(_) | None => "application/json",
    }
}
