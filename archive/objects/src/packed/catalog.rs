//! The sessions of a packed archive, for commands that read it without a server.

use std::cell::RefCell;
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::{join, join_all};
use futures_util::stream::{self, StreamExt};
use model::ending::NumberedLife;
use model::ids::{Micros, SessionId};

use super::folder::Folder;
use super::history::History;
use super::name::{EXTENSION, Name};
use super::packs;
use super::part::Frame;
use crate::bucket::{Bucket, REQUESTS_AT_ONCE, list_all};
use crate::deletion::DeletionMark;
use crate::redaction::{RedactionMark, Redactions};
use crate::store::Trouble;
use crate::{keys, marks};

/// Sessions that are read together. At 30 ms a request that is 4,000 sessions a second.
const SESSIONS_AT_ONCE: usize = 128;

/// The content of the packs that were read. It stays compressed.
#[derive(Debug, Default)]
pub struct Catalog {
    /// The packs, with descriptions of their damage.
    packs: RefCell<BTreeMap<String, Option<String>>>,
    /// The parts by the folder of their session, each with its pack.
    parts: RefCell<BTreeMap<String, Vec<Held>>>,
    /// Where the next page begins, and its folders. They are listed while a page is read.
    ahead: RefCell<Option<(String, Folders)>>,
}

type Held = (Rc<str>, Frame);
/// The names in some whole folders, and where the next folders begin.
type Folders = (BTreeMap<String, Vec<String>>, Option<String>);

/// A page of sessions, in the order of their folders.
#[derive(Debug, Default)]
pub struct Histories {
    pub sessions: Vec<History>,
    pub damaged: Vec<String>,
    /// Where the next page begins; `None` after the last.
    pub next: Option<String>,
}

/// What marks say of lives. The keys are those of deletion marks, without their endings.
#[derive(Debug, Default)]
pub struct Marked {
    deleted: BTreeSet<String>,
    redacted: BTreeMap<String, Redactions>,
}

impl Marked {
    /// The marks of one id, or all.
    pub async fn read(bucket: &impl Bucket, of: Option<&SessionId>) -> Result<Marked, Trouble> {
        let keys = list_all(bucket, &of.map_or(keys::MARKS.to_owned(), keys::marks)).await?;
        let life = |key: &String| {
            let life = key.strip_prefix(keys::MARKS)?.strip_suffix(".json")?;
            Some(life.strip_suffix("-kept").unwrap_or(life).to_owned())
        };
        let deleted = keys.iter().filter_map(life).collect();
        let mut redacted: BTreeMap<String, Redactions> = BTreeMap::new();
        let prefix = of.map_or(keys::REDACTIONS.to_owned(), keys::redactions_of_id);
        for key in list_all(bucket, &prefix).await? {
            if let Some((name, life, redaction)) = marks::redactions::parse_key(&key) {
                let key = format!("{name}/{}", keys::life_of(life.0, life.1));
                redacted.entry(key).or_default().0.push(redaction);
            }
        }
        Ok(Marked { deleted, redacted })
    }

    pub fn of(deletions: &[DeletionMark], redactions: &[RedactionMark]) -> Marked {
        let mut redacted: BTreeMap<String, Redactions> = BTreeMap::new();
        for mark in redactions {
            redacted.entry(Marked::key(&mark.life)).or_default().0.push(mark.redaction);
        }
        Marked { deleted: deletions.iter().map(|mark| Marked::key(&mark.life)).collect(), redacted }
    }

    pub fn is_empty(&self) -> bool {
        self.deleted.is_empty() && self.redacted.is_empty()
    }

    /// Whether a life has a deletion mark.
    pub fn contains(&self, life: &NumberedLife) -> bool {
        self.deleted.contains(&Marked::key(life))
    }

    pub fn redactions(&self, life: &NumberedLife) -> Redactions {
        self.redacted.get(&Marked::key(life)).cloned().unwrap_or_default()
    }

    fn key(life: &NumberedLife) -> String {
        format!("{}/{}", keys::name(life.session()), keys::life(life))
    }

    fn has(&self, folder: &str, (created_at, generation): (Micros, u64)) -> bool {
        let name = &folder[keys::PACKED.len()..];
        self.deleted.contains(&format!("{name}{}", keys::life_of(created_at, generation)))
    }
}

impl Catalog {
    /// Reads the packs that are new, and drops those that have gone. No other call of this method
    /// or of [`Catalog::page`] may be running.
    pub async fn refresh(&self, bucket: &impl Bucket) -> Result<(), Trouble> {
        // An earlier listing lacks the objects that cover the packs that have gone since.
        self.ahead.take();
        let mut keys = packs::list(bucket).await?;
        let is_listed = |pack: &str| keys.binary_search_by(|key| key.as_str().cmp(pack)).is_ok();
        if self.packs.borrow().keys().any(|pack| !is_listed(pack)) {
            self.packs.borrow_mut().retain(|pack, _| is_listed(pack));
            self.parts.borrow_mut().retain(|_, parts| {
                parts.retain(|(pack, _)| is_listed(pack));
                !parts.is_empty()
            });
        }
        keys.retain(|key| !self.packs.borrow().contains_key(key));
        for some in keys.chunks(REQUESTS_AT_ONCE) {
            let packs = join_all(some.iter().map(|key| packs::get(bucket, key))).await;
            for (key, pack) in some.iter().zip(packs) {
                let pack = pack?;
                self.packs.borrow_mut().insert(key.clone(), pack.damage);
                let key: Rc<str> = key.as_str().into();
                for frame in pack.frames {
                    let folder = keys::packed_folder(frame.life.session());
                    self.parts
                        .borrow_mut()
                        .entry(folder)
                        .or_default()
                        .push((Rc::clone(&key), frame));
                }
            }
        }
        Ok(())
    }

