//! Opens the stream of a run's payloads.

use std::pin::pin;

use http::{Handled, Problem, Request, reply, sse};
use model::call::{self, IntoCall};
use model::error::Code;
use model::ids::{Micros, Seq, SessionId};
use model::json::quoted;
use serde::{Deserialize, Serialize};
use sessions::client::{Outcome, ReadKind, ReadParams, Reader};
use sessions::follow::Until;
use sessions::session::Start;
use sessions::session::tail::{Opened, open_after};
use sessions::view::Runs;
use sessions::{Client, View, input, life, session};

use super::span::{Search, Span};
use super::wrong;
use crate::native::event_stream::EventStream;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct RunRequest {
    view: ReadParams,
    last_id: Option<String>,
    created_at: Option<Micros>,
    since: Option<String>,
}

/// The summary is `None` if the stream would show nothing.
type RunOutcome = Outcome<Option<(Opened, Runs, Until)>>;

/// Follows the payloads of the active run, from its first one on. Where no run is active, and none
/// is asked for that has ended, the answer is empty: browsers then do not come back.
pub(crate) async fn open(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    let mut params = input::query(request)?;
    params.remove("view");
    let (view, view_params) = ReadParams::record(&params, View::read)?;
    let request = RunRequest {
        view: view_params,
        last_id: sse::last_event_id(request.headers(), &params)?,
        created_at: session::created_at(&params)?,
        // A nested value goes on as its JSON text, which is no seq either.
        since: params
            .get("since")
            .map(|it| it.as_str().map_or_else(|| it.to_string(), String::from)),
    };
    let reader = Reader::new(client, session);
    let outcome = request.open(&reader).await?;
    let Some((opened, runs, until)) = outcome.summary else { return Ok(reply::nothing()) };
    let (start, view) = (Start::After(opened.cursor), view.of_runs(runs));
    let stream = EventStream::new(client, reader.session(), start, outcome.with(opened), view);
    let Some(stream) = stream else { return Ok(reply::nothing()) };
    client.meters().tail_opened(false);
    Ok(stream.until(until).response(client, opened.created_at))
}

impl RunRequest {
    pub(crate) async fn open(&self, reader: &Reader<'_>) -> Result<RunOutcome, Problem> {
        reader.read(ReadKind::Run, self, pin!(self.steps(reader))).await
    }

    async fn steps(&self, reader: &Reader<'_>) -> Result<RunOutcome, Problem> {
        let view = self.view.replay(View::read)?;
        let created_at = life::resolve(reader.gateway, reader.session(), self.created_at).await?;
        let query = call::session(reader.session().clone()).of_life(created_at);
        let row = match reader.ask(query).await {
            Err(problem) if problem.code() == Code::SessionNotFound => {
                return Ok(Outcome::of(None));
            }
            row => row?,
        };
        let search = Search { reader, row: &row };
        let Some(Span { cursor, runs, until }) = self.span(&search).await? else {
            return Ok(Outcome::of(None));
        };
        let view = view.of_runs(runs);
        if let Until::Seq(last) = until
            && !search.shows_any(&view, cursor, last).await?
        {
            return Ok(Outcome::of(None));
        }
        let last = if let Until::Seq(last) = until { last } else { row.last_seq };
        let outcome = open_after(reader, &row.life(), &view, cursor, Some(last)).await?;
        let summary = Some((outcome.summary, runs, until));
        Ok(outcome.with(summary))
    }

    async fn span(&self, search: &Search<'_>) -> Result<Option<Span>, Problem> {
        let seq = |text: &str| text.parse().ok().map(Seq).ok_or(Code::InvalidCursor);
        match (&self.since, self.last_id.as_deref().map(seq).transpose()?) {
            (Some(since), last_id) => {
                let Ok(since) = seq(since) else {
                    return Err(wrong("since", &quoted(since), "the seq of an event, or 0"));
                };
                // A browser that comes back repeats its request, and names its last event.
                search.since(since, last_id.unwrap_or(Seq(0))).await
            }
            (None, Some(last_id)) => search.rest_of_run(last_id).await,
            (None, None) => Ok(search.active()),
        }
    }
}
