//! Data of released versions remains readable, and released programs work together with current ones.
//!
//! A released cluster has fixed ports. So the tests that open one wait for one another, and `.config/nextest.toml` starts them at
//! different times. The scripts have networks of their own.

mod equal_rows;
mod gateways;
mod leftovers;
mod limits;
mod mixed;
mod objects;
mod open;
mod os_api;
mod recode;
mod status;
mod upgrade;

use std::process::Command;
use std::time::Duration;

use tests::program;
use tests::released::Released;

/// Longest time until the shards of a slot are repaired.
const HEALING: Duration = Duration::from_secs(120);

/// Runs a class of tests in `tests/vault`, with the programs and the files of a release.
pub(super) fn run_script(release: &str, class: &str) {
    let Some(version) = Released::find(release) else { return };
    let dir = tempfile::tempdir().expect("a directory");
    let programs = version.programs(dir.path());
    crate::vault::run(class, &[("RELEASED", &programs), ("RELEASE_FILES", version.folder())]);
}

/// The program with the signatures of 0.3.0 was compiled from the packages of the libraries.
#[test]
fn api_of_the_third_release_compiles() {
    program::run(&mut Command::new(program::path("released-api-3"))).ok();
}

/// The released vault continues its copy, takes over, and serves all objects, also the encrypted and the public ones.
#[test]
fn the_vault_of_0_4_takes_over() {
    run_script("0.4.0", "released_files.Vault");
}

#[test]
fn the_vault_of_0_3_takes_over() {
    run_script("0.3.0", "released_files.Vault");
}

/// The backups, the exported keys, the proof and the invitation stay usable. Portals and gateways may differ by a version.
#[test]
fn records_and_portals_of_0_4_stay_usable() {
    run_script("0.4.0", "released_files.Records");
}

#[test]
#[ignore = "nightly: the same script runs with 0.4.0 on each change"]
fn records_and_portals_of_0_3_stay_usable() {
    run_script("0.3.0", "released_files.Records");
}

/// The release's open upload can be completed. Its recoding keeps the old shards for their time, and then ends.
#[test]
fn the_upload_and_the_recoding_of_0_4_end() {
    run_script("0.4.0", "released_recoding.OpenWork");
}

/// Copies and restores work while either site is newer. A source that is finalized first waits for its vault.
#[test]
fn two_sites_differ_by_a_version() {
    run_script("0.4.0", "released_sites");
}

#[test]
#[ignore = "nightly: the same script runs with 0.4.0 on each change"]
fn two_sites_differ_by_two_versions() {
    run_script("0.3.0", "released_sites");
}

/// Tenants that 0.3.0 removed have no tombstones, but can be erased alone or taken back. Its imports, its vault and its backup stay
/// usable.
#[test]
fn removed_tenants_stay_apart() {
    run_script("0.3.0", "released_tenants.RemovedTenants");
}

/// Each program accepts its released commands, flags and choices, and has the same defaults.
#[test]
fn commands_and_flags_of_0_4_stay() {
    run_script("0.4.0", "released_commands.Grammar");
}

/// The names that only 0.3.0 has in its help are still accepted.
#[test]
fn commands_and_flags_of_0_3_stay() {
    run_script("0.3.0", "released_commands.Grammar");
}

/// Each released command prints its JSON fields with the same types, and ends with the same exit status.
#[test]
fn json_fields_of_0_4_stay() {
    run_script("0.4.0", "released_commands.Output");
}

#[test]
#[ignore = "nightly: the same script runs with 0.4.0 on each change"]
fn json_fields_of_0_3_stay() {
    run_script("0.3.0", "released_commands.Output");
}
