//! `starcite delete`: deletes sessions, one by one, or all with an owner or some metadata.

mod contexts;
mod search;

use std::fs::File;
use std::io::{self, BufRead, BufReader, IsTerminal, Write};

use clap::Args;
use model::error::{Code, Fatal};
use model::fence::Creators;
use model::json::{Json, merge};
use serde::Deserialize;
use serde::de::DeserializeOwned;
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::progress::Progress;
use crate::base::{output, text};
use crate::client::remote::{Client, Server, escape};
use contexts::Contexts;
use search::Search;

#[derive(Debug, Args)]
pub(crate) struct Delete {
    /// The sessions' ids.
    #[arg(required_unless_present_any = ["owner", "metadata", "from"], value_name = "SESSION")]
    sessions: Vec<String>,
    /// Delete all sessions of this owner, including hidden sessions. Forks of other owners are kept
    /// and named. Its events in other owners' sessions are kept too: see `redact --actor`.
    #[arg(long, value_name = "TYPE:ID", value_parser = owner, conflicts_with_all = ["sessions", "metadata", "from"])]
    owner: Option<Creators>,
    /// The owner's tenant. Needed only if the server has no authentication, and several tenants
    /// have such an owner. The command fails if the token cannot reach this tenant.
    #[arg(long, requires = "owner", conflicts_with_all = ["sessions", "metadata", "from"])]
    tenant: Option<String>,
    /// Delete all sessions whose metadata has this text or number, including hidden sessions, and
    /// their forks that lack the key. If the flag is repeated, a session must match every pair.
    /// Contexts and conversations are erased too; beside a token, they need `FASTPACA_API_KEY`.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair, conflicts_with_all = ["sessions", "from"])]
    metadata: Vec<(String, String)>,
    /// Delete the sessions of a file: a JSON object with `id` and `created_at` on each line, as
    /// this command prints them; `-` for standard input. An operator uses `repeat` instead.
    #[arg(long, value_name = "FILE", conflicts_with = "sessions")]
    from: Option<String>,
    /// Skip sessions that the server does not have, for example after a restore. Without this flag
    /// they are an error.
    #[arg(long)]
    ignore_missing: bool,
    /// Delete the sessions that match the owner or the metadata without a confirmation.
    #[arg(long)]
    yes: bool,
    #[command(flatten)]
    server: Server,
}

pub(super) fn owner(text: &str) -> Result<Creators, String> {
    Creators::owner(text).ok_or_else(|| format!("it must be {}", Creators::OWNER_RULE))
}

pub(super) fn pair(text: &str) -> Result<(String, String), String> {
    let pair = text.split_once('=').filter(|(key, _)| !key.is_empty());
    let pair = pair.map(|(key, value)| (key.to_owned(), value.to_owned()));
    pair.ok_or_else(|| "it must be KEY=VALUE".to_owned())
}

/// A session, and when it was created. A repeated request never deletes a later session of the same
/// id.
#[derive(Deserialize)]
struct Target {
    id: String,
    created_at: Option<String>,
}

impl Delete {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let client = Client::new(&self.server)?;
        let contexts = Contexts::new(&self.server)?;
        let is_search = self.owner.is_some() || !self.metadata.is_empty();
        let mut targets = match &self.from {
            Some(file) => read(file, "a JSON object with an id")?,
            None if is_search => self.found(&client)?,
            None => self.named(&client)?,
        };
        // Sessions are deleted even if contexts cannot be searched.
        let searched = match &self.metadata[..] {
            [] => Ok(()),
            wanted => contexts.by_metadata(wanted).map(|found| targets.extend(found)),
        };
        if is_search {
            self.confirm(targets.len())?;
        }

