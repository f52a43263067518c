//! Reads `owner`: the principal for whom a service creates a session. The owner is stored as the
//! session's creator, so every rule about creators applies to it.

use http::Problem;
use model::command::Principal;
use model::error::Code;
use model::limits::NAME_BYTES_MAX;

use crate::identity::Identity;
use crate::json::{check_length, given, object, string};

/// The owner that a request names. Its tenant is that of `creator`, unless it names one.
///
/// # Errors
/// `InvalidParameter`, `ForbiddenTenant`, or `InvalidJson`.
pub(super) fn owner(
    json: &str,
    creator: Principal,
    identity: &Identity,
) -> Result<Principal, Problem> {
    const TEXT: &str = "a non-empty string";
    const KINDS: &str = "`user`, `agent` or `service`";
    let wrong = |name, json, rule| Problem::field(Code::InvalidParameter, name, json, rule);
    let text = |name, json: Option<&str>, rule| -> Result<Box<str>, Problem> {
        let text = json.map(string).transpose()?.flatten().filter(|text| !text.is_empty());
        let text = text.ok_or_else(|| Problem::field(Code::InvalidParameter, name, json, rule))?;
        check_length(Code::InvalidParameter, name, &text, NAME_BYTES_MAX)?;
        Ok(text.into())
    };
    let rule = "an object with `type` and `id`";
    let named = object(json)?.ok_or_else(|| wrong("owner", Some(json), rule))?;
    let kind = text("owner.type", named.kind, KINDS)?;
    if !matches!(&*kind, "user" | "agent" | "service") {
        return Err(wrong("owner.type", named.kind, KINDS));
    }
    let id = text("owner.id", named.id, TEXT)?;
    let tenant_id = match given(named.tenant_id) {
        None => creator.tenant_id,
        named => text("owner.tenant_id", named, TEXT)?,
    };
    if identity.is_proven && tenant_id != identity.principal.tenant_id {
        let cause = "`owner` must belong to the caller's own tenant";
        return Err(Problem::because(Code::ForbiddenTenant, cause));
    }
    Ok(Principal { tenant_id, id, kind })
}
