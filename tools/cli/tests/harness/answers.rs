//! A model's answers, as the AI SDK and OpenAI stream them.

use serde_json::{Value, json};

use crate::harness::http::Request;
use crate::harness::random;
use crate::harness::session::Api;

/// English prose that does not change.
const PROSE: &str = include_str!("../../../../LICENSE");

/// The tokens of the `n`th answer: each a space and a word, or a further part of a long word.
pub(crate) fn tokens(n: usize, count: usize) -> Vec<String> {
    let parts = |word: &str| {
        let characters: Vec<char> = format!(" {word}").chars().collect();
        characters.chunks(8).map(String::from_iter).collect::<Vec<String>>()
    };
    PROSE.split_whitespace().cycle().skip(n * 97).flat_map(parts).take(count).collect()
}

/// The payloads of the `n`th answer, as parts of the AI SDK.
pub(crate) fn ai_sdk(n: usize, count: usize) -> Vec<Value> {
    let part = |token| json!({"type": "text-delta", "id": format!("txt_{n:08x}"), "delta": token});
    tokens(n, count).into_iter().map(part).collect()
}

/// The same as chunks of OpenAI, each with its random `obfuscation`.
pub(crate) fn openai(n: usize, count: usize) -> Vec<Value> {
    const LETTERS: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
    let mut dice = random::seeded(n as u64);
    let id = format!("chatcmpl-{}", random::text(&mut dice, 29));
    let chunk = |token: String| {
        let padding: String = (token.len()..16).map(|_| char::from(dice.pick(LETTERS))).collect();
        let choice = json!({"index": 0, "delta": {"content": token}, "logprobs": null, "finish_reason": null});
        json!({
            "id": id, "object": "chat.completion.chunk", "created": 1_790_000_000 + n,
            "model": "gpt-4o-2024-08-06", "service_tier": "default",
            "system_fingerprint": "fp_cbf1785567", "choices": [choice], "obfuscation": padding,
        })
    };
    tokens(n, count).into_iter().map(chunk).collect()
}

impl Api {
    /// Pipes payloads into a session as events of the type `delta`, with a producer of their own.
    pub(crate) fn pipe_answer(&self, session: &str, n: usize, payloads: &[Value]) {
        let lines: String = payloads.iter().map(|payload| format!("{payload}\n")).collect();
        let target = format!("/v1/sessions/{session}/append?type=delta&producer_id=answer-{n}");
        let request = Request::post(&target).header("content-type", "application/x-ndjson");
        self.call(&request.body(lines)).expect(200);
    }
}
