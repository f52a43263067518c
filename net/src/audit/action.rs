//! What a request tries to do, in the same words for all APIs.

use hyper::Method;
use model::ids::SessionId;
use model::route::Operation;

use super::Entry;
use crate::http::route::{Route, route};
use crate::params::percent_decode;
use crate::{context, openai, streams};

macro_rules! actions {
    ($($variant:ident $name:literal;)*) => {
        #[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
        pub(crate) enum Action {
            /// The request names no route.
            #[default]
            Unknown,
            $($variant,)*
        }

        impl Action {
            pub(super) fn name(self) -> &'static str {
                match self {
                    Action::Unknown => "unknown",
                    $(Action::$variant => $name,)*
                }
            }
        }
    };
}

actions! {
    SessionCreate "session.create";
    SessionFork "session.fork";
    SessionList "session.list";
    SessionRead "session.read";
    SessionAppend "session.append";
    SessionChange "session.change";
    SessionSetExpiry "session.set_expiry";
    SessionDelete "session.delete";
    DeletionRead "deletion.read";
    ItemDelete "item.delete";
    RunChange "run.change";
    RunStop "run.stop";
    ChangesFollow "changes.follow";
    SocketOpen "socket.open";
    TokenIssue "token.issue";
    ContextRead "context.read";
    ContextChange "context.change";
    ContextDelete "context.delete";
    SubscriptionRead "subscription.read";
    SubscriptionChange "subscription.change";
    SubscriptionDelete "subscription.delete";
    OpsStatus "ops.status";
    OpsImport "ops.import";
    OpsDrain "ops.drain";
    OpsUndrain "ops.undrain";
    OpsTransfer "ops.transfer";
    OpsRelease "ops.release";
    OpsMoveSessions "ops.move_sessions";
    OpsDoubleGroups "ops.double_groups";
    OpsAddMember "ops.add_member";
    OpsRemoveMember "ops.remove_member";
}

impl Action {
    /// Whether it shows users' data to the caller. A fork does, through the new session.
    pub(super) fn is_read(self) -> bool {
        use Action as A;
        matches!(
            self,
            A::SessionFork
                | A::SessionList
                | A::SessionRead
                | A::DeletionRead
                | A::ChangesFollow
                | A::ContextRead
                | A::SubscriptionRead
        )
    }

    pub(crate) fn of_operation(operation: Operation) -> Action {
        use Operation as O;
        match operation {
            O::CreateSession => Action::SessionCreate,
            O::ListSessions | O::AnySessions => Action::SessionList,
            O::ReadSession | O::ReadEvents | O::FollowSession => Action::SessionRead,
            O::ReadRun | O::FollowRun | O::AnyEvents => Action::SessionRead,
            O::AppendEvents => Action::SessionAppend,
            O::ChangeSession | O::ChangeSessionByForm => Action::SessionChange,
            O::HideSession | O::ShowSession | O::CloseSession => Action::SessionChange,
            O::DeleteSession => Action::SessionDelete,
            O::ReadDeletion => Action::DeletionRead,
            O::StartRun | O::RenewRun | O::EndRun => Action::RunChange,
            O::StopRun => Action::RunStop,
            O::FollowChanges => Action::ChangesFollow,
            O::OpenSocket | O::OpenContextSocket => Action::SocketOpen,
            O::IssueToken => Action::TokenIssue,
            O::Live | O::Ready | O::Metrics | O::Page | O::Status => Action::OpsStatus,
            O::ReadyNodes | O::Drained | O::Group | O::Members | O::Overview => Action::OpsStatus,
            O::Description | O::Script | O::Demo | O::DemoFile => Action::Unknown,
            O::Import => Action::OpsImport,
            O::Drain => Action::OpsDrain,
            O::Undrain => Action::OpsUndrain,
            O::Transfer => Action::OpsTransfer,
            O::Release => Action::OpsRelease,
            O::MoveSessions => Action::OpsMoveSessions,
            O::DoubleGroups => Action::OpsDoubleGroups,
            O::AddMember => Action::OpsAddMember,
            O::RemoveMember => Action::OpsRemoveMember,
        }
    }
}

