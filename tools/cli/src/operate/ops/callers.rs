//! The commands about callers and their feeds.

use clap::Args;
use model::intent::{CallerAction, CallerName, CallerOrder};
use model::json::Json;
use serde_json::Value;

use super::{Console, ConsoleError, items};
use crate::base::output;

/// Each column's heading and field.
const CALLER_COLUMNS: &[(&str, &str)] = &[
    ("TENANT", "tenant_id"),
    ("PRINCIPAL", "principal"),
    ("REQ/S", "requests_per_second"),
    ("REQUESTS", "requests"),
    ("BYTES", "bytes"),
    ("CONNECTIONS", "connections"),
    ("TAILS", "tails"),
    ("LISTS", "lists"),
    ("REFUSALS", "refusals"),
];
const FEED_COLUMNS: &[(&str, &str)] = &[
    ("ID", "id"),
    ("TENANT", "tenant_id"),
    ("CREATOR", "creator"),
    ("TYPE", "type"),
    ("LAG_SECONDS", "lag_seconds"),
    ("STUCK", "stuck"),
    ("SUSPENDED", "suspended"),
    ("FAILURE", "failure"),
];

#[derive(Debug, Args)]
pub(super) struct Subject {
    /// The tenant.
    #[arg(long)]
    tenant: String,
    /// Only this principal of the tenant: `user:ID`, `agent:ID` or `service:ID`.
    #[arg(long, value_name = "TYPE:ID")]
    principal: Option<String>,
}

impl Subject {
    /// Sends a command. Returns all suspensions, which reveals a misspelt name in `resume`.
    pub(super) fn send(&self, console: &Console, command: &str) -> Result<String, ConsoleError> {
        let principal = self.principal.as_deref().map(Box::from);
        let name = CallerName { tenant_id: self.tenant.as_str().into(), principal };
        Ok(suspensions(&console.change_caller(command, &name)?))
    }
}

pub(super) fn text(report: &Value) -> String {
    let callers = items(&report["tenants"]).iter().chain(items(&report["principals"]));
    let mut lines = vec![table(CALLER_COLUMNS, callers), String::new(), suspensions(report)];
    let revoked = items(&report["revoked"]).iter().filter_map(|it| {
        CallerOrder::from_json(CallerAction::Revoke, Json::parse(&it.to_string()).ok()?)
    });
    lines.extend(revoked.map(|it| format!("revoked: tokens of {} before {}", it.name, it.at)));
    lines.join("\n")
}

pub(super) fn feeds_text(report: &Value) -> String {
    table(FEED_COLUMNS, items(&report["feeds"]).iter())
}

fn suspensions(report: &Value) -> String {
    let names = items(&report["suspended"])
        .iter()
        .filter_map(|name| CallerName::from_json(Json::parse(&name.to_string()).ok()?));
    let lines: Vec<String> = names.map(|name| format!("suspended: {name}")).collect();
    if lines.is_empty() { "no caller is suspended".to_owned() } else { lines.join("\n") }
}

fn table<'a>(columns: &[(&str, &str)], rows: impl Iterator<Item = &'a Value>) -> String {
    const WIDTH_MAX: usize = 60;
    let mut lines: Vec<Vec<String>> = vec![columns.iter().map(|it| it.0.to_owned()).collect()];
    lines.extend(rows.map(|row| columns.iter().map(|(_, field)| cell(&row[field])).collect()));
    output::table(lines, WIDTH_MAX)
}

fn cell(value: &Value) -> String {
    match value {
        // Users choose their names, which must not control the operator's terminal.
        Value::String(text) => text.escape_debug().to_string(),
        Value::Object(counts) if !counts.is_empty() => {
            let counts = counts.iter().map(|(name, count)| format!("{name}={count}"));
            counts.collect::<Vec<String>>().join(",")
        }
        Value::Null | Value::Object(_) => "-".to_owned(),
        other => other.to_string(),
    }
}
