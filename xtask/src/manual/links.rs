//! Checks that each link leads to an existing page and anchor. Links to other hosts are left out, so the check needs no network.

use std::fs;
use std::path::{Path, PathBuf};
use std::process::Command;

use anyhow::Context;
use support::tree::Tree;
use support::{tools, tree};

use super::{contents, pages};

/// The version that is compiled where lychee is neither installed nor available from conda-forge.
const LYCHEE_VERSION: &str = "0.25.1";
/// Messages, comments and units name a page by one of these beginnings and its path below `docs`.
const BEGINNINGS: [&str; 2] = ["docs/", "/usr/share/doc/cadole/"];

/// Checks the links in the Markdown files of the checkout, and the pages that its other files name.
pub(super) fn check_checkout() -> anyhow::Result<()> {
    let (markdown, others): (Vec<_>, Vec<_>) =
        tree::files_of_checkout()?.into_iter().partition(|file| pages::is_page(file));
    lychee(&markdown)?;
    let mut wrong = Vec::new();
    for file in others {
        // A file that is not text names no page.
        let Ok(text) = fs::read_to_string(&file) else { continue };
        for page in named_pages(&text) {
            match fs::read_to_string(Path::new("docs").join(page)) {
                Err(_) => wrong.push(format!("{} names {page}, which does not exist", file.display())),
                Ok(text) if contents::has_moved(&text) => {
                    wrong.push(format!("{} names {page}, which has moved", file.display()));
                }
                Ok(_) => {}
            }
        }
    }
    anyhow::ensure!(wrong.is_empty(), "{}", wrong.join("\n"));
    Ok(())
}

/// Checks the manual as the package has it: its Markdown, and its site.
pub(super) fn check_installed(manual: &Path) -> anyhow::Result<()> {
    let mut files = Vec::new();
    for (file, _) in Tree::of(manual)?.files {
        let is_html = file.extension().is_some_and(|extension| extension == "html");
        // A web server shows this page under any address, so its links begin at the server's root.
        if pages::is_page(&file) || (is_html && !file.ends_with("404.html")) {
            files.push(manual.join(file));
        }
    }
    lychee(&files)
}

fn lychee(files: &[PathBuf]) -> anyhow::Result<()> {
    let mut lychee = Command::new(tools::of_cargo("lychee", LYCHEE_VERSION)?);
    lychee.args(["--offline", "--include-fragments", "--no-progress", "--"]).args(files);
    eprintln!("+ lychee, for {} files", files.len());
    let result = lychee.output().context("cannot run lychee")?;
    let report = String::from_utf8_lossy(&result.stdout) + String::from_utf8_lossy(&result.stderr);
    anyhow::ensure!(result.status.success(), "some links lead nowhere:\n{report}");
    Ok(())
}

/// The pages that this text names, as paths below `docs`.
fn named_pages(text: &str) -> Vec<&str> {
    let is_in_path = |character: char| character.is_ascii_alphanumeric() || "/-_.".contains(character);
    let mut named = Vec::new();
    for beginning in BEGINNINGS {
        for after in text.split(beginning).skip(1) {
            let path = after.split(|character| !is_in_path(character)).next().unwrap_or_default();
            let path = path.trim_end_matches('.');
            if pages::is_page(Path::new(path)) {
                named.push(path);
            }
        }
    }
    named
}

#[cfg(test)]
mod tests {
    use super::*;

    #[test]
    fn pages_are_found_in_messages_and_units() {
        let text = "see docs/health.md. (`docs/users/s3.md`), docs/pictures\nfile:/usr/share/doc/cadole/glossary.md#a";
        assert_eq!(named_pages(text), ["health.md", "users/s3.md", "glossary.md"]);
    }

    /// A missing page and a missing anchor each fail the check, in Markdown and in HTML.
    #[test]
    fn broken_links_are_noticed() -> anyhow::Result<()> {
        for (name, text, passes) in [
            ("page.md", "# Title\n[a](page.md#title)", true),
            ("page.md", "# Title\n[a](page.md#other)", false),
            ("page.md", "[a](other.md)", false),
            ("page.html", "<a id=\"a\" href=\"page.html#a\">a</a>", true),
            ("page.html", "<a href=\"page.html#a\">a</a>", false),
        ] {
            let manual = tempfile::tempdir()?;
            fs::write(manual.path().join(name), text)?;
            assert_eq!(check_installed(manual.path()).is_ok(), passes, "{text}");
        }
        Ok(())
    }
}
