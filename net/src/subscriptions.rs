//! Subscriptions at `/v1/stream/__ds/`: cursors over many streams, which notify a worker of new
//! messages.
//!
//! `routes` calls the `handlers`; `settings` and `refusal` are what clients send and read. `state`
//! is the subscription itself, a plain state machine. `store` keeps it in a session. `driver`
//! notifies workers, on the node that leads that session's group. `webhook` calls them, `address`
//! says where that is allowed, and `signing` has the key. `feed` is the kind of subscription that
//! delivers the changes themselves. `inventory` reads those of all tenants.

mod address;
mod driver;
mod duty;
mod feed;
mod handlers;
mod inventory;
pub(crate) mod openapi;
mod pattern;
mod refusal;
pub(crate) mod routes;
mod settings;
mod signing;
mod state;
mod store;
mod webhook;

use std::cell::OnceCell;
use std::rc::Rc;
use std::sync::Arc;

use http::Problem;
use model::config::WebhookAllow;
use model::ids::{Micros, Seq};
use percent_encoding::{AsciiSet, NON_ALPHANUMERIC, utf8_percent_encode};
use serde_json::{Value, json};
use sessions::{Notices, Shared};

use self::refusal::Refusal;
use self::signing::Signer;
use self::state::{Link, Subscription};
use self::store::Store;
use self::webhook::Guard;
use crate::streams::offset::Offsets;

pub(crate) use driver::drive;
pub use feed::cleanup::feed_of_leaf;
pub(crate) use inventory::list_all;
pub use store::{is_subscription, is_webhook};

/// Characters that a segment of a path has as they are.
const SEGMENT: &AsciiSet = &NON_ALPHANUMERIC.remove(b'-').remove(b'.').remove(b'_').remove(b'~');

/// Which webhooks a node may call, and what operators should know of subscriptions. One for a
/// process, cheap to clone.
#[derive(Debug, Clone, Default)]
pub struct Webhooks {
    guard: Guard,
    notices: Notices,
    stuck_feeds: Notices,
    lagging_feeds: Notices,
}

impl Webhooks {
    /// Beside public addresses they may call what the setting names.
    pub fn new(allow: WebhookAllow) -> Webhooks {
        Webhooks { guard: Guard(Arc::new(allow)), ..Webhooks::default() }
    }

    /// Warnings for operators about webhooks that fail.
    pub fn notices(&self) -> Notices {
        self.notices.clone()
    }

    /// Warnings about feeds whose workers fail at the same change again and again.
    pub fn stuck_feeds(&self) -> Notices {
        self.stuck_feeds.clone()
    }

    /// Warnings about feeds whose workers are absent or slow.
    pub fn lagging_feeds(&self) -> Notices {
        self.lagging_feeds.clone()
    }
}

/// The state of subscriptions on one core.
#[derive(Debug)]
pub(crate) struct Subscriptions {
    shared: Rc<Shared>,
    webhooks: Webhooks,
    /// The cluster's key, once this core has read it.
    signer: OnceCell<Rc<Signer>>,
}

impl Subscriptions {
    pub(crate) fn new(shared: Rc<Shared>, webhooks: Webhooks) -> Subscriptions {
        Subscriptions { shared, webhooks, signer: OnceCell::new() }
    }

    async fn signer(&self, store: &Store) -> Result<Option<Rc<Signer>>, Problem> {
        if let Some(signer) = self.signer.get() {
            return Ok(Some(Rc::clone(signer)));
        }
        let Some(signer) = Signer::read(store).await? else { return Ok(None) };
        Ok(Some(Rc::clone(self.signer.get_or_init(|| Rc::new(signer)))))
    }
}

fn too_many_streams() -> Refusal {
    let most = model::limits::SUBSCRIPTION_STREAMS_MAX;
    Refusal::new(409, "TOO_MANY_STREAMS", format!("A subscription may name {most} streams"))
}

fn offset(link: &Link, seq: u64) -> String {
    Offsets::of(Micros(link.created_at)).text(Seq(seq))
}

fn link_type(link: &Link) -> &'static str {
    if link.explicit { "explicit" } else { "glob" }
}

/// The streams that a wake is about, as workers see them.
fn woken(subscription: &Subscription) -> Vec<Value> {
    let woken = subscription.links.iter().filter(|(_, link)| 0 < link.woken);
    woken
        .map(|(path, link)| {
            json!({
                "path": path,
                "link_type": link_type(link),
                "acked_offset": offset(link, link.acked),
                "tail_offset": offset(link, link.woken),
                "has_pending": true,
            })
        })
        .collect()
}

/// Where the worker of a webhook reports.
fn callback_url(subscription: &Subscription, id: &str) -> String {
    let id = utf8_percent_encode(id, SEGMENT);
    format!("{}__ds/subscriptions/{id}/callback", subscription.root)
}
