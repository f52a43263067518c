//! Times as archives hold them. Other versions omit the zone or the fraction, databases write a
//! space in place of the `T`, and imported events keep their offset.

use model::ids::Micros;
use time::OffsetDateTime;
use time::format_description::well_known::Rfc3339;

/// Parses a time. One without a zone is in UTC.
pub fn parse(text: &str) -> Option<Micros> {
    let time = OffsetDateTime::parse(&zoned(text), &Rfc3339).ok()?;
    Some(Micros(u64::try_from(time.unix_timestamp_nanos().div_euclid(1_000)).ok()?))
}

/// The time in the form of RFC 3339.
pub(crate) fn zoned(text: &str) -> String {
    let text = text.replace(' ', "T");
    let clock = text.split_once(['T', 't']).map_or("", |(_, clock)| clock);
    if clock.contains(['Z', 'z', '+', '-']) { text } else { format!("{text}Z") }
}

/// Compares times with the precision of the coarser one.
pub(crate) fn is_same(one: &str, other: &str) -> bool {
    let Some((at, other_at)) = parse(one).zip(parse(other)) else { return one == other };
    let unit = unit_micros(one).max(unit_micros(other));
    at.0 / unit == other_at.0 / unit
}

/// The value of the last digit of a time.
fn unit_micros(text: &str) -> u64 {
    let fraction = text.split_once('.').map_or("", |(_, fraction)| fraction);
    fraction.bytes().take_while(u8::is_ascii_digit).take(6).fold(1_000_000, |unit, _| unit / 10)
}
