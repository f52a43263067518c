//! A node that forwards appends without a producer, and never gets their responses. Its requests
//! may arrive late. It resends an append once a member reports the attempt as lost, and no such
//! attempt may ever show in the session.

use std::collections::BTreeSet;

use model::api::Reply;
use model::command::{Append, Create, Dedupe, Principal};
use model::ids::{Seq, SessionId};
use model::request::{Attempt, AttemptState, Query, Request};

use crate::base::count::Reached;
use crate::base::marks::RESENT;
use crate::base::queue::MILLI;
use crate::clients::scripts::connection::{Checked, Connection, has, unexpected};

/// How often it asks for an open attempt before it leaves the outcome unknown.
const QUERIES_MAX: usize = 40;

pub(super) async fn run(connection: Connection) -> Checked {
    let session = SessionId::new(RESENT).expect("it is not empty");
    let create = Create {
        session: session.clone(),
        title: None,
        metadata: "{}".into(),
        creator: Principal::service(),
        at: 0,
    };
    connection.request(create).await;
    // The attempts that may show, each once.
    let mut possible: BTreeSet<String> = BTreeSet::new();
    let mut cursor = Seq(0);
    while !connection.is_ending() {
        let attempt = forward(&connection, &session).await?;
        let state = await_state(&connection, &session, attempt).await?;
        connection.reach_if(state == AttemptState::Committed, Reached::AttemptCommitted);
        if state == AttemptState::Lost {
            connection.reach(Reached::AttemptResent);
        } else {
            possible.insert(text(attempt));
        }
        for event in connection.events(None, &session, cursor).await? {
            if possible.extract_if(.., |text| has(&event, text).is_ok()).count() != 1 {
                return Err(format!("an attempt that was resent has committed too: {event:?}"));
            }
            cursor = event.seq;
        }
    }
    // An open attempt may still change the session.
    connection.forget_reads();
    Ok(())
}

fn text(attempt: Attempt) -> String {
    format!("attempt {:016x}", attempt.number)
}

async fn forward(connection: &Connection, session: &SessionId) -> Checked<Attempt> {
    let reply = connection.read(Query::Term(session.clone())).await?;
    let Reply::Term(bound_to) = reply else { return unexpected("a query for the term", &reply) };
    let attempt = Attempt { bound_to, number: connection.below(u64::MAX) };
    let fragment = format!(r#""type":"t","payload":{{"text":"{}"}}"#, text(attempt));
    let append = Append {
        session: session.clone(),
        fragment: fragment.as_str().into(),
        dedupe: Dedupe::Nothing,
        expected_seq: None,
        fingerprint: u128::from(attempt.number).to_le_bytes(),
        at: 0,
    };
    let delay = connection.pick(&[0, 0, 20, 100, 400]) * MILLI;
    connection.send_without_response(
        delay,
        Request { attempt: Some(Box::new(attempt)), ..append.into() },
    );
    Ok(attempt)
}

async fn await_state(
    connection: &Connection,
    session: &SessionId,
    attempt: Attempt,
) -> Checked<AttemptState> {
    for _ in 0..QUERIES_MAX {
        match connection.read(Query::Attempt(session.clone(), Box::new(attempt))).await? {
            Reply::Attempt(AttemptState::Open) => {}
            Reply::Attempt(state) => return Ok(state),
            reply => return unexpected("a query for an attempt", &reply),
        }
    }
    Ok(AttemptState::Open)
}
