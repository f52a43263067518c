//! An archive of objects with up to 256 events of one session each.
//!
//! Only the last object of a session is ever overwritten. All writers of an object have the same
//! events, since they come from a replicated log. Conditional writes prevent a writer that is
//! behind from deleting events that another one has added.

mod conditions;
mod identity;
mod listing;
mod sessions;
mod tenant_layout;

use std::cell::RefCell;
use std::time::Duration;

use bytes::Bytes;
use futures_util::future::join_all;
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::history::ContextState;
use model::ids::{ArchiveId, Seq, SessionId};
use model::life::Life;

use crate::bucket::{Bucket, Only, Put, Tag};
use crate::context::ContextDocument;
use crate::event::Line;
use crate::open_objects::{OpenObject, OpenObjects};
use crate::paced::Paced;
use crate::session::SessionDocument;
use crate::store::{Identity, Sessions, Store, Stored, Trouble};
use crate::{chunk, keys};

/// An unfinished object above this size is overwritten only once in `LARGE_PAUSE`.
const LARGE_BYTES: usize = 8 * 1024 * 1024;
const LARGE_PAUSE: Duration = Duration::from_secs(60);
/// Objects of a session that are deleted at the same time.
const DELETIONS_AT_ONCE: usize = 8;

/// An archive in a bucket.
#[derive(Debug)]
pub struct Objects<B> {
    bucket: Paced<B>,
    /// Attempts of a write that conflicts with other writers.
    tries: u32,
    open: RefCell<OpenObjects>,
    identity: RefCell<Option<Identity>>,
    /// The folder of the last session that was read from another version's layout.
    tenant_folder: RefCell<Option<(SessionId, String)>>,
}

/// What one object stored of some lines.
struct Taken {
    /// The object's last event. Below its first one if nothing was written.
    last: Seq,
    inserted: usize,
    /// Whether the remaining lines belong to the next object.
    full: bool,
}

impl<B: Bucket> Objects<B> {
    /// Creates an archive in a bucket. A write that conflicts with other writers is attempted
    /// `tries` times.
    pub fn new(bucket: B, tries: u32) -> Objects<B> {
        let (open, identity) = (RefCell::default(), RefCell::default());
        let (bucket, tenant_folder) = (Paced::new(bucket), RefCell::default());
        Objects { bucket, tries, open, identity, tenant_folder }
    }

    fn conditional(&self) -> bool {
        self.identity.borrow().is_none_or(|identity| identity.conditional)
    }

