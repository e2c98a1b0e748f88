//! The libraries whose code is in the programs.
//!
//! `Cargo.lock` and `cargo metadata` also have the libraries of tests, of build scripts and of other systems. `cargo tree` selects
//! libraries as the build does, so it decides which ones count.

use std::collections::{BTreeMap, BTreeSet};
use std::fs;
use std::path::PathBuf;

use anyhow::Context;
use serde::Deserialize;
use support::run::{self, Profile};

/// A package's name and version.
pub(super) type Key = (String, String);

/// A package of Rust, as `cargo metadata` describes it.
#[derive(Debug, Deserialize)]
pub(super) struct Crate {
    pub(super) name: String,
    pub(super) version: String,
    /// An expression of SPDX.
    pub(super) license: Option<String>,
    pub(super) repository: Option<String>,
    #[serde(default)]
    pub(super) authors: Vec<String>,
    /// `None` for a package of Cadole.
    pub(super) source: Option<String>,
    manifest_path: PathBuf,
}

impl Crate {
    pub(super) fn dir(&self) -> PathBuf {
        self.manifest_path.with_file_name("")
    }
}

/// A library in C or C++ whose sources are a part of a crate. Advisories name such a library, and not its crate.
pub(super) struct Bundled {
    pub(super) in_crate: &'static str,
    pub(super) name: &'static str,
    /// The owner and the name of its repository.
    pub(super) project: &'static str,
    pub(super) license: &'static str,
    /// The files with its licences, within the crate.
    pub(super) license_files: &'static [&'static str],
    /// The header that defines its version, within the crate.
    header: &'static str,
    version: fn(&str) -> Option<String>,
}

const BUNDLED: [Bundled; 3] = [
    Bundled {
        in_crate: "librocksdb-sys",
        name: "RocksDB",
        project: "facebook/rocksdb",
        license: "(Apache-2.0 OR GPL-2.0-only) AND BSD-3-Clause",
        license_files: &["rocksdb/LICENSE.Apache", "rocksdb/LICENSE.leveldb"],
        header: "rocksdb/include/rocksdb/version.h",
        version: |header| {
            let parts = ["ROCKSDB_MAJOR", "ROCKSDB_MINOR", "ROCKSDB_PATCH"].map(|name| defined(header, name));
            Some(format!("{}.{}.{}", parts[0]?, parts[1]?, parts[2]?))
        },
    },
    Bundled {
        in_crate: "aws-lc-sys",
        name: "AWS-LC",
        project: "aws/aws-lc",
        license: "Apache-2.0 AND ISC AND MIT AND BSD-3-Clause",
        license_files: &["aws-lc/LICENSE", "aws-lc/third_party/fiat/LICENSE"],
        header: "aws-lc/include/openssl/base.h",
        version: |header| Some(defined(header, "AWSLC_VERSION_NUMBER_STRING")?.trim_matches('"').to_owned()),
    },
    Bundled {
        in_crate: "libmimalloc-sys",
        name: "mimalloc",
        project: "microsoft/mimalloc",
        license: "MIT",
        license_files: &["mimalloc/LICENSE"],
        header: "mimalloc/include/mimalloc.h",
        version: |header| {
            let number: u32 = defined(header, "MI_MALLOC_VERSION")?.parse().ok()?;
            Some(format!("{}.{}.{}", number / 10_000, number / 100 % 100, number % 100))
        },
    },
];

impl Bundled {
    /// The library that is a part of this crate.
    pub(super) fn of(package: &Crate) -> Option<&'static Self> {
        BUNDLED.iter().find(|bundled| bundled.in_crate == package.name)
    }

    pub(super) fn version_in(&self, package: &Crate) -> anyhow::Result<String> {
        let header = fs::read_to_string(package.dir().join(self.header)).unwrap_or_default();
        (self.version)(&header).with_context(|| {
            format!("{} of {} has no version: correct BUNDLED in {}", self.header, package.name, file!())
        })
    }
}

/// The value of a macro in a header of C.
fn defined<'a>(header: &'a str, name: &str) -> Option<&'a str> {
    let definition = format!("#define {name} ");
    header.lines().find_map(|line| line.strip_prefix(&definition)?.split_whitespace().next())
}

/// The packages of the programs, and all that are linked into them.
pub(crate) struct Libraries {
    /// Each program with its package.
    pub(super) programs: Vec<(&'static str, Key)>,
    /// Each package with its direct dependencies.
    pub(super) crates: BTreeMap<Key, (Crate, BTreeSet<Key>)>,
}

#[derive(Deserialize)]
struct Metadata {
    packages: Vec<Crate>,
}

impl Libraries {
    /// The libraries of the packaged programs, as this profile builds them.
    pub(crate) fn of_programs(profile: Profile) -> anyhow::Result<Self> {
        let mut edges = BTreeMap::new();
        let mut programs = Vec::new();
        for build in run::PACKAGED {
            let mut tree = run::cargo_command();
            tree.args([
                "tree",
                "--locked",
                "--edges=normal,no-proc-macro",
                "--prefix=depth",
                "--format= {p}",
            ]);
            add_edges(&run::output(tree.args(run::selection(profile, build)))?, &mut edges);
            for program in build {
                let package =
                    run::package_of(program).with_context(|| format!("{program} has no package"))?;
                programs.push((*program, (package.to_owned(), super::VERSION.to_owned())));
            }
        }

        let metadata =
            run::output(run::cargo_command().args(["metadata", "--locked", "--format-version=1"]))?;
        let mut described = BTreeMap::new();
        for package in serde_json::from_str::<Metadata>(&metadata)?.packages {
            described.insert((package.name.clone(), package.version.clone()), package);
        }
        // A build with the whole workspace has further packages, which no program reaches.
        let mut crates = BTreeMap::new();
        let mut open: Vec<Key> = programs.iter().map(|(_, package)| package.clone()).collect();
        while let Some(key) = open.pop() {
            if crates.contains_key(&key) {
                continue;
            }
            let package =
                described.remove(&key).with_context(|| format!("cargo does not describe {key:?}"))?;
            let dependencies = edges.remove(&key).unwrap_or_default();
            open.extend(dependencies.iter().cloned());
            crates.insert(key, (package, dependencies));
        }
        Ok(Self { programs, crates })
    }
}

/// Reads the output of `cargo tree`. Each line has the depth of a package, its name, and its version after a `v`.
fn add_edges(tree: &str, edges: &mut BTreeMap<Key, BTreeSet<Key>>) {
    let mut ancestors: Vec<Key> = Vec::new();
    for line in tree.lines() {
        let [depth, name, version, ..] = Vec::from_iter(line.split_whitespace())[..] else { continue };
        let Ok(depth) = depth.parse() else { continue };
        let key = (name.to_owned(), version.trim_start_matches('v').to_owned());
        ancestors.truncate(depth);
        if let Some(parent) = ancestors.last() {
            edges.entry(parent.clone()).or_default().insert(key.clone());
        }
        ancestors.push(key);
    }
}
