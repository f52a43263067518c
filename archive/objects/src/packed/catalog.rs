//! The sessions of a packed archive, for commands that read it without a server.

use std::cell::{Cell, RefCell};
use std::collections::{BTreeMap, BTreeSet};
use std::rc::Rc;

use futures_util::future::{join, join_all};
use futures_util::stream::{self, StreamExt};
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::ids::{Micros, SessionId};

use super::folder::Folder;
use super::history::History;
use super::name::{EXTENSION, Name};
use super::packs;
use super::part::Frame;
use crate::bucket::{Bucket, REQUESTS_AT_ONCE, list_all, redaction_objects};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{DeletionTombstone, RedactionTombstone, Redactions, keys};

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
    /// If it is set, only sessions with this `created_at` count.
    pub chosen: Cell<Option<Micros>>,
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

/// What tombstones say of incarnations. The keys are those of deletion tombstones, without their
/// endings.
#[derive(Debug, Default)]
pub struct Tombstones {
    deleted: BTreeSet<String>,
    redacted: BTreeMap<String, Redactions>,
}

impl Tombstones {
    /// The tombstones of one id, or all.
    pub async fn read(bucket: &impl Bucket, of: Option<&SessionId>) -> ArchiveResult<Tombstones> {
        let prefix = of.map_or(keys::DELETIONS.to_owned(), keys::deletions);
        let deleted = Tombstones::read_deletions(bucket, &prefix).await?.deleted;
        let mut redacted: BTreeMap<String, Redactions> = BTreeMap::new();
        let prefix = of.map_or(keys::REDACTIONS.to_owned(), keys::redactions_of_id);
        for key in list_all(bucket, &prefix).await? {
            if let Some((name, incarnation, redaction)) = redaction_objects::parse_key(&key) {
                let key = format!("{name}/{}", keys::incarnation_of(incarnation.0, incarnation.1));
                redacted.entry(key).or_default().0.push(redaction);
            }
        }
        Ok(Tombstones { deleted, redacted })
    }

    async fn read_deletions(bucket: &impl Bucket, prefix: &str) -> ArchiveResult<Tombstones> {
        let keys = list_all(bucket, prefix).await?;
        let incarnation = |key: &String| {
            let incarnation = key.strip_prefix(keys::DELETIONS)?.strip_suffix(".json")?;
            Some(incarnation.strip_suffix("-kept").unwrap_or(incarnation).to_owned())
        };
        let deleted = keys.iter().filter_map(incarnation).collect();
        Ok(Tombstones { deleted, ..Tombstones::default() })
    }

    pub fn of(deletions: &[DeletionTombstone], redactions: &[RedactionTombstone]) -> Tombstones {
        let mut redacted: BTreeMap<String, Redactions> = BTreeMap::new();
        for tombstone in redactions {
            redacted
                .entry(Tombstones::key(&tombstone.incarnation))
                .or_default()
                .0
                .push(tombstone.redaction);
        }
        Tombstones {
            deleted: deletions
                .iter()
                .map(|tombstone| Tombstones::key(&tombstone.incarnation))
                .collect(),
            redacted,
        }
    }

    pub fn is_empty(&self) -> bool {
        self.deleted.is_empty() && self.redacted.is_empty()
    }

    /// Whether an incarnation has a deletion tombstone.
    pub fn contains(&self, incarnation: &NumberedLife) -> bool {
        self.deleted.contains(&Tombstones::key(incarnation))
    }

    pub fn redactions(&self, incarnation: &NumberedLife) -> Redactions {
        self.redacted.get(&Tombstones::key(incarnation)).cloned().unwrap_or_default()
    }

    fn key(incarnation: &NumberedLife) -> String {
        format!("{}/{}", keys::name(incarnation.session()), keys::incarnation(incarnation))
    }

    fn has(&self, folder: &str, (created_at, generation): (Micros, u64)) -> bool {
        let name = &folder[keys::PACKED.len()..];
        self.deleted.contains(&format!("{name}{}", keys::incarnation_of(created_at, generation)))
    }
}

impl Catalog {
    /// Reads the packs that are new, and drops those that have gone. No other call of this method
    /// or of [`Catalog::page`] may be running.
    pub async fn refresh(&self, bucket: &impl Bucket) -> ArchiveResult<()> {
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
                    let folder = keys::packed_folder(frame.incarnation.session());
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
        tombstones: &Tombstones,
        session: &SessionId,
    ) -> ArchiveResult<Option<History>> {
        let folder = keys::packed_folder(session);
        let parts = self.parts_of(&folder);
        let keys = list_all(bucket, &folder).await?;
        let names = keys.iter().filter_map(|key| Name::parse(&key[folder.len()..])).collect();
        living(bucket, tombstones, self.chosen.get(), folder, names, parts).await
    }

