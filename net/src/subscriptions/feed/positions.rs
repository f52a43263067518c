//! The positions of a feed, by session id. They are stored in *leaves*: hidden sessions that each
//! hold a range of ids and name the next leaf. A change reads and writes one leaf, however many
//! sessions exist.
//!
//! Two drivers may work at once, and either may stop between two writes. Each write therefore names
//! the version that it replaces, and leaves a whole chain:
//!
//! - A full leaf splits. Its new neighbours are created first, and count once the leaf names them.
//! - An empty leaf is marked as retired, and never changes again. Then its predecessor skips it.
//!
//! Only the chain decides which leaves count. `leaf_index` shortens the way to them.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use http::Problem;
use metrics::counter;
use model::command::{Patch, Principal};
use model::error::Code;
use model::ids::SessionId;
use model::intent::{FEED_FIRST_LEAF, FEED_STATE};
use model::life::Life;
use model::limits::FEED_LEAF_BYTES_MAX;
use model::metric::Metric;
use serde::{Deserialize, Serialize};
use sessions::system;

use super::leaf_index::LeafIndex;
use super::{Position, Update};
use crate::subscriptions::store::{Record, Store};

/// The name of the leaf with the lowest ids, which is never retired.
pub(super) const FIRST: &str = FEED_FIRST_LEAF;
/// The members of a leaf's metadata by which lists find it: all leaves of a feed, and first leaves.
pub(super) const BY_FEED: &str = "feed";
pub(super) const BY_NAME: &str = "feed_leaf";
/// About how many bytes of JSON a position has, besides its session's id.
const POSITION_BYTES: usize = 68;
/// How often an operation starts anew because another driver has changed a leaf.
const ATTEMPTS: usize = 100;
/// Links that a search follows between two uses of the index.
const LINKS_PER_LOOKUP: usize = 64;
/// Entries of the index that are read beyond the expected ones, since some can be stale.
const SPARE_ENTRIES: usize = 8;

/// The positions of one id, by `created_at`. There are several while deletions are not delivered.
pub(super) type Lives = BTreeMap<u64, Position>;
pub(super) type Table = BTreeMap<Box<str>, Lives>;

#[derive(Debug)]
pub(super) struct Positions {
    store: Store,
    owner: Owner,
    creator: Principal,
    index: LeafIndex,
    /// The names of leaves by their lowest ids, as far as they are known. Leaves may have split or
    /// retired since.
    directory: RefCell<BTreeMap<Box<str>, Box<str>>>,
}

/// Consecutive leaves of the chain, and the wanted positions in them.
#[derive(Debug, Default)]
pub(super) struct Stretch {
    pub(super) positions: Table,
    /// Whether it ends before the last wanted id.
    pub(super) is_cut: bool,
    leaves: Vec<Neighbour>,
    /// The lowest id of the next leaf.
    end: Option<Box<str>>,
}

/// How the index differed from a stretch of the chain, apart from missing entries.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum IndexState {
    Current,
    HadRemovedLeaves,
    /// Earlier searches may have used these leaves instead of the chain.
    HadUnlinkedLeaves,
}

/// The feed that a leaf belongs to.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub(super) struct Owner {
    /// Tells the feed from all others, also from later ones with its id.
    #[serde(rename = "feed")]
    pub(super) tag: Box<str>,
    pub(super) subscription: Box<str>,
    pub(super) created_at: u64,
}

#[derive(Debug, Clone, Default, Serialize, Deserialize)]
struct Content {
    positions: Table,
    next: Option<Neighbour>,
    is_retired: bool,
}

#[derive(Debug, Clone, PartialEq, Eq, Serialize, Deserialize)]
pub(super) struct Neighbour {
    /// The lowest id that belongs to it.
    pub(super) low: Box<str>,
    pub(super) name: Box<str>,
}

/// The metadata of a leaf's session.
#[derive(Serialize)]
struct Written<'a> {
    #[serde(flatten)]
    owner: &'a Owner,
    feed_leaf: &'a str,
    content: &'a Content,
}

