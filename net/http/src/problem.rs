//! Errors of requests.

use std::borrow::Cow;
use std::fmt;

use model::error::{Code, Refusal};
use serde_json::Value;

/// Why a request is refused.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Problem {
    /// The refusal of a handler or a shard.
    Refused(Box<Refusal>),
    /// The token is missing or not accepted.
    Unauthorized(Challenge),
}

/// What is wrong with a request's token.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum Challenge {
    Missing,
    /// There are two, or the header is malformed.
    Malformed,
    /// It is not accepted, for this reason.
    Invalid(Cow<'static, str>),
}

impl Challenge {
    /// The value of the `www-authenticate` header.
    pub fn header(&self) -> &'static str {
        match self {
            Challenge::Missing => "Bearer realm=\"starcite\"",
            Challenge::Malformed => {
                "Bearer realm=\"starcite\", error=\"invalid_request\", \
                 error_description=\"Malformed bearer token\""
            }
            Challenge::Invalid(_) => "Bearer realm=\"starcite\", error=\"invalid_token\"",
        }
    }

    /// The error that the client reads.
    pub fn refusal(&self) -> Refusal {
        let message = match self {
            Challenge::Missing => Code::Unauthorized.message().into(),
            Challenge::Malformed => "The request must bring one bearer token, in one place".into(),
            Challenge::Invalid(flaw) => flaw.clone(),
        };
        Refusal { message, ..Code::Unauthorized.into() }
    }
}

impl From<Challenge> for Problem {
    fn from(challenge: Challenge) -> Problem {
        Problem::Unauthorized(challenge)
    }
}

impl Problem {
    /// An error with its cause, and the cause's position if there is one.
    pub fn because(code: Code, cause: impl fmt::Display) -> Problem {
        Refusal::because(code, cause).into()
    }

    /// The error for an invalid field: its name, its value as JSON text if there is one, and what
    /// it must be.
    pub fn field(code: Code, name: &str, value: Option<&str>, must_be: &str) -> Problem {
        match value {
            None => {
                Problem::because(code, format_args!("`{name}` is missing; it must be {must_be}"))
            }
            Some(value) => {
                let value = Excerpt(value);
                Problem::because(code, format_args!("`{name}` is {value}; it must be {must_be}"))
            }
        }
    }

    /// Adds the place within the request to the error; a text without a cause stays as it is.
    pub fn within(self, place: impl fmt::Display) -> Problem {
        let Problem::Refused(refusal) = &self else { return self };
        let cause = refusal.message.strip_prefix(refusal.code.message());
        match cause.and_then(|cause| cause.strip_prefix(": ")) {
            Some(cause) => Problem::because(refusal.code, format_args!("in `{place}`, {cause}")),
            None => self,
        }
    }

    pub fn code(&self) -> Code {
        match self {
            Problem::Refused(refusal) => refusal.code,
            Problem::Unauthorized(_) => Code::Unauthorized,
        }
    }

    /// What a client reads.
    pub fn refusal(&self) -> Refusal {
        match self {
            Problem::Refused(refusal) => (**refusal).clone(),
            Problem::Unauthorized(challenge) => challenge.refusal(),
        }
    }

    /// Whether a part of the request may be unread, so that the connection must be closed.
    pub(crate) fn ends_connection(&self) -> bool {
        matches!(self.code(), Code::MalformedRequest | Code::RequestTimeout | Code::PayloadTooLarge)
    }
}

/// A refusal as the JSON object that clients read.
pub fn json(refusal: &Refusal) -> Vec<u8> {
    let (error, message) = (refusal.code.name(), Value::from(&*refusal.message));
    let version = refusal.current_version.map(|version| format!(",\"current_version\":{version}"));
    let version = version.unwrap_or_default();
    format!("{{\"error\":\"{error}\",\"message\":{message}{version}}}").into_bytes()
}

/// A client's text, shortened to what fits into an error message.
#[derive(Debug)]
pub struct Excerpt<'a>(pub &'a str);

impl fmt::Display for Excerpt<'_> {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        const CHARS_MAX: usize = 40;
        match self.0.char_indices().nth(CHARS_MAX) {
            Some((end, _)) => write!(f, "{}...", &self.0[..end]),
            None => f.write_str(self.0),
        }
    }
}

impl From<Code> for Problem {
    fn from(code: Code) -> Problem {
        Problem::Refused(Box::new(code.into()))
    }
}

impl From<Refusal> for Problem {
    fn from(refusal: Refusal) -> Problem {
        Problem::Refused(Box::new(refusal))
    }
}

impl From<Box<Refusal>> for Problem {
    fn from(refusal: Box<Refusal>) -> Problem {
        Problem::Refused(refusal)
    }
}
