//! What all runs of a restore have brought back, what they have not, and the runs that they have
//! left open.

use std::collections::{BTreeMap, BTreeSet};

use model::history::CutRun;
use model::ids::{Micros, Seq, SessionId};
use model::run::RunId;
use net::FoundSession;
use serde::{Deserialize, Serialize};

use super::erasures::Erasures;
use super::journal::Journal;
use crate::base::failure::Failure;
use crate::base::output;
use crate::data::import::{CutRuns, Sent, Target};
use crate::data::shortfall::Shortfall;

/// An entry of the journal.
#[derive(Debug, Serialize, Deserialize)]
#[serde(rename_all = "snake_case")]
pub(super) enum Entry {
    Begun {
        source: String,
    },
    /// It follows the other entries about its source.
    Done {
        source: String,
        totals: String,
    },
    /// See [`CutRun`].
    CutRun {
        id: String,
        created_at: Micros,
        run: RunId,
        first: Seq,
        last_seq: Seq,
        worker: Option<Box<str>>,
        on_lost: Option<Box<str>>,
    },
    Shortfall(Shortfall),
    /// A shortfall that no other source has made up for.
    Missing(Shortfall),
    /// The last event of a missing session on the server, before the sources of a round.
    Before {
        round: u64,
        id: String,
        last_seq: Option<u64>,
    },
    /// Those sources have made up for it.
    Supplied(Shortfall),
    /// It ends a round. From here to the next one, a session may grow by the restore's own events.
    Settled(u64),
    /// Damage that may hide any session, event or erasure.
    Damage(String),
}

#[derive(Debug)]
pub(super) struct Account<'a> {
    journal: Journal<'a, Entry>,
    /// The totals of this run's sources.
    own_totals: BTreeMap<String, String>,
    own_faults: Vec<String>,
}

