//! The server that an import or a restore fills. Requests are retried until the server has decided.

use std::sync::{Condvar, Mutex, Once, OnceLock, PoisonError};
use std::thread;
use std::time::{Duration, Instant};

use model::archived::Attach;
use model::command::Command;
use model::error::Code;
use model::history::{Restore, RestoreStep, RestoredPart};
use model::ids::{Micros, SessionId};
use model::intent::{CallerAction, CallerName, Restrictions};
use model::json::Json;
use model::life::Life;
use model::limits::RECORD_BYTES_MAX;
use model::reconcile::KnownSession;
use net::{
    FoundSession, IMPORT_BATCH_SESSIONS_MAX, MarkedLife, MarkedRange, Position, PositionQuery,
};
use serde_json::Value;

use super::ServerArchive;
use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::operate::ops::{Console, ConsoleError, Imported, note_wait};

/// Concurrent requests. Operators' requests have 16 connections a core.
pub(super) const REQUESTS_MAX: usize = 8;
/// The command fails if the server accepts nothing for this long.
const TIMEOUT: Duration = Duration::from_secs(60);
/// The server records orders one at a time, and must respond within the timeout of a request.
const ORDERS_PER_REQUEST: usize = 32;
/// The pause between two attempts of a request.
const PAUSE: Duration = Duration::from_millis(200);
/// A restarted server has another token, and refuses the old one until its file is read again.
const PASSING: [Code; 4] =
    [Code::RaftTimeout, Code::RaftUnavailable, Code::EventStoreBackpressure, Code::Unauthorized];
/// The refusals of a session whose id is taken.
const TAKEN: [Code; 3] = [Code::SessionExists, Code::SessionImporting, Code::IdInUse];
/// The other refusals that concern one session: its content is invalid, the server cannot read what
/// it has of it, or it was deleted meanwhile.
const OF_SESSION: [Code; 5] = [
    Code::InvalidParameter,
    Code::PayloadTooLarge,
    Code::ArchiveReadUnavailable,
    Code::EventGapDetected,
    Code::SessionNotFound,
];

/// The server's response to one command.
type Reply = Result<Imported, ConsoleError>;
/// What became of a command.
pub(crate) type Outcome = Result<Imported, Refused>;

/// Why the server does not take one session. It may still take the others.
#[derive(Debug)]
pub(crate) struct Refused {
    pub(super) why: String,
    /// Whether another session or history has its id.
    pub(super) is_taken: bool,
}

/// The server that all threads of a command use. A method fails if the server takes no requests.
#[derive(Debug)]
pub(crate) struct Target {
    console: Console,
    /// Whether it imports sessions that were deleted.
    pub(crate) takes_deleted: bool,
    /// The first failure of any thread.
    failure: OnceLock<Failure>,
    in_flight: Mutex<usize>,
    has_room: Condvar,
    noted_wait: Once,
    takes_tokens: OnceLock<bool>,
}

impl Target {
    pub(crate) fn new(console: Console, takes_deleted: bool) -> Target {
        Target {
            console,
            takes_deleted,
            failure: OnceLock::new(),
            in_flight: Mutex::new(0),
            has_room: Condvar::new(),
            noted_wait: Once::new(),
            takes_tokens: OnceLock::new(),
        }
    }

    /// Ends the retries of all threads. Returns the first failure, which may have caused this one.
    pub(crate) fn fail(&self, failure: Failure) -> Failure {
        self.failure.get_or_init(|| failure).clone()
    }

    pub(crate) fn failure(&self) -> Option<&Failure> {
        self.failure.get()
    }

    /// The state of the server's archive; `None` if it has none.
    pub(crate) fn archive(&self) -> Result<Option<ServerArchive>, Failure> {
        let status = self.ask(Console::status)?;
        Ok(ServerArchive::of(&status["archive"]))
    }

    /// Whether the server's clients need access tokens.
    pub(super) fn takes_tokens(&self) -> Result<bool, Failure> {
        if let Some(known) = self.takes_tokens.get() {
            return Ok(*known);
        }
        let status = self.ask(Console::status)?;
        Ok(*self.takes_tokens.get_or_init(|| status["takes_tokens"] == true))
    }