#[derive(Deserialize)]
struct Read {
    content: Content,
}

#[derive(Debug)]
struct Leaf {
    name: Box<str>,
    /// Its session and version; `None` if it is not stored yet.
    stored: Option<(Life, u64)>,
    content: Content,
}

impl Leaf {
    /// Whether an id belongs here, given that it belongs to no earlier leaf.
    fn covers(&self, session: &str) -> bool {
        self.content.next.as_ref().is_none_or(|next| session < &*next.low)
    }
}

impl Positions {
    pub(super) fn of(store: Store, record: &Record) -> Positions {
        let (subscription, created_at) = (record.id.clone(), record.created_at.0);
        let hash = blake3::hash(subscription.as_bytes()).to_hex();
        let tag = format!("{created_at}-{}", &hash[..16]).into();
        let owner = Owner { tag, subscription, created_at };
        let creator = record.creator.clone();
        let index =
            LeafIndex { store: store.clone(), owner: owner.clone(), creator: creator.clone() };
        Positions { store, owner, creator, index, directory: RefCell::default() }
    }

    /// The positions of some sessions.
    pub(super) async fn get(&self, sessions: &[Box<str>]) -> Result<Table, Problem> {
        let mut sessions: Vec<&str> = sessions.iter().map(|session| &**session).collect();
        sessions.sort_unstable();
        let groups = sessions.chunk_by(|a, b| self.nearest(a) == self.nearest(b));
        let mut all = Table::new();
        for found in join_all(groups.map(|group| self.get_sorted(group))).await {
            all.extend(found?);
        }
        Ok(all)
    }

    async fn get_sorted(&self, mut rest: &[&str]) -> Result<Table, Problem> {
        let mut found = Table::new();
        while let Some(first) = rest.first() {
            let mut leaf = self.leaf(first).await?;
            let (here, others) = rest.split_at(rest.partition_point(|id| leaf.covers(id)));
            found.extend(here.iter().filter_map(|id| leaf.content.positions.remove_entry(*id)));
            rest = others;
        }
        Ok(found)
    }

    /// The positions of the ids in `(after, last]`, or after `after`. Stops early at about `count`
    /// of them.
    pub(super) async fn range(
        &self,
        after: &str,
        last: Option<&str>,
        count: usize,
    ) -> Result<Stretch, Problem> {
        let is_before_end = |id: &str| last.is_none_or(|last| id <= last);
        let mut stretch = Stretch::default();
        let mut from = Box::<str>::from(after);
        loop {
            let Leaf { name, content, .. } = self.leaf(&from).await?;
            let (low, _) = self.nearest(&from);
            stretch.leaves.push(Neighbour { low, name });
            stretch.end = content.next.as_ref().map(|next| next.low.clone());
            let positions = content.positions.into_iter();
            stretch
                .positions
                .extend(positions.filter(|(id, _)| after < &**id && is_before_end(id)));

            let Some(next) = content.next.filter(|next| is_before_end(&next.low)) else {
                return Ok(stretch);
            };
            if count <= stretch.positions.len() {
                return Ok(Stretch { is_cut: true, ..stretch });
            }
            from = next.low.clone();
            self.directory.borrow_mut().insert(next.low, next.name);
        }
    }

