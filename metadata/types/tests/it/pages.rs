//! The documentation has no broken links, and the manual uses the field's terms.

use std::path::{Path, PathBuf};

use crate::workspace::{files, read, relative, root};

/// Coinages that a Kafka user would not search for. `reference/cli.md` brings all `--help` output under this check.
const BANNED: [&str; 6] = ["door", "doors", "whoever", "anew", "taken back", "for good"];

fn pages() -> impl Iterator<Item = PathBuf> {
    files(&root(), ".md").into_iter().chain([root().join(".github/CONTRIBUTING.md")])
}

/// Targets of `[text](target)`.
fn links(text: &str) -> impl Iterator<Item = &str> {
    text.split("](").skip(1).filter_map(|rest| rest.split_once(')')).map(|(target, _)| target)
}

/// The anchors that GitHub gives to the headings of a page.
fn anchors(page: &Path) -> Vec<String> {
    let anchor = |heading: &str| {
        let kept = heading.trim_start_matches('#').trim().chars().filter(|c| c.is_alphanumeric() || " -_".contains(*c));
        kept.collect::<String>().to_lowercase().replace(' ', "-")
    };
    read(page).lines().filter(|line| line.starts_with('#')).map(anchor).collect()
}

/// The first banned term in a line, outside code spans. A flag such as `--anew` is a name, not a term.
fn banned_term(line: &str) -> Option<&'static str> {
    let prose = line.split('`').step_by(2).collect::<Vec<_>>().join(" ").to_lowercase();
    let words: Vec<&str> = prose.split(|c: char| !c.is_alphanumeric() && c != '-' && c != '_').collect();
    let padded = format!(" {} ", words.join(" "));
    BANNED.into_iter().find(|term| padded.contains(&format!(" {term} ")))
}

#[test]
fn links_between_pages_hold() {
    let (mut followed, mut broken) = (0, Vec::new());
    for page in pages() {
        let (text, folder) = (read(&page), page.parent().expect("a file is in a folder"));
        for link in links(&text).filter(|link| !link.contains("://")) {
            let (file, anchor) = link.split_once('#').unwrap_or((link, ""));
            let target = if file.is_empty() { page.clone() } else { folder.join(file) };
            if !target.exists() || !(anchor.is_empty() || anchors(&target).iter().any(|found| found == anchor)) {
                broken.push(format!("{}: {link}", relative(&page)));
            }
            followed += 1;
        }
    }
    assert!(broken.is_empty(), "broken links: {broken:#?}");
    assert!(followed > 20, "{followed}");
}

#[test]
fn the_manual_uses_the_terms_of_the_field() {
    assert_eq!(banned_term("It is gone for good."), Some("for good"));
    assert_eq!(banned_term("The Kafka Door's port"), Some("door"));
    assert_eq!(banned_term("The label `door`, or --anew, outdoors"), None);
    let mut found = Vec::new();
    let manual = files(&root().join("deploy/docs"), ".md").into_iter();
    for page in manual.chain([root().join("README.md")]) {
        for (number, line) in read(&page).lines().enumerate() {
            found.extend(banned_term(line).map(|term| format!("{}:{}: {term}", relative(&page), number + 1)));
        }
    }
    assert!(found.is_empty(), "rewrite these sentences in Kafka's terms: {found:#?}");
}
