//! The tokens of a JSON text, which do not change when a program rewrites it.

use std::borrow::Cow;

/// The tokens, without the whitespace between them. Invalid JSON is split arbitrarily.
pub(crate) fn tokens(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        rest = rest.trim_ascii_start();
        let length = match rest.as_bytes().first()? {
            b'"' => string_length(rest),
            byte if is_punctuation(*byte) => 1,
            _ => {
                let is_end = |byte: u8| is_punctuation(byte) || byte.is_ascii_whitespace();
                rest.bytes().position(is_end).unwrap_or(rest.len())
            }
        };
        let (token, after) = rest.split_at(length);
        rest = after;
        Some(token)
    })
}

/// How many brackets a part of a JSON text opens and does not close.
pub(crate) fn opened(text: &str) -> i64 {
    let change = |token| match token {
        "{" | "[" => 1,
        "}" | "]" => -1,
        _ => 0,
    };
    tokens(text).map(change).sum()
}

/// A token, with numbers in canonical notation: `1.50`, `15e-1` and `1.5` are the same.
pub(crate) fn spelled(token: &str) -> Cow<'_, str> {
    let is_number = token.starts_with(|first: char| first == '-' || first.is_ascii_digit());
    let number = is_number.then(|| number(token)).flatten();
    number.map_or(Cow::Borrowed(token), Cow::Owned)
}

fn number(token: &str) -> Option<String> {
    let (sign, unsigned) = token.strip_prefix('-').map_or(("", token), |rest| ("-", rest));
    let (mantissa, exponent) = unsigned.split_once(['e', 'E']).unwrap_or((unsigned, "0"));
    let (whole, fraction) = mantissa.split_once('.').unwrap_or((mantissa, ""));
    let digits = [whole, fraction].concat();
    let significant = digits.trim_end_matches('0');
    let shift = i64::try_from(digits.len() - significant.len()).ok()?;
    let shift = shift.checked_sub(i64::try_from(fraction.len()).ok()?)?;
    let significant = significant.trim_start_matches('0');
    if significant.is_empty() {
        return Some("0".to_owned());
    }
    let exponent = exponent.parse::<i64>().ok()?.checked_add(shift)?;
    Some(format!("{sign}{significant}e{exponent}"))
}

fn is_punctuation(byte: u8) -> bool {
    matches!(byte, b'{' | b'}' | b'[' | b']' | b',' | b':' | b'"')
}

/// The length of the string at the beginning of a text.
fn string_length(text: &str) -> usize {
    let mut is_escaped = false;
    for (at, byte) in text.bytes().enumerate().skip(1) {
        match byte {
            _ if is_escaped => is_escaped = false,
            b'\\' => is_escaped = true,
            b'"' => return at + 1,
            _ => (),
        }
    }
    text.len()
}