        let progress = Progress::new("delete");
        let (mut deleted, mut failed, mut missing) = (Vec::new(), 0, 0);
        for target in &targets {
            match self.delete(&client, &contexts, target) {
                Ok(Some(line)) => {
                    output::line(&line)?;
                    deleted.push(target);
                }
                Ok(None) => missing += 1,
                Err(failure) => {
                    failed += 1;
                    output::note(&format!("{}: {failure}", target.id));
                }
            }
            progress.add(1, 0);
        }
        if 0 < missing {
            output::note(&format!(
                "the server does not have {missing} of {} sessions",
                targets.len()
            ));
        }
        deleted.into_iter().try_for_each(|target| self.name_keepers(&client, target))?;
        if let Some(Creators { kind, id, .. }) = &self.owner {
            output::note(&format!(
                "what {kind}:{id} wrote in other owners' sessions remains; \
                 `starcite redact SESSION --actor {kind}:{id}` erases it"
            ));
        }
        searched.map_err(|failure| {
            Failure::failed(format!("contexts and conversations were not searched: {failure}"))
        })?;
        if failed == 0 {
            return Ok(());
        }
        Err(Failure::failed(format!("{failed} of {} sessions were not deleted", targets.len())))
    }

    /// The sessions that the arguments name.
    fn named(&self, client: &Client) -> Result<Vec<Target>, Failure> {
        let target = |id: &String| {
            let reply = client.get(&self.server.v1(&["sessions", id])?)?;
            if reply.is(Code::SessionNotFound) {
                // It may have been deleted before, and then that is no error.
                return Ok(Target { id: id.clone(), created_at: None });
            }
            serde_json::from_str(&reply.success()?)
                .map_err(|_| Failure::failed("the server sent no session"))
        };
        self.sessions.iter().map(target).collect()
    }

    /// All sessions with the owner or the metadata.
    fn found(&self, client: &Client) -> Result<Vec<Target>, Failure> {
        let search = Search { client, server: &self.server };
        match &self.owner {
            Some(owner) => search.by_owner(owner, self.tenant.as_deref()),
            None => search.by_metadata(&self.metadata),
        }
    }

    /// Fails unless the user agrees to delete what a search has found.
    fn confirm(&self, count: usize) -> Result<(), Failure> {
        if count == 0 {
            let what = if self.owner.is_some() { "owner" } else { "metadata" };
            output::note(&format!("no session has this {what}"));
        }
        if self.yes || count == 0 { Ok(()) } else { agree(count) }
    }

    /// Names what still has text of a deleted session. No list leads to a fork whose parent was
    /// deleted earlier, and it may belong to another person.
    fn name_keepers(&self, client: &Client, target: &Target) -> Result<(), Failure> {
        let receipt = client.get(&self.server.v1(&["deletions", &target.id])?)?;
        if receipt.is_transient() {
            output::note(&format!("forks may keep text of {}: {}", target.id, receipt.refusal()));
        }
        let keepers = receipt.json().member("kept_by").as_array().unwrap_or_default();
        let keepers = keepers.into_iter().filter_map(Json::as_str).collect::<Vec<_>>().join(", ");
        if !keepers.is_empty() {
            output::note(&format!("text of {} is kept by: {keepers}", target.id));
        }
        Ok(())
    }

    /// Returns the line to print; `None` if the session is skipped.
    fn delete(
        &self,
        client: &Client,
        contexts: &Contexts<'_>,
        target: &Target,
    ) -> Result<Option<String>, Failure> {
        let query = target.created_at.as_ref().map(|at| format!("?created_at={}", escape(at)));
        let query = query.unwrap_or_default();
        let url = self.server.v1(&["sessions", &target.id])?;
        let mut reply = client.delete(&format!("{url}{query}"))?;
        // A token reaches neither a context nor its receipt.
        if (reply.is(Code::SessionNotFound) || reply.is(Code::ForbiddenTenant))
            && let Some(erased) = contexts.erase(&target.id, &query)?
        {
            reply = erased;
        }
        if self.ignore_missing && reply.is(Code::SessionNotFound) {
            return Ok(None);
        }
        let reply = reply.success()?;
        let deleted = Json::parse(&reply).unwrap_or_default();
        Ok(Some(match target.created_at.as_ref().filter(|_| deleted.is_object()) {
            Some(at) => merge(&deleted.to_string(), &json!({"created_at": at}).to_string(), &[]),
            None => deleted.to_string(),
        }))
    }
}

/// Reads a file with one JSON value on each line.
pub(crate) fn read<T: DeserializeOwned>(file: &str, what: &str) -> Result<Vec<T>, Failure> {
    let cannot = |why: &dyn std::fmt::Display| {
        Failure::new(Fatal::Configuration, format!("cannot read {file}: {why}"))
    };
    let text = match file {
        "-" => text::read(io::stdin().lock()),
        file => File::open(file).and_then(|file| text::read(BufReader::new(file))),
    };
    let text = text.map_err(|error| cannot(&error))?;
    let lines = text.lines().zip(1..).filter(|(line, _)| !line.trim().is_empty());
    let target = |(line, number): (&str, usize)| {
        serde_json::from_str(line).map_err(|_| cannot(&format!("line {number} is not {what}")))
    };
    lines.map(target).collect()
}

/// Asks whether so many sessions are to be deleted.
fn agree(count: usize) -> Result<(), Failure> {
    let stdin = io::stdin();
    if !stdin.is_terminal() {
        let why = format!("{count} sessions would be deleted; confirm the deletion with --yes");
        return Err(Failure::new(Fatal::Configuration, why));
    }
    // Without an answer nothing is deleted.
    let _ = write!(io::stderr(), "Delete {count} sessions and all their events? [y/N] ");
    let mut answer = String::new();
    let read = stdin.lock().read_line(&mut answer);
    if read.is_ok() && ["y", "yes"].contains(&answer.trim().to_lowercase().as_str()) {
        return Ok(());
    }
    Err(Failure::failed("nothing was deleted"))
}
