//! A minimal parser for X.509 certificates. It reads when a certificate expires, and accepts what
//! PostgreSQL's own clients accept: certificates of version 1 too, and the server's name in the
//! subject if there is no subject alternative name. `webpki` checks all other certificates.

use model::ids::Micros;
use rustls::pki_types::{SignatureVerificationAlgorithm, UnixTime};

const VERSION: u8 = 0xa0;
const EXTENSIONS: u8 = 0xa3;
const BOOLEAN: u8 = 0x01;
const UTC_TIME: u8 = 0x17;
/// Tags of names in `SUBJECT_NAMES`.
const DNS_NAME: u8 = 0x82;
const IP_ADDRESS: u8 = 0x87;

const COMMON_NAME: &[u8] = &[0x55, 4, 3];
const SUBJECT_KEY: &[u8] = &[0x55, 29, 14];
const KEY_USAGE: &[u8] = &[0x55, 29, 15];
const SUBJECT_NAMES: &[u8] = &[0x55, 29, 17];
const BASIC_CONSTRAINTS: &[u8] = &[0x55, 29, 19];
const AUTHORITY_KEY: &[u8] = &[0x55, 29, 35];
/// Extensions that do not restrict the use of a certificate, except for those that `is_authority`
/// reads.
const HARMLESS: [&[u8]; 5] =
    [SUBJECT_KEY, KEY_USAGE, SUBJECT_NAMES, BASIC_CONSTRAINTS, AUTHORITY_KEY];

/// A certificate that has not been verified yet.
#[derive(Debug)]
pub struct Certificate<'a> {
    signed: &'a [u8],
    /// The algorithm of the signature.
    algorithm: &'a [u8],
    signature: &'a [u8],
    issuer: &'a [u8],
    subject: &'a [u8],
    begin: Part<'a>,
    end: Part<'a>,
    key: Part<'a>,
    extensions: Vec<Extension<'a>>,
}

#[derive(Debug)]
struct Extension<'a> {
    id: &'a [u8],
    value: &'a [u8],
}

/// A DER value.
#[derive(Debug, Clone, Copy)]
struct Part<'a> {
    tag: u8,
    content: &'a [u8],
    /// Including tag and length.
    whole: &'a [u8],
}

/// A sequence of values. Ends at the first malformed one.
struct Parts<'a>(&'a [u8]);

impl<'a> Iterator for Parts<'a> {
    type Item = Part<'a>;

    fn next(&mut self) -> Option<Part<'a>> {
        let (&tag, rest) = self.0.split_first()?;
        let (&first, mut rest) = rest.split_first()?;
        let mut length = usize::from(first);
        if 0x80 <= first {
            let digits = length - 0x80;
            if !(1..=3).contains(&digits) {
                return None;
            }
            let (number, after) = rest.split_at_checked(digits)?;
            length = number.iter().fold(0, |sum, byte| sum << 8 | usize::from(*byte));
            rest = after;
        }
        let (content, after) = rest.split_at_checked(length)?;
        let whole = &self.0[..self.0.len() - after.len()];
        self.0 = after;
        Some(Part { tag, content, whole })
    }
}

impl<'a> Certificate<'a> {
    /// Returns `None` if the data is malformed.
    pub fn read(der: &'a [u8]) -> Option<Certificate<'a>> {
        let mut parts = Parts(Parts(der).next()?.content);
        let (signed, algorithm, signature) = (parts.next()?, parts.next()?, parts.next()?);
        let mut fields = Parts(signed.content).peekable();
        // Version 1 is the default and has no field.
        fields.next_if(|field| field.tag == VERSION);
        let (_serial, algorithm_signed) = (fields.next()?, fields.next()?);
        let (issuer, validity) = (fields.next()?, fields.next()?);
        let (subject, key) = (fields.next()?, fields.next()?);
        let mut times = Parts(validity.content);
        let extensions = fields.find(|field| field.tag == EXTENSIONS);
        let extensions = extensions.and_then(|field| Parts(field.content).next());
        let extensions = Parts(extensions.map_or(&[], |list| list.content)).map(|extension| {
            let mut parts = Parts(extension.content).filter(|part| part.tag != BOOLEAN);
            Some(Extension { id: parts.next()?.content, value: parts.next()?.content })
        });
        let certificate = Certificate {
            signed: signed.whole,
            algorithm: algorithm.content,
            signature: bits(signature)?,
            issuer: issuer.whole,
            subject: subject.whole,
            begin: times.next()?,
            end: times.next()?,
            key,
            extensions: extensions.collect::<Option<_>>()?,
        };
        (algorithm.whole == algorithm_signed.whole).then_some(certificate)
    }

    /// The server's public key, as the certificate encodes it.
    pub fn key(&self) -> &'a [u8] {
        self.key.whole
    }

