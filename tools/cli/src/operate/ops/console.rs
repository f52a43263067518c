//! The operator's client of a running server. The server writes its address and a token to its data
//! directory. So everyone who can read the directory has access, and no one else.

use std::cell::Cell;
use std::fs::File;
use std::path::PathBuf;
use std::time::{Duration, Instant};
use std::{io, thread};

use model::command::Command;
use model::error::Code;
use model::ids::{Micros, SessionId};
use model::intent::{CallerName, Restrictions};
use model::life::Life;
use model::reconcile::KnownSession;
use net::{BackendRequest, ClientTls, MarkedLife, MarkedRange, Overview, Position, PositionQuery};
use node::storage::data_dir::read_manifest;
use rustix::fs::{Mode, OFlags, open};
use serde::de::DeserializeOwned;
use serde_json::Value;
use server::ops_files::{ADDRESS_FILE, CERTIFICATE_FILE, TOKEN_FILE};
use ureq::Agent;

use super::responses::{ClusterStatus, Group, Members};
use crate::base::failure::Failure;
use crate::base::{output, tls};
use crate::client::remote::escape;

const TOKEN_HEADER: &str = "x-starcite-ops-token";
const TIMEOUT: Duration = Duration::from_secs(10);
/// The longest response is the list of an archive's deletion marks.
const RESPONSE_BYTES_MAX: u64 = 1024 * 1024 * 1024;
/// How long a starting server may take to accept a command.
const STARTS: Duration = Duration::from_secs(30);
/// The pause between two polls.
const POLL: Duration = Duration::from_millis(200);
/// The journal that a restore keeps from its first run to the end of its last.
pub(crate) const ACCOUNT_JOURNAL: &str = "account";

/// What became of a part of an imported session.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Imported {
    New,
    /// It was there already.
    Known,
    /// The session was deleted, and stays so.
    Deleted,
}

type Result<T> = std::result::Result<T, ConsoleError>;

/// Why a request failed.
#[derive(Debug)]
pub(crate) enum ConsoleError {
    /// The server refused it.
    Refused {
        code: String,
        /// The complete message.
        text: String,
        /// Whether a retry may succeed soon.
        passes: bool,
    },
    /// The server did not respond: it may be starting.
    Silent(Failure),
    /// The request could not be sent.
    Failed(Failure),
}

impl From<ConsoleError> for Failure {
    fn from(error: ConsoleError) -> Failure {
        match error {
            ConsoleError::Refused { text, .. } => Failure::failed(text),
            ConsoleError::Silent(failure) | ConsoleError::Failed(failure) => failure,
        }
    }
}

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) enum Wait {
    /// The node accepts requests.
    Ready,
    Drained,
    /// Every group is held by exactly the nodes that should hold it.
    Settled,
}

impl Wait {
    /// Its name in responses.
    pub(crate) fn key(self) -> &'static str {
        match self {
            Wait::Ready => "local_ready",
            Wait::Drained => "local_drained",
            Wait::Settled => "settled",
        }
    }
}

/// A client of the server of a data directory.
#[derive(Debug)]
pub(crate) struct Console {
    data_dir: PathBuf,
    agent: Agent,
}

impl Console {
    /// Creates the client; the server need not run yet.
    pub(crate) fn new(data_dir: PathBuf) -> Console {
        let config = Agent::config_builder()
            .http_status_as_error(false)
            .timeout_global(Some(TIMEOUT))
            // The server is on this machine.
            .proxy(None)
            .build();
        let tls = ClientTls::with_certificate(data_dir.join(CERTIFICATE_FILE));
        Console { data_dir, agent: tls::agent(config, Some(tls)) }
    }

    /// The full status of the node.
    pub(crate) fn status(&self) -> Result<Value> {
        self.get("/ops/status")
    }

    pub(super) fn cluster_status(&self) -> Result<ClusterStatus> {
        parsed(self.status()?)
    }

    /// The summary of the cluster.
    pub(crate) fn overview(&self) -> Result<Overview> {
        Ok(self.overview_with_json()?.0)
    }

    /// The JSON also has the keys that only a newer server knows.
    pub(crate) fn overview_with_json(&self) -> Result<(Overview, String)> {
        let response = self.get("/ops/overview")?;
        let json = response.to_string();
        Ok((parsed(response)?, json))
    }

    /// The nodes that accept requests.
    pub(crate) fn ready_nodes(&self) -> Result<Vec<String>> {
        parsed(self.get("/ops/ready-nodes")?["ready_nodes"].clone())
    }

    /// Returns a node to service, by default this one, which may still be starting. Returns its
    /// name.
    pub(crate) fn undrain(&self, node: Option<&str>) -> Result<String> {
        patiently(|| self.command("undrain", node))
    }

