//! The parts of a report, their loads, and the order of their rounds.

use std::num::NonZeroU32;

use crate::options::Survey;
use crate::report::plot::{self, Labels, grouped};
use crate::scenario::answers::Outage;
use crate::survey::subject::{Peers, Subject};

/// Tokens a second of each answer.
pub(super) const TOKEN_RATE: NonZeroU32 = NonZeroU32::new(50).expect("it is not zero");
pub(super) const PAYLOAD_BYTES: usize = 256;

/// What one section of the report measures.
#[derive(Debug, Clone)]
pub(crate) struct Part {
    /// The name of its files.
    pub(crate) id: &'static str,
    pub(super) title: &'static str,
    pub(super) work: Work,
    /// The number of nodes that the report starts.
    pub(super) nodes: usize,
    /// In ascending order.
    pub(crate) loads: Vec<NonZeroU32>,
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Work {
    Device,
    Appends,
    Answers,
    /// Live answers, during which a node fails.
    Failover(Outage),
}

pub(crate) fn parts(options: &Survey) -> Vec<Part> {
    let rates = capped(&options.rates, options.max_rate);
    let answers = answers(options);
    let part = |id, title, work, nodes, loads: &[NonZeroU32]| Part {
        id,
        title,
        work,
        nodes,
        loads: loads.to_vec(),
    };
    if options.url.is_some() {
        return vec![
            part("answers", "Live answers", Work::Answers, 0, &answers),
            part("appends", "Appends", Work::Appends, 0, &rates),
        ];
    }
    vec![
        part("answers", "Live answers on one node", Work::Answers, 1, &answers),
        part("appends", "Appends on one node", Work::Appends, 1, &rates),
        part("answers-3-nodes", "Live answers on three nodes", Work::Answers, 3, &answers),
        part("appends-3-nodes", "Appends on three nodes", Work::Appends, 3, &rates),
        part("failover", "A leader's death", Work::Failover(Outage::Kill), 3, &answers[..1]),
        part("silence", "A silent leader", Work::Failover(Outage::Silence), 3, &answers[..1]),
        part("device", "The device's synced write", Work::Device, 0, &[NonZeroU32::MIN]),
    ]
}

/// The loads of live answers, in ascending order.
pub(super) fn answers(options: &Survey) -> Vec<NonZeroU32> {
    capped(&options.answers, options.max_rate.map(|rate| rate / TOKEN_RATE))
}

/// The rounds at one load. In a turn, each peer runs directly before or after Starcite, so a third
/// peer needs another turn. Every other run reverses the order.
pub(crate) fn turns(subjects: &[Subject], run: u32) -> Vec<Vec<Subject>> {
    let mut turns: Vec<Vec<Subject>> = match subjects {
        [ours @ Subject::Starcite, peers @ ..] if !peers.is_empty() => {
            peers.chunks(2).map(|pair| [&pair[..1], &[*ours], &pair[1..]].concat()).collect()
        }
        _ => subjects.iter().map(|subject| vec![*subject]).collect(),
    };
    if run.is_multiple_of(2) {
        turns.iter_mut().for_each(|turn| turn.reverse());
    }
    turns
}

impl Part {
    pub(super) fn subjects(&self, peers: &Peers) -> Vec<Subject> {
        let competes = |peer: &Subject| match (self.work, self.nodes) {
            (Work::Appends, 1) => peer.for_appends().is_some(),
            (Work::Answers, 1) => peer.for_answers().is_some(),
            // No other peer replicates before it acknowledges.
            (Work::Answers, _) => *peer == Subject::Nats,
            _ => false,
        };
        let first = if self.work == Work::Device { Subject::Device } else { Subject::Starcite };
        let peers = peers.installed.iter().map(|it| it.0).filter(competes);
        let last = ((self.work, self.nodes) == (Work::Appends, 1)).then_some(Subject::WithProducer);
        [first].into_iter().chain(peers).chain(last).collect()
    }

    /// The labels of its plot against the load, if it raises the load.
    pub(super) fn labels(&self) -> Option<Labels> {
        match self.work {
            Work::Appends => Some(plot::APPENDS),
            Work::Answers => Some(plot::ANSWERS),
            Work::Device | Work::Failover(_) => None,
        }
    }

    pub(super) fn load_unit(&self) -> &'static str {
        match self.work {
            Work::Device => "writer",
            Work::Appends => plot::APPENDS.load,
            Work::Answers | Work::Failover(_) => plot::ANSWERS.load,
        }
    }

    pub(super) fn load_name(&self, load: NonZeroU32) -> String {
        format!("{} {}", grouped(load.get().into()), self.load_unit())
    }
}

/// The loads in ascending order, with `most` in place of those above it.
fn capped(loads: &[NonZeroU32], most: Option<u32>) -> Vec<NonZeroU32> {
    let most = NonZeroU32::new(most.unwrap_or(u32::MAX)).expect("--max-rate permits one answer");
    let mut loads: Vec<NonZeroU32> = loads.iter().map(|load| most.min(*load)).collect();
    loads.sort_unstable();
    loads.dedup();
    loads
}
