//! The second cluster in the world: its task, and the check of a session with two histories.

use std::rc::Rc;

use histories::history::Stored;

use crate::base::count::Reached;
use crate::machines::clock::Clock;
use crate::machines::rival::{Contest, FOREIGN, Rival};
use crate::machines::tasks::{TaskReply, TaskRequest, Tasks};
use crate::world::World;
use crate::world::event::Event;

/// The rival's place in events, beyond all nodes.
pub(super) const RIVAL: usize = usize::MAX;
/// The session that the rival continues.
const SESSION: usize = 0;

#[derive(Debug)]
pub(crate) struct Drill {
    pub(super) contest: Rc<Contest>,
    tasks: Tasks,
}

impl World {
    pub(super) fn begin_drill(&mut self) {
        if !self.options.drill || self.options.archive.is_none() {
            return;
        }
        let (contest, mut tasks) = (Contest::new(), Tasks::default());
        let (desk, session) = (tasks.desk().clone(), self.ground.names[SESSION].clone());
        tasks.begin(Rival::new(desk, Rc::clone(&contest), self.options.seed, session).run());
        self.drill = Some(Drill { contest, tasks });
        self.resume_rival(None);
    }

    /// Tells the tasks of both clusters the true time.
    pub(super) fn update_contest(&self) {
        if let Some(Drill { contest, .. }) = &self.drill {
            contest.now.set(self.now().0);
            contest.is_over.set(self.healed);
        }
    }

    pub(super) fn resume_rival(&mut self, response: Option<(u64, TaskReply)>) {
        self.update_contest();
        let (now, node, life) = (self.now(), RIVAL, 0);
        let Some(Drill { tasks, .. }) = &mut self.drill else { return };
        if let Some((number, reply)) = response {
            tasks.answer(number, reply);
        }
        for (number, request) in tasks.go_on(Clock::new(0).now(now)).0 {
            let (after, event) = match request {
                TaskRequest::Sleep(micros) => {
                    (micros, Event::Task { node, life, number, answer: TaskReply::Slept })
                }
                TaskRequest::Store(asked) => {
                    (self.archive_store.way(), Event::Store { node, life, number, asked })
                }
                other => unreachable!("the rival has no shards: {other:?}"),
            };
            self.queue.plan(now + after, event);
        }
    }

    /// The seq at which the archive has the rival's event for a session.
    pub(super) fn diverged_at(&self, session: usize) -> Option<u64> {
        let seq = self.drill.as_ref()?.contest.diverged.get().filter(|_| session == SESSION)?;
        (!self.archive_store.objects_with(FOREIGN).is_empty()).then_some(seq.0)
    }

    /// Whether a restore treats a session with the rival's event rightly. Once the cluster has an
    /// event of its own in that place, the restore must name both histories and choose neither.
    pub(super) fn names_both_histories(
        &mut self,
        (seq, last): (u64, u64),
        restored: &Result<Vec<Stored>, String>,
    ) -> bool {
        let is_refused =
            restored.as_ref().is_err_and(|why| why.contains("two different histories"));
        self.counters.reach_times(Reached::HistoriesDiverged, is_refused.into());
        is_refused == (seq <= last)
    }
}