    /// Lets clients into a new cluster.
    pub(crate) fn open_gate(&self) -> Result<(), Failure> {
        self.ask(Console::open).map(drop)
    }

    /// Sends a request that may be repeated. Any refusal ends the command.
    pub(crate) fn ask<T>(
        &self,
        send: impl Fn(&Console) -> Result<T, ConsoleError>,
    ) -> Result<T, Failure> {
        self.request(send).map_err(|error| self.failed(error))
    }

    /// What the server has under each id.
    pub(crate) fn find_all(&self, ids: &[&str]) -> Result<Vec<Option<FoundSession>>, Failure> {
        let query = |id: &&str| PositionQuery { session: (*id).to_owned(), created_at: None };
        let mut found = Vec::new();
        for some in ids.chunks(IMPORT_BATCH_SESSIONS_MAX) {
            let positions = self.positions(&some.iter().map(query).collect::<Vec<_>>())?;
            found.extend(positions.into_iter().map(|position| position.found));
        }
        Ok(found)
    }

    /// Whether a node still reports sessions of its archive as not restored.
    pub(crate) fn reports_unrestored(&self) -> bool {
        let nodes = self.console.overview().map(|overview| overview.nodes).unwrap_or_default();
        let mut archives = nodes.iter().filter_map(|node| node.report().archive());
        archives.any(|archive| !archive.unrestored.is_empty())
    }

    /// Restores suspensions and revocations, and reminds the operator of later ones.
    pub(crate) fn restrict(&self, all: &Restrictions) -> Result<(), Failure> {
        let mut orders = all.orders().peekable();
        let takes_tokens = loop {
            let mut some = Restrictions::default();
            some.merge(orders.by_ref().take(ORDERS_PER_REQUEST));
            let sent = self.request(|console| console.import_restrictions(&some));
            let response = sent.map_err(|error| self.failed(error))?;
            let resumed = response["resumed"].to_string();
            let resumed = Json::parse(&resumed).ok().and_then(Json::as_array).unwrap_or_default();
            for name in resumed.into_iter().filter_map(CallerName::from_json) {
                output::note(&format!(
                    "{name} is no longer suspended: the source resumed it later"
                ));
            }
            if orders.peek().is_none() {
                break response["takes_tokens"] == true;
            }
        };
        if takes_tokens || !all.is_empty() {
            let [revoked, suspended] =
                [CallerAction::Revoke, CallerAction::Suspend].map(|it| all.callers(it).len());
            output::note(&format!(
                "the source has {revoked} revocations and {suspended} suspensions; `starcite ops \
                 callers` lists those in force. Repeat any later `token revoke` and `ops suspend`"
            ));
        }
        Ok(())
    }

    /// The deletion marks in the server's archive, or why it cannot list them.
    pub(super) fn marked_lives(&self) -> Result<Vec<MarkedLife>, Failure> {
        Ok(self.request(Console::marked_lives)?)
    }

    /// The same for its redaction marks.
    pub(super) fn marked_ranges(&self) -> Result<Vec<MarkedRange>, Failure> {
        Ok(self.request(Console::marked_ranges)?)
    }

    pub(crate) fn positions(&self, queries: &[PositionQuery]) -> Result<Vec<Position>, Failure> {
        self.ask(|console| console.positions(queries))
    }

    /// The same for sessions that are about to be sent. If the server cannot read one of them, all
    /// count as missing: it compares whatever it gets, and then refuses only that one.
    pub(crate) fn readable_positions(
        &self,
        queries: &[PositionQuery],
    ) -> Result<Vec<Position>, Failure> {
        match self.request(|console| console.positions(queries)) {
            Err(error) if is(&error, &[Code::ArchiveReadUnavailable]) => {
                Ok(vec![Position::default(); queries.len()])
            }
            positions => positions.map_err(|error| self.failed(error)),
        }
    }