    /// Writes events that belong to the same object, or to several if they are very large.
    async fn write_chunk(&self, life: &NumberedLife, lines: &[Line]) -> Result<Stored, Trouble> {
        let chunk = keys::object_start(lines[0].seq);
        let mut lost = 0;
        'again: loop {
            let known = self.open.borrow_mut().get(life).cloned();
            let known = known.filter(|open| keys::object_start(open.start) == chunk);
            let mut start = known.as_ref().map_or(chunk, |open| open.start);
            let mut inserted = 0;
            // Earlier objects were compared when they were written.
            let mut rest = &lines[lines.partition_point(|line| line.seq < start)..];
            let mut known = known;
            while !rest.is_empty() {
                let begins = rest[0].seq == start;
                let known = known.take().filter(|_| begins);
                let taken = match &known {
                    Some(open) => self.extend(life, open, rest).await?,
                    None if begins && self.conditional() => self.create(life, rest).await?,
                    None => None,
                };
                // A cached object that still exists proves that the archive is the same one.
                let is_proven = known.is_some() && taken.is_some();
                let taken = match taken {
                    Some(taken) => Some(taken),
                    None => self.merge(life, start, rest).await?,
                };
                let Some(taken) = taken else {
                    self.open.borrow_mut().forget(life);
                    lost += 1;
                    if lost == self.tries {
                        let key = keys::events(life.session(), start);
                        let text =
                            format!("{lost} writes of {key} lost races against other writers");
                        return Err(Trouble::Passing(text));
                    }
                    self.bucket.pause(lost).await;
                    continue 'again;
                };
                if !is_proven {
                    self.must_be_the_same().await?;
                }
                inserted += taken.inserted;
                if !taken.full {
                    return Ok(Stored { last: taken.last, inserted });
                }
                rest = &rest[rest.partition_point(|line| line.seq <= taken.last)..];
                start = taken.last.next();
            }
            let last = lines.last().map_or(chunk, |line| line.seq);
            return Ok(Stored { last, inserted });
        }
    }

    /// Extends an object whose content is cached: the lines begin with it. Returns `None` if the
    /// object has other content, or another writer was faster.
    async fn extend(
        &self,
        life: &NumberedLife,
        open: &OpenObject,
        lines: &[Line],
    ) -> Result<Option<Taken>, Trouble> {
        let fitting = chunk::fitting(lines);
        let (lines, left) = lines.split_at(fitting);
        let body = chunk::body(lines);
        let same = body.get(..open.bytes).is_some_and(|there| blake3::hash(there) == open.hash);
        if !same {
            return Ok(None);
        }
        let last = lines[fitting - 1].seq;
        let full = !left.is_empty();
        let done = full || last == keys::object_end(last);
        let waits =
            LARGE_BYTES < body.len() && !done && self.bucket.clock() - open.written < LARGE_PAUSE;
        if body.len() == open.bytes || waits || !(done || self.conditional()) {
            return Ok(Some(Taken { last: open.last, inserted: 0, full }));
        }
        let inserted = lines.iter().filter(|line| open.last < line.seq).count();
        let only = Only::IfUnchanged(open.tag.clone());
        let put = self.put(life, open.start, last, body, &only).await?;
        Ok(put.then_some(Taken { last, inserted, full }))
    }

    /// Creates an object. Returns `None` if it exists.
    async fn create(&self, life: &NumberedLife, lines: &[Line]) -> Result<Option<Taken>, Trouble> {
        let fitting = chunk::fitting(lines);
        let (lines, left) = lines.split_at(fitting);
        let last = lines[fitting - 1].seq;
        let body = chunk::body(lines);
        let put = self.put(life, lines[0].seq, last, body, &Only::IfAbsent).await?;
        Ok(put.then_some(Taken { last, inserted: fitting, full: !left.is_empty() }))
    }

    /// Reads an object and adds the missing events. Returns `None` if another writer was faster.
    async fn merge(
        &self,
        life: &NumberedLife,
        start: Seq,
        lines: &[Line],
    ) -> Result<Option<Taken>, Trouble> {
        let key = keys::events(life.session(), start);
        let found = self.bucket.get(&key).await?;
        let (there, only, bytes) = match &found {
            Some(object) => {
                let only = Only::IfUnchanged(object.tag.clone());
                (chunk::parse(&key, &object.body)?, only, object.body.len())
            }
            None => (Vec::new(), Only::IfAbsent, 0),
        };
        let before = there.len();
        let known_last = there.last().map(|line| line.seq);
        let merged = chunk::merge(there, lines)?;
        let fitting = chunk::fitting(&merged).max(before);
        let (kept, left) = merged.split_at(fitting.min(merged.len()));
        let (last, full) = (kept[kept.len() - 1].seq, !left.is_empty());
        if kept.len() == before {
            // Nothing is missing. If the object is full, the following events belong to the next
            // one.
            if let Some(object) = found {
                self.remember(life, start, last, &object.body, object.tag);
            }
            return Ok(Some(Taken { last, inserted: 0, full }));
        }
        let done = full || last == keys::object_end(last);
        let is_whole = done && kept[0].seq == start;
        if !is_whole && !self.conditional() {
            // All writers write the same content, so an overwrite loses nothing.
            let last = known_last.unwrap_or(Seq(start.0 - 1));
            return Ok(Some(Taken { last, inserted: 0, full: false }));
        }
        let body = chunk::body(kept);
        debug_assert!(bytes < body.len(), "an object only grows");
        let inserted = kept.len() - before;
        let put = self.put(life, start, last, body, &only).await?;
        Ok(put.then_some(Taken { last, inserted, full }))
    }

    /// Writes an event object; returns false if the condition did not hold.
    async fn put(
        &self,
        life: &NumberedLife,
        start: Seq,
        last: Seq,
        body: Vec<u8>,
        only: &Only,
    ) -> Result<bool, Trouble> {
        let body = Bytes::from(body);
        let key = keys::events(life.session(), start);
        let only = if self.conditional() { only } else { &Only::Always };
        match self.bucket.put(&key, body.clone(), only).await? {
            Put::Done(tag) => {
                self.remember(life, start, last, &body, tag);
                Ok(true)
            }
            Put::Refused if matches!(only, Only::IfUnchanged(_)) => {
                match self.bucket.get(&key).await? {
                    Some(_) => Ok(false),
                    None => {
                        self.open.borrow_mut().forget(life);
                        Err(Trouble::Vanished(format!("object {key}")))
                    }
                }
            }
            Put::Refused | Put::Unsupported => Ok(false),
        }
    }

    /// Checks that the archive is still the one found last.
    async fn must_be_the_same(&self) -> Result<(), Trouble> {
        let known = self.identity.borrow().map(|identity| identity.id);
        if known.is_none() || identity::read(&self.bucket).await? == known {
            return Ok(());
        }
        self.open.borrow_mut().forget_all();
        Err(Trouble::Vanished("an object that was written before".to_owned()))
    }

    fn remember(&self, life: &NumberedLife, start: Seq, last: Seq, body: &[u8], tag: Tag) {
        let (bytes, hash, written) = (body.len(), blake3::hash(body), self.bucket.clock());
        let object = OpenObject { start, last, bytes, hash, tag, written };
        self.open.borrow_mut().put(life.clone(), object);
    }

    /// Whether nothing is known about a session, so that it may have no session object yet.
    fn is_new(&self, life: &NumberedLife) -> bool {
        self.open.borrow_mut().get(life).is_none()
    }
}

