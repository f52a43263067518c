//! The changes that commands make to an archive without a server.

use futures_util::stream::{self, StreamExt};
use model::ids::Micros;
use model::life::Life;
use objects::formats::DeletionMark;
use objects::ownership::{self, Holder};
use objects::store::{ArchiveError, ArchiveResult, Layout, Listed, Store};

use super::Repacked;
use super::reader::{Reader, life};
use crate::any_store::with_objects;

/// Sessions that are converted together. Each holds a few megabytes.
const SESSIONS_AT_ONCE: usize = 32;

pub(super) async fn repack(reader: &Reader, after: Option<&str>) -> ArchiveResult<Repacked> {
    if reader.present_layout().await? == Layout::V1 {
        let text = "the archive is not packed: start its servers with \
             STARCITE_ARCHIVE_LAYOUT=packed first, which works for buckets and directories";
        return Err(ArchiveError::Permanent(text.to_owned()));
    }
    let store = &*reader.store;
    let Listed { rows, damaged, next } = store.sessions(after).await?;
    let conversions = rows.into_iter().map(async |row| {
        let life = life(&row);
        let converted = async {
            if store.is_deleted(&life).await? {
                return store.erase(&life).await.map(|()| None);
            }
            with_objects!(reader.store, it => it.repack(life.session()).await.map(Some), else Ok(None))
        };
        (converted.await, row.0.id)
    });
    let mut conversions = std::pin::pin!(stream::iter(conversions).buffered(SESSIONS_AT_ONCE));
    let mut page = Repacked { faults: damaged, next, ..Repacked::default() };
    while let Some((converted, session)) = conversions.next().await {
        match converted {
            Ok(None) => {}
            Ok(Some(events)) => {
                (page.sessions, page.events) = (page.sessions + 1, page.events + events)
            }
            Err(ArchiveError::BadData(why)) => {
                page.faults.push(format!("session {session}: {why}"))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(page)
}

pub(super) async fn finish_repacking(reader: &Reader) -> ArchiveResult<bool> {
    discover_conditions(reader).await?;
    with_objects!(reader.store, it => it.finish_repacking().await, else Ok(false))
}

pub(super) async fn give_to(
    reader: &Reader,
    cluster: u64,
    holder: Option<Holder>,
) -> ArchiveResult<()> {
    discover_conditions(reader).await?;
    for failed in 1..=8 {
        if ownership::give_to(&*reader.store, cluster, holder).await? {
            return Ok(());
        }
        crate::retry::pause(failed).await;
    }
    Err(ArchiveError::Transient("other writers keep changing the archive's owner".to_owned()))
}

pub(super) async fn dismiss_refused(reader: &Reader, life: &Life) -> ArchiveResult<()> {
    discover_conditions(reader).await?;
    ownership::amend(&*reader.store, |note| note.set_refused(life, false)).await
}

/// Precedes each change that replaces an object conditionally.
async fn discover_conditions(reader: &Reader) -> ArchiveResult<()> {
    with_objects!(reader.store, it => it.discover_conditions().await, else Ok(()))
}

pub(super) async fn erase(reader: &Reader, mark: &DeletionMark) -> ArchiveResult<()> {
    reader.store.mark_deleted(mark).await?;
    reader.store.erase(&mark.life).await
}

/// Makes these marks erasable, and erases what is left of all lives with such marks.
pub(super) async fn finish_deletions(
    reader: &Reader,
    marks: Vec<DeletionMark>,
) -> ArchiveResult<()> {
    for mark in marks {
        reader.store.mark_deleted(&DeletionMark { is_erasable: true, ..mark }).await?;
    }
    // Servers drop the outdated marks.
    let mut after = reader.store.sweep(Micros(0), None).await?;
    while after.is_some() {
        after = reader.store.sweep(Micros(0), after.as_deref()).await?;
    }
    Ok(())
}
