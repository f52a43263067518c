use std::fs;

use crate::auth::kept_keys::{Kept, KeptKeys};

#[test]
fn a_key_set_is_kept_or_known_to_be_damaged() {
    let directory = services::TempDir::new();
    let ours = KeptKeys::new(directory.path(), "https://issuer.example/jwks.json");
    assert_eq!(ours.read(), Ok(None));
    for document in ["{\"keys\": [\n]}\n", "", "\ncrc32 00000000\n"] {
        let kept = || Kept { document: document.into(), fetched_at: 1_800_000_000 };
        ours.write(&kept()).unwrap();
        assert_eq!(ours.read(), Ok(Some(kept())));
    }
    let other = KeptKeys::new(directory.path(), "https://other.example/jwks.json");
    assert_eq!(other.read(), Ok(None), "keys of another address are none of ours");

    let path = directory.path().join("issuer-keys");
    let whole = fs::read(&path).unwrap();
    for byte in 0..whole.len() {
        let mut damaged = whole.clone();
        damaged[byte] ^= 1;
        fs::write(&path, damaged).unwrap();
        assert!(ours.read().is_err(), "byte {byte}");
        fs::write(&path, &whole[..byte]).unwrap();
        assert!(ours.read().is_err(), "{byte} bytes");
    }
}
