//! Themes: sets of options that combine faults of one kind. Chance alone spreads them so thinly
//! that the rarest states are never reached. Each theme is a part of the seed space.

use crate::base::acts::Act;
use crate::base::dice::Dice;
use crate::base::queue::{MILLI, SECOND};
use crate::faults::triggered_faults::{Strike, Trigger};
use crate::machines::network::Weather;
use crate::options::Options;

#[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
pub(crate) enum Theme {
    /// Nodes join and leave while others fail, if possible at the very same moment.
    Members,
    /// Disks lose data that they reported as durable, and the nodes that still have it are hard to
    /// reach.
    Doubt,
    /// Leaders keep little of their log, and followers fall behind or diverge.
    ShortMemory,
    /// Disks are slow, each at another time, while leaders change.
    SlowDisks,
    /// Leaders change all the time.
    Churn,
    /// Power fails, on one machine or on all, again and again.
    PowerLoss,
    /// Leadership is handed over all the time.
    Handover,
    /// Disks are replaced by empty ones.
    Replacement,
    /// Leaders are paused until they are deposed, and do not know it.
    StaleLeader,
    /// Most of a group's voters are replaced at once, and the leaving ones are cut off from the
    /// joining ones.
    Exchange,
    /// Isolated leaders return with entries of their own, and the entries that the others have
    /// instead have left memory. At the end no client writes until the logs agree again.
    Diverged,
    /// Leaders reach one follower only. Its disk is behind when another leader replaces the entries
    /// that it accepted.
    Stranded,
    /// The same, and what that follower had accepted is written bit by bit.
    Trickle,
    /// The first node that learns of new voters is cut off, together with the joining ones, from
    /// the old voters.
    Sundered,
}

impl Theme {
    pub(crate) const ALL: &[Theme] = &[
        Theme::Members,
        Theme::Doubt,
        Theme::ShortMemory,
        Theme::SlowDisks,
        Theme::Churn,
        Theme::PowerLoss,
        Theme::Handover,
        Theme::Replacement,
        Theme::StaleLeader,
        Theme::Exchange,
        Theme::Diverged,
        Theme::Stranded,
        Theme::Trickle,
        Theme::Sundered,
    ];

    /// Themes that a seed chooses from. Those that need many runs to reach their states are listed
    /// more than once.
    pub(crate) const DRAWN: &[Theme] = &[
        Theme::Members,
        Theme::Doubt,
        Theme::ShortMemory,
        Theme::SlowDisks,
        Theme::Stranded,
        Theme::Stranded,
        Theme::Churn,
        Theme::PowerLoss,
        Theme::Handover,
        Theme::Replacement,
        Theme::StaleLeader,
        Theme::StaleLeader,
        Theme::Exchange,
        Theme::Exchange,
        Theme::Exchange,
        Theme::Exchange,
        Theme::Diverged,
        Theme::Diverged,
        Theme::Sundered,
        Theme::Sundered,
        Theme::Trickle,
        Theme::Trickle,
        Theme::Trickle,
    ];

