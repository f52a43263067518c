//! The options of a run. The seed determines all of them; single ones can be changed on the command
//! line. Each seed enables only a part of the faults, so that those happen often and together.

pub(crate) mod command;
mod features;
pub(crate) mod scenes;
pub(crate) mod theme;

use shard::timing::Timing;

use crate::base::acts::Act;
use crate::base::dice::{Concern, Dice};
use crate::base::queue::{MILLI, SECOND};
use crate::faults::ailment::{AILMENTS, Illness, ROLES};
use crate::faults::nemesis::Nemesis;
use crate::faults::scenario::Scenario;
use crate::faults::triggered_faults::{Strike, Trigger};
use crate::machines::disk::Health;
use crate::machines::network::Weather;
use crate::options::scenes::Scene;
use crate::options::theme::Theme;

#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Options {
    pub(crate) seed: u64,
    pub(crate) nodes: usize,
    /// Number of nodes that are in no group at first.
    pub(crate) spare_nodes: usize,
    /// Number of shards of each node; they may differ.
    pub(crate) shards: Vec<u32>,
    pub(crate) groups: u32,
    /// Number of replicas of each group.
    pub(crate) factor: u32,
    pub(crate) segment_bytes: u64,
    /// Maximum bytes of events in a shard's memory.
    pub(crate) hot_bytes_max: u64,
    /// Bytes of applied entries that a shard keeps for slow followers.
    pub(crate) log_kept_bytes: usize,
    /// Ticks of an election timeout.
    pub(crate) election_ticks: u32,
    /// Microseconds between the ticks of a shard that waits for time to pass.
    pub(crate) busy_tick: u64,
    /// The behaviour of the network.
    pub(crate) weather: Weather,
    /// Minimum and maximum microseconds of a write.
    pub(crate) write_micros: (u64, u64),
    /// Factor by which a write of the log takes longer.
    pub(crate) log_times: u64,
    /// Maximum drift of the nodes' clocks, in microseconds per second.
    pub(crate) drift_max: u64,
    pub(crate) sessions: usize,
    pub(crate) clients: usize,
    /// Number of clients that create, change and list sessions.
    pub(crate) librarians: usize,
    /// Clients that delete their sessions.
    pub(crate) erasers: usize,
    /// Whether a client forks sessions.
    pub(crate) forks: bool,
    /// Clients that compete for the runs of sessions. If there are any, some sessions also expire.
    pub(crate) workers: usize,
    /// Whether a client changes contexts and conversations.
    pub(crate) contexts: bool,
    /// Whether a client imports sessions and moves them between tenants.
    pub(crate) imports: bool,
    /// Whether an id is reused while other clients pipe lines into it and copy it.
    pub(crate) reuse: bool,
    /// Whether a client redacts events in a tree of forks.
    pub(crate) redactions: bool,
    /// How often an operator doubles the groups, at most.
    pub(crate) doublings: u8,
    /// After how many thousandths of the safety phase an archive that gets the layout `packed`
    /// switches to it; `None` for one that begins with it.
    pub(crate) switch: Option<u64>,
    /// Whether a process has the operators' targets before its first turn.
    pub(crate) starts_with_targets: bool,
    /// Whether an archive gets the layout `packed`.
    pub(crate) is_packed: bool,
    /// Whether a second cluster competes for the archive, and a third restores a packed archive.
    pub(crate) drill: bool,
    /// Whether a client leaves sessions that expire.
    pub(crate) expiries: bool,
    /// Whether a client binds appends to terms, and resends the lost ones.
    pub(crate) resends: bool,
    /// Whether the nodes scrub their blocks and merge small chunks every few seconds, and not at
    /// a server's pace.
    pub(crate) upkeep: bool,
    /// Bytes of sessions from which on idle ones leave memory; `None` if they all fit.
    pub(crate) cache: Option<u64>,
    /// Number of zones that the nodes stand in; 0 if they have none.
    pub(crate) zones: usize,
    /// Maximum microseconds between an answer and the client's next request.
    pub(crate) think_max: u64,
    /// Maximum bytes of padding in an event.
    pub(crate) padding_max: u64,
    /// The kinds of faults that may happen.
    pub(crate) acts: Vec<Act>,
    /// The messages that trigger faults.
    pub(crate) triggers: Vec<Trigger>,
    /// The triggered faults.
    pub(crate) strikes: Vec<Strike>,
    /// Number of nodes that hold groups after a configuration change; `None` for any number.
    pub(crate) holders: Option<usize>,
    /// Clients start within this many microseconds.
    pub(crate) arrival: u64,
    /// Average microseconds between two faults.
    pub(crate) calm: u64,
    /// Microseconds before the end of the faults at which clients stop sending, until all replicas
    /// are equal; `None` if they never stop.
    pub(crate) hush: Option<u64>,
    /// Duration of the safety phase in microseconds.
    pub(crate) safety: u64,
    /// The theme of the run, if it has one.
    pub(crate) theme: Option<Theme>,
    /// The archive settings, if there is an archive.
    pub(crate) archive: Option<Archiving>,
    /// A planned sequence of faults instead of random ones.
    pub(crate) scenario: Option<Scenario>,
    /// The scene of a large cluster that is played instead.
    pub(crate) scene: Option<Scene>,
    /// Appends a second to any of a scene's sessions.
    pub(crate) rate: u64,
    /// See [`Timing::spare_pulses`].
    pub(crate) spare_pulses: usize,
    /// Whether the archive, or a single node, goes back in time after the audits.
    pub(crate) rollback: bool,
    /// Whether several nodes are damaged at once after the audits.
    pub(crate) spreads_damage: bool,
    /// What one node suffers for good after the audits.
    pub(crate) illness: Option<Illness>,
    /// The deliberate bug in every node, if any.
    #[cfg(feature = "sabotage")]
    pub(crate) sabotage: Option<shard::Sabotage>,
}

