//! The pages of the manual for a reader who has no checkout, and so cannot follow a link to the source.

use std::fs;
use std::path::{Path, PathBuf};

use support::tree::Tree;
use support::{run, tree};

/// The pages at the top of the repository that join the manual.
const TOP_PAGES: [&str; 2] = ["CHANGELOG.md", "SECURITY.md"];

/// The Markdown files below `dir`, relative to it.
pub(super) fn below(dir: &Path) -> anyhow::Result<Vec<PathBuf>> {
    let files = Tree::of(dir)?.files.into_iter().map(|(file, _)| file);
    Ok(files.filter(|file| is_page(file)).collect())
}

pub(super) fn is_page(file: &Path) -> bool {
    file.extension().is_some_and(|extension| extension == "md")
}

/// Copies `docs` and [`TOP_PAGES`] into `manual`, with links that work there.
pub(super) fn copy(manual: &Path) -> anyhow::Result<()> {
    let repository = run::root()?;
    let docs = repository.join("docs");
    tree::mirror(&docs, manual)?;
    for page in below(&docs)? {
        let up = "../".repeat(page.components().count());
        let text = with_top_pages_in_manual(&fs::read_to_string(docs.join(&page))?, &up);
        fs::write(manual.join(page), without_links(&text, &up))?;
    }
    for name in TOP_PAGES {
        let text = fs::read_to_string(repository.join(name))?;
        fs::write(manual.join(name), text.replace("](docs/", "]("))?;
    }
    Ok(())
}

/// The page with links to [`TOP_PAGES`] that lead one directory less far up, to the top of the manual.
///
/// `up` leads from the page to the top of the repository.
fn with_top_pages_in_manual(page: &str, up: &str) -> String {
    let to_manual = up.strip_prefix("../").unwrap_or(up);
    let mut page = page.to_owned();
    for name in TOP_PAGES {
        page = page.replace(&format!("]({up}{name}"), &format!("]({to_manual}{name}"));
    }
    page
}

/// The page with text in place of the links whose targets begin with `up`.
fn without_links(page: &str, up: &str) -> String {
    let mut page = without_references(page, up);
    while let Some((before, after)) = page.split_once(&format!("]({up}"))
        && let Some((before, text)) = before.rsplit_once('[')
        && let Some((path, after)) = after.split_once(')')
    {
        let place =
            if text.trim_matches('`') == path { String::new() } else { format!(" (`{path}` in the source)") };
        page = format!("{before}{text}{place}{after}");
    }
    page
}

/// The same for links of the form `[label]`, whose target stands in a line `[label]: target`.
fn without_references(page: &str, up: &str) -> String {
    let mut kept = String::new();
    let mut labels = Vec::new();
    for line in page.split_inclusive('\n') {
        match line.split_once(&format!("]: {up}")) {
            Some((label, _)) => labels.push(label.trim_start_matches('[')),
            None => kept += line,
        }
    }
    for label in labels {
        // The label may also be the text of a link that has its own target.
        let reference = format!("[{label}]");
        let pieces =
            Vec::from_iter(kept.split(&format!("{reference}(")).map(|it| it.replace(&reference, label)));
        kept = pieces.join(&format!("{reference}("));
    }
    kept
}

#[cfg(test)]
mod tests {
    /// Links within the manual stay, and a path is named once.
    #[test]
    fn links_to_the_source_become_text() {
        let page = "[S3](../s3.md), [tests](../../sim), [`os`](../../os), [`env`] and [`env`](a.md)\n[`env`]: ../../env\n";
        assert_eq!(
            super::without_links(page, "../../"),
            "[S3](../s3.md), tests (`sim` in the source), `os`, `env` and [`env`](a.md)\n"
        );
    }

    #[test]
    fn links_to_the_changelog_stay_in_the_manual() {
        let page = "[new](../../CHANGELOG.md#added), [rules](../../CONTRIBUTING.md)";
        assert_eq!(
            super::with_top_pages_in_manual(page, "../../"),
            "[new](../CHANGELOG.md#added), [rules](../../CONTRIBUTING.md)"
        );
    }
}
