use serde_json::{Value, json};

use super::pair::{Pair, decode, encode};
use crate::auth::key::{ALGORITHMS, Algorithm, Key, parse};

fn set(keys: &[Value]) -> (Vec<Key>, Vec<String>) {
    parse(json!({"keys": keys}).to_string().as_bytes()).expect("it is a set")
}

fn only(key: &Value) -> Key {
    let (mut keys, others) = set(std::slice::from_ref(key));
    assert_eq!((keys.len(), others), (1, Vec::new()), "{key}");
    keys.remove(0)
}

fn with(key: &Value, name: &str, value: Value) -> Value {
    let mut key = key.clone();
    key[name] = value;
    key
}

#[test]
fn a_signature_is_taken_from_its_own_algorithm_and_key_alone() {
    let pairs = ALGORITHMS.each_ref().map(|algorithm| (algorithm, Pair::of(algorithm.name)));
    for (algorithm, pair) in &pairs {
        let signature = pair.sign(algorithm.name, b"text");
        for (other, pair) in &pairs {
            let key = pair.jwk("k");
            let named = only(&with(&key, "alg", json!(other.name)));
            let same_curve = algorithm.name.starts_with("Ed") && other.name.starts_with("Ed");
            let is_own = algorithm.name == other.name;
            assert_eq!(named.is_for("k", algorithm), is_own || same_curve, "{other:?}");
            for key in [named, only(&key)] {
                let is_taken = key.signed(other, b"text", &signature);
                assert_eq!(is_taken, is_own, "{algorithm:?} {other:?}");
                assert!(!key.signed(other, b"other", &signature));
            }
        }
    }
    for name in ["none", "HS256", "HS512", "ES512", "RSA-OAEP", ""] {
        assert!(Algorithm::named(name).is_none(), "{name}");
    }
}

#[test]
fn keys_are_taken_as_libraries_write_them() {
    let rsa = Pair::of("RS256");
    let jwk = rsa.jwk("k");
    let plain = only(&jwk);
    let with_leading_zero = encode([vec![0], decode(&jwk["n"])].concat());
    let padded = format!("{}==", jwk["n"].as_str().unwrap());
    for (name, value) in [
        ("n", json!(with_leading_zero)),
        ("n", json!(padded)),
        ("e", json!("AAEAAQ")),
        ("use", json!("sig")),
        ("use", Value::Null),
        ("key_ops", json!(["verify"])),
        ("x5c", json!(["MIIC"])),
        ("issuer", json!("https://login.microsoftonline.com/{tenantid}/v2.0")),
    ] {
        assert_eq!(only(&with(&jwk, name, value.clone())), plain, "{name}: {value}");
    }

    // One number in 256 begins with a zero byte, which some libraries omit.
    let (short, pair) = std::iter::repeat_with(|| Pair::of("ES256"))
        .find_map(|pair| {
            let jwk = pair.jwk("k");
            let x = decode(&jwk["x"]);
            (x[0] == 0).then(|| (with(&jwk, "x", json!(encode(&x[1..]))), pair))
        })
        .expect("there is one");
    let algorithm = Algorithm::named("ES256").unwrap();
    assert!(only(&short).signed(algorithm, b"text", &pair.sign("ES256", b"text")));
}

#[test]
fn keys_of_no_use_are_named_and_the_others_used() {
    let (rsa, ec) = (Pair::of("RS256").jwk("rsa"), Pair::of("ES256").jwk("ec"));
    let others = [
        (with(&with(&rsa, "use", json!("enc")), "alg", json!("RSA-OAEP")), "has use \"enc\""),
        (with(&rsa, "alg", json!("RSA-OAEP")), "has alg \"RSA-OAEP\""),
        (with(&rsa, "alg", json!("ES256")), "has alg \"ES256\""),
        (with(&rsa, "alg", json!("HS256")), "has alg \"HS256\""),
        (with(&rsa, "key_ops", json!(["encrypt"])), "has key_ops without \"verify\""),
        (with(&rsa, "kid", Value::Null), "has no kid"),
        (with(&rsa, "n", json!("AQAB")), "has 17 bits"),
        (with(&rsa, "n", json!("+/")), "in n"),
        (with(&rsa, "e", Value::Null), "in e"),
        (with(&rsa, "use", json!(5)), "has 5 in use"),
        (with(&ec, "crv", json!("P-521")), "kty \"EC\", crv \"P-521\""),
        (with(&ec, "alg", json!("ECDH-ES")), "has alg \"ECDH-ES\""),
        (with(&ec, "x", json!(encode([1; 33]))), "more than 32 bytes in x"),
        (json!({"kty": "oct", "k": "AQAB", "kid": "o"}), "kty \"oct\""),
        (json!({}), "kty \"\""),
        (json!("key"), "is no object"),
    ];
    let all: Vec<Value> =
        others.iter().map(|(key, _)| key.clone()).chain([rsa.clone(), ec.clone()]).collect();
    let (keys, messages) = set(&all);
    assert_eq!(keys, [only(&rsa), only(&ec)]);
    assert_eq!(messages.len(), others.len());
    for (place, (message, (_, why))) in messages.iter().zip(&others).enumerate() {
        assert!(
            message.starts_with(&format!("key {place} ")) && message.contains(why),
            "{message}"
        );
    }
    for no_set in ["", "[]", "{}", "{\"keys\": 5}", "<html>"] {
        assert!(parse(no_set.as_bytes()).is_err(), "{no_set}");
    }
}
