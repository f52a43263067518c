//! Clients that are written as plain sequences of requests and checks. The world runs each script
//! as a task: it delivers one request at a time, and resumes the task with the response.
//!
//! A script keeps a model of its sessions, and ends at the first response that contradicts it.

mod connection;
mod contexts;
mod expiries;
mod imports;
mod lives;
mod redactions;
mod resends;

use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use histories::verdict::Kind;
use model::api::Reply;
use model::request::Request;

use crate::base::dice::{Concern, Dice};
use crate::base::queue::MILLI;
use crate::clients::client::Move;
use crate::clients::ground::Ground;
use crate::options::Options;

use connection::{Checked, Connection};

/// The number of each request whose response is lost.
pub(crate) const UNANSWERED: u64 = u64::MAX;

pub(crate) struct Script {
    /// What it reports if a check fails.
    pub(crate) kind: Kind,
    connection: Connection,
    /// `None` once it has ended.
    task: Option<Pin<Box<dyn Future<Output = Checked>>>>,
    /// The request that is being delivered.
    request: Option<Request>,
    /// Identifies the present attempt to deliver it.
    number: u64,
    node: usize,
}

impl fmt::Debug for Script {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "the client for {:?}, at {:.300}", self.kind, format!("{:?}", self.request))
    }
}

impl Script {
    /// The scripts of a run.
    pub(crate) fn all(options: &Options) -> Vec<Script> {
        let connection = |place| Connection::new(Dice::new(options.seed, Concern::Script(place)));
        let mut scripts = Vec::new();
        if options.contexts {
            scripts.push(Script::new(Kind::ContextDiffers, connection(0), contexts::run));
        }
        if options.imports {
            scripts.push(Script::new(Kind::ImportDiffers, connection(1), imports::run));
        }
        if options.reuse {
            let (kind, lives) = (Kind::LivesMixed, Rc::new(lives::Lives::default()));
            scripts.push(Script::new(kind, connection(2), |it| lives::own(it, Rc::clone(&lives))));
            scripts.push(Script::new(kind, connection(3), |it| lives::pipe(it, Rc::clone(&lives))));
            scripts.push(Script::new(kind, connection(4), |it| lives::copy(it, lives)));
        }
        if options.redactions {
            let run = |it| redactions::run(it, options.seed, options.groups);
            scripts.push(Script::new(Kind::RedactionDiffers, connection(5), run));
        }
        if options.expiries {
            scripts.push(Script::new(Kind::StateDiffers, connection(6), expiries::run));
        }
        if options.resends {
            scripts.push(Script::new(Kind::Doubled, connection(7), resends::run));
        }
        scripts
    }

    fn new<F>(kind: Kind, connection: Connection, run: impl FnOnce(Connection) -> F) -> Script
    where
        F: Future<Output = Checked> + 'static,
    {
        let task = Box::pin(run(connection.clone()));
        Script { kind, connection, task: Some(task), request: None, number: 0, node: 0 }
    }

    pub(crate) fn is_done(&self) -> bool {
        self.task.is_none()
    }

    pub(crate) fn has_request(&self) -> bool {
        self.request.is_some()
    }

    /// The script's last reads, each with its response.
    pub(crate) fn take_last_reads(&self) -> Vec<(Request, Reply)> {
        self.connection.take_last_reads()
    }

    /// Runs the task up to its next request.
    ///
    /// # Errors
    /// The check that has failed.
    pub(crate) fn resume(&mut self, ground: &mut Ground) -> Checked<Vec<Move>> {
        let Some(task) = &mut self.task else { return Ok(Vec::new()) };
        let mut context = Context::from_waker(Waker::noop());
        let state = self.connection.enter(ground, || task.as_mut().poll(&mut context));
        if let Poll::Ready(outcome) = state {
            (self.task, self.request) = (None, None);
            return outcome.map(|()| Vec::new());
        }
        let (after, request) = self.connection.take_request();
        self.request = Some(request);
        let mut moves = vec![Move::Wake { after }];
        if let Some((after, request)) = self.connection.take_unanswered()
            && !ground.hushed
        {
            moves.push(Move::Request { after, node: self.node, number: UNANSWERED, request });
        }
        self.node = self.connection.index(ground.tags.len());
        Ok(moves)
    }

    pub(crate) fn send(&mut self, ground: &Ground) -> Vec<Move> {
        if ground.hushed {
            return vec![Move::Wake { after: 20 * MILLI }];
        }
        let request = self.request.clone().expect("a waiting script has a request");
        self.number += 1;
        vec![Move::Request { after: 0, node: self.node, number: self.number, request }]
    }

    /// Takes a response; `None` if the connection was lost.
    pub(crate) fn receive(
        &mut self,
        reply: Option<Reply>,
        ground: &mut Ground,
    ) -> Checked<Vec<Move>> {
        if let Some(Reply::NotLeader { leader }) = reply {
            let hint = leader.and_then(|leader| ground.node_of(leader));
            self.node = hint.unwrap_or_else(|| self.connection.index(ground.tags.len()));
            return Ok(vec![Move::Wake { after: if hint.is_some() { 0 } else { 30 * MILLI } }]);
        }
        self.connection.put_response(reply);
        self.resume(ground)
    }
}
