//! Renders the pages with mdBook.

use std::fs;
use std::path::Path;
use std::process::Command;

use support::tree::Tree;
use support::{run, tools, tree};

use super::pages;

/// The version that is compiled where mdBook is neither installed nor available from conda-forge.
const MDBOOK_VERSION: &str = "0.5.4";
/// The files of `xtask/manual` that mdBook reads.
const SETTINGS: [&str; 2] = ["book.toml", "site.css"];

/// Renders the pages in `manual` into the directory `site`.
pub(super) fn render(manual: &Path, site: &Path) -> anyhow::Result<()> {
    let book = tempfile::tempdir()?;
    for name in SETTINGS {
        fs::copy(run::root()?.join("xtask/manual").join(name), book.path().join(name))?;
    }
    let source = book.path().join("src");
    tree::mirror(manual, &source)?;
    for page in pages::below(&source)? {
        let path = source.join(&page);
        if page != Path::new("SUMMARY.md") {
            fs::write(&path, with_links_to_indexes(&fs::read_to_string(&path)?))?;
        }
    }
    let mut mdbook = Command::new(tools::of_cargo("mdbook", MDBOOK_VERSION)?);
    run::check(mdbook.env("MDBOOK_LOG", "warn").arg("build").arg(book.path()).arg("--dest-dir").arg(site))?;
    mark_as_french(&site.join("fr"))
}

/// mdBook renders a `README.md` as `index.html`, but does not correct the links to it.
fn with_links_to_indexes(page: &str) -> String {
    let mut pieces = Vec::new();
    for (index, piece) in page.split("](").enumerate() {
        match piece.split_once(')') {
            Some((target, after)) if index > 0 && !target.contains("://") => {
                pieces.push(format!("{}){after}", target.replace("README.md", "index.md")));
            }
            _ => pieces.push(piece.to_owned()),
        }
    }
    pieces.join("](")
}

/// A book has one language. Without this mark, a screen reader would pronounce the guide for towns as English.
fn mark_as_french(dir: &Path) -> anyhow::Result<()> {
    for (file, _) in Tree::of(dir)?.files {
        let path = dir.join(file);
        let html = fs::read_to_string(&path)?;
        anyhow::ensure!(html.contains("<main>"), "{} has no <main> for its language", path.display());
        fs::write(path, html.replace("<main>", "<main lang=\"fr\">"))?;
    }
    Ok(())
}

#[cfg(test)]
mod tests {
    #[test]
    fn only_links_lead_to_indexes() {
        let page = "(README.md) [a](fr/README.md#b) (`README.md#c`) [d](https://example.org/README.md)";
        assert_eq!(super::with_links_to_indexes(page), page.replace("fr/README", "fr/index"));
    }
}
