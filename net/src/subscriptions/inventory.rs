//! The subscriptions of all tenants: their shared bound, and the operator's list.

use http::Problem;
use http::link::Denial;
use model::command::Principal;
use model::intent::CallerName;
use model::limits::SUBSCRIPTIONS_MAX;
use model::limits::shares::{Bound, Holder, Ledger};
use serde_json::{Value, json};
use sessions::Shared;
use sessions::system::now;
use ureq::http::Uri;

use super::state::Delivery;
use super::store::{Record, Store};

/// Whether a principal may create another subscription.
pub(super) async fn has_room(store: &Store, creator: &Principal) -> Result<bool, Problem> {
    let (bound, mut ledger) = (Bound::above(SUBSCRIPTIONS_MAX), Ledger::default());
    // Concurrent requests can exceed a caller's share. The excess takes nothing from the reserve.
    for holder in store.map_all(|row| Some(Holder::of(&row.creator))).await? {
        ledger.try_add(holder, bound);
    }
    Ok(ledger.try_add(Holder::of(creator), bound))
}

pub(crate) async fn list_all(shared: &Shared) -> Result<Value, Problem> {
    let store = Store::of(shared);
    let feeds = store.map_all(|row| Some(summary(shared, &store.record(row)?))).await?;
    Ok(json!({"feeds": feeds}))
}

fn summary(shared: &Shared, record: &Record) -> Value {
    let Record { id, subscription, creator, created_at, .. } = record;
    let (names, feed) = (CallerName::of(creator), subscription.feed.as_ref());
    let kind = match (feed, &subscription.settings.delivery) {
        (Some(_), _) | (None, Delivery::Poll) => "feed",
        (None, Delivery::Webhook(_)) => "webhook",
        (None, Delivery::Pull(_)) => "pull-wake",
    };
    let stop_reason = match record.denial(shared) {
        _ if !shared.gate.allows_subscription_of(creator) => Some("not_a_service"),
        Some(Denial::Revoked) => Some("revoked"),
        Some(Denial::Suspended) => Some("suspended"),
        None => None,
    };
    // No driver looks for the changes of a stopped feed, so only a batch proves that some wait.
    let measured = feed.filter(|feed| stop_reason.is_none() || feed.has_work());
    json!({
        "id": id,
        "tenant_id": creator.tenant_id,
        "creator": names[0].principal,
        "type": kind,
        "pattern": subscription.settings.pattern,
        "created_at": created_at.to_string(),
        "webhook_origin": webhook_origin(&subscription.settings.delivery),
        "suspended": stop_reason.is_some(),
        "stop_reason": stop_reason,
        "failure": record.failure(shared),
        "lag_seconds": measured.map(|feed| feed.deliveries.lag_seconds(now().0)),
        "has_pending": measured.map(|feed| feed.has_work()),
        "deliveries": feed.map(|feed| feed.deliveries.count),
        "stuck": feed.map(|feed| feed.deliveries.is_stuck()),
    })
}

/// Omits the path and the query of the URL, which can contain a secret.
fn webhook_origin(delivery: &Delivery) -> Option<String> {
    let Delivery::Webhook(url) = delivery else { return None };
    let uri: Uri = url.parse().ok()?;
    Some(format!("{}://{}", uri.scheme_str()?, uri.authority()?))
}
