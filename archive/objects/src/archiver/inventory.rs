//! Lists all sessions of an archive with little memory, also several of one id. A session may
//! appear more than once. Damaged ones are left to `archive verify`.

use std::collections::BTreeSet;

use futures_util::future::join_all;
use model::api::SessionRow;
use model::ending::NumberedLife;
use model::ids::{Micros, Seq};

use crate::Objects;
use crate::bucket::{Bucket, REQUESTS_AT_ONCE};
use crate::keys;
use crate::packed::catalog::list_folders;
use crate::packed::folder::Folder;
use crate::packed::history::History;
use crate::packed::name::Name;
use crate::packed::packs;
use crate::packed::part::State;
use crate::store::{Store, Trouble};

/// Where a page begins. Sessions move only to a later place, so a listing misses none.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Cursor {
    V1(Option<String>),
    Packs(Option<String>),
    Folders(Option<String>),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Page {
    /// Each with the time at which it expires.
    pub lives: Vec<(NumberedLife, Option<Micros>)>,
    pub next: Option<Cursor>,
}

/// A page of the layout `v1` or of PostgreSQL.
pub async fn of_rows(store: &impl Store, cursor: &Cursor) -> Result<Page, Trouble> {
    let Cursor::V1(after) = cursor else { unreachable!("rows have only their own cursors") };
    let listed = store.sessions(after.as_deref()).await?;
    let lives = listed.rows.iter().map(|(row, generation)| entry(row, *generation)).collect();
    Ok(Page { lives, next: listed.next.map(|next| Cursor::V1(Some(next))) })
}

pub(super) async fn of_objects(
    objects: &Objects<impl Bucket>,
    cursor: &Cursor,
) -> Result<Page, Trouble> {
    match cursor {
        Cursor::V1(_) => {
            let page = of_rows(objects, cursor).await?;
            Ok(Page { next: page.next.or(Some(Cursor::Packs(None))), ..page })
        }
        Cursor::Packs(after) => of_pack(objects.bucket(), after.as_deref()).await,
        Cursor::Folders(after) => of_folders(objects.bucket(), after.as_deref()).await,
    }
}

async fn of_pack(bucket: &impl Bucket, after: Option<&str>) -> Result<Page, Trouble> {
    let Some(key) = bucket.list(keys::PACKS, after).await?.keys.into_iter().next() else {
        return of_folders(bucket, None).await;
    };
    let frames = packs::get(bucket, &key).await?.frames;
    let lives = frames.iter().filter_map(|frame| of_state(&frame.part().ok()?.state)).collect();
    Ok(Page { lives, next: Some(Cursor::Packs(Some(key))) })
}

async fn of_folders(bucket: &impl Bucket, after: Option<&str>) -> Result<Page, Trouble> {
    let (folders, next) = list_folders(bucket, after).await?;
    let mut found = Vec::new();
    for (folder, names) in folders {
        let names: Vec<Name> = names.iter().filter_map(|name| Name::parse(name)).collect();
        for life in names.iter().map(Name::life).collect::<BTreeSet<_>>() {
            let names = names.iter().filter(|name| name.life() == life).copied().collect();
            found.push(Folder::new(folder.clone(), names));
        }
    }
    let (mut found, mut lives) = (found.into_iter().peekable(), Vec::new());
    while found.peek().is_some() {
        let some = found.by_ref().take(REQUESTS_AT_ONCE);
        for read in join_all(some.map(|folder| History::read(bucket, folder, &[]))).await {
            match read {
                Ok(history) => lives.extend(history.and_then(|it| of_state(&it.state))),
                Err(Trouble::Broken(_)) => {}
                Err(trouble) => return Err(trouble),
            }
        }
    }
    Ok(Page { lives, next: next.map(|next| Cursor::Folders(Some(next))) })
}

fn of_state(state: &State) -> Option<(NumberedLife, Option<Micros>)> {
    Some(entry(&state.document.row(Seq(0)).ok()?, state.document.generation))
}

fn entry(row: &SessionRow, generation: u64) -> (NumberedLife, Option<Micros>) {
    (NumberedLife::of(row, 0).with_generation(generation), row.expires_at)
}
