//! The example of the guide on agents. `agents.mjs` plays its team and its model.

use std::fs;

use super::{Program, Reader, python_path, source};
use crate::harness::server::{Server, free_port};
use crate::harness::tokens::{OWN_TOKENS, backend_token};

fn check(language: &str) {
    let (server, relay) = (Server::start_with(&OWN_TOKENS), free_port());
    let reader = Reader::new("agents", &[("4000", relay)]);
    fs::copy(source("tests/ecosystem/manual/agents.mjs"), reader.app().join("agents.mjs"))
        .expect("it is there");

    let mut team = reader.command("agents.mjs");
    team.arg(language).env("STARCITE_TOKEN", backend_token(&server, "backend"));
    team.env("SERVER_URL", format!("http://{}", server.address()));
    team.env("RELAY_PORT", relay.to_string());
    if language == "py" {
        team.env("PYTHONPATH", python_path());
    }
    assert!(Program::start(&mut team).has_succeeded());
}

#[test]
#[ignore = "needs Node.js"]
fn a_team_works_with_agents_in_typescript() {
    check("ts");
}

#[test]
#[ignore = "needs other programs"]
fn a_team_works_with_agents_in_python() {
    check("py");
}