impl<B: Bucket> Store for Objects<B> {
    async fn identify(&self, known: Option<Identity>) -> Result<Identity, Trouble> {
        let identity = identity::find(&self.bucket.bucket, known).await?;
        if self.identity.replace(Some(identity)) != Some(identity) {
            self.open.borrow_mut().forget_all();
        }
        Ok(identity)
    }

    async fn write(
        &self,
        row: &SessionRow,
        number: u64,
        lines: &[Line],
    ) -> Result<Stored, Trouble> {
        let life = NumberedLife::of(row, number);
        let has_row = self.open.borrow_mut().take_row(&life);
        if !has_row && self.is_new(&life) {
            sessions::write(&self.bucket, row, self.conditional()).await?;
        }
        let mut stored = Stored { last: Seq(lines[0].seq.0 - 1), inserted: 0 };
        for some in
            lines.chunk_by(|one, next| keys::object_start(one.seq) == keys::object_start(next.seq))
        {
            let chunk = match self.write_chunk(&life, some).await {
                // The events written so far count; the rest follows when the object may be written
                // again.
                Err(Trouble::Throttled(_)) if lines[0].seq <= stored.last => break,
                chunk => chunk?,
            };
            stored.inserted += chunk.inserted;
            let wanted = some[some.len() - 1].seq;
            // Others may have written more events, which were not compared.
            stored.last = chunk.last.min(wanted);
            if chunk.last < wanted {
                break;
            }
        }
        Ok(stored)
    }

    async fn write_session(&self, row: &SessionRow, number: u64) -> Result<(), Trouble> {
        sessions::write(&self.bucket, row, self.conditional()).await?;
        self.open.borrow_mut().put_row(&NumberedLife::of(row, number));
        Ok(())
    }

    async fn write_context(
        &self,
        row: &SessionRow,
        number: u64,
        state: &ContextState,
    ) -> Result<(), Trouble> {
        sessions::write_context(&self.bucket, row, state, self.conditional()).await?;
        self.open.borrow_mut().put_row(&NumberedLife::of(row, number));
        Ok(())
    }

    async fn context(&self, session: &SessionId) -> Result<Option<ContextDocument>, Trouble> {
        sessions::context(&self.bucket, session).await
    }

    async fn read(&self, life: &Life, first: Seq, last: Seq) -> Result<Vec<Line>, Trouble> {
        let lines = self.read_folder(&keys::folder(&life.session), first, last).await?;
        // The session's object is written before its events and deleted after them. So if it is
        // still there after the read, no later life has written these lines.
        match sessions::document(&self.bucket, &keys::session(&life.session)).await? {
            Some(document) if document.is_of(life) => Ok(lines),
            Some(_) => Err(Trouble::Conflict(Seq(0))),
            None => Ok(Vec::new()),
        }
    }

    async fn session(&self, session: &SessionId) -> Result<Option<SessionDocument>, Trouble> {
        for key in [keys::state(session), keys::session(session)] {
            if let Some(document) = sessions::document(&self.bucket, &key).await? {
                return Ok(Some(document));
            }
        }
        let Some(names) = tenant_layout::find(&self.bucket, session).await? else {
            return Ok(None);
        };
        sessions::document(&self.bucket, &names.session).await
    }