impl<'a> Account<'a> {
    pub(super) fn new(journal: Journal<'a, Entry>) -> Account<'a> {
        Account { journal, own_totals: BTreeMap::new(), own_faults: Vec::new() }
    }

    pub(super) fn is_empty(&self) -> bool {
        self.journal.is_empty()
    }

    /// Lets the last run name a source whose import was interrupted and never repeated.
    pub(super) fn begin(&mut self, sources: impl Iterator<Item = String>) -> Result<(), Failure> {
        self.journal.add(sources.map(|source| Entry::Begun { source }))
    }

    /// Precedes further sources, which may supply what an interrupted run has found missing.
    pub(super) fn begin_round(&mut self, target: &Target) -> Result<(), Failure> {
        let (round, missing) = (self.round(), self.unsupplied());
        let found = find(target, &missing)?;
        let before = missing.iter().zip(found).map(|(shortfall, found)| {
            let found = found.filter(|it| it.created_at == shortfall.created_at.0);
            let last_seq = found.filter(|it| !it.is_importing).map(|it| it.last_seq);
            Entry::Before { round, id: shortfall.id.clone(), last_seq }
        });
        let before = Vec::from_iter(before);
        self.journal.add(before)
    }

    /// The number of rounds that have ended.
    fn round(&self) -> u64 {
        self.journal.entries().iter().filter(|it| matches!(it, Entry::Settled(_))).count() as u64
    }

    fn unsupplied(&self) -> Vec<&Shortfall> {
        let (mut missing, mut supplied) = (Vec::new(), BTreeSet::new());
        for entry in self.journal.entries() {
            if let Entry::Missing(shortfall) = entry {
                missing.push(shortfall);
            } else if let Entry::Supplied(shortfall) = entry {
                supplied.insert(shortfall);
            }
        }
        missing.retain(|it| !supplied.contains(it));
        missing
    }

    pub(super) fn record(
        &mut self,
        source: &str,
        Sent { sum, cut_runs, shortfalls, .. }: Sent,
        damage: Vec<String>,
    ) -> Result<(), Failure> {
        self.own_totals.insert(source.to_owned(), sum.to_string());
        // A later source or the archive may still complete them.
        let pending = |it: &Shortfall| format!("incomplete so far: session {}: {}", it.id, it.why);
        self.own_faults.extend(shortfalls.iter().map(pending));
        self.own_faults.extend(damage.iter().map(|place| damaged(place)));

        let runs = cut_runs.into_runs().map(|(created_at, cut)| {
            let CutRun { session, last_seq, run, first, worker, on_lost, wait_seconds: _ } = cut;
            let id = session.as_str().to_owned();
            Entry::CutRun { id, created_at, run, first, last_seq, worker, on_lost }
        });
        let faults = shortfalls.into_iter().map(Entry::Shortfall);
        let faults = faults.chain(damage.into_iter().map(Entry::Damage));
        let done = Entry::Done { source: source.to_owned(), totals: sum.to_string() };
        self.journal.add(runs.chain(faults).chain([done]))
    }

    /// The runs that the sources so far have cut through.
    pub(super) fn cut_runs(&self) -> CutRuns {
        let mut runs = CutRuns::default();
        for entry in self.journal.entries() {
            if let Entry::CutRun { id, created_at, run, first, last_seq, worker, on_lost } = entry
                && let Some(session) = SessionId::new(id.as_str())
            {
                let cut = CutRun {
                    session,
                    last_seq: *last_seq,
                    run: *run,
                    first: *first,
                    worker: worker.clone(),
                    on_lost: on_lost.clone(),
                    wait_seconds: 0,
                };
                runs.add(*created_at, cut);
            }
        }
        runs
    }

    /// Prints what this run has done, before later runs may make up for its faults.
    pub(super) fn report_own(&self) -> Result<(), Failure> {
        print(&self.own_totals, &self.own_faults)?;
        match self.own_faults.len() {
            0 => Ok(()),
            count => Err(Failure::failed(format!(
                "this run names {count} faults; go on, since other sources may make up for them"
            ))),
        }
    }

    /// Records which shortfalls remain after the last source, with `further` ones. It precedes the
    /// events that the restore appends itself, which would hide missing ones.
    pub(super) fn settle(&mut self, target: &Target, further: &[Shortfall]) -> Result<(), Failure> {
        let recorded = self.journal.entries().iter().filter_map(|entry| match entry {
            Entry::Shortfall(shortfall) => Some(shortfall),
            _ => None,
        });
        let shortfalls: Vec<&Shortfall> = recorded.chain(further).collect();
        let mut remaining = BTreeSet::new();
        for (shortfall, found) in shortfalls.iter().zip(find(target, &shortfalls)?) {
            let is_covered = found.is_some_and(|it| shortfall.is_covered_by(&it));
            if !is_covered || shortfall.last_seq.is_none() {
                remaining.insert(*shortfall);
            }
        }

        let (round, mut before) = (self.round(), BTreeMap::new());
        for entry in self.journal.entries() {
            if let Entry::Before { round: own, id, last_seq } = entry
                && *own == round
            {
                before.entry(id.as_str()).or_insert(*last_seq);
            }
        }
        let (earlier, mut entries) = (self.unsupplied(), Vec::new());
        for (shortfall, found) in earlier.iter().zip(find(target, &earlier)?) {
            if let Some(found) = found
                && before.get(shortfall.id.as_str()).is_some_and(|it| *it < Some(found.last_seq))
                && shortfall.is_covered_by(&found)
                && !remaining.contains(shortfall)
            {
                entries.push(Entry::Supplied((*shortfall).clone()));
            }
        }
        entries.extend(remaining.into_iter().cloned().map(Entry::Missing));
        entries.push(Entry::Settled(round));
        self.journal.add(entries)
    }

    /// The sessions that no source has supplied whole, and that none has deleted.
    pub(super) fn missing(&self, erasures: &Erasures<'_>) -> Vec<&Shortfall> {
        let (mut missing, mut lives) = (self.unsupplied(), BTreeSet::new());
        missing.retain(|it| {
            it.life().is_some_and(|life| !erasures.deletes(&life, None) && lives.insert(life))
        });
        missing
    }

    /// A line for all that did not come back, and for each erasure that has failed.
    pub(super) fn faults(&self, erasures: &Erasures<'_>) -> Vec<String> {
        let totals = self.totals();
        let of_sources = self.journal.entries().iter().filter_map(|entry| match entry {
            Entry::Begun { source } if !totals.contains_key(source) => Some(format!(
                "not restored: {source}: its import was interrupted, and was not repeated"
            )),
            Entry::Damage(place) => Some(damaged(place)),
            _ => None,
        });
        let of_sessions = self.missing(erasures).into_iter().map(not_restored);
        of_sources.chain(of_sessions).chain(erasures.faults()).collect()
    }

    /// Prints a line for each source of all runs, and for each fault.
    pub(super) fn print(&self, faults: &[String]) -> Result<(), Failure> {
        print(&self.totals(), faults)
    }

    pub(super) fn erase(self) -> Result<(), Failure> {
        self.journal.erase()
    }

    /// The totals of each source's last import.
    fn totals(&self) -> BTreeMap<String, String> {
        let mut all = BTreeMap::new();
        for entry in self.journal.entries() {
            if let Entry::Done { source, totals } = entry {
                all.insert(source.clone(), totals.clone());
            }
        }
        all.extend(self.own_totals.clone());
        all
    }
}

fn find(target: &Target, shortfalls: &[&Shortfall]) -> Result<Vec<Option<FoundSession>>, Failure> {
    target.find_all(&Vec::from_iter(shortfalls.iter().map(|it| it.id.as_str())))
}

fn print(totals: &BTreeMap<String, String>, faults: &[String]) -> Result<(), Failure> {
    for (source, totals) in totals {
        output::escaped_line(&format!("{source}: {totals}"))?;
    }
    faults.iter().try_for_each(|fault| output::escaped_line(fault))
}

fn not_restored(Shortfall { id, why, .. }: &Shortfall) -> String {
    format!("not restored: session {id}: {why}")
}

fn damaged(place: &str) -> String {
    format!("damaged: {place}")
}
