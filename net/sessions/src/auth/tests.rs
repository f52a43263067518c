//! Tests of tokens and of the keys that verify them.

mod claims;
mod fetch;
mod kept_keys;
mod key;
mod pair;
mod providers;

use model::config::{AuthMode, JwtSettings, ServeConfig};

/// The settings of a server that takes tokens, or why they are invalid.
fn settings<'a>(
    variables: impl IntoIterator<Item = (&'a str, &'a str)>,
) -> Result<JwtSettings, String> {
    let mode = [("STARCITE_AUTH_MODE", "jwt")];
    let all = mode.into_iter().chain(variables);
    let environment = all.map(|(name, value)| (name.to_owned(), value.to_owned())).collect();
    let (config, warnings) =
        ServeConfig::read(&environment, None).map_err(|problem| problem.to_string())?;
    assert_eq!(warnings, Vec::<String>::new());
    let AuthMode::Jwt(settings) = config.auth else { panic!("tokens are asked for") };
    Ok(*settings)
}
