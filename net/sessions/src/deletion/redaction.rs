//! Redacts events of a session and of its forks, and reports where their text still is.

mod relatives;

use http::params::parsed;
use http::{Params, Problem};
use model::api::Event;
use model::call;
use model::error::Code;
use model::ids::{Seq, SessionId};
use model::life::Life;
use model::redaction::{EVENTS_REDACTED, NOTICE_MARK, Ranges, Receipt, Redact};
use model::run::RunAuthor;
use node::Gateway;

use crate::audit::{self, Action, Actor, Entry};
use crate::client::{Client, Reader};
use crate::creation::{abandon, holder};
use crate::deletion::check_rights;
use crate::deletion::keeping_forks::{self, KeepingForks};
use crate::json::JsonFields;

/// The most forks that a refusal names.
const NAMED_FORKS_MAX: usize = 20;

/// What a redaction does to the forks that show its events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Forks {
    Include,
    Spare,
    /// It is refused if there are any. Clients of 0.7.0 omit an explicit `false`, so the server
    /// cannot tell what the caller wants.
    Unspecified,
}

impl Forks {
    /// Reads the parameter `forks`.
    ///
    /// # Errors
    /// `InvalidParameter`.
    pub fn read(params: &Params) -> Result<Forks, Problem> {
        let parse = |text: &str| match text {
            "true" => Some(Forks::Include),
            "false" => Some(Forks::Spare),
            _ => None,
        };
        let forks = parsed(params, "forks", Code::InvalidParameter, "`true` or `false`", parse)?;
        Ok(forks.unwrap_or(Forks::Unspecified))
    }
}

/// A session's receipt, and what other sessions have of the same events.
#[derive(Debug)]
pub struct Report {
    pub receipt: Box<Receipt>,
    /// Sessions that still show some of the text.
    pub kept_by: Vec<SessionId>,
    /// Sessions that have redacted it too, and have not erased their copies yet.
    pub erasing: Vec<SessionId>,
}

/// Whether the server wrote an event to tell readers of a redaction. Other events cost no parsing.
pub fn is_notice(event: &Event) -> bool {
    // The type follows the seq.
    const HEAD_BYTES: usize = 64;
    let head = &event.json[..HEAD_BYTES.min(event.json.len())];
    let metadata = || JsonFields::read(&event.json)?.metadata;
    head.windows(EVENTS_REDACTED.len()).any(|part| part == EVENTS_REDACTED.as_bytes())
        && metadata().is_some_and(|metadata| metadata.ends_with(NOTICE_MARK))
}

/// The receipt of a session of any tenant, for the server's own use.
///
/// # Errors
/// The shard's refusal, here and below.
pub async fn receipt(gateway: &Gateway, life: &Life) -> Result<Box<Receipt>, Problem> {
    let reader = Reader::of_operator(gateway, life.session.clone());
    reader.ask(life.call(call::redactions(life.session.clone()))).await
}

/// Redacts the events `from` to `to` of a session, for any API.
///
/// # Errors
/// `ForksKeepText`, or `ForbiddenSession` if the caller does not reach one of the forks. Neither
/// redacts anything.
pub async fn redact(
    client: &Client<'_>,
    life: &Life,
    range: (Seq, Seq),
    forks: Forks,
) -> Result<Box<Receipt>, Problem> {
    match forks {
        // The forks come first: they then need no copy of the text.
        Forks::Include => redact_forks(client, life, range).await?,
        Forks::Spare => {}
        Forks::Unspecified => refuse_if_forks_keep(client, life, range).await?,
    }
    redact_one(client, life, range, None).await
}

/// `with` is the session that the request names, if this one is redacted as its fork.
async fn redact_one(
    client: &Client<'_>,
    life: &Life,
    (from, to): (Seq, Seq),
    with: Option<&SessionId>,
) -> Result<Box<Receipt>, Problem> {
    let identity = &client.caller.identity;
    let notice = Some(RunAuthor {
        actor: identity.actor_json.clone(),
        tenant: identity.tenant_json.clone(),
        metadata: identity.bare_metadata.clone(),
    });
    let entry = Entry {
        created_at: Some(life.created_at.to_string()),
        fork_of: with.map(SessionId::to_string),
        from: Some(from.to_string()),
        to: Some(to.to_string()),
        ..Entry::new(Action::SessionRedact, Some(life.session.as_str()))
    };
    let mut change = entry.begin(Actor::of(client));
    let command = Redact { session: life.session.clone(), from, to, notice, at: 0 };
    let receipt = client.ask(life.call(command)).await;
    if let Ok(receipt) = &receipt {
        change.entry.tenant = Some(receipt.creator.tenant_id.to_string());
    }
    change.end(audit::outcome(&receipt));
    receipt
}

