//! Finds the setting that a misspelled name is meant to be.

use super::OWN_PREFIXES;
use super::variables::{AWS_ENDPOINT_URL, AWS_ENDPOINT_URL_STS, Variable, used};

/// Shorter names are similar to names that mean something else.
const LETTERS_MIN: usize = 7;
/// Common variables of other programs that are one slip away from a setting, without underscores.
const FOREIGN: [&str; 4] = ["CODENAME", "RELEASECODE", "RELEASEMODE", "RELEASENOTE"];

/// The setting that an unknown name is probably meant to be.
pub(super) fn meant(name: &str) -> Option<&'static Variable> {
    let letters = plain(name);
    if FOREIGN.contains(&letters.as_str()) || is_endpoint_of_another_service(name) {
        return None;
    }
    let find = |is_meant: &dyn Fn(&str) -> bool| used().find(|known| is_meant(&plain(known.name)));
    let similar = find(&|known| known == letters)
        .or_else(|| find(&|known| letters.len() >= LETTERS_MIN && is_one_slip(known, &letters)));
    let Some(bare) = OWN_PREFIXES.iter().find_map(|prefix| name.strip_prefix(prefix)) else {
        return similar;
    };
    // The setting has no prefix, as `CLUSTER_NODES`, or the name has a word too many.
    let shortened = name.rsplit_once('_').map_or(name, |(shortened, _)| shortened);
    similar.or_else(|| find(&|known| known == plain(bare) || known == plain(shortened)))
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
