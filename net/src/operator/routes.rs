//! Health checks and metrics, open to all callers, and the operators' overview and commands, which
//! need the operators' token.

use std::rc::Rc;

use bytes::Bytes;
use http::meters::exposition::Exposition;
use http::{Connection, Handled, Params, Problem, Request, reply};
use hyper::StatusCode;
use hyper::header::HeaderValue;
use model::call;
use model::error::Code;
use model::ids::SessionId;
use model::intent::{CallerAction, CallerName, OperatorCommand};
use model::reconcile::Order;
use node::{Readiness, StartStep};
use serde_json::{Value, json};
use sessions::audit::{Action, Actor, Entry};
use sessions::auth::{BackendRequest, BackendTokens};
use sessions::client::{Reader, read_result};
use sessions::openapi::Details;
use sessions::{Route, Shared, audit, input, render, session};

use crate::operator::health::{detail, live, ready};
use crate::operator::import::{journal, routes as import};
use crate::operator::{
    self, Operator, OpsClient, callers, commands, erasures, members, pages, tenants,
};
use crate::subscriptions;

/// The header with the operators' token.
pub(crate) const TOKEN: &str = "x-starcite-ops-token";

// Operation, method, path, access, action in the audit trail, summary.
sessions::routes! {
    Live GET "/health/live" Open OpsStatus "Tell whether the process is alive";
    Ready GET "/health/ready" Open OpsStatus "Tell whether the node takes requests";
    Metrics GET "/metrics" Open OpsStatus "Read the metrics as Prometheus text";
    Page GET "/" Open OpsStatus "Open the console";
    PageFile GET "/console/{file}" Open OpsStatus "Load a file of the console";
    Demo GET "/demo" Open Unknown "Open a chat to try";
    DemoFile GET "/demo/{file}" Open Unknown "Load a file of its page";
    Status GET "/ops/status" Operator OpsStatus "Read the node's state";
    ReadyNodes GET "/ops/ready-nodes" Operator OpsStatus "List the nodes that take requests";
    Drained GET "/ops/drained" Operator OpsStatus "Tell whether the node is drained";
    Group GET "/ops/groups/{number}" Operator OpsStatus "List the nodes that hold a group";
    Members GET "/ops/members" Operator OpsStatus "List the members of the cluster";
    Replication GET "/ops/replication" Operator OpsStatus "Compare the node with its leaders";
    AnyEvents GET "/ops/events/{id}" Operator SessionRead "Read a page of any session's events";
    AnySession GET "/ops/sessions/{id}" Operator SessionRead "Read a session of any tenant";
    AnySessions GET "/ops/sessions" Operator SessionList "List the sessions of all tenants";
    Overview GET "/ops/overview" Operator OpsStatus "Read the state of the whole cluster";
    Import POST "/ops/import" Operator OpsImport "Import a part of a session";
    ImportBatch POST "/ops/import/batch" Operator OpsImport "Import parts of several sessions";
    ImportPositions POST "/ops/import/positions" Operator OpsImport
        "Tell how much the cluster has of some sessions";
    ImportMarks GET "/ops/import/marks" Operator OpsImport "List the archive's deletion marks";
    ImportRedactions GET "/ops/import/redactions" Operator OpsImport
        "List the archive's redaction marks";
    ImportDamaged POST "/ops/import/damaged/{id}" Operator OpsImport
        "Give up a damaged record, so that its session can be restored";
    ImportRestrictions POST "/ops/import/restrictions" Operator OpsImport
        "Import revocations and suspensions";
    Journal GET "/ops/import/journal" Operator OpsImport "Read the journal of a restore";
    AppendToJournal POST "/ops/import/journal/append" Operator OpsImport
        "Append to the journal of a restore";
    EraseJournal POST "/ops/import/journal/erase" Operator OpsImport
        "Erase the journal of a restore";
    DeleteAny POST "/ops/delete/{id}" Operator SessionDelete "Delete a session of any tenant";
    RedactAny POST "/ops/redact/{id}" Operator SessionRedact "Redact events of any session";
    Callers GET "/ops/callers" Operator OpsStatus "List the node's heaviest callers";
    Feeds GET "/ops/feeds" Operator OpsStatus "List the subscriptions of all tenants";
    Suspend POST "/ops/suspend" Operator OpsSuspend "Suspend a tenant or a principal";
    Resume POST "/ops/resume" Operator OpsResume "End a suspension";
    Token POST "/ops/tokens" Operator TokenIssue "Issue a token for a backend";
    Revoke POST "/ops/tokens/revoke" Operator TokenRevoke "Revoke a backend's earlier tokens";
    Drain POST "/ops/drain" Operator OpsDrain "Drain a node";
    Undrain POST "/ops/undrain" Operator OpsUndrain "Let a drained node lead again";
    Transfer POST "/ops/transfer" Operator OpsTransfer "Have a node lead a group";
    Release POST "/ops/release" Operator OpsRelease "Let any node lead a group";
    OpenCluster POST "/ops/open" Operator OpsOpen "Let a new cluster serve clients";
    AcceptLoss POST "/ops/archive/accept-loss" Operator OpsAcceptLoss
        "Accept that evicted events are lost";
    SkipComparison POST "/ops/archive/skip-comparison" Operator OpsSkipComparison
        "Serve the node's state although its archive may be newer";
    DoubleGroups POST "/ops/groups/double" Operator OpsDoubleGroups "Double the number of groups";
    MoveSessions POST "/ops/sessions/move" Operator OpsMoveSessions
        "Move sessions to another tenant";
    AddMember POST "/ops/members/add" Operator OpsAddMember "Add a member to the cluster";
    RemoveMember POST "/ops/members/remove" Operator OpsRemoveMember
        "Remove a member from the cluster";
}

