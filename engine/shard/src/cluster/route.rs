//! Which node a request goes to: this node if it holds the session's group, else one that does, and
//! then the node that is named as the leader. The decision is made here; the caller that has the
//! connections carries it out.
//!
//! A request that was surely not carried out may be retried on another node. One that may have been
//! carried out may not, or it could take effect twice. The exceptions are reads, and appends that
//! the session recognizes as duplicates. For other commands, the caller may learn from the log that
//! an [attempt](model::request::Attempt) is lost, which counts as not carried out.
//!
//! A retried append is stored twice if the session forgets its producer during the retries. That
//! takes a whole table of other producers within seconds.

use model::api::Reply;
use model::cluster::{MemberId, NameTag};
use model::error::{Code, Refusal};
use model::ids::{Duration, Instant};
use model::limits::ANSWER_SECONDS;
use model::request::RetrySafety;

use crate::cluster::timing::Timing;

/// How long to look for a leader while too few nodes are connected to elect one.
pub const TIMEOUT_WITHOUT_QUORUM: Duration = Duration::from_secs(2);
/// The same while enough nodes are connected: they are only busy, and the client still waits. The
/// refusal reaches the client shortly before its timeout.
pub const TIMEOUT_WITH_QUORUM: Duration =
    Duration::from_secs(ANSWER_SECONDS).saturating_sub(Duration::from_millis(500));
const _: () = assert!(TIMEOUT_WITHOUT_QUORUM.as_micros() < TIMEOUT_WITH_QUORUM.as_micros());
// Once enough nodes are up to elect a leader, a pulse shows it, and a candidate stands within two
// election timeouts.
const _: () = assert!(
    Timing::DEFAULT.pulse_interval.as_micros() + 2 * Timing::DEFAULT.election_timeout().as_micros()
        < TIMEOUT_WITHOUT_QUORUM.as_micros()
);
/// The first pause: after a leadership transfer, the new leader needs a few writes of its log
/// before it leads.
const PAUSE_MIN: Duration = Duration::from_millis(2);
/// The longest pause: an election takes longer than a transfer. Each pause is twice as long as the
/// one before.
const PAUSE_MAX: Duration = Duration::from_millis(16);
/// A request that has waited for long pauses for this fraction of that time: retries of many
/// waiting requests would slow the nodes down that they wait for.
const PAUSE_SHARE: u64 = 32;

/// What the caller does next with a request.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Step {
    /// Ask this node's shard.
    Here,
    /// Ask another node.
    There(NameTag),
    /// Ask a node that should not hold the group, but may still hold it. The number selects one of
    /// them, in order. If there is no such node, the outcome is [`StepOutcome::Unreached`].
    Anyone(usize),
    /// Wait so long, then report [`StepOutcome::Waited`].
    Wait(Duration),
    /// Stop, and answer the client with this code.
    End(Code),
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum StepOutcome {
    /// The node does not lead and did not carry the request out. It may name the leader.
    Elsewhere(Option<MemberId>),
    /// No request was sent: there is no connection, or no room on it.
    Unreached,
    /// The request was sent, but no answer came.
    Unknown,
    /// The same, and another node leads by now.
    Replaced(MemberId),
    /// The pause is over.
    Waited,
}

/// The state of one request while it is routed.
#[derive(Debug, Clone)]
pub struct Route {
    own: NameTag,
    /// The nodes that should hold the group, in the order in which they are asked.
    replicas: Vec<NameTag>,
    safety: RetrySafety,
    /// Whether a node that did not answer may have carried the request out.
    may_be_done: bool,
    began: Instant,
    /// How long to look for a leader.
    timeout: Duration,
    /// Nodes that were asked since the last pause.
    asked: Vec<NameTag>,
    /// The node that was last named as the leader.
    leader: Option<NameTag>,
    /// How many nodes were asked that should not hold the group, and whether one was since the last
    /// pause.
    strayed: (usize, bool),
    /// The next pause.
    /// Invariant: `PAUSE_MIN` doubled some times, and never more than `PAUSE_MAX`.
    pause: Duration,
}

