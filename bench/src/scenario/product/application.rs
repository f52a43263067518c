//! The complete peer: browsers use the server in `bench/application`, and the workers that write
//! answers use the databases directly.

use std::ffi::OsStr;
use std::fs::{self, Permissions};
use std::net::{SocketAddr, TcpStream};
use std::os::unix::fs::PermissionsExt;
use std::path::{Path, PathBuf};
use std::process::Command;

use serde_json::{Value, json};

use crate::options::Product;
use crate::process::{Process, version};
use crate::scenario::model_output::Answer;
use crate::scenario::product::pool::KEEP_ALIVE;
use crate::scenario::product::postgres::find;
use crate::scenario::product::store::{Chat, Reader, Result, SIDEBAR_CHATS, Store, TITLE};
use crate::scenario::product::web::{JSON, Web, number, parse, texts};
use crate::server::credentials::Credentials;

/// An installed benchmark has no sources beside it.
const FILES: [(&str, &str); 3] = [
    ("server.mjs", include_str!("../../../application/server.mjs")),
    ("package.json", include_str!("../../../application/package.json")),
    ("package-lock.json", include_str!("../../../application/package-lock.json")),
];

#[derive(Debug, Clone)]
pub(crate) struct NodeJs {
    pub(super) version: String,
    node: PathBuf,
    npm: PathBuf,
}

pub(super) struct Client<S> {
    pub(super) browsers: Web,
    pub(super) workers: S,
}

impl NodeJs {
    pub(super) fn find(path: &OsStr) -> std::result::Result<NodeJs, String> {
        let node = find("node", path)?;
        let version = version(&node)?;
        let major = version.trim_start_matches('v').split('.').next();
        if major.and_then(|it| it.parse::<u32>().ok()) < Some(20) {
            return Err(format!("Node.js {version} is older than 20"));
        }
        Ok(NodeJs { version, node, npm: find("npm", path)? })
    }

    /// Installs the application server in the empty directory `dir`, and starts it.
    pub(super) fn start(
        &self,
        dir: &Path,
        postgres: &str,
        valkey: SocketAddr,
        options: &Product,
    ) -> Result<(Process, Web)> {
        // The settings include the database's password.
        fs::set_permissions(dir, Permissions::from_mode(0o700))?;
        FILES.iter().try_for_each(|(name, text)| fs::write(dir.join(name), text))?;
        let words = "ci --omit=dev --ignore-scripts --prefer-offline --no-audit --fetch-retries=1";
        let npm = Command::new(&self.npm).args(words.split(' ')).current_dir(dir).output()?;
        if !npm.status.success() {
            let output = String::from_utf8_lossy(&npm.stderr);
            return Err(format!("npm has failed; `--setup bare` does not need it: {output}").into());
        }

        let credentials = Credentials::generate();
        let address = services::free_address();
        let parts = |it: SocketAddr| json!({"host": it.ip(), "port": it.port()});
        let mut settings = credentials.application_settings();
        settings["listen"] = parts(address);
        settings["valkey"] = parts(valkey);
        settings["idle_seconds"] = KEEP_ALIVE.as_secs().into();
        settings["postgres"] = postgres.into();
        fs::write(dir.join("settings.json"), settings.to_string())?;

        let mut command = Command::new(&self.node);
        command.args(["server.mjs", "settings.json"]).env("NODE_ENV", "production");
        let mut process = Process::start(command.current_dir(dir), dir)?;
        process.wait_until(|| TcpStream::connect(address).is_ok())?;
        Ok((process, Web::new([address], Some(&credentials), options)))
    }
}

impl<S> Client<S> {
    async fn change(&self, chat: Chat, line: &str, body: &str) -> Result<Value> {
        parse(self.browsers.exchange(chat.user, line, JSON, body).await?)
    }
}

impl<S: Store> Store for Client<S> {
    type Run = S::Run;

    async fn create(&self, chat: Chat) -> Result<()> {
        let body = json!({"id": chat.to_string(), "title": TITLE}).to_string();
        self.change(chat, "POST /chats", &body).await.map(drop)
    }

    async fn delete(&self, chat: Chat) -> Result<()> {
        self.change(chat, &format!("DELETE /chats/{chat}"), "").await.map(drop)
    }

    async fn sidebar(&self, user: usize) -> Result<Vec<String>> {
        let line = format!("GET /chats?limit={SIDEBAR_CHATS}");
        texts(&parse(self.browsers.browse(user, &line).await?)?, |chat| &chat["id"])
    }

    async fn messages(&self, chat: Chat, last: Option<usize>) -> Result<Vec<String>> {
        let Some(last) = last else { return self.workers.messages(chat, None).await };
        let line = format!("GET /chats/{chat}/messages?limit={last}");
        texts(&parse(self.browsers.browse(chat.user, &line).await?)?, |message| &message["body"])
    }

    async fn ask(&self, chat: Chat, text: &str) -> Result<u64> {
        let body = json!({"text": text}).to_string();
        number(&self.change(chat, &format!("POST /chats/{chat}/messages"), &body).await?, "seq")
    }

    async fn begin(&self, chat: Chat, question: u64) -> Result<S::Run> {
        self.workers.begin(chat, question).await
    }

    async fn follow(&self, chat: Chat, _question: u64, tokens: u32) -> Result<impl Reader> {
        self.browsers.follow(chat.user, format!("GET /chats/{chat}/stream"), tokens).await
    }

    async fn write(&self, run: &mut S::Run, payload: &str) -> Result<()> {
        self.workers.write(run, payload).await
    }

    async fn end(&self, run: S::Run, text: &str) -> Result<()> {
        self.workers.end(run, text).await
    }

    async fn import(&self, chat: Chat, question: u64, answer: &Answer) -> Result<()> {
        self.workers.import(chat, question, answer).await
    }
}
