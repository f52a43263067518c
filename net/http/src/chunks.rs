//! The chunked transfer coding of HTTP/1.1 (RFC 9112, 7.1), for a socket that hyper has lent.
//!
//! # Invariants
//! - `like-hyper`: the decoder accepts and refuses the same bodies as hyper, and ends at the same
//!   byte. Otherwise one request could hide another from a proxy.

use model::limits::HEADERS_MAX;

/// hyper's limit on all extensions of a body.
const EXTENSIONS_BYTES_MAX: usize = 16 * 1024 - 1;
/// hyper's limit on the trailers, with their line ends.
const TRAILERS_BYTES_MAX: usize = 16 * 1024 - 1;

/// The end of a body without trailers.
pub(crate) const LAST_CHUNK: &[u8] = b"0\r\n\r\n";
/// The longest line before a chunk that this server sends.
pub(crate) const SIZE_LINE_BYTES_MAX: usize = 18;

/// A framing error. No later byte of the connection has a meaning.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub(crate) struct Malformed;

/// Decodes one body. It checks extensions and trailers, and discards them.
#[derive(Debug, Default)]
pub(crate) struct Decoder {
    expects: Expects,
    /// The size that is being read, and then the bytes that its chunk still lacks.
    size: u64,
    extensions_bytes: usize,
    trailers: Vec<u8>,
    trailer_lines: usize,
}

#[derive(Debug, Clone, Copy, Default, PartialEq, Eq)]
enum Expects {
    #[default]
    FirstDigit,
    Digit,
    Blank,
    Extension,
    FeedAfterSize,
    Data,
    ReturnAfterData,
    FeedAfterData,
    Trailers,
    Nothing,
}

impl Decoder {
    /// Passes the data in the next bytes to `take`. Returns the bytes after the body's end.
    ///
    /// # Errors
    /// At a framing error, after the data before it. The decoder must not be used again.
    pub(crate) fn decode<'a>(
        &mut self,
        mut bytes: &'a [u8],
        mut take: impl FnMut(&[u8]),
    ) -> Result<&'a [u8], Malformed> {
        use Expects as E;
        while let Some((&byte, mut rest)) = bytes.split_first() {
            self.expects = match (self.expects, byte) {
                (E::Nothing, _) => break,
                (E::Data, _) => {
                    let lacking = usize::try_from(self.size).unwrap_or(usize::MAX);
                    let data;
                    (data, rest) = bytes.split_at(lacking.min(bytes.len()));
                    take(data);
                    self.size -= data.len() as u64;
                    if self.size == 0 { E::ReturnAfterData } else { E::Data }
                }
                (E::Digit | E::Blank | E::Extension, b'\r') => E::FeedAfterSize,
                (E::Digit | E::Blank, b' ' | b'\t') => E::Blank,
                (E::Digit | E::Blank, b';') => E::Extension,
                (E::FirstDigit | E::Digit, _) => {
                    let digit = char::from(byte).to_digit(16).ok_or(Malformed)?;
                    self.size = self.size.checked_mul(16).ok_or(Malformed)? | u64::from(digit);
                    E::Digit
                }
                (E::Extension, _)
                    if byte != b'\n' && self.extensions_bytes < EXTENSIONS_BYTES_MAX =>
                {
                    self.extensions_bytes += 1;
                    E::Extension
                }
                (E::FeedAfterSize, b'\n') if self.size == 0 => E::Trailers,
                (E::FeedAfterSize, b'\n') => E::Data,
                (E::ReturnAfterData, b'\r') => E::FeedAfterData,
                (E::FeedAfterData, b'\n') => E::FirstDigit,
                (E::Trailers, _) => self.add_to_trailers(byte)?,
                (E::Blank | E::Extension | E::FeedAfterSize, _)
                | (E::ReturnAfterData | E::FeedAfterData, _) => return Err(Malformed),
            };
            bytes = rest;
        }
        Ok(bytes)
    }

    pub(crate) fn is_done(&self) -> bool {
        self.expects == Expects::Nothing
    }

    #[cold]
    fn add_to_trailers(&mut self, byte: u8) -> Result<Expects, Malformed> {
        self.trailers.push(byte);
        match self.trailers[..] {
            _ if TRAILERS_BYTES_MAX < self.trailers.len() => Err(Malformed),
            [b'\r', b'\n'] | [.., b'\r', b'\n', b'\r', b'\n'] => {
                let mut fields = vec![httparse::EMPTY_HEADER; self.trailer_lines];
                match httparse::parse_headers(&self.trailers, &mut fields) {
                    Ok(httparse::Status::Complete(_)) => Ok(Expects::Nothing),
                    Ok(httparse::Status::Partial) | Err(_) => Err(Malformed),
                }
            }
            [.., b'\r', b'\n'] if self.trailer_lines < HEADERS_MAX => {
                self.trailer_lines += 1;
                Ok(Expects::Trailers)
            }
            [.., b'\r', _] | [.., b'\n'] => Err(Malformed),
            _ => Ok(Expects::Trailers),
        }
    }
}

/// Writes the line before a chunk. Only the last chunk may be empty.
pub(crate) fn size_line(mut size: usize, line: &mut [u8; SIZE_LINE_BYTES_MAX]) -> &[u8] {
    assert!(0 < size);
    let mut start = SIZE_LINE_BYTES_MAX - 2;
    line[start..].copy_from_slice(b"\r\n");
    while 0 < size {
        start -= 1;
        line[start] = b"0123456789ABCDEF"[size % 16];
        size /= 16;
    }
    &line[start..]
}
