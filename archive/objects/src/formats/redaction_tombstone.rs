//! The tombstones of redacted events, and what they change in events and states. A tombstone
//! outlasts every copy of the text, so that no restore and no late writer brings the text back.

use std::collections::{BTreeMap, VecDeque};
use std::time::Duration;

use model::ending::NumberedLife;
use model::history::WindowEntry;
use model::ids::{Micros, Seq};
use model::life::Life;
use model::redaction::Redaction;
use serde::{Deserialize, Serialize};

use crate::error::Malformed;
use crate::formats::event::{Line, Members};
use crate::formats::sealed::{IncarnationMembers, seal, unseal};

/// For how long a node remembers a redaction. A round of the archiver takes minutes at most.
const MEMORY: Duration = Duration::from_secs(60 * 60);

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct RedactionTombstone {
    /// An archive does not store its `number`.
    pub incarnation: NumberedLife,
    pub redaction: Redaction,
}

#[derive(Serialize, Deserialize)]
struct Document {
    #[serde(flatten)]
    incarnation: IncarnationMembers,
    from: u64,
    to: u64,
    redacted_at: String,
}

/// Redactions of one incarnation.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub struct Redactions(pub Vec<Redaction>);

/// The redactions that a node has erased lately. Rounds of its archiver that began earlier may
/// still bring the text, and so may reads from the archive.
#[derive(Debug, Default)]
pub struct RecentRedactions {
    /// With the time of the newest one.
    incarnations: BTreeMap<NumberedLife, (Duration, Redactions)>,
    /// The oldest first.
    order: VecDeque<(Duration, NumberedLife)>,
}

impl RedactionTombstone {
    pub fn json(&self) -> String {
        let Redaction { from, to, at } = self.redaction;
        let incarnation = IncarnationMembers::of(&self.incarnation);
        seal(&Document { incarnation, from: from.0, to: to.0, redacted_at: at.to_string() })
    }

    /// # Errors
    /// If the document is damaged.
    pub fn parse(json: &[u8]) -> Result<RedactionTombstone, Malformed> {
        let Document { incarnation, from, to, redacted_at } = unseal(json)?;
        let redaction = Redaction { from: Seq(from), to: Seq(to), at: redacted_at.parse()? };
        Ok(RedactionTombstone { incarnation: incarnation.incarnation()?, redaction })
    }
}

impl Redactions {
    /// The redactions of each session. A deleted session that returns has another generation, and
    /// keeps its redactions.
    pub fn by_incarnation(
        tombstones: impl IntoIterator<Item = RedactionTombstone>,
    ) -> BTreeMap<Life, Redactions> {
        let mut incarnations: BTreeMap<Life, Redactions> = BTreeMap::new();
        for RedactionTombstone { incarnation, redaction } in tombstones {
            incarnations.entry(incarnation.life).or_default().0.push(redaction);
        }
        incarnations
    }

    pub fn is_empty(&self) -> bool {
        self.0.is_empty()
    }

    /// Replaces the redacted events among ordered lines. Returns whether a line has changed.
    ///
    /// An event that is younger than a redaction stays: a cluster that was restored from a backup
    /// gives the same seqs to new events.
    pub fn mask(&self, lines: &mut [Line]) -> bool {
        let mut has_changed = false;
        for Redaction { from, to, at } in &self.0 {
            let first = lines.partition_point(|line| line.seq < *from);
            for line in lines[first..].iter_mut().take_while(|line| line.seq <= *to) {
                let time = || Members::read(&line.json).and_then(|event| event.at());
                if !line.is_redacted() && !time().is_ok_and(|time| *at < time) {
                    (*line, has_changed) = (line.redacted(), true);
                }
            }
        }
        has_changed
    }

    /// The same for the text of one event. `None` if it stays.
    pub fn masked(&self, seq: Seq, json: &str) -> Option<String> {
        let mut line = [Line { seq, json: self.touch(seq, seq).then(|| json.to_owned())?.into() }];
        self.mask(&mut line).then(|| String::from_utf8_lossy(&line[0].json).into_owned())
    }

    /// Whether a redaction covers a part of these seqs.
    pub fn touch(&self, first: Seq, last: Seq) -> bool {
        self.0.iter().any(|it| it.from <= last && first <= it.to)
    }

    /// The redactions that a session's state lacks, given its last event and its last change. Its
    /// record has fingerprints of the redacted events, which would confirm a guess of their text.
    pub fn after_state(&self, last_seq: Seq, updated_at: Micros) -> Redactions {
        let is_later = |it: &&Redaction| it.from <= last_seq && updated_at < it.at;
        Redactions(self.0.iter().filter(is_later).copied().collect())
    }

    /// The time of the newest one.
    pub fn newest_at(&self) -> Option<Micros> {
        self.0.iter().map(|it| it.at).max()
    }

    /// Removes redacted messages, and their replacements, from the window of a context.
    pub fn mask_window(&self, window: &mut Vec<WindowEntry>) {
        window.retain(|entry| {
            let seq = entry.replaced.as_ref().map_or(Some(entry.seq), |replaced| replaced.seq);
            !seq.is_some_and(|seq| self.touch(Seq(seq), Seq(seq)))
        });
    }
}

impl RecentRedactions {
    /// `now` is the time since a fixed moment.
    pub fn add(&mut self, incarnation: &NumberedLife, redaction: Redaction, now: Duration) {
        while let Some((at, old)) = self.order.pop_front_if(|(at, _)| *at + MEMORY <= now) {
            if self.incarnations.get(&old).is_some_and(|(newest, _)| *newest == at) {
                self.incarnations.remove(&old);
            }
        }
        let (newest, known) = self.incarnations.entry(incarnation.clone()).or_default();
        if !known.0.contains(&redaction) {
            known.0.push(redaction);
            *newest = now;
            self.order.push_back((now, incarnation.clone()));
        }
    }

    pub fn of(&self, incarnation: &NumberedLife) -> Redactions {
        self.incarnations.get(incarnation).map(|(_, known)| known.clone()).unwrap_or_default()
    }
}
