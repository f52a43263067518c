use crate::tests::tidy::{file, findings_of};

const TARGET: &str = "# Top\n## `GET /v1/a_b`: what, why?\n## Twice\n## Twice\n```\n# Code\n```";

/// Checks a page of the guides beside some other files. `missing` is empty if nothing is wrong.
#[track_caller]
fn check(text: &str, missing: &str) {
    let page = file("docs/guides/a.md", &format!("# Own\n{text}"));
    let found = findings_of(&[page, file("docs/b.md", TARGET), file("docs/images/c.png", "")]);
    assert_eq!(found.len(), usize::from(!missing.is_empty()), "{text}: {found:?}");
    for finding in found {
        assert!(finding.starts_with("docs/guides/a.md:2: the link `"), "{finding}");
        assert!(finding.ends_with(&format!("leads to no {missing}")), "{finding}");
    }
}

#[test]
fn links_lead_to_files_or_folders() {
    for target in
        ["a.md", "./a.md", "../b.md", "/docs/b.md", "../images/", "../b.md \"B\"", "../.."]
    {
        check(&format!("[a]({target})"), "");
    }
    for target in ["b.md", "../b", "../image", "../B.md", "../../../docs/b.md", "b.md#top"] {
        check(&format!("[a](a.md), [`b`]({target})"), "file");
    }
}

#[test]
fn images_and_definitions_are_links() {
    for form in ["![a](PATH)", "<img src=\"PATH\">", "<a href=\"PATH\">", "[a]: PATH"] {
        check(&form.replace("PATH", "../images/c.png"), "");
        check(&form.replace("PATH", "c.png"), "file");
    }
}

#[test]
fn anchors_lead_to_headings() {
    for target in ["#own", "../b.md#top", "../b.md#get-v1a_b-what-why", "../b.md#twice-1"] {
        check(&format!("[a]({target})"), "");
    }
    for target in ["#top", "../b.md#own", "../b.md#Top", "../b.md#twice-2", "../b.md#code"] {
        check(&format!("[a]({target})"), "heading");
    }
}

#[test]
fn addresses_and_code_are_not_checked() {
    check("[a](https://a.example/b.md#c) [b](mailto:b@a.example)", "");
    check("`calls[0](x)` and ``a ` [b](c)``", "");
    check("```js\ncalls[0](x)\n```", "");
}
