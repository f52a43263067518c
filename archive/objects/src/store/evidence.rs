//! What an archive shows a node that compares itself with it.

use model::api::SessionRow;
use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::Seq;
use model::redaction::Ranges;
use serde::{Deserialize, Serialize};

use crate::error::ArchiveResult;
use crate::formats::OwnerNote;
use crate::formats::digest::hex;
use crate::formats::sealed::{seal, unseal};
use crate::store::Browse;

/// A number that one node raises after it has changed the archive. The other fields let any node
/// write a lost identity again.
#[derive(Debug, Clone, Serialize, Deserialize)]
pub struct Counter {
    pub count: u64,
    #[serde(with = "hex")]
    pub archive: u64,
    pub owner: Option<OwnerNote>,
    /// In wall-clock microseconds.
    pub written_at: u64,
}

/// The result of reading a counter.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Counted {
    /// 0 if the counter is missing or damaged.
    pub count: u64,
    /// Changes when the store restarts or fails over; 0 if the store does not tell.
    pub store_run: u64,
}

/// What is left in a place that has no identity.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Remains {
    NoSession,
    Sessions,
    /// Sessions, and a counter that remembers the identity.
    Counter,
}

/// What an archive holds of one incarnation, outside packs.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Holding {
    pub events: Ranges,
    /// One for each of its objects in the layout `packed`, in the order of their last events.
    pub links: Vec<Link>,
    /// Its newest state. The `last_seq` is that of the record.
    pub row: Option<SessionRow>,
    pub record: Option<Box<[u8]>>,
}

/// An object's place in a history.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Link {
    /// The digest of the history that it continues; 0 if it is the first object.
    pub base: u64,
    pub end: Point,
}

impl Counter {
    pub fn json(&self) -> String {
        seal(self)
    }

    /// `None` if the document is damaged.
    pub fn parse(json: &[u8]) -> Option<Counter> {
        unseal(json).ok()
    }

    /// See [`Counted::count`].
    pub fn count_in(json: Option<&[u8]>) -> u64 {
        json.and_then(Counter::parse).map_or(0, |counter| counter.count)
    }
}

impl Holding {
    /// The state of an incarnation that is stored under its id, without its events.
    pub async fn of_documents(
        store: &impl Browse,
        incarnation: &NumberedLife,
    ) -> ArchiveResult<Holding> {
        let Some(document) =
            store.session(incarnation.session()).await?.filter(|it| it.is_of(incarnation))
        else {
            return Ok(Holding::default());
        };
        let record = store.record(incarnation.session()).await?.filter(|it| it.is_of(incarnation));
        let row = document.row(record.as_ref().map_or(Seq(0), |it| it.last_seq));
        let (row, record) = (Some(row?), record.map(|it| it.record));
        Ok(Holding { row, record, ..Holding::default() })
    }
}
