//! Parses the values of settings. The rules and error texts are part of the public API.

use std::net::IpAddr;

use super::Problem;
use super::variables::Variable;

/// Parses a whole number of at least `min`. A leading sign and surrounding blanks are accepted.
///
/// # Errors
/// `invalid integer for NAME: "..."`.
pub(super) fn integer(variable: &Variable, value: &str, min: u64) -> Result<u64, Problem> {
    match value.trim().parse::<u64>() {
        Ok(number) if min <= number => Ok(number),
        Ok(_) | Err(_) => {
            Err(invalid("integer", variable, value).permitting(&format!("{min} or more")))
        }
    }
}

/// Parses a whole number in `[min, max]` that fits the type.
///
/// # Errors
/// As [`integer`], or the bound that is exceeded.
pub(super) fn bounded<T>(variable: &Variable, value: &str, min: T, max: T) -> Result<T, Problem>
where
    T: TryFrom<u64> + Into<u64> + Copy,
{
    let number = integer(variable, value, min.into())?;
    match T::try_from(number) {
        Ok(fitting) if number <= max.into() => Ok(fitting),
        Ok(_) | Err(_) => {
            let name = variable.name;
            Err(Problem(format!("{name} must be at most {}, not {number}", max.into())))
        }
    }
}

/// Parses a size in bytes: digits and a unit in powers of 1024, in upper or lower case. Without a
/// unit, the number is in megabytes.
///
/// # Errors
/// `invalid size for NAME: "..."`, also for zero and for a size beyond 64 bits.
pub fn size(variable: &Variable, value: &str) -> Result<u64, Problem> {
    let invalid = || {
        invalid("size", variable, value).permitting("a positive integer with B, KB, MB, GB or TB")
    };
    let trimmed = value.trim();
    let digits = trimmed.bytes().take_while(u8::is_ascii_digit).count();
    let (number, unit) = trimmed.split_at(digits);
    let shift = match unit.to_ascii_uppercase().as_str() {
        "B" => 0,
        "K" | "KB" | "KIB" => 10,
        "" | "M" | "MB" | "MIB" => 20,
        "G" | "GB" | "GIB" => 30,
        "T" | "TB" | "TIB" => 40,
        _ => return Err(invalid()),
    };
    match number.parse::<u64>().ok().and_then(|number| number.checked_mul(1 << shift)) {
        Some(bytes) if 0 < bytes => Ok(bytes),
        Some(_) | None => Err(invalid()),
    }
}

/// Parses a fraction in [0.01, 0.99].
///
/// # Errors
/// `invalid fraction for NAME: "..."`.
pub(super) fn fraction(variable: &Variable, value: &str) -> Result<f64, Problem> {
    match value.trim().parse::<f64>() {
        Ok(fraction) if (0.01..=0.99).contains(&fraction) => Ok(fraction),
        Ok(_) | Err(_) => Err(invalid("fraction", variable, value).permitting("0.01 to 0.99")),
    }
}

/// Parses a boolean, in upper or lower case.
///
/// # Errors
/// `invalid boolean for NAME: "..."`.
pub(super) fn boolean(variable: &Variable, value: &str) -> Result<bool, Problem> {
    match value.trim().to_ascii_lowercase().as_str() {
        "1" | "true" | "yes" | "on" => Ok(true),
        "0" | "false" | "no" | "off" => Ok(false),
        _ => Err(invalid("boolean", variable, value).permitting("true or false")),
    }
}

/// Parses one of a few words, in upper or lower case. Returns the word as listed.
///
/// # Errors
/// `invalid value for NAME: "..."` and the words.
pub(super) fn word<'a>(
    variable: &Variable,
    value: &str,
    words: &[&'a str],
) -> Result<&'a str, Problem> {
    let given = value.trim().to_ascii_lowercase();
    words.iter().find(|word| **word == given).copied().ok_or_else(|| {
        invalid("value", variable, value).permitting(&format!("one of {}", words.join(", ")))
    })
}

/// Parses an address to listen at.
///
/// # Errors
/// `invalid address for NAME: "..."`.
pub(super) fn address(variable: &Variable, value: &str) -> Result<IpAddr, Problem> {
    let invalid = |_| invalid("address", variable, value).permitting("an IPv4 or IPv6 address");
    value.trim().parse().map_err(invalid)
}

/// The error text for an invalid value, as the public API defines it.
pub(super) fn invalid(kind: &str, variable: &Variable, value: &str) -> Problem {
    Problem(format!("invalid {kind} for {}: {value:?}", variable.name))
}
