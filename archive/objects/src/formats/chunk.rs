//! The content of an event object: one line for each event, ordered by seq, separated by line
//! breaks. Its checksum is stored apart from it.

use bytes::Bytes;
use memchr::memchr_iter;
use model::ids::Seq;
use model::limits::ARCHIVE_OBJECT_BYTES_MAX;
use serde::{Deserialize, Serialize};

use crate::error::{ArchiveError, ArchiveResult, Conflict, Malformed};
use crate::formats::digest::{self, hex};
use crate::formats::event::{self, Line};

/// The checksum of an object's events up to `last`. Later events may have been added.
#[derive(Debug, Clone, Copy, PartialEq, Eq, Serialize, Deserialize)]
pub(crate) struct Checksum {
    /// The seq in the object's name.
    pub(crate) start: u64,
    pub(crate) last: u64,
    #[serde(with = "hex")]
    digest: u64,
    /// How many of the events are redacted.
    #[serde(default, skip_serializing_if = "hex::is_zero")]
    redacted: u64,
}

impl Checksum {
    pub(crate) fn of(start: Seq, lines: &[Line]) -> Checksum {
        let last = lines.last().map_or(0, |line| line.seq.0);
        let redacted = lines.iter().filter(|line| line.is_redacted()).count() as u64;
        Checksum { start: start.0, last, digest: digest::of_lines(lines), redacted }
    }

    /// A redaction replaces the object before its checksum. Meanwhile the checksum says nothing.
    pub(crate) fn matches(&self, lines: &[Line]) -> bool {
        let found = self.of_covered(lines);
        found == *self || (found.last == self.last && self.redacted < found.redacted)
    }

    /// The checksum for an object whose `original` events were replaced. Damage stays evident.
    pub(crate) fn after_redaction(self, original: &[Line], lines: &[Line]) -> Checksum {
        let new = self.of_covered(lines);
        if self.matches(original) {
            new
        } else {
            Checksum { redacted: new.redacted.max(self.redacted), ..self }
        }
    }

    fn of_covered(&self, lines: &[Line]) -> Checksum {
        let covered = &lines[..lines.partition_point(|line| line.seq.0 <= self.last)];
        Checksum::of(Seq(self.start), covered)
    }
}

/// Parses an object.
///
/// # Errors
/// If a line is not an event, or lines are out of order.
pub fn parse(key: &str, body: &Bytes) -> ArchiveResult<Vec<Line>> {
    let mut lines: Vec<Line> = Vec::new();
    let mut start = 0;
    for (number, end) in memchr_iter(b'\n', body).chain([body.len()]).enumerate() {
        let text = body.slice(start..end);
        start = end + 1;
        if text.is_empty() {
            continue;
        }
        let damaged = |why: Malformed| {
            ArchiveError::BadData(format!("object {key} is damaged: line {} {why}", number + 1))
        };
        let line = Line::stored(text).map_err(damaged)?;
        if lines.last().is_some_and(|last| line.seq <= last.seq) {
            let why = format!("has seq {}, which does not follow the previous one", line.seq);
            return Err(damaged(why.into()));
        }
        lines.push(line);
    }
    Ok(lines)
}

/// Adds new events to those of an object. Existing events are not changed.
///
/// # Errors
/// The first seq at which the two differ.
pub fn merge(there: Vec<Line>, new: &[Line]) -> ArchiveResult<Vec<Line>> {
    let mut merged = Vec::with_capacity(there.len() + new.len());
    let mut there = there.into_iter().peekable();
    for line in new {
        while let Some(before) = there.next_if(|old| old.seq < line.seq) {
            merged.push(before);
        }
        match there.next_if(|old| old.seq == line.seq) {
            Some(old) if event::is_same(&old.json, &line.json) => merged.push(old),
            Some(old) => return Err(ArchiveError::Conflict(Conflict::Event(old.seq))),
            None => merged.push(line.clone()),
        }
    }
    merged.extend(there);
    Ok(merged)
}

/// Whether two ordered lists have the same events at the seqs that both have.
pub(crate) fn agree(one: &[Line], other: &[Line]) -> bool {
    other.iter().all(|line| {
        let place = one.binary_search_by_key(&line.seq, |it| it.seq).ok();
        place.is_none_or(|place| event::is_same(&one[place].json, &line.json))
    })
}

/// How many of the lines fit in one object: all, unless events are very large. Every writer splits
/// at the same event, however many events it has.
pub fn fitting(lines: &[Line]) -> usize {
    within(lines, ARCHIVE_OBJECT_BYTES_MAX).max(1)
}

/// How many of the lines have at most so many bytes together; at least one if there is any.
pub(crate) fn within(lines: &[Line], bytes_max: usize) -> usize {
    let mut bytes = 0;
    let fits = |line: &&Line| {
        bytes += line.json.len() + 1;
        bytes <= bytes_max
    };
    lines.iter().take_while(fits).count().max(1).min(lines.len())
}

/// Whether an object may have been split, so that more of its 256 events are in the next one. A
/// redaction may have shrunk it since.
pub fn may_be_cut(lines: &[Line]) -> bool {
    let bytes: usize = lines.iter().map(|line| line.json.len() + 1).sum();
    ARCHIVE_OBJECT_BYTES_MAX < bytes + model::limits::RECORD_BYTES_MAX
        || lines.iter().any(Line::is_redacted)
}

/// The content of an object with these lines.
pub fn body(lines: &[Line]) -> Vec<u8> {
    let bytes: usize = lines.iter().map(|line| line.json.len() + 1).sum();
    let mut body = Vec::with_capacity(bytes);
    for (place, line) in lines.iter().enumerate() {
        if 0 < place {
            body.push(b'\n');
        }
        body.extend_from_slice(&line.json);
    }
    body
}

/// The seq after the last line.
pub fn next(lines: &[Line]) -> Option<Seq> {
    lines.last().map(|line| line.seq.next())
}

/// The contiguous run of lines that includes `seq`. The lines are ordered.
pub fn run_around(mut lines: Vec<Line>, seq: Seq) -> Vec<Line> {
    let Ok(place) = lines.binary_search_by_key(&seq, |line| line.seq) else { return Vec::new() };
    let consecutive = |pair: &[Line]| pair[0].seq.next() == pair[1].seq;
    let after = lines[place..].windows(2).take_while(|pair| consecutive(pair)).count();
    let before = lines[..=place].windows(2).rev().take_while(|pair| consecutive(pair)).count();
    lines.truncate(place + after + 1);
    lines.split_off(place - before)
}

/// The first wanted line that is not stored with exactly the same content. A redaction may have
/// reached only one of the two yet.
pub fn first_missing<'a>(stored: &[Line], wanted: &'a [Line]) -> Option<&'a Line> {
    let is_there = |line: &&Line| {
        let place = stored.binary_search_by_key(&line.seq, |stored| stored.seq);
        place.is_ok_and(|place| {
            let stored = &stored[place];
            let has_redacted = || stored.is_redacted() || line.is_redacted();
            stored == *line || (has_redacted() && stored.redacted() == line.redacted())
        })
    };
    wanted.iter().find(|line| !is_there(line))
}
