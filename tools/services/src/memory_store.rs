//! A mock of an S3 store, with the rules of hosted ones. It can check the key's id and the session
//! token of each request, but not the signature itself.

use std::collections::{BTreeMap, HashMap};
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use crate::KeyIssuer;
use crate::http::{self, Request, Response};

/// How it treats conditional writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Conditions {
    Kept,
    Ignored,
    /// It answers 501.
    Refused,
}

/// How it divides lists into pages of two names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Lists {
    Plain,
    /// Two empty pages come before each page with names.
    Sparse,
    /// Each page is empty, and has the same continuation token.
    Stuck,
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
    pub rate: Option<Rate>,
    /// Whether a write needs a checksum.
    pub wants_checksum: bool,
    /// One of this many requests is answered with 503.
    pub busy: Option<usize>,
}

impl Rules {
    /// The rules of a store without limits.
    pub const PLAIN: Rules = Rules {
        conditions: Conditions::Kept,
        lists: Lists::Plain,
        rate: None,
        wants_checksum: false,
        busy: None,
    };
}

#[derive(Debug, Default)]
struct Inner {
    objects: BTreeMap<String, (Vec<u8>, u64)>,
    writes: HashMap<String, Vec<Instant>>,
    /// Methods and paths.
    requests: Vec<String>,
    /// Requests whose keys were refused.
    refusals: usize,
}

#[derive(Debug, Clone)]
pub struct MemoryStore {
    port: u16,
    rules: Rules,
    /// The issuer of the only keys that it accepts.
    issuer: Option<KeyIssuer>,
    inner: Arc<Mutex<Inner>>,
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
        let store = MemoryStore { port: 0, rules, issuer, inner: Arc::default() };
        let shared = store.clone();
        MemoryStore { port: http::listen(move |request| shared.respond(request)), ..store }
    }

    pub fn url(&self) -> String {
        format!("http://127.0.0.1:{}", self.port)
    }

    /// How many requests it has refused for their keys.
    pub fn refusals(&self) -> usize {
        self.inner().refusals
    }

    /// How many requests had this in their method or path since the last call.
    pub fn take_requests(&self, with: &str) -> usize {
        let requests = std::mem::take(&mut self.inner().requests);
        requests.iter().filter(|request| request.contains(with)).count()
    }

    pub fn insert(&self, path: &str, text: &str) {
        self.inner().objects.insert(path.to_owned(), (text.into(), 0));
    }

    /// The paths of the objects that have this in their path.
    pub fn keys(&self, with: &str) -> Vec<String> {
        let inner = self.inner();
        inner.objects.keys().filter(|key| key.contains(with)).cloned().collect()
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
        let names: String = keys.by_ref().take(2).map(name).collect();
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
        let mut inner = self.inner();
        if let Some(Err(status)) = self.issuer.as_ref().map(|issuer| issuer.check(request)) {
            inner.refusals += 1;
            return refused(status);
        }
        let (method, rest) = (request.method.as_str(), request.target.as_str());
        let key = rest.split_once('?').map_or(rest, |(path, _)| path).to_owned();
        inner.requests.push(format!("{method} {key}"));
        let number = inner.requests.len();
        if self.rules.busy.is_some_and(|busy| number.is_multiple_of(busy)) {
            return refused("503 SlowDown");
        }
        let there = inner.objects.get(&key).cloned();
        match method {
            "GET" if rest.contains("list-type=2") => {
                Response::new("200 OK", self.list(&inner, &key, rest))
            }
            "GET" => match there {
                Some((body, tag)) => Response { status: "200 OK", tag: Some(tag), body },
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
                let is_there = there.map(|(_, tag)| format!("\"{tag}\""));
                let absent = request.headers.contains_key("if-none-match");
                let same = request.headers.get("if-match");
                let holds = !(absent && is_there.is_some())
                    && same.is_none_or(|tag| is_there.as_ref() == Some(tag));
                match self.rules.conditions {
                    Conditions::Refused if absent || same.is_some() => {
                        return refused("501 NotImplemented");
                    }
                    Conditions::Kept if !holds => return refused("412 PreconditionFailed"),
                    _ => {}
                }
                let tag = number as u64;
                inner.objects.insert(key, (request.body.clone(), tag));
                Response { status: "200 OK", tag: Some(tag), body: Vec::new() }
            }
            _ => refused("501 NotImplemented"),
        }
    }
}
