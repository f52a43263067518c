//! A command in the log: a format number and an rkyv archive. The log record around it has a
//! checksum, which is compared before the archive is read.
//!
//! Format 2 added batches, imports, watermarks and contexts. Format 3 added deletions, forks,
//! expiry, splits and runs, and format 4 `CreateSession`, restores and redactions. A further format
//! needs a new peer protocol.

use rkyv::Deserialize;
use rkyv::api::high::HighDeserializer;
use rkyv::rancor::{BoxedError, Error, Failure};
use rkyv::ser::allocator::SubAllocator;
use rkyv::util::AlignedVec;

use super::packed::{self, ArchivedPackedCommand, Texts};
use super::view::AppendView;
use super::{ArchivedCommand, Command};

const FORMAT_NEWEST: u16 = 4;
/// The format whose archive is a [packed](super::packed) command.
const FORMAT_PACKED: u16 = 5;

impl Command {
    /// Encodes the format number and the archive into `bytes`, which is cleared first: a caller
    /// reuses one buffer for all its commands.
    pub fn encode(&self, bytes: &mut AlignedVec) {
        bytes.clear();
        bytes.extend_from_slice(&self.format().to_le_bytes());
        let vec = std::mem::take(bytes);
        *bytes = rkyv::api::high::to_bytes_in::<_, Error>(self, vec)
            .expect("a command holds nothing that cannot be archived in memory");
    }

    /// The same in a new buffer.
    pub fn to_bytes(&self) -> Vec<u8> {
        let mut bytes = AlignedVec::new();
        self.encode(&mut bytes);
        bytes.into_vec()
    }
}

/// Encodes commands, and keeps its memory from one to the next.
#[derive(Debug, Default)]
pub struct Encoder {
    packed: Vec<u8>,
    plain: AlignedVec,
}

impl Encoder {
    /// A command in its own format.
    pub fn plain(&mut self, command: &Command) -> &[u8] {
        command.encode(&mut self.plain);
        &self.plain
    }

    /// A command with its events packed. `None` if it has no events, or too many or too large ones
    /// for one pack.
    pub fn packed(&mut self, command: &Command) -> Option<&[u8]> {
        self.packed.clear();
        self.packed.extend_from_slice(&FORMAT_PACKED.to_le_bytes());
        let root = packed::pack(command, &mut self.packed)?;
        rkyv::api::low::to_bytes_in_with_alloc::<_, _, Failure>(
            &root,
            &mut self.packed,
            SubAllocator::empty(),
        )
        .expect("a command holds nothing that cannot be archived in memory");
        Some(&self.packed)
    }
}

/// The command of an entry, borrowed from the entry's bytes.
#[allow(missing_debug_implementations, reason = "rkyv derives types without it")]
pub enum Decoded<'a> {
    Append(AppendView<'a>),
    /// A command that [`AppendView`] does not cover.
    Other(&'a ArchivedCommand),
}

impl Decoded<'_> {
    /// See [`ArchivedCommand::session`].
    pub fn session(&self) -> &str {
        match self {
            Decoded::Append(append) => append.session,
            Decoded::Other(command) => command.session(),
        }
    }

    /// See [`Command::format`].
    pub fn format(&self) -> u16 {
        match self {
            Decoded::Append(append) => append.format(),
            Decoded::Other(command) => command.format(),
        }
    }

    /// Whether the group numbers the lives of ids from this command on; see [`crate::ending`].
    pub fn numbers_lives(&self) -> bool {
        3 <= self.format()
            && !matches!(self, Decoded::Other(ArchivedCommand::CreateSession(new)) if new.is_plain())
    }
}

/// Decodes the commands of entries, packed or not, and keeps its memory from one to the next.
#[derive(Debug, Default)]
pub struct Decoder(Texts);

impl Decoder {
    /// The command of an entry that this process has encoded or [checked](Decoder::check).
    ///
    /// # Errors
    /// The entry is malformed.
    pub fn decode<'a>(&'a mut self, bytes: &'a [u8]) -> Result<Decoded<'a>, String> {
        if let Some(archive) = bytes.strip_prefix(&FORMAT_PACKED.to_le_bytes()) {
            return self.view(archive).map(Decoded::Append).ok_or_else(malformed);
        }
        let command = decode(bytes)?;
        Ok(AppendView::of(command).map_or(Decoded::Other(command), Decoded::Append))
    }

    /// Validates an entry from a disk or a peer.
    ///
    /// # Errors
    /// Those of [`decode`] and [`unpack`].
    pub fn check(bytes: &[u8]) -> Result<(), String> {
        let Some(archive) = bytes.strip_prefix(&FORMAT_PACKED.to_le_bytes()) else {
            return decode(bytes).map(drop);
        };
        Decoder::default()
            .view(archive)
            .filter(AppendView::is_valid)
            .map(drop)
            .ok_or_else(malformed)
    }

    #[inline]
    fn view<'a>(&'a mut self, archive: &'a [u8]) -> Option<AppendView<'a>> {
        let packed = rkyv::api::low::access::<ArchivedPackedCommand, Failure>(archive).ok()?;
        packed::view(packed, &mut self.0)
    }
}

fn malformed() -> String {
    "a packed command is malformed".to_owned()
}

/// A validated copy of a packed command; `None` for another format.
///
/// # Errors
/// The command is malformed.
pub fn unpack(bytes: &[u8]) -> Result<Option<Command>, String> {
    let Some(archive) = bytes.strip_prefix(&FORMAT_PACKED.to_le_bytes()) else { return Ok(None) };
    let mut decoder = Decoder::default();
    let view = decoder.view(archive).filter(AppendView::is_valid);
    view.and_then(|view| view.to_command()).map(Some).ok_or_else(malformed)
}

/// A validated copy of a command of any format.
///
/// # Errors
/// Those of [`decode`] and [`unpack`].
pub fn decode_owned(bytes: &[u8]) -> Result<Command, String> {
    unpack(bytes)?.map_or_else(|| decode(bytes).map(owned), Ok)
}

/// Decodes a command that is not packed, in place. The bytes have passed their checksum already, so
/// an error means that another program or another version has written them.
///
/// # Errors
/// A text that names which of the two it is.
pub fn decode(bytes: &[u8]) -> Result<&ArchivedCommand, String> {
    let Some((format, archive)) = bytes.split_first_chunk::<2>() else {
        return Err(format!("a command of {} bytes is too short for its format", bytes.len()));
    };
    let format = u16::from_le_bytes(*format);
    if format == FORMAT_PACKED {
        return Err("a packed command is not expected here".to_owned());
    }
    if !(1..=FORMAT_NEWEST).contains(&format) {
        return Err(format!(
            "command format {format} is unknown; this program reads 1 to {FORMAT_PACKED}"
        ));
    }
    // Only this type of error names its cause in every build. Its further lines are a trace.
    let command = rkyv::access::<ArchivedCommand, BoxedError>(archive)
        .map_err(|error| error.to_string().lines().take(1).collect::<String>())?;
    if command.format() != format {
        return Err(format!("a command of another format says that it is of format {format}"));
    }
    if command.mark_count() == Some(0) {
        return Err("a command marks no session".to_owned());
    }
    Ok(command)
}

/// Copies a value out of an archive that was validated.
pub fn owned<T>(archived: &impl Deserialize<T, HighDeserializer<Error>>) -> T {
    rkyv::deserialize(archived).expect("what is there can be copied")
}
