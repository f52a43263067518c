//! A request's parameters: those of its body, and those of its query string that the body lacks.

use bytes::Bytes;
use hyper::Request;
use model::error::Code;
use model::limits::BODY_BYTES_MAX;
use serde_json::Value;

use crate::http::api::Connection;
use crate::http::body;
use crate::http::link::Overdue;
use crate::http::request_body::RequestBody;
use crate::json_error;
use crate::json_fields::{JsonFields, unmarked};
use crate::params::{self, Params};
use crate::problem::Problem;

/// The most bytes of JSON that the form of an event may become: each line break in a text takes two
/// bytes.
pub(crate) const EVENT_FORM_BYTES_MAX: usize = 2 * BODY_BYTES_MAX;

/// Parameters as JSON text, from which the fields are borrowed.
#[derive(Debug, Default)]
pub(crate) struct Input {
    body: Bytes,
    query: Option<Vec<u8>>,
    /// Whether a form field overrides the method with `PATCH`.
    says_patch: bool,
}

impl Input {
    /// Reads the body and the query string.
    ///
    /// # Errors
    /// Those of [`body::read`].
    pub(crate) async fn read(
        connection: &Connection,
        request: Request<RequestBody>,
    ) -> Result<Input, Problem> {
        Input::read_within(connection, Box::new(request), BODY_BYTES_MAX).await
    }

    /// The same, with a limit on the bytes of JSON that a form may become.
    pub(super) async fn read_within(
        connection: &Connection,
        request: Box<Request<RequestBody>>,
        form_bytes_max: usize,
    ) -> Result<Input, Problem> {
        let form = body::form(request.headers())?;
        body::is_plain(request.headers())?;
        let query = match request.uri().query() {
            None | Some("") => None,
            Some(query) => Some(Value::from(params::decode(query)?).to_string().into_bytes()),
        };
        let bodies = &connection.shared.bodies;
        let read = body::read(request.into_body(), &connection.link, bodies, BODY_BYTES_MAX).await;
        let meters = &connection.shared.meters;
        match read.as_ref().map_err(Problem::code) {
            Err(Code::EventStoreBackpressure) => meters.bodies_refused.increment(1),
            Err(Code::RequestTimeout) => meters.timed_out(Overdue::Handler),
            Ok(_) | Err(_) => {}
        }
        let raw = read?;
        let Some(pairs) = body::pairs(&form, &raw)? else {
            return Ok(Input { body: raw, query, says_patch: false });
        };
        let method = pairs.get("_method").and_then(Value::as_str);
        let says_patch = method.is_some_and(|method| method.eq_ignore_ascii_case("PATCH"));
        Ok(Input { body: form_as_json(pairs, form_bytes_max)?, query, says_patch })
    }

    /// The fields, each as its JSON text.
    ///
    /// # Errors
    /// `InvalidJson`.
    pub(super) fn members(&self) -> Result<JsonFields<'_>, Problem> {
        let body = JsonFields::parse(&self.body)?;
        match &self.query {
            None => Ok(body),
            Some(query) => Ok(body.over(JsonFields::parse(query)?)),
        }
    }

    /// Adds to a refusal without a position what is wrong with the body, and where: some strings
    /// are decoded only when their field is read.
    pub(crate) fn explain(&self, problem: Problem) -> Problem {
        if problem == Code::InvalidJson.into() {
            return json_error::explain(unmarked(&self.body));
        }
        problem
    }

    /// The JSON text of the body alone.
    pub(crate) fn body(&self) -> &[u8] {
        &self.body
    }

    /// The parameters of the query string alone; `None` if there is none.
    pub(crate) fn query(&self) -> Option<Params> {
        let query = self.query.as_ref()?;
        Some(serde_json::from_slice(query).expect("it was written from parameters"))
    }

    /// Whether a form asks for its `POST` to be treated as a `PATCH`.
    pub(super) fn says_patch(&self) -> bool {
        self.says_patch
    }
}

/// Converts a form to JSON text of at most `bytes_max` bytes.
///
/// # Errors
/// `PayloadTooLarge`.
pub(crate) fn form_as_json(pairs: Params, bytes_max: usize) -> Result<Bytes, Problem> {
    let text = Value::from(pairs).to_string();
    if bytes_max < text.len() {
        let cause = format!("as JSON, its form has {} bytes and may have {bytes_max}", text.len());
        return Err(Problem::because(Code::PayloadTooLarge, cause));
    }
    Ok(text.into())
}

/// The parameters of a request without a body.
///
/// # Errors
/// `InvalidParameters` or `PayloadTooLarge`.
pub(crate) fn query(request: &Request<RequestBody>) -> Result<Params, Problem> {
    params::decode(request.uri().query().unwrap_or_default())
}
