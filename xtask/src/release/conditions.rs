//! The conditions for a release. Its files must follow from one commit, and users must be able to read what it changes.

use std::fs;
use std::path::Path;
use std::process::Command;

use anyhow::{Context, bail, ensure};
use prerequisites::Release;
use support::run;

const CHANGELOG: &str = "CHANGELOG.md";
/// This word takes the place of the date in the heading of the version that is in work.
const UNRELEASED: &str = "unreleased";

#[derive(Clone, Copy, Debug, PartialEq, Eq)]
pub(super) enum Purpose {
    /// The files are made only to try them.
    Trial,
    Publication,
}

/// The name of a version's tag.
pub(super) fn tag(version: &str) -> String {
    format!("v{version}")
}

/// Returns the commit of the checkout in `root`, if that can be released as `version`.
pub(super) fn check(root: &Path, version: &str, purpose: Purpose) -> anyhow::Result<String> {
    let git = |arguments: &[&str]| run::output(Command::new("git").args(arguments).current_dir(root));
    let commit =
        git(&["rev-parse", "HEAD"]).context("a release is made from a clone with its git history")?;
    let commit = commit.trim();
    // An untracked file counts, too: the packages take whole directories.
    let changes = git(&["status", "--porcelain", "--untracked-files=normal"])?;
    ensure!(
        changes.is_empty(),
        "the checkout has changes that no commit has. Commit or remove them:\n{}",
        changes.trim_end()
    );

    let tag = tag(version);
    let is_tagged = !git(&["tag", "--list", &tag])?.is_empty();
    let is_tagged_here = !git(&["tag", "--list", &tag, "--points-at", commit])?.is_empty();
    let is_listed_elsewhere = Release::of_version(version).is_some_and(|release| release.commit != commit);
    if is_listed_elsewhere || (is_tagged && !is_tagged_here) {
        bail!("another commit is released as {version}: raise the version in Cargo.toml");
    }

    let changelog =
        fs::read_to_string(root.join(CHANGELOG)).with_context(|| format!("cannot read {CHANGELOG}"))?;
    check_changelog(&changelog, version, purpose)?;
    Ok(commit.to_owned())
}

fn check_changelog(changelog: &str, version: &str, purpose: Purpose) -> anyhow::Result<()> {
    let heading = format!("## {version} - ");
    let mut lines = changelog.lines();
    let Some(date) = lines.find_map(|line| line.strip_prefix(&heading)).map(str::trim) else {
        bail!(
            "{CHANGELOG} lacks {version}: add the section `{heading}YYYY-MM-DD`, and say there what the release changes"
        );
    };
    let mut section = lines.take_while(|line| !line.starts_with("## "));
    let has_text = section.any(|line| !line.trim().is_empty() && !line.starts_with('#'));
    ensure!(has_text, "the section {version} of {CHANGELOG} is empty: say there what the release changes");
    let may_lack_date = purpose == Purpose::Trial && date == UNRELEASED;
    ensure!(
        is_date(date) || may_lack_date,
        "{CHANGELOG} has no date for {version}: replace `{date}` in its heading with the date, as YYYY-MM-DD, and commit that"
    );
    Ok(())
}

fn is_date(text: &str) -> bool {
    text.replace(|it: char| it.is_ascii_digit(), "0") == "0000-00-00"
}

#[cfg(test)]
mod tests {
    use super::*;

    fn refusal(result: anyhow::Result<impl Sized>) -> String {
        result.err().map(|error| error.to_string()).unwrap_or_default()
    }

    /// A release needs its own dated section with text. A trial needs no date.
    #[test]
    fn the_changelog_must_describe_the_version() {
        for (changelog, purpose, expected) in [
            ("## 7.1.0 - 2030-01-02\r\n\r\n- New.\r\n", Purpose::Publication, ""),
            ("## 7.1.0 - unreleased\n- New.\n", Purpose::Trial, ""),
            ("## 7.1.0 - unreleased\n- New.\n", Purpose::Publication, "has no date"),
            ("## 7.1.0 - 2 January\n- New.\n", Purpose::Trial, "has no date"),
            ("## 17.1.0 - 2030-01-02\n- See 7.1.0.\n", Purpose::Trial, "lacks 7.1.0"),
            (
                "## 7.1.0 - 2030-01-02\n\n### Added\n\n## 7.0.0 - 2029-01-02\n- Old.\n",
                Purpose::Trial,
                "is empty",
            ),
        ] {
            let said = refusal(check_changelog(changelog, "7.1.0", purpose));
            assert!(said.contains(expected) && said.is_empty() == expected.is_empty(), "{changelog}: {said}");
        }
    }

    /// The repository's changelog has the version in work and each release.
    #[test]
    fn the_changelog_has_all_versions() -> anyhow::Result<()> {
        let changelog = fs::read_to_string("../CHANGELOG.md")?;
        for release in prerequisites::RELEASES {
            check_changelog(&changelog, release.version, Purpose::Publication)?;
        }
        check_changelog(&changelog, super::super::VERSION, Purpose::Trial)
    }

    /// A changed file, a new file and a version that another commit has are refused, until the advice is followed.
    #[test]
    fn only_a_clean_commit_is_released() -> anyhow::Result<()> {
        let dir = tempfile::tempdir()?;
        let git = |line: &str| {
            let mut git =
                run::words(&format!("git -c user.name=test -c user.email=test@cadole.invalid {line}"));
            run::output(git.env("GIT_CONFIG_GLOBAL", "/dev/null").current_dir(dir.path()))
        };
        let release = |version| check(dir.path(), version, Purpose::Publication);
        let sections =
            ["7.2.0", "7.1.0", "0.4.0"].map(|version| format!("## {version} - 2030-01-02\n- New.\n"));
        git("init --quiet")?;
        fs::write(dir.path().join(CHANGELOG), sections.concat())?;
        git("add --all")?;
        git("commit --message first")?;
        assert_eq!(release("7.1.0")?, git("rev-parse HEAD")?.trim());
        assert!(refusal(release("0.4.0")).contains("raise the version"));
        git("tag v7.1.0")?;
        release("7.1.0")?;

        for content in ["new", "changed"] {
            fs::write(dir.path().join("page.md"), content)?;
            assert!(refusal(release("7.2.0")).contains("page.md"), "{content}");
            git("add --all")?;
            git("commit --message next")?;
        }
        assert!(refusal(release("7.1.0")).contains("raise the version"));
        release("7.2.0").map(drop)
    }
}
