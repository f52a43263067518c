//! The recipe that puts a Pydantic AI agent behind the route of `useChat`.

use std::fs;

use services::python_requirements;

use super::{Program, Reader, source};
use crate::harness::server::{Server, free_port};

#[test]
#[ignore = "needs Node.js and Python"]
fn a_pydantic_ai_agent_is_stopped_and_waits_for_approvals() {
    let packages = python_requirements(&source("../../docs/examples/pydantic-ai/requirements.txt"));
    let server = Server::start_with(&[]);
    let agent_port = free_port();
    let ports = [("4000", server.address().port()), ("8000", agent_port)];
    let reader = Reader::new("pydantic-ai", &ports);
    for name in ["pydantic_ai.mjs", "observed_agent.py"] {
        fs::copy(source("tests/ecosystem/manual").join(name), reader.app().join(name)).unwrap();
    }

    let mut pages = reader.command("pydantic_ai.mjs");
    pages.arg(format!("http://{}", server.address())).arg(agent_port.to_string());
    pages.env("PYTHONPATH", packages).env("AGENT_SECRET", "a-secret-of-the-test");
    assert!(Program::start(&mut pages).has_succeeded());
}