/// Archive settings of a run.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Archiving {
    /// Microseconds between two checks for events to copy.
    pub(crate) interval: u64,
    /// Bytes of files, without the log, that a node may keep.
    pub(crate) disk_bytes_max: u64,
    /// Whether the store supports conditional writes.
    pub(crate) keeps_conditions: bool,
}

pub(crate) const TICK: u64 = 25 * MILLI;
/// The share of long runs under a high load, which alone fill queues and outrun learners.
const HEAVY_PERMILLE: u32 = 10;

impl Options {
    /// The options of a seed: its cluster, its faults, and a random subset of the features.
    pub(crate) fn of(seed: u64) -> Options {
        let mut options = Options::without_features(seed);
        options.add_some_features();
        if !Dice::new(seed, Concern::Pace).permille(HEAVY_PERMILLE) {
            options.lighten();
        }
        options
    }

    /// Most CPU time goes to ordinary requests and ticks between the faults. A light run has few.
    fn lighten(&mut self) {
        self.safety = (self.safety / 3).max(8 * SECOND);
        self.arrival = self.arrival.min(self.safety);
        self.calm = self.calm.min(250 * MILLI);
        self.think_max = (self.think_max * 10).clamp(150 * MILLI, 400 * MILLI);
        self.busy_tick = TICK;
        // The fewer events must still cause snapshots and flushes.
        self.log_kept_bytes = self.log_kept_bytes.div_ceil(4);
        self.hot_bytes_max = self.hot_bytes_max.min(32 * 1024);
        self.shards.iter_mut().for_each(|shards| *shards = shards.div_ceil(2));
    }

    /// The source of the random faults that these options allow.
    pub(crate) fn nemesis(&self, dice: Dice) -> Nemesis {
        Nemesis {
            acts: self.acts.clone(),
            nodes: self.nodes,
            calm: self.calm,
            election: self.election(),
            triggers: self.triggers.clone(),
            strikes: self.strikes.clone(),
            holders: self.holders,
            dice,
        }
    }

    /// Microseconds from the start until the planned switch; 0 if there is none.
    pub(crate) fn switch_micros(&self) -> u64 {
        self.safety * self.switch.unwrap_or(0) / 1_000
    }

    /// Whether any client deletes sessions.
    pub(crate) fn deletes(&self) -> bool {
        let has_scripts = self.contexts || self.imports || self.reuse || self.redactions;
        0 < self.erasers || self.forks || has_scripts
    }

