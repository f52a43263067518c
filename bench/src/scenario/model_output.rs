//! Answers as models send them: a JSON chunk for each token of a text.
//!
//! The text has the word frequencies of English: a hundred common words are half of it, and the
//! rest follows Zipf's law. It has no phrases, so it compresses no better than real prose. The same
//! number always gives the same answer.

use histories::dice::Dice;

use crate::options::Form;

const COMMON: &str = "the of and to a in is that it for you with as on be this are or can by not \
    an your from if at have which will more but when one also they use each has all their these \
    other than so how into may some there such about what like time most then only between first \
    new would make should used any was need because both we its many where through two way while \
    after same well different help work example just over often before them do does been very \
    here even much out up no those might without see";
const ONSETS: [&str; 20] = [
    "b", "c", "d", "f", "g", "h", "l", "m", "n", "p", "r", "s", "t", "v", "w", "st", "pr", "ch",
    "tr", "sh",
];
const VOWELS: [&str; 8] = ["a", "e", "i", "o", "u", "e", "ea", "ou"];
const ENDINGS: [&str; 12] = ["", "", "", "n", "r", "s", "t", "l", "d", "nt", "ng", "ck"];
const ALPHANUMERIC: &[u8] = b"ABCDEFGHIJKLMNOPQRSTUVWXYZabcdefghijklmnopqrstuvwxyz0123456789";
/// The number of different words.
const VOCABULARY: f64 = 8_000.0;
/// OpenAI pads each chunk with random characters, which hide the length of its text.
const PADDED_BYTES: usize = 16;

#[derive(Debug)]
pub(crate) struct Answer {
    pub(crate) text: String,
    /// The JSON of each token.
    pub(crate) payloads: Vec<String>,
}

impl Form {
    pub(crate) fn name(self) -> &'static str {
        match self {
            Form::AiSdk => "AI SDK",
            Form::Openai => "OpenAI",
        }
    }

    /// The type of the events.
    pub(crate) fn kind(self) -> &'static str {
        match self {
            Form::AiSdk => "text-delta",
            Form::Openai => "chunk",
        }
    }
}

impl Answer {
    /// An answer of 900 to 1,500 tokens.
    pub(crate) fn typical(form: Form, number: usize) -> Answer {
        Answer::new(form, number, 900 + Random::new(!(number as u64)).below(601))
    }

    pub(crate) fn new(form: Form, number: usize, tokens: usize) -> Answer {
        let mut random = Random::new(number as u64);
        let id = random.characters(29);
        let common: Vec<&str> = COMMON.split(' ').collect();
        let words: Vec<String> = (0..tokens).map(|_| token(&common, &mut random)).collect();
        let payload = |word: &String| match form {
            Form::AiSdk => {
                format!(r#"{{"type":"text-delta","id":"txt_{}","delta":"{word}"}}"#, &id[..8])
            }
            Form::Openai => format!(
                "{{\"id\":\"chatcmpl-{id}\",\"object\":\"chat.completion.chunk\",\"created\":{},\
                 \"model\":\"gpt-4o-2024-08-06\",\"service_tier\":\"default\",\
                 \"system_fingerprint\":\"fp_cbf1785567\",\"choices\":[{{\"index\":0,\
                 \"delta\":{{\"content\":\"{word}\"}},\"logprobs\":null,\"finish_reason\":null}}],\
                 \"obfuscation\":\"{}\"}}",
                1_790_000_000 + number,
                random.characters(PADDED_BYTES.saturating_sub(word.len())),
            ),
        };
        Answer { payloads: words.iter().map(payload).collect(), text: words.concat() }
    }
}

/// The tokens of an endless text.
pub(crate) fn words(seed: u64) -> impl Iterator<Item = String> {
    let mut random = Random::new(seed);
    let common: Vec<&str> = COMMON.split(' ').collect();
    std::iter::repeat_with(move || token(&common, &mut random))
}

/// A punctuation mark, or a word with the space before it.
fn token(common: &[&str], random: &mut Random) -> String {
    if let Some(mark) = [",", "."].get(random.below(18)) {
        return (*mark).to_owned();
    }
    let uniform = f64::from(random.next()) / f64::from(u32::MAX);
    #[expect(clippy::cast_possible_truncation, clippy::cast_sign_loss, reason = "1 to 8,000")]
    let rank = VOCABULARY.powf(uniform) as usize;
    if let Some(word) = common.get(rank - 1) {
        return format!(" {word}");
    }
    let mut letters = Random::new(rank as u64);
    let parts = [&ONSETS[..], &VOWELS, &ONSETS, &VOWELS, &ENDINGS];
    parts.iter().fold(" ".to_owned(), |word, part| word + part[letters.below(part.len())])
}

/// The random choices of one answer or word.
struct Random(Dice);

impl Random {
    fn new(seed: u64) -> Random {
        Random(Dice::unsalted(seed))
    }

    fn next(&mut self) -> u32 {
        (self.0.bits() >> 32) as u32
    }

    fn below(&mut self, end: usize) -> usize {
        self.next() as usize % end
    }

    fn characters(&mut self, count: usize) -> String {
        (0..count).map(|_| char::from(ALPHANUMERIC[self.below(ALPHANUMERIC.len())])).collect()
    }
}