/// What these routes need beyond the state of all APIs.
#[derive(Debug)]
pub(crate) struct Ops {
    pub(crate) shared: Rc<Shared>,
    /// The operators' overview and commands, if they are enabled.
    pub(crate) operator: Option<Operator>,
    pub(crate) exposition: Exposition,
    pub(crate) serves_demo: bool,
}

pub(crate) async fn serve(
    connection: &Connection,
    ops: &Ops,
    route: &Route<Operation>,
    request: Request,
) -> Handled {
    match route.operation {
        Operation::Live => Ok(live()),
        Operation::Ready => {
            let stopper = connection.server.gateway.stopper();
            let (readiness, status) = (stopper.readiness(), stopper.status());
            if matches!(readiness, Readiness::Starting { .. })
                && accepts_full(&request)
                && status.is_last_resort()
            {
                return Ok(ready(Readiness::Ready, status.is_router(), None));
            }
            let detail = match readiness {
                Readiness::Starting { groups_not_ready } if !status.is_alone() => {
                    let startup = ops.operator.as_ref().map(Operator::startup);
                    let shards: Vec<_> = status.shards().collect();
                    Some(detail(&shards, groups_not_ready, startup))
                }
                Readiness::Starting { .. } => {
                    let shards: Vec<_> = status.shards().flatten().collect();
                    let step = StartStep::of_shards(&shards);
                    step.map(|step| json!({"start": operator::start(Some(step))}))
                }
                Readiness::Divided => {
                    let operator = ops.operator.as_ref();
                    Some(operator.map_or(Value::Null, |operator| operator.division(status)))
                }
                _ => None,
            };
            Ok(ready(readiness, status.is_router(), detail.as_ref()))
        }
        Operation::Metrics => {
            if let Some(operator) = &ops.operator {
                operator::measure(operator, &connection.server.gateway);
            }
            let text = ops.exposition.render().await.ok_or(Code::InternalError)?;
            Ok(reply::text(StatusCode::OK, Bytes::from(text)))
        }
        Operation::Page if ops.operator.is_some() => Ok(pages::console()),
        Operation::PageFile if ops.operator.is_some() => {
            pages::console_file(request.uri().path()).ok_or_else(|| Code::NotFound.into())
        }
        Operation::Demo | Operation::DemoFile if ops.serves_demo => {
            pages::chat(request.uri().path()).ok_or_else(|| Code::NotFound.into())
        }
        Operation::Page | Operation::PageFile | Operation::Demo | Operation::DemoFile => {
            Err(Code::NotFound.into())
        }
        _ => asked(connection, ops, route, request).await,
    }
}

/// Answers an operator's request.
async fn asked(
    connection: &Connection,
    ops: &Ops,
    route: &Route<Operation>,
    request: Request,
) -> Handled {
    let operator = ops.operator.as_ref().ok_or(Code::NotFound)?;
    let token = request.headers().get(TOKEN).map(HeaderValue::as_bytes);
    if !token.is_some_and(|token| operator.admits(token)) {
        audit::rejected(connection, Code::Unauthorized, || Entry::of_route(route));
        return Err(Code::Unauthorized.into());
    }
    let reply =
        handle(OpsClient { connection, shared: &ops.shared, operator }, route, request).await;
    audit::answered(audit::outcome(&reply), || {
        (Actor::operator(connection), Entry::of_route(route))
    });
    reply
}