    /// Makes the index agree with a stretch that was just read.
    ///
    /// A restore can bring back a leaf and its entry, but an older predecessor that skips it. Such
    /// a leaf may have the only position of a life, so the chain takes over its lives.
    pub(super) async fn repair_index(&self, stretch: &Stretch) -> Result<IndexState, Problem> {
        let Stretch { leaves, end, .. } = stretch;
        let entries = self.index.last_entries(end.as_deref(), leaves.len() + SPARE_ENTRIES).await;
        // A damaged table must not stop the feed.
        let Ok(entries) = entries else { return Ok(IndexState::Current) };
        let is_stray = |low: &str, name: &str| {
            &*leaves[0].low <= low
                && end.as_deref().is_none_or(|end| low < end)
                && leaves.iter().all(|leaf| &*leaf.name != name)
        };
        let strays: Vec<_> = entries.iter().filter(|it| is_stray(&it.low, &it.name)).collect();
        if strays.is_empty() {
            let is_missing = |leaf: &&Neighbour| &*leaf.name != FIRST && !entries.contains(leaf);
            self.index.add(leaves.iter().filter(is_missing)).await;
            return Ok(IndexState::Current);
        }

        let mut updates = Vec::new();
        for stray in &strays {
            let Some(leaf) = self.read_unless_retired(&stray.name).await? else { continue };
            for (session, lives) in leaf.content.positions {
                updates.extend(lives.keys().map(|at| Update::creation(session.clone(), *at)));
            }
        }
        self.directory.borrow_mut().retain(|low, name| !is_stray(low, name));
        self.update(&updates).await?;
        for stray in strays {
            self.index.remove(stray).await?;
        }

        if updates.is_empty() {
            return Ok(IndexState::HadRemovedLeaves);
        }
        let feed = &*self.owner.subscription;
        tracing::warn!(feed, "some positions of a feed are unlinked, so it may repeat changes");
        Ok(IndexState::HadUnlinkedLeaves)
    }

    pub(super) async fn update(&self, updates: &[Update]) -> Result<(), Problem> {
        /// Leaves that are written at the same time.
        const AT_ONCE: usize = 64;
        let mut updates: Vec<&Update> = updates.iter().collect();
        updates.sort_by(|a, b| a.session.cmp(&b.session));
        let groups = updates.chunk_by(|a, b| self.nearest(&a.session) == self.nearest(&b.session));
        for groups in groups.collect::<Vec<_>>().chunks(AT_ONCE) {
            let written = join_all(groups.iter().map(|group| self.update_sorted(group))).await;
            written.into_iter().collect::<Result<(), Problem>>()?;
        }
        Ok(())
    }

    async fn update_sorted(&self, mut rest: &[&Update]) -> Result<(), Problem> {
        let mut conflicts = 0;
        while let Some(first) = rest.first() {
            let mut leaf = self.leaf(&first.session).await?;
            let (here, others) = rest.split_at(rest.partition_point(|it| leaf.covers(&it.session)));
            let positions = &mut leaf.content.positions;
            let is_changed = here.iter().fold(false, |any, update| apply(positions, update) | any);
            let retires = positions.is_empty() && &*leaf.name != FIRST;
            leaf.content.is_retired = retires;
            if is_changed && !self.split_and_write(leaf).await? {
                conflicts += 1;
                if conflicts == ATTEMPTS {
                    return Err(contended());
                }
                continue;
            }
            if is_changed && retires {
                // The search for the id unlinks the leaf.
                self.leaf(&first.session).await?;
            }
            rest = others;
        }
        Ok(())
    }

    /// The lowest id and the name of the last known leaf that begins at or before an id.
    fn nearest(&self, session: &str) -> (Box<str>, Box<str>) {
        let directory = self.directory.borrow();
        let mut before = directory.range::<str, _>((Bound::Unbounded, Bound::Included(session)));
        let found = before.next_back().map(|(low, name)| (low.clone(), name.clone()));
        found.unwrap_or_else(|| ("".into(), FIRST.into()))
    }

