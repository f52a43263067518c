//! What a read of a stream needs from the stream's replica.

use std::pin::pin;

use http::Problem;
use model::call;
use model::error::Code;
use model::ids::Seq;
use model::limits::PAGE_LIMIT_MAX;
use serde::{Deserialize, Serialize};
use sessions::View;
use sessions::client::{Outcome, ReadKind, Reader};
use sessions::events_page::{PageRequest, Place};

use super::Live;
use crate::streams::live::WholeText;
use crate::streams::message::Kind;
use crate::streams::offset::{Offset, Offsets};
use crate::streams::{Found, content_type};

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub(crate) struct StreamRequest {
    pub(super) offset: Offset,
    pub(super) live: Live,
}

/// The outcome has a row if the stream exists, and either a page's events or a live reader's tail.
#[derive(Debug, Default, Serialize, Deserialize)]
pub(crate) struct Summary {
    pub(super) from: Seq,
    /// The stream's end when the page was read, which may be later than the row.
    pub(super) last_seq: Seq,
    /// See [`WholeText::end_at`].
    pub(super) text_end: Vec<u8>,
}

impl StreamRequest {
    pub(crate) async fn read(&self, reader: &Reader<'_>) -> Result<Outcome<Summary>, Problem> {
        reader.read(ReadKind::Stream, self, pin!(self.steps(reader))).await
    }

    async fn steps(&self, reader: &Reader<'_>) -> Result<Outcome<Summary>, Problem> {
        let query = call::session(reader.session().clone());
        let Found::Stream(row) = Found::of(reader.gateway, reader.ask(query).await)? else {
            return Ok(Outcome::of(Summary::default()));
        };
        let from = match self.offset {
            Offset::After(position) => position.within(&row)?.ok_or_else(|| {
                let text = Offsets::of(row.created_at).text(position.seq);
                let rule = "at most the end of the stream";
                Problem::field(Code::InvalidCursor, "offset", Some(&text), rule)
            })?,
            Offset::Now => row.last_seq,
        };
        let (life, view) = (row.life(), View::default());
        let mut found = Outcome::of(Summary { from, last_seq: row.last_seq, text_end: Vec::new() });
        if self.live == Live::Events {
            found.tail = reader.follow(&life, from, &view).await?;
            if found.tail.is_some() && Kind::of(content_type(&row)) == Kind::Text {
                found.summary.text_end = WholeText::end_at(reader, &life, from).await;
            }
        } else if from < row.last_seq {
            let request =
                PageRequest { life, place: Place::After(from), limit: PAGE_LIMIT_MAX, view };
            let page = request.read(reader).await?;
            (found.events, found.summary.last_seq) = (page.events, page.last_seq);
        } else if self.live == Live::LongPoll && !row.closed {
            found.tail = reader.follow(&life, from, &view).await?;
        }
        Ok(Outcome { row: Some(row), ..found })
    }
}
