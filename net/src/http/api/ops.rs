//! Health checks and metrics, open to all callers, and the operators' overview and commands, which
//! need the operators' token.

use bytes::Bytes;
use hyper::header::{HeaderValue, RETRY_AFTER};
use hyper::{Request, StatusCode};
use model::api;
use model::ask::Query;
use model::error::Code;
use model::ids::SessionId;
use model::limits::RECORD_BYTES_MAX;
use model::route::Operation;
use node::{Readiness, ShardStatus, StartStep};
use serde_json::{Value, json};
use shard::effect::Lack;

use crate::audit::{self, Action, Actor, Entry};
use crate::events_page::AsksShards;
use crate::http::api::{Connection, input, unexpected};
use crate::http::body;
use crate::http::reply::{self, Reply};
use crate::http::request_body::RequestBody;
use crate::http::route::Route;
use crate::operator::{self, Imported, Operator, Startup, mode};
use crate::params::Params;
use crate::problem::Problem;
use crate::{page, render, session};

/// The header with the operators' token.
pub(crate) const TOKEN: &str = "x-starcite-ops-token";

pub(super) async fn serve(
    connection: &Connection,
    route: &Route,
    request: Request<RequestBody>,
) -> Result<Reply, Problem> {
    match route.operation {
        Operation::Live => Ok(live()),
        Operation::Ready => {
            let stopper = connection.shared.gateway.stopper();
            let (readiness, status) = (stopper.readiness(), stopper.status());
            let detail = match readiness {
                Readiness::Starting { groups_not_ready } if !status.is_alone() => {
                    let startup = connection.shared.operator.as_ref().map(Operator::startup);
                    let shards: Vec<_> = status.shards().collect();
                    let timed_out = status.write_timed_out();
                    Some(detail(&shards, timed_out, groups_not_ready, startup))
                }
                Readiness::Starting { .. } => {
                    let shards: Vec<_> = status.shards().flatten().collect();
                    let step = StartStep::of_shards(&shards);
                    step.map(|step| json!({"start": operator::start(Some(step))}))
                }
                Readiness::Divided => {
                    let operator = connection.shared.operator.as_ref();
                    Some(operator.map_or(Value::Null, |operator| operator.division(status)))
                }
                _ => None,
            };
            Ok(ready(readiness, status.is_router(), detail.as_ref()))
        }
        Operation::Metrics => {
            if let Some(operator) = &connection.shared.operator {
                operator::measure(operator, &connection.shared.gateway);
            }
            let text = connection.shared.exposition.render().await.ok_or(Code::InternalError)?;
            Ok(reply::text(StatusCode::OK, Bytes::from(text)))
        }
        Operation::Page if connection.shared.operator.is_some() => Ok(page::OPERATORS.reply()),
        Operation::Demo | Operation::DemoFile if connection.shared.local_only => {
            page::chat(request.uri().path()).ok_or_else(|| Code::NotFound.into())
        }
        Operation::Page | Operation::Demo | Operation::DemoFile => Err(Code::NotFound.into()),
        _ => asked(connection, route, request).await,
    }
}

/// Answers an operator's request.
async fn asked(
    connection: &Connection,
    route: &Route,
    request: Request<RequestBody>,
) -> Result<Reply, Problem> {
    let operator = connection.shared.operator.as_ref().ok_or(Code::NotFound)?;
    let token = request.headers().get(TOKEN).map(HeaderValue::as_bytes);
    if !token.is_some_and(|token| operator.admits(token)) {
        audit::rejected(connection, &request, Code::Unauthorized);
        return Err(Code::Unauthorized.into());
    }
    let reply = handle(connection, operator, route, request).await;
    audit::answered(audit::outcome(&reply), || {
        (Actor::operator(connection), Entry::of_route(route))
    });
    reply
}

