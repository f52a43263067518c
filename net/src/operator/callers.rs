//! Shows a node's callers to operators, and records suspensions and revocations in the cluster.

use std::time::Duration;

use http::{Connection, Params, Problem, Request, body};
use model::error::Code;
use model::ids::Micros;
use model::intent::{CallerAction, CallerName, CallerOrder, OperatorCommand, Restrictions};
use model::json::Json;
use model::limits::{
    ANSWER_SECONDS, BODY_BYTES_MAX, REVOCATIONS_MAX, SUSPENDED_NAME_BYTES_MAX, SUSPENSIONS_MAX,
};
use node::Gateway;
use runtime::rt;
use serde_json::{Value, json};
use sessions::audit::{self, Action, Actor, Entry};
use sessions::auth::BackendTokens;
use sessions::system::{now, require_clock};

use super::commands::say;
use super::{Operator, OpsClient};

const LIMIT_DEFAULT: usize = 20;
const LIMIT_MAX: usize = 1_000;
const WRITE_POLL_INTERVAL: Duration = Duration::from_millis(5);

pub(super) fn list(ops: OpsClient<'_>, params: &Params) -> Result<Value, Problem> {
    let limit = params.get("limit").map_or(Some(LIMIT_DEFAULT), |it| it.as_str()?.parse().ok());
    let limit = limit.filter(|limit| (1..=LIMIT_MAX).contains(limit));
    let limit = limit.ok_or_else(|| invalid(params, "limit", &format!("from 1 to {LIMIT_MAX}")))?;
    let mut report = ops.shared.gate.callers.node.report(limit);
    report["node"] = ops.operator.config.cluster.own.as_str().into();
    Ok(report)
}

/// Suspends or resumes a caller, as `action` says, and returns all suspensions.
pub(super) async fn change(
    ops: OpsClient<'_>,
    action: Action,
    params: &Params,
) -> Result<Value, Problem> {
    let action =
        if action == Action::OpsResume { CallerAction::Resume } else { CallerAction::Suspend };
    audited(ops, new_order(ops, action, name(params)?)?).await?;
    Ok(json!({"suspended": ops.shared.gate.callers.node.suspensions()}))
}

/// Revokes a backend's earlier tokens, and returns the revocation that is in force.
pub(super) async fn revoke(ops: OpsClient<'_>, params: &Params) -> Result<Value, Problem> {
    // A misspelt `before` would revoke the replacement.
    allow_only(params, &["tenant", "name", "before"])?;
    let text = |key: &str| params.get(key).and_then(Value::as_str).unwrap_or_default();
    let [tenant, name] = ["tenant", "name"].map(|key| {
        BackendTokens::name(text(key))
            .map_err(|rule| Problem::because(Code::InvalidParameter, format!("`{key}` {rule}")))
    });
    let mut order = new_order(ops, CallerAction::Revoke, CallerName::service(&tenant?, &name?))?;
    if params.contains_key("before") {
        // Nothing undoes a revocation, so one in the future would block the name.
        let before = text("before").parse::<Micros>().ok().filter(|before| *before <= order.at);
        let rule = format!("an RFC 3339 time up to now, {}", order.at);
        order.at = before.ok_or_else(|| invalid(params, "before", &rule))?;
    }
    audited(ops, order.clone()).await?;
    let in_force = ops.shared.gate.callers.node.restrictions().latest(order.action, &order.name);
    let is_seen = ops.shared.gate.callers.node.has_seen(&order.name);
    let mut response = CallerOrder { at: in_force.unwrap_or(order.at), ..order }.to_json();
    response["seen"] = is_seen.into();
    Ok(response)
}

/// Records those orders of an export or an archive that are newer than the cluster's.
pub(super) async fn import(ops: OpsClient<'_>, request: Request) -> Result<Value, Problem> {
    let Connection { server, link, .. } = ops.connection;
    let body = body::read(request.into_body(), link, &server.bodies, BODY_BYTES_MAX).await?;
    let cause = "the body must be the `restrictions` of an export";
    let imported = Json::parse(&body).ok().and_then(Restrictions::from_json);
    let imported = imported.ok_or_else(|| Problem::because(Code::InvalidParameter, cause))?;
    if !imported.is_empty() && !ops.shared.gateway.stopper().status().is_up_to_date() {
        return Err(Code::RaftUnavailable.into());
    }
    let known = ops.shared.gate.callers.node.restrictions();
    let mut resumed = Vec::new();
    for order in imported.orders().filter(|order| known.lacks(order)) {
        let is_suspended = known.callers(CallerAction::Suspend).contains_key(&order.name);
        if is_suspended && order.action == CallerAction::Resume {
            resumed.push(order.name.to_json());
        }
        audited(ops, order).await?;
    }
    Ok(json!({"takes_tokens": ops.shared.gate.takes_tokens(), "resumed": resumed}))
}

