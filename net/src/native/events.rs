//! Handlers for events: append, and reading pages.

use std::future::poll_fn;
use std::pin::{Pin, pin};
use std::task::{Poll, ready};

use bytes::Bytes;
use http::{Handled, Problem, Request, reply};
use hyper::StatusCode;
use model::call::{self, Call, Receipts};
use model::command::view::With;
use model::ids::{Micros, SessionId};
use sessions::append::{ask, count, count_all};
use sessions::client::{Outcome, ReadKind, ReadParams, Reader};
use sessions::events_page::PageQuery;
use sessions::json::JsonFields;
use sessions::meters::Operation;
use sessions::{Client, Input, event, input, life, render};

use crate::native::Read;
use crate::native::names::DECLARED;

/// Sends the append at once, and returns the body of its [`reply::receipt`]. A future that held the
/// input and the command would copy both.
#[inline]
pub(super) fn append(
    client: &Client<'_>,
    session: SessionId,
    input: Read,
) -> impl Future<Output = Result<Bytes, Problem>> {
    let mut sent = input.and_then(|input| {
        client.shared.appends.admit(&client.caller)?;
        let (call, payloads) =
            read(client, session, &input).map_err(|problem| input.explain(problem))?;
        let charge = client.shared.appends.charge(&client.caller, payloads.count());
        Ok((ask(client, call), payloads, charge))
    });
    poll_fn(move |cx| {
        let outcome = match &mut sent {
            Ok((call, payloads, _)) => {
                ready!(Pin::new(call).poll(cx)).map(|it| receipt(client, &it, payloads))
            }
            Err(problem) => Err(problem.clone()),
        };
        client.meters().ingested(Operation::AppendEvent, &outcome);
        Poll::Ready(outcome)
    })
}

/// The sizes of the payloads in a request.
enum Payloads {
    One(usize),
    Batch(Vec<usize>),
}

impl Payloads {
    fn count(&self) -> usize {
        match self {
            Payloads::One(_) => 1,
            Payloads::Batch(bytes) => bytes.len(),
        }
    }
}

/// Reads a request to append an event, or a list of events. No field outlives this: room for it
/// would be moved about with every append.
fn read(
    client: &Client<'_>,
    session: SessionId,
    input: &Input,
) -> Result<(Call<Receipts>, Payloads), Problem> {
    let mut members = JsonFields::default();
    let events = input.fill_append(&mut members)?;
    let (names, list) = (&*DECLARED, event::batched(&members));
    if list.is_some() { &names.batch } else { &names.event }.check_fields(&members)?;
    let with = With {
        closes: event::closes(&members)?,
        run: event::run(&members)?,
        epoch: event::epoch(&members)?,
    };
    let identity = &client.caller.identity;
    let Some(list) = list else {
        let parsed = event::append(session, &members, identity, with.run)?;
        return Ok((call::append(parsed.append, with), Payloads::One(parsed.payload_bytes)));
    };
    let events = if events.is_empty() { event::listed(list)? } else { events };
    for (index, listed) in events.iter().enumerate() {
        let within = |problem: Problem| problem.within(event::name_of_listed(index));
        names.event.check_fields(listed).map_err(within)?;
    }
    let parsed = event::batch(session, &members, &events, (identity, with.run))?;
    Ok((call::append_batch(parsed.batch, with), Payloads::Batch(parsed.payload_bytes)))
}

/// Counts the appended events, and renders the response's body.
fn receipt(client: &Client<'_>, reply: &Receipts, payloads: &Payloads) -> Bytes {
    let (receipts, stops) = match reply {
        Receipts::One(appended) => (std::slice::from_ref(appended), false),
        Receipts::List { all, stops } => (&all[..], *stops),
    };
    match payloads {
        Payloads::One(bytes) => {
            count(&client.meters(), &receipts[0], *bytes);
            render::appended(&receipts[0], stops)
        }
        Payloads::Batch(bytes) => {
            count_all(client, receipts, bytes);
            render::appended_batch(receipts, stops)
        }
    }
}

pub(super) async fn page(client: &Client<'_>, session: SessionId, request: &Request) -> Handled {
    let (query, params) = ReadParams::record(&input::query(request)?, sessions::session::events)?;
    let page = read_page(&Reader::new(client, session), query, &params).await?;
    Ok(life::named(reply::json(StatusCode::OK, page.body), page.summary))
}

/// The body of a page, and the life that it belongs to. `query` was parsed from `params`.
pub(crate) async fn read_page(
    reader: &Reader<'_>,
    query: PageQuery,
    params: &ReadParams,
) -> Result<Outcome<Micros>, Problem> {
    let steps = async {
        let (page, life) = query.read(reader).await?;
        Ok(Outcome { body: render::events(&page), ..Outcome::of(life.created_at) })
    };
    reader.read(ReadKind::Events, params, pin!(steps)).await
}