impl Route {
    /// A request for a group that `replicas` hold. `leader` is its last known leader.
    pub fn new(
        own: NameTag,
        replicas: Vec<NameTag>,
        leader: Option<NameTag>,
        safety: RetrySafety,
        now: Instant,
    ) -> Route {
        let (asked, strayed) = (Vec::new(), (0, false));
        Route {
            own,
            replicas,
            safety,
            may_be_done: false,
            began: now,
            timeout: TIMEOUT_WITHOUT_QUORUM,
            asked,
            leader,
            strayed,
            pause: PAUSE_MIN,
        }
    }

    /// The first node to ask.
    pub fn first(&mut self) -> Step {
        if self.replicas.contains(&self.own) {
            return self.ask(self.own);
        }
        match self.leader.take().or_else(|| self.untried()) {
            Some(node) => self.ask(node),
            None => Step::End(Code::RaftUnavailable),
        }
    }

    /// Asks a certain node. A caller that knows the current leader begins with this step.
    pub fn ask(&mut self, node: NameTag) -> Step {
        self.asked.push(node);
        if node == self.own { Step::Here } else { Step::There(node) }
    }

    /// Sets whether enough nodes are connected to elect a leader. If so, the request waits as long
    /// as its client.
    pub fn note_quorum(&mut self, is_connected: bool) {
        self.timeout = if is_connected { TIMEOUT_WITH_QUORUM } else { TIMEOUT_WITHOUT_QUORUM };
    }

    /// What to do after a step that brought no answer.
    pub fn next(&mut self, outcome: StepOutcome, now: Instant) -> Step {
        let waited = now.since(self.began);
        let unanswered = matches!(outcome, StepOutcome::Unknown | StepOutcome::Replaced(_));
        self.may_be_done |= unanswered && self.safety != RetrySafety::ReadOnly;
        // A newly named leader is asked, however late it is.
        let is_over = self.timeout <= waited && !matches!(outcome, StepOutcome::Replaced(_));
        if is_over || (self.may_be_done && self.safety == RetrySafety::Unsafe) {
            let code = if self.may_be_done { Code::RaftTimeout } else { Code::RaftUnavailable };
            return Step::End(code);
        }
        match outcome {
            StepOutcome::Waited => {
                self.asked.clear();
                self.strayed.1 = false;
                return match self.leader.take() {
                    Some(leader) => self.ask(leader),
                    None => self.first(),
                };
            }
            StepOutcome::Elsewhere(Some(leader)) | StepOutcome::Replaced(leader) => {
                let leader = leader.tag();
                if !self.asked.contains(&leader) {
                    return self.ask(leader);
                }
                // That node was asked and named itself, or an election is in progress.
                self.leader = Some(leader);
                return self.pause(waited);
            }
            StepOutcome::Elsewhere(None) | StepOutcome::Unreached | StepOutcome::Unknown => {}
        }
        // This node may be one that should hold the group and does not yet.
        let last_leader = self.leader.filter(|leader| !self.asked.contains(leader));
        match last_leader.or_else(|| self.untried()) {
            Some(node) => self.ask(node),
            // A group that is moving to the nodes that should hold it may still be elsewhere.
            None if !self.strayed.1 => {
                self.strayed = (self.strayed.0 + 1, true);
                Step::Anyone(self.strayed.0 - 1)
            }
            None => self.pause(waited),
        }
    }

    /// The answer for the client. If the request may have been carried out, a second node may
    /// refuse it because of the first attempt's effect, or because it does not know that effect
    /// yet. Such a refusal says nothing about the outcome, so the client gets `RaftTimeout`.
    pub fn answer(&self, reply: Reply) -> Reply {
        match reply {
            Reply::Refused(_) if self.may_be_done => Refusal::from(Code::RaftTimeout).into(),
            reply => reply,
        }
    }

    fn pause(&mut self, waited: Duration) -> Step {
        let pause = self.pause;
        assert!((PAUSE_MIN..=PAUSE_MAX).contains(&pause), "pauses are bounded");
        self.pause = PAUSE_MAX.min(pause * 2);
        Step::Wait(pause.max(waited / PAUSE_SHARE))
    }

    fn untried(&self) -> Option<NameTag> {
        self.replicas.iter().copied().find(|node| !self.asked.contains(node))
    }
}
