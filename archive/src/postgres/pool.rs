//! A bounded pool of database connections.

use std::sync::Arc;
use std::time::{Duration, Instant};

use objects::locked::Locked;
use objects::store::{ArchiveError, ArchiveResult};
use tokio::runtime::Handle;
use tokio::sync::{OwnedSemaphorePermit, Semaphore};
use tokio::time::timeout;
use tokio_postgres::{Client, Error, Row};

use super::columns::Parameter;
use super::error::classify;
use super::target::{Link, STATEMENT_TIMEOUT, Target};
use crate::retry::{Retries, User};

/// Connections that are idle for longer are closed: other clients need connections to the database
/// too.
const IDLE: Duration = Duration::from_secs(10);

#[derive(Debug)]
pub(super) struct Pool {
    target: Target,
    /// `None` in a server, which repeats whole operations.
    retries: Option<Retries>,
    /// One permit for each connection that is in use, or abandoned and not closed yet.
    permits: Arc<Semaphore>,
    /// Idle connections and when each became idle. The last one was used most recently.
    idle: Locked<Vec<(Link, Instant)>>,
}

impl Pool {
    pub(super) fn new(target: Target, size: usize, user: User) -> Pool {
        let retries = (user == User::Command).then(|| Retries::new(user));
        Pool { target, retries, permits: Arc::new(Semaphore::new(size)), idle: Locked::default() }
    }

    pub(super) async fn query(
        &self,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> ArchiveResult<Vec<Row>> {
        self.run_statement(async |client| client.query_typed(statement, parameters).await).await
    }

    /// Returns the number of changed rows.
    pub(super) async fn execute(
        &self,
        statement: &str,
        parameters: &[Parameter<'_>],
    ) -> ArchiveResult<u64> {
        self.run_statement(async |client| client.execute_typed(statement, parameters).await).await
    }

    /// Runs one statement outside a transaction. The refusal of a value keeps the connection, or
    /// the sessions that the database refuses in every round would take the others' time.
    async fn run_statement<T>(
        &self,
        statement: impl AsyncFn(&Client) -> Result<T, Error>,
    ) -> ArchiveResult<T> {
        let work = async |client: &Client| match statement(client).await {
            Ok(value) => Ok(Ok(value)),
            Err(error) => match classify(&error) {
                refusal @ ArchiveError::BadData(_) => Ok(Err(refusal)),
                _ => Err(error),
            },
        };
        self.run(work).await?
    }

    /// Runs `work`, which must be idempotent.
    pub(super) async fn run<T>(
        &self,
        work: impl AsyncFn(&Client) -> Result<T, Error>,
    ) -> ArchiveResult<T> {
        let attempt = async || self.run_once(&work).await;
        match &self.retries {
            Some(retries) => {
                retries.run(attempt, |it| matches!(it, Err(ArchiveError::Transient(_)))).await
            }
            None => attempt().await,
        }
    }

    /// Runs `work` with a connection. If it fails, the connection is closed, because it may be in
    /// the middle of a transaction.
    async fn run_once<T>(
        &self,
        work: impl AsyncFn(&Client) -> Result<T, Error>,
    ) -> ArchiveResult<T> {
        let permit = Arc::clone(&self.permits).acquire_owned().await;
        let permit = permit.expect("the semaphore is never closed");
        let done = timeout(STATEMENT_TIMEOUT, async {
            let link = match self.idle() {
                Some(link) => link,
                // Boxed, so that the future of each statement stays small and shallow.
                None => Box::pin(self.target.connect()).await?,
            };
            let mut lease = Lease { pool: self, held: Some((link, permit)), is_answered: false };
            let done = work(lease.client()).await;
            lease.is_answered = true;
            let value = done.map_err(|error| classify(&error))?;
            lease.release();
            Ok(value)
        });
        done.await.unwrap_or_else(|_| {
            let seconds = STATEMENT_TIMEOUT.as_secs();
            Err(ArchiveError::Transient(format!("no answer of PostgreSQL within {seconds} s")))
        })
    }

    /// Takes the most recently used connection, and closes those that have been idle for too long.
    fn idle(&self) -> Option<Link> {
        let mut idle = self.idle.lock();
        idle.retain(|(link, since)| !link.client.is_closed() && since.elapsed() < IDLE);
        idle.pop().map(|(link, _)| link)
    }
}

/// A connection in use. If it is dropped without `release`, the connection is closed and keeps its
/// permit until then, because the server may still be running its statement, for example while it
/// waits for a lock.
struct Lease<'a> {
    pool: &'a Pool,
    held: Option<(Link, OwnedSemaphorePermit)>,
    is_answered: bool,
}

impl Lease<'_> {
    fn client(&self) -> &Client {
        &self.held.as_ref().expect("the connection is held until its release").0.client
    }

    fn release(mut self) {
        if let Some((link, _permit)) = self.held.take() {
            self.pool.idle.lock().push((link, Instant::now()));
        }
    }
}

impl Drop for Lease<'_> {
    fn drop(&mut self) {
        let Some((link, permit)) = self.held.take() else { return };
        // Without a runtime the connection is already closed.
        let Ok(runtime) = Handle::try_current() else { return };
        let cancel = (!self.is_answered).then(|| self.pool.target.cancel(&link.client));
        runtime.spawn(async move {
            let Link { client, mut ended } = link;
            drop(client);
            if let Some(cancel) = cancel {
                // Cancelling ends the statement sooner. A pooler may not forward the request.
                let _ = timeout(STATEMENT_TIMEOUT, cancel).await;
            }
            if timeout(STATEMENT_TIMEOUT, &mut ended).await.is_err() {
                ended.abort();
            }
            drop(permit);
        });
    }
}