/// All forks of a session that has the event `to`.
async fn find_forks(client: &Client<'_>, life: &Life, to: Seq) -> Result<KeepingForks, Problem> {
    // A context has no row, and no forks.
    let Some(row) = holder(client, &life.session).await? else {
        return Ok(KeepingForks::default());
    };
    if row.last_seq < to {
        let (value, rule) = (to.to_string(), format!("at most {}, the last seq", row.last_seq));
        return Err(Problem::field(Code::InvalidParameter, "to", Some(&value), &rule));
    }
    keeping_forks::find(&client.shared.gateway, life.clone()).await
}

/// Fails if a fork shows some of the events. Names only forks that the caller reaches.
async fn refuse_if_forks_keep(
    client: &Client<'_>,
    life: &Life,
    (from, to): (Seq, Seq),
) -> Result<(), Problem> {
    let gateway = &client.shared.gateway;
    let found = find_forks(client, life, to).await?;
    let forks = relatives::forks(gateway, life, &found.forks, &Ranges::of(from, to)).await?;
    let only = client.caller.audience().only;
    let (mut names, mut has_others) = (Vec::new(), found.has_more);
    for (fork, common) in forks {
        if relatives::holding(gateway, &fork.life, &common).await? != relatives::Holding::Text {
            continue;
        }
        if names.len() == NAMED_FORKS_MAX {
            has_others = true;
            break;
        }
        let id = &fork.life.session;
        if (only.is_empty() || only.contains(id)) && client.caller.reaches(&fork.creator) {
            names.push(format!("`{id}`"));
        } else {
            has_others = true;
        }
    }

    let cause = match (names.is_empty(), has_others) {
        (true, false) => return Ok(()),
        (true, true) => "the caller does not reach these forks".to_owned(),
        (false, false) => names.join(", "),
        (false, true) => format!("{} and others", names.join(", ")),
    };
    Err(Problem::because(Code::ForksKeepText, cause))
}

/// Redacts events in all forks that have them from a session.
async fn redact_forks(
    client: &Client<'_>,
    life: &Life,
    (from, to): (Seq, Seq),
) -> Result<(), Problem> {
    let gateway = &client.shared.gateway;
    let found = find_forks(client, life, to).await?;
    let forks = relatives::forks(gateway, life, &found.forks, &Ranges::of(from, to)).await?;
    let affected = forks.iter().map(|(fork, _)| *fork);
    check_rights(client, affected, found.has_more, "redacted")?;
    for (fork, common) in forks.iter().rev() {
        // An unfinished copy takes no redaction, and a retry would complete it with the text.
        let row = holder(client, &fork.life.session).await?;
        if let Some(row) = row.filter(|row| row.life() == fork.life && row.is_unfinished_copy())
            && abandon(client, &row).await.is_ok()
        {
            continue;
        }
        match redact_one(client, &fork.life, (from, common.last()), Some(&life.session)).await {
            // It was deleted meanwhile, or has expired. The report names an expired one.
            Err(problem) if relatives::has_ended(&problem) => {}
            redacted => drop(redacted?),
        }
    }
    Ok(())
}

/// Completes a receipt with the forks and the origins of its session.
pub async fn report(client: &Client<'_>, receipt: Box<Receipt>) -> Result<Report, Problem> {
    let mut report = Report { receipt, kept_by: Vec::new(), erasing: Vec::new() };
    let Receipt { session, created_at, ranges, .. } = &*report.receipt;
    if ranges.is_empty() {
        return Ok(report);
    }
    let life = Life { session: session.clone(), created_at: *created_at };
    let gateway = &client.shared.gateway;
    let found = keeping_forks::find(gateway, life.clone()).await?;
    let forks = relatives::forks(gateway, &life, &found.forks, ranges).await?;
    let forks = forks.into_iter().map(|(fork, common)| (fork.life.clone(), common));
    for (other, common) in relatives::origins(client, &life, ranges).await?.into_iter().chain(forks)
    {
        match relatives::holding(gateway, &other, &common).await? {
            relatives::Holding::Text => report.kept_by.push(other.session),
            relatives::Holding::Bytes => report.erasing.push(other.session),
            relatives::Holding::Nothing => {}
        }
    }
    Ok(report)
}
