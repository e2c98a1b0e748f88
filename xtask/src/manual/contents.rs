//! mdBook renders only the pages that `SUMMARY.md` lists, and silently leaves out the others.

use std::fs;
use std::path::Path;

use super::pages;

/// The first line of a page that exists only for the links of released versions.
const MOVED: &str = "# This page has moved";

pub(super) fn has_moved(page: &str) -> bool {
    page.starts_with(MOVED)
}

/// Checks that the table of contents lists each page below `docs` under its title.
pub(super) fn check(docs: &Path) -> anyhow::Result<()> {
    let contents = fs::read_to_string(docs.join("SUMMARY.md"))?;
    let mut missing = Vec::new();
    for page in pages::below(docs)? {
        let text = fs::read_to_string(docs.join(&page))?;
        if page == Path::new("SUMMARY.md") || has_moved(&text) {
            continue;
        }
        let title = text.lines().next().unwrap_or_default().trim_start_matches("# ");
        let entry = format!("[{title}]({})", page.display());
        if !contents.contains(&entry) {
            missing.push(entry);
        }
    }
    anyhow::ensure!(missing.is_empty(), "add these entries to docs/SUMMARY.md:\n{}", missing.join("\n"));
    Ok(())
}

#[cfg(test)]
mod tests {
    use super::*;

    /// A page that is not listed, or under another title, is named. A forwarding page needs no entry.
    #[test]
    fn each_page_is_listed_under_its_title() -> anyhow::Result<()> {
        let docs = tempfile::tempdir()?;
        let write = |name, text| fs::write(docs.path().join(name), text);
        write("SUMMARY.md", "# Contents\n\n- [Disks](disks.md)\n")?;
        write("disks.md", "# Disks\n")?;
        write("old.md", MOVED)?;
        check(docs.path())?;

        write("disks.md", "# Replace a disk\n")?;
        write("nodes.md", "# Nodes\n")?;
        let error = check(docs.path()).expect_err("two entries are missing").to_string();
        assert!(error.ends_with("\n[Replace a disk](disks.md)\n[Nodes](nodes.md)"), "{error}");
        Ok(())
    }
}
