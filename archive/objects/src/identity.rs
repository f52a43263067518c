//! The identity of the archive in a bucket: its id, its layout and its owner.
//! `conditions` probes the store, and `counters` remember the identity.
//!
//! Several nodes may start at once on an empty store that ignores conditional writes. A delayed
//! write can then replace the id after others have used it, and deletions wait for the old id.

pub(crate) mod conditions;
pub(crate) mod counters;

use model::config::ArchiveLayout;
use model::ids::ArchiveId;
use serde::{Deserialize, Serialize};

use crate::bucket::{Bucket, Only, delete_all, list_all, put_if};
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{OwnerNote, keys};
use crate::locked::Locked;
use crate::store::evidence::Remains;
use crate::store::{Identity, Layout};

/// The result of a node's last [`find`]. A command has none.
#[derive(Debug, Default)]
pub(crate) struct KnownIdentity(Locked<Option<Identity>>);

/// The content of `archive.json`.
#[derive(Debug, Clone)]
pub(crate) struct Label {
    pub(crate) id: ArchiveId,
    pub(crate) layout: Layout,
    /// `None` in the layout `v1`, which has the owner in another object.
    pub(crate) owner: Option<OwnerNote>,
}

/// A packed archive has its id under another name, so that releases without that layout refuse the
/// archive and do not restore only a part of it.
#[derive(Default, Serialize, Deserialize)]
#[serde(default)]
struct Document {
    format: u64,
    #[serde(skip_serializing_if = "Option::is_none")]
    id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    archive_id: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    layout: Option<String>,
    #[serde(skip_serializing_if = "Option::is_none")]
    owner: Option<OwnerNote>,
}

impl KnownIdentity {
    pub(crate) fn get(&self) -> Option<Identity> {
        self.0.get()
    }

    /// No thread sees another identity before `on_change` has returned.
    pub(crate) fn set(&self, identity: Identity, on_change: impl FnOnce()) {
        let mut known = self.0.lock();
        if known.replace(identity) != Some(identity) {
            on_change();
        }
    }

    /// True until a probe has shown otherwise.
    pub(crate) fn has_conditional_writes(&self) -> bool {
        self.get().is_none_or(|identity| identity.capabilities.has_conditional_writes)
    }
}

impl Label {
    fn json(&self) -> String {
        let id = Some(self.id.to_string());
        let document = match self.layout {
            Layout::V1 => Document { format: 1, id, ..Document::default() },
            Layout::Mixed | Layout::Packed => {
                let layout = Some(self.layout.name().to_owned());
                Document { format: 2, id: None, archive_id: id, layout, owner: self.owner.clone() }
            }
        };
        serde_json::to_string(&document).expect("text and numbers can be written")
    }

    fn parse(json: &[u8]) -> Result<Label, &'static str> {
        let document: Document = serde_json::from_slice(json).map_err(|_| "holds no id")?;
        let mut layouts = [Layout::Mixed, Layout::Packed].into_iter();
        let layout = match &document.layout {
            Some(name) => layouts.find(|layout| layout.name() == name),
            None => Some(Layout::V1),
        };
        let id = document.id.or(document.archive_id);
        let id = id.and_then(|id| u64::from_str_radix(&id, 16).ok()).filter(|id| *id != 0);
        Ok(Label {
            id: ArchiveId(id.ok_or("holds no id")?),
            layout: layout.ok_or("names a layout that this release does not know")?,
            owner: document.owner,
        })
    }
}

/// Reads the archive's identity, and creates an id for a new archive.
pub(crate) async fn find(
    bucket: &impl Bucket,
    known: Option<Identity>,
    new_layout: ArchiveLayout,
) -> ArchiveResult<Identity> {
    let (label, has_conditional_writes) = match (known, label(bucket).await?) {
        (Some(known), Some(label)) if known.id == label.id => {
            (label, known.capabilities.has_conditional_writes)
        }
        (Some(_), None) => return Err(vanished()),
        (_, Some(label)) => (label, conditions::discover(bucket).await?.is_complete()),
        (None, None) => {
            let support = conditions::discover(bucket).await?;
            (create(bucket, None, new_layout).await?, support.is_complete())
        }
    };
    let Label { id, layout, .. } = label;
    Ok(Identity { id, layout, capabilities: layout.capabilities(has_conditional_writes) })
}

/// The layout that the archive names now, or would get. This function writes nothing.
pub(crate) async fn layout(
    bucket: &impl Bucket,
    new_layout: ArchiveLayout,
) -> ArchiveResult<Layout> {
    if let Some(label) = label(bucket).await? {
        return Ok(label.layout);
    }
    match layout_of_objects(bucket).await? {
        Some(layout) => Ok(layout),
        None => first_layout(bucket, new_layout).await,
    }
}

/// The id, if the archive has one.
pub(crate) async fn read(bucket: &impl Bucket) -> ArchiveResult<Option<ArchiveId>> {
    Ok(label(bucket).await?.map(|label| label.id))
}

async fn label(bucket: &impl Bucket) -> ArchiveResult<Option<Label>> {
    bucket.get(keys::ARCHIVE).await?.map(|object| parse(&object.body)).transpose()
}

fn parse(json: &[u8]) -> ArchiveResult<Label> {
    Label::parse(json)
        .map_err(|why| ArchiveError::Permanent(format!("object {} {why}", keys::ARCHIVE)))
}

