//! The programs of the guides, from their pages and from `docs/examples`. They run with the
//! providers' own packages, and a small server in place of the models.

mod agents;
mod excerpts;
mod feed;
mod lint;
mod pydantic_ai;
mod recipes;

use std::ffi::OsString;
use std::fs;
use std::io::{BufRead, BufReader};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::symlink;
use std::os::unix::process::CommandExt;
use std::path::{Path, PathBuf};
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use services::{node_packages, python_package};

use crate::harness::browser::Browser;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::server::{Server, free_port};
use crate::harness::session::Api;
use crate::harness::sources::install_client;
use crate::harness::tokens::{OWN_TOKENS, backend_token, with};
use crate::harness::wait::until;

/// The words of a model's answer.
const WORDS: u32 = 40;
/// The programs of `docs/examples/models` that call a model.
const MODEL_PROGRAMS: [&str; 6] =
    ["responses.ts", "responses.py", "completions.ts", "claude.ts", "ai-sdk.ts", "claude.py"];

/// The files of a page. Its name stands in backticks before each, at the end of a line.
fn examples(page: &str) -> Vec<(&str, &str)> {
    let parts: Vec<&str> = page.split("`:\n\n```").collect();
    parts
        .windows(2)
        .map(|pair| {
            let name = pair[0].rsplit('`').next().expect("a name");
            let (_language, code) = pair[1].split_once('\n').expect("a block");
            (name, code.split_once("\n```").expect("the block ends").0)
        })
        .collect()
}

/// Writes the programs on a guide's page to a folder, with other ports.
fn write_programs(guide: &str, folder: &Path, ports: &[(&str, u16)]) {
    let page = source(&format!("../../docs/guides/{guide}.md"));
    let page = fs::read_to_string(page).expect("there is such a page");
    for (name, text) in examples(&page) {
        fs::write(folder.join(name), with_ports(text, ports)).expect("it can be written");
    }
}

/// Copies the files of a folder of `docs/examples`, with other ports.
fn copy_example(example: &str, folder: &Path, ports: &[(&str, u16)]) {
    let example = source("../../docs/examples").join(example);
    for entry in fs::read_dir(example).expect("there is such an example") {
        let entry = entry.expect("it can be read");
        if entry.path().is_file() {
            let text = with_ports(&fs::read_to_string(entry.path()).expect("it is text"), ports);
            fs::write(folder.join(entry.file_name()), text).expect("it can be written");
        }
    }
}

fn provider_packages() -> PathBuf {
    node_packages(&[
        "openai@7.83.0",
        "@anthropic-ai/sdk@1.25.0",
        "ai@7.1.30",
        "@ai-sdk/openai@4.0.149",
        "@ai-sdk/react@4.0.219",
        "react@19.3.1",
        "react-dom@19.3.1",
        "zod@4.7.4",
        "esbuild@0.28.2",
        "assistant-stream@0.3.69",
        "@modelcontextprotocol/server@2.6.0",
    ])
}

/// The Python client, and the providers' packages.
fn python_path() -> OsString {
    let python = [
        ("openai", "3.80.0"),
        ("anthropic", "2.25.0"),
        ("httpx", "0.29.0"),
        ("httptools", "0.9.0"),
    ];
    let mut paths = vec![source("../clients/python")];
    paths.extend(python.map(|(name, version)| python_package(name, version)));
    std::env::join_paths(paths).expect("paths")
}

/// A program that is killed in the end, with those that it has started.
struct Program(Child);

impl Program {
    fn start(command: &mut Command) -> Program {
        Program(command.process_group(0).spawn().expect("it starts"))
    }

    fn has_succeeded(&mut self) -> bool {
        self.0.wait().expect("it can be waited for").success()
    }
}

impl Drop for Program {
    fn drop(&mut self) {
        let group = i32::try_from(self.0.id()).ok().and_then(Pid::from_raw);
        let _ = kill_process_group(group.expect("a pid"), Signal::KILL);
        let _ = self.0.wait();
    }
}

