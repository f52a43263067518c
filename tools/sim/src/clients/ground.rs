//! State that all clients share: the sessions, their histories, and the nodes.

use std::collections::BTreeMap;

use histories::history::{Append, Attempt, AttemptOutcome, History, Op, digest, fragment};
use model::cluster::{MemberId, NameTag};
use model::command::{self, Command, Create, Dedupe, Principal, Producer};
use model::ids::{Micros, SessionId};

use crate::base::count::Counters;
use crate::base::queue::Time;
use crate::checkers::admin::Admin;
use crate::clients::key_window::KeyWindow;

#[derive(Debug)]
pub(crate) struct Ground {
    pub(crate) names: Vec<SessionId>,
    /// The appends to each session.
    pub(crate) histories: Vec<History>,
    /// The idempotency keys of each session.
    pub(crate) keys: Vec<KeyWindow>,
    /// Other changes of each session.
    pub(crate) admins: Vec<Admin>,
    /// The nodes' tags, to find the node that a hint names.
    pub(crate) tags: Vec<NameTag>,
    /// The highest seq that any client was shown, by session.
    pub(crate) heads: Vec<u64>,
    /// The only client that changes `archived` flags.
    pub(crate) archivist: usize,
    /// For each deleted life of the forker's ids, which node acknowledged its deletion, and when.
    pub(crate) deleted: BTreeMap<(SessionId, Micros), (usize, Time)>,
    /// The size of the padding of each event.
    paddings: Vec<usize>,
    /// Whether clients start no new operations.
    pub(crate) stopped: bool,
    /// Whether clients send no requests for now, not even retries.
    pub(crate) hushed: bool,
    pub(crate) counters: Counters,
}

impl Ground {
    pub(crate) fn new(sessions: usize, tags: Vec<NameTag>, archivist: usize) -> Ground {
        let name = |place: usize| SessionId::new(format!("session-{place}"));
        Ground {
            names: (0..sessions).map(|place| name(place).expect("a name")).collect(),
            histories: vec![History::default(); sessions],
            keys: vec![KeyWindow::default(); sessions],
            admins: vec![Admin::default(); sessions],
            tags,
            heads: vec![0; sessions],
            archivist,
            deleted: BTreeMap::new(),
            paddings: Vec::new(),
            stopped: false,
            hushed: false,
            counters: Counters::new(),
        }
    }

    /// The node that a hint names.
    pub(crate) fn node_of(&self, member: MemberId) -> Option<usize> {
        self.tags.iter().position(|tag| *tag == member.tag())
    }

    /// The session with this name.
    pub(crate) fn place_of(&self, name: &SessionId) -> Option<usize> {
        let place = name.as_str().strip_prefix("session-")?.parse().ok()?;
        (self.names.get(place) == Some(name)).then_some(place)
    }

    /// Whether a client knows that a session exists.
    pub(crate) fn is_created(&self, session: usize) -> bool {
        self.histories[session].created.is_some()
    }

    /// Notes that a client was shown a session whose last seq is at least `head`.
    pub(crate) fn saw_head(&mut self, session: usize, head: u64) {
        let known = &mut self.heads[session];
        *known = head.max(*known);
    }

    /// Adds an append that was not sent yet. Returns its index in the session's history.
    pub(crate) fn want(
        &mut self,
        session: usize,
        padding: usize,
        producer: Option<(u32, u64)>,
        expected: Option<u64>,
    ) -> usize {
        let op = Op(u32::try_from(self.paddings.len()).expect("runs are short"));
        self.paddings.push(padding);
        let digest = digest(&fragment(op, padding));
        let appends = &mut self.histories[session].appends;
        appends.push(Append { op, digest, expected, producer, attempts: Vec::new() });
        appends.len() - 1
    }

    /// Records an attempt of an append, and makes its request.
    pub(crate) fn attempt(
        &mut self,
        session: usize,
        place: usize,
        keyed: bool,
        now: Time,
    ) -> Command {
        let append = &mut self.histories[session].appends[place];
        append.attempts.push(Attempt { start: now, end: now, outcome: AttemptOutcome::Unknown });
        let dedupe = match append.producer {
            Some((id, seq)) => Dedupe::Producer(Producer { id: format!("p{id}").into(), seq }),
            None if keyed => Dedupe::Key(format!("k{}", append.op.0).into()),
            None => Dedupe::Nothing,
        };
        let mut fingerprint = [0; 16];
        fingerprint[..8].copy_from_slice(&append.digest.to_le_bytes());
        let padding = self.paddings[append.op.0 as usize];
        Command::Append(command::Append {
            session: self.names[session].clone(),
            fragment: fragment(append.op, padding).into(),
            dedupe,
            expected_seq: append.expected,
            fingerprint,
            at: 0,
        })
    }

    /// Makes the request that creates a session.
    pub(crate) fn create(&mut self, session: usize, now: Time) -> Command {
        self.histories[session].create_asked.get_or_insert(now);
        let create = Create {
            session: self.names[session].clone(),
            title: None,
            metadata: "{}".into(),
            creator: Principal::service(),
            at: 0,
        };
        Command::CreateSession(Box::new(create.into()))
    }

    /// Number of operations that were answered or given up, over all sessions.
    pub(crate) fn operations(&self) -> u64 {
        let events: u64 = self.histories.iter().map(History::operations).sum();
        let rows = self.admins.iter().map(|admin| admin.patches.len() + admin.shown.len());
        events + rows.sum::<usize>() as u64
    }
}