    /// A life of a session that is about to be sent. See [`Target::readable_positions`].
    pub(crate) fn find(
        &self,
        session: &SessionId,
        created_at: Micros,
    ) -> Result<Option<FoundSession>, Failure> {
        let query = PositionQuery { session: session.as_str().to_owned(), created_at: None };
        let found = self.readable_positions(&[query])?.pop().and_then(|position| position.found);
        Ok(found.filter(|found| found.created_at == created_at.0))
    }

    /// See [`Console::damaged`].
    pub(crate) fn damaged(
        &self,
        id: &SessionId,
        known: Option<&KnownSession>,
    ) -> Result<bool, Failure> {
        self.ask(|console| console.damaged(id, known))
    }

    /// Sends parts of different sessions. Returns an outcome for each, in order.
    pub(super) fn send_parts(
        &self,
        parts: Vec<(Micros, RestoredPart)>,
    ) -> Result<Vec<Outcome>, Failure> {
        let encode = |(created_at, part)| command(created_at, RestoreStep::Part(Box::new(part)));
        let replies = self.import_all(&parts.into_iter().map(encode).collect::<Vec<_>>())?;
        replies.into_iter().map(|reply| self.judge(reply)).collect()
    }

    /// The same for the records of sessions whose events the server has compared.
    pub(super) fn send_records(
        &self,
        records: Vec<(Micros, Attach)>,
    ) -> Result<Vec<Outcome>, Failure> {
        let judge = |reply| match reply {
            // The session is complete, and at least as new as the record.
            Err(error) if is(&error, &[Code::SessionExists]) => Ok(Ok(Imported::Known)),
            reply => self.judge(reply),
        };
        self.import_all(&attach_commands(records))?.into_iter().map(judge).collect()
    }

    /// Creates different sessions concurrently. Returns an outcome for each, in order.
    pub(crate) fn attach(&self, sessions: Vec<(Micros, Attach)>) -> Result<Vec<Outcome>, Failure> {
        let replies = self.import_batch(&attach_commands(sessions))?;
        replies.into_iter().map(|reply| self.judge(reply)).collect()
    }

    /// Returns whether a run was ended, or why it stays open.
    pub(super) fn end_run(
        &self,
        created_at: Micros,
        step: RestoreStep,
    ) -> Result<Outcome, Failure> {
        self.judge(self.import(&command(created_at, step)))
    }

    /// See [`Console::erase`]. Returns `None` if the server does not have the life.
    pub(crate) fn erase(
        &self,
        verb: &str,
        life: &Life,
        query: &str,
    ) -> Result<Option<Value>, Failure> {
        match self.request(|console| console.erase(verb, life, query)) {
            Ok(response) => Ok(Some(response)),
            Err(error) if is(&error, &[Code::SessionNotFound, Code::ResumeInvalidated]) => Ok(None),
            // These concern only this session.
            Err(error)
                if is(
                    &error,
                    &[Code::SessionImporting, Code::InvalidParameter, Code::InvalidSessionId],
                ) =>
            {
                Err(error.into())
            }
            Err(error) => Err(self.failed(error)),
        }
    }

    /// Like [`Target::import`] for each command, with few requests.
    fn import_all(&self, commands: &[Command]) -> Result<Vec<Reply>, Failure> {
        if let [command] = commands {
            return Ok(vec![self.import(command)]);
        }
        let mut replies = self.import_batch(commands)?;
        // Only a request of its own can bring a deleted session back.
        for (command, reply) in commands.iter().zip(&mut replies) {
            if self.takes_deleted && matches!(reply, Ok(Imported::Deleted)) {
                *reply = self.import(command);
            }
        }
        Ok(replies)
    }

