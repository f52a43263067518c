use aws_lc_rs::signature::{ED25519, UnparsedPublicKey};
use model::ids::Micros;
use model::intent::CallerName;

use super::*;

#[test]
fn a_token_is_for_one_wake_of_one_subscription() {
    let signer = Signer::new(&[7; 32]).expect("a seed has 32 bytes");
    let wake = WakeName { id: "w_1".into(), generation: 3 };
    let holder =
        Credential { name: CallerName::service("acme", "api"), issued_at: Some(Micros(7)) };
    let token = signer.token("a", &wake, &holder);
    assert_eq!(signer.read_token(&token, "a"), Some((wake, holder)));
    assert_eq!(signer.read_token(token.rsplit_once('.').unwrap().0, "a"), None);
    assert_eq!(signer.read_token(&token, "b"), None);
    assert_eq!(signer.read_token(&token.replace("3.w_1", "4.w_1"), "a"), None);
    assert_eq!(signer.read_token(&token.replace("w_1", "w_2"), "a"), None);
    assert_eq!(signer.read_token("3.w_1", "a"), None);
    let other = Signer::new(&[8; 32]).expect("a seed has 32 bytes");
    assert_eq!(other.read_token(&token, "a"), None);
}

#[test]
fn a_signature_can_be_verified_with_the_published_key() {
    let signer = Signer::new(&[7; 32]).expect("a seed has 32 bytes");
    let header = signer.sign("{}");
    let (time, rest) =
        header.strip_prefix("t=").and_then(|rest| rest.split_once(",kid=")).expect("a time");
    let (kid, signature) = rest.split_once(",ed25519=").expect("a key's name");
    let key = signer.public();
    assert_eq!(key["kid"], kid);
    let x = URL_SAFE_NO_PAD.decode(key["x"].as_str().expect("a text")).expect("base64");
    let signature = URL_SAFE_NO_PAD.decode(signature).expect("base64");
    let message = format!("{time}.{{}}");
    UnparsedPublicKey::new(&ED25519, x).verify(message.as_bytes(), &signature).expect("it fits");
}
