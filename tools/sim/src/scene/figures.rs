//! The measurements of a scene, as lines for its report.

use std::fmt::Write as _;

use histories::verdict::Kind;

use crate::base::queue::{MILLI, Time};
use crate::scene::Failed;
use crate::world::World;
use crate::world::stage::meter::Sent;

/// Election timeouts that an append may wait in a scene: for a silent leader, for an election, and
/// for some more after split votes.
const WAIT_TIMEOUTS_MAX: u64 = 20;

/// A part of a scene that is measured.
#[derive(Debug)]
pub(super) struct Span {
    began: Time,
    sent: Sent,
}

impl World {
    pub(super) fn begin_span(&mut self) -> Span {
        let began = self.now();
        let stage = self.stage();
        stage.load.waits.clear();
        stage.load.probe_waits.clear();
        Span { began, sent: stage.meter.sent }
    }

    /// Describes a span. `least_bytes` had to be moved in it.
    pub(super) fn end_span(
        &mut self,
        Span { began, sent }: Span,
        what: &str,
        least_bytes: Option<u64>,
    ) -> Result<(), Failed> {
        let micros = self.now() - began;
        let up = self.nodes.iter().filter(|node| node.is_up()).count() as u64;
        let each = |messages: u64| messages * 1_000_000 / (micros * up).max(1);
        let stage = self.stage();
        let now = stage.meter.sent;
        let (pulses, others) = (each(now.pulses - sent.pulses), each(now.others - sent.others));
        let mut line = format!("{what}, {} ms: a node sends {pulses} pulses", micros / MILLI);
        let _ = write!(line, " and {others} other messages a second");
        let mut longest = 0;
        let load = &mut stage.load;
        for (waits, which) in
            [(&mut load.waits, "appends"), (&mut load.probe_waits, "appends to lost leaders")]
        {
            waits.sort_unstable();
            let Some(most) = waits.last() else { continue };
            longest = longest.max(*most);
            let [p50, p99, most] = [50, 99, 100].map(|share| percentile(waits, share) / MILLI);
            let count = waits.len();
            let _ = write!(line, "; {count} {which} wait {p50} ms (p99 {p99}, at most {most})");
        }
        if let Some(least) = least_bytes {
            let moved = now.moved_bytes - sent.moved_bytes;
            let _ = write!(line, "; {} KiB move ({} KiB of logs must)", moved / 1024, least / 1024);
        }
        stage.figures.push(line);
        if WAIT_TIMEOUTS_MAX * self.options.election() < longest {
            let text = format!("{what}: an append waited {} ms", longest / MILLI);
            self.findings.add(Kind::Unanswered, text);
            return Err(Failed);
        }
        Ok(())
    }

    pub(super) fn note_leaders(&mut self) {
        let led = |node: &usize| self.shards_of(*node).map(|shard| shard.gauges().groups_led).sum();
        let mut led: Vec<u64> = self.write.iter().map(led).collect();
        led.sort_unstable();
        let [least, middle, most] = [0, 50, 100].map(|share| percentile(&led, share));
        let line = format!("a node leads {middle} groups ({least} to {most})");
        self.stage().figures.push(line);
    }

    /// Notes what the shards of a node with data hold, on average.
    pub(super) fn measure_memory(&mut self) {
        let (mut groups, mut sessions, mut events) = (0, 0, 0);
        for shard in self.write.iter().flat_map(|node| self.shards_of(*node)) {
            let gauges = shard.gauges();
            groups += shard.group_bytes() as u64;
            sessions += gauges.session_bytes;
            events += gauges.hot_bytes;
        }
        let [groups, sessions, events] =
            [groups, sessions, events].map(|bytes| bytes / 1024 / self.write.len() as u64);
        self.stage().figures.push(format!(
            "a node holds {groups} KiB for groups and their entries, {sessions} KiB for sessions, \
             {events} KiB for events"
        ));
    }
}

fn percentile(ascending: &[u64], share: usize) -> u64 {
    ascending[(ascending.len() - 1) * share / 100]
}
