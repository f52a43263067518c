//! A session that a source could not supply whole. `restore` checks at its end whether another one
//! has.

use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use net::FoundSession;
use serde::{Deserialize, Serialize};

#[derive(Debug, Clone, PartialEq, Eq, PartialOrd, Ord, Serialize, Deserialize)]
pub(crate) struct Shortfall {
    pub(crate) id: String,
    pub(crate) created_at: Micros,
    /// The session is whole with this event. `None` if no number of events proves that.
    pub(crate) last_seq: Option<Seq>,
    /// The time of that event, if it is known. The end of a lost run may take its seq.
    pub(crate) last_at: Option<Micros>,
    pub(crate) why: String,
}

impl Shortfall {
    pub(crate) fn new(
        id: &SessionId,
        created_at: Micros,
        last_seq: Option<Seq>,
        why: &str,
    ) -> Self {
        Shortfall {
            id: id.as_str().to_owned(),
            created_at,
            last_seq,
            last_at: None,
            why: why.to_owned(),
        }
    }

    /// Whether the server has the life, with all events that are known to belong to it.
    pub(crate) fn is_covered_by(&self, found: &FoundSession) -> bool {
        found.created_at == self.created_at.0
            && !found.is_importing
            && self.last_seq.is_none_or(|last| found.last_seq >= last.0)
            && found.last_event_at.map(Micros) >= self.last_at
    }

    pub(crate) fn life(&self) -> Option<Life> {
        Some(Life { session: SessionId::new(self.id.as_str())?, created_at: self.created_at })
    }
}
