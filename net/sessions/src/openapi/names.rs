//! The names that a route's requests may have, which are those of its OpenAPI description.
//!
//! A request with another name is refused, since the name may stand for a condition or a filter.

use std::borrow::Cow;

use http::body::unmarked;
use http::headers::IDEMPOTENCY_KEY;
use http::params::percent_decode;
use http::{Excerpt, Problem, Request};
use hyper::header::{IF_MATCH, IF_NONE_MATCH, IF_UNMODIFIED_SINCE};
use model::error::Code;
use model::json::lossy_text;
use model::json::scan::scan;
use model::limits::JSON_DEPTH_MAX;
use serde_json::Value;

use super::{Details, Named};
use crate::json::{FieldSet, Fields, JsonFields, error, is_object};

/// Credentials, which the gate reads before a route does.
const CREDENTIALS: [&str; 2] = ["access_token", "api_key"];
/// The most names of a query.
const PARAMETERS_MAX: usize = 32;

/// The names of one route.
#[derive(Debug)]
pub struct RouteNames {
    pub query: Names,
    pub body: Names,
}

/// The names of a query, or of an object's members.
#[derive(Debug, Clone, Default)]
pub struct Names {
    entries: Vec<Entry>,
    /// The same names, for the check of an append.
    fields: FieldSet,
}

#[derive(Debug, Clone)]
struct Entry {
    name: Box<str>,
    content: Content,
}

#[derive(Debug, Clone)]
enum Content {
    /// A value in which the API defines no names.
    Any,
    Object(Names),
    /// An object that a query may also spell as `NAME.KEY`.
    Keys,
    /// A value that the route does not read. Messages do not offer its name.
    Unread,
}

impl RouteNames {
    pub fn of(details: &Details, schemas: &Named) -> RouteNames {
        let mut body = details.json_body().and_then(|it| Names::of_schema(it, schemas));
        let body = body.get_or_insert_default();
        let mut query = if details.has_members_in_query { body.clone() } else { Names::default() };

        for parameter in details.parameters.iter().filter(|it| it["in"] == "query") {
            let has_keys = parameter["schema"]["type"] == "object";
            let name = parameter["name"].as_str().expect("a parameter has a name");
            query.insert(name, if has_keys { Content::Keys } else { Content::Any });
        }
        for name in details.unread_parameters.iter().chain(&CREDENTIALS) {
            query.insert(name, Content::Unread);
        }
        for name in details.unread_members {
            body.insert(name, Content::Unread);
        }
        assert!(query.entries.len() <= PARAMETERS_MAX);
        RouteNames { query, body: std::mem::take(body) }
    }
}

impl Names {
    /// The members of an object's schema, or of all its alternatives. `None` if it defines none.
    pub fn of_schema(schema: &Value, schemas: &Named) -> Option<Names> {
        if let Some((_, name)) = schema["$ref"].as_str().and_then(|it| it.rsplit_once('/')) {
            // `JsonObject` is in the document alone.
            return Names::of_schema(schemas.get(name)?, schemas);
        }

        let mut names = Names::default();
        for (name, member) in schema["properties"].as_object().into_iter().flatten() {
            let inner = Names::of_schema(member, schemas);
            names.insert(name, inner.map_or(Content::Any, Content::Object));
        }
        let alternatives = schema["anyOf"].as_array().into_iter().flatten();
        for other in alternatives.filter_map(|it| Names::of_schema(it, schemas)) {
            other.entries.into_iter().for_each(|it| names.insert(&it.name, it.content));
        }
        (!names.entries.is_empty()).then_some(names)
    }

    /// Checks a query string. Its syntax and its values are left to the route.
    ///
    /// # Errors
    /// `InvalidParameter` for an unknown name, and for one whose second value would replace the
    /// first.
    pub fn check_query(&self, query: &str) -> Result<(), Problem> {
        let mut values = [None; PARAMETERS_MAX];
        for pair in query.split(['&']).filter(|pair| !pair.is_empty()) {
            let (name, value) = pair.split_once(['=']).unwrap_or((pair, ""));
            let name = percent_decode(name).unwrap_or(Cow::Borrowed(name));
            let Some(index) = self.position(&name) else {
                self.check_nested_parameter(&name)?;
                continue;
            };
            if values[index].replace(value).is_some_and(|first| first != value)
                && !matches!(self.entries[index].content, Content::Unread)
            {
                let cause = format_args!("`{name}` has two values; it takes one");
                return Err(Problem::because(Code::InvalidParameter, cause));
            }
        }
        Ok(())
    }

    /// Checks a body, and the objects in it whose members the API defines.
    ///
    /// # Errors
    /// `InvalidJson`, or `InvalidParameter` for an unknown name.
    pub fn check_body(&self, body: &[u8]) -> Result<(), Problem> {
        let json = unmarked(body);
        if json.is_empty() {
            return Ok(());
        }
        let text = simdutf8::basic::from_utf8(json).map_err(|_| error::explain(json))?;
        self.check_object(text).unwrap_or_else(|| Err(error::explain(json)))
    }

