//! One core's share of a node's watches: those of the groups that belong to its shards. The changes
//! of a local replica therefore reach their watch without leaving the core.

use std::future::Future;
use std::pin::Pin;
use std::sync::Arc;
use std::task::{Context, Poll, Waker};
use std::time::Duration;

use model::api::{SessionChange, TailMessage, Watch};
use model::doubling::HashRange;
use model::error::{Code, Refusal};
use model::ids::GroupId;
use node::{Gateway, Tail};
use runtime::rt;

use super::fanout::Attempt;
use super::ready::{Ready, TopicWaker};

/// Retry interval for watching a group. Each attempt itself waits for a leader.
const PAUSE: Duration = Duration::from_millis(100);

pub(super) struct Watches {
    /// The number of their attempt.
    pub(super) attempt: u64,
    groups: Vec<Group>,
    /// The watches that have changes to read.
    ready: Ready,
    /// How many are not open yet; `None` after [`WatchEvent::Opened`].
    opening: Option<usize>,
}

pub(super) enum WatchEvent {
    /// All of them are open.
    Opened,
    Change(Box<SessionChange>),
    /// One of them was refused, or may have missed a change. They must not be polled again.
    Ended(Code),
}

struct Group {
    id: GroupId,
    bell: Arc<TopicWaker>,
    waker: Waker,
    watch: WatchState,
}

enum WatchState {
    Opening(Pin<Box<dyn Future<Output = Result<Tail, Refusal>>>>),
    Open(Tail),
}

impl Watches {
    pub(super) fn new(gateway: &Gateway, watch: fn(HashRange) -> Watch, attempt: Attempt) -> Self {
        let Attempt { number, doublings, .. } = attempt;
        let ready = Ready::default();
        let group = |(id, index)| {
            let bell = ready.bell(index);
            let gateway = gateway.clone();
            let watch = watch(HashRange { group: id, doublings });
            let opening = Box::pin(async move { open(&gateway, watch).await });
            let waker = Waker::from(Arc::clone(&bell));
            Group { id, bell, waker, watch: WatchState::Opening(opening) }
        };

        let all = (0..gateway.placement().groups_after(doublings)).map(GroupId);
        let own = all.filter(|id| gateway.hosts_shard_of(*id));
        let groups: Vec<Group> = own.zip(0..).map(group).collect();
        Watches { attempt: number, opening: Some(groups.len()), groups, ready }
    }

    pub(super) fn poll_next(&mut self, cx: &Context<'_>) -> Poll<WatchEvent> {
        loop {
            if self.opening.take_if(|count| *count == 0).is_some() {
                return Poll::Ready(WatchEvent::Opened);
            }
            let Some(index) = self.ready.next(cx.waker()) else { return Poll::Pending };
            let index = usize::try_from(index).expect("groups are counted in 32 bits");
            let Group { id, bell, waker, watch } = &mut self.groups[index];
            bell.reset();

            let cx = &mut Context::from_waker(waker);
            match watch {
                WatchState::Opening(opening) => match opening.as_mut().poll(cx) {
                    Poll::Ready(Ok(tail)) => {
                        *watch = WatchState::Open(tail);
                        waker.wake_by_ref();
                        self.opening = self.opening.map(|count| count - 1);
                    }
                    Poll::Ready(Err(refusal)) => {
                        let code = refusal.code.name();
                        tracing::debug!(group = id.0, code, "a group's changes cannot be watched");
                        return Poll::Ready(WatchEvent::Ended(refusal.code));
                    }
                    Poll::Pending => {}
                },
                WatchState::Open(tail) => {
                    let Poll::Ready(message) = tail.poll_next(cx) else { continue };
                    tail.written(message.as_ref().map_or(0, TailMessage::window_bytes));
                    let Some(TailMessage::Change(change)) = message else {
                        return Poll::Ready(WatchEvent::Ended(Code::RaftUnavailable));
                    };
                    waker.wake_by_ref();
                    return Poll::Ready(WatchEvent::Change(change));
                }
            }
        }
    }
}

/// Opens a watch on a group, as soon as a node can serve it. Gives up when the groups are doubled.
async fn open(gateway: &Gateway, watch: Watch) -> Result<Tail, Refusal> {
    let is_current = || watch.range().is_some_and(|it| it.doublings == gateway.doublings().ordered);
    loop {
        match gateway.follow(watch.clone()).await {
            Err(refusal)
                if [Code::RaftUnavailable, Code::RaftTimeout].contains(&refusal.code)
                    && is_current() =>
            {
                rt::sleep(PAUSE).await;
            }
            opened => return opened,
        }
    }
}
