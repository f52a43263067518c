//! The workloads and settings that a run may have beside appends and reads.

use crate::base::acts::Act;
use crate::base::dice::{Concern, Dice};
use crate::base::queue::MILLI;
use crate::faults::ailment::{Ailment, Illness};
use crate::options::{Archiving, Options};

/// The most nodes that a seed chooses.
const NODES_MAX: usize = 7;
/// The latest switch that a seed chooses, in thousandths of the safety phase. The new layout
/// should still meet faults.
const SWITCH_LATEST: u64 = 600;

/// A name, and the function that enables or disables the feature.
type Feature = (&'static str, fn(&mut Options, bool, &mut Dice));

const FEATURES: [Feature; 17] = [
    ("archive", set_archive),
    ("packed", |it, is_on, _| it.is_packed = is_on),
    ("drill", |it, is_on, _| it.drill = is_on),
    ("deletions", |it, is_on, dice| it.erasers = usize::from(is_on) * dice.pick(&[1, 2, 4])),
    ("runs", |it, is_on, dice| it.workers = usize::from(is_on) * dice.pick(&[2, 4])),
    ("zones", |it, is_on, dice| it.zones = usize::from(is_on) * dice.pick(&[2, 3])),
    ("forks", |it, is_on, _| it.forks = is_on),
    ("doublings", |it, is_on, dice| it.doublings = u8::from(is_on) * dice.pick(&[1, 1, 2])),
    ("contexts", |it, is_on, _| it.contexts = is_on),
    ("imports", |it, is_on, _| it.imports = is_on),
    ("reuse", |it, is_on, _| it.reuse = is_on),
    ("redactions", |it, is_on, _| it.redactions = is_on),
    ("expiries", |it, is_on, _| it.expiries = is_on),
    ("upkeep", |it, is_on, _| it.upkeep = is_on),
    ("cache", |it, is_on, dice| it.cache = is_on.then(|| dice.pick(&[3_000, 6_000, 20_000]))),
    ("rollback", |it, is_on, _| it.rollback = is_on),
    ("resends", |it, is_on, _| it.resends = is_on),
];

impl Options {
    /// Returns false if no feature has this name.
    pub(super) fn set_feature(&mut self, name: &str, is_on: bool) -> bool {
        let Some(place) = FEATURES.iter().position(|it| it.0 == name) else { return false };
        FEATURES[place].1(self, is_on, &mut Dice::new(self.seed, Concern::Feature(place)));
        true
    }

    /// Few features leave each other time to reach their rare states, and many meet each other.
    pub(super) fn add_some_features(&mut self) {
        let mut dice = Dice::new(self.seed, Concern::Features);
        let share = dice.pick(&[250, 500, 750]);
        for (name, _) in FEATURES {
            self.set_feature(name, dice.permille(share));
        }
        // Most archives keep their layout.
        if dice.permille(250) {
            self.switch = Some(dice.below(SWITCH_LATEST));
            self.starts_with_targets = dice.permille(500);
        }
        self.spreads_damage = dice.permille(100);
        if dice.permille(50) {
            self.change_illness(|_| {});
        }
    }

    /// Adds the seed's illness, and a spare node that can replace the ill one.
    pub(super) fn change_illness(&mut self, change: impl FnOnce(&mut Illness)) {
        if self.spare_nodes == 0 && self.nodes < NODES_MAX {
            self.spare_nodes = 1;
            self.resize(self.nodes + 1);
        }
        let illness = self.illness.get_or_insert(Illness::of(self.seed));
        change(illness);
        if illness.has(Ailment::NoArchive) && self.archive.is_none() {
            self.set_feature("archive", true);
        }
        (self.drill, self.rollback, self.spreads_damage) = (false, false, false);
        self.acts.retain(|act| *act != Act::ArchiveExchange);
        self.archive.iter_mut().for_each(|archive| archive.keeps_conditions = true);
    }

    /// Whether the archive or a second node may stay unfit too, which rightly stops some duties.
    pub(crate) fn has_other_lasting_faults(&self) -> bool {
        self.drill
            || self.rollback
            || self.spreads_damage
            || self.acts.contains(&Act::ArchiveExchange)
            || self.archive.as_ref().is_some_and(|archive| !archive.keeps_conditions)
    }

    /// The seed's faults stay, and members change too.
    pub(super) fn add_all_features(&mut self) {
        for (name, _) in FEATURES {
            self.set_feature(name, true);
        }
        self.switch = None;
        if !self.acts.contains(&Act::Members) {
            self.acts.push(Act::Members);
            let mut dice = Dice::new(self.seed, Concern::Features);
            let spare_nodes = dice.pick(&[0, 1, 1, 2]).min(NODES_MAX.saturating_sub(self.nodes));
            self.spare_nodes += spare_nodes;
            self.resize(self.nodes + spare_nodes);
        }
    }
}

/// With an archive, sessions grow beyond several objects, and disks hold only a part of them.
fn set_archive(options: &mut Options, is_on: bool, dice: &mut Dice) {
    let acts = [Act::ArchiveOutage, Act::ArchiveLosses, Act::ArchiveSlow, Act::ArchiveExchange];
    options.acts.retain(|act| !acts.contains(act));
    options.archive = is_on.then(|| Archiving {
        interval: dice.pick(&[20, 100, 500]) * MILLI,
        disk_bytes_max: dice.pick(&[1, 64, 256]) * 1024,
        keeps_conditions: dice.permille(850),
    });
    if !is_on {
        return;
    }
    options.acts.extend(acts.into_iter().filter(|_| dice.permille(400)));
    options.sessions = options.sessions.min(dice.pick(&[1, 2, 4]));
    options.clients = options.clients.max(12);
    options.think_max = options.think_max.min(dice.pick(&[5, 20]) * MILLI);
    options.padding_max = options.padding_max.min(1_000);
    options.hot_bytes_max = dice.pick(&[32, 64]) * 1024;
}
