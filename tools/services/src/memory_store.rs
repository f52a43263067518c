//! A mock of an S3 store, with the rules of hosted ones. It can check the key's id and the session
//! token of each request, but not the signature itself.

use std::collections::{BTreeMap, HashMap, HashSet};
use std::sync::{Arc, Condvar, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::http::{self, Request, Response};
use crate::{Bucket, KeyIssuer};

/// How it treats conditional writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conditions {
    Kept,
    /// It sends tags in quotes, but compares `If-Match` with the bare tag.
    BareTags,
    /// It answers 412 to each `If-Match`.
    NoTagMatches,
    /// It answers 412 to each condition.
    NoneHolds,
    Ignored,
    /// It answers 501.
    Refused,
}

/// How it divides lists into pages. A page has two names, unless it is `Full`.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lists {
    Plain,
    /// A page has a thousand names.
    Full,
    /// Two empty pages come before each page with names.
    Sparse,
    /// Each page is empty, and has the same continuation token.
    Stuck,
}

/// What it says about versions of objects. It stores none.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Versioning {
    Off,
    Enabled,
    /// Its responses name versions, and its configuration has no versioning.
    OnlyIds,
    /// Its responses name versions, and its policy denies reading the configuration.
    Denied,
}

/// The most writes of one object in a time, and the response to further ones.
#[derive(Debug, Clone, Copy)]
pub struct Rate {
    pub writes: usize,
    pub seconds: u64,
    pub answer: &'static str,
}

#[derive(Debug, Clone, Copy)]
pub struct Rules {
    pub conditions: Conditions,
    pub lists: Lists,
    pub versioning: Versioning,
    pub rate: Option<Rate>,
    /// Whether a write needs a checksum.
    pub wants_checksum: bool,
    /// One of this many requests is answered with 503.
    pub busy: Option<usize>,
    /// The headers without which its policy denies a write.
    pub demanded_headers: &'static [(&'static str, &'static str)],
}

impl Rules {
    /// The rules of a store without limits.
    pub const PLAIN: Rules = Rules {
        conditions: Conditions::Kept,
        lists: Lists::Plain,
        versioning: Versioning::Off,
        rate: None,
        wants_checksum: false,
        busy: None,
        demanded_headers: &[],
    };
    /// Cloudflare R2 limits the writes of an object.
    pub const R2: Rules = Rules {
        rate: Some(Rate { writes: 1, seconds: 1, answer: "429 TooManyRequests" }),
        ..Rules::PLAIN
    };
    /// Google Cloud Storage does the same, and ignores the conditions of S3.
    pub const GOOGLE: Rules = Rules { conditions: Conditions::Ignored, ..Rules::R2 };
    /// Backblaze B2 rejects conditions.
    pub const BACKBLAZE: Rules = Rules { conditions: Conditions::Refused, ..Rules::PLAIN };
    /// Ceph's gateway refuses a true `If-Match` in quotes.
    pub const CEPH: Rules = Rules { conditions: Conditions::BareTags, ..Rules::PLAIN };
    /// DigitalOcean Spaces does the same, and limits the writes of an object over minutes.
    pub const SPACES: Rules = Rules {
        rate: Some(Rate { writes: 5, seconds: 300, answer: "503 SlowDown" }),
        ..Rules::CEPH
    };
}

#[derive(Debug, Default)]
struct Inner {
    objects: BTreeMap<String, (Vec<u8>, u64)>,
    writes: HashMap<String, Vec<Instant>>,
    /// Methods and targets.
    requests: Vec<String>,
    /// The number of all requests so far, which also tags the objects.
    served: usize,
    /// Requests whose keys were refused.
    refusals: usize,
    denied_method: Option<&'static str>,
    /// See [`MemoryStore::delay_writes`].
    write_delay: Duration,
    /// See [`MemoryStore::delay_reads`].
    read_delay: Duration,
    client_ports: HashSet<u16>,
    hold: Hold,
    /// Requests that wait for their release.
    held: usize,
}

