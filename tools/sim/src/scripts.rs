//! Clients that are written as plain sequences of requests and checks. The world runs each script
//! as a task: it delivers one request at a time, and resumes the task with the response.
//!
//! A script keeps a model of its sessions, and ends at the first response that contradicts it.

mod connection;
mod contexts;
mod imports;
mod lives;

use std::fmt;
use std::pin::Pin;
use std::rc::Rc;
use std::task::{Context, Poll, Waker};

use model::api::Reply;
use model::ask::Ask;
use model::context::ContextReply;
use model::error::Code;
use model::ids::Seq;

use crate::client::Move;
use crate::count::Reached;
use crate::dice::{Concern, Dice};
use crate::event::Event;
use crate::ground::Ground;
use crate::node::Caller;
use crate::options::Options;
use crate::queue::{MILLI, SECOND};
use crate::verdict::Kind;
use crate::world::World;

use connection::{Checked, Connection};

/// The number of the first of these clients, far above those of the others.
const FIRST: usize = 1 << 37;
/// Microseconds within which a replica must respond to the audit.
const AUDIT: u64 = 20 * SECOND;

pub(crate) struct Script {
    /// What it reports if a check fails.
    kind: Kind,
    connection: Connection,
    /// `None` once it has ended.
    task: Option<Pin<Box<dyn Future<Output = Checked>>>>,
    /// The request that is being delivered.
    request: Option<Ask>,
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

    /// Runs the task up to its next request.
    ///
    /// # Errors
    /// The check that has failed.
    fn resume(&mut self, ground: &mut Ground) -> Checked<Vec<Move>> {
        let Some(task) = &mut self.task else { return Ok(Vec::new()) };
        let mut context = Context::from_waker(Waker::noop());
        let state = self.connection.enter(ground, || task.as_mut().poll(&mut context));
        if let Poll::Ready(outcome) = state {
            (self.task, self.request) = (None, None);
            return outcome.map(|()| Vec::new());
        }
        let (after, request) = self.connection.take_request();
        self.request = Some(request);
        self.node = self.connection.index(ground.tags.len());
        Ok(vec![Move::Wake { after }])
    }

    fn send(&mut self, ground: &Ground) -> Vec<Move> {
        if ground.hushed {
            return vec![Move::Wake { after: 20 * MILLI }];
        }
        let request = self.request.clone().expect("a waiting script has a request");
        self.number += 1;
        vec![Move::Ask { after: 0, node: self.node, number: self.number, request }]
    }

    /// Takes a response; `None` if the connection was lost.
    fn receive(&mut self, reply: Option<Reply>, ground: &mut Ground) -> Checked<Vec<Move>> {
        if let Some(Reply::NotLeader { leader }) = reply {
            let hint = leader.and_then(|leader| ground.node_of(leader));
            self.node = hint.unwrap_or_else(|| self.connection.index(ground.tags.len()));
            return Ok(vec![Move::Wake { after: if hint.is_some() { 0 } else { 30 * MILLI } }]);
        }
        self.connection.put_response(reply);
        self.resume(ground)
    }
}

impl World {
    pub(crate) fn start_scripts(&mut self) {
        if self.options.imports {
            // A restore needs the operators' targets, which record the cluster's protocol.
            self.spread_intent();
        }
        for place in 0..self.scripts.len() {
            self.queue.plan(self.now() + SECOND, Event::Wake { client: FIRST + place });
        }
    }

    /// Handles an event of a script. Returns any other event.
    pub(crate) fn script_event(&mut self, event: Event) -> Option<Event> {
        let client = match &event {
            Event::Wake { client }
            | Event::Answer(Caller { client, .. }, _)
            | Event::CutOff(Caller { client, .. }) => *client,
            _ => return Some(event),
        };
        let script = client.checked_sub(FIRST).and_then(|place| self.scripts.get_mut(place));
        let Some(script) = script else { return Some(event) };
        let moves = match event {
            Event::Answer(_, reply) => script.receive(Some(reply), &mut self.ground),
            Event::CutOff(_) => script.receive(None, &mut self.ground),
            _ if script.request.is_some() => Ok(script.send(&self.ground)),
            _ => script.resume(&mut self.ground),
        };
        match moves {
            Ok(moves) => self.carry_out(client, moves),
            Err(text) => self.findings.add(script.kind, format!("{text:.600}")),
        }
        None
    }

    /// Repeats the last reads of the scripts at every replica. Each must respond the same.
    pub(crate) fn audit_scripts(&mut self) {
        let reads = self.scripts.iter().flat_map(|script| script.connection.take_last_reads());
        for (request, wanted) in reads.collect::<Vec<_>>() {
            let session = request.session().expect("scripts read sessions");
            for tag in self.wanted(self.group_of(session.as_str())) {
                let node = self.place_of(tag).expect("a node of the cluster");
                self.compare_replica(node, &request, &wanted);
            }
        }
    }

    fn compare_replica(&mut self, node: usize, request: &Ask, wanted: &Reply) {
        let bound = self.now() + AUDIT;
        let found = loop {
            match self.ask_one(node, request.clone()) {
                // As in the audit of the other sessions, a damaged disk may fail to be read.
                Some(Reply::Refused(refusal))
                    if refusal.code == Code::ArchiveReadUnavailable && self.nodes[node].scarred =>
                {
                    return;
                }
                None | Some(Reply::Refused(_) | Reply::NotLeader { .. }) if self.now() < bound => {
                    self.run_until(self.now() + 50 * MILLI);
                }
                found => break found,
            }
        };
        self.counters.reach(Reached::ReplicaCompared);
        if found.clone().map(without_progress) != Some(without_progress(wanted.clone())) {
            let (found, wanted) = (format!("{found:?}"), format!("{wanted:?}"));
            let text = format!("{request:?}: {wanted:.400} and, at node {node}, {found:.400}");
            self.findings.add(Kind::StateDiffers, text);
        }
    }
}

/// A response without what the archiver changes between two reads.
fn without_progress(mut reply: Reply) -> Reply {
    if let Reply::Context(context) = &mut reply
        && let ContextReply::Record(record) = &mut **context
    {
        record.archived_seq = Seq(0);
    }
    reply
}
