//! Builds and installs the programs that tests on real processes start. A selection gets only those that it uses.

use std::path::Path;

use support::packages::{self, install};
use support::{run, tools};

use super::selection::Test;
use super::services;

/// Provides programs, in the directory of Cadole's own if they are not installed.
type Provide = fn(&Path) -> anyhow::Result<()>;

/// Each need, with the tests that have it. A test is named by the beginning of `SUITE::MODULE::NAME`.
const NEEDS: [(&str, Provide); 15] = [
    ("disks campaigns::chaos", |_| packages::ensure_for_root()),
    ("clusters::{encryption,portal,released,service_safety,vault}", |_| packages::ensure_for_root()),
    ("clusters::{encryption,released,vault} campaigns::chaos", |_| install([&packages::ZSTD])),
    ("clusters::{dev,encryption,portal,rehearsal,released,s3,tenants,vault}", |_| {
        install([&packages::S3_CLIENTS])
    }),
    ("clusters::{monitoring,portal,s3}", |_| install([&packages::BROWSER])),
    ("clusters::{encryption,monitoring,portal,released,s3,vault}", |_| install([&packages::OPENSSL])),
    ("clusters::portal", |bin| install([&packages::PORTAL]).and_then(|()| tools::link_portal_modules(bin))),
    ("clusters::systemd", |_| install([&packages::SYSTEMD])),
    ("clusters::{init,monitoring,s3}", tools::link_servers),
    ("clusters::s3::{buckets_are_imported,long_imports}", tools::link_minio),
    ("clusters::s3::more_programs", |_| install([&packages::HAPROXY, &packages::PGBACKREST])),
    ("clusters::s3::more_programs", tools::link_s3_clients),
    ("clusters::s3::programs_prune", |_| install([&packages::PGBACKREST, &packages::SKOPEO])),
    ("clusters::s3::programs_prune", tools::link_applications),
    (
        "clusters::{encryption::objects_of_services,library::,objects::programs_of,released::api,services::}",
        services::build,
    ),
];

/// Cadole's own programs, with the tests that start them.
const PROGRAMS: [(&str, &[&str]); 4] = [
    ("clusters campaigns::chaos", &run::INSTALLED),
    ("clusters::{encryption,released,vault}", &[run::LAUNCHER]),
    ("campaigns::chaos", &[run::CHAOS]),
    ("campaigns::simulator", &["cadole-sim"]),
];

pub(super) fn provide(tests: &[Test]) -> anyhow::Result<()> {
    let names: Vec<_> = tests.iter().map(|test| format!("{}::{}", test.suite, test.name)).collect();
    let is_needed = |by: &str| names.iter().any(|name| by.split(' ').any(|pattern| matches(pattern, name)));
    let programs = PROGRAMS.iter().filter(|(by, _)| is_needed(by)).flat_map(|(_, programs)| *programs);
    let programs: Vec<&str> = programs.copied().collect();
    if !programs.is_empty() {
        run::build(run::Profile::Dev, &programs)?;
    }
    let bin = run::target_directory()?.join("debug");
    NEEDS.iter().filter(|(by, _)| is_needed(by)).try_for_each(|(_, provide)| provide(&bin))
}

/// A pattern may end with alternatives in braces.
fn matches(pattern: &str, name: &str) -> bool {
    let (start, ends) = pattern.trim_end_matches('}').split_once('{').unwrap_or((pattern, ""));
    name.strip_prefix(start).is_some_and(|rest| ends.split(',').any(|end| rest.starts_with(end)))
}
