//! One cluster at several sites, with 10 ms on each link. The scripts in `tests/stretched` start it, and act as its operators.

use std::path::Path;

use prerequisites::Prerequisite;
use tests::program;
use tests::released::Released;

/// The device through which the scripts carry the packets between the sites.
const TUN: &str = "/dev/net/tun";

fn run(class: &str, releases: &Path) {
    if !Path::new(TUN).exists() {
        Prerequisite::Root.skip(&format!("{TUN} is missing"));
        return;
    }
    let Some(mut python) = crate::vault::isolated_tests("stretched", &[class]) else { return };
    program::run(python.env("RELEASES", releases)).ok();
}

/// The site of the leader goes dark under load, and returns. No operation fails, and no command is needed. Then another site is
/// destroyed, and replaced as the manual says.
#[test]
fn a_fire_fails_no_operation() {
    run("cases.Fire", Path::new(""));
}

/// Two sites lose each other, while both reach the leader at a third one. The advice of `health` is followed.
#[test]
fn one_of_two_sites_goes_on() {
    run("cases.Cut", Path::new(""));
}

#[test]
fn clients_of_all_releases_read_and_write() {
    let dir = tempfile::tempdir().expect("a directory");
    for name in ["0.1.0", "0.2.0", "0.3.0", "0.4.0"] {
        let Some(release) = Released::find(name) else { return };
        release.programs(dir.path());
    }
    run("cases.OldClients", dir.path());
}

/// The steps of the manual lead from one room to three sites, under load.
#[test]
fn a_room_grows_into_three_sites() {
    run("cases.Growth", Path::new(""));
}
