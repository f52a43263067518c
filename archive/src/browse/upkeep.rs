//! The changes that commands make to an archive without a server.

use futures_util::stream::{self, StreamExt};
use model::ids::Micros;
use model::life::Life;
use objects::formats::DeletionTombstone;
use objects::ownership::{self, Holder};
use objects::store::{
    Administer, ArchiveError, ArchiveResult, Browse, Listed, Repacking, Store, WriteOutcome,
};

use super::Repacked;
use super::reader::{Reader, incarnation};

/// Sessions that are converted together. Each holds a few megabytes.
const SESSIONS_AT_ONCE: usize = 32;

pub(super) async fn repack(reader: &Reader, after: Option<&str>) -> ArchiveResult<Repacked> {
    let (_, capabilities) = reader.describe().await?;
    if !capabilities.takes_parts() {
        let text = "the archive is not packed: start its servers with \
             STARCITE_ARCHIVE_LAYOUT=packed first, which works for buckets and directories";
        return Err(ArchiveError::Permanent(text.to_owned()));
    }
    let store = &*reader.store;
    let Listed { rows, damaged, next } = store.sessions(after).await?;
    let conversions = rows.into_iter().map(async |row| {
        let incarnation = incarnation(&row);
        let converted = async {
            if store.is_deleted(&incarnation).await? {
                return store.erase(&incarnation).await.map(|()| None);
            }
            store.repack(incarnation.session()).await.map(Some)
        };
        (converted.await, row.0.id)
    });
    let mut conversions = std::pin::pin!(stream::iter(conversions).buffered(SESSIONS_AT_ONCE));
    let mut page = Repacked { faults: damaged, next, ..Repacked::default() };
    while let Some((converted, session)) = conversions.next().await {
        match converted {
            Ok(None) => {}
            Ok(Some(events)) => {
                page.sessions += 1;
                page.events += events;
            }
            Err(ArchiveError::BadData(why)) => {
                page.faults.push(format!("session {session}: {why}"))
            }
            Err(error) => return Err(error),
        }
    }
    Ok(page)
}

pub(super) async fn finish_repacking(reader: &Reader) -> ArchiveResult<Repacking> {
    reader.store.discover_conditions().await?;
    reader.store.finish_repacking().await
}

pub(super) async fn give_to(reader: &Reader, cluster: u64, holder: Holder) -> ArchiveResult<()> {
    reader.store.discover_conditions().await?;
    for failed in 1..=8 {
        if ownership::give_to(&*reader.store, cluster, holder).await? == WriteOutcome::Written {
            return Ok(());
        }
        crate::retry::pause(failed).await;
    }
    Err(ArchiveError::Transient("other writers keep changing the archive's owner".to_owned()))
}

pub(super) async fn dismiss_refused(reader: &Reader, incarnation: &Life) -> ArchiveResult<()> {
    reader.store.discover_conditions().await?;
    ownership::amend(&*reader.store, |note| note.set_refused(incarnation, false)).await
}

pub(super) async fn erase(reader: &Reader, tombstone: &DeletionTombstone) -> ArchiveResult<()> {
    reader.store.write_deletion(tombstone).await?;
    reader.store.erase(&tombstone.incarnation).await
}

/// Makes these tombstones erasable, and erases what is left of all incarnations with such
/// tombstones.
pub(super) async fn finish_deletions(
    reader: &Reader,
    tombstones: Vec<DeletionTombstone>,
) -> ArchiveResult<()> {
    for tombstone in tombstones {
        reader.store.write_deletion(&DeletionTombstone { is_erasable: true, ..tombstone }).await?;
    }
    // Servers drop the outdated tombstones.
    let mut after = reader.store.sweep(Micros(0), None).await?;
    while after.is_some() {
        after = reader.store.sweep(Micros(0), after.as_deref()).await?;
    }
    Ok(())
}