async fn handle(ops: OpsClient<'_>, route: &Route<Operation>, request: Request) -> Handled {
    let OpsClient { connection, shared, operator } = ops;
    if route.action == Action::OpsImport {
        operator.await_first_look(&shared.gateway).await;
    }
    let stopper = shared.gateway.stopper();
    let (status, own) = (stopper.status(), stopper.readiness());
    let answer = match route.operation {
        Operation::Status => {
            let mut status = operator.status(status, own);
            status["takes_tokens"] = shared.gate.takes_tokens().into();
            status
        }
        Operation::ReadyNodes => {
            let nodes = operator::heard_ready_nodes(operator, &shared.gateway).await;
            json!({"ready_nodes": nodes})
        }
        Operation::Drained => json!({"drained": status.is_drained()}),
        Operation::Group => {
            let group = operator.group(status, route.parameter().unwrap_or_default())?;
            operator.holders(&shared.gateway, group).await
        }
        Operation::AnySession => return one_session(shared, route.session()?).await,
        Operation::AnyEvents => return events(connection, route.session()?, &request).await,
        Operation::AnySessions => return sessions(shared, &request).await,
        Operation::Overview => {
            let overview = operator::overview(operator, &shared.gateway).await;
            return Ok(closing(reply::json(StatusCode::OK, overview)));
        }
        Operation::Callers => callers::list(ops, &input::query(&request)?)?,
        Operation::Feeds => subscriptions::list_all(shared).await?,
        Operation::Suspend | Operation::Resume => {
            callers::change(ops, route.action, &input::query(&request)?).await?
        }
        Operation::Revoke => callers::revoke(ops, &input::query(&request)?).await?,
        Operation::ImportRestrictions => callers::import(ops, request).await?,
        Operation::Members => members::members(operator, &shared.gateway).await,
        Operation::Replication => operator::replication::progress(operator, &shared.gateway).await,
        Operation::Token => {
            let issued = backend_token(shared, &input::query(&request)?);
            audit::token_issued(Actor::operator(connection), &issued);
            issued?
        }
        Operation::Import => import::part(ops, request).await?,
        Operation::ImportBatch => import::batch(ops, request).await?,
        Operation::ImportPositions => import::positions(ops, request).await?,
        Operation::Journal => journal::read(ops, &request).await?,
        Operation::AppendToJournal => journal::append(ops, request).await?,
        Operation::EraseJournal => journal::erase(ops, &request).await?,
        Operation::DeleteAny => erasures::delete(ops, route.session()?, &request).await?,
        Operation::RedactAny => erasures::redact(ops, route.session()?, &request).await?,
        Operation::ImportMarks => import::marks(operator).await?,
        Operation::ImportDamaged => import::damaged(ops, route.session()?, &request).await?,
        Operation::ImportRedactions => import::redactions(operator).await?,
        _ => command(ops, route, &input::query(&request)?).await?,
    };
    let reply = reply::json(StatusCode::OK, Bytes::from(answer.to_string()));
    match route.operation {
        Operation::Callers | Operation::Feeds => Ok(closing(reply)),
        _ => Ok(reply),
    }
}

/// Closes the connection after the response. Open browser tabs poll again and again, and their
/// connections count towards the same limit as those of health checks.
fn closing(mut reply: reply::Reply) -> reply::Reply {
    reply::end_connection(&mut reply);
    reply
}

/// A page of a session's events.
async fn events(connection: &Connection, id: SessionId, request: &Request) -> Handled {
    let query = session::events(&input::query(request)?)?;
    let reader = Reader::of_operator(&connection.server.gateway, id);
    let (page, _) = query.read(&reader.charged_to(&connection.link)).await?;
    let mut reply = reply::json(StatusCode::OK, render::events(&page));
    reply::charge(&mut reply, &connection.link)?;
    Ok(closing(reply))
}

async fn one_session(shared: &Shared, id: SessionId) -> Handled {
    let reader = Reader::of_operator(&shared.gateway, id.clone());
    let row = reader.ask(call::session(id)).await?;
    Ok(closing(reply::json(StatusCode::OK, render::session(&row))))
}

