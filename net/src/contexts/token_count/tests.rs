//! Tests which texts count as files, and that a count of tokens is the encoder's.

use histories::dice::Dice;

use super::files::take_out;
use super::vocabulary::Vocabulary;

/// Checks what is left of a part, and how many files were in it.
fn check(part: &str, rest: &str, files: u64) {
    assert_eq!(take_out(part), (rest.into(), files), "{part:.80}");
}

#[test]
fn files_are_found_in_any_member() {
    let base64 = "iVBORw0KGgo/+AAB".repeat(64) + "Zg==";
    let lines = "iVBORw0KGgo-_AAB\\r\\n".repeat(64);
    let zeros = "A".repeat(800_000);
    for file in [&*base64, &lines, &zeros, "data:image/png;base64,iVBO", "data:text/plain,a b"] {
        check(
            &format!(r#"{{"source":{{"data":"{file}","media_type":"a/b"}},"type":"image"}}"#),
            r#"{"source":{"data":"","media_type":"a/b"},"type":"image"}"#,
            1,
        );
        check(
            &format!(r#"{{"a":["{file}",1,"{file}"],"b":"\\\""}}"#),
            r#"{"a":["",1,""],"b":"\\\""}"#,
            2,
        );
    }
}

#[test]
fn texts_are_none() {
    let (hex, genes) = ("0123456789abcdef".repeat(100), "GATTACA".repeat(100));
    let breaks = "\\n".repeat(600);
    let (words, nested) = ("Two words ".repeat(100), r#"{\"a\":\"Bc\"}"#.repeat(100));
    for text in
        [&*hex, &genes, &words, &nested, &breaks, "data: 5, 6", "data:5,6", "iVBORw0KGgo=", ""]
    {
        let part = format!(r#"{{"text":"{text}","type":"x"}}"#);
        check(&part, &part, 0);
    }
}

#[test]
fn texts_have_as_many_tokens_as_tiktoken_gives_them() {
    let words = " the| The| a| I| don| iPhone| HTTP| qzxv|abc|ABC|12345|'s|'t|'LL|\u{e9}|\u{301}";
    let between = " |  |\n|\r\n|\t|\u{a0}|\u{2028}|,|.|/|\0|<|\u{1f600}|\u{6f22}";
    let parts: Vec<_> = words.split('|').chain(between.split('|')).collect();
    let mut dice = Dice::unsalted(1);
    for (vocabulary, encoder) in [
        (Vocabulary::o200k(), tiktoken_rs::o200k_base_singleton()),
        (Vocabulary::cl100k(), tiktoken_rs::cl100k_base_singleton()),
    ] {
        for _ in 0..5_000 {
            let text: String = (0..dice.below(12)).map(|_| dice.pick(&parts)).collect();
            assert_eq!(vocabulary.count(&text), encoder.count_ordinary(&text), "{text:?}");
        }
    }
}