/// Which requests wait before they take effect.
#[derive(Debug, Default)]
enum Hold {
    #[default]
    None,
    /// The writes with this key id whose bodies match.
    Writes(String, fn(&[u8]) -> bool),
    /// The requests with this in their target.
    Targets(String),
    /// The reads among them.
    Reads(String),
    All,
}

impl Hold {
    fn applies_to(&self, request: &Request) -> bool {
        match self {
            Hold::None => false,
            Hold::Writes(key_id, matches) => {
                let signature = request.header("authorization").unwrap_or_default();
                request.method == "PUT"
                    && matches(&request.body)
                    && signature.contains(&format!("Credential={key_id}/"))
            }
            Hold::Targets(with) => request.target.contains(with),
            Hold::Reads(with) => request.method == "GET" && request.target.contains(with),
            Hold::All => true,
        }
    }
}

#[derive(Debug, Clone)]
pub struct MemoryStore {
    port: u16,
    rules: Rules,
    /// The issuer of the only keys that it accepts.
    issuer: Option<KeyIssuer>,
    inner: Arc<Mutex<Inner>>,
    /// Signals a release, and each held request that has taken effect.
    changed: Arc<Condvar>,
}

impl MemoryStore {
    /// Accepts any keys.
    pub fn start(rules: Rules) -> MemoryStore {
        MemoryStore::listen(rules, None)
    }

    /// Accepts only the keys of an issuer.
    pub fn start_for(issuer: &KeyIssuer) -> MemoryStore {
        MemoryStore::listen(Rules::PLAIN, Some(issuer.clone()))
    }

    fn listen(rules: Rules, issuer: Option<KeyIssuer>) -> MemoryStore {
        let store =
            MemoryStore { port: 0, rules, issuer, inner: Arc::default(), changed: Arc::default() };
        let shared = store.clone();
        MemoryStore { port: http::listen(move |request| shared.respond(request)), ..store }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// A bucket, with keys that a store without an issuer accepts.
    pub fn bucket(&self, name: &str) -> Bucket {
        Bucket {
            name: name.to_owned(),
            endpoint: self.url(),
            access_key_id: "key".to_owned(),
            secret_access_key: "secret".to_owned(),
        }
    }

    /// How many requests it has refused for their keys.
    pub fn refusals(&self) -> usize {
        self.inner().refusals
    }

    /// How many connections have sent a request.
    pub fn connections(&self) -> usize {
        self.inner().client_ports.len()
    }

    /// How many requests had this in their method or target since the last call.
    pub fn take_requests(&self, with: &str) -> usize {
        self.take_all_requests().iter().filter(|request| request.contains(with)).count()
    }

    /// Method and target of each request since the last call.
    pub fn take_all_requests(&self) -> Vec<String> {
        std::mem::take(&mut self.inner().requests)
    }

    pub fn insert(&self, path: &str, text: &str) {
        self.inner().objects.insert(path.to_owned(), (text.into(), 0));
    }

    /// The paths of the objects that have this in their path.
    pub fn keys(&self, with: &str) -> Vec<String> {
        let inner = self.inner();
        inner.objects.keys().filter(|key| key.contains(with)).cloned().collect()
    }

    /// The contents of all objects.
    pub fn bodies(&self) -> Vec<Vec<u8>> {
        self.inner().objects.values().map(|(body, _)| body.clone()).collect()
    }

    /// Denies all requests with a method, as a policy does.
    pub fn deny_method(&self, method: Option<&'static str>) {
        self.inner().denied_method = method;
    }

    /// Makes each write of a session's objects in the layout `v1` take this long.
    pub fn delay_writes(&self, delay: Duration) {
        self.inner().write_delay = delay;
    }

    /// The same for each read.
    pub fn delay_reads(&self, delay: Duration) {
        self.inner().read_delay = delay;
    }

    /// The content of an object.
    pub fn body(&self, path: &str) -> Option<Vec<u8>> {
        self.inner().objects.get(path).map(|(body, _)| body.clone())
    }

    /// Delays some writes of a client until [`MemoryStore::release`], even if it disconnects.
    pub fn hold_writes(&self, key_id: &str, matches: fn(&[u8]) -> bool) {
        self.inner().hold = Hold::Writes(key_id.to_owned(), matches);
    }

    /// Delays the requests with this in their target in the same way.
    pub fn hold_targets(&self, with: &str) {
        self.inner().hold = Hold::Targets(with.to_owned());
    }

    /// Delays the reads with this in their target in the same way.
    pub fn hold_reads(&self, with: &str) {
        self.inner().hold = Hold::Reads(with.to_owned());
    }

    /// Delays all requests in the same way.
    pub fn hold_all(&self) {
        self.inner().hold = Hold::All;
    }

    /// How many requests are delayed.
    pub fn held(&self) -> usize {
        self.inner().held
    }

    /// Returns when the delayed requests have taken effect.
    pub fn release(&self) {
        let mut inner = self.inner();
        inner.hold = Hold::None;
        self.changed.notify_all();
        drop(self.changed.wait_while(inner, |inner| 0 < inner.held));
    }

    pub fn copy(&self, from: &str, to: &str) {
        let mut inner = self.inner();
        let copies: Vec<_> = inner
            .objects
            .iter()
            .filter_map(|(key, object)| Some((key.strip_prefix(from)?, object.clone())))
            .map(|(key, object)| (format!("{to}{key}"), object))
            .collect();
        inner.objects.extend(copies);
    }

    fn inner(&self) -> MutexGuard<'_, Inner> {
        self.inner.lock().expect("no test has failed")
    }

