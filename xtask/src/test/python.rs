//! Finds the Rust tests that run a Python module. They name its tests in strings, as `unittest` does.

use std::fs;
use std::path::Path;

use super::filter::{Part, tests_in};
use super::workspace::{REAL, Workspace};

/// Each directory of Python tests, with the modules of the suite `clusters` that run them.
const DIRECTORIES: [(&str, &[&str]); 5] = [
    ("tests/portal", &["portal::", "released::"]),
    ("tests/s3", &["s3::", "released::", "rehearsal::"]),
    ("tests/advice", &["advice::"]),
    ("tests/tutorial", &["dev::"]),
    ("tests/vault", &["vault::", "encryption::", "released::"]),
];

fn runners(workspace: &Workspace, path: &Path) -> &'static [&'static str] {
    let found = DIRECTORIES.iter().find(|(dir, _)| path.starts_with(workspace.root.join(dir)));
    found.map_or(&[], |(_, modules)| modules)
}

pub(super) fn is_in_suites(workspace: &Workspace, path: &Path) -> bool {
    !runners(workspace, path).is_empty()
}

/// The tests that run a directory or a file. `inner` is empty, a class, or a class and a method.
pub(super) fn resolve(workspace: &Workspace, path: &Path, inner: &str) -> anyhow::Result<Vec<Part>> {
    let mut parts = Vec::new();
    if path.is_dir() {
        for entry in fs::read_dir(path)? {
            parts.extend(resolve(workspace, &entry?.path(), inner)?);
        }
    }
    let Some(file) = path.file_name().and_then(|name| name.to_str()?.strip_suffix(".py")) else {
        return Ok(parts);
    };
    let wanted = format!("{file}.{}", inner.replace("::", ".")).trim_end_matches('.').to_owned();
    let names_it = |code: &str| code.split('"').any(|text| prerequisites::narrower(text, &wanted).is_some());
    for suite in workspace.suites().filter(|suite| suite.package == REAL) {
        for (module, code) in suite.code()?.iter().filter(|(_, code)| names_it(code)) {
            let Some(top) = runners(workspace, path).iter().find(|top| module.starts_with(**top)) else {
                continue;
            };
            let tests = tests_in(code).filter(|(_, body)| names_it(body));
            let mut names: Vec<_> = tests.map(|(name, _)| format!("^{module}{name}$")).collect();
            if names.is_empty() && code.contains(&format!("\"{file}.")) {
                // A function that several tests share runs the module.
                names.push(format!("^{top}"));
            }
            parts.extend(names.into_iter().map(|names| Part {
                suite: suite.clone(),
                names,
                python: Some(wanted.clone()),
            }));
        }
    }
    Ok(parts)
}