    /// Drains a node, by default this one. Returns its name.
    pub(crate) fn drain(&self, node: Option<&str>) -> Result<String> {
        self.command("drain", node)
    }

    /// Sends a command about a node, and returns the node's name.
    pub(crate) fn command(&self, path: &str, node: Option<&str>) -> Result<String> {
        let query = node.map(|node| format!("?node={}", escape(node))).unwrap_or_default();
        let response = self.post(&format!("/ops/{path}{query}"))?;
        Ok(response["node"].as_str().unwrap_or_default().to_owned())
    }

    /// Moves a session, or those of a tenant, to another tenant. `what` is a query parameter.
    /// Returns how many were moved. Steps that fail temporarily are repeated.
    pub(crate) fn move_sessions(&self, what: (&str, &str), to: &str) -> Result<u64> {
        let ((name, value), mut moved, mut cursor) = (what, 0, String::new());
        loop {
            let query = format!("?to={}&{name}={}{cursor}", escape(to), escape(value));
            let step = patiently(|| self.post(&format!("/ops/sessions/move{query}")))?;
            moved += step["moved"].as_u64().unwrap_or_default();
            let Some(next) = step["cursor"].as_str() else { return Ok(moved) };
            cursor = format!("&cursor={}", escape(next));
        }
    }

    /// Has the node issue a backend token. The node may still be starting.
    pub(crate) fn backend_token(&self, request: BackendRequest<'_>) -> Result<Value> {
        let BackendRequest { tenant, name, scopes, ttl_seconds } = request;
        let [tenant, name, scopes] = [tenant, name, scopes].map(escape);
        let query =
            format!("tenant={tenant}&name={name}&scopes={scopes}&ttl_seconds={ttl_seconds}");
        patiently(|| self.post(&format!("/ops/tokens?{query}")))
    }

    /// Revokes a backend's tokens, and returns the revocation that is in force.
    pub(crate) fn revoke(&self, tenant: &str, name: &str, before: Option<Micros>) -> Result<Value> {
        let before = before.map(|at| format!("&before={at}")).unwrap_or_default();
        let query = format!("tenant={}&name={}{before}", escape(tenant), escape(name));
        self.post(&format!("/ops/tokens/revoke?{query}"))
    }

    /// Sends `suspend` or `resume`, and returns all suspensions.
    pub(super) fn change_caller(&self, command: &str, name: &CallerName) -> Result<Value> {
        let principal = name.principal.as_ref().map(|it| format!("&principal={}", escape(it)));
        let query = format!("tenant={}{}", escape(&name.tenant_id), principal.unwrap_or_default());
        self.post(&format!("/ops/{command}?{query}"))
    }

    /// The response has `takes_tokens`, and the callers that were `resumed` by this request.
    pub(crate) fn import_restrictions(&self, restrictions: &Restrictions) -> Result<Value> {
        let body = restrictions.to_json().to_string();
        self.request("/ops/import/restrictions", Some(body.as_bytes()))
    }

    /// Lets a new cluster serve clients. Returns whether it was closed.
    pub(crate) fn open(&self) -> Result<bool> {
        match patiently(|| self.post("/ops/open")) {
            // A release without the route is never closed.
            Err(ConsoleError::Refused { code, .. }) if code == Code::NotFound.name() => Ok(false),
            response => Ok(response?["opened"] == true),
        }
    }

    /// Whether `starcite restore` has imported sessions, and has yet to apply its erasures.
    pub(crate) fn has_unfinished_restore(&self) -> Result<bool> {
        let name = journal_name(self.cluster_id().map_err(ConsoleError::Failed)?, ACCOUNT_JOURNAL);
        match patiently(|| self.journal(&name, 0)) {
            Err(ConsoleError::Refused { code, .. }) if code == Code::NotFound.name() => Ok(false),
            batches => Ok(!batches?.is_empty()),
        }
    }

    /// Overrules the node's comparison with its archive. Returns whether that changed anything.
    pub(crate) fn overrule(&self, order: &str) -> Result<bool> {
        Ok(self.post(&format!("/ops/archive/{order}"))?["changed"] == true)
    }

    /// The number of groups. A doubling counts once all groups have divided.
    pub(crate) fn groups(&self) -> Result<u64> {
        parsed(self.status()?["num_groups"].clone())
    }

    /// The nodes, and the groups they hold.
    pub(crate) fn members(&self) -> Result<Members> {
        parsed(self.get("/ops/members")?)
    }

    /// How much of each group's log the node has stored.
    pub(crate) fn replication<T: DeserializeOwned>(&self) -> Result<T> {
        parsed(self.get("/ops/replication")?)
    }

    /// The leader and the members of a group.
    pub(crate) fn group(&self, group: &str) -> Result<Group> {
        parsed(self.get(&format!("/ops/groups/{}", escape(group)))?)
    }

