use crate::documents::NOTE;
use crate::tests::tidy::{file, findings_of, passes};
use crate::tidy::length::CEILINGS;

fn words(count: usize) -> String {
    "word\n".repeat(count)
}

#[test]
fn the_pages_of_a_part_share_its_ceiling() {
    let (part, ceiling) = CEILINGS[1];
    let page = |name: &str, count| file(&format!("{part}{name}.md"), &words(count));
    let elsewhere = || file("docs/guides/c.md", &words(9));
    assert!(findings_of(&[page("a", ceiling - 5), page("b", 5), elsewhere()]).is_empty());

    let found = findings_of(&[page("a", ceiling - 5), page("b", 6), elsewhere()]);
    let expected = format!("{part}: {} words; the ceiling is {ceiling}.", ceiling + 1);
    assert!(matches!(&found[..], [only] if only.starts_with(&expected)), "{found:?}");
}

#[test]
fn only_the_changelog_and_generated_pages_have_no_ceiling() {
    let long = words(20_000);
    passes("docs/CHANGELOG.md", &long);
    passes("docs/reference/a.md", &format!("# A\n\n{NOTE}\n\n{long}"));
    // A generated table does not make its page generated.
    let with_table = format!("# A\n\n{long}\n{NOTE}\n");
    for (path, text) in [("docs/reference/a.md", &with_table), ("docs/new/a.md", &long)] {
        assert_eq!(findings_of(&[file(path, text)]).len(), 1, "{path}");
    }
}