/// The layout that the sessions in a bucket have; `None` if it has none.
async fn layout_of_objects(bucket: &impl Bucket) -> ArchiveResult<Option<Layout>> {
    let has = async |prefix| bucket.list(prefix, None).await.map(|page| !page.keys.is_empty());
    Ok(match (has(keys::SESSIONS).await?, has(keys::PACKS).await? || has(keys::PACKED).await?) {
        (false, false) => None,
        (true, false) => Some(Layout::V1),
        (true, true) => Some(Layout::Mixed),
        (false, true) => Some(Layout::Packed),
    })
}

/// The layout for a bucket without a label and without sessions. A predecessor may have left events
/// whose sessions it never stored.
async fn first_layout(bucket: &impl Bucket, wanted: ArchiveLayout) -> ArchiveResult<Layout> {
    let is_packed =
        wanted == ArchiveLayout::Packed && bucket.list(keys::EVENTS, None).await?.keys.is_empty();
    Ok(if is_packed { Layout::Packed } else { Layout::V1 })
}

pub(crate) async fn remains(bucket: &impl Bucket) -> ArchiveResult<Remains> {
    if layout_of_objects(bucket).await?.is_none() {
        return Ok(Remains::NoSession);
    }
    let counter = counters::newest(bucket, &list_all(bucket, keys::COUNTERS).await?).await?;
    Ok(if counter.is_some() { Remains::Counter } else { Remains::Sessions })
}

/// See [`Store::create_identity`](crate::store::Store::create_identity).
pub(crate) async fn create(
    bucket: &impl Bucket,
    proven: Option<ArchiveId>,
    new_layout: ArchiveLayout,
) -> ArchiveResult<Label> {
    let counters = list_all(bucket, keys::COUNTERS).await?;
    let counter = counters::newest(bucket, &counters).await?;
    let (layout, counter) = match layout_of_objects(bucket).await? {
        Some(layout) => (layout, counter),
        None => (first_layout(bucket, new_layout).await?, None),
    };
    // A store without conditions would let this node overwrite an id that another node has created
    // meanwhile.
    if let Some(label) = label(bucket).await? {
        return Ok(label);
    }
    let (id, owner) = match counter {
        Some(counter) => {
            tracing::warn!("object {} is missing, and is written again", keys::ARCHIVE);
            (counter.archive, counter.owner)
        }
        None => (proven.map_or_else(|| bucket.random().max(1), |id| id.0), None),
    };
    let new = Label { id: ArchiveId(id), layout, owner };
    match put_if(bucket, keys::ARCHIVE, new.json().into(), &Only::IfAbsent).await {
        // Another node is writing it now.
        Ok(_) | Err(ArchiveError::Throttled(_)) => {}
        Err(error) => return Err(error),
    }
    // Another node may have been faster. Without conditional writes the last one wins, and nodes
    // that read an earlier id notice it at their next check.
    let label = label(bucket).await?.ok_or_else(vanished)?;
    // Other objects may have gone with the label. Without its counter, each node compares.
    delete_all(bucket, &counters).await.map(|()| label)
}

/// Changes the label, unless another writer changes it meanwhile: the caller's next check shows
/// that. `changed` returns `None` to leave the label as it is.
pub(crate) async fn change(
    bucket: &impl Bucket,
    changed: impl AsyncFnOnce(Label) -> ArchiveResult<Option<Label>>,
) -> ArchiveResult<()> {
    let object = bucket.get(keys::ARCHIVE).await?.ok_or_else(vanished)?;
    let Some(label) = changed(parse(&object.body)?).await? else { return Ok(()) };
    let only = Only::IfUnchanged(object.tag);
    put_if(bucket, keys::ARCHIVE, label.json().into(), &only).await.map(drop)
}

/// Reads the label each time. Another node may have switched the layout, which leaves an outdated
/// note in the object of `v1`.
pub(crate) async fn owner(
    bucket: &impl Bucket,
    had_label: bool,
) -> ArchiveResult<Option<OwnerNote>> {
    match label(bucket).await? {
        Some(label) if label.layout != Layout::V1 => Ok(label.owner),
        None if had_label => Err(vanished()),
        Some(_) | None => owner_in_v1(bucket).await,
    }
}

pub(crate) async fn owner_in_v1(bucket: &impl Bucket) -> ArchiveResult<Option<OwnerNote>> {
    let Some(object) = bucket.get(keys::OWNER).await? else { return Ok(None) };
    let damaged =
        |why| ArchiveError::Permanent(format!("object {} is damaged: {why}", keys::OWNER));
    OwnerNote::parse(&object.body).map(Some).map_err(damaged)
}

pub(crate) async fn replace_owner(
    bucket: &impl Bucket,
    found: Option<OwnerNote>,
    note: OwnerNote,
) -> ArchiveResult<()> {
    let changed = async |label: Label| {
        if label.layout != Layout::V1 {
            return Ok((label.owner == found).then_some(Label { owner: Some(note), ..label }));
        }
        let object = bucket.get(keys::OWNER).await?;
        if object.as_ref().and_then(|object| OwnerNote::parse(&object.body).ok()) == found {
            let only = object.map_or(Only::IfAbsent, |object| Only::IfUnchanged(object.tag));
            put_if(bucket, keys::OWNER, note.json().into(), &only).await?;
        }
        Ok(None)
    };
    change(bucket, changed).await
}

fn vanished() -> ArchiveError {
    ArchiveError::Vanished(format!("object {}", keys::ARCHIVE))
}
