use serde_json::{Value, json};

use super::*;

fn read(body: &Value) -> Result<Settings, Refusal> {
    Settings::read(&super::object(body.to_string().as_bytes())?)
}

#[test]
fn order_and_slashes_make_no_difference() {
    let one = json!({"type": "pull-wake", "streams": ["b", "/a/", "b"], "wake_stream": "/w"});
    let other = json!({"type": "pull-wake", "streams": ["a", "b"], "wake_stream": "w", "lease_ttl_ms": 30000});
    assert_eq!(read(&one).expect("it is valid"), read(&other).expect("it is valid"));
}

#[test]
fn the_defaults_of_a_feed_can_be_spelled_out() {
    let one = json!({"type": "feed", "types": ["b", "a", "b"], "start": null});
    let other = json!({
        "type": "feed", "types": ["a", "b"], "pattern": "**", "start": "beginning",
        "inherited": false, "lease_ttl_ms": 10000,
    });
    assert_eq!(read(&one).expect("it is valid"), read(&other).expect("it is valid"));
}

#[test]
fn a_refusal_names_the_member() {
    let webhook = json!({"url": "https://worker.example/"});
    for (body, named) in [
        (json!({"type": "webhook", "webhook": webhook}), "`pattern` or `streams`"),
        (json!({"pattern": "a/*"}), "`type`"),
        (json!({"type": "push", "pattern": "a/*"}), "`type`"),
        (json!({"type": "webhook", "pattern": "a/*"}), "`webhook.url`"),
        (json!({"type": "webhook", "pattern": "a/*", "webhook": {"url": 1}}), "`url`"),
        (json!({"type": "pull-wake", "pattern": "a/*"}), "`wake_stream`"),
        (json!({"type": "pull-wake", "pattern": 1, "wake_stream": "w"}), "`pattern`"),
        (
            json!({"type": "pull-wake", "pattern": "**/".repeat(33) + "a", "wake_stream": "w"}),
            "`pattern`",
        ),
        (json!({"type": "pull-wake", "streams": "a", "wake_stream": "w"}), "`streams`"),
        (json!({"type": "pull-wake", "streams": ["__ds/a"], "wake_stream": "w"}), "__ds/a"),
        (
            json!({"type": "pull-wake", "pattern": "a", "wake_stream": "w", "lease_ttl_ms": 999}),
            "`lease_ttl_ms`",
        ),
        (
            json!({"type": "pull-wake", "pattern": "a", "wake_stream": "w", "lease_ttl_ms": 600001}),
            "`lease_ttl_ms`",
        ),
        (json!({"type": "feed", "typez": ["a"]}), "`typez`"),
        (json!({"type": "feed", "streams": ["a"]}), "`streams`"),
        (json!({"type": "feed", "wake_stream": "w"}), "`wake_stream`"),
        (json!({"type": "feed", "webhook": "https://worker.example/"}), "`webhook.url`"),
        (json!({"type": "feed", "start": "end"}), "`start`"),
        (json!({"type": "feed", "inherited": "yes"}), "`inherited`"),
        (json!({"type": "feed", "types": "a"}), "`types`"),
        (json!({"type": "feed", "types": []}), "`types`"),
        (json!({"type": "feed", "types": vec!["a"; 33]}), "`types`"),
        (json!({"type": "feed", "types": ["a", "b,c"]}), "`types[1]`"),
        (json!({"type": "feed", "types": [""]}), "`types[0]`"),
    ] {
        let refusal = read(&body).expect_err("it is not valid");
        let Refusal::Own { error, .. } = &refusal else { panic!("{body}: {refusal:?}") };
        assert!(error["message"].to_string().contains(named), "{body}: {refusal:?}");
    }
}