    /// The nodes that should hold a group.
    pub(crate) fn replicas(&self, group: &str) -> Result<Vec<String>> {
        Ok(self.group(group)?.replicas)
    }

    /// Waits for a condition; returns false after the timeout. A server that does not respond may
    /// be starting.
    pub(crate) fn wait(&self, wait: Wait, milliseconds: u64) -> bool {
        let holds = || match wait {
            Wait::Settled => self.members().map(|members| members.settled),
            Wait::Ready | Wait::Drained => self.status().map(|all| all[wait.key()] == true),
        };
        let has_said = Cell::new(false);
        self.wait_until(milliseconds, || match holds() {
            Ok(holds) => holds,
            Err(ConsoleError::Refused { .. }) => false,
            Err(error) => {
                if milliseconds > 0 && !has_said.replace(true) {
                    note_wait(Duration::from_millis(milliseconds), error);
                }
                false
            }
        })
    }

    /// Polls a condition; returns false after the timeout.
    pub(crate) fn wait_until(&self, milliseconds: u64, is_so: impl Fn() -> bool) -> bool {
        let (began, timeout) = (Instant::now(), Duration::from_millis(milliseconds));
        loop {
            if is_so() {
                return true;
            }
            let left = timeout.saturating_sub(began.elapsed());
            if left.is_zero() {
                return false;
            }
            thread::sleep(POLL.min(left));
        }
    }

    /// Sends a part of an imported session.
    pub(crate) fn import(&self, part: &Command, takes_deleted: bool) -> Result<Imported> {
        let target = if takes_deleted { "/ops/import?deleted=true" } else { "/ops/import" };
        Ok(imported(&self.request(target, Some(&part.to_bytes()))?))
    }

    /// Sends encoded commands for different sessions. Returns an outcome for each.
    pub(crate) fn import_batch(&self, commands: &[&[u8]]) -> Result<Vec<Result<Imported>>> {
        let mut body = Vec::new();
        for command in commands {
            let length = u32::try_from(command.len()).expect("a command is bounded");
            body.extend(length.to_le_bytes());
            body.extend_from_slice(command);
        }
        let replies: Vec<Value> = parsed(self.request("/ops/import/batch", Some(&body))?)?;
        let outcome = |reply: &Value| match reply["status"].as_u64() {
            Some(status) => Err(refusal(status, reply)),
            None => Ok(imported(reply)),
        };
        Ok(replies.iter().map(outcome).collect())
    }

    /// How much the cluster has of some sessions.
    pub(crate) fn positions(&self, queries: &[PositionQuery]) -> Result<Vec<Position>> {
        let body = serde_json::to_vec(queries).expect("text and numbers can be written");
        parsed(self.request("/ops/import/positions", Some(&body))?)
    }

    /// Deletes or redacts a life of a session. `query` has further parameters.
    pub(crate) fn erase(&self, verb: &str, life: &Life, query: &str) -> Result<Value> {
        let (id, at) = (escape(life.session.as_str()), escape(&life.created_at.to_string()));
        self.post(&format!("/ops/{verb}/{id}?created_at={at}{query}"))
    }

    /// Whether the server cannot read a session's record. With what the archive knows of the
    /// session, the server gives that record up.
    pub(crate) fn damaged(&self, id: &SessionId, known: Option<&KnownSession>) -> Result<bool> {
        let query = known.map_or_else(
            String::new,
            |KnownSession { created_at, generation, last_seq, .. }| {
                let at = escape(&created_at.to_string());
                format!("?created_at={at}&generation={generation}&last_seq={last_seq}")
            },
        );
        let target = format!("/ops/import/damaged/{}{query}", escape(id.as_str()));
        Ok(self.post(&target)?["damaged"] == true)
    }

    /// The batches of a restore's journal that follow the first `cursor`; none after the last.
    pub(crate) fn journal(&self, name: &str, cursor: u64) -> Result<Vec<String>> {
        parsed(self.get(&format!("/ops/import/journal?name={name}&cursor={cursor}"))?)
    }

    pub(crate) fn append_to_journal(&self, name: &str, batch: &str) -> Result<()> {
        let target = format!("/ops/import/journal/append?name={name}");
        self.request(&target, Some(batch.as_bytes())).map(drop)
    }

    pub(crate) fn erase_journal(&self, name: &str) -> Result<()> {
        self.post(&format!("/ops/import/journal/erase?name={name}")).map(drop)
    }

    /// The number that all nodes of the server's cluster share.
    pub(crate) fn cluster_id(&self) -> std::result::Result<u64, Failure> {
        let founding = read_manifest(&self.data_dir)?.and_then(|manifest| manifest.founding);
        let none = || Failure::failed(format!("{} belongs to no cluster", self.data_dir.display()));
        founding.map(|founding| founding.cluster).ok_or_else(none)
    }

