//! Tables of routes. Each API declares its own with [`routes!`](crate::routes); requests are routed
//! by it, and its OpenAPI description is generated from it.

mod action;

use http::Problem;
use http::params::percent_decode;
use hyper::Method;
use model::error::Code;
use model::ids::SessionId;
use model::intent::is_private;

use crate::auth::Scope;

pub use action::Action;

/// Segments of the longest path.
const SEGMENTS_MAX: usize = 6;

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
pub struct Row<O> {
    pub operation: O,
    /// `HEAD` is served wherever `GET` is.
    pub method: &'static str,
    /// A segment in braces matches any text.
    pub path: &'static str,
    pub access: Access,
    pub action: Action,
    pub summary: &'static str,
}

/// A row of a table, and the parameters in the request's path.
#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Route<O> {
    pub operation: O,
    pub action: Action,
    access: Access,
    named: Named,
    /// The run that the path names, as text.
    run: Option<Box<str>>,
}

/// The parameter in a path.
#[derive(Debug, Clone, PartialEq, Eq)]
enum Named {
    Nothing,
    Session(SessionId),
    /// A group's number, as text.
    Group(Box<str>),
}

impl<O> Route<O> {
    /// The scope that a client needs for it, and the session it is about. `None` for routes that
    /// are not for clients, and for those where a scope alone does not decide.
    pub fn needs(&self) -> Option<(Scope, Option<&SessionId>)> {
        let scope = match self.access {
            Access::Create => Scope::Create,
            Access::Read => Scope::Read,
            Access::Append => Scope::Append,
            Access::Delete => Scope::Delete,
            Access::Stop => Scope::Stop,
            Access::Open | Access::Token | Access::Operator => return None,
        };
        let session = match &self.named {
            Named::Session(session) => Some(session),
            Named::Nothing | Named::Group(_) => None,
        };
        Some((scope, session))
    }

    /// The session in the path.
    ///
    /// # Errors
    /// `NotFound` if there is none.
    pub fn session(&self) -> Result<SessionId, Problem> {
        match &self.named {
            Named::Session(session) => Ok(session.clone()),
            Named::Nothing | Named::Group(_) => Err(Code::NotFound.into()),
        }
    }

    /// The run in the path, as text.
    pub fn run(&self) -> Option<&str> {
        self.run.as_deref()
    }

    /// The group's number in the path, as text; empty if there is none.
    pub fn group(&self) -> &str {
        match &self.named {
            Named::Group(number) => number,
            Named::Nothing | Named::Session(_) => "",
        }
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
    let mut given = [""; SEGMENTS_MAX];
    let mut count = 0;
    for segment in segments(path) {
        *given.get_mut(count)? = segment;
        count += 1;
    }
    let method = if method == Method::HEAD { "GET" } else { method.as_str() };
    let mut rows = rows.iter().filter(|row| row.method == method);
    let (row, [open, run]) =
        rows.find_map(|row| Some((row, open_segments(row.path, &given[..count])?)))?;
    let named = match open {
        None => Ok(Named::Nothing),
        Some(number) if row.path.ends_with("{number}") => Ok(Named::Group(number.into())),
        Some(id) => session(id).map(Named::Session),
    };
    let Row { operation, action, access, .. } = *row;
    Some(named.map(|named| Route { operation, action, access, named, run: run.map(Box::from) }))
}

/// The texts that match the segments in braces; `None` if a path does not match a row.
#[inline]
fn open_segments<'a>(row: &str, given: &[&'a str]) -> Option<[Option<&'a str>; 2]> {
    let mut open = [None; 2];
    let mut given = given.iter();
    for expected in segments(row) {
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