impl Entry {
    /// The entry for a request to any API.
    pub(super) fn of_request(method: &Method, path: &str) -> Entry {
        if context::kind(path).is_some() {
            let id = segments(path).nth(2).and_then(percent_decode);
            Entry::of_context(method, id.as_deref())
        } else if openai::is_path(path) {
            Entry::of_openai(method, path)
        } else if let Some(control) = streams::control_path(path) {
            Entry::of_subscription(method, control)
        } else if streams::is_path(path) {
            Entry::of_stream(method, streams::session(path).ok().as_ref())
        } else {
            route(method, path).map(|route| Entry::of_route(&route)).unwrap_or_default()
        }
    }

    pub(crate) fn of_route(route: &Route) -> Entry {
        let session = route.session().ok();
        Entry::new(Action::of_operation(route.operation), session.as_ref().map(SessionId::as_str))
    }

    pub(crate) fn of_context(method: &Method, id: Option<&str>) -> Entry {
        let action = match *method {
            Method::GET | Method::HEAD => Action::ContextRead,
            Method::DELETE => Action::ContextDelete,
            _ => Action::ContextChange,
        };
        Entry::new(action, id)
    }

    pub(crate) fn of_openai(method: &Method, path: &str) -> Entry {
        let below: Vec<&str> = segments(path).skip(2).collect();
        let action = match (method, &below[..]) {
            (&Method::POST, ["conversations"]) => Action::SessionCreate,
            (&Method::GET | &Method::HEAD, ["conversations", _, ..]) => Action::SessionRead,
            (&Method::POST, ["conversations", _]) => Action::SessionChange,
            (&Method::DELETE, ["conversations", _]) => Action::SessionDelete,
            (&Method::POST, ["conversations", _, "items"]) => Action::SessionAppend,
            (&Method::DELETE, ["conversations", _, "items", _]) => Action::ItemDelete,
            _ => return Entry::default(),
        };
        let id = |place: usize| below.get(place).copied().and_then(percent_decode);
        Entry { item: id(3).map(String::from), ..Entry::new(action, id(1).as_deref()) }
    }

    pub(crate) fn of_stream(method: &Method, session: Option<&SessionId>) -> Entry {
        let action = match *method {
            Method::GET | Method::HEAD => Action::SessionRead,
            Method::PUT => Action::SessionCreate,
            Method::POST => Action::SessionAppend,
            Method::DELETE => Action::SessionDelete,
            _ => Action::Unknown,
        };
        Entry::new(action, session.map(SessionId::as_str))
    }

    /// `control` is the path below the segment that is reserved for subscriptions.
    pub(crate) fn of_subscription(method: &Method, control: &str) -> Entry {
        let below: Vec<&str> = segments(control).collect();
        let ["subscriptions", id, rest @ ..] = &below[..] else { return Entry::default() };
        let action = match (method, rest) {
            (&Method::GET, []) => Action::SubscriptionRead,
            (&Method::DELETE, []) => Action::SubscriptionDelete,
            _ => Action::SubscriptionChange,
        };
        Entry { subscription: percent_decode(id).map(String::from), ..Entry::new(action, None) }
    }

    /// The entry for a join of a Phoenix topic.
    pub(crate) fn of_topic(topic: &str) -> Entry {
        match topic.split_once(':') {
            Some(("tail", id)) => Entry::new(Action::SessionRead, Some(id)),
            Some(("context" | "conversation", id)) => Entry::new(Action::ContextRead, Some(id)),
            None if topic == "lifecycle" => Entry::new(Action::ChangesFollow, None),
            Some(_) | None => Entry::default(),
        }
    }
}

fn segments(path: &str) -> impl Iterator<Item = &str> {
    path.split('/').filter(|segment| !segment.is_empty())
}
