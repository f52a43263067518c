//! The requests that pass a relay on their way to an S3 store, and the objects that they leave.

use std::collections::HashMap;

/// The objects that each node reads at regular intervals.
const IDENTITY: [&str; 2] = ["/archive.json", "/owner.json"];

#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Requests {
    pub(crate) puts: u64,
    /// S3 prices a list as a put, although its method is `GET`.
    pub(crate) lists: u64,
    pub(crate) gets: u64,
    pub(crate) deletes: u64,
    /// Gets of the archive's id and owner, which `gets` omits.
    pub(crate) identity_gets: u64,
}

#[derive(Debug, Default)]
pub(crate) struct Tally {
    pub(crate) requests: Requests,
    /// The size of the last put of each path that was not deleted since.
    pub(crate) objects: HashMap<String, u64>,
}

impl Tally {
    /// Counts a request by its head, and returns the size of its body.
    pub(crate) fn count(&mut self, head: &str) -> u64 {
        let length =
            head.lines().filter_map(|line| line.split_once(':')).find_map(|(name, value)| {
                name.eq_ignore_ascii_case("content-length").then(|| value.trim().parse().ok())?
            });
        let length = length.unwrap_or(0);
        let mut words = head.split(' ');
        match (words.next().unwrap_or_default(), words.next().unwrap_or_default()) {
            ("PUT", path) => {
                self.requests.puts += 1;
                self.objects.insert(path.to_owned(), length);
            }
            ("DELETE", path) => {
                self.requests.deletes += 1;
                self.objects.remove(path);
            }
            (_, path) if path.contains("list-type=") => self.requests.lists += 1,
            (_, path) if IDENTITY.iter().any(|name| path.ends_with(name)) => {
                self.requests.identity_gets += 1
            }
            _ => self.requests.gets += 1,
        }
        length
    }
}
