//! Server-sent events, as a command reads them.

use std::io::{self, BufRead, BufReader, Lines, Read};

/// The blocks in the body of a response.
pub(crate) struct EventStream(Lines<BufReader<Box<dyn Read>>>);

/// What stands between two empty lines of a stream.
#[derive(Debug, Default, PartialEq, Eq)]
pub(crate) struct Block {
    /// The name; empty for a session's events.
    pub(crate) name: String,
    /// The last seq that the client has, with this block.
    pub(crate) id: Option<u64>,
    pub(crate) data: Option<String>,
    pub(crate) comment: String,
}

/// Why there is no stream.
#[derive(Debug)]
pub(crate) enum Unopened {
    /// The server refused, with this status and text.
    Refused(u16, String),
    /// There was no answer.
    Lost(io::Error),
}

impl From<io::Error> for Unopened {
    fn from(error: io::Error) -> Unopened {
        Unopened::Lost(error)
    }
}

impl EventStream {
    pub(crate) fn new(body: impl Read + 'static) -> EventStream {
        EventStream(BufReader::<Box<dyn Read>>::new(Box::new(body)).lines())
    }

    /// What comes next; `None` at the end.
    ///
    /// # Errors
    /// Those of the connection.
    pub(crate) fn next(&mut self) -> io::Result<Option<Block>> {
        let mut block = Block::default();
        while let Some(line) = self.0.next().transpose()? {
            if line.is_empty() {
                return Ok(Some(block));
            }
            let (name, value) = line.split_once(':').unwrap_or((&line, ""));
            let value = value.trim_prefix(' ');
            match name {
                "" => value.clone_into(&mut block.comment),
                "event" => value.clone_into(&mut block.name),
                "id" => block.id = value.parse().ok(),
                "data" => block.data = Some(value.to_owned()),
                _ => {}
            }
        }
        Ok(None)
    }
}
