//! Headless Firefox, controlled by WebDriver BiDi.

use std::fs;
use std::net::{TcpListener, TcpStream};
use std::os::unix::process::CommandExt;
use std::path::Path;
use std::process::{Child, Command, Stdio};

use rustix::process::{Pid, Signal, kill_process_group};
use serde_json::{Value, json};
use services::apt;
use tungstenite::{Message, WebSocket};

use crate::harness::TIMEOUT;
use crate::harness::directory::Directory;
use crate::harness::wait::until;

const PROGRAM: &str = "firefox-esr";

/// A browser with one tab, which reaches only this machine.
pub(crate) struct Firefox {
    socket: WebSocket<TcpStream>,
    tab: Value,
    calls: u64,
    _processes: ProcessGroup,
    /// Receives the requests for other machines, and never responds.
    _proxy: TcpListener,
    _profile: Directory,
}

/// Kills the browser with its helpers, also if it fails to start.
struct ProcessGroup(Child);

impl Drop for ProcessGroup {
    fn drop(&mut self) {
        let _ = kill_process_group(Pid::from_child(&self.0), Signal::KILL);
        let _ = self.0.wait();
    }
}

impl Firefox {
    /// Starts Debian's Firefox, and first installs it if it is missing and the gate allows that.
    pub(crate) fn start() -> Firefox {
        let is_there = || Command::new(PROGRAM).arg("--version").output().is_ok();
        let install = ["install", "-y", "--no-install-recommends", PROGRAM];
        apt(Path::new("/"), &install, is_there).expect("there is Firefox");

        let profile = Directory::for_server();
        let proxy = TcpListener::bind("127.0.0.1:0").expect("a port is free");
        write_preferences(profile.path(), proxy.local_addr().expect("it listens").port());
        let mut command = Command::new(PROGRAM);
        command.args(["--headless", "--no-remote", "--remote-debugging-port=0", "--profile"]);
        command.arg(profile.path()).env_clear().env("HOME", profile.path());
        command.env("PATH", std::env::var_os("PATH").unwrap_or_default());
        command.stdout(Stdio::null()).stderr(Stdio::null()).process_group(0);
        let processes = ProcessGroup(command.spawn().expect("Firefox starts"));

        let mut firefox = Firefox {
            socket: connect(profile.path()),
            tab: Value::Null,
            calls: 0,
            _processes: processes,
            _proxy: proxy,
            _profile: profile,
        };
        firefox.call("session.new", &json!({"capabilities": {}}));
        let tabs = firefox.call("browsingContext.getTree", &json!({}));
        firefox.tab = tabs["contexts"][0]["context"].clone();
        firefox
    }

    pub(crate) fn navigate(&mut self, url: &str) {
        let parameters = json!({"context": self.tab, "url": url, "wait": "complete"});
        self.call("browsingContext.navigate", &parameters);
    }

    /// Evaluates a script in the page. Returns its value if that is a string, number or boolean.
    pub(crate) fn value(&mut self, script: &str) -> Value {
        let target = json!({"context": self.tab});
        let parameters = json!({"expression": script, "target": target, "awaitPromise": true});
        let outcome = self.call("script.evaluate", &parameters);
        assert_eq!(outcome["type"], "success", "{script}: {outcome}");
        outcome["result"]["value"].clone()
    }

    /// Waits until an expression is true.
    #[track_caller]
    pub(crate) fn await_true(&mut self, expression: &str) {
        until(expression, || self.value(expression) == true);
    }

    fn call(&mut self, method: &str, parameters: &Value) -> Value {
        self.calls += 1;
        let call = json!({"id": self.calls, "method": method, "params": parameters});
        self.socket.send(Message::text(call.to_string())).expect("it listens");
        loop {
            let message = self.socket.read().expect("it responds");
            let response: Value = serde_json::from_slice(&message.into_data()).unwrap_or_default();
            if response["id"] == self.calls {
                assert_eq!(response["type"], "success", "{call}: {response}");
                return response["result"].clone();
            }
        }
    }
}

fn write_preferences(profile: &Path, proxy_port: u16) {
    let preferences = [
        ("type", json!(1)),
        ("http", json!("127.0.0.1")),
        ("http_port", json!(proxy_port)),
        ("ssl", json!("127.0.0.1")),
        ("ssl_port", json!(proxy_port)),
        ("failover_direct", json!(false)),
        ("allow_bypass", json!(false)),
    ];
    let lines =
        preferences.map(|(name, value)| format!("user_pref('network.proxy.{name}', {value});\n"));
    fs::write(profile.join("user.js"), lines.concat()).expect("the profile can be written");
}

/// Connects to the port that the browser writes into its profile.
fn connect(profile: &Path) -> WebSocket<TcpStream> {
    let port = || -> Option<u64> {
        let file = fs::read(profile.join("WebDriverBiDiServer.json")).ok()?;
        serde_json::from_slice::<Value>(&file).ok()?["ws_port"].as_u64()
    };
    until("Firefox listens", || port().is_some());

    let address = format!("127.0.0.1:{}", port().expect("it was there"));
    let stream = TcpStream::connect(&address).expect("Firefox listens");
    stream.set_read_timeout(Some(TIMEOUT)).expect("a timeout can be set");
    tungstenite::client(format!("ws://{address}/session"), stream).expect("it upgrades").0
}
