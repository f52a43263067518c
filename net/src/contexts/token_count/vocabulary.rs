//! Counts the tokens of a text in one of tiktoken's encodings.
//!
//! tiktoken-rs splits a text into words by backtracking, which takes most of its time. An automaton
//! does it here, since only one rule of the encodings looks ahead.

use regex_automata::meta::Regex;
use regex_automata::{Anchored, Input};
use rustc_hash::FxHashMap;
use tiktoken_rs::{CoreBPE, Rank};

/// The last rules of both encodings, for white space that no other rule takes.
const BLANK_RULES: &str = r"|\s+(?!\S)|\s+";
/// The other rules of `cl100k_base`, which tiktoken-rs does not export.
const CL100K_RULES: &str = concat!(
    r"'(?i:[sdmt]|ll|ve|re)|[^\r\n\p{L}\p{N}]?\p{L}+|\p{N}{1,3}",
    r"| ?[^\s\p{L}\p{N}]+[\r\n]*|\s+$|\s*[\r\n]",
);

pub(super) struct Vocabulary {
    /// Its first pattern has an encoding's rules, and its second replaces [`BLANK_RULES`].
    words: Regex,
    ranks: FxHashMap<Vec<u8>, Rank>,
}

impl Vocabulary {
    pub(super) fn o200k() -> Vocabulary {
        let rules = tiktoken_rs::O200K_BASE_PAT_STR.strip_suffix(BLANK_RULES);
        let encoder = tiktoken_rs::o200k_base().expect("its tables are built in");
        Vocabulary::new(rules.expect("an encoding never changes"), &encoder)
    }

    pub(super) fn cl100k() -> Vocabulary {
        Vocabulary::new(CL100K_RULES, &tiktoken_rs::cl100k_base().expect("its tables are built in"))
    }

    fn new(rules: &str, encoder: &CoreBPE) -> Vocabulary {
        // A gap separates the ranks of ordinary tokens from those of special ones.
        let ranks = (0..).map_while(|rank| Some((encoder.decode_bytes(&[rank]).ok()?, rank)));
        let words = Regex::new_many(&[rules, r"\s+"]).expect("the rules are valid");
        Vocabulary { words, ranks: ranks.collect() }
    }

    pub(super) fn count(&self, mut text: &str) -> usize {
        let mut tokens = 0;
        while let Some(end) = plain_word_end(text.as_bytes()).or_else(|| self.word_end(text)) {
            let word = &text.as_bytes()[..end];
            tokens += if self.ranks.contains_key(word) {
                1
            } else {
                tiktoken_rs::byte_pair_split(word, &self.ranks).len()
            };
            text = &text[end..];
        }
        tokens
    }

    /// `None` only for an empty text: some rule takes every character.
    fn word_end(&self, text: &str) -> Option<usize> {
        let found = self.words.search_half(&Input::new(text).anchored(Anchored::Yes))?;
        let end = found.offset();
        if found.pattern().as_usize() == 0 || end == text.len() {
            return Some(end);
        }
        // The last of several blanks belongs to the next word.
        Some(text.floor_char_boundary(end - 1).max(text.ceil_char_boundary(1)))
    }
}

/// Most words of prose are a space and lower-case letters, and need no automaton.
fn plain_word_end(text: &[u8]) -> Option<usize> {
    let letters = text.strip_prefix(b" ")?.iter().position(|byte| !byte.is_ascii_lowercase())?;
    (0 < letters && matches!(text[letters + 1], b' ' | b',' | b'.' | b'\n')).then_some(letters + 1)
}
