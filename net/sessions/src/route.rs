//! Tables of routes. Each API declares its own with [`routes!`](crate::routes); requests are routed
//! by it, and its OpenAPI description is generated from it.

mod action;
mod pattern;

use http::Problem;
use http::params::percent_decode;
use hyper::Method;
use model::error::Code;
use model::ids::SessionId;
use model::intent::is_private;

use crate::auth::{Caller, Scope};

pub use action::Action;
pub use pattern::Pattern;

/// Declares the enum `Operation` and the table `ROUTES`. Rows are tried in their order.
#[macro_export]
macro_rules! routes {
    ($($operation:ident $method:ident $path:literal $access:ident $action:ident $summary:literal;)*) => {
        #[derive(Debug, Clone, Copy, PartialEq, Eq)]
        pub(crate) enum Operation {
            $($operation,)*
        }

        pub(crate) const ROUTES: &[$crate::route::Row<Operation>] = &[$($crate::route::Row {
            operation: Operation::$operation,
            method: stringify!($method),
            path: $path,
            pattern: &$crate::route::Pattern::of($path),
            access: $crate::route::Access::$access,
            action: $crate::route::Action::$action,
            summary: $summary,
        }),*];
    };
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
    /// A token that may append outside runs. Some forms of the request need `Append`.
    Post,
    /// A token that may append in every way, write runs and close sessions.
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
pub struct Row<O> {
    pub operation: O,

    pub method: &'static str,
    /// A segment in braces matches any segment, and `{path}` matches the rest of the path. Empty
    /// segments do not count, except within `{path}`.
    pub path: &'static str,
    pub pattern: &'static Pattern,
    pub access: Access,
    pub action: Action,
    pub summary: &'static str,
}

/// The row of a request.
#[derive(Debug, Clone, Copy)]
pub struct Match<'a, O> {
    pub row: Row<O>,
    /// The texts that match the segments in braces, not decoded; empty where the row has none.
    pub parameters: [&'a str; 2],
}

/// The row of a request whose first parameter is a session, unless it is a `{number}`.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route<O> {
    pub operation: O,
    pub action: Action,
    access: Access,
    session: Option<SessionId>,
    parameter: Option<Box<str>>,
}

impl<O: Copy> Match<'_, O> {
    /// # Errors
    /// `InvalidSessionId` if the id cannot be decoded.
    pub fn route(&self) -> Result<Route<O>, Problem> {
        let Row { operation, action, access, path, .. } = self.row;
        let (session, parameter) = match self.parameters {
            ["", _] => (None, ""),
            [number, _] if path.ends_with("{number}") => (None, number),
            [id, parameter] => (Some(session(id)?), parameter),
        };
        let parameter = (!parameter.is_empty()).then(|| parameter.into());
        Ok(Route { operation, action, access, session, parameter })
    }
}

impl<O> Route<O> {
    /// The scope that a client needs for it, and the session it is about. `None` for routes that
    /// are not for clients, and for those where a scope alone does not decide.
    pub fn needs(&self) -> Option<(Scope, Option<&SessionId>)> {
        let scope = match self.access {
            Access::Create => Scope::Create,
            Access::Read => Scope::Read,
            Access::Post => Scope::Post,
            Access::Append => Scope::Append,
            Access::Delete => Scope::Delete,
            Access::Stop => Scope::Stop,
            Access::Open | Access::Token | Access::Operator => return None,
        };
        Some((scope, self.session.as_ref()))
    }

    /// Checks that the caller has what the route [needs](Route::needs).
    pub fn authorize(&self, caller: &Caller) -> Result<(), Problem> {
        self.needs().map_or(Ok(()), |(scope, session)| caller.may(scope, session))
    }

    /// The session in the path.
    ///
    /// # Errors
    /// `NotFound` if there is none.
    pub fn session(&self) -> Result<SessionId, Problem> {
        self.session.clone().ok_or_else(|| Code::NotFound.into())
    }

    /// The run, item or group in the path, not decoded.
    pub fn parameter(&self) -> Option<&str> {
        self.parameter.as_deref()
    }
}

/// Finds the route of a request; `None` also for a known path with another method.
///
/// # Errors
/// `InvalidSessionId` if the id cannot be decoded.
pub fn find<O: Copy>(
    rows: &[Row<O>],
    method: &Method,
    path: &str,
) -> Option<Result<Route<O>, Problem>> {
    lookup(rows, head_as_get(method), path).map(|found| found.route())
}

/// Finds the row of a request to an API that has all paths below a prefix.
///
/// # Errors
/// `NotFound`, or `MethodNotAllowed` for a known path with another method.
pub fn resolve<'a, O: Copy>(
    rows: &[Row<O>],
    method: &str,
    path: &'a str,
) -> Result<Match<'a, O>, Code> {
    lookup(rows, method, path).ok_or_else(|| {
        let is_known = rows.iter().any(|row| row.pattern.parameters(path).is_some());
        if is_known { Code::MethodNotAllowed } else { Code::NotFound }
    })
}

/// The method's name, for an API that serves `HEAD` wherever it serves `GET`.
pub fn head_as_get(method: &Method) -> &str {
    if method == Method::HEAD { "GET" } else { method.as_str() }
}

fn lookup<'a, O: Copy>(rows: &[Row<O>], method: &str, path: &'a str) -> Option<Match<'a, O>> {
    let mut rows = rows.iter().filter(|row| row.method == method);
    rows.find_map(|row| Some(Match { parameters: row.pattern.parameters(path)?, row: *row }))
}

/// The segments of a path. Empty ones do not count.
#[inline]
pub fn segments(path: &str) -> impl Iterator<Item = &str> {
    // Segments are short: a search for one character takes longer to set up than this takes.
    path.split(['/']).filter(|segment| !segment.is_empty())
}

pub fn session(segment: &str) -> Result<SessionId, Problem> {
    let id = percent_decode(segment).and_then(SessionId::new);
    id.filter(|id| !is_private(id.as_str())).ok_or_else(|| Code::InvalidSessionId.into())
}
