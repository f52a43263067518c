//! The responses to a node that wants to replace its files.

use model::cluster::{PROTOCOL_6, PROTOCOL_7};
use shard::cluster::replacement::Consent;

use crate::bootstrap::replacement::{decode, encode};

#[test]
fn a_consent_in_the_form_of_protocol_6_is_unverified() {
    let given = Consent::Given { needed: 2 };
    for (sent, protocol, bytes, received) in [
        (given, PROTOCOL_7, &[4, 6, 2, 0][..], given),
        (given, PROTOCOL_6, &[4, 0, 2, 0], Consent::Unverified),
        (Consent::Verifying, PROTOCOL_7, &[4, 5], Consent::Verifying),
        (Consent::Verifying, PROTOCOL_6, &[4, 3], Consent::NotReady),
    ] {
        assert_eq!(encode(sent, protocol), bytes);
        assert_eq!(decode(bytes), Some(received));
    }
}
