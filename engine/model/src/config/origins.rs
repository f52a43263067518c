//! The web pages that may use a server.

use super::variables::{ALLOWED_ORIGINS, FASTPACA_API_KEY};
use super::{AuthMode, Problem, Reader, parse};

/// The origins whose pages a server responds to.
#[derive(Debug, Clone, PartialEq, Eq)]
pub enum AllowedOrigins {
    Any,
    /// Pages of the browser's own machine, the server's own pages, and these origins, which are
    /// written as browsers send them.
    LocalAnd(Vec<Box<str>>),
}

impl Reader<'_> {
    /// Without authentication, a browser would lend its place in the network to every page that its
    /// user opens. With it, a page can do only what its own credentials allow.
    pub(super) fn allowed_origins(&self, auth: &AuthMode) -> Result<AllowedOrigins, Problem> {
        let listed: Vec<&str> = self.list(&ALLOWED_ORIGINS).collect();
        if listed == ["*"] {
            return Ok(AllowedOrigins::Any);
        }
        if *auth == AuthMode::None && self.get(&FASTPACA_API_KEY).is_none() {
            let origins: Result<_, _> = listed.into_iter().map(origin).collect();
            return origins.map(AllowedOrigins::LocalAnd);
        }
        if !listed.is_empty() {
            return Err(Problem(format!(
                "{} is set, but a server with tokens or an API key accepts every origin; unset it",
                ALLOWED_ORIGINS.name
            )));
        }
        Ok(AllowedOrigins::Any)
    }
}

/// Converts an origin to the form that browsers send: in lower case, and without a default port.
fn origin(text: &str) -> Result<Box<str>, Problem> {
    let lower = text.trim_end_matches('/').to_ascii_lowercase();
    let is_of = |part: &str, signs: &str| {
        !part.is_empty() && part.chars().all(|it| it.is_ascii_alphanumeric() || signs.contains(it))
    };
    let parts = lower.split_once("://");
    let parts = parts.filter(|(scheme, host)| is_of(scheme, "+-.") && is_of(host, "-_.:[]"));
    let Some((scheme, _)) = parts else {
        let form = "SCHEME://HOST[:PORT] without a path or a wildcard, or * alone";
        return Err(parse::invalid("origin", &ALLOWED_ORIGINS, text).permitting(form));
    };
    let without_port = match scheme {
        "http" => lower.strip_suffix(":80"),
        "https" => lower.strip_suffix(":443"),
        _ => None,
    };
    Ok(without_port.unwrap_or(&lower).into())
}
