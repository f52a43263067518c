//! What reconciliation asks of the worker and of the groups. An error is a text for the operator.

use model::api::{Reply, UnarchivedRow};
use model::ask::{Ask, Query};
use model::ending::NumberedLife;
use model::error::Code;
use model::ids::{ArchiveId, Micros, SessionId};

use super::{Host, Reconciler};
use crate::archiver::job::{Job, JobOutcome};
use crate::deletion::DeletionMark;
use crate::ownership::OwnerNote;
use crate::redaction::RedactionMark;
use crate::store::evidence::{Counted, Counter, Holding};
use crate::store::{Store, Trouble};

/// Attempts of one request. An election or a full queue must not cost a whole pass.
const TRIES: u32 = 4;
pub(super) const UNEXPECTED: &str = "the archive gave an unexpected response";

#[derive(Debug, Clone)]
pub enum Request {
    Counter(String),
    Raise { name: String, found: u64, count: u64 },
    Owner,
    Holding(NumberedLife),
    AllDeletions(Option<String>),
    Deletions(SessionId),
    Redactions(SessionId),
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Response {
    Counter(Option<Counted>),
    Raised(bool),
    Owner(Option<OwnerNote>),
    /// An error if the life's objects are damaged, or have two histories.
    Holding(Result<Box<Holding>, String>),
    /// The marks, and where the next page begins.
    Deletions(Vec<DeletionMark>, Option<String>),
    Redactions(Vec<RedactionMark>),
}

impl Request {
    pub(crate) async fn run(
        &self,
        store: &impl Store,
        archive: ArchiveId,
        now: Micros,
    ) -> Result<Response, Trouble> {
        Ok(match self {
            Request::Counter(name) => Response::Counter(store.counter(name).await?),
            Request::Raise { name, found, count } => {
                let owner = store.owner().await?;
                let new = Counter { count: *count, archive: archive.0, owner, written_at: now.0 };
                Response::Raised(store.replace_counter(name, *found, &new).await?)
            }
            Request::Owner => Response::Owner(match store.owner().await {
                // A damaged note must not stop the comparison.
                Err(Trouble::Lasting(_)) => None,
                note => note?,
            }),
            Request::Holding(life) => Response::Holding(match store.holding(life).await {
                Err(Trouble::Broken(why)) => Err(why),
                holding => Ok(Box::new(holding?)),
            }),
            Request::AllDeletions(after) => {
                let (marks, next) = store.all_deletions(after.as_deref()).await?;
                Response::Deletions(marks, next)
            }
            Request::Deletions(id) => Response::Deletions(store.deletions(id).await?, None),
            Request::Redactions(id) => Response::Redactions(store.redactions(id).await?),
        })
    }
}

impl<H: Host> Reconciler<'_, H> {
    pub(super) async fn request(
        &self,
        archive: ArchiveId,
        request: Request,
    ) -> Result<Response, String> {
        match self.perform(Job::Reconcile { archive, request }).await? {
            JobOutcome::Reconciled(response) => Ok(response),
            _ => Err(UNEXPECTED.to_owned()),
        }
    }

    pub(super) async fn perform(&self, job: Job) -> Result<JobOutcome, String> {
        self.with_retries(async || match self.host.perform(job.clone()).await {
            Some(JobOutcome::Unavailable(why)) => Err(why),
            outcome => outcome.ok_or_else(|| "the archiver's queue is full".to_owned()),
        })
        .await
    }

    /// Sends a request to its session's group; `None` if the group has no such session.
    pub(super) async fn call(&self, ask: Ask) -> Result<Option<Reply>, String> {
        self.with_retries(async || match self.host.call(ask.clone()).await {
            Reply::Refused(refusal) if refusal.code == Code::SessionNotFound => Ok(None),
            Reply::Refused(refusal) => Err(refusal.message.to_string()),
            Reply::NotLeader { .. } => Err("a group has no leader".to_owned()),
            reply => Ok(Some(reply)),
        })
        .await
    }

    /// The state of an id as its group has it, so that a lagging replica never counts as behind.
    pub(super) async fn session(
        &self,
        archive: ArchiveId,
        id: &SessionId,
    ) -> Result<Option<UnarchivedRow>, String> {
        match self.call(Query::Record(archive, id.clone()).into()).await? {
            Some(Reply::Unarchived(mut page)) => Ok(page.rows.pop()),
            _ => Ok(None),
        }
    }

    /// Whether the cluster serves a life in this generation.
    pub(super) async fn serves(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
    ) -> Result<bool, String> {
        let found = self.session(archive, life.session()).await?;
        Ok(found.is_some_and(|it| it.row.life() == life.life && it.generation == life.generation))
    }

    /// The deletion marks of a life.
    pub(super) async fn marks(
        &self,
        archive: ArchiveId,
        life: &NumberedLife,
    ) -> Result<Vec<DeletionMark>, String> {
        match self.request(archive, Request::Deletions(life.session().clone())).await? {
            Response::Deletions(marks, _) => {
                Ok(marks.into_iter().filter(|mark| mark.is_of(life)).collect())
            }
            _ => Err(UNEXPECTED.to_owned()),
        }
    }

    pub(super) async fn with_retries<T>(
        &self,
        work: impl AsyncFn() -> Result<T, String>,
    ) -> Result<T, String> {
        let mut failures = 0;
        while !self.host.is_stopping() {
            match work().await {
                Err(_) if failures + 1 < TRIES => self.host.sleep(self.retry_pause(failures)).await,
                result => return result,
            }
            failures += 1;
        }
        Err("the server stops".to_owned())
    }
}
