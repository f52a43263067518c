use crate::base::input::TextLines;

/// Reads an input whose lines have at most 20 bytes: its lines with their numbers, and the error at
/// the end.
fn read(input: &[u8]) -> (Vec<(u64, String)>, Option<String>) {
    let mut lines = TextLines::new("f.jsonl".to_owned(), input, 20);
    let mut found = Vec::new();
    loop {
        match lines.next().map(|line| line.map(|(number, text)| (number, text.to_owned()))) {
            Ok(Some(line)) => found.push(line),
            Ok(None) => return (found, None),
            Err(failure) => return (found, Some(failure.to_string())),
        }
    }
}

#[test]
fn lines_are_read_as_programs_write_them() {
    let wanted = [(1, "{}".to_owned()), (3, "{\"a\": 1}".to_owned())];
    for input in [
        "{}\n\n{\"a\": 1}\n",
        "{}\n\n{\"a\": 1}",
        "{}\r\n\r\n{\"a\": 1}\r\n",
        "\u{feff}{}\n \t\n  {\"a\": 1}  \n\n",
        "\u{feff}{}\r\n\r\n\u{feff}{\"a\": 1}",
    ] {
        assert_eq!(read(input.as_bytes()), (wanted.to_vec(), None), "{input:?}");
    }
    let longest = "a".repeat(20);
    assert_eq!(read(format!("{longest}\r\n").as_bytes()), (vec![(1, longest)], None));
}

#[test]
fn unreadable_lines_are_reported_with_their_position() {
    let utf_16 = |text: &str, mark: &[u8]| {
        [mark, &text.encode_utf16().flat_map(u16::to_le_bytes).collect::<Vec<u8>>()].concat()
    };
    for (input, line, what) in [
        ([b"{}\n{}\n".as_slice(), b"{\"a\":\"caf\xe9\"}\n"].concat(), 3, "0xe9 at column 10"),
        (utf_16("{}\r\n", b"\xff\xfe"), 1, "UTF-16"),
        (utf_16("{}\r\n", b""), 1, "UTF-16"),
        (format!("{{}}\n{}\n", "a".repeat(21)).into_bytes(), 2, "longer than 20 bytes"),
        ("a".repeat(2_000).into_bytes(), 1, "longer than 20 bytes"),
    ] {
        let (found, why) = read(&input);
        let why = why.expect("it cannot be read");
        assert!(why.starts_with(&format!("f.jsonl, line {line}: ")) && why.contains(what), "{why}");
        assert_eq!(found.len(), line - 1, "{why}");
    }
}
