//! Finds the forks that keep events of a session: its forks, their forks, and so on.
//!
//! | kind of fork | found by | after a fork between them was deleted |
//! | --- | --- | --- |
//! | shared | [`call::sharers`], and its origin | always |
//! | of a stream | its ancestors | while that deletion has a receipt or a tombstone |
//! | copied | its origin | by the `bridge` of that fork |

use std::collections::{BTreeSet, VecDeque};
use std::ops::RangeInclusive;

use http::Problem;
use model::api::{List, SessionRow, Visibility};
use model::call::{self, Sessions};
use model::command::Principal;
use model::ending::Deletion;
use model::ids::{Micros, Seq, SessionId};
use model::life::Life;
use model::limits::LIST_LIMIT_MAX;
use node::Gateway;
use runtime::rt;

use super::bridge::bridged;
use super::stream_tombstone;

/// A search ends once it has found more forks than this.
pub(crate) const FORKS_MAX: usize = 10_000;

#[derive(Debug)]
pub struct KeepingFork {
    pub life: Life,
    pub creator: Principal,
    pub(crate) parent: Option<Parent>,
}

/// The session that a fork of any kind has its first events from.
#[derive(Debug)]
pub(crate) struct Parent {
    pub(crate) session: SessionId,
    /// A stream names its parent by the id alone, so it only knows that the parent is older.
    created_at: RangeInclusive<Micros>,
    /// The last event that has some of the parent's text.
    pub(crate) shared_seq: Seq,
}

impl Parent {
    pub(crate) fn of(row: &SessionRow) -> Option<Parent> {
        let of_stream = row.stream.as_ref().and_then(|stream| stream.fork.as_ref());
        if let Some(fork) = of_stream {
            let (session, created_at) =
                (fork.ancestors.first()?.clone(), Micros(0)..=row.created_at);
            let shared_seq = if fork.part == 0 { fork.seq } else { fork.seq.next() };
            return Some(Parent { session, created_at, shared_seq });
        }
        let origin = row.forked_from.as_ref()?;
        let (session, created_at) = (origin.session.clone(), origin.created_at..=origin.created_at);
        Some(Parent { session, created_at, shared_seq: origin.seq })
    }

    pub(crate) fn is(&self, life: &Life) -> bool {
        self.session == life.session && self.created_at.contains(&life.created_at)
    }
}

#[derive(Debug, Default)]
pub struct KeepingForks {
    /// Each fork comes after the one through which it was found.
    pub forks: Vec<KeepingFork>,
    /// Whether the search has ended at its limit.
    pub(crate) has_more: bool,
}

/// Finds the forks of a session that exists or was deleted, including those of other clients and
/// those that have expired.
pub async fn find(gateway: &Gateway, origin: Life) -> Result<KeepingForks, Problem> {
    search(gateway, origin, FORKS_MAX).await
}

/// Whether a session has such a fork, or the search fails.
pub(crate) async fn may_exist(gateway: &Gateway, origin: Life) -> bool {
    !search(gateway, origin, 0).await.is_ok_and(|found| !found.has_more)
}

async fn search(gateway: &Gateway, origin: Life, limit: usize) -> Result<KeepingForks, Problem> {
    let mut search = Search {
        gateway,
        limit,
        found: KeepingForks::default(),
        named: BTreeSet::from([origin.clone()]),
        queued: BTreeSet::from([origin.clone()]),
        queue: VecDeque::from([(origin, Sharers::Unknown)]),
    };
    while !search.found.has_more
        && let Some((life, sharers)) = search.queue.pop_front()
    {
        if sharers == Sharers::Unknown {
            search.add_sharers(&life).await?;
        }
        search.add_direct_forks(&life).await?;
        search.add_stream_forks(&life).await?;
    }
    Ok(search.found)
}

struct Search<'a> {
    gateway: &'a Gateway,
    /// The most forks to find.
    limit: usize,
    found: KeepingForks,
    /// The origin and the forks that were found.
    named: BTreeSet<Life>,
    /// Sessions whose forks have yet to be listed, and all that were ever among them.
    queue: VecDeque<(Life, Sharers)>,
    queued: BTreeSet<Life>,
}

/// Whether the sessions that share events of a session were found with those of its base.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
enum Sharers {
    Known,
    Unknown,
}

