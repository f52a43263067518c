use crate::documents::NOTE;
use crate::tests::tidy::{fails, passes};

/// A line that begins with `start` and continues with words up to this width.
fn line(start: &str, columns: usize) -> String {
    start.chars().chain("ab ".chars().cycle()).take(columns - 1).chain(['.']).collect()
}

#[test]
fn comments_end_at_column_100() {
    for start in ["// ", "/// ", "//! ", "    // ", "/// * ", "let a = 1; // "] {
        passes("raft/src/a.rs", &line(start, 100));
        fails("raft/src/a.rs", &format!("\n{}", line(start, 101)), 2, "101 columns");
    }
}

#[test]
fn code_strings_and_code_blocks_of_comments_may_be_wider() {
    passes("raft/src/a.rs", &line("let ", 120));
    passes("raft/src/a.rs", &format!("\"\n{}\n\"", line("// ", 120)));
    passes("raft/src/a.rs", &line("/// | ", 120));
    let wide = line("//! ", 120);
    fails("raft/src/a.rs", &format!("//! ```text\n{wide}\n//! ```\n{wide}"), 4, "120 columns");
}

#[test]
fn prose_ends_at_column_100() {
    for start in ["", "* ", "  1. ", "> ", "`a b` ", "[a b](https://a.example) ", "\u{b5}s "] {
        passes("docs/a.md", &line(start, 100));
        fails("docs/a.md", &line(start, 101), 1, "101 columns");
    }
}

#[test]
fn tables_code_blocks_and_generated_pages_may_be_wider() {
    let wide = line("", 120);
    passes("docs/a.md", &line("| ", 120));
    passes("docs/a.md", &line("<img ", 120));
    passes("docs/a.md", &format!("# A\n\n{NOTE}\n\n{wide}"));
    fails("docs/a.md", &format!("  ```sh\n{wide}\n  ```\n{wide}"), 4, "120 columns");
    fails("docs/a.md", &format!("````\n```\n{wide}\n````\n{wide}"), 5, "120 columns");
}

#[test]
fn one_long_word_link_or_piece_of_code_may_be_wider() {
    let words = line("", 120);
    for piece in ["a".repeat(120), format!("[{words}](https://a.example)."), format!("`{words}`,")]
    {
        for start in ["", "  ", "* ", "12. "] {
            passes("docs/a.md", &format!("{start}{piece}"));
        }
        passes("raft/src/a.rs", &format!("/// {piece}"));
        fails("docs/a.md", &format!("see {piece}"), 1, "columns");
    }
}
