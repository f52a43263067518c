//! The kinds of violations.

use std::fmt;

macro_rules! kinds {
    ($($variant:ident $name:literal,)*) => {
        /// What is wrong.
        #[derive(Debug, Clone, Copy, PartialEq, Eq, PartialOrd, Ord)]
        pub enum Kind {
            $(#[doc = $name] $variant,)*
        }

        impl Kind {
            /// The name in a report.
            pub fn name(self) -> &'static str {
                match self { $(Kind::$variant => $name),* }
            }
        }
    };
}

kinds! {
    // The log of a session.
    Hole "a seq is missing or duplicated",
    Phantom "an event that was never requested",
    Doubled "an event is duplicated",
    Changed "an event was changed",
    Lost "an acknowledged event is missing",
    Moved "an acknowledged event is at another seq",
    Reordered "events are not in the order of real time",
    Undead "a refused event is in the log",
    TwoFirsts "an event was reported as new twice",
    DedupeDiffers "a retry got an inconsistent response",
    ExpectedIgnored "an event does not follow its expected seq",
    WrongConflict "a conflict although the expected seq was right",
    StaleRead "a read misses an acknowledged event",
    FutureRead "a read shows an event before it was sent",
    ReadsBackward "a read is older than an earlier one",
    PageDiffers "a page differs from the log",
    TimeBackward "events' times run backward",
    ProducerOrder "events of a producer are not in its order",
    WrongRefusal "a refusal without a reason",
    SessionLost "an acknowledged session is missing",
    VersionWrong "a session's version does not match its changes",
    RowDiffers "two rows of one version differ",
    ListWrong "a list lacks a session or shows a wrong state",
    ReplicasDiffer "replicas hold different events",
    Undeleted "a deleted session is shown, or a new one is not as it was made",
    NotErased "something is left of a deleted session",
    ForkDiffers "a fork does not show the events that it was given",
    RunsMixed "two workers wrote at the same time, or an answer is not whole",
    ContextDiffers "a context or conversation does not show the changes that were acknowledged",
    ImportDiffers "an imported or moved session does not show what was acknowledged",
    LivesMixed "an event or a request has reached another life of its id",
    RedactionDiffers "a session shows a redacted event, or hides another one",
    // Tails.
    TailGap "a tail missed an event",
    TailRepeat "a tail received an event again",
    TailDiffers "a tail received an event that differs from the log",
    TailPhantom "a tail received an event that is not in the log",
    TailEarly "a tail received an event before it was requested",
    // Raft, by the paper's names.
    ElectionSafety "Election Safety: two leaders in a term",
    LeaderAppendOnly "Leader Append-Only: a leader replaced its own entry",
    LogMatching "Log Matching: entries of one index and term differ",
    LeaderCompleteness "Leader Completeness: a leader lacks a committed entry",
    StateMachineSafety "State Machine Safety: different entries were committed at one index",
    VotedTwice "a node voted twice in a term",
    TermBackward "a node went back to an older term",
    SaidTooSoon "a node sent a message about state that was not durable",
    Forgotten "durable state is missing after a restart",
    StateDiffers "equal logs, different state",
    CommitBackward "the commit index decreased",
    CommittedTooSoon "a committed entry is not on a majority of disks",
    CountedOlder "a leader committed an entry of an older term by counting replicas",
    ChangedTooSoon "a membership change began before the leader had committed an entry of its term, or during another change",
    SnapshotNamedTwice "two snapshots of a sender have the same name",
    HandedToLagging "leadership was transferred to a node that lacks committed entries",
    // Resources and life.
    BudgetExceeded "a limit is exceeded",
    NoLeader "no leader in time",
    NotDrained "a drained node leads a group",
    NotSettled "the members did not match the configuration in time",
    NotCaughtUp "a replica did not catch up in time",
    Unanswered "a request was not answered in time",
    TailDead "a tail did not resume in time",
    NotReady "a node did not become ready in time",
    TailSilent "a tail neither delivers nor ends",
    ReadyInVain "a ready node cannot serve a group",
    LeaderOutOfReach "a member cannot reach the leader, although all reach another voter",
    CannotOpen "a node cannot start after a crash",
    NotHealed "a damaged file is not healed",
    DiscardedTooEarly "a node discarded files that its cluster needs",
    StaysFull "deletions do not free a full disk",
    HarmedByMinority "work that finishes beside a dead node does not finish beside an ill one",
}

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Violation {
    pub kind: Kind,
    /// Where it was found, with details.
    pub text: String,
}

impl fmt::Display for Violation {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        write!(f, "{:?}: {}: {}", self.kind, self.kind.name(), self.text)
    }
}

/// All violations, limited for each kind.
#[derive(Debug, Default, Clone, PartialEq, Eq)]
pub struct Findings {
    found: Vec<Violation>,
}

/// One fault has many consequences, of which the first few of each kind are sufficient.
const FINDINGS_MAX: usize = 3;

impl Findings {
    pub fn add(&mut self, kind: Kind, text: impl Into<String>) {
        let known = self.found.iter().filter(|violation| violation.kind == kind).count();
        if known < FINDINGS_MAX {
            self.found.push(Violation { kind, text: text.into() });
        }
    }

    /// Whether there are no violations.
    pub fn is_empty(&self) -> bool {
        self.found.is_empty()
    }

    /// Whether there is a violation of this kind.
    pub fn has(&self, kind: Kind) -> bool {
        self.found.iter().any(|violation| violation.kind == kind)
    }

    pub fn iter(&self) -> impl Iterator<Item = &Violation> {
        self.found.iter()
    }

    /// Adds the violations that another checker found.
    pub fn extend(&mut self, other: Findings) {
        for violation in other.found {
            self.add(violation.kind, violation.text);
        }
    }
}
