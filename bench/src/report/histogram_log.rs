//! HdrHistogram's interval log, version 1.3, with values in nanoseconds.
//!
//! The feature `serialization` of `hdrhistogram` writes this format too, but it would change the
//! features of the server's `flate2`.
#![expect(clippy::big_endian_bytes, reason = "HdrHistogram defines the format")]

use std::io::Write as _;
use std::time::{Duration, SystemTime, UNIX_EPOCH};

use base64::Engine as _;
use base64::engine::general_purpose::STANDARD;
use flate2::Compression;
use flate2::write::ZlibEncoder;
use hdrhistogram::Histogram;

use crate::report::{Latencies, micros};

const COOKIE: u32 = 0x1c84_9313;
const COOKIE_COMPRESSED: u32 = 0x1c84_9314;

/// The first lines of a log whose times count from `start`.
pub(crate) fn head(start: SystemTime) -> String {
    let start = start.duration_since(UNIX_EPOCH).unwrap_or_default().as_secs_f64();
    format!(
        "#[Histogram log format version 1.3]\n\
         #[StartTime: {start:.3} (seconds since epoch)]\n\
         #[BaseTime: {start:.3} (seconds since epoch)]\n\
         \"StartTimestamp\",\"Interval_Length\",\"Interval_Max\",\"Interval_Compressed_Histogram\"\n"
    )
}

/// The line of one interval. The tag must have no comma and no space.
pub(crate) fn line(tag: &str, start: Duration, length: Duration, latencies: &Latencies) -> String {
    let mut zlib = ZlibEncoder::new(Vec::new(), Compression::default());
    let compressed = zlib.write_all(&encoded(&latencies.0)).and_then(|()| zlib.finish());
    let compressed = compressed.expect("a vector takes everything");
    let text = STANDARD.encode([header(COOKIE_COMPRESSED, &compressed), compressed].concat());
    let (start, length) = (start.as_secs_f64(), length.as_secs_f64());
    format!("Tag={tag},{start:.3},{length:.3},{:.3},{text}\n", micros(latencies.0.max()) / 1e3)
}

fn encoded(histogram: &Histogram<u64>) -> Vec<u8> {
    // Numbers are in ZigZag encoding, and a negative one stands for so many empty buckets.
    let (mut counts, mut empty) = (Vec::new(), 0);
    for count in histogram.iter_all().map(|bucket| bucket.count_at_value()) {
        if count == 0 {
            empty += 1;
            continue;
        }
        if 0 < empty {
            leb128(2 * std::mem::take(&mut empty) - 1, &mut counts);
        }
        leb128(2 * count, &mut counts);
    }
    let (index_offset, conversion_ratio) = (0_u32, 1_f64);
    let mut bytes = header(COOKIE, &counts);
    bytes.extend(index_offset.to_be_bytes());
    bytes.extend(u32::from(histogram.sigfig()).to_be_bytes());
    bytes.extend(histogram.low().to_be_bytes());
    bytes.extend(histogram.high().to_be_bytes());
    bytes.extend(conversion_ratio.to_be_bytes());
    bytes.extend(counts);
    bytes
}

fn header(cookie: u32, payload: &[u8]) -> Vec<u8> {
    let length = u32::try_from(payload.len()).expect("a histogram has thousands of buckets");
    [cookie.to_be_bytes(), length.to_be_bytes()].concat()
}

fn leb128(mut number: u64, out: &mut Vec<u8>) {
    while 0x80 <= number {
        out.push(number.to_le_bytes()[0] | 0x80);
        number >>= 7;
    }
    out.push(number.to_le_bytes()[0]);
}
