//! Refusals as clients of subscriptions read them: `{"error":{"code":"FENCED","message":"..."}}`.

use bytes::Bytes;
use http::{Problem, Reply, reply};
use model::error::Code;
use serde_json::{Value, json};

use super::settings::invalid;
use super::state::Refused;
use super::store::Failure;
use crate::streams;

/// Why a request about a subscription is refused.
#[derive(Debug)]
pub(super) enum Refusal {
    /// For a reason that only subscriptions know.
    Own { status: u16, error: Value },
    /// As any other request would be.
    Problem(Problem),
    /// For lack of rights. The client gets another refusal, which reveals less.
    Masked { code: Code, shown: Box<Refusal> },
}

impl Refusal {
    pub(super) fn new(status: u16, code: &str, message: impl Into<String>) -> Refusal {
        Refusal::Own { status, error: json!({"code": code, "message": message.into()}) }
    }

    pub(super) fn not_found() -> Refusal {
        Refusal::new(404, "SUBSCRIPTION_NOT_FOUND", "There is no such subscription")
    }

    pub(super) fn masking(self, code: Code) -> Refusal {
        Refusal::Masked { code, shown: Box::new(self) }
    }

    /// The code for the audit line.
    pub(super) fn code(&self) -> Code {
        match self {
            Refusal::Own { status: 404, .. } => Code::NotFound,
            Refusal::Own { .. } => Code::InvalidParameter,
            Refusal::Problem(problem) => problem.code(),
            Refusal::Masked { code, .. } => *code,
        }
    }

    pub(super) fn reply(&self) -> Reply {
        let (mut reply, error) = match self {
            Refusal::Masked { shown, .. } => return shown.reply(),
            Refusal::Own { status, error } => {
                (reply::json(reply::status(*status), Bytes::new()), error.clone())
            }
            Refusal::Problem(problem) => {
                let code = problem.code().name().to_ascii_uppercase();
                let error = json!({"code": code, "message": problem.refusal().message});
                (streams::refusal(problem), error)
            }
        };
        *reply.body_mut() = Bytes::from(json!({"error": error}).to_string()).into();
        reply
    }
}

pub(super) fn invalid_offset(why: String) -> Refusal {
    Refusal::new(409, "INVALID_OFFSET", why)
}

impl From<Problem> for Refusal {
    fn from(problem: Problem) -> Refusal {
        match problem.code() {
            Code::SessionNotFound => Refusal::not_found(),
            // A subscription of another tenant is as good as none.
            code @ (Code::ForbiddenTenant | Code::ForbiddenSession) => {
                Refusal::not_found().masking(code)
            }
            _ => Refusal::Problem(problem),
        }
    }
}

impl From<Failure> for Refusal {
    fn from(failure: Failure) -> Refusal {
        match failure {
            Failure::Problem(problem) => problem.into(),
            Failure::Refused(refused) => refused.into(),
        }
    }
}

impl From<Refused> for Refusal {
    fn from(refused: Refused) -> Refusal {
        match refused {
            Refused::Fenced => Refusal::new(409, "FENCED", "This wake has ended"),
            Refused::Claimed { holder, generation } => {
                let message = format!("{holder} has this wake");
                let error = json!({
                    "code": "ALREADY_CLAIMED",
                    "message": message,
                    "current_holder": holder,
                    "generation": generation,
                });
                Refusal::Own { status: 409, error }
            }
            Refused::NotPull => invalid("Wakes of a webhook subscription cannot be claimed"),
            Refused::Offset { stream, why } => {
                invalid_offset(format!("{stream:?} cannot be acknowledged: {why}"))
            }
            Refused::TooMany => super::too_many_streams(),
            Refused::IsFeed => {
                invalid("A feed selects sessions by `pattern`, and takes no `streams`")
            }
            Refused::Cursor(cursor) => {
                invalid_offset(format!("`through` is \"{cursor}\", which the batch does not have"))
            }
        }
    }
}
