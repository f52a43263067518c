//! `demo`: a development server with a chat in a browser. A program answers in place of a model. It
//! is an ordinary client: it hears of new messages, begins a run, pipes its words in, and ends when
//! a reader stops it.

use std::collections::BTreeSet;
use std::io::{self, BufRead, BufReader, Write};
use std::sync::{Arc, Mutex, PoisonError};
use std::thread;
use std::time::Duration;

use model::json::Json;
use serde_json::{Value, json};

use crate::base::failure::Failure;
use crate::base::output;
use crate::client::pipe::Pipe;
use crate::client::remote::{Client, Server, TIMEOUT, escape};
use crate::launch::dev::Dev;

/// The pause between two words.
const PAUSE: Duration = Duration::from_millis(70);
/// The pause before the agent connects again.
const RECONNECT: Duration = Duration::from_millis(200);
/// How long a run may be silent.
const TTL_SECONDS: u64 = 5;

/// Runs server and agent until they are stopped.
pub(crate) fn run(dev: &Dev) -> Result<(), Failure> {
    dev.serve(|config, _| {
        let url = Dev::url(config);
        let agent = Arc::new(Agent::new(Server::at(url.clone()))?);
        let started = thread::Builder::new().name("agent".to_owned()).spawn(move || {
            loop {
                // The server ends this stream when it stops, and the process ends soon after.
                let _ = agent.listen();
                thread::sleep(RECONNECT);
            }
        });
        started.map_err(|error| Failure::failed(format!("no thread can be started: {error}")))?;
        output::line(&format!(
            "\nOpen {url}/demo and write something. While the answer comes, reload the page, open a second one, \
             or press Stop.\n"
        ))
    })
}

struct Agent {
    server: Server,
    client: Client,
    /// Sessions that are being answered.
    busy: Mutex<BTreeSet<String>>,
}

impl Agent {
    fn new(server: Server) -> Result<Agent, Failure> {
        let client = Client::new(&server)?;
        Ok(Agent { server, client, busy: Mutex::default() })
    }

    /// Follows the activity of all sessions, and answers where a person has written.
    fn listen(self: &Arc<Agent>) -> Result<(), Failure> {
        let url = self.server.v1(&["changes"])?;
        let changes = self.client.follow(&url, None);
        let changes = changes.map_err(|error| Failure::failed(format!("{url}: {error}")))?;
        // What was written before is answered too.
        let waiting = self.get(&["sessions"], "?metadata.app=chat&limit=100")?;
        for session in parsed(&waiting).member("sessions").as_array().unwrap_or_default() {
            self.look_at(session);
        }
        for line in BufReader::new(changes.into_body().into_reader()).lines() {
            let Ok(line) = line else { break };
            let Some(change) = line.strip_prefix("data:") else { continue };
            let change = parsed(change);
            if change.member("kind").is_str("session.activity") {
                let id = change.member("session_id").as_str().unwrap_or_default();
                if let Ok(session) = self.get(&["sessions", &id], "") {
                    self.look_at(parsed(&session));
                }
            }
        }
        Ok(())
    }

    /// Answers a session of the demo in a thread of its own, unless one does already.
    fn look_at(self: &Arc<Agent>, session: Json<'_>) {
        let is_chat = session.member("metadata").member("app").is_str("chat");
        let Some(id) = session.member("id").as_str().filter(|_| is_chat) else { return };
        let busy = || self.busy.lock().unwrap_or_else(PoisonError::into_inner);
        if !busy().insert(id.to_string()) {
            return;
        }
        let (agent, id) = (Arc::clone(self), id.into_owned());
        thread::spawn(move || {
            // A message may have come while the one before was being answered.
            while matches!(agent.answer(&id), Ok(true)) {}
            agent.busy.lock().unwrap_or_else(PoisonError::into_inner).remove(&id);
        });
    }