    /// The plain options with patches, lists and operators, and often with a theme.
    fn without_features(seed: u64) -> Options {
        let mut options = Options::plain(seed);
        let mut dice = Dice::new(seed, Concern::Extras);
        options.librarians = dice.pick(&[0, 1, 2, 3]);
        let later = [Act::Members, Act::Drain, Act::TriggeredFault];
        options.acts.extend(later.into_iter().filter(|_| dice.permille(300)));
        if options.acts.contains(&Act::Members) {
            options.spare_nodes = dice.pick(&[0, 1, 1, 2]);
            options.resize(options.nodes + options.spare_nodes);
        }
        if dice.permille(700) {
            dice.pick(Theme::DRAWN).apply(&mut options, &mut dice);
        }
        options
    }

    /// The options of a seed with only the plain faults and clients.
    pub(crate) fn plain(seed: u64) -> Options {
        let mut dice = Dice::new(seed, Concern::Swarm);
        let nodes = dice.pick(&[3, 3, 3, 5]);
        let shards = (0..nodes).map(|_| dice.pick(&[1, 1, 2, 3])).collect();
        let acts = Act::ALL.iter().copied();
        let acts = acts.filter(|act| *act < Act::Members && dice.permille(400)).collect();
        Options {
            seed,
            nodes,
            spare_nodes: 0,
            shards,
            groups: dice.pick(&[3, 3, 4, 6]),
            factor: if nodes == 3 { 3 } else { dice.pick(&[3, 5, 5]) },
            segment_bytes: dice.pick(&[16, 32, 64]) * 1024,
            hot_bytes_max: dice.pick(&[32, 64, 256]) * 1024,
            log_kept_bytes: dice.pick(&[1, 8, 32, 256]) * 1024,
            election_ticks: dice.pick(&[8, 12, 12, 20]),
            weather: weather(&mut dice),
            write_micros: dice.pick(&[(50, 150), (100, 1_000), (500, 5_000), (100, 30_000)]),
            log_times: 1,
            busy_tick: 5 * MILLI,
            drift_max: dice.pick(&[0, 100, 10_000, 50_000]),
            sessions: dice.pick(&[2, 4, 8]),
            clients: dice.pick(&[6, 12, 20]),
            librarians: 0,
            erasers: 0,
            forks: false,
            contexts: false,
            imports: false,
            reuse: false,
            redactions: false,
            workers: 0,
            zones: 0,
            doublings: 0,
            switch: None,
            starts_with_targets: false,
            is_packed: false,
            drill: false,
            expiries: false,
            resends: false,
            upkeep: false,
            cache: None,
            think_max: dice.pick(&[5, 50, 200]) * MILLI,
            padding_max: dice.pick(&[0, 100, 1_000, 3_000]),
            acts,
            triggers: Trigger::ALL.to_vec(),
            strikes: Strike::ALL.to_vec(),
            holders: None,
            arrival: SECOND,
            calm: dice.pick(&[100, 300, 1_000, 3_000]) * MILLI,
            hush: None,
            safety: dice.pick(&[10, 20, 30]) * SECOND,
            theme: None,
            archive: None,
            scenario: None,
            scene: None,
            rate: 0,
            spare_pulses: Timing::DEFAULT.spare_pulses,
            rollback: false,
            spreads_damage: false,
            illness: None,
            #[cfg(feature = "sabotage")]
            sabotage: None,
        }
    }

