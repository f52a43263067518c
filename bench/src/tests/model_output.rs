use std::collections::BTreeSet;

use serde_json::Value;

use crate::options::Form;
use crate::scenario::model_output::Answer;

#[test]
fn the_chunks_of_an_answer_add_up_to_its_text() {
    for (form, path) in [(Form::AiSdk, "/delta"), (Form::Openai, "/choices/0/delta/content")] {
        let answer = Answer::typical(form, 7);
        let chunks = answer.payloads.iter().map(|it| serde_json::from_str::<Value>(it).unwrap());
        let word = |chunk: Value| chunk.pointer(path).unwrap().as_str().unwrap().to_owned();
        assert_eq!(chunks.map(word).collect::<String>(), answer.text);
        assert_eq!(answer.payloads, Answer::typical(form, 7).payloads);
    }
}

#[test]
fn answers_vary_as_real_ones_do() {
    for number in 0..10 {
        let Answer { text, payloads } = Answer::typical(Form::Openai, number);
        let tokens = payloads.len();
        assert!((900..=1_500).contains(&tokens), "{tokens}");
        assert!((4 * tokens..6 * tokens).contains(&text.len()), "{text}");
        let words = text.split([' ', ',', '.']).collect::<BTreeSet<_>>().len();
        assert!((tokens / 4..2 * tokens / 3).contains(&words), "{words} of {tokens}");
        assert_eq!(payloads.iter().collect::<BTreeSet<_>>().len(), tokens, "padding is random");
    }
}