    /// The lives that have a deletion mark in the server's archive.
    pub(crate) fn marked_lives(&self) -> Result<Vec<MarkedLife>> {
        parsed(self.get("/ops/import/marks")?)
    }

    pub(crate) fn marked_ranges(&self) -> Result<Vec<MarkedRange>> {
        parsed(self.get("/ops/import/redactions")?)
    }

    pub(super) fn get(&self, target: &str) -> Result<Value> {
        self.request(target, None)
    }

    pub(super) fn post(&self, target: &str) -> Result<Value> {
        self.request(target, Some(&[]))
    }

    fn request(&self, target: &str, payload: Option<&[u8]>) -> Result<Value> {
        let (token, address) = (self.left(TOKEN_FILE)?, self.left(ADDRESS_FILE)?);
        let url = format!("{address}{target}");
        let response = match payload {
            Some(body) => self.agent.post(&url).header(TOKEN_HEADER, &token).send(body),
            None => self.agent.get(&url).header(TOKEN_HEADER, &token).call(),
        };
        let unreachable = |error| {
            ConsoleError::Silent(Failure::failed(format!("no response from {address}: {error}")))
        };
        let mut response = response.map_err(unreachable)?;
        let status = response.status().as_u16();
        let reader = response.body_mut().with_config().limit(RESPONSE_BYTES_MAX).lossy_utf8(true);
        let text = reader.read_to_string().map_err(unreachable)?;
        let body: Value = serde_json::from_str(&text).unwrap_or_default();
        if (200..300).contains(&status) {
            return Ok(body);
        }
        // A server that has just started refuses the token of its predecessor.
        if payload.is_none() && self.left(TOKEN_FILE).is_ok_and(|current| current != token) {
            return self.get(target);
        }
        Err(refusal(status.into(), &body))
    }

    /// Reads a file that the server has written.
    fn left(&self, name: &str) -> Result<String> {
        let place = self.data_dir.join(name);
        // With a link, the directory's owner could make root send any file as its token.
        let file = open(&place, OFlags::RDONLY | OFlags::NOFOLLOW | OFlags::CLOEXEC, Mode::empty());
        let text = file.map_err(io::Error::from).map(File::from).and_then(io::read_to_string);
        text.map(|line| line.trim_end().to_owned()).map_err(|error| {
            let why = format!("cannot read {}: {error}", place.display());
            ConsoleError::Failed(Failure::failed(format!(
                "{why}; is a server running on this directory? Use `--data-dir` to select another one"
            )))
        })
    }
}

/// The name has the cluster's id, because an archive keeps one session for an id, and may still
/// have the journal of a former cluster.
pub(crate) fn journal_name(cluster: u64, kind: &str) -> String {
    format!("{cluster:016x}-{kind}")
}

/// Retries a request while the server may be starting.
fn patiently<T>(request: impl Fn() -> Result<T>) -> Result<T> {
    let began = Instant::now();
    let mut has_said = false;
    loop {
        match request() {
            Err(error @ (ConsoleError::Silent(_) | ConsoleError::Refused { passes: true, .. }))
                if began.elapsed() < STARTS =>
            {
                if !std::mem::replace(&mut has_said, true) {
                    note_wait(STARTS, error);
                }
                thread::sleep(POLL)
            }
            outcome => return outcome,
        }
    }
}

/// Says why a command waits. A server that is stopped may never start.
pub(crate) fn note_wait(timeout: Duration, cause: ConsoleError) {
    let timeout = humantime::format_duration(timeout);
    output::note(&format!("waiting up to {timeout} for the server: {}", Failure::from(cause)));
}

fn refusal(status: u64, body: &Value) -> ConsoleError {
    let part = |name: &str| body[name].as_str().unwrap_or("no reason given").to_owned();
    let (code, message) = if status == 404 && body["error"].is_null() {
        // The response for an unknown route has no code.
        (Code::NotFound.name().to_owned(), "its version lacks this command".to_owned())
    } else {
        (part("error"), part("message"))
    };
    let text = format!("the server refused with status {status}, {code}: {message}");
    ConsoleError::Refused { code, text, passes: status == 503 }
}

fn imported(response: &Value) -> Imported {
    let is = |name: &str| response[name] == Value::Bool(true);
    match (is("imported"), is("deleted")) {
        (true, _) => Imported::New,
        (_, true) => Imported::Deleted,
        _ => Imported::Known,
    }
}

fn parsed<T: DeserializeOwned>(response: Value) -> Result<T> {
    serde_json::from_value(response).map_err(|error| {
        ConsoleError::Failed(Failure::failed(format!("cannot read the server's response: {error}")))
    })
}

/// The items of a list in a response.
pub(crate) fn items(list: &Value) -> &[Value] {
    list.as_array().map(Vec::as_slice).unwrap_or_default()
}
