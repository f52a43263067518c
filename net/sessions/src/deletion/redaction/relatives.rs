//! Which events a session has in common with its forks and its origins, and what they hold of them.

use std::collections::BTreeMap;

use http::Problem;
use model::api::Event;
use model::error::Code;
use model::ids::{Seq, SessionId};
use model::life::Life;
use model::limits::PAGE_LIMIT_MAX;
use model::redaction::{Ranges, is_redacted, redact};
use node::Gateway;
use runtime::rt;

use super::receipt;
use crate::client::{Client, Reader};
use crate::creation::holder;
use crate::deletion::keeping_forks::{FORKS_MAX, KeepingFork, Parent};
use crate::events_page::{PageRequest, Place};
use crate::view::View;

/// What a session holds of some events.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Holding {
    /// It shows some of them.
    Text,
    /// It has redacted all of them, and its erasure is not complete.
    Bytes,
    Nothing,
}

/// Whether a refusal says that a life is over.
pub(super) fn has_ended(problem: &Problem) -> bool {
    matches!(problem.code(), Code::SessionNotFound | Code::ResumeInvalidated)
}

/// The forks that have some of these events from `origin`, each with those events.
pub(super) async fn forks<'a>(
    gateway: &Gateway,
    origin: &Life,
    forks: &'a [KeepingFork],
    events: &Ranges,
) -> Result<Vec<(&'a KeepingFork, Ranges)>, Problem> {
    let mut found = Vec::new();
    for (fork, Descent { shared_seq, is_traced }) in forks.iter().zip(descents(origin, forks)) {
        // A session may have thousands of forks, and of redacted ranges.
        rt::yield_now().await;
        let mut last = events.last().min(shared_seq);
        if !is_traced && events.overlaps(Seq(1), last) {
            last = last_common(gateway, [origin, &fork.life], last).await?;
        }
        let common = events.within(Seq(1), last);
        found.extend((!common.is_empty()).then_some((fork, common)));
    }
    Ok(found)
}

/// The way from a fork through its parents, as far as they still exist.
#[derive(Debug, Clone, Copy)]
struct Descent {
    /// The last event that all of them share.
    shared_seq: Seq,
    /// Whether the way reaches the origin.
    is_traced: bool,
}

/// The descent of each fork. Each is computed once, from that of its parent.
fn descents(origin: &Life, forks: &[KeepingFork]) -> Vec<Descent> {
    let by_id: BTreeMap<&SessionId, usize> =
        forks.iter().enumerate().map(|(place, it)| (&it.life.session, place)).collect();
    let own = |fork: &KeepingFork| Descent {
        shared_seq: fork.parent.as_ref().map_or(Seq(u64::MAX), |parent| parent.shared_seq),
        is_traced: fork.parent.as_ref().is_some_and(|parent| parent.is(origin)),
    };
    let parent = |fork: &KeepingFork| {
        let parent = fork.parent.as_ref().filter(|parent| !parent.is(origin))?;
        by_id.get(&parent.session).copied().filter(|place| parent.is(&forks[*place].life))
    };
    let mut descents: Vec<Descent> = forks.iter().map(own).collect();
    let mut parents: Vec<Option<usize>> = forks.iter().map(parent).collect();
    for first in 0..forks.len() {
        // Taking each link also ends a cycle, which reused ids of streams can form.
        let (mut child, mut links) = (first, Vec::new());
        while let Some(parent) = parents[child].take() {
            links.push((child, parent));
            child = parent;
        }
        for (child, parent) in links.into_iter().rev() {
            let shared_seq = descents[child].shared_seq.min(descents[parent].shared_seq);
            descents[child] = Descent { shared_seq, ..descents[parent] };
        }
    }
    descents
}

/// The sessions from which a fork has some of these events, as far as they still exist. The fork's
/// row names its parent, and the caller learns of earlier origins only if it reaches them.
pub(super) async fn origins(
    client: &Client<'_>,
    fork: &Life,
    events: &Ranges,
) -> Result<Vec<(Life, Ranges)>, Problem> {
    let (mut found, mut common) = (Vec::new(), events.clone());
    let row = holder(client, &fork.session).await?.filter(|row| row.life() == *fork);
    let mut next = row.and_then(|row| Parent::of(&row));
    while let Some(parent) = next.take().filter(|_| found.len() < FORKS_MAX) {
        common = common.within(Seq(1), parent.shared_seq);
        if !common.is_empty()
            && let Some(row) = holder(client, &parent.session).await?
            && parent.is(&row.life())
            && (found.is_empty() || client.caller.reaches(&row.creator))
        {
            found.push((row.life(), common.clone()));
            next = Parent::of(&row);
        }
    }
    Ok(found)
}

pub(super) async fn holding(
    gateway: &Gateway,
    life: &Life,
    events: &Ranges,
) -> Result<Holding, Problem> {
    let receipt = match receipt(gateway, life).await {
        // An expired session keeps its events until it is deleted.
        Err(problem) if has_ended(&problem) || problem.code() == Code::SessionImporting => {
            return Ok(Holding::Text);
        }
        receipt => receipt?,
    };
    // A fork that was copied after the redaction has the redacted events, but not their ranges.
    for (from, to) in events.without(&receipt.ranges).iter() {
        let (mut next, mut limit) = (from, 1);
        while next <= to {
            let page = read(gateway, life, next, limit).await.unwrap_or_default();
            let mut wanted = page.iter().take_while(|event| event.seq <= to);
            match page.last().filter(|_| wanted.all(|event| is_redacted(&event.json))) {
                Some(last) => (next, limit) = (last.seq.next(), PAGE_LIMIT_MAX),
                None => return Ok(Holding::Text),
            }
        }
    }
    let is_pending = events.iter().any(|(from, to)| receipt.pending.overlaps(from, to));
    Ok(if is_pending { Holding::Bytes } else { Holding::Nothing })
}

/// The last event up to `bound` that two sessions have in common. A fork between them was deleted,
/// so only the events show where the histories part. Of a redacted event, only the time is left.
async fn last_common(gateway: &Gateway, lives: [&Life; 2], bound: Seq) -> Result<Seq, Problem> {
    let form = async |life: &Life, seq: u64| {
        let page = read(gateway, life, Seq(seq), 1).await?;
        Ok::<_, Problem>(page.into_iter().next())
    };
    let are_same = |one: &Event, other: &Event| match [one, other].map(|it| is_redacted(&it.json)) {
        [false, false] => one.json == other.json,
        _ => redact(one.seq, &one.json) == redact(other.seq, &other.json),
    };
    let ([origin, fork], mut common, mut most, mut next) = (lives, 0, bound.0, bound.0);
    while common < most {
        let original = form(origin, next).await?;
        match form(fork, next).await {
            Ok(Some(found)) if original.is_some_and(|it| are_same(&it, &found)) => common = next,
            Ok(_) => most = next - 1,
            // An expired fork cannot be read, and may have any of the events.
            Err(problem) if has_ended(&problem) => return Ok(Seq(most)),
            Err(problem) => return Err(problem),
        }
        next = common + (most - common).div_ceil(2);
    }
    Ok(Seq(common))
}

async fn read(
    gateway: &Gateway,
    life: &Life,
    first: Seq,
    limit: u32,
) -> Result<Vec<Event>, Problem> {
    let reader = Reader::of_operator(gateway, life.session.clone());
    let (life, place, view) = (life.clone(), Place::After(Seq(first.0 - 1)), View::default());
    Ok(PageRequest { life, place, limit, view }.read(&reader).await?.events)
}
