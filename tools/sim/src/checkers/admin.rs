//! Checks changes of sessions other than appends. It records what librarians requested and what
//! clients were shown, and whether both can be true together. A patch writes its own number into
//! the title and the metadata, so that each version of a session shows which patch made it.

use std::collections::BTreeMap;

use histories::verdict::{Findings, Kind};
use model::api::SessionRow;

use crate::base::queue::Time;

/// Each patch either sets this key of the metadata or removes it.
const REMOVED_KEY: &str = "of";

/// The outcome of a request to change a session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Change {
    /// It was carried out, and made this version.
    Done { version: u64 },
    /// It was surely not carried out.
    Refused,
    /// It may have been carried out, or may be later.
    Unknown,
}

/// A request to change title and metadata.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Patched {
    pub(crate) start: Time,
    /// Time of the answer, or when the client gave up.
    pub(crate) end: Time,
    /// The version that the request required.
    pub(crate) expected: Option<u64>,
    pub(crate) change: Change,
}

/// A session as a client was shown it.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Shown {
    pub(crate) start: Time,
    pub(crate) end: Time,
    pub(crate) version: u64,
    /// The patch that wrote its title and metadata; `None` if there was none, or they disagree.
    pub(crate) by: Option<u64>,
    /// Whether the answer may be outdated, as in a list.
    pub(crate) may_be_old: bool,
}

/// The history of one session apart from its events.
#[derive(Debug, Clone, Default, PartialEq, Eq)]
pub(crate) struct Admin {
    /// The requests to change it. The index of each is the number in its title.
    pub(crate) patches: Vec<Patched>,
    /// The answers that showed it.
    pub(crate) shown: Vec<Shown>,
    /// The last confirmed state of the `archived` flag.
    pub(crate) archived: Option<bool>,
    /// Whether a request to change the flag may still take effect.
    pub(crate) unsure: bool,
}

/// The title that a patch writes.
pub(crate) fn title(patch: u64) -> String {
    format!("t{patch}")
}

/// The metadata that a patch writes, and the whole metadata afterwards.
pub(crate) fn metadata(patch: u64) -> String {
    match removed_key(patch) {
        Some(_) => format!(r#"{{"by":"{patch}"}}"#),
        None => format!(r#"{{"by":"{patch}","{REMOVED_KEY}":null}}"#),
    }
}

/// The key that a patch removes from the metadata, if any.
pub(crate) fn removed_key(patch: u64) -> Option<&'static str> {
    (patch % 3 == 2).then_some(REMOVED_KEY)
}

impl Admin {
    /// Records that a client was shown the session.
    pub(crate) fn show(&mut self, row: &SessionRow, (start, end): (Time, Time), may_be_old: bool) {
        let named = row.title.as_deref().and_then(|title| title.strip_prefix('t')?.parse().ok());
        let by = named.filter(|patch| *row.metadata == metadata(*patch));
        self.shown.push(Shown { start, end, version: row.version, by, may_be_old });
    }

    /// Whether an answer to the client that sets the `archived` flag agrees with what that client
    /// knows.
    pub(crate) fn agrees(&self, row: &SessionRow) -> bool {
        self.unsure || self.archived.is_none_or(|archived| archived == row.hidden)
    }

    /// Checks whether all records can be true, if the session has this version at the end.
    pub(crate) fn check(&self, last: Option<u64>) -> Findings {
        let mut findings = Findings::default();
        self.check_patches(&mut findings);
        self.check_order(&mut findings);
        if let Some(last) = last {
            let count = |wanted: fn(&Change) -> bool| {
                self.patches.iter().filter(|patch| wanted(&patch.change)).count() as u64
            };
            let done = count(|change| matches!(change, Change::Done { .. }));
            let unknown = count(|change| *change == Change::Unknown);
            if !(1 + done..=1 + done + unknown).contains(&last) {
                let text = format!("version {last} by {done} patches and {unknown} unknown ones");
                findings.add(Kind::VersionWrong, text);
            }
        }
        findings
    }

    /// Each version must be made by one patch, and show it.
    fn check_patches(&self, findings: &mut Findings) {
        let mut makers: BTreeMap<u64, Option<u64>> = BTreeMap::from([(1, None)]);
        for (place, patch) in self.patches.iter().enumerate() {
            let Change::Done { version } = patch.change else { continue };
            let maker = Some(place as u64);
            if *makers.entry(version).or_insert(maker) != maker {
                findings.add(Kind::VersionWrong, format!("two patches made version {version}"));
            }
            if patch.expected.is_some_and(|expected| expected + 1 != version) {
                let text = format!("{:?} was required, {version} was made", patch.expected);
                findings.add(Kind::VersionWrong, text);
            }
        }
        for shown in &self.shown {
            let maker = *makers.entry(shown.version).or_insert(shown.by);
            if maker != shown.by {
                let text = format!("version {} of {maker:?} shows {:?}", shown.version, shown.by);
                findings.add(Kind::RowDiffers, text);
            }
        }
    }

    /// An answer must not be older than what was known before its request.
    fn check_order(&self, findings: &mut Findings) {
        let mut ends: Vec<(Time, u64)> =
            self.shown.iter().map(|shown| (shown.end, shown.version)).collect();
        let fresh = self.shown.iter().filter(|shown| !shown.may_be_old);
        let mut starts: Vec<(Time, u64)> =
            fresh.map(|shown| (shown.start, shown.version)).collect();
        for patch in &self.patches {
            if let Change::Done { version } = patch.change {
                ends.push((patch.end, version));
                // A patch makes a version newer than what was known before it, so the version
                // before may be as new.
                starts.push((patch.start, version - 1));
            }
        }
        ends.sort_unstable();
        starts.sort_unstable();
        let mut known = 0;
        let mut before = ends.into_iter().peekable();
        for (start, version) in starts {
            while let Some((_, ended)) = before.next_if(|(end, _)| *end < start) {
                known = known.max(ended);
            }
            if version < known {
                let text = format!("version {version} behind version {known}");
                findings.add(Kind::VersionWrong, text);
            }
        }
    }
}
