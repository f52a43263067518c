//! Finds the sessions that have some metadata, and their forks.

use std::collections::{BTreeMap, BTreeSet};

use serde::Deserialize;
use serde_json::Number;
use serde_json::value::RawValue;

use super::Target;
use crate::base::failure::Failure;
use crate::base::output;
use crate::client::remote::{Client, Server, escape};

/// Sessions in one page of a list.
const PAGE: u32 = 1_000;
/// Integers up to this one have a floating-point form of their own.
const EXACT_MAX: f64 = 9_007_199_254_740_991.0;

pub(super) struct Search<'a> {
    pub(super) client: &'a Client,
    pub(super) server: &'a Server,
    /// Keys and values of the metadata.
    pub(super) wanted: &'a [(String, String)],
}

#[derive(Deserialize)]
struct Page {
    sessions: Vec<Row>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
struct Row {
    id: String,
    created_at: String,
    metadata: BTreeMap<String, Box<RawValue>>,
}

impl Search<'_> {
    /// The sessions to delete, each before the session that it is a fork of: a repeated command
    /// then still finds what is left. Names the forks that are kept.
    pub(super) fn targets(&self) -> Result<Vec<Target>, Failure> {
        // A list matches only texts, so other values are compared here.
        let texts = self.wanted.iter().filter(|(_, value)| !is_scalar(value));
        let filter = |(key, value): &(String, String)| {
            format!("&metadata.{}={}", escape(key), escape(value))
        };
        let has_all = |row: &Row| self.values(row).all(|is_same| is_same == Some(true));
        let mut found = self.list(&texts.map(filter).collect::<String>(), has_all)?;
        let mut seen: BTreeSet<String> = found.iter().map(|row| row.id.clone()).collect();
        let mut next = 0;
        while let Some(parent) = found.get(next) {
            let (id, created_at) = (parent.id.clone(), parent.created_at.clone());
            // An older fork belongs to an earlier session with that id.
            let is_new = |row: &Row| created_at <= row.created_at && !seen.contains(&row.id);
            for fork in self.list(&format!("&forked_from={}", escape(&id)), is_new)? {
                seen.insert(fork.id.clone());
                if self.values(&fork).any(|is_same| is_same == Some(false)) {
                    let fork = fork.id;
                    output::note(&format!("{fork}, a fork of {id}, has another value and is kept"));
                } else {
                    found.push(fork);
                }
            }
            next += 1;
        }
        found.sort_by(|a, b| b.created_at.cmp(&a.created_at));
        let target = |row: Row| Target { id: row.id, created_at: Some(row.created_at) };
        Ok(found.into_iter().map(target).collect())
    }

    /// For each key, whether a session has the wanted value; `None` if it has no value.
    fn values(&self, row: &Row) -> impl Iterator<Item = Option<bool>> {
        self.wanted.iter().map(|(key, wanted)| {
            let json = row.metadata.get(key).map(|json| json.get()).filter(|json| *json != "null");
            json.map(|json| is_same(json, wanted))
        })
    }

    fn list(&self, filters: &str, keeps: impl Fn(&Row) -> bool) -> Result<Vec<Row>, Failure> {
        let list = self.server.v1(&["sessions"])?;
        let (mut rows, mut cursor) = (Vec::new(), String::new());
        loop {
            let url = format!("{list}?archived=all&limit={PAGE}{filters}{cursor}");
            let page = self.client.get(&url)?.success()?;
            let page: Page = serde_json::from_str(&page)
                .map_err(|error| Failure::failed(format!("cannot read the list: {error}")))?;
            rows.extend(page.sessions.into_iter().filter(&keeps));
            match page.next_cursor {
                Some(next) => cursor = format!("&cursor={}", escape(&next)),
                None => return Ok(rows),
            }
        }
    }
}

/// Whether metadata may have a value as something else than a text.
fn is_scalar(value: &str) -> bool {
    matches!(value, "true" | "false") || value.parse::<Number>().is_ok()
}

fn is_same(json: &str, wanted: &str) -> bool {
    if let Ok(text) = serde_json::from_str::<String>(json) {
        return text == wanted;
    }
    let number =
        |text: &str| text.parse::<Number>().ok()?.as_f64().filter(|it| it.abs() <= EXACT_MAX);
    is_scalar(wanted)
        && (json == wanted || number(json).is_some_and(|it| Some(it) == number(wanted)))
}