    fn list(&self, inner: &Inner, bucket: &str, target: &str) -> String {
        let parameter = |name: &str| {
            let value = target.split(['?', '&']).find_map(|pair| pair.strip_prefix(name));
            value.unwrap_or_default().replace("%2F", "/")
        };
        let page = |names: &str, token: Option<&str>| {
            let is_cut = token.is_some();
            let token =
                token.map(|it| format!("<NextContinuationToken>{it}</NextContinuationToken>"));
            let token = token.unwrap_or_default();
            format!(
                "<ListBucketResult><IsTruncated>{is_cut}</IsTruncated>{token}{names}</ListBucketResult>"
            )
        };
        match (self.rules.lists, parameter("continuation-token=").as_str()) {
            (Lists::Stuck, _) | (Lists::Sparse, "") => return page("", Some("first")),
            (Lists::Sparse, "first") => return page("", Some("second")),
            _ => {}
        }
        let (prefix, after) = (parameter("prefix="), parameter("start-after="));
        let bucket = format!("{}/", bucket.trim_end_matches('/'));
        let keys = inner.objects.keys().filter_map(|key| key.strip_prefix(&bucket));
        let mut keys = keys.filter(|key| key.starts_with(&prefix) && after.as_str() < *key);
        let name = |key: &str| ["<Contents><Key>", key, "</Key></Contents>"].concat();
        let size = if self.rules.lists == Lists::Full { 1_000 } else { 2 };
        let names: String = keys.by_ref().take(size).map(name).collect();
        page(&names, keys.next().map(|_| "more"))
    }

