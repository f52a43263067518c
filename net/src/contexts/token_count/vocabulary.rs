//! Counts the tokens of a text in one of tiktoken's encodings.
//!
//! An encoder spends most of its time in the regular expression that splits the text. Most words of
//! prose are one token each, so they are looked up, and only the text between them is encoded.

use std::collections::HashSet;

use tiktoken_rs::CoreBPE;

pub(super) struct Vocabulary {
    encoder: &'static CoreBPE,
    /// The tokens that are a space, an ASCII letter, and any number of lower-case ones. No encoding
    /// splits such a word.
    words: HashSet<Box<[u8]>, foldhash::fast::FixedState>,
}

impl Vocabulary {
    pub(super) fn new(encoder: &'static CoreBPE) -> Vocabulary {
        let tokens = (0..).map_while(|rank| encoder.decode_bytes(&[rank]).ok());
        let words = tokens.filter(|token| {
            matches!(&token[..], [b' ', first, rest @ ..]
                if first.is_ascii_alphabetic() && rest.iter().all(u8::is_ascii_lowercase))
        });
        Vocabulary { encoder, words: words.map(Vec::into_boxed_slice).collect() }
    }

    pub(super) fn count(&self, text: &str) -> usize {
        let bytes = text.as_bytes();
        let (mut tokens, mut counted) = (0, 0);
        for start in memchr::memchr_iter(b' ', bytes) {
            let letters = bytes[start + 1..].iter().take_while(|byte| byte.is_ascii_alphabetic());
            let end = start + 1 + letters.count();
            // White space splits otherwise at the end of a text than before a word.
            let stands_apart = !text[..start].ends_with(char::is_whitespace);
            // An accent or a contraction would continue the word.
            let is_whole = bytes.get(end).is_none_or(|next| next.is_ascii() && *next != b'\'');
            if stands_apart && is_whole && self.words.contains(&bytes[start..end]) {
                tokens += self.encode(&text[counted..start]) + 1;
                counted = end;
            }
        }
        tokens + self.encode(&text[counted..])
    }

    fn encode(&self, text: &str) -> usize {
        // Every byte is a token.
        if text.len() <= 1 { text.len() } else { self.encoder.count_ordinary(text) }
    }
}
