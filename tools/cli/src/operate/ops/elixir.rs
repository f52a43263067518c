//! Values in the format of the reference implementation's console.

use model::error::Code;
use serde_json::Value;

use super::console::{Console, ConsoleError, Wait, items};
use super::expression::Call;
use crate::base::failure::Failure;

/// Members of a status whose values are atoms, or maps or lists of atoms.
const ATOMS: [&str; 3] = ["local_mode", "status", "node_statuses"];

/// Evaluates an expression. Returns its value as text.
///
/// # Errors
/// If the server does not answer, or refuses for a reason that the reference implementation does
/// not have.
pub(crate) fn evaluate(console: &Console, call: Call) -> Result<String, Failure> {
    let scalar = |key: &str| -> Result<String, Failure> {
        let status = console.status()?;
        Ok(inspect(&status[key], ATOMS.contains(&key)))
    };
    let wait = |wait, ms| {
        let text = if console.wait(wait, ms) { ":ok" } else { "{:error, :timeout}" };
        Ok(text.to_owned())
    };
    match call {
        Call::Status => Ok(inspect(&console.status()?, false)),
        Call::ReadyNodes => Ok(list(console.ready_nodes()?)),
        Call::LocalMode => scalar("local_mode"),
        Call::LocalReady => scalar(Wait::Ready.key()),
        Call::LocalDrained => scalar(Wait::Drained.key()),
        Call::DrainNode(node) => said(console.drain(node.as_deref())),
        Call::UndrainNode(node) => said(console.undrain(node.as_deref())),
        Call::WaitLocalReady(ms) => wait(Wait::Ready, ms),
        Call::WaitLocalDrained(ms) => wait(Wait::Drained, ms),
        Call::GroupReplicas(group) => {
            console.replicas(&group.to_string()).map(list).or_else(refused)
        }
        Call::ParseKnownNode(node) => {
            let status = console.status()?;
            let short = node.split_once('@').map_or(&*node, |(short, _)| short);
            let known = items(&status["write_nodes"]);
            let found =
                [&*node, short].into_iter().find(|name| known.contains(&Value::from(*name)));
            Ok(found.map_or("{:error, :invalid_write_node}".to_owned(), |name| {
                format!("{{:ok, {}}}", Value::from(name))
            }))
        }
        Call::ParseGroupId(group) => match console.replicas(&group) {
            Ok(_) => {
                Ok(format!("{{:ok, {}}}", group.trim_start_matches('0').parse().unwrap_or(0_u64)))
            }
            Err(error) => refused(error),
        },
    }
}

fn said(outcome: Result<String, ConsoleError>) -> Result<String, Failure> {
    outcome.map(|_| ":ok".to_owned()).or_else(refused)
}

/// A refusal that the reference implementation returns as a value.
fn refused(error: ConsoleError) -> Result<String, Failure> {
    match error {
        ConsoleError::Refused { code, .. } if code != Code::Unauthorized.name() => {
            Ok(format!("{{:error, :{code}}}"))
        }
        error => Err(error.into()),
    }
}

fn list(names: Vec<String>) -> String {
    inspect(&Value::from(names), false)
}

/// A value as text; strings as atoms where the reference implementation uses atoms.
pub(crate) fn inspect(value: &Value, as_atoms: bool) -> String {
    match value {
        Value::Null => "nil".to_owned(),
        Value::Bool(_) | Value::Number(_) => value.to_string(),
        Value::String(word) if as_atoms => format!(":{word}"),
        Value::String(_) => value.to_string(),
        Value::Array(items) => {
            let items: Vec<String> = items.iter().map(|item| inspect(item, as_atoms)).collect();
            format!("[{}]", items.join(", "))
        }
        Value::Object(members) => {
            let member = |(key, value): (&String, &Value)| {
                let value = inspect(value, as_atoms || ATOMS.contains(&key.as_str()));
                // Names of nodes are not atoms.
                if as_atoms {
                    format!("{} => {value}", Value::from(key.as_str()))
                } else {
                    format!("{key}: {value}")
                }
            };
            let members: Vec<String> = members.iter().map(member).collect();
            format!("%{{{}}}", members.join(", "))
        }
    }
}
