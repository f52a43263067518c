//! Replaces redacted events in the layout `v1`. An object keeps its name.

use model::ending::NumberedLife;
use model::ids::Seq;

use super::checksums;
use super::sessions::{TRIES, always_conflicts};
use super::{listing, sessions, tenant_layout};
use crate::bucket::{Bucket, Only, Put, put_if, redaction_objects};
use crate::error::{ArchiveError, ArchiveResult, Malformed};
use crate::formats::chunk::Checksum;
use crate::formats::{ContextDocument, Line, RecordDocument, Redactions, chunk, keys};

/// The objects of an incarnation in one folder.
struct Source<'a> {
    incarnation: &'a NumberedLife,
    folder: String,
    /// The object that says which incarnation the folder holds.
    holder: String,
    has_checksums: bool,
}

/// Replaces the objects that `wanted` touches, and the state from before it.
pub(super) async fn replace(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
    wanted: &Redactions,
) -> ArchiveResult<()> {
    // Without conditional writes, a replacement with fewer tombstones could overwrite another one.
    let redactions = redaction_objects::of_incarnation(bucket, incarnation).await?;
    let session = incarnation.session();
    let (folder, holder) = (keys::folder(session), keys::session(session));
    let own = Source { incarnation, folder, holder, has_checksums: true };
    let of_tenant = tenant_layout::find(bucket, session).await?.map(|names| Source {
        incarnation,
        folder: names.folder,
        holder: names.session,
        has_checksums: false,
    });
    let mut damage = None;
    for source in of_tenant.iter().chain([&own]) {
        let starts = listing::starts(bucket, &source.folder).await?;
        for start in starts.into_iter().filter(|it| wanted.touch(*it, keys::object_end(*it))) {
            match source.replace_object(bucket, start, &redactions).await {
                Ok(()) => {}
                // The text must leave the other objects all the same.
                Err(error @ ArchiveError::BadData(_)) => damage = Some(error),
                Err(error) => return Err(error),
            }
        }
    }
    let context = |body: &[u8]| {
        let mut context = ContextDocument::parse(body)?;
        Ok((context.is_of(&incarnation.life) && context.mask(&redactions)).then(|| context.json()))
    };
    change(bucket, &keys::context(session), context).await?;
    change_record(bucket, incarnation, |record| record.mask(&redactions)).await?;
    damage.map_or(Ok(()), Err)
}

impl Source<'_> {
    async fn replace_object(
        &self,
        bucket: &impl Bucket,
        start: Seq,
        redactions: &Redactions,
    ) -> ArchiveResult<()> {
        let key = keys::object(&self.folder, start);
        for _ in 0..TRIES {
            let checksum = self.checksum(bucket, start).await?;
            let Some(object) = bucket.get(&key).await? else { return Ok(()) };
            // If the incarnation still holds the folder after the read, the object is its own.
            let holder = sessions::document(bucket, &self.holder).await?;
            if !holder.is_some_and(|holder| holder.is_of(self.incarnation)) {
                return Ok(());
            }
            let original = chunk::parse(&key, &object.body)?;
            let mut lines = original.clone();
            if redactions.mask(&mut lines) {
                let (body, only) = (chunk::body(&lines).into(), Only::IfUnchanged(object.tag));
                if !matches!(put_if(bucket, &key, body, &only).await?, Put::Done(_)) {
                    continue;
                }
            }
            return match checksum {
                Some(checksum) => self.renew_checksum(bucket, checksum, &original, &lines).await,
                None => Ok(()),
            };
        }
        Err(always_conflicts(&key))
    }

    async fn checksum(&self, bucket: &impl Bucket, start: Seq) -> ArchiveResult<Option<Checksum>> {
        if !self.has_checksums {
            return Ok(None);
        }
        let found = checksums::find(bucket, self.incarnation.session(), start).await?;
        let incarnation = (&self.incarnation.life, self.incarnation.generation);
        Ok(found
            .filter(|(writer, _)| (&writer.life, writer.generation) == incarnation)
            .map(|it| it.1))
    }

    /// The old checksum would confirm a guess of the text.
    async fn renew_checksum(
        &self,
        bucket: &impl Bucket,
        old: Checksum,
        original: &[Line],
        lines: &[Line],
    ) -> ArchiveResult<()> {
        let (new, start) = (old.after_redaction(original, lines), Seq(old.start));
        if new != old
            && checksums::of_complete(bucket, self.incarnation.session(), start).await?.is_some()
        {
            checksums::write(bucket, self.incarnation, new).await?;
        }
        // The record has a checksum of the object from before the object was complete.
        let renew = |record: &mut RecordDocument| {
            let open = record.open.filter(|open| open.start == old.start);
            let renewed = open.map(|open| open.after_redaction(original, lines));
            record.open = renewed.or(record.open);
            renewed != open
        };
        change_record(bucket, self.incarnation, renew).await
    }
}

/// Changes the record of an incarnation. `work` returns whether it has changed anything.
async fn change_record(
    bucket: &impl Bucket,
    incarnation: &NumberedLife,
    work: impl Fn(&mut RecordDocument) -> bool,
) -> ArchiveResult<()> {
    let changed = |body: &[u8]| {
        let mut record = RecordDocument::parse(body)?;
        Ok((record.is_of(incarnation) && work(&mut record)).then(|| record.json()))
    };
    change(bucket, &keys::record(incarnation.session()), changed).await
}

/// Replaces a document, if `changed` returns another text for it.
async fn change(
    bucket: &impl Bucket,
    key: &str,
    changed: impl Fn(&[u8]) -> Result<Option<String>, Malformed>,
) -> ArchiveResult<()> {
    for _ in 0..TRIES {
        let Some(object) = bucket.get(key).await? else { return Ok(()) };
        let text = changed(&object.body).map_err(|why| ArchiveError::damaged(key, &why))?;
        let Some(text) = text else { return Ok(()) };
        if let Put::Done(_) =
            put_if(bucket, key, text.into(), &Only::IfUnchanged(object.tag)).await?
        {
            return Ok(());
        }
    }
    Err(always_conflicts(key))
}
