//! Settings of the two older APIs: how tokens are counted, and the API key that all clients share.

use super::cluster::Secret;
use super::parse::integer;
use super::variables::*;
use super::{Problem, Reader};

/// Default for the WebSockets of the older APIs that a node serves at a time, as their guide
/// documents it.
const SOCKETS_DEFAULT: u64 = 512;
/// Default for the tokens of a file: about what models count for a picture.
const FILE_TOKENS_DEFAULT: u32 = 1_000;
const FILE_TOKENS_MAX: u32 = 1_000_000;

#[derive(Debug, Clone, PartialEq, Eq)]
pub struct ContextSettings {
    /// Estimates tokens for messages of contexts that clients send without a count.
    pub contexts: Estimator,
    /// The same for messages of conversations.
    pub conversations: Estimator,
    /// The API key that every client of any API must send, if one is set.
    pub api_key: Option<Secret>,
    /// WebSockets of the older APIs that a node serves at a time.
    pub sockets_max: u64,
}

/// How tokens are estimated. The number is the tokens for each file in a message, if files count.
#[derive(Debug, Clone, Copy, PartialEq, Eq)]
pub enum Estimator {
    /// With the encoding of GPT-4o and its successors.
    O200k(u32),
    /// With the encoding of GPT-4 and GPT-3.5.
    Cl100k(u32),
    /// One token for every four characters (grapheme clusters).
    Chars4(u32),
    /// One token for every four bytes of text.
    Bytes4,
}

/// The prefix of a model's name, and the estimator for its encoding.
type Model = (&'static str, fn(u32) -> Estimator);

/// Longer prefixes must come first.
const MODELS: &[Model] = &[
    ("gpt-4o", Estimator::O200k),
    ("gpt-4.1", Estimator::O200k),
    ("gpt-4.5", Estimator::O200k),
    ("gpt-5", Estimator::O200k),
    ("chatgpt-4o", Estimator::O200k),
    ("o1", Estimator::O200k),
    ("o3", Estimator::O200k),
    ("o4", Estimator::O200k),
    ("gpt-4", Estimator::Cl100k),
    ("gpt-3.5", Estimator::Cl100k),
];

impl Estimator {
    /// Parses `tiktoken:MODEL`, `tiktoken:ENCODING`, `chars4` or `bytes4`.
    fn read(value: &str, file_tokens: u32) -> Option<Estimator> {
        let Some(name) = value.strip_prefix("tiktoken:") else {
            return match value {
                "chars4" => Some(Estimator::Chars4(file_tokens)),
                "bytes4" => Some(Estimator::Bytes4),
                _ => None,
            };
        };
        match name {
            "o200k_base" => return Some(Estimator::O200k(file_tokens)),
            "cl100k_base" => return Some(Estimator::Cl100k(file_tokens)),
            _ => {}
        }
        let is_of = |model: &str| {
            let rest = name.strip_prefix(model);
            rest.is_some_and(|rest| rest.is_empty() || rest.starts_with('-'))
        };
        MODELS.iter().find(|(model, _)| is_of(model)).map(|(_, estimator)| estimator(file_tokens))
    }
}

impl Reader<'_> {
    pub(super) fn contexts(&self) -> Result<ContextSettings, Problem> {
        let file_tokens = self.bounded(&FASTPACA_FILE_TOKENS, 0, FILE_TOKENS_MAX)?;
        let file_tokens = file_tokens.unwrap_or(FILE_TOKENS_DEFAULT);
        let variable = &FASTPACA_TOKEN_ESTIMATOR;
        let chosen = match self.get(variable) {
            None => None,
            Some(value) => Some(Estimator::read(value.trim(), file_tokens).ok_or_else(|| {
                Problem(format!(
                    "{} is {value:?}; it must be tiktoken: and a model of OpenAI or an encoding \
                     (o200k_base, cl100k_base), chars4 or bytes4",
                    variable.name
                ))
            })?),
        };
        let max = &FASTPACA_STREAM_MAX_CONNECTIONS;
        let sockets_max =
            self.get(max).map_or(Ok(SOCKETS_DEFAULT), |value| integer(max, value, 1))?;
        Ok(ContextSettings {
            sockets_max,
            contexts: chosen.unwrap_or(Estimator::O200k(file_tokens)),
            conversations: chosen.unwrap_or(Estimator::Bytes4),
            api_key: self.get(&FASTPACA_API_KEY).map(|key| Secret::new(key.trim().as_bytes())),
        })
    }
}
