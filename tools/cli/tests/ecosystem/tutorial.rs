//! The tutorial, done as it is written: its code blocks are put into files and run, with other
//! ports.

use std::fs;
use std::process::{Child, Command, Stdio};

use serde_json::json;
use services::python_requirements;

use crate::harness::browser::Browser;
use crate::harness::demo::Demo;
use crate::harness::directory::Directory;
use crate::harness::http::Request;
use crate::harness::server::free_port;
use crate::harness::session::Api;
use crate::harness::sources::sources;
use crate::harness::wait::until;

const TUTORIAL: &str = include_str!("../../../../docs/start/tutorial.md");
const AGENT_TS: &str = include_str!("../../../../docs/examples/tutorial/agent.ts");
const AGENT_PY: &str = include_str!("../../../../docs/examples/tutorial/agent.py");

/// The code blocks of a language, in their order.
fn blocks(language: &str) -> Vec<&'static str> {
    let begin = format!("\n```{language}\n");
    let parts = TUTORIAL.split(&*begin).skip(1);
    parts.map(|part| part.split_once("\n```").expect("the block ends").0).collect()
}

/// A program that is killed in the end.
struct Running(Child);

impl Drop for Running {
    fn drop(&mut self) {
        let _ = self.0.kill();
        let _ = self.0.wait();
    }
}

struct Tutorial {
    folder: Directory,
    demo: Demo,
    pages: u16,
}

impl Tutorial {
    fn begin() -> Tutorial {
        let demo = Demo::start("dev");
        Tutorial { folder: Directory::new(), demo, pages: free_port() }
    }

    fn with_ports(&self, text: &str) -> String {
        let text = text.replace("127.0.0.1:4000", &format!("127.0.0.1:{}", self.demo.port));
        text.replace("127.0.0.1 8000", &format!("127.0.0.1 {}", self.pages))
    }

    fn write(&self, name: &str, text: &str) {
        fs::write(self.folder.path().join(name), self.with_ports(text)).expect("it can be written");
    }

    /// Runs a command of the tutorial until it ends.
    fn run(&self, command: &str) {
        let command = self.with_ports(command.trim_start_matches("mkdir chat && cd chat\n"));
        let mut shell = Command::new("sh");
        let status = shell.args(["-ec", &command]).current_dir(self.folder.path()).status();
        assert!(status.expect("there is a shell").success(), "{command}");
    }

    fn spawn(&self, command: &mut Command) -> Running {
        command.current_dir(self.folder.path()).stdout(Stdio::null()).stderr(Stdio::inherit());
        Running(command.spawn().expect("it starts"))
    }

    /// The page's web server.
    fn serve_pages(&self) -> Running {
        let command = self.with_ports(blocks("sh")[2]);
        let mut words = command.split(' ');
        self.spawn(Command::new(words.next().expect("a program")).args(words).stderr(Stdio::null()))
    }
}

/// What the page shows of the last message.
const LAST: &str = "([...document.querySelectorAll('#messages li')].at(-1)?.textContent ?? '')";

fn say(page: &mut Browser, text: &str) {
    page.value(&format!("document.querySelector('#text').value = {}", json!(text)));
    page.value("document.querySelector('#write button').click()");
}

#[test]
#[ignore = "needs Chromium, Node.js and Python"]
fn the_tutorial_leads_to_a_chat() {
    let tutorial = Tutorial::begin();
    let [_, load, _, run_agent] = blocks("sh")[..] else { panic!("four blocks of commands") };
    tutorial.run(load);
    tutorial.write("index.html", blocks("html")[0]);
    tutorial.write("chat.js", blocks("js")[0]);
    let _pages = tutorial.serve_pages();
    let url = format!("http://127.0.0.1:{}/", tutorial.pages);
    let pages = Api::new(([127, 0, 0, 1], tutorial.pages).into());
    until("the page is served", || {
        pages.try_call(&Request::get("/")).is_ok_and(|answer| answer.status == 200)
    });
    let mut page = Browser::open(&url);
    page.await_true("typeof document.querySelector('#write').onsubmit === 'function'");
    say(&mut page, "Hello");
    page.await_true(&format!("{LAST}.startsWith('Hello')"));
    let address = page.value("location.href");
    let mut second = Browser::open(address.as_str().expect("a text"));

    // The agent answers what was asked before it began, in both tabs, and through a reload.
    tutorial.write("agent.ts", AGENT_TS);
    assert_eq!(run_agent, "node agent.ts");
    let agent = tutorial.spawn(Command::new("node").arg("agent.ts"));
    page.await_true(&format!("{LAST}.startsWith('You wrote \u{201c}Hello\u{201d}')"));
    page.reload();
    for page in [&mut page, &mut second] {
        page.await_true(&format!("{LAST}.trim().endsWith('or press Stop.')"));
        assert_eq!(page.value("document.querySelectorAll('#messages li').length"), 2);
    }
    drop((agent, second));

    // The agent in Python does the same.
    tutorial.write("agent.py", AGENT_PY);
    let client = sources("python");
    let packages = python_requirements(&client.join("requirements-dev.txt"));
    let packages = std::env::join_paths([client, packages]);
    let mut agent = Command::new("python3");
    let _agent = tutorial.spawn(agent.arg("agent.py").env("PYTHONPATH", packages.expect("paths")));
    // The demo's page lists the same chat, and edits its question.
    drop(page);
    let mut page = Browser::open(&tutorial.with_ports("http://127.0.0.1:4000/demo/#tutorial"));
    page.await_true("document.querySelector('.user button') !== null");
    page.await_true("document.querySelectorAll('#chats li').length === 1");
    page.value("document.querySelector('.user button').click()");
    say(&mut page, "Bye");
    page.await_true(&format!("{LAST}.startsWith('You wrote \u{201c}Bye\u{201d}. I am')"));
    page.value("document.querySelector('#stop').click()");
    page.await_true(&format!("{LAST}.endsWith('(stopped)')"));
    page.await_true("document.querySelectorAll('#chats li').length === 2");

    tutorial.write("branch.ts", blocks("ts")[1]);
    let mut branch = Command::new("node");
    branch.arg("branch.ts").current_dir(tutorial.folder.path());
    let output = branch.output().expect("there is Node");
    assert!(output.stdout.starts_with(b"Grass, a branch of tutorial\n"), "{output:?}");
    page.await_true("document.querySelector('.branches')?.textContent.includes('2 / 3')");
}
