//! The responses to a node that wants to replace its files.

use shard::cluster::replacement::Consent;

use crate::bootstrap::replacement::{decode, encode};

/// Nodes of neighbouring versions depend on it.
#[test]
fn consents_keep_their_layout() {
    for (consent, bytes) in [
        (Consent::HoldsNoData, &[4, 1][..]),
        (Consent::HearsRequester, &[4, 2]),
        (Consent::NotReady, &[4, 3]),
        (Consent::Damaged, &[4, 4]),
        (Consent::Verifying, &[4, 5]),
        (Consent::Given { needed: 2 }, &[4, 6, 2, 0]),
    ] {
        assert_eq!(encode(consent), bytes);
        assert_eq!(decode(bytes), Some(consent));
    }
    assert_eq!(decode(&[4, 0, 2, 0]), None, "a node of 0.4.0 consented without reading its files");
}
