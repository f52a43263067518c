//! The positions of a feed, by session id. They are stored in *leaves*: hidden sessions that each
//! hold a range of ids and name the next leaf. A change reads and writes one leaf, however many
//! sessions exist.
//!
//! Two drivers may work at once, and either may stop between two writes. Each write therefore names
//! the version that it replaces, and leaves a whole chain:
//!
//! - A full leaf splits. Its new neighbours are created first, and count once the leaf names them.
//! - An empty leaf is marked as retired, and never changes again. Then its predecessor skips it.

use std::cell::RefCell;
use std::collections::BTreeMap;
use std::ops::Bound;

use base64::Engine;
use base64::engine::general_purpose::URL_SAFE_NO_PAD;
use futures_util::future::join_all;
use http::Problem;
use metrics::counter;
use model::call::IntoCall;
use model::command::{Patch, Principal};
use model::error::Code;
use model::history::{Import, ImportWith, ImportedSession};
use model::ids::{Seq, SessionId};
use model::intent::{FEED_FIRST_LEAF, FEED_STATE};
use model::life::Life;
use model::limits::FEED_LEAF_BYTES_MAX;
use model::metric::Metric;
use serde::{Deserialize, Serialize};
use sessions::creation::{empty_part, plain_session};
use sessions::system;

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

/// The positions of one id, by `created_at`. There are several while deletions are not delivered.
pub(super) type Lives = BTreeMap<u64, Position>;
pub(super) type Table = BTreeMap<Box<str>, Lives>;

#[derive(Debug)]
pub(super) struct Positions {
    store: Store,
    owner: Owner,
    creator: Principal,
    /// The names of leaves by their lowest ids, as far as they are known. Leaves may have split or
    /// retired since.
    directory: RefCell<BTreeMap<Box<str>, Box<str>>>,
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

#[derive(Debug, Clone, Serialize, Deserialize)]
struct Neighbour {
    /// The lowest id that belongs to it.
    low: Box<str>,
    name: Box<str>,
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
        Positions { store, owner, creator: record.creator.clone(), directory: RefCell::default() }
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
    /// of them, and then returns `true`.
    pub(super) async fn range(
        &self,
        after: &str,
        last: Option<&str>,
        count: usize,
    ) -> Result<(Table, bool), Problem> {
        let is_before_end = |id: &str| last.is_none_or(|last| id <= last);
        let (mut found, mut from) = (Table::new(), Box::<str>::from(after));
        loop {
            let Content { positions, next, .. } = self.leaf(&from).await?.content;
            found
                .extend(positions.into_iter().filter(|(id, _)| after < &**id && is_before_end(id)));
            match next.filter(|next| is_before_end(&next.low)) {
                None => return Ok((found, false)),
                Some(_) if count <= found.len() => return Ok((found, true)),
                Some(next) => from = next.low,
            }
        }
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

    /// Has a leaf skip its neighbour, which is retired or missing. Returns `false` on a conflict.
    async fn unlink(&self, mut leaf: Leaf, gone: Option<Leaf>) -> Result<bool, Problem> {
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
        Ok(true)
    }

    /// Returns `false` if the leaf has changed since it was read.
    async fn split_and_write(&self, mut leaf: Leaf) -> Result<bool, Problem> {
        let mut pieces = split(std::mem::take(&mut leaf.content.positions));
        let mut created = Vec::new();
        for positions in pieces.split_off(1).into_iter().rev() {
            let low = positions.keys().next().expect("only a first piece can be empty").clone();
            let name: Box<str> = URL_SAFE_NO_PAD.encode(system::random::<12>()?).into();
            let next = leaf.content.next.replace(Neighbour { low, name: name.clone() });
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
        Ok(is_written)
    }

    fn session(&self, name: &str) -> SessionId {
        leaf_session(&self.owner, name)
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
        let ask = match &leaf.stored {
            Some((life, version)) => {
                life.call(Patch::of_metadata(session, metadata, Some(*version)))
            }
            None => {
                let plain = plain_session(self.creator.clone());
                let made = Some(Box::new(ImportedSession { metadata, hidden: true, ..plain }));
                let part = Import { made, is_last: true, ..empty_part(&session, Seq(0)) };
                ImportWith::from(part).of_life(None)
            }
        };
        // The gateway never retries a patch, so a conflict proves that nothing was written.
        match self.store.ask(ask).await {
            Ok(_) => Ok(true),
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

fn count_bytes(direction: &'static str, metadata: &str) {
    counter!(Metric::FeedPositionBytes.name(), "direction" => direction)
        .increment(metadata.len() as u64);
}

fn contended() -> Problem {
    Problem::because(Code::RaftTimeout, "another node keeps changing the positions of this feed")
}
