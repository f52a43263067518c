//! The OpenAPI document of subscriptions.

use model::limits::{FEED_WAIT_MS_MAX, SUBSCRIPTION_LEASE_MS_MAX, SUBSCRIPTION_LEASE_MS_MIN};
use serde_json::Value;
use sessions::openapi::{
    self, any_object, boolean, foreign_paths, from_to, integer, list, one_of, or_null, reference,
    string, text, time, with,
};

use super::routes::{ROUTES, details};
use crate::streams::ROOTS;

pub(crate) fn document() -> Value {
    let (kind, links) = (one_of(&["webhook", "pull-wake", "feed"]), list(&reference("Link")));
    let start = one_of(&["beginning", "now"]);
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
            "start?": start,
            "types?": list(&text()),
            "inherited?": boolean(),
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
            "start?": start,
            "types?": or_null(list(&text())),
            "inherited?": boolean(),
            "has_pending?": boolean(),
            "pending_session_id?": or_null(text()),
            "deliveries?": integer(0),
            "lag_seconds?": integer(0),
            "stuck?": boolean(),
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
        Claim { "worker": text(), "wait_ms?": from_to(0, FEED_WAIT_MS_MAX) }
        Lease {
            "wake_id": text(),
            "generation": integer(1),
            "token": text(),
            "streams?": links,
            "lease_ttl_ms": lease,
            "deliveries?": integer(1),
            "changes?": list(&reference("Change")),
            "sessions?": list(&any_object()),
        }
        Change {
            "kind": one_of(&["session", "event", "redacted", "deleted"]),
            "key": text(),
            "session_id": text(),
            "created_at": time(),
            "cursor": text(),
            "event?": any_object(),
            "ranges?": list(&reference("SeqRange")),
        }
        SeqRange { "from": integer(1), "to": integer(1) }
        Report {
            "wake_id": text(),
            "generation": integer(1),
            "acks?": list(&reference("Ack")),
            "through?": text(),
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
