//! Reads `remove_metadata`: the keys that a patch removes. A `null` in `metadata` cannot say that,
//! because it is a value like any other.

use std::collections::BTreeSet;

use http::{Excerpt, Problem};
use model::error::Code;
use model::json::{elements, quoted};
use model::limits::REMOVED_KEYS_MAX;

use crate::json::{Fields, JsonFields, given, string};

/// The keys, sorted and each once; empty if the request removes none.
///
/// # Errors
/// `InvalidMetadata`, or `InvalidJson`.
pub fn removed_keys(members: &JsonFields<'_>) -> Result<Vec<Box<str>>, Problem> {
    let Some(list) = given(members.remove_metadata) else { return Ok(Vec::new()) };
    let wrong = |name: &str, json, rule: &str| {
        Problem::field(Code::InvalidMetadata, name, Some(json), rule)
    };
    let rule = format!("a list of at most {REMOVED_KEYS_MAX} keys");
    let listed = elements(list, REMOVED_KEYS_MAX);
    let listed = listed.ok_or_else(|| wrong("remove_metadata", list, &rule))?;
    let mut keys = BTreeSet::<Box<str>>::new();
    for (place, json) in listed.into_iter().enumerate() {
        let wrong = || wrong(&format!("remove_metadata[{place}]"), json, "a string");
        keys.insert(string(json)?.ok_or_else(wrong)?.into());
    }
    let set = members.metadata.map(Fields::of).transpose()?.flatten().unwrap_or_default();
    if let Some((key, _)) = set.each().find(|(key, _)| keys.contains(*key)) {
        let key = quoted(key);
        let cause = format!("the key {} is in `metadata` and in `remove_metadata`", Excerpt(&key));
        return Err(Problem::because(Code::InvalidMetadata, cause));
    }
    Ok(keys.into_iter().collect())
}