    /// Writes an answer. Returns `false` if no question is unanswered.
    fn answer(&self, id: &str) -> Result<bool, Failure> {
        let types = "?types=message,run.started,run.ended&last=20";
        let newest = self.get(&["sessions", id, "events"], types)?;
        let newest = parsed(&newest).member("events").as_array().unwrap_or_default();
        let is = |event: &Json<'_>, kind: &str| event.member("type").is_str(kind);
        // A client's own events of these types say nothing about runs.
        let is_servers = |event: &&Json<'_>| {
            let metadata = event.member("metadata");
            !metadata.member("starcite_run").is_null()
                && metadata.member("starcite_client").is_null()
        };
        let Some(question) = newest.iter().rposition(|event| is(event, "message")) else {
            return Ok(false);
        };
        // A run that began after the question answers it, unless it was lost.
        let since: Vec<&Json<'_>> = newest[question + 1..].iter().filter(is_servers).collect();
        let is_lost =
            since.last().is_some_and(|last| last.member("payload").member("status").is_str("lost"));
        if since.iter().any(|event| is(event, "run.started")) && !is_lost {
            return Ok(false);
        }
        let begun = self.post(
            &["sessions", id, "runs"],
            &json!({"worker": "demo", "ttl_seconds": TTL_SECONDS}),
        )?;
        let run = parsed(&begun).member("run").as_u64().ok_or_else(|| Failure::failed("no run"))?;
        // Another question may have come before the run began.
        let page = self.get(&["sessions", id, "events"], "?types=message&last=1")?;
        let messages = parsed(&page).member("events").as_array().unwrap_or_default();
        let payload = messages.first().map(|event| event.member("payload")).unwrap_or_default();
        let text = text(&payload.member("text").as_str().unwrap_or_default());
        let stops = self.write(id, run, &text)?;
        let status = if stops { "stopped" } else { "done" };
        self.post(&["sessions", id, "runs", &run.to_string(), "end"], &json!({"status": status}))?;
        Ok(true)
    }

    /// Pipes the words in as a model would bring them. Returns whether a reader stopped that.
    fn write(&self, id: &str, run: u64, text: &str) -> Result<bool, Failure> {
        let pipe = Pipe {
            format: None,
            server: &self.server,
            target: format!("/v1/sessions/{}/append?run={run}&producer_id=demo", escape(id)),
            kind: None,
            kind_default: "token",
            alive_every: Some(Duration::from_secs(TTL_SECONDS) / 3),
            write_timeout: TIMEOUT,
        };
        let (mut words, mut model) =
            io::pipe().map_err(|error| Failure::failed(format!("no pipe: {error}")))?;
        thread::scope(|scope| {
            scope.spawn(move || {
                for word in text.split_inclusive(' ') {
                    thread::sleep(PAUSE);
                    // The pipe is closed after a stop.
                    if writeln!(model, "{}", json!({"text": word})).is_err() {
                        return;
                    }
                }
            });
            let answer = pipe.send(&mut words);
            drop(words);
            let answer = answer?;
            let stops = answer.says_stop();
            answer.success().map(|_| stops)
        })
    }

    fn get(&self, path: &[&str], query: &str) -> Result<String, Failure> {
        let url = format!("{}{query}", self.server.v1(path)?);
        self.client.get(&url)?.success()
    }

    fn post(&self, path: &[&str], body: &Value) -> Result<String, Failure> {
        self.client.post(&self.server.v1(path)?, &body.to_string())?.success()
    }
}

/// `null` if the text is not JSON.
fn parsed(text: &str) -> Json<'_> {
    Json::parse(text).unwrap_or_default()
}

/// What the program says.
fn text(question: &str) -> String {
    let question: String = question.chars().take(200).collect();
    format!(
        "You wrote \u{201c}{question}\u{201d}. I am a stand-in for a model, and I append my answer \
         to this session word by word. **Each word is on disk before you see it.**\n\n\
         - **Reload** the page or open a second window, and the answer continues.\n\
         - **Stop** ends the answer in every window.\n\
         - **Edit** your message to fork the chat, and switch branches with the arrows.\n\n\
         Replace me with a real model that appends `token` events, and you have a chat that \
         survives its servers."
    )
}