    /// Changes one option, given as `name=value`.
    ///
    /// # Errors
    /// What cannot be parsed.
    pub(crate) fn set(&mut self, text: &str) -> Result<(), String> {
        let (name, value) = text.split_once('=').ok_or("an option is name=value")?;
        let number = || value.parse::<u64>().map_err(|error| format!("{text}: {error}"));
        if let Some(scene) = self.scene
            && scene.set(self, name, value)?
        {
            return Ok(());
        }
        match name {
            "scene" => {
                let scene = Scene::named(value).ok_or(format!("{text}: no such scene"))?;
                *self = scene.options(self.seed);
            }
            "pulses" if value == "few" => self.spare_pulses = 1,
            "nodes" => {
                let nodes = usize::try_from(number()?).map_err(|error| error.to_string())?;
                if !(1..=9).contains(&nodes) {
                    return Err(format!("{text}: from 1 to 9 nodes"));
                }
                self.resize(nodes);
                self.spare_nodes = 0;
                self.factor = u32::try_from(nodes).map_err(|error| error.to_string())?;
            }
            "factor" => {
                let factor = number()?.clamp(1, (self.nodes - self.spare_nodes) as u64);
                self.factor = u32::try_from(factor).expect("few nodes");
            }
            "extras" if value == "none" => *self = Options::plain(self.seed),
            "features" if value == "none" => *self = Options::without_features(self.seed),
            "features" if value == "some" => *self = Options::of(self.seed),
            "features" if value == "all" => self.add_all_features(),
            "cache" if value.parse::<u64>().is_ok() => self.cache = value.parse().ok(),
            "damage" if matches!(value, "on" | "none") => self.spreads_damage = value == "on",
            "ailment" if value == "none" => self.illness = None,
            "ailment" if value == "on" => self.change_illness(|_| {}),
            "ailment" | "second" if value != "none" => {
                let found = AILMENTS.iter().find(|it| it.1 == value);
                let ailment = found.ok_or(format!("{text}: no such ailment"))?.0;
                self.change_illness(|illness| match name {
                    "ailment" => (illness.ailment, illness.second) = (ailment, None),
                    _ => illness.second = Some(ailment),
                });
            }
            "second" => self.change_illness(|illness| illness.second = None),
            "drain" if matches!(value, "on" | "none") => {
                self.change_illness(|illness| illness.drains = value == "on");
            }
            "role" => {
                let found = ROLES.iter().find(|it| it.1 == value);
                let role = found.ok_or(format!("{text}: no such role"))?.0;
                self.change_illness(|illness| illness.role = role);
            }
            "switch" => self.switch = Some(number()?.min(1_000)),
            "theme" => {
                let found = Theme::ALL.iter().find(|theme| theme.name() == value);
                let theme = *found.ok_or(format!("{text}: no such theme"))?;
                let mut dice = Dice::new(self.seed, Concern::Theme);
                *self = Options { librarians: self.librarians, ..Options::plain(self.seed) };
                theme.apply(self, &mut dice);
            }
            "seconds" => self.safety = number()? * SECOND,
            "clients" => {
                self.clients = usize::try_from(number()?).map_err(|error| error.to_string())?;
            }
            "load" if value == "light" => self.lighten(),
            "think" => self.think_max = number()?.max(1) * MILLI,
            "calm" => self.calm = number()?.max(1) * MILLI,
            "weather" if value == "calm" => self.weather = Weather::calm(),
            "faults" => self.acts = acts(value)?,
            "without" => {
                let without = acts(value)?;
                self.acts.retain(|act| !without.contains(act));
            }
            "scenario" => {
                let found = Scenario::ALL.iter().find(|scenario| scenario.name() == value);
                let scenario = *found.ok_or(format!("{text}: no such scenario"))?;
                self.scenario = Some(scenario);
                self.acts.clear();
            }
            _ if matches!(value, "on" | "none") && self.set_feature(name, value == "on") => {}
            _ => return Err(format!("{text}: no such option")),
        }
        Ok(())
    }

    pub(crate) fn resize(&mut self, nodes: usize) {
        self.nodes = nodes;
        self.shards.resize(nodes, self.shards[0]);
        let most = u32::try_from(nodes).expect("few nodes");
        self.factor = self.factor.min(most);
    }

    /// The behaviour of a disk without faults.
    pub(crate) fn health(&self) -> Health {
        Health { log_times: self.log_times, ..Health::good(self.write_micros) }
    }

    /// Microseconds of the shortest election timeout.
    pub(crate) fn election(&self) -> u64 {
        u64::from(self.election_ticks) * TICK
    }
}

fn acts(names: &str) -> Result<Vec<Act>, String> {
    match names {
        "none" => Ok(Vec::new()),
        "all" => Ok(Act::ALL.to_vec()),
        _ => names
            .split(',')
            .map(|name| {
                let found = Act::ALL.iter().find(|act| act.name() == name);
                found.copied().ok_or(format!("{name}: no such fault"))
            })
            .collect(),
    }
}

fn weather(dice: &mut Dice) -> Weather {
    Weather {
        delay_min: dice.pick(&[50, 100, 500]),
        delay_max: dice.pick(&[1, 3, 20]) * MILLI,
        loss: dice.pick(&[0, 0, 10, 100, 300]),
        doubling: dice.pick(&[0, 0, 50, 500]),
        straggling: dice.pick(&[0, 0, 5, 20]),
        straggle_max: dice.pick(&[100, 2_000, 10_000]) * MILLI,
        ordered: dice.permille(500),
    }
}
