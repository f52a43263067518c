//! `list`: prints the sessions that match the API's filters, page by page.

use clap::{Args, value_parser};
use model::fence::Creators;
use model::json::JsonBuf;
use model::limits::LIST_LIMIT_MAX;
use serde::Deserialize;

use crate::base::failure::Failure;
use crate::base::output;
use crate::base::text::escaped;
use crate::client::delete::{owner, pair};
use crate::client::remote::{Client, Server, escape};

/// The largest page that the API serves with last events.
const LAST_EVENTS_MAX: u32 = 100;
const HEADS: [&str; 5] = ["ID", "EVENTS", "CREATED", "OWNER", "TITLE"];
/// A longer cell shifts only its own line.
const WIDTH_MAX: usize = 48;

#[derive(Debug, Args)]
pub(crate) struct List {
    /// Only the sessions of this owner, such as `user:ann`.
    #[arg(long, value_name = "TYPE:ID", value_parser = owner)]
    owner: Option<Creators>,
    /// Only the sessions of this tenant, which the token must reach.
    #[arg(long)]
    tenant: Option<String>,
    /// Only sessions whose metadata has this text. If the flag is repeated, all pairs must match.
    #[arg(long, value_name = "KEY=VALUE", value_parser = pair)]
    metadata: Vec<(String, String)>,
    /// Only the forks of this session.
    #[arg(long, value_name = "SESSION")]
    forked_from: Option<String>,
    /// List the visible sessions, the hidden ones, or all.
    #[arg(long, default_value = "false", value_parser = ["false", "true", "all"])]
    archived: String,
    /// Sort by id, or by the newest activity. `recent` can miss sessions that change meanwhile.
    #[arg(long, default_value = "id", value_parser = ["id", "recent"])]
    order: String,
    /// Stop after this many sessions.
    #[arg(long, value_name = "COUNT", value_parser = value_parser!(u64).range(1..))]
    limit: Option<u64>,
    /// On a single node, name damaged sessions and continue. The command still fails.
    #[arg(long)]
    skip_damaged: bool,
    /// Print each session as the API returns it, one JSON object a line.
    #[arg(long)]
    json: bool,
    /// Include each session's newest event.
    #[arg(long, requires = "json")]
    last_event: bool,
    #[command(flatten)]
    server: Server,
}

#[derive(Deserialize)]
pub(super) struct Page<R = JsonBuf> {
    pub(super) sessions: Vec<R>,
    pub(super) next_cursor: Option<String>,
    #[serde(default)]
    damaged: Vec<String>,
}

#[derive(Deserialize)]
struct Row {
    id: String,
    title: Option<String>,
    last_seq: u64,
    created_at: String,
    creator_principal: Owner,
}

#[derive(Clone, PartialEq, Deserialize)]
pub(super) struct Owner {
    pub(super) tenant_id: String,
    #[serde(rename = "type")]
    pub(super) kind: String,
    pub(super) id: String,
}

impl List {
    pub(crate) fn run(self) -> Result<(), Failure> {
        let client = Client::new(&self.server)?;
        let url = format!("{}?{}", self.server.v1(&["sessions"])?, self.query());
        let page_max = u64::from(if self.last_event { LAST_EVENTS_MAX } else { LIST_LIMIT_MAX });
        let mut left = self.limit.unwrap_or(u64::MAX);
        let mut cursor = String::new();
        let mut table = Table::new();
        let mut damaged = 0;
        while 0 < left {
            let page = client.get(&format!("{url}&limit={}{cursor}", left.min(page_max)))?;
            let page: Page = serde_json::from_str(&page.success()?).map_err(unclear)?;
            self.print(&page, &mut table)?;
            left = left.saturating_sub(page.sessions.len() as u64);
            page.damaged.iter().for_each(|id| output::note(&format!("session {id} is damaged")));
            damaged += page.damaged.len();
            let Some(next) = page.next_cursor else { break };
            cursor = format!("&cursor={}", escape(&next));
        }
        if 0 < damaged {
            return Err(Failure::failed(format!("the list lacks {damaged} damaged sessions")));
        }
        Ok(())
    }

    fn query(&self) -> String {
        let owner = self.owner.as_ref().map(|owner| format!("{}:{}", owner.kind, owner.id));
        let options = [
            ("archived", Some(self.archived.as_str())),
            ("order", Some(self.order.as_str())),
            ("owner", owner.as_deref()),
            ("owner_tenant", self.tenant.as_deref()),
            ("forked_from", self.forked_from.as_deref()),
            ("damaged", self.skip_damaged.then_some("skip")),
            ("include", self.last_event.then_some("last_event")),
        ];
        let options =
            options.into_iter().filter_map(|(name, it)| Some(format!("{name}={}", escape(it?))));
        let metadata = self.metadata.iter();
        let metadata = metadata.map(|(key, it)| format!("metadata.{}={}", escape(key), escape(it)));
        options.chain(metadata).collect::<Vec<_>>().join("&")
    }

    fn print(&self, page: &Page, table: &mut Table) -> Result<(), Failure> {
        for json in &page.sessions {
            if self.json {
                // Line breaks in strings are escaped, so these are between members.
                output::line(&json.text().replace(['\n', '\r'], " "))?;
            } else {
                table.push(serde_json::from_str(json.text()).map_err(unclear)?);
            }
        }
        if !self.json {
            table.flush()?;
        }
        Ok(())
    }
}

/// Holds one page. Its columns only grow, so that later pages usually align with the first.
struct Table {
    widths: [usize; 5],
    lines: Vec<[String; 5]>,
}

impl Table {
    fn new() -> Table {
        Table { widths: HEADS.map(str::len), lines: vec![HEADS.map(str::to_owned)] }
    }

    fn push(&mut self, row: Row) {
        let Owner { kind, id, .. } = row.creator_principal;
        let title = row.title.unwrap_or_default();
        let cells =
            [row.id, row.last_seq.to_string(), row.created_at, format!("{kind}:{id}"), title];
        let cells = cells.map(|cell| escaped(&cell).into_owned());
        for (width, cell) in self.widths.iter_mut().zip(&cells) {
            *width = cell.chars().count().clamp(*width, WIDTH_MAX);
        }
        self.lines.push(cells);
    }

    fn flush(&mut self) -> Result<(), Failure> {
        for line in self.lines.drain(..) {
            let cells = line.iter().zip(self.widths).map(|(cell, width)| format!("{cell:width$}"));
            output::line(cells.collect::<Vec<_>>().join("  ").trim_end())?;
        }
        Ok(())
    }
}

pub(super) fn unclear(error: serde_json::Error) -> Failure {
    Failure::failed(format!("cannot read the list: {error}"))
}
