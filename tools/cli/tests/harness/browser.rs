//! Headless Chromium, controlled by the DevTools protocol.

pub(crate) mod firefox;

use std::net::{SocketAddr, TcpStream};
use std::path::Path;
use std::process::{Child, Command, Stdio};
use std::time::{Duration, Instant};
use std::{fs, thread};

use base64::prelude::{BASE64_STANDARD, Engine};
use serde_json::{Value, json};
use services::apt;
use tungstenite::stream::MaybeTlsStream;
use tungstenite::{Message, WebSocket, connect};

use crate::harness::TIMEOUT;
use crate::harness::directory::Directory;
use crate::harness::session::Api;
use crate::harness::wait::until;

/// A browser with one page.
pub(crate) struct Browser {
    process: Child,
    socket: WebSocket<MaybeTlsStream<TcpStream>>,
    calls: u64,
    _folder: Directory,
}

impl Drop for Browser {
    fn drop(&mut self) {
        // Debian's program is a script that starts the browser, so the browser must end itself.
        let _ = self.socket.send(Message::text(r#"{"id":0,"method":"Browser.close"}"#));
        let _ = self.socket.flush();
        let _ = self.process.wait();
    }
}

impl Browser {
    /// Opens a page.
    pub(crate) fn open(url: &str) -> Browser {
        Browser::start(url, &[])
    }

    /// Opens a page of a server whose certificate no browser trusts.
    pub(crate) fn open_trusting(url: &str) -> Browser {
        Browser::start(url, &["--ignore-certificate-errors"])
    }

    /// Installs Debian's Chromium if it is missing and the gate allows that.
    pub(crate) fn install() {
        let is_there = || Command::new("chromium").arg("--version").output().is_ok();
        let install = ["install", "-y", "--no-install-recommends", "chromium"];
        apt(Path::new("/"), &install, is_there).expect("there is Chromium");
    }

    fn start(url: &str, flags: &[&str]) -> Browser {
        Browser::install();
        let folder = Directory::for_server();
        let profile = folder.path().join("profile");
        // Chromium's sandbox does not work as root.
        let sandbox =
            if rustix::process::geteuid().is_root() { &["--no-sandbox"][..] } else { &[] };
        let process = Command::new("chromium")
            .args(["--headless=new", "--disable-gpu", "--remote-debugging-port=0"])
            .args(["--disable-dev-shm-usage", "--window-size=390,900"])
            .args(["--no-first-run", "--disable-background-networking", "--disable-sync"])
            .args(["--disable-component-update", "--disable-quic", "--disable-popup-blocking"])
            .args(sandbox)
            .args(flags)
            .arg(format!("--user-data-dir={}", profile.display()))
            .arg(url)
            .stderr(Stdio::null())
            .spawn()
            .expect("chromium starts");
        let port = || -> Option<u16> {
            let text = fs::read_to_string(profile.join("DevToolsActivePort")).ok()?;
            text.lines().next()?.parse().ok()
        };
        until("the browser listens", || port().is_some());
        let address = SocketAddr::from(([127, 0, 0, 1], port().expect("it was there")));
        let page = || {
            let list = Api::new(address).get("/json/list").text();
            let pages: Vec<Value> = serde_json::from_str(&list).unwrap_or_default();
            // The page may remove the fragment.
            let place = |url: &str| url.split('#').next().map(str::to_owned);
            let is_there = |page: &Value| page["url"].as_str().map(place) == Some(place(url));
            pages.into_iter().find(|page| page["type"] == "page" && is_there(page))
        };
        until("the page is open", || page().is_some());
        let id = page().expect("it was there")["id"].clone();
        let target = format!("ws://{address}/devtools/page/{}", id.as_str().expect("a name"));
        let (socket, _) = connect(target).expect("it speaks");
        Browser { process, socket, calls: 0, _folder: folder }
    }

    /// Reloads the page, and waits until the new document has replaced the old one. The old one
    /// goes on for a while after `location.reload()`, and would answer checks and take clicks.
    pub(crate) fn reload(&mut self) {
        self.value("window.isBeforeReload = true; location.reload()");
        self.await_true("!window.isBeforeReload && document.readyState !== 'loading'");
    }

    /// Evaluates an expression in the page.
    pub(crate) fn value(&mut self, expression: &str) -> Value {
        let parameters = json!({"expression": expression, "returnByValue": true});
        self.call("Runtime.evaluate", &parameters)["result"]["value"].clone()
    }

    /// Saves a screenshot in the directory that `SCREENSHOTS` names, if it is set.
    pub(crate) fn picture(&mut self, name: &str) {
        let Some(folder) = std::env::var_os("SCREENSHOTS") else { return };
        let answer = self.call("Page.captureScreenshot", &json!({"captureBeyondViewport": true}));
        let picture = BASE64_STANDARD.decode(answer["data"].as_str().expect("a picture"));
        let place = Path::new(&folder).join(format!("{name}.png"));
        fs::write(place, picture.expect("it is Base64")).expect("a picture can be kept");
    }

    fn call(&mut self, method: &str, parameters: &Value) -> Value {
        self.calls += 1;
        let call = json!({"id": self.calls, "method": method, "params": parameters});
        self.socket.send(Message::text(call.to_string())).expect("it listens");
        loop {
            let message = self.socket.read().expect("it answers");
            let Ok(text) = message.to_text() else { continue };
            let answer: Value = serde_json::from_str(text).unwrap_or_default();
            if answer["id"] == self.calls {
                return answer["result"].clone();
            }
        }
    }

    /// Waits until an expression is true.
    pub(crate) fn await_true(&mut self, expression: &str) {
        let start = Instant::now();
        while self.value(expression) != true {
            let page = self.value("document.body.innerText");
            assert!(start.elapsed() < TIMEOUT, "{expression} is not so: {page}");
            thread::sleep(Duration::from_millis(100));
        }
    }
}
