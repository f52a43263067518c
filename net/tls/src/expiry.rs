//! Reads from a certificate when it expires, without parsing the rest.

use std::path::Path;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use crate::pem;

/// Tags of values in a certificate (DER, ITU-T X.690).
const INTEGER: u8 = 0x02;
const UTC_TIME: u8 = 0x17;
const GENERALIZED_TIME: u8 = 0x18;
const SEQUENCE: u8 = 0x30;
const VERSION: u8 = 0xa0;

/// When the first of the certificates in a file expires.
///
/// # Errors
/// The file, and why it cannot be read.
pub fn certificates_end(path: &Path) -> Result<SystemTime, String> {
    let certificates = pem::certificates(path, &pem::read(path)?)?;
    let ends: Option<Vec<SystemTime>> = certificates.iter().map(|der| end(der)).collect();
    let first = ends.and_then(|ends| ends.into_iter().min());
    first.ok_or_else(|| format!("{}: a certificate does not say when it ends", path.display()))
}

/// When a certificate expires. Its first part has a version, which may be missing, then serial
/// number, algorithm, issuer and validity.
pub(crate) fn end(der: &[u8]) -> Option<SystemTime> {
    let mut certificate = Values(Values(der).take(SEQUENCE)?);
    let mut signed = Values(certificate.take(SEQUENCE)?);
    if signed.0.first() == Some(&VERSION) {
        signed.take(VERSION)?;
    }
    signed.take(INTEGER)?;
    signed.take(SEQUENCE)?;
    signed.take(SEQUENCE)?;
    let mut validity = Values(signed.take(SEQUENCE)?);
    validity.next()?;
    match validity.next()? {
        // Two-digit years up to 49 are in this century.
        (UTC_TIME, text) => {
            let year = digits(text.get(..2)?)?;
            moment(if year < 50 { 2000 + year } else { 1900 + year }, text.get(2..)?)
        }
        (GENERALIZED_TIME, text) => moment(digits(text.get(..4)?)?, text.get(4..)?),
        _ => None,
    }
}

/// A sequence of DER values.
struct Values<'a>(&'a [u8]);

impl<'a> Values<'a> {
    /// The next value: its tag and its content.
    fn next(&mut self) -> Option<(u8, &'a [u8])> {
        let (kind, rest) = self.0.split_first()?;
        let (first, rest) = rest.split_first()?;
        let (length, rest) = match *first {
            short @ 0..0x80 => (usize::from(short), rest),
            long => {
                let (bytes, rest) = rest.split_at_checked(usize::from(long & 0x7f))?;
                let add = |sum: usize, byte: &u8| sum.checked_mul(256)?.checked_add((*byte).into());
                (bytes.iter().try_fold(0, add)?, rest)
            }
        };
        let (content, rest) = rest.split_at_checked(length)?;
        self.0 = rest;
        Some((*kind, content))
    }

    /// The content of the next value, which must have this tag.
    fn take(&mut self, kind: u8) -> Option<&'a [u8]> {
        self.next().filter(|(found, _)| *found == kind).map(|(_, content)| content)
    }
}

fn digits(text: &[u8]) -> Option<u64> {
    text.iter().try_fold(0, |sum, digit| {
        digit.is_ascii_digit().then(|| sum * 10 + u64::from(digit - b'0'))
    })
}

/// Parses `MMDDHHMMSSZ` in a year.
fn moment(year: u64, text: &[u8]) -> Option<SystemTime> {
    let part = |place: usize| digits(text.get(place..place + 2)?);
    let (month, day) = (part(0)?, part(2)?);
    let (hours, minutes, seconds) = (part(4)?, part(6)?, part(8)?);
    if !(1..=12).contains(&month) || year < 1970 || text.get(10..)? != b"Z" {
        return None;
    }
    // In years that begin in March, the leap day is the last day.
    let (year, month) = if month < 3 { (year - 1, month + 9) } else { (year, month - 3) };
    let leap_days = year / 4 - year / 100 + year / 400;
    let days = year * 365 + leap_days + (month * 153 + 2) / 5 + day;
    // The days from March 1 of the year 0 to the beginning of 1970.
    let days = days.checked_sub(719_469)?;
    let seconds = ((days * 24 + hours) * 60 + minutes) * 60 + seconds;
    Some(UNIX_EPOCH + Duration::from_secs(seconds))
}
