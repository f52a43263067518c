//! Waits until a running node has stored all that its cluster has acknowledged so far.

use std::collections::BTreeMap;
use std::path::Path;
use std::thread;
use std::time::{Duration, Instant};

use node::storage::dry_run::is_in_use;
use serde::Deserialize;

use crate::base::failure::Failure;
use crate::operate::ops::{Console, ConsoleError};

pub(super) const TIMEOUT: Duration = Duration::from_secs(10);
const POLL_INTERVAL: Duration = Duration::from_millis(100);

#[derive(Debug)]
pub(super) enum Freshness {
    /// The node holds no replica of `other_groups`.
    CaughtUp {
        other_groups: u32,
    },
    Stopped,
    /// Has the reason.
    Behind(String),
}

#[derive(Deserialize)]
struct Replication {
    alone: bool,
    groups: Vec<Progress>,
    other_groups: u32,
}

#[derive(Deserialize)]
struct Progress {
    group: u32,
    last: Option<u64>,
    stored: Option<u64>,
}

pub(super) fn wait(data_dir: &Path) -> Freshness {
    if !is_in_use(data_dir) {
        return Freshness::Stopped;
    }
    let (console, began) = (Console::new(data_dir.to_owned()), Instant::now());
    let mut targets = BTreeMap::new();
    loop {
        let freshness = poll(&console, &mut targets)
            .unwrap_or_else(|error| Freshness::Behind(Failure::from(error).to_string()));
        if !matches!(freshness, Freshness::Behind(_)) || TIMEOUT <= began.elapsed() {
            return freshness;
        }
        thread::sleep(POLL_INTERVAL);
    }
}

/// `targets` keeps each leader's first report. Under load, a follower may never reach the newest.
fn poll(console: &Console, targets: &mut BTreeMap<u32, u64>) -> Result<Freshness, ConsoleError> {
    let Replication { alone, groups, other_groups } = console.replication()?;
    if groups.is_empty() && !alone {
        return Ok(Freshness::Behind("it is a member of no group".to_owned()));
    }
    let (mut leaderless, mut behind) = (0, 0);
    for Progress { group, last, stored } in &groups {
        let Some(last) = *last else {
            leaderless += 1;
            continue;
        };
        // A new leader may have dropped entries that were never acknowledged.
        let target = last.min(*targets.entry(*group).or_insert(last));
        behind += u32::from(*stored < Some(target));
    }
    Ok(match (leaderless, behind) {
        (0, 0) => Freshness::CaughtUp { other_groups },
        _ => Freshness::Behind(format!(
            "of its {} groups, it reaches no leader in {leaderless} and lacks entries in {behind}",
            groups.len()
        )),
    })
}
