//! The filters of a list by metadata and owner. Callers delete what a list returns, so a filter
//! that cannot be used is refused: ignoring it would widen the list.

use std::collections::BTreeMap;

use http::{Excerpt, Params, Problem, params};
use model::error::Code;
use model::fence::Creators;
use serde_json::Value;

const NAME: &str = "metadata";

/// A member of the metadata and the string it must equal.
type Filter = (Box<str>, Box<str>);

/// Decodes the query string of a list.
///
/// # Errors
/// Those of [`params::decode`]; `InvalidMetadata` or `InvalidListQuery` if a later parameter would
/// replace a filter.
pub fn list_params(query: &str) -> Result<Params, Problem> {
    let all = params::decode(query)?;
    let last_owner = owner(&all)?;
    let mut seen = BTreeMap::new();
    for pair in query.split('&') {
        let alone = params::decode(pair)?;
        if owner(&alone)?.is_some_and(|owner| Some(owner) != last_owner) {
            let cause = "`owner` has two values; a list takes one";
            return Err(Problem::because(Code::InvalidListQuery, cause));
        }
        let has_brackets = alone.contains_key(NAME);
        for (key, text) in filters(&alone)? {
            let earlier = seen.insert((has_brackets, key.clone()), text.clone());
            if earlier.is_some_and(|earlier| earlier != text) {
                let cause = format!(
                    "the filter for `{}` has two values; a list takes one text for each key",
                    Excerpt(&key)
                );
                return Err(Problem::because(Code::InvalidMetadata, cause));
            }
        }
    }
    Ok(all)
}

/// Reads `metadata[key]=text` and `metadata.key=text`. If both name one key, the second form wins.
///
/// # Errors
/// `InvalidMetadata` for any other parameter whose name begins with `metadata`.
pub(super) fn filters(params: &Params) -> Result<Vec<Filter>, Problem> {
    let mut filters = BTreeMap::new();
    match params.get(NAME) {
        None => {}
        Some(Value::Object(members)) => {
            for (key, value) in members {
                let text = value.as_str().ok_or_else(|| unusable(&format!("{NAME}[{key}]"), value));
                filters.insert(key.as_str(), text?);
            }
        }
        Some(value) => return Err(unusable(NAME, value)),
    }
    let is_filter = |name: &str| {
        name != NAME && name.get(..NAME.len()).is_some_and(|it| it.eq_ignore_ascii_case(NAME))
    };
    for (name, value) in params.iter().filter(|(name, _)| is_filter(name)) {
        let key = name.strip_prefix("metadata.").filter(|key| !key.is_empty());
        let (key, text) = key.zip(value.as_str()).ok_or_else(|| unusable(name, value))?;
        filters.insert(key, text);
    }
    Ok(filters.into_iter().map(|(key, text)| (key.into(), text.into())).collect())
}

/// Reads `owner=TYPE:ID`.
///
/// # Errors
/// `InvalidListQuery`, also for a form such as `owner.id`.
pub(super) fn owner(params: &Params) -> Result<Option<Creators>, Problem> {
    if let Some(name) = params.keys().find(|name| name.starts_with("owner.")) {
        let cause = format!("`{}` is not a filter; use `owner=TYPE:ID`", Excerpt(name));
        return Err(Problem::because(Code::InvalidListQuery, cause));
    }
    params::parsed(params, "owner", Code::InvalidListQuery, Creators::OWNER_RULE, Creators::owner)
}

fn unusable(name: &str, value: &Value) -> Problem {
    let rule = "`metadata.KEY=TEXT` or `metadata[KEY]=TEXT`, with a key and one text";
    Problem::field(
        Code::InvalidMetadata,
        &Excerpt(name).to_string(),
        Some(&value.to_string()),
        rule,
    )
}
