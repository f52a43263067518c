//! Files with secrets: tokens, and profiles in the format of `~/.aws/credentials`. Other programs
//! replace them, so they are read again for each renewal. No error repeats their content.

use std::collections::BTreeMap;
use std::fs::File;
use std::io::Read;
use std::path::Path;

use model::config::{AWS_PROFILE, AWS_SHARED_CREDENTIALS_FILE, CredentialsFile, Variable};
use objects::store::Malformed;

use super::Keys;
use crate::error::SetupError;

/// A token has some kilobytes, and so has a profile.
const FILE_BYTES_MAX: u64 = 1024 * 1024;
/// Settings with which a profile tells Amazon's tools to obtain its keys elsewhere.
const INDIRECT: [&str; 4] = ["role_arn", "credential_process", "sso_session", "sso_start_url"];

/// Reads the token in the file that a variable names.
///
/// # Errors
/// If the file cannot be read, or does not have exactly one line.
pub(super) fn token(variable: &Variable, path: &Path) -> Result<String, SetupError> {
    let text = read(variable, path)?;
    let token = text.trim();
    if token.is_empty() || token.contains(char::is_control) {
        let (name, path) = (variable.name, path.display());
        return Err(SetupError(format!("{name}: {path} must have one line, the token")));
    }
    Ok(token.to_owned())
}

/// Reads the keys of a profile.
///
/// # Errors
/// If the file cannot be read, or has no keys for the profile.
pub(super) fn profile(file: &CredentialsFile) -> Result<Keys, SetupError> {
    let text = read(&AWS_SHARED_CREDENTIALS_FILE, &file.path)?;
    let (variable, name, path) = (AWS_PROFILE.name, &file.profile, file.path.display());
    let settings = section(&text, name)
        .ok_or_else(|| SetupError(format!("{variable}: {path} has no profile [{name}]")))?;
    let problem =
        |what: Malformed| SetupError(format!("{variable}: the profile [{name}] of {path} {what}"));
    // Keys next to such a setting belong to another identity than the profile's.
    if let Some(setting) = INDIRECT.iter().find(|setting| settings.contains_key(**setting)) {
        return Err(problem(
            format!("has {setting}; only profiles with keys are supported").into(),
        ));
    }
    let names = ["aws_access_key_id", "aws_secret_access_key", "aws_session_token"];
    Keys::from_fields(names, |name| settings.get(name).copied()).map_err(problem)
}

/// The settings of a section, with their names in lower case; `None` if there is no such section.
fn section<'a>(text: &'a str, name: &str) -> Option<BTreeMap<String, &'a str>> {
    let mut settings: Option<BTreeMap<String, &str>> = None;
    let mut is_inside = false;
    for line in text.trim_start_matches('\u{feff}').lines().map(without_comment) {
        if let Some(heading) = line.strip_prefix('[') {
            is_inside = heading.split_once(']').is_some_and(|(heading, _)| heading.trim() == name);
            if is_inside {
                settings.get_or_insert_default();
            }
        } else if let Some((key, value)) = line.split_once('=').filter(|_| is_inside) {
            settings.get_or_insert_default().insert(key.trim().to_ascii_lowercase(), value);
        }
    }
    settings
}

/// A comment begins with `#` or `;`, at the start of a line or after white space.
fn without_comment(line: &str) -> &str {
    let is_comment = |at: &usize| *at == 0 || line[..*at].ends_with([' ', '\t']);
    let end = line.match_indices(['#', ';']).map(|(at, _)| at).find(is_comment);
    line[..end.unwrap_or(line.len())].trim()
}

fn read(variable: &Variable, path: &Path) -> Result<String, SetupError> {
    let (name, shown) = (variable.name, path.display());
    let mut text = String::new();
    File::open(path)
        .and_then(|file| file.take(FILE_BYTES_MAX + 1).read_to_string(&mut text))
        .map_err(|error| SetupError(format!("{name}: cannot read {shown}: {error}")))?;
    if FILE_BYTES_MAX < text.len() as u64 {
        return Err(SetupError(format!("{name}: {shown} has more than {FILE_BYTES_MAX} bytes")));
    }
    Ok(text)
}
