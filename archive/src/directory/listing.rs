//! Pages of file names, in byte order.
//!
//! A file system cannot begin to list a folder at a name, so a page costs as much as its whole
//! folder. The following pages therefore reuse the sorted names. They may lack an object that was
//! created in the last minute, but for the last page, which is always read anew.

use std::collections::HashMap;
use std::fs;
use std::io;
use std::path::Path;
use std::sync::{Arc, Mutex, MutexGuard};
use std::time::{Duration, Instant};

use objects::bucket::Listing;

use super::found;

/// Names in one page of a list.
const PAGE_NAMES: usize = 1_000;
/// The most prefixes whose names are kept.
const LISTINGS_MAX: usize = 8;
/// Older names are read again. A caller may begin each of its listings in the middle of a prefix.
const AGE_MAX: Duration = Duration::from_secs(60);

/// The sorted names in each folder. Those of subfolders end with `/`, so that they sort as the keys
/// below them do.
type Folders = HashMap<String, Arc<[Box<str>]>>;

/// The listings that have not reached their last page, the least recently used first.
#[derive(Debug, Default)]
pub(super) struct Listings(Mutex<Vec<OpenListing>>);

#[derive(Debug, Clone)]
struct OpenListing {
    prefix: String,
    /// The last key that was returned.
    reached: String,
    folders: Folders,
    read_at: Instant,
}

impl Listings {
    pub(super) fn page(
        &self,
        root: &Path,
        prefix: &str,
        after: Option<&str>,
    ) -> io::Result<Listing> {
        if let Some(open) = after.and_then(|after| self.continued(prefix, after)) {
            let (page, folders) = Walk::page(root, prefix, after, open.folders)?;
            if page.more {
                self.keep(prefix, &page, folders, open.read_at);
                return Ok(page);
            }
        }
        let read_at = Instant::now();
        let (page, folders) = Walk::page(root, prefix, after, Folders::new())?;
        self.keep(prefix, &page, folders, read_at);
        Ok(page)
    }

    fn continued(&self, prefix: &str, after: &str) -> Option<OpenListing> {
        self.open().iter().find(|open| open.prefix == prefix && *after <= *open.reached).cloned()
    }

    /// Keeps the newest names of a prefix, so that no listing continues with names that are older
    /// than its first page.
    fn keep(&self, prefix: &str, page: &Listing, folders: Folders, read_at: Instant) {
        let mut listings = self.open();
        if listings.iter().any(|open| open.prefix == prefix && read_at < open.read_at) {
            return;
        }
        listings.retain(|open| open.prefix != prefix);
        let Some(reached) = page.keys.last().filter(|_| page.more).cloned() else { return };
        if listings.len() == LISTINGS_MAX {
            listings.remove(0);
        }
        listings.push(OpenListing { prefix: prefix.to_owned(), reached, folders, read_at });
    }

    fn open(&self) -> MutexGuard<'_, Vec<OpenListing>> {
        let mut listings = self.0.lock().expect("a panic would have ended the process");
        listings.retain(|open| open.read_at.elapsed() < AGE_MAX);
        listings
    }
}

/// Collects one page.
struct Walk<'a> {
    root: &'a Path,
    prefix: &'a str,
    after: &'a str,
    known: Folders,
    /// The folders in which the page ended.
    unfinished: Folders,
    page: Listing,
}

impl Walk<'_> {
    fn page(
        root: &Path,
        prefix: &str,
        after: Option<&str>,
        known: Folders,
    ) -> io::Result<(Listing, Folders)> {
        let (after, unfinished) = (after.unwrap_or_default(), Folders::new());
        let mut walk = Walk { root, prefix, after, known, unfinished, page: Listing::default() };
        walk.visit(&prefix[..prefix.rfind('/').map_or(0, |slash| slash + 1)])?;
        Ok((walk.page, walk.unfinished))
    }

    fn visit(&mut self, folder: &str) -> io::Result<()> {
        let known = self.known.remove(folder);
        let is_known = known.is_some();
        let names = known.map_or_else(|| self.read(folder), Ok)?;
        let is_passed = |name: &str| {
            let key = format!("{folder}{name}");
            *key <= *self.after && !(key.ends_with('/') && self.after.starts_with(&key))
        };
        for name in &names[names.partition_point(|name| is_passed(name))..] {
            let key = format!("{folder}{name}");
            if key.ends_with('/') {
                self.visit(&key)?;
            } else if is_known && !fs::exists(self.root.join(&key))? {
                continue;
            } else if self.page.keys.len() == PAGE_NAMES {
                self.page.more = true;
            } else {
                self.page.keys.push(key);
            }
            if self.page.more {
                self.unfinished.insert(folder.to_owned(), Arc::clone(&names));
                break;
            }
        }
        Ok(())
    }

    fn read(&self, folder: &str) -> io::Result<Arc<[Box<str>]>> {
        let Some(entries) = found(fs::read_dir(self.root.join(folder)))? else {
            return Ok(Arc::default());
        };
        let beginning = self.prefix.strip_prefix(folder).unwrap_or_default();
        let mut names: Vec<Box<str>> = Vec::new();
        for entry in entries {
            let entry = entry?;
            let Ok(name) = entry.file_name().into_string() else { continue };
            if !name.starts_with(beginning) {
                continue;
            }
            let Some(kind) = found(entry.file_type())? else { continue };
            names.push(if kind.is_dir() { format!("{name}/") } else { name }.into());
        }
        names.sort_unstable();
        Ok(names.into())
    }
}
