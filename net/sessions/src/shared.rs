//! The state that all APIs of one core share.

pub mod append_backlog;
pub mod archive_lookup;

use std::rc::Rc;
use std::sync::Arc;

use http::meters::exposition::Exposition;
use http::server::Server;
use http::{Connection, Problem};
use model::config::Secret;
use model::ids::SessionId;
use model::metric::Metric;
use node::Gateway;

use crate::auth::{Auth, Caller, Gate, Head, api_key};
use crate::changes::{Changes, NodeChanges};
use crate::meters::Meters;
use crate::shared::append_backlog::Backlog;
use crate::shared::archive_lookup::ArchiveLookup;

#[derive(Debug)]
pub struct Shared {
    pub server: Rc<Server>,
    pub gateway: Gateway,
    pub gate: Gate,
    /// The key of the older APIs, if one is configured.
    pub api_key: Option<Secret>,
    pub meters: Meters,
    pub appends: Backlog,
    /// Changes of sessions, for the topics that subscribe to them.
    pub changes: Changes,
    /// The same with the sessions' activity, for topics and streams.
    pub activity: Changes,
    /// Each list that is reading its sessions' last events holds a clone.
    pub previews: Rc<()>,
    pub archive: Option<Arc<dyn ArchiveLookup>>,
}

impl Shared {
    pub fn new(
        server: Server,
        auth: Auth,
        api_key: Option<Secret>,
        exposition: &Exposition,
        changes: &NodeChanges,
    ) -> Shared {
        let gateway = server.gateway.clone();
        Shared {
            server: Rc::new(server),
            gate: Gate::new(auth),
            api_key,
            meters: Meters::new(exposition),
            appends: Backlog::default(),
            changes: Changes::start(&gateway, &changes.changes),
            activity: Changes::start(&gateway, &changes.activity),
            gateway,
            previews: Rc::default(),
            archive: None,
        }
    }

    /// Counts the events of a tail's backlog with those that its shard sends.
    pub fn count_backlog(&self, session: &SessionId, events: u64) {
        if 0 < events {
            let shard = self.gateway.shard_of(session.as_str()).0.to_string();
            metrics::counter!(Metric::TailEvents.name(), "shard" => shard).increment(events);
        }
    }

    /// Authenticates and admits a request. If the server takes tokens and has an API key, that key
    /// opens the older APIs alone, and nothing else opens them.
    pub async fn caller(
        &self,
        connection: &Connection,
        head: Head<'_>,
        is_older_api: bool,
    ) -> Result<Rc<Caller>, Problem> {
        // A client without valid credentials gets no place in the reserve.
        let dismiss = || {
            if connection.level_in_reserve().is_some() {
                connection.dismiss();
            }
        };
        if !self.gate.takes_tokens() || is_older_api {
            api_key::check(self.api_key.as_ref(), head).inspect_err(|_| dismiss())?;
        }
        let caller = if self.gate.takes_tokens() && is_older_api && self.api_key.is_some() {
            self.gate.key_holder()
        } else {
            self.gate.admit(connection, head).await.inspect_err(|_| dismiss())?
        };
        if let Some(account) = &caller.account {
            account.admit(connection)?;
        }
        connection.link.admit_change()?;
        Ok(caller)
    }

    /// Whether clients need a token or the API key. Server caches must then store no response.
    pub fn needs_credentials(&self) -> bool {
        self.gate.takes_tokens() || self.api_key.is_some()
    }
}
