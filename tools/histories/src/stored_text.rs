//! Searches the bytes of a file for a text, also within compressed blocks. The search ignores the
//! file's structure, so it also finds blocks that no directory names any more.

use std::io::Read;

use memchr::memmem;

const ZSTD_MAGIC: [u8; 4] = [0x28, 0xb5, 0x2f, 0xfd];

/// The file from the first occurrence of a text on, or else the rest of the first zstd frame that
/// has the text. A damaged frame counts as far as it can be decompressed.
pub fn find(file: &[u8], text: &str) -> Option<Vec<u8>> {
    let from_text = |bytes: &[u8]| Some(bytes[memmem::find(bytes, text.as_bytes())?..].to_vec());
    let in_frame = |at: usize| {
        let mut frame = zstd::Decoder::with_buffer(&file[at..]).ok()?.single_frame();
        let mut content = Vec::new();
        let _ = frame.read_to_end(&mut content);
        from_text(&content)
    };
    from_text(file).or_else(|| memmem::find_iter(file, &ZSTD_MAGIC).find_map(in_frame))
}

#[cfg(test)]
mod tests {
    use super::find;

    #[test]
    fn text_is_found_in_any_frame_of_a_file() {
        let frame = |text: &str| zstd::bulk::compress(text.repeat(50).as_bytes(), 1).unwrap();
        let file = [&b"plain"[..], &frame("other"), b"\0\0", &frame("ret, sec")].concat();
        assert!(!file.windows(9).any(|part| part == b"secret, s"), "compression hides the text");
        assert!(find(&file, "secret, s").is_some_and(|rest| rest.starts_with(b"secret, s")));
        assert_eq!(find(&file, "plain").as_ref(), Some(&file));
        assert_eq!(find(&file, "absent"), None);
    }
}
