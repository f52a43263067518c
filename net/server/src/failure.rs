//! The failure of a server or a command, and its single error line.

use std::fmt;
use std::process::ExitCode;

use model::error::Fatal;

/// Operators filter the log by this name.
const TARGET: &str = "starcite::base::failure";

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct Failure {
    end: Fatal,
    /// `None` if the message was already printed or logged.
    message: Option<String>,
}

impl Failure {
    /// A failure with its exit status.
    pub fn new(end: Fatal, message: impl fmt::Display) -> Failure {
        Failure { end, message: Some(message.to_string()) }
    }

    /// A failure without an exit status of its own.
    pub fn failed(message: impl fmt::Display) -> Failure {
        Failure::new(Fatal::Failed, message)
    }

    /// A failure of the settings or arguments.
    pub fn configuration(message: impl fmt::Display) -> Failure {
        Failure::new(Fatal::Configuration, message)
    }

    /// A failure whose message was already printed or logged.
    pub fn reported(end: Fatal) -> Failure {
        Failure { end, message: None }
    }

    /// Names the option that caused the failure.
    pub fn of_option(self, option: &str) -> Failure {
        Failure { message: self.message.map(|message| format!("--{option}: {message}")), ..self }
    }

    /// Logs the failure instead of printing it, for a server with structured logs.
    pub(crate) fn log(self) -> Failure {
        if let Some(message) = &self.message {
            tracing::error!(target: TARGET, status = self.end.status(), "{message}");
        }
        Failure::reported(self.end)
    }

    /// The message, unless it was already printed or logged.
    pub fn message(&self) -> Option<&str> {
        self.message.as_deref()
    }

    pub fn exit_code(&self) -> ExitCode {
        ExitCode::from(self.end.status())
    }
}

impl fmt::Display for Failure {
    fn fmt(&self, f: &mut fmt::Formatter<'_>) -> fmt::Result {
        f.write_str(self.message.as_deref().unwrap_or_default())
    }
}

impl From<model::config::Problem> for Failure {
    fn from(problem: model::config::Problem) -> Failure {
        Failure::configuration(problem)
    }
}

impl From<node::storage::open::OpenError> for Failure {
    fn from(error: node::storage::open::OpenError) -> Failure {
        Failure::new(error.fatal, error.text)
    }
}

impl From<node::CoresError> for Failure {
    fn from(error: node::CoresError) -> Failure {
        Failure::new(error.fatal(), error)
    }
}
