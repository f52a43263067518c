//! The switch from the layout `v1` to `packed`, and the conversion of a session.
//!
//! After the switch, a session whose evicted events cannot be read from `v1` is not archived any
//! further. The node reports a conflict.

use model::archived::Point;
use model::ending::NumberedLife;
use model::ids::{Seq, SessionId};
use model::limits::ARCHIVE_PART_BYTES;

use super::Objects;
use crate::bucket::Bucket;
use crate::error::{ArchiveError, ArchiveResult};
use crate::formats::{Line, digest, event, keys};
use crate::identity::{self, Label};
use crate::packed::folder::{self, Folder};
use crate::packed::history::History;
use crate::packed::part::{self, Part, SessionState};
use crate::store::{Browse, Layout, Store};

impl<B: Bucket> Objects<B> {
    /// Has the archive continue in the layout `packed`. Nodes follow at their next check.
    pub async fn switch_to_packed(&self) -> ArchiveResult<()> {
        let switched = async |label: Label| {
            if label.layout != Layout::V1 {
                return Ok(None);
            }
            let layout = if self.v1.has_sessions().await? { Layout::Mixed } else { Layout::Packed };
            let owner = identity::owner_in_v1(self.bucket()).await?;
            Ok(Some(Label { layout, owner, ..label }))
        };
        identity::change(self.bucket(), switched).await
    }

    /// Converts a session of `v1`, and returns the number of its events. The old objects go only
    /// after the new ones were read back.
    pub(super) async fn convert_session(&self, session: &SessionId) -> ArchiveResult<u64> {
        let Some(document) = self.v1.session(session).await? else { return Ok(0) };
        let row = document.row(Seq(0))?;
        let incarnation = NumberedLife::of(&row, 0).with_generation(document.generation);
        let bounds = self.v1.bounds(session).await?;
        let (first, last) = bounds.unwrap_or((Seq(1), Seq(0)));
        let context = self.v1.context(session).await?;
        let record = self.v1.record(session).await?;
        let record = record.filter(|it| it.is_of(&incarnation) && it.last_seq == last);
        let record = record.filter(|it| row.updated_at <= it.updated_at).map(|it| it.record);
        let state = SessionState { document, context, record, updated_at: row.updated_at };
        // A server may have written the session anew, or an interrupted conversion.
        let there = Folder::of_incarnation(self.bucket(), &incarnation).await?;
        let is_there = there.newest().is_some_and(|newest| last <= newest.end.seq);
        if !is_there {
            self.write_parts(&incarnation, (first, last), state).await?;
        }
        // A redaction may have missed the new objects.
        self.packed.replace_redacted(&incarnation).await?;
        // The deletion may have removed the old objects before the new ones were there.
        if self.is_deleted(&incarnation).await? {
            return self.erase(&incarnation).await.map(|()| 0);
        }
        self.read_back(&incarnation, (first, last)).await?;
        if self.v1.bounds(session).await? != bounds {
            return Err(ArchiveError::BadData(format!("session {session} is still being written")));
        }
        self.v1.erase_converted(&incarnation).await?;
        Ok(last.0 + 1 - first.0)
    }

    /// Checks that the packed objects have each event that `v1` still has. An interrupted
    /// conversion may have removed some.
    async fn read_back(
        &self,
        incarnation: &NumberedLife,
        (first, last): (Seq, Seq),
    ) -> ArchiveResult<()> {
        let (bucket, session) = (self.bucket(), incarnation.session());
        let lacks =
            |seq| ArchiveError::BadData(format!("its packed objects lack event {seq} of v1"));
        let folder = Folder::of_incarnation(bucket, incarnation).await?;
        let is_linked = folder.is_linked();
        let history = History::read(bucket, folder, &[]).await?;
        let history = history.filter(|_| is_linked).ok_or_else(|| lacks(first))?;
        let (mut next, mut packed) = (first, Vec::new());
        while next <= last {
            for line in self.v1.events(session, next, keys::object_end(next)).await? {
                if packed.last().is_none_or(|end: &Line| end.seq < line.seq) {
                    packed = history.events(bucket, line.seq).await?;
                }
                let found = packed.binary_search_by_key(&line.seq, |it| it.seq);
                if !found.is_ok_and(|place| event::is_same(&packed[place].json, &line.json)) {
                    return Err(lacks(line.seq));
                }
            }
            next = keys::object_end(next).next();
        }
        Ok(())
    }

    /// Writes a range of events as packed objects.
    async fn write_parts(
        &self,
        incarnation: &NumberedLife,
        (first, last): (Seq, Seq),
        state: SessionState,
    ) -> ArchiveResult<()> {
        let mut base = Point { seq: Seq(first.0 - 1), digest: 0 };
        let mut earlier = Vec::new();
        loop {
            let mut lines = Vec::new();
            let mut end = base.seq;
            let mut bytes = 0;
            while end < last && bytes < ARCHIVE_PART_BYTES {
                let (next, session) = (end.next(), incarnation.session());
                let found = self.v1.events(session, next, keys::object_end(next)).await?;
                for line in found.into_iter().filter(|line| next <= line.seq && line.seq <= last) {
                    if line.seq == end.next() {
                        (end, bytes) = (line.seq, bytes + line.json.len());
                        lines.push(line);
                    }
                }
                if end < next {
                    let text = format!("the archive lacks event {next} of session {session}");
                    return Err(ArchiveError::BadData(text));
                }
            }
            let after = digest::after(base, &lines);
            lines.splice(..0, part::overlap(earlier, &lines));
            let state = if end == last { state.clone() } else { state.without_record() };
            // Any state that a server writes later counts as newer.
            let (incarnation, captured_at) = (incarnation.clone(), state.updated_at);
            let part = Part {
                incarnation,
                state,
                captured_at,
                base,
                lines: lines.clone(),
                tombstones: Some(0),
            };
            folder::put(self.bucket(), &part.encode()).await?;
            if end == last {
                return Ok(());
            }
            base = after;
            earlier = lines;
        }
    }
}