    /// The algorithm of the signature, without its parameters.
    pub fn algorithm(&self) -> Option<&'a [u8]> {
        Some(Parts(self.algorithm).next()?.content)
    }

    pub fn is_valid(&self, now: UnixTime) -> bool {
        let now = Micros(now.as_secs().saturating_mul(1_000_000)).to_string();
        let now: String = now.chars().filter(char::is_ascii_digit).collect();
        digits(self.begin) <= now && now <= digits(self.end)
    }

    /// When it expires; `None` if that time is malformed or before 1970.
    pub(crate) fn expires_at(&self) -> Option<Micros> {
        let digits = digits(self.end);
        let [century, year, month, day, hours, minutes, seconds] =
            std::array::from_fn(|at| digits.get(2 * at..2 * at + 2).unwrap_or_default());
        format!("{century}{year}-{month}-{day}T{hours}:{minutes}:{seconds}Z").parse().ok()
    }

    /// Whether no extension restricts its use.
    pub fn is_unrestricted(&self) -> bool {
        self.extensions.iter().all(|extension| HARMLESS.contains(&extension.id))
    }

    /// Whether it may sign other certificates, with `between` intermediate authorities below it.
    pub fn is_authority(&self, between: u8) -> bool {
        let constraints = self.extension(BASIC_CONSTRAINTS);
        let Some(constraints) = constraints.and_then(|value| Parts(value).next()) else {
            return false;
        };
        let mut constraints = Parts(constraints.content);
        let is_authority = constraints.next().is_some_and(|part| part.content == [0xff]);
        let reaches = constraints
            .next()
            .is_none_or(|most| !matches!(most.content, [most] if *most < between));
        let usage = self.extension(KEY_USAGE).and_then(|value| Parts(value).next());
        let signs =
            usage.is_none_or(|usage| usage.content.get(1).is_some_and(|bits| bits & 4 != 0));
        is_authority && reaches && signs
    }

    /// Whether it is signed with the key of `issuer`.
    pub fn is_signed_by(
        &self,
        issuer: &Certificate<'_>,
        algorithms: &[&dyn SignatureVerificationAlgorithm],
    ) -> bool {
        let is_its = |algorithm: &&&dyn SignatureVerificationAlgorithm| {
            algorithm.signature_alg_id().as_ref() == self.algorithm
        };
        let mut usable = algorithms.iter().filter(is_its);
        self.issuer == issuer.subject
            && usable
                .any(|algorithm| verifies(*algorithm, issuer.key(), self.signed, self.signature))
    }

    /// Whether it is valid for a name or an address. The subject counts only if there is no
    /// alternative name of that kind.
    pub fn is_for(&self, host: &str, is_address: bool) -> bool {
        let kind = if is_address { IP_ADDRESS } else { DNS_NAME };
        let names = self.extension(SUBJECT_NAMES).and_then(|value| Parts(value).next());
        let is_named = names.is_some_and(|names| Parts(names.content).any(|name| name.tag == kind));
        // `webpki` has checked the alternative names.
        !is_named && self.common_name().is_some_and(|name| is_same_host(name, host))
    }

    fn common_name(&self) -> Option<&'a str> {
        let sets = Parts(Parts(self.subject).next()?.content);
        let mut names = sets.flat_map(|set| Parts(set.content)).filter_map(|name| {
            let mut parts = Parts(name.content);
            let is_common = parts.next()?.content == COMMON_NAME;
            parts.next().filter(|_| is_common)
        });
        std::str::from_utf8(names.next()?.content).ok()
    }

    fn extension(&self, id: &[u8]) -> Option<&'a [u8]> {
        self.extensions.iter().find(|extension| extension.id == id).map(|extension| extension.value)
    }
}

/// Whether a signature of a message is valid.
pub(crate) fn verifies(
    algorithm: &dyn SignatureVerificationAlgorithm,
    key: &[u8],
    message: &[u8],
    signature: &[u8],
) -> bool {
    let Some(key) = Parts(key).next() else { return false };
    let mut parts = Parts(key.content);
    let (Some(kind), Some(key)) = (parts.next(), parts.next().and_then(bits)) else { return false };
    kind.content == algorithm.public_key_alg_id().as_ref()
        && algorithm.verify_signature(key, message, signature).is_ok()
}

/// The content of a bit string of whole bytes.
fn bits(part: Part<'_>) -> Option<&[u8]> {
    part.content.strip_prefix(&[0])
}

/// A time with a four-digit year.
fn digits(time: Part<'_>) -> String {
    let text = String::from_utf8_lossy(time.content);
    let text = text.trim_end_matches('Z');
    match time.tag {
        UTC_TIME if text < "5" => format!("20{text}"),
        UTC_TIME => format!("19{text}"),
        _ => text.to_owned(),
    }
}

/// Whether a name matches the host. `*.` matches its first label.
fn is_same_host(name: &str, host: &str) -> bool {
    let host = host.trim_end_matches('.');
    let rest = host.split_once('.').map(|(_, rest)| rest);
    name.eq_ignore_ascii_case(host)
        || (name.strip_prefix("*.").zip(rest))
            .is_some_and(|(name, rest)| name.eq_ignore_ascii_case(rest))
}
