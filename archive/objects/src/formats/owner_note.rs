//! What an archive stores about its owner.

use std::time::Duration;

use model::ids::{Micros, SessionId};
use model::life::Life;
use serde::{Deserialize, Serialize};

use crate::error::Malformed;
use crate::formats::digest::hex;

/// The longest time between two checks of a node.
pub const CHECK_MAX: Duration = Duration::from_secs(10);
/// Seats of removed nodes stay until the note has this many. A running node takes its seat again.
const SEATS_MAX: usize = 256;
/// Each node reads the note at each check, so it must stay small.
const REFUSED_MAX: usize = 32;

/// The notes of 0.3.0 lack the fields after `claim`.
#[derive(Debug, Clone, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct OwnerNote {
    #[serde(with = "hex")]
    pub cluster: u64,
    /// Milliseconds between two checks of the owner's nodes.
    pub check_ms: u64,
    /// A random number while a claim is open, otherwise 0.
    #[serde(default, with = "hex", skip_serializing_if = "hex::is_zero")]
    pub claim: u64,
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub seats: Vec<Seat>,
    /// Whether the archive may hold sessions of a former owner that this one has not restored.
    #[serde(default, skip_serializing_if = "std::ops::Not::not")]
    pub inherited: bool,
    /// Id and `created_at` of the last sessions that the layout `v1` or PostgreSQL could not store,
    /// because another session has the id.
    #[serde(default, skip_serializing_if = "Vec::is_empty")]
    pub refused: Vec<(String, u64)>,
}

/// A node, and the data directory that it runs on.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, Serialize, Deserialize)]
pub struct Holder {
    /// The tag of the node's name.
    pub node: u32,
    /// Differs between any two directories on which servers can run at the same time.
    #[serde(with = "hex")]
    pub directory: u64,
}

/// Says which of the copies of a node's directory acts for the owner.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub struct Seat {
    pub holder: Holder,
    /// The directory that had the seat before. It is an original, not a copy.
    #[serde(default, with = "hex", skip_serializing_if = "hex::is_zero")]
    pub former: u64,
    /// A random number while another directory claims the seat, otherwise 0.
    #[serde(default, with = "hex", skip_serializing_if = "hex::is_zero")]
    pub claim: u64,
    /// The last claim that the holder has rejected. A missing claim proves nothing, because the
    /// write of another node may have replaced it.
    #[serde(default, with = "hex", skip_serializing_if = "hex::is_zero")]
    pub rejected: u64,
}

impl OwnerNote {
    pub fn json(&self) -> String {
        serde_json::to_string(self).expect("text and numbers can be written")
    }

    /// # Errors
    /// If the document is malformed.
    pub fn parse(json: &[u8]) -> Result<OwnerNote, Malformed> {
        serde_json::from_slice(json).map_err(Malformed::of)
    }

    pub fn seat(&self, node: u32) -> Option<Seat> {
        self.seats.iter().find(|seat| seat.holder.node == node).copied()
    }

    pub fn refused_incarnations(&self) -> impl Iterator<Item = Life> {
        self.refused.iter().filter_map(|(id, at)| {
            Some(Life { session: SessionId::new(id.as_str())?, created_at: Micros(*at) })
        })
    }

    pub fn set_refused(&mut self, incarnation: &Life, is_refused: bool) {
        let entry = (incarnation.session.as_str().to_owned(), incarnation.created_at.0);
        if !is_refused {
            self.refused.retain(|known| *known != entry);
        } else if !self.refused.contains(&entry) {
            self.refused.insert(0, entry);
            self.refused.truncate(REFUSED_MAX);
        }
    }

    pub(crate) fn set_seat(&mut self, seat: Seat) {
        match self.seats.iter_mut().find(|known| known.holder.node == seat.holder.node) {
            Some(known) => *known = seat,
            None => self.seats.insert(0, seat),
        }
        self.seats.truncate(SEATS_MAX);
    }

    /// The note after a takeover.
    pub(crate) fn given_to(mut self, cluster: u64, holder: Holder) -> OwnerNote {
        if self.cluster != cluster {
            self.cluster = cluster;
            self.claim = 0;
            self.inherited = true;
            self.seats.clear();
        }
        let former = self.seat(holder.node).map_or(0, |seat| seat.holder.directory);
        if former != holder.directory {
            self.set_seat(Seat { holder, former, claim: 0, rejected: 0 });
        }
        self
    }

    /// How long a running owner may take to reject a claim.
    pub(crate) fn patience(&self) -> Duration {
        2 * Duration::from_millis(self.check_ms).min(CHECK_MAX) + Duration::from_secs(1)
    }
}
