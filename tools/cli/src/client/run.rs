//! `run`: lets a command write an answer into a session. A client that stops the run ends the
//! command.

use std::ffi::OsString;
use std::process::{Child, Command, Stdio};
use std::time::Duration;

use clap::Args;
use model::error::Code;
use model::json::Json;
use model::limits::{RUN_TTL_SECONDS_DEFAULT, RUN_TTL_SECONDS_MAX};
use rustix::process::{Pid, Signal, kill_process};
use serde_json::{Value, json};
use signal_hook::consts::{SIGINT, SIGTERM};
use signal_hook::iterator::Signals;

use crate::base::failure::Failure;
use crate::base::{duration, output};
use crate::client::pipe::{Format, Pipe};
use crate::client::remote::{Client, Server, ServerReply, TIMEOUT, escape};

#[derive(Debug, Args)]
pub(crate) struct Run {
    /// The session's id. A missing session is created.
    session: String,
    /// The command, whose output is appended as it arrives: lines of JSON and server-sent events as
    /// their payloads, any other text as `{"text": ...}`.
    #[arg(last = true, required = true, value_name = "COMMAND")]
    command: Vec<OsString>,
    /// The events' type. By default, server-sent events keep their own type, and all other events
    /// have the type `token`.
    #[arg(long = "type", value_name = "TYPE")]
    kind: Option<String>,
    /// The format of the output. By default, output that is unambiguously JSON or server-sent
    /// events is parsed, and all other output is stored as text.
    #[arg(long)]
    format: Option<Format>,
    /// The worker's name, which readers of the session see.
    #[arg(long)]
    worker: Option<String>,
    /// The run's lease, such as `2min`; seconds without a unit. If this program dies, the run ends
    /// as lost when the lease expires.
    #[arg(long, value_name = "DURATION", default_value_t = RUN_TTL_SECONDS_DEFAULT,
          value_parser = |text: &str| duration::seconds(text, 1..=RUN_TTL_SECONDS_MAX))]
    ttl: u32,
    /// End the session's active run, if there is one.
    #[arg(long)]
    takeover: bool,
    #[command(flatten)]
    server: Server,
}

impl Run {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let client = Client::new(&self.server)?;
        let run = self.begin(&client)?;
        let mut child = match self.spawn() {
            Ok(child) => child,
            Err(failure) => {
                self.end(&client, run, "failed", &failure.to_string())?;
                return Err(failure);
            }
        };
        end_with(&child)?;
        let (session, ttl) = (escape(&self.session), u64::from(self.ttl));
        let pipe = Pipe {
            server: &self.server,
            target: format!("/v1/sessions/{session}/append?run={run}&producer_id=run"),
            format: self.format,
            kind: self.kind.as_deref(),
            kind_default: "token",
            alive_every: Some(Duration::from_millis(ttl * 1000 / 3)),
            write_timeout: TIMEOUT,
        };
        let mut output = child.stdout.take().expect("it is piped");
        let reply = pipe.send(&mut output);
        let stops = reply.as_ref().is_ok_and(ServerReply::says_stop);
        let refused = reply.and_then(ServerReply::success).err();
        if stops || refused.is_some() {
            terminate(Pid::from_child(&child));
        }
        // Closes the pipe, since the rest of the output is discarded.
        drop(output);
        let ended = child.wait();
        let ended = ended.map_err(|error| Failure::failed(format!("the command: {error}")))?;
        if let Some(refused) = refused {
            // The run may have ended, by another worker or for lack of a word from this one.
            let _ = self.end(&client, run, "failed", &refused.to_string());
            return Err(refused);
        }
        if stops {
            return self.end(&client, run, "stopped", "");
        }
        if ended.success() {
            return self.end(&client, run, "done", "");
        }
        self.end(&client, run, "failed", &ended.to_string())?;
        Err(Failure::failed(format!("the command ended with {ended}")))
    }

    /// Begins a run, and returns its number.
    fn begin(&self, client: &Client) -> Result<u64, Failure> {
        let mut body = json!({"ttl_seconds": self.ttl, "takeover": self.takeover});
        if let Some(worker) = &self.worker {
            body["worker"] = worker.as_str().into();
        }
        let url = self.server.v1(&["sessions", &self.session, "runs"])?;
        let post = |url: &str, body: &Value| client.post(url, &body.to_string());
        let mut reply = post(&url, &body)?;
        if reply.is(Code::SessionNotFound) {
            let made = post(&self.server.v1(&["sessions"])?, &json!({"id": self.session}))?;
            // Another client may have created it meanwhile.
            if !made.is(Code::SessionExists) {
                made.success()?;
            }
            reply = post(&url, &body)?;
        }
        if reply.is(Code::RunActive) {
            let text = "another run is active in the session; --takeover ends it";
            return Err(Failure::failed(text));
        }
        let run = Json::parse(&reply.success()?).unwrap_or_default().member("run").as_u64();
        run.ok_or_else(|| Failure::failed("the server did not name the run"))
    }

    fn spawn(&self) -> Result<Child, Failure> {
        let (program, words) = self.command.split_first().expect("clap wants one");
        let child = Command::new(program).args(words).stdout(Stdio::piped()).spawn();
        child.map_err(|error| {
            Failure::failed(format!("cannot start {}: {error}", program.to_string_lossy()))
        })
    }

    fn end(&self, client: &Client, run: u64, status: &str, reason: &str) -> Result<(), Failure> {
        let mut body = json!({"status": status});
        if !reason.is_empty() {
            body["reason"] = reason.chars().take(200).collect::<String>().into();
        }
        let url = self.server.v1(&["sessions", &self.session, "runs", &run.to_string(), "end"])?;
        output::line(&client.post(&url, &body.to_string())?.success()?)
    }
}

/// Passes signals on to the command, so that the run is ended after it.
fn end_with(child: &Child) -> Result<(), Failure> {
    let refused = |error| Failure::failed(format!("cannot handle signals: {error}"));
    let mut signals = Signals::new([SIGTERM, SIGINT]).map_err(refused)?;
    let child = Pid::from_child(child);
    let pass_on = move || signals.forever().for_each(|_| terminate(child));
    let started = std::thread::Builder::new().name("signals".to_owned()).spawn(pass_on);
    started.map(drop).map_err(refused)
}

fn terminate(child: Pid) {
    // It may have ended by itself.
    let _ = kill_process(child, Signal::TERM);
}
