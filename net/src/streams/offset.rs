//! Offsets and cursors as texts. An offset is the life of the stream and the seq of the last
//! message that a client has. Texts sort as numbers do.

use http::Problem;
use model::api::SessionRow;
use model::error::Code;
use model::ids::{Micros, Seq};
use sessions::system;

const DIGITS: usize = 16;
/// The first number with more digits.
const BEYOND_DIGITS: u64 = 10_000_000_000_000_000;
/// The protocol counts periods of twenty seconds from this time, in seconds since 1970.
const EPOCH_SECONDS: u64 = 1_728_432_000;
const PERIOD_SECONDS: u64 = 20;
/// The most periods by which a repeated cursor is moved on.
const STEP_MAX: u64 = 180;

/// Where a read begins.
#[derive(Debug, Clone, Copy, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) enum Offset {
    After(Position),
    Now,
}

/// A place in a stream.
#[derive(Debug, Clone, Copy, Default, PartialEq, Eq, serde::Serialize, serde::Deserialize)]
pub(crate) struct Position {
    /// The last digits of the stream's time of creation; 0 for any stream with its path.
    pub(crate) life: u64,
    pub(crate) seq: Seq,
}

impl Position {
    /// Whether it belongs to an earlier stream with the path of the one created at this time.
    pub(crate) fn is_stale(self, created_at: Micros) -> bool {
        (1..created_at.0 % BEYOND_DIGITS).contains(&self.life)
    }

    /// Whether it sorts after the last message of a stream.
    pub(crate) fn is_beyond(self, created_at: Micros, last: Seq) -> bool {
        created_at.0 % BEYOND_DIGITS < self.life || last < self.seq
    }

    /// Its seq in a stream; `None` if it is beyond the end.
    ///
    /// # Errors
    /// `ResumeInvalidated` if it is stale.
    pub(crate) fn within(self, row: &SessionRow) -> Result<Option<Seq>, Problem> {
        // A fork has the offsets of its sources up to where it begins. It does not know their
        // lives.
        let stream_fork = row.stream.as_ref().and_then(|stream| stream.fork.as_ref());
        let inherited =
            stream_fork.map(|fork| fork.seq).or(row.forked_from.as_ref().map(|it| it.seq));
        if self.is_stale(row.created_at) && inherited.is_none_or(|last| last < self.seq) {
            return Err(Code::ResumeInvalidated.into());
        }
        Ok((!self.is_beyond(row.created_at, row.last_seq)).then_some(self.seq))
    }
}

/// Writes the offsets of one stream.
#[derive(Debug, Clone, Copy, Default)]
pub(crate) struct Offsets {
    life: u64,
}

impl Offsets {
    pub(crate) fn of(created_at: Micros) -> Offsets {
        Offsets { life: created_at.0 % BEYOND_DIGITS }
    }

    pub(crate) fn position(self, seq: Seq) -> Position {
        Position { life: self.life, seq }
    }

    pub(crate) fn text(self, last: Seq) -> String {
        const ZEROS: &str = "0000000000000000";
        let (mut life, mut seq) = (itoa::Buffer::new(), itoa::Buffer::new());
        let (life, seq) = (life.format(self.life), seq.format(last.0));
        [&ZEROS[life.len()..], life, "_", &ZEROS[seq.len().min(DIGITS)..], seq].concat()
    }
}

/// # Errors
/// `InvalidCursor`.
pub(crate) fn parse(text: &str) -> Result<Offset, Problem> {
    let part = |part: &str| {
        let is_number = part.len() == DIGITS && part.bytes().all(|byte| byte.is_ascii_digit());
        is_number.then(|| part.parse::<u64>().ok()).flatten()
    };
    let seq = text.split_once('_').and_then(|(high, low)| Some((part(high)?, part(low)?)));
    match (text, seq) {
        ("-1", _) => Ok(Offset::After(Position::default())),
        ("now", _) => Ok(Offset::Now),
        (_, Some((life, seq))) => Ok(Offset::After(Position { life, seq: Seq(seq) })),
        _ => {
            let rule = "`-1`, `now`, or an offset of this server";
            Err(Problem::field(Code::InvalidCursor, "offset", Some(text), rule))
        }
    }
}

/// The cursor that lets caches answer clients together which wait for the same. It is later than
/// the client's own.
pub(crate) fn next_cursor(given: Option<&str>) -> u64 {
    let now = system::seconds().saturating_sub(EPOCH_SECONDS) / PERIOD_SECONDS;
    match given.and_then(|given| given.parse::<u64>().ok()) {
        Some(given) if now <= given => {
            let mut random = [0; 1];
            // Without random bytes clients go on, and caches join fewer of them.
            let _ = getrandom::fill(&mut random);
            given.saturating_add(1 + u64::from(random[0]) % STEP_MAX)
        }
        _ => now,
    }
}