async fn handle(
    connection: &Connection,
    operator: &Operator,
    route: &Route,
    request: Request<RequestBody>,
) -> Result<Reply, Problem> {
    let stopper = connection.shared.gateway.stopper();
    let (status, own) = (stopper.status(), stopper.readiness());
    let answer = match route.operation {
        Operation::Status => operator.status(status, own),
        Operation::ReadyNodes => {
            let nodes = operator::heard_ready_nodes(operator, &connection.shared.gateway).await;
            json!({"ready_nodes": nodes})
        }
        Operation::Drained => json!({"drained": status.is_drained()}),
        Operation::Group => {
            operator
                .holders(&connection.shared.gateway, operator.group(status, route.group())?)
                .await
        }
        Operation::AnyEvents => return events(connection, route.session()?, &request).await,
        Operation::AnySessions => return sessions(connection, &request).await,
        Operation::Overview => operator::overview(operator, &connection.shared.gateway).await,
        Operation::Members => operator::members(operator, &connection.shared.gateway).await,
        Operation::Import => import(connection, operator, request).await?,
        operation => command(connection, operator, operation, &input::query(&request)?).await?,
    };
    let mut reply = reply::json(StatusCode::OK, Bytes::from(answer.to_string()));
    if route.operation == Operation::Overview {
        reply::end_connection(&mut reply);
    }
    Ok(reply)
}

/// A page of a session's events. The connection is closed after the response, as with the overview:
/// open browser tabs poll both again and again, and their connections count towards the same limit
/// as those of health checks.
async fn events(
    connection: &Connection,
    id: SessionId,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    let query = session::events(&input::query(request)?)?;
    let (page, _) = query.read(&connection.shared.gateway, id).await?;
    let mut reply = reply::json(StatusCode::OK, render::events(&page));
    reply::end_connection(&mut reply);
    Ok(reply)
}

/// A page of sessions, as clients get them of their own tenant.
async fn sessions(
    connection: &Connection,
    request: &Request<RequestBody>,
) -> Result<Reply, Problem> {
    let list = session::list(&session::list_params(request.uri().query().unwrap_or_default())?)?;
    let order = list.order.clone();
    let shared = &connection.shared;
    let listed = shared.list_turns.take(shared.gateway.ask(Query::List(list).into())).await?;
    let api::Reply::Sessions { rows, more, .. } = listed else { return Err(unexpected()) };
    let mut reply = reply::json(StatusCode::OK, render::sessions(&rows, &[], more, &order));
    reply::end_connection(&mut reply);
    Ok(reply)
}

/// Imports a part of a session.
async fn import(
    connection: &Connection,
    operator: &Operator,
    request: Request<RequestBody>,
) -> Result<Value, Problem> {
    let Connection { shared, link, .. } = connection;
    let takes_deleted = input::query(&request)?.get("deleted").is_some_and(|value| value == "true");
    let body = body::read(request.into_body(), link, &shared.bodies, RECORD_BYTES_MAX).await?;
    let part = operator::parse_import(&body).map_err(Box::new)?;
    drop(body);
    let archive = operator.archived_end.as_ref();
    let entry = Entry::new(Action::OpsImport, Some(part.session().as_str()));
    let change = entry.begin(Actor::operator(connection));
    let imported = operator::import(&shared.gateway, archive, part, takes_deleted).await;
    change.end(match &imported {
        // The import skips a session that was deleted.
        Ok(Imported::Deleted) => Err(Code::SessionNotFound),
        Ok(Imported::New | Imported::Known) => Ok(()),
        Err(refusal) => Err(refusal.code),
    });
    let imported = imported.map_err(Box::new)?;
    let is = |what| imported == what;
    Ok(json!({"imported": is(Imported::New), "deleted": is(Imported::Deleted)}))
}

/// Carries out an operator's command that changes the cluster, and writes its audit line.
async fn command(
    connection: &Connection,
    operator: &Operator,
    operation: Operation,
    params: &Params,
) -> Result<Value, Problem> {
    let param = |name: &str| params.get(name).and_then(Value::as_str).map(str::to_owned);
    let [session, node, group, from, to] = ["session", "node", "group", "from", "to"].map(param);
    let action = Action::of_operation(operation);
    let entry = Entry { action, session, node, group, from, to, ..Entry::default() };
    let audited = entry.begin(Actor::operator(connection));
    let changed = change(connection, operator, operation, params).await;
    audited.end(audit::outcome(&changed));
    changed
}

