//! The threads of the cores before they serve. Each opens its own shards, so that a shard's memory
//! comes from the heap and the NUMA node of the thread that uses it.

use std::sync::mpsc::{SyncSender, sync_channel};

use model::ids::ShardId;
use runtime::rt::{self, ExecutorError, ExecutorHandle, ExecutorSettings};
use runtime::{pinning, time_slice};

use crate::core::Plan;

pub(crate) type Executor = ExecutorHandle<Result<(), String>>;

const ALIVE: &str = "a thread that has started waits for its plan";

/// One waiting thread for each core. The threads end if this is dropped.
#[derive(Debug)]
pub struct CoreThreads(pub(crate) Vec<CoreThread>);

#[derive(Debug)]
pub(crate) struct CoreThread {
    jobs: SyncSender<Job>,
    executor: Executor,
}

enum Job {
    Call(Box<dyn FnOnce() + Send>),
    Serve(Box<Plan>),
}

impl CoreThreads {
    /// Calls `open` for each shard on the thread of its core. The cores work concurrently, each on
    /// one shard at a time.
    ///
    /// # Errors
    /// The first error of `open`, once no other call is running.
    pub fn open<T, E, F>(&self, shards: u32, open: impl Fn(ShardId) -> F) -> Result<Vec<T>, E>
    where
        F: FnOnce() -> Result<T, E> + Send + 'static,
        T: Send + 'static,
        E: Send + 'static,
    {
        let all: Vec<ShardId> = (0..shards).map(ShardId).collect();
        let mut opened = Vec::with_capacity(all.len());
        // The same assignment as that of `Homes::core_of`.
        for some in all.chunks(self.0.len()) {
            let start = |(shard, thread): (&ShardId, &CoreThread)| {
                let (open, (done, result)) = (open(*shard), sync_channel(1));
                let call = move || done.send(open()).expect("the caller waits");
                thread.jobs.send(Job::Call(Box::new(call))).expect(ALIVE);
                result
            };
            let started: Vec<_> = some.iter().zip(&self.0).map(start).collect();
            let results: Vec<_> = started.iter().map(|it| it.recv().expect(ALIVE)).collect();
            for result in results {
                opened.push(result?);
            }
        }
        Ok(opened)
    }
}

impl CoreThread {
    pub(crate) fn start(core: usize) -> Result<CoreThread, ExecutorError> {
        let cpu = pinning::current().cpu_of(core);
        let settings = ExecutorSettings { name: format!("core-{core}"), cpu };
        let (jobs, queue) = sync_channel(0);
        // The executor has no other task yet, so this one may block.
        let executor = ExecutorHandle::start(&settings, move || async move {
            for job in queue {
                match job {
                    Job::Call(call) => call(),
                    Job::Serve(plan) => {
                        time_slice::shorten();
                        rt::restart_poll_clock();
                        return plan.run().await;
                    }
                }
            }
            Ok(())
        })?;
        // Only an executor that runs takes a job.
        match jobs.send(Job::Call(Box::new(|| ()))) {
            Ok(()) => Ok(CoreThread { jobs, executor }),
            Err(_) => Err(executor.join().expect_err(ALIVE)),
        }
    }

    pub(crate) fn serve(self, plan: Plan) -> Executor {
        self.jobs.send(Job::Serve(Box::new(plan))).expect(ALIVE);
        self.executor
    }
}
