//! Appends to a stream, and closes it.

use http::{Handled, Problem, Reply, Request, RequestBody, body, reply};
use hyper::StatusCode;
use hyper::header::{CONTENT_TYPE, HeaderMap, HeaderName};
use model::error::{Code, Refusal};
use model::limits::{BODY_BYTES_MAX, PRODUCER_NUMBER_MAX};
use model::stream::{StreamAppend, StreamOutcome, StreamReply, Turn};
use sessions::meters::Operation;

use super::message::{Kind, events};
use super::offset::Offsets;
use super::{Stream, head, refusal, tell_end};

impl Stream<'_> {
    pub(super) async fn append(&self, request: Box<Request>) -> Handled {
        let outcome = self.try_append(request).await;
        self.client.meters().ingested(Operation::AppendEvent, &outcome);
        outcome
    }

    async fn try_append(&self, mut request: Box<Request>) -> Handled {
        let headers = std::mem::take(request.headers_mut());
        let body = self.body(&headers, request.into_body()).await?;
        let (appends, caller) = (&self.client.shared.appends, &self.client.caller);
        appends.admit(caller)?;
        let producer = turn(&headers)?;
        let closes = head::closes(&headers);
        let content_type = head::text(&headers, &CONTENT_TYPE)?;
        let (messages, content_type) = if body.is_empty() {
            if !closes {
                let cause = "it needs a body, or `Stream-Closed: true`";
                return Err(Problem::because(Code::InvalidParameter, cause));
            }
            (Vec::new(), None)
        } else {
            let rule = "that of the stream";
            let missing = || Problem::field(Code::InvalidParameter, "Content-Type", None, rule);
            let content_type = content_type.ok_or_else(missing)?;
            let messages = events(Kind::of(content_type), &body)?;
            if messages.is_empty() {
                let cause = "a list without messages appends nothing";
                return Err(Problem::because(Code::InvalidParameter, cause));
            }
            (messages, Some(content_type.into()))
        };
        let (count, payload_bytes) = (messages.len(), body.len());
        let _charge = appends.charge(caller, count);
        let append = StreamAppend {
            content_type,
            messages,
            producer: producer.clone(),
            stream_seq: head::text(&headers, &head::STREAM_SEQ)?.map(Into::into),
            ..self.touch()
        };
        let reply = match self.send(append, closes).await {
            Ok(reply) => reply,
            Err(problem) => return Err(Box::pin(self.missing(problem)).await),
        };
        if reply.outcome == StreamOutcome::Taken {
            let meters = self.client.meters();
            (0..count).for_each(|_| meters.appended(payload_bytes / count));
        }
        let offsets = match reply.created_at {
            Some(created_at) => Offsets::of(created_at),
            None => Box::pin(self.present_offsets()).await,
        };
        Ok(answer(&reply, offsets, producer.as_ref(), count == 0))
    }

    /// For a reply that names no life, because its leader was lost. The append is stored, so a
    /// failure here yields offsets without a life, which still work.
    async fn present_offsets(&self) -> Offsets {
        self.row().await.map(|row| Offsets::of(row.created_at)).unwrap_or_default()
    }

    /// The whole body of a request.
    pub(super) async fn body(
        &self,
        headers: &HeaderMap,
        body: RequestBody,
    ) -> Result<bytes::Bytes, Problem> {
        body::is_plain(headers)?;
        let connection = self.client.connection;
        let bodies = &connection.server.bodies;
        body::read(body, &connection.link, bodies, BODY_BYTES_MAX).await
    }
}

/// The producer's turn: all of its three headers, or none.
fn turn(headers: &HeaderMap) -> Result<Option<Turn>, Problem> {
    let names = [&head::PRODUCER_ID, &head::PRODUCER_EPOCH, &head::PRODUCER_SEQ];
    let mut texts = [None; 3];
    for (text, name) in texts.iter_mut().zip(names) {
        *text = head::text(headers, name)?;
    }
    let number = |name: &str, text: &str| {
        let number = head::digits(text).filter(|number| *number <= PRODUCER_NUMBER_MAX);
        let rule = || format!("an integer from 0 to {PRODUCER_NUMBER_MAX}");
        number.ok_or_else(|| Problem::field(Code::InvalidParameter, name, Some(text), &rule()))
    };
    match texts {
        [None, None, None] => Ok(None),
        [Some(id), Some(epoch), Some(seq)] if !id.is_empty() => Ok(Some(Turn {
            id: id.into(),
            epoch: number("Producer-Epoch", epoch)?,
            number: number("Producer-Seq", seq)?,
        })),
        _ => {
            let cause = "`Producer-Id`, `Producer-Epoch` and `Producer-Seq` go together";
            Err(Problem::because(Code::InvalidParameter, cause))
        }
    }
}

fn answer(append: &StreamReply, offsets: Offsets, turn: Option<&Turn>, only_closes: bool) -> Reply {
    let refused = |code: Code| refusal(&code.into());
    let mut reply = match append.outcome {
        StreamOutcome::Taken if turn.is_some() && !only_closes => reply::empty(StatusCode::OK),
        StreamOutcome::Taken | StreamOutcome::Repeated => reply::nothing(),
        StreamOutcome::Closed => refused(Code::SessionClosed),
        StreamOutcome::OtherType => refused(Code::ContentTypeConflict),
        StreamOutcome::Fenced => {
            let mut reply = refused(Code::ProducerFenced);
            *reply.status_mut() = StatusCode::FORBIDDEN;
            reply
        }
        StreamOutcome::NotFirst => {
            let rule = "0 in a new epoch";
            let turn = turn.map(|turn| turn.number.to_string());
            refusal(&Problem::field(Code::InvalidParameter, "Producer-Seq", turn.as_deref(), rule))
        }
        StreamOutcome::Gap => {
            let expected = append.number.map_or(0, |number| number + 1);
            let (id, number) = turn.map_or(("", 0), |turn| (&*turn.id, turn.number));
            refusal(&Refusal::producer_seq(id, expected, number).into())
        }
        StreamOutcome::OutOfOrder => refused(Code::StreamSeqConflict),
    };
    tell_end(&mut reply, offsets, append.last_seq, append.closed);
    let Some(turn) = turn else { return reply };
    let headers = reply.headers_mut();
    let mut tell = |name: HeaderName, number: u64| headers.insert(name, number.into());
    match (append.outcome, append.number) {
        (StreamOutcome::Taken | StreamOutcome::Repeated, Some(number)) => {
            tell(head::PRODUCER_EPOCH, append.epoch);
            tell(head::PRODUCER_SEQ, number);
        }
        (StreamOutcome::Fenced, _) => {
            tell(head::PRODUCER_EPOCH, append.epoch);
        }
        (StreamOutcome::Gap, number) => {
            tell(head::EXPECTED_SEQ, number.map_or(0, |number| number + 1));
            tell(head::RECEIVED_SEQ, turn.number);
        }
        // Clients take any 409 for a gap, and wait for requests that never come, unless nothing is
        // missing.
        (StreamOutcome::Closed | StreamOutcome::OtherType | StreamOutcome::OutOfOrder, _) => {
            tell(head::EXPECTED_SEQ, turn.number);
            tell(head::RECEIVED_SEQ, turn.number);
        }
        (StreamOutcome::NotFirst | StreamOutcome::Taken | StreamOutcome::Repeated, _) => {}
    }
    reply
}
