//! A command in the log: a format number and an rkyv archive. The log record around it has a
//! checksum, which is compared before the archive is read.

use rkyv::Deserialize;
use rkyv::api::high::HighDeserializer;
use rkyv::rancor::{BoxedError, Error};
use rkyv::util::AlignedVec;

use super::packed::{self, ArchivedPackedCommand};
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
    body: Vec<u8>,
    bytes: AlignedVec,
}

impl Encoder {
    /// A command in its own format.
    pub fn plain(&mut self, command: &Command) -> &[u8] {
        command.encode(&mut self.bytes);
        &self.bytes
    }

    /// A command with its events packed, which needs peer protocol 5. `None` if it has no events,
    /// or too many or too large ones for one pack.
    pub fn packed(&mut self, command: &Command) -> Option<&[u8]> {
        let packed = packed::pack(command, &mut self.body)?;
        let mut bytes = std::mem::take(&mut self.bytes);
        bytes.clear();
        bytes.extend_from_slice(&FORMAT_PACKED.to_le_bytes());
        self.bytes = rkyv::api::high::to_bytes_in::<_, Error>(&packed, bytes)
            .expect("a command holds nothing that cannot be archived in memory");
        Some(&self.bytes)
    }
}

/// Decodes the commands of entries, packed or not, and keeps its memory from one to the next.
#[derive(Debug, Default)]
pub struct Decoder(AlignedVec);

impl Decoder {
    /// The command, and its length once it is unpacked.
    ///
    /// # Errors
    /// Those of [`decode`] and [`unpack`].
    pub fn decode<'a>(
        &'a mut self,
        bytes: &'a [u8],
    ) -> Result<(&'a ArchivedCommand, usize), String> {
        let bytes = match unpack(bytes)? {
            Some(command) => {
                command.encode(&mut self.0);
                &self.0
            }
            None => bytes,
        };
        Ok((decode(bytes)?, bytes.len()))
    }

    /// Checks that [`Decoder::decode`] takes an entry.
    ///
    /// # Errors
    /// The same.
    pub fn check(bytes: &[u8]) -> Result<(), String> {
        unpack(bytes)?.map_or_else(|| decode(bytes).map(drop), |_| Ok(()))
    }
}

/// The command of a packed entry; `None` for an entry of another format.
///
/// # Errors
/// The entry is malformed.
pub fn unpack(bytes: &[u8]) -> Result<Option<Command>, String> {
    let Some(archive) = bytes.strip_prefix(&FORMAT_PACKED.to_le_bytes()) else { return Ok(None) };
    let packed = rkyv::access::<ArchivedPackedCommand<'_>, Error>(archive).ok();
    let command = packed.and_then(packed::unpack);
    command.map(Some).ok_or_else(|| "a packed command is malformed".to_owned())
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
    let is_empty = match command {
        ArchivedCommand::MarkArchived(command) => command.marks.is_empty(),
        ArchivedCommand::MarkErased(command) => command.sessions.is_empty(),
        ArchivedCommand::MarkLives(command) => command.marks.is_empty(),
        ArchivedCommand::MarkPacked(command) => command.marks.is_empty(),
        ArchivedCommand::AddArchive(command) | ArchivedCommand::MarkEmptied(command) => {
            command.lives.is_empty()
        }
        _ => false,
    };
    if is_empty {
        return Err("a command marks no session".to_owned());
    }
    Ok(command)
}

/// Copies a value out of an archive that was validated.
pub fn owned<T>(archived: &impl Deserialize<T, HighDeserializer<Error>>) -> T {
    rkyv::deserialize(archived).expect("what is there can be copied")
}
