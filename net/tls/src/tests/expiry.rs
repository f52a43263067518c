//! Tests when certificates expire.

use std::time::{Duration, UNIX_EPOCH};

use rcgen::{CertificateParams, KeyPair, date_time_ymd};

use crate::expiry::end;

#[test]
fn the_end_is_what_a_certificate_says() {
    let key = KeyPair::generate().unwrap();
    // The days since 1970; from 2050 on, years are written with four digits.
    for ((year, month, day), days) in [
        ((1999, 3, 31), 10_681),
        ((2028, 2, 29), 21_243),
        ((2049, 12, 31), 29_219),
        ((2050, 1, 1), 29_220),
        ((4096, 1, 1), 776_506),
    ] {
        let mut params = CertificateParams::new(vec!["a".to_owned()]).unwrap();
        params.not_after = date_time_ymd(year, month, day);
        let der = params.self_signed(&key).unwrap().der().to_vec();
        let expected = UNIX_EPOCH + Duration::from_hours(24 * days);
        assert_eq!(end(&der), Some(expected), "{year}-{month}-{day}");
        for length in 0..der.len().min(200) {
            assert_eq!(end(&der[..length]), None, "cut off after {length} bytes");
        }
    }
}
