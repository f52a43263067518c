//! The command line.

use crate::options::Options;

/// The scripts that an enumeration plays by default.
const ENUMERATED_SEEDS: (u64, u64) = (1, 3);

/// The help text.
pub(crate) const USAGE: &str = "\
cargo sim SEED [OPTION=VALUE ...] [--twice] [--trace]
cargo sim --seeds FROM..TO [OPTION=VALUE ...] [--twice] [--threads N] [--minutes N]
cargo sim SEED scene=outage|resize|restarts|all|sick [nodes=N] [shards=N] [groups=N] [sessions=N]
    [rate=N]
cargo sim --enumerate [--seeds FROM..TO] [--threads N]
cargo sabotage NAME|all --seeds FROM..TO

Options apply from left to right, to those that the seed has chosen.
  features=some|none      starts again: with the seed's subset of the features, or with none
  extras=none             starts again, also without theme, patches, lists, operators and ambushes
  theme=NAME              starts again, with faults that concentrate on one situation
  features=all            every feature, membership changes, and the layout packed from the start
  FEATURE=on|none         archive packed drill deletions runs zones forks doublings contexts
                          imports reuse redactions expiries upkeep cache rollback resends
  cache=BYTES             the memory for idle sessions
  switch=N                with packed=on, the layout v1 for N thousandths of the safety phase
  damage=on|none          damage on several nodes at once, after the audits
  ailment=on|none|NAME    one node stays ill after the audits: down full stuck-disk slow-disk
                          slow-network mute deaf broken-link narrow-link restart-loop no-archive
                          wrong-clock; role=voter|learner|removed says which
  second=none|NAME        after ailment=, another node is ill too; drain=on|none drains a third
  nodes=N clients=N       the size of the cluster, and the number of ordinary clients
  factor=N                the replication factor, which nodes=N sets to N
  load=light              a short run with few requests and dense faults, as most seeds choose
  seconds=N               the length of the safety phase
  think=MS calm=MS        a client's longest pause, and the mean time between two faults
  faults=all|none|NAME,.. the kinds of faults; without=NAME,.. excludes some
  scenario=NAME           a fixed plan of faults
  weather=calm            no lost or duplicated messages
  pulses=few              infrequent pulses between nodes that share no group";

/// The parsed command line.
#[derive(Debug, Clone, PartialEq, Eq)]
pub(crate) struct Plan {
    /// Seeds `[first, end)`.
    pub(crate) first: u64,
    pub(crate) end: u64,
    /// Options that are changed in every run.
    pub(crate) changes: Vec<String>,
    /// Whether each seed runs twice and must give the same result.
    pub(crate) twice: bool,
    /// Whether to print each event.
    pub(crate) trace: bool,
    /// Number of runs at a time.
    pub(crate) threads: usize,
    /// The time after which no further run begins.
    pub(crate) minutes: Option<u64>,
    /// The deliberate bug to look for, or all.
    pub(crate) sabotage: Option<String>,
    /// Whether to enumerate all faults of files instead.
    pub(crate) enumerate: bool,
}

impl Plan {
    /// The options of one seed.
    ///
    /// # Errors
    /// A change that cannot be parsed.
    pub(crate) fn options(&self, seed: u64) -> Result<Options, String> {
        let mut options = Options::of(seed);
        for change in &self.changes {
            options.set(change)?;
        }
        if let Some(nodes) = options.scenario.and_then(crate::faults::scenario::Scenario::nodes) {
            options.set(&format!("nodes={nodes}"))?;
        }
        Ok(options)
    }
}

/// Parses the command line.
///
/// # Errors
/// The argument that cannot be parsed.
pub(crate) fn parse(arguments: &[String]) -> Result<Plan, String> {
    let mut plan = Plan {
        first: 0,
        end: 0,
        changes: Vec::new(),
        twice: false,
        trace: false,
        threads: 2,
        minutes: None,
        sabotage: None,
        enumerate: false,
    };
    let mut words = arguments.iter().map(String::as_str);
    while let Some(word) = words.next() {
        let mut value = || words.next().ok_or(format!("{word} wants a value"));
        match word {
            "--twice" => plan.twice = true,
            "--enumerate" => {
                plan.enumerate = true;
                (plan.first, plan.end) = ENUMERATED_SEEDS;
            }
            "--trace" => plan.trace = true,
            "--sabotage" => plan.sabotage = Some(value()?.to_owned()),
            "--threads" => plan.threads = number(value()?)?,
            "--minutes" => plan.minutes = Some(number(value()?)?),
            "--seeds" => {
                let (first, end) = value()?.split_once("..").ok_or("--seeds wants FROM..TO")?;
                (plan.first, plan.end) = (number(first)?, number(end)?);
            }
            _ if word.contains('=') => plan.changes.push(word.to_owned()),
            _ => {
                plan.first = number(word)?;
                plan.end = plan.first + 1;
            }
        }
    }
    if plan.end <= plan.first {
        return Err("no seed".to_owned());
    }
    if plan.threads == 0 {
        return Err("no thread".to_owned());
    }
    if plan.minutes.is_some() && (plan.enumerate || plan.sabotage.is_some()) {
        return Err("--minutes limits neither --enumerate nor --sabotage".to_owned());
    }
    plan.options(plan.first)?;
    Ok(plan)
}

fn number<N: std::str::FromStr>(text: &str) -> Result<N, String> {
    text.parse().map_err(|_| format!("{text} is no number"))
}
