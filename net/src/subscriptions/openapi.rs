//! The OpenAPI document of subscriptions.

use model::limits::{SUBSCRIPTION_LEASE_MS_MAX, SUBSCRIPTION_LEASE_MS_MIN};
use serde_json::Value;
use sessions::openapi::{
    self, any_object, boolean, foreign_paths, integer, list, one_of, or_null, reference, string,
    text, time, with,
};

use super::routes::{ROUTES, details};
use crate::streams::ROOTS;

pub(crate) fn document() -> Value {
    let (kind, links) = (one_of(&["webhook", "pull-wake"]), list(&reference("Link")));
    let lease = with(integer(0), "minimum", SUBSCRIPTION_LEASE_MS_MIN);
    let lease = with(lease, "maximum", SUBSCRIPTION_LEASE_MS_MAX);
    let schemas = sessions::schemas! {
        SubscriptionInput {
            "type": kind,
            "pattern?": text(),
            "streams?": list(&text()),
            "webhook?": reference("Webhook"),
            "wake_stream?": text(),
            "lease_ttl_ms?": lease,
            "description?": text(),
        }
        Subscription {
            "id": text(),
            "subscription_id": text(),
            "type": kind,
            "pattern": or_null(string()),
            "streams": links,
            "webhook": or_null(reference("Webhook")),
            "wake_stream": or_null(text()),
            "lease_ttl_ms": lease,
            "created_at": time(),
            "status": one_of(&["active", "failed"]),
            "failure": or_null(string()),
            "description": or_null(text()),
        }
        Webhook { "url": text(), "signing?": any_object() }
        Link {
            "path": text(),
            "link_type": one_of(&["explicit", "glob"]),
            "acked_offset": text(),
            "tail_offset?": text(),
            "has_pending?": boolean(),
        }
        StreamsInput { "streams": list(&text()) }
        Claim { "worker": text() }
        Lease {
            "wake_id": text(),
            "generation": integer(1),
            "token": text(),
            "streams": links,
            "lease_ttl_ms": lease,
        }
        Report {
            "wake_id": text(),
            "generation": integer(1),
            "acks?": list(&reference("Ack")),
            "done?": boolean(),
        }
        Ack { "stream": text(), "offset": text() }
        Acknowledged { "ok": boolean(), "next_wake": boolean() }
        KeySet { "keys": list(&any_object()) }
        ErrorResponse { "error": reference("ErrorDetail") }
        ErrorDetail {
            "code": text(),
            "message": text(),
            "current_holder?": text(),
            "generation?": integer(1),
        }
    };
    let about = ("Starcite: subscriptions", "A subscription notifies workers of new messages.");
    openapi::document(about, &ROOTS, foreign_paths(ROUTES, "Subscriptions", details), schemas)
}
