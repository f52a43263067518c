//! Detects misspelled names of settings. A server that silently ignored one might store its data
//! elsewhere, or not join its cluster.

use super::OWN_PREFIXES;
use super::variables::{AWS_ENDPOINT_URL, AWS_ENDPOINT_URL_STS, used, variables};

/// Shorter names are similar to names that mean something else.
const LETTERS_MIN: usize = 7;

/// The setting that an unknown name is probably meant to be.
pub(super) fn meant(name: &str) -> Option<&'static str> {
    if variables().any(|variable| variable.name == name) || is_endpoint_of_another_service(name) {
        return None;
    }
    let letters = plain(name);
    let bare = OWN_PREFIXES.iter().find_map(|prefix| letters.strip_prefix(&plain(prefix)));
    let names = || used().map(|variable| variable.name);
    // Only underscores or case differ, or it has a prefix that this setting does not have.
    let same = names().find(|known| plain(known) == letters);
    same.or_else(|| names().find(|known| bare == Some(&plain(known)))).or_else(|| {
        let is_long = LETTERS_MIN <= letters.len();
        names().find(|known| is_long && is_one_slip(&plain(known), &letters))
    })
}

/// Amazon's tools have such a variable for each service, and SQS is no misspelling of STS.
fn is_endpoint_of_another_service(name: &str) -> bool {
    name.starts_with(AWS_ENDPOINT_URL.name) && name.len() == AWS_ENDPOINT_URL_STS.name.len()
}

fn plain(name: &str) -> String {
    name.chars().filter(|letter| *letter != '_').map(|letter| letter.to_ascii_uppercase()).collect()
}

/// Whether two names differ by one missing, additional or wrong letter, or by two that are swapped.
fn is_one_slip(one: &str, other: &str) -> bool {
    let (one, other) = (one.as_bytes(), other.as_bytes());
    let (short, long) = if one.len() <= other.len() { (one, other) } else { (other, one) };
    let same = short.iter().zip(long).take_while(|(a, b)| a == b).count();
    let (short, long) = (&short[same..], &long[same..]);
    match (short, long) {
        ([], [_]) => true,
        ([a, short @ ..], [b, long @ ..]) if short.len() == long.len() => {
            let swapped = short.first() == Some(b) && long.first() == Some(a);
            short == long || (swapped && short[1..] == long[1..])
        }
        (short, [_, long @ ..]) => short == long,
        _ => false,
    }
}
