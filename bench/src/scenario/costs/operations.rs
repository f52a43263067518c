//! The measured operations. Each waits for its result, and checks it.

use std::time::{SystemTime, UNIX_EPOCH};

use serde_json::{Value, json};

use super::cluster::Cluster;
use super::options::Costs;
use super::users::{CHATS_PER_USER, MESSAGES, Stream, User};
use crate::client::blocking::Client;

const SIDEBAR: &str = "/v1/sessions?order=recent&limit=20";
const ALL_CHATS: &str = "/v1/sessions?limit=100";

#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Operation {
    Opening,
    Sidebar,
    Row,
    Change,
    Append,
    Token,
}

/// The connections that repeat one operation.
pub(super) struct Load {
    callers: Vec<Caller>,
    /// Differs between rounds, so that no write repeats an earlier one.
    producer: String,
    passes: u64,
}

struct Caller {
    user: User,
    client: Client,
    /// The path of the chat that it reads or writes.
    chat: String,
    task: Task,
}

/// An operation, with what it keeps between its repetitions.
enum Task {
    Opening,
    Sidebar,
    Rows { chats: usize },
    Change { page: Stream },
    Append,
    Token { run: Value, upload: Client, tail: Stream },
}

impl Operation {
    /// Reads come first, because writes leave work behind.
    pub(super) const ALL: [Operation; 6] = [
        Operation::Opening,
        Operation::Sidebar,
        Operation::Row,
        Operation::Change,
        Operation::Append,
        Operation::Token,
    ];

    pub(super) fn name(self) -> &'static str {
        match self {
            Operation::Opening => "opening",
            Operation::Sidebar => "sidebar",
            Operation::Row => "row of all chats",
            Operation::Change => "change",
            Operation::Append => "append",
            Operation::Token => "token",
        }
    }
}

impl Load {
    pub(super) fn begin(
        operation: Operation,
        cluster: &Cluster,
        users: &[User],
        options: &Costs,
    ) -> Result<Load, String> {
        let now = SystemTime::now().duration_since(UNIX_EPOCH).unwrap_or_default();
        let producer = format!("{:024x}", now.as_nanos());
        let chats = users.len() * CHATS_PER_USER + options.other_chats as usize;
        let users = match operation {
            Operation::Row => vec![User::new(cluster, "svc:", 0)],
            _ => users.to_vec(),
        };

        let mut callers = Vec::new();
        for user in users {
            let mut client = Client::connect(user.node)?;
            // A pooled connection has served other requests, so it stays on its core.
            client.send(&user.get("/health/live"))?;
            // The history of the first chat stays the same in all rounds.
            let chat = user.chat_path(usize::from(operation != Operation::Opening));
            let task = match operation {
                Operation::Opening => Task::Opening,
                Operation::Sidebar => Task::Sidebar,
                Operation::Row => Task::Rows { chats },
                Operation::Change => Task::Change { page: user.follow("/v1/changes")? },
                Operation::Append => Task::Append,
                Operation::Token => begin_answer(&user, &mut client, &chat, &producer)?,
            };
            callers.push(Caller { user, client, chat, task });
        }
        Ok(Load { callers, producer, passes: 0 })
    }

    /// Gives each caller one turn, and returns the number of operations.
    pub(super) fn pass(&mut self) -> Result<u64, String> {
        self.passes += 1;
        self.callers.iter_mut().map(|caller| caller.turn(&self.producer, self.passes)).sum()
    }

    pub(super) fn end(self) -> Result<(), String> {
        for Caller { user, chat, task, .. } in self.callers {
            if let Task::Token { run, mut upload, .. } = task {
                let receipt = upload.json(b"0\r\n\r\n")?;
                if receipt["events"] != self.passes {
                    return Err(format!("an upload of {} tokens got {receipt}", self.passes));
                }
                let line = format!("POST {chat}/runs/{run}/end");
                upload.send(&user.request(&line, &json!({"status": "done"})))?;
            }
        }
        Ok(())
    }
}

impl Caller {
    fn turn(&mut self, producer: &str, seq: u64) -> Result<u64, String> {
        let Caller { user, client, chat, task } = self;
        match task {
            Task::Opening => {
                let path = format!("{chat}/events?last=20&types=message,token&join=delta");
                let page = client.json(&user.get(&path))?;
                check_length("a chat", length(&page["events"]), MESSAGES)?;
            }
            Task::Sidebar => {
                let page = client.json(&user.get(SIDEBAR))?;
                check_length("a sidebar", length(&page["sessions"]), CHATS_PER_USER)?;
            }
            Task::Rows { chats } => {
                check_length("the list of all chats", list_all(user, client)?, *chats)?;
                return Ok(*chats as u64);
            }
            Task::Change { page } => {
                let title = json!(format!("{producer} {seq}"));
                client.send(&user.request(&format!("PATCH {chat}"), &json!({"title": title})))?;
                page.read_until(&title.to_string())?;
            }
            Task::Append => {
                let event = json!({
                    "type": "message",
                    "payload": {"text": "And what about the day after tomorrow?"},
                    "producer_id": producer,
                    "producer_seq": seq,
                });
                client.send(&user.request(&format!("POST {chat}/append"), &event))?;
            }
            Task::Token { upload, tail, .. } => {
                let payload = json!({"delta": format!(" w{seq}")}).to_string();
                let event = format!("{{\"type\":\"token\",\"payload\":{payload}}}\n");
                upload.write(format!("{:x}\r\n{event}\r\n", event.len()).as_bytes())?;
                tail.read_until(&payload)?;
            }
        }
        Ok(1)
    }
}

/// Starts a run, with a new connection each for its upload and its reader.
fn begin_answer(
    user: &User,
    client: &mut Client,
    chat: &str,
    producer: &str,
) -> Result<Task, String> {
    let cursor = client.json(&user.get(chat))?["last_seq"].take();
    let tail = user.follow(&format!("{chat}/tail?cursor={cursor}"))?;
    let start = user.request(&format!("POST {chat}/runs"), &json!({"ttl_seconds": 3_600}));
    let run = client.json(&start)?["run"].take();

    let line = format!("POST {chat}/append?run={run}&producer_id={producer}&producer_seq=1");
    let headers = "content-type: application/x-ndjson\r\ntransfer-encoding: chunked";
    let mut upload = Client::connect(user.node)?;
    upload.write(user.head(&line, headers).as_bytes())?;
    Ok(Task::Token { run, upload, tail })
}

/// Pages through all chats, and returns their number.
fn list_all(service: &User, client: &mut Client) -> Result<usize, String> {
    let mut path = ALL_CHATS.to_owned();
    let mut rows = 0;
    loop {
        let page = client.json(&service.get(&path))?;
        rows += length(&page["sessions"]);
        let Some(cursor) = page["next_cursor"].as_str() else { return Ok(rows) };
        path = format!("{ALL_CHATS}&cursor={cursor}");
    }
}

fn length(list: &Value) -> usize {
    list.as_array().map_or(0, Vec::len)
}

fn check_length(what: &str, found: usize, expected: usize) -> Result<(), String> {
    if found != expected {
        return Err(format!("{what} has {found} entries instead of {expected}"));
    }
    Ok(())
}
