//! Finds the tests that a filter means. It looks at the sources, so that only the suites with such tests are compiled.

use std::path::Path;

use anyhow::{bail, ensure};

use super::python;
use super::workspace::{Suite, Workspace};

/// Some tests of a suite.
#[derive(Debug, PartialEq, Eq)]
pub(super) struct Part {
    pub(super) suite: Suite,
    /// A regular expression for the names of the tests.
    pub(super) names: String,
    /// The only Python tests that these tests are to run, as `unittest` names them.
    pub(super) python: Option<String>,
}

impl Part {
    pub(super) fn new(suite: Suite, names: String) -> Self {
        Self { suite, names, python: None }
    }

    pub(super) fn whole(suite: Suite) -> Self {
        Self::new(suite, "^".to_owned())
    }

    pub(super) fn filterset(&self) -> String {
        format!("({} & test(/{}/))", self.suite.filterset(), self.names)
    }
}

/// The tests of a filter. A path is relative to `here`, or else to the workspace.
pub(super) fn resolve(workspace: &Workspace, here: &Path, filter: &str) -> anyhow::Result<Vec<Part>> {
    let (place, name) = filter.split_once("::").unwrap_or((filter, ""));
    let is_name = |text: &str| text.chars().all(|it| it.is_ascii_alphanumeric() || "_:.".contains(it));
    ensure!(
        !filter.is_empty() && is_name(name),
        "{filter:?} is no filter: `cargo xtask test --help` has examples"
    );
    // `s3::locks` is the name of a test, although `s3` is a directory.
    let may_be_path = place == filter || place.contains(['/', '.']);
    let path = [here, &workspace.root]
        .iter()
        .find_map(|dir| dir.join(place).canonicalize().ok())
        .filter(|_| may_be_path);
    let parts = match path {
        Some(path) if python::is_in_suites(workspace, &path) => python::resolve(workspace, &path, name)?,
        Some(path) => by_path(workspace, &path, name),
        None if place.contains(['/', '.']) => bail!("{place}: there is no such file or directory"),
        None => {
            let named = workspace.suites().filter(|suite| suite.name == filter || suite.package == filter);
            let named: Vec<_> = named.map(Part::whole).collect();
            if named.is_empty() && is_name(filter) { by_name(workspace, filter)? } else { named }
        }
    };
    ensure!(!parts.is_empty(), "no test matches {filter:?}: `cargo xtask test --help` has examples");
    Ok(parts)
}

fn by_path(workspace: &Workspace, path: &Path, name: &str) -> Vec<Part> {
    let part = |suite: Suite| {
        let module = if suite.sources.starts_with(path) { String::new() } else { suite.module(path)? };
        Some(Part::new(suite, format!("^{module}.*{name}")))
    };
    workspace.suites().filter_map(part).collect()
}

/// The suites in which each part of the name occurs in the name of a module or a test. Macros can define tests in any form, so
/// without such a suite, any mention counts.
fn by_name(workspace: &Workspace, name: &str) -> anyhow::Result<Vec<Part>> {
    let mut defining = Vec::new();
    let mut mentioning = Vec::new();
    for suite in workspace.suites() {
        let code = suite.code()?;
        let has_all = |has: fn(&str, &str) -> bool| {
            name.split_inclusive("::")
                .all(|word| code.iter().any(|(module, text)| module.contains(word) || has(text, word)))
        };
        if has_all(defines) {
            defining.push(Part::new(suite, name.to_owned()));
        } else if has_all(|text, word| text.contains(word.trim_end_matches(':'))) {
            mentioning.push(Part::new(suite, name.to_owned()));
        }
    }
    Ok(if defining.is_empty() { mentioning } else { defining })
}

fn defines(code: &str, word: &str) -> bool {
    let is_module =
        |line: &str| line.trim_start().starts_with("mod ") && line.replace(" {", "::").contains(word);
    code.lines().any(is_module) || tests_in(code).any(|(name, _)| name.contains(word))
}

/// The name of each test function, and its code up to the next closing brace that begins a line.
pub(super) fn tests_in(code: &str) -> impl Iterator<Item = (&str, &str)> {
    let attributes = code.match_indices("#[test]").chain(code.match_indices("#[tokio::test"));
    attributes.filter_map(|(start, _)| {
        let (name, rest) = code[start..].split_once("fn ")?.1.split_once('(')?;
        Some((name, rest.split("\n}").next()?))
    })
}

#[cfg(test)]
mod tests {
    use super::*;

    fn found(filter: &str) -> anyhow::Result<Vec<String>> {
        let workspace = Workspace::read()?;
        let text = |part: &Part| {
            format!("{} {} {}", part.suite.name, part.names, part.python.as_deref().unwrap_or("-"))
        };
        Ok(resolve(&workspace, &workspace.root.join("meta"), filter)?.iter().map(text).collect())
    }

    /// Each form of a filter leads to the one suite that has the tests.
    #[test]
    fn filters_select_their_suite() {
        for (filter, expected) in [
            ("meta/src/server", "meta ^server::.* -"),
            ("src/raft/mod.rs::golden", "meta ^raft::.*golden -"),
            ("codec/tests/no_memory.rs", "no_memory ^.* -"),
            ("scenarios", "scenarios ^ -"),
            ("cadole-gateway", "cadole-s3 ^ -"),
            ("golden_votes", "meta golden_votes -"),
            ("s3::locks_hold", "clusters s3::locks_hold -"),
            ("tests/s3/locks.py", "clusters ^s3::locks_hold$ locks"),
            ("tests/portal/forms.py", "clusters ^portal::pages_admit_only_the_right_people$ forms"),
            (
                "tests/vault/cases.py::Mistakes::test_a",
                "clusters ^vault::mistakes_change_nothing$ cases.Mistakes.test_a",
            ),
        ] {
            assert_eq!(found(filter).expect(filter), [expected]);
        }
    }

    /// A filter that means no test is an error before anything is compiled.
    #[test]
    fn wrong_filters_are_refused() {
        for filter in
            ["", "meta/src/none.rs", "docs", "a|b", "meta/::a)", "tests/s3/servers.py", &"zq".repeat(4)]
        {
            assert!(found(filter).is_err(), "{filter}");
        }
    }
}
