//! The table of all HTTP routes, with the access that each needs. Requests are routed by it, and the OpenAPI
//! description for clients is generated from it.

/// An operation at one path and method.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Operation {
    /// Creates a session.
    CreateSession,
    /// Lists sessions.
    ListSessions,
    /// Reads a session.
    ReadSession,
    /// Changes a session's title or metadata.
    ChangeSession,
    /// The same for HTML forms, which cannot send `PATCH`: the form has the method in `_method`.
    ChangeSessionByForm,
    /// Appends events.
    AppendEvents,
    /// Hides a session from lists.
    HideSession,
    /// Shows it again.
    ShowSession,
    /// Closes a session: it takes no more events.
    CloseSession,
    /// Deletes a session.
    DeleteSession,
    /// Reads the receipt of a deletion.
    ReadDeletion,
    /// Begins a run.
    StartRun,
    /// Reads the active run.
    ReadRun,
    /// Follows what the active run writes.
    FollowRun,
    /// Renews a run.
    RenewRun,
    /// Asks the worker of a run to stop.
    StopRun,
    /// Ends a run.
    EndRun,
    /// Reads a page of events.
    ReadEvents,
    /// Tails a session, over a WebSocket or as server-sent events.
    FollowSession,
    /// Follows changes and activity of all sessions that lists show, as server-sent events.
    FollowChanges,
    /// Opens the WebSocket of Phoenix channels.
    OpenSocket,
    /// The same at the path that clients of contexts and conversations use.
    OpenContextSocket,
    /// Issues a token for a user or an agent.
    IssueToken,
    /// Liveness: whether the process responds.
    Live,
    /// Readiness: whether the node accepts requests.
    Ready,
    /// The node's metrics.
    Metrics,
    /// The OpenAPI description of the clients' routes.
    Description,
    /// The operator's page.
    Page,
    /// The client for JavaScript.
    Script,
    /// A chat to try.
    Demo,
    /// A file of its page.
    DemoFile,
    /// The node's state.
    Status,
    /// The nodes that accept requests.
    ReadyNodes,
    /// Whether the node leads no groups any more.
    Drained,
    /// The nodes that hold a group.
    Group,
    /// The nodes of the cluster.
    Members,
    /// A page of events, whatever tenant the session belongs to.
    AnyEvents,
    /// The sessions of all tenants.
    AnySessions,
    /// The data for the operator's page.
    Overview,
    /// Imports a part of a session.
    Import,
    /// Drains a node: it gives its leaderships away.
    Drain,
    /// Ends the draining, so that the node can lead again.
    Undrain,
    /// Transfers the leadership of a group to a node.
    Transfer,
    /// Allows any node to lead the group again.
    Release,
    /// Moves sessions to another tenant.
    MoveSessions,
    /// Doubles the number of groups.
    DoubleGroups,
    /// Adds a node to the cluster.
    AddMember,
    /// Removes a node from the cluster.
    RemoveMember,
}

/// What a client needs for an operation.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Access {
    /// Nothing.
    Open,
    /// A token that may create and change sessions.
    Create,
    /// A token that may read them.
    Read,
    /// A token that may append.
    Append,
    /// A token that may delete sessions.
    Delete,
    /// A token that may stop runs.
    Stop,
    /// A token. The scope that it needs depends on the request.
    Token,
    /// The operator's token.
    Operator,
}

/// One route.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub struct Route {
    /// What is served.
    pub operation: Operation,
    /// The HTTP method. `HEAD` is served wherever `GET` is.
    pub method: &'static str,
    /// The path. A segment in braces matches any text.
    pub path: &'static str,
    /// The access that it needs.
    pub access: Access,
    /// A short description.
    pub summary: &'static str,
}

macro_rules! routes {
    ($($operation:ident $method:ident $path:literal $access:ident $summary:literal;)*) => {
        /// Every route, the most frequent first.
        pub const ROUTES: &[Route] = &[$(Route {
            operation: Operation::$operation,
            method: stringify!($method),
            path: $path,
            access: Access::$access,
            summary: $summary,
        }),*];
    };
}

