//! A command in the log: a format number and an rkyv archive. The log record around it has a
//! checksum, which is compared before the archive is read.

use rkyv::Deserialize;
use rkyv::api::high::HighDeserializer;
use rkyv::rancor::{BoxedError, Error};
use rkyv::util::AlignedVec;

use super::{ArchivedCommand, Command};

const FORMAT_NEWEST: u16 = 4;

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

/// Decodes a command in place. The bytes have passed their checksum already, so an error means that
/// another program or another version has written them.
///
/// # Errors
/// A text that names which of the two it is.
pub fn decode(bytes: &[u8]) -> Result<&ArchivedCommand, String> {
    let Some((format, archive)) = bytes.split_first_chunk::<2>() else {
        return Err(format!("a command of {} bytes is too short for its format", bytes.len()));
    };
    let format = u16::from_le_bytes(*format);
    if !(1..=FORMAT_NEWEST).contains(&format) {
        return Err(format!(
            "command format {format} is unknown; this program reads 1 to {FORMAT_NEWEST}"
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