/// A reader of the manual, with a copy of an example.
struct Reader {
    folder: Directory,
    packages: PathBuf,
    /// In place of a provider's.
    model: SocketAddr,
    _model: Program,
}

impl Reader {
    /// Copies a folder of `docs/examples`, with other ports.
    fn new(example: &str, ports: &[(&str, u16)]) -> Reader {
        let packages = provider_packages();
        let folder = Directory::new();
        // Node looks for packages here, and then in the folder above.
        symlink(&packages, folder.path().join("node_modules")).expect("there is none yet");
        let app = folder.path().join("app");
        install_client(&app);
        for name in ["provider.mjs", "app.mjs", "main.jsx", "visit.mjs"] {
            fs::copy(source("tests/ecosystem/manual").join(name), app.join(name))
                .expect("it is there");
        }
        fs::write(app.join("package.json"), r#"{"type": "module"}"#).expect("it can be written");
        copy_example(example, &app, ports);
        let mut model = Command::new("node");
        model.arg("provider.mjs").env("WORDS", WORDS.to_string()).current_dir(&app);
        let (_model, model) = serve(&mut model);
        Reader { folder, packages, model, _model }
    }

    fn app(&self) -> PathBuf {
        self.folder.path().join("app")
    }

    /// Runs a file.
    fn command(&self, file: &str) -> Command {
        let mut command = Command::new(if file.ends_with(".py") { "python3" } else { "node" });
        if file.ends_with(".py") {
            command.env("PYTHONPATH", python_path());
        }
        let model = format!("http://{}", self.model);
        command.env("OPENAI_BASE_URL", format!("{model}/v1")).env("OPENAI_API_KEY", "key");
        command.env("ANTHROPIC_BASE_URL", model).env("ANTHROPIC_API_KEY", "key");
        command.arg(file).current_dir(self.app());
        command
    }

    fn start(&self, file: &str) -> Program {
        Program::start(&mut self.command(file))
    }

    fn run(&self, file: &str) {
        assert!(self.start(file).has_succeeded(), "{file}");
    }

    /// Slows the model down to a word a second, or lets it go on at its usual pace. At that pace an
    /// answer takes three seconds, and may end before a test on a busy machine has interrupted it.
    fn set_pace(&self, pace: &str) {
        Api::new(self.model).get(&format!("/pace/{pace}")).expect(200);
    }

    /// What the model was asked, and how many answers no client has read to their end.
    fn asked(&self) -> Value {
        Api::new(self.model).get("/").expect(200)
    }
}

/// Exchanges ports. A new one may have the digits of another.
fn with_ports(text: &str, ports: &[(&str, u16)]) -> String {
    let Some(((from, to), others)) = ports.split_first() else { return text.to_owned() };
    let parts: Vec<String> = text.split(from).map(|part| with_ports(part, others)).collect();
    parts.join(&to.to_string())
}

/// A folder of the source, read as it is now.
fn source(folder: &str) -> PathBuf {
    Path::new(env!("CARGO_MANIFEST_DIR")).join(folder)
}

/// Starts a server that prints its port.
fn serve(command: &mut Command) -> (Program, SocketAddr) {
    let mut program = Program::start(command.stdout(Stdio::piped()));
    let mut port = String::new();
    let output = program.0.stdout.take().expect("it is piped");
    BufReader::new(output).read_line(&mut port).expect("it names its port");
    (program, SocketAddr::from(([127, 0, 0, 1], port.trim().parse().expect("a port"))))
}

/// What a whole answer says.
fn counted(words: u32) -> String {
    (1..=words).map(|word| format!("{word} ")).collect()
}

#[test]
#[ignore = "needs other programs"]
fn each_provider_answers_into_a_session() {
    let mut server = Server::start_with(&[]);
    let reader = Reader::new("models", &[("4000", server.address().port())]);
    let events = "/v1/sessions/ses_sky/events?join=text&last=100&types=message,token,run.ended";
    // What has followed the last question: the answer, and the end of its run.
    let answer = |server: &Server| -> Vec<Value> {
        let page = server.api().get(events).expect(200);
        let events = page["events"].as_array().expect("a list");
        let question = events.iter().rposition(|event| event["type"] == "message");
        events[question.map_or(0, |place| place + 1)..].to_vec()
    };
    let mut stopped = 0;
    for (n, file) in MODEL_PROGRAMS.into_iter().enumerate() {
        reader.set_pace("slow");
        let mut program = reader.start(file);
        until("it writes", || {
            let current = server.api().get("/v1/sessions/ses_sky/runs/current");
            current.status == 200 && !answer(&server).is_empty()
        });
        // The first two lose the server. Readers stop the others.
        let is_stopped = 1 < n;
        if is_stopped {
            server.api().post("/v1/sessions/ses_sky/runs/current/stop", &json!({})).expect(200);
            stopped += 1;
            until("the model's call is aborted", || reader.asked()["aborted"] == stopped);
        } else {
            server.kill();
            server.run();
        }
        reader.set_pace("usual");
        assert!(program.has_succeeded(), "{file}");
        let mut parts = answer(&server);
        let end = parts.pop().expect("the run has ended");
        let text: String =
            parts.iter().filter_map(|part| part["payload"]["text"].as_str()).collect();
        let status = &end["payload"]["status"];
        if is_stopped {
            assert!(
                counted(WORDS).starts_with(&text) && status == "stopped",
                "{file}: {text}: {end}"
            );
        } else {
            assert!(text == counted(WORDS) && status == "done", "{file}: {text}: {end}");
        }
    }
    // The last one knows what was said before.
    let asked = reader.asked();
    let messages = asked["requests"].as_array().and_then(|all| all.last()?["messages"].as_array());
    let messages = messages.expect("there are messages");
    let questions = messages.iter().filter(|message| message["role"] == "user");
    assert_eq!(questions.count(), MODEL_PROGRAMS.len());
    assert_eq!(messages[1], json!({"role": "assistant", "content": counted(WORDS)}));
    reader.run("adapters.ts");
}

#[test]
#[ignore = "needs Node.js"]
fn a_message_during_an_answer_leaves_the_models_history_whole() {
    let server = Server::start_with(&[]);
    let reader = Reader::new("models", &[("4000", server.address().port())]);
    let api = server.api();
    reader.set_pace("slow");
    let mut first = reader.start("responses.ts");
    until("it writes", || {
        let page = api.get("/v1/sessions/ses_sky/events?types=token");
        page.status == 200 && page.expect(200)["events"] != json!([])
    });
    api.append("ses_sky", &json!({"type": "message", "payload": {"text": "And?"}})).expect(201);
    reader.set_pace("usual");
    assert!(first.has_succeeded());

    reader.run("responses.ts");
    let question = json!({"role": "user", "content": "Why is the sky blue?"});
    let answer = json!({"role": "assistant", "content": counted(WORDS)});
    let interruption = json!({"role": "user", "content": "And?"});
    let input = &reader.asked()["requests"][1]["input"];
    assert_eq!(input, &json!([question, answer, interruption, question]));
}

#[test]
#[ignore = "needs other programs"]
fn a_failure_within_a_providers_stream_fails_the_run() {
    let server = Server::start_with(&[]);
    let reader = Reader::new("models", &[("4000", server.address().port())]);
    reader.set_pace("failing");
    for file in MODEL_PROGRAMS {
        let output = reader.command(file).output().expect("it starts");
        let errors = String::from_utf8_lossy(&output.stderr);
        assert!(!output.status.success() && errors.contains("The model broke"), "{file}: {errors}");
        let last = server.api().events("ses_sky").pop().expect("there are events");
        assert_eq!(last["payload"]["status"], "failed", "{file}");
    }
}

#[test]
#[ignore = "needs Chromium and Node.js"]
fn a_chat_of_the_ai_sdk_resumes() {
    let server = Server::start_with(&OWN_TOKENS);
    let token = backend_token(&server, "backend");
    let ports = [("4000", server.address().port())];
    let reader = Reader::new("users", &ports);
    write_programs("use-chat", &reader.app(), &ports);
    let bundled = Command::new("node")
        .arg(reader.packages.join("esbuild/bin/esbuild"))
        .args(["main.jsx", "--bundle", "--format=esm", "--jsx=automatic", "--outfile=page.js"])
        .current_dir(reader.app())
        .output()
        .expect("there is Node");
    assert!(bundled.status.success(), "{bundled:?}");
    let script = fs::read_to_string(reader.app().join("page.js")).expect("it was written");
    let html =
        format!("<!doctype html><meta charset=utf-8><body><script type=module>{script}</script>");
    fs::write(reader.app().join("page.html"), html).expect("it can be written");
    let (_app, address) = serve(reader.command("app.mjs").env("STARCITE_TOKEN", &token));

    let mut page = Browser::open(&format!("http://{address}/"));
    let text = |n: u32| format!("(document.querySelectorAll('p')[{n}]?.textContent ?? '')");
    let press = |page: &mut Browser, name: &str| {
        let button = format!(
            "[...document.querySelectorAll('button')].find(one => one.textContent === '{name}')"
        );
        page.await_true(&format!("!!{button}"));
        page.value(&format!("{button}.click()"));
    };
    reader.set_pace("slow");
    press(&mut page, "Ask");
    page.await_true(&format!("2 < {}.length", text(1)));
    page.reload();
    page.await_true(&format!("2 < {}.length", text(1)));
    reader.set_pace("usual");
    page.await_true(&format!("{} === '{}'", text(1), counted(WORDS)));
    // Also when no client writes any more.
    let current_run = with(&token, Request::get("/v1/sessions/chat/runs/current"));
    until("the run has ended", || server.api().call(&current_run).status == 204);
    page.reload();
    page.await_true(&format!("{} === '{}'", text(1), counted(WORDS)));

    reader.set_pace("slow");
    press(&mut page, "Ask");
    page.await_true(&format!("2 < {}.length", text(3)));
    press(&mut page, "Stop");
    until("the model's call is aborted", || reader.asked()["aborted"] == 1);
    page.reload();
    page.await_true(&format!("2 < {}.length", text(3)));
    let shown = page.value(&text(3));
    assert!(counted(WORDS - 1).starts_with(shown.as_str().expect("a text")), "{shown}");

    press(&mut page, "Sign out");
    page.await_true("!document.querySelector('p')");
}

#[test]
#[ignore = "needs other programs"]
fn users_reach_their_own_chats() {
    let [port, backend] = [free_port(), free_port()];
    let ports = [("4000", port), ("3000", backend)];
    let reader = Reader::new("users", &ports);
    write_programs("users", &reader.app(), &ports);
    let binary = Path::new(env!("CARGO_BIN_EXE_starcite")).parent().expect("a folder");
    let path = std::env::var("PATH").expect("there is one");
    let mut shell = Command::new("sh");
    shell.args(["-e", "server.sh"]).current_dir(reader.app());
    shell.stdout(Stdio::null()).stderr(Stdio::null());
    shell.env("PATH", format!("{}:{path}", binary.display())).env("PORT", port.to_string());
    let _server = Program::start(&mut shell);
    let api = Api::new(([127, 0, 0, 1], port).into());
    until("the server is ready", || {
        api.try_call(&Request::get("/health/ready")).is_ok_and(|answer| answer.status == 200)
    });

    let token = fs::read_to_string(reader.app().join("backend.env")).expect("it was written");
    let token = token.trim().trim_start_matches("STARCITE_TOKEN=");
    let foreign = Request::post("/v1/sessions").json(&json!({"id": "ses_foreign"}));
    api.call(&with(token, foreign)).expect(201);
    for program in ["backend.ts", "backend.py"] {
        let mut command = reader.command(program);
        let _backend = Program::start(command.env("STARCITE_TOKEN", token).stderr(Stdio::null()));
        until("the backend is there", || TcpStream::connect(("127.0.0.1", backend)).is_ok());
        let mut visit = reader.command("visit.mjs");
        visit.arg(format!("http://127.0.0.1:{backend}")).arg("ses_foreign");
        let visit = visit.output().expect("there is Node");
        assert!(visit.status.success(), "{program}: {visit:?}");
    }
}
