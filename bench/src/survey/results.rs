//! The rounds of a report, and the figures that follow from them.

use std::collections::{BTreeMap, BTreeSet};
use std::num::NonZeroU32;
use std::time::{Duration, SystemTime};

use crate::report::{Figure, Latencies, Report, Spread};
use crate::scenario::{LIMITED, P99_MICROS_MAX, answers, append};
use crate::survey::chat_product::ChatProduct;
use crate::survey::plan::{Part, Work};
use crate::survey::subject::Subject;

/// The figure for the acknowledged appends a second.
pub(super) const ACHIEVED: &str = "appends";
/// The figure that is 1 if appends spent half of their p99 waiting for a connection.
pub(super) const ALL_BUSY: &str = "all connections were busy";

/// Names with their values.
pub(super) type Facts = Vec<(&'static str, String)>;

#[derive(Debug)]
pub(crate) struct Results {
    pub(crate) started: SystemTime,
    /// By heading.
    pub(crate) facts: Vec<(&'static str, Facts)>,
    pub(crate) product: Option<ChatProduct>,
    pub(crate) bulk: Option<Report>,
    pub(crate) sections: Vec<Section>,
    pub(crate) notes: Vec<String>,
    /// Why the figures are invalid.
    pub(crate) failures: Vec<String>,
    /// The number of runs that have begun.
    pub(crate) runs: u32,
}

#[derive(Debug)]
pub(crate) struct Section {
    pub(crate) part: Part,
    /// The rounds of a turn have the same load, and each peer's round is adjacent to Starcite's.
    pub(crate) turns: Vec<Vec<Round>>,
}

#[derive(Debug)]
pub(crate) struct Round {
    pub(crate) run: u32,
    /// When its preparation began, from the start of the report.
    pub(crate) start: Duration,
    pub(crate) subject: Subject,
    pub(crate) load: NonZeroU32,
    pub(crate) sample: Sample,
}

/// What one round has measured.
#[derive(Debug)]
pub(crate) struct Sample {
    pub(super) latencies: Latencies,
    pub(super) length: Duration,
    pub(crate) figures: Vec<Figure>,
    /// The part of the load that the server has refused or has not completed.
    pub(crate) shortfall: Option<String>,
    /// What no load excuses, such as a token out of order.
    pub(super) fault: Option<String>,
}

/// All rounds of one subject at one load.
#[derive(Debug)]
pub(crate) struct Case<'a> {
    pub(super) load: NonZeroU32,
    pub(super) subject: Subject,
    pub(super) samples: Vec<&'a Sample>,
    /// Starcite's adjacent round and the peer's, where both are complete.
    pub(super) pairs: Vec<[&'a Sample; 2]>,
}

impl Section {
    pub(crate) fn new(part: Part) -> Section {
        Section { part, turns: Vec::new() }
    }

    pub(super) fn rounds(&self) -> impl Iterator<Item = &Round> {
        self.turns.iter().flatten()
    }

    pub(super) fn subjects(&self) -> BTreeSet<Subject> {
        self.rounds().map(|round| round.subject).collect()
    }

    /// Ordered by load, then by subject.
    pub(crate) fn cases(&self) -> Vec<Case<'_>> {
        let mut cases = BTreeMap::new();
        for turn in &self.turns {
            let ours = turn.iter().find(|round| round.subject == Subject::Starcite);
            for &Round { load, subject, ref sample, .. } in turn {
                let new = Case { load, subject, samples: Vec::new(), pairs: Vec::new() };
                let case = cases.entry((load, subject)).or_insert(new);
                case.samples.push(sample);
                let pair = ours.filter(|it| it.subject != subject).map(|it| [&it.sample, sample]);
                case.pairs.extend(pair.filter(|pair| pair.iter().all(|it| it.is_complete())));
            }
        }
        cases.into_values().collect()
    }

    /// The highest load of each run at which a subject's p99 was within the limit; 0 for none.
    pub(crate) fn capacity(&self, subject: Subject) -> Option<Spread> {
        // Starcite can have two rounds at one load, and must not gain by the second attempt.
        let mut seen = BTreeSet::new();
        let mut of_runs = BTreeMap::new();
        for round in self.rounds().filter(|round| round.subject == subject) {
            let highest: &mut f64 = of_runs.entry(round.run).or_default();
            if seen.insert((round.run, round.load)) && round.sample.is_within_limit("p99") {
                *highest = highest.max(round.load.get().into());
            }
        }
        Spread::of(&of_runs.into_values().collect::<Vec<_>>())
    }

    /// The figures that are compared with those of peers: p50, p99 and the server's CPU time.
    pub(super) fn compared(&self) -> [&'static str; 3] {
        let is_append = self.part.work == Work::Appends;
        ["p50", "p99", if is_append { append::SERVER_CPU } else { answers::SERVER_CPU }]
    }
}

impl Sample {
    pub(crate) fn new(latencies: Latencies, length: Duration) -> Sample {
        Sample { figures: latencies.figures(""), latencies, length, shortfall: None, fault: None }
    }

    pub(super) fn value(&self, figure: &str) -> Option<f64> {
        self.figures.iter().find(|it| it.name == figure).map(|it| it.value)
    }

    pub(super) fn is_limited(&self) -> bool {
        self.value(LIMITED) == Some(1.0)
    }

    /// This goes by the median, because one stall of the disk can raise the p99 at any load.
    pub(super) fn is_overloaded(&self) -> bool {
        !self.is_within_limit("p50")
    }

    pub(super) fn remarks(&self) -> Vec<&str> {
        let marks = [LIMITED, ALL_BUSY].into_iter().filter(|it| self.value(it) == Some(1.0));
        let overload = self.is_overloaded().then_some("overloaded");
        marks.chain(self.fault.as_deref().or(self.shortfall.as_deref()).or(overload)).collect()
    }

    pub(super) fn is_complete(&self) -> bool {
        self.shortfall.is_none() && self.fault.is_none()
    }

    /// With too few samples for the percentile, the maximum decides.
    fn is_within_limit(&self, percentile: &str) -> bool {
        let micros = self.value(percentile).or_else(|| self.value("max"));
        self.is_complete() && micros.is_some_and(|micros| micros <= P99_MICROS_MAX)
    }
}

impl Case<'_> {
    pub(super) fn spread(&self, figure: &str) -> Option<Spread> {
        Spread::of(&self.samples.iter().filter_map(|it| it.value(figure)).collect::<Vec<_>>())
    }

    /// Starcite's figure divided by this peer's, pair by pair. Of two middle ratios, the median is
    /// the higher one, so that an even number of runs does not favor Starcite.
    pub(crate) fn ratio(&self, figure: &str) -> Option<Spread> {
        let value = |sample: &Sample| sample.value(figure).filter(|value| 0.0 < *value);
        let ratios = self.pairs.iter().filter_map(|pair| Some(value(pair[0])? / value(pair[1])?));
        let mut ratios: Vec<f64> = ratios.collect();
        ratios.sort_by(f64::total_cmp);
        Spread::of(&ratios).map(|spread| Spread { median: ratios[ratios.len() / 2], ..spread })
    }

    /// The latencies of all rounds together.
    pub(super) fn pooled(&self) -> Latencies {
        let mut all = Latencies::default();
        self.samples.iter().for_each(|sample| all.merge(&sample.latencies));
        all
    }

    /// The number of rounds in which the generator was the limit.
    pub(super) fn limited(&self) -> usize {
        self.samples.iter().filter(|sample| sample.is_limited()).count()
    }

    /// Whether the generator was the limit in at least half of the rounds.
    pub(super) fn is_limited(&self) -> bool {
        self.samples.len() <= 2 * self.limited()
    }
}