    /// The leaf that an id belongs to.
    async fn leaf(&self, session: &str) -> Result<Leaf, Problem> {
        let mut conflicts = 0;
        let mut links = 0;
        'search: while conflicts < ATTEMPTS {
            let (low, name) = self.nearest(session);
            let mut leaf = match self.read(&name).await? {
                Some(leaf) if !leaf.content.is_retired => leaf,
                None if &*name == FIRST => Leaf { name, stored: None, content: Content::default() },
                Some(_) | None => {
                    self.directory.borrow_mut().remove(&low);
                    continue;
                }
            };
            while let Some(next) = leaf.content.next.clone().filter(|_| !leaf.covers(session)) {
                // A list costs more than the single link that follows a split.
                links += 1;
                if links % LINKS_PER_LOOKUP == 2
                    && let Some(found) = self.look_up(session, &next.low).await?
                {
                    leaf = found;
                    continue;
                }

                match self.read(&next.name).await? {
                    Some(found) if !found.content.is_retired => {
                        self.directory.borrow_mut().insert(next.low, next.name);
                        leaf = found;
                    }
                    gone => {
                        conflicts += usize::from(!self.unlink(leaf, gone).await?);
                        continue 'search;
                    }
                }
            }
            return Ok(leaf);
        }
        Err(contended())
    }

    /// The last leaf of the index that begins in `(after, session]`.
    async fn look_up(&self, session: &str, after: &str) -> Result<Option<Leaf>, Problem> {
        // Without the index, the search follows the links.
        let entries = self.index.last_entries(Some(session), SPARE_ENTRIES).await;
        for entry in entries.unwrap_or_default().into_iter().filter(|entry| after < &*entry.low) {
            if let Some(leaf) = self.read_unless_retired(&entry.name).await? {
                self.directory.borrow_mut().insert(entry.low, entry.name);
                return Ok(Some(leaf));
            }
        }
        Ok(None)
    }

    /// Has a leaf skip its neighbour, which is retired or missing. Returns `false` on a conflict.
    async fn unlink(&self, mut leaf: Leaf, gone: Option<Leaf>) -> Result<bool, Problem> {
        let skipped = leaf.content.next.take().expect("it has a neighbour");
        leaf.content.next = gone.as_ref().and_then(|gone| gone.content.next.clone());
        if !self.write(&leaf).await? {
            return Ok(false);
        }
        match gone {
            Some(gone) => self.store.delete(self.session(&gone.name)).await?,
            // Only a restore from an archive loses a leaf. The sessions after it start anew.
            None => {
                let feed = &*self.owner.subscription;
                tracing::warn!(feed, "some positions of a feed are lost, so it repeats changes");
                self.directory.borrow_mut().clear();
            }
        }
        self.index.remove(&skipped).await?;
        Ok(true)
    }

    /// Returns `false` if the leaf has changed since it was read.
    async fn split_and_write(&self, mut leaf: Leaf) -> Result<bool, Problem> {
        let mut pieces = split(std::mem::take(&mut leaf.content.positions));
        let mut created = Vec::new();
        let mut neighbours = Vec::new();
        while 1 < pieces.len() {
            let positions = pieces.pop().expect("there are several");
            let last = pieces.last().and_then(|piece| piece.keys().next_back());
            let (last, first) = last.zip(positions.keys().next()).expect("no piece is empty");
            let low = separator(last, first).into();
            let name: Box<str> = URL_SAFE_NO_PAD.encode(system::random::<12>()?).into();
            let neighbour = Neighbour { low, name: name.clone() };
            neighbours.push(neighbour.clone());
            let next = leaf.content.next.replace(neighbour);
            let content = Content { positions, next, is_retired: false };
            created.push(Leaf { name, stored: None, content });
        }
        for new in &created {
            self.write(new).await?;
        }
        leaf.content.positions = pieces.swap_remove(0);
        let is_written = self.write(&leaf).await?;
        for new in created.iter().filter(|_| !is_written) {
            self.store.delete(self.session(&new.name)).await?;
        }
        if is_written {
            self.index.add(neighbours.iter()).await;
        }
        Ok(is_written)
    }

    fn session(&self, name: &str) -> SessionId {
        leaf_session(&self.owner, name)
    }

    async fn read_unless_retired(&self, name: &str) -> Result<Option<Leaf>, Problem> {
        Ok(self.read(name).await?.filter(|leaf| !leaf.content.is_retired))
    }

    async fn read(&self, name: &str) -> Result<Option<Leaf>, Problem> {
        let Some(row) = self.store.row(&self.session(name)).await? else { return Ok(None) };
        count_bytes("read", &row.metadata);
        let Read { content } = serde_json::from_str(&row.metadata).map_err(|error| {
            Problem::because(Code::InternalError, format_args!("{} is damaged: {error}", row.id))
        })?;
        Ok(Some(Leaf { name: name.into(), stored: Some((row.life(), row.version)), content }))
    }

    /// Returns `false` if the leaf has changed since it was read.
    async fn write(&self, leaf: &Leaf) -> Result<bool, Problem> {
        const CONFLICTS: [Code; 2] = [Code::ExpectedVersionConflict, Code::SessionNotFound];
        let written = Written { owner: &self.owner, feed_leaf: &leaf.name, content: &leaf.content };
        let metadata: Box<str> = serde_json::to_string(&written).expect("keys are texts").into();
        count_bytes("written", &metadata);
        let session = self.session(&leaf.name);
        let outcome = match &leaf.stored {
            Some((life, version)) => {
                let patch = Patch::of_metadata(session, metadata, Some(*version));
                self.store.ask(life.call(patch)).await.map(drop)
            }
            None => self.store.create_hidden(&session, self.creator.clone(), metadata).await,
        };
        // The gateway never retries a patch, so a conflict proves that nothing was written.
        match outcome {
            Ok(()) => Ok(true),
            Err(problem) if CONFLICTS.contains(&problem.code()) => Ok(false),
            Err(problem) => Err(problem),
        }
    }
}

