//! The steps of one read share a heartbeat round.
//!
//! A replica answers the first step after a round, so its state has every write that was
//! acknowledged before the read began. That state never goes back while the process runs, so the
//! same replica can answer the later steps at once. This needs no lease and no clock.
//!
//! Another node may be behind that replica, and so may the same node after a restart. A step that
//! may reach another process therefore has its own round.

use std::cell::{Cell, OnceCell};
use std::rc::Rc;

use model::api::{Follow, Reply, TailMessage, TailOpen, Watch};
use model::cluster::{MemberId, NameTag};
use model::context::Kind;
use model::error::{Code, Refusal};
use model::ids::SessionId;
use model::request::Request;

use crate::routing::gateway::{Gateway, Tail};

/// Whether the next step of a read needs a heartbeat round. The steps run one after the other.
///
/// A step may miss writes that were acknowledged after the first step began. A reader that must see
/// such a write, for example its own, takes a new confirmation.
#[derive(Debug)]
pub struct Confirmation {
    session: SessionId,
    /// The process that answered the previous step.
    confirmed: Cell<Option<Process>>,
    /// Set if only this node may answer the steps.
    local: Option<Rc<LocalSteps>>,
}

/// How this node's shard has responded to the steps of another node's read.
#[derive(Debug, Default)]
pub(crate) struct LocalSteps {
    pub(crate) has_response: Cell<bool>,
    /// The leader that the shard has named instead of answering a step.
    pub(crate) redirect: OnceCell<Option<MemberId>>,
}

/// One run of a node's program. The same run may get a new value, which only costs a round.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Process {
    Own,
    Other { node: NameTag, connections_opened: u64 },
}

impl Confirmation {
    pub fn new(session: SessionId) -> Confirmation {
        Confirmation { session, confirmed: Cell::new(None), local: None }
    }

    /// For a read of another node's client. That node looks for another replica itself, since it
    /// may reach more of them.
    pub(crate) fn local(session: SessionId) -> (Confirmation, Rc<LocalSteps>) {
        let local = Rc::default();
        (Confirmation { local: Some(Rc::clone(&local)), ..Confirmation::new(session) }, local)
    }

    /// For steps that must see all that an open tail of this session has delivered so far.
    pub fn after(session: SessionId, tail: &Tail) -> Confirmation {
        Confirmation { confirmed: Cell::new(tail.confirmed), ..Confirmation::new(session) }
    }

    pub fn session(&self) -> &SessionId {
        &self.session
    }

    /// Has the next step see all writes that were acknowledged so far.
    pub fn renew(&self) {
        self.note(None);
    }

    fn check(&self, session: Option<&SessionId>) {
        assert_eq!(session, Some(&self.session), "a round confirms only its own group");
    }

    /// Whether a process may answer the next step without a round.
    pub(crate) fn covers(&self, process: Option<Process>) -> bool {
        process.is_some() && process == self.confirmed.get()
    }

    /// The other node to ask first. A replica that has failed one step is likely to fail the next.
    pub(crate) fn other_node(&self) -> Option<NameTag> {
        let Process::Other { node, .. } = self.confirmed.get()? else { return None };
        Some(node)
    }

    /// Records the process that has answered a step; `None` if it may have had no round.
    pub(crate) fn note(&self, process: Option<Process>) {
        self.confirmed.set(process);
        self.local.iter().for_each(|local| local.has_response.set(true));
    }
}

fn redirected(local: &LocalSteps, leader: Option<MemberId>) -> Refusal {
    local.redirect.get_or_init(|| leader);
    Code::RaftUnavailable.into()
}

impl Gateway {
    /// [`Gateway::call`] for one step of a read.
    pub async fn read(&self, query: Request, confirmation: &Confirmation) -> Reply {
        assert!(query.is_read(), "a command goes to the leader");
        confirmation.check(query.session());
        let is_confirmed = confirmation.covers(Some(Process::Own));
        if let Some(local) = &confirmation.local {
            let reply = Box::pin(self.call_here(Request { is_confirmed, ..query })).await;
            if let Reply::NotLeader { leader } = reply {
                return redirected(local, leader).into();
            }
            // A shard refuses some requests before their round.
            confirmation.note((!matches!(reply, Reply::Refused(_))).then_some(Process::Own));
            return reply;
        }
        if self.hub().cluster.is_alone() {
            // A single node's round sends no message.
            return self.start(Request { is_confirmed, ..query }).await;
        }
        Box::pin(self.carry(&query, Some(confirmation))).await
    }

    /// [`Gateway::follow`] for one step of a read. No later step sees an older row than the tail.
    ///
    /// # Errors
    /// The reason why the tail was refused.
    pub async fn follow_step(
        &self,
        open: TailOpen,
        confirmation: &Confirmation,
    ) -> Result<Tail, Refusal> {
        confirmation.check(Some(&open.session));
        self.open_step(open.into(), confirmation).await
    }

    /// The same for the watch of a context or conversation.
    ///
    /// # Errors
    /// The reason why the watch was refused.
    pub async fn watch_step(
        &self,
        kind: Kind,
        confirmation: &Confirmation,
    ) -> Result<Tail, Refusal> {
        let watch = Watch::Context(kind, confirmation.session.clone());
        self.open_step(watch.into(), confirmation).await
    }

    async fn open_step(&self, what: Follow, confirmation: &Confirmation) -> Result<Tail, Refusal> {
        let Some(local) = &confirmation.local else {
            return self.open_tail(what, Some(confirmation), &mut None).await;
        };
        let own = Some(Process::Own);
        let mut tail = self.tail(if confirmation.covers(own) { what.confirmed() } else { what });
        match tail.next().await {
            Some(TailMessage::Opened) => {
                confirmation.note(own);
                Ok(tail)
            }
            Some(TailMessage::Refused(refusal)) => {
                confirmation.note(own.filter(|_| refusal.code == Code::SessionClosed));
                Err(*refusal)
            }
            Some(TailMessage::Elsewhere { leader }) => Err(redirected(local, leader)),
            _ => Err(redirected(local, None)),
        }
    }

    /// The process that a message to a node reaches now.
    pub(crate) fn process(&self, node: NameTag) -> Process {
        if node == self.member().tag() {
            return Process::Own;
        }
        Process::Other { node, connections_opened: self.clients().connections_opened() }
    }
}
