//! Reads the plain form: one chat a line. The lines do not depend on each other, so an invalid one
//! is reported and skipped.

use std::io::{self, BufRead, Cursor, Read};

use model::history::{Import, OptionalFields};
use net::PlainChat;

use super::other_forms::InvalidLines;
use super::{Part, Splitter, Target};
use crate::base::failure::Failure;
use crate::data::export_format::{SessionState, empty_part, now};

/// A chat is checked whole before any of it is sent, so its line must fit into memory.
const LINE_BYTES_MAX: u64 = 64 * 1024 * 1024;
/// How far the first name of an input is searched.
const HEAD_BYTES_MAX: u64 = 4_096;
/// The first names in the lines of an export. An export that lacks its beginning is still one.
const EXPORT_NAMES: [&[u8]; 4] = [b"\"export\"", b"\"session\"", b"\"seq\"", b"\"end\""];
const NO_TENANT: &str = "`owner.tenant_id` is missing; the server requires access tokens, and a \
                         token reaches only the chats of its own tenant";

/// The format of an input.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(super) enum Form {
    Export,
    Chats,
}

/// Tells the form by the first name, and returns the whole input. An empty input counts as an
/// export, and so fails: a failed `export` or converter leaves one in a pipe.
pub(super) fn detect(mut input: impl BufRead) -> io::Result<(Form, impl BufRead)> {
    let mut head = Vec::new();
    let mut start = input.by_ref().take(HEAD_BYTES_MAX);
    for _ in 0..2 {
        start.read_until(b'"', &mut head)?;
    }
    let is_export = match head.trim_ascii_start().first() {
        None => true,
        Some(b'{') => EXPORT_NAMES.iter().any(|name| head.ends_with(name)),
        Some(_) => false,
    };
    Ok((if is_export { Form::Export } else { Form::Chats }, Cursor::new(head).chain(input)))
}

/// Reads chats to the end of the input, and counts the invalid lines.
///
/// # Errors
/// If the input cannot be read or has another form, or `give` fails.
pub(super) fn read(
    name: &str,
    mut input: impl BufRead,
    target: &Target,
    invalid: &mut u64,
    give: &mut impl FnMut(Part) -> Result<(), Failure>,
) -> Result<(), Failure> {
    let mut line = Vec::new();
    let mut invalid_lines = InvalidLines::new(name);
    for number in 1_u64.. {
        let unread = |error| Failure::failed(format!("{name}, line {number}: {error}"));
        line.clear();
        let mut bounded = input.by_ref().take(LINE_BYTES_MAX + 1);
        if bounded.read_until(b'\n', &mut line).map_err(unread)? == 0 {
            break;
        }
        let chat = if bounded.limit() == 0 && !line.ends_with(b"\n") {
            input.skip_until(b'\n').map_err(unread)?;
            Err(format!("it is longer than {LINE_BYTES_MAX} bytes, the limit"))
        } else if line.trim_ascii().is_empty() {
            continue;
        } else {
            PlainChat::read(line.trim_ascii_end(), now())
        };
        let chat = match chat {
            Ok(chat) if !chat.names_tenant && target.takes_tokens()? => Err(NO_TENANT.to_owned()),
            chat => chat,
        };
        match chat.and_then(parts) {
            Ok(parts) => {
                invalid_lines.release();
                parts.into_iter().try_for_each(&mut *give)?;
            }
            Err(what) => {
                // The JSON parser numbers every line 1.
                let what = what.replace(" line 1 column ", " column ");
                invalid_lines.add(number, &line, what)?;
                *invalid += 1;
            }
        }
    }
    invalid_lines.end()
}

fn parts(PlainChat { session, made, events, .. }: PlainChat) -> Result<Vec<Part>, String> {
    let after = empty_part(&session, events.len() as u64 + 1, made.created_at);
    let rest = Import { made: Some(Box::new(made)), is_last: true, ..after };
    let mut splitter = Splitter::new(SessionState::new(rest, OptionalFields::default(), None));
    let mut parts = Vec::new();
    for (event, at) in events {
        if splitter.is_full(event.len()) {
            parts.push(splitter.cut());
        }
        splitter.add(&event, at);
    }
    parts.extend(splitter.finish());
    // The server's refusal of a part would end the whole import.
    parts.iter().try_for_each(|part| part.restored.part.check())?;
    Ok(parts)
}
