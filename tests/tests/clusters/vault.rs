//! A second site survives a fire and an intruder. The scripts in `tests/vault` start both sites, and act as their operators.

use std::path::Path;
use std::process::Command;

use prerequisites::Prerequisite;
use tests::{program, scratch};

/// Runs a program in a network without a way out. All its processes end with it, or with the calling thread.
const ISOLATE: &str = "--pdeathsig KILL unshare --mount --net --pid --fork --kill-child --mount-proc";

/// A command that runs the program in its further arguments as [`ISOLATE`] describes.
fn isolated() -> Command {
    let built = program::path("clusterctl").parent().expect("a directory").to_owned();
    let mut command = Command::new("setpriv");
    command.args(ISOLATE.split(' ')).env_clear().env("LC_ALL", "C.UTF-8");
    command.env("PATH", format!("{}:/usr/bin:/bin:/usr/sbin", built.display()));
    command
}

/// An isolated command that runs Python tests in this folder of `tests`. `None` if the machine cannot isolate it.
pub(super) fn isolated_tests(folder: &str, names: &[&str]) -> Option<Command> {
    let probe = program::run(isolated().arg("true"));
    if probe.code != Some(0) {
        Prerequisite::Root.skip(probe.err.trim());
        return None;
    }
    let mut python = isolated();
    scratch::mount_as_tmpdir(&mut python);
    python
        .args(["python3", "-B", "-W", "ignore::ResourceWarning", "-m", "unittest"])
        .args(prerequisites::selected(names));
    python.current_dir(tests::directory().join(folder));
    Some(python)
}

/// Runs a class of tests in `tests/vault`. A failure prints each command with its output.
pub(super) fn run(class: &str, variables: &[(&str, &Path)]) {
    let Some(mut python) = isolated_tests("vault", &[class]) else { return };
    program::run(python.envs(variables.iter().copied())).ok();
}

/// The main site's directories are deleted. Restic and the AWS CLI go on at the second site with their keys and version ids,
/// and each version returns to an empty main site.
#[test]
fn the_second_site_takes_over_after_a_fire() {
    run("cases.Fire", &[]);
}

/// An intruder has the main site's authority and directories. A restore and a take-over both bring back the earlier state.
#[test]
fn an_intruder_cannot_reach_the_copy() {
    run("cases.Intruder", &[]);
}

/// A wrong address, certificate or cluster id gets a message with its cause.
#[test]
fn mistakes_change_nothing() {
    run("cases.Mistakes", &[]);
}

/// A cluster of 0.2.0 can be neither a source nor a vault before its upgrade is finalized.
#[test]
fn both_sites_need_level_3() {
    run_with_level_2("cases.Levels");
}

/// Runs a class with the programs of 0.2 in the directory that the variable `RELEASED` names.
pub(super) fn run_with_level_2(class: &str) {
    crate::released::run_script("0.2.0", class);
}

/// The source is restored from a backup, is replaced, or returns after a take-over with puts that were never copied.
#[test]
#[ignore = "nightly: it starts seven clusters"]
fn puts_that_only_one_site_has_come_back() {
    run("cases.Outages", &[]);
}

/// The puller is killed within a large object, a check is interrupted, a put overtakes a restore, or the vault's disks become
/// full.
#[test]
#[ignore = "nightly: it copies 300 MB"]
fn an_unfinished_copy_is_no_recovery_point() {
    run("cases.LargeObjects", &[]);
}

/// After a restore of the metadata, the vault replaces salvaged objects, brings locks back, and refuses an intruder's settings.
#[test]
fn exact_copies_win_over_salvaged_ones() {
    run("crossings.Salvage", &[]);
}

/// A restore brings back exactly the unreadable objects, and a version that is lost before its copy blocks no point.
#[test]
fn lost_disks_cost_only_uncopied_versions() {
    run("crossings.LostDisks", &[]);
}

/// Encrypted records open with the sealing key. After a take-over or a restore of the metadata, their list is in doubt.
#[test]
fn the_list_of_a_theft_survives_a_take_over() {
    run("thefts.Records", &[]);
}

/// A tenant is removed and erased while the second site serves.
#[test]
fn a_failback_revives_no_removed_tenant() {
    run("crossings.RemovedTenant", &[]);
}

/// An intruder completes a rotation at the source. The key in the vault's safe opens the objects after a take-over.
#[test]
fn a_hostile_rotation_leaves_the_copy_readable() {
    run("crossings.HostileRotation", &[]);
}

/// One tenant is imported, attacked, loses its metadata and its site, and fails back. All versions and settings match the test's record.
#[test]
fn one_history_has_each_recovery() {
    run("history.History", &[]);
}

/// After lost metadata, three tenants with twenty buckets are back with a few commands, and each version has its id.
#[test]
fn one_command_brings_all_tenants_back() {
    run("disasters.LostMetadata", &[]);
}

/// Locked versions that have lost too many disks are repaired in place, and the account names the version that no vault has.
#[test]
fn locked_versions_are_repaired_in_place() {
    run("disasters.LostDisks", &[]);
}

/// The main site burns during an attack on one tenant. The vault serves all tenants, without the intruder's changes.
#[test]
fn a_take_over_rolls_back_no_neighbour() {
    run("disasters.AttackAndFire", &[]);
}

/// Each rule of the table "Exact restore" in `docs/internals/recoveries.md` holds.
#[test]
fn an_exact_restore_meets_each_feature() {
    run("recoveries.ExactRestore", &[]);
}

/// Each rule of the table "Undelete" in `docs/internals/recoveries.md` holds.
#[test]
fn an_undelete_meets_each_feature() {
    run("recoveries.Undelete", &[]);
}

/// Each rule of the table "Restore" in `docs/internals/recoveries.md` holds.
#[test]
fn a_restore_meets_each_feature() {
    run("recoveries.Restore", &[]);
}

/// Each rule of the table "Vault restore" in `docs/internals/recoveries.md` holds.
#[test]
fn a_vault_restore_meets_each_feature() {
    run("recoveries.VaultRestore", &[]);
}

/// Each rule of the table "Take-over" in `docs/internals/recoveries.md` holds.
#[test]
fn a_take_over_meets_each_feature() {
    run("recoveries.TakeOver", &[]);
}

/// Each rule of the table "Salvage" in `docs/internals/recoveries.md` holds.
#[test]
fn a_salvage_meets_each_feature() {
    run("recoveries.Salvage", &[]);
}

/// A salvage rebuilds the recoded versions of a backup that is older than all kept ones.
#[test]
fn an_older_copy_of_a_backup_loses_no_recoded_version() {
    run("older_backup.OlderBackup", &[]);
}

/// Each rule of the table "Import" in `docs/internals/recoveries.md` holds.
#[test]
fn an_import_meets_each_feature() {
    run("recoveries.Import", &[]);
}
