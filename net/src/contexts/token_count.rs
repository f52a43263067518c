//! Counts the tokens of messages whose clients send no count. The count is stored with the message,
//! so it is the same on every node and is computed only once.
//!
//! A core counts in slices and runs other tasks in between: a long text takes a second.

mod files;
#[cfg(test)]
mod tests;
mod vocabulary;

use std::borrow::Cow;
use std::sync::OnceLock;
use std::sync::atomic::{AtomicBool, Ordering};
use std::time::Duration;

use bstr::ByteSlice;
use model::config::Estimator;
use runtime::rt;
use sessions::events_page::Pacer;

use self::vocabulary::Vocabulary;

/// How often a core checks whether an encoding's tables are loaded.
const TABLES_POLL_INTERVAL: Duration = Duration::from_millis(5);
/// Characters that are counted before other tasks get a turn.
const CHARACTERS_PER_SLICE: usize = 16 * 1024;
/// Bytes that are encoded before other tasks get a turn; a slice ends at the next space.
const BYTES_PER_SLICE: usize = 4 * 1024;
/// The most consecutive letters, spaces or symbols that are encoded together: the time for that
/// grows quadratically.
const RUN_MAX: usize = 256;

#[derive(Debug)]
pub(crate) struct Part<'a> {
    /// Whether its type is `text`.
    pub(crate) is_text: bool,
    pub(crate) text: Option<Cow<'a, str>>,
    /// The whole part as the shortest JSON.
    pub(crate) whole: String,
}

/// Counts tokens with one of the configurable estimators.
#[derive(Debug, Clone, Copy)]
pub(crate) struct Counter(pub(crate) Estimator);

impl Counter {
    /// Loads the tables that counting will need, so that the first message does not wait for them.
    pub(crate) fn prepare(self) {
        match self.0 {
            Estimator::Bytes4 | Estimator::Chars4(_) => {}
            Estimator::O200k(_) => O200K.begin(),
            Estimator::Cl100k(_) => CL100K.begin(),
        }
    }

    /// The tokens of a message's parts. Nothing else in a message counts.
    pub(crate) async fn count(self, parts: &[Part<'_>]) -> u64 {
        let mut tokens = 0;
        let mut pacer = Pacer::default();
        for part in parts {
            pacer.count(part.whole.len()).await;
            tokens += match (self.0, &part.text) {
                (Estimator::Bytes4, text) => text.as_ref().map_or(0, |text| text.len() as u64 / 4),
                (_, Some(text)) if part.is_text => self.of_text(text).await.max(1),
                (Estimator::Chars4(each) | Estimator::O200k(each) | Estimator::Cl100k(each), _) => {
                    let (text, files) = files::take_out(&part.whole);
                    self.of_text(&text).await.max(1) + files * u64::from(each)
                }
            };
        }
        tokens
    }

    async fn of_text(self, text: &str) -> u64 {
        match self.0 {
            Estimator::Bytes4 => text.len() as u64 / 4,
            Estimator::Chars4(_) => characters(text).await.div_ceil(4),
            Estimator::O200k(_) => O200K.count(text).await,
            Estimator::Cl100k(_) => CL100K.count(text).await,
        }
    }
}

/// Characters as readers see them: a letter with its accents is one (grapheme clusters).
async fn characters(text: &str) -> u64 {
    let mut characters = text.as_bytes().graphemes();
    let mut count = 0;
    loop {
        let some = characters.by_ref().take(CHARACTERS_PER_SLICE).count();
        count += some as u64;
        if some < CHARACTERS_PER_SLICE {
            return count;
        }
        rt::yield_now().await;
    }
}

/// An encoding whose tables are loaded on first use, on a thread of their own.
struct Encoding {
    load: fn() -> Vocabulary,
    is_begun: AtomicBool,
    vocabulary: OnceLock<Vocabulary>,
}

static O200K: Encoding = Encoding::new(Vocabulary::o200k);
static CL100K: Encoding = Encoding::new(Vocabulary::cl100k);

impl Encoding {
    const fn new(load: fn() -> Vocabulary) -> Encoding {
        Encoding { load, is_begun: AtomicBool::new(false), vocabulary: OnceLock::new() }
    }

    async fn count(&'static self, text: &str) -> u64 {
        let vocabulary = loop {
            if let Some(vocabulary) = self.vocabulary.get() {
                break vocabulary;
            }
            self.begin();
            rt::sleep(TABLES_POLL_INTERVAL).await;
        };
        let (mut tokens, mut encoded) = (0, 0);
        for piece in pieces(text) {
            if BYTES_PER_SLICE <= encoded {
                rt::yield_now().await;
                encoded = 0;
            }
            tokens += vocabulary.count(piece) as u64;
            encoded += piece.len();
        }
        tokens
    }

    fn begin(&'static self) {
        if self.is_begun.swap(true, Ordering::AcqRel) {
            return;
        }
        let load = || {
            self.vocabulary.get_or_init(self.load);
        };
        let thread = std::thread::Builder::new().name("tokenizer".to_owned());
        let work = move || {
            runtime::pinning::unpin();
            load();
        };
        if let Err(error) = thread.spawn(work) {
            tracing::warn!(%error, "no thread for the tokenizer: a core loads its tables");
            load();
        }
    }
}

/// Splits a text where the encoding would split it, too: before a space that follows a word. Long
/// sequences of letters, spaces or symbols are split anywhere, which may add a token for each
/// split.
fn pieces(text: &str) -> impl Iterator<Item = &str> {
    let mut rest = text;
    std::iter::from_fn(move || {
        let (piece, after) = rest.split_at(piece_end(rest));
        rest = after;
        (!piece.is_empty()).then_some(piece)
    })
}

fn piece_end(text: &str) -> usize {
    #[derive(PartialEq)]
    enum Class {
        Blank,
        /// Includes all characters beyond ASCII: accents belong to words too.
        Letter,
        Sign,
    }
    if text.len() <= RUN_MAX {
        return text.len();
    }
    let (mut class_before, mut run) = (Class::Sign, 0);
    for (at, character) in text.char_indices() {
        let class = match character {
            blank if blank.is_whitespace() => Class::Blank,
            letter if letter.is_alphabetic() || !letter.is_ascii() => Class::Letter,
            _ => Class::Sign,
        };
        let ends_slice = BYTES_PER_SLICE <= at && character == ' ' && class_before != Class::Blank;
        run = if class == class_before { run + 1 } else { 1 };
        if 0 < at && (ends_slice || RUN_MAX < run || 2 * BYTES_PER_SLICE <= at) {
            return at;
        }
        class_before = class;
    }
    text.len()
}
