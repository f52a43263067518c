//! Opens a tail: finds its life and its cursor, reads its backlog, and follows from there.

use std::pin::pin;

use http::Problem;
use model::ids::{Micros, Seq};
use model::life::Life;
use serde::{Deserialize, Serialize};

use super::Start;
use crate::client::{Outcome, ReadKind, ReadParams, Reader};
use crate::events_page::{backlog, cursor_before_last};
use crate::life;
use crate::view::View;

#[derive(Debug, Serialize, Deserialize)]
#[serde(deny_unknown_fields)]
pub struct TailRequest {
    pub start: Start,
    pub created_at: Option<Micros>,
    pub view: ReadParams,
}

/// Where a reader begins. The outcome has the backlog's events, and a tail unless the session is
/// closed after them.
#[derive(Debug, Clone, Copy, Serialize, Deserialize)]
pub struct Opened {
    pub created_at: Micros,
    pub cursor: Seq,
    pub backlog_end: Seq,
}

impl Outcome<Opened> {
    /// Whether the session is closed at the reader's cursor.
    pub fn is_closed(&self) -> bool {
        self.tail.is_none() && self.summary.backlog_end == self.summary.cursor
    }
}

impl TailRequest {
    /// # Errors
    /// Why the tail cannot be opened.
    pub async fn open(&self, reader: &Reader<'_>) -> Result<Outcome<Opened>, Problem> {
        reader.read(ReadKind::Tail, self, pin!(self.steps(reader))).await
    }

    async fn steps(&self, reader: &Reader<'_>) -> Result<Outcome<Opened>, Problem> {
        let view = self.view.replay(View::read)?;
        let life = life::find(reader, self.created_at).await?;
        let cursor = match self.start {
            Start::After(cursor) => cursor,
            Start::Last(count) => cursor_before_last(reader, &life, count, &view).await?,
        };
        open_after(reader, &life, &view, cursor, None).await
    }
}

/// The last steps of an opening. The backlog ends at `last` at the latest.
///
/// # Errors
/// Why the tail cannot be opened.
pub async fn open_after(
    reader: &Reader<'_>,
    life: &Life,
    view: &View,
    cursor: Seq,
    last: Option<Seq>,
) -> Result<Outcome<Opened>, Problem> {
    let backlog = backlog(reader, life, view, cursor, last).await?;
    let tail = reader.follow(life, backlog.cursor, view).await?;
    let opened = Opened { created_at: life.created_at, cursor, backlog_end: backlog.cursor };
    Ok(Outcome { events: backlog.events, tail, ..Outcome::of(opened) })
}
