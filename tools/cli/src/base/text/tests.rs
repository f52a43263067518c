use std::io::{self, BufReader};

use super::{escaped, for_terminal, utf_8};

/// Reads an input that arrives in pieces of this size.
fn read(input: &[u8], piece: usize) -> Result<String, String> {
    let text = utf_8(BufReader::with_capacity(piece, input)).and_then(io::read_to_string);
    text.map_err(|error| error.to_string())
}

#[test]
fn only_a_byte_order_mark_is_skipped() {
    for text in ["", "a", "{}\n", "\u{fffd}b", "a\u{feff}", "long enough"] {
        for piece in 1..6 {
            assert_eq!(read(text.as_bytes(), piece).as_deref(), Ok(text));
            assert_eq!(read(format!("\u{feff}{text}").as_bytes(), piece).as_deref(), Ok(text));
        }
    }
}

#[test]
fn other_encodings_are_refused_by_name() {
    let cases: [(&[u8], usize, &str); 8] = [
        (b"\xff\xfea\0", 1, "UTF-16"),
        (b"\xfe\xff\0a", 1, "UTF-16"),
        (b"\xff\xfe\0\0a\0\0\0", 1, "UTF-32"),
        (b"\0\0\xfe\xff\0\0\0a", 1, "UTF-32"),
        (b"a\0b\0", 64, "UTF-16"),
        (b"\0a\0b", 64, "UTF-16"),
        (b"a\0\0\0", 64, "UTF-32"),
        (b"\0\0\0a", 64, "UTF-32"),
    ];
    for (input, piece, name) in cases {
        let error = read(input, piece).unwrap_err();
        assert!(error.starts_with(&format!("it is {name};")), "{input:?}: {error}");
    }
}

#[test]
fn control_characters_are_escaped() {
    assert_eq!(escaped("caf\u{e9} \"a\\b\""), "caf\u{e9} \"a\\b\"");
    assert_eq!(escaped("x\x1b[2J\n\u{9b}\u{202e}\u{e9}"), "x\\u{1b}[2J\\n\\u{9b}\\u{202e}\u{e9}");
}

#[test]
fn json_for_a_terminal_keeps_its_meaning() {
    let json = "{\"a\":\t\"\u{9b}2J\u{7f}\u{202e}\u{fc}\"}\n";
    let shown = for_terminal(json);
    assert_eq!(shown, "{\"a\":\t\"\\u009b2J\\u007f\\u202e\u{fc}\"}\n");
    let value = |text: &str| serde_json::from_str::<serde_json::Value>(text).unwrap();
    assert_eq!(value(&shown), value(json));
}