async fn change(
    connection: &Connection,
    operator: &Operator,
    operation: Operation,
    params: &Params,
) -> Result<Value, Problem> {
    let gateway = &connection.shared.gateway;
    let param = |name: &str| params.get(name).and_then(Value::as_str);
    let node = param("node");
    let group = || operator.group(gateway.stopper().status(), param("group").unwrap_or_default());
    let changed = match operation {
        Operation::Drain => operator::drain(operator, gateway, node).await,
        Operation::Undrain => operator::undrain(operator, gateway, node).await,
        Operation::Transfer => {
            operator::prefer(operator, gateway, group()?, node.unwrap_or_default()).await
        }
        Operation::Release => operator::release(gateway, group()?).await,
        Operation::AddMember => operator::add(operator, gateway, node.unwrap_or_default()).await,
        Operation::RemoveMember => {
            operator::remove(operator, gateway, node.unwrap_or_default()).await
        }
        Operation::DoubleGroups => {
            operator::doubling::double(operator, gateway, param("from")).await
        }
        Operation::MoveSessions => operator::move_sessions(gateway, params).await,
        // Answered before, here or by the handlers for clients.
        Operation::Live
        | Operation::Ready
        | Operation::Metrics
        | Operation::Description
        | Operation::Page
        | Operation::Script
        | Operation::Demo
        | Operation::DemoFile
        | Operation::Status
        | Operation::ReadyNodes
        | Operation::Drained
        | Operation::Group
        | Operation::Members
        | Operation::AnyEvents
        | Operation::AnySessions
        | Operation::Overview
        | Operation::Import
        | Operation::CreateSession
        | Operation::ListSessions
        | Operation::ReadSession
        | Operation::ChangeSession
        | Operation::ChangeSessionByForm
        | Operation::AppendEvents
        | Operation::HideSession
        | Operation::ShowSession
        | Operation::CloseSession
        | Operation::DeleteSession
        | Operation::ReadDeletion
        | Operation::StartRun
        | Operation::ReadRun
        | Operation::FollowRun
        | Operation::RenewRun
        | Operation::StopRun
        | Operation::EndRun
        | Operation::FollowChanges
        | Operation::ReadEvents
        | Operation::FollowSession
        | Operation::OpenSocket
        | Operation::OpenContextSocket
        | Operation::IssueToken => return Err(Code::NotFound.into()),
    };
    Ok(changed.map_err(Box::new)?)
}

/// Liveness: the process runs.
pub(crate) fn live() -> Reply {
    reply::json(StatusCode::OK, Bytes::from_static(b"{\"status\":\"ok\"}"))
}

/// Readiness: whether the node accepts requests, and if not, why.
pub(crate) fn ready(readiness: Readiness, is_router: bool, detail: Option<&Value>) -> Reply {
    let mode = mode(is_router);
    let Some(reason) = operator::reason(readiness) else {
        let body = format!("{{\"status\":\"ok\",\"mode\":\"{mode}\"}}");
        return reply::json(StatusCode::OK, Bytes::from(body));
    };
    let mut body = format!("{{\"status\":\"starting\",\"mode\":\"{mode}\",\"reason\":\"{reason}\"");
    if let Some(detail) = detail {
        body.push_str(",\"detail\":");
        body.push_str(&detail.to_string());
    }
    body.push('}');
    let mut reply = reply::json(StatusCode::SERVICE_UNAVAILABLE, Bytes::from(body));
    reply.headers_mut().insert(RETRY_AFTER, HeaderValue::from_static("1"));
    reply
}

/// The reason why the node is not ready, as the public API names it.
pub(crate) fn detail(
    shards: &[Option<ShardStatus>],
    write_timed_out: bool,
    failing_groups: u64,
    startup: Option<Startup>,
) -> Value {
    let said = shards.iter().flatten();
    let checked: u64 = said.clone().map(|shard| shard.gauges.groups_checked).sum();
    let failing = said.filter_map(|shard| shard.failing).min();
    let result = match failing {
        _ if shards.iter().any(Option::is_none) => "startup_sync",
        Some((_, Lack::Membership)) => "membership",
        Some((_, Lack::Leader)) => "leader_unknown",
        Some((_, Lack::Progress)) => "raft_state",
        Some((_, Lack::Room)) => "local_group_down",
        None if write_timed_out => "write_timeout",
        // The reason was there when readiness was checked, and is gone now.
        None => "raft_state",
    };
    let mut detail = json!({
        "startup_mode": startup.map(Startup::name),
        "checked_groups": checked,
        "failing_groups": failing_groups,
        "failing_group_id": failing.map(|(group, _)| group.0),
        "probe_result": result,
    });
    if let Some(step) = StartStep::of_shards(shards.iter().flatten()) {
        detail["start"] = operator::start(Some(step));
    }
    detail
}
