//! Planned sequences of faults that are known to be hard, by name.

use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND};
use crate::faults::nemesis::{Operation, links};

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Scenario {
    /// Every set of directed links of three nodes is cut for a while, one after the other.
    AllLinksOfThree,
    /// Sets of links between five nodes are cut for a while, in both directions; the seed selects a
    /// part of all sets.
    LinksOfFive,
    /// Random links are cut for so long that the cluster must adapt: first one link, then one
    /// direction of a link, then more and more directed links.
    LastingCuts,
    /// The leader of some group is killed again and again.
    KillLoop,
    /// All nodes lose power again and again.
    PowerLoop,
    /// One node's disk is a hundred times slower.
    SlowDisk,
    /// Each node is restarted in turn.
    RollingRestart,
    /// Each node in turn restarts with an empty disk.
    ReplaceEach,
    /// A node is paused for ten election timeouts.
    LongPause,
}

impl Scenario {
    pub(crate) const ALL: &[Scenario] = &[
        Scenario::AllLinksOfThree,
        Scenario::LinksOfFive,
        Scenario::LastingCuts,
        Scenario::KillLoop,
        Scenario::PowerLoop,
        Scenario::SlowDisk,
        Scenario::RollingRestart,
        Scenario::ReplaceEach,
        Scenario::LongPause,
    ];

    /// The name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Scenario::AllLinksOfThree => "all-links-of-three",
            Scenario::LinksOfFive => "links-of-five",
            Scenario::LastingCuts => "lasting-cuts",
            Scenario::KillLoop => "kill-loop",
            Scenario::PowerLoop => "power-loop",
            Scenario::SlowDisk => "slow-disk",
            Scenario::RollingRestart => "rolling-restart",
            Scenario::ReplaceEach => "replace-each",
            Scenario::LongPause => "long-pause",
        }
    }

    /// The number of nodes that it needs; `None` for any number.
    pub(crate) fn nodes(self) -> Option<usize> {
        match self {
            Scenario::AllLinksOfThree => Some(3),
            Scenario::LinksOfFive => Some(5),
            _ => None,
        }
    }

    /// The faults in order, each with its time in microseconds from the start.
    pub(crate) fn operations(
        self,
        seed: u64,
        nodes: usize,
        election: u64,
    ) -> Vec<(u64, Operation)> {
        let start = 2 * SECOND;
        let every = |count: u64, gap: u64, operation: &dyn Fn(u64) -> Operation| {
            (0..count).map(|round| (start + round * gap, operation(round))).collect()
        };
        let node = |round: u64| {
            usize::try_from((seed + round) % nodes as u64).expect("a node of the cluster")
        };
        let lasts = 4 * election;
        match self {
            Scenario::AllLinksOfThree => every(64, 2 * lasts, &|round| {
                let pairs = links(3, |_, _| true);
                let cut = pairs.iter().enumerate().filter(|(bit, _)| round >> bit & 1 == 1);
                Operation::Cut { links: cut.map(|(_, link)| *link).collect(), lasts }
            }),
            Scenario::LinksOfFive => every(64, 2 * lasts, &|round| {
                let pairs = links(5, |from, to| from < to);
                let shape = seed.wrapping_mul(64).wrapping_add(round) % 1_024;
                let is_cut = |from: usize, to: usize| {
                    let bit = pairs.iter().position(|pair| *pair == (from.min(to), from.max(to)));
                    shape >> bit.expect("a pair of the cluster") & 1 == 1
                };
                Operation::Cut { links: links(5, is_cut), lasts }
            }),
            Scenario::LastingCuts => {
                let mut dice = Dice::new(seed, Concern::Nemesis);
                let cut = |round: u32| {
                    let mut links = links(nodes, |_, _| true);
                    let link = (node(round.into()), node(u64::from(round) + 1));
                    links.retain(|&(from, to)| match round {
                        0 => link == (from, to) || link == (to, from),
                        1 => link == (from, to),
                        _ => dice.permille(80 * round),
                    });
                    let at = 2 * start + u64::from(round) * 16 * SECOND;
                    (at, Operation::Cut { links, lasts: 11 * SECOND })
                };
                (0..5).map(cut).collect()
            }
            Scenario::KillLoop => every(40, 2 * election, &|round| Operation::Kill {
                node: node(round),
                down: election,
            }),
            Scenario::PowerLoop => {
                every(20, 3 * SECOND, &|_| Operation::PowerCutAll { down: SECOND })
            }
            Scenario::SlowDisk => every(1, SECOND, &|round| Operation::Slow {
                node: node(round),
                times: 100,
                lasts: 20 * SECOND,
            }),
            Scenario::RollingRestart => every(nodes as u64, 3 * SECOND, &|round| Operation::Kill {
                node: node(round),
                down: 200 * MILLI,
            }),
            Scenario::ReplaceEach => every(nodes as u64, 12 * SECOND, &|round| Operation::Empty {
                node: node(round),
                down: 500 * MILLI,
            }),
            Scenario::LongPause => every(6, 14 * election, &|round| Operation::Pause {
                node: node(round),
                core: None,
                lasts: 10 * election,
            }),
        }
    }
}
