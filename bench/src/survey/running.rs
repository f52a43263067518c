//! The report's sessions in a cluster that it has not started.
//!
//! Their ids have a random part, and are deleted one by one. The report lists nothing, so it
//! cannot learn the id of anyone else's session.

use std::ops::Range;
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use aws_lc_rs::rand::{SystemRandom, generate};
use model::metric::Metric;

use crate::client::blocking::Client;
use crate::leftovers;
use crate::request::Target;

/// How often a deletion is attempted, and the pause in between. They outlast an election.
const ATTEMPTS: u32 = 10;
const RETRY: Duration = Duration::from_secs(1);

#[derive(Debug)]
pub(crate) struct Running {
    target: Target,
    /// Shared with the thread that handles signals.
    sessions: Arc<Mutex<Sessions>>,
}

/// The sessions of the current round.
#[derive(Debug)]
struct Sessions {
    target: Target,
    round: u32,
    /// The numbers of the sessions that may exist.
    created: Range<usize>,
    /// The least time for a creation or a deletion, which keeps them below the maximum rate.
    interval: Duration,
    is_interrupted: bool,
}

impl Running {
    /// # Errors
    /// If the cluster is unreachable, or would refuse to delete the sessions.
    pub(crate) fn connect(target: Target, rate_max: u32) -> Result<Running, String> {
        let random = generate(&SystemRandom::new()).expect("random bytes").expose();
        let prefix = format!("bench-{:016x}", u64::from_le_bytes(random));
        let target = Target { prefix, ..target };
        delete(&mut Client::connect(target.address)?, &target, 0).map_err(|why| {
            format!(
                "the report creates no sessions unless it can delete them, for which a token needs \
                 the scope session:delete: {why}"
            )
        })?;
        let sessions = Arc::new(Mutex::new(Sessions {
            target: target.clone(),
            round: 0,
            created: 0..0,
            interval: Duration::from_secs(1) / rate_max,
            is_interrupted: false,
        }));
        let shared = Arc::clone(&sessions);
        leftovers::before_exit(move || {
            eprintln!("Deleting the report's sessions.");
            let mut sessions = lock(&shared);
            sessions.is_interrupted = true;
            sessions.delete().unwrap_or_else(|why| eprintln!("{why}"));
        });
        Ok(Running { target, sessions })
    }

    pub(super) fn warning(&self) -> String {
        format!(
            "Warning: the cluster's feeds and its archive receive the report's sessions, whose ids \
             begin with {}. The report deletes these sessions after each round.",
            self.target.prefix
        )
    }

    /// The node's version, if it serves its metrics to this client.
    pub(super) fn version(&self) -> Option<String> {
        let request = self.target.request("GET /metrics", "");
        let metrics = Client::connect(self.target.address).ok()?.send(&request).ok()?;
        let metrics = String::from_utf8_lossy(&metrics);
        let line = metrics.lines().find(|line| line.starts_with(Metric::BuildInfo.name()))?;
        Some(line.split_once("version=\"")?.1.split_once('"')?.0.to_owned())
    }

    /// Creates sessions for `work`, and deletes them afterwards, also after a failure.
    ///
    /// # Errors
    /// Those of `work`, and if the cluster refuses a creation or a deletion.
    pub(crate) fn with_sessions<T>(
        &self,
        count: usize,
        work: impl FnOnce(&Target) -> Result<T, String>,
    ) -> Result<T, String> {
        let outcome = self.create(count).and_then(|target| work(&target));
        match (outcome, lock(&self.sessions).delete()) {
            (Err(first), Err(second)) => Err(format!("{first}; {second}")),
            (outcome, deleted) => deleted.and(outcome),
        }
    }

    fn create(&self, count: usize) -> Result<Target, String> {
        let mut sessions = lock(&self.sessions);
        if sessions.is_interrupted {
            return Err("the report was interrupted".to_owned());
        }
        sessions.round += 1;
        sessions.target.prefix = format!("{}-{}", self.target.prefix, sessions.round);
        let mut client = Client::connect(self.target.address)?;
        for number in 0..count {
            let began = Instant::now();
            // A request without a response may have created its session.
            sessions.created = 0..number + 1;
            client.send(&sessions.target.create(number))?;
            thread::sleep(sessions.interval.saturating_sub(began.elapsed()));
        }
        Ok(sessions.target.clone())
    }
}

impl Sessions {
    fn delete(&mut self) -> Result<(), String> {
        let mut failures = 0;
        while !self.created.is_empty() {
            let before = self.created.len();
            let Err(why) = self.delete_until_failure() else { break };
            failures = if self.created.len() < before { 1 } else { failures + 1 };
            if failures == ATTEMPTS {
                let (count, prefix) = (self.created.len(), &self.target.prefix);
                return Err(format!("{count} sessions remain, with the ids {prefix}-*: {why}"));
            }
            thread::sleep(RETRY);
        }
        Ok(())
    }

    fn delete_until_failure(&mut self) -> Result<(), String> {
        let mut client = Client::connect(self.target.address)?;
        for number in self.created.clone() {
            let began = Instant::now();
            delete(&mut client, &self.target, number)?;
            self.created.start += 1;
            thread::sleep(self.interval.saturating_sub(began.elapsed()));
        }
        Ok(())
    }
}

fn delete(client: &mut Client, target: &Target, number: usize) -> Result<(), String> {
    let line = format!("DELETE /v1/sessions/{}", target.session(number));
    match client.exchange(&target.request(&line, ""))? {
        (200 | 404, _) => Ok(()),
        (status, body) => Err(format!("{line}: {status} {}", String::from_utf8_lossy(&body))),
    }
}

fn lock(sessions: &Mutex<Sessions>) -> MutexGuard<'_, Sessions> {
    sessions.lock().unwrap_or_else(PoisonError::into_inner)
}
