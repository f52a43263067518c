//! `starcite redact`: erases the content of some events.

mod actor;
mod selection;

use clap::builder::NonEmptyStringValueParser;
use clap::{ArgGroup, Args, value_parser};
use model::error::Code;
use model::json::{Json, merge};
use serde::{Deserialize, Serialize};
use serde_json::json;

use crate::base::failure::Failure;
use crate::base::output;
use crate::client::delete::read;
use crate::client::remote::{Client, Server, ServerReply, escape};
use actor::Erasure;

#[derive(Debug, Args)]
#[command(group = ArgGroup::new("events").args(["from", "actor"]))]
pub(crate) struct Redact {
    /// The session's id.
    #[arg(required_unless_present = "file", requires = "events")]
    session: Option<String>,
    /// The seq of the first event.
    #[arg(value_parser = value_parser!(u64).range(1..))]
    from: Option<u64>,
    /// The seq of the last event; only the first event is redacted if omitted.
    to: Option<u64>,
    /// Redact all events of this actor, such as `user:bob`, and the messages that `useChat` has
    /// stored or copied for it. Other writers' quotations remain.
    #[arg(long, value_parser = NonEmptyStringValueParser::new(), conflicts_with = "file")]
    actor: Option<String>,
    /// Whether the forks that have the events lose them too. The default is `true`; with `--file`,
    /// each receipt decides.
    #[arg(long, value_name = "BOOL", num_args = 0..=1, require_equals = true)]
    #[arg(default_missing_value = "true")]
    forks: Option<bool>,
    /// Repeat the redactions of a file after a restore: a receipt on each line, as this command and
    /// `redactions` print them; `-` for standard input. Sessions and events that the server does
    /// not have are skipped. An operator uses `repeat` instead.
    #[arg(long, value_name = "FILE", conflicts_with = "session")]
    file: Option<String>,
    #[command(flatten)]
    server: Server,
}

/// A line of a list of redactions.
#[derive(Debug, Serialize, Deserialize)]
pub(crate) struct Receipt {
    pub(crate) id: String,
    pub(crate) created_at: String,
    ranges: Vec<Range>,
    /// The range that `redact` has redacted in the forks.
    in_forks: Option<Range>,
    /// Only a server's receipt has it. `redactions` gives each fork a line of its own instead.
    redacted_at: Option<String>,
    #[serde(default)]
    kept_by: Vec<String>,
}

#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub(crate) struct Range {
    pub(crate) from: u64,
    pub(crate) to: u64,
}

impl Receipt {
    /// Calls `redact` for each range of a session that ends at `last_seq`, and tells it whether to
    /// include the forks. Returns the last response; `None` if the server has none of the events.
    pub(crate) fn repeat<T>(
        &self,
        last_seq: u64,
        redact: impl Fn(Range, bool) -> Result<Option<T>, Failure>,
    ) -> Result<Option<T>, Failure> {
        let redact_all = |ranges: &[Range], has_forks| {
            let mut ranges = ranges.iter().filter(|range| range.from <= last_seq);
            ranges
                .try_fold(None, |_, it| redact(Range { to: it.to.min(last_seq), ..*it }, has_forks))
        };
        // If no fork showed the text when the receipt was issued, none may show it now.
        let is_nowhere = self.redacted_at.is_some() && self.kept_by.iter().all(|it| is_archive(it));
        let forks =
            redact_all(if is_nowhere { &self.ranges } else { self.in_forks.as_slice() }, true);
        if is_nowhere && forks.is_ok() {
            return forks;
        }
        // A fork that refuses must not keep the text in the session itself.
        forks.and(redact_all(&self.ranges, false))
    }
}

/// Whether a name in `kept_by` is that of an archive, and not of a session.
fn is_archive(keeper: &str) -> bool {
    let id = keeper.strip_prefix("archive ");
    id.is_some_and(|id| id.len() == 16 && u64::from_str_radix(id, 16).is_ok())
}

fn print_receipt(id: &str, receipt: &str) -> Result<(), Failure> {
    output::line(receipt)?;
    let kept_by = Json::parse(receipt).unwrap_or_default().member("kept_by");
    if !kept_by.is_null() {
        output::note(&format!("redacted text of {id} is kept by: {kept_by}"));
    }
    Ok(())
}

impl Redact {
    /// Prints a receipt for each session.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let client = Client::new(&self.server)?;
        if let Some((id, actor)) = self.session.as_deref().zip(self.actor.as_deref()) {
            return Erasure::new(&self, &client, actor).run(id);
        }
        let Some((id, from)) = self.session.as_deref().zip(self.from) else {
            let file = self.file.as_deref().expect("the parser requires a session or a file");
            return self.repeat_all(&client, &read(file, "a receipt of redactions")?);
        };
        let range = Range { from, to: self.to.unwrap_or(from) };
        let has_forks = self.has_forks();
        let reply = self.redact(&client, id, &format!("forks={has_forks}"), range)?;
        let reply = reply.success()?;
        let receipt = Json::parse(&reply).unwrap_or_default();
        let mut line = receipt.to_string();
        if has_forks && receipt.is_object() {
            line = merge(&line, &json!({"in_forks": range}).to_string(), &[]);
        }
        print_receipt(id, &line)
    }

    fn has_forks(&self) -> bool {
        self.forks.unwrap_or(true)
    }

    fn repeat_all(&self, client: &Client, receipts: &[Receipt]) -> Result<(), Failure> {
        let (mut failed, mut missing, all) = (0, 0, receipts.len());
        for receipt in receipts {
            match self.repeat(client, receipt) {
                Ok(Some(line)) => output::line(&line)?,
                Ok(None) => missing += 1,
                Err(failure) => {
                    failed += 1;
                    output::note(&format!("{}: {failure}", receipt.id));
                }
            }
        }
        if 0 < missing {
            output::note(&format!(
                "the server does not have the events of {missing} of {all} sessions"
            ));
        }
        if failed == 0 {
            return Ok(());
        }
        Err(Failure::failed(format!("{failed} of {all} sessions were not redacted")))
    }

    /// Returns the new receipt; `None` if the server has none of the events.
    fn repeat(&self, client: &Client, receipt: &Receipt) -> Result<Option<String>, Failure> {
        let (id, created_at) = (&receipt.id, escape(&receipt.created_at));
        receipt.repeat(self.last_seq(client, id)?, |range, has_forks| {
            let has_forks = self.forks.unwrap_or(has_forks);
            let query = format!("forks={has_forks}&created_at={created_at}");
            let reply = self.redact(client, id, &query, range)?;
            if reply.is(Code::SessionNotFound) || reply.is(Code::ResumeInvalidated) {
                return Ok(None);
            }
            reply.success().map(Some)
        })
    }

    /// The last seq of a session, a context or a conversation. If none is found, the server decides
    /// about each range.
    fn last_seq(&self, client: &Client, id: &str) -> Result<u64, Failure> {
        for api in ["sessions", "contexts", "conversations"] {
            if let Some(seq) =
                client.get(&self.server.v1(&[api, id])?)?.json().member("last_seq").as_u64()
            {
                return Ok(seq);
            }
        }
        Ok(u64::MAX)
    }

    fn redact(
        &self,
        client: &Client,
        id: &str,
        query: &str,
        range: Range,
    ) -> Result<ServerReply, Failure> {
        let url = self.server.v1(&["sessions", id, "redact"])?;
        let body = serde_json::to_string(&range).expect("numbers can be written");
        client.post(&format!("{url}?{query}"), &body)
    }
}