    fn parts_of(&self, folder: &str) -> Vec<Frame> {
        self.parts.borrow().get(folder).into_iter().flatten().map(|held| held.1.clone()).collect()
    }

    /// A page of the living sessions. The first page has `after: None`.
    pub async fn page(
        &self,
        bucket: &impl Bucket,
        tombstones: &Tombstones,
        after: Option<&str>,
    ) -> ArchiveResult<Histories> {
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
            (
                folder.clone(),
                living(bucket, tombstones, self.chosen.get(), folder, names, parts).await,
            )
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
                Err(ArchiveError::BadData(why)) => {
                    let session = keys::describe_session(keys::PACKED, &folder);
                    page.damaged.push(format!("{session}: {why}"));
                }
                Err(error) => return Err(error),
            }
        }
        page.sessions.sort_by_cached_key(|history| keys::name(history.incarnation.session()));
        Ok(page)
    }
}

/// Describes the objects that readers skip for their names. One may hold a session's newest events.
fn misnamed(folder: &str, names: &[String]) -> impl Iterator<Item = String> {
    let names =
        names.iter().filter(|name| name.ends_with(EXTENSION) && Name::parse(name).is_none());
    names.map(move |name| {
        ArchiveError::damaged(&format!("{folder}{name}"), "its name is malformed").to_string()
    })
}

/// The history of the incarnation without a tombstone. An id has several only if two clusters have
/// used it.
async fn living(
    bucket: &impl Bucket,
    tombstones: &Tombstones,
    chosen: Option<Micros>,
    folder: String,
    names: Vec<Name>,
    parts: Vec<Frame>,
) -> ArchiveResult<Option<History>> {
    let mut all: Vec<&Name> = names.iter().chain(parts.iter().map(|part| &part.name)).collect();
    all.retain(|it| {
        !tombstones.has(&folder, it.incarnation())
            && chosen.is_none_or(|at| at.names(it.created_at))
    });
    all.sort_by_key(|name| name.captured_at);
    // Generations are imports of one session. The one that was written last counts.
    let mut incarnations: BTreeMap<Micros, u64> =
        all.iter().map(|name| name.incarnation()).collect();
    if 1 < incarnations.len() {
        // A running cluster may have deleted a session and reused its id since `tombstones` was
        // read.
        let prefix = format!("{}{}", keys::DELETIONS, &folder[keys::PACKED.len()..]);
        let tombstones = Tombstones::read_deletions(bucket, &prefix).await?;
        incarnations
            .retain(|created_at, generation| !tombstones.has(&folder, (*created_at, *generation)));
    }
    let mut found: Option<History> = None;
    for incarnation in incarnations {
        let names =
            names.iter().filter(|name| name.incarnation() == incarnation).copied().collect();
        let parts: Vec<Frame> =
            parts.iter().filter(|it| it.name.incarnation() == incarnation).cloned().collect();
        let objects = Folder::new(folder.clone(), names).with_returned(&parts);
        let Some(history) = History::read(bucket, objects, &parts).await? else { continue };
        if let Some(earlier) = &found {
            let row = |it: &History| it.state.document.row(it.last()).map_err(ArchiveError::from);
            must_follow(&row(earlier)?, &row(&history)?)?;
        }
        found = Some(history);
    }
    Ok(found.map(|history| {
        let redactions = tombstones.redactions(&history.incarnation);
        history.masked(redactions)
    }))
}

/// Checks two sessions of one id that have no tombstones.
///
/// # Errors
/// Unless the first had expired when the second was created. A restore leaves such sessions behind.
pub fn must_follow(first: &SessionRow, second: &SessionRow) -> ArchiveResult<()> {
    if first.expires_at.is_some_and(|at| at <= second.created_at) {
        return Ok(());
    }
    Err(ArchiveError::BadData(format!(
        "two clusters have used the id {}: one session was created at {} and has {} events, the \
         other was created at {} and has {}; name the id, and choose with `--created-at`",
        first.id, first.created_at, first.last_seq, second.created_at, second.last_seq
    )))
}

pub(crate) async fn list_folders(
    bucket: &impl Bucket,
    after: Option<&str>,
) -> ArchiveResult<Folders> {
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