    /// Sends commands for different sessions in one request, and retries those that may pass.
    fn import_batch(&self, commands: &[Command]) -> Result<Vec<Reply>, Failure> {
        let mut left: Vec<_> = commands.iter().map(Command::to_bytes).enumerate().collect();
        let (mut decided, mut accepted) = (Vec::new(), Instant::now());
        while !left.is_empty() {
            let encoded: Vec<&[u8]> = left.iter().map(|(_, bytes)| &bytes[..]).collect();
            let replies = self.request(|console| console.import_batch(&encoded));
            let replies = match replies {
                // One invalid command makes the server refuse the whole request.
                Err(error) if is(&error, &OF_SESSION) => {
                    left.iter().map(|(index, _)| self.import(&commands[*index])).collect()
                }
                replies => replies.map_err(|error| self.failed(error))?,
            };
            for ((index, bytes), reply) in std::mem::take(&mut left).into_iter().zip(replies) {
                match reply {
                    Err(error) if self.is_retried(&error, accepted) => left.push((index, bytes)),
                    // The timeout has passed, or another thread has failed.
                    Err(error) if is(&error, &PASSING) => return Err(self.failed(error)),
                    reply => {
                        decided.push((index, reply));
                        accepted = Instant::now();
                    }
                }
            }
            if !left.is_empty() {
                thread::sleep(PAUSE);
            }
        }
        decided.sort_unstable_by_key(|(index, _)| *index);
        Ok(decided.into_iter().map(|(_, reply)| reply).collect())
    }

    fn import(&self, command: &Command) -> Reply {
        // The server may close the connection instead of reading such a request.
        if command.to_bytes().len() > RECORD_BYTES_MAX {
            let code = Code::PayloadTooLarge.name().to_owned();
            let text = format!("a part of it exceeds {RECORD_BYTES_MAX} bytes");
            return Err(ConsoleError::Refused { code, text, passes: false });
        }
        self.request(|console| console.import(command, self.takes_deleted))
    }

    /// Separates refusals that concern one session from failures that end the command.
    fn judge(&self, outcome: Reply) -> Result<Outcome, Failure> {
        match outcome {
            Ok(imported) => Ok(Ok(imported)),
            Err(error) if is(&error, &TAKEN) || is(&error, &OF_SESSION) => {
                let is_taken = is(&error, &TAKEN);
                Ok(Err(Refused { why: Failure::from(error).to_string(), is_taken }))
            }
            Err(error) => Err(self.failed(error)),
        }
    }

    fn failed(&self, error: ConsoleError) -> Failure {
        self.fail(Failure::failed(escaped(&Failure::from(error).to_string())))
    }

    fn request<T>(
        &self,
        send: impl Fn(&Console) -> Result<T, ConsoleError>,
    ) -> Result<T, ConsoleError> {
        let began = Instant::now();
        loop {
            match self.in_turn(&send) {
                Err(error) if self.is_retried(&error, began) => {
                    if !matches!(error, ConsoleError::Refused { .. }) {
                        self.noted_wait.call_once(|| note_wait(TIMEOUT, error));
                    }
                    thread::sleep(PAUSE);
                }
                outcome => return outcome,
            }
        }
    }

    fn is_retried(&self, error: &ConsoleError, since: Instant) -> bool {
        let may_pass = !matches!(error, ConsoleError::Refused { .. }) || is(error, &PASSING);
        may_pass && since.elapsed() < TIMEOUT && self.failure().is_none()
    }

    /// Sends a request once fewer than [`REQUESTS_MAX`] are in flight.
    fn in_turn<T>(&self, send: impl Fn(&Console) -> T) -> T {
        let lock = || self.in_flight.lock().unwrap_or_else(PoisonError::into_inner);
        let room = self.has_room.wait_while(lock(), |in_flight| *in_flight == REQUESTS_MAX);
        *room.unwrap_or_else(PoisonError::into_inner) += 1;
        let outcome = send(&self.console);
        *lock() -= 1;
        self.has_room.notify_one();
        outcome
    }
}

fn command(created_at: Micros, step: RestoreStep) -> Command {
    Command::Restore(Box::new(Restore { created_at, step, at: 0 }))
}

fn attach_commands(sessions: Vec<(Micros, Attach)>) -> Vec<Command> {
    let encode = |(created_at, attach)| command(created_at, RestoreStep::Attach(Box::new(attach)));
    sessions.into_iter().map(encode).collect()
}

fn is(error: &ConsoleError, codes: &[Code]) -> bool {
    matches!(error, ConsoleError::Refused { code, .. } if codes.iter().any(|it| it.name() == code))
}
