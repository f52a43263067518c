//! Lists all sessions of an archive with little memory, also several of one id. A session may
//! appear more than once.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::ids::Micros;
use model::reconcile::Tip;

use super::Backend;
use crate::bucket::{Bucket, REQUESTS_AT_ONCE};
use crate::error::{ArchiveError, ArchiveResult, Malformed};
use crate::formats::{Members, keys};
use crate::packed::catalog::list_folders;
use crate::packed::folder::Folder;
use crate::packed::history::History;
use crate::packed::name::Name;
use crate::packed::packs;
use crate::store::Browse;

/// Where a page begins. Sessions move only to a later place, so a listing misses none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cursor {
    Ids(Option<String>),
    Packs(Option<String>),
    Folders(Option<String>),
}

#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Page {
    pub incarnations: Vec<(NumberedLife, Tip)>,
    /// Descriptions of what could not be read.
    pub damaged: Vec<String>,
    pub next: Option<Cursor>,
}

/// A page of the sessions that are stored under their ids.
async fn of_rows(store: &impl Browse, cursor: &Cursor) -> ArchiveResult<Page> {
    let Cursor::Ids(after) = cursor else { unreachable!("rows have only their own cursors") };
    let listed = store.sessions(after.as_deref()).await?;
    let next = listed.next.map(|next| Cursor::Ids(Some(next)));
    let mut page = Page { incarnations: Vec::new(), damaged: listed.damaged, next };
    for some in listed.rows.chunks(REQUESTS_AT_ONCE) {
        let rows = join_all(some.iter().map(|(row, _)| with_last_event(store, row.clone())));
        for (row, (_, generation)) in rows.await.into_iter().zip(some) {
            match row {
                Err(ArchiveError::BadData(why)) => page.damaged.push(why),
                row => page.add(Ok(row?), *generation),
            }
        }
    }
    Ok(page)
}

pub(super) async fn page(store: &impl Backend, cursor: &Cursor) -> ArchiveResult<Page> {
    let Some(parts) = store.parts() else { return of_rows(store, cursor).await };
    match cursor {
        Cursor::Ids(_) => {
            let page = of_rows(store, cursor).await?;
            Ok(Page { next: page.next.or(Some(Cursor::Packs(None))), ..page })
        }
        Cursor::Packs(after) => of_pack(parts.bucket(), after.as_deref()).await,
        Cursor::Folders(after) => of_folders(parts.bucket(), after.as_deref()).await,
    }
}

async fn of_pack(bucket: &impl Bucket, after: Option<&str>) -> ArchiveResult<Page> {
    let Some(key) = bucket.list(keys::PACKS, after).await?.keys.into_iter().next() else {
        return of_folders(bucket, None).await;
    };
    let pack = packs::get(bucket, &key).await?;
    let mut page = Page { next: Some(Cursor::Packs(Some(key))), ..Page::default() };
    page.damaged.extend(pack.damage);
    for frame in pack.frames {
        let row = frame.state().and_then(|it| it.document.row(frame.name.end.seq));
        page.add(row, frame.incarnation.generation);
    }
    Ok(page)
}

async fn of_folders(bucket: &impl Bucket, after: Option<&str>) -> ArchiveResult<Page> {
    let (folders, next) = list_folders(bucket, after).await?;
    let mut found = Vec::new();
    for (folder, names) in folders {
        let names: Vec<Name> = names.iter().filter_map(|name| Name::parse(name)).collect();
        for incarnation in names.iter().map(Name::incarnation).collect::<BTreeSet<_>>() {
            let names =
                names.iter().filter(|name| name.incarnation() == incarnation).copied().collect();
            found.push(Folder::new(folder.clone(), names));
        }
    }
    let (mut found, mut page) = (found.into_iter().peekable(), Page::default());
    while found.peek().is_some() {
        let some = found.by_ref().take(REQUESTS_AT_ONCE);
        for read in join_all(some.map(|folder| History::read(bucket, folder, &[]))).await {
            match read {
                Ok(Some(it)) => {
                    page.add(it.state.document.row(it.last()), it.incarnation.generation)
                }
                Ok(None) => {}
                Err(ArchiveError::BadData(why)) => page.damaged.push(why),
                Err(error) => return Err(error),
            }
        }
    }
    Ok(Page { next: next.map(|next| Cursor::Folders(Some(next))), ..page })
}

/// An archived row is not written again for an event, although the event renews a TTL.
async fn with_last_event(store: &impl Browse, mut row: SessionRow) -> ArchiveResult<SessionRow> {
    let Some((_, last)) = store.bounds(&row.id).await? else { return Ok(row) };
    row.last_seq = last;
    if let Some(seconds) = row.ttl_seconds
        && let Some(line) = store.events(&row.id, last, last).await?.pop()
        && let Ok(at) = Members::read(&line.json).and_then(|members| members.at())
    {
        row.expires_at = row.expires_at.max(Some(Micros(at.0 + u64::from(seconds) * 1_000_000)));
    }
    Ok(row)
}

impl Page {
    fn add(&mut self, row: Result<SessionRow, Malformed>, generation: u64) {
        let row = match row {
            Ok(row) => row,
            Err(why) => return self.damaged.push(why.to_string()),
        };
        let incarnation = NumberedLife::of(&row, 0).with_generation(generation);
        let SessionRow { id: session, created_at, last_seq, updated_at, expires_at, .. } = row;
        self.incarnations
            .push((incarnation, Tip { session, created_at, last_seq, updated_at, expires_at }));
    }
}
