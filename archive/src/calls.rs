//! Calls of a value that cannot leave its thread.

use std::rc::Rc;
use std::{io, thread};

use futures_util::future::LocalBoxFuture;
use tokio::runtime::Builder;
use tokio::sync::mpsc::{UnboundedSender, unbounded_channel};
use tokio::sync::oneshot;
use tokio::task::{JoinSet, LocalSet};

use crate::blocking::THREADS_MAX;

/// The receiving thread runs the future as a task.
pub type Call<T> = Box<dyn FnOnce(Rc<T>) -> LocalBoxFuture<'static, ()> + Send>;

/// A call, and the receiver of its result. Dropping the receiver cancels nothing.
pub fn new<T: 'static, R: Send + 'static>(
    work: impl AsyncFnOnce(&T) -> R + Send + 'static,
) -> (Call<T>, oneshot::Receiver<R>) {
    let (done, result) = oneshot::channel();
    let call: Call<T> =
        Box::new(move |target| Box::pin(async move { drop(done.send(work(&*target).await)) }));
    (call, result)
}

/// Starts a thread that creates a value and runs its calls concurrently. The thread ends when all
/// senders are dropped and all calls are done. The senders must bound their calls.
pub(crate) fn serve<T: 'static>(
    name: &str,
    create: impl FnOnce() -> Rc<T> + Send + 'static,
) -> io::Result<UnboundedSender<Call<T>>> {
    let runtime =
        Builder::new_current_thread().max_blocking_threads(THREADS_MAX).enable_all().build()?;
    let (sender, mut calls) = unbounded_channel::<Call<T>>();
    thread::Builder::new().name(name.to_owned()).spawn(move || {
        LocalSet::new().block_on(&runtime, async {
            let target = create();
            let mut running = JoinSet::new();
            while let Some(call) = calls.recv().await {
                while running.try_join_next().is_some() {}
                running.spawn_local(call(Rc::clone(&target)));
            }
            running.join_all().await;
        });
    })?;
    Ok(sender)
}