    /// The name on the command line.
    pub(crate) fn name(self) -> &'static str {
        match self {
            Theme::Members => "members",
            Theme::Doubt => "doubt",
            Theme::ShortMemory => "short-memory",
            Theme::SlowDisks => "slow-disks",
            Theme::Churn => "churn",
            Theme::PowerLoss => "power-loss",
            Theme::Handover => "handover",
            Theme::Replacement => "replacement",
            Theme::StaleLeader => "stale-leader",
            Theme::Exchange => "exchange",
            Theme::Diverged => "diverged",
            Theme::Stranded => "stranded",
            Theme::Trickle => "trickle",
            Theme::Sundered => "sundered",
        }
    }

    fn acts(self) -> &'static [Act] {
        match self {
            Theme::Members => {
                &[Act::Members, Act::TriggeredFault, Act::TriggeredFault, Act::Partition, Act::Kill]
            }
            Theme::Doubt => &[
                Act::TriggeredFault,
                Act::TriggeredFault,
                Act::TriggeredFault,
                Act::LyingSync,
                Act::LostWrite,
                Act::StuckDisk,
            ],
            Theme::ShortMemory => &[
                Act::Partition,
                Act::OneWay,
                Act::TriggeredFault,
                Act::TriggeredFault,
                Act::Pause,
                Act::Kill,
                Act::Clog,
            ],
            Theme::SlowDisks => &[
                Act::SlowDisk,
                Act::SlowDisk,
                Act::StuckDisk,
                Act::TriggeredFault,
                Act::OneWay,
                Act::Pause,
            ],
            Theme::Churn => {
                &[Act::Partition, Act::OneWay, Act::TriggeredFault, Act::Pause, Act::Kill]
            }
            Theme::PowerLoss => {
                &[Act::Kill, Act::PowerCut, Act::PowerCutAll, Act::Partition, Act::OneWay]
            }
            Theme::Handover => &[
                Act::Transfer,
                Act::Transfer,
                Act::Drain,
                Act::SlowDisk,
                Act::SlowLink,
                Act::TriggeredFault,
            ],
            Theme::Replacement => &[
                Act::EmptyDisk,
                Act::SlowDisk,
                Act::Kill,
                Act::Partition,
                Act::TriggeredFault,
                Act::Pause,
            ],
            Theme::StaleLeader => {
                &[Act::TriggeredFault, Act::TriggeredFault, Act::Partition, Act::Clog]
            }
            Theme::Exchange | Theme::Sundered => {
                &[Act::Members, Act::TriggeredFault, Act::TriggeredFault, Act::Kill]
            }
            Theme::Diverged => {
                &[Act::TriggeredFault, Act::TriggeredFault, Act::TriggeredFault, Act::Clog]
            }
            Theme::Stranded | Theme::Trickle => {
                &[Act::TriggeredFault, Act::TriggeredFault, Act::TriggeredFault, Act::SlowDisk]
            }
        }
    }

    fn triggers(self) -> &'static [Trigger] {
        match self {
            Theme::Members => &[Trigger::Members],
            Theme::ShortMemory => &[Trigger::Commands, Trigger::Offer, Trigger::Lead],
            Theme::SlowDisks | Theme::Churn => &[Trigger::Lead, Trigger::Vote, Trigger::Commands],
            Theme::Handover => &[Trigger::Stand, Trigger::Lead],
            Theme::Replacement => &[Trigger::Members, Trigger::Offer, Trigger::Lead],
            Theme::StaleLeader => &[Trigger::Commands, Trigger::Lead],
            Theme::Stranded | Theme::Trickle => &[Trigger::Commands],
            Theme::Exchange => &[Trigger::Joint, Trigger::Left],
            Theme::Sundered => &[Trigger::Voters, Trigger::Voters, Trigger::Joint, Trigger::Left],
            Theme::Diverged => &[Trigger::Commands, Trigger::Commands, Trigger::Lead],
            Theme::Doubt => &[Trigger::Commands],
            Theme::PowerLoss => Trigger::ALL,
        }
    }

    fn strikes(self) -> &'static [Strike] {
        match self {
            Theme::StaleLeader => &[Strike::Sleep],
            Theme::Exchange => &[Strike::Split, Strike::Split, Strike::Split, Strike::Kill],
            Theme::Sundered => &[Strike::Sunder, Strike::Sunder, Strike::Split, Strike::Kill],
            Theme::Diverged => &[Strike::Isolate, Strike::Isolate, Strike::Silence],
            Theme::Stranded => &[Strike::Strand],
            Theme::Trickle => &[Strike::Trickle],
            Theme::Doubt => &[Strike::Forget],
            _ => Strike::ALL,
        }
    }

    /// Applies the theme to the options of a run.
    pub(crate) fn apply(self, options: &mut Options, dice: &mut Dice) {
        options.theme = Some(self);
        options.acts = self.acts().to_vec();
        options.triggers = self.triggers().to_vec();
        options.strikes = self.strikes().to_vec();
        options.calm = dice.pick(&[100, 200, 500]) * MILLI;
        match self {
            Theme::Members => {
                options.resize(dice.pick(&[5, 5, 6]));
                (options.spare_nodes, options.factor) = (2, 3);
                options.groups = 3;
                options.calm = dice.pick(&[300, 600, 1_000]) * MILLI;
                options.safety = 30 * SECOND;
            }
            Theme::ShortMemory => {
                options.log_kept_bytes = 1_024;
                options.segment_bytes = 16 * 1_024;
                options.think_max = dice.pick(&[5, 20]) * MILLI;
                options.clients = 20;
                options.sessions = options.sessions.min(4);
            }
            Theme::SlowDisks => {
                options.write_micros = dice.pick(&[(500, 5_000), (100, 30_000), (5_000, 60_000)]);
                options.election_ticks = 8;
            }
            Theme::Churn | Theme::Handover => options.election_ticks = 8,
            Theme::PowerLoss => lose_power(options),
            Theme::Replacement => {
                options.log_kept_bytes = 1_024;
                options.calm = dice.pick(&[300, 600]) * MILLI;
            }
            Theme::StaleLeader => {
                options.election_ticks = 8;
                options.think_max = dice.pick(&[5, 20]) * MILLI;
                (options.clients, options.sessions) = (40, 8);
                options.arrival = 10 * SECOND;
                options.safety = 10 * SECOND;
            }
            Theme::Exchange | Theme::Sundered => {
                options.resize(6);
                (options.spare_nodes, options.factor, options.holders) = (3, 3, Some(3));
                options.groups = 3;
                options.calm = dice.pick(&[300, 600]) * MILLI;
                options.safety = 30 * SECOND;
            }
            Theme::Diverged => {
                options.election_ticks = 8;
                options.log_kept_bytes = 1;
                options.think_max = dice.pick(&[5, 20]) * MILLI;
                options.clients = 20;
                options.sessions = 2;
                options.hush = Some(dice.pick(&[1, 2]) * SECOND);
            }
            Theme::Stranded => {
                options.resize(5);
                (options.factor, options.election_ticks) = (5, 8);
                options.write_micros = dice.pick(&[(500, 5_000), (5_000, 60_000)]);
                options.think_max = dice.pick(&[5, 20]) * MILLI;
                options.calm = dice.pick(&[300, 600]) * MILLI;
                options.safety = 10 * SECOND;
            }
            Theme::Trickle => trickle(options, dice),
            Theme::Doubt => forget(options, dice),
        }
    }
}

