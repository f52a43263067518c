//! A request's parameters: those of its body, and those of its query string that the body lacks.

use bytes::Bytes;
use http::body::{Form, unmarked};
use http::headers::Summary;
use http::link::Overdue;
use http::{Connection, Params, Problem, Request, body, params};
use model::error::Code;
use model::limits::BODY_BYTES_MAX;
use serde_json::Value;

use crate::json::{JsonFields, error};

/// Parameters as JSON text, from which the fields are borrowed.
#[derive(Debug, Default)]
pub struct Input {
    body: Bytes,
    query: Option<Box<Query>>,
    /// Whether a form field overrides the method with `PATCH`.
    says_patch: bool,
}

/// A query string in both forms.
#[derive(Debug)]
struct Query {
    params: Params,
    json: Vec<u8>,
}

impl Query {
    fn decode(text: &str) -> Result<Box<Query>, Problem> {
        let params = params::decode(text)?;
        let json = serde_json::to_vec(&params).expect("parameters are plain data");
        Ok(Box::new(Query { params, json }))
    }
}

impl Input {
    /// Reads the body and the query string.
    ///
    /// # Errors
    /// Those of [`body::read`].
    pub async fn read(connection: &Connection, request: Request) -> Result<Input, Problem> {
        let summary = Summary::of(&request);
        Input::read_within(connection, Box::new(request), summary, BODY_BYTES_MAX).await
    }

    /// The same, with a limit on the bytes of JSON that a form may become.
    pub async fn read_within(
        connection: &Connection,
        request: Box<Request>,
        summary: Summary,
        form_bytes_max: usize,
    ) -> Result<Input, Problem> {
        let mut form = Form::Json;
        if summary.has_other_content {
            form = body::form(request.headers())?;
            body::is_plain(request.headers())?;
        }
        let query = match request.uri().query() {
            None | Some("") => None,
            Some(query) => Some(Query::decode(query)?),
        };
        let bodies = &connection.server.bodies;
        let read = body::read(request.into_body(), &connection.link, bodies, BODY_BYTES_MAX).await;
        let meters = &connection.server.meters;
        match read.as_ref().map_err(Problem::code) {
            Err(Code::EventStoreBackpressure) => meters.bodies_refused.increment(1),
            Err(Code::RequestTimeout) => meters.timed_out(Overdue::Handler),
            Ok(_) | Err(_) => {}
        }
        Ok(Input { query, ..Input::of_body(&form, read?, form_bytes_max)? })
    }

    /// The parameters of a request without a query string, whose body was read.
    ///
    /// # Errors
    /// `InvalidParameters` or `PayloadTooLarge`, for a form.
    #[inline]
    pub fn of_body(form: &Form, raw: Bytes, form_bytes_max: usize) -> Result<Input, Problem> {
        let Some(pairs) = body::pairs(form, &raw)? else {
            return Ok(Input { body: raw, query: None, says_patch: false });
        };
        let method = pairs.get("_method").and_then(Value::as_str);
        let says_patch = method.is_some_and(|method| method.eq_ignore_ascii_case("PATCH"));
        Ok(Input { body: body::form_as_json(pairs, form_bytes_max)?, query: None, says_patch })
    }

    /// The fields, each as its JSON text.
    ///
    /// # Errors
    /// `InvalidJson`.
    pub fn members(&self) -> Result<JsonFields<'_>, Problem> {
        let mut members = JsonFields::default();
        self.fill(&mut members)?;
        Ok(members)
    }

    /// The same in place.
    ///
    /// # Errors
    /// `InvalidJson`.
    pub fn fill<'a>(&'a self, members: &mut JsonFields<'a>) -> Result<(), Problem> {
        members.parse_over(&self.body)?;
        if let Some(query) = &self.query {
            let below = JsonFields::parse(&query.json)?;
            // In these, `null` is a value: it removes the setting.
            *members = JsonFields {
                title: members.title.or(below.title),
                ttl_seconds: members.ttl_seconds.or(below.ttl_seconds),
                expires_at: members.expires_at.or(below.expires_at),
                ..members.over(below)
            };
        }
        Ok(())
    }

    /// The same for an append. Returns the fields of a batch's events too, if one pass finds them.
    ///
    /// # Errors
    /// `InvalidJson`.
    #[inline]
    pub fn fill_append<'a>(
        &'a self,
        members: &mut JsonFields<'a>,
    ) -> Result<Vec<JsonFields<'a>>, Problem> {
        /// A second pass over a shorter body costs little, and most such bodies have one event.
        const LONG_BYTES: usize = 2 * 1024;
        if LONG_BYTES <= self.body.len()
            && self.query.is_none()
            && let Some((fields, events)) = JsonFields::parse_batch(&self.body)
        {
            *members = fields;
            return Ok(events);
        }
        self.fill(members).map(|()| Vec::new())
    }

    /// Adds to a refusal without a position what is wrong with the body, and where: some strings
    /// are decoded only when their field is read.
    pub fn explain(&self, problem: Problem) -> Problem {
        if problem == Code::InvalidJson.into() {
            return error::explain(unmarked(&self.body));
        }
        problem
    }

    /// The JSON text of the body alone.
    pub fn body(&self) -> &[u8] {
        &self.body
    }

    /// The parameters of the query string alone; `None` if there is none.
    pub fn query(&self) -> Option<&Params> {
        self.query.as_ref().map(|query| &query.params)
    }

    /// Whether a form asks for its `POST` to be treated as a `PATCH`.
    pub fn says_patch(&self) -> bool {
        self.says_patch
    }
}

/// The parameters of a request without a body.
///
/// # Errors
/// `InvalidParameters` or `PayloadTooLarge`.
pub fn query(request: &Request) -> Result<Params, Problem> {
    params::decode(request.uri().query().unwrap_or_default())
}
