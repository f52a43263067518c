//! Passes archive requests of a core's shards to the archive, which works on its own threads.

use std::fmt;
use std::io::{self, Write};
use std::os::unix::net::UnixStream;
use std::rc::Rc;
use std::sync::{Arc, Mutex};

use model::api::Event;
use model::ids::ShardId;
use runtime::rt::{self, WakeSocket};
use shard::effect::{ArchiveCompare, ArchiveForget, ArchiveRead, Compared, Completion};

/// A callback for the answer. Called once, on any thread.
pub type OnAnswer<T> = Box<dyn FnOnce(T) + Send>;

/// Answers the shards' requests to the archive. Its methods must not block.
pub trait Archive: fmt::Debug + Send + Sync {
    /// Reads events from the start of a range, or returns why that is impossible.
    fn read(&self, ask: ArchiveRead, answer: OnAnswer<Result<Vec<Event>, String>>);

    /// Compares events with those that the archive holds.
    fn compare(&self, ask: ArchiveCompare, answer: OnAnswer<Compared>);

    /// Forgets a deleted session. Answers whether that is done.
    fn forget(&self, ask: ArchiveForget, answer: OnAnswer<bool>);
}

/// The archive requests of one core's shards.
#[derive(Debug)]
pub(crate) struct ArchiveClient {
    /// `None` if no archive is configured.
    way: Option<(Arc<dyn Archive>, Back)>,
}

/// Returns answers to the executor. Holds at most one for each request of the shards.
#[derive(Debug, Clone)]
struct Back {
    answers: Arc<Mutex<Vec<(ShardId, Completion)>>>,
    bell: Arc<UnixStream>,
}

impl Back {
    fn answer(&self, shard: ShardId, completion: Completion) {
        let mut answers = self.answers.lock().expect("a panic would have ended the process");
        answers.push((shard, completion));
        drop(answers);
        // If the socket is full, the task will wake up anyway. If it is closed, there is no task to
        // wake.
        let _ = (&*self.bell).write(&[1]);
    }
}

impl ArchiveClient {
    /// Starts the client. `deliver` gets the answers. Must be called on the executor.
    ///
    /// # Errors
    /// Those of creating sockets.
    pub(crate) fn start(
        archive: Option<Arc<dyn Archive>>,
        deliver: impl Fn(ShardId, Completion) + 'static,
    ) -> io::Result<Rc<ArchiveClient>> {
        let Some(archive) = archive else { return Ok(Rc::new(ArchiveClient { way: None })) };
        let (listening, striking) = UnixStream::pair()?;
        // A thread must not block here: while earlier bytes are unread, the task will wake up
        // anyway.
        striking.set_nonblocking(true)?;
        let back = Back { answers: Arc::default(), bell: Arc::new(striking) };
        let answers = Arc::clone(&back.answers);
        let bell = WakeSocket::new(listening)?;
        rt::spawn_local(async move {
            while bell.ring().await.is_ok() {
                let answers = std::mem::take(
                    &mut *answers.lock().expect("a panic would have ended the process"),
                );
                answers.into_iter().for_each(|(shard, completion)| deliver(shard, completion));
            }
        });
        Ok(Rc::new(ArchiveClient { way: Some((archive, back)) }))
    }

    /// Requests events. If the answer is known at once, it is returned.
    pub(crate) fn read(&self, shard: ShardId, ask: ArchiveRead) -> Option<Completion> {
        let read = ask.read;
        let Some((archive, back)) = &self.way else {
            tracing::debug!(archive = %ask.archive, "events are in an archive, and none is configured");
            let result = Err("no archive is configured".to_owned());
            return Some(Completion::ArchiveRead { read, result });
        };
        let back = back.clone();
        let answer = move |result| back.answer(shard, Completion::ArchiveRead { read, result });
        archive.read(ask, Box::new(answer));
        None
    }

    /// Requests a comparison. If the answer is known at once, it is returned.
    pub(crate) fn compare(&self, shard: ShardId, ask: ArchiveCompare) -> Option<Completion> {
        let number = ask.number;
        let Some((archive, back)) = &self.way else {
            return Some(Completion::ArchiveCompared { number, outcome: Compared::Unavailable });
        };
        let back = back.clone();
        let answer =
            move |outcome| back.answer(shard, Completion::ArchiveCompared { number, outcome });
        archive.compare(ask, Box::new(answer));
        None
    }
    /// Has a deleted session forgotten. If the answer is known at once, it is returned.
    pub(crate) fn forget(&self, shard: ShardId, ask: ArchiveForget) -> Option<Completion> {
        let number = ask.number;
        let Some((archive, back)) = &self.way else {
            // Without an archiver nothing is written, and nothing can be deleted.
            let is_done = ask.what.archive().is_none();
            return Some(Completion::ArchiveForgot { number, is_done });
        };
        let back = back.clone();
        let answer = move |is_done| {
            back.answer(shard, Completion::ArchiveForgot { number, is_done });
        };
        archive.forget(ask, Box::new(answer));
        None
    }
}
