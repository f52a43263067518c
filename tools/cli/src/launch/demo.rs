//! `demo`: a development server with a chat in a browser. A program answers in place of a model. It
//! is an ordinary client: it hears of new messages, begins a run, pipes its words in, and ends when
//! a reader stops it.

use std::collections::BTreeMap;
use std::io::{self, BufRead, BufReader, Write};
use std::sync::{Arc, Mutex, MutexGuard, PoisonError};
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
/// The events that tell which questions have an answer.
const TURN_EVENTS: &str = "?types=message,run.started,run.ended";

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
    /// Sessions that are being answered, and whether each has had activity since the last look.
    busy: Mutex<BTreeMap<String, bool>>,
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
        let waiting = self.get(&["sessions"], "?metadata.app=chat&order=recent&limit=100")?;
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
        if self.busy().insert(id.to_string(), true).is_some() {
            return;
        }
        let (agent, id) = (Arc::clone(self), id.into_owned());
        thread::spawn(move || {
            while agent.take_activity(&id) {
                // A message may have come while the one before was being answered.
                while matches!(agent.answer(&id), Ok(true)) {}
            }
        });
    }

    /// Whether a session has had activity since the last call. If not, it is no longer busy.
    fn take_activity(&self, id: &str) -> bool {
        let mut busy = self.busy();
        let is_active = busy.insert(id.to_owned(), false) == Some(true);
        if !is_active {
            busy.remove(id);
        }
        is_active
    }

    fn busy(&self) -> MutexGuard<'_, BTreeMap<String, bool>> {
        self.busy.lock().unwrap_or_else(PoisonError::into_inner)
    }

    /// Writes one answer to all questions that have none. Returns `false` if there is no such one.
    fn answer(&self, id: &str) -> Result<bool, Failure> {
        let read = |range: &str| -> Result<Vec<String>, Failure> {
            let page = self.get(&["sessions", id, "events"], &format!("{TURN_EVENTS}&{range}"))?;
            Ok(unanswered(parsed(&page)))
        };
        if read("last=100")?.is_empty() {
            return Ok(false);
        }
        let begun = self.post(
            &["sessions", id, "runs"],
            &json!({"worker": "demo", "ttl_seconds": TTL_SECONDS}),
        )?;
        let number = |name| parsed(&begun).member(name).as_u64();
        let (run, seq) =
            number("run").zip(number("seq")).ok_or_else(|| Failure::failed("no run"))?;
        // Another question may have come before the run began.
        let questions = read(&format!("before={seq}&limit=100"))?;
        let stops = !questions.is_empty() && self.write(id, run, &text(&questions))?;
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

/// The questions in a page of events after which no run began, or only one that was lost.
fn unanswered(page: Json<'_>) -> Vec<String> {
    let (mut waiting, mut taken) = (Vec::new(), Vec::new());
    for event in page.member("events").as_array().unwrap_or_default() {
        let (kind, payload) = (event.member("type"), event.member("payload"));
        // A client's own events of these types say nothing about runs.
        let metadata = event.member("metadata");
        let is_servers = !metadata.member("starcite_run").is_null()
            && metadata.member("starcite_client").is_null();
        if kind.is_str("message") {
            waiting.push(payload.member("text").as_str().unwrap_or_default().into_owned());
        } else if is_servers && kind.is_str("run.started") {
            taken = std::mem::take(&mut waiting);
        } else if is_servers && payload.member("status").is_str("lost") {
            taken.append(&mut waiting);
            waiting = std::mem::take(&mut taken);
        }
    }
    waiting
}

/// What the program says.
fn text(questions: &[String]) -> String {
    let shortened = questions.iter().map(|text| text.chars().take(200).collect::<String>());
    let question = shortened.collect::<Vec<_>>().join("\u{201d} and \u{201c}");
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
