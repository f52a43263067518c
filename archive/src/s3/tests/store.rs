//! An S3 store in memory, with the rules of hosted ones. It does not check signatures.

use std::collections::{BTreeMap, HashMap};
use std::io::{self, BufRead, BufReader, Read, Write};
use std::net::{Ipv4Addr, TcpListener, TcpStream};
use std::sync::{Arc, Mutex};
use std::thread;
use std::time::{Duration, Instant};

/// How it treats conditional writes.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Conditions {
    Kept,
    Ignored,
    /// It answers 501.
    Refused,
}

/// How it divides lists into pages of two names.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Lists {
    Plain,
    /// Two empty pages come before each page with names.
    Sparse,
    /// Each page is empty, and has the same continuation token.
    Stuck,
}

/// The most writes of one object in a time, and the response to further ones.
#[derive(Debug, Clone, Copy)]
pub(super) struct Rate {
    pub(super) writes: usize,
    pub(super) seconds: u64,
    pub(super) answer: &'static str,
}

#[derive(Debug, Clone, Copy)]
pub(super) struct Rules {
    pub(super) conditions: Conditions,
    pub(super) lists: Lists,
    pub(super) rate: Option<Rate>,
    /// Whether a write needs a checksum.
    pub(super) wants_checksum: bool,
    /// One of this many requests is answered with 503.
    pub(super) busy: Option<usize>,
}

impl Rules {
    /// The rules of a store without limits.
    pub(super) const PLAIN: Rules = Rules {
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
}

#[derive(Debug, Clone)]
pub(super) struct MemoryStore {
    pub(super) port: u16,
    rules: Rules,
    inner: Arc<Mutex<Inner>>,
}

struct Request {
    line: String,
    headers: HashMap<String, String>,
    body: Vec<u8>,
}

impl MemoryStore {
    pub(super) fn start(rules: Rules) -> MemoryStore {
        let listener = TcpListener::bind((Ipv4Addr::LOCALHOST, 0)).unwrap();
        let port = listener.local_addr().unwrap().port();
        let store = MemoryStore { port, rules, inner: Arc::default() };
        let shared = store.clone();
        thread::spawn(move || {
            for client in listener.incoming().flatten() {
                let store = shared.clone();
                // A client may disconnect at any time.
                thread::spawn(move || drop(store.serve(&client)));
            }
        });
        store
    }

    /// How many requests had this in their method or path since the last call.
    pub(super) fn take_requests(&self, with: &str) -> usize {
        let requests = std::mem::take(&mut self.inner.lock().unwrap().requests);
        requests.iter().filter(|request| request.contains(with)).count()
    }

    pub(super) fn insert(&self, path: &str, text: &str) {
        self.inner.lock().unwrap().objects.insert(path.to_owned(), (text.into(), 0));
    }

    /// The paths of the objects that have this in their path.
    pub(super) fn keys(&self, with: &str) -> Vec<String> {
        let inner = self.inner.lock().unwrap();
        inner.objects.keys().filter(|key| key.contains(with)).cloned().collect()
    }

    pub(super) fn copy(&self, from: &str, to: &str) {
        let mut inner = self.inner.lock().unwrap();
        let copies: Vec<_> = inner
            .objects
            .iter()
            .filter_map(|(key, object)| Some((key.strip_prefix(from)?, object.clone())))
            .map(|(key, object)| (format!("{to}{key}"), object))
            .collect();
        inner.objects.extend(copies);
    }

    fn serve(&self, client: &TcpStream) -> io::Result<()> {
        let mut reader = BufReader::new(client);
        while let Some(request) = read(&mut reader)? {
            let (status, tag, body) = self.answer(&request);
            let head = format!("HTTP/1.1 {status}\r\ncontent-length: {}\r\n", body.len());
            let tag = tag.map_or_else(String::new, |tag| format!("etag: \"{tag}\"\r\n"));
            let mut client = client;
            client.write_all(&[head.as_bytes(), tag.as_bytes(), b"\r\n", &body].concat())?;
        }
        Ok(())
    }

    fn list(&self, inner: &Inner, bucket: &str, target: &str) -> String {
        let parameter = |name: &str| {
            let value = target.split(['?', '&', ' ']).find_map(|pair| pair.strip_prefix(name));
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

    /// Status, tag and body.
    fn answer(&self, request: &Request) -> (&'static str, Option<u64>, Vec<u8>) {
        let refused = |status: &'static str| {
            let code = status.split_once(' ').unwrap().1;
            (status, None, format!("<Error><Code>{code}</Code></Error>").into_bytes())
        };
        let mut inner = self.inner.lock().unwrap();
        let (method, rest) = request.line.split_once(' ').unwrap();
        let key = rest.split([' ', '?']).next().unwrap().to_owned();
        inner.requests.push(format!("{method} {key}"));
        let number = inner.requests.len();
        if self.rules.busy.is_some_and(|busy| number.is_multiple_of(busy)) {
            return refused("503 SlowDown");
        }
        let there = inner.objects.get(&key).cloned();
        match method {
            "GET" if rest.contains("list-type=2") => {
                ("200 OK", None, self.list(&inner, &key, rest).into_bytes())
            }
            "GET" => match there {
                Some((body, tag)) => ("200 OK", Some(tag), body),
                None => refused("404 NoSuchKey"),
            },
            "DELETE" => {
                inner.objects.remove(&key);
                ("204 NoContent", None, Vec::new())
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
                ("200 OK", Some(tag), Vec::new())
            }
            _ => refused("501 NotImplemented"),
        }
    }
}

/// The next request of a connection; `None` at its end.
fn read(reader: &mut BufReader<&TcpStream>) -> io::Result<Option<Request>> {
    let mut line = String::new();
    if reader.read_line(&mut line)? == 0 {
        return Ok(None);
    }
    let mut headers = HashMap::new();
    loop {
        let mut header = String::new();
        reader.read_line(&mut header)?;
        let Some((name, value)) = header.trim_end().split_once(": ") else { break };
        headers.insert(name.to_ascii_lowercase(), value.to_owned());
    }
    let length = headers.get("content-length").map_or(0, |length| length.parse().unwrap());
    let mut body = vec![0; length];
    reader.read_exact(&mut body)?;
    Ok(Some(Request { line, headers, body }))
}