    /// [`Names::check_body`] without a second pass over a body that is parsed already.
    ///
    /// # Errors
    /// The same.
    pub fn check_parsed(&self, fields: &JsonFields<'_>, body: &[u8]) -> Result<(), Problem> {
        // The fields keep only one of the names that they do not know, and some routes take those.
        if !self.covers(fields) {
            return self.check_body(body);
        }
        let objects = self.entries.iter().filter(|it| matches!(it.content, Content::Object(_)));
        let mut present = objects.filter_map(|it| Some((&it.name, fields.get(&it.name)?)));
        present.try_for_each(|(name, value)| self.check_member(name, value))
    }

    /// The same for the fields of any object.
    ///
    /// # Errors
    /// `InvalidParameter` for an unknown name.
    pub fn check_each(&self, fields: &Fields<'_>) -> Result<(), Problem> {
        fields.each().try_for_each(|(name, value)| self.check_member(name, value))
    }

    /// Checks an object that is parsed already, but not the objects in it.
    ///
    /// # Errors
    /// `InvalidParameter` for an unknown name.
    #[inline]
    pub fn check_fields(&self, fields: &JsonFields<'_>) -> Result<(), Problem> {
        if self.covers(fields) { Ok(()) } else { Err(self.unknown_field(fields)) }
    }

    #[inline]
    fn covers(&self, fields: &JsonFields<'_>) -> bool {
        fields.unknown.is_none() && self.fields.contains(fields.present)
    }

    fn insert(&mut self, name: &str, content: Content) {
        self.entries.retain(|entry| &*entry.name != name);
        self.entries.push(Entry { name: name.into(), content });
        self.fields.insert(name);
    }

    fn position(&self, name: &str) -> Option<usize> {
        self.entries.iter().position(|entry| &*entry.name == name)
    }

    fn content(&self, name: &str) -> Option<&Content> {
        self.position(name).map(|index| &self.entries[index].content)
    }

    /// Checks a name such as `metadata.user` or `fork[seq]`.
    fn check_nested_parameter(&self, name: &str) -> Result<(), Problem> {
        let (outer, rest) = name.split_at(name.find(['.', '[']).unwrap_or(name.len()));
        let keys = rest.strip_prefix('[').and_then(|rest| rest.strip_suffix(']'));
        match (self.content(outer), keys.and_then(|keys| keys.split("][").next())) {
            (Some(Content::Object(inner)), Some(key)) if inner.position(key).is_none() => {
                Err(inner.unknown("member", key).within(outer))
            }
            (Some(Content::Keys), _) | (Some(_), Some(_)) => Ok(()),
            (_, None) | (None, _) => Err(self.unknown("parameter", name)),
        }
    }

    /// `None` if the text is no JSON object.
    fn check_object(&self, text: &str) -> Option<Result<(), Problem>> {
        let mut outcome = Ok(());
        scan(text, JSON_DEPTH_MAX, |scanner| {
            scanner.object(|name, value| {
                if outcome.is_ok() {
                    outcome = self.check_member(&lossy_text(name)?, value);
                }
                Some(())
            })
        })?;
        Some(outcome)
    }

    fn check_member(&self, name: &str, value: &str) -> Result<(), Problem> {
        match self.content(name) {
            None => Err(self.unknown("member", name)),
            Some(Content::Object(inner)) if is_object(value) => {
                let outcome = inner.check_object(value).expect("it was scanned");
                outcome.map_err(|problem| problem.within(name))
            }
            Some(_) => Ok(()),
        }
    }

    #[cold]
    fn unknown_field(&self, fields: &JsonFields<'_>) -> Problem {
        let misplaced = fields.present.names().find(|name| self.position(name).is_none());
        let name = fields.unknown.and_then(lossy_text).or(misplaced.map(Cow::Borrowed));
        self.unknown("member", &name.expect("a name is missing from the set"))
    }

    #[cold]
    fn unknown(&self, kind: &str, name: &str) -> Problem {
        let offered = self.entries.iter().filter(|it| !matches!(it.content, Content::Unread));
        let offered: Vec<String> = offered.map(|entry| format!("`{}`", entry.name)).collect();
        let offered = if offered.is_empty() { "none".to_owned() } else { offered.join(", ") };
        let name = Excerpt(name);
        let cause = format_args!("the {kind} `{name}` is unknown; this request takes {offered}");
        Problem::because(Code::InvalidParameter, cause)
    }
}

/// Refuses the headers that would set a condition.
///
/// # Errors
/// `InvalidParameter`.
#[cold]
pub fn check_headers(request: &Request) -> Result<(), Problem> {
    const CONDITIONS: &str = "use `expected_seq`, `expected_version` or `created_at`";
    let mut refused = vec![
        (IDEMPOTENCY_KEY, "Idempotency-Key", "use the member `idempotency_key`"),
        (IF_MATCH, "If-Match", CONDITIONS),
    ];
    // Caches add these to reads, for which a whole response is always right.
    if !request.method().is_safe() {
        refused.push((IF_NONE_MATCH, "If-None-Match", CONDITIONS));
        refused.push((IF_UNMODIFIED_SINCE, "If-Unmodified-Since", CONDITIONS));
    }

    match refused.into_iter().find(|(header, ..)| request.headers().contains_key(header)) {
        Some((_, name, advice)) => {
            let cause = format_args!("the header `{name}` has no effect here; {advice}");
            Err(Problem::because(Code::InvalidParameter, cause))
        }
        None => Ok(()),
    }
}
