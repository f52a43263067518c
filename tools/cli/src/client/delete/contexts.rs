//! Finds and erases contexts and conversations. No list has them, and no access token reaches them.

use std::collections::{BTreeMap, BTreeSet};
use std::env;

use model::config::FASTPACA_API_KEY;
use model::error::{Code, Fatal};
use serde::Deserialize;
use serde_json::json;

use super::Target;
use super::search::{Metadata, has_all, texts};
use crate::base::failure::Failure;
use crate::client::list::unclear;
use crate::client::remote::{Client, Server, ServerReply, bearer};

const APIS: [&str; 2] = ["contexts", "conversations"];

/// A client of the two older APIs.
pub(super) struct Contexts<'a> {
    client: Client,
    server: &'a Server,
}

#[derive(Deserialize)]
struct Page {
    contexts: Vec<String>,
    conversations: Vec<String>,
    next_cursor: Option<String>,
}

#[derive(Deserialize)]
struct Record {
    created_at: String,
    metadata: Metadata,
}

impl Contexts<'_> {
    /// It sends the API key if the environment has one, and otherwise the token.
    pub(super) fn new(server: &Server) -> Result<Contexts<'_>, Failure> {
        let (client, name) = (Client::new(server)?, FASTPACA_API_KEY.name);
        let Some(key) = env::var_os(name).filter(|key| !key.is_empty()) else {
            return Ok(Contexts { client, server });
        };
        let header = bearer(key.as_encoded_bytes())
            .ok_or_else(|| Failure::new(Fatal::Configuration, format!("{name} is not a key")))?;
        Ok(Contexts { client: client.with_authorization(header), server })
    }

    /// Those with some keys and values in their metadata, including the tombstoned ones.
    pub(super) fn by_metadata(&self, wanted: &[(String, String)]) -> Result<Vec<Target>, Failure> {
        let mut targets = Vec::new();
        for (api, id) in self.candidates(wanted)? {
            let reply = self.client.get(&self.server.v1(&[api, &id])?)?;
            if is_missing(&reply) {
                continue;
            }
            let record: Record = serde_json::from_str(&reply.success()?).map_err(unclear)?;
            if has_all(wanted, &record.metadata) {
                targets.push(Target { id, created_at: Some(record.created_at) });
            }
        }
        Ok(targets)
    }

    /// The API and the id of those that have the wanted texts.
    fn candidates(
        &self,
        wanted: &[(String, String)],
    ) -> Result<BTreeSet<(&'static str, String)>, Failure> {
        let url = self.server.v1(&["contexts", "search"])?;
        let metadata: BTreeMap<_, _> = texts(wanted).cloned().collect();
        let (mut found, mut cursor) = (BTreeSet::new(), None);
        loop {
            let body = json!({"metadata": metadata, "cursor": cursor}).to_string();
            let reply = self.client.post(&url, &body)?;
            // A server with tokens and without a key does not serve these APIs.
            if reply.is(Code::Forbidden) {
                return Ok(found);
            }
            if reply.is(Code::Unauthorized) {
                let why = format!("set {} to the server's key", FASTPACA_API_KEY.name);
                return Err(Failure::failed(why));
            }
            if reply.is(Code::NotFound) || reply.is(Code::MethodNotAllowed) {
                return Err(Failure::failed("the server is older than 0.8.0; upgrade it"));
            }
            let page: Page = serde_json::from_str(&reply.success()?).map_err(unclear)?;
            for (api, ids) in APIS.into_iter().zip([page.contexts, page.conversations]) {
                found.extend(ids.into_iter().map(|id| (api, id)));
            }
            cursor = page.next_cursor;
            if cursor.is_none() {
                return Ok(found);
            }
        }
    }

    /// Erases the context or the conversation with an id; `None` if the client reaches neither.
    pub(super) fn erase(&self, id: &str, query: &str) -> Result<Option<ServerReply>, Failure> {
        const UNREACHED: [Code; 4] =
            [Code::Unauthorized, Code::Forbidden, Code::InvalidId, Code::NotFound];
        for api in APIS {
            let url = format!("{}{query}", self.server.v1(&[api, id, "erase"])?);
            let reply = self.client.post(&url, "{}")?;
            if !is_missing(&reply) && !UNREACHED.into_iter().any(|code| reply.is(code)) {
                return Ok(Some(reply));
            }
        }
        Ok(None)
    }
}

fn is_missing(reply: &ServerReply) -> bool {
    reply.is(Code::ContextNotFound) || reply.is(Code::ConversationNotFound)
}
