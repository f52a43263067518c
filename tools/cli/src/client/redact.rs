//! `starcite redact`: erases the content of some events.

use clap::{Args, value_parser};
use model::error::Code;
use serde::{Deserialize, Serialize};

use crate::base::failure::Failure;
use crate::base::output;
use crate::client::delete::read;
use crate::client::remote::{Client, Server, ServerReply, escape};

#[derive(Debug, Args)]
pub(crate) struct Redact {
    /// The session's id.
    #[arg(required_unless_present = "file", requires = "from")]
    session: Option<String>,
    /// The seq of the first event.
    #[arg(value_parser = value_parser!(u64).range(1..))]
    from: Option<u64>,
    /// The seq of the last event; only the first event is redacted if omitted.
    to: Option<u64>,
    /// Redact the events in all forks that have them, too.
    #[arg(long)]
    forks: bool,
    /// Repeat the redactions of a file after a restore: a receipt on each line, as this command and
    /// `redactions` print them; `-` for standard input. Sessions and events that the server does
    /// not have are skipped.
    #[arg(long, value_name = "FILE", conflicts_with = "session")]
    file: Option<String>,
    #[command(flatten)]
    server: Server,
}

#[derive(Deserialize)]
struct Receipt {
    id: String,
    created_at: String,
    ranges: Vec<Range>,
}

#[derive(Clone, Copy, Serialize, Deserialize)]
struct Range {
    from: u64,
    to: u64,
}

impl Redact {
    /// Prints a receipt for each session.
    pub(crate) fn run(self) -> Result<(), Failure> {
        let client = Client::new(&self.server)?;
        let Some((id, from)) = self.session.as_deref().zip(self.from) else {
            let file = self.file.as_deref().expect("the parser requires a session or a file");
            return self.repeat_all(&client, &read(file, "a receipt of redactions")?);
        };
        let reply = self.redact(&client, id, "", Range { from, to: self.to.unwrap_or(from) })?;
        let kept_by = reply.json()["kept_by"].take();
        output::line(&reply.success()?)?;
        if !kept_by.is_null() {
            output::note(&format!("redacted text of {id} is kept by: {kept_by}"));
        }
        Ok(())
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
        let Receipt { id, created_at, ranges } = receipt;
        let (last_seq, mut newest) = (self.last_seq(client, id)?, None);
        let life = format!("&created_at={}", escape(created_at));
        for range in ranges.iter().filter(|range| range.from <= last_seq) {
            let reply =
                self.redact(client, id, &life, Range { to: range.to.min(last_seq), ..*range })?;
            if reply.is(Code::SessionNotFound) || reply.is(Code::ResumeInvalidated) {
                return Ok(None);
            }
            newest = Some(reply.success()?);
        }
        Ok(newest)
    }

    /// The last seq of a session, a context or a conversation. If none is found, the server decides
    /// about each range.
    fn last_seq(&self, client: &Client, id: &str) -> Result<u64, Failure> {
        for api in ["sessions", "contexts", "conversations"] {
            if let Some(seq) = client.get(&self.server.v1(&[api, id])?)?.json()["last_seq"].as_u64()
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
        client.post(&format!("{url}?forks={}{query}", self.forks), &body)
    }
}