    fn respond(&self, request: &Request) -> Response {
        let refused = |status: &'static str| {
            let (_, code) = status.split_once(' ').expect("a status has a name");
            // Errors may repeat a secret of the request.
            let token = request.header("x-amz-security-token").unwrap_or_default();
            let error = format!("<Error><Code>{code}</Code><Message>{token}</Message></Error>");
            Response::new(status, error)
        };
        if request.target.contains("/v1/") {
            let delay = match &*request.method {
                "PUT" => self.inner().write_delay,
                "GET" => self.inner().read_delay,
                _ => Duration::ZERO,
            };
            std::thread::sleep(delay);
        }
        let mut inner = self.inner();
        if inner.hold.applies_to(request) {
            inner.held += 1;
            let released = self.changed.wait_while(inner, |inner| inner.hold.applies_to(request));
            inner = released.expect("no test has failed");
            inner.held -= 1;
            self.changed.notify_all();
        }
        if let Some(Err(status)) = self.issuer.as_ref().map(|issuer| issuer.check(request)) {
            inner.refusals += 1;
            return refused(status);
        }
        let (method, rest) = (request.method.as_str(), request.target.as_str());
        let key = rest.split_once('?').map_or(rest, |(path, _)| path).to_owned();
        inner.requests.push(format!("{method} {rest}"));
        inner.client_ports.insert(request.client_port);
        inner.served += 1;
        let number = inner.served;
        if self.rules.busy.is_some_and(|busy| number.is_multiple_of(busy)) {
            return refused("503 SlowDown");
        }
        let lacks = |(name, value): &(&str, &str)| request.header(name) != Some(*value);
        let lacks_header = method == "PUT" && self.rules.demanded_headers.iter().any(lacks);
        if lacks_header || inner.denied_method == Some(method) {
            return refused("403 AccessDenied");
        }
        let there = inner.objects.get(&key).cloned();
        let version = (self.rules.versioning != Versioning::Off).then_some(number);
        let configuration = |status| {
            let xml = format!("<VersioningConfiguration>{status}</VersioningConfiguration>");
            Response::new("200 OK", xml)
        };
        match method {
            "GET" if rest.contains("?versioning") => match self.rules.versioning {
                Versioning::Off | Versioning::OnlyIds => configuration(""),
                Versioning::Enabled => configuration("<Status>Enabled</Status>"),
                Versioning::Denied => refused("403 AccessDenied"),
            },
            "GET" if rest.contains("list-type=2") => {
                Response::new("200 OK", self.list(&inner, &key, rest))
            }
            "GET" => match there {
                Some((body, tag)) => Response { status: "200 OK", tag: Some(tag), version, body },
                None => refused("404 NoSuchKey"),
            },
            "DELETE" => {
                inner.objects.remove(&key);
                Response::new("204 NoContent", "")
            }
            "PUT" => {
                // Base64 of 16 bytes.
                let checksum = request.headers.get("content-md5");
                if self.rules.wants_checksum && checksum.is_none_or(|sum| sum.len() != 24) {
                    return refused("400 InvalidRequest");
                }
                if let Some(Rate { writes, seconds, answer }) = self.rules.rate {
                    let times = inner.writes.entry(key.clone()).or_default();
                    times.retain(|time| time.elapsed() < Duration::from_secs(seconds));
                    if writes <= times.len() {
                        return refused(answer);
                    }
                    times.push(Instant::now());
                }
                let is_there = there.map(|(_, tag)| match self.rules.conditions {
                    Conditions::BareTags => tag.to_string(),
                    _ => format!("\"{tag}\""),
                });
                let absent = request.headers.contains_key("if-none-match");
                let same = request.headers.get("if-match");
                let holds = !(absent && is_there.is_some())
                    && same.is_none_or(|tag| is_there.as_ref() == Some(tag));
                let is_conditional = absent || same.is_some();
                let is_passed = match self.rules.conditions {
                    Conditions::Kept | Conditions::BareTags => holds,
                    Conditions::NoTagMatches => holds && same.is_none(),
                    Conditions::NoneHolds => !is_conditional,
                    Conditions::Refused if is_conditional => return refused("501 NotImplemented"),
                    Conditions::Ignored | Conditions::Refused => true,
                };
                if !is_passed {
                    return refused("412 PreconditionFailed");
                }
                let tag = number as u64;
                inner.objects.insert(key, (request.body.clone(), tag));
                Response { status: "200 OK", tag: Some(tag), version, body: Vec::new() }
            }
            _ => refused("501 NotImplemented"),
        }
    }
}
