//! The handler that creates a session.
//!
//! A request with an `idempotency_key` gets an id that follows from its creator and the key. So a
//! repeated request finds the session of the first one, and no node stores keys.

use http::{Handled, Problem, reply};
use hyper::StatusCode;
use model::api::SessionRow;
use model::command::{Create, Principal};
use model::creation::CreateSession;
use model::error::Code;
use model::expiry::Expiry;
use sessions::audit::{Action, Actor, Entry};
use sessions::creation::new_session;
use sessions::json::{JsonFields, given, object, string};
use sessions::meters::Operation;
use sessions::session::ID_BYTES;
use sessions::{Client, Identity, audit, creation, render, session, system};

use crate::native::fork::{self, Beginning};
use crate::native::{Read, names, routes};

/// A request for a session.
struct Creation {
    create: Create,
    expiry: Option<Expiry>,
    from: Option<Beginning>,
    /// Whether the id follows from an idempotency key.
    has_key: bool,
}

pub(super) async fn session(client: &Client<'_>, input: Read) -> Handled {
    let outcome = try_create(client, &input).await;
    audit::answered(audit::outcome(&outcome), || (Actor::of(client), audit_entry(&input)));
    let meters = client.meters();
    meters.ingested(Operation::CreateSession, &outcome);
    if outcome.as_ref().is_ok_and(|reply| reply.status() == StatusCode::CREATED) {
        meters.created();
    }
    outcome
}

/// The sessions that a request names.
fn audit_entry(input: &Read) -> Entry {
    let members = input.as_ref().ok().and_then(|input| input.members().ok()).unwrap_or_default();
    let id = given(members.id).and_then(|id| string(id).ok().flatten());
    let fork_of = Beginning::read(&members).ok().flatten().map(|from| from.session.to_string());
    let action = match (given(members.owner), &fork_of) {
        (Some(_), _) => Action::SessionCreateFor,
        (None, Some(_)) => Action::SessionFork,
        (None, None) => Action::SessionCreate,
    };
    let owner = members.owner.and_then(|json| {
        let named = object(json).ok()??;
        Some(format!("{}:{}", string(named.kind?).ok()??, string(named.id?).ok()??))
    });
    Entry { fork_of, owner, ..Entry::new(action, id.as_deref()) }
}

async fn try_create(client: &Client<'_>, read: &Read) -> Handled {
    let input = read.as_ref().map_err(Problem::clone)?;
    let members = names::members(routes::Operation::CreateSession, input)?;
    let creation = Creation::read(client, members).map_err(|problem| input.explain(problem))?;
    // The session does not record the service that has created it for its owner.
    let change = given(members.owner).map(|_| {
        let session = Some(creation.create.session.to_string());
        Entry { session, ..audit_entry(read) }.begin(Actor::of(client))
    });
    let outcome = carry_out(client, &creation, &members).await;
    if let Some(mut change) = change {
        change.entry.created_at = outcome.as_ref().ok().map(|(_, row)| row.created_at.to_string());
        match audit::outcome(&outcome) {
            // A backend may open a chat in this way with each message.
            Err(Code::SessionExists) => change.cancel(),
            outcome => change.end(outcome),
        }
    }
    let (status, row) = outcome?;
    Ok(reply::json(status, render::session(&row)))
}

/// Creates the session, or finds the one that an earlier request with the key has created.
async fn carry_out(
    client: &Client<'_>,
    creation: &Creation,
    members: &JsonFields<'_>,
) -> Result<(StatusCode, Box<SessionRow>), Problem> {
    let mut outcome = creation.send(client, members).await;
    // The source of a fork may have been deleted since the first request.
    let code = outcome.as_ref().err().map(Problem::code);
    let is_taken = code == Some(Code::SessionExists);
    if is_taken || (creation.has_key && code == Some(Code::SessionNotFound)) {
        match creation::holder(client, &creation.create.session).await? {
            Some(row) if row.is_unfinished_copy() => {
                creation::replace(client, &row, &creation.create.creator).await?;
                outcome = creation.send(client, members).await;
            }
            Some(row) if creation.has_key && row.creator == creation.create.creator => {
                creation.compare(&row)?;
                return Ok((StatusCode::OK, row));
            }
            // An abandoned copy may have expired since it caused the conflict.
            None if is_taken => outcome = creation.send(client, members).await,
            Some(_) | None => {}
        }
    }
    Ok((StatusCode::CREATED, outcome?))
}

impl Creation {
    fn read(client: &Client<'_>, members: JsonFields<'_>) -> Result<Creation, Problem> {
        let from = Beginning::read(&members)?;
        let shares = from.as_ref().is_some_and(|from| from.shares);
        let id = given(members.id).filter(|_| !shares);
        let mut create = new_session(client, &JsonFields { id, ..members })?;
        let key = given(members.idempotency_key).filter(|_| id.is_none()).map(key).transpose()?;
        if id.is_none() && client.caller.lock().is_none() {
            if let Some(key) = &key {
                let bytes = id_bytes(&create.creator, key, &client.caller.identity);
                create.session = session::generated_id(bytes);
            }
            if let Some(from) = &from {
                let placement = client.shared.gateway.placement();
                create.session =
                    placement.id_beside(from.session.as_str(), create.session.as_str());
            }
        }
        let expiry = session::expiry(&members, system::now())?.flatten();
        Ok(Creation { create, expiry, from, has_key: key.is_some() })
    }

    async fn send(
        &self,
        client: &Client<'_>,
        members: &JsonFields<'_>,
    ) -> Result<Box<SessionRow>, Problem> {
        let create = self.create.clone();
        match &self.from {
            Some(from) => fork::fork(client, members, from, create, self.expiry).await,
            None => client.ask(CreateSession::empty(create, self.expiry, None)).await,
        }
    }

    /// Checks that the session of an earlier request with the key begins as this one wants. Title
    /// and metadata may have changed since.
    fn compare(&self, row: &SessionRow) -> Result<(), Problem> {
        match (&self.from, row.forked_from.as_deref()) {
            (None, None) => Ok(()),
            (Some(from), Some(origin))
                if from.session == origin.session && from.seq.is_none_or(|it| it == origin.seq) =>
            {
                Ok(())
            }
            _ => {
                let cause = "the session that was created with it has another `fork`";
                Err(Problem::because(Code::IdempotencyConflict, cause))
            }
        }
    }
}

fn key(json: &str) -> Result<String, Problem> {
    let key = string(json)?.filter(|key| !key.is_empty()).map(String::from);
    let rule = "a non-empty string";
    key.ok_or_else(|| Problem::field(Code::InvalidParameter, "idempotency_key", Some(json), rule))
}

/// What stands for the random bytes of an id. Repeated requests of later versions must get the
/// same. A service that names an owner has its own keys: with the owner's, the owner could prepare
/// the session that the service takes for its own.
fn id_bytes(creator: &Principal, key: &str, caller: &Identity) -> [u8; ID_BYTES] {
    let mut hasher = blake3::Hasher::new_derive_key("starcite id of an idempotency key");
    let is_other = caller.is_proven && caller.principal != *creator;
    let service = is_other.then_some(&*caller.principal.id);
    for part in [&*creator.tenant_id, &creator.kind, &creator.id, key].into_iter().chain(service) {
        hasher.update(&(part.len() as u64).to_le_bytes()).update(part.as_bytes());
    }
    let mut bytes = [0; ID_BYTES];
    hasher.finalize_xof().fill(&mut bytes);
    bytes
}