/// A page of sessions, as clients get them of their own tenant.
async fn sessions(shared: &Shared, request: &Request) -> Handled {
    let list = session::list(&session::list_params(request.uri().query().unwrap_or_default())?)?;
    let order = list.order.clone();
    let call::Sessions { rows, more, .. } = read_result(shared.gateway.call(list).await)?;
    Ok(closing(reply::json(StatusCode::OK, render::sessions(&rows, &[], more, &order).await)))
}

fn backend_token(shared: &Shared, params: &Params) -> Result<Value, Problem> {
    let disabled = || Problem::because(Code::InvalidIssueRequest, BackendTokens::DISABLED);
    let tokens = shared.gate.backend_tokens().ok_or_else(disabled)?;
    sessions::system::require_clock(&shared.gateway)?;
    let param = |name: &str| params.get(name).and_then(Value::as_str).unwrap_or_default();
    let [tenant, name, scopes] = ["tenant", "name", "scopes"].map(param);
    let ttl_seconds = param("ttl_seconds").parse().unwrap_or(0);
    let restrictions = shared.gate.callers.node.restrictions();
    let revoked_before =
        restrictions.latest(CallerAction::Revoke, &CallerName::service(tenant, name));
    let issued = tokens.issue(BackendRequest { tenant, name, scopes, ttl_seconds }, revoked_before);
    issued.map_err(|cause| Problem::because(Code::InvalidIssueRequest, cause))
}

/// Carries out an operator's command that changes the cluster, and writes its audit line.
async fn command(
    ops: OpsClient<'_>,
    route: &Route<Operation>,
    params: &Params,
) -> Result<Value, Problem> {
    let param = |name: &str| params.get(name).and_then(Value::as_str).map(str::to_owned);
    let [session, node, group, from, to] = ["session", "node", "group", "from", "to"].map(param);
    let Route { operation, action, .. } = *route;
    let entry = Entry { action, session, node, group, from, to, ..Entry::default() };
    let audited = entry.begin(Actor::operator(ops.connection));
    let changed = change(ops, operation, params).await;
    audited.end(audit::outcome(&changed));
    changed
}

async fn change(
    ops: OpsClient<'_>,
    operation: Operation,
    params: &Params,
) -> Result<Value, Problem> {
    let gateway = &ops.shared.gateway;
    let operator = ops.operator;
    let param = |name: &str| params.get(name).and_then(Value::as_str);
    let (node, name) = (param("node"), param("node").unwrap_or_default());
    let group = || operator.group(gateway.stopper().status(), param("group").unwrap_or_default());
    let changed = match operation {
        Operation::Drain => commands::drain(operator, gateway, node, OperatorCommand::Drain).await,
        Operation::Undrain => {
            commands::drain(operator, gateway, node, OperatorCommand::Undrain).await
        }
        Operation::Transfer => commands::prefer(operator, gateway, group()?, name).await,
        Operation::Release => commands::release(gateway, group()?).await,
        Operation::OpenCluster => operator.open(gateway).await,
        Operation::AcceptLoss => operator.overrule(Order::AcceptLoss).await,
        Operation::SkipComparison => operator.overrule(Order::SkipComparison).await,
        Operation::AddMember => {
            let connected = operator.connected(gateway);
            commands::change_members(gateway, "add", |intent| {
                operator.new_member(intent, name, &connected)
            })
            .await
        }
        Operation::RemoveMember => {
            commands::change_members(gateway, "remove", |intent| operator.leaver(intent, name))
                .await
        }
        Operation::DoubleGroups => {
            operator::doubling::double(operator, gateway, param("from")).await
        }
        Operation::MoveSessions => tenants::move_sessions(gateway, params).await,
        // The callers have handled all other routes.
        _ => return Err(Code::NotFound.into()),
    };
    Ok(changed?)
}

/// Whether a probe wants clients to be sent to a full node if no other is ready. Released versions
/// ignore the query of a probe, so no query is refused.
fn accepts_full(request: &Request) -> bool {
    request.uri().query().unwrap_or_default().split('&').any(|pair| pair == "full=ok")
}

/// The OpenAPI description of the routes that clients use too.
pub(crate) fn details(operation: Operation) -> Option<Details> {
    const NOT_READY: &str = "The node does not take requests yet, or not now";
    match operation {
        Operation::Live => Some(Details::json("Health")),
        Operation::Ready => {
            let text = "With `ok`, a node with a full disk counts as ready while no other node is";
            let full = sessions::openapi::parameter("full", text, &json!({"type": "string"}));
            Some(Details::json("Health").parameters([full]).also(503, NOT_READY))
        }
        Operation::Metrics => Some(Details::text("text/plain")),
        _ => None,
    }
}