    /// Descriptions of damaged packs.
    pub fn damage(&self) -> Vec<String> {
        self.packs.borrow().values().flatten().cloned().collect()
    }

    /// The living session of an id.
    pub async fn session(
        &self,
        bucket: &impl Bucket,
        marked: &Marked,
        session: &SessionId,
    ) -> Result<Option<History>, Trouble> {
        let folder = keys::packed_folder(session);
        let parts = self.parts_of(&folder);
        let keys = list_all(bucket, &folder).await?;
        let names = keys.iter().filter_map(|key| Name::parse(&key[folder.len()..])).collect();
        living(bucket, marked, folder, names, parts).await
    }

    fn parts_of(&self, folder: &str) -> Vec<Frame> {
        self.parts.borrow().get(folder).into_iter().flatten().map(|held| held.1.clone()).collect()
    }

    /// A page of the living sessions. The first page has `after: None`.
    pub async fn page(
        &self,
        bucket: &impl Bucket,
        marked: &Marked,
        after: Option<&str>,
    ) -> Result<Histories, Trouble> {
        let (mut folders, next) = match self.ahead.take() {
            Some((begin, folders)) if after == Some(&begin) => folders,
            Some(_) | None => list_folders(bucket, after).await?,
        };
        let is_here = |folder: &&String| next.as_ref().is_none_or(|next| *folder < next);
        let from = after.unwrap_or_default().to_owned();
        for folder in self.parts.borrow().range(from..).map(|part| part.0).take_while(is_here) {
            folders.entry(folder.clone()).or_default();
        }
        let mut page = Histories { next: next.clone(), ..Histories::default() };
        page.damaged.extend(folders.iter().flat_map(|(folder, names)| misnamed(folder, names)));
        let reads = folders.into_iter().map(async |(folder, names)| {
            let names = names.iter().filter_map(|name| Name::parse(name)).collect();
            let parts = self.parts_of(&folder);
            (folder.clone(), living(bucket, marked, folder, names, parts).await)
        });
        let reads = stream::iter(reads).buffer_unordered(SESSIONS_AT_ONCE).collect::<Vec<_>>();
        // The next page repeats a listing that fails here.
        let ahead = async {
            let begin = next.clone()?;
            list_folders(bucket, Some(&begin)).await.ok().map(|folders| (begin, folders))
        };
        let (ahead, reads) = join(ahead, reads).await;
        self.ahead.replace(ahead);
        for (folder, read) in reads {
            match read {
                Ok(history) => page.sessions.extend(history),
                Err(Trouble::Broken(why)) => page.damaged.push(format!("{folder}: {why}")),
                Err(trouble) => return Err(trouble),
            }
        }
        page.sessions.sort_by_cached_key(|history| keys::name(history.life.session()));
        Ok(page)
    }
}

/// Describes the objects that readers skip for their names. One may hold a session's newest events.
fn misnamed(folder: &str, names: &[String]) -> impl Iterator<Item = String> {
    let names =
        names.iter().filter(|name| name.ends_with(EXTENSION) && Name::parse(name).is_none());
    names.map(move |name| {
        Trouble::damaged(&format!("{folder}{name}"), "its name is malformed").to_string()
    })
}

/// The history of the life without a mark. An id has several such lives only if a cluster was
/// restored from an older backup; the life that was written last counts then.
async fn living(
    bucket: &impl Bucket,
    marked: &Marked,
    folder: String,
    mut names: Vec<Name>,
    mut parts: Vec<Frame>,
) -> Result<Option<History>, Trouble> {
    let all = names.iter().chain(parts.iter().map(|part| &part.name));
    let living = all.filter(|name| !marked.has(&folder, name.life()));
    let Some(life) = living.max_by_key(|name| name.captured_at).map(Name::life) else {
        return Ok(None);
    };
    names.retain(|name| name.life() == life);
    parts.retain(|part| part.name.life() == life);
    let history = History::read(bucket, Folder::new(folder, names), &parts).await?;
    Ok(history.map(|history| {
        let redactions = marked.redactions(&history.life);
        history.masked(redactions)
    }))
}

async fn list_folders(bucket: &impl Bucket, after: Option<&str>) -> Result<Folders, Trouble> {
    let mut folders: BTreeMap<String, Vec<String>> = BTreeMap::new();
    let mut after = after.map(str::to_owned);
    loop {
        let mut listing = bucket.list(keys::PACKED, after.as_deref()).await?;
        for (folder, name) in listing.keys.iter().filter_map(|key| key.rsplit_once('/')) {
            folders.entry(format!("{folder}/")).or_default().push(name.to_owned());
        }
        if !listing.more {
            return Ok((folders, None));
        }
        // The last folder may continue on the next page. `~` sorts after every name in a folder.
        if 1 < folders.len() {
            folders.pop_last();
            let next = folders.last_key_value().map(|(folder, _)| format!("{folder}~"));
            return Ok((folders, next));
        }
        after = listing.keys.pop();
    }
}
