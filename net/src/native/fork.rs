//! Forks a session: the new one shares its events, or gets a copy of them part by part.

use http::Problem;
use model::api::SessionRow;
use model::call;
use model::command::Create;
use model::creation::CreateSession;
use model::error::Code;
use model::expiry::Expiry;
use model::fork::ForkOrigin;
use model::history::{ImportedSession, OptionalFields};
use model::ids::{Seq, SessionId};
use model::intent::is_private;
use sessions::creation::{SessionBeginning, begin, plain_session};
use sessions::deletion::bridge;
use sessions::json::{JsonFields, given, integer_from, object, string};
use sessions::{Client, Scope};

/// What a request says about the beginning of a fork.
pub(super) struct Beginning {
    pub(super) session: SessionId,
    /// The last event; `None` for the newest.
    pub(super) seq: Option<Seq>,
    /// Whether the server chooses the id, even if the request has one.
    pub(super) shares: bool,
}

impl Beginning {
    /// Reads `fork`; `None` if the request makes an ordinary session.
    ///
    /// # Errors
    /// `InvalidParameter`, or `InvalidJson`.
    pub(super) fn read(members: &JsonFields<'_>) -> Result<Option<Beginning>, Problem> {
        let Some(json) = given(members.fork) else { return Ok(None) };
        let wrong = |name, json, rule| Problem::field(Code::InvalidParameter, name, json, rule);
        let rule = "an object with the `session` and the last `seq` that the fork has of it";
        let fork = object(json)?.ok_or_else(|| wrong("fork", Some(json), rule))?;
        let session = given(fork.session);
        let named = session.map(string).transpose()?.flatten().and_then(SessionId::new);
        let named = named.filter(|session| !is_private(session.as_str()));
        let named = named.ok_or_else(|| wrong("fork.session", session, "a session's id"))?;
        let seq = given(fork.seq);
        let seq = seq.map(|seq| integer_from("fork.seq", seq, 0, Code::InvalidParameter));
        let shares = match given(fork.share) {
            None | Some("false") => false,
            Some("true") => true,
            other => return Err(wrong("fork.share", other, "`true` or `false`")),
        };
        Ok(Some(Beginning { session: named, seq: seq.transpose()?.map(Seq), shares }))
    }
}

/// Makes a fork, with title and metadata of the other session unless the request has its own.
pub(super) async fn fork(
    client: &Client<'_>,
    members: &JsonFields<'_>,
    from: &Beginning,
    mut create: Create,
    expiry: Option<Expiry>,
) -> Result<Box<SessionRow>, Problem> {
    client.caller.may(Scope::Read, Some(&from.session))?;
    let origin = client.ask(call::session(from.session.clone())).await?;
    let source = origin.life();
    let seq = from.seq.unwrap_or(origin.last_seq);
    if origin.last_seq < seq {
        let rule = format!("at most {}, the session's last event", origin.last_seq);
        let seq = seq.to_string();
        return Err(Problem::field(Code::InvalidParameter, "fork.seq", Some(&seq), &rule));
    }
    bridge::before_fork(client, &origin).await?;
    if given(members.title).is_none() {
        create.title = origin.title;
    }
    if given(members.metadata).is_none() {
        create.metadata = origin.metadata;
    }
    let origin = ForkOrigin { session: origin.id, created_at: origin.created_at, seq };
    let (placement, parent) = (client.shared.gateway.placement(), origin.session.as_str());
    if placement.hash_slot(parent) == placement.hash_slot(create.session.as_str()) {
        let shared = CreateSession::empty(create.clone(), expiry, Some(origin.clone()));
        match client.ask(shared).await {
            // It would be too deep, or one of too many.
            Err(problem) if problem.code() == Code::InvalidParameter => {}
            outcome => return outcome,
        }
    }
    let Create { title, metadata, creator, .. } = create;
    let made =
        ImportedSession { title, metadata, ..plain_session(&client.shared.gateway, creator)? };
    let extras = OptionalFields { expiry, forked_from: Some(origin), ..OptionalFields::default() };
    let beginning = SessionBeginning { from: Some((source, seq)), more: Vec::new(), extras };
    begin(client, &create.session, made, beginning).await
}