routes! {
    AppendEvents        POST  "/v1/sessions/{id}/append"    Append   "Append one event, or a batch of events";
    ReadEvents          GET   "/v1/sessions/{id}/events"    Read     "Read a page of events";
    FollowSession       GET   "/v1/sessions/{id}/tail"      Read     "Follow a session's events from a cursor";
    CreateSession       POST  "/v1/sessions"                Create   "Create a session";
    ListSessions        GET   "/v1/sessions"                Read     "List sessions";
    ReadSession         GET   "/v1/sessions/{id}"           Read     "Read a session";
    ChangeSession       PATCH "/v1/sessions/{id}"           Create   "Change a session's title or metadata";
    ChangeSessionByForm POST  "/v1/sessions/{id}"           Create   "Change a session by a form that names PATCH";
    HideSession         POST  "/v1/sessions/{id}/archive"   Create   "Hide a session from the default list";
    ShowSession         POST  "/v1/sessions/{id}/unarchive" Create   "Show a hidden session again";
    CloseSession        POST  "/v1/sessions/{id}/close"     Append   "Close a session: it takes no more events";
    DeleteSession       DELETE "/v1/sessions/{id}"          Delete   "Delete a session and all its events";
    ReadDeletion        GET   "/v1/deletions/{id}"          Delete   "Read what became of a deleted session";
    StartRun            POST  "/v1/sessions/{id}/runs"      Append   "Begin a run: one worker writes one answer";
    ReadRun             GET   "/v1/sessions/{id}/runs/current" Read  "Read the active run";
    FollowRun           GET   "/v1/sessions/{id}/runs/current/stream" Read "Follow what the active run writes, from its beginning";
    RenewRun            POST  "/v1/sessions/{id}/runs/{run}/renew" Append "Tell that a run's worker is alive";
    StopRun             POST  "/v1/sessions/{id}/runs/{run}/stop" Stop "Ask the worker of a run to stop; `current` is the active one";
    EndRun              POST  "/v1/sessions/{id}/runs/{run}/end" Append "End a run";
    FollowChanges       GET   "/v1/changes"                 Read     "Follow the changes and the activity of sessions";
    OpenSocket          GET   "/v1/socket/websocket"        Token    "Open a socket of Phoenix channels";
    OpenContextSocket   GET   "/socket/websocket"           Token    "Open a socket for contexts and conversations";
    IssueToken          POST  "/v1/auth/issue"              Token    "Sign a token for a user or an agent";
    Live                GET   "/health/live"                Open     "Tell whether the process is alive";
    Ready               GET   "/health/ready"               Open     "Tell whether the node takes requests";
    Metrics             GET   "/metrics"                    Open     "Read the metrics as Prometheus text";
    Description         GET   "/openapi.json"               Open     "Read this description";
    Page                GET   "/"                           Open     "Open the operator's page";
    Script              GET   "/starcite.js"                Open     "Load the client for JavaScript";
    Demo                GET   "/demo"                       Open     "Open a chat to try";
    DemoFile            GET   "/demo/{file}"                Open     "Load a file of its page";
    Status              GET   "/ops/status"                 Operator "Read the node's state";
    ReadyNodes          GET   "/ops/ready-nodes"            Operator "List the nodes that take requests";
    Drained             GET   "/ops/drained"                Operator "Tell whether the node is drained";
    Group               GET   "/ops/groups/{number}"        Operator "List the nodes that hold a group";
    Members             GET   "/ops/members"                Operator "List the members of the cluster";
    AnyEvents           GET   "/ops/events/{id}"            Operator "Read a page of any session's events";
    AnySessions         GET   "/ops/sessions"               Operator "List the sessions of all tenants";
    Overview            GET   "/ops/overview"               Operator "Read the state of the whole cluster";
    Import              POST  "/ops/import"                 Operator "Import a part of a session";
    Drain               POST  "/ops/drain"                  Operator "Drain a node";
    Undrain             POST  "/ops/undrain"                Operator "Let a drained node lead again";
    Transfer            POST  "/ops/transfer"               Operator "Have a node lead a group";
    Release             POST  "/ops/release"                Operator "Let any node lead a group";
    DoubleGroups        POST  "/ops/groups/double"          Operator "Double the number of groups";
    MoveSessions        POST  "/ops/sessions/move"          Operator "Move sessions to another tenant";
    AddMember           POST  "/ops/members/add"            Operator "Add a member to the cluster";
    RemoveMember        POST  "/ops/members/remove"         Operator "Remove a member from the cluster";
}

/// Segments of the longest path.
const SEGMENTS_MAX: usize = 6;

/// The texts that match the segments in braces, in their order.
pub type Open<'a> = [Option<&'a str>; 2];

/// Finds the route of a request. `HEAD` is served as `GET`; empty segments do not count.
pub fn find<'a>(method: &str, path: &'a str) -> Option<(&'static Route, Open<'a>)> {
    let mut segments = [""; SEGMENTS_MAX];
    let mut count = 0;
    for segment in filled(path) {
        *segments.get_mut(count)? = segment;
        count += 1;
    }
    let method = if method == "HEAD" { "GET" } else { method };
    let mut routes = ROUTES.iter().filter(|route| route.method == method);
    routes.find_map(|route| Some((route, open_segments(route.path, &segments[..count])?)))
}

/// `None` if a path does not match a route.
fn open_segments<'a>(row: &str, segments: &[&'a str]) -> Option<Open<'a>> {
    let mut open = [None; 2];
    let mut given = segments.iter();
    for expected in filled(row) {
        let segment = given.next()?;
        if expected.starts_with('{') {
            let place = usize::from(open[0].is_some());
            open[place] = Some(*segment);
        } else if expected != *segment {
            return None;
        }
    }
    given.next().is_none().then_some(open)
}

fn filled(path: &str) -> impl Iterator<Item = &str> {
    // Segments are short: a search for one character takes longer to set up than this takes.
    path.split(['/']).filter(|segment| !segment.is_empty())
}
