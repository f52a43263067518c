//! Finds the sessions that have an owner or some metadata, and their forks.

use std::collections::{BTreeMap, BTreeSet};

use model::error::Fatal;
use model::fence::Creators;
use model::json::JsonBuf;
use model::limits::LIST_LIMIT_MAX;
use serde::Deserialize;
use serde_json::Number;

use super::Target;
use crate::base::failure::Failure;
use crate::base::output;
use crate::client::list::{Owner, Page, unclear};
use crate::client::remote::{Client, Server, escape};

/// Integers up to this one have a floating-point form of their own.
const EXACT_MAX: f64 = 9_007_199_254_740_991.0;

pub(super) type Metadata = BTreeMap<String, JsonBuf>;

pub(super) struct Search<'a> {
    pub(super) client: &'a Client,
    pub(super) server: &'a Server,
}

#[derive(Deserialize)]
struct Row {
    id: String,
    created_at: String,
    creator_principal: Owner,
    metadata: Metadata,
}

impl Search<'_> {
    /// The sessions of one owner in one tenant.
    pub(super) fn by_owner(
        &self,
        owner: &Creators,
        tenant: Option<&str>,
    ) -> Result<Vec<Target>, Failure> {
        let name = format!("{}:{}", owner.kind, owner.id);
        // A deletion is final, so it does not rely on the server's filter alone.
        let is_owned = |row: &Row| {
            let Owner { tenant_id, kind, id } = &row.creator_principal;
            **kind == *owner.kind && **id == *owner.id && tenant.is_none_or(|it| it == tenant_id)
        };
        // The server refuses a tenant that the token cannot reach.
        let of_tenant =
            tenant.map(|it| format!("&owner_tenant={}", escape(it))).unwrap_or_default();
        let found = self.list(&format!("&owner={}{of_tenant}", escape(&name)), is_owned)?;
        // Only a token limits a list to one tenant.
        let tenants: BTreeSet<&str> =
            found.iter().map(|row| &*row.creator_principal.tenant_id).collect();
        if 1 < tenants.len() {
            let tenants = Vec::from_iter(tenants).join(", ");
            let why = format!("several tenants have a {name}; --tenant must be one of {tenants}");
            return Err(Failure::new(Fatal::Configuration, why));
        }
        let owner = found.first().map(|row| row.creator_principal.clone());
        self.with_forks(found, |fork| {
            let other @ Owner { tenant_id, kind, id } = &fork.creator_principal;
            (Some(other) != owner.as_ref())
                .then(|| format!("belongs to {kind}:{id} of {tenant_id}"))
        })
    }

    /// The sessions with some keys and values in their metadata, and forks without another value.
    pub(super) fn by_metadata(&self, wanted: &[(String, String)]) -> Result<Vec<Target>, Failure> {
        let filter = |(key, value): &(String, String)| {
            format!("&metadata.{}={}", escape(key), escape(value))
        };
        let filters: String = texts(wanted).map(filter).collect();
        let found = self.list(&filters, |row| has_all(wanted, &row.metadata))?;
        self.with_forks(found, |fork| {
            let differs = values(wanted, &fork.metadata).any(|is_same| is_same == Some(false));
            differs.then(|| "has another value".to_owned())
        })
    }

    /// The sessions to delete, each before the session that it is a fork of: a repeated command
    /// then still finds what is left. Names the forks that are kept.
    fn with_forks(
        &self,
        mut found: Vec<Row>,
        why_kept: impl Fn(&Row) -> Option<String>,
    ) -> Result<Vec<Target>, Failure> {
        let mut seen: BTreeSet<String> = found.iter().map(|row| row.id.clone()).collect();
        let mut next = 0;
        while let Some(parent) = found.get(next) {
            let (id, created_at) = (parent.id.clone(), parent.created_at.clone());
            // An older fork belongs to an earlier session with that id.
            let is_new = |row: &Row| created_at <= row.created_at && !seen.contains(&row.id);
            for fork in self.list(&format!("&forked_from={}", escape(&id)), is_new)? {
                seen.insert(fork.id.clone());
                if let Some(why) = why_kept(&fork) {
                    let fork = fork.id;
                    output::note(&format!("{fork}, a fork of {id}, {why} and is kept"));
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

    fn list(&self, filters: &str, keeps: impl Fn(&Row) -> bool) -> Result<Vec<Row>, Failure> {
        let list = self.server.v1(&["sessions"])?;
        let (mut rows, mut cursor) = (Vec::new(), String::new());
        loop {
            let url = format!("{list}?archived=all&limit={LIST_LIMIT_MAX}{filters}{cursor}");
            let page = self.client.get(&url)?.success()?;
            let page: Page<Row> = serde_json::from_str(&page).map_err(unclear)?;
            rows.extend(page.sessions.into_iter().filter(&keeps));
            match page.next_cursor {
                Some(next) => cursor = format!("&cursor={}", escape(&next)),
                None => return Ok(rows),
            }
        }
    }
}

/// The pairs that a server can compare. It matches only texts, so [`has_all`] compares the others.
pub(super) fn texts(wanted: &[(String, String)]) -> impl Iterator<Item = &(String, String)> {
    wanted.iter().filter(|(_, value)| !is_scalar(value))
}

pub(super) fn has_all(wanted: &[(String, String)], metadata: &Metadata) -> bool {
    values(wanted, metadata).all(|is_same| is_same == Some(true))
}

/// For each key, whether a session has the wanted value; `None` if it has no value.
fn values(wanted: &[(String, String)], metadata: &Metadata) -> impl Iterator<Item = Option<bool>> {
    wanted.iter().map(|(key, wanted)| {
        let json = metadata.get(key).map(JsonBuf::text).filter(|json| *json != "null");
        json.map(|json| is_same(json, wanted))
    })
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