/// Batches are small and clients write much, so that a node's disk writes only a little of what it
/// accepts at a time. The disks are fast enough for that.
fn trickle(options: &mut Options, dice: &mut Dice) {
    options.resize(5);
    options.shards.fill(1);
    (options.factor, options.election_ticks) = (5, 8);
    options.write_micros = dice.pick(&[(500, 5_000), (2_000, 20_000)]);
    (options.segment_bytes, options.padding_max) = (16 * 1_024, 6_000);
    (options.groups, options.sessions, options.clients) = (4, 12, 24);
    options.think_max = dice.pick(&[5, 20]) * MILLI;
    options.weather.loss = 0;
    options.calm = dice.pick(&[300, 600]) * MILLI;
    options.safety = 10 * SECOND;
}

/// Clients write little enough that a node that has lost data can catch up. Messages arrive in
/// order, as on a connection: what a node acknowledged before it lost the data arrives before its
/// later questions, or never.
fn forget(options: &mut Options, dice: &mut Dice) {
    options.resize(3);
    (options.groups, options.sessions) = (3, 4);
    (options.clients, options.think_max) = (10, dice.pick(&[100, 200]) * MILLI);
    options.write_micros = (100, 1_000);
    options.weather =
        Weather { loss: 0, doubling: 0, straggling: 0, ordered: true, ..options.weather };
    options.calm = dice.pick(&[50, 100]) * MILLI;
}

/// Checkpoints follow each other so closely, and the log is so slow, that some checkpoints are
/// durable before the batch with the votes that they contain.
fn lose_power(options: &mut Options) {
    options.segment_bytes = 16 * 1_024;
    (options.hot_bytes_max, options.padding_max) = (16 * 1_024, 3_000);
    (options.write_micros, options.log_times) = ((50, 500), 60);
    options.election_ticks = 8;
    options.shards.fill(1);
    (options.groups, options.sessions) = (12, 8);
    (options.clients, options.think_max) = (20, 5 * MILLI);
    options.calm = 100 * MILLI;
}