    async fn browse(
        &self,
        session: &SessionId,
        first: Seq,
        last: Seq,
    ) -> Result<Vec<Line>, Trouble> {
        let lines = self.read_folder(&keys::folder(session), first, last).await?;
        if !lines.is_empty() {
            return Ok(lines);
        }
        match self.folder_of_tenant(session).await? {
            Some(folder) => self.read_folder(&folder, first, last).await,
            None => Ok(lines),
        }
    }

    async fn erase(&self, numbered: &NumberedLife) -> Result<(), Trouble> {
        self.open.borrow_mut().forget(numbered);
        self.open.borrow_mut().take_row(numbered);
        self.tenant_folder.replace(None);
        let life = &numbered.life;
        tenant_layout::erase(&self.bucket, life).await?;
        if sessions::is_other(&self.bucket, life).await? {
            return Ok(());
        }
        erase_folder(&self.bucket, &keys::folder(&life.session)).await?;
        sessions::erase(&self.bucket, &life.session).await
    }

    async fn id(&self) -> Result<Option<ArchiveId>, Trouble> {
        identity::read(&self.bucket).await
    }

    async fn sessions(&self, after: Option<&str>) -> Result<Sessions, Trouble> {
        listing::sessions(&self.bucket, after).await
    }

    async fn bounds(&self, session: &SessionId) -> Result<Option<(Seq, Seq)>, Trouble> {
        let mut folder = keys::folder(session);
        let mut starts = listing::starts(&self.bucket, &folder).await?;
        if starts.is_empty() {
            let Some(other) = self.folder_of_tenant(session).await? else { return Ok(None) };
            folder = other;
            starts = listing::starts(&self.bucket, &folder).await?;
        }
        let (Some(first), Some(last)) = (starts.first(), starts.last()) else { return Ok(None) };
        let first = self.object(&folder, *first).await?;
        let last = self.object(&folder, *last).await?;
        Ok(first.first().zip(last.last()).map(|(first, last)| (first.seq, last.seq)))
    }
}

impl<B: Bucket> Objects<B> {
    /// Reads events that belong to the same 256, from the objects that contain them.
    async fn read_folder(&self, folder: &str, first: Seq, last: Seq) -> Result<Vec<Line>, Trouble> {
        let mut lines: Vec<Line> = Vec::new();
        let mut start = keys::object_start(first);
        loop {
            let found = self.object(folder, start).await?;
            let bytes: usize = found.iter().map(|line| line.json.len() + 1).sum();
            let next = chunk::next(&found);
            lines.extend(found);
            match next.filter(|_| chunk::may_be_cut(bytes)) {
                Some(next) if next <= last && next <= keys::object_end(first) => start = next,
                Some(_) | None => return Ok(lines),
            }
        }
    }

    /// Reads an object's events; none if it does not exist.
    async fn object(&self, folder: &str, start: Seq) -> Result<Vec<Line>, Trouble> {
        let key = keys::object(folder, start);
        match self.bucket.get(&key).await? {
            Some(object) => chunk::parse(&key, &object.body),
            None => Ok(Vec::new()),
        }
    }

    async fn folder_of_tenant(&self, session: &SessionId) -> Result<Option<String>, Trouble> {
        if let Some((known, folder)) = &*self.tenant_folder.borrow()
            && known == session
        {
            return Ok(Some(folder.clone()));
        }
        let Some(names) = tenant_layout::find(&self.bucket, session).await? else {
            return Ok(None);
        };
        // A later session with the id must not show the events of this one.
        if let Some(present) = sessions::document(&self.bucket, &keys::session(session)).await?
            && !sessions::document(&self.bucket, &names.session)
                .await?
                .is_some_and(|old| old.is_same_session(&present))
        {
            return Ok(None);
        }
        self.tenant_folder.replace(Some((session.clone(), names.folder.clone())));
        Ok(Some(names.folder))
    }
}

/// Deletes the event objects of a folder, some of them at once. Folders inside it stay: they hold
/// the sessions of a tenant with the same name.
async fn erase_folder(bucket: &impl Bucket, folder: &str) -> Result<(), Trouble> {
    for some in listing::starts(bucket, folder).await?.chunks(DELETIONS_AT_ONCE) {
        let keys: Vec<String> = some.iter().map(|start| keys::object(folder, *start)).collect();
        let deletions = join_all(keys.iter().map(|key| bucket.delete(key)));
        deletions.await.into_iter().collect::<Result<(), Trouble>>()?;
    }
    Ok(())
}