impl Operator {
    /// Does what an import does, for a node that starts on a copy and has read its archive. The
    /// node applies the orders before this returns.
    ///
    /// # Errors
    /// Why an order may be missing. Repeating the call does no harm.
    pub async fn merge_restrictions(
        &self,
        gateway: &Gateway,
        archived: &Restrictions,
    ) -> Result<(), String> {
        let stopper = gateway.stopper();
        if !archived.is_empty() && !stopper.status().is_up_to_date() {
            return Err("the node has not read its own revocations yet".to_owned());
        }

        let known = stopper.status().intent();
        for order in archived.orders().filter(|order| known.restrictions().lacks(order)) {
            let action = order.action;
            let caller = order.name.to_string();
            record(gateway, self, order).await.map_err(|problem| {
                format!("cannot repeat an order for {caller}: {}", problem.refusal().message)
            })?;
            tracing::warn!(?action, caller, "a newer order from the archive was repeated");
        }
        Ok(())
    }
}

/// An order that is later than the one it replaces, whatever the nodes' clocks say.
fn new_order(
    ops: OpsClient<'_>,
    action: CallerAction,
    name: CallerName,
) -> Result<CallerOrder, Problem> {
    require_clock(&ops.shared.gateway)?;
    let latest =
        ops.shared.gate.callers.node.restrictions().latest(action, &name).unwrap_or_default();
    Ok(CallerOrder { action, name, at: now().max(Micros(latest.0 + 1)) })
}

async fn audited(ops: OpsClient<'_>, order: CallerOrder) -> Result<(), Problem> {
    let (action, before) = match order.action {
        CallerAction::Suspend => (Action::OpsSuspend, None),
        CallerAction::Resume => (Action::OpsResume, None),
        CallerAction::Revoke => (Action::TokenRevoke, Some(order.at.to_string())),
    };
    let tenant = Some(order.name.tenant_id.to_string());
    let subject = order.name.principal.as_deref().map(str::to_owned);
    let entry = Entry { action, tenant, subject, before, ..Entry::default() };
    let change = entry.begin(Actor::operator(ops.connection));
    let recorded = record(&ops.shared.gateway, ops.operator, order).await;
    change.end(audit::outcome(&recorded));
    recorded
}

async fn record(gateway: &Gateway, operator: &Operator, order: CallerOrder) -> Result<(), Problem> {
    check_room(gateway.stopper().status().intent().restrictions(), &order)
        .map_err(|cause| Problem::because(Code::InvalidParameter, cause))?;
    let seq = say(gateway, OperatorCommand::Caller(order), None).await?;
    // After a restart, the node admits callers by its copy until it has read the log.
    let written = async {
        while operator.config.keeper.as_ref().is_some_and(|copy| !copy.has_written(seq)) {
            rt::sleep(WRITE_POLL_INTERVAL).await;
        }
    };
    Ok(rt::timeout(Duration::from_secs(ANSWER_SECONDS), written).await.ok_or(Code::RaftTimeout)?)
}

fn check_room(restrictions: &Restrictions, order: &CallerOrder) -> Result<(), String> {
    let CallerName { tenant_id, principal } = &order.name;
    if SUSPENDED_NAME_BYTES_MAX < tenant_id.len() + principal.as_deref().map_or(0, str::len) {
        return Err(format!("`tenant` and `principal` may have {SUSPENDED_NAME_BYTES_MAX} bytes"));
    }
    let (most, state) = match order.action {
        CallerAction::Suspend => (SUSPENSIONS_MAX, "are suspended already; resume one first"),
        CallerAction::Revoke => (REVOCATIONS_MAX, "have revoked tokens; suspend this one instead"),
        CallerAction::Resume => return Ok(()),
    };
    let callers = restrictions.callers(order.action);
    if most <= callers.len() && !callers.contains_key(&order.name) {
        return Err(format!("{most} callers {state}"));
    }
    Ok(())
}

fn allow_only(params: &Params, names: &[&str]) -> Result<(), Problem> {
    let Some(other) = params.keys().find(|key| !names.contains(&key.as_str())) else {
        return Ok(());
    };
    Err(invalid(params, other, &format!("absent: the parameters are `{}`", names.join("`, `"))))
}

fn name(params: &Params) -> Result<CallerName, Problem> {
    // A misspelt `principal` would suspend the whole tenant.
    allow_only(params, &["tenant", "principal"])?;
    let text = |key| params.get(key).and_then(Value::as_str).filter(|text| !text.is_empty());
    let tenant = text("tenant").ok_or_else(|| invalid(params, "tenant", "the id of a tenant"))?;
    let principal = text("principal").filter(|text| {
        matches!(text.split_once(':'), Some(("user" | "agent" | "service", id)) if !id.is_empty())
    });
    if principal.is_none() && params.contains_key("principal") {
        return Err(invalid(params, "principal", "user:ID, agent:ID or service:ID"));
    }
    Ok(CallerName { tenant_id: tenant.into(), principal: principal.map(Box::from) })
}

pub(super) fn invalid(params: &Params, name: &str, must_be: &str) -> Problem {
    let value = params.get(name).map(Value::to_string);
    Problem::field(Code::InvalidParameter, name, value.as_deref(), must_be)
}
