//! The packages of the workspace and their test programs, as cargo describes them.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::{Path, PathBuf};

use serde::Deserialize;
use support::run;
use support::tree::Tree;

/// The package whose tests start real processes.
pub(super) const REAL: &str = "cadole-tests";

/// The output of `cargo metadata`. All paths are absolute.
#[derive(Deserialize)]
pub(crate) struct Workspace {
    #[serde(rename = "workspace_root")]
    pub(super) root: PathBuf,
    pub(super) packages: Vec<Package>,
}

#[derive(Deserialize)]
pub(super) struct Package {
    pub(super) name: String,
    pub(super) manifest_path: PathBuf,
    pub(super) features: BTreeMap<String, Vec<String>>,
    dependencies: Vec<Dependency>,
    targets: Vec<Target>,
}

impl Package {
    /// The name of the package's library.
    pub(super) fn library(&self) -> Option<&str> {
        self.targets.iter().find(|target| target.kind == ["lib"]).map(|target| &*target.name)
    }
}

#[derive(Deserialize)]
struct Dependency {
    name: String,
    kind: Option<String>,
}

#[derive(Deserialize)]
struct Target {
    name: String,
    kind: [String; 1],
    src_path: PathBuf,
    test: bool,
}

/// A test program: the unit tests of a library or a program, or an integration test.
#[derive(Clone, Debug, PartialEq, Eq, PartialOrd, Ord)]
pub(super) struct Suite {
    pub(super) package: String,
    /// `lib`, `bin` or `test`.
    pub(super) kind: String,
    pub(super) name: String,
    /// The directory of the sources, or the only source file.
    pub(super) sources: PathBuf,
}

impl Workspace {
    pub(crate) fn read() -> anyhow::Result<Self> {
        let metadata =
            run::output(run::cargo_command().args(["metadata", "--no-deps", "--format-version=1"]))?;
        Ok(serde_json::from_str(&metadata)?)
    }

    pub(super) fn suites(&self) -> impl Iterator<Item = Suite> {
        self.packages.iter().flat_map(|package| {
            package.targets.iter().filter(|target| target.test).map(|target| {
                let mut sources = target.src_path.clone();
                if sources.ends_with("lib.rs") || sources.ends_with("main.rs") {
                    sources.pop();
                }
                Suite {
                    package: package.name.clone(),
                    kind: target.kind[0].clone(),
                    name: target.name.clone(),
                    sources,
                }
            })
        })
    }

    /// The innermost package that contains a file.
    pub(super) fn owner(&self, file: &Path) -> Option<&str> {
        let dirs = self
            .packages
            .iter()
            .filter_map(|package| Some((package.manifest_path.parent()?, &*package.name)));
        dirs.filter(|(dir, _)| file.starts_with(dir)).max().map(|(_, name)| name)
    }

    /// These packages, and all whose code or tests are compiled with one of them.
    pub(super) fn with_dependents<'a>(&'a self, mut changed: BTreeSet<&'a str>) -> BTreeSet<&'a str> {
        let users = |of: &BTreeSet<&str>, with_tests: bool| -> Vec<&str> {
            let counts =
                |it: &Dependency| of.contains(&*it.name) && (with_tests || it.kind.as_deref() != Some("dev"));
            let users = self.packages.iter().filter(|package| package.dependencies.iter().any(counts));
            users.map(|package| &*package.name).filter(|name| !of.contains(name)).collect()
        };
        while let Some(user) = users(&changed, false).pop() {
            changed.insert(user);
        }
        changed.extend(users(&changed, true));
        changed
    }

    /// Selects the packages without a library. They ask for all features of the workspace: see `xtask/features`.
    pub(crate) fn feature_arguments(&self) -> Vec<String> {
        self.packages
            .iter()
            .filter(|package| package.library().is_none())
            .map(|package| format!("--package={}", package.name))
            .collect()
    }

    /// The arguments with which cargo builds these suites from the libraries that the whole workspace uses.
    pub(super) fn cargo_arguments<'a>(&self, suites: impl IntoIterator<Item = &'a Suite>) -> Vec<String> {
        let mut arguments = BTreeSet::from_iter(self.feature_arguments());
        for Suite { package, kind, name, .. } in suites {
            arguments.insert(format!("--package={package}"));
            arguments.insert(if kind == "lib" { "--lib".to_owned() } else { format!("--{kind}={name}") });
        }
        arguments.into_iter().collect()
    }
}

impl Suite {
    /// The suite in nextest's language for filters.
    pub(super) fn filterset(&self) -> String {
        let Self { package, kind, name, .. } = self;
        match kind.as_str() {
            "lib" => format!("binary_id(={package})"),
            "test" => format!("binary_id(={package}::{name})"),
            _ => format!("binary_id(={package}::{kind}/{name})"),
        }
    }

    /// The module of a source file or directory, such as `raft::node::`. It is empty for the root.
    pub(super) fn module(&self, path: &Path) -> Option<String> {
        let inner = path.strip_prefix(&self.sources).ok()?.with_extension("");
        let names = inner.iter().filter(|name| !["lib", "main", "mod"].iter().any(|root| name == root));
        Some(names.map(|name| format!("{}::", name.display())).collect())
    }

    /// The module and the code of each source file, without the lines of comments.
    pub(super) fn code(&self) -> anyhow::Result<Vec<(String, String)>> {
        let mut files = vec![self.sources.clone()];
        if self.sources.is_dir() {
            files =
                Tree::of(&self.sources)?.files.into_iter().map(|(file, _)| self.sources.join(file)).collect();
        }
        let mut code = Vec::new();
        for file in files.iter().filter(|file| file.extension().is_some_and(|end| end == "rs")) {
            let text = fs::read_to_string(file)?;
            let lines = text.split_inclusive('\n').filter(|line| !line.trim_start().starts_with("//"));
            code.push((self.module(file).unwrap_or_default(), lines.collect()));
        }
        Ok(code)
    }
}

#[cfg(test)]
mod tests {
    use super::*;

    /// Cargo compiles nothing again after `.ci/run` has copied a checkout, so such a test would read the files of the original.
    #[test]
    fn no_test_has_the_path_of_its_checkout_compiled_in() -> anyhow::Result<()> {
        for suite in Workspace::read()?.suites() {
            for (module, code) in suite.code()? {
                let has_path = ["MANIFEST", "TARGET", "BIN_EXE"]
                    .iter()
                    .any(|name| code.contains(&format!("env!(\"CARGO_{name}")));
                assert!(
                    !has_path,
                    "{}::{module}: use the working directory, or `prerequisites::real_disk`",
                    suite.name
                );
            }
        }
        Ok(())
    }
}