impl Search<'_> {
    async fn add_sharers(&mut self, life: &Life) -> Result<(), Problem> {
        let Sessions { rows, more, .. } = self.gateway.request(call::sharers(life.clone())).await?;
        self.found.has_more |= more;
        for row in rows {
            // That session may be deleted, and have copied forks too.
            if let Some(origin) = &row.forked_from {
                self.enqueue(origin.life(), Sharers::Known);
            }
            self.add(row, Sharers::Known);
            rt::yield_now().await;
        }
        Ok(())
    }

    async fn add_direct_forks(&mut self, life: &Life) -> Result<(), Problem> {
        let mut list = Some(List { forked_from: Some(life.session.clone()), ..List::default() });
        while let Some(rows) = self.next_page(&mut list).await? {
            let is_fork = |row: &SessionRow| {
                row.forked_from.as_ref().is_some_and(|origin| origin.created_at == life.created_at)
            };
            rows.into_iter().filter(is_fork).for_each(|row| self.add(row, Sharers::Unknown));
        }
        Ok(())
    }

    /// A stream names its ancestors by their ids alone. So it counts only if its branch began while
    /// this life had the id.
    async fn add_stream_forks(&mut self, life: &Life) -> Result<(), Problem> {
        let mut list = Some(List { descendants_of: Some(life.session.clone()), ..List::default() });
        while let Some(rows) = self.next_page(&mut list).await? {
            if rows.is_empty() {
                continue;
            }
            let Some(lifetime) = self.lifetime(life).await? else { break };
            for row in rows {
                let fork = row.stream.as_ref().and_then(|stream| stream.fork.as_ref());
                let ancestors = fork.into_iter().flat_map(|fork| &fork.ancestors);
                // If the first fork of the branch still exists, its own list has this row.
                let began_at = match ancestors.take_while(|id| **id != life.session).last() {
                    None => Some(row.created_at),
                    Some(first) => self.creation_of_deleted(first).await?,
                };
                if began_at.is_some_and(|at| lifetime.contains(&at) && at <= row.created_at) {
                    self.add(row, Sharers::Unknown);
                }
            }
        }
        Ok(())
    }

    /// When the last deleted stream with an id was created; `None` if its deletion is forgotten.
    async fn creation_of_deleted(&self, stream: &SessionId) -> Result<Option<Micros>, Problem> {
        if let Some(deletion) = self.deletion(stream, None).await? {
            return Ok(Some(deletion.created_at));
        }
        Ok(stream_tombstone::find(self.gateway, stream).await?.map(|it| it.created_at))
    }

    /// When a session had its id; `None` if its deletion is forgotten.
    async fn lifetime(&self, life: &Life) -> Result<Option<RangeInclusive<Micros>>, Problem> {
        let row = self.gateway.request(call::session(life.session.clone())).await;
        let end = match call::found(row)? {
            Some(row) if row.created_at == life.created_at => Some(Micros(u64::MAX)),
            _ => self.deletion(&life.session, Some(life.created_at)).await?.map(|it| it.deleted_at),
        };
        Ok(end.map(|end| life.created_at..=end))
    }

    async fn deletion(
        &self,
        session: &SessionId,
        created_at: Option<Micros>,
    ) -> Result<Option<Box<Deletion>>, Problem> {
        Ok(call::found(self.gateway.request(call::deletion(session.clone(), created_at)).await)?)
    }

    /// Reads a page of a list, and leaves the request for the next page in its place.
    async fn next_page(&self, next: &mut Option<List>) -> Result<Option<Vec<SessionRow>>, Problem> {
        let Some(list) = next.take().filter(|_| !self.found.has_more) else { return Ok(None) };
        let page =
            List { limit: LIST_LIMIT_MAX, visibility: Visibility::WithExpired, ..list.clone() };
        let Sessions { rows, more, .. } = self.gateway.request(page).await?;
        let last = rows.last().filter(|_| more);
        *next = last.map(|last| List { cursor: Some(last.id.as_str().into()), ..list });
        Ok(Some(rows))
    }

    fn add(&mut self, row: SessionRow, sharers: Sharers) {
        if let Some(deleted) = bridged(&row.id) {
            return self.enqueue(deleted, Sharers::Unknown);
        }
        let life = row.life();
        if !self.named.insert(life.clone()) {
            return;
        }
        if self.found.forks.len() == self.limit {
            self.found.has_more = true;
            return;
        }
        self.enqueue(life.clone(), sharers);
        let parent = Parent::of(&row);
        self.found.forks.push(KeepingFork { life, creator: row.creator, parent });
    }

    fn enqueue(&mut self, life: Life, sharers: Sharers) {
        if self.queued.insert(life.clone()) {
            self.queue.push_back((life, sharers));
        }
    }
}
