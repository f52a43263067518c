//! A change of a session as JSON.

use model::api::{Activity, SessionChange, SessionRow};
use model::ids::Micros;
use serde_json::Value;

use super::ChangeMessage;

/// A change as clients receive it, in order. A new session is reported as activated, which means
/// that it accepts events, before it is reported as created.
pub(super) fn payloads(change: &SessionChange) -> Vec<ChangeMessage> {
    let text = |text: &str| Value::from(text).to_string();
    let message = |kind: &'static str, more: &str| {
        let (session, tenant) = (change.session().as_str(), &change.creator().tenant_id);
        let (session, tenant) = (text(session), text(tenant));
        let payload = format!(
            "{{\"event\":{{\"kind\":\"{kind}\",\"session_id\":{session},\"tenant_id\":{tenant}{more}}}}}"
        );
        ChangeMessage { kind, payload: payload.into() }
    };
    let described = |row: &SessionRow, name: &str, at: Micros| {
        let title = row.title.as_deref().map_or_else(|| "null".to_owned(), text);
        let (metadata, version) = (&row.metadata, row.version);
        format!(
            ",\"title\":{title},\"metadata\":{metadata},\"{name}\":\"{at}\",\"version\":{version}"
        )
    };
    match change {
        SessionChange::Created(row) => {
            let created = described(row, "created_at", row.created_at);
            vec![message("session.activated", ""), message("session.created", &created)]
        }
        SessionChange::Updated(row) => {
            vec![message("session.updated", &described(row, "updated_at", row.updated_at))]
        }
        SessionChange::Hidden(row) if row.hidden => {
            vec![message("session.archived", ",\"archived\":true")]
        }
        SessionChange::Hidden(_) => vec![message("session.unarchived", ",\"archived\":false")],
        SessionChange::Active(Activity { last_seq, last_event_at, .. }) => {
            let newest = format!(",\"last_seq\":{last_seq},\"last_event_at\":\"{last_event_at}\"");
            vec![message("session.activity", &newest)]
        }
        SessionChange::Closed(Activity { last_seq, .. }) => {
            vec![message("session.closed", &format!(",\"last_seq\":{last_seq}"))]
        }
        SessionChange::Deleted(_) => vec![message("session.deleted", "")],
    }
}