pub(super) fn leaf_session(owner: &Owner, name: &str) -> SessionId {
    SessionId::new(format!("{FEED_STATE}{}/{name}", owner.tag)).expect("it has a beginning")
}

/// Returns whether the table has changed.
pub(super) fn apply(table: &mut Table, update: &Update) -> bool {
    let Update { session, created_at, from, to } = update;
    let lives = table.entry(session.clone()).or_default();
    let before = lives.get(created_at).copied();
    // News of a creation can come late. The life's deletion must not follow its successor's events.
    let is_late = *to == Some(Position::default()) && lives.range(*created_at..).next().is_some();
    match to {
        Some(to) if !is_late && before.unwrap_or_default() == *from => {
            lives.insert(*created_at, *to);
        }
        Some(_) => {}
        None => {
            lives.remove(created_at);
        }
    }
    let is_changed = lives.get(created_at).copied() != before;
    if lives.is_empty() {
        table.remove(session);
    }
    is_changed
}

/// The table as one piece if it fits a leaf, else in pieces that fill about half of one.
pub(super) fn split(table: Table) -> Vec<Table> {
    let bytes = |id: &str, lives: &Lives| id.len() + lives.len() * POSITION_BYTES;
    if table.iter().map(|(id, lives)| bytes(id, lives)).sum::<usize>() <= FEED_LEAF_BYTES_MAX {
        return vec![table];
    }
    let (mut pieces, mut piece, mut piece_bytes) = (Vec::new(), Table::new(), 0);
    for (id, lives) in table {
        if FEED_LEAF_BYTES_MAX / 2 < piece_bytes {
            pieces.push(std::mem::take(&mut piece));
            piece_bytes = 0;
        }
        piece_bytes += bytes(&id, &lives);
        piece.insert(id, lives);
    }
    pieces.push(piece);
    pieces
}

/// The shortest prefix of `first` that sorts after `last`. A leaf's lowest id outlives the session,
/// so it should reveal little.
pub(super) fn separator<'a>(last: &str, first: &'a str) -> &'a str {
    let mut prefixes = first.char_indices().map(|(end, _)| &first[..end]);
    prefixes.find(|prefix| last < *prefix).unwrap_or(first)
}

fn count_bytes(direction: &'static str, metadata: &str) {
    counter!(Metric::FeedPositionBytes.name(), "direction" => direction)
        .increment(metadata.len() as u64);
}

fn contended() -> Problem {
    Problem::because(Code::RaftTimeout, "another node keeps changing the positions of this feed")
}
