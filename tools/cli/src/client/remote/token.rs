//! The token of a command. It comes from the environment or a file, since other users of the
//! machine can read arguments.

use std::fs::File;
use std::io::{self, BufReader, Read};
use std::path::{Path, PathBuf};
use std::time::{Duration, Instant};
use std::{env, thread};

use model::config::{TOKEN, TOKEN_FILE};
use ureq::http::HeaderValue;

use crate::base::failure::Failure;
use crate::base::text;

/// No server accepts a longer header.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// A program that rewrites the file in place leaves it empty or missing for a moment.
const REWRITE_TIMEOUT: Duration = Duration::from_secs(2);
const REWRITE_PAUSE: Duration = Duration::from_millis(20);

/// The value of the `authorization` header for the next request.
///
/// # Errors
/// If the token's file cannot be read, or the token is not a valid header value.
pub(crate) fn authorization() -> Result<Option<HeaderValue>, Failure> {
    if let Some(path) = file() {
        let unusable = |why| {
            let (name, path) = (TOKEN_FILE.name, path.display());
            Failure::configuration(format!("cannot use {name}={path}: {why}"))
        };
        return read_file(&path).map(Some).map_err(unusable);
    }

    let Some(token) = env::var_os(TOKEN.name).filter(|token| !token.is_empty()) else {
        return Ok(None);
    };
    let invalid = || Failure::configuration(format!("{} is not a token", TOKEN.name));
    bearer(token.as_encoded_bytes()).map(Some).ok_or_else(invalid)
}

/// The header for a token or a key; `None` if it has a line break or a control character.
pub(crate) fn bearer(token: &[u8]) -> Option<HeaderValue> {
    let mut value = HeaderValue::from_bytes(&[b"Bearer ", token.trim_ascii()].concat()).ok()?;
    value.set_sensitive(true);
    Some(value)
}

/// What the user can do about a response with status 401.
pub(super) fn advice() -> String {
    match (authorization(), file()) {
        (Err(failure), _) => failure.to_string(),
        (Ok(None), _) => format!("set {} to a token, as from `starcite token`", TOKEN.name),
        (Ok(Some(_)), None) => format!("check the token in {}", TOKEN.name),
        (Ok(Some(_)), Some(path)) => {
            format!("check the token in {}={}", TOKEN_FILE.name, path.display())
        }
    }
}

fn file() -> Option<PathBuf> {
    env::var_os(TOKEN_FILE.name).filter(|path| !path.is_empty()).map(PathBuf::from)
}

fn read_file(path: &Path) -> io::Result<HeaderValue> {
    let deadline = Instant::now() + REWRITE_TIMEOUT;
    loop {
        let text = File::open(path).map(|file| BufReader::new(file.take(FILE_BYTES_MAX)));
        let error = match text.and_then(text::read) {
            Ok(text) if text.trim_ascii().is_empty() => io::Error::other("the file is empty"),
            Ok(text) => {
                let invalid = || io::Error::other("the file must have one token, on one line");
                return bearer(text.as_bytes()).ok_or_else(invalid);
            }
            Err(error) if error.kind() == io::ErrorKind::NotFound => error,
            Err(error) => return Err(error),
        };
        if Instant::now() >= deadline {
            return Err(error);
        }
        thread::sleep(REWRITE_PAUSE);
    }
}
